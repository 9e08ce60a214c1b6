//! A running sink: it encodes changes, commits them at the end of a cut, and maintains the table between commits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_connector_api::{self as api, Context, Error, Result, SinkInput, Table};
use tokio::time::{Instant, timeout_at};

use crate::checkpoint::Checkpoint;
use crate::conversion::RowConverter;
use crate::encoder::Encoder;
use crate::fanout::{Budget, Fanout};
use crate::format::partition::Partitioner;
use crate::format::schema::Field;
use crate::index::KeyIndex;
use crate::maintenance::sweep::Sweeper;
use crate::maintenance::{Maintenance, compaction, expiry};
use crate::parquet::FileSchema;
use crate::settings::{DAY, Settings};
use crate::start::Mode;
use crate::storage::unavailable;
use crate::table::files::LiveFile;
use crate::table::{Change, NewFile, OpenTable};
use crate::unwritable;
use crate::worker::Worker;

const BATCH_ROWS_MAX: usize = 10_000;

/// How long the first rows after a quiet interval wait for others.
const LINGER: Duration = Duration::from_secs(1);

/// The table is checked for other writers at the commit interval, within these bounds.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(2);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// No further compaction starts after this long, so that rows are committed in between.
const COMPACTION_TIME_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Writer<'a> {
    cx: Context<'a>,
    sink: &'a Table,
    settings: &'a Settings,
    input: &'a mut dyn SinkInput,
    table: OpenTable<'a>,
    converter: RowConverter,
    key_fields: Vec<Field>,
    encoder: Worker<Encoder>,
    /// After all changes that were read.
    checkpoint: Checkpoint,
    mode: Mode,
    /// What is uploaded and not committed.
    change: Change,
    /// Since when there is something to commit.
    pending_since: Option<Instant>,
    /// What the buffers may take now.
    budget: Budget,
}

/// The files that a step has completed, and the memory that the encoder has afterwards.
type Output = (Vec<(NewFile, Bytes)>, usize);

fn encoding(
    budget: Budget,
    step: impl FnOnce(&mut Encoder) -> Result<()>,
) -> impl FnOnce(&mut Encoder) -> Result<Output> {
    move |encoder| {
        encoder.fanout.budget = Budget(budget.0.min(Budget::MAX.0));
        step(encoder).map(|()| (std::mem::take(&mut encoder.fanout.finished), encoder.memory_bytes()))
    }
}

fn unsupported(file: &LiveFile) -> Error {
    Error::Fatal(format!(
        "a sink with a key reads only Parquet files and position deletes, which {} is not; rewrite the table's data \
         files, as with Spark's rewrite_data_files",
        file.path
    ))
}

impl<'a> Writer<'a> {
    pub(crate) async fn new(
        cx: Context<'a>,
        (sink, settings): (&'a Table, &'a Settings),
        input: &'a mut dyn SinkInput,
        table: OpenTable<'a>,
        (checkpoint, mode): (Checkpoint, Mode),
    ) -> Result<Writer<'a>> {
        let (fields, spec_id) = (&table.metadata.schema().fields, table.metadata.default_spec_id);
        let (converter, key) = RowConverter::of(sink, fields);
        let partitioner = table.metadata.spec(spec_id).and_then(|spec| Partitioner::new(spec, fields));
        let partitioner =
            partitioner.ok_or_else(|| Error::fatal("the table's partitioning does not fit its columns"))?;
        let schema = Arc::new(FileSchema::new(fields.clone()).map_err(unwritable)?);
        let key_fields = key.iter().map(|&index| fields[index].clone()).collect();
        let fanout = Fanout::new(schema, partitioner, spec_id, table.names.clone());
        let encoder = Worker::new(Encoder::new(fanout, key, KeyIndex::new(input.state_backend())));
        let (pending_since, budget) = ((mode != Mode::Continue).then(Instant::now), Budget(input.charge_buffers(0)));
        Ok(Writer {
            cx,
            sink,
            settings,
            input,
            table,
            converter,
            key_fields,
            encoder,
            checkpoint,
            mode,
            change: Change::default(),
            pending_since,
            budget,
        })
    }

    fn has_key(&self) -> bool {
        !self.sink.primary_key.is_empty()
    }

    /// Adds the files of other runs and other writers to the index.
    async fn load_keys(&mut self) -> Result<()> {
        let files = &mut self.table.files;
        let (unindexed, removed) = (std::mem::take(&mut files.unindexed), std::mem::take(&mut files.removed));
        if !self.has_key() || self.mode == Mode::Replace {
            return Ok(());
        }
        if let Some(file) = self.table.files.opaque_deletes() {
            return Err(unsupported(file));
        }
        if !removed.is_empty() {
            self.encoder.run(move |it| it.removed_files.extend(removed)).await?;
        }
        for id in unindexed {
            let file = &self.table.files.live[&id];
            if !file.is_parquet {
                return Err(unsupported(file));
            }
            let load = async |rows| self.encoder.run(move |it| it.load_keys(id, rows)).await?;
            file.scan(&self.table.storage, &self.key_fields, load).await?;
        }
        Ok(())
    }

    async fn refresh(&mut self) -> Result<()> {
        self.table.refresh().await?;
        self.load_keys().await
    }

    pub(crate) async fn run(mut self, Maintenance { compactions, sweeper }: &Maintenance) -> Result<()> {
        self.load_keys().await?;
        let check_interval = self.settings.commit_interval.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
        // When the next commit and the next check may start.
        let (mut commit_at, mut check_at) = (Instant::now(), Instant::now() + CHECK_INTERVAL_MIN);
        if self.input.has_caught_up() {
            self.cx.reporter.running();
        }
        self.cx.reporter.snapshotting(self.sink.id, matches!(self.mode, Mode::Replay | Mode::Replace));
        loop {
            let deadline = self.due_at(commit_at).map_or(check_at, |it| it.min(check_at));
            if let Ok(changes) = timeout_at(deadline, self.input.next(BATCH_ROWS_MAX)).await {
                self.write(changes?).await?;
            }
            let now = Instant::now();
            if self.due_at(commit_at).is_some_and(|it| it <= now) {
                // The rest of a backlog does not wait for another interval.
                commit_at = if self.input.has_caught_up() { now + self.settings.commit_interval } else { now };
                self.commit_rows().await?;
            } else if check_at > now {
                continue;
            }
            if check_at <= now {
                self.refresh().await?;
                self.cx.reporter.running();
                check_at = Instant::now() + check_interval;
            }
            if self.settings.maintains && self.pending_since.is_none() {
                if let Ok(_permit) = compactions.try_acquire() {
                    let started_at = Instant::now();
                    while started_at.elapsed() < COMPACTION_TIME_MAX && self.compact().await? {}
                }
                if sweeper.is_due(self.sink.id, self.settings.delete_delay) {
                    self.sweep(sweeper).await?;
                }
            }
        }
    }

    /// `None` while nothing can be committed.
    fn due_at(&self, earliest: Instant) -> Option<Instant> {
        let (since, interval) =
            (self.pending_since.filter(|_| !self.input.is_within_cut())?, self.settings.commit_interval);
        match self.mode {
            Mode::Correct => Some(since),
            Mode::Replay | Mode::Replace => self.input.has_caught_up().then_some(since),
            Mode::Continue if self.input.has_caught_up() => Some(earliest.max(since + LINGER.min(interval))),
            Mode::Continue => Some(since + interval),
        }
    }

    async fn write(&mut self, mut changes: Vec<api::Change>) -> Result<()> {
        self.pending_since.get_or_insert_with(Instant::now);
        self.checkpoint.advance(&changes);
        let (mut rows, mut rejections) = (Vec::with_capacity(changes.len()), Vec::new());
        for change in &mut changes {
            let is_deletion = change.value.is_none() && self.has_key();
            match self.converter.convert(std::mem::take(&mut change.row), is_deletion) {
                Ok(row) => rows.push((row, is_deletion)),
                Err(reason) => rejections.push((&*change, reason)),
            }
        }
        if !rejections.is_empty() {
            self.input.reject(&rejections).await?;
        }
        let (metadata, step) = (&self.table.metadata, encoding(self.budget, move |encoder| encoder.write(rows)));
        // Without an index and with one file, the encoder does no more than these rows.
        let is_brief =
            !self.has_key() && metadata.spec(metadata.default_spec_id).is_some_and(|it| it.fields.is_empty());
        let output = if is_brief { self.encoder.run_here(step).await } else { self.encoder.run(step).await? };
        self.upload(output?).await
    }

    /// Runs a step of the encoder, and uploads the files that it has completed.
    async fn encode(
        &mut self,
        budget: Budget,
        step: impl FnOnce(&mut Encoder) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let output = self.encoder.run(encoding(budget, step)).await??;
        self.upload(output).await
    }

    async fn upload(&mut self, (files, memory_bytes): Output) -> Result<()> {
        if !files.is_empty() {
            self.input.charge_buffers(memory_bytes + files.iter().map(|it| it.1.len()).sum::<usize>());
            self.change.added.extend(self.table.storage.put_all(files).await?);
        }
        self.budget = Budget(self.input.charge_buffers(memory_bytes));
        Ok(())
    }

    async fn commit_rows(&mut self) -> Result<()> {
        // The changes may have been made after another writer's append.
        if self.has_key() {
            self.refresh().await?;
        }
        self.encode(self.budget, Encoder::finish).await?;
        let mut change = std::mem::take(&mut self.change);
        loop {
            for (file, rows) in self.encoder.run(Encoder::take_deleted_rows).await? {
                change.deleted_rows.entry(file).or_default().insert_all(&rows);
            }
            if self.mode == Mode::Replace {
                change.removed = self.table.files.live.keys().copied().collect();
            }
            if self.pending_since.is_some_and(|since| since.elapsed() > DAY) {
                return Err(Error::transient("its files have waited for a day, so a sweep could delete them"));
            }
            if self.commit(change.clone()).await? {
                break;
            }
            // The rows to delete may have moved to other files.
            self.load_keys().await?;
        }
        self.encoder.run(Encoder::forget_changes).await?;
        self.input.acknowledge_all();
        (self.mode, self.pending_since) = (Mode::Continue, None);
        self.cx.reporter.running();
        self.cx.reporter.snapshotting(self.sink.id, false);
        self.load_keys().await
    }

    /// Returns false after a conflict with another writer.
    async fn commit(&mut self, change: Change) -> Result<bool> {
        let (has_key, settings) = (self.has_key(), self.settings);
        self.table.commit(change, &self.checkpoint, has_key, |table| expiry::expire(&table.metadata, settings, 1)).await
    }

    /// Returns whether it has rewritten something.
    async fn compact(&mut self) -> Result<bool> {
        let budget = Budget(self.budget.0.min(Budget::MAX.0));
        // A margin, since merged rows can compress worse.
        let groups =
            compaction::plan(&self.table.files, &self.table.names, self.has_key(), budget.file_bytes() as u64 / 8 * 7);
        let (storage, fields) = (self.table.storage.clone(), self.table.metadata.schema().fields.clone());
        for group in &groups {
            for &id in group {
                let file = self.table.files.live[&id].clone();
                let rewrite = async |rows| self.encode(budget, move |encoder| encoder.rewrite(id, rows)).await;
                file.scan(&storage, &fields, rewrite).await?;
            }
            self.encode(budget, Encoder::finish).await?;
            self.change.removed.extend(group);
        }
        if groups.is_empty() {
            return Ok(false);
        }
        let change = Change { is_rewrite: true, ..std::mem::take(&mut self.change) };
        let written = Vec::from_iter(change.added.iter().map(|it| it.id));
        let is_committed = self.commit(change).await?;
        if !is_committed {
            let files = &mut self.table.files;
            files.removed.extend(written);
            files.unindexed.extend(groups.iter().flatten().filter(|id| files.live.contains_key(id)));
        }
        self.load_keys().await.map(|()| is_committed)
    }

    async fn sweep(&mut self, sweeper: &Sweeper) -> Result<()> {
        self.refresh().await?;
        let updates = expiry::expire(&self.table.metadata, self.settings, 0);
        if !updates.is_empty() {
            self.table.catalog.commit(&self.table.metadata, updates).await?;
            self.refresh().await?;
        }
        let garbage = sweeper.garbage(self.sink.id, &self.table).await?;
        if garbage.is_empty() {
            return Ok(());
        }
        // An earlier writer of this sink must be unable to commit the files that it has uploaded.
        let stored = Checkpoint::read(&self.table.metadata.properties, &self.table.position_key)?;
        if stored.is_none_or(|it| it.writer != self.checkpoint.writer) {
            let is_committed = self.commit(Change::default()).await?;
            self.load_keys().await?;
            if !is_committed {
                return Ok(());
            }
        }
        self.table.storage.store.delete(garbage).await.map_err(unavailable)
    }
}
