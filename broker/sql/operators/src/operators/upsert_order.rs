//! Which upsert of a key is the latest, if a table has the key in several partitions.
//!
//! That happens after partitions were added, or if writers use different partitioners. Partitions are
//! read in no particular order, so the later time wins, as in a pull query. In the plans of earlier
//! releases that holds only until the initial contents are loaded.
//!
//! A row that loses is kept. If a key has moved, its new row may be read before its old one, and must
//! return when that is deleted. That can happen at any time, so such a row cannot expire.

use leat_rows::Meta;
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_state::{Entries, Store};

use crate::operator::{Progress, Setup, Table};
use crate::stage::StageError;
use crate::timers::{Timers, split_time};

/// A deletion is forgotten once another one is this much later. Compaction forgets it after a day.
const DELETION_RETENTION_MS: i64 = 7 * 86_400_000;

/// How many deletions each new one can expire.
const EXPIRED_MAX: usize = 4;

/// Where and when an upsert was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) partition: i64,
    pub(crate) time: i64,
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

/// Of a key's records in several partitions, the one with the highest rank wins. At equal times that
/// is a row rather than a deletion, which is how a key moves, and then the row of the highest partition.
pub fn upsert_rank(time: i64, is_row: bool, partition: i64) -> impl Ord {
    (time, is_row.then_some(partition))
}

/// Whether two partitions have different rows of a key with the same time, so that readers may disagree.
pub(super) fn is_tie(current: Option<(Version, &[u8])>, (new, row): (Version, Option<&[u8]>)) -> bool {
    let (Some((old, old_row)), Some(row)) = (current, row) else { return false };
    old.partition != new.partition && old.time == new.time && old_row != row
}

/// What a key has after an upsert.
#[derive(Debug)]
pub(super) enum Latest {
    Unchanged,
    Upsert,
    /// The row that another partition still has after a deletion, or after an earlier timestamp.
    Other(Version, Vec<u8>),
}

#[derive(Debug)]
pub(super) struct UpsertOrder {
    /// For each key, the version of its deletion and, by partition, the rows that have lost.
    deletions: Table,
    /// The keys of the deletions by their times; `None` if only the initial contents are ordered.
    expiry: Option<Timers>,
    /// A batch query forgets no deletion, since any partition may still have an older record.
    is_batch: bool,
    entries: Entries,
    value: Vec<u8>,
}

impl UpsertOrder {
    /// Uses the operator's table with this index, and the next one.
    pub(super) fn new(setup: &Setup, table: u8) -> UpsertOrder {
        let expiry = setup.reconciles_tables.then(|| Timers::new(setup.table(table + 1)));
        UpsertOrder {
            deletions: setup.table(table),
            expiry,
            is_batch: setup.is_batch,
            entries: Entries::default(),
            value: Vec::new(),
        }
    }

    /// Whether the upserts of an input with this progress are ordered.
    pub(super) fn applies(&self, progress: Progress) -> bool {
        self.expiry.is_some() || !progress.is_loaded
    }

    /// The version of a key's current row, or else that of its deletion.
    #[inline]
    pub(super) fn latest(
        &mut self,
        state: &mut Store,
        key: &[u8],
        current: Option<Version>,
    ) -> Result<Option<Version>, StageError> {
        if current.is_some() || !state.get(self.deletions.group(key), &[], &mut self.value)? {
            return Ok(current);
        }
        Ok(Some(Version::decode(&mut Reader::new(&self.value))?))
    }

    /// Orders an upsert, which has no row if it is a deletion. Partitions decide only between rows of
    /// the initial contents. Afterwards the new row wins a tie.
    pub(super) fn apply(
        &mut self,
        state: &mut Store,
        progress: Progress,
        key: &[u8],
        current: Option<(Version, &[u8])>,
        (new, row): (Version, Option<&[u8]>),
    ) -> Result<Latest, StageError> {
        let group = self.deletions.group(key);
        let ranks_partitions = self.expiry.is_some() && !progress.is_loaded;
        let rank =
            |it: Version, is_row: bool| upsert_rank(it.time, is_row, if ranks_partitions { it.partition } else { 0 });
        let latest = self.latest(state, key, current.map(|(version, _)| version))?;
        if let Some(latest) = latest.filter(|latest| latest.partition != new.partition) {
            let loses = rank(latest, current.is_some()) > rank(new, row.is_some());
            self.set_loser(state, key, new, row.filter(|_| loses))?;
            if loses {
                return Ok(Latest::Unchanged);
            }
            self.set_loser(state, key, latest, current.map(|(_, row)| row))?;
        }
        if (row.is_none() || latest.is_some_and(|latest| latest.time > new.time))
            && let Some((version, other)) = self.latest_loser(state, key)?
            && rank(version, true) > rank(new, row.is_some())
        {
            self.set_loser(state, key, version, None)?;
            self.set_loser(state, key, new, row)?;
            return Ok(Latest::Other(version, other));
        }
        if row.is_some() {
            return Ok(Latest::Upsert);
        }
        self.schedule_expiry(state, key, new.time)?;
        self.value.clear();
        new.encode(&mut self.value);
        state.put(group, &[], &self.value)?;
        Ok(Latest::Upsert)
    }

    fn set_loser(
        &mut self,
        state: &mut Store,
        key: &[u8],
        version: Version,
        row: Option<&[u8]>,
    ) -> Result<(), StageError> {
        if self.expiry.is_none() {
            return Ok(());
        }
        let (group, partition) = (self.deletions.group(key), version.partition.to_be_bytes());
        let Some(row) = row else { return Ok(state.delete(group, &partition)?) };
        self.value.clear();
        version.encode(&mut self.value);
        self.value.extend_from_slice(row);
        Ok(state.put(group, &partition, &self.value)?)
    }

    fn latest_loser(&mut self, state: &mut Store, key: &[u8]) -> Result<Option<(Version, Vec<u8>)>, StageError> {
        let (mut latest, mut from) = (None::<(Version, Vec<u8>)>, vec![0]);
        while self.expiry.is_some() && state.scan(self.deletions.group(key), &from, 1, &mut self.entries)? {
            for (partition, value) in self.entries.iter() {
                let mut value = Reader::new(value);
                let version = Version::decode(&mut value)?;
                if latest.as_ref().is_none_or(|(latest, _)| version.time >= latest.time) {
                    latest = Some((version, value.take(value.remaining())?.to_vec()));
                }
                from = [partition, &[0]].concat();
            }
        }
        Ok(latest)
    }

    /// Moves the timer of a key to its new deletion, and forgets some old deletions.
    fn schedule_expiry(&mut self, state: &mut Store, key: &[u8], time: i64) -> Result<(), StageError> {
        let Some(expiry) = self.expiry.as_mut().filter(|_| !self.is_batch) else { return Ok(()) };
        if state.get(self.deletions.group(key), &[], &mut self.value)? {
            expiry.cancel(state, Version::decode(&mut Reader::new(&self.value))?.time, key)?;
        }
        expiry.set(state, time, key, &[])?;
        expiry.take_due(state, time.saturating_sub(DELETION_RETENTION_MS), EXPIRED_MAX, &mut self.entries)?;
        for (timer, _) in self.entries.iter() {
            state.delete(self.deletions.group(split_time(timer)?.1), &[])?;
        }
        Ok(())
    }
}
