//! Examples of each goal and limit of balancing.

use leat_cluster_api::Disk;
use leat_metadata::Kind;
use leat_metadata::record::PartitionRecovered;

use super::fixture::{Fixture, GIB, MIB, Random, unevenness};
use crate::planner::{balance, continue_balancing};

fn even(brokers: usize, racks: usize, partitions: usize, factor: usize) -> Fixture {
    let mut fixture = Fixture::new(brokers, racks);
    fixture.add_topic(partitions, factor, || GIB);
    fixture
}

#[test]
fn an_empty_or_tiny_cluster_moves_nothing() {
    assert_eq!(Fixture::default().plan(balance), []);
    assert_eq!(Fixture::new(3, 0).plan(balance), []);
    let mut fixture = Fixture::new(4, 0);
    let mut sizes = [300_000, 200_000, 0, 100].into_iter().cycle();
    fixture.add_topic(8, 1, || sizes.next().expect("a size"));
    assert_eq!(fixture.plan(balance), []);
    fixture.nodes.iter_mut().for_each(|node| node.is_alive = false);
    assert_eq!(fixture.plan(continue_balancing), []);
}

#[test]
fn a_pass_starts_outside_the_tolerance_and_ends_well_inside_it() {
    let mut fixture = even(4, 0, 400, 1);
    let mut scale_first_broker = |percent: u64| {
        fixture.topics[0].iter_mut().filter(|log| log.nodes == [0]).for_each(|log| log.bytes = GIB * percent / 100);
        fixture.clone()
    };
    let inside = scale_first_broker(112);
    assert!(inside.plan(balance).is_empty() && !inside.plan(continue_balancing).is_empty());
    let mut outside = scale_first_broker(116);
    outside.execute(&outside.plan(balance));
    assert!(unevenness(&outside.bytes()) < 0.035, "{:?}", outside.bytes());
}

#[test]
fn a_new_broker_gets_its_share_of_every_topic_and_of_its_leaders() {
    let mut fixture = even(3, 0, 24, 3);
    fixture.add_topic(12, 3, || 0);
    fixture.add_topic(12, 1, || 5 * MIB);
    fixture.add_brokers(1, 0);
    fixture.execute(&fixture.plan(balance));
    for (topic, replicas, leaders) in [(0, 18, 6), (1, 9, 3), (2, 3, 3)] {
        assert_eq!(
            (fixture.topic_replicas(topic), fixture.topic_leaders(topic)),
            (vec![replicas; 4], vec![leaders; 4])
        );
    }
}

#[test]
fn counts_are_evened_out_with_empty_partitions_and_leaders_by_reordering() {
    let mut fixture = even(4, 0, 8, 2);
    for topic in 1..=24 {
        fixture.add_topic(1, 2, || 0);
        fixture.topics[topic][0].nodes = vec![0, 1];
    }
    fixture.topics[0].iter_mut().for_each(|log| log.nodes.sort_unstable());
    assert_eq!(fixture.execute(&fixture.plan(balance)), 0);
    assert_eq!((fixture.replicas(), fixture.leaders()), (vec![16; 4], vec![8; 4]));
}

#[test]
fn partitions_are_spread_over_unequal_racks_and_each_rack_is_even() {
    let mut fixture = even(7, 0, 84, 3);
    fixture.nodes.iter_mut().zip([0, 0, 0, 0, 1, 1, 2]).for_each(|(node, rack)| node.rack = Some(rack));
    fixture.run_pass(&mut Random(1), false);
    assert!(fixture.logs().all(|log| fixture.rack_conflicts(&log.nodes) == 0));
    let bytes = fixture.bytes();
    assert!(unevenness(&bytes[..4]) < 0.05 && unevenness(&bytes[4..6]) < 0.05, "{bytes:?}");
    assert!(fixture.leaders().iter().all(|count| count.abs_diff(12) <= 1), "{:?}", fixture.leaders());
    assert_eq!(fixture.plan(continue_balancing), []);
}

#[test]
fn bytes_are_shared_by_capacity_unless_it_differs_little() {
    let mut fixture = even(3, 0, 120, 1);
    fixture.nodes.iter_mut().zip([1000, 1040, 1080]).for_each(|(node, size)| node.capacity = size * GIB);
    assert_eq!(fixture.plan(continue_balancing), []);
    fixture.nodes[2].capacity = 2000 * GIB;
    fixture.execute(&fixture.plan(balance));
    let bytes = fixture.bytes();
    assert!(unevenness(&[bytes[0], bytes[1], bytes[2] / 2]) < 0.035, "{bytes:?}");
}

#[test]
fn a_disk_above_the_mark_is_relieved_and_nothing_returns_to_it() {
    let mut fixture = even(3, 0, 90, 1);
    fixture.nodes.iter_mut().for_each(|node| node.capacity = 100 * GIB);
    (fixture.nodes[0].other_bytes, fixture.nodes[1].other_bytes) = (60 * GIB + MIB, 46 * GIB + MIB);
    fixture.run_pass(&mut Random(1), false);
    let bytes = fixture.bytes();
    assert!(bytes[0] == 19 * GIB && bytes[1] < 34 * GIB, "{bytes:?}");
    assert_eq!(fixture.plan(balance), []);
}

#[test]
fn a_shared_volume_is_balanced_at_any_fullness_if_the_moves_fit() {
    for (free_gib, fits) in [(5000, true), (2100, true), (1900, true), (500, true), (1, false)] {
        let mut fixture = even(3, 0, 30, 3);
        fixture.shared_disk = Some(Disk { total_bytes: 10_000 * GIB, free_bytes: free_gib * GIB });
        assert_eq!(fixture.plan(continue_balancing), []);
        fixture.add_brokers(2, 0);
        fixture.run_pass(&mut Random(1), false);
        assert_eq!(fixture.replicas(), if fits { [18; 5] } else { [30, 30, 30, 0, 0] }, "{free_gib} GiB free");
    }
}

#[test]
fn a_vacated_broker_stays_empty_and_moves_count_at_their_target() {
    let mut fixture = even(3, 0, 12, 1);
    for (log, target) in fixture.topics[0].iter_mut().filter(|log| log.nodes == [2]).zip([0, 1, 0, 1]) {
        (log.moving_from, log.nodes, log.is_pinned) = (Some(vec![2]), vec![target], true);
    }
    assert_eq!(fixture.plan(continue_balancing), []);
    // Without the operator's pins, the broker is not vacated.
    fixture.topics[0].iter_mut().for_each(|log| log.is_pinned = false);
    let moves = fixture.plan(balance);
    assert!(
        !moves.is_empty() && moves.iter().all(|it| it.to == [2] && fixture.log(it.partition).moving_from.is_none())
    );
}

#[test]
fn a_recovering_partition_stays_and_a_lagging_replica_does_not_lead() {
    let mut fixture = even(2, 0, 2, 2);
    fixture.topics[0].iter_mut().for_each(|log| (log.nodes, log.lagging) = (vec![0, 1], Some(1)));
    assert_eq!(fixture.plan(continue_balancing), []);

    let mut fixture = even(1, 0, 2, 1);
    fixture.add_brokers(1, 0);
    let mut image = fixture.image();
    assert_eq!(fixture.plan_on(&image, balance).len(), 1);
    let topic = image.topic("topic-0").expect("a topic").clone();
    for (state, partition) in topic.partitions.iter().zip(0..) {
        let record = PartitionRecovered {
            topic_id: topic.id.as_bytes().to_vec(),
            partition,
            replica_ids: state.target_ids(),
            last_index: 1,
            term: 9,
            ..Default::default()
        };
        image.apply(&Kind::PartitionRecovered(record).into()).expect("a valid record");
    }
    assert_eq!(fixture.plan_on(&image, continue_balancing), []);
}

#[test]
fn the_state_of_pipelines_moves_to_tagged_brokers_and_stays_there() {
    for (racks, tagged) in [(0, 1), (0, 2), (0, 4), (3, 2), (3, 3), (2, 4)] {
        let mut fixture = even(6, racks, 24, 3);
        fixture.add_topic(12, 3, || GIB);
        (fixture.tagged_nodes, fixture.state_topics) = ((0..tagged).collect(), vec![1]);
        fixture.run_pass(&mut Random(7), false);
        for log in &fixture.topics[1] {
            let on_tagged = log.nodes.iter().filter(|node| **node < tagged).count();
            assert!(
                log.nodes[0] < tagged && on_tagged == tagged.min(3) as usize,
                "{racks} racks, {tagged} tagged: {log:?}"
            );
        }
        assert_eq!(fixture.plan(balance), []);
    }
}
