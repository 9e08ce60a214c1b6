//! What a changelog stores for a primary key, and how its state is migrated.
//!
//! ```text
//!   flags, position, event time, the awaited key change, any duplicate, then the row unless it is deleted
//! ```

use leat_formats::change_event::{Position, UNAVAILABLE};
use leat_plan::graph::Changelog;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int};
use leat_state::Store;

use super::ROWS;
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::Table;
use crate::stage::StageError;

/// The table of the rows that have left their old key and not yet reached the new one.
pub(super) const MOVED_ROWS: u8 = 1;

/// The fields of an encoded row.
pub(super) fn fields(row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = Reader::new(row);
    std::iter::from_fn(move || reader.skip_value().ok())
}

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) is_snapshot: bool,
    /// The next tombstone belongs to a deletion that was outdated.
    pub(super) skips_tombstone: bool,
    /// The row that an insertion replaced in the initial contents. A truncation may yet explain that.
    pub(super) duplicate: Option<Position>,
    pub(super) position: Position,
    pub(super) time: i64,
    /// The key change whose deletion will bring the unavailable values; otherwise empty.
    pub(super) awaits: Vec<u8>,
    /// Empty after a deletion.
    pub(super) row: Vec<u8>,
}

impl Entry {
    pub(super) fn load(state: &mut Store, table: Table, key: &[u8]) -> Result<Option<Entry>, StageError> {
        let mut value = Vec::new();
        Ok(if state.get(table.group(&[]), key, &mut value)? { Some(Entry::decode(value)?) } else { None })
    }

    pub(super) fn decode(mut value: Vec<u8>) -> Result<Entry, CorruptState> {
        let mut reader = Reader::new(&value);
        let (flags, position, time) = (reader.byte()?, Position::decode(&mut reader)?, reader.int()?);
        let awaits = reader.bytes()?.to_vec();
        let duplicate = if flags & 4 != 0 { Some(Position::decode(&mut reader)?) } else { None };
        let header_len = value.len() - reader.remaining();
        value.drain(..header_len);
        Ok(Entry {
            is_snapshot: flags & 1 != 0,
            skips_tombstone: flags & 2 != 0,
            duplicate,
            position,
            time,
            awaits,
            row: value,
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        out.push(
            u8::from(self.is_snapshot) | u8::from(self.skips_tombstone) << 1 | u8::from(self.duplicate.is_some()) << 2,
        );
        self.position.encode(out);
        put_int(out, self.time);
        put_bytes(out, &self.awaits);
        if let Some(position) = self.duplicate {
            position.encode(out);
        }
        out.extend_from_slice(&self.row);
    }

    pub(super) fn has_row(&self) -> bool {
        !self.row.is_empty()
    }

    pub(super) fn is_incomplete(&self) -> bool {
        fields(&self.row).any(|field| field == UNAVAILABLE)
    }

    /// Takes the unavailable values from the row's previous version, and awaits those that it awaits.
    pub(super) fn inherit(&mut self, previous: &Entry) {
        if previous.has_row() {
            let mut row = Vec::with_capacity(self.row.len().max(previous.row.len()));
            for (new, old) in fields(&self.row).zip(fields(&previous.row)) {
                row.extend_from_slice(if new == UNAVAILABLE { old } else { new });
            }
            self.row = row;
        }
        self.awaits = if self.is_incomplete() { previous.awaits.clone() } else { Vec::new() };
    }
}

/// The stage has one partition, so only the columns of stored rows can change.
#[derive(Debug)]
pub(in crate::operators) struct ChangelogMigrator {
    has_rows: bool,
    header: Vec<u8>,
}

impl ChangelogMigrator {
    pub(in crate::operators) fn new(plan: &Changelog) -> ChangelogMigrator {
        ChangelogMigrator { has_rows: !plan.counts_copies, header: Vec::new() }
    }
}

impl Migrator for ChangelogMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.header = saved.take(saved.remaining())?.to_vec();
        Ok(())
    }

    fn add_entry(&mut self, saved: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        if !self.has_rows || ![ROWS, MOVED_ROWS].contains(&saved.table) {
            return to.put(saved);
        }
        let (mut entry, mut value) = (Entry::decode(saved.value.to_vec())?, Vec::new());
        if entry.has_row() {
            let old: Vec<&[u8]> = fields(&entry.row).collect();
            let indexes = to.migration.columns[0].old_indexes.iter();
            let new: Vec<&[u8]> =
                indexes.map(|it| it.and_then(|at| old.get(at).copied()).unwrap_or(UNAVAILABLE)).collect();
            entry.row = new.concat();
            to.kept[0] += u64::from(saved.table == ROWS);
        }
        entry.encode(&mut value);
        to.put(SavedEntry { value: &value, ..saved })
    }

    fn save(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.header);
    }
}
