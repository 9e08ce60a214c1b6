//! The deletions of a full change buffer, which wait in the store until the next flush. An update
//! is a retraction and then an addition, with any number of changes between them, and must not
//! reach the topic as a tombstone. No snapshot has these entries, since it follows a flush.

use leat_rows::codec::{Reader, put_int};
use leat_rows::{Batch, Meta, Row};
use leat_state::{Entries, Store};

use crate::operator::Table;
use crate::stage::StageError;
use crate::timers::Timers;

/// The most deletions that one call emits.
const PAGE_LEN: usize = 1024;

#[derive(Debug)]
pub(super) struct Deletions {
    columns: Vec<usize>,
    /// The time of each key's deletion and its last row. All timers have the time 0.
    queue: Timers,
    /// False only if the queue is empty, so that a sink whose buffer never fills needs no store.
    is_used: bool,
    key: Vec<u8>,
    value: Vec<u8>,
    page: Entries,
    rows: Batch,
}

impl Deletions {
    pub(super) fn new(table: Table, arity: usize, columns: Vec<usize>) -> Deletions {
        Deletions {
            columns,
            queue: Timers::new(table),
            is_used: false,
            key: Vec::new(),
            value: Vec::new(),
            page: Entries::default(),
            rows: Batch::new(arity),
        }
    }

    /// Records that a row's key was deleted.
    pub(super) fn add(&mut self, state: &mut Store, row: Row<'_>, time: i64) -> Result<(), StageError> {
        self.is_used = true;
        row.key(&self.columns, &mut self.key);
        self.value.clear();
        put_int(&mut self.value, time);
        self.value.extend_from_slice(row.bytes());
        self.queue.set(state, 0, &self.key, &self.value)
    }

    /// Forgets the deletion of a row's key, if there is one.
    #[inline]
    pub(super) fn cancel(&mut self, state: &mut Store, row: Row<'_>) -> Result<(), StageError> {
        if !self.is_used {
            return Ok(());
        }
        row.key(&self.columns, &mut self.key);
        self.queue.cancel(state, 0, &self.key)
    }

    /// Removes some deletions, and returns their rows and times; none only if none are left.
    pub(super) fn take(&mut self, state: &mut Store) -> Result<&Batch, StageError> {
        self.rows.reset(self.rows.arity());
        if self.is_used {
            self.queue.take_due(state, i64::MAX, PAGE_LEN, &mut self.page)?;
            self.is_used = !self.page.is_empty();
            for (_, value) in self.page.iter() {
                let mut reader = Reader::new(value);
                let time = reader.int()?;
                self.rows.push_encoded(reader.take(reader.remaining())?)?;
                self.rows.finish_row(Meta::new(-1, time))?;
            }
        }
        Ok(&self.rows)
    }
}
