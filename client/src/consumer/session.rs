//! Incremental fetch sessions (KIP-227): the broker caches the set of partitions, and requests
//! contain only changes.

use std::collections::HashMap;

use leat_protocol::messages::{FetchPartition, FetchTopic, ForgottenTopic};
use leat_protocol::{Str, Uuid};

use crate::TopicPartition;

/// The fetch parameters of one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionFetch {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    pub offset: i64,
    pub leader_epoch: i32,
    pub max_bytes: i32,
}

/// The fetch session with one broker. Epoch 0 requests a new session and lists all partitions.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) id: i32,
    pub(super) epoch: i32,
    cached_partitions: HashMap<TopicPartition, PartitionFetch>,
    uses_topic_ids: bool,
}

/// The fields of a fetch request that the session determines.
#[derive(Debug, Default, PartialEq)]
pub(super) struct SessionRequest {
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) topics: Vec<FetchTopic>,
    pub(super) forgotten_topics: Vec<ForgottenTopic>,
}

impl Session {
    /// Builds the request that makes the broker fetch exactly `partitions`. `uses_topic_ids` says
    /// whether the request version identifies topics by id.
    pub(super) fn request(&mut self, partitions: &[PartitionFetch], uses_topic_ids: bool) -> SessionRequest {
        if self.uses_topic_ids != uses_topic_ids {
            self.reset();
            self.uses_topic_ids = uses_topic_ids;
        }
        let mut request = SessionRequest { id: self.id, epoch: self.epoch, ..SessionRequest::default() };
        let mut previous = std::mem::take(&mut self.cached_partitions);
        for fetch in partitions {
            let old = previous.remove(&fetch.partition);
            // A topic that was deleted and created again has another id, so the broker has to
            // forget the old one.
            if let Some(old) = old.as_ref().filter(|old| old.topic_id != fetch.topic_id) {
                add_forgotten_partition(&mut request.forgotten_topics, old);
            }
            if old.as_ref() != Some(fetch) {
                add_fetch_partition(&mut request.topics, fetch);
            }
            self.cached_partitions.insert(fetch.partition.clone(), fetch.clone());
        }
        if self.epoch > 0 {
            for old in previous.values() {
                add_forgotten_partition(&mut request.forgotten_topics, old);
            }
        }
        request
    }

    /// Advances the session after a successful response. `id` 0 means that the broker created no
    /// session.
    pub(super) fn on_response(&mut self, id: i32) {
        if id == 0 {
            self.reset();
            return;
        }
        self.id = id;
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
    }

    /// Makes the next request a full one.
    pub(super) fn reset(&mut self) {
        self.id = 0;
        self.epoch = 0;
        self.cached_partitions.clear();
    }
}

fn add_fetch_partition(topics: &mut Vec<FetchTopic>, fetch: &PartitionFetch) {
    if topics.last().is_none_or(|topic| topic.topic != fetch.partition.topic) {
        topics.push(FetchTopic {
            topic_id: fetch.topic_id,
            topic: fetch.partition.topic.clone(),
            partitions: Vec::new(),
        });
    }
    if let Some(topic) = topics.last_mut() {
        topic.partitions.push(FetchPartition {
            partition: fetch.partition.partition,
            current_leader_epoch: fetch.leader_epoch,
            fetch_offset: fetch.offset,
            partition_max_bytes: fetch.max_bytes,
            ..Default::default()
        });
    }
}

fn add_forgotten_partition(topics: &mut Vec<ForgottenTopic>, old: &PartitionFetch) {
    let name: &Str = &old.partition.topic;
    match topics.iter_mut().find(|topic| topic.topic == *name && topic.topic_id == old.topic_id) {
        Some(topic) => topic.partitions.push(old.partition.partition),
        None => topics.push(ForgottenTopic {
            topic_id: old.topic_id,
            topic: name.clone(),
            partitions: vec![old.partition.partition],
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition_fetch(partition: i32, offset: i64) -> PartitionFetch {
        let partition = TopicPartition::new("t", partition);
        PartitionFetch { partition, topic_id: Uuid::nil(), offset, leader_epoch: 0, max_bytes: 100 }
    }

    fn requested(request: &SessionRequest) -> Vec<(i32, i64)> {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| (partition.partition, partition.fetch_offset)).collect()
    }

    #[test]
    fn later_requests_contain_only_changes() {
        let mut session = Session::default();
        let first = session.request(&[partition_fetch(0, 5), partition_fetch(1, 5)], false);
        assert_eq!((first.id, first.epoch, requested(&first)), (0, 0, vec![(0, 5), (1, 5)]));
        session.on_response(77);
        let second = session.request(&[partition_fetch(0, 9), partition_fetch(1, 5)], false);
        assert_eq!((second.id, second.epoch, requested(&second)), (77, 1, vec![(0, 9)]));
        session.on_response(77);
        let third = session.request(&[partition_fetch(1, 5), partition_fetch(2, 0)], false);
        assert_eq!((third.epoch, requested(&third)), (2, vec![(2, 0)]));
        assert_eq!(third.forgotten_topics[0].partitions, [0]);
    }

    #[test]
    fn a_broker_without_sessions_gets_full_requests() {
        let mut session = Session::default();
        session.request(&[partition_fetch(0, 5)], false);
        session.on_response(0);
        let next = session.request(&[partition_fetch(0, 5)], false);
        assert_eq!((next.id, next.epoch, requested(&next), next.forgotten_topics.len()), (0, 0, vec![(0, 5)], 0));
    }

    #[test]
    fn a_recreated_topic_is_forgotten_and_added() {
        let mut session = Session::default();
        session.request(&[partition_fetch(0, 5)], true);
        session.on_response(7);
        let recreated = PartitionFetch { topic_id: Uuid::from_u128(1), ..partition_fetch(0, 0) };
        let next = session.request(&[recreated], true);
        assert_eq!(requested(&next), [(0, 0)]);
        assert_eq!(next.forgotten_topics[0].topic_id, Uuid::nil());
    }
}
