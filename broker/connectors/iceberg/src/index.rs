//! Where the rows of each key are. It spills to disk like the state of a pipeline.

use std::sync::Arc;

use leat_connector_api::{Error, Result};
use leat_schema::avro::binary::{Cursor, put_long};
use leat_state::{Backend, Group, Store};

use crate::table::names::FileId;

/// A file, and the number of a row in it.
pub(crate) type Location = (FileId, u64);

/// A key has several rows only if another writer has added some.
pub(crate) struct KeyIndex {
    store: Store,
    value: Vec<u8>,
    /// The keys that were deleted since the last commit.
    deleted: Store,
}

impl KeyIndex {
    pub(crate) fn new(backend: Arc<Backend>) -> KeyIndex {
        KeyIndex { store: Store::new(backend.clone()), deleted: Store::new(backend), value: Vec::new() }
    }

    /// Adds `new` to the rows of a key, and keeps those that `keeps` returns true for.
    pub(crate) fn update(
        &mut self,
        key: &[u8],
        new: Option<Location>,
        mut keeps: impl FnMut(Location) -> bool,
    ) -> Result<()> {
        let group = Group { table: 0, key };
        let exists = self.store.get(group, &[], &mut self.value).map_err(spill_error)?;
        let mut cursor = Cursor::new(&self.value);
        let mut number = || cursor.long().ok().map(i64::cast_unsigned);
        let kept = Vec::from_iter(std::iter::from_fn(|| number().zip(number())).filter(|it| keeps(*it)));
        self.value.clear();
        for (file, row) in kept.into_iter().chain(new) {
            put_long(&mut self.value, file.cast_signed());
            put_long(&mut self.value, row.cast_signed());
        }
        match (self.value.is_empty(), exists) {
            (false, _) => self.store.put(group, &[], &self.value).map_err(spill_error),
            (true, true) => self.store.delete(group, &[]).map_err(spill_error),
            (true, false) => Ok(()),
        }
    }

    pub(crate) fn mark_deleted(&mut self, key: &[u8]) -> Result<()> {
        self.deleted.put(Group { table: 0, key }, &[], &[]).map_err(spill_error)
    }

    pub(crate) fn is_deleted(&mut self, key: &[u8]) -> Result<bool> {
        self.deleted.get(Group { table: 0, key }, &[], &mut self.value).map_err(spill_error)
    }

    pub(crate) fn forget_deleted(&mut self) {
        self.deleted = Store::new(self.store.backend().clone());
    }

    /// Does a few milliseconds of deferred work, if there is any.
    pub(crate) fn maintain(&mut self) -> Result<()> {
        self.store.maintain().map_err(spill_error)
    }
}

fn spill_error(error: leat_state::Error) -> Error {
    Error::Transient(format!("cannot spill the table's keys to the broker's disk: {error}"))
}
