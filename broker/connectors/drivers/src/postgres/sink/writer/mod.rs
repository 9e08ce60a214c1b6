//! The transactions of a running sink.

mod start;
mod waiting;

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use leat_connector_api::{Change, Context, Error, Position, Result, SinkInput, Table};
use leat_values::value::Value;
use tokio::time::{Instant, sleep, timeout};

use self::waiting::RETRY_INTERVAL_MIN;
use super::files;
use super::foreign_rows::{FOREIGN_ROWS_MAX, ForeignRows, Replay};
use super::offsets::{Checkpoint, Lead, Offsets, advance_to, has_reached};
use super::pool::Session;
use super::target_table::{Refusal, Target, id};

/// How often an idle sink checks that the database has not lost transactions in a failover.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const TRUNCATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Further changes are applied at once.
const DEFERRED_BYTES_MAX: usize = 8 << 20;
const BATCH_ROWS_MAX: usize = 10_000;

/// The server gives up before the client does, and releases the locks of a broker that has stalled.
/// Deferred constraints are checked by each statement, where the row can be found.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET CONSTRAINTS ALL IMMEDIATE; \
    SET LOCAL lock_timeout = '10s'; SET LOCAL statement_timeout = '50s'; \
    SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SET LOCAL tcp_keepalives_idle = 20; SET LOCAL tcp_keepalives_interval = 3; \
    SET LOCAL IntervalStyle = postgres; SET LOCAL jit = off; \
    SELECT set_config('synchronous_commit', 'local', true) WHERE current_setting('synchronous_commit') = 'off'";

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
    pub(super) waiting: Vec<(Change, Refusal)>,
    pub(super) reports_waiting: bool,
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
    /// As of the last commit. Its positions are empty if nothing is applied beyond the checkpoint.
    lead: Lead,
    /// Of the row that stores a lead.
    lead_version: Option<String>,
    /// What the sink had reached at its last retry of the waiting changes.
    retried: Vec<Position>,
    next_retry_at: Instant,
    next_trial_at: Instant,
    foreign_rows: ForeignRows,
    /// The changes that are applied at the end of the transaction, since the order within a cut is arbitrary: those that
    /// conflict with another row or may not wait for one, and deletions that could cascade to a row which is about to move.
    deferred: Vec<(Change, Refusal)>,
    deferred_bytes: usize,
}

impl Progress {
    fn new(stored: Checkpoint, (lead, lead_version): (Lead, Option<String>), foreign_rows: ForeignRows) -> Progress {
        let (committed, reached) = (stored.positions.clone(), stored.clone());
        Progress {
            committed,
            reached,
            stored,
            lead,
            lead_version,
            retried: Vec::new(),
            next_retry_at: Instant::now(),
            next_trial_at: Instant::now(),
            foreign_rows,
            deferred: Vec::new(),
            deferred_bytes: 0,
        }
    }

    fn is_replaying(&self) -> bool {
        self.foreign_rows.replay.is_some()
    }

    /// Returns false if too many are deferred.
    fn defer(&mut self, change: &Change) -> bool {
        self.deferred_bytes += memory_bytes(change);
        let has_room = self.deferred_bytes <= DEFERRED_BYTES_MAX;
        self.deferred.extend(has_room.then(|| (change.clone(), String::new().into())));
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
        let mut checked_at = Instant::now();
        let mut progress = self.start(input, &files).await?;
        if input.has_caught_up() {
            self.cx.reporter.running();
        }
        loop {
            let has_room = self.check_waiting(input).await?;
            self.session.release();
            let changes = if has_room {
                self.next(input, if self.waiting.is_empty() { IDLE_CHECK_INTERVAL } else { RETRY_INTERVAL_MIN }).await?
            } else {
                sleep(RETRY_INTERVAL_MIN).await;
                None
            };
            if checked_at.elapsed() >= TRUNCATION_CHECK_INTERVAL {
                // A missing table may be about to be created again, so only a write fails for it.
                if files::list(self.session.client().await?, &name).await?.is_some_and(|current| current != files) {
                    return Ok(());
                }
                checked_at = Instant::now();
            }
            let is_due = !self.waiting.is_empty() && Instant::now() >= progress.next_retry_at;
            if changes.is_some() || is_due {
                self.session.client().await?.simple_query(BEGIN).await?;
                self.write_transaction(input, &mut progress, changes).await?;
                if is_due {
                    self.retry(input, &mut progress).await?;
                }
                self.commit(input, &mut progress).await?;
            } else if self.offsets.read(self.session.client().await?).await?.as_ref() != Some(&progress.stored) {
                return Ok(());
            }
            self.cx.reporter.running();
        }
    }

    async fn next(&self, input: &mut dyn SinkInput, wait: Duration) -> Result<Option<Vec<Change>>> {
        timeout(wait, input.next(self.settings.batch_rows)).await.ok().transpose()
    }

    /// Writes these changes and the rest of their cut, or of a replay, so that readers never see a key's earlier rows. It ends
    /// early if many changes wait, since another sink may wait for those that are written.
    async fn write_transaction(
        &mut self,
        input: &mut dyn SinkInput,
        progress: &mut Progress,
        mut changes: Option<Vec<Change>>,
    ) -> Result<()> {
        let waiting_max = self.waiting.len() + BATCH_ROWS_MAX;
        let commit_at = Instant::now() + if changes.is_some() { self.commit_interval() } else { Duration::ZERO };
        loop {
            if let Some(changes) = changes {
                self.write(input, progress, changes).await?;
            }
            // Safe before the commit, since a replay that fails starts over. The last changes keep the lag above 0 until then.
            let replays_more = progress.is_replaying() && !input.has_caught_up();
            if replays_more && self.waiting.is_empty() && progress.deferred.is_empty() {
                input.acknowledge_all();
            }
            let wait = match replays_more {
                false if self.waiting.len() >= waiting_max => Duration::ZERO,
                false if !input.is_within_cut() => commit_at.saturating_duration_since(Instant::now()),
                _ => IDLE_CHECK_INTERVAL,
            };
            if wait.is_zero() || !self.check_waiting(input).await? {
                return Ok(());
            }
            changes = self.next(input, wait).await?;
            if changes.is_none() {
                // PostgreSQL ends a transaction that is idle for long.
                self.session.client().await?.simple_query("SELECT").await?;
            }
        }
    }

    async fn write(
        &mut self,
        input: &mut dyn SinkInput,
        progress: &mut Progress,
        mut changes: Vec<Change>,
    ) -> Result<()> {
        progress.reached.advance(&changes);
        self.resolve_retractions(progress, &mut changes).await?;
        self.target.drop_superseded(&mut self.waiting, &changes);
        self.target.drop_superseded(&mut progress.deferred, &changes);
        changes.retain(|change| !progress.lead.has_applied(id(change)));
        self.apply(input, progress, &changes, Pass::First).await
    }

    /// Keeps those whose rows the table has. They get the positions of their deletions, at which they may wait or be rejected.
    async fn resolve_retractions(&mut self, progress: &Progress, changes: &mut Vec<Change>) -> Result<()> {
        let needs_equal_row = |it: &Change| it.retraction.is_some_and(|deletion| deletion != it.position);
        if let Some(Replay { is_of_copy, committed }) = &progress.foreign_rows.replay {
            // Keys alone are equal whoever has written them.
            let has_values = self.table.primary_key.len() < self.table.columns.len();
            let is_due = |it: &Change| {
                (*is_of_copy || (has_values && needs_equal_row(it)))
                    && !has_reached(committed, it.position.partition, it.position.offset)
            };
            changes.retain(|it| it.retraction.is_none() || is_due(it));
        }
        let retractions = Vec::from_iter(changes.iter().filter(|it| needs_equal_row(it)));
        let outdated = self.target.with_equal_rows(self.session.client().await?, &retractions).await?;
        let outdated: HashSet<_> = outdated.into_iter().map(id).collect();
        changes.retain(|it| !needs_equal_row(it) || outdated.contains(&id(it)));
        changes.iter_mut().for_each(|it| it.position = it.retraction.unwrap_or(it.position));
        Ok(())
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
        let is_deferred = |it: &Refusal| it.is_conflict || (it.is_reference && !self.settings.retries_references);
        let can_defer = pass != Pass::Last && self.target.has_key() && refusals.iter().any(|it| is_deferred(&it.1));
        let latest = if can_defer { latest() } else { HashSet::new() };
        // A change that waits, or one that is yet to be read, may release the value that another conflicts with.
        let is_partial = !self.waiting.is_empty() || progress.is_replaying() || input.is_within_cut();
        let conflicts_wait = pass == Pass::Last && (is_partial || refusals.iter().any(|it| it.1.is_reference));
        // Appends keep their order unless a later one may be the parent. Release 0.4.0 would repeat those of a lead.
        let can_read_on = self.target.has_key() || (self.target.refers_to_itself && input.has_level_6());
        for (change, refusal) in refusals {
            if is_deferred(&refusal) && latest.contains(&id(change)) && progress.defer(change) {
                continue;
            }
            match (refusal.is_reference || (refusal.is_conflict && conflicts_wait)) && self.settings.retries_references
            {
                true if !can_read_on => return Err(Error::Transient(self.describe_wait(&refusal.reason))),
                true => waiting.push((waiting::detached(change), refusal)),
                false => rejections.push((change, refusal.reason)),
            }
        }
        self.target.drop_superseded(&mut waiting, batch);
        self.waiting.append(&mut waiting);
        for &index in &self.table.primary_key {
            if rejections.iter().any(|(change, _)| matches!(change.row[index], Value::Null)) {
                let column = &self.table.columns[index].name;
                self.warn(&format!("a row was rejected whose key {column} is null; use COALESCE to keep such rows"));
            }
        }
        if rejections.is_empty() {
            return Ok(());
        }
        // They may be duplicates of what a predecessor has just committed.
        self.offsets.check_lead(self.session.client().await?, progress.lead_version.as_deref()).await?;
        // Before the commit, after which these changes are never read again.
        input.reject(&rejections).await
    }

    async fn commit(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        let was_replaying = progress.is_replaying();
        if was_replaying && input.has_caught_up() {
            // A successor must not read the last records that the replay has omitted.
            advance_to(&mut progress.reached.positions, &progress.foreign_rows.applied.changes().positions);
            self.store_position(input, progress).await?;
            progress.foreign_rows.replay = None;
        }
        if self.target.cascades && !progress.deferred.is_empty() {
            // Rows move away before their parents are deleted.
            self.waiting.extend(progress.deferred.extract_if(.., |(change, _)| change.value.is_some()));
            progress.deferred_bytes = progress.deferred.iter().map(|(change, _)| memory_bytes(change)).sum();
            self.retry_all(input, progress).await?;
        }
        if std::mem::take(&mut progress.deferred_bytes) > 0 {
            let deferred = Vec::from_iter(progress.deferred.drain(..).map(|(change, _)| change));
            self.apply(input, progress, &deferred, Pass::Last).await?;
        }
        let (client, is_replaying) = (self.session.client().await?, progress.is_replaying());
        if !self.waiting.is_empty() || is_replaying {
            let before = Checkpoint { positions: progress.committed.clone(), ..progress.stored.clone() };
            self.offsets.replace(client, Some(&progress.stored), &before).await?;
            progress.stored = before;
        }
        let waiting = self.waiting.iter().map(|(change, _)| change.position);
        let has_lead = progress.lead.update(&progress.reached.positions, waiting) || is_replaying;
        let ForeignRows { applied, replay, is_changed, .. } = &mut progress.foreign_rows;
        *is_changed |= applied.advance(&progress.reached.positions, &progress.lead.waiting, input.cut_ends());
        if let Some(replay) = replay {
            advance_to(&mut replay.committed, &progress.reached.positions);
        }
        self.offsets.check_lead(client, progress.lead_version.as_deref()).await?;
        if has_lead || progress.lead_version.is_some() {
            // A successor starts the replay over, and must know what the table had before it.
            let lead = if is_replaying { applied.changes() } else { &progress.lead };
            let version = self.offsets.set_lead(client, lead).await?;
            progress.lead_version = has_lead.then_some(version);
        }
        if std::mem::take(is_changed) || was_replaying {
            self.offsets.set_foreign_rows(client, &progress.foreign_rows).await?;
        }
        client.simple_query("COMMIT").await?;
        progress.committed.clone_from(&progress.stored.positions);
        if self.waiting.is_empty() {
            input.acknowledge_all();
        }
        if was_replaying {
            self.cx.reporter.snapshotting(self.table.id, is_replaying);
        }
        Ok(())
    }

    fn warn(&self, message: &str) {
        self.cx.reporter.warn(self.table.id, message);
    }
}
