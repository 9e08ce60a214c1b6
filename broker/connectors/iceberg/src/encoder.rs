//! Turns changes into data files and deleted rows. It blocks, so it runs in a worker.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::RandomState;
use indexmap::IndexMap;
use leat_connector_api::Result;

use crate::fanout::{Fanout, row_bytes};
use crate::format::datum::{Row, key_of};
use crate::index::KeyIndex;
use crate::table::names::FileId;
use crate::table::row_set::RowSet;

/// Of an entry among the merged upserts, besides its key and its row.
const ENTRY_BYTES: usize = 80;

/// The index gets time for its merges after so many keys.
const MAINTENANCE_INTERVAL: usize = 8192;

pub(crate) struct Encoder {
    pub(crate) fanout: Fanout,
    /// The indexes of the key's fields; empty if the sink appends.
    key: Vec<usize>,
    index: KeyIndex,
    /// The last row of each key that has changed, and their memory. `None` is a deletion.
    upserts: IndexMap<Vec<u8>, Option<Row>, RandomState>,
    upsert_bytes: usize,
    /// What has been applied to the index since the last commit.
    deleted_rows: BTreeMap<FileId, RowSet>,
    pending_files: BTreeSet<FileId>,
    has_deletions: bool,
    /// Files that are not in the table. The index loses their rows when it meets them.
    pub(crate) removed_files: BTreeSet<FileId>,
}

impl Encoder {
    pub(crate) fn new(fanout: Fanout, key: Vec<usize>, index: KeyIndex) -> Encoder {
        let (upserts, deleted_rows, pending_files, removed_files) = Default::default();
        Encoder {
            fanout,
            key,
            index,
            upserts,
            upsert_bytes: 0,
            deleted_rows,
            pending_files,
            has_deletions: false,
            removed_files,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.fanout.memory_bytes() + self.upsert_bytes
    }

    /// Adds existing rows of a file to the index. They have only the fields of the key. The changes
    /// that are not committed replace them.
    pub(crate) fn load_keys(&mut self, file: FileId, rows: Vec<(u64, Row)>) -> Result<()> {
        for (number, key) in rows {
            let key = key_of(&key);
            let mut is_replaced = false;
            if !self.pending_files.is_empty() || self.has_deletions {
                self.index.update(&key, None, |(file, _)| {
                    is_replaced |= self.pending_files.contains(&file);
                    true
                })?;
                is_replaced |= self.index.is_deleted(&key)?;
            }
            match is_replaced {
                true => self.deleted_rows.entry(file).or_default().insert(number),
                false => self.index.update(&key, Some((file, number)), |it| !self.removed_files.contains(&it.0))?,
            }
        }
        self.index.maintain()
    }

    pub(crate) fn take_deleted_rows(&mut self) -> BTreeMap<FileId, RowSet> {
        std::mem::take(&mut self.deleted_rows)
    }

    /// After a commit of all changes.
    pub(crate) fn forget_changes(&mut self) {
        if std::mem::take(&mut self.has_deletions) {
            self.index.forget_deleted();
        }
        self.pending_files.clear();
    }

    /// Each row comes with whether it is a deletion.
    pub(crate) fn write(&mut self, rows: Vec<(Row, bool)>) -> Result<()> {
        if self.key.is_empty() {
            return rows.into_iter().try_for_each(|(row, _)| self.fanout.push(row).map(drop));
        }
        let bytes = |row: &Option<Row>| row.as_deref().map_or(0, row_bytes);
        for (row, is_deletion) in rows {
            let (key, row) = (key_of(self.key.iter().map(|&index| &row[index])), (!is_deletion).then_some(row));
            let entry_bytes = ENTRY_BYTES + key.len();
            self.upsert_bytes += entry_bytes + bytes(&row);
            self.upsert_bytes -= self.upserts.insert(key, row).map_or(0, |old| entry_bytes + bytes(&old));
            if self.upsert_bytes > self.fanout.budget.row_bytes() {
                self.apply_upserts()?;
            }
        }
        Ok(())
    }

    fn apply_upserts(&mut self) -> Result<()> {
        self.upsert_bytes = 0;
        for (count, (key, row)) in std::mem::take(&mut self.upserts).into_iter().enumerate() {
            let location = row.map(|row| self.fanout.push(row)).transpose()?;
            match location {
                Some((file, _)) => _ = self.pending_files.insert(file),
                None => self.index.mark_deleted(&key).map(|()| self.has_deletions = true)?,
            }
            self.index.update(&key, location, |(file, number)| {
                self.deleted_rows.entry(file).or_default().insert(number);
                false
            })?;
            if count % MAINTENANCE_INTERVAL == 0 {
                self.index.maintain()?;
            }
        }
        Ok(())
    }

    /// Writes the rows of a file again, while no change is pending.
    pub(crate) fn rewrite(&mut self, file: FileId, rows: Vec<(u64, Row)>) -> Result<()> {
        for (number, row) in rows {
            let (key, location) = (key_of(self.key.iter().map(|&index| &row[index])), self.fanout.push(row)?);
            if !self.key.is_empty() {
                self.index.update(&key, Some(location), |it| it != (file, number))?;
            }
        }
        self.index.maintain()
    }

    /// Completes all files.
    pub(crate) fn finish(&mut self) -> Result<()> {
        self.apply_upserts()?;
        self.fanout.finish_all()
    }
}
