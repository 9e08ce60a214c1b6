//! Decodes, filters, projects and pre-aggregates the entries of a batch query, on any thread.
//!
//! A query returns the same for a decoded entry as for its record batch. So nothing here fails: an
//! entry that is corrupt, is too large or awaits a schema is left to the stage.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;

use leat_formats::schema::VisibleSchemas;
use leat_formats::{Warning, open_records};
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{Aggregate, NodeId, NodeKind, Phase, StageId};
use leat_plan::{AggregateCall, Window};
use leat_protocol::records::RecordIter;
use leat_rows::Batch;
use leat_state::{Backend, Store};
use leat_values::overflow;

use super::outcomes::PendingOutcomes;
use super::{GraphStage, Input, StageConfig, batch_pool};
use crate::ScanInput;

/// Entries are aggregated separately only while they have this many rows for each group. Each entry
/// costs the final phase about as much as a few more groups.
const GROUP_ROWS_MIN: u64 = 16;
const ENTRY_GROUPS: u64 = 8;

/// A record batch after the first nodes of its stage. Those do not count its rows.
#[derive(Debug, Clone, Default)]
pub struct DecodedEntry {
    /// The vertex whose output the rows are.
    pub(super) vertex: usize,
    /// The arrival order of the rows ignores the times of earlier entries.
    pub(super) max_event_time: i64,
    pub(super) chunks: VecDeque<Chunk>,
    /// The rows of the chunk that is being decoded or applied.
    pub(super) rows: VecDeque<Batch>,
}

/// The result of the records that a scan reads at once.
#[derive(Debug, Clone)]
pub(super) struct Chunk {
    pub(super) rows: VecDeque<Batch>,
    pub(super) outcomes: PendingOutcomes,
    pub(super) warnings: Vec<Warning>,
}

/// Decodes ranges of one partition's entries, in any order.
#[derive(Debug)]
pub struct ScanDecoder {
    config: StageConfig,
    visible: VisibleSchemas,
    backend: Arc<Backend>,
    /// A copy of the source stage, and its last vertex that runs here. The first step builds it.
    stage: Option<(GraphStage, usize)>,
    /// The current entry: its index in the range, its remaining records, and its result so far.
    index: usize,
    records: Option<RecordIter>,
    entry: DecodedEntry,
    bytes: usize,
    /// Whether the copy includes a partial aggregate, and has told it to emit the current entry.
    aggregates: bool,
    is_draining: bool,
    group_count: u64,
}

impl ScanDecoder {
    /// Decoding stops once it has added this much to the memory of a range.
    pub const BYTES_MAX: usize = 16 << 20;

    pub fn new(config: StageConfig, visible: VisibleSchemas, backend: Arc<Backend>) -> ScanDecoder {
        let entry = DecodedEntry::default();
        ScanDecoder {
            config,
            visible,
            backend,
            stage: None,
            index: 0,
            records: None,
            entry,
            bytes: 0,
            aggregates: true,
            is_draining: false,
            group_count: 0,
        }
    }

    /// Another decoder for the same partition.
    pub fn fork(&self) -> ScanDecoder {
        ScanDecoder::new(self.config.clone(), self.visible, self.backend.clone())
    }

    /// Makes one call of an operator, and replaces an entry of the range once it is decoded. Returns
    /// whether to continue.
    pub fn step(&mut self, range: &mut [ScanInput]) -> bool {
        let buffer_bytes = self.stage.as_ref().map_or(0, |(stage, _)| stage.dataflow.memory_bytes());
        self.bytes + buffer_bytes < ScanDecoder::BYTES_MAX && self.try_step(range).is_some()
    }

    /// Ends a range, even after a step that was interrupted. Returns the memory that it has gained.
    pub fn finish(&mut self) -> usize {
        if self.records.take().is_some() {
            (self.stage, self.aggregates) = (None, false);
        }
        (self.index, self.entry) = (0, DecodedEntry::default());
        take(&mut self.bytes)
    }

    fn build_stage(&mut self) -> Option<(GraphStage, usize)> {
        let mut stage = GraphStage::new(self.config.clone(), Store::new(self.backend.clone())).ok()?;
        stage.use_short_runs();
        stage.set_visible_schemas(self.visible);
        let nodes = &self.config.graph.nodes;
        let may_aggregate =
            self.aggregates && matches!(&stage.input, Input::Scan(scan) if scan.has_ascending_arrivals());
        let aggregates = |node: NodeId| {
            may_aggregate && matches!(&nodes[node].kind, NodeKind::Aggregate(plan) if is_divisible(plan))
        };
        let vertex =
            stage.dataflow.cut_after(|node| matches!(nodes[node].kind, NodeKind::Calc(_)) || aggregates(node))?;
        self.aggregates = aggregates(stage.dataflow.vertices[vertex].node);
        Some((stage, vertex))
    }

    fn try_step(&mut self, range: &mut [ScanInput]) -> Option<()> {
        let ScanInput::Batch { batch, first_offset, is_verified } = range.get(self.index)? else {
            self.index += 1;
            return Some(());
        };
        let Some((stage, vertex)) = &mut self.stage else {
            self.stage = Some(self.build_stage()?);
            return Some(());
        };
        let Some(records) = &mut self.records else {
            let records = open_records(batch, *is_verified).ok()?;
            self.bytes += records.body().len().saturating_sub(batch.len());
            self.records = Some(records);
            return Some(());
        };
        while let Some(rows) = stage.dataflow.take_cut_rows() {
            // The copy has no spare capacity.
            let copy = rows.clone();
            batch_pool::recycle(rows);
            self.bytes += size_of::<Batch>() + copy.memory_bytes();
            self.entry.rows.push_back(copy);
        }
        let mut emissions = Vec::new();
        let watched = overflow::watch(|| stage.dataflow.step(&mut stage.store, &mut stage.side, &mut emissions));
        if let Some(call) = stage.dataflow.warnings.count_overflows(watched).ok()? {
            stage.finish_call(call, &mut emissions).ok()?;
            return emissions.is_empty().then_some(());
        }
        let Input::Scan(scan) = &mut stage.input else { return None };
        if let Some(outcomes) = scan.outcomes.take_pending() {
            self.bytes += size_of::<Chunk>() + outcomes.memory_bytes();
            let (rows, warnings) = (take(&mut self.entry.rows), stage.dataflow.warnings.take());
            self.entry.chunks.push_back(Chunk { rows, outcomes, warnings });
        }
        let watched = overflow::watch(|| scan.read(records, *first_offset, &mut stage.dataflow));
        if stage.dataflow.warnings.count_overflows(watched).ok()? {
            return scan.awaiting_offset().is_none().then_some(());
        }
        self.is_draining = self.aggregates && !self.is_draining;
        if self.is_draining {
            stage.dataflow.drain_groups(*vertex);
            return Some(());
        }
        scan.outcomes.take_pending();
        let entry =
            DecodedEntry { vertex: *vertex, max_event_time: scan.take_max_event_time(), ..take(&mut self.entry) };
        let rows: usize = entry.chunks.iter().flat_map(|chunk| &chunk.rows).map(Batch::len).sum();
        range[self.index] = ScanInput::Decoded(entry);
        (self.index, self.records) = (self.index + 1, None);
        self.group_count += rows as u64 + ENTRY_GROUPS;
        if self.aggregates && stage.dataflow.vertices[*vertex].counts.added_in[0] < self.group_count * GROUP_ROWS_MIN {
            (self.stage, self.aggregates) = (None, false);
        }
        Some(())
    }
}

/// Whether the results and their order are the same however the rows are divided into partial aggregates.
fn is_divisible(plan: &Aggregate) -> bool {
    // `Accumulator::Rows` stores the arrival order, which only the stage knows.
    let ignores_order = |call: &AggregateCall| {
        !call.retracts && Accumulator::is_small(call) && !matches!(Accumulator::new(call), Accumulator::Rows(_))
    };
    // Without calls, a group is emitted as soon as it reaches the final phase.
    plan.is_batch
        && plan.phase == Phase::Partial
        && !plan.calls.is_empty()
        && plan.calls.iter().all(ignores_order)
        && plan.window.as_ref().is_none_or(|it| matches!(it.window, Window::Hopping { .. }))
}

impl GraphStage {
    /// The stage and partition of a scan whose entries can be decoded independently of each other.
    pub(crate) fn independent_scan(&self) -> Option<(StageId, i32)> {
        let Input::Scan(scan) = &self.input else { return None };
        scan.has_independent_entries().then_some((self.graph.nodes[scan.node].stage, scan.partition))
    }

    /// Like [`GraphStage::push_batch`].
    pub(crate) fn push_decoded(&mut self, entry: DecodedEntry) {
        if let Input::Scan(scan) = self.start_entry() {
            scan.push_decoded(entry);
        }
    }

    /// Makes a source stage read no further records of its entry, whether or not they are decoded.
    pub(crate) fn skip_entry(&mut self) {
        if let Input::Scan(scan) = &mut self.input {
            scan.skip_entry();
        }
    }
}
