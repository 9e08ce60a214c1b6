//! The net changes of a cut that does not fit in the change buffer. They wait in the store, since a key may
//! change again before the cut ends. No savepoint has these entries.

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int};
use leat_rows::{Batch, Meta, Row};
use leat_state::{Entries, Store};

use super::changes::{NetRows, add_net};
use crate::operator::Table;
use crate::stage::StageError;

/// The most keys that one call emits.
const PAGE_LEN: usize = 1024;

/// An entry has the time of a key's last change, and then the weight and bytes of each of its [`NetRows`].
#[derive(Debug)]
pub(super) struct NetChanges {
    table: Table,
    columns: Vec<usize>,
    /// False only if there are no entries.
    is_used: bool,
    key: Vec<u8>,
    /// The last key that was taken.
    cursor: Vec<u8>,
    rows: Batch,
}

fn read_rows<'a>(reader: &mut Reader<'a>, net: &mut NetRows<'a>) -> Result<(), CorruptState> {
    while !reader.is_empty() {
        let weight = reader.int()?;
        add_net(net, reader.bytes()?, weight);
    }
    Ok(())
}

impl NetChanges {
    pub(super) fn new(table: Table, arity: usize, columns: Vec<usize>) -> NetChanges {
        NetChanges { table, columns, is_used: false, key: Vec::new(), cursor: Vec::new(), rows: Batch::new(arity) }
    }

    pub(super) fn is_used(&self) -> bool {
        self.is_used
    }

    /// After a restore.
    pub(super) fn set_used(&mut self, is_used: bool) {
        self.is_used = is_used;
    }

    /// Adds later changes to those of a row's key.
    pub(super) fn add(
        &mut self,
        state: &mut Store,
        row: Row<'_>,
        time: i64,
        net: &NetRows<'_>,
    ) -> Result<(), StageError> {
        row.key(&self.columns, &mut self.key);
        let (mut stored, mut value) = (Vec::new(), Vec::new());
        let mut net = net.clone();
        if state.get(self.table.group(&[]), &self.key, &mut stored)? {
            let mut reader = Reader::new(&stored);
            reader.int()?;
            read_rows(&mut reader, &mut net)?;
        }
        if net.is_empty() {
            return self.remove(state, row);
        }
        put_int(&mut value, time);
        for (row, weight) in net {
            put_int(&mut value, weight);
            put_bytes(&mut value, row);
        }
        self.is_used = true;
        Ok(state.put(self.table.group(&[]), &self.key, &value)?)
    }

    /// Forgets the changes of a row's key.
    pub(super) fn remove(&mut self, state: &mut Store, row: Row<'_>) -> Result<(), StageError> {
        row.key(&self.columns, &mut self.key);
        Ok(state.delete(self.table.group(&[]), &self.key)?)
    }

    /// Removes some keys, and returns the row of each, with a negative weight if it is deleted. None are
    /// returned only if none are left.
    pub(super) fn take(&mut self, state: &mut Store) -> Result<&Batch, StageError> {
        self.rows.reset(self.rows.arity());
        if !self.is_used {
            return Ok(&self.rows);
        }
        let (group, mut page) = (self.table.group(&[]), Entries::default());
        // The cursor skips the tombstones of earlier pages.
        state.scan(group, &self.cursor, PAGE_LEN, &mut page)?;
        state.delete_all(group, &page)?;
        self.cursor = page.last().map_or_else(Vec::new, |(key, _)| key.to_vec());
        self.is_used = !page.is_empty();
        for (_, value) in page.iter() {
            let (mut reader, mut net) = (Reader::new(value), NetRows::new());
            let time = reader.int()?;
            read_rows(&mut reader, &mut net)?;
            if let Some(&(row, weight)) = net.iter().find(|(_, weight)| *weight > 0).or(net.first()) {
                self.rows.push_encoded(row)?;
                self.rows.finish_row(Meta::new(weight.signum(), time))?;
            }
        }
        Ok(&self.rows)
    }
}
