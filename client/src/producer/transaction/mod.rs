//! Transactions (KIP-98): the state of the open transaction.
//!
//! ```text
//! send ───────────► pending partitions ┐
//! commit_offsets ─► pending offsets ───┴─► one task adds them ──────► coordinator
//! commit, abort, close ──────────────────► one EndTxn at a time ────► coordinator
//! ```
//!
//! Each request runs in a producer task, which handles the response even if the caller is gone. A
//! dropped future therefore never makes the producer's view of the transaction diverge from the
//! coordinator's.
//!
//! Partitions are added to a transaction before their first batch is sent: by the producer, or by
//! their leaders in transaction protocol v2 (KIP-890). If something cannot become part of the
//! transaction, it becomes abort-only: nothing more is sent. After the abort, the producer gets a
//! new epoch, in which sequences restart.

mod api;
mod end;
mod registration;
mod requests;

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use leat_protocol::Str;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::identity::ProducerIdAndEpoch;
use super::sender::Sender;
use crate::cluster::Cluster;
use crate::coordinator::Coordinator;
use crate::{Error, ProducerConfig, TopicPartition};
use registration::PendingTxnOffsets;

/// The transaction state of a transactional producer.
#[derive(Debug)]
pub(super) struct TransactionManager {
    coordinator: Coordinator,
    timeout_ms: i32,
    state: Mutex<State>,
    /// Notified when no partitions or offsets remain to be added to the transaction.
    all_added: Notify,
    /// Held while a transaction is being ended.
    end_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    producer: Option<ProducerIdAndEpoch>,
    /// Whether the transaction uses protocol v2 (KIP-890): brokers add its partitions implicitly,
    /// and EndTxn bumps the producer epoch.
    is_v2: bool,
    phase: Phase,
    /// Counts the transactions that have begun, and so identifies the current one.
    number: u64,
    /// Partitions that are in the open transaction.
    added_partitions: HashSet<TopicPartition>,
    /// Partitions that still have to be added to the transaction.
    pending_partitions: BTreeSet<TopicPartition>,
    /// Offsets to commit in the transaction, oldest first.
    pending_offsets: VecDeque<PendingTxnOffsets>,
    /// Whether a task is adding the pending partitions and offsets.
    is_adding: bool,
    /// Whether the coordinator has, or may have, an open transaction to end.
    is_started: bool,
    /// Records sent in the open transaction, and how many of them brokers have acknowledged.
    records_sent: u64,
    records_delivered: u64,
}

#[derive(Debug, Default, Clone)]
enum Phase {
    #[default]
    Ready,
    InTransaction,
    /// The transaction can only be aborted.
    AbortableError(Error),
    /// A commit was sent but has no response yet, so the outcome is unknown.
    Committing,
    /// The transaction has ended, but the application has not seen the result yet.
    Ended {
        committed: bool,
    },
    /// The producer was fenced, or is not authorized to use the transactional id.
    Fatal(Error),
}

impl Phase {
    fn check_open(&self) -> Result<(), Error> {
        match self {
            Phase::InTransaction => Ok(()),
            Phase::Ready | Phase::Ended { .. } => Err(Error::Invalid(
                "a producer with a transactional.id sends only in transactions: call begin_transaction first"
                    .to_owned(),
            )),
            Phase::AbortableError(error) => Err(Error::abort_only(error)),
            Phase::Committing => {
                Err(Error::Invalid("the transaction is being committed: wait for commit_transaction".to_owned()))
            }
            Phase::Fatal(error) => Err(error.clone()),
        }
    }
}

impl State {
    /// The task of a dropped call can run so late that the next transaction has begun.
    fn check_current(&self, number: u64) -> Result<(), Error> {
        if self.number == number {
            Ok(())
        } else {
            Err(Error::Invalid("another call has ended the transaction".to_owned()))
        }
    }

    fn set_abort_only(&mut self, mut error: Error) -> Error {
        if matches!(self.phase, Phase::InTransaction | Phase::AbortableError(_)) {
            error.set_requires_abort();
        }
        if matches!(self.phase, Phase::InTransaction) {
            self.phase = Phase::AbortableError(error.clone());
        }
        error
    }

    /// Clears the state of the transaction, which has ended.
    fn mark_ended(&mut self, committed: bool) {
        let phase = Phase::Ended { committed };
        let State { producer, is_v2, number, is_adding, .. } = *self;
        *self = State { producer, is_v2, number, is_adding, phase, ..State::default() };
    }
}

impl TransactionManager {
    /// Returns `None` if there is no `transactional.id`.
    pub(super) fn new(config: &ProducerConfig, cluster: &Arc<Cluster>) -> Option<Self> {
        let id = config.transactional_id.as_str();
        (!id.is_empty()).then(|| Self {
            coordinator: Coordinator::for_transactions(cluster.clone(), id.into()),
            timeout_ms: i32::try_from(config.transaction_timeout.as_millis()).unwrap_or(i32::MAX),
            state: Mutex::default(),
            all_added: Notify::new(),
            end_lock: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn id(&self) -> &Str {
        self.coordinator.key()
    }

    /// Counts a record that is about to be queued. Fails if no transaction is open.
    pub(super) fn count_send(&self) -> Result<(), Error> {
        let mut state = self.state.lock();
        state.phase.check_open()?;
        state.records_sent += 1;
        Ok(())
    }

    /// Undoes the count for a record that was not queued.
    pub(super) fn uncount_send(&self) {
        self.state.lock().records_sent -= 1;
    }

    pub(super) fn count_delivered(&self, records: u32) {
        self.state.lock().records_delivered += u64::from(records);
    }

    /// Returns the error that prevents further sends in this transaction, if any.
    pub(super) fn abortable_or_fatal_error(&self) -> Option<Error> {
        match &self.state.lock().phase {
            Phase::AbortableError(error) | Phase::Fatal(error) => Some(error.clone()),
            Phase::Ready | Phase::InTransaction | Phase::Committing | Phase::Ended { .. } => None,
        }
    }

    /// Marks the open transaction as abort-only. Returns the error to report, which
    /// [requires an abort](Error::requires_abort) unless the producer has failed for good.
    pub(super) fn set_abort_only(&self, error: Error) -> Error {
        self.state.lock().set_abort_only(error)
    }

    /// Whether the open transaction uses protocol v2 (KIP-890).
    pub(super) fn is_v2(&self) -> bool {
        self.state.lock().is_v2
    }

    fn producer(&self) -> Result<ProducerIdAndEpoch, Error> {
        self.state.lock().producer.ok_or(Error::Closed)
    }
}
