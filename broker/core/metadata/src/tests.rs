//! Golden bytes of log and snapshot, rejections, and a property test: for any records, a snapshot
//! in between does not change the image.

use std::collections::BTreeMap;

use leat_protocol::{ErrorCode, Uuid};
use proptest::prelude::*;

use super::record::*;
use super::*;

fn id(n: u8) -> Vec<u8> {
    vec![n; 16]
}

fn created(name: &str, topic: u8, partitions: usize) -> Record {
    Kind::TopicCreated(TopicCreated {
        name: name.to_owned(),
        id: id(topic),
        partitions: vec![Placement::new(vec![0]); partitions],
        configs: vec![ConfigEntry::set("retention.ms", "5")],
        ..Default::default()
    })
    .into()
}

fn added(topic: u8, first_partition: i32, more: usize) -> Record {
    let partitions = vec![Placement::new(vec![0, 1]); more];
    Kind::PartitionsAdded(PartitionsAdded { topic_id: id(topic), first_partition, partitions }).into()
}

fn deleted(topic: u8) -> Record {
    Kind::TopicDeleted(TopicDeleted { topic_id: id(topic) }).into()
}

fn applied(records: &[Record]) -> Image {
    let mut image = Image::default();
    for record in records {
        image.apply(record).expect("a valid record");
    }
    image
}

#[test]
fn record_golden_bytes() {
    let batch = Batch::from(vec![created("a", 7, 2), deleted(7)]);
    let mut expected = vec![0x0A, 52, 0x0A, 50, 0x0A, 1, b'a', 0x12, 16];
    expected.extend([7; 16]);
    expected.extend([0x1A, 3, 0x0A, 1, 0, 0x1A, 3, 0x0A, 1, 0]);
    expected.extend([0x22, 17, 0x0A, 12]);
    expected.extend(b"retention.ms");
    expected.extend([0x12, 1, b'5']);
    expected.extend([0x0A, 20, 0x1A, 18, 0x0A, 16]);
    expected.extend([7; 16]);
    assert_eq!(batch.encode(), expected);
    assert_eq!(Batch::decode(&expected), Ok(batch));
}

#[test]
fn snapshot_golden_bytes() {
    let image = applied(&[
        Kind::BrokerRegistered(BrokerRegistered {
            node_id: 3,
            listeners: vec![],
            rack: None,
            ..BrokerRegistered::default()
        })
        .into(),
        Kind::ProducerIdsAllocated(ProducerIdsAllocated { node_id: 3, count: 10 }).into(),
    ]);
    let bytes = image.to_snapshot();
    assert_eq!(bytes[..16], *b"LEATIMAG\0\x01\0\0\0\0\0\x0A");
    assert_eq!(bytes[20..], [0x08, 2, 0x10, 10, 0x18, 1, 0x2A, 2, 0x08, 3]);
    assert_eq!(Image::from_snapshot(&bytes), Ok(image));
}

#[test]
fn any_bit_flip_and_any_truncation_of_a_snapshot_is_detected() {
    let bytes = applied(&[created("a", 1, 1)]).to_snapshot();
    for bit in 0..bytes.len() * 8 {
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(Image::from_snapshot(&bad).is_err(), "bit {bit}");
    }
    for length in 0..bytes.len() {
        assert!(Image::from_snapshot(&bytes[..length]).is_err(), "length {length}");
    }
}

#[test]
fn data_from_a_newer_release_is_reported_as_such() {
    let mut bytes = Image::default().to_snapshot();
    bytes[9] = 2;
    assert_eq!(Image::from_snapshot(&bytes), Err(Error::NewerFormat { found: 2, max_supported: 1 }));
    let unknown = [0x0A, 3, 0xFA, 0x03, 0]; // a record of kind 63
    assert_eq!(Batch::decode(&unknown), Err(Error::UnknownRecord));
}

#[test]
fn a_topic_is_found_by_name_and_by_id_until_it_is_deleted() {
    let mut image = applied(&[created("a", 1, 2)]);
    let topic = image.topic("a").expect("a topic").clone();
    assert_eq!(image.topic_by_id(topic.id), Some(&topic));
    assert_eq!((topic.partition_count(), topic.replication_factor(), image.partition_count()), (2, 1, 2));
    let before = image.clone();
    image.apply(&deleted(1)).expect("deleted");
    assert_eq!((image.topic("a"), image.topic_by_id(topic.id), image.partition_count()), (None, None, 0));
    assert!(before.topic("a").is_some(), "a published image never changes");
    assert_eq!(image.apply(&deleted(1)).expect_err("gone").error_code(), ErrorCode::UNKNOWN_TOPIC_ID);
}

#[test]
fn replica_ids_start_at_one_and_are_never_reused() {
    let image = applied(&[created("a", 1, 2), deleted(1), created("a", 2, 1), added(2, 1, 1)]);
    let topic = image.topic("a").expect("a topic");
    let ids: Vec<u64> =
        topic.partitions.iter().flat_map(|partition| &partition.replicas).map(|replica| replica.id).collect();
    assert_eq!(ids, [3, 4, 5]);
    assert_eq!(topic.partitions[1].replica_on(1).map(|replica| replica.id), Some(5));
}

#[test]
fn a_rejected_record_changes_nothing() {
    let image = applied(&[created("a", 1, 2)]);
    for (record, code) in [
        (created("a", 2, 1), ErrorCode::TOPIC_ALREADY_EXISTS),
        (created("b", 1, 1), ErrorCode::INVALID_REQUEST),
        (created("b", 2, 0), ErrorCode::INVALID_REQUEST),
        (created("b", 0, 1), ErrorCode::INVALID_REQUEST),
        (added(1, 1, 1), ErrorCode::INVALID_PARTITIONS),
        (added(9, 0, 1), ErrorCode::UNKNOWN_TOPIC_ID),
    ] {
        let mut after = image.clone();
        assert_eq!(after.apply(&record).expect_err("rejected").error_code(), code);
        assert_eq!(after, image);
    }
}

#[test]
fn atomic_records_are_rejected_together_and_for_good() {
    let atomic = |(sequence, record): (u64, Record)| Record {
        proposal: Some(ProposalId { node_id: 1, process_id: 1, sequence }),
        is_atomic: true,
        ..record
    };
    let batch = Batch::from(Vec::from_iter((1..).zip([deleted(1), created("b", 3, 1)]).map(atomic)));
    let mut image = applied(&[created("a", 1, 1), created("b", 2, 1)]);
    assert_eq!(image.apply_batch(&batch), vec![Err(RecordError::TopicExists("b".into())); 2]);
    image.apply(&deleted(2)).expect("a deletion");
    assert_eq!(image.apply_batch(&batch), vec![Err(RecordError::Duplicate); 2]);
    assert!(image.topic("a").is_some() && image.topic("b").is_none());
}

#[test]
fn a_record_is_rejected_if_a_statement_that_it_was_compiled_with_has_changed() {
    let named = |name: &str, created_ms, keeps_state| {
        stored(StatementStored { name: name.into(), created_ms, replaces: true, keeps_state, ..Default::default() })
    };
    let image = applied(&[named("a", 1, false), named("b", 1, false)]);
    for (concurrent, excludes_new, is_rejected) in [
        (named("a", 2, true), false, true),
        (named("a", 2, false), false, true),
        (named("b", 2, true), true, false),
        (named("c", 2, false), false, false),
        (named("c", 2, false), true, true),
    ] {
        let kind = named("reader", 3, false).kind.expect("a kind");
        let (record, mut image) =
            (image.conditional_on(kind, image.statement_versions(["a"], excludes_new)), image.clone());
        image.apply(&concurrent).expect("a statement");
        assert_eq!(image.apply(&record).err(), is_rejected.then_some(OUTDATED_PLAN));
    }
}

#[test]
fn a_cleanup_outlasts_a_snapshot_and_the_replaced_pipeline_has_ended() {
    let cleanup = Some(OutputCleanup { coordinator: 2, replaced: 1, writers: vec![1], ..Default::default() });
    let named =
        |text: &str| StatementStored { name: "t".into(), text: text.into(), replaces: true, ..Default::default() };
    let image = applied(&[stored(named("old")), stored(StatementStored { cleanup: cleanup.clone(), ..named("new") })]);
    let mut image = Image::from_snapshot(&image.to_snapshot()).expect("an image");
    let number = image.statement("t").expect("a statement").number;
    assert_eq!([number - 1, number, number + 1].map(|it| image.has_ended(it, "t")), [true, false, false]);
    for (cleaned, remains) in [(number - 1, cleanup), (number, None)] {
        image
            .apply(&Kind::OutputCleaned(OutputCleaned { name: "t".into(), number: cleaned }).into())
            .expect("a record");
        assert_eq!(image.statement("t").expect("a statement").cleanup, remains);
    }
}

#[test]
fn producer_ids_never_overlap() {
    let mut image = Image::default();
    let record: Record = Kind::ProducerIdsAllocated(ProducerIdsAllocated { node_id: 0, count: 1000 }).into();
    assert_eq!(image.apply(&record), Ok(Outcome::ProducerIds(0..1000)));
    assert_eq!(image.apply(&record), Ok(Outcome::ProducerIds(1000..2000)));
}

#[test]
fn configurations_are_set_and_removed_key_by_key() {
    let change =
        |node_id, changes| -> Record { Kind::BrokerConfigChanged(BrokerConfigChanged { node_id, changes }).into() };
    let mut image = applied(&[
        change(None, vec![ConfigEntry::set("a", "1"), ConfigEntry::set("b", "2")]),
        change(None, vec![ConfigEntry::unset("a")]),
        change(Some(0), vec![ConfigEntry::set("a", "3")]),
    ]);
    assert_eq!(image.cluster_configs(), &BTreeMap::from([("b".to_owned(), "2".to_owned())]));
    assert_eq!(image.broker_configs(0).map(BTreeMap::len), Some(1));
    image.apply(&change(Some(0), vec![ConfigEntry::unset("a")])).expect("changed");
    assert_eq!(image.configured_brokers().count(), 0);
}

#[test]
fn ten_thousand_topics_are_created_one_published_image_each_without_deep_copies() {
    let mut image = Image::default();
    let mut published = Vec::new();
    for n in 0..10_000u32 {
        let id = Uuid::from_u128(u128::from(n) + 1).as_bytes().to_vec();
        let partitions = vec![Placement::new(vec![0])];
        let record = TopicCreated { name: format!("t{n}"), id, partitions, configs: vec![], ..Default::default() };
        image.apply(&Kind::TopicCreated(record).into()).expect("created");
        published.push(image.clone());
    }
    assert_eq!((image.topic_count(), published[4_999].topic_count()), (10_000, 5_000));
    assert_eq!(Image::from_snapshot(&image.to_snapshot()).as_ref(), Ok(&image));
}

fn any_record() -> impl Strategy<Value = Record> {
    let config = || {
        let value = proptest::option::of("[a-c0-9]{0,3}");
        proptest::collection::vec(("[a-c]", value).prop_map(|(key, value)| ConfigEntry { key, value }), 0..4)
    };
    prop_oneof![
        ("[a-e]", 0u8..6, 0usize..4).prop_map(|(name, topic, partitions)| created(&name, topic, partitions)),
        (0u8..6, 0i32..5, 0usize..3).prop_map(|(topic, first, more)| added(topic, first, more)),
        (0u8..6).prop_map(deleted),
        (0u8..6, config()).prop_map(|(topic, changes)| {
            Kind::TopicConfigChanged(TopicConfigChanged { topic_id: id(topic), changes }).into()
        }),
        (proptest::option::of(0i32..3), config()).prop_map(|(node_id, changes)| {
            Kind::BrokerConfigChanged(BrokerConfigChanged { node_id, changes }).into()
        }),
        (0u32..3, 0i32..3).prop_map(|(count, node_id)| Kind::ProducerIdsAllocated(ProducerIdsAllocated {
            node_id,
            count
        })
        .into()),
        (0i32..3, proptest::option::of("[a-z]{1,3}")).prop_map(|(node_id, rack)| {
            let listeners = vec![Endpoint { name: "PLAINTEXT".into(), host: "h".into(), port: 9092 }];
            Kind::BrokerRegistered(BrokerRegistered { node_id, listeners, rack, ..BrokerRegistered::default() }).into()
        }),
        ("[a-c]", 0u32..3).prop_map(|(name, level)| Kind::FeatureSet(FeatureSet { name, level }).into()),
        ("[ab]", 0i64..3, any::<bool>(), any::<bool>(), 0u64..9).prop_map(
            |(name, created_ms, replaces, keeps_state, choice)| {
                stored(StatementStored {
                    name,
                    created_ms,
                    replaces,
                    keeps_state,
                    ..from_savepoint(choice / 2 * (choice % 2))
                })
            }
        ),
        ("[ab]", 0u64..9).prop_map(|(name, number)| Kind::StatementDropped(StatementDropped { name, number }).into()),
        ("[pq]", "[ab]", 0u32..3).prop_map(|(name, pipeline, parts)| started(&name, &pipeline, parts)),
        (0u64..9, 0u32..2, 0i32..2).prop_map(|(savepoint, stage, partition)| saved(savepoint, stage, partition)),
        (0u64..9, 0u64..9, 0u32..2, 0i32..2)
            .prop_map(|(savepoint, pipeline, stage, partition)| restored(savepoint, pipeline, stage, partition)),
        ("[pq]", 0u64..9).prop_map(|(name, number)| Kind::SavepointDropped(SavepointDropped { name, number }).into()),
    ]
}

/// A pipeline that starts from a savepoint; 0 is none.
fn from_savepoint(savepoint: u64) -> StatementStored {
    let pipeline = Some(PipelineTopics { source: id(1), output: id(2), ..PipelineTopics::default() });
    StatementStored { name: "a".into(), pipeline, savepoint, lineage: vec![savepoint], ..StatementStored::default() }
}

fn stored(statement: StatementStored) -> Record {
    Kind::StatementStored(Box::new(statement)).into()
}

fn started(name: &str, pipeline: &str, part_count: u32) -> Record {
    let (name, pipeline) = (name.to_owned(), pipeline.to_owned());
    Kind::SavepointStarted(SavepointStarted {
        name,
        pipeline,
        created_ms: 1,
        state_topic: id(3),
        part_count,
        coordinator: None,
    })
    .into()
}

fn saved(savepoint: u64, stage: u32, partition: i32) -> Record {
    let (entry, next_offset, attempt) = (7, 8, 9);
    Kind::SavepointSaved(SavepointSaved { savepoint, stage, partition, entry, next_offset, attempt, output: None })
        .into()
}

fn restored(savepoint: u64, pipeline: u64, stage: u32, partition: i32) -> Record {
    Kind::SavepointRestored(SavepointRestored { savepoint, pipeline, stage, partition }).into()
}

#[test]
fn a_savepoint_is_complete_with_all_parts_and_cannot_be_dropped_during_a_restore() {
    let of = stored(from_savepoint(0));
    let mut image = applied(&[of, started("p", "a", 2), saved(2, 0, 0)]);
    assert!(!image.savepoint("p").unwrap().is_complete());
    // A later attempt changes nothing.
    let late = SavepointSaved { savepoint: 2, attempt: 99, ..SavepointSaved::default() };
    image.apply(&Kind::SavepointSaved(late).into()).unwrap();
    image.apply(&saved(2, 1, 0)).unwrap();
    let savepoint = image.savepoint("p").unwrap();
    assert!(savepoint.is_complete() && savepoint.parts.values().all(|part| part.attempt == 9));
    image.apply(&stored(StatementStored { name: "b".into(), ..from_savepoint(2) })).unwrap();
    let dropped = Kind::SavepointDropped(SavepointDropped { name: "p".into(), number: 2 }).into();
    for stage in 0..2 {
        assert_eq!(image.apply(&dropped), Err(RecordError::SavepointInUse("b".into())));
        image.apply(&restored(2, 3, stage, 0)).unwrap();
    }
    image.apply(&dropped).unwrap();
    assert_eq!(image.savepoints().count(), 0);
    let gone = image.apply(&stored(StatementStored { name: "c".into(), ..from_savepoint(2) }));
    assert!(matches!(gone, Err(RecordError::UnknownStatement(_))), "{gone:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn a_snapshot_between_any_two_records_makes_no_difference(
        records in proptest::collection::vec(any_record(), 0..60),
        cut in any::<prop::sample::Index>(),
    ) {
        let cut = cut.index(records.len() + 1);
        let mut uninterrupted = Image::default();
        let mut restored = Image::default();
        for (at, record) in records.iter().enumerate() {
            if at == cut {
                restored = Image::from_snapshot(&restored.to_snapshot()).expect("a snapshot");
            }
            prop_assert_eq!(uninterrupted.apply(record), restored.apply(record));
        }
        prop_assert_eq!(uninterrupted.to_snapshot(), restored.to_snapshot());
        prop_assert_eq!(&uninterrupted, &restored);
        let counted: u64 = uninterrupted.topics().map(|topic| topic.partitions.len() as u64).sum();
        prop_assert_eq!(counted, uninterrupted.partition_count());
        for topic in uninterrupted.topics() {
            prop_assert_eq!(uninterrupted.topic_by_id(topic.id), Some(topic));
        }
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = Batch::decode(&bytes);
        let _ = Image::from_snapshot(&bytes);
    }
}

fn reassigned(topic: u8, nodes: Option<&[i32]>) -> Record {
    let target = nodes.map(|nodes| Placement::new(nodes.to_vec()));
    Kind::PartitionReassigned(PartitionReassigned { topic_id: id(topic), partition: 0, target }).into()
}

fn completed(topic: u8, replica_ids: &[u64]) -> Record {
    let replica_ids = replica_ids.to_vec();
    let completed = ReassignmentCompleted {
        topic_id: id(topic),
        partition: 0,
        replica_ids,
        index: 9,
        term: 2,
        voter_ids: Vec::new(),
    };
    Kind::ReassignmentCompleted(completed).into()
}

#[test]
fn a_reassignment_completes_or_is_cancelled() {
    let mut image = applied(&[created("a", 7, 1), added(7, 1, 1)]);
    let placed = |image: &Image| image.topic("a").expect("a topic").partitions[0].clone();
    let ids = |replicas: &[Replica]| replicas.iter().map(|replica| replica.id).collect::<Vec<_>>();
    assert_eq!(image.apply(&reassigned(7, None)), Err(RecordError::NoReassignment));
    image.apply(&reassigned(7, Some(&[2, 0]))).expect("a reassignment");
    let moving = placed(&image);
    assert_eq!((ids(&moving.replicas), moving.nodes()), (vec![4, 1], vec![2, 0]), "an existing replica keeps its id");
    assert_eq!((moving.adding().count(), moving.removing().len()), (1, 0));
    image.apply(&reassigned(7, Some(&[3]))).expect("another one");
    let moving = placed(&image);
    assert_eq!((ids(&moving.replicas), ids(moving.removing())), (vec![5], vec![4, 1]));
    assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image.clone()));
    assert_eq!(image.apply(&completed(7, &[4, 1])), Err(RecordError::NoReassignment), "no longer the target");
    image.apply(&reassigned(7, None)).expect("a cancellation");
    let back = placed(&image);
    assert_eq!((ids(&back.replicas), ids(back.removing())), (vec![1], vec![4, 5]));
    image.apply(&completed(7, &[1])).expect("a completion");
    assert_eq!((placed(&image).reassignment, placed(&image).committed_change), (None, (9, 2)));
    image.apply(&reassigned(7, Some(&[3]))).expect("a reassignment");
    image.apply(&completed(7, &[6])).expect("a completion");
    let moved = placed(&image);
    assert_eq!((moved.nodes(), ids(&moved.initial_voters)), (vec![3], vec![1]), "an id is never reused");
    assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image));
}

#[test]
fn a_record_that_is_committed_again_does_not_undo_a_later_change() {
    let proposed = |record: Record, node_id, process_id| Record {
        proposal: Some(ProposalId { node_id, process_id, sequence: 1 }),
        ..record
    };
    let creation = proposed(created("a", 7, 1), 1, 10);
    let image = applied(&[creation.clone(), proposed(deleted(7), 2, 20)]);
    let mut image = Image::from_snapshot(&image.to_snapshot()).expect("an image");
    assert_eq!(image.apply(&creation), Err(RecordError::Duplicate));
    assert!(image.topic("a").is_none());
    image.apply(&proposed(created("a", 8, 1), 1, 11)).expect("a record of the broker's next process");
}

#[test]
fn joining_brokers_become_voters_only_if_the_voter_count_stays_odd() {
    let joined = |node_id: i32| -> Record {
        let initial_voters = vec![MetadataReplica { node_id: 1, replica_id: 1 }];
        let (directory_id, peer) = (vec![node_id as u8; 16], format!("h:{node_id}"));
        Kind::BrokerJoined(BrokerJoined { node_id, directory_id, peer, initial_voters }).into()
    };
    let mut image = Image::default();
    let mut voters = Vec::new();
    for node in 2..=7 {
        image.apply(&joined(node)).expect("a new broker");
        voters.push((image.metadata().replicas.len(), image.metadata().observers.len()));
    }
    assert_eq!(voters, [(1, 1), (3, 0), (3, 1), (5, 0), (5, 1), (5, 2)]);
    assert_eq!(image.apply(&joined(7)), Ok(Outcome::Done), "requested twice");
    assert_eq!(image.metadata().target_ids(), [1, 2, 3, 4, 5, 6, 7]);
    let other = Kind::BrokerJoined(BrokerJoined { node_id: 7, directory_id: id(9), ..BrokerJoined::default() });
    assert!(matches!(image.apply(&other.into()), Err(RecordError::Invalid(_))), "another directory");
    assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image.clone()));
    let topic_id = vec![0; 16];
    let ended = ReassignmentCompleted { topic_id, replica_ids: (1..=7).collect(), ..ReassignmentCompleted::default() };
    image.apply(&Kind::ReassignmentCompleted(ended).into()).expect("a completion");
    assert_eq!(image.metadata().reassignment, None);
}

#[test]
fn a_removed_broker_is_replaced_as_voter_and_its_node_id_is_never_reused() {
    let ids = |replicas: &[Replica]| replicas.iter().map(|replica| replica.id).collect::<Vec<_>>();
    let initial_voters: Vec<_> = (1..=3).map(|id| MetadataReplica { node_id: id, replica_id: id as u64 }).collect();
    let registered = |node_id| -> Record {
        Kind::BrokerRegistered(BrokerRegistered { node_id, ..BrokerRegistered::default() }).into()
    };
    let unregistered = |node_id| -> Record {
        Kind::BrokerUnregistered(BrokerUnregistered { node_id, initial_voters: initial_voters.clone() }).into()
    };
    let joined = |node_id, initial_voters: &[MetadataReplica]| -> Record {
        let (directory_id, initial_voters) = (id(4), initial_voters.to_vec());
        Kind::BrokerJoined(BrokerJoined { node_id, directory_id, initial_voters, ..BrokerJoined::default() }).into()
    };
    let mut image = Image::default();
    for node in 1..=3 {
        image.apply(&registered(node)).expect("a broker");
    }
    image.apply(&joined(4, &initial_voters)).expect("a fourth");
    image.apply(&created("held", 7, 1)).expect("a topic");
    image.apply(&reassigned(7, Some(&[1, 2]))).expect("a reassignment");
    assert!(matches!(image.apply(&unregistered(1)), Err(RecordError::HoldsPartitions { partitions: 1, .. })));
    assert_eq!(image.apply(&unregistered(9)), Err(RecordError::UnknownBroker(9)));
    let membership = |image: &Image| (ids(&image.metadata().replicas), ids(&image.metadata().observers));
    assert_eq!(image.apply(&unregistered(3)), Ok(Outcome::Done));
    assert_eq!(membership(&image), (vec![1, 2, 4], vec![]), "the fourth votes in its place");
    assert_eq!((image.is_fully_removed(3), image.broker(3)), (false, None), "it is still needed");
    let end = |image: &mut Image| {
        let (topic_id, replica_ids) = (vec![0; 16], image.metadata().target_ids());
        let ended = ReassignmentCompleted { topic_id, replica_ids, ..ReassignmentCompleted::default() };
        image.apply(&Kind::ReassignmentCompleted(ended).into()).expect("a completion");
    };
    end(&mut image);
    assert!(image.is_fully_removed(3));
    assert_eq!(image.apply(&unregistered(4)), Ok(Outcome::Done));
    assert_eq!(membership(&image), (vec![1], vec![2]), "two voters would tolerate no failure");
    assert_eq!(ids(image.metadata().removing()), [4], "and the demoted voter does not leave");
    end(&mut image);
    for record in [registered(3), joined(3, &[])] {
        assert_eq!(image.apply(&record), Err(RecordError::BrokerRemoved(3)));
    }
    assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image));
}

#[test]
fn a_pipeline_and_the_deletion_of_its_topic_exclude_each_other_from_level_4() {
    for level in [3, 4] {
        let feature = Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level });
        let image = applied(&[feature.into(), created("in", 1, 1), created("out", 2, 1)]);
        let pipeline = stored(from_savepoint(0));
        for [first, second] in [[&pipeline, &deleted(2)], [&deleted(2), &pipeline]] {
            let mut image = image.clone();
            image.apply(first).unwrap();
            assert_eq!(image.apply(second).is_err(), level == 4);
        }
    }
}

#[test]
fn a_paused_pipeline_runs_only_while_it_is_migrated() {
    for has_successor in [false, true] {
        let pause = Kind::PipelinePaused(PipelinePaused { name: "a".into(), paused: true, ..Default::default() });
        let stop = Kind::SavepointStarted(SavepointStarted {
            name: "p".into(),
            pipeline: "a".into(),
            state_topic: id(3),
            coordinator: Some(1),
            ..Default::default()
        });
        let mut image = applied(&[stored(from_savepoint(0)), pause.into(), stop.into()]);
        if has_successor {
            image.apply(&stored(StatementStored { replaces: true, created_ms: 1, ..from_savepoint(2) })).unwrap();
        }
        let mut image = Image::from_snapshot(&image.to_snapshot()).unwrap();
        assert!(!image.statement("a").unwrap().paused);
        image.apply(&Kind::SavepointDropped(SavepointDropped { name: "p".into(), number: 2 }).into()).unwrap();
        assert!(image.statement("a").unwrap().paused);
    }
}

#[test]
fn only_a_state_topic_without_a_pipeline_or_savepoint_is_unused() {
    let topics = PipelineTopics { source: id(1), output: id(2), partials: id(4), ..PipelineTopics::default() };
    let pipeline = stored(StatementStored { pipeline: Some(topics), ..from_savepoint(0) });
    let image = applied(&[created("t", 5, 1), pipeline, started("p", "a", 1)]);
    let topic = image.topic("t").unwrap();
    assert!(!image.is_unused_state(topic));
    for n in 1..=5 {
        let state = Topic { id: Uuid::from_bytes([n; 16]), role: TopicRole::State, ..Topic::clone(topic) };
        assert_eq!(image.is_unused_state(&state), n == 5);
    }
}
