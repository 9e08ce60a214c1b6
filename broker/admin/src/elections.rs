//! Leader elections: a transfer of leadership to the preferred replica, or the forced recovery of a
//! partition that has lost its majority, which is Kafka's unclean election.

use std::time::Duration;

use leat_authorizer::operation::Alter;
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_metadata::record::BrokerMode;
use leat_metadata::{Kind, Topic};
use leat_node::peers::PeerRequest;
use leat_node::server::Server;
use leat_protocol::{ErrorCode, Str};
use leat_storage::GroupId;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::audit::Changes;
use crate::service::check_partition_count;
use crate::{Admin, Error, Result};

/// The longest wait for new leaders, whatever timeout is requested.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionType {
    Preferred,
    Unclean {
        /// Only reports what would be lost.
        dry_run: bool,
        /// Accepts a replica without any data as the leader.
        allow_empty: bool,
    },
    /// A type that this release does not know.
    Unknown,
}

/// The outcome for the partitions of one topic.
#[derive(Debug)]
pub struct TopicElections {
    pub topic: Str,
    /// Each partition with its result. A successful unclean election yields a summary of the lost
    /// data.
    pub partitions: Vec<(i32, Result<Option<String>>)>,
}

/// Topic names, each with its partition indexes.
pub type TopicPartitions<'a> = [(&'a str, &'a [i32])];

impl Admin<'_> {
    /// Elects leaders for the given partitions or, if `topics` is `None`, for all that need an
    /// election. Needs Alter on the cluster.
    pub async fn elect_leaders(
        self,
        caller: &Caller,
        election_type: ElectionType,
        topics: Option<&TopicPartitions<'_>>,
        timeout: Duration,
    ) -> Result<Vec<TopicElections>> {
        let election =
            Election { server: self.server, election_type, deadline: Instant::now() + timeout.min(ELECTION_WAIT_MAX) };
        let result = match self.authorize_cluster(caller) {
            Ok(cluster) => election.run(&cluster, topics).await,
            Err(error) => Err(error),
        };
        // Only elections that can lose data are audited.
        if matches!(election_type, ElectionType::Unclean { dry_run: false, .. } | ElectionType::Unknown) {
            let partitions = result.iter().flatten().flat_map(|topic| &topic.partitions);
            let errors = partitions.filter_map(|(_, result)| result.as_ref().err()).chain(result.as_ref().err());
            let changes = result.iter().flatten().flat_map(|TopicElections { topic, partitions }| {
                let recovered = partitions.iter().filter(|(_, result)| result.is_ok());
                recovered.map(
                    move |(index, _)| json!({ "action": "unclean_election", "topic": &**topic, "partition": index }),
                )
            });
            let changes = Changes(changes.collect());
            self.audit(caller, "ElectLeaders", topics.into_iter().flatten().map(|(name, _)| name), errors, changes);
        }
        result
    }
}

struct Election<'a> {
    server: &'a Server,
    election_type: ElectionType,
    deadline: Instant,
}

/// An election that was started.
struct PendingElection {
    /// The node that will lead; `None` in a dry run.
    leader: Option<i32>,
    /// A summary of the data that an unclean election loses.
    summary: Option<String>,
}

impl Election<'_> {
    async fn run(
        &self,
        _: &Authorized<Alter, Cluster>,
        topics: Option<&TopicPartitions<'_>>,
    ) -> Result<Vec<TopicElections>> {
        check_partition_count(topics.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum())?;
        match self.election_type {
            ElectionType::Unknown => return Err(Error::invalid("Unknown election type.")),
            ElectionType::Unclean { .. } => self.server.refresh_image().await?,
            ElectionType::Preferred => {}
        }
        let (image, mut results) = (self.server.image(), Vec::new());
        let Some(topics) = topics else {
            for topic in image.topics() {
                let mut partitions = self.elect(topic, &Vec::from_iter(0..topic.partition_count())).await;
                partitions.retain(|(_, result)| {
                    !result.as_ref().is_err_and(|error| error.code() == ErrorCode::ELECTION_NOT_NEEDED)
                });
                if !partitions.is_empty() {
                    results.push(TopicElections { topic: topic.name.clone(), partitions });
                }
            }
            return Ok(results);
        };
        for &(name, indexes) in topics {
            let partitions = match image.topic(name) {
                Some(topic) => self.elect(topic, indexes).await,
                None => {
                    indexes.iter().map(|index| (*index, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.into()))).collect()
                }
            };
            results.push(TopicElections { topic: name.into(), partitions });
        }
        Ok(results)
    }

    /// Starts all elections of a topic before it waits for any.
    async fn elect(&self, topic: &Topic, partitions: &[i32]) -> Vec<(i32, Result<Option<String>>)> {
        let mut started = Vec::new();
        for &partition in partitions {
            started.push(match self.election_type {
                ElectionType::Unclean { dry_run, allow_empty } => {
                    self.start_unclean_election(topic, partition, dry_run, allow_empty).await
                }
                _ => self.transfer_to_preferred(topic, partition).await,
            });
        }
        let mut results = Vec::new();
        for (&partition, pending) in partitions.iter().zip(started) {
            let result = match pending {
                Ok(PendingElection { leader: None, summary }) => Ok(summary),
                Ok(PendingElection { leader: Some(leader), summary }) => {
                    let elected = self.await_leader(GroupId { topic_id: topic.id, partition }, leader).await;
                    // An unclean election is already committed, so it counts as a success even if
                    // the wait times out.
                    if summary.is_some() { Ok(summary) } else { elected.map(|()| None) }
                }
                Err(error) => Err(error),
            };
            results.push((partition, result));
        }
        results
    }

    async fn start_unclean_election(
        &self,
        topic: &Topic,
        partition: i32,
        dry_run: bool,
        allow_empty: bool,
    ) -> Result<PendingElection> {
        let plan = self.server.plan_recovery(topic, partition, allow_empty).await?;
        if dry_run {
            return Ok(PendingElection { leader: None, summary: Some(plan.summary) });
        }
        let leader = plan.record.node_id;
        self.server.commit_records(vec![Kind::PartitionRecovered(plan.record).into()]).await?.pop().transpose()?;
        self.server.metrics.unclean_elections.inc();
        tracing::warn!(topic = %topic.name, partition, summary = %plan.summary, "recovered a partition by force");
        Ok(PendingElection { leader: Some(leader), summary: Some(plan.summary) })
    }

    /// Asks the current leader to transfer leadership to the preferred replica.
    async fn transfer_to_preferred(&self, topic: &Topic, partition: i32) -> Result<PendingElection> {
        let server = self.server;
        let placement = topic.partition(partition).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let group = GroupId { topic_id: topic.id, partition };
        let leader_info = server.leader_of(group).ok_or(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE)?;
        let preferred = placement.replicas.first().map(|first| first.node_id);
        let preferred = preferred.filter(|node| *node != leader_info.leader).ok_or(ErrorCode::ELECTION_NOT_NEEDED)?;
        let is_active =
            server.image().broker_mode(preferred) == BrokerMode::Active && !server.peers.is_stopping(preferred);
        if !is_active || !server.peers.alive().contains_key(&preferred) || !leader_info.in_sync.contains(&preferred) {
            return Err(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE.into());
        }
        let request = PeerRequest::ElectPreferred(group.into());
        if leader_info.leader == server.node_id {
            server.handle_leader_request(&request).await?;
        } else {
            server.peers.call(leader_info.leader, request).await?;
        }
        Ok(PendingElection { leader: Some(preferred), summary: None })
    }

    async fn await_leader(&self, group: GroupId, leader: i32) -> Result<()> {
        while self.server.leader_of(group).is_none_or(|current| current.leader != leader) {
            if !self.server.peers.alive().contains_key(&leader) || self.server.peers.is_stopping(leader) {
                return Err(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE.into());
            }
            if Instant::now() >= self.deadline {
                return Err(ErrorCode::REQUEST_TIMED_OUT.into());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
