//! The rows that wait for the watermark, in the order in which they are emitted.
//!
//! ```text
//!   key     time, any further sort keys, position, and a sequence number for rows that share these
//!   value   arrival, bytes key, bytes arguments (each as bytes, empty if skipped), the row
//! ```

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_uint};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, Row};
use leat_state::{Entries, Store};

use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::Table;
use crate::operators::aggregate::aggregator::continue_after;
use crate::operators::sort_key::{put_position, put_sequence};
use crate::stage::StageError;
use crate::timers::{sortable, split_time};

/// A cursor's pages double in size, so that a small step of the watermark reads few rows.
const PAGE_ROWS_MIN: usize = 4;
const PAGE_ROWS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct WaitingRow<'a> {
    pub(super) time: i64,
    pub(super) arrival: ArrivalOrder,
    pub(super) key: &'a [u8],
    pub(super) arguments: &'a [u8],
    pub(super) fields: &'a [u8],
}

#[derive(Debug)]
pub(super) struct Waiting {
    table: Table,
    sequence: u64,
    entry: Vec<u8>,
    arguments: Vec<u8>,
    value: Vec<u8>,
}

impl Waiting {
    pub(super) fn new(table: Table) -> Waiting {
        Waiting { table, sequence: 0, entry: Vec::new(), arguments: Vec::new(), value: Vec::new() }
    }

    pub(super) fn cursor(&self) -> Cursor {
        Cursor { table: self.table, page: Entries::default(), next: 0, has_more: true, from: Vec::new() }
    }

    pub(super) fn push<'a>(
        &mut self,
        state: &mut Store,
        (time, sort_key, arrival): (i64, &[u8], ArrivalOrder),
        key: &[u8],
        arguments: impl Iterator<Item = &'a [u8]>,
        row: Row<'_>,
    ) -> Result<(), StageError> {
        self.entry.clear();
        self.entry.extend(sortable(time));
        self.entry.extend_from_slice(sort_key);
        put_position(&mut self.entry, arrival.position);
        put_sequence(&mut self.entry, self.sequence);
        self.sequence += 1;
        self.arguments.clear();
        arguments.for_each(|argument| put_bytes(&mut self.arguments, argument));
        self.value.clear();
        arrival.encode(&mut self.value);
        put_bytes(&mut self.value, key);
        put_bytes(&mut self.value, &self.arguments);
        self.value.extend_from_slice(row.bytes());
        Ok(state.put(self.table.group(&[]), &self.entry, &self.value)?)
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.sequence);
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.sequence = reader.uint()?;
        Ok(())
    }
}

/// Reads the waiting rows in order. It must be reset before rows are added.
#[derive(Debug)]
pub(super) struct Cursor {
    table: Table,
    page: Entries,
    next: usize,
    has_more: bool,
    from: Vec<u8>,
}

impl Cursor {
    pub(super) fn reset(&mut self) {
        self.page.clear();
        (self.next, self.has_more) = (0, true);
    }

    /// The next row, if it is before `until` or the input has ended. No row is before `start`.
    pub(super) fn peek(
        &mut self,
        state: &mut Store,
        start: i64,
        until: i64,
    ) -> Result<Option<WaitingRow<'_>>, StageError> {
        if self.next == self.page.len() && self.has_more {
            self.from.clear();
            self.from.extend(sortable(start));
            continue_after(&self.page, &mut self.from);
            let limit = (2 * self.page.len()).clamp(PAGE_ROWS_MIN, PAGE_ROWS_MAX);
            self.has_more = state.scan(self.table.group(&[]), &self.from, limit, &mut self.page)?;
            self.next = 0;
        }
        let Some((entry, value)) = self.page.get(self.next) else { return Ok(None) };
        let (time, _) = split_time(entry)?;
        if time >= until && until != i64::MAX {
            return Ok(None);
        }
        let mut reader = Reader::new(value);
        let (arrival, key, arguments) = (ArrivalOrder::decode(&mut reader)?, reader.bytes()?, reader.bytes()?);
        Ok(Some(WaitingRow { time, arrival, key, arguments, fields: reader.take(reader.remaining())? }))
    }

    /// Passes the row that [`Cursor::peek`] has returned.
    pub(super) fn advance(&mut self) {
        self.next += 1;
    }

    /// Deletes the row that [`Cursor::peek`] has returned.
    pub(super) fn remove(&mut self, state: &mut Store) -> Result<(), StageError> {
        if let Some((entry, _)) = self.page.get(self.next) {
            state.delete(self.table.group(&[]), entry)?;
        }
        self.advance();
        Ok(())
    }
}

/// Migrates the waiting rows, and the time and sequence number that their operator saves first.
#[derive(Debug)]
pub(super) struct WaitingMigrator {
    /// No waiting row may be before this time.
    emitted_until: i64,
    sequence: u64,
}

impl Default for WaitingMigrator {
    fn default() -> WaitingMigrator {
        WaitingMigrator { emitted_until: MIN_TIMESTAMP, sequence: 0 }
    }
}

impl Migrator for WaitingMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        let (emitted_until, sequence) = (saved.int()?, saved.uint()?);
        self.emitted_until = if self.sequence == 0 { emitted_until } else { self.emitted_until.min(emitted_until) };
        self.sequence = self.sequence.max(sequence);
        Ok(())
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let mut value = Reader::new(entry.value);
        let (_arrival, key, _arguments) = (ArrivalOrder::decode(&mut value)?, value.bytes()?, value.bytes()?);
        if !to.owns(key)? {
            return Ok(());
        }
        let value = to.migration.columns[0].suffix(entry.value, value.remaining())?;
        to.kept[0] += 1;
        to.put(SavedEntry { key: &[entry.key, to.key_suffix].concat(), value: &value, ..entry })
    }

    fn save(&self, out: &mut Vec<u8>) {
        put_int(out, self.emitted_until);
        put_uint(out, self.sequence);
    }
}
