//! The key of a row in a rank. Keys sort like their rows, and only equal rows have equal keys.
//!
//! ```text
//!   sort key | arrival order, if the input is append-only | row | length of the sort key (4 bytes)
//!            |<----------- inverted for `Ties::Last` ---------->|
//! ```

use leat_plan::graph::{Rank, SortKey, Ties};
use leat_rows::codec::CorruptState;
use leat_rows::{ArrivalOrder, Batch};

use super::is_changing;
use crate::operator::Setup;
use crate::operators::paging::Input;
use crate::operators::sort_key::{invert, put_arrival, put_columns, set_inverted, split_arrival};

#[derive(Debug)]
pub(super) struct Order {
    columns: Vec<SortKey>,
    ties: Ties,
    has_arrival: bool,
    inverted: Vec<u8>,
}

impl Order {
    pub(super) fn new(plan: &Rank, setup: &Setup) -> Order {
        Order { columns: plan.order.clone(), ties: plan.ties, has_arrival: !is_changing(setup), inverted: Vec::new() }
    }

    /// Replaces `key` with that of a row.
    #[inline]
    pub(super) fn key(&self, input: Input<'_>, key: &mut Vec<u8>) -> Result<(), CorruptState> {
        key.clear();
        put_columns(key, input.row, &self.columns)?;
        let sort_len = key.len();
        if self.has_arrival {
            put_arrival(key, input.meta.arrival);
        }
        key.extend_from_slice(input.row.bytes());
        if self.ties == Ties::Last {
            invert(&mut key[sort_len..]);
        }
        let sort_len = u32::try_from(sort_len).map_err(|_| CorruptState("a sort key is too long"))?;
        key.extend_from_slice(&sort_len.to_be_bytes());
        Ok(())
    }

    /// Appends the fields of the row in a key, and returns its arrival order if the key has it.
    #[inline]
    pub(super) fn push_fields(&mut self, key: &[u8], out: &mut Batch) -> Result<Option<ArrivalOrder>, CorruptState> {
        let mut rest = split(key)?.1;
        if self.ties == Ties::Last {
            set_inverted(&mut self.inverted, rest);
            rest = &self.inverted;
        }
        if !self.has_arrival {
            return out.push_encoded(rest).map(|()| None);
        }
        let (arrival, row) = split_arrival(rest)?;
        out.push_encoded(row).map(|()| Some(arrival))
    }
}

/// The part of a key that its peers share: the rows that `RANK` and `DENSE_RANK` number alike.
#[inline]
pub(super) fn sort_key(key: &[u8]) -> Result<&[u8], CorruptState> {
    Ok(split(key)?.0)
}

#[inline]
pub(super) fn split(key: &[u8]) -> Result<(&[u8], &[u8]), CorruptState> {
    key.split_last_chunk()
        .and_then(|(rest, sort_len)| rest.split_at_checked(u32::from_be_bytes(*sort_len) as usize))
        .ok_or(CorruptState("a key of a rank is truncated"))
}
