//! The producer: records go into per-partition batches, batches into one request per broker.
//!
//! ```text
//! send ─ partition? ─ reserve buffer.memory ──► Queue (one lock per partition, held for one append)
//!                                                 │ full, lingered or flushed
//!                  Sender::pass (one at a time) ◄─┘ ─► one request per broker, one batch per partition in it
//!                                                            │
//!                response: offsets, or back into the queue ◄─┘ on the connection's reader task
//! ```

mod batch;
mod counters;
mod delivery;
mod failures;
mod growth;
mod identity;
mod memory;
mod name_map;
mod partitioner;
mod queue;
mod record;
mod request;
mod response;
mod sender;
mod topics;
mod trace;
mod transaction;

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use leat_protocol::records::{Builder, HEADER_LEN};
use tokio::time::Instant;

pub use delivery::Delivery;
pub use partitioner::Partitioner;
pub use record::{ProducerRecord, RecordMetadata};

use crate::cluster::Cluster;
use crate::{Error, ProducerConfig};
use failures::FailureCursor;
use memory::Reservation;
use queue::AppendedRecord;
use sender::Sender;

/// Sends records. Cheap to clone; clones share batches, memory and connections.
///
/// Dropping the last clone discards records that were not delivered, and logs how many: call
/// [`close`](Producer::close) or [`flush`](Producer::flush) first.
///
/// If the future of [`send`](Producer::send) is dropped, the record is not sent. Calls that end a
/// transaction or close the producer run to completion.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide() -> Result<(), Error> {
/// let producer = Producer::builder().bootstrap("localhost:9092").build().await?;
/// drop(producer.send(ProducerRecord::to("orders").key("ann").value("tea")).await?);
/// producer.try_close().await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Producer {
    sender: Arc<Sender>,
    failures: FailureCursor,
    _drop_guard: Arc<DropGuard>,
}

/// Stops the background tasks when the last [`Producer`] clone is dropped.
#[derive(Debug)]
struct DropGuard(Arc<Sender>);

impl Drop for DropGuard {
    fn drop(&mut self) {
        // If `close` is in progress, it completes in its own task, so there is nothing to do.
        if !self.0.is_closing() {
            let records = self.0.topics.undelivered_count();
            self.0.force_close();
            // A broker drops its own producer to abandon a transaction, which it repeats.
            let is_repeated = self.0.transactions.is_some() && self.0.config.common.connector.is_some();
            if records > 0 && !is_repeated {
                tracing::warn!(
                    records,
                    "the producer was dropped before these records were delivered: close or flush it first"
                );
            }
        }
    }
}

impl ProducerConfig {
    /// Connects and starts the producer.
    ///
    /// # Errors
    /// A property is invalid, no broker responds within `default.api.timeout.ms`, or the
    /// `transactional.id` could not be initialized within `max.block.ms`.
    pub async fn build(mut self) -> Result<Producer, Error> {
        self.check()?;
        let cluster = Cluster::connect(self.common.clone(), true).await?;
        let sender = Sender::start(self, cluster);
        let failures = FailureCursor::new(&sender.topics.failures);
        let producer = Producer { failures, _drop_guard: Arc::new(DropGuard(sender.clone())), sender };
        producer.init_transactions().await?;
        Ok(producer)
    }
}

impl Producer {
    /// Returns a builder with Kafka's default properties.
    pub fn builder() -> ProducerConfig {
        ProducerConfig::default()
    }

    /// Queues a record for delivery. Waits at most `max.block.ms` for metadata and buffer space.
    ///
    /// The [`Delivery`] resolves to the record's outcome. If you await each delivery before the
    /// next send, every batch has only one record: collect the deliveries first, or use
    /// [`try_flush`](Producer::try_flush).
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(producer: Producer) -> Result<(), Error> {
    /// let delivery = producer.send(ProducerRecord::to("orders").value("tea")).await?;
    /// println!("written at offset {}", delivery.await?.offset);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The record is too large, its topic or partition does not exist, or no buffer space became
    /// available in time. The record was not sent.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, Error> {
        // Yield periodically, so that an application that never has to wait does not starve the
        // sender.
        tokio::task::coop::consume_budget().await;
        let timestamp = timestamp(&record);
        if let Some(appended_record) = self.try_fast_append(&record, timestamp) {
            return Ok(Delivery::new(appended_record, timestamp));
        }
        let (span, record) = self.start_send_span(&record);
        let queued = self.wait_and_append(&record).await;
        self.end_send_span(span, &queued);
        queued
    }

    async fn wait_and_append(&self, record: &ProducerRecord) -> Result<Delivery, Error> {
        let size = self.checked_record_size(record)?;
        let reservation = match self.sender.memory.try_reserve(size) {
            Some(reservation) => reservation,
            None => self.wait_for_memory(size).await?,
        };
        let delivery = match self.append(record, &reservation) {
            Ok(delivery) => delivery,
            Err(error) => self.append_after_metadata(record, &reservation, error).await?,
        };
        reservation.forget();
        Ok(delivery)
    }

    /// Queues a record without waiting. Useful in synchronous code, and for applications that drop
    /// or retain records themselves when the buffer is full.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(producer: Producer) -> Result<(), Error> {
    /// match producer.try_send(&ProducerRecord::to("metrics").value("1")) {
    ///     Err(Error::WouldBlock(_)) => eprintln!("a sample was dropped"),
    ///     delivery => drop(delivery?),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::WouldBlock`] if `buffer.memory` is full or the topic's metadata is not available
    /// yet; a later call may succeed. Otherwise the same as [`send`](Producer::send). The record
    /// was not sent.
    #[inline]
    pub fn try_send(&self, record: &ProducerRecord) -> Result<Delivery, Error> {
        let timestamp = timestamp(record);
        match self.try_fast_append(record, timestamp) {
            Some(appended_record) => Ok(Delivery::new(appended_record, timestamp)),
            None => self.try_send_slow(record),
        }
    }

    fn try_send_slow(&self, record: &ProducerRecord) -> Result<Delivery, Error> {
        let (span, record) = self.start_send_span(record);
        let queued = self.try_append(&record);
        self.end_send_span(span, &queued);
        queued
    }

    /// The fast path: appends the record to an open batch, which is all that most records need.
    /// Returns `None` if the slow path has to handle it or report an error.
    fn try_fast_append(&self, record: &ProducerRecord, timestamp: i64) -> Option<AppendedRecord> {
        let sender = &self.sender;
        // A custom partitioner must be called only once per record.
        if sender.transactions.is_some() || sender.config.partitioner.is_some() || self.is_traced() {
            return None;
        }
        let size = self.checked_record_size(record).ok()?;
        let reservation = sender.memory.try_reserve(size)?;
        let appended_record = sender.topics.append_to_open_batch(record, size, timestamp, sender)?;
        reservation.forget();
        Some(appended_record)
    }

    fn try_append(&self, record: &ProducerRecord) -> Result<Delivery, Error> {
        let sender = &self.sender;
        if sender.is_closing() {
            return Err(Error::Closed);
        }
        let size = self.checked_record_size(record)?;
        let Some(reservation) = sender.memory.try_reserve(size) else {
            sender.wake_up();
            return Err(Error::WouldBlock(format!("{size} bytes of buffer.memory")));
        };
        let delivery = match self.append(record, &reservation) {
            Err(error) if error.is_retryable() => {
                let metadata = sender.cluster.metadata();
                let Some(Ok(topic)) = metadata.topic(&record.topic) else {
                    sender.cluster.track([&record.topic]);
                    return Err(Error::WouldBlock(format!("metadata of topic {}", record.topic)));
                };
                sender.topics.update(topic);
                self.append(record, &reservation)?
            }
            appended => appended?,
        };
        reservation.forget();
        Ok(delivery)
    }

    /// Returns the memory to reserve for the record: an upper bound on its size in a batch.
    #[inline]
    fn checked_record_size(&self, record: &ProducerRecord) -> Result<usize, Error> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let size = Builder::record_size(key, value, &record.headers);
        let config = &self.sender.config;
        for (limit_key, limit) in
            [("max.request.size", config.max_request_size), ("buffer.memory", config.buffer_memory)]
        {
            if HEADER_LEN + size > limit {
                return Err(Error::RecordTooLarge { size, limit, limit_key });
            }
        }
        Ok(size)
    }

    async fn wait_for_memory(&self, size: usize) -> Result<Reservation<'_>, Error> {
        let timeout = self.sender.config.max_block;
        let wait_guard = self.sender.memory.register_waiter();
        // Send lingering batches now, to free memory.
        self.sender.run_pass_now();
        let reserved = tokio::time::timeout(timeout, self.sender.memory.reserve(size)).await;
        drop(wait_guard);
        match reserved {
            Ok(reservation) => reservation.ok_or(Error::Closed),
            Err(_) => Err(Error::timeout(format!("waiting for {size} bytes of buffer.memory"), timeout, None)),
        }
    }

    /// Appends the record to its partition's batch. A retryable error means that the partition's
    /// metadata is not available yet.
    fn append(&self, record: &ProducerRecord, reservation: &Reservation<'_>) -> Result<Delivery, Error> {
        let sender = &self.sender;
        if sender.is_closing() {
            return Err(Error::Closed);
        }
        if let Some(transactions) = &sender.transactions {
            transactions.count_send()?;
        }
        let timestamp = timestamp(record);
        let appended_record =
            sender.topics.append(record, reservation.num_permits(), timestamp, sender).inspect_err(|_| {
                if let Some(transactions) = &sender.transactions {
                    transactions.uncount_send();
                }
            });
        Ok(Delivery::new(appended_record?, timestamp))
    }

    /// Waits for the metadata of the topic or partition, then appends the record.
    async fn append_after_metadata(
        &self,
        record: &ProducerRecord,
        reservation: &Reservation<'_>,
        first_error: Error,
    ) -> Result<Delivery, Error> {
        let sender = &self.sender;
        let timeout = sender.config.max_block;
        let deadline = Instant::now() + timeout;
        let mut last_error = first_error;
        loop {
            if !last_error.is_retryable() {
                return Err(last_error);
            }
            let mut refreshes = sender.cluster.refreshes();
            let remaining = deadline.saturating_duration_since(Instant::now());
            let topic = sender.cluster.topic(&record.topic, remaining).await?;
            sender.topics.update(&topic);
            match self.append(record, reservation) {
                Ok(delivery) => return Ok(delivery),
                Err(error) => last_error = error,
            }
            sender.cluster.request_refresh();
            if tokio::time::timeout_at(deadline, refreshes.changed()).await.is_err() {
                let operation = format!("waiting for metadata of topic {}", record.topic);
                return Err(Error::timeout(operation, timeout, Some(last_error)));
            }
        }
    }

    /// Waits until every record that was sent before this call is delivered or has failed. Batches
    /// do not linger meanwhile. A failure is only logged; [`try_flush`](Self::try_flush) returns it.
    pub async fn flush(&self) {
        self.sender.flush().await;
    }

    /// Like [`flush`](Self::flush), for an application that drops its deliveries.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(producer: Producer) -> Result<(), Error> {
    /// for order in ["tea", "milk"] {
    ///     drop(producer.send(ProducerRecord::to("orders").value(order)).await?);
    /// }
    /// producer.try_flush().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The last error of any record that has failed since the previous `try_flush`, whichever clone
    /// sent it, unless its transaction was aborted. Each clone returns a failure once, and a new clone
    /// omits those that were already returned. So let each task send and flush with its own clone.
    pub async fn try_flush(&self) -> Result<(), Error> {
        self.failures.check_after(self.flush()).await
    }

    /// Returns the topic's partition count, waiting at most `max.block.ms` for its metadata.
    ///
    /// # Errors
    /// The topic does not exist, or no broker responded in time.
    pub async fn partitions(&self, topic: &str) -> Result<usize, Error> {
        let topic = self.sender.cluster.topic(&topic.into(), self.sender.config.max_block).await?;
        Ok(topic.partitions.len())
    }

    /// Stops accepting records, delivers the queued ones, aborts any open transaction, and closes
    /// the connections. Closing continues if this future is dropped.
    pub async fn close(&self) {
        self.sender.begin_close();
        let sender = self.sender.clone();
        let closed = self.sender.cluster.run_to_completion(async move { sender.shutdown().await });
        // This fails only if the runtime has shut down, and all tasks with it.
        _ = closed.await;
    }

    /// Like [`close`](Self::close). The producer is closed in any case.
    ///
    /// # Errors
    /// Same as [`try_flush`](Self::try_flush).
    pub async fn try_close(&self) -> Result<(), Error> {
        self.failures.check_after(self.close()).await
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.sender.cluster
    }
}

fn timestamp(record: &ProducerRecord) -> i64 {
    record.timestamp.unwrap_or_else(|| {
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        since_epoch.as_secs() as i64 * 1000 + i64::from(since_epoch.subsec_millis())
    })
}

/// Returns the partition for `key` among `partitions`, using the Java producer's murmur2
/// partitioning.
///
/// ```
/// assert_eq!(leat_client::partition_for_key(b"foobar", 8), 6);
/// ```
pub fn partition_for_key(key: &[u8], partitions: usize) -> usize {
    leat_protocol::partitioner::for_key(key, partitions.max(1))
}

impl ProducerRecord {
    /// Returns the combined size of the key and the value, in bytes.
    pub fn payload_len(&self) -> usize {
        self.key.as_ref().map_or(0, Bytes::len) + self.value.as_ref().map_or(0, Bytes::len)
    }
}
