//! Aggregates the values of a frame by merging accumulators. A frame that has only grown adds its new
//! values. Any other is assembled from O(log n) nodes of a segment tree (Leis et al., "Efficient
//! Processing of Window Functions in Analytical SQL Queries", VLDB 2015).

use leat_plan::AggregateCall;
use leat_plan::aggregate::Accumulator;
use leat_rows::codec::{Reader, put_value};
use leat_rows::{ArrivalOrder, RowPosition};
use leat_state::Store;
use leat_values::guard;

use super::frame::Parts;
use super::list::{List, ListFactory};
use crate::operator::{Context, Step, StepResult};
use crate::operators::paging::Budget;
use crate::stage::StageError;

const FANOUT: u64 = 4;
const LEVELS_MAX: usize = 16;

/// A larger node, such as that of a long list, is left empty, and its children are read instead.
const NODE_BYTES_MAX: usize = 32 << 10;

/// Aggregates that depend on the order of values go by their indexes.
pub(super) fn arrival(index: u64) -> ArrivalOrder {
    ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: index.cast_signed(), element: 0 } }
}

#[derive(Debug)]
struct Nodes {
    call: AggregateCall,
    /// The nodes from height 1 on. Those of height 0 are the values.
    levels: Vec<List>,
}

impl Nodes {
    /// Adds a node to an accumulator, and returns its size: 0 for one that was left empty.
    fn add_to(
        &mut self,
        accumulator: &mut Accumulator,
        (height, index): (usize, u64),
        values: &mut List,
        state: &mut Store,
    ) -> Result<usize, StageError> {
        let Some(level) = height.checked_sub(1) else {
            let value = values.get(state, index)?;
            accumulator.add_encoded(&self.call, value, 1, &arrival(index))?;
            return Ok(value.len());
        };
        let node = self.levels[level].get(state, index)?;
        if !node.is_empty() {
            accumulator.merge(&self.call, &Accumulator::decode(&self.call, &mut Reader::new(node))?)?;
        }
        Ok(node.len())
    }
}

#[derive(Debug)]
pub(super) struct SegmentTree {
    nodes: Nodes,
    accumulator: Accumulator,
    /// The values in the accumulator.
    covered: Parts,
    encoded: Vec<u8>,
}

impl SegmentTree {
    /// A frame that only grows needs no nodes.
    pub(super) fn new(call: &AggregateCall, only_grows: bool, lists: &mut ListFactory) -> SegmentTree {
        let levels = (0..if only_grows { 0 } else { LEVELS_MAX }).map(|_| lists.create()).collect();
        let nodes = Nodes { call: call.clone(), levels };
        SegmentTree { nodes, accumulator: Accumulator::new(call), covered: Parts::default(), encoded: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        self.nodes.levels.iter_mut().for_each(List::clear);
        self.restart();
    }

    fn restart(&mut self) {
        (self.accumulator, self.covered) = (Accumulator::new(&self.nodes.call), Parts::default());
    }

    /// Adds the nodes that the last value completes.
    pub(super) fn extend(&mut self, values: &mut List, state: &mut Store) -> Result<(), StageError> {
        let (mut height, mut len) = (0, values.len());
        while height < self.nodes.levels.len() && len.is_multiple_of(FANOUT) {
            let (mut parent, mut is_complete) = (Accumulator::new(&self.nodes.call), true);
            for index in len - FANOUT..len {
                is_complete &= self.nodes.add_to(&mut parent, (height, index), values, state)? > 0;
            }
            self.encoded.clear();
            parent.encode(&mut self.encoded);
            if !is_complete || self.encoded.len() > NODE_BYTES_MAX {
                self.encoded.clear();
            }
            self.nodes.levels[height].push(state, &self.encoded)?;
            (height, len) = (height + 1, len / FANOUT);
        }
        Ok(())
    }

    /// Appends the aggregate of some values. After a yield, it continues where it stopped.
    pub(super) fn put_result(
        &mut self,
        parts: &Parts,
        values: &mut List,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        out: &mut Vec<u8>,
    ) -> StepResult {
        let mut pairs = self.covered.iter().zip(parts);
        if !pairs.all(|(old, new)| old.is_empty() || (old.start == new.start && old.end <= new.end)) {
            self.restart();
        }
        for (covered, part) in self.covered.iter_mut().zip(parts) {
            if covered.start == covered.end {
                *covered = part.start..part.start;
            }
            while covered.end < part.end {
                if budget.is_exhausted(cx) {
                    return Ok(Step::Yield);
                }
                let aligned_height =
                    covered.end.trailing_zeros().min((part.end - covered.end).ilog2()) / FANOUT.ilog2();
                for height in (0..=self.nodes.levels.len().min(aligned_height as usize)).rev() {
                    let width = FANOUT.pow(height as u32);
                    let bytes =
                        self.nodes.add_to(&mut self.accumulator, (height, covered.end / width), values, cx.state)?;
                    budget.spend(bytes);
                    if bytes > 0 {
                        covered.end += width;
                        break;
                    }
                }
                guard::check_row(self.accumulator.value_bytes());
            }
        }
        put_value(out, &self.accumulator.result(&self.nodes.call));
        Ok(Step::Done)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let nodes: usize = self.nodes.levels.iter().map(List::memory_bytes).sum();
        nodes + self.accumulator.bytes() + self.accumulator.value_bytes() + self.encoded.capacity()
    }
}
