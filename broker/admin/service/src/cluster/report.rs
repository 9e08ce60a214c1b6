//! What only a broker itself knows, as it sends it to another. A later release may add fields.

use leat_cluster_api::Disk;
use prost::Message;

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct ReportRequest {
    #[prost(bool, tag = "1")]
    pub(super) includes_replicas: bool,
    #[prost(bool, tag = "2")]
    pub(super) includes_problems: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct BrokerReport {
    #[prost(string, tag = "1")]
    pub(super) version: String,
    #[prost(int64, tag = "2")]
    pub(super) started_ms: i64,
    /// False while it starts or stops.
    #[prost(bool, tag = "3")]
    pub(super) is_serving: bool,
    /// The brokers that it sees alive, including itself.
    #[prost(message, repeated, tag = "4")]
    pub(super) live_brokers: Vec<LiveBroker>,
    /// 0 if unknown.
    #[prost(uint64, tag = "5")]
    pub(super) disk_total_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub(super) disk_free_bytes: u64,
    /// The number of replicas whose log is offline or corrupt.
    #[prost(uint64, tag = "7")]
    pub(super) failed_replicas: u64,
    /// The numbers of the pipelines with a stage that has stopped.
    #[prost(uint64, repeated, tag = "8")]
    pub(super) stopped_pipelines: Vec<u64>,
    /// Its default for topics.
    #[prost(uint32, tag = "9")]
    pub(super) min_insync_replicas: u32,
    #[prost(message, optional, tag = "10")]
    pub(super) metadata: Option<ReplicaReport>,
    #[prost(message, repeated, tag = "11")]
    pub(super) topics: Vec<TopicReport>,
    /// False until it has measured its replicas for the first time.
    #[prost(bool, tag = "12")]
    pub(super) has_sizes: bool,
    /// JSON: the kind and broker of each current problem, and when this broker first saw it.
    #[prost(bytes = "vec", tag = "13")]
    pub(super) problems: Vec<u8>,
    /// JSON: the status of the balancer, if this broker runs it.
    #[prost(bytes = "vec", tag = "14")]
    pub(super) balancer: Vec<u8>,
    /// When a move last progressed, if none has for minutes. Only the metadata leader knows.
    #[prost(int64, optional, tag = "15")]
    pub(super) moves_stalled_since: Option<i64>,
    /// The number of partitions whose uploads to the object store fail repeatedly.
    #[prost(uint64, tag = "16")]
    pub(super) failing_uploads: u64,
    /// Whether reads of remote records fail repeatedly.
    #[prost(bool, tag = "17")]
    pub(super) has_failing_downloads: bool,
    /// Whether the scheduled backup fails repeatedly. Only the metadata leader knows.
    #[prost(bool, tag = "18")]
    pub(super) has_failing_backups: bool,
    /// JSON: the problems that only this broker can know of. Earlier releases skip the field.
    #[prost(bytes = "vec", tag = "19")]
    pub(super) local_problems: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LiveBroker {
    #[prost(int32, tag = "1")]
    pub(super) node_id: i32,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TopicReport {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(super) replicas: Vec<ReplicaReport>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ReplicaReport {
    #[prost(int32, tag = "1")]
    pub(super) partition: i32,
    #[prost(uint64, tag = "2")]
    pub(super) replica_id: u64,
    /// The size of its log, or of the snapshot that it receives if that is larger.
    #[prost(uint64, optional, tag = "3")]
    pub(super) bytes: Option<u64>,
    /// It can vote and lead: it is not opening, recovering, corrupt or offline.
    #[prost(bool, tag = "4")]
    pub(super) is_usable: bool,
    /// The leader that this process has heard from; -1 if none.
    #[prost(sint32, tag = "5")]
    pub(super) leader: i32,
    #[prost(int32, tag = "6")]
    pub(super) leader_epoch: i32,
    /// Empty unless it leads.
    #[prost(int32, repeated, tag = "7")]
    pub(super) in_sync: Vec<i32>,
}

impl BrokerReport {
    pub(super) fn disk(&self) -> Option<Disk> {
        let disk = Disk { total_bytes: self.disk_total_bytes, free_bytes: self.disk_free_bytes };
        (disk.total_bytes > 0).then_some(disk)
    }

    /// The process that the reporting broker knows as `node`.
    pub(super) fn incarnation_of(&self, node: i32) -> Option<u64> {
        let position = self.live_brokers.binary_search_by_key(&node, |broker| broker.node_id).ok()?;
        Some(self.live_brokers[position].incarnation)
    }
}
