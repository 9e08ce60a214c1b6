//! Per-topic producer state: the partitions' queues and the sticky partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use leat_protocol::{Str, Uuid};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use tokio::time::Instant;

use super::ProducerRecord;
use super::delivery::Completion;
use super::failures::Failures;
use super::growth::BatchGrowth;
use super::name_map::NameMap;
use super::partitioner::{self, StickyPartition};
use super::queue::{AppendedRecord, BatchesToCompress, Queue};
use super::sender::Sender;
use crate::cluster::Topic;
use crate::{Error, ProducerConfig, TopicPartition};

/// One partition's queue under its lock.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) id: TopicPartition,
    pub(super) queue: Mutex<Queue>,
    pub(super) growth: Arc<BatchGrowth>,
}

/// The partitions of a topic.
#[derive(Debug, Default)]
struct TopicQueues {
    partitions: boxcar::Vec<Arc<Partition>>,
    /// The number of usable partitions. It lags behind `partitions` while queues are being added.
    count: AtomicUsize,
    /// The topic that `count` belongs to. Locked while that changes.
    topic_id: Mutex<Uuid>,
    sticky: StickyPartition,
    growth: Arc<BatchGrowth>,
}

/// All topics by name.
#[derive(Debug)]
pub(super) struct Topics {
    queues: NameMap<TopicQueues>,
    pub(super) failures: Arc<Failures>,
}

impl Topics {
    pub(super) fn new(failures: Arc<Failures>) -> Self {
        Self { queues: NameMap::default(), failures }
    }

    /// Creates queues for new partitions, and stops using those that a recreated topic lacks.
    pub(super) fn update(&self, topic: &Topic) {
        let queues = self.queues.get_or_insert_with(&topic.name, TopicQueues::default);
        let count = topic.partitions.len();
        let mut topic_id = queues.topic_id.lock();
        // Within one topic, a lower count comes from a lagging broker.
        if count == 0
            || (std::mem::replace(&mut *topic_id, topic.id) == topic.id
                && queues.count.load(Ordering::Acquire) >= count)
        {
            return;
        }
        for index in queues.partitions.count()..count {
            let id = TopicPartition { topic: topic.name.clone(), partition: index as i32 };
            let queue = Mutex::new(Queue::new(topic.name.clone(), index as i32, self.failures.clone()));
            queues.partitions.push(Arc::new(Partition { id, queue, growth: queues.growth.clone() }));
        }
        if queues.count.swap(count, Ordering::AcqRel) > count {
            queues.sticky.switch_to(0);
        }
    }

    /// Whether the partition's topic was recreated without it.
    pub(super) fn is_removed(&self, partition: &TopicPartition) -> bool {
        let queues = self.queues.get(&partition.topic);
        queues.is_some_and(|queues| partition.partition as usize >= queues.count.load(Ordering::Acquire))
    }

    /// The fast path: appends a record of at most `size` bytes to its partition's open batch.
    /// Returns `None` if the slow path is needed.
    pub(super) fn append_to_open_batch(
        &self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
        sender: &Sender,
    ) -> Option<AppendedRecord> {
        let queues = self.queues.get(&record.topic)?;
        let fixed_index = queues.fixed_partition(record, &sender.config).ok()?;
        queues.lock(fixed_index, sender)?.append_to_open_batch(record, size, timestamp, sender)
    }

    /// Appends a record of at most `size` bytes to its partition, in a new batch if need be.
    pub(super) fn append(
        &self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
        sender: &Arc<Sender>,
    ) -> Result<AppendedRecord, Error> {
        let unknown = || Error::UnknownTopic(record.topic.to_string());
        let queues = self.queues.get(&record.topic).ok_or_else(unknown)?;
        let fixed_index = queues.fixed_partition(record, &sender.config)?;
        loop {
            let mut locked = queues.lock(fixed_index, sender).ok_or(Error::Closed)?;
            if let Some(appended_record) = locked.append_to_open_batch(record, size, timestamp, sender) {
                return Ok(appended_record);
            }
            let mut to_compress = Vec::new();
            let appended_record = locked.start_batch(record, size, timestamp, sender, &mut to_compress);
            let partition = locked.partition;
            drop(locked);
            sender.on_batch_ready(partition, to_compress);
            if let Some(appended_record) = appended_record {
                return Ok(appended_record);
            }
        }
    }

    /// Returns the completions of all incomplete batches, across all topics.
    pub(super) fn incomplete_batches(&self) -> Vec<Arc<Completion>> {
        self.partitions()
            .iter()
            .flat_map(|partition| partition.queue.lock().incomplete_batches().collect::<Vec<_>>())
            .collect()
    }

    /// Returns the topics that have received no record since `cutoff` and have none to deliver.
    pub(super) fn idle_since(&self, cutoff: Instant) -> Vec<Str> {
        let is_idle = |(_, partition): (usize, &Arc<Partition>)| partition.queue.lock().is_idle_since(cutoff);
        let idle = self.queues.iter().filter(|(_, queues)| queues.partitions.iter().all(is_idle));
        idle.map(|(name, _)| name.clone()).collect()
    }

    /// How many records are not delivered yet.
    pub(super) fn undelivered_count(&self) -> u64 {
        self.partitions().iter().map(|partition| partition.queue.lock().undelivered_count()).sum()
    }

    /// One partition of each topic.
    pub(super) fn first_partitions(&self) -> Vec<Arc<Partition>> {
        self.queues.iter().filter_map(|(_, queues)| queues.partitions.get(0).cloned()).collect()
    }

    pub(super) fn partitions(&self) -> Vec<Arc<Partition>> {
        let all = self.queues.iter().flat_map(|(_, queues)| queues.partitions.iter());
        all.map(|(_, partition)| partition.clone()).collect()
    }
}

/// A partition that is about to get a record, with its queue locked.
struct LockedPartition<'a> {
    queues: &'a TopicQueues,
    index: usize,
    partition: &'a Arc<Partition>,
    queue: MutexGuard<'a, Queue>,
    /// Whether this is the sticky partition, rather than one fixed by the record, its key or a
    /// custom partitioner.
    is_sticky: bool,
}

impl LockedPartition<'_> {
    /// Appends the record to the open batch, if there is one and the record fits.
    #[inline]
    fn append_to_open_batch(
        &mut self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
        sender: &Sender,
    ) -> Option<AppendedRecord> {
        let size_before = self.queue.last_batch_size();
        let appended_record = self.queue.append_to_open_batch(record, size, timestamp)?;
        if self.is_sticky
            && self.queues.sticky.record_bytes(
                self.queue.last_batch_size() - size_before,
                sender.batch_config.batch_size.max(self.queue.grown_size),
            )
        {
            self.switch_sticky(sender);
        }
        Some(appended_record)
    }

    /// Starts a batch with the record. Returns `None` if the record should go to the next sticky
    /// partition instead, because a new batch here would stay nearly empty.
    fn start_batch(
        &mut self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
        sender: &Sender,
        to_compress: &mut BatchesToCompress,
    ) -> Option<AppendedRecord> {
        let batch_config = &sender.batch_config;
        if self.is_sticky && self.queues.sticky.should_switch(size, batch_config.batch_size) {
            self.queue.close(batch_config, to_compress);
            self.switch_sticky(sender);
            return None;
        }
        self.queue.close(batch_config, to_compress);
        let sticky_partitions = self.is_sticky.then(|| self.queues.partitions.count());
        self.queue.grown_size =
            self.queues.growth.on_batch(&record.topic, self.queue.last_closed_size, sticky_partitions, sender);
        let appended_record = self.queue.start_batch(record, size, timestamp, batch_config, to_compress);
        if self.is_sticky {
            self.queues.sticky.record_bytes(size, batch_config.batch_size);
        }
        Some(appended_record)
    }

    /// Chooses another partition for the next records without a key.
    #[cold]
    fn switch_sticky(&self, sender: &Sender) {
        self.queues.sticky.switch_to(self.queues.choose_sticky(sender, Some((self.index, self.queue.len()))));
    }
}

impl TopicQueues {
    /// Returns the partition fixed by the record, the custom partitioner or the key, or `None` if
    /// the producer may choose.
    #[inline]
    fn fixed_partition(&self, record: &ProducerRecord, config: &ProducerConfig) -> Result<Option<usize>, Error> {
        let count = self.count.load(Ordering::Acquire);
        if count == 0 {
            return Err(Error::UnknownTopic(record.topic.to_string()));
        }
        if let Some(partition) = record.partition {
            let index =
                usize::try_from(partition).map_err(|_| Error::Invalid(format!("partition {partition} is negative")))?;
            if index >= count {
                let missing = format!("{}-{partition} (the topic has {count} partitions)", record.topic);
                return Err(Error::UnknownTopic(missing));
            }
            return Ok(Some(index));
        }
        if let Some(custom) = &config.partitioner
            && let Some(index) = custom.partition(record, count)
        {
            if index >= count {
                let reason =
                    format!("the partitioner chose partition {index} of topic {}, which has {count}", record.topic);
                return Err(Error::Invalid(reason));
            }
            return Ok(Some(index));
        }
        let key = record.key.as_ref().filter(|_| !config.partitioner_ignore_keys);
        Ok(key.map(|key| leat_protocol::partitioner::for_key(key, count)))
    }

    /// Locks the queue of this partition, or of the sticky one. `None` if the producer is closing.
    #[inline(always)]
    fn lock<'a>(&'a self, fixed_index: Option<usize>, sender: &Sender) -> Option<LockedPartition<'a>> {
        loop {
            let index = match fixed_index {
                Some(index) => index,
                None => self.sticky.current().unwrap_or_else(|| self.sticky.init(self.choose_sticky(sender, None))),
            };
            let partition = self.partitions.get(index)?;
            let queue = partition.queue.lock();
            // Shutdown locks each queue after setting the closing flag, so checking under the lock
            // ensures that no record is appended afterwards.
            if sender.is_closing() {
                return None;
            }
            // If the index is no longer current, another task has just switched the sticky
            // partition, so try again.
            if fixed_index.is_some() || self.sticky.current() == Some(index) {
                return Some(LockedPartition {
                    queues: self,
                    index,
                    partition,
                    queue,
                    is_sticky: fixed_index.is_none(),
                });
            }
        }
    }

    /// Chooses the next sticky partition, preferring one with a leader. `locked_queue` is the index
    /// and length of a queue that this task has locked.
    fn choose_sticky(&self, sender: &Sender, locked_queue: Option<(usize, usize)>) -> usize {
        let random = crate::random::rng().random::<u32>() & 0x7fff_ffff;
        let adaptive = sender.config.partitioner_adaptive;
        let metadata = sender.cluster.metadata();
        let topic = self.partitions.get(0).and_then(|first| metadata.topic(&first.id.topic)?.as_ref().ok().cloned());
        let has_available_leader = |index: usize| {
            topic.as_ref().is_none_or(|topic| {
                let leader = topic.partitions.get(index).map_or(-1, |partition| partition.leader);
                leader >= 0 && sender.is_available(leader)
            })
        };
        let length = |index: usize, partition: &Partition| match locked_queue {
            _ if !adaptive => 0,
            Some((locked_queue, length)) if locked_queue == index => length,
            // If another task has locked a queue, its length is about to change anyway, so it
            // counts as empty.
            _ => partition.queue.try_lock().map_or(0, |queue| queue.len()),
        };
        let count = self.count.load(Ordering::Acquire);
        let candidates = self.partitions.iter().take(count).filter(|(index, _)| has_available_leader(*index));
        let length = |index, partition| u32::try_from(length(index, partition)).unwrap_or(u32::MAX - 1);
        let mut queues: Vec<(usize, u32)> =
            candidates.map(|(index, partition)| (index, length(index, partition))).collect();
        partitioner::pick_weighted(&mut queues, random).unwrap_or(random as usize % count.max(1))
    }
}
