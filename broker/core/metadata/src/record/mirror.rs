//! Mirrors of other clusters, written from feature level 6. Ids are 16 bytes.

use std::collections::BTreeMap;

use prost::{Message, Oneof};

use super::SealedOptions;

/// Copies topics, group offsets and schemas from another cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Mirror {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Increases with each change. A record has the version that it replaces, or 0 to create one.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Bootstrap servers, separated by commas.
    #[prost(string, tag = "3")]
    pub source: String,
    /// Empty if the source has none.
    #[prost(string, tag = "4")]
    pub source_cluster_id: String,
    /// The properties of its clients, as one secret.
    #[prost(message, required, tag = "5")]
    pub properties: SealedOptions,
    /// Regular expressions for whole names, like the next field.
    #[prost(string, repeated, tag = "6")]
    pub topics: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub groups: Vec<String>,
    /// Whether the properties name a schema registry.
    #[prost(bool, tag = "8")]
    pub has_registry: bool,
    /// A topic starts at its first record from this time on.
    #[prost(int64, optional, tag = "9")]
    pub from_ms: Option<i64>,
    /// For each broker; 0 is no limit.
    #[prost(uint64, tag = "10")]
    pub bytes_per_second: u64,
    /// -1 is the cluster's default.
    #[prost(int32, tag = "11")]
    pub replication_factor: i32,
    /// It adds no topic while it is paused or promoted.
    #[prost(enumeration = "MirrorState", tag = "12")]
    pub state: i32,
    /// The term of the metadata group when it was created or resumed.
    #[prost(uint64, tag = "13")]
    pub term: u64,
    /// It comes from a restore, and has not been resumed since.
    #[prost(bool, tag = "14")]
    pub is_inherited: bool,
    /// The groups that have joined or committed here, and are no longer copied.
    #[prost(string, repeated, tag = "15")]
    pub moved_groups: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MirrorState {
    Following = 0,
    Paused = 1,
    /// For ever.
    Promoted = 2,
}

/// A topic that a mirror has created.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MirroredTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub mirror: String,
    /// Nil if the source has no topic ids.
    #[prost(bytes = "vec", tag = "3")]
    pub source_id: Vec<u8>,
    #[prost(enumeration = "MirrorState", tag = "4")]
    pub state: i32,
    /// A partition that is absent has the default.
    #[prost(btree_map = "int32, message", tag = "5")]
    pub partitions: BTreeMap<i32, MirroredPartition>,
}

/// What a partition's log does not say about its copy. The position is the end of that log.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MirroredPartition {
    /// Earlier records are not copied.
    #[prost(int64, tag = "1")]
    pub start_offset: i64,
    /// The source's last two leader epochs, ascending. Each is stored before its first record is appended.
    #[prost(message, repeated, tag = "2")]
    pub epochs: Vec<SourceEpoch>,
    /// A time at which the copy had no lag, or began. Only a compacted topic keeps it recent.
    #[prost(int64, tag = "3")]
    pub caught_up_ms: i64,
    /// Why it has stopped; empty if it has not.
    #[prost(string, tag = "4")]
    pub stop_reason: String,
    /// An operator has accepted that the source removes unread records below this offset.
    #[prost(int64, tag = "5")]
    pub skips_below: i64,
    /// The end of its log at the promotion.
    #[prost(int64, tag = "6")]
    pub promoted_offset: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SourceEpoch {
    #[prost(int32, tag = "1")]
    pub epoch: i32,
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct MirrorChanged {
    #[prost(oneof = "MirrorChange", tags = "1, 2, 3, 4")]
    pub change: Option<MirrorChange>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum MirrorChange {
    #[prost(message, tag = "1")]
    Store(Mirror),
    /// Removes a mirror of this name whose topics are all promoted.
    #[prost(string, tag = "2")]
    Delete(String),
    /// Atomic with the creation of the topic.
    #[prost(message, tag = "3")]
    AddTopic(MirroredTopic),
    #[prost(message, tag = "4")]
    UpdateTopic(MirroredTopicUpdate),
}

/// Has no effect on a promoted topic.
#[derive(Clone, PartialEq, Message)]
pub struct MirroredTopicUpdate {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(enumeration = "MirrorState", optional, tag = "2")]
    pub state: Option<i32>,
    #[prost(btree_map = "int32, message", tag = "3")]
    pub partitions: BTreeMap<i32, MirroredPartitionUpdate>,
}

/// Sets the fields of a [`MirroredPartition`] that it has.
#[derive(Clone, PartialEq, Message)]
pub struct MirroredPartitionUpdate {
    #[prost(message, optional, tag = "2")]
    pub epoch: Option<SourceEpoch>,
    #[prost(int64, optional, tag = "3")]
    pub caught_up_ms: Option<i64>,
    #[prost(string, optional, tag = "4")]
    pub stop_reason: Option<String>,
    #[prost(int64, optional, tag = "5")]
    pub skips_below: Option<i64>,
    #[prost(int64, optional, tag = "6")]
    pub promoted_offset: Option<i64>,
}

impl From<MirrorChange> for super::Record {
    fn from(change: MirrorChange) -> super::Record {
        super::Kind::MirrorChanged(Box::new(MirrorChanged { change: Some(change) })).into()
    }
}
