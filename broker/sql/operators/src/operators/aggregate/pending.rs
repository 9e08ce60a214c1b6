//! The partial aggregates that the final phase has received since the last flush. They are sorted
//! before they are applied, so that each group is read, emitted and written once.

use std::ops::Range;

use leat_plan::graph::Limits;
use leat_plan::window::Span;
use leat_rows::codec::{CorruptState, Reader, sort_prefix, tag};
use leat_rows::{ArrivalOrder, Meta, Row};
use leat_state::PREFETCH_GROUPS;

use super::header::Header;
use crate::operator::IDLE_BUFFER_BYTES_MAX;

/// The partials are applied before the flush once they have this size. Emissions depend on these
/// values, so they cannot change for a running pipeline.
const BYTES_MAX: usize = 8 << 20;
const PARTIAL_BYTES: usize = 112;
const UPDATE_BYTES: usize = 48;

pub(super) fn bytes_max(limits: &Limits) -> usize {
    limits.buffer_bytes.map_or(BYTES_MAX, |bytes| BYTES_MAX.min(2 * bytes))
}

/// The key and the partial aggregate in a row of the partial phase.
#[inline]
pub(super) fn split_row(row: Row<'_>) -> Result<(&[u8], &[u8]), CorruptState> {
    let (bytes, field) = (row.bytes(), row.field(row.arity().saturating_sub(1)));
    let [tag::BYTES, partial @ ..] = field else { return Err(CorruptState("a row is no partial aggregate")) };
    Ok((&bytes[..bytes.len() - field.len()], Reader::new(partial).bytes()?))
}

#[derive(Debug)]
pub(super) struct Partial {
    pub(super) header: Header,
    pub(super) time: i64,
    pub(super) arrival: ArrivalOrder,
    key: Range<usize>,
    body: Range<usize>,
}

/// The group of a key that a partial is added to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Window(Span),
    /// The rows that belong to the windows from `first` to the one that ends at `last_end`.
    Pane {
        first: Span,
        last_end: i64,
    },
    /// Any session that the partial touches.
    Sessions,
}

#[derive(Debug, Clone, Copy)]
struct Update {
    target: Target,
    /// The [`sort_prefix`] of the partial's key.
    key_prefix: u128,
    /// The index of the partial.
    partial: usize,
}

#[derive(Debug, Default)]
pub(super) struct Pending {
    data: Vec<u8>,
    partials: Vec<Partial>,
    updates: Vec<Update>,
    /// The next update to apply, once they are sorted.
    next: Option<usize>,
    /// The groups of the updates before this one were prefetched.
    prefetched: usize,
}

impl Pending {
    pub(super) fn bytes(&self) -> usize {
        self.data.len() + self.partials.len() * PARTIAL_BYTES + self.updates.len() * UPDATE_BYTES
    }

    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        self.bytes() >= bytes_max(limits)
    }

    /// Frees the memory once all partials are applied, unless it is little.
    pub(super) fn release(&mut self) {
        let bytes = self.data.capacity() + self.updates.capacity() * (PARTIAL_BYTES + UPDATE_BYTES);
        if self.partials.is_empty() && bytes > IDLE_BUFFER_BYTES_MAX {
            *self = Pending::default();
        }
    }

    /// Adds a row of the partial phase, so far without a target.
    pub(super) fn push(&mut self, row: Row<'_>, meta: &Meta) -> Result<Header, CorruptState> {
        let (key, partial) = split_row(row)?;
        let mut partial = Reader::new(partial);
        let header = Header::decode(&mut partial)?;
        let start = self.data.len();
        self.data.extend_from_slice(row.bytes());
        let end = self.data.len();
        let (key, body) = (start..start + key.len(), end - partial.remaining()..end);
        self.partials.push(Partial { header, time: meta.time, arrival: meta.arrival, key, body });
        Ok(header)
    }

    /// Adds a target to the last partial.
    pub(super) fn add_target(&mut self, target: Target) {
        let partial = self.partials.len() - 1;
        let key_prefix = sort_prefix(&self.data[self.partials[partial].key.clone()]);
        self.updates.push(Update { target, key_prefix, partial });
    }

    /// The next target and key to update, with the partial for it. Sorts the updates at the first
    /// call, and removes all after the last.
    pub(super) fn start_next(&mut self) -> Option<Updates<'_>> {
        let Pending { data, partials, updates, next, prefetched } = self;
        if next.is_none() {
            // The partials of a group keep their order, except that sessions are merged from left
            // to right.
            updates.sort_unstable_by(|a, b| {
                let order = |&Update { target, partial: index, .. }: &Update| {
                    let partial = &partials[index];
                    let start = if target == Target::Sessions { partial.header.windows.first.start } else { 0 };
                    (&data[partial.key.clone()], start, index)
                };
                (a.target, a.key_prefix).cmp(&(b.target, b.key_prefix)).then_with(|| order(a).cmp(&order(b)))
            });
        }
        let Some(&Update { target, partial: index, .. }) = updates.get(next.unwrap_or(0)) else {
            data.clear();
            partials.clear();
            updates.clear();
            (*next, *prefetched) = (None, 0);
            return None;
        };
        let key = &data[partials[index].key.clone()];
        Some(Updates { target, key, data, partials, updates, next: next.get_or_insert(0) })
    }

    /// The targets and keys of the next updates, unless an earlier call has returned the first.
    pub(super) fn upcoming(&mut self) -> Option<impl Iterator<Item = (Target, &[u8])>> {
        let next = self.next.filter(|next| *next >= self.prefetched)?;
        self.prefetched = next + PREFETCH_GROUPS;
        let updates = self.updates[next..].iter().take(PREFETCH_GROUPS);
        Some(updates.map(|update| (update.target, &self.data[self.partials[update.partial].key.clone()])))
    }
}

/// The partials for one target and key.
#[derive(Debug)]
pub(super) struct Updates<'a> {
    pub(super) target: Target,
    pub(super) key: &'a [u8],
    data: &'a [u8],
    partials: &'a [Partial],
    updates: &'a [Update],
    next: &'a mut usize,
}

impl<'a> Updates<'a> {
    /// Takes the next partial, and what follows its header, if it satisfies a condition.
    pub(super) fn next_if(&mut self, condition: impl FnOnce(&Partial) -> bool) -> Option<(&'a Partial, &'a [u8])> {
        let &Update { target, partial: index, .. } = self.updates.get(*self.next)?;
        let partial = &self.partials[index];
        if target != self.target || self.data[partial.key.clone()] != *self.key || !condition(partial) {
            return None;
        }
        *self.next += 1;
        Some((partial, &self.data[partial.body.clone()]))
    }
}

impl<'a> Iterator for Updates<'a> {
    type Item = (&'a Partial, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        self.next_if(|_| true)
    }
}
