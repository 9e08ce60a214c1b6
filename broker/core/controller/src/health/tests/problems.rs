//! Which problems are reported, and since when.

use leat_cluster_api::ProblemKind::{self, *};
use leat_cluster_api::{Disk, Severity};
use leat_metadata::record::{BrokerMode, Kind, PartitionsPinned};

use super::{Fixture, led};
use crate::Cluster;
use crate::health::moves::{STALL_MS, moves};
use crate::health::partitions::{CONNECT_MS, GRACE_MS};
use crate::health::placement::DECOMMISSION_IDLE_MS;

impl Fixture {
    fn kinds_after(&mut self, elapsed_ms: i64) -> Vec<ProblemKind> {
        self.observed.now_ms += elapsed_ms;
        self.problems().iter().map(|problem| problem.kind).collect()
    }

    fn commands(&mut self) -> Vec<String> {
        self.problems().into_iter().filter_map(|problem| problem.command).collect()
    }
}

#[test]
fn an_election_is_no_problem_until_it_lasts() {
    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1, 2, 3]);
    (*fixture.partition("t"), fixture.observed.metadata) = (led(&[]), led(&[]));
    assert_eq!(fixture.kinds_after(0), []);
    assert_eq!(fixture.kinds_after(GRACE_MS), [NoMetadataLeader, OfflinePartitions]);
    (*fixture.partition("t"), fixture.observed.metadata) = (led(&[1, 2, 3]), led(&[1, 2, 3]));
    assert_eq!(fixture.kinds_after(1), []);
    *fixture.partition("t") = led(&[2, 3]);
    assert_eq!(fixture.kinds_after(1), []);
    assert_eq!(fixture.kinds_after(GRACE_MS), [UnderReplicatedPartitions]);
}

#[test]
fn a_broker_that_has_just_started_suggests_no_forced_recovery() {
    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1, 2, 3]);
    fixture.create("single", &[3]);
    fixture.tracker = Default::default();
    [2, 3].into_iter().for_each(|node| fixture.kill(node));
    (*fixture.partition("t"), fixture.observed.metadata) = (led(&[]), led(&[]));
    assert_eq!(fixture.kinds_after(0), [NoMetadataLeader, BrokerDown, BrokerDown, UnderReplicatedPartitions]);
    fixture.start(2);
    assert_eq!(fixture.kinds_after(1), [BrokerDown, UnderReplicatedPartitions]);
    assert_eq!(fixture.kinds_after(CONNECT_MS), [OfflinePartitions, BrokerDown, UnderReplicatedPartitions]);
    fixture.start(3);
    assert_eq!(fixture.kinds_after(1), [UnderReplicatedPartitions], "it has yet to learn the leaders");
    assert_eq!(fixture.kinds_after(GRACE_MS), [NoMetadataLeader, OfflinePartitions]);
}

#[test]
fn an_election_among_too_few_replicas_for_a_write_suggests_no_forced_recovery() {
    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1, 2, 3]);
    fixture.settings.min_insync_replicas = 3;
    fixture.kill(1);
    *fixture.partition("t") = led(&[]);
    assert_eq!(fixture.kinds_after(1), [UnderMinInSyncReplicas, BrokerDown]);
    assert_eq!(fixture.kinds_after(GRACE_MS), [OfflinePartitions, BrokerDown]);
}

#[test]
fn failures_are_reported_at_once_and_name_only_permitted_topics() {
    let mut fixture = Fixture::new(3);
    fixture.create("secret", &[1, 2, 3]);
    fixture.create("t", &[1, 2, 3]);
    fixture.problems();
    fixture.start(3);
    *fixture.partition("t") = led(&[1, 2]);
    assert_eq!(fixture.kinds_after(1), [UnderReplicatedPartitions], "it restarted between two checks");
    fixture.kill(3);
    assert_eq!(fixture.kinds_after(1), [BrokerDown, UnderReplicatedPartitions]);
    let problem = fixture.problems().remove(1);
    assert_eq!((&problem.summary[..], problem.topics), ("2 partitions are under-replicated", vec!["t".to_owned()]));
    fixture.settings.min_insync_replicas = 3;
    assert_eq!(fixture.kinds_after(1), [UnderMinInSyncReplicas, BrokerDown]);
    fixture.kill(2);
    assert_eq!(fixture.kinds_after(1), [NoMetadataLeader, OfflinePartitions, BrokerDown, BrokerDown]);
    assert_eq!(fixture.commands(), ["leat topic recover"], "too few brokers would remain after a decommissioning");
}

#[test]
fn a_problem_dates_from_its_earliest_sighting_and_starts_anew_when_it_returns() {
    let mut fixture = Fixture::new(3);
    let start = fixture.observed.now_ms;
    fixture.kill(3);
    fixture.problems();
    fixture.observed.now_ms += 10;
    assert_eq!(fixture.problems()[0].since, start);
    fixture.conditions.get_mut(&2).unwrap().first_seen =
        vec![(BrokerDown, Some(3), start - 5), (BrokerDown, Some(1), 0)];
    assert_eq!(fixture.problems()[0].since, start - 5);
    fixture.start(2);
    fixture.start(3);
    assert_eq!(fixture.kinds_after(10), []);
    fixture.kill(3);
    assert_eq!(fixture.problems()[0].since, start + 20);
}

#[test]
fn maintenance_is_a_notice_unless_clients_are_affected() {
    let mut fixture = Fixture::new(3);
    fixture.create("t", &[1, 2, 3]);
    fixture.set_mode(3, BrokerMode::Maintenance);
    fixture.kill(3);
    fixture.problems();
    assert_eq!(fixture.kinds_after(2 * GRACE_MS), [BrokerInMaintenance]);
    let problem = fixture.problems().remove(0);
    assert_eq!((problem.severity, problem.since), (Severity::Notice, 500));
    *fixture.partition("t") = led(&[2]);
    assert_eq!(fixture.kinds_after(1), [BrokerInMaintenance], "leadership has just been transferred");
    fixture.create("single", &[3]);
    *fixture.partition("single") = led(&[]);
    assert_eq!(fixture.kinds_after(1), [OfflinePartitions, BrokerInMaintenance]);
}

#[test]
fn what_brokers_report_is_ordered_by_severity() {
    let mut fixture = Fixture::at_level(4, 5);
    for (node, free_gib) in [(1, 9), (2, 11), (4, 0)] {
        let disk = Disk { total_bytes: 100 << 30, free_bytes: free_gib << 30 };
        fixture.observed.brokers.get_mut(&node).unwrap().disk = Some(disk);
        fixture.conditions.get_mut(&node).unwrap().stopped_pipelines = vec![7];
    }
    fixture.conditions.get_mut(&2).unwrap().failed_replicas = 2;
    fixture.conditions.remove(&3);
    let expected = [
        "2 replicas are unusable on broker 2",
        "Broker 4 cannot write to its disk",
        "Broker 1 is low on disk space",
        "1 pipeline is stopped",
        "Broker 3 does not report",
        "The feature level is 5, but all brokers support 6",
    ];
    assert_eq!(fixture.problems().iter().map(|problem| &problem.summary).collect::<Vec<_>>(), expected);
}

#[test]
fn a_move_is_a_problem_only_if_it_is_blocked_or_gains_nothing() {
    let mut fixture = Fixture::new(4);
    fixture.create("t", &[1, 2, 3]);
    fixture.reassign("t", Some(&[1, 2, 4]));
    let record = |fixture: &mut Fixture, leader_bytes, new_bytes| {
        fixture.observed.now_ms += STALL_MS;
        fixture.partition("t").replica_bytes = vec![(1, leader_bytes), (4, new_bytes)];
        let Fixture { image, observed, settings, tracker, conditions } = fixture;
        tracker.record_progress(Some(Cluster { image, observed, settings }));
        conditions.get_mut(&1).unwrap().moves_stalled_since = tracker.stalled_since();
        fixture.kinds_after(0)
    };
    assert_eq!(record(&mut fixture, 100, 10), []);
    assert_eq!(record(&mut fixture, 200, 100), [StalledMoves], "the leader grows faster");
    assert_eq!(record(&mut fixture, 200, 150), []);
    let progress = moves(fixture.cluster()).next().unwrap();
    assert_eq!((progress.copied_bytes, progress.total_bytes, progress.blocked_by), (150, 200, None));
    fixture.kill(4);
    assert_eq!(moves(fixture.cluster()).next().unwrap().blocked_by.as_deref(), Some("broker 4 is down"));
    assert_eq!(fixture.commands(), ["leat cluster decommission 4", "leat cluster cancel t"]);
    fixture.reassign("t", None);
    assert!(moves(fixture.cluster()).next().unwrap().cancelled);
    assert_eq!(fixture.kinds_after(0), [BrokerDown]);
}

#[test]
fn a_move_without_a_source_has_an_unknown_total() {
    let mut fixture = Fixture::new(5);
    fixture.create("t", &[5]);
    fixture.reassign("t", Some(&[4]));
    fixture.partition("t").replica_bytes = vec![(5, 100), (4, 20)];
    assert!(!moves(fixture.cluster()).next().unwrap().is_total_unknown);
    fixture.kill(5);
    fixture.partition("t").replica_bytes = vec![(4, 20)];
    let progress = moves(fixture.cluster()).next().unwrap();
    assert_eq!((progress.copied_bytes, progress.is_total_unknown), (20, true));
}

#[test]
fn the_command_for_stalled_moves_covers_all_of_them() {
    let mut fixture = Fixture::new(5);
    for topic in ["a", "b"] {
        fixture.create(topic, &[1, 2, 4]);
        fixture.reassign(topic, Some(&[1, 2, 5]));
    }
    fixture.kill(5);
    assert_eq!(fixture.commands(), ["leat cluster decommission 5", "leat cluster moves"]);
    fixture.set_mode(4, BrokerMode::Decommissioning);
    assert_eq!(fixture.commands(), ["leat cluster decommission 5", "leat cluster decommission 4 --cancel"]);
}

#[test]
fn a_decommissioning_stalls_if_nothing_moves_or_no_broker_is_left() {
    let mut fixture = Fixture::new(4);
    fixture.create("t", &[2, 3, 4]);
    fixture.set_mode(4, BrokerMode::Decommissioning);
    assert_eq!(fixture.kinds_after(0), []);
    assert_eq!(fixture.kinds_after(DECOMMISSION_IDLE_MS), [StalledDecommission]);
    fixture.reassign("t", Some(&[2, 3, 1]));
    assert_eq!(fixture.kinds_after(DECOMMISSION_IDLE_MS), []);
    fixture.set_mode(3, BrokerMode::Decommissioning);
    assert_eq!(fixture.commands(), ["leat cluster decommission 3 --allow-fewer-replicas"]);
}

#[test]
fn a_bad_placement_is_a_warning_only_if_the_balancer_will_not_fix_it() {
    let mut fixture = Fixture::new(3);
    ["a", "b", "c"].iter().for_each(|topic| fixture.create(topic, &[1, 2, 3]));
    fixture.register(4, None);
    assert_eq!(fixture.kinds_after(0), []);
    fixture.settings.is_balancing_enabled = false;
    assert_eq!(
        (fixture.kinds_after(0), fixture.commands()),
        (vec![Imbalance], vec!["leat cluster balance on".to_owned()])
    );
    fixture.register(4, Some("other"));
    let violation =
        |fixture: &mut Fixture| fixture.problems().into_iter().find(|it| it.kind == RackViolations).unwrap();
    assert!(!fixture.kinds_after(0).contains(&Imbalance));
    assert_eq!(violation(&mut fixture).severity, Severity::Warning);
    fixture.settings.is_balancing_enabled = true;
    assert_eq!(violation(&mut fixture).severity, Severity::Notice);
    let topic_id = fixture.image.topic("b").unwrap().id.as_bytes().to_vec();
    fixture.apply(Kind::PartitionsPinned(PartitionsPinned { topic_id, partitions: vec![0], is_pinned: true }));
    let pinned = violation(&mut fixture);
    assert_eq!((pinned.severity, pinned.command.as_deref()), (Severity::Warning, Some("leat cluster unpin b")));
}

#[test]
fn each_rack_whose_loss_costs_a_majority_is_named() {
    let mut fixture = Fixture::new(4);
    (1..).zip(["a", "a", "b", "b"]).for_each(|(node, rack)| fixture.register(node, Some(rack)));
    fixture.create("orders", &[1, 3, 4]);
    fixture.create("secret", &[1, 3, 4]);
    fixture.create("unreplicated", &[1]);
    let problem = fixture.problems().remove(0);
    let detail = "Without rack a, the metadata would be offline. Without rack b, 2 partitions would be offline.";
    assert_eq!((problem.severity, &*problem.detail), (Severity::Warning, detail));
    assert_eq!(problem.topics, ["orders"]);
    [2, 4].into_iter().for_each(|node| fixture.register(node, Some("c")));
    assert_eq!(fixture.kinds_after(0), []);
    fixture.create("pair", &[1, 3]);
    assert_eq!(fixture.problems()[0].severity, Severity::Notice);
}

#[test]
fn uneven_leaders_are_a_notice_if_only_an_operator_can_even_them() {
    let mut fixture = Fixture::new(3);
    for topic in ["a", "b", "c"] {
        fixture.create(topic, &[1, 2, 3]);
        fixture.partition(topic).leader = Some(2);
    }
    assert_eq!(fixture.kinds_after(0), []);
    fixture.settings.rebalances_leaders = false;
    assert_eq!(fixture.commands(), ["leat cluster elect-leaders"]);
    assert_eq!(fixture.problems()[0].severity, Severity::Notice);
    fixture.set_mode(1, BrokerMode::Maintenance);
    assert!(!fixture.kinds_after(0).contains(&Imbalance));
}

#[test]
fn only_a_disk_without_space_is_fixed_by_deleting_topics() {
    let mut fixture = Fixture::new(3);
    for free_bytes in [0, 30 << 30] {
        let broker = fixture.observed.brokers.get_mut(&2).unwrap();
        (broker.is_writable, broker.disk) = (false, Some(leat_cluster_api::Disk { total_bytes: 40 << 30, free_bytes }));
        assert_eq!(fixture.problems()[0].remedy.contains("delete topics"), free_bytes == 0);
    }
}

#[test]
fn a_broker_without_a_rack_among_racks_is_named() {
    let mut fixture = Fixture::new(4);
    (1..).zip(["a", "b", "c"]).for_each(|(node, rack)| fixture.register(node, Some(rack)));
    let problem = fixture.problems().remove(0);
    assert_eq!((problem.severity, &*problem.summary), (Severity::Warning, "Some brokers have no rack: 4"));
}
