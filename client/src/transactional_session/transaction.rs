//! The open transaction of a session. It borrows the session, so nothing can poll until it ends.

use super::end::Intent;
use super::{TransactionOutcome, TransactionalSession};
use crate::{ConsumerRecord, Error, ProducerRecord};

/// Consumed records and the transaction in which their results are sent. Dropping it aborts the
/// transaction, and the session reads the records again.
///
/// End it within `max.poll.interval.ms`, and within `transaction.timeout.ms` of its first send.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    session: &'a mut TransactionalSession,
    records: Vec<ConsumerRecord>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(session: &'a mut TransactionalSession, records: Vec<ConsumerRecord>) -> Self {
        Self { session, records }
    }

    /// The records to process; at least one. A commit marks all of them as processed.
    pub fn records(&self) -> &[ConsumerRecord] {
        &self.records
    }

    /// Queues a record as part of the transaction. There is no delivery to await, because the
    /// transaction commits only if all its records are delivered. If it has already failed, the
    /// record is discarded, and [`commit`](Transaction::commit) reports the failure.
    ///
    /// # Errors
    /// Same as [`Producer::send`](crate::Producer::send). After an error, or if the future is
    /// dropped, the record is not part of the transaction, which can still commit without it.
    pub async fn send(&self, record: ProducerRecord) -> Result<(), Error> {
        match self.session.producer.send(record).await {
            Err(error) if !error.requires_abort() => Err(error),
            _ => Ok(()),
        }
    }

    /// Atomically commits the sent records and the offsets of the consumed ones. If a rebalance, a
    /// timeout or a lost broker prevents that, it aborts the transaction instead, and the
    /// application simply continues with the next one. The commit continues if this future is
    /// dropped after it was polled.
    ///
    /// # Errors
    /// - [Fatal](Error::is_fatal): another session has taken over the `transactional.id`.
    /// - [Retryable](Error::is_retryable): the coordinator did not respond within `max.block.ms`.
    ///   The next [`begin`](TransactionalSession::begin) resolves the outcome.
    /// - A broker rejected the transaction for a reason that will recur, such as a record that is
    ///   too large. The transaction was aborted, and the next one has the same records.
    pub async fn commit(self) -> Result<TransactionOutcome, Error> {
        let offsets = self.session.consumer().offsets_after(&self.records);
        if let Some(pending) = &mut self.session.pending {
            pending.intent = Intent::Commit(offsets);
        }
        self.session.wait_for_outcome().await
    }

    /// Aborts the transaction and waits until that is done. The session reads the records again.
    ///
    /// # Errors
    /// Fatal or retryable, as for [`commit`](Transaction::commit).
    pub async fn abort(self) -> Result<(), Error> {
        self.session.wait_for_outcome().await.map(drop)
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        // Do not wait for the next `begin`: an open transaction blocks `read_committed` consumers.
        self.session.start_ending();
    }
}
