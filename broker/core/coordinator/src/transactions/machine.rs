//! The transaction coordinator's state machine for one partition of `__transaction_state`. No I/O,
//! no clock.
//!
//! Each transactional id handles one request at a time. Further requests are queued briefly,
//! whereas Kafka tells their clients to retry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use leat_config::Config;
use leat_protocol::records::{Marker, MarkerCheck};
use leat_protocol::{ErrorCode, Str, wire};
use tokio::sync::mpsc;

use super::history::History;
use super::record;
use super::request::{MarkerRequest, Operation, Producer, ReplySender, Request};
use super::transaction::{State, Transaction};
use crate::groups::OFFSETS_TOPIC;
use crate::{Now, StateMachine, Write};

/// How long a request stays queued before its client is told to retry.
const QUEUE_TIMEOUT_MS: u64 = 1_000;

/// Maximum number of requests that wait for one id. In transaction version 2, each partition's
/// leader sends one when a transaction first writes to it, so they arrive together.
pub(super) const QUEUED_REQUESTS_MAX: usize = 4096;

/// Maximum number of ids per partition. New ids are rejected until others expire.
pub(super) const TRANSACTIONAL_IDS_MAX: usize = 1_000_000;

/// Transaction settings. Each is documented at its configuration key.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    pub id_expiration_ms: i64,
    pub expiration_check_interval_ms: u64,
}

impl Settings {
    pub fn from_config(config: &Config) -> Settings {
        Settings {
            id_expiration_ms: config.transactional_id_expiration_ms,
            expiration_check_interval_ms: config.transaction_remove_expired_transaction_cleanup_interval_ms,
        }
    }
}

/// All transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct Transactions {
    settings: Settings,
    /// This coordinator's epoch, for the markers of transactions without a number.
    coordinator_epoch: i32,
    /// The channel for requests to write markers.
    marker_requests: mpsc::UnboundedSender<MarkerRequest>,
    pub(super) entries: BTreeMap<Str, Entry>,
    /// The time of each transactional id's next tick; earliest first.
    timers: BTreeSet<(u64, Str)>,
    /// When to check for expired ids.
    next_expiration_check_ms: u64,
    /// Number of marker requests sent so far; the source of their ids.
    marker_request_count: u64,
}

/// One transactional id.
#[derive(Debug)]
pub(super) struct Entry {
    /// The state that is committed to the log.
    pub(super) transaction: Transaction,
    /// A write for this id is pending.
    is_write_pending: bool,
    /// The id of the last marker request for this transactional id.
    marker_request_id: u64,
    /// When the open transaction times out.
    transaction_deadline_ms: Option<u64>,
    /// Queued requests, each with its deadline.
    queued_requests: VecDeque<(u64, Operation)>,
    next_tick_ms: u64,
}

/// What to do once a write is committed.
#[derive(Debug)]
pub enum Completion {
    Saved { id: Str, transaction: Box<Transaction>, action: SaveAction },
    Expired { id: Str },
}

#[derive(Debug)]
pub enum SaveAction {
    /// Sends the producer its id and epoch.
    Init(ReplySender<Result<Producer, ErrorCode>>),
    PartitionsAdded(Vec<ReplySender<ErrorCode>>),
    /// The outcome is decided. There is no caller if the coordinator aborted the transaction
    /// itself.
    Prepared(Option<ReplySender<ErrorCode>>),
    /// Like `Prepared`, with the id and epoch that the producer continues with.
    EpochBumped(ReplySender<Result<Producer, ErrorCode>>, Producer),
    Completed,
}

/// Why the coordinator aborts a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AbortCause {
    /// The producer still owns the transactional id. In transaction version 2, its own abort
    /// returns the new epoch, as if it had missed the response to an earlier one.
    Timeout,
    /// The new epoch is for the sender of an InitProducerId.
    Init,
}

pub(super) type Writes = Vec<Write<Completion>>;

impl Entry {
    pub(super) fn new(transaction: Transaction) -> Entry {
        Entry {
            transaction,
            is_write_pending: false,
            marker_request_id: 0,
            transaction_deadline_ms: None,
            queued_requests: VecDeque::new(),
            next_tick_ms: u64::MAX,
        }
    }

    fn is_busy(&self) -> bool {
        self.is_write_pending || self.transaction.state.pending_outcome().is_some()
    }

    /// Whether a successor has taken over from this producer. The owner can be ahead of a log that
    /// was rolled back, or have missed the last epoch bump.
    pub(super) fn has_fenced(&self, producer: Producer) -> bool {
        producer.id == self.transaction.producer_id
            && producer.epoch < self.transaction.producer_epoch
            && producer.epoch != self.transaction.last_epoch
            && !self.transaction.is_bumped_from(producer)
    }

    /// The error of a failed EndTxn. After a rollback, a commit may be the retry of one that has
    /// succeeded, so its error must be fatal: the application would abort and write its records again.
    pub(super) fn end_error(&self, committed: bool, code: ErrorCode) -> ErrorCode {
        if committed && self.transaction.is_rolled_back { ErrorCode::PRODUCER_FENCED } else { code }
    }

    pub(super) fn validate_producer(&self, producer: Producer) -> Result<(), ErrorCode> {
        match &self.transaction {
            current if current.is_rolled_back && !self.has_fenced(producer) => {
                Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
            }
            current if current.producer_id != producer.id => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
            current if current.producer_epoch != producer.epoch => Err(ErrorCode::PRODUCER_FENCED),
            _ => Ok(()),
        }
    }
}

impl Transactions {
    pub fn new(
        settings: Settings,
        coordinator_epoch: i32,
        marker_requests: mpsc::UnboundedSender<MarkerRequest>,
    ) -> Transactions {
        let (entries, timers) = (BTreeMap::new(), BTreeSet::new());
        Transactions {
            settings,
            coordinator_epoch,
            marker_requests,
            entries,
            timers,
            next_expiration_check_ms: u64::MAX,
            marker_request_count: 0,
        }
    }

    /// The committed state of a transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id).map(|entry| &entry.transaction).filter(|transaction| transaction.producer_epoch >= 0)
    }

    /// Checks that a producer's transaction is open and includes these partitions.
    pub fn verify(&self, id: &str, producer: Producer, partitions: &BTreeSet<(Str, i32)>) -> Result<(), ErrorCode> {
        let entry = self.entries.get(id).ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)?;
        entry.validate_producer(producer)?;
        match &entry.transaction {
            current if current.state.pending_outcome().is_some() => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            current if current.state == State::Ongoing && partitions.is_subset(&current.partitions) => Ok(()),
            _ => Err(ErrorCode::TRANSACTION_ABORTABLE),
        }
    }

    /// The committed state of all transactional ids, sorted by id.
    pub fn all(&self) -> impl Iterator<Item = (&Str, &Transaction)> {
        let all = self.entries.iter().map(|(id, entry)| (id, &entry.transaction));
        all.filter(|(_, transaction)| transaction.producer_epoch >= 0)
    }

    fn handle_operation(&mut self, id: &Str, operation: Operation, now: Now, writes: &mut Writes) {
        if let Operation::Init { new_producer_id, .. } = &operation
            && !self.entries.contains_key(id)
            && self.entries.len() < TRANSACTIONAL_IDS_MAX
        {
            self.entries.insert(id.clone(), Entry::new(Transaction::new(*new_producer_id)));
        }
        let Some(entry) = self.entries.get(id) else {
            let is_full = matches!(operation, Operation::Init { .. });
            return operation.reject(match is_full {
                true => ErrorCode::COORDINATOR_NOT_AVAILABLE,
                false => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            });
        };
        if entry.is_busy() {
            return self.enqueue(id, operation, now);
        }
        match operation {
            Operation::Init { .. } => self.init(id, operation, now, writes),
            Operation::AddPartitions { .. } => self.add_partitions(id, operation, now, writes),
            Operation::End { producer, committed, reply } => {
                self.end_transaction(id, producer, committed, reply, now, writes)
            }
            Operation::EndWithEpochBump { .. } => self.end_with_epoch_bump(id, operation, now, writes),
        }
    }

    /// Queues a request until the current one is done.
    pub(super) fn enqueue(&mut self, id: &Str, operation: Operation, now: Now) {
        let Some(entry) = self.entries.get_mut(id) else { return operation.reject(ErrorCode::CONCURRENT_TRANSACTIONS) };
        if entry.queued_requests.len() >= QUEUED_REQUESTS_MAX {
            entry.queued_requests.retain(|(_, waiting)| !waiting.is_closed());
        }
        if entry.queued_requests.len() >= QUEUED_REQUESTS_MAX {
            return operation.reject(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        entry.queued_requests.push_back((now.monotonic_ms + QUEUE_TIMEOUT_MS, operation));
        self.update_timer(id);
    }

    /// Adds partitions to the transaction. The producer's next queued additions share the write.
    fn add_partitions(&mut self, id: &Str, operation: Operation, now: Now, writes: &mut Writes) {
        let Operation::AddPartitions { producer, partitions, reply } = operation else { return };
        let Some(entry) = self.entries.get_mut(id) else { return };
        let current = &entry.transaction;
        let is_open = current.state == State::Ongoing;
        let result = match entry.validate_producer(producer) {
            // After any other error of AddOffsetsToTxn, librdkafka aborts and keeps its producer id.
            Err(_) if current.is_rolled_back && partitions.iter().any(|(topic, _)| **topic == *OFFSETS_TOPIC) => {
                Some(ErrorCode::INVALID_PRODUCER_EPOCH)
            }
            Err(code) => Some(code),
            Ok(()) => (is_open && partitions.is_subset(&current.partitions)).then_some(ErrorCode::NONE),
        };
        if let Some(code) = result {
            // The send fails only if the client has disconnected.
            let _ = reply.send(code);
            return;
        }
        let mut next = current.clone();
        if !is_open {
            (next.state, next.started_ms) = (State::Ongoing, now.wall_ms);
            next.partitions.clear();
        }
        next.is_epoch_bumped = true;
        next.partitions.extend(partitions);
        let mut replies = vec![reply];
        let is_addition = |(_, queued): &mut (u64, Operation)| matches!(queued, Operation::AddPartitions { producer: sender, .. } if *sender == producer);
        while let Some((_, Operation::AddPartitions { partitions, reply, .. })) =
            entry.queued_requests.pop_front_if(is_addition)
        {
            if !reply.is_closed() {
                next.partitions.extend(partitions);
                replies.push(reply);
            }
        }
        self.save(id, next, SaveAction::PartitionsAdded(replies), now, writes);
    }

    fn end_transaction(
        &mut self,
        id: &Str,
        producer: Producer,
        committed: bool,
        reply: ReplySender<ErrorCode>,
        now: Now,
        writes: &mut Writes,
    ) {
        let Some(entry) = self.entries.get(id) else { return };
        let state = entry.transaction.state;
        let result = match entry.validate_producer(producer) {
            Err(code) => entry.end_error(committed, code),
            Ok(()) if state == State::Ongoing => {
                let state = State::prepared(committed);
                let next = Transaction { state, is_epoch_bumped: false, ..entry.transaction.clone() };
                return self.save(id, next, SaveAction::Prepared(Some(reply)), now, writes);
            }
            // The client missed the response and is retrying.
            Ok(()) if state == State::completed(committed) => ErrorCode::NONE,
            Ok(()) => ErrorCode::INVALID_TXN_STATE,
        };
        // The send fails only if the client has disconnected.
        let _ = reply.send(result);
    }

    /// Aborts an open transaction on behalf of its producer. The markers carry a new epoch, which
    /// fences the producer's writes.
    pub(super) fn abort(&mut self, id: &Str, cause: AbortCause, now: Now, writes: &mut Writes) {
        let Some(entry) = self.entries.get(id) else { return };
        let mut next = Transaction { state: State::PrepareAbort, ..entry.transaction.clone() };
        next.is_epoch_bumped &= cause == AbortCause::Timeout;
        next.last_epoch = next.producer_epoch;
        next.producer_epoch = next.producer_epoch.saturating_add(1);
        self.save(id, next, SaveAction::Prepared(None), now, writes);
    }

    pub(super) fn save(&mut self, id: &Str, mut next: Transaction, action: SaveAction, now: Now, writes: &mut Writes) {
        next.updated_ms = now.wall_ms;
        if self.get(id).is_none_or(|current| current.producer_id != next.producer_id) {
            next.history = Some(History::default());
        }
        next.history.get_or_insert_with(|| History::after_epoch(self.coordinator_epoch, next.producer_epoch));
        let record = record::encode_key(id).and_then(|key| Ok((key, Some(next.encode()?))));
        let records = match record {
            Ok(record) => vec![record],
            // Encoding should not fail: transactional ids that are too long were rejected earlier.
            Err(error) => return tracing::error!(%error, %id, "failed to encode a transaction record"),
        };
        if let Some(entry) = self.entries.get_mut(id) {
            entry.is_write_pending = true;
        }
        let action = Completion::Saved { id: id.clone(), transaction: Box::new(next), action };
        writes.push(Write { records, transaction: None, completion: action });
    }

    /// Requests the markers of a transaction whose outcome is decided. `is_fencing` is set after
    /// [`Self::abort`], which bumps the epoch in every transaction version.
    fn request_markers(&mut self, id: &Str, is_fencing: bool) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(committed) = entry.transaction.state.pending_outcome() else { return };
        self.marker_request_count += 1;
        entry.marker_request_id = self.marker_request_count;
        let number = entry.transaction.history.as_ref().map(History::next_number);
        let check = match is_fencing || entry.transaction.is_epoch_bumped {
            true => Some(MarkerCheck::BumpedEpoch),
            false => number.and(Some(MarkerCheck::Number)),
        };
        let request = MarkerRequest {
            id: id.clone(),
            marker_request_id: entry.marker_request_id,
            producer: Producer { id: entry.transaction.producer_id, epoch: entry.transaction.producer_epoch },
            marker: Marker { committed, coordinator_epoch: number.unwrap_or(self.coordinator_epoch) },
            check,
            partitions: entry.transaction.partitions.iter().cloned().collect(),
        };
        // The receiver lives as long as this machine.
        let _ = self.marker_requests.send(request);
    }

    /// Handles queued requests until one of them starts a write for the transactional id.
    fn handle_queued_requests(&mut self, id: &Str, now: Now, writes: &mut Writes) {
        while let Some(entry) = self.entries.get_mut(id)
            && !entry.is_busy()
            && let Some((_, operation)) = entry.queued_requests.pop_front()
        {
            if !operation.is_closed() {
                self.handle_operation(id, operation, now, writes);
            }
        }
        self.update_timer(id);
    }

    /// Updates the timer of an id.
    fn update_timer(&mut self, id: &Str) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let queue_deadline_ms = entry.queued_requests.front().map(|(deadline_ms, _)| *deadline_ms);
        let transaction_deadline_ms = entry.transaction_deadline_ms.filter(|_| !entry.is_write_pending);
        let tick_ms = queue_deadline_ms.into_iter().chain(transaction_deadline_ms).min().unwrap_or(u64::MAX);
        let old_tick_ms = std::mem::replace(&mut entry.next_tick_ms, tick_ms);
        if tick_ms != old_tick_ms {
            self.timers.remove(&(old_tick_ms, id.clone()));
            if tick_ms != u64::MAX {
                self.timers.insert((tick_ms, id.clone()));
            }
        }
    }

    fn on_timer(&mut self, id: &Str, now: Now, writes: &mut Writes) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        while let Some((_, operation)) =
            entry.queued_requests.pop_front_if(|(deadline_ms, _)| *deadline_ms <= now.monotonic_ms)
        {
            operation.reject(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        if !entry.is_write_pending
            && entry.transaction_deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now.monotonic_ms)
        {
            tracing::info!(%id, timeout_ms = entry.transaction.timeout_ms, "transaction timed out; aborting");
            self.abort(id, AbortCause::Timeout, now, writes);
        }
        self.update_timer(id);
    }

    /// Removes ids that were unused for `transactional.id.expiration.ms`.
    fn expire_transactional_ids(&mut self, now: Now, writes: &mut Writes) {
        let is_expired = |entry: &Entry| {
            let is_idle = !entry.is_busy() && entry.transaction.state != State::Ongoing;
            is_idle && now.earliest_ms().saturating_sub(entry.transaction.updated_ms) >= self.settings.id_expiration_ms
        };
        let ids = self.entries.iter().filter(|(_, entry)| is_expired(entry)).map(|(id, _)| id.clone());
        for id in ids.collect::<Vec<_>>() {
            let (Ok(key), Some(entry)) = (record::encode_key(&id), self.entries.get_mut(&id)) else { continue };
            entry.is_write_pending = true;
            writes.push(Write {
                records: vec![(key, None)],
                transaction: None,
                completion: Completion::Expired { id },
            });
        }
    }

    fn on_saved(&mut self, id: &Str, transaction: Transaction, action: SaveAction, now: Now, writes: &mut Writes) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.is_write_pending = false;
        entry.transaction_deadline_ms = match transaction.state {
            State::Ongoing => {
                entry.transaction_deadline_ms.or(Some(now.monotonic_ms.saturating_add(timeout_of(&transaction))))
            }
            _ => None,
        };
        let producer = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
        entry.transaction = transaction;
        // A send fails only if the client has disconnected.
        match action {
            SaveAction::Init(reply) => {
                let _ = reply.send(Ok(producer));
            }
            SaveAction::PartitionsAdded(replies) => {
                for reply in replies {
                    let _ = reply.send(ErrorCode::NONE);
                }
            }
            SaveAction::Prepared(reply) => {
                let is_fencing = reply.is_none();
                if let Some(reply) = reply {
                    let _ = reply.send(ErrorCode::NONE);
                }
                self.request_markers(id, is_fencing);
            }
            SaveAction::EpochBumped(reply, producer) => {
                let _ = reply.send(Ok(producer));
                self.request_markers(id, false);
            }
            SaveAction::Completed => {}
        }
        self.handle_queued_requests(id, now, writes);
    }
}

fn timeout_of(transaction: &Transaction) -> u64 {
    u64::try_from(transaction.timeout_ms).unwrap_or(0)
}

impl StateMachine for Transactions {
    type Request = Request;
    type Completion = Completion;

    fn replay(&mut self, key: &Bytes, value: Option<&Bytes>, _: Option<i64>, _now: Now) -> Result<(), wire::Error> {
        let Some(id) = record::decode_key(key)? else { return Ok(()) };
        match value {
            Some(value) => {
                let mut transaction = Transaction::decode(value)?;
                // Below feature level 5, the record lacks the flag. An earlier release lets the
                // producer continue, and writes these two states.
                if transaction.history.is_none() && !matches!(transaction.state, State::Empty | State::Ongoing) {
                    transaction.is_rolled_back = self.get(&id).is_some_and(|previous| previous.is_rolled_back);
                }
                self.entries.insert(id, Entry::new(transaction));
            }
            None => drop(self.entries.remove(&id)),
        }
        Ok(())
    }

    fn replay_rollback(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.transaction.is_rolled_back = true);
    }

    fn start(&mut self, now: Now) {
        for id in self.entries.keys().cloned().collect::<Vec<_>>() {
            if let Some(entry) = self.entries.get_mut(&id)
                && entry.transaction.state == State::Ongoing
            {
                // This clock may differ from the one that wrote `started_ms`, so the remaining time
                // is clamped between 0 and the timeout.
                let elapsed = now.earliest_ms().saturating_sub(entry.transaction.started_ms).max(0).unsigned_abs();
                entry.transaction_deadline_ms =
                    Some(now.monotonic_ms + timeout_of(&entry.transaction).saturating_sub(elapsed));
            }
            self.request_markers(&id, false);
            self.update_timer(&id);
        }
        self.next_expiration_check_ms = now.monotonic_ms.saturating_add(self.settings.expiration_check_interval_ms);
    }

    fn step(&mut self, request: Request, now: Now, writes: &mut Writes) {
        match request {
            Request::Operation { id, operation } => self.handle_operation(&id, operation, now, writes),
            Request::MarkersWritten { id, marker_request_id, positions } => {
                let Some(entry) = self.entries.get(&id).filter(|entry| entry.marker_request_id == marker_request_id)
                else {
                    return;
                };
                let Some(committed) = entry.transaction.state.pending_outcome().filter(|_| !entry.is_write_pending)
                else {
                    return;
                };
                let mut next = Transaction { state: State::completed(committed), ..entry.transaction.clone() };
                next.partitions.clear();
                if let Some(history) = &mut next.history {
                    history.complete(&entry.transaction, &positions);
                }
                next.rotate_producer_id();
                self.save(&id, next, SaveAction::Completed, now, writes);
            }
            Request::Query(query) => query(Ok(self)),
        }
    }

    fn on_committed(&mut self, action: Completion, now: Now, writes: &mut Writes) {
        match action {
            Completion::Saved { id, transaction, action } => self.on_saved(&id, *transaction, action, now, writes),
            Completion::Expired { id } => {
                tracing::info!(%id, "transactional id expired");
                let Some(entry) = self.entries.remove(&id) else { return };
                self.timers.remove(&(entry.next_tick_ms, id.clone()));
                entry
                    .queued_requests
                    .into_iter()
                    .for_each(|(_, operation)| self.handle_operation(&id, operation, now, writes));
            }
        }
    }

    fn tick(&mut self, now: Now, writes: &mut Writes) {
        while let Some((tick_ms, id)) = self.timers.first().cloned()
            && tick_ms <= now.monotonic_ms
        {
            self.on_timer(&id, now, writes);
        }
        if self.next_expiration_check_ms <= now.monotonic_ms {
            self.next_expiration_check_ms = now.monotonic_ms.saturating_add(self.settings.expiration_check_interval_ms);
            self.expire_transactional_ids(now, writes);
        }
    }

    fn next_tick_ms(&self) -> u64 {
        self.timers.first().map_or(u64::MAX, |(tick_ms, _)| *tick_ms).min(self.next_expiration_check_ms)
    }

    fn needs_disk_space(request: &Request) -> bool {
        matches!(request, Request::Operation { .. })
    }

    fn reject(request: Request, code: ErrorCode) {
        match request {
            Request::Operation { operation, .. } => operation.reject(code),
            Request::MarkersWritten { .. } => {}
            Request::Query(query) => query(Err(code)),
        }
    }
}
