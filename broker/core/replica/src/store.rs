//! raft's `Storage`, served from memory: terms from the epoch list, entries from the cached log
//! tail.
//!
//! Nothing here reads from disk. If the tail no longer has an entry's payload, raft gets the entry
//! without it for applying (its kind and offsets are retained until then). If raft wants to send
//! the entry, it gets "temporarily unavailable", and the follower catches up from disk.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use leat_protocol::records::entry::EntryKind;
use leat_storage::{EpochEntry, term_at};
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

/// The kind of an entry, as far as applying it is concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A batch of records.
    Data,
    /// A frame without records.
    Control(EntryKind),
}

/// An entry in memory: either not yet applied, or recent enough to be cached for peers.
#[derive(Debug, Clone)]
pub struct CachedEntry {
    pub kind: Kind,
    /// The offset of the next record after this entry.
    pub end_offset: i64,
    /// Bytes of the frame in the log.
    pub len: u32,
    /// The raft entry's data: a whole batch, or a control entry's body. `None` once freed.
    pub data: Option<Bytes>,
}

/// The log as raft sees it.
#[derive(Debug)]
pub(crate) struct Store {
    hard_state: HardState,
    membership: ConfState,
    /// The entry that established `membership`.
    membership_index: u64,
    first_index: u64,
    /// Term of the entry before `first_index`.
    term_before_first_index: u64,
    /// End offset of the log at its last entry.
    end_offset: i64,
    last_index: u64,
    epochs: Vec<EpochEntry>,
    /// A copy, which saves nearly every lookup of a term a cache miss.
    last_epoch: Option<EpochEntry>,
    cached: VecDeque<CachedEntry>,
    /// Index of `cached[0]`.
    cached_first_index: u64,
    /// End offset of the entry before `cached[0]`.
    end_offset_before_cache: i64,
    cached_bytes: usize,
    /// Bytes in the log of all entries after the last applied one.
    unapplied_bytes: u64,
    /// The payloads of entries before this one are freed.
    first_payload_index: u64,
    /// Whether raft has tried to send an entry whose payload is freed.
    has_cache_miss: Cell<bool>,
    /// Replicas that are missing entries which the log no longer has.
    needs_snapshot: RefCell<BTreeSet<u64>>,
}

/// The initial state of a store.
#[derive(Debug, Default)]
pub(crate) struct StoreInit {
    pub hard_state: HardState,
    pub membership: ConfState,
    pub membership_index: u64,
    pub first_index: u64,
    pub term_before_first_index: u64,
    pub applied: u64,
    pub applied_end_offset: i64,
    pub epochs: Vec<EpochEntry>,
    /// The entries after `applied`, in order.
    pub entries: Vec<CachedEntry>,
}

impl Store {
    pub(crate) fn new(start: StoreInit) -> Store {
        let last_index = start.applied + start.entries.len() as u64;
        let end_offset = start.entries.last().map_or(start.applied_end_offset, |last| last.end_offset);
        let cached_bytes = start.entries.iter().filter_map(|cached| cached.data.as_ref()).map(Bytes::len).sum();
        let unapplied_bytes = start.entries.iter().map(|cached| u64::from(cached.len)).sum();
        Store {
            hard_state: start.hard_state,
            membership: start.membership,
            membership_index: start.membership_index,
            first_index: start.first_index,
            term_before_first_index: start.term_before_first_index,
            end_offset,
            last_index,
            last_epoch: start.epochs.last().copied(),
            epochs: start.epochs,
            cached: start.entries.into(),
            cached_first_index: start.applied + 1,
            end_offset_before_cache: start.applied_end_offset,
            cached_bytes,
            unapplied_bytes,
            first_payload_index: start.applied + 1,
            has_cache_miss: Cell::new(false),
            needs_snapshot: RefCell::default(),
        }
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The log end offset after the entry at `index`, which must be the last applied entry or a
    /// later one.
    pub(crate) fn end_offset_at(&self, index: u64) -> i64 {
        self.cached(index).map_or(self.end_offset_before_cache, |cached| cached.end_offset)
    }

    pub(crate) fn last(&self) -> u64 {
        self.last_index
    }

    pub(crate) fn epochs(&self) -> &[EpochEntry] {
        &self.epochs
    }

    pub(crate) fn membership(&self) -> &ConfState {
        &self.membership
    }

    pub(crate) fn membership_index(&self) -> u64 {
        self.membership_index
    }

    pub(crate) fn set_membership(&mut self, index: u64, membership: ConfState) {
        (self.membership, self.membership_index) = (membership, index);
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub(crate) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// The entry at `index`, while it is cached.
    pub(crate) fn cached(&self, index: u64) -> Option<&CachedEntry> {
        let at = index.checked_sub(self.cached_first_index)?;
        self.cached.get(usize::try_from(at).ok()?)
    }

    pub(crate) fn caches_any_up_to(&self, index: u64) -> bool {
        self.cached_first_index <= index && !self.cached.is_empty()
    }

    /// Appends an entry.
    pub(crate) fn push(&mut self, term: u64, entry: CachedEntry) {
        let index = self.last_index + 1;
        if self.last_epoch.is_none_or(|epoch| epoch.term < term) {
            self.last_epoch = Some(EpochEntry { term, first_index: index, start_offset: self.end_offset });
            self.epochs.extend(self.last_epoch);
        }
        if self.cached.is_empty() {
            self.cached_first_index = index;
            self.end_offset_before_cache = self.end_offset;
        }
        self.last_index = index;
        self.end_offset = entry.end_offset;
        self.cached_bytes += entry.data.as_ref().map_or(0, Bytes::len);
        self.unapplied_bytes += u64::from(entry.len);
        self.cached.push_back(entry);
    }

    /// Drops every entry from `index` on. These were never committed, so they are still cached.
    pub(crate) fn truncate_from(&mut self, index: u64) {
        assert!(index >= self.cached_first_index, "an applied entry cannot be truncated");
        while self.last_index >= index {
            if let Some(entry) = self.cached.pop_back() {
                self.cached_bytes -= entry.data.as_ref().map_or(0, Bytes::len);
                self.unapplied_bytes -= u64::from(entry.len);
            }
            self.last_index -= 1;
        }
        self.first_payload_index = self.first_payload_index.min(index);
        while self.epochs.last().is_some_and(|epoch| epoch.first_index >= index) {
            self.epochs.pop();
        }
        self.last_epoch = self.epochs.last().copied();
        self.end_offset = self.cached.back().map_or(self.end_offset_before_cache, |entry| entry.end_offset);
    }

    pub(crate) fn unapplied_bytes(&self) -> u64 {
        self.unapplied_bytes
    }

    /// Marks the next entries, which have these indexes, as applied.
    pub(crate) fn mark_applied(&mut self, indexes: impl Iterator<Item = u64>) {
        let bytes: u64 = indexes.filter_map(|index| self.cached(index)).map(|cached| u64::from(cached.len)).sum();
        self.unapplied_bytes -= bytes;
    }

    /// Frees the payloads of entries up to `last_freeable_index`, oldest first, while more than
    /// `cache_bytes_max` bytes are cached. Evicts entries up to `applied` whose payload is freed.
    pub(crate) fn free_payloads(&mut self, last_freeable_index: u64, applied: u64, cache_bytes_max: usize) {
        let first = self.first_payload_index.max(self.cached_first_index);
        let from = usize::try_from(first - self.cached_first_index).unwrap_or(usize::MAX);
        for (index, entry) in (first..).zip(self.cached.iter_mut().skip(from)) {
            let is_needed_for_apply = entry.kind != Kind::Data && index > applied;
            if index > last_freeable_index || self.cached_bytes <= cache_bytes_max || is_needed_for_apply {
                break;
            }
            if let Some(data) = entry.data.take() {
                self.cached_bytes -= data.len();
            }
            self.first_payload_index = index + 1;
        }
        while self.cached_first_index <= applied {
            let Some(entry) = self.cached.pop_front_if(|entry| entry.data.is_none()) else { break };
            self.end_offset_before_cache = entry.end_offset;
            self.cached_first_index += 1;
        }
    }

    /// Advances the log's first index to `first_index`, retaining the term of the entry before it.
    /// Epochs are retained back to `log_start_offset`: in a compacted log, records may start before
    /// the first entry, and clients query their epochs.
    pub(crate) fn trim_to(&mut self, first_index: u64, log_start_offset: i64) {
        if first_index > self.first_index {
            self.term_before_first_index = self.term_at(first_index - 1).unwrap_or(self.term_before_first_index);
            self.first_index = first_index;
        }
        let starts_after_log_start =
            |epoch: &EpochEntry| epoch.first_index > self.first_index || epoch.start_offset > log_start_offset;
        let obsolete_count = self.epochs.partition_point(|epoch| !starts_after_log_start(epoch)).saturating_sub(1);
        self.epochs.drain(..obsolete_count);
    }

    pub(crate) fn take_needs_snapshot(&mut self) -> BTreeSet<u64> {
        std::mem::take(self.needs_snapshot.get_mut())
    }

    pub(crate) fn first(&self) -> u64 {
        self.first_index
    }

    pub(crate) fn take_cache_miss(&self) -> bool {
        self.has_cache_miss.take()
    }

    /// Whether the log has this entry, but its payload is not in memory.
    pub(crate) fn is_only_on_disk(&self, index: u64) -> bool {
        (self.first_index..=self.last_index).contains(&index) && self.payload(index).is_none()
    }

    /// Whether the payloads from `first` to the log end are in memory, and have at most `bytes_max`.
    pub(crate) fn has_payloads_from(&self, first: u64, bytes_max: u64) -> bool {
        let subtract = |remaining: u64, index| remaining.checked_sub(self.payload(index)?.len() as u64);
        (first..=self.last_index).try_fold(bytes_max, subtract).is_some()
    }

    fn payload(&self, index: u64) -> Option<&Bytes> {
        self.cached(index)?.data.as_ref()
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        term_at(self.last_epoch.as_slice(), index).or_else(|| term_at(&self.epochs, index))
    }

    /// Builds the raft entry at `index`. It has its payload if `with_payload`, or if it is a
    /// membership change.
    fn entry(&self, index: u64, cached: &CachedEntry, with_payload: bool) -> Entry {
        let mut entry = Entry { index, term: self.term_at(index).unwrap_or(0), ..Entry::default() };
        if cached.kind == Kind::Control(EntryKind::Membership) {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
        }
        if with_payload || cached.kind == Kind::Control(EntryKind::Membership) {
            entry.data = cached.data.clone().unwrap_or_default();
        }
        entry
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.membership.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first_index {
            return Err(Error::Store(StorageError::Compacted));
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        let is_for_sending = context.can_async();
        let mut entries = Vec::new();
        let mut bytes = 0u64;
        for index in low..high {
            let Some(cached) = self.cached(index).filter(|cached| !is_for_sending || cached.data.is_some()) else {
                break;
            };
            bytes += u64::from(cached.len);
            if bytes > bytes_max && !entries.is_empty() {
                return Ok(entries);
            }
            entries.push(self.entry(index, cached, is_for_sending));
        }
        if !entries.is_empty() {
            return Ok(entries);
        }
        if !is_for_sending {
            return Err(Error::Store(StorageError::Unavailable));
        }
        self.has_cache_miss.set(true);
        Err(Error::Store(StorageError::LogTemporarilyUnavailable))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index + 1 == self.first_index {
            return Ok(self.term_before_first_index);
        }
        if index < self.first_index {
            return Err(Error::Store(StorageError::Compacted));
        }
        if index > self.last_index {
            return Err(Error::Store(StorageError::Unavailable));
        }
        self.term_at(index).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first_index)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_index)
    }

    /// raft's snapshots are not used. A replica that is missing entries receives a copy of the log
    /// itself, and then reports its new log end.
    fn snapshot(&self, _request_index: u64, to: u64) -> raft::Result<Snapshot> {
        self.needs_snapshot.borrow_mut().insert(to);
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}
