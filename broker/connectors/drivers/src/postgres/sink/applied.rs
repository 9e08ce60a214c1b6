//! The changes that earlier transactions have applied to the table, and so whether a deletion has freed its key.

use std::collections::BTreeSet;
use std::ops::Range;

use leat_connector_api::{Change, FirstRow, Position};

use super::offsets::{Lead, advance_to, has_reached};

/// A partition, offsets of it that were committed before the rest of their cut, and the end offset of that cut. A deletion
/// among them was omitted if its key has a row before that end.
pub(super) type PartialCut = (i32, Range<i64>, i64);

#[derive(Debug, Default)]
pub(super) struct Applied {
    /// The checkpoint together with its lead. A replay does not move it back.
    changes: Lead,
    /// What this run had read at its last commit.
    read: Vec<Position>,
    pub(super) partial_cuts: Vec<PartialCut>,
}

impl Applied {
    pub(super) fn new(partial_cuts: Vec<PartialCut>) -> Applied {
        Applied { partial_cuts, ..Applied::default() }
    }

    /// Without a `lead`, the positions do not continue those that the table had.
    pub(super) fn start(&mut self, positions: &[Position], lead: Option<&Lead>) {
        match lead {
            Some(lead) => self.changes.clone_from(lead),
            None => self.partial_cuts.clear(),
        }
        // Release 0.4.0 advances the checkpoint alone.
        self.changes.waiting.retain(|&(partition, offset)| !has_reached(positions, partition, offset));
        advance_to(&mut self.changes.positions, positions);
    }

    pub(super) fn changes(&self) -> &Lead {
        &self.changes
    }

    /// Also true for a change that waits.
    pub(super) fn has_tried(&self, change: &Change) -> bool {
        has_reached(&self.changes.positions, change.position.partition, change.position.offset)
    }

    /// Whether the sink has left no row for the key of an upsert.
    pub(super) fn has_no_row_before(&self, &FirstRow { position, deletion }: &FirstRow) -> bool {
        deletion.is_none_or(|deletion| {
            let omits = |(partition, offsets, end): &PartialCut| {
                *partition == position.partition && offsets.contains(&deletion) && position.offset < *end
            };
            self.changes.has_applied((position.partition, deletion)) && !self.partial_cuts.iter().any(omits)
        })
    }

    /// Follows a commit, which may be within a cut. Returns whether the partial cuts have changed.
    pub(super) fn advance(
        &mut self,
        reached: &[Position],
        waiting: &BTreeSet<(i32, i64)>,
        cut_ends: Option<&[i64]>,
    ) -> bool {
        let previous = self.partial_cuts.clone();
        // A replay has yet to repeat those.
        let unread = self.changes.waiting.iter().filter(|it| !has_reached(reached, it.0, it.1));
        let waiting = BTreeSet::from_iter(unread.chain(waiting).copied());
        self.partial_cuts.retain(|(partition, _, end)| !has_reached(reached, *partition, end - 1));
        if let Some(ends) = cut_ends {
            // A deletion that an earlier run left waiting may have been omitted too.
            let ended = self.changes.waiting.difference(&waiting).filter(|it| !has_reached(&self.read, it.0, it.1));
            let new = reached.iter().map(|it| {
                let applied = self.changes.positions.iter().find(|applied| applied.partition == it.partition);
                (it.partition, applied.map_or(0, |applied| applied.offset + 1)..it.offset + 1)
            });
            for (partition, offsets) in ended.map(|&(partition, offset)| (partition, offset..offset + 1)).chain(new) {
                let Some(&end) = ends.get(partition as usize).filter(|_| !offsets.is_empty()) else { continue };
                let precedes = |it: &&mut PartialCut| (it.0, it.1.end, it.2) == (partition, offsets.start, end);
                match self.partial_cuts.iter_mut().rfind(precedes) {
                    Some((_, earlier, _)) => earlier.end = offsets.end,
                    None => self.partial_cuts.push((partition, offsets, end)),
                }
            }
        }
        advance_to(&mut self.changes.positions, reached);
        self.changes.waiting = waiting;
        self.read = reached.to_vec();
        self.partial_cuts != previous
    }
}
