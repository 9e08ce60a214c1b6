//! An immutable snapshot of the cluster's brokers and the requested topics. Each refresh creates a
//! new one.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use leat_protocol::messages::MetadataResponse;
use leat_protocol::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use leat_protocol::{ErrorCode, Str, Uuid};
use tokio::time::Instant;

use crate::random::RandomState;
use crate::{Error, TopicPartition};

#[derive(Debug, Clone, Default)]
pub(crate) struct Metadata {
    pub(crate) cluster_id: Option<Str>,
    pub(crate) controller: Option<i32>,
    brokers: HashMap<i32, Broker, RandomState>,
    topics: HashMap<Str, Result<Arc<Topic>, Error>>,
    topic_names: HashMap<Uuid, Str>,
    /// When the client last learned that another broker has taken a partition from the one at an address.
    lost_leadership_at: HashMap<String, Instant>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Broker {
    pub(crate) host: Str,
    pub(crate) port: i32,
    pub(crate) rack: Option<Str>,
}

impl Broker {
    pub(crate) fn new(host: &Str, port: i32, rack: Option<&Str>) -> Self {
        Self { host: host.clone(), port, rack: rack.cloned() }
    }
}

/// A topic and its partitions, ordered by index.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Topic {
    pub(crate) name: Str,
    /// The topic id; nil if the broker is too old to report topic ids.
    pub(crate) id: Uuid,
    pub(crate) partitions: Vec<Partition>,
    /// The racks of each partition's replicas, by partition index; empty if no broker has a rack.
    pub(crate) racks: Vec<Vec<Str>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Partition {
    /// The leader's broker id; -1 if there is no leader.
    pub(crate) leader: i32,
    /// -1 if the broker is too old to report leader epochs.
    pub(crate) leader_epoch: i32,
    /// The address of the last known leader. It outlasts an election, and that broker's removal.
    last_leader: Option<Broker>,
}

impl Partition {
    /// Records the leader's address. Returns that of the previous one, if this one has taken over.
    fn note_leader(&mut self, brokers: &HashMap<i32, Broker, RandomState>) -> Option<(String, Instant)> {
        let new = brokers.get(&self.leader)?;
        let old = self.last_leader.replace(new.clone())?;
        ((&old.host, old.port) != (&new.host, new.port)).then(|| (address(&old), Instant::now()))
    }
}

impl Metadata {
    pub(crate) fn topic(&self, name: &Str) -> Option<&Result<Arc<Topic>, Error>> {
        self.topics.get(name)
    }

    /// The name of the topic with this id.
    pub(crate) fn topic_name(&self, id: Uuid) -> Option<&Str> {
        self.topic_names.get(&id)
    }

    pub(crate) fn address(&self, node: i32) -> Option<String> {
        self.brokers.get(&node).map(address)
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.brokers.values().map(address).collect()
    }

    pub(crate) fn brokers(&self) -> impl Iterator<Item = (i32, Broker)> {
        self.brokers.iter().map(|(id, broker)| (*id, broker.clone()))
    }

    pub(crate) fn node_ids(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    pub(super) fn lost_leadership_at(&self, address: &str) -> Option<Instant> {
        self.lost_leadership_at.get(address).copied()
    }

    /// Returns a copy of this snapshot without the given topics.
    pub(crate) fn without_topics(&self, names: &[Str]) -> Self {
        let mut next = self.clone();
        for name in names {
            if let Some(Ok(topic)) = next.topics.remove(name) {
                next.topic_names.remove(&topic.id);
            }
        }
        next
    }

    /// Applies each (partition, leader id, leader epoch) whose epoch is newer than the cached one,
    /// along with the brokers' addresses. Returns the updated partitions.
    pub(crate) fn update_leaders(
        &mut self,
        leaders: Vec<(TopicPartition, i32, i32)>,
        brokers: impl Iterator<Item = (i32, Broker)>,
    ) -> HashSet<TopicPartition> {
        self.brokers.extend(brokers);
        let mut updated = HashSet::new();
        for (partition, leader, leader_epoch) in leaders {
            let Some(Ok(topic)) = self.topics.get_mut(&partition.topic) else { continue };
            let index = usize::try_from(partition.partition).unwrap_or(usize::MAX);
            let is_newer = topic.partitions.get(index).is_some_and(|cached| cached.leader_epoch < leader_epoch);
            if is_newer && self.brokers.contains_key(&leader) {
                let cached = &mut Arc::make_mut(topic).partitions[index];
                (cached.leader, cached.leader_epoch) = (leader, leader_epoch);
                self.lost_leadership_at.extend(cached.note_leader(&self.brokers));
                updated.insert(partition);
            }
        }
        updated
    }

    /// Returns a copy of this snapshot, updated from a Metadata response.
    pub(crate) fn with_response(&self, response: &MetadataResponse) -> Self {
        let mut next = Self {
            cluster_id: response.cluster_id.clone().or_else(|| self.cluster_id.clone()),
            controller: (response.controller_id >= 0).then_some(response.controller_id),
            brokers: HashMap::default(),
            topics: self.topics.clone(),
            topic_names: HashMap::new(),
            lost_leadership_at: self.lost_leadership_at.clone(),
        };
        for broker in &response.brokers {
            let known = Broker { host: broker.host.clone(), port: broker.port, rack: broker.rack.clone() };
            next.brokers.insert(broker.node_id, known);
        }
        let racks =
            response.brokers.iter().filter_map(|broker| Some((broker.node_id, broker.rack.as_ref()?))).collect();
        for topic_metadata in &response.topics {
            let Some(name) = topic_metadata.name.clone() else { continue };
            let old = self.topics.get(&name).and_then(|topic| topic.as_ref().ok());
            let topic = if topic_metadata.error_code.is_err() {
                Err(topic_error(topic_metadata.error_code, &name))
            } else {
                let cached_topic = old.filter(|old| old.id == topic_metadata.topic_id);
                let racks = racks_of(topic_metadata, &racks);
                let mut topic = Topic { racks, ..topic(topic_metadata, name.clone(), cached_topic.map(Arc::as_ref)) };
                for (index, partition) in topic.partitions.iter_mut().enumerate() {
                    partition.last_leader = old.and_then(|old| old.partitions.get(index)?.last_leader.clone());
                    next.lost_leadership_at.extend(partition.note_leader(&next.brokers));
                }
                Ok(Arc::new(topic))
            };
            next.topics.insert(name, topic);
        }
        let known = next.topics.values().filter_map(|topic| topic.as_ref().ok());
        next.topic_names =
            known.filter(|topic| !topic.id.is_nil()).map(|topic| (topic.id, topic.name.clone())).collect();
        next
    }
}

fn address(broker: &Broker) -> String {
    if broker.host.contains(':') {
        format!("[{}]:{}", broker.host, broker.port)
    } else {
        format!("{}:{}", broker.host, broker.port)
    }
}

fn topic_error(code: ErrorCode, name: &Str) -> Error {
    if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        Error::UnknownTopic(name.to_string())
    } else {
        Error::broker(code, None, format!("topic {name}"))
    }
}

/// Returns the racks of each partition's replicas, skipping brokers without a rack.
fn racks_of(topic_metadata: &MetadataResponseTopic, racks: &HashMap<i32, &Str>) -> Vec<Vec<Str>> {
    if racks.is_empty() {
        return Vec::new();
    }
    let mut partitions: Vec<_> = topic_metadata.partitions.iter().collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let racks_of = |partition: &MetadataResponsePartition| {
        let unique: BTreeSet<&Str> =
            partition.replica_nodes.iter().filter_map(|node| racks.get(node).copied()).collect();
        unique.into_iter().cloned().collect()
    };
    partitions.into_iter().map(racks_of).collect()
}

/// Converts a topic's metadata. A leader with an older epoch than the cached one comes from a
/// lagging broker and is ignored.
fn topic(topic_metadata: &MetadataResponseTopic, name: Str, cached_topic: Option<&Topic>) -> Topic {
    let count = topic_metadata.partitions.iter().map(|p| p.partition_index.saturating_add(1)).max().unwrap_or(0);
    // Bound the allocation by the number of partitions, in case an index is corrupt. Valid
    // responses have no gaps.
    let count = usize::try_from(count).unwrap_or(0).min(topic_metadata.partitions.len());
    let mut partitions = vec![Partition { leader: -1, leader_epoch: -1, last_leader: None }; count];
    for partition_metadata in &topic_metadata.partitions {
        let Ok(index) = usize::try_from(partition_metadata.partition_index) else { continue };
        let Some(partition) = partitions.get_mut(index) else { continue };
        (partition.leader, partition.leader_epoch) = (partition_metadata.leader_id, partition_metadata.leader_epoch);
        if let Some(cached) = cached_topic.and_then(|cached_topic| cached_topic.partitions.get(index))
            && cached.leader_epoch > partition.leader_epoch
            && partition.leader_epoch >= 0
        {
            *partition = cached.clone();
        }
    }
    Topic { name, id: topic_metadata.topic_id, partitions, racks: Vec::new() }
}

#[cfg(test)]
mod tests {
    use leat_protocol::messages::metadata::MetadataResponseBroker;

    use super::*;

    #[test]
    fn leader_hint_is_applied_if_its_epoch_is_newer_and_its_address_is_known() {
        let partition =
            MetadataResponsePartition { leader_id: 1, leader_epoch: 5, ..MetadataResponsePartition::default() };
        let topic = MetadataResponseTopic { name: Some("t".into()), partitions: vec![partition], ..Default::default() };
        let broker = MetadataResponseBroker { node_id: 1, ..MetadataResponseBroker::default() };
        let response = MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() };
        let initial = Metadata::default().with_response(&response);
        for (partition, leader, epoch, endpoint, is_newer) in [
            (0, 2, 6, Some(2), true),
            (0, 1, 6, None, true),
            (0, 2, 5, Some(2), false),
            (0, 2, 6, None, false),
            (0, -1, -1, None, false),
            (7, 2, 6, Some(2), false),
        ] {
            let mut metadata = initial.clone();
            let leaders = vec![(TopicPartition::new("t", partition), leader, epoch)];
            let endpoint = endpoint.map(|id| (id, Broker::new(&"b".into(), 9092, None)));
            let moved = metadata.update_leaders(leaders, endpoint.into_iter());
            assert_eq!(moved.len(), usize::from(is_newer), "{partition} {leader} {epoch}");
            let cached = &metadata.topic(&"t".into()).unwrap().as_ref().unwrap().partitions[0];
            assert_eq!((cached.leader, cached.leader_epoch), if is_newer { (leader, epoch) } else { (1, 5) });
        }
    }

    #[test]
    fn leadership_is_lost_only_to_another_leader_even_after_the_broker_is_unlisted() {
        let response = |listed: i32, leader_id| {
            let partitions = vec![MetadataResponsePartition { leader_id, ..Default::default() }];
            let topic = MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() };
            let broker = MetadataResponseBroker { node_id: listed, host: "b".into(), port: listed, rack: None };
            MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() }
        };
        let leaderless = Metadata::default().with_response(&response(1, 1)).with_response(&response(2, -1));
        assert_eq!(leaderless.with_response(&response(1, 1)).lost_leadership_at("b:1"), None);
        assert!(leaderless.with_response(&response(2, 2)).lost_leadership_at("b:1").is_some());
    }

    #[test]
    fn a_partition_is_in_the_racks_of_its_replicas() {
        let broker = |node_id, rack: Option<&str>| MetadataResponseBroker {
            node_id,
            rack: rack.map(Str::from),
            ..MetadataResponseBroker::default()
        };
        let partition = |partition_index, replica_nodes: &[i32]| MetadataResponsePartition {
            partition_index,
            replica_nodes: replica_nodes.to_vec(),
            ..MetadataResponsePartition::default()
        };
        let partitions = vec![partition(1, &[4, 9]), partition(0, &[3, 2, 1])];
        let topic = MetadataResponseTopic { name: Some("t".into()), partitions, ..MetadataResponseTopic::default() };
        let mut response = MetadataResponse {
            brokers: vec![broker(1, Some("a")), broker(2, Some("b")), broker(3, Some("a")), broker(4, None)],
            topics: vec![topic],
            ..MetadataResponse::default()
        };
        let racks = |response: &MetadataResponse| {
            let metadata = Metadata::default().with_response(response);
            metadata.topic(&"t".into()).unwrap().as_ref().unwrap().racks.clone()
        };
        assert_eq!(racks(&response), [vec![Str::from("a"), "b".into()], vec![]]);
        response.brokers.iter_mut().for_each(|broker| broker.rack = None);
        assert!(racks(&response).is_empty());
    }
}
