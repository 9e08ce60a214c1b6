//! The transactions of a running sink, and where in its topic it starts.

use std::time::Duration;

use leat_connector_api::{Change, Context, Error, Position, Result, SinkInput, Table};
use leat_values::value::Value;
use tokio::time::{Instant, timeout};

use super::files::{self, FileChange};
use super::offsets::{Checkpoint, Offsets};
use super::target::Target;
use crate::postgres::client::{Client, TIMEOUT};

/// How often an idle sink checks that the database has not lost transactions in a failover.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const TRUNCATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const EPOCHS_SKIPPED_BY_RESTORE: i32 = 1 << 16;

const OTHER_CLUSTER: &str = "a copy of this cluster, or its original, has written to the table; stop that sink first";

/// The server gives up before the client does, and releases the locks of a broker that has stalled.
/// Deferred constraints are checked by each statement, where the row can be found.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET CONSTRAINTS ALL IMMEDIATE; \
    SET LOCAL lock_timeout = '10s'; SET LOCAL statement_timeout = '50s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SET LOCAL tcp_keepalives_idle = 20; SET LOCAL tcp_keepalives_interval = 3; \
    SET LOCAL IntervalStyle = postgres; SET LOCAL jit = off; \
    SELECT set_config('synchronous_commit', 'local', true) WHERE current_setting('synchronous_commit') = 'off'";

const REFERENCES: &str = "SELECT conname FROM pg_catalog.pg_constraint WHERE confrelid = $1 AND conrelid <> $1 LIMIT 1";

pub(super) struct Writer<'a> {
    pub(super) cx: Context<'a>,
    pub(super) table: &'a Table,
    pub(super) client: Client,
    pub(super) target: Target,
    pub(super) offsets: Offsets,
    pub(super) batch_rows: usize,
}

impl Writer<'_> {
    /// An error ends the connection, and with it the open transaction.
    pub(super) async fn run(mut self, input: &mut dyn SinkInput) -> Result<()> {
        let name = self.target.relation.sql_name();
        let Some(files) = files::list(&mut self.client, &name).await? else { return Ok(()) };
        let mut checked_at = Instant::now();
        let mut checkpoint = self.start(input, &files).await?;
        if input.has_caught_up() {
            self.cx.reporter.running();
        }
        loop {
            let changes = self.next(input).await?;
            if checked_at.elapsed() >= TRUNCATION_CHECK_INTERVAL {
                // A missing table may be about to be created again, so only a write fails for it.
                if files::list(&mut self.client, &name).await?.is_some_and(|current| current != files) {
                    return Ok(());
                }
                checked_at = Instant::now();
            }
            if let Some(changes) = changes {
                self.client.simple_query(BEGIN).await?;
                self.write(input, &mut checkpoint, &changes).await?;
                drop(changes);
                while input.is_within_cut() {
                    if let Some(changes) = self.next(input).await? {
                        self.write(input, &mut checkpoint, &changes).await?;
                    }
                }
                self.client.simple_query("COMMIT").await?;
                input.acknowledge_all();
            } else if self.offsets.read(&mut self.client).await?.as_ref() != Some(&checkpoint) {
                return Ok(());
            }
            self.cx.reporter.running();
        }
    }

    async fn next(&self, input: &mut dyn SinkInput) -> Result<Option<Vec<Change>>> {
        timeout(IDLE_CHECK_INTERVAL, input.next(self.batch_rows)).await.ok().transpose()
    }

    async fn write(
        &mut self,
        input: &mut dyn SinkInput,
        checkpoint: &mut Checkpoint,
        changes: &[Change],
    ) -> Result<()> {
        let previous = checkpoint.clone();
        checkpoint.advance(changes);
        checkpoint.writer_id = input.writer_id().await;
        self.offsets.replace(&mut self.client, Some(&previous), checkpoint).await?;
        let rejections = self.target.write(&mut self.client, changes).await?;
        // No row is converted or rejected by a type that its column no longer has.
        if !self.target.is_current(&mut self.client).await? {
            return Err(Error::Transient(format!("{} has changed in PostgreSQL", self.target.relation.sql_name())));
        }
        for &index in &self.table.primary_key {
            if rejections.iter().any(|(change, _)| matches!(change.row[index], Value::Null)) {
                let column = &self.table.columns[index].name;
                self.warn(&format!("a row was rejected whose key {column} is null; use COALESCE to keep such rows"));
            }
        }
        // Before the commit, after which these changes are never read again.
        if rejections.is_empty() { Ok(()) } else { input.reject(&rejections).await }
    }

    /// Moves the input to where the database is. Performs a pending `RESYNC`, and refills a truncated table.
    async fn start(&mut self, input: &mut dyn SinkInput, files: &str) -> Result<Checkpoint> {
        let stored = self.offsets.read(&mut self.client).await?;
        if stored.as_ref().is_some_and(|stored| stored.resync_id > self.table.resync_id) {
            return Err(self.needs_resync(OTHER_CLUSTER));
        }
        let is_resync = stored.as_ref().is_some_and(|stored| stored.resync_id != self.table.resync_id);
        let is_rewrite = is_resync && self.target.has_key();
        let mut positions = match &stored {
            _ if is_rewrite => rewind(input).await?,
            Some(stored) => self.seek(input, stored, is_resync).await?,
            None => self.seek_without_checkpoint(input).await?,
        };
        let stored_files = self.offsets.files(&mut self.client).await?;
        let needs_replay = match &stored_files {
            Some(stored_files) if !positions.is_empty() => self.check_truncation(stored_files).await?,
            _ => false,
        };
        if needs_replay {
            positions = rewind(input).await?;
        }
        let (cluster_id, target_oid) = (self.cx.cluster_id.to_owned(), self.target.relation.oid);
        let writer_id = stored.as_ref().map(|it| it.writer_id).filter(|id| !input.is_foreign(*id)).unwrap_or(0);
        let mut checkpoint =
            Checkpoint { cluster_id, target_oid, resync_id: self.table.resync_id, positions, writer_id };
        if stored.as_ref() != Some(&checkpoint) || stored_files.as_deref() != Some(files) {
            self.client.simple_query(BEGIN).await?;
            self.offsets.replace(&mut self.client, stored.as_ref(), &checkpoint).await?;
            self.offsets.set_files(&mut self.client, files).await?;
            if is_rewrite {
                self.rewrite(input, &mut checkpoint).await?;
            } else if needs_replay {
                self.replay(input, &mut checkpoint).await?;
            }
            self.client.simple_query("COMMIT").await?;
        }
        self.cx.reporter.snapshotting(self.table.id, false);
        Ok(checkpoint)
    }

    /// Warns if the table may have lost its rows, and returns whether to write them again.
    async fn check_truncation(&mut self, stored_files: &str) -> Result<bool> {
        let (name, has_key) = (self.target.relation.sql_name(), self.target.has_key());
        let Some(change) = files::compare(&mut self.client, &name, stored_files).await? else { return Ok(false) };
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
            FileChange::Rewrite => {}
        }
        Ok(has_key && change == FileChange::Truncation)
    }

    async fn seek(&self, input: &mut dyn SinkInput, stored: &Checkpoint, is_resync: bool) -> Result<Vec<Position>> {
        if stored.target_oid != self.target.relation.oid {
            if self.target.has_key() {
                self.warn("the table in PostgreSQL has been replaced, so the sink writes all its rows again");
                return rewind(input).await;
            }
            self.warn("the table in PostgreSQL has been replaced, and receives only new rows");
        }
        // Clusters that were restored from the same point use the same epochs for different records.
        let is_of_other_restore = stored.cluster_id != self.cx.cluster_id
            && input.positions().iter().any(|own| {
                let epoch = own.leader_epoch.saturating_add(EPOCHS_SKIPPED_BY_RESTORE);
                stored.positions.iter().any(|it| it.partition == own.partition && it.leader_epoch >= epoch)
            });
        // So do copies of a cluster's disks, which also have the same cluster id.
        let is_of_copy = stored.cluster_id == self.cx.cluster_id && input.is_foreign(stored.writer_id);
        let is_known = if is_of_other_restore || is_of_copy { Ok(false) } else { input.seek(&stored.positions).await };
        match is_known {
            Ok(true) => Ok(stored.positions.clone()),
            Ok(false) if is_resync => {
                self.warn("the sink appends from the restore point, so rows may repeat in PostgreSQL");
                Ok(input.positions())
            }
            Ok(false) if is_of_copy => Err(self.needs_resync(OTHER_CLUSTER)),
            Ok(false) => Err(self.needs_resync("PostgreSQL is ahead of the sink's topic, as after a restore")),
            Err(Error::Fatal(_)) if is_resync => {
                self.warn("PostgreSQL lacks rows that the topic no longer has; the sink appends those that it has");
                self.skip_deleted(input, &stored.positions).await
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

    /// The sink is new, or the database has lost its row. Starts over unless that repeats rows.
    async fn seek_without_checkpoint(&mut self, input: &mut dyn SinkInput) -> Result<Vec<Position>> {
        let delivered = input.positions();
        if delivered.is_empty() {
            return Ok(delivered);
        }
        let cause = "leat_offsets in PostgreSQL has lost the sink's position";
        if self.target.has_key() || self.is_empty().await? {
            self.warn(&format!("{cause}, so the sink writes all rows that its topic has"));
            return rewind(input).await;
        }
        if self.table.resync_id == 0 {
            return Err(self.needs_resync(cause));
        }
        self.warn(&format!("{cause}, so rows may repeat or be missing"));
        Ok(delivered)
    }

    /// Replaces all rows in the open transaction, so that readers never see a part of them.
    async fn rewrite(&mut self, input: &mut dyn SinkInput, checkpoint: &mut Checkpoint) -> Result<()> {
        let name = self.target.relation.sql_name();
        if let Some(row) = self.client.query(REFERENCES, &[&checkpoint.target_oid.to_string()]).await?.pop()
            && !self.is_empty().await?
        {
            return Err(Error::Fatal(format!(
                "RESYNC deletes all rows of {name}, to which the foreign key {} refers; drop the foreign key or \
                 empty the table, then RESUME",
                row.text(0)
            )));
        }
        // Before the deletion, since the locks keep those sinks from writing until the commit.
        let others = self.offsets.rewind_others(&mut self.client, checkpoint.target_oid).await?.join(", ");
        if !others.is_empty() {
            self.warn(&format!("RESYNC also deletes the rows of other sinks, which replay their topics: {others}"));
        }
        self.cx.reporter.running();
        self.cx.reporter.snapshotting(self.table.id, true);
        self.client.set_timeout(None);
        let delete =
            format!("SET LOCAL statement_timeout = 0; DELETE FROM {name}; SET LOCAL statement_timeout = '50s'");
        self.client.simple_query(&delete).await?;
        self.client.set_timeout(Some(TIMEOUT));
        self.replay(input, checkpoint).await
    }

    /// Writes the topic in the open transaction, so that readers never see a key's earlier rows.
    async fn replay(&mut self, input: &mut dyn SinkInput, checkpoint: &mut Checkpoint) -> Result<()> {
        self.cx.reporter.running();
        self.cx.reporter.snapshotting(self.table.id, true);
        while !input.has_caught_up() {
            if let Some(changes) = self.next(input).await? {
                self.write(input, checkpoint, &changes).await?;
                // Safe before the commit: a replay that fails starts over.
                input.acknowledge_all();
            }
        }
        Ok(())
    }

    /// False if the sink has no permission to read the table.
    async fn is_empty(&mut self) -> Result<bool> {
        match self.client.query(&format!("SELECT FROM {} LIMIT 1", self.target.relation.sql_name()), &[]).await {
            Err(error) if error.code() == "42501" => Ok(false),
            rows => Ok(rows?.is_empty()),
        }
    }

    fn needs_resync(&self, cause: &str) -> Error {
        let effect = if self.target.has_key() { "rewrite the table" } else { "continue, though rows may repeat" };
        Error::Fatal(format!("{cause}; run RESUME {} RESYNC to {effect}", self.table.name))
    }

    fn warn(&self, message: &str) {
        self.cx.reporter.warn(self.table.id, message);
    }
}

async fn rewind(input: &mut dyn SinkInput) -> Result<Vec<Position>> {
    input.seek(&[]).await.map(|_| Vec::new())
}
