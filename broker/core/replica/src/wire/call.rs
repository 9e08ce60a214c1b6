//! Calls between nodes, and their responses.

use bytes::Bytes;
use prost::Message;

use super::Group;

/// A call to another node, mostly to the leader of the metadata group or of a partition.
#[derive(Clone, PartialEq, Message)]
pub struct Call {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(
        oneof = "PeerRequest",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 23, 60, 61, 62, 63, 64, 65, 66, 68, 80, 84, 85, 90"
    )]
    pub request: Option<PeerRequest>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PeerRequest {
    /// Commits an encoded batch of metadata records.
    #[prost(bytes = "bytes", tag = "2")]
    Commit(Bytes),
    /// Returns the last committed entry of the metadata log.
    #[prost(message, tag = "3")]
    CommitIndex(CommitIndex),
    /// Transfers a partition's leadership to its preferred leader.
    #[prost(message, tag = "4")]
    ElectPreferred(Group),
    /// Adds a new node. The reply's `index` is the id of its metadata replica. The reply's `body`
    /// is not empty if the node had another data directory before.
    #[prost(message, tag = "5")]
    Join(Join),
    /// Appends a pipeline's output records to a partition that the receiver leads.
    #[prost(message, tag = "6")]
    Emit(Emit),
    /// Commits a pipeline control entry to a partition that the receiver leads.
    #[prost(message, tag = "7")]
    Punctuate(Punctuation),
    /// Returns the metadata group's leader and replicas. The reply's `body` is Kafka's
    /// DescribeQuorum response in its newest version.
    #[prost(message, tag = "8")]
    DescribeQuorum(DescribeQuorum),
    /// Reads records of a partition that the receiver leads. The response's body is batches, and
    /// its index is the offset to continue from.
    #[prost(message, tag = "9")]
    Records(RecordsRequest),
    /// Ends a transaction in a partition that the receiver leads.
    #[prost(message, tag = "10")]
    EndTransaction(EndTransaction),
    /// Checks with the coordinator whether a producer's transaction is open and includes a
    /// partition.
    #[prost(message, tag = "11")]
    VerifyTransaction(VerifyTransaction),
    /// Returns a coordinator's state of some transactional producers; from feature level 5. The
    /// node's `coordinators` module defines the encoding.
    #[prost(bytes = "bytes", tag = "80")]
    FindTransactions(Bytes),
    /// Returns the progress of the pipeline stages that run on the receiver. The response's body is
    /// [`Stages`].
    #[prost(message, tag = "12")]
    Stages(StagesRequest),
    /// Returns, as the reply's `index`, the high watermark of a partition that the receiver leads.
    /// A consistent read must reach that offset.
    #[prost(message, tag = "13")]
    ReadIndex(Group),
    /// Returns the newest term that the receiver's replica knows.
    #[prost(message, tag = "14")]
    Term(Group),
    /// Reads or writes a share group's state of a partition, through the group's coordinator. The
    /// response's body is the state.
    #[prost(message, tag = "15")]
    ShareState(ShareState),
    /// Returns the state of the receiver's replica. The response's body is a
    /// [`Report`](crate::Report).
    #[prost(message, tag = "16")]
    Report(Group),
    /// Starts or polls a verification of the receiver's replica; from feature level 5. The reply's
    /// `index` is 0 while it runs, 1 if the log is intact, and 2 if it is not.
    #[prost(message, tag = "60")]
    VerifyReplica(VerifyReplica),
    /// Returns the checksum of some committed entries as the reply's `index`; from feature level 5.
    #[prost(message, tag = "61")]
    CompareEntries(CompareEntries),
    /// Returns, as the reply's `body`, copies of frames for the repair of the sender's log. An older
    /// release does not respond.
    #[prost(message, tag = "62")]
    CopyFrames(CopyFrames),
    /// Returns, as the reply's `index`, the first offset on the receiver's disk; from feature level 5.
    #[prost(message, tag = "63")]
    FirstLocalOffset(Group),
    /// Returns, as the reply's `index`, how far the receiver has compacted its replica; from feature level 5.
    /// A `body` that is not empty means that the partition may have chunks, which can keep aborted records.
    #[prost(message, tag = "66")]
    CleanEnd(Group),
    /// A query of the HTTP API, which defines the encoding of the request and of the response's
    /// body. An older release does not respond.
    #[prost(bytes = "bytes", tag = "17")]
    Api(Bytes),
    /// Returns what only the receiver knows: its disk, its replicas and their progress. The admin
    /// service defines the encoding. An older release does not respond.
    #[prost(bytes = "bytes", tag = "18")]
    BrokerReport(Bytes),
    /// A step of a backup, or a client's request about one; from feature level 4. The backup crate
    /// defines the encoding.
    #[prost(bytes = "bytes", tag = "19")]
    Backup(Bytes),
    /// Uploads a chunk again from the receiver's replica; from feature level 5.
    #[prost(message, tag = "64")]
    RepairChunk(ChunkRequest),
    /// Returns, as the reply's `index`, the first offset on the receiver's disk, once it has seen that
    /// tiering is disabled and lists the chunk; from feature level 5.
    #[prost(message, tag = "65")]
    LocalStart(ChunkRequest),
    /// Starts or continues the restore of a partition that the receiver leads. The reply's `index`
    /// is its end offset, and its `body` is not empty once the partition is complete.
    #[prost(message, tag = "23")]
    RestorePartition(Group),
    /// As `RestorePartition`, but leaves out what is lost. Sent from feature level 5.
    #[prost(message, tag = "68")]
    RestorePartitionPartially(Group),
    /// Returns the key for secrets with this id as the reply's `body`, which is empty if the receiver
    /// lacks it; from feature level 5.
    #[prost(fixed64, tag = "84")]
    ConnectorKey(u64),
    /// Stores a key for secrets durably; from feature level 5.
    #[prost(bytes = "bytes", tag = "85")]
    StoreConnectorKey(Bytes),
    /// Reads a partition for a SQL query, or lists or ends the receiver's queries; from feature
    /// level 5. The SQL runtime defines the encoding.
    #[prost(bytes = "bytes", tag = "90")]
    Query(Bytes),
}

/// A share group's state of a partition.
#[derive(Clone, PartialEq, Message)]
pub struct ShareState {
    #[prost(string, tag = "1")]
    pub share_group: String,
    /// The partition's Raft group.
    #[prost(message, optional, tag = "2")]
    pub group: Option<Group>,
    /// Whether `state` only initializes the partition. It is then ignored if the group already has
    /// a state there.
    #[prost(bool, tag = "3")]
    pub is_initial: bool,
    /// The state, encoded as in the log of `__consumer_offsets`.
    #[prost(bytes = "bytes", tag = "4")]
    pub state: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct VerifyReplica {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    #[prost(uint64, tag = "2")]
    pub replica_id: u64,
    /// A new value starts a new verification.
    #[prost(fixed64, tag = "3")]
    pub nonce: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct CopyFrames {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    #[prost(uint64, tag = "2")]
    pub first_index: u64,
    /// Requests the batch at this offset instead.
    #[prost(int64, optional, tag = "3")]
    pub offset: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct CompareEntries {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    #[prost(uint64, tag = "2")]
    pub first_index: u64,
    #[prost(uint64, tag = "3")]
    pub next_index: u64,
    /// The checksum of a majority. A replica with another one replaces the entries.
    #[prost(fixed32, optional, tag = "4")]
    pub majority_checksum: Option<u32>,
    /// Instead of entries: the headers of the sender's batches in a compacted range. The checksum is
    /// then 1 if the receiver's batches contradict them, and otherwise 0.
    #[prost(bytes = "bytes", tag = "5")]
    pub batch_headers: Bytes,
    #[prost(int64, tag = "6")]
    pub start_offset: i64,
    #[prost(int64, tag = "7")]
    pub end_offset: i64,
}

/// A chunk in the list of a partition.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ChunkRequest {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    #[prost(uint64, tag = "2")]
    pub first_index: u64,
}

/// Selects the stages of one pipeline, or of all.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct StagesRequest {
    #[prost(uint64, optional, tag = "1")]
    pub pipeline: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Stages {
    #[prost(message, repeated, tag = "1")]
    pub stages: Vec<ReportedStage>,
    /// From feature level 5.
    #[prost(message, repeated, tag = "2")]
    pub usage: Vec<PipelineUsage>,
    /// Why pipelines make no progress, by their numbers. From feature level 5.
    #[prost(btree_map = "uint64, string", tag = "3")]
    pub stalls: std::collections::BTreeMap<u64, String>,
}

/// The resources that a pipeline uses, including its standbys.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PipelineUsage {
    #[prost(uint64, tag = "1")]
    pub pipeline: u64,
    #[prost(uint64, tag = "2")]
    pub cpu_ms: u64,
    #[prost(uint64, tag = "3")]
    pub memory_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub disk_bytes: u64,
    /// The bytes of its sources that are retained only for it.
    #[prost(uint64, tag = "5")]
    pub held_bytes: u64,
}

/// One stage of a pipeline, for one partition.
#[derive(Clone, PartialEq, Message)]
pub struct ReportedStage {
    #[prost(uint64, tag = "1")]
    pub pipeline: u64,
    /// The stage's number in log entries.
    #[prost(uint32, tag = "2")]
    pub stage: u32,
    #[prost(int32, tag = "3")]
    pub partition: i32,
    #[prost(int64, tag = "4")]
    pub watermark: i64,
    #[prost(int64, tag = "5")]
    pub next_offset: i64,
    #[prost(int64, tag = "6")]
    pub lag: i64,
    /// The row counters and the merge counters, in the order in which the stages define them.
    #[prost(uint64, repeated, tag = "7")]
    pub row_counters: Vec<u64>,
    #[prost(uint64, repeated, tag = "8")]
    pub merge_counters: Vec<u64>,
    #[prost(uint64, tag = "9")]
    pub open_windows: u64,
    #[prost(uint64, tag = "10")]
    pub state_bytes: u64,
    #[prost(uint64, tag = "11")]
    pub spilled_bytes: u64,
    /// Why the stage has stopped, if it has.
    #[prost(string, optional, tag = "12")]
    pub stop_reason: Option<String>,
    #[prost(int64, tag = "13")]
    pub delivered_offset: i64,
    /// The stage's nodes, if the pipeline is a graph. From feature level 4, like the fields after it.
    #[prost(message, repeated, tag = "14")]
    pub nodes: Vec<ReportedNode>,
    #[prost(sint64, optional, tag = "15")]
    pub output_watermark: Option<i64>,
    /// If it is missing, it equals `watermark`.
    #[prost(sint64, optional, tag = "16")]
    pub delivered_watermark: Option<i64>,
    /// The generation (plan version) that the stage runs.
    #[prost(uint32, optional, tag = "17")]
    pub generation: Option<u32>,
    /// The records that the stage has read, by the pipeline that wrote them; 0 for all others.
    /// From feature level 5.
    #[prost(btree_map = "uint64, uint64", tag = "31")]
    pub records_by_writer: std::collections::BTreeMap<u64, u64>,
    /// The counters and the watermark are unknown. From feature level 5.
    #[prost(bool, tag = "40")]
    pub lacks_counts: bool,
    /// The encoded warnings about records. Earlier releases skip them.
    #[prost(bytes = "vec", repeated, tag = "41")]
    pub warnings: Vec<Vec<u8>>,
    /// The record at `next_offset` is in an open transaction. From feature level 5.
    #[prost(bool, tag = "42")]
    pub awaits_transaction: bool,
    /// The `ReasonCode` of `stop_reason`. From feature level 6.
    #[prost(int32, optional, tag = "43")]
    pub stop_code: Option<i32>,
    /// All emissions so far are acknowledged. From feature level 6.
    #[prost(bool, tag = "44")]
    pub is_drained: bool,
    /// The producer of the transaction at `next_offset`. From feature level 6.
    #[prost(int64, optional, tag = "45")]
    pub awaited_producer: Option<i64>,
    /// Earlier releases omit it.
    #[prost(bool, tag = "46")]
    pub is_paused: bool,
}

/// The counters of one node of a graph, in the order in which the graph defines them.
#[derive(Clone, PartialEq, Message)]
pub struct ReportedNode {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub counters: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct VerifyTransaction {
    #[prost(string, tag = "1")]
    pub transactional_id: String,
    #[prost(int64, tag = "2")]
    pub producer_id: i64,
    #[prost(int32, tag = "3")]
    pub producer_epoch: i32,
    #[prost(string, tag = "4")]
    pub topic: String,
    #[prost(int32, tag = "5")]
    pub partition: i32,
    /// Adds the partition to the transaction if it is missing there.
    #[prost(bool, tag = "6")]
    pub add_if_missing: bool,
}

/// A request to write a transaction's commit or abort marker to one partition.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct EndTransaction {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Group>,
    #[prost(int64, tag = "2")]
    pub producer_id: i64,
    #[prost(int32, tag = "3")]
    pub producer_epoch: i32,
    #[prost(bool, tag = "4")]
    pub committed: bool,
    #[prost(int32, tag = "5")]
    pub coordinator_epoch: i32,
    /// Whether the marker's epoch is newer than its transaction's.
    #[prost(bool, tag = "6")]
    pub is_epoch_bumped: bool,
    /// Whether `coordinator_epoch` is the transaction's number; from feature level 5. The reply then
    /// has the high watermark as its `index`, and the leader epoch, in 4 bytes, as its body.
    #[prost(bool, tag = "80")]
    pub is_numbered: bool,
}

/// A pipeline log entry without records, in its on-disk form.
#[derive(Clone, PartialEq, Message)]
pub struct Punctuation {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Group>,
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
}

/// Requests the records of a partition from an offset on.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RecordsRequest {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Group>,
    #[prost(int64, tag = "2")]
    pub offset: i64,
    /// Unless 0, requests a sample of about this size instead; from feature level 4. The response's
    /// body is one batch or empty, and its index is 1 if the partition has no other records.
    #[prost(uint32, tag = "3")]
    pub sample_bytes: u32,
    /// Asks for no records, but for the offset before which the log is compacted. From feature level 6.
    #[prost(bool, tag = "4")]
    pub is_for_clean_end: bool,
}

/// A batch of a pipeline's output records, with sequence numbers. The reply's `index` is 0 if the
/// partition accepted the batch. Otherwise it is one more than the sequence number that the
/// partition expects next.
#[derive(Clone, PartialEq, Message)]
pub struct Emit {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Group>,
    #[prost(bytes = "bytes", tag = "2")]
    pub batch: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct CommitIndex {}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct DescribeQuorum {}

/// Requests that the sender be added to the cluster.
#[derive(Clone, PartialEq, Message)]
pub struct Join {
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The sender's directory id: 16 bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub directory_id: Vec<u8>,
    /// The address at which other brokers reach the sender.
    #[prost(string, tag = "3")]
    pub address: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Usually the index of the metadata entry that the caller must apply before it continues. See
    /// [`PeerRequest`] for other meanings.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The Kafka error code; 0 is success.
    #[prost(int32, tag = "3")]
    pub error_code: i32,
    #[prost(string, tag = "4")]
    pub reason: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub body: Bytes,
}
