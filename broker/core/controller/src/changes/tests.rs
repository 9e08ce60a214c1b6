//! Each change is planned, applied to an image and planned again.

use leat_cluster_api::{Assignment, Change, Disk, Plan};
use leat_metadata::record::{
    BrokerConfigChanged, BrokerMode, BrokerRegistered, BrokerUnregistered, ConfigEntry, FeatureSet, MetadataReplica,
    Placement, TopicCreated,
};
use leat_metadata::{Batch, Image, Kind, LEAT_FEATURE_NAME, SUPPORTED_LEVELS};
use leat_protocol::Uuid;

use super::selection::all_partitions;
use super::{PlannedChange, RECORDS_MAX, plan};
use crate::{BrokerObservation, Cluster, Observations, PartitionObservation, Settings};

const PARTITION_BYTES: u64 = 1000;

struct Fixture {
    image: Image,
    observed: Observations,
    settings: Settings,
}

impl Fixture {
    /// Brokers 1 to `brokers`, of which the first three vote. Brokers 1 and 4 share a rack.
    fn new(brokers: i32, level: u32) -> Fixture {
        let settings = Settings {
            is_balancing_enabled: level >= 4,
            delay_ms: 0,
            moves_max: 10,
            tolerance_percent: 10,
            disk_high_percent: 80,
            disk_low_percent: 10,
            rebalances_leaders: true,
            accepts_missing_racks: false,
            min_insync_replicas: 1,
        };
        let mut fixture = Fixture { image: Image::default(), observed: Observations::default(), settings };
        for node in 1..=brokers {
            fixture.register(node, 4);
        }
        let voter = |node_id| MetadataReplica { node_id, replica_id: node_id as u64 };
        fixture.observed.initial_voters = (1..=3).map(voter).collect();
        fixture.observed.metadata =
            PartitionObservation { leader: Some(1), in_sync: vec![1, 2, 3], replica_bytes: Vec::new() };
        fixture.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.into(), level }));
        fixture
    }

    fn register(&mut self, node_id: i32, max_level: u32) {
        let rack = Some(format!("rack-{}", node_id % 3));
        let broker = BrokerRegistered {
            node_id,
            rack,
            min_supported_level: 1,
            max_supported_level: max_level,
            ..Default::default()
        };
        self.apply(Kind::BrokerRegistered(broker));
        let disk = Some(Disk { total_bytes: 1 << 40, free_bytes: 1 << 39 });
        let observation = BrokerObservation { incarnation: 1, is_writable: true, has_reported: true, disk };
        self.observed.brokers.insert(node_id, observation);
    }

    fn apply(&mut self, kind: Kind) {
        self.image.apply(&kind.into()).unwrap();
    }

    /// Adds a topic whose replicas are in sync, and led by the first.
    fn with_topic(mut self, name: &str, partitions: &[&[i32]]) -> Fixture {
        let id = Uuid::from_u128(self.image.topic_count() as u128 + 1);
        for (index, nodes) in (0..).zip(partitions) {
            let replica_bytes = nodes.iter().map(|node| (*node, PARTITION_BYTES)).collect();
            let observation = PartitionObservation { leader: Some(nodes[0]), in_sync: nodes.to_vec(), replica_bytes };
            self.observed.partitions.insert((id, index), observation);
        }
        let partitions = partitions.iter().map(|nodes| Placement::new(nodes.to_vec())).collect();
        let topic = TopicCreated {
            name: name.into(),
            id: id.as_bytes().to_vec(),
            partitions,
            configs: Vec::new(),
            ..Default::default()
        };
        self.apply(Kind::TopicCreated(topic));
        self
    }

    fn stop(&mut self, node: i32) {
        self.observed.brokers.remove(&node);
        for partition in self.observed.partitions.values_mut().chain([&mut self.observed.metadata]) {
            partition.in_sync.retain(|other| *other != node);
            partition.leader = partition.in_sync.first().copied();
        }
    }

    fn try_plan(&self, change: &Change) -> Result<PlannedChange, String> {
        let cluster = Cluster { image: &self.image, observed: &self.observed, settings: &self.settings };
        plan(cluster, change).map_err(|error| error.message)
    }

    /// Executes a change, and checks that a retry has no effect.
    #[track_caller]
    fn execute(&mut self, change: &Change) -> Plan {
        let PlannedChange { plan, records, .. } = self.try_plan(change).unwrap();
        assert!(plan.has_effect, "{plan:?}");
        for record in &records {
            self.image.apply(record).unwrap();
        }
        self.assert_no_effect(change);
        plan
    }

    #[track_caller]
    fn assert_no_effect(&self, change: &Change) {
        let again = self.try_plan(change).unwrap();
        assert!(!again.plan.has_effect && again.records.is_empty() && again.elections.is_empty(), "{again:?}");
    }

    #[track_caller]
    fn assert_rejected(&self, change: &Change, expected: &str) {
        let error = self.try_plan(change).map(|planned| planned.plan).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    /// Each partition's brokers, and whether it is pinned.
    fn placements(&self) -> Vec<(Vec<i32>, bool)> {
        all_partitions(&self.image).map(|it| (it.nodes(), it.partition.is_pinned)).collect()
    }
}

#[track_caller]
fn assert_warns(plan: &Plan, expected: &[&str]) {
    for expected in expected {
        assert!(plan.warnings.iter().any(|warning| warning.contains(expected)), "{expected}: {:?}", plan.warnings);
    }
}

fn reassign(assignments: &[(&str, i32, &[i32])]) -> Change {
    let assignment = |&(topic, partition, replicas): &(&str, i32, &[i32])| Assignment {
        topic: topic.into(),
        partition,
        replicas: replicas.to_vec(),
    };
    Change::Reassign { assignments: assignments.iter().map(assignment).collect() }
}

fn relocate(from: &[i32], to: &[i32]) -> Change {
    Change::Move { topic: None, partitions: Vec::new(), from: from.to_vec(), to: to.to_vec() }
}

fn factor(replication_factor: u16) -> Change {
    Change::SetReplicationFactor { topic: "t".into(), replication_factor }
}

fn cancel_all() -> Change {
    Change::CancelMoves { topic: None, partitions: Vec::new() }
}

fn pin_all(pinned: bool) -> Change {
    Change::Pin { topic: None, partitions: Vec::new(), pinned }
}

fn maintain(broker: i32, force: bool) -> Change {
    Change::StartMaintenance { broker, force }
}

fn decommission(broker: i32, allow_fewer_replicas: bool) -> Change {
    Change::Decommission { broker, allow_fewer_replicas }
}

#[test]
fn a_reassignment_has_an_exact_plan_and_its_cancellation_restores_everything() {
    let mut cluster = Fixture::new(4, 4).with_topic("t", &[&[1, 2, 3], &[2, 3, 1]]);
    let before = cluster.placements();
    cluster.assert_no_effect(&cancel_all());
    let plan = cluster.execute(&reassign(&[("t", 0, &[4, 2, 3])]));
    assert_eq!((plan.move_count, plan.bytes, &plan.warnings[..]), (1, PARTITION_BYTES, &[][..]));
    assert_eq!((&plan.moves[0].from[..], &plan.moves[0].to[..]), (&[1, 2, 3][..], &[4, 2, 3][..]));
    let loads = plan.brokers.iter().map(|it| {
        [it.replicas_before, it.replicas_after, it.leaders_before, it.leaders_after, it.bytes_before, it.bytes_after]
    });
    let expected =
        [[2, 1, 1, 0, 2000, 1000], [2, 2, 1, 1, 2000, 2000], [2, 2, 0, 0, 2000, 2000], [0, 1, 0, 1, 0, 1000]];
    assert_eq!(Vec::from_iter(loads), expected);
    assert_eq!(cluster.placements()[0], (vec![4, 2, 3], true));

    let plan = cluster.execute(&cancel_all());
    assert_eq!((plan.move_count, plan.bytes), (1, 0));
    assert_warns(&plan, &["balancer may move"]);
    assert_eq!(cluster.placements(), before);
}

#[test]
fn bad_input_is_rejected_with_its_cause() {
    let mut cluster = Fixture::new(4, 4).with_topic("t", &[&[1, 2, 3]]);
    cluster.settings.min_insync_replicas = 2;
    cluster.execute(&decommission(4, false));
    let elect = |topic: Option<&str>, partitions: &[i32]| Change::ElectLeaders {
        topic: topic.map(Into::into),
        partitions: partitions.to_vec(),
    };
    for (change, expected) in [
        (reassign(&[]), "no assignments"),
        (reassign(&[("u", 0, &[1])]), "no topic 'u'"),
        (reassign(&[("t", 1, &[1])]), "no partition 1"),
        (reassign(&[("t", -1, &[1])]), "no partition -1"),
        (reassign(&[("t", 0, &[1, 2, 3]), ("t", 0, &[1, 2, 3])]), "t-0 is listed more than once"),
        (reassign(&[("t", 0, &[])]), "at least one replica"),
        (reassign(&[("t", 0, &[1])]), "min.insync.replicas=2"),
        (reassign(&[("t", 0, &[1, 2, 1])]), "Broker 1 is listed more than once"),
        (reassign(&[("t", 0, &[1, 2, 9])]), "no broker 9"),
        (reassign(&[("t", 0, &[1, 2, 4])]), "Broker 4 is being decommissioned"),
        (relocate(&[], &[]), "A move needs"),
        (relocate(&[1], &[1]), "both a source and a target"),
        (relocate(&[9], &[]), "no broker 9"),
        (relocate(&[1], &[4]), "Broker 4 is being decommissioned"),
        (factor(0), "at least one replica"),
        (factor(1), "min.insync.replicas=2"),
        (factor(4), "choose at most 3"),
        (elect(None, &[0]), "without a topic"),
        (elect(Some("t"), &[0, 0]), "more than once"),
        (maintain(4, true), "being decommissioned"),
        (maintain(9, true), "no broker 9"),
        (Change::EndMaintenance { broker: 4 }, "being decommissioned"),
        (decommission(9, true), "no broker 9"),
        (decommission(3, false), "2 brokers would remain"),
        (Change::RaiseFeatureLevel { level: Some(3) }, "cannot be lowered"),
        (Change::RaiseFeatureLevel { level: Some(99) }, "No broker supports"),
    ] {
        cluster.assert_rejected(&change, expected);
    }
}

#[test]
fn risky_moves_are_warned_of() {
    let mut cluster = Fixture::new(5, 4).with_topic("t", &[&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]]);
    cluster.stop(5);
    cluster.observed.brokers.get_mut(&4).unwrap().disk = Some(Disk { total_bytes: 10_000, free_bytes: 2500 });
    let plan = cluster.execute(&reassign(&[("t", 0, &[1, 2, 4]), ("t", 1, &[1, 5]), ("t", 2, &[1])]));
    let expected = [
        "1 partition will have one replica",
        "1 partition will have two replicas",
        "1 partition will span fewer racks",
        "broker 5 is down",
        "broker 4 will be 85 % full",
    ];
    assert_warns(&plan, &expected);
    assert_eq!(plan.warnings.len(), expected.len());
}

#[test]
fn a_move_to_brokers_also_pins_what_is_already_there() {
    let mut cluster = Fixture::new(4, 4).with_topic("t", &[&[1], &[4]]);
    assert_eq!(cluster.execute(&relocate(&[], &[4])).move_count, 1);
    assert_eq!(cluster.placements(), [(vec![4], true), (vec![4], true)]);
    cluster.execute(&pin_all(false));
    assert_eq!(cluster.execute(&factor(3)).bytes, 4 * PARTITION_BYTES - PARTITION_BYTES * in_place(&cluster));
    assert!(cluster.placements().iter().all(|(nodes, is_pinned)| nodes.len() == 3 && !is_pinned));
    cluster.execute(&pin_all(true));

    /// Broker 1 still has the log of the first partition, so it copies nothing.
    fn in_place(cluster: &Fixture) -> u64 {
        u64::from(cluster.placements()[0].0.contains(&1))
    }
}

#[test]
fn elections_skip_replicas_that_cannot_lead() {
    let mut cluster = Fixture::new(3, 4).with_topic("t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    let elect = Change::ElectLeaders { topic: None, partitions: Vec::new() };
    cluster.assert_no_effect(&elect);
    cluster.stop(3);
    cluster.observed.partitions.values_mut().for_each(|partition| partition.leader = Some(1));
    let planned = cluster.try_plan(&elect).unwrap();
    assert_eq!(planned.elections, [(Uuid::from_u128(1), 1)]);
    assert_eq!((&planned.plan.moves[0].from[..], &planned.plan.moves[0].to[..]), (&[1, 2, 3][..], &[2, 3, 1][..]));
    assert_warns(&planned.plan, &["Skipped 1 partition"]);
}

#[test]
fn maintenance_takes_one_broker_at_a_time_unless_it_is_forced() {
    let mut cluster = Fixture::new(3, 4).with_topic("t", &[&[1, 2, 3], &[2, 3, 1], &[1]]);
    let racing = cluster.try_plan(&maintain(2, false)).unwrap();
    let plan = cluster.execute(&maintain(1, false));
    assert_eq!((plan.move_count, plan.brokers[0].leaders_after, plan.brokers[1].leaders_after), (1, 1, 2));
    assert_warns(&plan, &["replica"]);
    assert!(cluster.image.apply(&racing.records[0]).is_err());
    cluster.assert_rejected(&maintain(2, false), "Broker 1 is in maintenance");

    cluster.stop(1);
    assert_warns(&cluster.execute(&Change::EndMaintenance { broker: 1 }), &["Broker 1 is down"]);
    cluster.assert_rejected(&maintain(2, false), "not safe to stop broker 2");
    assert!(!cluster.execute(&maintain(2, true)).warnings.is_empty());
}

#[test]
fn a_decommissioning_forecasts_its_moves_and_can_be_cancelled_until_it_ends() {
    let mut cluster = Fixture::new(4, 4).with_topic("t", &[&[4, 2, 3], &[2, 3, 4], &[1, 2, 3]]);
    let plan = cluster.execute(&decommission(4, false));
    assert_eq!((plan.move_count, plan.bytes, plan.brokers[3].replicas_after), (2, 2 * PARTITION_BYTES, 0));
    assert_warns(&plan, &["cannot be undone"]);
    assert_eq!(cluster.image.inactive_brokers().next().unwrap().initial_replicas, 2);

    cluster.execute(&reassign(&[("t", 0, &[1, 2, 3]), ("t", 2, &[3, 2, 1])]));
    assert_warns(&cluster.try_plan(&cancel_all()).unwrap().plan, &["decommissioning of broker 4 will start"]);
    assert_eq!(cluster.execute(&Change::CancelDecommission { broker: 4 }).move_count, 1);
    assert_eq!(cluster.image.broker_mode(4), BrokerMode::Active);
    assert_eq!(cluster.placements(), [(vec![4, 2, 3], false), (vec![2, 3, 4], false), (vec![3, 2, 1], true)]);

    cluster.register(5, 4);
    let initial_voters = cluster.observed.initial_voters.clone();
    cluster.apply(Kind::BrokerUnregistered(BrokerUnregistered { node_id: 5, initial_voters }));
    cluster.assert_no_effect(&decommission(5, false));
    cluster.assert_rejected(&Change::CancelDecommission { broker: 5 }, "already been removed");
}

#[test]
fn a_decommissioning_never_loses_data_or_the_metadata_majority() {
    let mut cluster = Fixture::new(3, 4).with_topic("t", &[&[1, 2, 3], &[1]]);
    cluster.assert_rejected(&decommission(3, false), "--allow-fewer-replicas");
    let plan = cluster.try_plan(&decommission(3, true)).unwrap().plan;
    assert_warns(&plan, &["two replicas", "only metadata voter"]);
    cluster.stop(1);
    cluster.assert_rejected(&decommission(1, true), "only replica of 1 partition, such as t-1");
    cluster.assert_rejected(&decommission(3, true), "no live majority");

    let mut cluster = Fixture::new(3, 4);
    cluster.execute(&decommission(3, false));
    cluster.execute(&decommission(3, true));
    cluster.assert_no_effect(&decommission(3, false));
    cluster.execute(&decommission(2, false));
    cluster.assert_rejected(&decommission(1, true), "last broker");
}

#[test]
fn an_upgraded_cluster_balances_only_when_told() {
    let mut cluster = Fixture::new(3, 3).with_topic("t", &[&[1][..]; 12]);
    let balance = |enabled| Change::SetBalancing { enabled };
    let upgrade = Change::RaiseFeatureLevel { level: None };
    cluster.register(2, 3);
    cluster.assert_rejected(&upgrade, "Broker 2 supports feature levels 1 to 3");
    (1..=3).for_each(|node| cluster.register(node, SUPPORTED_LEVELS.max_level));
    assert_warns(&cluster.execute(&upgrade), &["cannot be undone"]);

    cluster.assert_no_effect(&balance(false));
    let changes = vec![ConfigEntry::set("leat.balancer.enable", "false")];
    cluster.apply(Kind::BrokerConfigChanged(BrokerConfigChanged { node_id: Some(2), changes }));
    let plan = cluster.execute(&balance(true));
    assert_warns(&plan, &["are not pinned"]);
    assert!(plan.brokers.iter().all(|load| load.replicas_after == 4), "{plan:?}");
    assert_eq!(cluster.image.broker_configs(2), None);
    assert_eq!(cluster.try_plan(&balance(true)).unwrap().plan.moves, plan.moves);
    cluster.execute(&balance(false));
}

#[test]
fn the_largest_change_fits_one_metadata_entry() {
    let mut cluster = Fixture::new(4, 4).with_topic("t", &vec![&[1, 2, 3][..]; RECORDS_MAX]);
    let records = cluster.try_plan(&relocate(&[1], &[4])).unwrap().records;
    assert_eq!(records.len(), RECORDS_MAX);
    let batch = Batch::from(records);
    assert!(batch.encode().len() < 8 << 20);
    assert!(cluster.image.clone().apply_batch(&batch).iter().all(Result::is_ok));

    cluster = cluster.with_topic("u", &[&[1, 2, 3]]);
    cluster.assert_rejected(&relocate(&[1], &[4]), "the limit is 100000");
}
