//! Kafka clients that act as the broker itself, through the gateway.

use std::fmt::Display;
use std::ops::Range;
use std::time::{Duration, Instant};

use leat_authorizer::Caller;
use leat_client::{Consumer, ConsumerRecord, IsolationLevel, OffsetReset, Producer, Start, TopicPartition};
use leat_connector_api::{Error, Result};
use leat_node::gateway::BOOTSTRAP;
use leat_storage::GroupId;

use crate::task::Task;

/// After this long, the status shows why an operation on the cluster waits, and it is repeated.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(20);

/// Whatever a topic allows.
pub(crate) const RECORD_BYTES_MAX: usize = 64 << 20;

/// A poll does not return for transaction markers, so a reader looks for its end at this interval.
pub(crate) const END_CHECK_INTERVAL: Duration = Duration::from_millis(20);

const CLIENT_ID: &str = "leat-connector";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
const BATCH_BYTES: usize = 512 << 10;

/// A transaction often finds that the markers of the previous one are still being written.
const RETRY_BACKOFF_MS: &str = "5";

pub(crate) fn unavailable(error: impl Display) -> Error {
    Error::Transient(format!("an operation on this cluster failed: {error}"))
}

impl Task {
    /// Fences the task's other producers, and ends their transaction.
    pub(crate) async fn producer(&self) -> Result<Producer> {
        let timeout_max = Duration::from_millis(self.server.config().transaction_max_timeout_ms.unsigned_abs().into());
        let config = Producer::builder()
            .bootstrap(BOOTSTRAP)
            .connector(self.server.connect_as(Caller::internal()))
            .client_id(CLIENT_ID)
            .transactional(format!("__connector-{}", self.id))
            .transaction_timeout(TRANSACTION_TIMEOUT.min(timeout_max))
            .batch_size(BATCH_BYTES)
            .buffer_memory(RECORD_BYTES_MAX)
            .max_request_size(RECORD_BYTES_MAX)
            .request_timeout(REQUEST_TIMEOUT)
            .default_api_timeout(CLUSTER_TIMEOUT)
            .delivery_timeout(CLUSTER_TIMEOUT)
            .max_block(CLUSTER_TIMEOUT);
        config.set("retry.backoff.ms", RETRY_BACKOFF_MS).map_err(unavailable)?.build().await.map_err(unavailable)
    }

    /// Reads committed records, at most `records_max` per poll.
    pub(crate) async fn consumer(&self, reset: OffsetReset, records_max: usize) -> Result<Consumer> {
        let config = Consumer::builder()
            .bootstrap(BOOTSTRAP)
            .connector(self.server.connect_as(Caller::internal()))
            .client_id(CLIENT_ID)
            .isolation_level(IsolationLevel::ReadCommitted)
            .auto_offset_reset(reset)
            .max_poll_records(records_max)
            .fetch_max_bytes(self.buffer_bytes() as i32)
            .queued_max_kbytes((self.buffer_bytes() >> 10) as u32)
            .request_timeout(REQUEST_TIMEOUT)
            .default_api_timeout(CLUSTER_TIMEOUT);
        config.build().await.map_err(unavailable)
    }

    /// The offset after all that was written to a partition before this call.
    pub(crate) async fn end_offset(&self, group: GroupId) -> Result<i64> {
        let offset = self.server.read_index_with_retry(group, Instant::now() + CLUSTER_TIMEOUT).await;
        offset.map_err(|error| unavailable(error.message))
    }

    /// Visits the committed records of a range. Waits for the transactions that are open in it.
    pub(crate) async fn scan(
        &self,
        partition: TopicPartition,
        offsets: Range<i64>,
        mut visit: impl FnMut(ConsumerRecord) -> Result<()>,
    ) -> Result<()> {
        self.scan_polls(partition, offsets, async |records| records.into_iter().try_for_each(&mut visit)).await
    }

    /// Like [`Task::scan`], with the records of one poll at a time.
    pub(crate) async fn scan_polls(
        &self,
        partition: TopicPartition,
        offsets: Range<i64>,
        mut visit: impl AsyncFnMut(Vec<ConsumerRecord>) -> Result<()>,
    ) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let consumer = self.consumer(OffsetReset::Earliest, 1024).await?;
        consumer.assign(std::slice::from_ref(&partition)).await.map_err(unavailable)?;
        consumer.seek(&partition, Start::Offset(offsets.start)).await.map_err(unavailable)?;
        while consumer.position(&partition).await.map_err(unavailable)? < offsets.end {
            let mut records = consumer.poll(END_CHECK_INTERVAL).await.map_err(unavailable)?;
            records.retain(|record| record.offset < offsets.end);
            visit(records).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
