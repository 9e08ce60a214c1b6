//! The voters of clusters in all layouts of racks.

use super::*;
use crate::LEAT_FEATURE_NAME;
use crate::record::{BrokerJoined, BrokerRegistered, BrokerUnregistered, FeatureSet, ReassignmentCompleted};

struct Fixture {
    image: Image,
    initial_voters: Vec<MetadataReplica>,
}

impl Fixture {
    /// One broker for each letter of `racks`, from node 1. Those after `initial` join later.
    fn new(level: u32, initial: i32, racks: &str) -> Fixture {
        let voter = |node_id: i32| MetadataReplica { node_id, replica_id: node_id.unsigned_abs().into() };
        let mut fixture = Fixture { image: Image::default(), initial_voters: (1..=initial).map(voter).collect() };
        for (node_id, rack) in (1..).zip(racks.chars()) {
            if node_id > initial {
                let initial_voters = fixture.initial_voters.clone();
                fixture.apply(Kind::BrokerJoined(BrokerJoined { node_id, initial_voters, ..Default::default() }));
            }
            fixture.apply(Kind::BrokerRegistered(BrokerRegistered {
                node_id,
                rack: Some(rack.to_string()),
                min_supported_level: 1,
                max_supported_level: level,
                ..Default::default()
            }));
            fixture.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }));
        }
        fixture
    }

    /// Applies a record, and completes the change of voters that it starts.
    fn apply(&mut self, record: impl Into<Record>) {
        self.image.apply(&record.into()).unwrap();
        if self.image.metadata.reassignment.is_some() {
            let replica_ids = self.image.metadata.target_ids();
            let completed = ReassignmentCompleted { topic_id: vec![0; 16], replica_ids, ..Default::default() };
            self.apply(Kind::ReassignmentCompleted(completed));
        }
    }

    fn voters(&self) -> Vec<i32> {
        let mut voters = nodes(&self.image.metadata_or(&self.initial_voters).replicas);
        voters.sort_unstable();
        voters
    }

    fn settle(&mut self, down: &[i32], lost: &[i32]) -> Vec<i32> {
        if let Some(record) = self.image.plan_voters(&self.initial_voters, down, lost) {
            self.apply(record);
        }
        assert_eq!(self.image.plan_voters(&self.initial_voters, down, lost), None, "one change is enough");
        self.voters()
    }

    fn unregister(&mut self, node_id: i32) {
        let initial_voters = self.initial_voters.clone();
        self.apply(Kind::BrokerUnregistered(BrokerUnregistered { node_id, initial_voters }));
    }
}

#[test]
fn at_most_five_vote_and_three_racks_survive_the_loss_of_any() {
    for (count, layout) in (3..=7).flat_map(|count| (0..3_usize.pow(count - 1)).map(move |layout| (count, layout))) {
        let racks: String = (0..count).map(|node| ['a', 'b', 'c'][layout / 3_usize.pow(node) % 3]).collect();
        for initial in [1, 3, count.cast_signed()] {
            let mut fixture = Fixture::new(INTEGRITY_LEVEL, initial, &racks);
            let voters = fixture.settle(&[], &[]);
            assert!((3..=5).contains(&voters.len()), "{racks}: {voters:?}");
            let has_three_racks = racks.contains('b') && racks.contains('c');
            assert_eq!(fixture.image.critical_racks(&voters).is_empty(), has_three_racks, "{racks}: {voters:?}");
            fixture.settle(&[2], &[2]);
        }
    }
}

#[test]
fn below_level_5_records_ignore_racks_and_the_leader_corrects_the_voters() {
    assert_eq!(Fixture::new(INTEGRITY_LEVEL, 3, "abcaa").voters(), [1, 2, 3]);
    let mut fixture = Fixture::new(4, 3, "abcaa");
    assert_eq!(fixture.voters(), [1, 2, 3, 4, 5]);
    assert_eq!(fixture.settle(&[2], &[]), [1, 2, 3, 4, 5], "not while that would leave no spare voter");
    assert_eq!(fixture.settle(&[], &[]), [1, 2, 3]);
}

#[test]
fn lost_and_removed_voters_are_replaced_by_rack() {
    let mut fixture = Fixture::new(INTEGRITY_LEVEL, 9, "aaabbbccc");
    assert_eq!(fixture.settle(&[], &[]), [1, 2, 4, 5, 7]);
    fixture.unregister(7);
    assert_eq!(fixture.voters(), [1, 2, 4, 5, 8]);
    assert_eq!(fixture.settle(&[8], &[]), [1, 2, 4, 5, 8]);
    assert_eq!(fixture.settle(&[8], &[8]), [1, 2, 4, 5, 9]);
}

#[test]
fn pinned_voters_are_replaced_while_lost_and_unpinned_by_a_removal() {
    let mut fixture = Fixture::new(INTEGRITY_LEVEL, 3, "abcabc");
    fixture.apply(Kind::VotersPinned(VotersPinned { nodes: vec![4, 5, 6] }));
    fixture.image = Image::from_snapshot(&fixture.image.to_snapshot()).unwrap();
    assert_eq!(fixture.settle(&[], &[]), [4, 5, 6]);
    assert_eq!(fixture.settle(&[6], &[6]), [3, 4, 5]);
    assert_eq!(fixture.settle(&[], &[]), [4, 5, 6]);
    fixture.unregister(6);
    assert_eq!(fixture.settle(&[], &[]), [1, 2, 3, 4, 5]);
}

#[test]
fn initial_voters_that_never_started_are_chosen_last() {
    let mut fixture = Fixture::new(INTEGRITY_LEVEL, 7, "");
    for node_id in 4..=7 {
        let (min_supported_level, max_supported_level) = (1, INTEGRITY_LEVEL);
        let broker = BrokerRegistered { node_id, min_supported_level, max_supported_level, ..Default::default() };
        fixture.apply(Kind::BrokerRegistered(broker));
    }
    fixture.apply(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: INTEGRITY_LEVEL }));
    assert_eq!(fixture.settle(&[], &[]), [1, 4, 5, 6, 7]);
}

#[test]
fn a_late_completion_does_not_end_the_next_change_of_voters() {
    let Fixture { mut image, initial_voters } = Fixture::new(INTEGRITY_LEVEL, 5, "aaaaa");
    let [late, current] = [vec![1, 2, 3], vec![1, 2, 3, 4, 5]].map(|nodes| {
        image.change_voters(&nodes, &initial_voters).unwrap();
        let voter_ids = image.metadata.replicas.iter().map(|voter| voter.id).collect();
        let (topic_id, replica_ids) = (vec![0; 16], image.metadata.target_ids());
        Kind::ReassignmentCompleted(ReassignmentCompleted { topic_id, replica_ids, voter_ids, ..Default::default() })
    });
    assert!(matches!(image.apply(&late.into()), Err(RecordError::NoReassignment)));
    image.apply(&current.into()).unwrap();
    assert_eq!(image.metadata.reassignment, None);
}
