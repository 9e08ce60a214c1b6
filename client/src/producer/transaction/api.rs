//! The transaction methods of [`Producer`].

use std::sync::Arc;

use tokio::sync::oneshot;

use super::super::Producer;
use super::registration::PendingTxnOffsets;
use super::{Phase, TransactionManager};
use crate::trace::spans;
use crate::{CommittedOffset, Consumer, ConsumerRecord, Error, TopicPartition};

impl Producer {
    /// Initializes the transactional id, which fences any earlier producer and aborts its open
    /// transaction.
    pub(in super::super) async fn init_transactions(&self) -> Result<(), Error> {
        match &self.sender.transactions {
            Some(transactions) => transactions.init(&self.sender).await,
            None => Ok(()),
        }
    }

    fn transactions(&self) -> Result<&Arc<TransactionManager>, Error> {
        let transactions = self.sender.transactions.as_ref();
        transactions.ok_or_else(|| Error::Invalid("this needs a transactional.id".to_owned()))
    }

    /// Whether the commit of the last transaction was sent, and its outcome not yet returned.
    pub(crate) fn is_committing(&self) -> bool {
        self.transactions().is_ok_and(|transactions| transactions.is_committing_or_ended())
    }

    /// Returns the first error of the open transaction, if it has failed.
    pub(crate) fn transaction_error(&self) -> Option<Error> {
        self.transactions().ok()?.abortable_or_fatal_error()
    }

    /// Begins a transaction. Consumers with `read_committed` see the records sent from now on only
    /// after the commit, and then all of them.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(producer: Producer) -> Result<(), Error> {
    /// producer.begin_transaction()?;
    /// drop(producer.send(ProducerRecord::to("debits").value("10")).await?);
    /// drop(producer.send(ProducerRecord::to("credits").value("10")).await?);
    /// producer.commit_transaction().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// There is no `transactional.id`, a transaction is already open, or another producer has
    /// fenced this one.
    pub fn begin_transaction(&self) -> Result<(), Error> {
        let mut state = self.transactions()?.state.lock();
        match &state.phase {
            Phase::Ready | Phase::Ended { .. } => state.phase = Phase::InTransaction,
            Phase::InTransaction | Phase::AbortableError(_) | Phase::Committing => {
                return Err(Error::Invalid("a transaction is open: end it first".to_owned()));
            }
            Phase::Fatal(error) => return Err(error.clone()),
        }
        state.number += 1;
        Ok(())
    }

    /// Commits the offsets after these records as part of the transaction. All earlier records in
    /// their partitions also count as processed. `consumer` is the consumer that read them, with
    /// `enable.auto.commit` disabled.
    ///
    /// # Errors
    /// Same as [`commit_offsets`](Producer::commit_offsets).
    pub async fn commit_records<'a>(
        &self,
        consumer: &Consumer,
        records: impl IntoIterator<Item = &'a ConsumerRecord>,
    ) -> Result<(), Error> {
        self.commit_offsets(consumer, consumer.offsets_after(records)).await
    }

    /// Commits offsets for the consumer's group as part of the transaction; they take effect when
    /// it commits. If this future is dropped after it was polled, the offsets still belong to the
    /// transaction, which cannot commit without them.
    ///
    /// # Errors
    /// No transaction is open, the consumer has no `group.id` or is no longer a member of its
    /// group, or the commit failed or took longer than `max.block.ms`. A failed commit
    /// [requires an abort](Error::requires_abort).
    pub async fn commit_offsets(
        &self,
        consumer: &Consumer,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Result<(), Error> {
        let transactions = self.transactions()?;
        transactions.check_open()?;
        let (offsets, topic_ids) = consumer.offsets_with_topic_ids(offsets.into_iter().collect());
        if offsets.is_empty() {
            return Ok(());
        }
        let (group, group_metadata) = consumer.group_member().map_err(|error| transactions.set_abort_only(error))?;
        let (result_sender, committed) = oneshot::channel();
        transactions.enqueue_offsets(
            PendingTxnOffsets { group: group.clone(), group_metadata, offsets, topic_ids, result_sender },
            &self.sender,
        )?;
        committed.await.unwrap_or(Err(Error::Closed))
    }

    /// Delivers all sent records, then commits the transaction. If this future is dropped, either
    /// the transaction is still open or its commit has started and continues: call this again to
    /// get the outcome, or call [`abort_transaction`](Producer::abort_transaction).
    ///
    /// # Errors
    /// - [Requires an abort](Error::requires_abort): records could not be delivered, or the
    ///   transaction has timed out.
    /// - [Retryable](Error::is_retryable): the outcome is unknown. Call this again.
    /// - [Fatal](Error::is_fatal): another producer has fenced this one.
    pub async fn commit_transaction(&self) -> Result<(), Error> {
        spans::around(spans::commit_transaction(&self.sender.config.common.client_id), self.commit()).await
    }

    /// Commits, and returns whether all markers were written within `max.block.ms`. For the broker's
    /// SQL statements; not a stable interface.
    #[doc(hidden)]
    pub async fn commit_and_await_markers(&self) -> Result<bool, Error> {
        let transactions = self.transactions()?;
        let producer = transactions.producer()?;
        self.commit_transaction().await?;
        // A coordinator accepts a repeated commit only once the transaction is complete.
        Ok(transactions.end_txn(&self.sender, producer, true).await.is_ok())
    }

    async fn commit(&self) -> Result<(), Error> {
        let transactions = self.transactions()?;
        let (number, phase) = transactions.current();
        match phase {
            Phase::InTransaction => {
                self.flush().await;
                transactions.wait_until_added().await;
            }
            Phase::Committing | Phase::Ended { .. } => {}
            Phase::Ready | Phase::AbortableError(_) | Phase::Fatal(_) => return phase.check_open(),
        }
        // Keep the producer alive until the transaction has ended.
        let producer = self.clone();
        self.sender
            .cluster
            .run_to_completion(async move { producer.transactions()?.commit(number, &producer.sender).await })
            .await??;
        transactions.clear_ended();
        Ok(())
    }

    /// Aborts the transaction: none of it takes effect, and pending deliveries fail. The abort
    /// continues if this future is dropped; call it again to wait until the next transaction can
    /// begin.
    ///
    /// This does not move any consumer. One whose records the transaction processed has to seek
    /// back to them, or they are lost. A [`TransactionalSession`](crate::TransactionalSession) does
    /// that.
    ///
    /// # Errors
    /// No transaction is open, it is already committed, or its coordinator did not respond within
    /// `max.block.ms`, in which case call this again. If another producer has fenced this one, it
    /// can no longer be used.
    pub async fn abort_transaction(&self) -> Result<(), Error> {
        spans::around(spans::abort_transaction(&self.sender.config.common.client_id), self.abort()).await
    }

    async fn abort(&self) -> Result<(), Error> {
        let transactions = self.transactions()?;
        let (number, _) = transactions.current();
        let producer = self.clone();
        self.sender
            .cluster
            .run_to_completion(async move { producer.transactions()?.abort(number, &producer.sender).await })
            .await??;
        self.sender.topics.failures.clear();
        transactions.clear_ended();
        Ok(())
    }
}
