//! The input of a source stage: turns records into rows, and keeps the partition's watermark.

mod final_windows;
mod records;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use leat_formats::WarningKind;
use leat_formats::row_decoder::RowDecoder;
use leat_formats::schema::VisibleSchemas;
use leat_plan::graph::{Graph, NodeId, NodeKind, Scan};
use leat_plan::{ColumnOrigin, PlanError};
use leat_protocol::records::{BatchHeader, RecordIter};
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_state::Store;

use self::final_windows::FinalWindows;
use super::StageConfig;
use super::dataflow::Dataflow;
use super::outcomes::Outcomes;
use super::receiver::Fed;
use super::rejected_upserts::RejectedUpserts;
use super::scan_decoder::{Chunk, DecodedEntry};
use super::upgrade::SourceHeader;
use crate::eval::Evaluator;
use crate::operator::{Flush, Progress};
use crate::stage::{Emission, SourceCounts, StageError, TickDemand};
use crate::time::{WatermarkGenerator, WatermarkPolicy};

/// The scan is the first vertex of its stage.
const VERTEX: usize = 0;

/// While idleness advances the watermark, ticks are at least this far apart. The interval grows
/// with the idle time, since a window may have a grace period of a day.
const IDLE_TICK_MIN_MS: i64 = 500;
const IDLE_TICK_DIVISOR: i64 = 16;

/// What the stage does next.
#[derive(Debug)]
enum Work {
    Idle,
    /// Reads the records from this offset on.
    Entry(RecordIter, i64),
    Decoded(DecodedEntry),
    /// Passes on the progress, and flushes everything.
    Flush,
    Savepoint,
}

#[derive(Debug)]
pub(super) struct ScanInput {
    graph: Arc<Graph>,
    pub(super) node: NodeId,
    scan: Scan,
    pub(super) partition: i32,
    decoder: RowDecoder,
    event_time: Option<Evaluator>,
    watermark_filter: Option<Evaluator>,
    reads_tombstones: bool,
    policy: WatermarkPolicy,
    clock: WatermarkGenerator,
    /// How idleness has last advanced the watermark. Only a warning depends on it, so it is not saved.
    idle_advance: Range<i64>,
    is_loaded: bool,
    /// Whether the stage holds anything back until a flush: partial aggregates, or a watermark for
    /// another stage.
    has_buffers: bool,
    is_watermark_awaited: bool,
    final_windows: Option<FinalWindows>,
    flush_rows: u64,
    /// What follows the progress after `flush_rows`.
    row_count_flush: Flush,
    unflushed_rows: u64,
    /// The producers that have a batch, and no marker after it.
    open_transactions: BTreeSet<i64>,
    /// Whether a flush precedes `work`.
    flushes_first: bool,
    has_aggregates: bool,
    /// In a graph with cuts: whether only a full flush ends a step, and whether the current flush does.
    has_long_steps: bool,
    ends_step: bool,
    /// Any entry can end at a boundary, so each ends a step.
    has_boundaries: bool,
    savepoint: u64,
    work: Work,
    /// The offset of the record at which reading waits for [`ScanInput::set_visible_schemas`].
    awaiting_offset: Option<i64>,
    pub(super) outcomes: Outcomes,
}

impl ScanInput {
    pub(super) fn new(config: &StageConfig, node: NodeId, dataflow: &Dataflow) -> Result<ScanInput, PlanError> {
        let graph = &config.graph;
        let NodeKind::Scan(scan) = &graph.nodes[node].kind else {
            return Err(PlanError::Invalid("a stage has no scan"));
        };
        let source = &scan.source;
        let has_buffers = dataflow.vertices.iter().any(|vertex| match graph.nodes[vertex.node].kind {
            NodeKind::Aggregate(_) => true,
            NodeKind::Exchange(_) => graph.needs_watermark(vertex.node),
            _ => false,
        });
        let deferrals = dataflow.vertices.iter().filter_map(|vertex| match &graph.nodes[vertex.node].kind {
            NodeKind::Aggregate(aggregate) => Some(graph.limits.defers(aggregate)),
            _ => None,
        });
        let defers = deferrals.min();
        let defers_all = config.flush_rows > 1 && defers == Some(true);
        let decoder =
            RowDecoder::new(source, &config.schemas, config.partition, config.scalar_json, &dataflow.warnings)?;
        Ok(ScanInput {
            graph: graph.clone(),
            node,
            scan: Scan::clone(scan),
            partition: config.partition,
            decoder,
            event_time: source.event_time.as_ref().map(Evaluator::new),
            watermark_filter: scan.watermark_filter.as_ref().map(Evaluator::new),
            // Compaction leaves only the tombstone of a change event that deletes a key.
            reads_tombstones: source.schemas.envelope.is_none_or(|it| it.has_primary_key && source.feeds_changelog())
                && source.columns.iter().any(|column| column.origin == ColumnOrigin::IsTombstone),
            policy: WatermarkPolicy {
                out_of_orderness_ms: source.out_of_orderness_ms,
                idle_timeout_ms: source.idle_timeout_ms,
                max_future_ms: source.max_future_ms,
                upstream_watermark: source.watermark_from_writer || graph.is_batch,
                idle_keeps_empty_windows: source.idle_keeps_empty_windows || !graph.is_lowered,
            },
            clock: WatermarkGenerator::new(config.wall_ms),
            idle_advance: 0..0,
            is_loaded: false,
            has_buffers,
            is_watermark_awaited: graph.is_watermark_awaited(node),
            final_windows: FinalWindows::of(graph, dataflow),
            // A batch query has nothing to flush before its end.
            flush_rows: if graph.is_batch { u64::MAX } else { config.flush_rows.max(1) },
            row_count_flush: if defers_all { Flush::Entry } else { Flush::All },
            unflushed_rows: 0,
            open_transactions: BTreeSet::new(),
            flushes_first: false,
            has_aggregates: defers.is_some(),
            // If the sequencer only passes progress on, a step need not have all rows up to its position.
            has_long_steps: defers.is_some() && graph.needs_cuts(),
            ends_step: false,
            has_boundaries: config.boundary_scans().contains(&config.stage),
            savepoint: 0,
            work: Work::Idle,
            awaiting_offset: None,
            outcomes: Outcomes::new(config.partition, graph, RejectedUpserts::new(graph, node, source)),
        })
    }

    pub(super) fn clock(&self) -> &WatermarkGenerator {
        &self.clock
    }

    /// The watermark that operators see. There is none while an unordered history is read.
    #[inline]
    pub(super) fn watermark(&self) -> i64 {
        if self.scan.source.unordered_history && !self.is_loaded { MIN_TIMESTAMP } else { self.clock.watermark() }
    }

    pub(super) fn topic(&self) -> &str {
        &self.scan.source.topic
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Whether the start entry and all records that were pushed are read.
    pub(super) fn is_complete(&self) -> bool {
        self.is_loaded && !matches!(self.work, Work::Entry(..))
    }

    pub(super) fn awaits_upstream(&self) -> bool {
        self.graph.limits.awaits_upstream_of(&self.scan.source)
    }

    pub(super) fn writer(&self) -> Option<u64> {
        self.scan.source.writer
    }

    pub(super) fn awaiting_offset(&self) -> Option<i64> {
        self.awaiting_offset
    }

    pub(super) fn visible_schemas(&self) -> VisibleSchemas {
        self.decoder.general.visible_schemas()
    }

    pub(super) fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        self.decoder.set_visible_schemas(visible);
        self.awaiting_offset = None;
    }

    pub(super) fn push_entry(&mut self, records: RecordIter, first_offset: i64) {
        self.work = Work::Entry(records, first_offset);
    }

    /// Whether earlier entries affect the rows of an entry only through their arrival order.
    pub(super) fn has_independent_entries(&self) -> bool {
        let has_limits = self.policy.idle_timeout_ms.is_some() || self.policy.max_future_ms.is_some();
        self.graph.is_batch && !has_limits && !self.scan.source.uses_log_append_time
    }

    /// Whether every row is later in the arrival order than those before it.
    pub(super) fn has_ascending_arrivals(&self) -> bool {
        let source = &self.scan.source;
        self.scan.watermark_filter.is_none()
            && source.deletion_column().is_none()
            && source.schemas.envelope.is_none()
            && !self.reads_tombstones
    }

    /// The largest event time since the previous call.
    pub(super) fn take_max_event_time(&mut self) -> i64 {
        let clock = WatermarkGenerator::new(self.clock.wall_ms());
        std::mem::replace(&mut self.clock, clock).max_event_time()
    }

    pub(super) fn push_decoded(&mut self, entry: DecodedEntry) {
        self.work = Work::Decoded(entry);
    }

    pub(super) fn skip_entry(&mut self) {
        self.work = Work::Idle;
    }

    pub(super) fn push_tick(&mut self, elapsed_ms: i64, wall_ms: i64) {
        let before = self.clock.watermark();
        self.clock.tick(elapsed_ms, wall_ms, self.closing_watermark().unwrap_or(MIN_TIMESTAMP), &self.policy);
        self.note_idle_advance(before);
        self.work = Work::Flush;
    }

    /// For an advance that the pipeline's own task has committed.
    pub(super) fn push_own_advance(&mut self, watermark: i64) {
        let before = self.clock.watermark();
        self.push_advance(watermark);
        if self.policy.idle_timeout_ms.is_some() && !self.policy.upstream_watermark {
            self.note_idle_advance(before);
        }
    }

    fn note_idle_advance(&mut self, before: i64) {
        if self.clock.watermark() > before {
            let start = if self.idle_advance.end == before { self.idle_advance.start } else { before };
            self.idle_advance = start..self.clock.watermark();
        }
    }

    /// Returns whether it has queued a flush.
    pub(super) fn push_header(&mut self, header: &BatchHeader) -> bool {
        if !self.graph.limits.flushes_before_transactions || !header.is_transactional() {
            return false;
        }
        if header.is_control() {
            self.open_transactions.remove(&header.producer_id);
        } else if self.open_transactions.insert(header.producer_id) {
            self.flushes_first = self.unflushed_rows > 0 && !self.has_boundaries;
        }
        self.flushes_first
    }

    pub(super) fn push_advance(&mut self, watermark: i64) {
        if !self.graph.is_batch {
            self.clock.advance(watermark);
        }
        self.work = Work::Flush;
    }

    /// If the other partitions have a watermark, their history has passed and windows have closed.
    pub(super) fn push_initial_watermark(&mut self, watermark: i64) {
        self.is_loaded |= self.scan.source.unordered_history && watermark != MIN_TIMESTAMP;
        self.push_advance(watermark);
    }

    /// Ends a step after an entry without rows.
    pub(super) fn push_step_end(&mut self) {
        self.ends_step = true;
    }

    pub(super) fn push_flush(&mut self) {
        self.work = Work::Flush;
    }

    pub(super) fn push_start(&mut self) {
        (self.is_loaded, self.work) = (true, Work::Flush);
    }

    /// Ends the input of a query.
    pub(super) fn push_end(&mut self) {
        self.is_loaded |= self.scan.source.unordered_history;
        self.clock.advance(i64::MAX);
        self.work = Work::Flush;
    }

    pub(super) fn push_barrier(&mut self, savepoint: u64) {
        if savepoint > self.savepoint {
            (self.savepoint, self.work) = (savepoint, Work::Savepoint);
            // A savepoint is a cut, so the step before it must end.
            self.flushes_first = self.graph.has_cuts;
        }
    }

    /// The watermark that releases everything that waits for the rows so far.
    fn closing_watermark(&self) -> Option<i64> {
        let time = self.clock.max_event_time();
        (self.is_watermark_awaited && time != MIN_TIMESTAMP).then(|| self.graph.closing_watermark(self.node, time))
    }

    pub(super) fn next_trigger(&self, dataflow: &Dataflow) -> Option<i64> {
        let sends_only_watermark = self.has_buffers && !(self.has_aggregates || self.graph.has_cuts);
        if sends_only_watermark && !self.is_watermark_awaited && self.is_loaded && self.graph.limits.awaits_upstream {
            return Some(i64::MAX);
        }
        self.final_windows.as_ref().filter(|_| self.is_loaded)?.next_trigger(dataflow.vertices[VERTEX].output.watermark)
    }

    pub(super) fn tick_demand(&self) -> TickDemand {
        if self.unflushed_rows > 0 {
            return TickDemand::Flush;
        }
        let watermark = self.clock.watermark();
        let delay_ms = self.closing_watermark().filter(|&closing| closing > watermark).and_then(|closing| {
            let until_advance_ms = self.clock.idle_time_until(watermark.saturating_add(1), &self.policy)?;
            let interval_ms = IDLE_TICK_MIN_MS.max(self.clock.idle_ms() / IDLE_TICK_DIVISOR);
            Some(until_advance_ms.max(interval_ms).min(self.clock.idle_time_until(closing, &self.policy)?))
        });
        delay_ms.map_or(TickDemand::None, TickDemand::AfterInactivity)
    }

    /// Queues the next events. The dataflow has processed all earlier ones.
    pub(super) fn feed(
        &mut self,
        dataflow: &mut Dataflow,
        store: &mut Store,
        out: &mut Vec<Emission>,
    ) -> Result<Fed, StageError> {
        if let Work::Decoded(entry) = &mut self.work
            && let Some(mut rows) = entry.rows.pop_front()
        {
            for meta in rows.metas_mut() {
                meta.arrival.max_event_time = meta.arrival.max_event_time.max(self.clock.max_event_time());
            }
            dataflow.send_rows(entry.vertex, rows);
            return Ok(Fed::Events);
        }
        if self.outcomes.has_late_row_within(&self.idle_advance) {
            dataflow.warnings.counter(WarningKind::LateAfterIdleness, &self.scan.source.name).add(1);
        }
        self.outcomes.settle(&mut self.decoder, store, out)?;
        if self.awaiting_offset.is_some() {
            return Ok(Fed::AwaitsSchemas);
        }
        if std::mem::take(&mut self.ends_step) {
            return Ok(Fed::StepEnd);
        }
        if std::mem::take(&mut self.flushes_first) {
            self.flush(Flush::All, dataflow);
            return Ok(Fed::Events);
        }
        match std::mem::replace(&mut self.work, Work::Idle) {
            Work::Idle => return Ok(Fed::Nothing),
            Work::Savepoint => return Ok(Fed::Savepoint(self.savepoint)),
            Work::Flush => self.flush(Flush::All, dataflow),
            Work::Entry(records, first_offset) if self.unflushed_rows >= self.flush_rows => {
                self.flush(self.row_count_flush, dataflow);
                self.work = Work::Entry(records, first_offset);
            }
            Work::Entry(mut records, first_offset) => {
                let start = records.clone();
                if self.read(&mut records, first_offset, dataflow)? {
                    self.work = match self.awaiting_offset {
                        Some(offset) => Work::Entry(start, offset),
                        None => Work::Entry(records, first_offset),
                    };
                } else {
                    self.end_entry(dataflow);
                }
            }
            Work::Decoded(mut entry) => match entry.chunks.pop_front() {
                Some(Chunk { rows, outcomes, warnings }) => {
                    self.outcomes.resume(outcomes);
                    dataflow.warnings.add(&warnings);
                    self.work = Work::Decoded(DecodedEntry { rows, ..entry });
                }
                None => {
                    self.clock.observe(entry.max_event_time, &self.policy);
                    self.end_entry(dataflow);
                }
            },
        }
        Ok(Fed::Events)
    }

    fn end_entry(&mut self, dataflow: &mut Dataflow) {
        if self.has_buffers && !self.has_boundaries {
            self.start_flush(Flush::Entry, dataflow);
        } else {
            self.flush(Flush::All, dataflow);
        }
    }

    fn flush(&mut self, flush: Flush, dataflow: &mut Dataflow) {
        // What stays buffered still needs a tick.
        self.unflushed_rows = u64::from(flush == Flush::Entry);
        let watermark = self.watermark();
        // The table of a batch query can come from operators that wait for the end.
        let is_loaded = if self.graph.is_batch { watermark == i64::MAX } else { self.is_loaded };
        dataflow.send_progress(VERTEX, Progress { watermark, is_loaded });
        self.start_flush(flush, dataflow);
    }

    fn start_flush(&mut self, flush: Flush, dataflow: &mut Dataflow) {
        self.ends_step = self.graph.has_cuts && (flush == Flush::All || !self.has_long_steps);
        dataflow.start_flush(flush);
    }

    /// Continues where a linear stage has stopped. The next tick sends what that had not.
    pub(super) fn upgrade(&mut self, SourceHeader { counts, clock, is_loaded, schemas }: SourceHeader) {
        (self.outcomes.counts, self.clock, self.is_loaded, self.unflushed_rows) = (counts, clock, is_loaded, 1);
        self.set_visible_schemas(schemas);
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        self.clock.encode(&self.policy, out);
        self.outcomes.counts.encode(out);
        // Plans from before feature level 5 track no transactions, so their state has only the flag.
        let count_and_flag = (self.open_transactions.len() as u64) << 1 | u64::from(self.is_loaded);
        let numbers = [self.outcomes.counts.failed, self.unflushed_rows, self.savepoint, count_and_flag];
        numbers.into_iter().for_each(|number| put_uint(out, number));
        self.open_transactions.iter().for_each(|producer_id| put_int(out, *producer_id));
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.clock = WatermarkGenerator::decode(&self.policy, reader)?;
        let counts = SourceCounts::decode(reader)?;
        self.outcomes.counts = SourceCounts { failed: reader.uint()?, ..counts };
        (self.unflushed_rows, self.savepoint) = (reader.uint()?, reader.uint()?);
        let count_and_flag = reader.uint()?;
        self.is_loaded = count_and_flag & 1 != 0;
        self.open_transactions = (0..count_and_flag >> 1).map(|_| reader.int()).collect::<Result<_, _>>()?;
        Ok(())
    }
}
