//! Handles the broker's response for each batch, following the rules of Java's `Sender` and
//! `TransactionManager`.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::task::Waker;

use leat_protocol::messages::{PartitionProduceResponse, ProduceResponse};
use leat_protocol::{ErrorCode, Str};
use tokio::time::Instant;

use super::batch::Batch;
use super::delivery::Outcome;
use super::queue::Queue;
use super::request::SentBatch;
use super::sender::Sender;
use crate::Error;
use crate::cluster::Broker;
use crate::log_limit::warn_limited;

/// An election takes this many retries, which get no warning.
const QUIET_RETRIES: u32 = 5;

impl Sender {
    /// Handles each batch of a produce response.
    pub(super) fn on_response(&self, batches: Vec<SentBatch>, response: ProduceResponse, uses_topic_ids: bool) {
        let mut results = HashMap::with_capacity(batches.len());
        for topic in response.responses {
            for partition in topic.partition_responses {
                let name = if uses_topic_ids { Str::default() } else { topic.name.clone() };
                results.insert((topic.topic_id, name, partition.index), partition);
            }
        }
        let key = |sent: &SentBatch| match (uses_topic_ids, &sent.partition.id) {
            (true, id) => (sent.topic_id, Str::default(), id.partition),
            (false, id) => (Default::default(), id.topic.clone(), id.partition),
        };
        let has_errors = results.values().any(|result| result.error_code.is_err());
        let leader_hints = batches.iter().filter(|_| has_errors).filter_map(|sent| {
            let result = results.get(&key(sent)).filter(|result| result.error_code.is_err())?;
            Some((sent.partition.id.clone(), result.current_leader.leader_id, result.current_leader.leader_epoch))
        });
        let brokers = response.node_endpoints.iter();
        let brokers = brokers.map(|node| (node.node_id, Broker::new(&node.host, node.port, node.rack.as_ref())));
        let with_new_leader = self.cluster.update_leaders(leader_hints.collect(), brokers);
        for sent in batches {
            let id = &sent.partition.id;
            match results.remove(&key(&sent)) {
                // The new leader is known, so no backoff is needed.
                Some(_) if with_new_leader.contains(id) => self.retry_at(sent, Instant::now()),
                Some(result) => self.on_partition_response(sent, &result),
                None => {
                    let error = Error::corrupt(format!("produce response for {id}"), "the partition is missing");
                    self.retry(sent, error);
                }
            }
        }
    }

    /// Handles a request without a valid response. It is unknown whether the broker has the
    /// batches.
    pub(super) fn on_request_failed(&self, batches: Vec<SentBatch>, error: &Error) {
        self.cluster.request_refresh();
        for sent in batches {
            if error.is_retryable() {
                self.retry(sent, error.clone());
            } else {
                self.fail_batch(sent, Outcome::Failed(error.clone()));
            }
        }
    }

    fn on_partition_response(&self, sent: SentBatch, result: &PartitionProduceResponse) {
        let code = result.error_code;
        let written = Outcome::Written { base_offset: result.base_offset, log_append_time: result.log_append_time_ms };
        if code == ErrorCode::NONE {
            return self.complete_batch(sent, written);
        }
        let error =
            || Error::broker(code, result.error_message.as_deref(), format!("produce to {}", sent.partition.id));
        tracing::debug!(error = %error(), "batch was not written");
        match code {
            // The broker has the batch already, but no longer remembers its offset.
            ErrorCode::DUPLICATE_SEQUENCE_NUMBER => {
                self.complete_batch(sent, Outcome::Written { base_offset: -1, log_append_time: -1 });
            }
            ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE if sent.batch.record_count > 1 => {
                self.split(sent)
            }
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER if sent.batch.sequence.is_some() => {
                sent.partition.queue.lock().on_out_of_order(&sent.batch);
                let error = error();
                self.retry(sent, error);
            }
            ErrorCode::UNKNOWN_PRODUCER_ID if sent.batch.sequence.is_some() => {
                sent.partition.queue.lock().mark_gap(&sent.batch);
                let error = error();
                self.retry(sent, error);
            }
            ErrorCode::INVALID_PRODUCER_EPOCH if let Some(sequence) = sent.batch.sequence => {
                self.producer_id_state.lock().invalidate(sequence.producer);
                sent.partition.queue.lock().mark_gap(&sent.batch);
                let error = error();
                self.retry(sent, error);
            }
            _ if code.is_retryable() => {
                // Stale metadata may be the cause, so refresh it in any case.
                self.cluster.request_refresh();
                let error = error();
                self.retry(sent, error);
            }
            _ => {
                let outcome = rejection_outcome(result, error());
                self.fail_batch(sent, outcome);
            }
        }
    }

    /// Completes a batch that was written.
    pub(super) fn complete_batch(&self, sent: SentBatch, outcome: Outcome) {
        self.measure_attempt(&sent, true);
        self.finish_in_flight(&sent, outcome, true, Queue::on_acknowledged);
    }

    fn measure_attempt(&self, SentBatch { partition, batch, .. }: &SentBatch, is_written: bool) {
        partition.growth.on_attempt(batch.size(), batch.last_attempt_at.elapsed(), is_written, &self.config);
    }

    /// Fails a batch permanently.
    pub(super) fn fail_batch(&self, sent: SentBatch, mut outcome: Outcome) {
        // The transaction of an expired batch cannot commit, and the next one may have begun.
        if let Some(transactions) = &self.transactions
            && !sent.batch.completion.is_set()
        {
            if let Outcome::Failed(error) | Outcome::Rejected { other_records_error: error, .. } = &mut outcome {
                *error = transactions.set_abort_only(error.clone());
            }
            if let Outcome::Rejected { record_errors, .. } = &mut outcome {
                record_errors.iter_mut().for_each(|(_, error)| error.set_requires_abort());
            }
        }
        self.finish_in_flight(&sent, outcome, false, Queue::on_rejected);
    }

    /// Finishes an in-flight batch. Its memory is released and its records are counted before a
    /// delivery or flush can observe the outcome.
    fn finish_in_flight(
        &self,
        sent: &SentBatch,
        outcome: Outcome,
        is_written: bool,
        remove_from_queue: fn(&mut Queue, &Batch),
    ) {
        let completion = &sent.batch.completion;
        let wakers = {
            let mut queue = sent.partition.queue.lock();
            remove_from_queue(&mut queue, &sent.batch);
            // An expired batch has failed for good. If it counted, it could stand in for a lost
            // batch of the next transaction.
            let is_delivered = is_written && !completion.is_set();
            if is_delivered && let Some(transactions) = &self.transactions {
                transactions.count_delivered(sent.batch.record_count);
            }
            self.release_batch(&sent.batch, is_delivered);
            completion.set_without_waking(outcome)
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Retries the batch after a backoff, if the configuration allows it.
    fn retry(&self, sent: SentBatch, error: Error) {
        if self.is_closed() {
            return self.fail_batch(sent, Outcome::Failed(Error::Closed));
        }
        if sent.batch.attempts > self.config.retries {
            return self.fail_batch(sent, Outcome::Failed(error));
        }
        self.measure_attempt(&sent, false);
        if sent.batch.attempts > QUIET_RETRIES {
            let topic = &sent.partition.id.topic;
            warn_limited!(self.cluster.log_limit(), topic, %error, %topic, "records are not written yet; retrying");
        }
        sent.partition.queue.lock().last_error = Some(error);
        let at = Instant::now() + self.cluster.retry_backoff().after(sent.batch.attempts);
        self.retry_at(sent, at);
    }

    fn retry_at(&self, sent: SentBatch, at: Instant) {
        self.counters.retries.fetch_add(1, Ordering::Relaxed);
        let expired = sent.partition.queue.lock().retry(sent.batch, at);
        if let Some(batch) = expired {
            self.release_batch(&batch, false);
        }
    }

    /// Splits a batch that is too large for the broker, and sends its parts.
    fn split(&self, mut sent: SentBatch) {
        let id = &sent.partition.id;
        let batch_config = &self.batch_config;
        sent.partition.growth.on_too_large(sent.batch.size());
        // Limit each part to half the batch's size, or what can be sent if that is less, so that
        // repeated rejections converge on single records.
        let max_part_bytes = (sent.batch.size() / 2).min(sent.partition.growth.sendable_size(&self.config).max(1));
        match sent.batch.split(max_part_bytes, (batch_config.compression, batch_config.compression_level)) {
            Ok(parts) => sent.partition.queue.lock().replace_with_parts(&sent.batch, parts),
            Err(error) => {
                let error = Error::corrupt(format!("batch for {id}"), error);
                self.fail_batch(sent, Outcome::Failed(error));
            }
        }
    }
}

/// Returns the outcome of a rejected batch. Some brokers identify the invalid records (KIP-467).
fn rejection_outcome(result: &PartitionProduceResponse, error: Error) -> Outcome {
    if result.record_errors.is_empty() {
        return Outcome::Failed(error);
    }
    let record_error = |message: Option<&str>| match &error {
        Error::Broker { code, context, .. } => Error::broker(*code, message, context.clone()),
        other => other.clone(),
    };
    let records = result.record_errors.iter().filter_map(|record| {
        Some((u32::try_from(record.batch_index).ok()?, record_error(record.batch_index_error_message.as_deref())))
    });
    let record_errors = records.collect();
    Outcome::Rejected { record_errors, other_records_error: error.into_rejected_with_batch() }
}
