//! The inter-broker messages, encoded with prost. Tags are stable across releases: a tag never gets
//! a new meaning, and a removed one stays reserved.
//!
//! ```text
//! frame   length u32 | head length u32 | head: `Frame` | payload
//! ```
//! Lengths are big-endian; the first counts everything after itself. The payload is the entries of
//! a Raft message, back to back and byte for byte as they are in the log: they are never copied
//! into the head.

mod call;
pub mod convert;

use bytes::Bytes;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use prost::Message;

pub use self::call::{
    Call, ChunkRequest, CommitIndex, CompareEntries, CopyFrames, DescribeQuorum, Emit, EndTransaction, Join,
    PeerRequest, PipelineUsage, Punctuation, RecordsRequest, Reply, ReportedNode, ReportedStage, ShareState, Stages,
    StagesRequest, VerifyReplica, VerifyTransaction,
};

/// The first frame, sent by the connecting side. Every release can decode the three handshake
/// frames, even a release whose connection is then rejected.
#[derive(Clone, PartialEq, Message)]
pub struct Hello {
    /// The highest feature level that the node supports.
    #[prost(uint32, tag = "1")]
    pub max_feature_level: u32,
    /// Empty while the node has not joined a cluster.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    #[prost(int32, tag = "3")]
    pub node_id: i32,
    /// Chosen randomly at each process start.
    #[prost(uint64, tag = "4")]
    pub incarnation: u64,
    /// What the connection is for; see [`Purpose`].
    #[prost(uint32, tag = "5")]
    pub purpose: u32,
    /// The sending shard, if the connection is for replication.
    #[prost(uint32, tag = "6")]
    pub shard: u32,
    /// Chosen randomly for this connection.
    #[prost(bytes = "bytes", tag = "7")]
    pub nonce: Bytes,
    /// The address at which other brokers reach the node; empty if it has none.
    #[prost(string, tag = "8")]
    pub address: String,
    /// The lowest feature level that the node supports.
    #[prost(uint32, tag = "9")]
    pub min_feature_level: u32,
    /// The cluster's feature level, as far as the node knows; 0 if it does not.
    #[prost(uint32, tag = "10")]
    pub cluster_feature_level: u32,
    /// The latest incarnations of other brokers that the node has seen.
    #[prost(message, repeated, tag = "11")]
    pub seen_incarnations: Vec<NodeIncarnation>,
    /// The latest incarnations of the node's data directory, from releases that support level 5.
    #[prost(message, repeated, tag = "72")]
    pub own_incarnations: Vec<NodeIncarnation>,
}

/// Identifies one run of a broker process, as recorded in its data directory.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct NodeIncarnation {
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    #[prost(uint64, tag = "2")]
    pub start_ms: u64,
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
}

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A single request, after whose response the connection closes.
    Query,
    /// Carries heartbeats, partition leadership and calls, such as forwarded metadata changes.
    Control,
    /// Raft messages of one shard.
    Replication,
    /// Transfers a snapshot to one replica.
    Snapshot,
    /// A [`TunnelHeader`], then the bytes of a Kafka connection.
    Tunnel,
    /// A [`Probe`] in each direction, repeatedly. Never relayed. From feature level 5.
    Probe,
    /// A [`RelayHeader`], then the bytes of another peer connection, from its [`Hello`] on. From
    /// feature level 5.
    Relay,
}

/// Tests the direct link between two nodes.
#[derive(Clone, PartialEq, Message)]
pub struct Probe {
    /// In a response: the nodes that respond to the sender's own probes.
    #[prost(int32, repeated, tag = "1")]
    pub reachable: Vec<i32>,
    /// In some requests and their responses: zeros that fill a packet.
    #[prost(bytes = "bytes", tag = "2")]
    pub padding: Bytes,
}

/// The destination of a relayed connection. Any other receiver forwards the connection to it.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RelayHeader {
    #[prost(int32, tag = "1")]
    pub target: i32,
}

/// The client on whose behalf a broker opens a tunnel. That broker has authenticated it.
#[derive(Clone, PartialEq, Message)]
pub struct TunnelHeader {
    #[prost(string, tag = "1")]
    pub principal: String,
    /// The client's IP address.
    #[prost(string, tag = "2")]
    pub host: String,
    #[prost(bool, tag = "3")]
    pub has_password: bool,
    #[prost(bool, tag = "4")]
    pub is_delegated: bool,
    /// The broker acts on its own behalf. From feature level 5.
    #[prost(bool, tag = "5")]
    pub is_internal: bool,
}

/// Stands in for the directory id of a node that was removed from the cluster.
pub const REMOVED_DIRECTORY_ID: Uuid = Uuid::nil();

/// The response to [`Hello`].
#[derive(Clone, PartialEq, Message)]
pub struct HelloResponse {
    /// The highest feature level that the node supports.
    #[prost(uint32, tag = "1")]
    pub max_feature_level: u32,
    /// Empty while the node has not joined a cluster.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    #[prost(int32, tag = "3")]
    pub node_id: i32,
    #[prost(uint64, tag = "4")]
    pub incarnation: u64,
    /// The metadata group's initial voters.
    #[prost(message, repeated, tag = "5")]
    pub initial_voters: Vec<InitialVoter>,
    /// The directory id registered for the connecting node: 16 bytes, or none;
    /// [`REMOVED_DIRECTORY_ID`] if the node was removed.
    #[prost(bytes = "vec", tag = "6")]
    pub registered_directory_id: Vec<u8>,
    #[prost(bytes = "bytes", tag = "7")]
    pub nonce: Bytes,
    /// Proves that the accepting side knows the cluster secret.
    #[prost(bytes = "bytes", tag = "8")]
    pub proof: Bytes,
    /// Why the connection is rejected; empty if it is accepted.
    #[prost(string, tag = "9")]
    pub rejection: String,
    /// The lowest feature level that the node supports.
    #[prost(uint32, tag = "10")]
    pub min_feature_level: u32,
    /// The cluster's feature level, as far as the node knows; 0 if it does not.
    #[prost(uint32, tag = "11")]
    pub cluster_feature_level: u32,
    /// The latest incarnations of other brokers that the node has seen.
    #[prost(message, repeated, tag = "12")]
    pub seen_incarnations: Vec<NodeIncarnation>,
    /// The connection is rejected because another live process has the connecting node's id.
    /// `proof` is valid in that case.
    #[prost(bool, tag = "13")]
    pub is_node_id_in_use: bool,
}

/// The third frame: proves that the connecting side knows the cluster secret.
#[derive(Clone, PartialEq, Message)]
pub struct Proof {
    #[prost(bytes = "bytes", tag = "1")]
    pub proof: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct InitialVoter {
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    #[prost(uint64, tag = "2")]
    pub replica_id: u64,
    #[prost(string, tag = "3")]
    pub address: String,
}

/// Any frame after the handshake.
#[derive(Clone, PartialEq, Message)]
pub struct Frame {
    /// `None` if the frame is of a kind that this release does not know. Such a frame is ignored.
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11")]
    pub body: Option<Body>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Body {
    #[prost(message, tag = "1")]
    Raft(Raft),
    #[prost(message, tag = "2")]
    Ping(Ping),
    #[prost(message, tag = "3")]
    Leaders(Leaders),
    #[prost(message, tag = "4")]
    Call(Call),
    #[prost(message, tag = "5")]
    Reply(Reply),
    #[prost(message, tag = "6")]
    SnapshotNeeded(SnapshotNeeded),
    #[prost(message, tag = "7")]
    SnapshotRequest(SnapshotRequest),
    #[prost(message, tag = "8")]
    SnapshotHeader(SnapshotHeader),
    #[prost(message, tag = "9")]
    SnapshotChunk(SnapshotChunk),
    #[prost(message, tag = "10")]
    SnapshotEnd(SnapshotEnd),
    #[prost(message, tag = "11")]
    Watermarks(Watermarks),
}

/// The event-time watermarks of the pipelines' source partitions that the sender leads.
#[derive(Clone, PartialEq, Message)]
pub struct Watermarks {
    #[prost(message, repeated, tag = "1")]
    pub watermarks: Vec<Watermark>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Watermark {
    #[prost(uint64, tag = "1")]
    pub pipeline: u64,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    #[prost(sint64, tag = "3")]
    pub watermark: i64,
    /// Milliseconds since the partition's last record arrived.
    #[prost(uint64, tag = "4")]
    pub idle_ms: u64,
    /// Whether the pipeline is still far from the end of this partition's log.
    #[prost(bool, tag = "5")]
    pub is_behind: bool,
    /// The stage's number in log entries. Below feature level 4 only stage 0 is reported.
    #[prost(uint32, tag = "6")]
    pub stage: u32,
    /// All of the stage's results with earlier times are acknowledged. From feature level 4.
    #[prost(sint64, optional, tag = "7")]
    pub output_watermark: Option<i64>,
    /// The leader has applied the entries before this index. From feature level 5.
    #[prost(uint64, optional, tag = "8")]
    pub next_index: Option<u64>,
}

/// Identifies a partition's Raft group: the two halves of its topic id, and its index.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Group {
    #[prost(fixed64, tag = "1")]
    pub topic_high: u64,
    #[prost(fixed64, tag = "2")]
    pub topic_low: u64,
    #[prost(int32, tag = "3")]
    pub partition: i32,
}

/// The sender leads the group and no longer has the entries that the receiver is missing.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SnapshotNeeded {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Group>,
    /// The first entry that the sender has.
    #[prost(uint64, tag = "2")]
    pub first_index: u64,
}

/// Requests a snapshot of a group's log.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRequest {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    /// The closed segments that the requester already has, which need not be sent.
    #[prost(message, repeated, tag = "2")]
    pub fingerprints: Vec<Fingerprint>,
    /// Whether the requester does not know what it has acknowledged. The snapshot must then contain
    /// a barrier: an entry that was proposed after this request and committed without the
    /// requester.
    #[prost(bool, tag = "3")]
    pub needs_barrier: bool,
}

/// A segment that the sender has, identified by its last entry.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Fingerprint {
    #[prost(int64, tag = "1")]
    pub base_offset: i64,
    #[prost(uint32, tag = "2")]
    pub len: u32,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(int32, tag = "4")]
    pub term: i32,
}

impl From<leat_storage::Fingerprint> for Fingerprint {
    fn from(leat_storage::Fingerprint { base_offset, len, index, term }: leat_storage::Fingerprint) -> Fingerprint {
        Fingerprint { base_offset, len, index, term }
    }
}

impl From<Fingerprint> for leat_storage::Fingerprint {
    fn from(Fingerprint { base_offset, len, index, term }: Fingerprint) -> leat_storage::Fingerprint {
        leat_storage::Fingerprint { base_offset, len, index, term }
    }
}

/// The start of a snapshot. Chunks of its segments follow, in order.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotHeader {
    /// Why the request is rejected; empty if a snapshot follows.
    #[prost(string, tag = "1")]
    pub rejection: String,
    #[prost(uint64, tag = "2")]
    pub first_index: u64,
    #[prost(uint64, tag = "3")]
    pub previous_term: u64,
    #[prost(int64, tag = "4")]
    pub clean_end: i64,
    /// The checkpoint file, as of the snapshot's last entry.
    #[prost(bytes = "bytes", tag = "5")]
    pub checkpoint: Bytes,
    /// The snapshot contains the barrier that [`SnapshotRequest::needs_barrier`] requires.
    #[prost(bool, tag = "6")]
    pub has_barrier: bool,
}

/// The next chunk of a segment's log file. The payload has its bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SnapshotChunk {
    #[prost(int64, tag = "1")]
    pub base_offset: i64,
    #[prost(uint32, tag = "2")]
    pub position: u32,
    /// The receiver has the whole segment already, so no bytes follow.
    #[prost(bool, tag = "3")]
    pub is_present: bool,
}

/// All chunks were sent.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SnapshotEnd {}

/// The sender's heartbeat.
#[derive(Clone, PartialEq, Message)]
pub struct Ping {
    /// The sender's disk accepts no writes, so the sender should lead nothing.
    #[prost(bool, tag = "1")]
    pub is_disk_stalled: bool,
    /// The sender's logs of these groups are corrupt or recovering, so it should not lead them.
    #[prost(message, repeated, tag = "2")]
    pub corrupt_groups: Vec<Group>,
    /// The sender's wall clock, in ms since the Unix epoch; 0 if its release does not report it.
    #[prost(int64, tag = "3")]
    pub wall_clock_ms: i64,
    /// The sender's own incarnation, as far as it is on stable storage.
    #[prost(message, optional, tag = "4")]
    pub incarnation: Option<NodeIncarnation>,
    /// The sender is shutting down, so leadership should not return to it.
    #[prost(bool, tag = "5")]
    pub is_stopping: bool,
    /// The space on the sender's disk that SQL may still use. From feature level 5.
    #[prost(uint64, optional, tag = "6")]
    pub disk_headroom_bytes: Option<u64>,
    /// How long the sender's syncs take. Earlier releases skip this field and the later ones.
    #[prost(uint64, optional, tag = "7")]
    pub sync_ms: Option<u64>,
    /// The sender's disk is much slower than the others, so leadership should not return to it.
    #[prost(bool, tag = "8")]
    pub is_disk_outlier: bool,
    /// The time that the sender uses: its wall clock, unless most brokers disagree with that.
    #[prost(int64, optional, tag = "9")]
    pub corrected_clock_ms: Option<i64>,
}

/// A message of a partition's Raft group.
#[derive(Clone, PartialEq, Message)]
pub struct Raft {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    /// Raft's numeric message type.
    #[prost(int32, tag = "2")]
    pub kind: i32,
    #[prost(uint64, tag = "3")]
    pub to: u64,
    #[prost(uint64, tag = "4")]
    pub from: u64,
    #[prost(uint64, tag = "5")]
    pub term: u64,
    #[prost(uint64, tag = "6")]
    pub log_term: u64,
    #[prost(uint64, tag = "7")]
    pub index: u64,
    #[prost(uint64, tag = "8")]
    pub commit: u64,
    #[prost(uint64, tag = "9")]
    pub commit_term: u64,
    #[prost(bool, tag = "10")]
    pub reject: bool,
    #[prost(uint64, tag = "11")]
    pub reject_hint: u64,
    #[prost(bytes = "bytes", tag = "12")]
    pub context: Bytes,
    /// In order; the first has the index after `index`.
    #[prost(message, repeated, tag = "13")]
    pub entries: Vec<EntryHead>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct EntryHead {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Raft's numeric entry type.
    #[prost(int32, tag = "2")]
    pub kind: i32,
    /// Bytes in the payload.
    #[prost(uint32, tag = "3")]
    pub len: u32,
}

/// The state of partitions that the sender leads.
#[derive(Clone, PartialEq, Message)]
pub struct Leaders {
    #[prost(message, repeated, tag = "1")]
    pub leaders: Vec<Leader>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Leader {
    #[prost(message, required, tag = "1")]
    pub group: Group,
    #[prost(int32, tag = "2")]
    pub epoch: i32,
    /// The nodes in sync, including the leader; empty once it has stopped leading.
    #[prost(int32, repeated, tag = "3")]
    pub in_sync: Vec<i32>,
    /// The log start offset.
    #[prost(int64, tag = "4")]
    pub log_start: i64,
}

impl From<GroupId> for Group {
    fn from(group: GroupId) -> Group {
        let (topic_high, topic_low) = group.topic_id.as_u64_pair();
        Group { topic_high, topic_low, partition: group.partition }
    }
}

impl From<Group> for GroupId {
    fn from(group: Group) -> GroupId {
        GroupId { topic_id: Uuid::from_u64_pair(group.topic_high, group.topic_low), partition: group.partition }
    }
}

impl Purpose {
    pub fn from_wire(number: u32) -> Option<Purpose> {
        let all = [
            Purpose::Query,
            Purpose::Control,
            Purpose::Replication,
            Purpose::Snapshot,
            Purpose::Tunnel,
            Purpose::Probe,
            Purpose::Relay,
        ];
        all.into_iter().find(|purpose| purpose.to_wire() == number)
    }

    pub fn to_wire(self) -> u32 {
        match self {
            Purpose::Query => 1,
            Purpose::Control => 2,
            Purpose::Replication => 3,
            Purpose::Snapshot => 4,
            Purpose::Tunnel => 5,
            Purpose::Probe => 6,
            Purpose::Relay => 7,
        }
    }
}
