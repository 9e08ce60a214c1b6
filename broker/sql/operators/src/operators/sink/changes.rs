//! Consolidates changes to one outcome per key. Nothing is encoded until then, and the order of the
//! outcomes is that of each key's last change, whatever the hash function.

use std::hash::{BuildHasher, Hasher};

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int};
use leat_rows::{Batch, Meta, Row};

use crate::operator::IDLE_BUFFER_BYTES_MAX;

/// The buffer is full at this size, to which each change adds its row and a fixed overhead.
/// Emissions depend on these values, so they cannot change for a running pipeline.
const BYTES_MAX: usize = 1 << 20;
const CHANGE_OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct ChangeBuffer {
    key: Vec<usize>,
    is_final: Option<usize>,
    /// Every added row is an outcome, not only the last one of its key.
    keeps_updates: bool,
    /// Every change, in order, and the link of each.
    rows: Batch,
    links: Vec<Link>,
    /// For each key, its hash and the index of its last change.
    last_changes: HashTable<(u64, usize)>,
    hasher: RandomState,
    bytes: usize,
    /// The number and size of the changes before the buffer was last freed.
    previous_size: Option<(usize, usize)>,
}

#[derive(Debug, Clone, Copy)]
struct Link {
    /// The key's previous change.
    previous: Option<usize>,
    /// How many of the copies that the change added are not retracted.
    live_copies: i64,
    /// Whether the key's outcome is emitted at this position.
    is_last: bool,
}

/// What the changes of a key amount to.
#[derive(Debug)]
pub(super) struct Outcome<'a> {
    /// The key's row, or if it is deleted, the row that was retracted last.
    pub(super) row: Row<'a>,
    pub(super) is_deleted: bool,
    /// The time of the last change, and its index.
    pub(super) time: i64,
    last: usize,
}

/// The rows of a key whose changes do not cancel, each with the sum of its weights, from the last change to the first.
pub(super) type NetRows<'a> = Vec<(&'a [u8], i64)>;

/// Adds an earlier change.
pub(super) fn add_net<'a>(net: &mut NetRows<'a>, row: &'a [u8], weight: i64) {
    match net.iter().rposition(|(other, _)| *other == row) {
        Some(index) if net[index].1.saturating_add(weight) == 0 => drop(net.remove(index)),
        Some(index) => net[index].1 = net[index].1.saturating_add(weight),
        None => net.push((row, weight)),
    }
}

impl ChangeBuffer {
    pub(super) fn new(arity: usize, key: Vec<usize>, is_final: Option<usize>, keeps_updates: bool) -> ChangeBuffer {
        let (rows, hasher) = (Batch::new(arity), RandomState::default());
        ChangeBuffer {
            key,
            is_final,
            keeps_updates,
            rows,
            links: Vec::new(),
            last_changes: HashTable::new(),
            hasher,
            bytes: 0,
            previous_size: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    pub(super) fn push(&mut self, row: Row<'_>, meta: &Meta) -> Result<(), CorruptState> {
        if self.bytes > IDLE_BUFFER_BYTES_MAX
            && let Some((count, row_bytes)) = self.previous_size.take()
        {
            self.rows.data_mut().reserve(row_bytes.min(BYTES_MAX));
            self.links.reserve(count);
            self.last_changes.reserve(count, |(hash, _)| *hash);
        }
        // Readers of final results must see each one, even if it is deleted at once.
        let previous = self.replace_last_change(row).filter(|&index| !self.is_kept(index));
        if let Some(index) = previous {
            self.links[index].is_last = false;
        }
        if meta.weight < 0 {
            self.retract(previous, row, meta.weight.saturating_neg());
        }
        self.links.push(Link { previous, live_copies: meta.weight.max(0), is_last: true });
        self.bytes += row.bytes().len() + CHANGE_OVERHEAD_BYTES;
        self.rows.push_row(row, Meta { record: None, ..*meta })
    }

    /// Makes the next change the last one of its key, and returns the index of the previous one.
    fn replace_last_change(&mut self, row: Row<'_>) -> Option<usize> {
        let mut hasher = self.hasher.build_hasher();
        self.key.iter().for_each(|&column| hasher.write(row.field(column)));
        let (hash, index) = (hasher.finish(), self.links.len());
        let has_key = |other: Row<'_>| self.key.iter().all(|&column| other.field(column) == row.field(column));
        match self.last_changes.find_mut(hash, |&(_, last)| self.rows.get(last).is_some_and(|(it, _)| has_key(it))) {
            Some((_, last)) => Some(std::mem::replace(last, index)),
            None => {
                self.last_changes.insert_unique(hash, (hash, index), |(hash, _)| *hash);
                None
            }
        }
    }

    fn is_kept(&self, index: usize) -> bool {
        let added = self.rows.get(index).filter(|(_, meta)| meta.weight > 0);
        added.is_some_and(|(row, _)| self.keeps_updates || self.is_final.is_some_and(|column| row.is_true(column)))
    }

    /// Cancels copies of a row among the changes of its key. Any others were added before the last
    /// flush, and the key's next record replaces them.
    fn retract(&mut self, mut next: Option<usize>, row: Row<'_>, mut copies: i64) {
        while let Some(index) = next.filter(|_| copies > 0) {
            let link = &mut self.links[index];
            if link.live_copies > 0 && self.rows.get(index).is_some_and(|(added, _)| added.bytes() == row.bytes()) {
                let cancelled = copies.min(link.live_copies);
                link.live_copies -= cancelled;
                copies -= cancelled;
            }
            next = link.previous;
        }
    }

    /// For each key, the row that was added last among those not retracted.
    pub(super) fn outcomes(&self) -> impl Iterator<Item = Outcome<'_>> {
        (0..self.links.len()).filter(|&last| self.links[last].is_last).filter_map(|last| {
            let mut changes = std::iter::successors(Some(last), |&index| self.links[index].previous);
            let live = changes.find(|&index| self.links[index].live_copies > 0);
            let (row, _) = self.rows.get(live.unwrap_or(last))?;
            Some(Outcome { row, is_deleted: live.is_none(), time: self.rows.metas()[last].time, last })
        })
    }

    /// Sets `net` to the changes of an outcome. It is empty if they leave the key as it was.
    pub(super) fn net_rows<'a>(&'a self, outcome: &Outcome<'_>, net: &mut NetRows<'a>) {
        net.clear();
        let changes = std::iter::successors(Some(outcome.last), |&index| self.links[index].previous);
        changes.filter_map(|index| self.rows.get(index)).for_each(|(row, meta)| add_net(net, row.bytes(), meta.weight));
    }

    /// Whether an outcome must be written even if its key changes again.
    pub(super) fn is_kept_outcome(&self, outcome: &Outcome<'_>) -> bool {
        self.is_kept(outcome.last)
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        for (row, meta) in self.rows.iter() {
            [meta.weight, meta.time].into_iter().for_each(|number| put_int(out, number));
            put_bytes(out, row.bytes());
        }
    }

    /// Reads to the end.
    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        let mut saved = Batch::new(self.rows.arity());
        while !reader.is_empty() {
            let meta = Meta::new(reader.int()?, reader.int()?);
            saved.push_encoded(reader.bytes()?)?;
            saved.finish_row(meta)?;
        }
        saved.iter().try_for_each(|(row, meta)| self.push(row, meta))
    }

    pub(super) fn clear(&mut self) {
        if self.bytes > IDLE_BUFFER_BYTES_MAX {
            self.previous_size = Some((self.links.len(), self.rows.bytes()));
            (self.rows, self.links, self.last_changes) = (Batch::new(self.rows.arity()), Vec::new(), HashTable::new());
        }
        self.rows.reset(self.rows.arity());
        self.links.clear();
        self.last_changes.clear();
        self.bytes = 0;
    }
}
