//! The forced recovery of one partition that has lost its majority.
//!
//! ```text
//!   recovered: one replica is left, all others are retired -> it reports that it leads as single voter -> an ordinary reassignment
//! ```
//!
//! All replicas but the survivor are retired: their ids are never used again, and their brokers get
//! new, empty replicas. So they cannot form a second majority.

use super::apply::{Outcome, RecordError, partition_mut};
use super::image::Image;
use super::partition::{Partition, Reassignment, Recovery};
use super::record::PartitionRecovered;

impl Image {
    pub(super) fn recover_partition(&mut self, record: &PartitionRecovered) -> Result<Outcome, RecordError> {
        let mut topic = self.clone_topic_by_id(&record.topic_id)?;
        let partition = partition_mut(&mut topic, record.partition)?;
        if partition.recovery.as_ref().is_some_and(|recovery| recovery.term == record.term) {
            // The proposer did not learn that the record was committed, and proposed it again.
            return Ok(Outcome::Done);
        }
        if !partition.members().map(|replica| replica.id).eq(record.replica_ids.iter().copied()) {
            return Err(RecordError::Invalid("the partition's replicas have changed meanwhile"));
        }
        if self.broker(record.node_id).is_none() {
            return Err(RecordError::UnknownBroker(record.node_id));
        }
        let (survivor, initial_voters) = match partition.replica_on(record.node_id).filter(|_| record.last_index > 0) {
            Some(survivor) => (survivor, partition.initial_voters.clone()),
            None => {
                let empty_replica = self.allocate_replica(record.node_id);
                (empty_replica, vec![empty_replica])
            }
        };
        let recovery = Recovery { term: record.term, last_index: record.last_index, nodes: record.nodes.clone() };
        *partition = Partition {
            replicas: vec![survivor],
            initial_voters,
            reassignment: Some(Reassignment {
                original: vec![survivor],
                leaving: Vec::new(),
                was_pinned: partition.is_pinned,
            }),
            is_pinned: partition.is_pinned,
            recovery: Some(Box::new(recovery)),
            ..Partition::default()
        };
        self.await_history(&topic, record.partition, record.term);
        self.replace_topic(topic);
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use leat_protocol::Uuid;

    use super::super::record::{
        BrokerRegistered, Kind, PartitionReassigned, Placement, ReassignmentCompleted, TopicCreated,
    };
    use super::*;

    fn topic_id() -> Vec<u8> {
        Uuid::from_u128(1).as_bytes().to_vec()
    }

    fn image() -> Image {
        let mut image = Image::default();
        for node_id in 1..=3 {
            image.apply(&Kind::BrokerRegistered(BrokerRegistered { node_id, ..Default::default() }).into()).unwrap();
        }
        let partitions = vec![Placement::new(vec![1, 2, 3])];
        let created =
            TopicCreated { name: "t".into(), id: topic_id(), partitions, configs: Vec::new(), ..Default::default() };
        image.apply(&Kind::TopicCreated(created).into()).unwrap();
        image
    }

    fn recovered(last_index: u64) -> Kind {
        let (replica_ids, nodes) = (vec![1, 2, 3], vec![1, 2, 3]);
        let topic_id = topic_id();
        Kind::PartitionRecovered(PartitionRecovered {
            topic_id,
            partition: 0,
            replica_ids,
            node_id: 2,
            last_index,
            term: 70,
            nodes,
        })
    }

    fn completed(term: u64) -> Kind {
        let (topic_id, replica_ids) = (topic_id(), vec![2]);
        Kind::ReassignmentCompleted(ReassignmentCompleted {
            topic_id,
            partition: 0,
            replica_ids,
            index: 9,
            term,
            voter_ids: Vec::new(),
        })
    }

    fn replicas(image: &Image) -> Vec<(i32, u64)> {
        image.topic("t").unwrap().partitions[0].members().map(|replica| (replica.node_id, replica.id)).collect()
    }

    #[test]
    fn the_survivor_is_the_only_replica_until_it_leads_and_then_the_others_get_new_replicas() {
        let mut image = image();
        for _ in 0..2 {
            image.apply(&recovered(5).into()).unwrap();
            assert_eq!(replicas(&image), [(2, 2)]);
        }
        assert_eq!(Image::from_snapshot(&image.to_snapshot()).as_ref(), Ok(&image));
        let target = Some(Placement::new(vec![1, 2]));
        let moved = Kind::PartitionReassigned(PartitionReassigned { topic_id: topic_id(), partition: 0, target });
        assert!(image.apply(&moved.into()).is_err());
        assert_eq!(
            image.apply(&completed(69).into()),
            Err(RecordError::NoReassignment),
            "a report from before the recovery"
        );
        image.apply(&completed(70).into()).unwrap();
        assert_eq!(replicas(&image), [(1, 4), (2, 2), (3, 5)]);
        assert!(image.apply(&recovered(5).into()).is_err(), "a late duplicate would retire the new replicas");
    }

    #[test]
    fn without_a_log_the_partition_starts_with_a_new_replica() {
        let mut image = image();
        image.apply(&recovered(0).into()).unwrap();
        let partition = &image.topic("t").unwrap().partitions[0];
        assert_eq!((replicas(&image), &partition.initial_voters), (vec![(2, 4)], &partition.replicas));
    }
}
