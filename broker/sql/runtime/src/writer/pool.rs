//! A bounded pool of producers. A write has its producer to itself, and so determines the batches.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_authorizer::Caller;
use leat_client::{Error, Producer};
use leat_metadata::ErrorKind;
use leat_node::coordinators::transaction_coordinator;
use leat_node::gateway::BOOTSTRAP;
use leat_node::inserts::CLIENT_ID;
use leat_node::partition::NO_LEADER;
use leat_node::server::Server;
use leat_protocol::{ErrorCode, Uuid};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::joins::Joins;
use super::mixed_cluster::is_mixed;
use super::write_set::{BATCH_BYTES_MAX, EndOffsets};
use super::{TIMEOUT, WriteError, WriteSet};

/// Further writes wait for a producer.
const PRODUCERS_MAX: usize = 32;

/// A producer is closed after once to twice this time without a write.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the transaction of a broker that has died blocks readers. A second attempt gets the long
/// timeout, and so does a write with many batches for one partition.
const SHORT_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);
const LONG_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
const SHORT_TRANSACTION_ROUNDS_MAX: usize = 4;

/// Among how many transactional ids a slot looks for a good coordinator.
const IDS_PER_SLOT: usize = 32;

/// Leaves time for a retry at another leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_BACKOFF_MS: &str = "10";
const REQUEST_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct Pool {
    /// The free slots, of which the first is used next.
    slots: RefCell<VecDeque<Slot>>,
    permits: Semaphore,
}

#[derive(Debug)]
struct Slot {
    index: usize,
    transaction: Option<Transaction>,
    /// Present only if its last write has succeeded.
    producer: Option<Producer>,
    /// The topics for which the producer has sequences and metadata.
    topics: BTreeSet<Uuid>,
    used_at: Instant,
}

/// The settings of a transactional producer.
#[derive(Debug, PartialEq, Eq)]
struct Transaction {
    id: String,
    timeout: Duration,
}

impl Pool {
    pub(super) fn new() -> Pool {
        let slot =
            |index| Slot { index, transaction: None, producer: None, topics: BTreeSet::new(), used_at: Instant::now() };
        Pool { slots: RefCell::new((0..PRODUCERS_MAX).map(slot).collect()), permits: Semaphore::new(PRODUCERS_MAX) }
    }

    pub(super) fn close_idle(&self) {
        for slot in self.slots.borrow_mut().iter_mut().filter(|slot| slot.used_at.elapsed() >= IDLE_TIMEOUT) {
            slot.producer = None;
        }
    }

    pub(super) async fn write(
        &self,
        server: &Arc<Server>,
        records: &WriteSet,
        joins: &Joins<'_>,
    ) -> Result<(), WriteError> {
        let (started, is_small) = (Instant::now(), records.rounds() <= SHORT_TRANSACTION_ROUNDS_MAX);
        let first_timeout = if is_small { SHORT_TRANSACTION_TIMEOUT } else { LONG_TRANSACTION_TIMEOUT };
        let ends = match self.attempt(server, records, joins, first_timeout).await {
            // One failure is normal, as after a coordinator has lost a transactional id.
            Err(WriteError::NotWritten(ErrorKind::Retriable, reason)) if started.elapsed() < TIMEOUT => {
                tracing::debug!(%reason, "the records of a statement were not written; retrying");
                self.attempt(server, records, joins, LONG_TRANSACTION_TIMEOUT).await?
            }
            result => result?,
        };
        joins.on_commit(&ends);
        Ok(())
    }

    async fn attempt(
        &self,
        server: &Arc<Server>,
        records: &WriteSet,
        joins: &Joins<'_>,
        transaction_timeout: Duration,
    ) -> Result<EndOffsets, WriteError> {
        records.wait_until_writable(server).await?;
        let busy = || WriteError::retriable(format!("{PRODUCERS_MAX} other statements are still writing"));
        let _permit = timeout(TIMEOUT, self.permits.acquire()).await.map_err(|_| busy())?;
        let mut slot = self.slots.borrow_mut().pop_front().ok_or_else(busy)?;
        let transaction = records
            .needs_transaction()
            .then(|| Transaction { id: slot.choose_id(server), timeout: transaction_timeout });
        if slot.transaction != transaction {
            (slot.transaction, slot.producer) = (transaction, None);
        }
        let result = slot.write(server, records, joins).await;
        slot.used_at = Instant::now();
        // After a failure, the id may be unusable until its coordinator or a partition is back.
        match slot.producer {
            Some(_) => self.slots.borrow_mut().push_front(slot),
            None => self.slots.borrow_mut().push_back(slot),
        }
        result
    }
}

impl Slot {
    /// Prefers a coordinator on this broker, which saves round trips, and then any that is available.
    fn choose_id(&self, server: &Server) -> String {
        // An id keeps its producer id, and one that 0.4.0 has assigned does not identify an `INSERT`.
        let (node, suffix) = (server.node_id, if is_mixed(server) { "-mixed" } else { "" });
        let id = |number: usize| format!("{CLIENT_ID}-{node}-{}{suffix}", self.index * IDS_PER_SLOT + number);
        let ids = || (0..IDS_PER_SLOT).map(id);
        (ids().find(|id| transaction_coordinator(server, id) == node))
            .or_else(|| ids().find(|id| transaction_coordinator(server, id) != NO_LEADER))
            .unwrap_or_else(|| id(0))
    }

    async fn write(
        &mut self,
        server: &Arc<Server>,
        records: &WriteSet,
        joins: &Joins<'_>,
    ) -> Result<EndOffsets, WriteError> {
        let has_deleted_topic = self.topics.iter().any(|id| server.image().topic_by_id(*id).is_none());
        let producer = match self.producer.take().filter(|_| !has_deleted_topic) {
            Some(producer) => producer,
            None => {
                self.topics.clear();
                self.connect(server).await.map_err(|error| not_written(&error))?
            }
        };
        self.topics.extend(records.topics().map(|topic| topic.id));
        let (ends, is_complete) = match &self.transaction {
            Some(Transaction { id, .. }) => write_transaction(&producer, id, records, joins).await?,
            None => (write_batch(&producer, records).await?, true),
        };
        self.producer = is_complete.then_some(producer);
        Ok(ends)
    }

    async fn connect(&self, server: &Arc<Server>) -> Result<Producer, Error> {
        let timeout_max = Duration::from_millis(server.config().transaction_max_timeout_ms.unsigned_abs().into());
        let mut config = Producer::builder()
            .bootstrap(BOOTSTRAP)
            .connector(server.connect_as(Caller::internal()))
            .client_id(CLIENT_ID)
            // With these three, only a flush closes a batch.
            .linger(TIMEOUT.saturating_sub(REQUEST_TIMEOUT))
            .batch_size(BATCH_BYTES_MAX)
            .buffer_memory(usize::MAX)
            .max_request_size(REQUEST_BYTES_MAX)
            .request_timeout(REQUEST_TIMEOUT)
            .default_api_timeout(TIMEOUT)
            .delivery_timeout(TIMEOUT)
            .max_block(TIMEOUT);
        if let Some(Transaction { id, timeout }) = &self.transaction {
            config = config.transactional(id).transaction_timeout(timeout_max.min(*timeout));
        }
        config.set("retry.backoff.ms", RETRY_BACKOFF_MS)?.build().await
    }
}

async fn write_batch(producer: &Producer, records: &WriteSet) -> Result<EndOffsets, WriteError> {
    records.send(producer).await.map_err(|error| match error.was_never_sent() || is_invalid(&error) {
        true => not_written(&error),
        false => WriteError::UnknownOutcome(error.to_string()),
    })
}

/// Also returns whether the markers are written. Until then, queries wait for them.
async fn write_transaction(
    producer: &Producer,
    id: &str,
    records: &WriteSet,
    joins: &Joins<'_>,
) -> Result<(EndOffsets, bool), WriteError> {
    producer.begin_transaction().map_err(|error| not_written(&error))?;
    let error = match records.send(producer).await {
        Ok(ends) => match joins.commit_in_order(id, &ends, producer.commit_and_await_markers()).await {
            Ok(is_complete) => return Ok((ends, is_complete)),
            Err(error) if error.requires_abort() => error,
            Err(error) => return Err(WriteError::UnknownOutcome(error.to_string())),
        },
        Err(error) => error,
    };
    // Closing aborts the transaction. If that fails, the coordinator aborts it at its timeout.
    let _ = timeout(REQUEST_TIMEOUT, producer.close()).await;
    Err(not_written(&error))
}

/// Whether the records themselves are refused, as they are in every attempt.
fn is_invalid(error: &Error) -> bool {
    matches!(error, Error::RecordTooLarge { .. })
        || matches!(
            error.code(),
            Some(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP)
        )
}

fn not_written(error: &Error) -> WriteError {
    WriteError::NotWritten(if is_invalid(error) { ErrorKind::Invalid } else { ErrorKind::Retriable }, error.to_string())
}
