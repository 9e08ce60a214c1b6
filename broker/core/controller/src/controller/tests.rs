use leat_cluster_api::{BalancerState, Disk};
use leat_metadata::LEAT_FEATURE_NAME;
use leat_metadata::record::{
    BrokerMode, BrokerModeChanged, BrokerRegistered, FeatureSet, Kind, MetadataReplica, PartitionReassigned,
    PartitionsPinned, Placement, ReassignmentCompleted, TopicCreated,
};
use leat_protocol::Uuid;

use super::*;
use crate::{BrokerObservation, Observations, PartitionObservation, Settings};

const TOPIC: Uuid = Uuid::from_u128(1);
const DELAY_MS: i64 = 60_000;
const PARTITION_BYTES: u64 = 1 << 30;

/// A cluster with one topic, in which moves complete only on request.
struct Fixture {
    image: Image,
    observed: Observations,
    settings: Settings,
    controller: Controller,
    partition_bytes: u64,
}

impl Fixture {
    /// The brokers are numbered from 1. The partitions take the given replicas in turn.
    fn new(broker_count: i32, partition_count: usize, replicas: &[&[i32]]) -> Fixture {
        let settings = Settings {
            is_balancing_enabled: true,
            delay_ms: DELAY_MS as u64,
            moves_max: 2,
            tolerance_percent: 10,
            disk_high_percent: 80,
            disk_low_percent: 10,
            rebalances_leaders: true,
            accepts_missing_racks: false,
            min_insync_replicas: 1,
        };
        let voter = |node_id| MetadataReplica { node_id, replica_id: node_id as u64 };
        let observed = Observations { initial_voters: (1..=broker_count).map(voter).collect(), ..Default::default() };
        let (image, controller) = (Image::default(), Controller::default());
        let mut fixture = Fixture { image, observed, settings, controller, partition_bytes: PARTITION_BYTES };
        for node_id in 1..=broker_count {
            let levels = BrokerRegistered { min_supported_level: 1, max_supported_level: 4, ..Default::default() };
            fixture.apply(Kind::BrokerRegistered(BrokerRegistered { node_id, ..levels }));
            fixture.start(node_id);
        }
        fixture.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.into(), level: 4 }));
        let partitions = replicas.iter().cycle().take(partition_count).map(|it| Placement::new(it.to_vec())).collect();
        let id = TOPIC.as_bytes().to_vec();
        fixture.apply(Kind::TopicCreated(TopicCreated {
            name: "t".into(),
            id,
            partitions,
            configs: Vec::new(),
            ..Default::default()
        }));
        fixture
    }

    fn apply(&mut self, kind: Kind) {
        self.image.apply(&kind.into()).unwrap();
    }

    fn start(&mut self, node: i32) {
        let incarnation = self.observed.now_ms as u64;
        let broker = BrokerObservation { incarnation, is_writable: true, has_reported: true, disk: None };
        self.observed.brokers.insert(node, broker);
    }

    /// Gives brokers 1, 2 and so on one rack each.
    fn set_racks(&mut self, racks: &str) {
        for (node_id, rack) in (1..).zip(racks.chars()) {
            let levels = BrokerRegistered { min_supported_level: 1, max_supported_level: 4, ..Default::default() };
            self.apply(Kind::BrokerRegistered(BrokerRegistered { node_id, rack: Some(rack.into()), ..levels }));
        }
    }

    fn set_mode(&mut self, node_id: i32, mode: BrokerMode, allows_fewer_replicas: bool) {
        let record = BrokerModeChanged { node_id, mode: mode as i32, allows_fewer_replicas, ..Default::default() };
        self.apply(Kind::BrokerModeChanged(record));
    }

    /// An operator's move, or its cancellation.
    fn reassign(&mut self, partition: i32, target: Option<&[i32]>) {
        let target = target.map(|nodes| Placement::manual(nodes.to_vec()));
        let topic_id = TOPIC.as_bytes().to_vec();
        self.apply(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition, target }));
    }

    fn pin(&mut self, partition: i32) {
        let topic_id = TOPIC.as_bytes().to_vec();
        self.apply(Kind::PartitionsPinned(PartitionsPinned { topic_id, partitions: vec![partition], is_pinned: true }));
    }

    fn partitions(&self) -> Vec<(i32, leat_metadata::Partition)> {
        (0..).zip(self.image.topic_by_id(TOPIC).unwrap().partitions.clone()).collect()
    }

    /// Each moving partition, with the brokers that it adds.
    fn moving(&self) -> Vec<(i32, Vec<i32>)> {
        let moving = self.partitions().into_iter().filter(|(_, it)| it.adding().next().is_some());
        moving.map(|(index, it)| (index, it.adding().map(|replica| replica.node_id).collect())).collect()
    }

    fn replica_count(&self, node: i32) -> usize {
        self.partitions().iter().filter(|(_, it)| it.replica_on(node).is_some()).count()
    }

    /// Advances the clock, and returns the controller's records without applying them.
    fn plan_after(&mut self, elapsed_ms: i64) -> Vec<Record> {
        self.observed.now_ms += elapsed_ms;
        for (index, partition) in self.partitions() {
            let holders = moves::nodes(partition.reassignment.as_ref().map_or(&partition.replicas, |it| &it.original));
            let in_sync: Vec<i32> =
                holders.iter().copied().filter(|it| self.observed.brokers.contains_key(it)).collect();
            let leader = in_sync.first().copied().filter(|_| in_sync.len() * 2 > holders.len());
            let replica_bytes = in_sync.iter().map(|node| (*node, self.partition_bytes)).collect();
            self.observed.partitions.insert((TOPIC, index), PartitionObservation { leader, in_sync, replica_bytes });
        }
        let cluster = Cluster { image: &self.image, observed: &self.observed, settings: &self.settings };
        if self.controller.is_due(cluster) { self.controller.step(cluster) } else { Vec::new() }
    }

    /// Steps until the controller has nothing to add. Returns the number of records.
    fn run_after(&mut self, elapsed_ms: i64) -> usize {
        let records = self.plan_after(elapsed_ms);
        records.iter().for_each(|record| assert!(self.image.apply(record).is_ok(), "{record:?}"));
        if records.is_empty() { 0 } else { records.len() + self.run_after(0) }
    }

    /// Completes the moves that have a leader and live targets, and any change of voters.
    fn complete(&mut self) {
        let metadata = (Uuid::nil(), 0, self.image.metadata().clone());
        for (id, index, it) in self.partitions().into_iter().map(|(index, it)| (TOPIC, index, it)).chain([metadata]) {
            let is_alive = |node| self.observed.brokers.contains_key(&node);
            if it.reassignment.is_some() && it.has_majority(is_alive) && it.adding().all(|it| is_alive(it.node_id)) {
                let (topic_id, replica_ids) = (id.as_bytes().to_vec(), it.target_ids());
                let record = ReassignmentCompleted {
                    topic_id,
                    partition: index,
                    replica_ids,
                    index: 1,
                    term: 1,
                    voter_ids: Vec::new(),
                };
                self.apply(Kind::ReassignmentCompleted(record));
            }
        }
    }

    /// Runs for 50 rounds of a second, in each of which the moves complete.
    fn settle(&mut self) {
        for _ in 0..50 {
            self.run_after(1000);
            self.complete();
        }
    }

    fn state(&self) -> BalancerState {
        self.controller.status(Cluster { image: &self.image, observed: &self.observed, settings: &self.settings }).state
    }

    fn brokers(&self) -> Vec<i32> {
        self.image.brokers().map(|broker| broker.node_id).collect()
    }
}

const ON_THREE: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];

#[test]
fn balancing_waits_for_a_stable_cluster_and_then_rests() {
    let mut it = Fixture::new(5, 30, ON_THREE);
    assert_eq!(it.run_after(0) + it.run_after(DELAY_MS - 1), 0);
    it.start(2);
    assert_eq!(it.run_after(0) + it.run_after(DELAY_MS - 1), 0, "a restart resets the delay");
    it.reassign(0, Some(&[1, 2, 4]));
    assert_eq!((it.run_after(0) + it.run_after(9 * DELAY_MS), it.state()), (0, BalancerState::Waiting));
    it.complete();
    it.run_after(0);
    it.run_after(DELAY_MS);
    assert_eq!((it.moving().len(), it.state()), (2, BalancerState::Balancing));
    // Another leader continues.
    it.controller = Controller::default();
    it.run_after(0);
    it.run_after(DELAY_MS);
    it.settle();
    assert!((1..=5).all(|node| it.replica_count(node).abs_diff(18) <= 1));
    assert_eq!((it.run_after(100 * DELAY_MS), it.state()), (0, BalancerState::Balanced));
    it.observed.now_ms += DELAY_MS - 1;
    let cluster = Cluster { image: &it.image, observed: &it.observed, settings: &it.settings };
    assert!(!it.controller.is_due(cluster), "an idle cluster is not observed");
}

#[test]
fn a_cancelled_move_is_not_restarted_for_an_hour() {
    let mut it = Fixture::new(2, 2, &[&[1]]);
    it.pin(0);
    it.run_after(0);
    it.run_after(DELAY_MS);
    assert_eq!(it.moving(), [(1, vec![2])]);
    it.reassign(1, None);
    it.complete();
    assert_eq!((it.run_after(0) + it.run_after(59 * DELAY_MS), it.state()), (0, BalancerState::Waiting));
    assert_eq!(it.run_after(DELAY_MS), 1);
}

#[test]
fn a_move_to_a_lost_broker_is_cancelled_but_an_operators_is_not() {
    let mut it = Fixture::new(4, 12, ON_THREE);
    it.run_after(0);
    it.run_after(DELAY_MS);
    let pinned = (0..).find(|index| it.partitions()[*index as usize].1.reassignment.is_none()).unwrap();
    it.reassign(pinned, Some(&[1, 2, 4]));
    it.observed.brokers.remove(&4);
    assert_eq!(it.run_after(0) + it.run_after(5 * DELAY_MS - 1), 0);
    assert_eq!((it.run_after(1000), it.moving()), (2, vec![(pinned, vec![4])]));
}

#[test]
fn a_full_disk_is_relieved_while_a_broker_is_down() {
    let mut it = Fixture::new(3, 20, &[&[1], &[2]]);
    it.observed.brokers.remove(&3);
    let mut set_disk = |node, total, free| {
        let disk = Disk { total_bytes: total * PARTITION_BYTES, free_bytes: free * PARTITION_BYTES };
        it.observed.brokers.get_mut(&node).unwrap().disk = Some(disk);
    };
    set_disk(1, 11, 1);
    set_disk(2, 100, 90);
    assert_eq!(it.run_after(0), 0);
    it.run_after(DELAY_MS);
    assert!(!it.moving().is_empty() && it.moving().iter().all(|(_, added)| *added == [2]));
}

#[test]
fn a_full_disk_is_relieved_of_partitions_that_have_a_replica_on_an_absent_broker() {
    for is_down in [false, true] {
        let mut it = Fixture::new(4, 8, &[&[1, 2, 3]]);
        for (node, free) in [(1, 50), (2, 50), (3, 17), (4, 90)] {
            let disk = Disk { total_bytes: 100 * PARTITION_BYTES, free_bytes: free * PARTITION_BYTES };
            it.observed.brokers.get_mut(&node).unwrap().disk = Some(disk);
        }
        match is_down {
            true => drop(it.observed.brokers.remove(&2)),
            false => it.set_mode(2, BrokerMode::Maintenance, false),
        }
        assert_eq!(it.run_after(0), 0);
        assert_eq!(it.run_after(DELAY_MS), 2);
        it.complete();
        assert_eq!([1, 2, 3, 4].map(|node| it.replica_count(node)), [8, 8, 6, 2]);
    }
}

#[test]
fn a_broker_that_an_operator_has_emptied_is_named_and_left_alone() {
    let mut it = Fixture::new(2, 4, &[&[1], &[1], &[1], &[2]]);
    it.reassign(3, Some(&[1]));
    it.complete();
    assert_eq!(it.run_after(0) + it.run_after(DELAY_MS), 0);
    let status = it.controller.status(Cluster { image: &it.image, observed: &it.observed, settings: &it.settings });
    assert!(status.detail.contains("Broker 2 was emptied"), "{status:?}");
}

#[test]
fn decommissioning_moves_pinned_partitions_past_stalled_ones() {
    let mut it = Fixture::new(6, 12, &[&[1, 2, 3], &[4, 1, 2]]);
    it.settings.is_balancing_enabled = false;
    it.pin(0);
    it.observed.brokers.remove(&1);
    it.set_mode(1, BrokerMode::Decommissioning, false);
    assert_eq!(it.run_after(0), 2);
    let (stalled, target) = it.moving().into_iter().find(|(_, added)| added[0] > 4).unwrap();
    it.observed.brokers.remove(&target[0]);
    it.settle();
    assert!(it.replica_count(1) <= 2 && it.moving().contains(&(stalled, target.clone())));
    it.run_after(5 * DELAY_MS);
    it.settle();
    assert_eq!((it.brokers(), it.replica_count(target[0])), (vec![2, 3, 4, 5, 6], 0));
    assert!(it.partitions().iter().all(|(index, it)| it.is_pinned == (*index == 0) && it.replicas.len() == 3));
}

#[test]
fn decommissioning_waits_for_the_last_broker_of_a_rack_until_it_is_lost() {
    let start = || {
        let mut it = Fixture::new(5, 1, ON_THREE);
        it.set_racks("abcac");
        it.set_mode(3, BrokerMode::Decommissioning, false);
        it
    };
    let mut it = start();
    it.set_mode(5, BrokerMode::Maintenance, false);
    assert_eq!(it.run_after(0) + it.run_after(100 * DELAY_MS), 0);
    it.set_mode(5, BrokerMode::Active, false);
    assert_eq!((it.run_after(0), it.moving()), (1, vec![(0, vec![5])]));

    let mut it = start();
    it.observed.brokers.remove(&5);
    assert_eq!(it.run_after(0) + it.run_after(5 * DELAY_MS - 1), 0);
    assert_eq!((it.run_after(1000), it.moving()), (1, vec![(0, vec![4])]));
}

#[test]
fn decommissioning_moves_nothing_to_a_broker_whose_free_space_is_unknown() {
    let mut it = Fixture::new(4, 1, ON_THREE);
    it.observed.brokers.get_mut(&4).unwrap().has_reported = false;
    it.set_mode(3, BrokerMode::Decommissioning, false);
    assert_eq!(it.run_after(0), 0);
    it.start(4);
    assert_eq!(it.run_after(1000), 1);
}

#[test]
fn decommissioning_moves_many_empty_partitions_at_a_time() {
    let mut it = Fixture::new(4, 150, ON_THREE);
    it.partition_bytes = 0;
    it.set_mode(3, BrokerMode::Decommissioning, false);
    assert_eq!(it.run_after(0) + it.run_after(1000), 100);
    it.complete();
    assert_eq!(it.run_after(0), 50);
}

#[test]
fn decommissioning_gets_past_more_blocked_partitions_than_a_step_plans() {
    let mut replicas: Vec<&[i32]> = vec![&[1, 2, 3]; 2500];
    replicas.push(&[3]);
    let mut it = Fixture::new(3, replicas.len(), &replicas);
    it.set_mode(3, BrokerMode::Decommissioning, false);
    assert_eq!(it.run_after(0) + it.run_after(1000) + it.run_after(1000), 1);
}

#[test]
fn a_move_to_a_decommissioned_broker_gets_another_target() {
    let mut it = Fixture::new(5, 1, ON_THREE);
    it.reassign(0, Some(&[1, 2, 4]));
    it.set_mode(3, BrokerMode::Decommissioning, false);
    it.set_mode(4, BrokerMode::Decommissioning, false);
    it.run_after(0);
    assert_eq!(it.moving(), [(0, vec![5])]);
    it.settle();
    assert_eq!(it.brokers(), [1, 2, 5]);
}

#[test]
fn replicas_are_dropped_only_if_allowed_and_no_broker_is_left() {
    let mut it = Fixture::new(4, 3, ON_THREE);
    it.observed.brokers.remove(&4);
    it.set_mode(3, BrokerMode::Decommissioning, true);
    assert_eq!(it.run_after(0) + it.run_after(100 * DELAY_MS), 0, "broker 4 may return");
    it.set_mode(3, BrokerMode::Decommissioning, false);
    it.set_mode(4, BrokerMode::Decommissioning, false);
    it.settle();
    assert_eq!((it.brokers(), it.replica_count(3)), (vec![1, 2, 3], 3));
    it.set_mode(3, BrokerMode::Decommissioning, true);
    it.settle();
    assert_eq!(it.brokers(), [1, 2]);
}

#[test]
fn a_broker_stays_registered_while_the_metadata_needs_its_vote() {
    let mut it = Fixture::new(3, 1, &[&[2]]);
    it.observed.brokers.remove(&1);
    it.set_mode(3, BrokerMode::Decommissioning, false);
    assert_eq!(it.run_after(0), 0);
    it.start(1);
    assert_eq!((it.run_after(0), it.brokers()), (1, vec![1, 2]));
}

#[test]
fn an_operators_concurrent_change_rejects_the_controllers_record() {
    let changes: [fn(&mut Fixture); 3] =
        [|it| it.pin(0), |it| it.reassign(0, Some(&[3, 2, 1])), |it| it.set_mode(1, BrokerMode::Active, false)];
    for change in changes {
        let mut it = Fixture::new(4, 1, ON_THREE);
        it.set_mode(1, BrokerMode::Decommissioning, false);
        let records = it.plan_after(0);
        assert!(it.image.clone().apply(&records[0]).is_ok());
        change(&mut it);
        assert!(it.image.apply(&records[0]).is_err());
    }
    let mut it = Fixture::new(4, 1, ON_THREE);
    it.set_mode(4, BrokerMode::Decommissioning, false);
    let unregistration = it.plan_after(0).remove(0);
    it.set_mode(4, BrokerMode::Active, false);
    assert!(it.image.apply(&unregistration).is_err());
}

#[test]
fn balancing_waits_for_a_missing_rack_unless_that_is_accepted() {
    let mut it = Fixture::new(2, 4, &[&[1]]);
    for (node_id, rack) in [(1, Some("a".into())), (2, None)] {
        let levels = BrokerRegistered { min_supported_level: 1, max_supported_level: 5, ..Default::default() };
        it.apply(Kind::BrokerRegistered(BrokerRegistered { node_id, rack, ..levels }));
    }
    it.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.into(), level: 5 }));
    for is_accepted in [false, true] {
        it.settings.accepts_missing_racks = is_accepted;
        it.run_after(0);
        it.run_after(DELAY_MS);
        assert_eq!(it.moving().is_empty(), !is_accepted);
    }
}
