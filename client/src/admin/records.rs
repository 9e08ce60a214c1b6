//! Deleting records and describing the producers of partitions.

use std::collections::HashMap;
use std::sync::OnceLock;

use leat_protocol::messages::describe_producers::TopicRequest;
use leat_protocol::messages::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, DescribeProducersRequest, MetadataRequest,
    MetadataRequestTopic,
};
use leat_protocol::{Str, Uuid};

use super::Admin;
use super::attempts::abandoned_retry;
use crate::cluster::{Cluster, ConnectionKind};
use crate::leaders::{self, LeaderResults, PartitionQuery};
use crate::net::Connection;
use crate::{Error, TopicPartition};

/// The first version of Metadata that has topic ids.
const TOPIC_IDS_MIN_VERSION: i16 = 10;

/// An idempotent or transactional producer, as seen by a partition's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    pub producer_id: i64,
    pub producer_epoch: i32,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: Option<i32>,
    /// The first offset of the producer's open transaction, if it has one.
    pub transaction_start: Option<i64>,
}

impl Admin {
    /// Deletes the records before the given offset in each partition; -1 deletes all records.
    /// Returns each partition's new log start offset, in input order. The deletion completes even
    /// if this future is dropped. It is not retried in a topic that was recreated meanwhile.
    ///
    /// # Errors
    /// Each partition has its own result.
    pub async fn delete_records(&self, before_offsets: &[(TopicPartition, i64)]) -> Vec<Result<i64, Error>> {
        let timeout = self.cluster.config().default_api_timeout;
        let (cluster, requested) = (self.cluster.clone(), before_offsets.to_vec());
        let deletions = async move {
            let ids: TopicIds = requested.iter().map(|(it, _)| (it.topic.clone(), OnceLock::new())).collect();
            let send = |leader, items| delete_on_leader(&cluster, leader, items, &ids);
            leaders::query_leaders(&cluster, "deleting records", requested, timeout, send).await
        };
        match self.cluster.run_to_completion(deletions).await {
            Ok(results) => in_request_order(before_offsets.iter().map(|(partition, _)| partition), results),
            Err(error) => vec![Err(error); before_offsets.len()],
        }
    }

    /// Returns the active producers of each partition, in input order.
    ///
    /// # Errors
    /// Each partition has its own result.
    pub async fn describe_producers(&self, partitions: &[TopicPartition]) -> Vec<Result<Vec<ProducerState>, Error>> {
        let timeout = self.cluster.config().default_api_timeout;
        let send = |leader, items| describe_on_leader(&self.cluster, leader, items);
        let items = partitions.iter().map(|partition| (partition.clone(), ())).collect();
        let results = leaders::query_leaders(&self.cluster, "describing producers", items, timeout, send).await;
        in_request_order(partitions.iter(), results)
    }
}

fn in_request_order<'a, Q, T: Clone>(
    requested: impl Iterator<Item = &'a TopicPartition>,
    results: Vec<(TopicPartition, Q, Result<T, Error>)>,
) -> Vec<Result<T, Error>> {
    let to_result = |partition: &TopicPartition| {
        let entry = results.iter().find(|(candidate, _, _)| candidate == partition);
        entry.map_or_else(|| super::missing("the result", partition), |(_, _, result)| result.clone())
    };
    requested.map(to_result).collect()
}

/// The id that each topic had at the first attempt. DeleteRecords itself has only names.
type TopicIds = HashMap<Str, OnceLock<Uuid>>;

/// Returns an error for each partition whose topic is missing, or has another id than before.
async fn check_topic_ids(
    cluster: &Cluster,
    connection: &Connection,
    items: &[PartitionQuery<i64>],
    ids: &TopicIds,
) -> Result<LeaderResults<i64>, Error> {
    let mut errors = LeaderResults::new();
    if connection.version::<MetadataRequest>(None)? < TOPIC_IDS_MIN_VERSION {
        return Ok(errors);
    }
    let topics = ids.keys().map(|name| MetadataRequestTopic { name: Some(name.clone()), topic_id: Uuid::nil() });
    let request =
        MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
    for topic in connection.call(&request, cluster.config().request_timeout).await?.topics {
        let Some((name, id)) = topic.name.and_then(|name| ids.get_key_value(&name)) else { continue };
        let context = format!("delete records of {name}");
        let error = match Error::check(topic.error_code, None, || context.clone()) {
            Err(error) => error,
            Ok(()) if *id.get_or_init(|| topic.topic_id) == topic.topic_id => continue,
            Ok(()) => abandoned_retry(&context, "the topic has been recreated"),
        };
        let affected = items.iter().filter(|item| item.partition.topic == *name);
        errors.extend(affected.map(|item| (item.partition.clone(), Err(error.clone()))));
    }
    Ok(errors)
}

async fn delete_on_leader(
    cluster: &Cluster,
    leader: i32,
    items: Vec<PartitionQuery<i64>>,
    ids: &TopicIds,
) -> Result<LeaderResults<i64>, Error> {
    let connection = cluster.connection(leader, ConnectionKind::General).await?;
    let mut results = check_topic_ids(cluster, &connection, &items, ids).await?;
    if results.len() == items.len() {
        return Ok(results);
    }
    let mut topics: Vec<DeleteRecordsTopic> = Vec::new();
    for item in items.into_iter().filter(|item| !results.contains_key(&item.partition)) {
        let entry = DeleteRecordsPartition { partition_index: item.partition.partition, offset: item.query };
        match topics.iter_mut().find(|topic| topic.name == item.partition.topic) {
            Some(topic) => topic.partitions.push(entry),
            None => topics.push(DeleteRecordsTopic { name: item.partition.topic, partitions: vec![entry] }),
        }
    }
    let timeout = cluster.config().request_timeout;
    let request = DeleteRecordsRequest { topics, timeout_ms: super::millis(timeout) };
    let response = connection.call(&request, timeout).await?;
    for topic in response.topics {
        for entry in topic.partitions {
            let partition = TopicPartition { topic: topic.name.clone(), partition: entry.partition_index };
            let result = Error::check(entry.error_code, None, || format!("delete records of {partition}"));
            results.insert(partition, result.map(|()| entry.low_watermark));
        }
    }
    Ok(results)
}

async fn describe_on_leader(
    cluster: &Cluster,
    leader: i32,
    items: Vec<PartitionQuery<()>>,
) -> Result<LeaderResults<Vec<ProducerState>>, Error> {
    let connection = cluster.connection(leader, ConnectionKind::General).await?;
    let mut topics: Vec<TopicRequest> = Vec::new();
    for item in items {
        match topics.iter_mut().find(|topic| topic.name == item.partition.topic) {
            Some(topic) => topic.partition_indexes.push(item.partition.partition),
            None => topics
                .push(TopicRequest { name: item.partition.topic, partition_indexes: vec![item.partition.partition] }),
        }
    }
    let response = connection.call(&DescribeProducersRequest { topics }, cluster.config().request_timeout).await?;
    let mut results = LeaderResults::new();
    for topic in response.topics {
        for partition_response in topic.partitions {
            let partition = TopicPartition { topic: topic.name.clone(), partition: partition_response.partition_index };
            let result =
                Error::check(partition_response.error_code, partition_response.error_message.as_deref(), || {
                    format!("producers of {partition}")
                });
            let producers = partition_response.active_producers.into_iter().map(|producer| ProducerState {
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch,
                last_sequence: producer.last_sequence,
                last_timestamp: producer.last_timestamp,
                coordinator_epoch: (producer.coordinator_epoch >= 0).then_some(producer.coordinator_epoch),
                transaction_start: (producer.current_txn_start_offset >= 0)
                    .then_some(producer.current_txn_start_offset),
            });
            let producers = producers.collect();
            results.insert(partition, result.map(|()| producers));
        }
    }
    Ok(results)
}
