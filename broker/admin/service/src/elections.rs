//! Leader elections: a transfer of leadership to the preferred replica, or the forced recovery of a
//! partition that has lost its majority, which is Kafka's unclean election.

use std::collections::{HashMap, HashSet};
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
use tokio::time::{Instant, sleep, timeout};

use crate::audit::Changes;
use crate::service::check_partition_count;
use crate::{Admin, Error, Result};

/// The longest wait for new leaders, whatever timeout is requested.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);

/// The pause between two checks, for every thousand pending elections.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How often a transfer of leadership is requested until it happens.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(250);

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

/// The election of one partition.
enum Progress {
    /// Waits for `leader` to lead. An unclean election has a `summary` of the data that it loses.
    Pending {
        group: GroupId,
        leader: i32,
        summary: Option<String>,
    },
    Done(Result<Option<String>>),
}

impl Progress {
    /// The result when the wait ends, for `reason` if the election is still pending.
    fn result(&self, reason: ErrorCode) -> Result<Option<String>> {
        match self {
            Progress::Done(result) => result.clone(),
            // An unclean election is already committed, so it counts as a success.
            Progress::Pending { summary: Some(summary), .. } => Ok(Some(summary.clone())),
            Progress::Pending { summary: None, .. } => Err(reason.into()),
        }
    }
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
        let image = self.server.image();
        let selected: Vec<(Str, Vec<i32>)> = match topics {
            Some(topics) => topics.iter().map(|&(name, indexes)| (name.into(), indexes.to_vec())).collect(),
            None => image.topics().map(|topic| (topic.name.clone(), (0..topic.partition_count()).collect())).collect(),
        };
        // All elections start before any is awaited, so that a slow one does not use up the others' time.
        // A partition that is named twice has one election.
        let (mut elections, mut positions) = (Vec::new(), HashMap::new());
        for (name, indexes) in &selected {
            let topic = image.topic(name);
            for &partition in indexes {
                if *positions.entry((name, partition)).or_insert(elections.len()) < elections.len() {
                    continue;
                }
                let started = match (topic, self.election_type) {
                    (None, _) => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.into()),
                    (Some(topic), ElectionType::Unclean { dry_run, allow_empty }) => {
                        self.start_unclean_election(topic, partition, dry_run, allow_empty).await
                    }
                    (Some(topic), _) => self.transfer_to_preferred(topic, partition).await,
                };
                elections.push(started.unwrap_or_else(|error| Progress::Done(Err(error))));
            }
        }
        self.await_leaders(&mut elections).await;

        let mut results = Vec::new();
        for (topic, indexes) in &selected {
            let result = |index| elections[positions[&(topic, index)]].result(ErrorCode::REQUEST_TIMED_OUT);
            let mut partitions: Vec<_> = indexes.iter().map(|&index| (index, result(index))).collect();
            if topics.is_none() {
                partitions.retain(|(_, result)| {
                    !result.as_ref().is_err_and(|error| error.code() == ErrorCode::ELECTION_NOT_NEEDED)
                });
            }
            if topics.is_some() || !partitions.is_empty() {
                results.push(TopicElections { topic: topic.clone(), partitions });
            }
        }
        Ok(results)
    }

    async fn start_unclean_election(
        &self,
        topic: &Topic,
        partition: i32,
        dry_run: bool,
        allow_empty: bool,
    ) -> Result<Progress> {
        let plan = self.server.plan_recovery(topic, partition, allow_empty).await?;
        if dry_run {
            return Ok(Progress::Done(Ok(Some(plan.summary))));
        }
        let leader = plan.record.node_id;
        self.server.commit_records(vec![Kind::PartitionRecovered(plan.record).into()]).await?.pop().transpose()?;
        self.server.metrics.unclean_elections.inc();
        tracing::warn!(topic = %topic.name, partition, summary = %plan.summary, "recovered a partition by force");
        Ok(Progress::Pending { group: GroupId { topic_id: topic.id, partition }, leader, summary: Some(plan.summary) })
    }

    /// Asks the current leader to transfer leadership to the preferred replica.
    async fn transfer_to_preferred(&self, topic: &Topic, partition: i32) -> Result<Progress> {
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
        match self.request_transfer(group, leader_info.leader).await {
            Err(error) if error.code() != ErrorCode::NOT_LEADER_OR_FOLLOWER => Err(error),
            _ => Ok(Progress::Pending { group, leader: preferred, summary: None }),
        }
    }

    /// Success means only that the leader has received the request.
    async fn request_transfer(&self, group: GroupId, leader: i32) -> Result<()> {
        let request = PeerRequest::ElectPreferred(group.into());
        if leader == self.server.node_id {
            self.server.handle_leader_request(&request).await?;
        } else {
            self.server.peers.call(leader, request).await?;
        }
        Ok(())
    }

    /// Waits until no election is pending, or until the deadline.
    ///
    /// Transfers are requested repeatedly: a leader ignores the request while the preferred replica
    /// lags, and Raft abandons a transfer that has not finished within an election timeout.
    async fn await_leaders(&self, elections: &mut [Progress]) {
        let mut pending: Vec<&mut Progress> = elections.iter_mut().collect();
        let mut retry_at = Instant::now() + TRANSFER_RETRY_INTERVAL;
        loop {
            pending.retain_mut(|election| self.poll(election));
            if pending.is_empty() || Instant::now() >= self.deadline {
                return;
            }
            if Instant::now() >= retry_at {
                self.repeat_transfers(&pending).await;
                retry_at = Instant::now() + TRANSFER_RETRY_INTERVAL;
            }
            sleep(POLL_INTERVAL * u32::try_from(pending.len().div_ceil(1000)).unwrap_or(1)).await;
        }
    }

    /// Completes an election whose replica leads or has gone. Returns whether it is still pending.
    fn poll(&self, election: &mut Progress) -> bool {
        let Progress::Pending { group, leader, summary } = election else { return false };
        let peers = &self.server.peers;
        let result = if self.server.leader_of(*group).is_some_and(|current| current.leader == *leader) {
            Ok(summary.take())
        } else if !peers.alive().contains_key(leader) || peers.is_stopping(*leader) {
            election.result(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE)
        } else {
            return true;
        };
        *election = Progress::Done(result);
        false
    }

    async fn repeat_transfers(&self, elections: &[&mut Progress]) {
        // A leader that hangs delays the others only once.
        let mut unresponsive = HashSet::new();
        for election in elections.iter().take_while(|_| Instant::now() < self.deadline) {
            if let Progress::Pending { group, leader: preferred, summary: None } = **election
                && let Some(leader) = self.server.leader_of(group).map(|current| current.leader)
                && leader != preferred
                && !unresponsive.contains(&leader)
                && timeout(TRANSFER_RETRY_INTERVAL, self.request_transfer(group, leader)).await.is_err()
            {
                unresponsive.insert(leader);
            }
        }
    }
}
