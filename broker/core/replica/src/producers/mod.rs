//! A partition's idempotent producers and their transactions: Kafka's rules for duplicates,
//! sequence gaps and epochs.
//!
//! ```text
//!   committed: a function of the committed prefix     overlay: appended, not committed
//!   producer -> epoch, last five batches              (index, producer), in index order
//!   saved by `encode`, never rolled back              `commit` pops its front, `truncate` pops its back
//! ```
//!
//! Nothing here reads a clock, does I/O or decides what is committed, and committed state never
//! depends on the overlay: replicas that applied the same entries hold, and encode, the same bytes,
//! except for the aborted transactions that compaction has removed.
//!
//! The rules match the wire behavior of Apache Kafka 4.3.1 (KIP-98, KIP-360): an unknown producer
//! may start at any sequence, a new epoch starts at 0, a duplicate of one of the last five batches
//! gets the original response, and anything older is out of order. Unlike in Kafka, a duplicate of
//! an aborted batch is rejected. DUPLICATE_SEQUENCE_NUMBER is never returned.

mod check_result;
mod clock;
mod codec;
mod overlay;
mod producer;
mod transactions;

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transaction_tests;

use std::collections::HashMap;

use leat_protocol::records::{BatchHeader, Marker, MarkerCheck, NO_SEQUENCE, PIPELINE_IDS, PIPELINE_TASK_MASK};

pub use self::check_result::{Rejection, Verdict};
pub use self::codec::DecodeError;
pub use self::transactions::{AbortedList, AbortedTxn};

use self::clock::LogClock;
use self::overlay::{Overlay, PendingEntry};
use self::producer::Producer;
use self::transactions::Transactions;

/// Batches retained per producer for duplicate detection. Kafka's `NUM_BATCHES_TO_RETAIN`, and the
/// bound of `max.in.flight.requests.per.connection` for idempotent producers.
pub const BATCHES_RETAINED: usize = 5;

/// The most producers that a partition tracks. Above that, it evicts the least recently active
/// sixteenth. An evicted producer can continue as an unknown one, but its duplicates are not
/// detected.
pub const PRODUCERS_MAX: usize = 65_536;

/// The idempotent producers of one partition. Allocates nothing while it is empty.
#[derive(Debug, Default)]
pub struct ProducerState(Option<Box<State>>);

#[derive(Debug, Default)]
struct State {
    producers: foldhash::HashMap<i64, Producer>,
    /// Number of producers with a committed batch. Others stay only while they have pending
    /// batches.
    committed_producers: usize,
    overlay: Overlay,
    transactions: Transactions,
    clock: LogClock,
}

/// A producer as DescribeProducers lists it, including uncommitted batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    /// Largest record timestamp of the last batch, in milliseconds.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last transaction marker; -1 for none.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub txn_first_offset: Option<i64>,
}

/// A transaction that has records in the log, and no marker, not even an uncommitted one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: i64,
    pub epoch: i16,
    pub first_offset: i64,
    /// The coordinator epoch of the producer's last marker; -1 for none.
    pub coordinator_epoch: i32,
}

impl ProducerState {
    /// Checks a client's batch before it is assigned offsets. Changes nothing.
    #[must_use]
    pub fn check(&self, batch: &BatchHeader) -> Verdict {
        if !batch.has_producer() {
            return Verdict::Append;
        }
        // Only batches that a coordinator writes within a transaction have no sequence. A client's
        // batch without one was rejected earlier.
        let is_from_coordinator = batch.is_transactional() && batch.base_sequence == NO_SEQUENCE;
        if batch.base_sequence < 0 && !is_from_coordinator {
            return Verdict::Reject(Rejection::NegativeSequence { sequence: batch.base_sequence });
        }
        let existing = self.0.as_ref().and_then(|state| state.producers.get(&batch.producer_id));
        if batch.producer_id >= PIPELINE_IDS {
            if self.is_fenced_migration(batch.producer_id) {
                return Verdict::Reject(Rejection::FencedMigration);
            }
            return existing
                .map_or_else(|| Producer::default().check_emission(batch), |existing| existing.check_emission(batch));
        }
        let Some(producer) = existing else { return Producer::default().check(batch) };
        let is_aborted =
            |offset| producer.has_pending_abort_after(offset) || self.aborted().is_aborted(batch.producer_id, offset);
        match producer.check(batch) {
            Verdict::Duplicate { base_offset, .. } if batch.is_transactional() && is_aborted(base_offset) => {
                Verdict::Reject(Rejection::AbortedDuplicate { sequence: batch.base_sequence })
            }
            verdict => verdict,
        }
    }

    /// Whether the producer is a migration whose pipeline, or a later one, has written here.
    fn is_fenced_migration(&self, id: i64) -> bool {
        let is_later = |other: &i64| *other != id && *other >= (id & !PIPELINE_TASK_MASK);
        (id & PIPELINE_TASK_MASK) == PIPELINE_TASK_MASK
            && self.0.as_ref().is_some_and(|state| state.producers.keys().any(is_later))
    }

    /// Like [`ProducerState::check`], and rejects an unknown producer's batch with a sequence above
    /// `first_sequence_max`: it has overtaken an earlier batch, which could then never be appended.
    #[must_use]
    pub fn check_starting_by(&self, batch: &BatchHeader, first_sequence_max: Option<i32>) -> Verdict {
        let is_known = || self.0.as_ref().is_some_and(|state| state.producers.contains_key(&batch.producer_id));
        match first_sequence_max {
            Some(first) if batch.base_sequence > first && !is_known() => {
                Verdict::Reject(Rejection::FirstBatchMissing { sequence: batch.base_sequence, first })
            }
            _ => self.check(batch),
        }
    }

    /// Checks a transaction marker before it is assigned an offset. Changes nothing.
    #[must_use]
    pub fn check_marker(&self, header: &BatchHeader, marker: Marker) -> Verdict {
        let existing = self.0.as_ref().and_then(|state| state.producers.get(&header.producer_id));
        existing.map_or_else(
            || Producer::default().check_marker(header, marker),
            |producer| producer.check_marker(header, marker),
        )
    }

    /// Like [`ProducerState::check_marker`], and rejects a delayed duplicate if the next transaction
    /// is open. The last epoch and the last number are exempt, because they are used repeatedly.
    #[must_use]
    pub fn check_marker_with(&self, header: &BatchHeader, marker: Marker, check: Option<MarkerCheck>) -> Verdict {
        let (epoch, number) = (header.producer_epoch, marker.coordinator_epoch);
        let existing = self.0.as_ref().and_then(|state| state.producers.get(&header.producer_id));
        let is_late = existing.is_some_and(|producer| {
            producer.has_open_transaction_in(epoch)
                && match check {
                    Some(MarkerCheck::BumpedEpoch) => epoch < i16::MAX,
                    Some(MarkerCheck::Number) => number < i32::MAX && number <= producer.latest_coordinator_epoch(),
                    _ => false,
                }
        });
        if is_late { Verdict::Reject(Rejection::LateMarker { epoch }) } else { self.check_marker(header, marker) }
    }

    /// Records the entry at `index`, which was checked or read back from the log. `frame` is the
    /// whole frame.
    pub fn append_frame(&mut self, index: u64, header: &BatchHeader, frame: &[u8]) {
        match Marker::parse(header, frame) {
            Some(marker) => self.append_marker(index, header, marker),
            None => self.append(index, header),
        }
    }

    /// Records the batch at `index`. Ignores control batches and those without a producer.
    ///
    /// # Panics
    /// If `index` is not above every pending one: entries are appended in order, and replaced ones
    /// truncated first.
    pub fn append(&mut self, index: u64, batch: &BatchHeader) {
        let has_sequence = batch.base_sequence >= 0 || batch.is_transactional();
        if !batch.has_producer() || batch.is_control() || !has_sequence || batch.last_offset_delta < 0 {
            return;
        }
        let state = self.0.get_or_insert_default();
        if batch.is_transactional() {
            state.transactions.append(index, batch.base_offset);
        }
        state.append(index, batch, None);
    }

    /// Records the marker at `index` that ends a transaction.
    ///
    /// # Panics
    /// As [`ProducerState::append`].
    pub fn append_marker(&mut self, index: u64, header: &BatchHeader, marker: Marker) {
        self.0.get_or_insert_default().append(index, header, Some(marker));
    }

    /// Commits the entries up to and including `index`.
    pub fn commit(&mut self, index: u64) {
        let Some(state) = &mut self.0 else { return };
        while let Some(pending) = state.overlay.pop_front_through(index) {
            let Some(producer) = state.producers.get_mut(&pending.producer_id) else {
                continue;
            };
            let is_first_commit = producer.has_no_committed_state();
            producer.commit_oldest_pending(pending.producer_id, &mut state.clock, &mut state.transactions);
            if is_first_commit {
                state.committed_producers += 1;
                if state.committed_producers > PRODUCERS_MAX {
                    state.evict_least_recent(PRODUCERS_MAX / 16);
                }
            }
        }
        state.transactions.commit(index);
    }

    /// Drops transactions that were aborted before `offset`, the new log start. Call it at the
    /// entry that trims the log.
    pub fn trim(&mut self, offset: i64) {
        if let Some(state) = &mut self.0 {
            state.transactions.drop_aborted(offset, |_| false);
            self.shrink();
        }
    }

    /// Drops transactions that were aborted before `offset`, whose records compaction has removed.
    /// One with a producer's recent batch stays, so that a duplicate of that batch is still rejected.
    pub fn prune_aborted(&mut self, offset: i64) {
        let Some(State { producers, transactions, .. }) = self.0.as_deref_mut() else { return };
        transactions.drop_aborted(offset, |aborted| {
            let recent = producers.get(&aborted.producer_id).map_or(&[][..], |it| it.recent_batches().as_slice());
            let offsets = aborted.first_offset..aborted.last_offset;
            recent.iter().any(|batch| offsets.contains(&batch.base_offset))
        });
        self.shrink();
    }

    /// The first offset of the earliest open transaction. Records from there on are not stable.
    #[must_use]
    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.0.as_ref()?.transactions.first_unstable_offset()
    }

    #[must_use]
    pub fn open_transaction(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.0.as_ref()?.producers.get(&producer_id)?.open_transaction(producer_id)
    }

    /// The producer of the oldest open transaction.
    #[must_use]
    pub fn first_open_producer(&self) -> Option<i64> {
        self.0.as_ref()?.transactions.open_producer_ids().next()
    }

    /// The open transactions of the producers that have one in the committed state.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let producer_ids = self.0.iter().flat_map(|state| state.transactions.open_producer_ids());
        producer_ids.filter_map(|id| self.open_transaction(id)).collect()
    }

    /// The aborted transactions whose records may still exist.
    #[must_use]
    pub fn aborted(&self) -> AbortedList {
        self.0.as_ref().map_or_else(AbortedList::default, |state| state.transactions.aborted().clone())
    }

    /// Drops the uncommitted entries from `index` on, which were truncated from the log.
    pub fn truncate(&mut self, index: u64) {
        let Some(state) = &mut self.0 else { return };
        while let Some(pending) = state.overlay.pop_back_from(index) {
            if let Some(producer) = state.producers.get_mut(&pending.producer_id) {
                producer.drop_newest_pending();
                if producer.is_unused() {
                    state.producers.remove(&pending.producer_id);
                }
            }
        }
        state.transactions.truncate(index);
        self.shrink();
    }

    /// Expires producers that committed nothing for more than `expiration_ms`
    /// (`producer.id.expiration.ms`) of log time (see `clock.rs`), and returns how many. Cheap if
    /// there are none.
    ///
    /// To keep replicas identical, call it at the same committed entry with the same setting on
    /// each.
    pub fn expire(&mut self, expiration_ms: u64) -> usize {
        let Some(state) = &mut self.0 else { return 0 };
        let Some(cutoff_ms) = state.clock.expiration_cutoff(expiration_ms) else {
            return 0;
        };
        let count_before = state.committed_producers;
        state.evict_where(|producer| producer.last_seen_ms() < cutoff_ms);
        let evictable = state.producers.iter().filter(|(id, producer)| is_evictable(**id, producer));
        let oldest = evictable.map(|(_, producer)| producer.last_seen_ms()).min();
        state.clock.set_min_last_seen(oldest);
        let expired = count_before - state.committed_producers;
        self.shrink();
        expired
    }

    /// The producers, by id, as DescribeProducers lists them.
    #[must_use]
    pub fn active(&self) -> Vec<ActiveProducer> {
        let Some(state) = &self.0 else {
            return Vec::new();
        };
        let mut active: Vec<_> = state.producers.iter().map(|(&id, producer)| producer.describe(id)).collect();
        active.sort_unstable_by_key(|producer| producer.producer_id);
        active
    }

    /// The sequence number of the next batch that an upstream pipeline stage emits to this
    /// partition, according to the committed state.
    pub fn next_emission_sequence(&self, producer_id: i64) -> u32 {
        let existing = self.0.as_ref().and_then(|state| state.producers.get(&producer_id));
        existing
            .and_then(Producer::last_committed_sequence)
            .map_or(0, |last| last.cast_unsigned().wrapping_add(1) & i32::MAX.cast_unsigned())
    }

    /// The last committed offset of each producer. Compaction keeps the batch there, because it has
    /// the producer's last sequence.
    #[must_use]
    pub fn last_offsets(&self) -> HashMap<i64, i64> {
        let producers = self.0.iter().flat_map(|state| &state.producers);
        producers.filter_map(|(&id, producer)| Some((id, producer.last_committed_offset()?))).collect()
    }

    /// Number of producers known, pending ones included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |state| state.producers.len())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn shrink(&mut self) {
        if self.is_empty() && self.0.as_ref().is_none_or(|state| state.transactions.is_unused()) {
            self.0 = None;
        }
    }
}

impl State {
    fn append(&mut self, index: u64, header: &BatchHeader, marker: Option<Marker>) {
        self.overlay.push(PendingEntry { index, producer_id: header.producer_id });
        self.producers.entry(header.producer_id).or_default().append(index, header, marker);
    }

    /// Whether there is no committed state to save.
    fn has_nothing_to_save(&self) -> bool {
        self.committed_producers == 0 && self.transactions.aborted().marker_offset_range().is_none()
    }

    /// Drops the committed batches of the selected producers. Pending batches stay: only a commit
    /// or a truncation removes them.
    fn evict_where(&mut self, predicate: impl Fn(&Producer) -> bool) {
        let committed_producers = &mut self.committed_producers;
        self.producers.retain(|&id, producer| {
            if is_evictable(id, producer) && predicate(producer) {
                producer.clear_committed();
                *committed_producers -= 1;
            }
            !producer.is_unused()
        });
        if self.committed_producers == 0 {
            self.clock = LogClock::default();
        }
    }

    fn evict_least_recent(&mut self, count: usize) {
        let mut last_offsets: Vec<i64> = self.producers.values().filter_map(Producer::last_committed_offset).collect();
        if count < last_offsets.len() {
            let (_, &mut cutoff_offset, _) = last_offsets.select_nth_unstable(count);
            self.evict_where(|producer| producer.last_committed_offset().is_none_or(|offset| offset < cutoff_offset));
        }
    }
}

/// Whether a producer has committed state that may be dropped. Pipeline producers and producers
/// with an open transaction are never evicted.
fn is_evictable(id: i64, producer: &Producer) -> bool {
    id < PIPELINE_IDS && !producer.has_no_committed_state() && producer.txn_first_offset().is_none()
}
