//! Where in its topic a sink starts, and the replay that refills its table.

use leat_connector_api::{Error, Position, Result, SinkInput};

use super::{BEGIN, Progress, Writer};
use crate::postgres::client::TIMEOUT;
use crate::postgres::sink::files::{self, FileChange};
use crate::postgres::sink::foreign_rows::Replay;
use crate::postgres::sink::offsets::{Checkpoint, Lead, advance_to, has_reached};

const EPOCHS_SKIPPED_BY_RESTORE: i32 = 1 << 16;

const OTHER_CLUSTER: &str = "a copy of this cluster, or its original, has written to the table; stop that sink first";

const LOST_POSITION: &str = "leat_offsets in PostgreSQL has lost the sink's position";

/// PostgreSQL's invalid OID.
const UNKNOWN_TABLE: u32 = 0;

const UNKNOWN_ROWS: &str = "RESYNC writes all rows again, but rows that the sink's topic has lost remain in PostgreSQL; \
    if you empty the table there, the sink fills it again";

const OLDER_COPY: &str = "if the table is an older copy, it keeps deleted rows that the sink's topic lacks, as after compaction; \
    delete the sink's rows there and run RESYNC, or truncate it, and the sink fills it again";

const REFERENCES: &str = "SELECT conname FROM pg_catalog.pg_constraint WHERE confrelid = $1 AND conrelid <> $1 LIMIT 1";

impl Writer<'_> {
    /// Moves the input to where the database is. Performs a pending `RESYNC`, and refills a truncated table.
    pub(super) async fn start(&mut self, input: &mut dyn SinkInput, files: &str) -> Result<Progress> {
        let stored = self.read_checkpoint(input).await?;
        let stored_files = self.offsets.files(self.session.client().await?).await?;
        let (mut lead, mut lead_version) = self.offsets.lead(self.session.client().await?).await?;
        let mut foreign_rows = self.offsets.foreign_rows(self.session.client().await?).await?;
        let mut written = stored.as_ref().map_or_else(|| input.positions(), |it| it.positions.clone());
        // A seek can take a while.
        self.session.release();
        if stored.as_ref().is_some_and(|stored| stored.resync_id > self.table.resync_id) {
            return Err(self.needs_resync(OTHER_CLUSTER));
        }
        let is_resync = stored.as_ref().is_some_and(|stored| stored.resync_id != self.table.resync_id);
        let is_replaced = stored.as_ref().is_some_and(|stored| stored.target_oid != self.target.relation.oid);
        let (mut needs_replay, mut is_lost) = ((is_resync || is_replaced) && self.target.has_key(), false);
        let (mut positions, is_continued) = match &stored {
            Some(stored) => match self.seek(input, stored, &lead, is_resync && !needs_replay).await {
                Err(Error::Fatal(_)) if needs_replay => {
                    is_lost = true;
                    let is_written = |it: &Position| has_reached(&written, it.partition, it.offset);
                    (input.positions().into_iter().filter(is_written).collect(), false)
                }
                result => result?,
            },
            None => (self.seek_without_checkpoint(input).await?, false),
        };
        let is_rewrite = is_resync && needs_replay && self.settings.deletes_all.unwrap_or(is_lost);
        if is_lost && !is_rewrite {
            self.warn(UNKNOWN_ROWS);
        }
        let unfinished_replay = foreign_rows.replay.take();
        let has_written = !positions.is_empty() || !lead.positions.is_empty();
        let is_truncated = match stored_files.as_ref().filter(|_| has_written && !needs_replay) {
            Some(stored_files) => self.check_files(stored_files).await?,
            None => false,
        };
        needs_replay |= is_truncated || unfinished_replay.is_some();
        foreign_rows.applied.start(&positions, is_continued.then_some(&lead));
        let drops_lead = !lead.positions.is_empty() && (needs_replay || !is_continued);
        if needs_replay {
            let Lead { positions: applied, waiting } = foreign_rows.applied.changes();
            let is_copy = (is_replaced || is_truncated) && !is_rewrite;
            if is_copy && !is_lost && !self.is_empty().await? {
                self.warn(OLDER_COPY);
            }
            let replay = match unfinished_replay {
                Some(replay) if !is_resync && !is_copy => replay,
                replay => {
                    // A truncation may be that of one partition.
                    let is_of_copy = is_replaced || is_lost || replay.is_some_and(|it| it.is_of_copy);
                    Replay { is_of_copy, committed: Vec::new() }
                }
            };
            self.session.release();
            input.replay(applied, waiting, !is_rewrite).await?;
            foreign_rows.replay = Some(replay);
            positions.clear();
        }
        if drops_lead {
            advance_to(&mut written, &lead.positions);
            (lead, lead_version) = (Lead::default(), None);
        }
        foreign_rows.rewind(&written, &positions);
        foreign_rows.repeats_deletions = needs_replay;
        let (cluster_id, target_oid) = (self.cx.cluster_id.to_owned(), self.target.relation.oid);
        let writer_id = stored.as_ref().map(|it| it.writer_id).filter(|id| !input.is_foreign(*id)).unwrap_or(0);
        let mut progress = Progress::new(
            Checkpoint { cluster_id, target_oid, resync_id: self.table.resync_id, positions, writer_id },
            (lead, lead_version),
            foreign_rows,
        );
        if stored.as_ref() != Some(&progress.stored)
            || stored_files.as_deref() != Some(files)
            || drops_lead
            || needs_replay
        {
            let client = self.session.client().await?;
            client.simple_query(BEGIN).await?;
            self.offsets.replace(client, stored.as_ref(), &progress.stored).await?;
            self.offsets.set_files(client, files).await?;
            if drops_lead {
                self.offsets.set_lead(client, &progress.lead).await?;
            }
            if is_rewrite {
                self.delete_all().await?;
            }
            if needs_replay {
                self.cx.reporter.running();
                self.cx.reporter.snapshotting(self.table.id, true);
                self.write_transaction(input, &mut progress, None).await?;
            }
            self.commit(input, &mut progress).await?;
        }
        self.cx.reporter.snapshotting(self.table.id, progress.is_replaying());
        Ok(progress)
    }

    /// A sink with a key replaces a lost one with the cluster's position, as that of another table. This is committed first,
    /// since a replay resets the cluster's.
    async fn read_checkpoint(&mut self, input: &mut dyn SinkInput) -> Result<Option<Checkpoint>> {
        let (stored, positions) = (self.offsets.read(self.session.client().await?).await?, input.positions());
        if stored.is_some() || positions.is_empty() || !self.target.has_key() {
            return Ok(stored);
        }
        self.warn(&format!("{LOST_POSITION}, so the sink writes all rows that its topic has"));
        let (cluster_id, resync_id) = (self.cx.cluster_id.to_owned(), self.table.resync_id);
        let checkpoint = Checkpoint { cluster_id, target_oid: UNKNOWN_TABLE, resync_id, positions, writer_id: 0 };
        let client = self.session.client().await?;
        client.simple_query(BEGIN).await?;
        self.offsets.replace(client, None, &checkpoint).await?;
        self.offsets.set_lead(client, &Lead::default()).await?;
        client.simple_query("COMMIT").await?;
        Ok(Some(checkpoint))
    }

    /// Warns if the table may have lost its rows or got old ones, and returns whether to write them again.
    async fn check_files(&mut self, stored_files: &str) -> Result<bool> {
        let (name, has_key) = (self.target.relation.sql_name(), self.target.has_key());
        let Some(change) = files::compare(self.session.client().await?, &name, stored_files).await? else {
            return Ok(false);
        };
        match change {
            FileChange::Truncation => {
                let effect = if has_key { "writes all its rows again" } else { "appends only new rows" };
                self.warn(&format!("{name} or a partition of it was emptied in PostgreSQL; the sink {effect}"));
            }
            FileChange::Rewrite if has_key => self.warn(&format!(
                "{name} was rewritten in PostgreSQL, which is harmless after VACUUM FULL or ALTER TABLE; if it was \
                 truncated, run RESUME {} RESYNC",
                self.table.name
            )),
            FileChange::Attachment if has_key => self.warn(&format!(
                "{name} has a new partition with rows; if it was detached while the sink deleted some of them, run RESUME {} \
                 RESYNC",
                self.table.name
            )),
            FileChange::Rewrite | FileChange::Attachment => {}
        }
        Ok(has_key && change == FileChange::Truncation)
    }

    /// Returns where the input is, and whether it continues the records that the checkpoint and the lead refer to.
    async fn seek(
        &self,
        input: &mut dyn SinkInput,
        stored: &Checkpoint,
        lead: &Lead,
        is_resync: bool,
    ) -> Result<(Vec<Position>, bool)> {
        if ![self.target.relation.oid, UNKNOWN_TABLE].contains(&stored.target_oid) {
            self.warn(match self.target.has_key() {
                true => "the table in PostgreSQL has been replaced, so the sink writes all its rows again",
                false => "the table in PostgreSQL has been replaced, and receives only new rows",
            });
        }
        // Clusters that were restored from the same point use the same epochs for different records.
        let is_of_other_restore = stored.cluster_id != self.cx.cluster_id
            && input.positions().iter().any(|own| {
                let epoch = own.leader_epoch.saturating_add(EPOCHS_SKIPPED_BY_RESTORE);
                stored
                    .positions
                    .iter()
                    .chain(&lead.positions)
                    .any(|it| it.partition == own.partition && it.leader_epoch >= epoch)
            });
        // So do copies of a cluster's disks, which also have the same cluster id.
        let is_of_copy = stored.cluster_id == self.cx.cluster_id && input.is_foreign(stored.writer_id);
        let ahead = lead.positions.iter().filter(|it| !has_reached(&stored.positions, it.partition, it.offset));
        let is_unknown =
            is_of_other_restore || is_of_copy || !input.are_in_history(&Vec::from_iter(ahead.copied())).await?;
        let is_known = if is_unknown { Ok(false) } else { input.seek(&stored.positions).await };
        match is_known {
            Ok(true) => Ok((stored.positions.clone(), true)),
            Ok(false) if is_resync => {
                self.warn("the sink appends from the restore point, so rows may repeat in PostgreSQL");
                Ok((input.positions(), false))
            }
            Ok(false) if is_of_copy => Err(self.needs_resync(OTHER_CLUSTER)),
            Ok(false) => Err(self.needs_resync("PostgreSQL is ahead of the sink's topic, as after a restore")),
            Err(Error::Fatal(_)) if is_resync => {
                self.warn("PostgreSQL lacks rows that the topic no longer has; the sink appends those that it has");
                Ok((self.skip_deleted(input, &stored.positions).await?, false))
            }
            Err(error) => Err(error),
        }
    }

    /// Continues at the start of the partitions that have lost records, and at `positions` in the others.
    async fn skip_deleted(&self, input: &mut dyn SinkInput, positions: &[Position]) -> Result<Vec<Position>> {
        let mut kept = rewind(input).await?;
        for &position in positions {
            match input.seek(&[&kept[..], &[position]].concat()).await {
                Ok(true) => kept.push(position),
                Ok(false) | Err(Error::Fatal(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(kept)
    }

    /// The sink is new, or has no key and the database has lost its row. Starts over unless that repeats rows.
    async fn seek_without_checkpoint(&mut self, input: &mut dyn SinkInput) -> Result<Vec<Position>> {
        let delivered = input.positions();
        if delivered.is_empty() {
            return Ok(delivered);
        }
        if self.is_empty().await? {
            self.warn(&format!("{LOST_POSITION}, so the sink writes all rows that its topic has"));
            return rewind(input).await;
        }
        if self.table.resync_id == 0 {
            return Err(self.needs_resync(LOST_POSITION));
        }
        self.warn(&format!("{LOST_POSITION}, so rows may repeat or be missing"));
        Ok(delivered)
    }

    /// Empties the table in the open transaction, unless that would fail or cascade.
    async fn delete_all(&mut self) -> Result<()> {
        let (name, oid) = (self.target.relation.sql_name(), self.target.relation.oid);
        if let Some(row) = self.session.client().await?.query(REFERENCES, &[&oid.to_string()]).await?.pop() {
            self.warn(&format!("the foreign key {} refers to {name}, so {UNKNOWN_ROWS}", row.text(0)));
            return Ok(());
        }
        // Before the deletion, since the locks keep those sinks from writing until the commit.
        let others = self.offsets.rewind_others(self.session.client().await?, oid).await?.join(", ");
        if !others.is_empty() {
            self.warn(&format!("RESYNC also deletes the rows of other sinks, which replay their topics: {others}"));
        }
        self.cx.reporter.running();
        self.cx.reporter.snapshotting(self.table.id, true);
        let client = self.session.client().await?;
        client.set_timeout(None);
        let delete =
            format!("SET LOCAL statement_timeout = 0; DELETE FROM {name}; SET LOCAL statement_timeout = '50s'");
        client.simple_query(&delete).await?;
        client.set_timeout(Some(TIMEOUT));
        Ok(())
    }

    /// False if the sink has no permission to read the table.
    async fn is_empty(&mut self) -> Result<bool> {
        let query = format!("SELECT FROM {} LIMIT 1", self.target.relation.sql_name());
        match self.session.client().await?.query(&query, &[]).await {
            Err(error) if error.code() == "42501" => Ok(false),
            rows => Ok(rows?.is_empty()),
        }
    }

    fn needs_resync(&self, cause: &str) -> Error {
        let effect = match (self.target.has_key(), self.settings.deletes_all) {
            (true, Some(false)) => "write all its rows again",
            (true, _) => {
                "rewrite the table, which deletes the rows of others too unless 'sink.resync.delete-all'='false'"
            }
            (false, _) => "continue, though rows may repeat",
        };
        Error::Fatal(format!("{cause}; run RESUME {} RESYNC to {effect}", self.table.name))
    }
}

async fn rewind(input: &mut dyn SinkInput) -> Result<Vec<Position>> {
    input.seek(&[]).await.map(|_| Vec::new())
}
