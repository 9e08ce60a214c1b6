//! Window functions over whole partitions. The store sorts the rows. When the input has ended, each
//! partition is read twice: to index the arguments of the calls, and to emit its rows.
//!
//! ```text
//!   key     the partition, the sort key, the record's position, a sequence number
//!   value   the weight, the time, where the partition and the sort key end, the arrival, the row
//! ```

mod call;
mod changes;
mod frame;
mod list;
mod neighbors;
mod sliding;
mod tree;

use leat_plan::graph::{Analytic, SortKey};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_rows::{Batch, Meta, Row};
use leat_state::Store;

use self::call::Call;
use self::frame::Partition;
use self::list::ListFactory;
pub(super) use self::neighbors::NeighborMigrator;
use super::Built;
use super::paging::{Budget, Cursor, PAGE_LEN_MAX};
use super::sort_key::{put_arrival, put_columns, put_position, put_sequence, split_arrival};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};
use crate::side_outputs::Cause;
use crate::stage::StageError;

const INVALID_ROW: CorruptState = CorruptState("a sorted row of a window is invalid");

struct SortedRow<'a> {
    row: Row<'a>,
    meta: Meta,
    /// The parts of its key that it shares with its partition, and with its peers.
    partition_key: &'a [u8],
    peer_key: &'a [u8],
}

/// Reads the sorted rows, each as often as its weight says.
#[derive(Debug)]
struct RowCursor {
    table: Table,
    cursor: Cursor,
    decoded: Batch,
    weight: i64,
    copy: i64,
}

impl RowCursor {
    fn new(table: Table, arity: usize) -> RowCursor {
        let mut cursor = Cursor::default();
        cursor.seek(&[], PAGE_LEN_MAX);
        RowCursor { table, cursor, decoded: Batch::new(arity), weight: 0, copy: 0 }
    }

    fn peek(&mut self, state: &mut Store) -> Result<Option<SortedRow<'_>>, StageError> {
        let Some((key, value)) = self.cursor.peek(state, self.table.group(&[]))? else { return Ok(None) };
        let mut reader = Reader::new(value);
        self.weight = reader.int()?;
        let time = reader.int()?;
        let partition_key = key.get(..reader.uint()? as usize).ok_or(INVALID_ROW)?;
        let peer_key = key.get(..reader.uint()? as usize).ok_or(INVALID_ROW)?;
        let (arrival, row) = split_arrival(reader.take(reader.remaining())?)?;
        self.decoded.reset(self.decoded.arity());
        self.decoded.push_encoded(row)?;
        let meta = Meta::with_arrival(1, time, arrival);
        Ok(Some(SortedRow { row: self.decoded.pending(), meta, partition_key, peer_key }))
    }

    fn advance(&mut self) {
        self.copy += 1;
        if self.copy >= self.weight {
            self.copy = 0;
            self.cursor.advance();
        }
    }
}

#[derive(Debug)]
struct AnalyticOperator {
    partition_keys: Vec<SortKey>,
    order: Vec<SortKey>,
    sequence: u64,
    loader: RowCursor,
    emitter: RowCursor,
    partition: Partition,
    calls: Vec<Call>,
    /// While a partition is emitted: the first call that has no result for the current row yet.
    next_call: Option<usize>,
    /// While a partition is loaded: the peer key of its last row.
    key: Vec<u8>,
    value: Vec<u8>,
}

pub(super) fn build(plan: &Analytic, setup: &Setup) -> Built {
    if let Some(reach) = plan.reach {
        return changes::build(plan, reach, setup);
    }
    let (mut lists, arity) = (ListFactory::new(setup.table(1)), setup.inputs[0].len());
    let calls =
        plan.calls.iter().enumerate().map(|(index, call)| Call::new(call, index, Some(setup.table(2)), &mut lists));
    let calls = calls.collect::<Result<Vec<Call>, _>>()?;
    Ok(Box::new(AnalyticOperator {
        partition_keys: plan.partition.iter().copied().map(SortKey::ascending).collect(),
        order: plan.order.clone(),
        sequence: 0,
        loader: RowCursor::new(setup.table(0), arity),
        emitter: RowCursor::new(setup.table(0), arity),
        partition: Partition::new(&mut lists),
        calls,
        next_call: None,
        key: Vec::new(),
        value: Vec::new(),
    }))
}

impl AnalyticOperator {
    /// Returns false if the partition has no further row.
    fn load_row(&mut self, state: &mut Store, budget: &mut Budget) -> Result<bool, StageError> {
        let is_first = self.partition.len == 0;
        let next = self.loader.peek(state)?.filter(|it| is_first || self.key.starts_with(it.partition_key));
        let Some(SortedRow { row, peer_key, .. }) = next else { return Ok(false) };
        let starts_group = is_first || self.key != peer_key;
        if starts_group {
            peer_key.clone_into(&mut self.key);
            self.partition.group_starts.push(state, self.partition.len)?;
        }
        for call in &mut self.calls {
            call.push(state, row, starts_group)?;
            budget.spend(row.bytes().len());
        }
        self.partition.len += 1;
        self.loader.advance();
        Ok(true)
    }

    /// Emits the current row, unless the budget runs out first.
    fn emit_row(&mut self, first_call: usize, cx: &mut Context<'_>, budget: &mut Budget) -> Result<(), StageError> {
        let SortedRow { row, meta, .. } = self.emitter.peek(cx.state)?.ok_or(INVALID_ROW)?;
        for (index, call) in self.calls.iter_mut().enumerate().skip(first_call) {
            if call.compute(row, &mut self.partition, cx, budget)? == Step::Yield {
                self.next_call = Some(index);
                return Ok(());
            }
            budget.spend(call.result.len());
        }
        cx.out.push_fields(row);
        self.calls.iter().for_each(|call| cx.out.push_field(&call.result));
        cx.out.finish_row(meta)?;
        self.emitter.advance();
        self.partition.advance(cx.state)?;
        self.next_call = Some(0);
        if self.partition.row == self.partition.len {
            (self.next_call, self.partition.len) = (None, 0);
            self.partition.group_starts.clear();
            self.calls.iter_mut().for_each(Call::clear);
        }
        Ok(())
    }
}

impl Operator for AnalyticOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        for (row, meta) in rows.iter() {
            if let Some(reason) = self.calls.iter().find_map(|call| call.check(row)) {
                cx.counts.rejected += meta.weight.unsigned_abs();
                cx.side.push(port, row, meta, Cause::rejected(reason));
                continue;
            }
            self.key.clear();
            self.value.clear();
            put_int(&mut self.value, meta.weight);
            put_int(&mut self.value, meta.time);
            for keys in [&self.partition_keys, &self.order] {
                put_columns(&mut self.key, row, keys)?;
                put_uint(&mut self.value, self.key.len() as u64);
            }
            put_position(&mut self.key, meta.arrival.position);
            put_sequence(&mut self.key, self.sequence);
            self.sequence += 1;
            put_arrival(&mut self.value, meta.arrival);
            self.value.extend_from_slice(row.bytes());
            cx.state.put(self.loader.table.group(&[]), &self.key, &self.value)?;
        }
        Ok(Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        if cx.watermark() < i64::MAX {
            return Ok(Step::Done);
        }
        let mut budget = Budget::default();
        while !budget.is_exhausted(cx) {
            if let Some(first_call) = self.next_call {
                self.emit_row(first_call, cx, &mut budget)?;
            } else if !self.load_row(cx.state, &mut budget)? {
                if self.partition.len == 0 {
                    return Ok(Step::Done);
                }
                self.partition.rewind(cx.state)?;
                self.next_call = Some(0);
            }
        }
        Ok(Step::Yield)
    }

    fn memory_bytes(&self) -> usize {
        self.partition.group_starts.memory_bytes() + self.calls.iter().map(Call::memory_bytes).sum::<usize>()
    }
}
