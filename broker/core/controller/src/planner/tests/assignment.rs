//! Evacuations and changes of the replication factor.

use leat_metadata::ApiError;
use leat_metadata::record::BrokerMode;

use super::fixture::{Fixture, GIB};
use crate::planner::{self, Evacuation, Move};

fn evacuate(fixture: &Fixture, from: &[i32], to: &[i32], allows_fewer_replicas: bool) -> Result<Vec<Move>, ApiError> {
    fixture.plan(|cluster| planner::evacuate(cluster, Evacuation { partitions: None, from, to, allows_fewer_replicas }))
}

fn resize(fixture: &Fixture, factor: usize) -> Result<Vec<Move>, ApiError> {
    fixture.plan(|cluster| planner::resize(cluster, cluster.image.topic("topic-0").expect("a topic"), factor))
}

fn assert_fails(result: Result<Vec<Move>, ApiError>, cause: &str, remedy: &str) {
    let message = result.expect_err("an error").message;
    assert!(message.contains(cause) && message.contains(remedy), "{message}");
}

#[test]
fn an_evacuation_moves_pinned_replicas_too_and_keeps_the_rack_spread() {
    let mut fixture = Fixture::new(9, 3);
    fixture.add_topic(36, 3, || GIB);
    fixture.topics[0][0].is_pinned = true;
    let only_first = fixture.plan(|cluster| {
        let partitions = Some(&[(cluster.image.topic("topic-0").expect("a topic").id, 0)][..]);
        planner::evacuate(cluster, Evacuation { partitions, from: &[1], to: &[8], allows_fewer_replicas: false })
    });
    assert_eq!(only_first.expect("a plan").iter().map(|it| &it.to).collect::<Vec<_>>(), [&[0, 2, 8]]);

    assert_eq!(fixture.execute(&evacuate(&fixture, &[0, 1], &[], false).expect("a plan")), 24 * GIB);
    assert_eq!(fixture.replicas(), [0, 0, 12, 18, 18, 12, 18, 18, 12]);
    assert!(fixture.logs().all(|log| fixture.rack_conflicts(&log.nodes) == 0));
}

#[test]
fn an_evacuation_prefers_available_brokers_with_space() {
    let mut fixture = Fixture::new(1, 0);
    fixture.add_topic(4, 1, || GIB);
    fixture.add_brokers(5, 0);
    fixture.nodes[1].is_alive = false;
    fixture.nodes[2].mode = BrokerMode::Maintenance;
    fixture.nodes[3].mode = BrokerMode::Decommissioning;
    fixture.nodes[4].other_bytes = fixture.nodes[4].capacity / 10 * 9;
    for (to, expected) in [(&[][..], 5), (&[1, 2, 3, 4], 4), (&[1, 2, 3], 2), (&[1, 3], 1)] {
        let moves = evacuate(&fixture, &[0], to, false).expect("a plan");
        assert!(moves.len() == 4 && moves.iter().all(|it| it.to == [expected]), "{moves:?}");
    }
}

#[test]
fn an_impossible_evacuation_names_cause_and_remedy() {
    let mut fixture = Fixture::new(3, 0);
    fixture.add_topic(6, 3, || GIB);
    assert_fails(evacuate(&fixture, &[2], &[], false), "replication factor of 3", "add a broker");
    assert_fails(evacuate(&fixture, &[0, 1, 2], &[], true), "0 of the remaining brokers", "add a broker");
    assert_fails(evacuate(&fixture, &[2], &[7], false), "id 7", "leat cluster describe");
    let fewer = evacuate(&fixture, &[2], &[], true).expect("a plan");
    assert!(fewer.len() == 6 && fewer.iter().all(|it| it.to.len() == 2 && it.bytes == 0));

    fixture.add_brokers(1, 0);
    fixture.nodes[3].capacity = 5 * GIB;
    assert_fails(evacuate(&fixture, &[2], &[], true), "disk space", "enlarge a volume");
}

#[test]
fn a_higher_replication_factor_spreads_over_racks_and_brokers() {
    let mut fixture = Fixture::new(6, 3);
    fixture.add_topic(12, 1, || GIB);
    fixture.add_topic(6, 1, || GIB);
    assert_fails(resize(&fixture, 7), "which is 6", "add brokers");
    assert_fails(resize(&fixture, usize::MAX), "which is 6", "add brokers");
    assert_fails(resize(&fixture, 0), "of 0", "minimum of 1");
    assert_eq!(resize(&fixture, 1), Ok(Vec::new()));
    let moves = resize(&fixture, 3).expect("a plan");
    assert!(moves.iter().all(|it| it.to[0] == it.from[0] && fixture.rack_conflicts(&it.to) == 0));
    assert_eq!(fixture.execute(&moves), 24 * GIB);
    assert_eq!(fixture.replicas(), [7; 6]);
}

#[test]
fn a_lower_replication_factor_drops_the_least_useful_replicas() {
    let mut fixture = Fixture::new(6, 3);
    fixture.add_topic(1, 6, || GIB);
    fixture.nodes[4].is_alive = false;
    fixture.topics[0][0].lagging = Some(2);
    for expected in [&[0, 1, 2, 3, 5][..], &[0, 1, 3, 5], &[0, 1, 5], &[0]] {
        let moves = resize(&fixture, expected.len()).expect("a plan");
        assert_eq!((&moves[0].to[..], moves[0].bytes), (expected, 0));
    }
}
