//! Topic helpers, and the single-partition topic that most tests use.

use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

use leat_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use leat_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
};
use leat_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use leat_protocol::messages::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicResult, CreateTopicsRequest, DeleteTopicsRequest,
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};
use leat_protocol::{Bytes, ErrorCode, Records, Str, Uuid};

use super::{Connection, TIMEOUT_MS, Target, target, wait_until};

/// A name that no other test uses.
pub(crate) fn unique(prefix: &str) -> String {
    static COUNTER: AtomicU32 = AtomicU32::new(0);
    let count = COUNTER.fetch_add(1, Ordering::Relaxed);
    format!("{prefix}-{}-{count}", process::id())
}

pub(crate) fn create_topic(
    connection: &mut Connection,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> CreatableTopicResult {
    // Disable retention unless the test sets it, so that records with 1970 timestamps are not
    // deleted.
    let sets_retention = configs.iter().any(|(name, _)| *name == "retention.ms");
    let configs = configs.iter().copied().chain((!sets_retention).then_some(("retention.ms", "-1")));
    let configs = configs.map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: -1,
        configs: configs.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    connection.call(7, &request).topics.remove(0)
}

pub(crate) fn delete_topic(connection: &mut Connection, name: &str) -> ErrorCode {
    let request = DeleteTopicsRequest {
        topic_names: vec![name.into()],
        timeout_ms: TIMEOUT_MS,
        ..DeleteTopicsRequest::default()
    };
    connection.call(5, &request).responses[0].error_code
}

/// Describes a topic with Metadata, without auto-creating it.
pub(crate) fn describe_topic(connection: &mut Connection, name: &str) -> MetadataResponseTopic {
    topic_metadata(connection, name).topics.remove(0)
}

fn topic_metadata(connection: &mut Connection, name: &str) -> MetadataResponse {
    let topic = MetadataRequestTopic { name: Some(name.into()), topic_id: Uuid::nil() };
    let request =
        MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..MetadataRequest::default() };
    connection.call(12, &request)
}

pub(crate) fn topic_id(connection: &mut Connection, name: &str) -> Uuid {
    describe_topic(connection, name).topic_id
}

/// Partition 0 of a dedicated topic.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) connection: Connection,
}

impl Partition {
    /// A new topic with one partition on the broker that all tests share.
    pub(crate) fn new(prefix: &str) -> Self {
        Self::with_configs(target(), prefix, &[])
    }

    /// A new topic with one partition on `target`, which must be the only broker of its cluster.
    pub(crate) fn with_configs(target: &Target, prefix: &str, configs: &[(&str, &str)]) -> Self {
        let mut connection = target.connect();
        let topic = unique(prefix);
        let created = create_topic(&mut connection, &topic, 1, configs);
        assert_eq!(created.error_code, ErrorCode::NONE, "{:?}", created.error_message);
        let mut partition = Self { topic, connection };
        partition.wait_for_leader();
        partition
    }

    /// A broker may acknowledge a topic's creation before its partitions are served.
    fn wait_for_leader(&mut self) {
        let description = format!("this broker leads {}", self.topic);
        wait_until(&description, || self.list_offset(-1).error_code == ErrorCode::NONE);
    }

    /// The same partition, on a new connection to `target`.
    pub(crate) fn reconnect(&self, target: &Target) -> Self {
        Self { topic: self.topic.clone(), connection: target.connect() }
    }

    /// Waits until the partition has a leader that serves it, connects to that broker, and returns
    /// its node id. The current connection must be open.
    ///
    /// Leadership can move at any time in a cluster: back to the preferred replica, or away from a
    /// broker that a busy machine has stalled.
    pub(crate) fn follow_leader(&mut self) -> usize {
        let mut leader = None;
        wait_until("the partition has a leader", || {
            leader = self.connect_to_leader().filter(|_| self.list_offset(-1).error_code == ErrorCode::NONE);
            leader.is_some()
        });
        leader.expect("a leader")
    }

    fn connect_to_leader(&mut self) -> Option<usize> {
        let metadata = topic_metadata(&mut self.connection, &self.topic);
        let leader_id = metadata.topics[0].partitions.first()?.leader_id;
        let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader_id)?;
        self.connection = Connection::try_open(format!("{}:{}", broker.host, broker.port).parse().ok()?)?;
        usize::try_from(leader_id).ok()
    }

    /// Sends an idempotent request, and repeats it at the current leader if leadership has moved or
    /// a stalled follower has left the ISR.
    pub(crate) fn retry_at_leader<T>(&mut self, mut call: impl FnMut(&mut Self) -> (ErrorCode, T)) -> T {
        wait_until("the leader responds", || {
            let (code, result) = call(self);
            if is_transient(code) {
                self.follow_leader();
                return Err(code);
            }
            assert_eq!(code, ErrorCode::NONE);
            Ok(result)
        })
    }

    /// The offset that the current leader returns for a timestamp.
    pub(crate) fn offset_at_leader(&mut self, timestamp: i64) -> i64 {
        self.retry_at_leader(|partition| {
            let response = partition.list_offset(timestamp);
            (response.error_code, response.offset)
        })
    }

    /// Appends a batch exactly once at `offset`, the log end, even if leadership moves. Requires
    /// that nothing else writes to the partition.
    pub(crate) fn append_at(&mut self, offset: i64, records: impl Into<Bytes>) {
        let (records, mut is_retry) = (records.into(), false);
        let base_offset = self.retry_at_leader(|partition| {
            // The next leader may have committed the attempt that failed.
            if std::mem::replace(&mut is_retry, true) && partition.offset_at_leader(-1) > offset {
                return (ErrorCode::NONE, offset);
            }
            let response = partition.produce(records.clone());
            (response.error_code, response.base_offset)
        });
        assert_eq!(base_offset, offset);
    }

    /// Produces with acks=all.
    pub(crate) fn produce(&mut self, records: impl Into<Bytes>) -> PartitionProduceResponse {
        let request = self.produce_request(-1, records);
        let mut response = self.connection.call(9, &request);
        response.responses.remove(0).partition_responses.remove(0)
    }

    /// Like `produce`, but asserts success and returns the base offset.
    pub(crate) fn append(&mut self, records: impl Into<Bytes>) -> i64 {
        let response = self.produce(records);
        assert_eq!(response.error_code, ErrorCode::NONE, "{:?}", response.error_message);
        response.base_offset
    }

    pub(crate) fn produce_request(&self, acks: i16, records: impl Into<Bytes>) -> ProduceRequest {
        let data = PartitionProduceData { index: 0, records: Some(Records::from(records.into())) };
        let topic =
            TopicProduceData { name: self.topic.as_str().into(), topic_id: Uuid::nil(), partition_data: vec![data] };
        ProduceRequest { transactional_id: None, acks, timeout_ms: TIMEOUT_MS, topic_data: vec![topic] }
    }

    pub(crate) fn fetch_request(&self, offset: i64) -> FetchRequest {
        let partition = FetchPartition {
            partition: 0,
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic =
            FetchTopic { topic: Str::from(self.topic.as_str()), topic_id: Uuid::nil(), partitions: vec![partition] };
        FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..FetchRequest::default() }
    }

    /// Fetches from an offset.
    pub(crate) fn fetch(&mut self, offset: i64) -> PartitionData {
        let request = self.fetch_request(offset);
        self.call_fetch(&request)
    }

    pub(crate) fn call_fetch(&mut self, request: &FetchRequest) -> PartitionData {
        let mut response = self.connection.call(12, request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.responses.remove(0).partitions.remove(0)
    }

    /// Fetches from an offset and returns the offsets and values.
    pub(crate) fn read(&mut self, offset: i64) -> Vec<(i64, String)> {
        let data = self.fetch(offset);
        assert_eq!(data.error_code, ErrorCode::NONE);
        super::values(&fetched_batches(&data))
    }

    pub(crate) fn list_offset(&mut self, timestamp: i64) -> ListOffsetsPartitionResponse {
        self.list_offset_with_version(10, timestamp)
    }

    pub(crate) fn list_offset_with_version(&mut self, version: i16, timestamp: i64) -> ListOffsetsPartitionResponse {
        let partition = ListOffsetsPartition { partition_index: 0, current_leader_epoch: -1, timestamp };
        let topic = ListOffsetsTopic { name: self.topic.as_str().into(), partitions: vec![partition] };
        let request =
            ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics: vec![topic], timeout_ms: TIMEOUT_MS };
        self.connection.call(version, &request).topics.remove(0).partitions.remove(0)
    }
}

fn is_transient(code: ErrorCode) -> bool {
    [
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::LEADER_NOT_AVAILABLE,
        ErrorCode::OFFSET_NOT_AVAILABLE,
        ErrorCode::NOT_ENOUGH_REPLICAS,
    ]
    .contains(&code)
}

/// The encoded record batches in a partition's fetch response.
pub(crate) fn fetched_batches(data: &PartitionData) -> Bytes {
    data.records.as_ref().and_then(Records::bytes).cloned().unwrap_or_default()
}
