//! What the final phase stores for a key in a window or pane.

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_uint};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, RowPosition};
use leat_state::Store;

use super::aggregator::{Aggregates, Aggregator};
use super::header::{FAILED_ROWS, Header};
use super::pending::Partial;
use crate::stage::StageError;

/// Precedes the arrival of every row.
const NO_ARRIVAL: ArrivalOrder =
    ArrivalOrder { max_event_time: MIN_TIMESTAMP, position: RowPosition { partition: 0, offset: 0, element: 0 } };

/// Stands for the number of rows at the start of a group that has failed rows. Both numbers follow.
const HAS_FAILED_ROWS: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Group {
    /// The rows that were added and not retracted.
    pub(super) rows: u64,
    /// Those for which an expression has failed. They count in no aggregate, but the result is not retracted.
    pub(super) failed_rows: u64,
    /// The latest time and arrival of the group's changes.
    pub(super) time: i64,
    pub(super) arrival: ArrivalOrder,
    pub(super) aggregates: Aggregates,
    /// Whether the output has a row for the group, and the encoded results in that row. They are
    /// stored rather than computed again, so that a later release retracts the same bytes.
    pub(super) is_emitted: bool,
    pub(super) results: Vec<u8>,
}

impl Group {
    pub(super) fn new() -> Group {
        let (aggregates, results) = (Aggregates::default(), Vec::new());
        Group {
            rows: 0,
            failed_rows: 0,
            time: MIN_TIMESTAMP,
            arrival: NO_ARRIVAL,
            aggregates,
            is_emitted: false,
            results,
        }
    }

    /// Makes this a new group, and keeps its memory.
    pub(super) fn reset(&mut self, aggregator: &Aggregator) {
        (self.rows, self.failed_rows, self.is_emitted) = (0, 0, false);
        self.forget_times();
        aggregator.reset(&mut self.aggregates);
    }

    pub(super) fn forget_times(&mut self) {
        (self.time, self.arrival) = (MIN_TIMESTAMP, NO_ARRIVAL);
    }

    pub(super) fn add(
        &mut self,
        aggregator: &mut Aggregator,
        state: &mut Store,
        (partial, body): (&Partial, &[u8]),
    ) -> Result<(), StageError> {
        self.rows = self.rows.saturating_add(partial.header.added).saturating_sub(partial.header.retracted);
        (self.time, self.arrival) = (self.time.max(partial.time), self.arrival.max(partial.arrival));
        aggregator.add_partial(state, &mut self.aggregates, Reader::new(body))
    }

    /// Like [`Group::add`], in an aggregation without windows.
    pub(super) fn add_or_count_failed(
        &mut self,
        aggregator: &mut Aggregator,
        state: &mut Store,
        (partial, body): (&Partial, &[u8]),
    ) -> Result<(), StageError> {
        let Header { windows, added, retracted } = partial.header;
        if windows.count != FAILED_ROWS.count {
            return self.add(aggregator, state, (partial, body));
        }
        // Release 0.4.0 did not count the rows that failed under it.
        self.failed_rows = self.failed_rows.saturating_add(added).saturating_sub(retracted);
        (self.time, self.arrival) = (self.time.max(partial.time), self.arrival.max(partial.arrival));
        Ok(())
    }

    /// Adds the rows of another group, which stays as it is.
    pub(super) fn merge(
        &mut self,
        aggregator: &mut Aggregator,
        state: &mut Store,
        other: &Group,
    ) -> Result<(), StageError> {
        self.count_rows_of(other);
        aggregator.merge(state, &mut self.aggregates, &other.aggregates)
    }

    /// Adds the rows of another group, and discards its aggregates.
    pub(super) fn absorb(
        &mut self,
        aggregator: &mut Aggregator,
        state: &mut Store,
        other: &mut Group,
    ) -> Result<(), StageError> {
        self.count_rows_of(other);
        aggregator.absorb(state, &mut self.aggregates, &mut other.aggregates)
    }

    fn count_rows_of(&mut self, other: &Group) {
        self.rows = self.rows.saturating_add(other.rows);
        (self.time, self.arrival) = (self.time.max(other.time), self.arrival.max(other.arrival));
    }

    pub(super) fn encode(&self, aggregator: &Aggregator, out: &mut Vec<u8>) {
        if self.failed_rows > 0 || self.rows == HAS_FAILED_ROWS {
            put_uint(out, HAS_FAILED_ROWS);
            put_uint(out, self.failed_rows);
        }
        put_uint(out, self.rows);
        self.arrival.encode(out);
        put_int(out, self.time.wrapping_sub(self.arrival.max_event_time));
        aggregator.encode(&self.aggregates, out);
        if self.is_emitted {
            put_bytes(out, &self.results);
        }
    }

    pub(super) fn decode(&mut self, aggregator: &Aggregator, bytes: &[u8]) -> Result<(), CorruptState> {
        let mut reader = Reader::new(bytes);
        (self.failed_rows, self.rows) = match reader.uint()? {
            HAS_FAILED_ROWS => (reader.uint()?, reader.uint()?),
            rows => (0, rows),
        };
        self.arrival = ArrivalOrder::decode(&mut reader)?;
        self.time = reader.int()?.wrapping_add(self.arrival.max_event_time);
        aggregator.decode(&mut self.aggregates, &mut reader)?;
        self.is_emitted = !reader.is_empty();
        if self.is_emitted {
            reader.bytes()?.clone_into(&mut self.results);
        }
        reader.expect_end()
    }
}
