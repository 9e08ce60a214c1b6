//! A read-process-write loop that processes each record exactly once (KIP-98, KIP-447).
//!
//! ```text
//! begin ── poll ──► Transaction ── commit ──► offsets, EndTxn ──► committed
//!   ▲                    │ abort, drop              │ rejected
//!   └──── rewind ◄────── abort ◄────────────────────┘
//! ```
//!
//! The consumer never polls while a transaction's outcome is unknown. Partitions are revoked only
//! during polls, so a rebalance waits for the transaction. If the group removes the member instead,
//! its coordinator rejects the offsets, and the transaction aborts.

mod end;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument as _;

pub use end::TransactionOutcome;
pub use transaction::Transaction;

use crate::{Consumer, ConsumerConfig, Error, IsolationLevel, Producer, ProducerConfig};
use end::Intent;

/// A consumer and a transactional producer that process each record exactly once. Each
/// [`Transaction`] commits the records that it sends together with the offsets of the records that
/// it consumed. After an abort, the session rewinds the consumer, so that it reads them again.
///
/// The [guide](crate#transactions) has a complete program.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide() -> Result<(), Error> {
/// let consumer = Consumer::builder().bootstrap("localhost:9092").group("receipts");
/// let producer = Producer::builder().bootstrap("localhost:9092").transactional("receipts-1");
/// let session = TransactionalSession::build(consumer, producer).await?;
/// session.consumer().subscribe(&["orders"]).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct TransactionalSession {
    consumer: Arc<Consumer>,
    producer: Producer,
    /// The last transaction, until its outcome is known.
    pending: Option<PendingTransaction>,
    consecutive_aborts: u32,
    /// When the backoff after an abort ends. Until the next heartbeat tells a member that it was
    /// removed, all its transactions abort.
    retry_at: Option<Instant>,
}

#[derive(Debug)]
struct PendingTransaction {
    intent: Intent,
    /// The task that is ending the transaction. It continues if the application stops waiting.
    attempt: Option<JoinHandle<Result<TransactionOutcome, Error>>>,
}

impl TransactionalSession {
    /// Connects both clients, and fences any earlier producer with the same `transactional.id`.
    /// The consumer always has `enable.auto.commit=false` and `isolation.level=read_committed`.
    /// Subscribe through [`consumer`](TransactionalSession::consumer).
    ///
    /// # Errors
    /// The consumer has no `group.id`, the producer has no `transactional.id`, or one of them could
    /// not be built.
    pub async fn build(consumer: ConsumerConfig, producer: ProducerConfig) -> Result<Self, Error> {
        for (key, value) in [("group.id", &consumer.group_id), ("transactional.id", &producer.transactional_id)] {
            if value.is_empty() {
                return Err(Error::invalid_value(key, "", "set for a transactional session"));
            }
        }
        let consumer = consumer.enable_auto_commit(false).isolation_level(IsolationLevel::ReadCommitted);
        let consumer = Arc::new(consumer.build().await?);
        let producer = producer.build().await?;
        Ok(Self { consumer, producer, pending: None, consecutive_aborts: 0, retry_at: None })
    }

    /// Returns the consumer, to subscribe, assign, seek, pause or read statistics. Do not poll it
    /// or commit with it: that would bypass the transactions. A seek replaces the partition's
    /// rewind after an abort.
    pub fn consumer(&self) -> &Consumer {
        &self.consumer
    }

    /// Waits for records, and begins a transaction with up to `max.poll.records` of them. It first
    /// waits for the previous transaction to end, and for `retry.backoff.ms` if that was aborted.
    /// Cancel safe: dropping the future loses no records.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(mut session: TransactionalSession) -> Result<(), Error> {
    /// let transaction = session.begin().await?;
    /// for order in transaction.records() {
    ///     transaction.send(ProducerRecord::to("receipts").value(order.offset.to_string())).await?;
    /// }
    /// transaction.commit().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Consumer::poll`], or as [`Transaction::commit`] if the previous transaction had
    /// not ended. Unless the error [is fatal](Error::is_fatal), this can be called again.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, Error> {
        if self.pending.is_some() {
            self.wait_for_outcome().await?;
        }
        if let Some(retry_at) = self.retry_at {
            tokio::time::sleep_until(retry_at).await;
            self.retry_at = None;
        }
        let records = self.consumer.poll(Duration::MAX).await?;
        self.consumer.set_rewind_offsets(&records);
        self.producer.begin_transaction().inspect_err(|_| self.consumer.rewind())?;
        self.pending = Some(PendingTransaction { intent: Intent::Abort, attempt: None });
        Ok(Transaction::new(self, records))
    }

    /// Waits for the last transaction to end, leaves the group and closes both clients. Closing
    /// continues if this future is dropped.
    pub async fn close(mut self) {
        let runtime = self.producer.cluster().runtime().clone();
        let closed = runtime.spawn(async move {
            if self.pending.is_some()
                && let Err(error) = self.wait_for_outcome().await
            {
                tracing::warn!(%error, "the last transaction of a session failed");
            }
            self.producer.close().await;
            self.consumer.close().await;
        });
        // This fails only if the runtime has shut down, and all tasks with it.
        _ = closed.await;
    }

    /// Starts to end the pending transaction, unless that is in progress. Returns the task that
    /// does it, or `None` if no transaction is pending.
    fn start_ending(&mut self) -> Option<&mut JoinHandle<Result<TransactionOutcome, Error>>> {
        let PendingTransaction { intent, attempt } = self.pending.as_mut()?;
        Some(attempt.get_or_insert_with(|| {
            let end = end::end(self.producer.clone(), self.consumer.clone(), intent.clone());
            self.producer.cluster().runtime().spawn(end.in_current_span())
        }))
    }

    /// Ends the pending transaction, and rewinds the consumer if it was aborted. If the outcome
    /// remains unknown, the transaction stays pending.
    async fn wait_for_outcome(&mut self) -> Result<TransactionOutcome, Error> {
        let attempt = self.start_ending().ok_or_else(|| Error::Invalid("no transaction is open".to_owned()))?;
        let result = attempt.await.unwrap_or(Err(Error::Closed));
        if let Some(pending) = &mut self.pending {
            pending.attempt = None;
        }
        let outcome = result?;
        self.pending = None;
        let TransactionOutcome::Aborted(cause) = &outcome else {
            self.consecutive_aborts = 0;
            return Ok(outcome);
        };
        self.consumer.rewind();
        self.consecutive_aborts = self.consecutive_aborts.saturating_add(1);
        self.retry_at = Some(Instant::now() + self.producer.cluster().retry_backoff().after(self.consecutive_aborts));
        if end::is_permanent(cause) { Err(cause.clone()) } else { Ok(outcome) }
    }
}
