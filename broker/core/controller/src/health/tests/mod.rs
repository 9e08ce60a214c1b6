//! A cluster whose brokers and replicas the tests let fail.

mod problems;
mod restart;

use std::collections::BTreeMap;

use leat_cluster_api::Problem;
use leat_metadata::record::{
    BrokerMode, BrokerModeChanged, BrokerRegistered, FeatureSet, Kind, MetadataReplica, PartitionReassigned, Placement,
    TopicCreated,
};
use leat_metadata::{Image, LEAT_FEATURE_NAME, SUPPORTED_LEVELS};
use leat_protocol::Uuid;

use super::partitions::CONNECT_MS;
use super::{BrokerCondition, Evidence, Tracker};
use crate::{BrokerObservation, Cluster, Observations, PartitionObservation, Settings};

struct Fixture {
    image: Image,
    observed: Observations,
    settings: Settings,
    conditions: BTreeMap<i32, BrokerCondition>,
    tracker: Tracker,
}

impl Fixture {
    /// Brokers from 1, of which the first three are voters.
    fn new(broker_count: i32) -> Fixture {
        Fixture::at_level(broker_count, SUPPORTED_LEVELS.max_level)
    }

    fn at_level(broker_count: i32, level: u32) -> Fixture {
        let settings = Settings {
            is_balancing_enabled: true,
            delay_ms: 0,
            moves_max: 10,
            tolerance_percent: 5,
            disk_high_percent: 80,
            disk_low_percent: 10,
            rebalances_leaders: true,
            accepts_missing_racks: false,
            min_insync_replicas: 1,
        };
        let voters: Vec<i32> = (1..=broker_count.min(3)).collect();
        let voter = |&node_id: &i32| MetadataReplica { node_id, replica_id: node_id.unsigned_abs().into() };
        let observed = Observations {
            now_ms: 1_000_000 - CONNECT_MS,
            initial_voters: voters.iter().map(voter).collect(),
            metadata: led(&voters),
            ..Observations::default()
        };
        let (conditions, tracker) = Default::default();
        let mut fixture = Fixture { image: Image::default(), observed, settings, conditions, tracker };
        (1..=broker_count).for_each(|node| fixture.register(node, None));
        fixture.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }));
        fixture.problems();
        fixture.observed.now_ms += CONNECT_MS;
        fixture
    }

    fn apply(&mut self, kind: Kind) {
        self.image.apply(&kind.into()).unwrap();
    }

    fn register(&mut self, node_id: i32, rack: Option<&str>) {
        self.apply(Kind::BrokerRegistered(BrokerRegistered {
            node_id,
            rack: rack.map(str::to_owned),
            min_supported_level: 1,
            max_supported_level: SUPPORTED_LEVELS.max_level,
            ..BrokerRegistered::default()
        }));
        self.start(node_id);
    }

    /// Starts a new process, whose replicas are not in sync yet.
    fn start(&mut self, node: i32) {
        let incarnation = self.observed.brokers.get(&node).map_or(1, |broker| broker.incarnation + 1);
        let broker = BrokerObservation { incarnation, is_writable: true, has_reported: true, disk: None };
        self.observed.brokers.insert(node, broker);
        self.conditions.insert(node, BrokerCondition { is_serving: true, ..BrokerCondition::default() });
    }

    fn kill(&mut self, node: i32) {
        self.observed.brokers.remove(&node);
        self.conditions.remove(&node);
        for partition in self.observed.partitions.values_mut().chain([&mut self.observed.metadata]) {
            partition.in_sync.retain(|it| *it != node);
            partition.leader = partition.in_sync.first().copied();
        }
    }

    /// Creates a topic of one partition, whose replicas are in sync.
    fn create(&mut self, name: &str, nodes: &[i32]) {
        let id = Uuid::from_u128(self.image.topic_count() as u128 + 1).as_bytes().to_vec();
        let partitions = vec![Placement::new(nodes.to_vec())];
        self.apply(Kind::TopicCreated(TopicCreated {
            name: name.to_owned(),
            id,
            partitions,
            configs: Vec::new(),
            ..Default::default()
        }));
        *self.partition(name) = led(nodes);
    }

    fn partition(&mut self, topic: &str) -> &mut PartitionObservation {
        self.observed.partitions.entry((self.image.topic(topic).unwrap().id, 0)).or_default()
    }

    /// `None` cancels.
    fn reassign(&mut self, topic: &str, nodes: Option<&[i32]>) {
        let topic_id = self.image.topic(topic).unwrap().id.as_bytes().to_vec();
        let target = nodes.map(|nodes| Placement::new(nodes.to_vec()));
        self.apply(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition: 0, target }));
    }

    fn set_mode(&mut self, node_id: i32, mode: BrokerMode) {
        let record = BrokerModeChanged { node_id, mode: mode as i32, since_ms: 500, ..BrokerModeChanged::default() };
        self.apply(Kind::BrokerModeChanged(record));
    }

    fn cluster(&self) -> Cluster<'_> {
        Cluster { image: &self.image, observed: &self.observed, settings: &self.settings }
    }

    fn problems(&mut self) -> Vec<Problem> {
        let cluster = Cluster { image: &self.image, observed: &self.observed, settings: &self.settings };
        let evidence = Evidence {
            cluster,
            conditions: &self.conditions,
            has_queried_brokers: true,
            is_impaired: &|_, _| false,
            can_describe: &|topic| topic != "secret",
        };
        self.tracker.check(evidence).problems
    }
}

fn led(in_sync: &[i32]) -> PartitionObservation {
    PartitionObservation { leader: in_sync.first().copied(), in_sync: in_sync.to_vec(), replica_bytes: Vec::new() }
}
