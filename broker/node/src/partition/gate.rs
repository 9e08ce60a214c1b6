//! Admits transactional records and transactional offset commits to a partition. The first writes
//! of each transaction wait until it is verified to be open (KIP-890). Records outside an open
//! transaction would never be committed or aborted, and `read_committed` clients would block
//! forever.
//!
//! Writes are admitted in arrival order. A write admitted before a transaction's marker is never
//! appended after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use leat_protocol::ErrorCode;
use parking_lot::{Mutex, MutexGuard};

/// Proceeds with a write if the transaction is open, and otherwise reports the error. Dropping it
/// means that this node is no longer the leader.
pub type VerificationCallback = Box<dyn FnOnce(Result<(), ErrorCode>) + Send>;

/// How many producers' lowest sequences a partition remembers. Above that, it forgets those with
/// the lowest ids, which may then start at any sequence.
const LOWEST_SEQUENCES_MAX: usize = 4096;

/// When [`TransactionGate::end`] sends its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndCondition {
    Always,
    /// Only if the producer has had neither a write nor a marker since [`TransactionGate::watch`].
    IfIdle,
}

/// Tracks the verified transactions of one partition and queues writes that await verification.
#[derive(Default)]
pub struct TransactionGate(Mutex<GateState>);

#[derive(Default)]
struct GateState {
    /// The leader epoch for which this state is valid. Another leader may have ended transactions
    /// since.
    leader_epoch: i32,
    /// The id of the last verification request.
    last_request_id: u64,
    /// Keyed by producer id and epoch.
    transactions: BTreeMap<(i64, i16), TransactionState>,
    /// The lowest sequence that each producer and epoch has sent since its last marker.
    lowest_sequences: BTreeMap<(i64, i16), i32>,
    /// The producers given to `watch` that have had neither a write nor a marker since.
    idle_producers: BTreeSet<i64>,
}

enum TransactionState {
    Open,
    Verifying {
        request_id: u64,
        waiting: Vec<VerificationCallback>,
        /// Set if a marker was written meanwhile: the response may describe the transaction that
        /// the marker ended.
        is_outdated: bool,
    },
}

impl fmt::Debug for TransactionGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionGate").finish_non_exhaustive()
    }
}

impl TransactionGate {
    /// Admits or queues a transactional write. If this returns a request id, the caller must verify
    /// the transaction and pass the id to [`TransactionGate::complete`].
    pub fn admit(&self, leader_epoch: i32, producer: (i64, i16), callback: VerificationCallback) -> Option<u64> {
        let mut state = self.lock_for_epoch(leader_epoch);
        match state.transactions.get_mut(&producer) {
            Some(TransactionState::Open) => {
                state.idle_producers.remove(&producer.0);
                callback(Ok(()));
            }
            Some(TransactionState::Verifying { waiting, .. }) => waiting.push(callback),
            None => {
                state.last_request_id += 1;
                let request_id = state.last_request_id;
                state.transactions.insert(
                    producer,
                    TransactionState::Verifying { request_id, waiting: vec![callback], is_outdated: false },
                );
                return Some(request_id);
            }
        }
        None
    }

    /// Passes the result of a verification to the writes that wait for it. Returns false if the
    /// caller must verify the transaction again, and call this with the same request id.
    #[must_use]
    pub fn complete(
        &self,
        leader_epoch: i32,
        producer: (i64, i16),
        request_id: u64,
        result: Result<(), ErrorCode>,
    ) -> bool {
        let mut state = self.lock_for_epoch(leader_epoch);
        let waiting = match state.transactions.get_mut(&producer) {
            Some(TransactionState::Verifying { request_id: pending, waiting, is_outdated })
                if *pending == request_id =>
            {
                if std::mem::take(is_outdated) {
                    return false;
                }
                std::mem::take(waiting)
            }
            _ => return true,
        };
        match result {
            Ok(()) => {
                state.idle_producers.remove(&producer.0);
                state.transactions.insert(producer, TransactionState::Open)
            }
            Err(_) => state.transactions.remove(&producer),
        };
        waiting.into_iter().for_each(|callback| callback(result));
        true
    }

    /// Records a batch's base sequence, and returns the lowest that its producer has sent in this
    /// transaction, whether or not that batch was accepted.
    pub fn lowest_sequence(&self, leader_epoch: i32, producer: (i64, i16), sequence: i32) -> i32 {
        let sequences = &mut self.lock_for_epoch(leader_epoch).lowest_sequences;
        let lowest =
            *sequences.entry(producer).and_modify(|lowest| *lowest = sequence.min(*lowest)).or_insert(sequence);
        if sequences.len() > LOWEST_SEQUENCES_MAX {
            sequences.pop_first();
        }
        lowest
    }

    /// Replaces the producers that [`EndCondition::IfIdle`] can apply to.
    pub(crate) fn watch(&self, leader_epoch: i32, producer_ids: BTreeSet<i64>) {
        self.lock_for_epoch(leader_epoch).idle_producers = producer_ids;
    }

    /// Ends a producer's transaction. `send_marker` runs under the lock, so that no admitted write
    /// can follow the marker. Writes that await verification keep waiting: in transaction version
    /// 2, the next transaction's first writes usually arrive before the marker.
    pub(crate) fn end(&self, producer_id: i64, condition: EndCondition, send_marker: impl FnOnce()) {
        let mut state = self.0.lock();
        if !state.idle_producers.remove(&producer_id) && condition == EndCondition::IfIdle {
            return;
        }
        state.transactions.retain(|(id, _), transaction| match transaction {
            _ if *id != producer_id => true,
            TransactionState::Open => false,
            TransactionState::Verifying { is_outdated, .. } => {
                *is_outdated = true;
                true
            }
        });
        state.lowest_sequences.retain(|(id, _), _| *id != producer_id);
        send_marker();
    }

    fn lock_for_epoch(&self, leader_epoch: i32) -> MutexGuard<'_, GateState> {
        let mut state = self.0.lock();
        if state.leader_epoch != leader_epoch {
            state.leader_epoch = leader_epoch;
            state.transactions.clear();
            state.lowest_sequences.clear();
            state.idle_producers.clear();
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const PRODUCER: (i64, i16) = (7, 0);

    /// The name and result of each callback, in call order.
    type Results = Arc<Mutex<Vec<(&'static str, Result<(), ErrorCode>)>>>;

    fn callback(results: &Results, name: &'static str) -> VerificationCallback {
        let results = results.clone();
        Box::new(move |result| results.lock().push((name, result)))
    }

    #[test]
    fn writes_queue_behind_the_pending_verification() {
        let (gate, results) = (TransactionGate::default(), Results::default());
        let request_id = gate.admit(1, PRODUCER, callback(&results, "a")).expect("a verification request");
        assert_eq!(gate.admit(1, PRODUCER, callback(&results, "b")), None);
        assert!(results.lock().is_empty());
        assert!(gate.complete(1, PRODUCER, request_id, Ok(())));
        assert_eq!(gate.admit(1, PRODUCER, callback(&results, "c")), None);
        assert_eq!(*results.lock(), [("a", Ok(())), ("b", Ok(())), ("c", Ok(()))]);
    }

    #[test]
    fn rejected_producer_can_be_verified_again() {
        let (gate, results) = (TransactionGate::default(), Results::default());
        let rejection = Err(ErrorCode::TRANSACTION_ABORTABLE);
        let request_id = gate.admit(1, PRODUCER, callback(&results, "a")).expect("a verification request");
        assert!(gate.complete(1, PRODUCER, request_id, rejection));
        assert_eq!(*results.lock(), [("a", rejection)]);
        assert!(gate.admit(1, PRODUCER, callback(&results, "b")).is_some_and(|next| next > request_id));
    }

    #[test]
    fn verification_from_before_a_marker_is_repeated() {
        let (gate, results) = (TransactionGate::default(), Results::default());
        let request_id = gate.admit(1, PRODUCER, callback(&results, "a")).expect("a verification request");
        gate.end(PRODUCER.0, EndCondition::Always, || results.lock().push(("end", Ok(()))));
        assert_eq!(gate.admit(1, PRODUCER, callback(&results, "b")), None);
        assert!(!gate.complete(1, PRODUCER, request_id, Ok(())));
        let rejection = Err(ErrorCode::TRANSACTION_ABORTABLE);
        assert!(gate.complete(1, PRODUCER, request_id, rejection));
        assert_eq!(*results.lock(), [("end", Ok(())), ("a", rejection), ("b", rejection)]);
    }

    #[test]
    fn a_write_or_a_marker_prevents_a_conditional_end() {
        let (gate, results) = (TransactionGate::default(), Results::default());
        let ends_after = |event: &dyn Fn()| {
            gate.watch(1, BTreeSet::from([PRODUCER.0]));
            event();
            let mut is_sent = false;
            gate.end(PRODUCER.0, EndCondition::IfIdle, || is_sent = true);
            is_sent
        };
        let request_id = gate.admit(1, PRODUCER, callback(&results, "a")).expect("a verification request");
        assert!(!ends_after(&|| assert!(gate.complete(1, PRODUCER, request_id, Ok(())))));
        assert!(!ends_after(&|| assert_eq!(gate.admit(1, PRODUCER, callback(&results, "b")), None)));
        assert!(!ends_after(&|| gate.end(PRODUCER.0, EndCondition::Always, || {})));
        assert!(ends_after(&|| gate.end(PRODUCER.0 + 1, EndCondition::Always, || {})));
    }

    #[test]
    fn verification_from_before_a_leader_change_is_ignored() {
        let (gate, results) = (TransactionGate::default(), Results::default());
        let request_id = gate.admit(1, PRODUCER, callback(&results, "a")).expect("a verification request");
        assert!(gate.complete(2, PRODUCER, request_id, Ok(())));
        assert!(gate.admit(2, PRODUCER, callback(&results, "b")).is_some());
        assert!(results.lock().is_empty());
    }
}
