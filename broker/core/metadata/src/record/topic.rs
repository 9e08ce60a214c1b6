//! Records about topics and the replicas of their partitions.

use prost::Message;

use super::ConfigEntry;

/// A topic is created. Its replicas get their ids when the record is applied, in this order.
#[derive(Clone, PartialEq, Message)]
pub struct TopicCreated {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its id: 16 random bytes, chosen by the proposer.
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    /// Its partitions, from 0.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<Placement>,
    /// Its configuration overrides.
    #[prost(message, repeated, tag = "4")]
    pub configs: Vec<ConfigEntry>,
    /// Who owns it. From feature level 5.
    #[prost(enumeration = "TopicRole", tag = "5")]
    pub role: i32,
    /// The stream, table or view that creates it for its results. From feature level 6.
    #[prost(string, optional, tag = "6")]
    pub created_by: Option<String>,
}

/// What a topic was created for. It outlives the statement that created the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum TopicRole {
    /// It belongs to its users.
    User = 0,
    /// The late or rejected rows of pipelines.
    SideOutput = 1,
    /// The state of a pipeline or a savepoint.
    State = 2,
}

/// The brokers that hold a partition, the preferred leader first.
#[derive(Clone, PartialEq, Message)]
pub struct Placement {
    /// Their node ids.
    #[prost(int32, repeated, tag = "1")]
    pub nodes: Vec<i32>,
    /// An operator chose them, so the balancer must not change them. Set from level 4 on.
    #[prost(bool, tag = "2")]
    pub pins: bool,
}

impl Placement {
    /// Brokers that the cluster chose.
    pub fn new(nodes: Vec<i32>) -> Self {
        Self { nodes, pins: false }
    }

    /// Brokers that an operator chose.
    pub fn manual(nodes: Vec<i32>) -> Self {
        Self { nodes, pins: true }
    }
}

/// Partitions are excluded from balancing, or included again.
#[derive(Clone, PartialEq, Message)]
pub struct PartitionsPinned {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The partitions.
    #[prost(int32, repeated, tag = "2")]
    pub partitions: Vec<i32>,
    /// False unpins them.
    #[prost(bool, tag = "3")]
    pub is_pinned: bool,
}

/// Partitions are added to a topic.
#[derive(Clone, PartialEq, Message)]
pub struct PartitionsAdded {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The number of partitions that the proposer saw, which is the index of the first new one. If
    /// it has changed, the record is rejected.
    #[prost(int32, tag = "2")]
    pub first_partition: i32,
    /// The new partitions.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<Placement>,
}

/// A topic is deleted.
#[derive(Clone, PartialEq, Message)]
pub struct TopicDeleted {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
}

/// The object store has no more chunks of a deleted topic.
#[derive(Clone, PartialEq, Message)]
pub struct TopicPurged {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
}

/// A topic's configuration overrides are altered.
#[derive(Clone, PartialEq, Message)]
pub struct TopicConfigChanged {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The keys that are set or removed; others stay.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<ConfigEntry>,
}

/// A partition should move to other brokers.
#[derive(Clone, PartialEq, Message)]
pub struct PartitionReassigned {
    /// The topic's id; all zeros for the metadata group, for which `target` lists the voters.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The partition.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The target brokers; `None` cancels a reassignment in progress.
    #[prost(message, optional, tag = "3")]
    pub target: Option<Placement>,
}

/// A leader reports that its partition's Raft group has exactly the target members.
#[derive(Clone, PartialEq, Message)]
pub struct ReassignmentCompleted {
    /// The topic's id; all zeros for the metadata group.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The partition.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The members. If they are no longer the target, the record is rejected.
    #[prost(uint64, repeated, tag = "3")]
    pub replica_ids: Vec<u64>,
    /// The index of a committed entry of the partition's log, at or after the last membership
    /// change.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// The term of that entry.
    #[prost(uint64, tag = "5")]
    pub term: u64,
    /// The members that vote, because the metadata's voters can change while its members do not.
    /// Empty for a partition, and below feature level 5.
    #[prost(uint64, repeated, tag = "72")]
    pub voter_ids: Vec<u64>,
}

/// Forced recovery: a partition that has lost its majority continues with one replica. All others
/// are removed, and their ids are never reused.
#[derive(Clone, PartialEq, Message)]
pub struct PartitionRecovered {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The partition.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// Its replicas as the proposer saw them. If they have changed, the record is rejected.
    #[prost(uint64, repeated, tag = "3")]
    pub replica_ids: Vec<u64>,
    /// The broker whose replica continues.
    #[prost(int32, tag = "4")]
    pub node_id: i32,
    /// The index of the last entry of that replica's log; 0 if the broker starts with a new, empty
    /// replica.
    #[prost(uint64, tag = "5")]
    pub last_index: u64,
    /// A term higher than any that the removed replicas can have reached.
    #[prost(uint64, tag = "6")]
    pub term: u64,
    /// The brokers that the partition is reassigned to once it has a leader.
    #[prost(int32, repeated, tag = "7")]
    pub nodes: Vec<i32>,
}
