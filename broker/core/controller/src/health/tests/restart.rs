//! When a broker can stop.

use leat_metadata::record::BrokerMode;

use super::{Fixture, led};
use crate::health::check_restart;

impl Fixture {
    fn safe_brokers(&self) -> Vec<i32> {
        let nodes = self.image.brokers().map(|broker| broker.node_id);
        nodes.filter(|&node| check_restart(self.cluster(), node).is_safe).collect()
    }
}

#[test]
fn only_brokers_whose_partitions_and_metadata_keep_a_majority_can_stop() {
    let mut fixture = Fixture::new(5);
    fixture.create("t", &[3, 4, 5]);
    assert_eq!(fixture.safe_brokers(), [1, 2, 3, 4, 5]);
    assert!(!check_restart(fixture.cluster(), 6).is_safe);
    *fixture.partition("t") = led(&[3, 4]);
    assert_eq!(fixture.safe_brokers(), [1, 2, 5]);
    let blockers = check_restart(fixture.cluster(), 4).blockers;
    assert_eq!(blockers, ["1 partition would have too few in-sync replicas: broker 5 has not caught up."]);
    fixture.observed.partitions.clear();
    assert_eq!(fixture.safe_brokers(), [1, 2], "nothing is known about the partition");
    *fixture.partition("t") = led(&[3, 4, 5]);
    fixture.observed.brokers.get_mut(&4).unwrap().is_writable = false;
    assert_eq!(fixture.safe_brokers(), [1, 2, 4]);
    fixture.start(4);
    fixture.observed.brokers.remove(&1);
    assert_eq!(fixture.safe_brokers(), [1, 4, 5], "the leader's list still has the dead voter");
    fixture.observed.metadata.leader = None;
    assert!(fixture.safe_brokers().is_empty());
}

#[test]
fn min_insync_replicas_counts_above_the_majority() {
    let mut fixture = Fixture::new(5);
    fixture.create("t", &[1, 2, 3, 4, 5]);
    *fixture.partition("t") = led(&[1, 2, 3, 4]);
    assert_eq!(fixture.safe_brokers(), [1, 2, 3, 4, 5]);
    fixture.settings.min_insync_replicas = 4;
    assert_eq!(fixture.safe_brokers(), [5]);
}

#[test]
fn an_outage_that_no_waiting_prevents_is_unsafe_but_no_blocker() {
    let mut fixture = Fixture::new(3);
    fixture.settings.min_insync_replicas = 3;
    for (topic, nodes) in [("one", &[1][..]), ("two", &[1, 2]), ("three", &[1, 2, 3])] {
        fixture.create(topic, nodes);
    }
    let check = check_restart(fixture.cluster(), 1);
    assert!(!check.is_safe && check.blockers.is_empty() && check.outages.len() == 2, "{check:?}");
    assert!(check.outages[0].starts_with("2 partitions with fewer than three replicas will be offline"));
    assert!(check.outages[1].starts_with("1 partition will reject writes"));
    *fixture.partition("three") = led(&[1, 2]);
    let is_blocked = |node| !check_restart(fixture.cluster(), node).blockers.is_empty();
    assert_eq!([1, 2, 3].map(is_blocked), [true, true, false], "waiting keeps the partition readable");
    let check = check_restart(Fixture::new(1).cluster(), 1);
    assert!(!check.is_safe && check.blockers.is_empty() && check.outages.len() == 1, "{check:?}");
}

#[test]
fn the_maintenance_of_another_broker_is_only_a_warning() {
    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1, 2, 3]);
    fixture.set_mode(2, BrokerMode::Maintenance);
    let check = check_restart(fixture.cluster(), 3);
    assert!(check.is_safe && check.outages.is_empty() && check.warnings.len() == 1, "{check:?}");
}

#[test]
fn a_move_needs_its_old_and_its_new_replicas() {
    let mut fixture = Fixture::new(5);
    fixture.create("t", &[1, 2, 3]);
    fixture.reassign("t", Some(&[1, 2, 4]));
    assert_eq!(fixture.safe_brokers(), [3, 4, 5]);
    for is_enabled in [false, true] {
        fixture.settings.is_balancing_enabled = is_enabled;
        assert_eq!(check_restart(fixture.cluster(), 1).blockers[0].contains("balance off"), is_enabled);
    }
    *fixture.partition("t") = led(&[1, 2, 3, 4]);
    assert_eq!(fixture.safe_brokers(), [1, 2, 3, 4, 5]);
    fixture.reassign("t", None);
    assert_eq!(fixture.safe_brokers(), [5], "broker 4 may be a voter");

    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1]);
    fixture.reassign("t", Some(&[1, 2, 3]));
    *fixture.partition("t") = led(&[1, 2, 3]);
    assert_eq!(fixture.safe_brokers(), [2, 3], "the end of the move prevents the outage");
}
