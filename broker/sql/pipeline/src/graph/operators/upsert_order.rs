//! Which upsert of a key is the latest, if a table has the key in several partitions.
//!
//! That happens after partitions were added, or if writers use different partitioners. Partitions are
//! read in no particular order, so the later time wins, as in a pull query. In the plans of earlier
//! releases that holds only until the initial contents are loaded.

use leat_state::{Entries, Store};

use crate::codec::{CorruptState, Reader, put_int};
use crate::graph::operator::{Progress, Setup, Table};
use crate::graph::row::Meta;
use crate::graph::timers::{Timers, split_time};
use crate::stage::StageError;

/// A deletion is forgotten once another one is this much later. Compaction forgets it after a day.
const DELETION_RETENTION_MS: i64 = 7 * 86_400_000;

/// How many deletions each new one can expire.
const EXPIRED_MAX: usize = 4;

/// Where and when an upsert was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    partition: i64,
    time: i64,
}

impl Version {
    pub(super) fn of(meta: &Meta) -> Version {
        Version { partition: meta.arrival.position.partition.into(), time: meta.time }
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        put_int(out, self.partition);
        put_int(out, self.time);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Version, CorruptState> {
        Ok(Version { partition: reader.int()?, time: reader.int()? })
    }
}

#[derive(Debug)]
pub(super) struct UpsertOrder {
    /// The version of each deletion.
    deletions: Table,
    /// The keys of the deletions by their times; `None` if only the initial contents are ordered.
    expiry: Option<Timers>,
    expired: Entries,
    value: Vec<u8>,
}

impl UpsertOrder {
    /// Uses the operator's table with this index, and the next one.
    pub(super) fn new(setup: &Setup, table: u8) -> UpsertOrder {
        let expiry = setup.reconciles_tables.then(|| Timers::new(setup.table(table + 1)));
        UpsertOrder { deletions: setup.table(table), expiry, expired: Entries::default(), value: Vec::new() }
    }

    /// Whether the upserts of an input with this progress are ordered.
    pub(super) fn applies(&self, progress: Progress) -> bool {
        self.expiry.is_some() || !progress.is_loaded
    }

    /// Whether an upsert is the latest of its key so far. `current` is the
    /// version of the key's row, if it has one. At equal times a row wins over a deletion, which is
    /// how a key moves to another partition.
    pub(super) fn is_latest(
        &mut self,
        state: &mut Store,
        key: &[u8],
        current: Option<Version>,
        (new, is_deletion): (Version, bool),
    ) -> Result<bool, StageError> {
        let group = self.deletions.group(key);
        let latest = match current {
            None if state.get(group, &[], &mut self.value)? => Some(Version::decode(&mut Reader::new(&self.value))?),
            current => current,
        };
        let is_later = |latest: Version| (latest.time, current.is_some()) > (new.time, !is_deletion);
        if latest.is_some_and(|latest| latest.partition != new.partition && is_later(latest)) {
            return Ok(false);
        }
        if is_deletion {
            self.schedule_expiry(state, key, new.time)?;
            self.value.clear();
            new.encode(&mut self.value);
            state.put(group, &[], &self.value)?;
        }
        Ok(true)
    }

    /// Moves the timer of a key to its new deletion, and forgets some old deletions.
    fn schedule_expiry(&mut self, state: &mut Store, key: &[u8], time: i64) -> Result<(), StageError> {
        let Some(expiry) = &mut self.expiry else { return Ok(()) };
        if state.get(self.deletions.group(key), &[], &mut self.value)? {
            expiry.cancel(state, Version::decode(&mut Reader::new(&self.value))?.time, key)?;
        }
        expiry.set(state, time, key, &[])?;
        expiry.take_due(state, time.saturating_sub(DELETION_RETENTION_MS), EXPIRED_MAX, &mut self.expired)?;
        for (timer, _) in self.expired.iter() {
            state.delete(self.deletions.group(split_time(timer)?.1), &[])?;
        }
        Ok(())
    }
}
