//! The metadata quorum: the brokers that replicate the cluster's metadata.

use leat_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumPartition, DescribeQuorumRequest, DescribeQuorumResponse,
    DescribeQuorumTopic, QuorumReplica as Replica, RaftVoterListener, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::{Admin, Attempts, Target, check_item, missing};
use crate::Error;

/// The single-partition topic that holds the metadata.
const CLUSTER_METADATA_TOPIC_NAME: &str = "__cluster_metadata";

/// The leader, voters and observers of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    /// The end offset of the log that a majority of the voters has replicated.
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    /// Replicas that do not vote.
    pub observers: Vec<QuorumReplica>,
    /// The voters' endpoints; empty if the broker is too old to report them.
    pub nodes: Vec<QuorumNode>,
}

/// A replica of the metadata log, as seen by the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    pub id: i32,
    /// The id of the replica's log directory; `None` if the broker does not report it.
    pub directory: Option<Uuid>,
    pub log_end_offset: Option<i64>,
    /// The timestamp of the replica's last fetch, in milliseconds since the Unix epoch.
    pub last_fetch: Option<i64>,
    /// The timestamp at which the replica was last fully caught up, in milliseconds since the Unix
    /// epoch.
    pub last_caught_up: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumNode {
    pub id: i32,
    pub listeners: Vec<QuorumListener>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumListener {
    pub name: Str,
    pub host: Str,
    pub port: u16,
}

impl From<Replica> for QuorumReplica {
    fn from(replica: Replica) -> Self {
        let non_negative = |number: i64| (number >= 0).then_some(number);
        Self {
            id: replica.replica_id,
            directory: (!replica.replica_directory_id.is_nil()).then_some(replica.replica_directory_id),
            log_end_offset: non_negative(replica.log_end_offset),
            last_fetch: non_negative(replica.last_fetch_timestamp),
            last_caught_up: non_negative(replica.last_caught_up_timestamp),
        }
    }
}

impl Admin {
    /// Returns the leader and replicas of the metadata quorum.
    ///
    /// # Errors
    /// The quorum had no leader, or no broker responded, within `default.api.timeout.ms`.
    pub async fn describe_metadata_quorum(&self) -> Result<QuorumDescription, Error> {
        let request = DescribeQuorumRequest {
            topics: vec![DescribeQuorumTopic {
                topic_name: CLUSTER_METADATA_TOPIC_NAME.into(),
                partitions: vec![DescribeQuorumPartition { partition_index: 0 }],
            }],
        };
        let check = |response: &DescribeQuorumResponse| {
            check_item(response.error_code, &response.error_message, || "DescribeQuorum".to_owned())?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|entry| {
                check_item(entry.error_code, &entry.error_message, || CLUSTER_METADATA_TOPIC_NAME.to_owned())
            })
        };
        let response = self.call(Target::Any, &request, check).await?;
        let Some(quorum) = response.topics.into_iter().flat_map(|topic| topic.partitions).next() else {
            return missing("DescribeQuorum", CLUSTER_METADATA_TOPIC_NAME);
        };
        let node = |entry: leat_protocol::messages::QuorumNode| QuorumNode {
            id: entry.node_id,
            listeners: entry
                .listeners
                .into_iter()
                .map(|entry| QuorumListener { name: entry.name, host: entry.host, port: entry.port })
                .collect(),
        };
        Ok(QuorumDescription {
            leader: (quorum.leader_id >= 0).then_some(quorum.leader_id),
            leader_epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
            voters: quorum.current_voters.into_iter().map(QuorumReplica::from).collect(),
            observers: quorum.observers.into_iter().map(QuorumReplica::from).collect(),
            nodes: response.nodes.into_iter().map(node).collect(),
        })
    }

    /// Adds a controller to the metadata quorum as a voter. `directory_id` is the id of its log
    /// directory; `listeners` are the endpoints at which the other voters reach it.
    ///
    /// # Errors
    /// The cluster does not support this (Leat chooses its voters itself, and Apache Kafka requires
    /// `kraft.version` 1), the request was rejected, or no broker responded within
    /// `default.api.timeout.ms`.
    pub async fn add_raft_voter(&self, id: i32, directory_id: Uuid, listeners: &[QuorumListener]) -> Result<(), Error> {
        let listener = |endpoint: &QuorumListener| RaftVoterListener {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
        };
        let request = AddRaftVoterRequest {
            timeout_ms: self.timeout_ms(),
            voter_id: id,
            voter_directory_id: directory_id,
            listeners: listeners.iter().map(listener).collect(),
            ..AddRaftVoterRequest::default()
        };
        let check = |response: &AddRaftVoterResponse| {
            check_item(response.error_code, &response.error_message, || format!("add voter {id}"))
        };
        let attempts = Attempts::default();
        let result = self.call_counted(&attempts, Target::Any, &request, check).await;
        attempts.annotate(ErrorCode::DUPLICATE_VOTER, result).map(drop)
    }

    /// Removes a voter from the metadata quorum.
    ///
    /// # Errors
    /// Same as [`Admin::add_raft_voter`].
    pub async fn remove_raft_voter(&self, id: i32, directory_id: Uuid) -> Result<(), Error> {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory_id };
        let check = |response: &RemoveRaftVoterResponse| {
            check_item(response.error_code, &response.error_message, || format!("remove voter {id}"))
        };
        let attempts = Attempts::default();
        let result = self.call_counted(&attempts, Target::Any, &request, check).await;
        attempts.annotate(ErrorCode::VOTER_NOT_FOUND, result).map(drop)
    }
}
