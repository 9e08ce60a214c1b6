use leat_protocol::Uuid;

use crate::record::{
    BrokerMode, BrokerModeChanged, BrokerRegistered, BrokerUnregistered, FeatureSet, PartitionReassigned,
    PartitionsPinned, Placement, TopicCreated,
};
use crate::{Image, Kind, LEAT_FEATURE_NAME, Levels, Outcome, RecordError};

fn topic_id() -> Vec<u8> {
    Uuid::from_u128(1).as_bytes().to_vec()
}

fn set_level(image: &mut Image, level: u32) {
    image.apply(&Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.into(), level }).into()).unwrap();
}

/// Three brokers, and a topic on broker 1 whose second partition an operator has placed.
fn cluster(level: u32) -> Image {
    let mut image = Image::default();
    let Levels { min_level, max_level } = crate::SUPPORTED_LEVELS;
    for node_id in 1..=3 {
        let broker = BrokerRegistered {
            node_id,
            min_supported_level: min_level,
            max_supported_level: max_level,
            ..BrokerRegistered::default()
        };
        image.apply(&Kind::BrokerRegistered(broker).into()).unwrap();
    }
    set_level(&mut image, level);
    let partitions = vec![Placement::new(vec![1]), Placement::manual(vec![1])];
    let topic =
        TopicCreated { name: "t".into(), id: topic_id(), partitions, configs: Vec::new(), ..Default::default() };
    image.apply(&Kind::TopicCreated(topic).into()).unwrap();
    image
}

fn pins(image: &Image) -> Vec<bool> {
    assert_eq!(Image::from_snapshot(&image.to_snapshot()).as_ref(), Ok(image));
    image.topic("t").unwrap().partitions.iter().map(|partition| partition.is_pinned).collect()
}

fn reassign(image: &mut Image, partition: i32, target: Option<Placement>) {
    let record = PartitionReassigned { topic_id: topic_id(), partition, target };
    image.apply(&Kind::PartitionReassigned(record).into()).unwrap();
}

fn move_manually(image: &mut Image, partition: i32, node: i32) {
    reassign(image, partition, Some(Placement::manual(vec![node])));
}

fn pin(image: &mut Image, partitions: &[i32], is_pinned: bool) -> Result<Outcome, RecordError> {
    let record = PartitionsPinned { topic_id: topic_id(), partitions: partitions.to_vec(), is_pinned };
    image.apply(&Kind::PartitionsPinned(record).into())
}

fn set_mode(image: &mut Image, node_id: i32, mode: BrokerMode, is_exclusive: bool) -> Result<Outcome, RecordError> {
    let record = BrokerModeChanged { node_id, mode: mode.into(), since_ms: 7, is_exclusive, ..Default::default() };
    image.apply(&Kind::BrokerModeChanged(record).into())
}

#[test]
fn a_manual_move_pins_and_its_cancellation_restores_the_pin() {
    let mut image = cluster(4);
    assert_eq!(pins(&image), [false, true]);
    for partition in [0, 1] {
        move_manually(&mut image, partition, 2);
        move_manually(&mut image, partition, 3);
    }
    assert_eq!(pins(&image), [true, true]);
    assert!(image.is_vacated(1) && !image.is_vacated(3));
    for partition in [0, 1] {
        reassign(&mut image, partition, None);
    }
    assert_eq!(pins(&image), [false, true]);
}

#[test]
fn a_move_by_the_cluster_changes_no_pin() {
    let mut image = cluster(4);
    for partition in [0, 1] {
        reassign(&mut image, partition, Some(Placement::new(vec![2])));
    }
    assert_eq!(pins(&image), [false, true]);
    assert!(!image.is_vacated(1));
}

#[test]
fn pinning_during_a_move_outlasts_its_cancellation() {
    let mut image = cluster(4);
    for partition in [0, 1] {
        move_manually(&mut image, partition, 2);
    }
    pin(&mut image, &[0], true).unwrap();
    assert!(image.is_vacated(1));
    pin(&mut image, &[1], false).unwrap();
    assert!(!image.is_vacated(1));
    for partition in [0, 1] {
        reassign(&mut image, partition, None);
    }
    assert_eq!(pins(&image), [true, false]);

    let before = image.clone();
    assert!(pin(&mut image, &[0, 2], false).is_err());
    assert_eq!(image, before);
}

#[test]
fn an_upgrade_does_not_start_balancing() {
    let mut image = cluster(3);
    set_level(&mut image, 4);
    assert!(!image.balances_by_default());
    assert!(cluster(4).balances_by_default());
}

#[test]
fn modes_are_validated_when_they_are_applied_and_survive_a_snapshot() {
    let mut image = cluster(4);
    assert_eq!(set_mode(&mut image, 9, BrokerMode::Maintenance, false), Err(RecordError::UnknownBroker(9)));
    for _ in 0..2 {
        set_mode(&mut image, 1, BrokerMode::Maintenance, true).unwrap();
    }
    assert!(set_mode(&mut image, 2, BrokerMode::Maintenance, true).is_err());
    set_mode(&mut image, 2, BrokerMode::Maintenance, false).unwrap();
    set_mode(&mut image, 2, BrokerMode::Decommissioning, false).unwrap();
    set_mode(&mut image, 3, BrokerMode::Decommissioning, false).unwrap();
    assert!(set_mode(&mut image, 1, BrokerMode::Decommissioning, false).is_err());
    assert_eq!(Image::from_snapshot(&image.to_snapshot()).as_ref(), Ok(&image));

    set_mode(&mut image, 2, BrokerMode::Active, false).unwrap();
    let unregistered = BrokerUnregistered { node_id: 3, initial_voters: Vec::new() };
    image.apply(&Kind::BrokerUnregistered(unregistered).into()).unwrap();
    let modes: Vec<_> = image.inactive_brokers().map(|it| (it.node_id, it.mode(), it.since_ms)).collect();
    assert_eq!(modes, [(1, BrokerMode::Maintenance, 7)]);
}
