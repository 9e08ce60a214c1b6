//! The partitions, and the metadata, that lack a leader or in-sync replicas.
//!
//! Every election, and so every new topic and every move, briefly looks the same. A shortage is
//! therefore reported at once only if a broker or a replica has failed, and otherwise once it has
//! lasted for [`GRACE_MS`].

use std::collections::BTreeMap;

use leat_cluster_api::{Problem, ProblemKind};
use leat_metadata::record::BrokerMode;
use leat_metadata::{Partition, Replica};

use super::problem::{AffectedPartitions, problem};
use super::quorum::{has_metadata_quorum, majority, metadata_partition, min_insync_replicas, write_quorum};
use super::text::subject;
use super::{Evidence, Findings};
use crate::{PartitionId, PartitionObservation};

pub(super) const GRACE_MS: i64 = 15_000;

/// For this long after its first check, a broker may not have heard from others that are running.
pub(super) const CONNECT_MS: i64 = 3_000;

/// A restart explains the replicas that fall out of sync within this time.
const RESTART_EFFECT_MS: i64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Healthy,
    /// Only replicas on brokers in maintenance are missing.
    InMaintenance,
    UnderReplicated,
    UnderMinInSyncReplicas,
    Offline,
}

/// A partition that has lacked something in every check for a while.
#[derive(Clone, Copy, Debug)]
struct Shortage {
    /// It is moved back by [`GRACE_MS`] if the cause is known.
    since: i64,
    /// Since when it has lacked a leader, or the replicas that a write needs. This is never moved
    /// back: a broker that starts reaches the others before it learns what they lead.
    unavailable_since: Option<i64>,
    state: State,
}

#[derive(Debug, Default)]
pub(super) struct PartitionTracker {
    /// `None` during the first check, in which every shortage may be old.
    first_checked_at: Option<i64>,
    shortages: BTreeMap<PartitionId, Shortage>,
    metadata_leaderless_since: Option<i64>,
    /// Of each live broker: its incarnation, and when that replaced another.
    incarnations: BTreeMap<i32, (u64, Option<i64>)>,
}

impl PartitionTracker {
    pub(super) fn check(&mut self, evidence: Evidence<'_>) -> Findings {
        let cluster = evidence.cluster;
        self.note_restarts(evidence);
        let [mut offline, mut under_min, mut under_replicated] = <[AffectedPartitions; 3]>::default();
        let (mut shortages, mut in_maintenance) = (BTreeMap::new(), 0);
        for topic in cluster.image.topics() {
            let min_insync_replicas = min_insync_replicas(cluster, topic);
            for (index, partition) in (0..).zip(&topic.partitions) {
                let id = (topic.id, index);
                let Some(shortage) = self.shortage(evidence, id, partition, min_insync_replicas) else { continue };
                match shortage.state {
                    State::Healthy => {}
                    State::InMaintenance => in_maintenance += 1,
                    State::UnderReplicated => under_replicated.add(evidence, topic),
                    State::UnderMinInSyncReplicas => under_min.add(evidence, topic),
                    State::Offline => offline.add(evidence, topic),
                }
                shortages.insert(id, shortage);
            }
        }
        let metadata = self.check_metadata(evidence);
        self.shortages = shortages;
        self.first_checked_at.get_or_insert(cluster.observed.now_ms);
        Findings {
            offline_partitions: offline.count,
            under_replicated_partitions: under_min.count + under_replicated.count + in_maintenance,
            problems: metadata.into_iter().chain(describe(offline, under_min, under_replicated)).collect(),
        }
    }

    pub(super) fn is_offline(&self, id: PartitionId) -> bool {
        self.shortages.get(&id).is_some_and(|shortage| shortage.state == State::Offline)
    }

    fn note_restarts(&mut self, evidence: Evidence<'_>) {
        let observed = evidence.cluster.observed;
        self.incarnations.retain(|node, _| observed.brokers.contains_key(node));
        for (&node, broker) in &observed.brokers {
            let known = self.incarnations.entry(node).or_insert((broker.incarnation, None));
            if known.0 != broker.incarnation {
                *known = (broker.incarnation, Some(observed.now_ms));
            }
        }
    }

    /// The start of a shortage that was known since `previous`, if at all.
    fn start(&self, now: i64, previous: Option<i64>, is_explained: bool) -> i64 {
        let start = if is_explained || self.first_checked_at.is_none() { now - GRACE_MS } else { now };
        previous.map_or(start, |previous| previous.min(start))
    }

    fn shortage(
        &self,
        evidence: Evidence<'_>,
        id: PartitionId,
        partition: &Partition,
        min_insync_replicas: usize,
    ) -> Option<Shortage> {
        let (cluster, unknown) = (evidence.cluster, PartitionObservation::default());
        let (now, observed) = (cluster.observed.now_ms, cluster.observed.partitions.get(&id).unwrap_or(&unknown));
        let is_alive = |node: i32| cluster.observed.brokers.contains_key(&node);
        let is_missing = |replica: &&Replica| !observed.in_sync.contains(&replica.node_id);
        // The new replicas of a move are not needed until they replace the old ones.
        let replicas = partition.reassignment.as_ref().map_or(&partition.replicas, |it| &it.original);
        if !replicas.iter().any(|it| is_missing(&it)) || !partition.replicas.iter().any(|it| is_missing(&it)) {
            return None;
        }
        let is_usable = |replica: &&Replica| is_alive(replica.node_id) && !(evidence.is_impaired)(replica.node_id, id);
        let has_failed = |replica: &Replica| {
            let restarted_at = self.incarnations.get(&replica.node_id).and_then(|(_, at)| *at);
            !is_usable(&replica)
                || cluster.observed.brokers.get(&replica.node_id).is_some_and(|broker| !broker.is_writable)
                || restarted_at.is_some_and(|at| now - at < RESTART_EFFECT_MS)
        };
        let missing = || replicas.iter().filter(is_missing);
        let unexpected = || missing().filter(|it| cluster.image.broker_mode(it.node_id) != BrokerMode::Maintenance);
        let is_connecting = self.first_checked_at.is_none_or(|at| (at..at + CONNECT_MS).contains(&now));
        let usable = replicas.iter().filter(|it| is_usable(it) || (is_connecting && !is_alive(it.node_id))).count();
        let required = write_quorum(replicas.len(), min_insync_replicas);
        let in_sync = replicas.len() - missing().count();
        let has_leader = observed.leader.is_some() && partition.has_majority(is_alive);

        let previous = self.shortages.get(&id);
        let previous_since = previous.filter(|it| it.state != State::InMaintenance).map(|it| it.since);
        let since = self.start(now, previous_since, unexpected().any(has_failed));
        let unavailable_since =
            (!has_leader || in_sync < required).then(|| previous.and_then(|it| it.unavailable_since).unwrap_or(now));
        let has_lasted = unavailable_since.is_some_and(|since| now - since >= GRACE_MS);
        let is_unavailable = has_lasted || (unavailable_since.is_some() && usable < required);
        let state = match is_unavailable {
            true if (has_lasted && !has_leader) || usable < majority(replicas.len()) => State::Offline,
            true => State::UnderMinInSyncReplicas,
            false if unexpected().next().is_none() => State::InMaintenance,
            false if now - since >= GRACE_MS => State::UnderReplicated,
            false => State::Healthy,
        };
        Some(Shortage { since, unavailable_since, state })
    }

    fn check_metadata(&mut self, evidence: Evidence<'_>) -> Option<Problem> {
        let (cluster, now) = (evidence.cluster, evidence.cluster.observed.now_ms);
        let has_quorum = has_metadata_quorum(cluster);
        self.metadata_leaderless_since = (!has_quorum || cluster.observed.metadata.leader.is_none())
            .then(|| self.metadata_leaderless_since.unwrap_or(now));
        self.metadata_leaderless_since.filter(|since| !has_quorum || now - since >= GRACE_MS)?;
        let voters = &metadata_partition(cluster).replicas;
        let reachable = voters.iter().filter(|voter| cluster.observed.brokers.contains_key(&voter.node_id)).count();
        let detail = format!(
            "{reachable} of its {} voters are reachable. Until a majority elects a leader, topics, users and settings \
             cannot change. This is one broker's view: if it is cut off, the others may still serve.",
            voters.len()
        );
        let remedy = "Start the brokers that are down, or restore the network between them. If they are lost for good, \
                      see `leat broker recover`.";
        Some(problem(ProblemKind::NoMetadataLeader, "The metadata has no leader".to_owned(), detail, remedy))
    }
}

fn describe(
    offline: AffectedPartitions,
    under_min: AffectedPartitions,
    under_replicated: AffectedPartitions,
) -> impl Iterator<Item = Problem> {
    let describe = |affected: AffectedPartitions, kind, state: &str, detail: &str, remedy: &str| {
        let summary = format!("{} {state}", subject(affected.count, "partition"));
        (affected.count > 0).then(|| Problem { topics: affected.topics, ..problem(kind, summary, detail, remedy) })
    };
    let offline = describe(
        offline,
        ProblemKind::OfflinePartitions,
        "offline",
        "A partition without a leader and a majority of its replicas cannot be written or read.",
        "Start the brokers that are down. If their data is lost for good, force a recovery.",
    );
    let offline = offline.map(|problem| Problem { command: Some("leat topic recover".to_owned()), ..problem });
    let under_min = describe(
        under_min,
        ProblemKind::UnderMinInSyncReplicas,
        "short of in-sync replicas",
        "Writes with acks=all fail or wait until a majority, and `min.insync.replicas`, is in sync.",
        "Start the brokers that are down, or lower the topic's `min.insync.replicas`.",
    );
    let under_replicated = describe(
        under_replicated,
        ProblemKind::UnderReplicatedPartitions,
        "under-replicated",
        "A replica is down or behind. Clients are served, but a further failure may stop them.",
        "Replicas catch up by themselves once their brokers are running.",
    );
    [offline, under_min, under_replicated].into_iter().flatten()
}
