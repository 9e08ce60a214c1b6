//! The records of one write, in the batches in which they are sent.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_client::{Producer, ProducerRecord};
use leat_config::topic::TopicConfig;
use leat_metadata::{ErrorKind, Topic};
use leat_node::clock::timestamp_ms;
use leat_node::server::Server;
use leat_planner::compile::NewRecord;
use leat_protocol::records::Header;
use leat_protocol::{Str, Uuid};
use leat_storage::GroupId;

use super::{TIMEOUT, WriteError};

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

/// The offset after the last record of a write in each partition.
pub(super) type EndOffsets = BTreeMap<GroupId, i64>;

/// Records that are committed together.
#[derive(Debug, Default)]
pub struct WriteSet {
    /// In the order of their first records.
    topics: Vec<TopicWrites>,
    record_count: usize,
}

#[derive(Debug)]
pub(super) struct TopicWrites {
    pub(super) id: Uuid,
    pub(super) name: Str,
    pub(super) config: TopicConfig,
    /// Positions among all records of the set.
    pub(super) first_record: usize,
    pub(super) last_record: usize,
    partitions: BTreeMap<GroupId, PartitionBatches>,
}

#[derive(Debug, Default)]
struct PartitionBatches {
    batches: Vec<Vec<ProducerRecord>>,
    last_batch_bytes: usize,
}

impl TopicWrites {
    pub(super) fn batches(&self) -> impl Iterator<Item = (GroupId, &[ProducerRecord])> {
        self.partitions.iter().flat_map(|(group, it)| it.batches.iter().map(|batch| (*group, &batch[..])))
    }

    /// Why a partition would refuse records now.
    fn unavailability(&self, server: &Server, group: GroupId) -> Option<String> {
        let Some(report) = server.leader_of(group) else { return Some("has no leader".to_owned()) };
        let replicas = server.image().topic_by_id(self.id)?.partition(group.partition)?.replicas.len();
        let (in_sync, required) =
            (report.in_sync.len().max(1), replicas.min(self.config.min_insync_replicas.unsigned_abs() as usize));
        (in_sync < required)
            .then(|| format!("has {in_sync} in-sync replicas, and min.insync.replicas requires {required}"))
    }
}

impl WriteSet {
    /// Adds a record after the others of its partition. Its timestamp defaults to the current time.
    pub fn push(&mut self, server: &Server, topic: &Topic, partition: i32, record: NewRecord, headers: &[Header]) {
        let index = self.topics.iter().rposition(|it| it.id == topic.id).unwrap_or_else(|| {
            self.topics.push(TopicWrites {
                id: topic.id,
                name: topic.name.clone(),
                config: TopicConfig::resolve(&topic.configs, &server.config()),
                first_record: self.record_count,
                last_record: self.record_count,
                partitions: BTreeMap::new(),
            });
            self.topics.len() - 1
        });
        let writes = &mut self.topics[index];
        writes.last_record = self.record_count;
        self.record_count += 1;
        let batch_bytes_max = BATCH_BYTES_MAX.min(writes.config.max_message_bytes as usize);
        let target = writes.partitions.entry(GroupId { topic_id: topic.id, partition }).or_default();
        let record = ProducerRecord {
            topic: topic.name.clone(),
            partition: Some(partition),
            timestamp: Some(record.timestamp.unwrap_or_else(timestamp_ms)),
            key: record.key.map(Into::into),
            value: record.value.map(Into::into),
            headers: headers.to_vec(),
        };
        let bytes = record.payload_len() + RECORD_OVERHEAD_BYTES;
        target.last_batch_bytes += bytes;
        match target.batches.last_mut() {
            Some(batch) if target.last_batch_bytes <= batch_bytes_max => batch.push(record),
            _ => {
                target.batches.push(vec![record]);
                target.last_batch_bytes = BATCH_OVERHEAD_BYTES + bytes;
            }
        }
    }

    /// A single batch is atomic by itself.
    pub(super) fn needs_transaction(&self) -> bool {
        self.topics().flat_map(TopicWrites::batches).nth(1).is_some()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicWrites> {
        self.topics.iter()
    }

    /// The most batches of any partition.
    pub(super) fn rounds(&self) -> usize {
        self.topics().flat_map(|topic| topic.partitions.values()).map(|it| it.batches.len()).max().unwrap_or(0)
    }

    /// Precedes a write, so that one that cannot succeed occupies no producer and blocks no reader.
    pub(super) async fn wait_until_writable(&self, server: &Server) -> Result<(), WriteError> {
        let deadline = Instant::now() + TIMEOUT;
        for topic in &self.topics {
            for group in topic.partitions.keys() {
                while let Some(reason) = topic.unavailability(server, *group) {
                    let (name, partition) = (&topic.name, group.partition);
                    if server.image().topic_by_id(topic.id).is_none() {
                        return Err(WriteError::NotWritten(ErrorKind::NotFound, format!("topic '{name}' was deleted")));
                    }
                    if Instant::now() >= deadline {
                        return Err(WriteError::retriable(format!("partition {partition} of {name} {reason}")));
                    }
                    tokio::time::sleep(LEADER_POLL_INTERVAL).await;
                }
            }
        }
        Ok(())
    }

    /// Sends one batch of every partition at a time.
    pub(super) async fn send(&self, producer: &Producer) -> Result<EndOffsets, leat_client::Error> {
        let (mut last_deliveries, mut ends) = (BTreeMap::new(), EndOffsets::new());
        for round in 0..self.rounds() {
            for (group, partition) in self.topics().flat_map(|topic| &topic.partitions) {
                for record in partition.batches.get(round).into_iter().flatten() {
                    last_deliveries.insert(*group, producer.send(record.clone()).await?);
                }
            }
            producer.try_flush().await?;
        }
        for (group, delivery) in last_deliveries {
            ends.insert(group, delivery.await?.offset + 1);
        }
        Ok(ends)
    }
}
