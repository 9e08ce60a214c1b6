//! Rows of one key that wait until the watermark passes their time. Each is then emitted once, in
//! time order, with ties broken by their position in the source log.

use crate::accumulators::Argument;
use crate::partial::ShuffledRow;
use leat_rows::RowPosition;
use leat_rows::codec::{CorruptState, Reader, put_len};
use leat_values::value::Value;

#[derive(Debug, Default)]
pub(super) struct WaitingRows {
    /// In arrival order, until a removal sorts them.
    rows: Vec<ShuffledRow>,
    /// The earliest event time in `rows`.
    earliest_time: Option<i64>,
}

impl WaitingRows {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn earliest_time(&self) -> Option<i64> {
        self.earliest_time
    }

    pub(super) fn push(&mut self, row: ShuffledRow) {
        self.earliest_time = Some(self.earliest_time.map_or(row.time, |earliest_time| earliest_time.min(row.time)));
        if self.rows.is_empty() {
            // There is usually only one row.
            self.rows.reserve_exact(1);
        }
        self.rows.push(row);
    }

    /// Removes and returns the rows earlier than `time`, in output order.
    pub(super) fn take_before(&mut self, time: i64) -> Vec<ShuffledRow> {
        if self.earliest_time.is_none_or(|earliest_time| earliest_time >= time) {
            return Vec::new();
        }
        self.rows.sort_by_key(emit_order);
        let later = self.rows.split_off(self.rows.partition_point(|row| row.time < time));
        self.earliest_time = later.first().map(|row| row.time);
        std::mem::replace(&mut self.rows, later)
    }

    pub(super) fn take_all(&mut self) -> Vec<ShuffledRow> {
        self.earliest_time = None;
        let mut rows = std::mem::take(&mut self.rows);
        rows.sort_by_key(emit_order);
        rows
    }

    /// Estimated memory of all rows.
    pub(super) fn bytes(&self) -> usize {
        self.rows.iter().map(estimated_row_bytes).sum()
    }

    /// Writes the rows in output order, regardless of arrival order.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let mut sorted: Vec<&ShuffledRow> = self.rows.iter().collect();
        sorted.sort_by_key(|row| emit_order(row));
        put_len(out, sorted.len());
        sorted.into_iter().for_each(|row| row.encode(out));
    }

    /// Restores rows, each of which has to pass `check`.
    pub(super) fn decode(
        reader: &mut Reader<'_>,
        check: impl Fn(&ShuffledRow) -> Result<(), CorruptState>,
    ) -> Result<WaitingRows, CorruptState> {
        let mut waiting = WaitingRows::default();
        for _ in 0..reader.len()? {
            let row = ShuffledRow::decode(reader)?;
            check(&row)?;
            waiting.push(row);
        }
        Ok(waiting)
    }
}

/// The sort key by which rows are emitted.
pub(super) fn emit_order(row: &ShuffledRow) -> (i64, RowPosition) {
    (row.time, row.position)
}

/// Estimated memory of a row.
pub(super) fn estimated_row_bytes(row: &ShuffledRow) -> usize {
    let arguments = row.arguments.iter().map(|argument| match argument {
        Argument::Value(value) => heap_bytes(value),
        Argument::WholeRow | Argument::Filtered => 0,
    });
    let values = row.projected_values.iter().map(heap_bytes).chain(arguments).sum::<usize>();
    size_of::<ShuffledRow>() + size_of_val(&*row.projected_values) + size_of_val(&*row.arguments) + values
}

/// Estimated heap memory of a value.
pub(super) fn heap_bytes(value: &Value) -> usize {
    value.memory_bytes() - size_of::<Value>()
}
