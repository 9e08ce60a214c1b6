//! Moves the replicas of a lost broker to other brokers, and changes the metadata voters. Runs on
//! the metadata leader.
//!
//! Nothing moves unless a majority of the brokers is alive: a partitioned minority must not rebuild
//! the whole cluster. Only a partition with a leader can change its replicas.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use leat_metadata::record::{BrokerMode, Kind, PartitionReassigned, Placement};
use leat_metadata::{Image, Partition, Placer, Record, Topic};
use leat_storage::GroupId;
use tokio::sync::watch;

use super::internal::{self, DrainedBrokers};
use crate::peers::{LeaderReport, LiveNodes};
use crate::server::Server;

/// Time between liveness checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A broker that has been absent for longer is "down" and does not become a metadata voter. It is
/// "lost", and its replicas move, only after the configured repair delay.
const BROKER_DOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of concurrent reassignments, including those started by an administrator. Stalled
/// reassignments do not count.
const CONCURRENT_REASSIGNMENTS_MAX: usize = 10;

/// Checks for absent brokers periodically and commits the repairs, until `stop` is set.
pub async fn run(server: Arc<Server>, mut stop: watch::Receiver<bool>) {
    let (mut absent, mut drained) = (AbsenceTracker::default(), DrainedBrokers::default());
    // Otherwise a drain that starts before the first check would go unnoticed.
    drained.update(&server.image());
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let (image, alive) = (server.image(), server.peers.alive());
        absent.update(&image, &alive);
        drained.update(&image);
        let repair_delay = Duration::from_millis(server.config().leat_replica_repair_after_ms);
        let lost = absent.lost(&image, repair_delay);
        if !server.metadata.is_ready_leader() {
            continue;
        }
        let down = absent.absent_longer_than(BROKER_DOWN_TIMEOUT);
        let plan_voters = |image: &Image| image.plan_voters(&server.initial_voters(), &down, &lost);
        if plan_voters(&image).is_some() {
            tracing::info!(?down, ?lost, "changing the metadata voters");
            server.commit_best_effort(|image| plan_voters(image).into_iter().collect()).await;
        }
        let writable = server.peers.writable();
        let has_leader = |group: GroupId| server.leader_of(group).is_some();
        let grow = |image: &Image, count: usize| {
            internal::grow(image, &server.config(), &writable, &drained, count, has_leader)
        };
        if !grow(&image, 1).is_empty() {
            let plan = |image: &Image| {
                let records = grow(
                    image,
                    CONCURRENT_REASSIGNMENTS_MAX
                        .saturating_sub(active_reassignment_count(image, &writable, has_leader)),
                );
                if !records.is_empty() {
                    tracing::info!(partitions = records.len(), "adding replicas to internal topics");
                }
                records
            };
            server.commit_best_effort(plan).await;
        }
        if lost.is_empty() {
            continue;
        }
        let plan = |image: &Image| {
            let records = plan(image, &writable, &lost, |group| server.leader_of(group));
            if !records.is_empty() {
                tracing::info!(
                    ?lost,
                    partitions = records.len(),
                    "moving the replicas of lost brokers to other brokers"
                );
            }
            records
        };
        server.commit_best_effort(plan).await;
    }
}

/// The number of consecutive checks in which each broker was absent. Counting checks instead of
/// time keeps a process that was stalled from mistaking its own absence for that of the others.
#[derive(Debug, Default)]
struct AbsenceTracker(HashMap<i32, u32>);

impl AbsenceTracker {
    fn update(&mut self, image: &Image, alive: &LiveNodes) {
        // An initial voter that has never started is not a broker.
        let nodes = image.brokers().map(|broker| broker.node_id).chain(image.metadata().nodes());
        let missing = nodes.filter(|node| !alive.contains_key(node));
        self.0 = missing.map(|node| (node, self.0.get(&node).map_or(1, |checks| checks.saturating_add(1)))).collect();
    }

    /// The brokers whose replicas should move. One in maintenance is expected to return.
    fn lost(&self, image: &Image, repair_delay: Duration) -> Vec<i32> {
        let mut lost = if repair_delay.is_zero() { Vec::new() } else { self.absent_longer_than(repair_delay) };
        lost.retain(|node| image.broker_mode(*node) != BrokerMode::Maintenance);
        lost
    }

    fn absent_longer_than(&self, duration: Duration) -> Vec<i32> {
        self.0.iter().filter(|(_, checks)| CHECK_INTERVAL * **checks > duration).map(|(node, _)| *node).collect()
    }
}

/// The number of reassignments that can make progress: the partition has a leader and all its
/// target brokers are up.
fn active_reassignment_count(image: &Image, alive: &LiveNodes, has_leader: impl Fn(GroupId) -> bool) -> usize {
    let can_progress = |topic: &Topic, index: i32, partition: &Partition| {
        partition.reassignment.is_some()
            && partition.replicas.iter().all(|replica| alive.contains_key(&replica.node_id))
            && has_leader(GroupId { topic_id: topic.id, partition: index })
    };
    let count_moves =
        |topic: &Topic| (0..).zip(&topic.partitions).filter(|(index, it)| can_progress(topic, *index, it)).count();
    image.topics().map(|topic| count_moves(topic)).sum()
}

/// Plans the replacement of lost brokers in the next few partitions.
fn plan(
    image: &Image,
    alive: &LiveNodes,
    lost: &[i32],
    leader_of: impl Fn(GroupId) -> Option<LeaderReport>,
) -> Vec<Record> {
    let is_alive = |node: i32| alive.contains_key(&node);
    let is_lost = |node: i32| lost.contains(&node);
    let live_broker_count = image.brokers().filter(|broker| is_alive(broker.node_id)).count();
    if live_broker_count * 2 <= image.brokers().count() {
        return Vec::new();
    }
    let partitions = || {
        image
            .topics()
            .flat_map(|topic| (0..).zip(&topic.partitions).map(move |(index, partition)| (&**topic, index, partition)))
    };
    let has_lost_replica = |partition: &Partition| partition.replicas.iter().any(|replica| is_lost(replica.node_id));
    let in_progress = active_reassignment_count(image, alive, |group| leader_of(group).is_some());
    let is_candidate = |node: &i32| is_alive(*node) && image.broker_mode(*node) == BrokerMode::Active;
    let candidates: Vec<i32> = image.brokers().map(|broker| broker.node_id).filter(is_candidate).collect();
    let can_repair = |(topic, index, partition): &(&Topic, i32, &Partition)| {
        let is_spare = |node: &i32| partition.replicas.iter().all(|replica| replica.node_id != *node);
        // If the partition's leader still has the broker in sync, only this node has lost contact
        // with it.
        let is_out_of_sync = |report: LeaderReport| !report.in_sync.iter().any(|node| is_lost(*node));
        has_lost_replica(partition)
            && partition.has_majority(is_alive)
            && candidates.iter().any(is_spare)
            && leader_of(GroupId { topic_id: topic.id, partition: *index }).is_some_and(is_out_of_sync)
    };
    let to_repair = partitions().filter(can_repair).take(CONCURRENT_REASSIGNMENTS_MAX.saturating_sub(in_progress));
    let (mut placer, mut current_topic) = (None, None);
    let repair = |(topic, index, partition): (&Topic, i32, &Partition)| {
        let placer = placer.get_or_insert_with(|| Placer::new(image, is_alive));
        if current_topic.replace(topic.id) != Some(topic.id) {
            placer.start_topic(&topic.partitions);
            placer.set_role(topic.role);
        }
        let target = Some(Placement::new(placer.replace(partition, is_lost)));
        let topic_id = topic.id.as_bytes().to_vec();
        image.conditional(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition: index, target }))
    };
    to_repair.map(repair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use leat_metadata::record::{BrokerJoined, BrokerRegistered, MetadataReplica, ReassignmentCompleted, TopicCreated};
    use leat_protocol::Uuid;

    /// Builds an image with brokers numbered from 0 and one topic with the given replica
    /// assignments.
    fn cluster(brokers: i32, partitions: &[&[i32]]) -> Image {
        let mut image = Image::default();
        for node_id in 0..brokers {
            image.apply(&Kind::BrokerRegistered(BrokerRegistered { node_id, ..Default::default() }).into()).unwrap();
        }
        let partitions = partitions.iter().map(|nodes| Placement::new(nodes.to_vec())).collect();
        let id = Uuid::from_u128(1).as_bytes().to_vec();
        let record = TopicCreated { name: "t".into(), id, partitions, configs: Vec::new(), ..Default::default() };
        image.apply(&Kind::TopicCreated(record).into()).unwrap();
        image
    }

    fn alive(nodes: &[i32]) -> LiveNodes {
        nodes.iter().map(|&node| (node, 0)).collect()
    }

    /// The target brokers of each partition after the next plan.
    fn replicas_after_repair(image: &mut Image, live: &[i32], lost: &[i32]) -> Vec<Vec<i32>> {
        let alive = alive(live);
        let leader_of = |group: GroupId| {
            let nodes = image.topic("t")?.partition(group.partition)?.nodes();
            let in_sync: Vec<i32> = nodes.into_iter().filter(|node| live.contains(node)).collect();
            Some(LeaderReport { leader: *in_sync.first()?, epoch: 1, in_sync, log_start: 0 })
        };
        for record in plan(image, &alive, lost, leader_of) {
            image.apply(&record).unwrap();
        }
        let partitions = image.topic("t").unwrap().partitions.iter();
        partitions.map(|partition| partition.replicas.iter().map(|replica| replica.node_id).collect()).collect()
    }

    #[test]
    fn lost_broker_is_replaced_but_down_broker_is_not() {
        let mut image = cluster(5, &[&[0, 1, 2], &[2, 3, 4], &[0, 1, 3]]);
        assert_eq!(replicas_after_repair(&mut image, &[0, 1, 3, 4], &[]), [[0, 1, 2], [2, 3, 4], [0, 1, 3]]);
        assert_eq!(replicas_after_repair(&mut image, &[0, 1, 3, 4], &[2]), [[0, 1, 4], [1, 3, 4], [0, 1, 3]]);
    }

    #[test]
    fn nothing_moves_while_half_of_the_brokers_are_down() {
        let mut image = cluster(4, &[&[0, 1, 2]]);
        assert_eq!(replicas_after_repair(&mut image, &[0, 1], &[2]), [[0, 1, 2]]);
        assert_eq!(replicas_after_repair(&mut image, &[0, 1, 3], &[2]), [[0, 1, 3]]);
    }

    #[test]
    fn partition_without_majority_or_spare_broker_is_not_moved() {
        let mut image = cluster(3, &[&[2], &[0, 1, 2], &[2, 0]]);
        assert_eq!(replicas_after_repair(&mut image, &[0, 1], &[2]), [vec![2], vec![0, 1, 2], vec![2, 0]]);
    }

    #[test]
    fn broker_in_sync_with_the_leader_keeps_its_replica() {
        let image = cluster(4, &[&[0, 1, 2]]);
        let report = |in_sync: &[i32]| LeaderReport { leader: 0, epoch: 1, in_sync: in_sync.to_vec(), log_start: 0 };
        let move_count = |in_sync: &[i32]| plan(&image, &alive(&[0, 1, 3]), &[2], |_| Some(report(in_sync))).len();
        assert_eq!((move_count(&[0, 1, 2]), move_count(&[0, 1])), (0, 1));
    }

    #[test]
    fn concurrent_reassignments_are_limited() {
        let all: Vec<&[i32]> = vec![&[0, 1, 2]; 25];
        let mut image = cluster(5, &all);
        let mut remaining = |live: &[i32], lost: &[i32]| {
            let assignments = replicas_after_repair(&mut image, live, lost);
            assignments.iter().filter(|nodes| nodes.iter().any(|node| lost.contains(node))).count()
        };
        assert_eq!(remaining(&[0, 1, 3, 4], &[2]), 15);
        assert_eq!(remaining(&[0, 1, 3, 4], &[2]), 15, "the first moves are still in progress");
        // One of the two target brokers is lost too. The other takes over its share.
        assert_eq!(remaining(&[0, 1, 3], &[2, 4]), 15);
    }

    #[test]
    fn broker_is_lost_after_continuous_absence() {
        let (image, mut absent) = (cluster(3, &[&[0]]), AbsenceTracker::default());
        let after = Duration::from_secs(3);
        let mut lost = |live: &[i32]| {
            absent.update(&image, &alive(live));
            absent.absent_longer_than(after)
        };
        for live in [&[0, 1][..], &[0, 1], &[0, 1], &[0, 1, 2], &[0, 1], &[0, 1], &[0, 1]] {
            assert!(lost(live).is_empty());
        }
        assert_eq!(lost(&[0, 1]), [2]);
    }

    /// The metadata voters once no further change is needed.
    fn settled_voters(image: &mut Image, down: &[i32], lost: &[i32]) -> Vec<i32> {
        while let Some(record) = image.plan_voters(&[], down, lost) {
            image.apply(&record).unwrap();
        }
        let mut voters: Vec<i32> = image.metadata().replicas.iter().map(|replica| replica.node_id).collect();
        voters.sort_unstable();
        voters
    }

    fn join(image: &mut Image, node_id: i32) {
        let initial_voters = (0..3).map(|id| MetadataReplica { node_id: id, replica_id: id as u64 + 1 }).collect();
        image
            .apply(&Kind::BrokerJoined(BrokerJoined { node_id, initial_voters, ..Default::default() }).into())
            .unwrap();
    }

    /// Completes the pending voter change.
    fn complete_change(image: &mut Image) {
        let (topic_id, replica_ids) = (Uuid::nil().as_bytes().to_vec(), image.metadata().target_ids());
        let completed = ReassignmentCompleted { topic_id, replica_ids, ..Default::default() };
        image.apply(&Kind::ReassignmentCompleted(completed).into()).unwrap();
    }

    #[test]
    fn lost_voter_is_replaced_only_by_a_live_broker() {
        let mut image = cluster(3, &[&[0]]);
        assert!(settled_voters(&mut image, &[2], &[2]).is_empty(), "the metadata does not list its initial voters");
        join(&mut image, 3);
        complete_change(&mut image);
        assert_eq!(settled_voters(&mut image, &[3], &[]), [0, 1, 2]);
        // With a fifth broker there would be five voters, if the fourth were not down.
        join(&mut image, 4);
        assert_eq!(image.metadata().replicas.len(), 5);
        assert_eq!(settled_voters(&mut image, &[3], &[]), [0, 1, 2]);
        complete_change(&mut image);
        assert_eq!(settled_voters(&mut image, &[2, 3], &[]), [0, 1, 2], "it may come back");
        assert_eq!(settled_voters(&mut image, &[2, 3], &[2]), [0, 1, 4]);
        complete_change(&mut image);
        assert_eq!(settled_voters(&mut image, &[1, 2, 3], &[1, 2]), [0, 1, 4], "no broker is left to replace it");
        assert_eq!(settled_voters(&mut image, &[], &[]), [0, 1, 2, 3, 4]);
    }
}
