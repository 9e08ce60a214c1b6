//! The transactions of a running sink, and where in its topic it starts.

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use leat_connector_api::{Change, Context, Error, Position, Result, SinkInput, Table};
use leat_values::value::Value;
use tokio::time::{Instant, sleep, timeout};

use super::files::{self, FileChange};
use super::foreign_rows::{FOREIGN_ROWS_MAX, ForeignRows};
use super::offsets::{Checkpoint, Lead, Offsets, advance_to, has_reached};
use super::pool::Session;
use super::target_table::{Target, id};
use crate::postgres::client::TIMEOUT;

/// How often an idle sink checks that the database has not lost transactions in a failover.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const TRUNCATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often changes are tried again that wait for a referenced row or a partition.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);
/// Once those take this much, the sink reads no further ones.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// Further changes are applied at once.
const DEFERRED_BYTES_MAX: usize = 8 << 20;
const BATCH_ROWS_MAX: usize = 10_000;
const EPOCHS_SKIPPED_BY_RESTORE: i32 = 1 << 16;

const OTHER_CLUSTER: &str = "a copy of this cluster, or its original, has written to the table; stop that sink first";

const LOST_POSITION: &str = "leat_offsets in PostgreSQL has lost the sink's position";

/// PostgreSQL's invalid OID.
const UNKNOWN_TABLE: u32 = 0;

const UNKNOWN_ROWS: &str = "RESYNC writes all rows again, but rows that the sink's topic has lost remain in PostgreSQL; \
    if you empty the table there, the sink fills it again";

/// The server gives up before the client does, and releases the locks of a broker that has stalled.
/// Deferred constraints are checked by each statement, where the row can be found.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET CONSTRAINTS ALL IMMEDIATE; \
    SET LOCAL lock_timeout = '10s'; SET LOCAL statement_timeout = '50s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SET LOCAL tcp_keepalives_idle = 20; SET LOCAL tcp_keepalives_interval = 3; \
    SET LOCAL IntervalStyle = postgres; SET LOCAL jit = off; \
    SELECT set_config('synchronous_commit', 'local', true) WHERE current_setting('synchronous_commit') = 'off'";

const REFERENCES: &str = "SELECT conname FROM pg_catalog.pg_constraint WHERE confrelid = $1 AND conrelid <> $1 LIMIT 1";

pub(super) struct Settings {
    batch_rows: usize,
    retries_references: bool,
    /// Whether `RESYNC` deletes all rows. By default it does so only if the sink cannot tell its own.
    deletes_all: Option<bool>,
}

impl Settings {
    pub(super) fn of(table: &Table) -> Result<Settings> {
        let rows = table.options.parse("sink.buffer-flush.max-rows", "a number of rows")?;
        Ok(Settings {
            batch_rows: rows.and_then(NonZeroUsize::new).map_or(BATCH_ROWS_MAX, |rows| rows.get().min(BATCH_ROWS_MAX)),
            retries_references: table.options.parse("sink.retry-references", "true or false")?.unwrap_or(true),
            deletes_all: table.options.parse("sink.resync.delete-all", "true or false")?,
        })
    }
}

pub(super) struct Writer<'a> {
    pub(super) cx: Context<'a>,
    pub(super) table: &'a Table,
    pub(super) session: Session<'a>,
    pub(super) target: Target,
    pub(super) offsets: Offsets,
    pub(super) settings: Settings,
    /// The changes that a foreign key or a missing partition has refused, with the reasons. Later changes are committed
    /// meanwhile, since another sink may wait for one of them, but the position in the database stays before these.
    pub(super) waiting: Vec<(Change, String)>,
}

/// How far a transaction has come with some changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    First,
    Retry,
    /// Nothing is deferred any more.
    Last,
}

/// Where the sink is in its topic.
struct Progress {
    /// As the open transaction sees it in the database, and the positions that were last committed there.
    stored: Checkpoint,
    committed: Vec<Position>,
    /// After all changes that were written or are waiting.
    reached: Checkpoint,
    /// As committed. Its positions are empty if the database has none.
    lead: Lead,
    foreign_rows: ForeignRows,
    /// The changes that are applied at the end of the transaction, since the order within a cut is arbitrary: those that
    /// conflict with another row, and deletions that could cascade to a row which is about to move.
    deferred: Vec<(Change, String)>,
    deferred_bytes: usize,
    /// Since the last acknowledgement.
    rejected_count: usize,
}

impl Progress {
    fn new(stored: Checkpoint, lead: Lead, foreign_rows: ForeignRows) -> Progress {
        let (committed, reached) = (stored.positions.clone(), stored.clone());
        Progress {
            committed,
            reached,
            stored,
            lead,
            foreign_rows,
            deferred: Vec::new(),
            deferred_bytes: 0,
            rejected_count: 0,
        }
    }

    /// Returns false if too many are deferred.
    fn defer(&mut self, change: &Change) -> bool {
        self.deferred_bytes += memory_bytes(change);
        let has_room = self.deferred_bytes <= DEFERRED_BYTES_MAX;
        self.deferred.extend(has_room.then(|| (change.clone(), String::new())));
        has_room
    }
}

fn memory_bytes(change: &Change) -> usize {
    size_of::<Change>() + change.value.as_ref().or(change.key.as_ref()).map_or(0, |it| it.len())
}

impl Writer<'_> {
    /// An error ends the connection, and with it the open transaction.
    pub(super) async fn run(mut self, input: &mut dyn SinkInput) -> Result<()> {
        let name = self.target.relation.sql_name();
        let Some(files) = files::list(self.session.client().await?, &name).await? else { return Ok(()) };
        let (mut checked_at, mut retried_at) = (Instant::now(), Instant::now());
        let mut retry_time = Duration::ZERO;
        let mut progress = self.start(input, &files).await?;
        if input.has_caught_up() {
            self.cx.reporter.running();
        }
        loop {
            self.session.release();
            self.cx.reporter.blocked(self.table.id, self.waiting_reason().as_deref());
            let changes = if self.is_full(&progress) {
                sleep(WAITING_INTERVAL).await;
                None
            } else {
                self.next(input).await?
            };
            if checked_at.elapsed() >= TRUNCATION_CHECK_INTERVAL {
                // A missing table may be about to be created again, so only a write fails for it.
                if files::list(self.session.client().await?, &name).await?.is_some_and(|current| current != files) {
                    return Ok(());
                }
                checked_at = Instant::now();
            }
            // New changes get at least half of the time.
            let interval = if changes.is_some() { WAITING_INTERVAL.max(retry_time) } else { WAITING_INTERVAL };
            let is_due = !self.waiting.is_empty() && retried_at.elapsed() >= interval;
            if changes.is_some() || is_due {
                self.session.client().await?.simple_query(BEGIN).await?;
                if let Some(changes) = changes {
                    self.write(input, &mut progress, changes).await?;
                }
                while input.is_within_cut() && !self.is_full(&progress) {
                    self.write_next(input, &mut progress).await?;
                }
                let start = Instant::now();
                if is_due {
                    self.retry(input, &mut progress).await?;
                }
                self.commit(input, &mut progress).await?;
                if is_due {
                    (retried_at, retry_time) = (Instant::now(), start.elapsed());
                }
            } else if self.offsets.read(self.session.client().await?).await?.as_ref() != Some(&progress.stored) {
                return Ok(());
            }
            self.cx.reporter.running();
        }
    }

    async fn next(&self, input: &mut dyn SinkInput) -> Result<Option<Vec<Change>>> {
        let interval = if self.waiting.is_empty() { IDLE_CHECK_INTERVAL } else { WAITING_INTERVAL };
        timeout(interval, input.next(self.settings.batch_rows)).await.ok().transpose()
    }

    /// In the open transaction, which PostgreSQL would end if it were idle for long.
    async fn write_next(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        match self.next(input).await? {
            Some(changes) => self.write(input, progress, changes).await,
            None => Ok(self.session.client().await?.simple_query("SELECT").await.map(drop)?),
        }
    }

    fn is_full(&self, progress: &Progress) -> bool {
        let bytes = |(change, reason): &(Change, String)| reason.len() + change.value.as_ref().map_or(0, |it| it.len());
        self.waiting.iter().map(bytes).sum::<usize>() >= WAITING_BYTES_MAX
            || (!self.waiting.is_empty() && progress.rejected_count >= BATCH_ROWS_MAX)
    }

    fn waiting_reason(&self) -> Option<String> {
        self.waiting.first().map(|(_, reason)| self.describe_wait(reason))
    }

    fn describe_wait(&self, reason: &str) -> String {
        format!(
            "it waits for another row or a partition: {reason}. To reject such rows instead, run ALTER TABLE {} SET \
             ('sink.retry-references'='false')",
            self.table.name
        )
    }

    async fn write(
        &mut self,
        input: &mut dyn SinkInput,
        progress: &mut Progress,
        mut changes: Vec<Change>,
    ) -> Result<()> {
        progress.reached.advance(&changes);
        self.resolve_retractions(&mut changes).await?;
        self.target.drop_superseded(&mut self.waiting, &changes);
        self.target.drop_superseded(&mut progress.deferred, &changes);
        changes.retain(|change| !progress.lead.has_applied(id(change)));
        self.apply(input, progress, &changes, Pass::First).await
    }

    /// Keeps those whose rows the table has. They get the positions of their deletions, at which they may wait or be rejected.
    async fn resolve_retractions(&mut self, changes: &mut Vec<Change>) -> Result<()> {
        let retractions = Vec::from_iter(changes.iter().filter(|it| it.retraction.is_some()));
        let outdated = self.target.with_equal_rows(self.session.client().await?, &retractions).await?;
        let outdated: HashSet<_> = outdated.into_iter().map(id).collect();
        changes.retain(|it| it.retraction.is_none() || outdated.contains(&id(it)));
        changes.iter_mut().for_each(|it| it.position = it.retraction.unwrap_or(it.position));
        Ok(())
    }

    async fn retry(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        let waiting = Vec::from_iter(self.waiting.drain(..).map(|(change, _)| change));
        self.apply(input, progress, &waiting, Pass::Retry).await
    }

    /// In the open transaction.
    async fn store_position(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        progress.reached.writer_id = input.writer_id().await;
        self.offsets.replace(self.session.client().await?, Some(&progress.stored), &progress.reached).await?;
        progress.stored.clone_from(&progress.reached);
        Ok(())
    }

    async fn apply(
        &mut self,
        input: &mut dyn SinkInput,
        progress: &mut Progress,
        batch: &[Change],
        pass: Pass,
    ) -> Result<()> {
        self.store_position(input, progress).await?;
        let client = self.session.client().await?;
        let mut own = match pass {
            Pass::First => progress.foreign_rows.filter(batch, (&self.target, client), input).await?,
            Pass::Retry | Pass::Last => None,
        };
        let latest = || HashSet::<_>::from_iter(self.target.latest(&Vec::from_iter(batch)).into_iter().map(id));
        if self.target.cascades && pass != Pass::Last {
            let latest = latest();
            let changes = own.get_or_insert_with(|| batch.to_vec());
            changes.retain(|it| !(it.value.is_none() && latest.contains(&id(it)) && progress.defer(it)));
        }
        let changes = own.as_deref().unwrap_or(batch);
        let mut unapplied = self.target.write(client, changes).await?;
        if pass == Pass::Last {
            self.target.write_swaps(client, &mut unapplied).await?;
        }
        // No row is converted or rejected by a type that its column no longer has.
        if !self.target.is_current(client).await? {
            return Err(Error::Transient(format!("{} has changed in PostgreSQL", self.target.relation.sql_name())));
        }
        let (refused, refusals) = (unapplied.changes(), unapplied.refusals);
        if pass == Pass::First {
            progress.foreign_rows.add(&refused, batch, (&self.target, client), input).await?;
        }
        progress.foreign_rows.note_applied(changes, &refused);
        if progress.foreign_rows.is_full() && !refused.is_empty() {
            self.warn(&format!(
                "it has failed to overwrite {FOREIGN_ROWS_MAX} rows of others, and deletes any further ones when their \
                 keys leave its result; keep those keys out of the result"
            ));
        }
        let (mut waiting, mut rejections) = (Vec::new(), Vec::new());
        let can_defer = pass != Pass::Last && self.target.has_key() && refusals.iter().any(|it| it.1.is_conflict);
        let latest = if can_defer { latest() } else { HashSet::new() };
        // A change that waits may release the value that another conflicts with.
        let conflicts_wait =
            pass == Pass::Last && (!self.waiting.is_empty() || refusals.iter().any(|it| it.1.is_reference));
        for (change, refusal) in refusals {
            if refusal.is_conflict && latest.contains(&id(change)) && progress.defer(change) {
                continue;
            }
            match (refusal.is_reference || (refusal.is_conflict && conflicts_wait)) && self.settings.retries_references
            {
                // The later rows could not be written again without repeating them.
                true if !self.target.has_key() => return Err(Error::Transient(self.describe_wait(&refusal.reason))),
                true => waiting.push((change.clone(), refusal.reason)),
                false => rejections.push((change, refusal.reason)),
            }
        }
        self.target.drop_superseded(&mut waiting, batch);
        self.waiting.append(&mut waiting);
        progress.rejected_count += rejections.len();
        for &index in &self.table.primary_key {
            if rejections.iter().any(|(change, _)| matches!(change.row[index], Value::Null)) {
                let column = &self.table.columns[index].name;
                self.warn(&format!("a row was rejected whose key {column} is null; use COALESCE to keep such rows"));
            }
        }
        // Before the commit, after which these changes are never read again.
        if rejections.is_empty() { Ok(()) } else { input.reject(&rejections).await }
    }

    async fn commit(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        if self.target.cascades && !progress.deferred.is_empty() {
            // Rows move away before their parents are deleted.
            self.waiting.extend(progress.deferred.extract_if(.., |(change, _)| change.value.is_some()));
            progress.deferred_bytes = progress.deferred.iter().map(|(change, _)| memory_bytes(change)).sum();
            self.retry(input, progress).await?;
        }
        if std::mem::take(&mut progress.deferred_bytes) > 0 {
            let deferred = Vec::from_iter(progress.deferred.drain(..).map(|(change, _)| change));
            self.apply(input, progress, &deferred, Pass::Last).await?;
        }
        let client = self.session.client().await?;
        if !self.waiting.is_empty() {
            let before = Checkpoint { positions: progress.committed.clone(), ..progress.stored.clone() };
            self.offsets.replace(client, Some(&progress.stored), &before).await?;
            progress.stored = before;
        }
        let had_lead = !progress.lead.positions.is_empty();
        let waiting = self.waiting.iter().map(|(change, _)| change.position);
        if progress.lead.update(&progress.reached.positions, waiting) || had_lead {
            self.offsets.set_lead(client, &progress.lead).await?;
        }
        let ForeignRows { applied, is_changed, .. } = &mut progress.foreign_rows;
        if applied.advance(&progress.reached.positions, &progress.lead.waiting, input.cut_ends())
            | std::mem::take(is_changed)
        {
            self.offsets.set_foreign_rows(client, &progress.foreign_rows).await?;
        }
        client.simple_query("COMMIT").await?;
        progress.committed.clone_from(&progress.stored.positions);
        if self.waiting.is_empty() {
            input.acknowledge_all();
            progress.rejected_count = 0;
        }
        Ok(())
    }

    /// Moves the input to where the database is. Performs a pending `RESYNC`, and refills a truncated table.
    async fn start(&mut self, input: &mut dyn SinkInput, files: &str) -> Result<Progress> {
        let stored = self.read_checkpoint(input).await?;
        let stored_files = self.offsets.files(self.session.client().await?).await?;
        let mut lead = self.offsets.lead(self.session.client().await?).await?;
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
        let mut positions = match &stored {
            Some(stored) => match self.seek(input, stored, &lead, is_resync && !needs_replay).await {
                Err(Error::Fatal(_)) if needs_replay => {
                    is_lost = true;
                    input.positions().into_iter().filter(|it| has_reached(&written, it.partition, it.offset)).collect()
                }
                positions => positions?,
            },
            None => self.seek_without_checkpoint(input).await?,
        };
        let is_rewrite = is_resync && needs_replay && self.settings.deletes_all.unwrap_or(is_lost);
        if is_lost && !is_rewrite {
            self.warn(UNKNOWN_ROWS);
        }
        let has_written = !positions.is_empty() || !lead.positions.is_empty();
        if let Some(stored_files) = stored_files.as_ref().filter(|_| !needs_replay && has_written) {
            needs_replay = self.check_truncation(stored_files).await?;
        }
        let is_continued = !is_lost && stored.as_ref().is_some_and(|it| it.positions == positions);
        foreign_rows.applied.start(&positions, is_continued.then_some(&lead));
        let drops_lead = !lead.positions.is_empty() && (needs_replay || !is_continued);
        if needs_replay {
            let Lead { positions: applied, waiting } = foreign_rows.applied.changes();
            input.replay(applied, waiting, (is_replaced || is_lost) && !is_rewrite).await?;
            positions.clear();
        }
        if drops_lead {
            advance_to(&mut written, &lead.positions);
            lead = Lead::default();
        }
        foreign_rows.rewind(&written, &positions);
        foreign_rows.repeats_deletions = needs_replay;
        let (cluster_id, target_oid) = (self.cx.cluster_id.to_owned(), self.target.relation.oid);
        let writer_id = stored.as_ref().map(|it| it.writer_id).filter(|id| !input.is_foreign(*id)).unwrap_or(0);
        let mut progress = Progress::new(
            Checkpoint { cluster_id, target_oid, resync_id: self.table.resync_id, positions, writer_id },
            lead,
            foreign_rows,
        );
        if stored.as_ref() != Some(&progress.stored) || stored_files.as_deref() != Some(files) || drops_lead {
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
                self.replay(input, &mut progress).await?;
            }
            self.commit(input, &mut progress).await?;
        }
        self.cx.reporter.snapshotting(self.table.id, false);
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

    /// Warns if the table may have lost its rows, and returns whether to write them again.
    async fn check_truncation(&mut self, stored_files: &str) -> Result<bool> {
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
            FileChange::Rewrite => {}
        }
        Ok(has_key && change == FileChange::Truncation)
    }

    async fn seek(
        &self,
        input: &mut dyn SinkInput,
        stored: &Checkpoint,
        lead: &Lead,
        is_resync: bool,
    ) -> Result<Vec<Position>> {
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

    /// Writes the topic in the open transaction, so that readers never see a key's earlier rows.
    async fn replay(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        self.cx.reporter.running();
        self.cx.reporter.snapshotting(self.table.id, true);
        while !input.has_caught_up() {
            // What they refer to may have been written since.
            if self.is_full(progress) {
                self.retry(input, progress).await?;
            }
            if let Some(reason) = self.waiting_reason().filter(|_| self.is_full(progress)) {
                return Err(Error::Transient(reason));
            }
            self.write_next(input, progress).await?;
            // Safe before the commit: a replay that fails starts over.
            if self.waiting.is_empty() && progress.deferred.is_empty() {
                input.acknowledge_all();
            }
        }
        // A successor must not read the last records that the replay has omitted.
        advance_to(&mut progress.reached.positions, &progress.foreign_rows.applied.changes().positions);
        self.store_position(input, progress).await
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

    fn warn(&self, message: &str) {
        self.cx.reporter.warn(self.table.id, message);
    }
}

async fn rewind(input: &mut dyn SinkInput) -> Result<Vec<Position>> {
    input.seek(&[]).await.map(|_| Vec::new())
}
