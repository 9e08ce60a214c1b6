//! Migrates the state of `MATCH_RECOGNIZE`. Threads hold values and not columns, so only rows change.

use leat_rows::ArrivalOrder;
use leat_rows::codec::{CorruptState, Reader};

use super::rows::ROW;
use super::{TIMERS, WAITING};
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operators::waiting::WaitingMigrator;
use crate::stage::StageError;
use crate::timers::split_time;

#[derive(Debug, Default)]
pub(in super::super) struct PatternMigrator(WaitingMigrator);

impl Migrator for PatternMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.0.add_header(saved)
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let (key, is_row) = match entry.table {
            WAITING => return self.0.add_entry(entry, to),
            TIMERS => (split_time(entry.key)?.1, false),
            _ => (entry.group, entry.key.last() == Some(&ROW)),
        };
        if !to.owns(key)? {
            return Ok(());
        }
        if !is_row {
            return to.put(entry);
        }
        let mut value = Reader::new(entry.value);
        let (_is_rejected, _arrival) = (value.byte()?, ArrivalOrder::decode(&mut value)?);
        let value = to.migration.columns[0].suffix(entry.value, value.remaining())?;
        to.put(SavedEntry { value: &value, ..entry })
    }

    fn save(&self, out: &mut Vec<u8>) {
        self.0.save(out);
    }
}
