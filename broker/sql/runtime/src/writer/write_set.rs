//! The records of one write, in the batches in which they are sent.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_client::{Producer, ProducerRecord};
use leat_metadata::{ErrorKind, Topic};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_planner::compile::NewRecord;
use leat_protocol::{Str, Uuid};
use leat_storage::GroupId;

use super::{TIMEOUT, WriteError};
use crate::budget::max_message_bytes;

/// The limit of a batch with several records, even if its topic allows more.
pub(super) const BATCH_BYTES_MAX: usize = 8 << 20;

/// Upper bounds of what a batch, and each record in it, adds to keys and values.
const BATCH_OVERHEAD_BYTES: usize = 64;
const RECORD_OVERHEAD_BYTES: usize = 32;

const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a record with a key and value of this size fits a batch of `bytes_max`.
pub fn fits_batch(payload_bytes: usize, bytes_max: usize) -> bool {
    payload_bytes + RECORD_OVERHEAD_BYTES + BATCH_OVERHEAD_BYTES <= bytes_max
}

/// Records that are committed together.
#[derive(Debug, Default)]
pub struct WriteSet {
    partitions: BTreeMap<GroupId, PartitionBatches>,
}

#[derive(Debug)]
struct PartitionBatches {
    topic: Str,
    batches: Vec<Vec<ProducerRecord>>,
    batch_bytes_max: usize,
    last_batch_bytes: usize,
}

impl WriteSet {
    /// Adds a record after the others of its partition. Its timestamp defaults to the current time.
    pub fn push(&mut self, server: &Server, topic: &Topic, partition: i32, record: NewRecord) {
        let target =
            self.partitions.entry(GroupId { topic_id: topic.id, partition }).or_insert_with(|| PartitionBatches {
                topic: topic.name.clone(),
                batches: Vec::new(),
                batch_bytes_max: max_message_bytes(server, topic.id).min(BATCH_BYTES_MAX),
                last_batch_bytes: 0,
            });
        let record = ProducerRecord {
            topic: topic.name.clone(),
            partition: Some(partition),
            timestamp: Some(record.timestamp.unwrap_or_else(now_ms)),
            key: record.key.map(Into::into),
            value: record.value.map(Into::into),
            headers: Vec::new(),
        };
        let bytes = record.payload_len() + RECORD_OVERHEAD_BYTES;
        target.last_batch_bytes += bytes;
        match target.batches.last_mut() {
            Some(batch) if target.last_batch_bytes <= target.batch_bytes_max => batch.push(record),
            _ => {
                target.batches.push(vec![record]);
                target.last_batch_bytes = BATCH_OVERHEAD_BYTES + bytes;
            }
        }
    }

    /// A single batch is atomic by itself.
    pub fn needs_transaction(&self) -> bool {
        self.partitions.values().map(|it| it.batches.len()).sum::<usize>() > 1
    }

    pub(super) fn topic_ids(&self) -> impl Iterator<Item = Uuid> {
        self.partitions.keys().map(|group| group.topic_id)
    }

    /// Precedes a write, so that one that cannot succeed occupies no producer and blocks no reader.
    pub(super) async fn wait_for_leaders(&self, server: &Server) -> Result<(), WriteError> {
        let deadline = Instant::now() + TIMEOUT;
        for (group, PartitionBatches { topic, .. }) in &self.partitions {
            while server.leader_of(*group).is_none() {
                if server.image().topic_by_id(group.topic_id).is_none() {
                    return Err(WriteError::NotWritten(ErrorKind::NotFound, format!("topic '{topic}' was deleted")));
                }
                if Instant::now() >= deadline {
                    let reason = format!("partition {} of {topic} has no leader", group.partition);
                    return Err(WriteError::retriable(reason));
                }
                tokio::time::sleep(LEADER_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Sends one batch of every partition at a time.
    pub(super) async fn send(&self, producer: &Producer) -> Result<(), leat_client::Error> {
        for round in 0..self.partitions.values().map(|it| it.batches.len()).max().unwrap_or(0) {
            for record in self.partitions.values().filter_map(|it| it.batches.get(round)).flatten() {
                drop(producer.send(record.clone()).await?);
            }
            producer.try_flush().await?;
        }
        Ok(())
    }
}
