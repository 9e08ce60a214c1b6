//! The keys for which PostgreSQL has refused or skipped all rows of the sink. A row with such a key is somebody else's,
//! so the sink must not delete it.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use leat_connector_api::{Change, Position, Result, SinkInput};
use ring::digest::{SHA256, digest};

use super::applied::{Applied, PartialCut};
use super::offsets::{advance_to, has_reached};
use super::pool::keep_alive;
use super::target_table::{Target, id};
use crate::postgres::client::Client;

/// They are stored in one row.
pub(super) const FOREIGN_ROWS_MAX: usize = 100_000;

/// Keys that have no row yet are added only up to this number.
const ABSENT_ROWS_MAX: usize = 10_000;

/// A replay that has not ended. It is stored only if it is committed in parts.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The table may be an older copy, so it can have rows of the sink that the topic lacks.
    pub(super) is_of_copy: bool,
    /// The retractions up to these are not repeated.
    pub(super) committed: Vec<Position>,
}

#[derive(Debug, Default)]
pub(super) struct ForeignRows {
    /// The hashes of their keys.
    pub(super) keys: BTreeSet<u64>,
    /// Up to these, a replay may lack the earlier records of a key, whose rows the sink has written.
    pub(super) replayed: Vec<Position>,
    pub(super) applied: Applied,
    pub(super) replay: Option<Replay>,
    pub(super) is_changed: bool,
    /// This run has started with a replay, which repeats the deletions that were refused.
    pub(super) repeats_deletions: bool,
    /// Those of the current batch whose keys have had no row before, once that was needed.
    first_changes: Option<HashSet<(i32, i64)>>,
}

fn hash(change: &Change) -> Option<u64> {
    digest(&SHA256, change.key.as_ref()?).as_ref().first_chunk().copied().map(u64::from_be_bytes)
}

impl ForeignRows {
    pub(super) fn new(keys: BTreeSet<u64>, replayed: Vec<Position>, partial_cuts: Vec<PartialCut>) -> ForeignRows {
        ForeignRows { keys, replayed, applied: Applied::new(partial_cuts), ..ForeignRows::default() }
    }

    /// For a sink that has written up to `written`, and continues after `positions`.
    pub(super) fn rewind(&mut self, written: &[Position], positions: &[Position]) {
        let ahead = written.iter().filter(|it| !has_reached(positions, it.partition, it.offset));
        self.is_changed |= advance_to(&mut self.replayed, &Vec::from_iter(ahead.copied()));
    }

    pub(super) fn is_full(&self) -> bool {
        self.keys.len() >= FOREIGN_ROWS_MAX
    }

    /// Starts with a batch. Returns it without the deletions of such rows, and without what those supersede; `None` if it
    /// has none.
    pub(super) async fn filter(
        &mut self,
        batch: &[Change],
        (target, client): (&Target, &mut Client),
        input: &mut dyn SinkInput,
    ) -> Result<Option<Vec<Change>>> {
        self.first_changes = None;
        // The batch would not even try these.
        let (mut deleted, mut seen) = (HashSet::new(), HashSet::new());
        deleted.extend(batch.iter().filter(|it| it.value.is_none()).map(|it| &it.key));
        let superseded = batch.iter().filter(|it| deleted.contains(&it.key) && seen.insert(&it.key));
        let superseded = Vec::from_iter(superseded.filter(|it| self.is_undecided(it)));
        let refused = target.try_out(client, &superseded).await?;
        self.add(&refused, batch, (target, client), input).await?;
        if self.keys.is_empty() {
            return Ok(None);
        }
        let (mut deleted, mut remaining) = (BTreeMap::new(), Vec::new());
        for change in batch.iter().rev() {
            match hash(change).filter(|key| self.keys.contains(key)) {
                Some(key) if change.value.is_none() || deleted.contains_key(&key) => drop(deleted.insert(key, change)),
                _ => remaining.push(change),
            }
        }
        // Without a row, there is nothing to remember.
        deleted.retain(|_, change| !self.is_replayed(change));
        let with_rows = target.with_rows(client, &Vec::from_iter(deleted.values().copied())).await?;
        let with_rows: HashSet<_> = with_rows.into_iter().map(id).collect();
        for (key, _) in deleted.into_iter().filter(|(_, change)| !with_rows.contains(&id(change))) {
            self.is_changed |= self.keys.remove(&key);
        }
        Ok((remaining.len() < batch.len()).then(|| remaining.into_iter().rev().cloned().collect()))
    }

    fn is_replayed(&self, change: &Change) -> bool {
        has_reached(&self.replayed, change.position.partition, change.position.offset)
    }

    /// Whether a change is an upsert that may be the first for a row of others, and that no earlier run has tried.
    fn is_undecided(&self, change: &Change) -> bool {
        change.value.is_some()
            && !self.is_replayed(change)
            && !self.applied.has_tried(change)
            && hash(change).is_some_and(|key| !self.keys.contains(&key))
    }

    /// Adds the keys of the `refused` changes of the current batch, unless the sink has written their rows before.
    pub(super) async fn add(
        &mut self,
        refused: &[&Change],
        batch: &[Change],
        (target, client): (&Target, &mut Client),
        input: &mut dyn SinkInput,
    ) -> Result<()> {
        let undecided = Vec::from_iter(refused.iter().copied().filter(|it| !self.is_full() && self.is_undecided(it)));
        let with_rows: HashSet<_> = target.with_rows(client, &undecided).await?.into_iter().map(id).collect();
        for change in undecided {
            if self.is_full() || !self.is_undecided(change) {
                continue;
            }
            if !with_rows.contains(&id(change)) {
                if self.keys.len() < ABSENT_ROWS_MAX {
                    self.keys.extend(hash(change));
                    self.is_changed = true;
                }
                continue;
            }
            if self.first_changes.is_none() {
                let first = keep_alive(client, input.first_of_their_keys(batch)).await?;
                let first = first.into_iter().filter(|it| self.applied.has_no_row_before(it));
                self.first_changes = Some(first.map(|it| (it.position.partition, it.position.offset)).collect());
            }
            if self.first_changes.as_ref().is_some_and(|it| it.contains(&id(change))) {
                self.keys.extend(hash(change));
                self.is_changed = true;
            }
        }
        Ok(())
    }

    /// Follows the last change of each key that is not among the sorted `refused` ones.
    pub(super) fn note_applied(&mut self, changes: &[Change], refused: &[&Change]) {
        if self.keys.is_empty() && !self.repeats_deletions {
            return;
        }
        let applied = changes.iter().filter(|it| refused.binary_search_by_key(&id(it), |it| id(it)).is_err());
        let mut seen = HashSet::new();
        for change in applied.rev().filter(|it| seen.insert(&it.key)) {
            if change.value.is_some() {
                self.is_changed |= !self.keys.is_empty() && hash(change).is_some_and(|key| self.keys.remove(&key));
            } else if self.repeats_deletions
                && change.retraction.is_none()
                && self.is_replayed(change)
                && !self.is_full()
            {
                // The next replay must not repeat it.
                self.is_changed |= hash(change).is_some_and(|key| self.keys.insert(key));
            }
        }
    }
}
