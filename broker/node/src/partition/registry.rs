//! All partitions on this node, by topic id. Readers see a consistent map without taking a lock.

use std::sync::Arc;

use arc_swap::ArcSwap;
use leat_protocol::Uuid;

use super::Partition;

/// Partitions of a topic by index; `None` if this node has no replica.
pub type LocalPartitions = Arc<[Option<Arc<Partition>>]>;

type Topics =
    imbl::GenericHashMap<Uuid, LocalPartitions, foldhash::fast::RandomState, imbl::shared_ptr::DefaultSharedPtr>;

/// The partitions of this node.
#[derive(Debug, Default)]
pub struct Registry(ArcSwap<Topics>);

impl Registry {
    pub fn get(&self, topic_id: Uuid, partition: i32) -> Option<Arc<Partition>> {
        let topics = self.0.load();
        topics.get(&topic_id)?.get(usize::try_from(partition).ok()?)?.clone()
    }

    pub fn topic(&self, topic_id: Uuid) -> Option<LocalPartitions> {
        self.0.load().get(&topic_id).cloned()
    }

    pub fn topics(&self) -> Vec<(Uuid, LocalPartitions)> {
        self.0.load().iter().map(|(topic_id, topic)| (*topic_id, topic.clone())).collect()
    }

    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.0.load().values().flat_map(|topic| topic.iter().flatten().cloned()).collect()
    }

    /// Adds a topic, or replaces its list of partitions. Only the thread that applies the metadata
    /// calls this.
    pub fn insert(&self, topic_id: Uuid, partitions: LocalPartitions) {
        let mut topics = Topics::clone(&self.0.load());
        topics.insert(topic_id, partitions);
        self.0.store(Arc::new(topics));
    }

    /// Removes a topic and returns its partitions.
    pub fn remove(&self, topic_id: Uuid) -> Option<LocalPartitions> {
        let mut topics = Topics::clone(&self.0.load());
        let removed = topics.remove(&topic_id);
        self.0.store(Arc::new(topics));
        removed
    }
}
