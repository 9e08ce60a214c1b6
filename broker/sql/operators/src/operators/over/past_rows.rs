//! The rows of one key that a frame or a `LAG` can still reach, and the cached aggregates over
//! them.
//!
//! ```text
//!   table      group   key                  value
//!   rows       key     row number           int time, arguments
//!   suffixes   key     frame, row number    accumulators of the rows from that one to the split
//! ```

use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_state::{Group, Store};

use crate::stage::StageError;

/// A key's rows are numbered from 0.
#[derive(Debug)]
pub(super) struct PastRows<'a> {
    pub(super) state: &'a mut Store,
    pub(super) rows: Group<'a>,
    pub(super) suffixes: Group<'a>,
    pub(super) value: &'a mut Vec<u8>,
}

const MISSING: CorruptState = CorruptState("a row of a frame is missing");

fn suffix_key(frame: u32, number: u64) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(&frame.to_be_bytes());
    key[4..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The arguments of a row from that of a call on.
pub(super) fn arguments_from(arguments: &[u8], call: usize) -> impl Iterator<Item = &[u8]> {
    let mut reader = Reader::new(arguments);
    std::iter::from_fn(move || reader.bytes().ok()).skip(call)
}

impl PastRows<'_> {
    pub(super) fn put(&mut self, number: u64, time: i64, arguments: &[u8]) -> Result<(), StageError> {
        self.value.clear();
        put_int(self.value, time);
        self.value.extend_from_slice(arguments);
        Ok(self.state.put(self.rows, &number.to_be_bytes(), self.value)?)
    }

    /// The time and arguments of a row.
    pub(super) fn get(&mut self, number: u64) -> Result<(i64, &[u8]), StageError> {
        if !self.state.get(self.rows, &number.to_be_bytes(), self.value)? {
            return Err(MISSING.into());
        }
        let mut reader = Reader::new(self.value);
        Ok((reader.int()?, reader.take(reader.remaining())?))
    }

    pub(super) fn delete(&mut self, number: u64) -> Result<(), StageError> {
        Ok(self.state.delete(self.rows, &number.to_be_bytes())?)
    }

    pub(super) fn put_suffix(
        &mut self,
        frame: u32,
        number: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), StageError> {
        self.value.clear();
        encode(self.value);
        Ok(self.state.put(self.suffixes, &suffix_key(frame, number), self.value)?)
    }

    pub(super) fn get_suffix(&mut self, frame: u32, number: u64) -> Result<Reader<'_>, StageError> {
        let exists = self.state.get(self.suffixes, &suffix_key(frame, number), self.value)?;
        if exists { Ok(Reader::new(self.value)) } else { Err(MISSING.into()) }
    }

    pub(super) fn delete_suffix(&mut self, frame: u32, number: u64) -> Result<(), StageError> {
        Ok(self.state.delete(self.suffixes, &suffix_key(frame, number))?)
    }
}
