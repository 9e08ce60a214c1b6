//! The cluster's claim to the object store, and the topics that may have chunks there. A deleted
//! topic is remembered until its chunks are gone, since brokers delete nothing under a topic id that
//! they do not know.

use imbl::{OrdMap, OrdSet};
use leat_config::Overrides;
use leat_protocol::Uuid;

use super::apply::{Outcome, RecordError, topic_id};
use super::image::Image;
use super::level::TIERED_STORAGE_LEVEL;
use super::record::{ChunksScrubbed, HistoryRestored, StoreClaimed, TopicPurged};
use super::topic::Topic;

/// An entry of a map or set by partition, in a snapshot of the image.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PartitionValue {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(uint64, tag = "3")]
    value: u64,
}

impl PartitionValue {
    pub(super) fn from_map(map: &OrdMap<(Uuid, i32), u64>) -> Vec<Self> {
        map.iter()
            .map(|(&(id, partition), &value)| Self { topic_id: id.as_bytes().to_vec(), partition, value })
            .collect()
    }

    pub(super) fn from_set(set: &OrdSet<(Uuid, i32, u64)>) -> Vec<Self> {
        set.iter().map(|&(id, partition, value)| Self { topic_id: id.as_bytes().to_vec(), partition, value }).collect()
    }

    pub(super) fn to_set(entries: &[Self]) -> Option<OrdSet<(Uuid, i32, u64)>> {
        entries.iter().map(|it| Some((Uuid::from_slice(&it.topic_id).ok()?, it.partition, it.value))).collect()
    }

    pub(super) fn to_map(entries: &[Self]) -> Option<OrdMap<(Uuid, i32), u64>> {
        entries.iter().map(|it| Some(((Uuid::from_slice(&it.topic_id).ok()?, it.partition), it.value))).collect()
    }
}

impl Image {
    /// `None` until a broker with a store runs at feature level 5.
    pub fn store_claim(&self) -> Option<&StoreClaimed> {
        self.store_claim.as_ref()
    }

    pub(super) fn claim_store(&mut self, record: &StoreClaimed) -> Result<Outcome, RecordError> {
        let token = self.store_claim().map(|claim| claim.token);
        if let Some(claim) = self.store_claim.as_mut().filter(|claim| claim.token == record.token) {
            claim.term = claim.term.max(record.term);
            claim.locations.extend(record.locations.clone());
            for (key, tag) in &record.chunk_tags {
                claim.chunk_tags.entry(*key).or_insert(*tag);
            }
            claim.is_written |= record.is_written;
            if record.generation > claim.generation {
                (claim.generation, claim.owner_since_ms) = (record.generation, record.owner_since_ms);
            }
        } else if token == record.previous_token {
            let chunk_tags = self.store_claim.take().map(|claim| claim.chunk_tags).unwrap_or_default();
            self.store_claim = Some(StoreClaimed { chunk_tags, ..record.clone() });
        } else {
            return Err(RecordError::Invalid("the object store was claimed meanwhile"));
        }
        Ok(Outcome::Done)
    }

    /// The topics that have ever had `remote.storage.enable=true`, except the purged ones.
    pub fn tiered_topics(&self) -> impl Iterator<Item = Uuid> {
        self.tiered_topics.iter().copied()
    }

    /// Whether a topic is one of [`Image::tiered_topics`].
    pub fn was_ever_tiered(&self, topic: Uuid) -> bool {
        self.tiered_topics.contains(&topic)
    }

    /// The deleted topics whose chunks are still to be deleted.
    pub fn topics_to_purge(&self) -> impl Iterator<Item = Uuid> {
        self.tiered_topics().filter(|id| !self.topic_names.contains_key(id))
    }

    /// Set while a recovered partition rejects writes, because the store may have records after its
    /// end: the term in which the forced recovery started it, or 0 after `OthersLost`.
    pub fn pending_history(&self, topic: Uuid, partition: i32) -> Option<u64> {
        self.pending_histories.get(&(topic, partition)).copied()
    }

    /// The partitions that have a [`Image::pending_history`].
    pub fn pending_histories(&self) -> impl Iterator<Item = (Uuid, i32)> {
        self.pending_histories.keys().copied()
    }

    /// Whether a recovery of this topic's partitions appends their uploaded records again.
    pub fn restores_history(&self, topic: &Topic) -> bool {
        self.store_claim.is_some() && is_tiered(&topic.configs)
    }

    pub(super) fn await_history(&mut self, topic: &Topic, partition: i32, term: u64) {
        if self.restores_history(topic) && self.pending_history(topic.id, partition).is_none() {
            self.pending_histories.insert((topic.id, partition), term);
        }
    }

    pub(super) fn complete_history(&mut self, record: &HistoryRestored) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.topic_id)?;
        let partition = self.topic_by_id(id).and_then(|topic| topic.partition(record.partition));
        if !partition.is_some_and(|partition| partition.members().any(|replica| replica.id == record.replica_id)) {
            return Err(RecordError::Invalid("the partition's replicas have changed meanwhile"));
        }
        self.pending_histories.remove(&(id, record.partition));
        Ok(Outcome::Done)
    }

    /// See [`ChunksScrubbed`]; 0 before the first such record.
    pub fn chunks_scrubbed_ms(&self, topic: Uuid, partition: i32) -> u64 {
        self.chunks_scrubbed_ms.get(&(topic, partition)).copied().unwrap_or(0)
    }

    /// The nonces of a partition's chunks that are known to be damaged.
    pub fn damaged_chunks(&self, topic: Uuid, partition: i32) -> Vec<u64> {
        self.damaged_chunks.range((topic, partition, 0u64)..=(topic, partition, u64::MAX)).map(|it| it.2).collect()
    }

    pub(super) fn advance_chunk_scrub(&mut self, record: &ChunksScrubbed) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.topic_id)?;
        self.topic_by_id(id).ok_or(RecordError::UnknownTopic(id))?;
        if record.until_ms > 0 {
            self.chunks_scrubbed_ms.insert((id, record.partition), record.until_ms);
        }
        self.damaged_chunks.extend(record.damaged.iter().map(|nonce| (id, record.partition, *nonce)));
        for nonce in &record.resolved {
            self.damaged_chunks.remove(&(id, record.partition, *nonce));
        }
        Ok(Outcome::Done)
    }

    pub(super) fn track_tiering(&mut self, topic: Uuid, configs: &Overrides) {
        if !is_tiered(configs) {
            remove_topic(&mut self.pending_histories, topic);
        } else if self.level() >= TIERED_STORAGE_LEVEL {
            self.tiered_topics.insert(topic);
        }
    }

    pub(super) fn purge_topic(&mut self, record: &TopicPurged) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.topic_id)?;
        if self.topic_names.contains_key(&id) {
            return Err(RecordError::Invalid("the topic is not deleted"));
        }
        self.tiered_topics.remove(&id);
        remove_topic(&mut self.pending_histories, id);
        remove_topic(&mut self.chunks_scrubbed_ms, id);
        self.damaged_chunks = self.damaged_chunks.iter().copied().filter(|it| it.0 != id).collect();
        Ok(Outcome::Done)
    }
}

fn remove_topic(map: &mut OrdMap<(Uuid, i32), u64>, topic: Uuid) {
    let keys: Vec<_> = map.keys().copied().filter(|(id, _)| *id == topic).collect();
    for key in keys {
        map.remove(&key);
    }
}

fn is_tiered(configs: &Overrides) -> bool {
    configs.get("remote.storage.enable").is_some_and(|value| value == "true")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LEAT_FEATURE_NAME;
    use crate::record::{ConfigEntry, FeatureSet, Kind, Placement, TopicConfigChanged, TopicCreated, TopicDeleted};

    #[test]
    fn a_topic_that_was_once_tiered_is_remembered_until_it_is_purged() {
        let (mut image, id) = (Image::default(), Uuid::from_u128(7));
        let topic_id = id.as_bytes().to_vec();
        let enable = |value| vec![ConfigEntry::set("remote.storage.enable", value)];
        let partitions = vec![Placement::new(vec![1])];
        for kind in [
            Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: TIERED_STORAGE_LEVEL }),
            Kind::TopicCreated(TopicCreated {
                name: "t".into(),
                id: topic_id.clone(),
                partitions,
                configs: enable("true"),
                ..Default::default()
            }),
            Kind::TopicConfigChanged(TopicConfigChanged { topic_id: topic_id.clone(), changes: enable("false") }),
        ] {
            image.apply(&kind.into()).expect("a valid record");
        }
        let purged = Kind::TopicPurged(TopicPurged { topic_id: topic_id.clone() }).into();
        assert!(image.apply(&purged).is_err(), "the topic exists");
        assert_eq!(image.topics_to_purge().count(), 0);

        image.apply(&Kind::TopicDeleted(TopicDeleted { topic_id }).into()).expect("a deletion");
        let mut image = Image::from_snapshot(&image.to_snapshot()).expect("a snapshot");
        assert_eq!(image.topics_to_purge().collect::<Vec<_>>(), [id]);
        image.apply(&purged).expect("a deleted topic");
        assert_eq!(image.tiered_topics().count(), 0);
    }
}
