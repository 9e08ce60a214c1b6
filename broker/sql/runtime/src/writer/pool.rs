//! A bounded pool of producers. A write has its producer to itself, and so determines the batches.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_authorizer::Caller;
use leat_client::{Error, Producer};
use leat_metadata::ErrorKind;
use leat_node::gateway::{BOOTSTRAP, SQL_CLIENT_ID};
use leat_node::server::Server;
use leat_protocol::{ErrorCode, Uuid};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::write_set::BATCH_BYTES_MAX;
use super::{TIMEOUT, WriteError, WriteSet};

/// Further writes wait for a producer.
const PRODUCERS_MAX: usize = 32;

/// A producer is closed after once to twice this time without a write.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the transaction of a broker that has died blocks readers.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// Empty for a producer that is only idempotent.
    transactional_id: String,
    /// Present only if its last write has succeeded.
    producer: Option<Producer>,
    /// The topics for which the producer has sequences and metadata.
    topics: BTreeSet<Uuid>,
    used_at: Instant,
}

impl Pool {
    pub(super) fn idempotent() -> Pool {
        Pool::new(|_| String::new())
    }

    pub(super) fn transactional(node_id: i32) -> Pool {
        Pool::new(|index| format!("{SQL_CLIENT_ID}-{node_id}-{index}"))
    }

    fn new(id: impl Fn(usize) -> String) -> Pool {
        let slot = |index| Slot {
            transactional_id: id(index),
            producer: None,
            topics: BTreeSet::new(),
            used_at: Instant::now(),
        };
        Pool { slots: RefCell::new((0..PRODUCERS_MAX).map(slot).collect()), permits: Semaphore::new(PRODUCERS_MAX) }
    }

    pub(super) fn close_idle(&self) {
        for slot in self.slots.borrow_mut().iter_mut().filter(|slot| slot.used_at.elapsed() >= IDLE_TIMEOUT) {
            slot.producer = None;
        }
    }

    pub(super) async fn write(&self, server: &Arc<Server>, records: &WriteSet) -> Result<(), WriteError> {
        let started = Instant::now();
        match self.attempt(server, records).await {
            // One failure is normal, as after a coordinator has lost a transactional id.
            Err(WriteError::NotWritten(ErrorKind::Retriable, reason)) if started.elapsed() < TRANSACTION_TIMEOUT => {
                tracing::debug!(%reason, "the records of a statement were not written; retrying");
                self.attempt(server, records).await
            }
            result => result,
        }
    }

    async fn attempt(&self, server: &Arc<Server>, records: &WriteSet) -> Result<(), WriteError> {
        records.wait_for_leaders(server).await?;
        let busy = || WriteError::retriable(format!("{PRODUCERS_MAX} other statements are still writing"));
        let _permit = timeout(TIMEOUT, self.permits.acquire()).await.map_err(|_| busy())?;
        let mut slot = self.slots.borrow_mut().pop_front().ok_or_else(busy)?;
        let result = slot.write(server, records).await;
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
    async fn write(&mut self, server: &Arc<Server>, records: &WriteSet) -> Result<(), WriteError> {
        let has_deleted_topic = self.topics.iter().any(|id| server.image().topic_by_id(*id).is_none());
        let producer = match self.producer.take().filter(|_| !has_deleted_topic) {
            Some(producer) => producer,
            None => {
                self.topics.clear();
                self.connect(server).await.map_err(|error| not_written(&error))?
            }
        };
        self.topics.extend(records.topic_ids());
        let is_complete = match self.transactional_id.is_empty() {
            true => write_batch(&producer, records).await.map(|()| true)?,
            false => write_transaction(&producer, records).await?,
        };
        self.producer = is_complete.then_some(producer);
        Ok(())
    }

    async fn connect(&self, server: &Arc<Server>) -> Result<Producer, Error> {
        let timeout_max = Duration::from_millis(server.config().transaction_max_timeout_ms.unsigned_abs().into());
        let config = Producer::builder()
            .bootstrap(BOOTSTRAP)
            .connector(server.connect_as(Caller::internal()))
            .client_id(SQL_CLIENT_ID)
            .transactional(&self.transactional_id)
            .transaction_timeout(TRANSACTION_TIMEOUT.min(timeout_max))
            // With these three, only a flush closes a batch.
            .linger(TIMEOUT.saturating_sub(REQUEST_TIMEOUT))
            .batch_size(BATCH_BYTES_MAX)
            .buffer_memory(usize::MAX)
            .max_request_size(REQUEST_BYTES_MAX)
            .request_timeout(REQUEST_TIMEOUT)
            .default_api_timeout(TIMEOUT)
            .delivery_timeout(TIMEOUT)
            .max_block(TIMEOUT);
        config.set("retry.backoff.ms", RETRY_BACKOFF_MS)?.build().await
    }
}

async fn write_batch(producer: &Producer, records: &WriteSet) -> Result<(), WriteError> {
    records.send(producer).await.map_err(|error| match error.was_never_sent() || is_invalid(&error) {
        true => not_written(&error),
        false => WriteError::UnknownOutcome(error.to_string()),
    })
}

/// Returns whether the markers are written too, so that every reader finds the records.
async fn write_transaction(producer: &Producer, records: &WriteSet) -> Result<bool, WriteError> {
    producer.begin_transaction().map_err(|error| not_written(&error))?;
    let error = match records.send(producer).await {
        Ok(()) => match producer.commit_and_await_markers().await {
            Err(error) if error.requires_abort() => error,
            result => return result.map_err(|error| WriteError::UnknownOutcome(error.to_string())),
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
