//! Runs one stage of a graph on one partition, as a function of that partition's log.
//!
//! The caller pushes one log entry, and calls [`GraphStage::run`] until the stage is idle. Where it
//! pauses changes nothing that it emits.

mod batch_pool;
mod cuts;
mod dataflow;
mod exchange;
mod local_exchange;
mod message;
mod migration;
mod outcomes;
mod receiver;
mod rejected_upserts;
mod report;
mod scan;
mod scan_columns;
mod scan_decoder;
mod upgrade;

use std::sync::Arc;

use bytes::Bytes;
use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_formats::{Warning, WarningKind, open_records};
use leat_plan::graph::{Graph, Layout, Limits, NodeId, StageId, StageKind};
use leat_plan::{Format, PlanError, TimestampFormat};
use leat_protocol::records::BatchHeader;
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_bytes};
use leat_state::{Export, Store};
use leat_values::overflow;
use leat_values::value::{Type, Value};

pub use self::cuts::{Boundary, BoundaryDemand, CutBarrier, CutBarriers};
use self::cuts::{Inbox, Outbox, Sequencer, clock_request};
use self::dataflow::{Call, Dataflow, Rewrite};
use self::exchange::Route;
pub(super) use self::local_exchange::LocalMessage;
pub use self::migration::StageMigration;
use self::receiver::{Fed, Receiver, WAITING_RECORDS};
use self::scan::ScanInput;
pub use self::scan_decoder::{DecodedEntry, ScanDecoder};
pub use self::upgrade::StageUpgrade;
use super::side_outputs::{Cause, OUTPUT_PORT, PAIR_PORT, SideOutputs, SideRow};
use crate::failure::{class_headers, reports_classes};
use crate::operator::Flush;
use crate::stage::{Emission, StageError, Target, TickDemand, batch_bytes, emission_bytes, header};

/// [`GraphStage::run`] pauses after this many bytes of emissions, or this many calls to operators.
const RUN_BYTES_MAX: usize = 1 << 20;
const RUN_CALLS_MAX: usize = 64;

/// How much of a row that exceeds `max.message.bytes` goes to a side topic.
const TRUNCATED_ROW_BYTES: usize = 512;

/// Which part of a graph a stage runs, and where.
#[derive(Debug, Clone)]
pub struct StageConfig {
    pub graph: Arc<Graph>,
    pub stage: StageId,
    /// The index among the stage's partitions: of the source topic, or from `Layout::locate`.
    pub partition: i32,
    /// The number of partitions of a source stage's topic. Replicas may disagree about it.
    pub source_partitions: i32,
    /// The number of partitions of the output, which is also the parallelism of keyed stages.
    pub output_partitions: i32,
    /// The number of rows after which a source stage flushes its changes.
    pub flush_rows: u64,
    /// The wall clock when the pipeline started.
    pub wall_ms: i64,
    /// Reads all JSON with the general reader, without SIMD, so that tests can cover it.
    pub scalar_json: bool,
    pub schemas: Schemas,
}

/// Why [`GraphStage::run`] has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunOutcome {
    /// The entry is applied.
    Idle,
    /// Work is left. The caller may send the emissions or wait, and then calls `run` again.
    Paused,
    /// The stage has reached this savepoint. The caller may save it, and then calls `run` again.
    Savepoint(u64),
    /// The caller must call [`GraphStage::set_visible_schemas`], and then `run` again.
    AwaitsSchemas,
}

/// What a stage reads.
#[derive(Debug)]
enum Input {
    Scan(Box<ScanInput>),
    Exchange(Box<Receiver>),
    Sequencer(Box<Sequencer>),
}

/// One stage on one partition. It emits to `Target::Merge` with partitions of the internal topic.
#[derive(Debug)]
pub struct GraphStage {
    graph: Arc<Graph>,
    input: Input,
    dataflow: Dataflow,
    store: Store,
    side: SideOutputs,
    /// Where barriers go.
    routes: Vec<Route>,
    /// In a graph with cuts, for a stage that receives rows and for one that sends them.
    inbox: Option<Box<Inbox>>,
    outbox: Option<Box<Outbox>>,
    /// The partition of the sequencer, and whether the current tick asks it for a later clock.
    sequencer: Option<i32>,
    is_clock_due: bool,
    is_idle: bool,
    has_short_runs: bool,
    /// What decompression has added to the current entry.
    decompressed_bytes: usize,
    /// The operator that was called last; `None` if the stage has read its input since.
    last_operator: Option<NodeId>,
}

impl GraphStage {
    pub fn new(config: StageConfig, store: Store) -> Result<GraphStage, PlanError> {
        let mut dataflow = Dataflow::new(&config)?;
        dataflow.set_clock(config.wall_ms);
        let input = match config.graph.stages.get(config.stage) {
            Some(StageKind::Source(node)) => Input::Scan(Box::new(ScanInput::new(&config, *node, &dataflow)?)),
            Some(StageKind::Keyed | StageKind::Singleton) => {
                Input::Exchange(Box::new(Receiver::new(&config, &dataflow)))
            }
            None if config.graph.sequencer() == Some(config.stage) => Input::Sequencer(Sequencer::new(&config).into()),
            None => return Err(PlanError::Invalid("there is no such stage")),
        };
        let routes =
            dataflow.vertices.iter().filter_map(|it| Some(Route::new(&config, it.node, it.sent_port?))).collect();
        Ok(GraphStage {
            inbox: (config.graph.has_cuts && matches!(input, Input::Exchange(_))).then(Box::default),
            outbox: Outbox::new(&config).map(Box::new),
            sequencer: Layout::new(&config.graph, config.output_partitions).sequencer(),
            is_clock_due: false,
            graph: config.graph,
            input,
            dataflow,
            store,
            side: SideOutputs::default(),
            routes,
            is_idle: true,
            has_short_runs: false,
            decompressed_bytes: 0,
            last_operator: None,
        })
    }

    /// Queues the records of a batch from `first_offset` on. Like the other `push` functions, it
    /// requires an idle stage.
    pub fn push_batch(&mut self, batch: &Bytes, first_offset: i64) -> Result<(), StageError> {
        self.push_records(batch, first_offset, false)
    }

    pub(super) fn push_records(
        &mut self,
        batch: &Bytes,
        first_offset: i64,
        is_verified: bool,
    ) -> Result<(), StageError> {
        let records = open_records(batch, is_verified).map_err(|_| CorruptState("a record batch is invalid"))?;
        self.decompressed_bytes = records.body().len().saturating_sub(batch.len());
        self.start_entry();
        match (&mut self.input, &mut self.inbox) {
            (Input::Scan(scan), _) => scan.push_entry(records, first_offset),
            // The other stages start and resume only between entries.
            (Input::Exchange(_), Some(inbox)) => inbox.push_entry(records),
            (Input::Exchange(receiver), None) => receiver.push_entry(records),
            (Input::Sequencer(sequencer), _) => sequencer.push_entry(records),
        }
        Ok(())
    }

    fn start_entry(&mut self) -> &mut Input {
        assert!(self.is_idle, "an entry was pushed before the previous one was applied");
        self.is_idle = false;
        &mut self.input
    }

    /// Queues a tick. In an exchange stage, it concerns only temporal filters. In the sequencer, it ends a cut.
    pub fn push_tick(&mut self, elapsed_ms: i64, wall_ms: i64) {
        self.start_entry();
        match &mut self.input {
            Input::Scan(scan) => scan.push_tick(elapsed_ms, wall_ms),
            // All partitions take their clock from the cuts.
            Input::Exchange(_) if self.inbox.is_some() => {
                self.is_clock_due = self.dataflow.clock_deadline().is_some_and(|deadline| deadline <= wall_ms);
            }
            Input::Exchange(_) if self.dataflow.clock_deadline().is_some() => {
                self.dataflow.set_clock(wall_ms);
                self.dataflow.start_flush(Flush::All);
            }
            Input::Exchange(_) => {}
            Input::Sequencer(sequencer) => sequencer.push_tick(wall_ms),
        }
    }

    /// Notes the offset at which the entry that is being pushed ends.
    pub fn set_offset(&mut self, offset: i64) {
        self.outbox.iter_mut().for_each(|outbox| _ = outbox.set_offset(offset));
    }

    /// Like [`GraphStage::set_offset`], for a transaction marker or an aborted batch. Returns whether there is work to run.
    pub fn push_skipped(&mut self, offset: i64) -> bool {
        let is_reported = self.outbox.as_mut().is_some_and(|outbox| outbox.set_offset(offset));
        if let (Input::Scan(scan), true) = (&mut self.input, is_reported) {
            scan.push_step_end();
            self.is_idle = false;
        }
        is_reported
    }

    /// Queues a boundary for the sequencer.
    pub fn push_boundary(&mut self, boundary: &Boundary) {
        if let Input::Sequencer(sequencer) = self.start_entry() {
            sequencer.push_boundary(boundary);
        }
    }

    /// What the sequencer needs to write further results.
    pub fn boundary_demand(&self) -> Option<BoundaryDemand> {
        if let Input::Sequencer(sequencer) = &self.input { sequencer.boundary_demand() } else { None }
    }

    /// Queues a barrier for a source stage. One that has not read its history yet has no cut to end.
    /// The sequencer gets only that of a savepoint, for its clock.
    pub fn push_cut_barrier(&mut self, barrier: CutBarrier) {
        let takes_part = self.outbox.as_ref().is_some_and(|it| self.graph.cut_scans().contains(&it.stage()));
        if let Input::Sequencer(sequencer) = self.start_entry() {
            sequencer.set_savepoint_clock(barrier);
        }
        if let (Input::Scan(scan), Some(outbox)) = (&mut self.input, &mut self.outbox)
            && takes_part
            && scan.is_loaded()
        {
            outbox.set_cut_barrier(barrier);
            scan.push_flush();
        }
    }

    /// Queues a stop of the sequencer's clock, until the barrier with this id.
    pub fn push_clock_hold(&mut self, id: u64) {
        if let Input::Sequencer(sequencer) = self.start_entry() {
            sequencer.hold_clock(id);
        }
    }

    /// Queues the end of the sequencer's wait for or at a barrier.
    pub fn push_cut_release(&mut self, id: u64) {
        if let Input::Sequencer(sequencer) = self.start_entry() {
            sequencer.release(id);
        }
    }

    /// How far the sequencer has come with the recent barriers.
    pub fn cut_barriers(&self) -> Option<CutBarriers> {
        if let Input::Sequencer(sequencer) = &self.input { Some(sequencer.cut_barriers()) } else { None }
    }

    /// Whether the sink keeps changes until a cut that ends at a boundary.
    pub fn keeps_changes(&self) -> bool {
        self.inbox.as_ref().is_some_and(|inbox| inbox.is_partial())
    }

    /// Queues the acceptance that some of the pipeline's log entries are lost.
    pub fn push_accepted_loss(&mut self) {
        self.start_entry();
        let Some(outbox) = &mut self.outbox else { return };
        outbox.accept_loss(self.routes.iter().flat_map(Route::targets));
        self.inbox.iter_mut().for_each(|inbox| inbox.push_step_end());
        if let Input::Scan(scan) = &mut self.input {
            scan.push_flush();
        }
    }

    /// The value of `NOW()` in the stage's temporal filters; `None` without one.
    pub fn clock_ms(&self) -> Option<i64> {
        self.dataflow.clock_ms()
    }

    /// The time from which a tick can change the output of a temporal filter; `None` without one.
    pub fn clock_deadline(&self) -> Option<i64> {
        self.dataflow.clock_deadline()
    }

    /// Tracks transactions by the header of the next batch, also of a marker or an aborted one. Before
    /// the first batch of each, it queues a flush, whether or not the records are queued too. Repeating
    /// the call has no effect. Returns whether there is a flush to run.
    pub fn push_header(&mut self, header: &BatchHeader) -> bool {
        let flushes = if let Input::Scan(scan) = &mut self.input { scan.push_header(header) } else { false };
        self.is_idle &= !flushes;
        flushes
    }

    /// Queues a watermark. An exchange stage ignores it.
    pub fn push_advance(&mut self, watermark: i64) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_advance(watermark);
        }
    }

    /// Like [`GraphStage::push_advance`], for an entry of the pipeline itself, as an idle partition commits it.
    pub fn push_own_advance(&mut self, watermark: i64) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_own_advance(watermark);
        }
    }

    /// Queues the watermark at which an added partition starts: see [`GraphStage::senders`].
    pub fn push_initial_watermark(&mut self, watermark: i64) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_initial_watermark(watermark);
        }
    }

    /// Makes an exchange stage wait for at least `count` partitions of a source stage, if it reads it.
    pub fn add_senders(&mut self, scan: StageId, count: usize) {
        if let Input::Exchange(receiver) = &mut self.input {
            receiver.add_senders(scan, count);
        }
    }

    /// If this stage reads a source stage: the number of partitions that it waits for, and the
    /// watermark below which it could no longer take the rows of another one.
    pub fn senders(&self, scan: StageId) -> Option<(usize, i64)> {
        if let Input::Exchange(receiver) = &self.input { receiver.senders(scan, &self.dataflow) } else { None }
    }

    /// See [`Limits::awaits_upstream`].
    pub fn awaits_upstream(&self) -> bool {
        matches!(&self.input, Input::Scan(scan) if scan.awaits_upstream())
    }

    /// See [`Source::writer`](leat_plan::Source::writer).
    pub fn writer(&self) -> Option<u64> {
        if let Input::Scan(scan) = &self.input { scan.writer() } else { None }
    }

    /// Queues a flush of an exchange stage, which starts a query that has only constant rows.
    pub(super) fn push_flush(&mut self) {
        if let Input::Exchange(receiver) = self.start_entry() {
            receiver.push_flush();
        }
    }

    /// Queues the end of a query's input.
    pub(super) fn push_end(&mut self) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_end();
        }
    }

    /// Queues the pipeline's start entry: all earlier records of the partition were pushed.
    pub fn push_start(&mut self) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_start();
        }
    }

    /// Queues the barrier of a savepoint, unless the stage has seen it or a later one. `partitions`
    /// of the source get it: more than the stage knows of, if some were added after it started.
    pub fn push_barrier(&mut self, savepoint: u64, partitions: u32) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_barrier(savepoint);
            self.routes.iter_mut().for_each(|route| route.raise_senders(partitions as usize));
        }
    }

    /// Queues the end of an exchange stage's wait for the barriers of a savepoint.
    pub fn push_alignment_abort(&mut self, savepoint: u64) {
        match self.start_entry() {
            Input::Scan(_) => {}
            Input::Exchange(receiver) => receiver.abort_alignment(savepoint),
            Input::Sequencer(sequencer) => sequencer.abort_alignment(savepoint),
        }
        self.inbox.iter_mut().for_each(|inbox| inbox.push_step_end());
    }

    /// Makes [`GraphStage::run`] pause as often as it can, for a caller that watches the time.
    pub fn use_short_runs(&mut self) {
        self.has_short_runs = true;
        self.dataflow.use_short_runs();
    }

    /// Works on the queued entry, until it is applied or for a bounded amount of work and output.
    pub fn run(&mut self, out: &mut Vec<Emission>) -> Result<RunOutcome, StageError> {
        let watched = overflow::watch(|| self.run_steps(out));
        self.dataflow.warnings.count_overflows(watched)
    }

    fn run_steps(&mut self, out: &mut Vec<Emission>) -> Result<RunOutcome, StageError> {
        let (mut bytes, mut calls) = (0, 0);
        if std::mem::take(&mut self.is_clock_due) {
            out.extend(self.sequencer.map(clock_request));
        }
        while bytes < RUN_BYTES_MAX && calls < RUN_CALLS_MAX {
            let first_new = out.len();
            if let Some(call) = self.dataflow.step(&mut self.store, &mut self.side, out)? {
                calls += 1;
                self.last_operator = Some(self.dataflow.vertices[call.vertex].node);
                self.finish_call(call, out)?;
                self.outbox.iter_mut().for_each(|outbox| outbox.add(out, first_new));
            } else {
                self.last_operator = None;
                let (dataflow, store) = (&mut self.dataflow, &mut self.store);
                let fed = match (&mut self.input, &mut self.inbox) {
                    (Input::Scan(scan), _) => scan.feed(dataflow, store, out)?,
                    (Input::Exchange(receiver), Some(inbox)) => inbox.feed(receiver, dataflow, store)?,
                    (Input::Exchange(receiver), None) => receiver.feed(Flush::All, dataflow, store)?,
                    (Input::Sequencer(sequencer), _) => {
                        // It has no operators to count.
                        calls += 1;
                        sequencer.feed(store, out)?
                    }
                };
                match fed {
                    Fed::Events => {}
                    Fed::AwaitsSchemas => return Ok(RunOutcome::AwaitsSchemas),
                    Fed::Savepoint(savepoint) => {
                        self.routes.iter().for_each(|route| route.send_barrier(savepoint, out));
                        self.end_step(out, first_new);
                        return Ok(RunOutcome::Savepoint(savepoint));
                    }
                    Fed::StepEnd => self.end_step(out, first_new),
                    Fed::Nothing => {
                        (self.is_idle, self.decompressed_bytes) = (true, 0);
                        return Ok(RunOutcome::Idle);
                    }
                }
            }
            if self.has_short_runs {
                break;
            }
            bytes += out[first_new..].iter().map(emission_bytes).sum::<usize>();
        }
        Ok(RunOutcome::Paused)
    }

    /// In a graph with cuts, reports what the stage has sent, including the emissions from `first_new` on.
    fn end_step(&mut self, out: &mut Vec<Emission>, first_new: usize) {
        if let Some(outbox) = &mut self.outbox {
            outbox.add(out, first_new);
            let is_complete = matches!(&self.input, Input::Scan(scan) if scan.is_complete());
            outbox.end_step(self.inbox.as_mut().map_or(0, |inbox| inbox.take_cut()), is_complete, out);
        }
    }

    /// Accounts for the rows that an operator has consumed or reported.
    fn finish_call(&mut self, Call { vertex, rows }: Call, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let vertex = &self.dataflow.vertices[vertex];
        for side_row in self.side.rows.drain(..) {
            match (&mut self.input, side_row.meta.record) {
                (Input::Scan(scan), Some(record)) => scan.outcomes.report(record, side_row.cause),
                _ => out.push(side_emission(&self.graph, vertex.node, side_row)?),
            }
        }
        if let Input::Scan(scan) = &mut self.input {
            self.side.failed_records.iter().for_each(|&record| scan.outcomes.mark_failed(record));
            if let Some(rows) = rows.as_ref().filter(|_| vertex.is_terminal) {
                scan.outcomes.mark_applied(rows);
            }
        }
        self.side.failed_records.clear();
        if let Some(rows) = rows.and_then(Arc::into_inner) {
            batch_pool::recycle(rows);
        }
        Ok(())
    }

    /// The node that the last short run has worked for.
    pub(super) fn last_node(&self) -> NodeId {
        self.last_operator.unwrap_or_else(|| self.dataflow.supplying_node())
    }

    /// The topic of a source stage.
    pub(super) fn topic(&self) -> Option<&str> {
        if let Input::Scan(scan) = &self.input { Some(scan.topic()) } else { None }
    }

    /// Whether the pipeline's start entry is still to come, and can cause results of its own.
    pub fn awaits_start(&self) -> bool {
        matches!(&self.input, Input::Scan(scan) if !scan.is_loaded()) && self.graph.has_initial_results()
    }

    /// Whether the last entry is applied.
    pub fn is_idle(&self) -> bool {
        self.is_idle
    }

    /// The offset of the record that names a schema which is not visible yet.
    pub fn awaiting_offset(&self) -> Option<i64> {
        if let Input::Scan(scan) = &self.input { scan.awaiting_offset() } else { None }
    }

    /// The schemas that a source stage's records see.
    pub fn visible_schemas(&self) -> VisibleSchemas {
        if let Input::Scan(scan) = &self.input { scan.visible_schemas() } else { VisibleSchemas::default() }
    }

    /// Extends the schemas that a source stage's records see.
    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        if let Input::Scan(scan) = &mut self.input {
            scan.set_visible_schemas(visible);
        }
    }

    /// The savepoint whose remaining barriers an exchange stage is waiting for.
    pub fn aligning_savepoint(&self) -> Option<u64> {
        match &self.input {
            Input::Scan(_) => None,
            Input::Exchange(receiver) => receiver.aligning_savepoint(),
            Input::Sequencer(sequencer) => sequencer.aligning_savepoint(),
        }
    }

    /// The offset of the first cut that an exchange stage has read, but whose rows have yet to arrive, or of the first
    /// report that waits for a boundary.
    pub fn pending_offset(&self) -> Option<i64> {
        match &self.input {
            Input::Sequencer(sequencer) => sequencer.pending_offset(),
            Input::Scan(_) | Input::Exchange(_) => self.inbox.as_ref()?.pending_offset(),
        }
    }

    /// The size of the records in the store that wait for their cut.
    pub fn pending_bytes(&self) -> u64 {
        self.inbox.as_ref().map_or(0, |inbox| inbox.bytes())
    }

    /// The partition's watermark, or the lowest one that an exchange stage has received and needs.
    pub fn watermark(&self) -> i64 {
        match &self.input {
            Input::Scan(scan) => scan.watermark(),
            Input::Exchange(receiver) => {
                let exchanges = receiver.vertices().map(|vertex| &self.dataflow.vertices[vertex]);
                let needed = exchanges.filter(|vertex| self.graph.needs_watermark(vertex.node));
                needed.map(|vertex| vertex.output.watermark).min().unwrap_or(MIN_TIMESTAMP)
            }
            Input::Sequencer(_) => MIN_TIMESTAMP,
        }
    }

    /// If the stage is idle, and has a sink that forwards its watermark: no later result has an
    /// earlier time.
    pub fn output_watermark(&self) -> Option<i64> {
        let last = self.dataflow.vertices.last().filter(|last| last.node + 1 == self.graph.nodes.len())?;
        let is_written = self.is_idle && !self.keeps_changes();
        let is_forwarded = is_written && self.graph.sink()?.forwards_watermark;
        Some(last.output.watermark).filter(|&watermark| is_forwarded && watermark != MIN_TIMESTAMP)
    }

    /// The latest wall-clock time in a source partition's log.
    pub fn wall_ms(&self) -> i64 {
        if let Input::Scan(scan) = &self.input { scan.clock().wall_ms() } else { 0 }
    }

    /// While the watermark of a source stage stays below this, a flush cannot cause a result.
    pub fn next_trigger(&self) -> Option<i64> {
        if let Input::Scan(scan) = &self.input { scan.next_trigger(&self.dataflow) } else { None }
    }

    pub fn tick_demand(&self) -> TickDemand {
        match &self.input {
            Input::Scan(scan) if scan.is_loaded() && self.outbox.as_ref().is_some_and(|it| it.owes_position()) => {
                TickDemand::Flush
            }
            Input::Scan(scan) => scan.tick_demand(),
            Input::Sequencer(sequencer) if sequencer.has_open_cut() => TickDemand::Flush,
            Input::Exchange(_) | Input::Sequencer(_) => TickDemand::None,
        }
    }

    /// The memory of the operators and the store. Takes constant time.
    pub fn memory_bytes(&self) -> u64 {
        self.store.memory_bytes() + self.dataflow.memory_bytes() as u64
    }

    /// The memory that cannot be spilled: that of the operators and of the current entry.
    pub fn buffer_bytes(&self) -> u64 {
        (self.dataflow.memory_bytes() + self.dataflow.queued_bytes() + self.decompressed_bytes) as u64
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// For [`Store::maintain`].
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Starts a snapshot of an idle stage: a header of at most a few MiB, and an export of the store.
    pub fn save(&mut self) -> Result<(Vec<u8>, Export), StageError> {
        self.inbox.iter().try_for_each(|inbox| inbox.save(&mut self.store))?;
        self.outbox.iter().try_for_each(|outbox| outbox.save(&mut self.store))?;
        if let Input::Sequencer(sequencer) = &self.input {
            sequencer.save(&mut self.store)?;
        }
        Ok((self.header(false)?, self.store.export(None)?))
    }

    /// Like [`GraphStage::save`], after [`RunOutcome::Savepoint`]: without the records that follow
    /// the barriers.
    pub fn save_savepoint(&mut self) -> Result<(Vec<u8>, Export), StageError> {
        Ok((self.header(true)?, self.store.export(Some(WAITING_RECORDS.0))?))
    }

    fn header(&mut self, is_savepoint: bool) -> Result<Vec<u8>, StageError> {
        let mut out = Vec::new();
        match &self.input {
            Input::Scan(scan) => scan.save(&mut out),
            Input::Exchange(receiver) => receiver.save(is_savepoint, &mut out),
            Input::Sequencer(_) => {}
        }
        self.dataflow.save(&mut self.store, &mut out)?;
        let mut warnings = self.warnings_to_save();
        warnings.retain(|warning| warning.kind.has_exact_count());
        if self.visible_schemas() != VisibleSchemas::default() || !warnings.is_empty() {
            self.visible_schemas().encode(&mut out);
            warnings.iter().for_each(|warning| put_bytes(&mut out, &warning.encode()));
        }
        Ok(out)
    }

    fn warnings_to_save(&self) -> Vec<Warning> {
        // A plan has limits from feature level 5. Earlier releases must be able to restore the others.
        if self.graph.limits == Limits::default() { Vec::new() } else { self.warnings() }
    }

    /// Which of [`WarningKind::FLAGS`] to save. Unlike the header, they can differ between replicas.
    pub fn warning_flags(&self) -> u8 {
        let bit = |warning: &Warning| WarningKind::FLAGS.iter().position(|&kind| kind == warning.kind);
        self.warnings_to_save().iter().filter_map(bit).fold(0, |flags: u8, bit| flags | (1_u8 << bit))
    }

    pub fn restore_warning_flags(&self, flags: u8) {
        for (bit, kind) in WarningKind::FLAGS.into_iter().enumerate() {
            self.dataflow.warnings.counter(kind, "").add(u64::from((flags >> bit) & 1));
        }
    }

    /// Restores a header, on a new stage with the imported store. The graph may be a compatible
    /// successor of the one that was saved.
    pub fn restore(&mut self, header: &[u8]) -> Result<(), StageError> {
        let warnings = self.restore_with(header, &mut |_, _, _| Ok(()))?;
        self.dataflow.warnings.add(&warnings);
        self.inbox.iter_mut().try_for_each(|inbox| inbox.restore(&mut self.store))?;
        self.outbox.iter_mut().try_for_each(|outbox| outbox.restore(&mut self.store))
    }

    /// Returns the saved warnings, which only one partition may inherit.
    fn restore_with(&mut self, header: &[u8], rewrite: &mut Rewrite<'_>) -> Result<Vec<Warning>, StageError> {
        let mut reader = Reader::new(header);
        match &mut self.input {
            Input::Scan(scan) => scan.restore(&mut reader)?,
            Input::Exchange(receiver) => receiver.restore(&mut reader)?,
            Input::Sequencer(sequencer) => sequencer.restore(&mut self.store)?,
        }
        self.dataflow.restore(&mut reader, rewrite)?;
        if !reader.is_empty() {
            self.set_visible_schemas(VisibleSchemas::decode(&mut reader)?);
        }
        let mut warnings = Vec::new();
        while !reader.is_empty() {
            warnings.extend(Warning::decode(reader.bytes()?));
        }
        Ok(warnings)
    }
}

/// The side topic's record for a row that has no record of its own: the row as JSON.
fn side_emission(graph: &Graph, node: NodeId, side_row: SideRow) -> Result<Emission, CorruptState> {
    let origins: &[NodeId] = match side_row.port {
        PAIR_PORT => &graph.nodes[node].inputs,
        OUTPUT_PORT => std::slice::from_ref(&node),
        port => graph.nodes[node].inputs.get(port..=port).ok_or(CorruptState("a row has no input"))?,
    };
    let all: Vec<(String, Type)> = origins.iter().flat_map(|&it| &graph.nodes[it].columns).cloned().collect();
    let mut columns = all.as_slice();
    if let Some(sink) = graph.sink().filter(|_| graph.is_lowered && node + 1 == graph.nodes.len()) {
        columns = columns.get(..sink.key.columns().len() + sink.value.len()).unwrap_or(columns);
    }
    let (mut reader, mut value) = (Reader::new(&side_row.row), Vec::new());
    let values: Vec<Value> = columns.iter().map(|_| reader.value()).collect::<Result<_, _>>()?;
    let timestamps = graph.sink().map_or(TimestampFormat::Sql, |sink| sink.output.timestamps);
    // The side outputs of earlier plans stay as they are.
    let (columns, values) = if graph.is_batch || graph.is_strict {
        super::failure::with_unique_names(columns, &values)
    } else {
        (columns.to_vec(), values)
    };
    leat_formats::encode(&columns, &values, Format::Json, timestamps, &mut value);
    let (target, headers) = match side_row.cause {
        Cause::Rejected(reason) => {
            let mut headers = vec![header("leat.reason", reason.0)];
            if reports_classes(graph) {
                headers.extend(class_headers(&reason.1));
            }
            (Target::Rejected, headers)
        }
        Cause::Late { time, watermark, windows, .. } => {
            (Target::Late, crate::stage::side_output::late_headers(time, watermark, &windows))
        }
    };
    let mut emission =
        Emission { target, timestamp: side_row.meta.time.max(0), key: None, value: Some(value), headers };
    if graph.limits.record_bytes.is_some_and(|bytes_max| batch_bytes(&emission) > bytes_max)
        && let Some(value) = emission.value.as_mut().filter(|value| value.len() > TRUNCATED_ROW_BYTES)
    {
        emission.headers.push(header("leat.truncated", value.len()));
        *value = value[..TRUNCATED_ROW_BYTES].to_vec();
    }
    Ok(emission)
}
