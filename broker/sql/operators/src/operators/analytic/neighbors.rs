//! The rows of each partition of a continuous window function, and the neighbors of one of them.
//! The store only scans forwards, so a second table has each row under its inverted key.
//!
//! ```text
//!   key     the sort key, the record's position if the input is append-only, the row
//!   value   the number of copies, where the row starts in the key
//! ```

use leat_plan::graph::{Analytic, SortKey};
use leat_rows::codec::{CorruptState, Reader, put_uint};
use leat_state::Store;

use super::INVALID_ROW;
use super::list::{List, ListFactory};
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::{Setup, Table};
use crate::operators::paging::{Budget, Cursor, Input, PAGE_LEN_MAX};
use crate::operators::sort_key::{invert, put_columns, put_position, set_inverted};
use crate::stage::StageError;

const ASCENDING: u8 = 0;
const DESCENDING: u8 = 1;
/// Lists that exceed their memory. No change reads what an earlier one has left there.
pub(super) const LISTS: u8 = 2;

/// The number of copies, and where the row starts.
fn decode(value: &[u8]) -> Result<(u64, usize), CorruptState> {
    let mut reader = Reader::new(value);
    Ok((reader.uint()?, reader.uint()? as usize))
}

/// The neighbors in one direction, the nearest first.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) rows: List,
    table: Table,
    cursor: Cursor,
    /// How many copies of the cursor's row have been read.
    copies: u64,
}

#[derive(Debug)]
pub(super) struct Neighbors {
    pub(super) before: Side,
    pub(super) after: Side,
    pub(super) partition: Vec<u8>,
    partition_columns: Vec<usize>,
    order: Vec<SortKey>,
    has_positions: bool,
    /// How many rows are read on each side.
    distance: u64,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Neighbors {
    pub(super) fn new(plan: &Analytic, distance: u64, setup: &Setup, lists: &mut ListFactory) -> Neighbors {
        let mut side =
            |table| Side { rows: lists.create(), table: setup.table(table), cursor: Cursor::default(), copies: 0 };
        Neighbors {
            before: side(DESCENDING),
            after: side(ASCENDING),
            partition: Vec::new(),
            partition_columns: plan.partition.clone(),
            order: plan.order.clone(),
            has_positions: !setup.is_changing[0],
            distance,
            key: Vec::new(),
            value: Vec::new(),
        }
    }

    /// Adds or removes the last copy of a row, and starts to read the neighbors of that copy.
    pub(super) fn apply(&mut self, input: Input<'_>, state: &mut Store) -> Result<(), StageError> {
        input.row.key(&self.partition_columns, &mut self.partition);
        self.key.clear();
        put_columns(&mut self.key, input.row, &self.order)?;
        if self.has_positions {
            put_position(&mut self.key, input.meta.arrival.position);
        }
        let row_start = self.key.len();
        self.key.extend_from_slice(input.row.bytes());
        let is_stored = state.get(self.after.table.group(&self.partition), &self.key, &mut self.value)?;
        let stored = if is_stored { decode(&self.value)?.0 } else { 0 };
        let copies = stored.checked_add_signed(input.meta.weight.signum());
        let copies = copies.ok_or(CorruptState("a row was retracted without being added"))?;
        self.value.clear();
        put_uint(&mut self.value, copies);
        put_uint(&mut self.value, row_start as u64);
        for (side, skipped) in [(&mut self.after, copies), (&mut self.before, u64::from(copies > stored))] {
            let group = side.table.group(&self.partition);
            match copies {
                0 => state.delete(group, &self.key)?,
                _ => state.put(group, &self.key, &self.value)?,
            }
            side.rows.clear();
            side.cursor.seek(&self.key, PAGE_LEN_MAX.min(self.distance as usize + 1));
            side.copies = skipped;
            invert(&mut self.key);
        }
        Ok(())
    }

    /// Reads at most one neighbor. Returns false once all have been read.
    pub(super) fn read(&mut self, state: &mut Store, budget: &mut Budget) -> Result<bool, StageError> {
        for (side, is_inverted) in [(&mut self.before, true), (&mut self.after, false)] {
            if side.rows.len() == self.distance {
                continue;
            }
            let Some((key, value)) = side.cursor.peek(state, side.table.group(&self.partition))? else { continue };
            let (copies, row_start) = decode(value)?;
            if side.copies < copies {
                let mut row = key.get(row_start..).ok_or(INVALID_ROW)?;
                if is_inverted {
                    set_inverted(&mut self.value, row);
                    row = &self.value;
                }
                side.rows.push(state, row)?;
                budget.spend(row.len());
                side.copies += 1;
            }
            if side.copies >= copies {
                side.copies = 0;
                side.cursor.advance();
            }
            return Ok(true);
        }
        Ok(false)
    }
}

/// Columns are only added, as nulls, so the rows keep their order.
#[derive(Debug)]
pub(in crate::operators) struct NeighborMigrator;

impl Migrator for NeighborMigrator {
    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        if entry.table != ASCENDING || !to.owns(entry.group)? {
            return Ok(());
        }
        let (copies, row_start) = decode(entry.value)?;
        let row_len = entry.key.len().checked_sub(row_start).ok_or(INVALID_ROW)?;
        let (key, mut inverted) = (to.migration.columns[0].suffix(entry.key, row_len)?, Vec::new());
        set_inverted(&mut inverted, &key);
        to.kept[0] += copies;
        to.put(SavedEntry { key: &key, ..entry })?;
        to.put(SavedEntry { table: DESCENDING, key: &inverted, ..entry })
    }
}
