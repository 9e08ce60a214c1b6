//! Computes one window function for the rows of a partition. The values that it skips are not kept,
//! so `IGNORE NULLS` and `FILTER` need no search.

use leat_plan::PlanError;
use leat_plan::graph::{Exclusion, WindowBound, WindowCall, WindowFunction};
use leat_rows::codec::put_value;
use leat_rows::{NULL, Row};
use leat_state::Store;
use leat_values::value::Value;

use super::frame::{Frame, Partition, Parts};
use super::list::{List, ListFactory, NumberList};
use super::sliding::SlidingSet;
use super::tree::SegmentTree;
use crate::operator::{Context, Step, StepResult, Table};
use crate::operators::paging::Budget;
use crate::stage::StageError;

#[derive(Debug)]
enum Aggregation {
    None,
    Tree(Box<SegmentTree>),
    Set(Box<SlidingSet>),
}

#[derive(Debug)]
pub(super) struct Call {
    plan: WindowCall,
    values: List,
    /// For each row, the number of values before it.
    value_counts: NumberList,
    frame: Option<Frame>,
    aggregation: Aggregation,
    /// The encoded result for the current row, and the rows that it aggregates.
    pub(super) result: Vec<u8>,
    result_rows: Option<Parts>,
}

/// The bucket from 1 of a row. The first buckets are one row larger than the others.
fn bucket(row: u64, len: u64, buckets: u64) -> u64 {
    let (size, larger) = (len / buckets, len % buckets);
    1 + if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size }
}

impl Call {
    /// Without a table for `sets`, the values of a frame are aggregated in memory.
    pub(super) fn new(
        plan: &WindowCall,
        index: usize,
        sets: Option<Table>,
        lists: &mut ListFactory,
    ) -> Result<Call, PlanError> {
        let only_grows =
            plan.frame.is_some_and(|it| it.start == WindowBound::Unbounded && it.exclusion == Exclusion::NoOthers);
        let aggregation = match &plan.function {
            WindowFunction::Aggregate(call) if let Some(sets) = sets.filter(|_| call.function.collects_values()) => {
                Aggregation::Set(Box::new(SlidingSet::new(call, sets, index)?))
            }
            WindowFunction::Aggregate(call) => Aggregation::Tree(Box::new(SegmentTree::new(call, only_grows, lists))),
            _ => Aggregation::None,
        };
        Ok(Call {
            plan: plan.clone(),
            values: lists.create(),
            value_counts: NumberList::new(lists),
            frame: plan.frame.map(|frame| Frame::new(frame, lists)),
            aggregation,
            result: Vec::new(),
            result_rows: None,
        })
    }

    /// Why a row's arguments are invalid, if they are.
    pub(super) fn check(&self, row: Row<'_>) -> Option<String> {
        let (name, argument) = match self.plan.function {
            WindowFunction::Ntile => ("NTILE", 0),
            WindowFunction::NthValue => ("NTH_VALUE", 1),
            _ => return None,
        };
        let number = row.int(self.plan.arguments[argument]).filter(|number| *number < 1)?;
        Some(format!("{name} needs a number of at least 1, not {number}"))
    }

    /// Starts the next partition.
    pub(super) fn clear(&mut self) {
        self.values.clear();
        self.value_counts.clear();
        self.frame.iter_mut().for_each(Frame::clear);
        self.result_rows = None;
        match &mut self.aggregation {
            Aggregation::None => {}
            Aggregation::Tree(tree) => tree.clear(),
            Aggregation::Set(set) => set.clear(),
        }
    }

    /// Adds the next row of the partition.
    pub(super) fn push(&mut self, state: &mut Store, row: Row<'_>, starts_group: bool) -> Result<(), StageError> {
        let is_ignored = match &self.plan.function {
            WindowFunction::Aggregate(call) => call.ignores(row.field(self.plan.arguments[0])),
            WindowFunction::Lag | WindowFunction::Lead | WindowFunction::NthValue => false,
            _ => return Ok(()),
        };
        if starts_group && let Some(frame) = &mut self.frame {
            frame.push_group(state, row)?;
        }
        self.value_counts.push(state, self.values.len())?;
        if !is_ignored && self.plan.filter.is_none_or(|filter| row.is_true(filter)) {
            self.values.push(state, row.field(self.plan.arguments[0]))?;
            if let Aggregation::Tree(tree) = &mut self.aggregation {
                tree.extend(&mut self.values, state)?;
            }
        }
        Ok(())
    }

    fn values_before(&mut self, state: &mut Store, row: u64) -> Result<u64, StageError> {
        Ok(self.value_counts.get(state, row)?.unwrap_or(self.values.len()))
    }

    /// Sets [`Call::result`] for the partition's current row.
    pub(super) fn compute(
        &mut self,
        row: Row<'_>,
        partition: &mut Partition,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> StepResult {
        let int = |number: u64| Value::Int(number.cast_signed());
        let value = match self.plan.function {
            WindowFunction::RowNumber => int(partition.row + 1),
            WindowFunction::Rank => int(partition.peers.start + 1),
            WindowFunction::DenseRank => int(partition.group + 1),
            WindowFunction::PercentRank => {
                Value::Double(partition.peers.start as f64 / (partition.len - 1).max(1) as f64)
            }
            WindowFunction::CumeDist => Value::Double(partition.peers.end as f64 / partition.len as f64),
            WindowFunction::Ntile => match row.int(self.plan.arguments[0]) {
                Some(buckets) => int(bucket(partition.row, partition.len, buckets.unsigned_abs())),
                None => Value::Null,
            },
            WindowFunction::Lag | WindowFunction::Lead => return self.compute_neighbor(row, partition.row, cx.state),
            WindowFunction::NthValue | WindowFunction::Aggregate(_) => {
                return self.compute_over_frame(row, partition, cx, budget);
            }
        };
        self.result.clear();
        put_value(&mut self.result, &value);
        Ok(Step::Done)
    }

    fn compute_neighbor(&mut self, row: Row<'_>, number: u64, state: &mut Store) -> StepResult {
        let [value, offset, default] = [0, 1, 2].map(|argument| self.plan.arguments[argument]);
        let (index, default) = match row.int(offset) {
            None => (None, NULL),
            Some(0) => (None, row.field(value)),
            Some(offset) if (offset > 0) == (self.plan.function == WindowFunction::Lag) => {
                (self.values_before(state, number)?.checked_sub(offset.unsigned_abs()), row.field(default))
            }
            Some(offset) => {
                (self.values_before(state, number + 1)?.checked_add(offset.unsigned_abs() - 1), row.field(default))
            }
        };
        self.copy_value(index, default, state)
    }

    fn copy_value(&mut self, index: Option<u64>, default: &[u8], state: &mut Store) -> StepResult {
        match index.filter(|index| *index < self.values.len()) {
            Some(index) => self.values.get(state, index)?.clone_into(&mut self.result),
            None => default.clone_into(&mut self.result),
        }
        Ok(Step::Done)
    }

    fn compute_over_frame(
        &mut self,
        row: Row<'_>,
        partition: &mut Partition,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> StepResult {
        let Some(frame) = &mut self.frame else { return self.copy_value(None, NULL, cx.state) };
        let Some(rows) = frame.find(partition, cx, budget)? else { return Ok(Step::Yield) };
        if self.result_rows.as_ref() == Some(&rows) {
            return Ok(Step::Done);
        }
        let mut parts = Parts::default();
        for (part, rows) in parts.iter_mut().zip(&rows).filter(|(_, rows)| rows.start < rows.end) {
            *part = self.values_before(cx.state, rows.start)?..self.values_before(cx.state, rows.end)?;
        }
        self.result.clear();
        let step = match &mut self.aggregation {
            Aggregation::Tree(tree) => tree.put_result(&parts, &mut self.values, cx, budget, &mut self.result)?,
            Aggregation::Set(set) => set.put_result(&parts, &mut self.values, cx, budget, &mut self.result)?,
            Aggregation::None => {
                let [before, among, after] = parts;
                let skipped = row.int(self.plan.arguments[1]).and_then(|position| usize::try_from(position - 1).ok());
                let index = skipped.and_then(|skipped| before.chain(among).chain(after).nth(skipped));
                return self.copy_value(index, NULL, cx.state);
            }
        };
        self.result_rows = (step == Step::Done).then_some(rows);
        Ok(step)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let tree_bytes = if let Aggregation::Tree(tree) = &self.aggregation { tree.memory_bytes() } else { 0 };
        let frame_bytes = self.frame.as_ref().map_or(0, Frame::memory_bytes);
        self.values.memory_bytes()
            + self.value_counts.memory_bytes()
            + self.result.capacity()
            + tree_bytes
            + frame_bytes
    }
}
