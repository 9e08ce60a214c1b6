//! The partitions of one session, indexed by topic and partition, and read in rotating order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::{ErrorCode, Str};

use super::context::{Read, ReadResult, TopicKey};

/// One partition of a session: what the client last requested, and the offsets in the last
/// response.
#[derive(Debug)]
struct CachedPartition {
    read: Read,
    /// -1 after an error, so that the partition is included in a response once the error is gone.
    high_watermark: i64,
    log_start_offset: i64,
}

impl CachedPartition {
    fn new(read: Read) -> Self {
        Self { read, high_watermark: -1, log_start_offset: -1 }
    }

    /// Records `data` as sent, and returns whether the response must include it.
    fn update_response(&mut self, data: &PartitionData) -> bool {
        let has_error = data.error_code != ErrorCode::NONE;
        let offsets_changed =
            self.high_watermark != data.high_watermark || self.log_start_offset != data.log_start_offset;
        self.high_watermark = if has_error { -1 } else { data.high_watermark };
        self.log_start_offset = data.log_start_offset;
        has_error
            || offsets_changed
            || has_records(data)
            || data.diverging_epoch.epoch >= 0
            || data.preferred_read_replica >= 0
    }
}

/// A session's partitions, ordered by position, which is a sequence number. New partitions, and
/// those whose records were sent, take the next position and so move to the end.
#[derive(Debug, Default)]
pub(super) struct Partitions {
    by_position: BTreeMap<u64, CachedPartition>,
    positions: HashMap<TopicKey, BTreeMap<i32, u64>>,
    /// The positions of the partitions that are not idle.
    active: BTreeSet<u64>,
    next_position: u64,
}

impl Partitions {
    pub(super) fn len(&self) -> usize {
        self.by_position.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_position.is_empty()
    }

    /// Adds a partition, or updates an existing one, which keeps its position. Returns true for a
    /// new one.
    pub(super) fn set(&mut self, mut read: Read) -> bool {
        if let Some(&position) = self.positions.get(&read.topic).and_then(|positions| positions.get(&read.partition)) {
            if let Some(cached) = self.by_position.get_mut(&position) {
                read.topic = cached.read.topic.clone();
                cached.read = read;
                self.active.insert(position);
            }
            return false;
        }
        read.topic = self.intern(read.topic);
        let position = self.allocate_position();
        self.positions.entry(read.topic.clone()).or_default().insert(read.partition, position);
        self.by_position.insert(position, CachedPartition::new(read));
        self.active.insert(position);
        true
    }

    /// Removes a partition, if present.
    pub(super) fn remove(&mut self, topic: &TopicKey, partition: i32) {
        let Some(positions) = self.positions.get_mut(topic) else {
            return;
        };
        if let Some(position) = positions.remove(&partition) {
            self.by_position.remove(&position);
            self.active.remove(&position);
        }
        if positions.is_empty() {
            self.positions.remove(topic);
        }
    }

    /// The partitions that are not idle, in order, with their positions.
    pub(super) fn active(&self) -> (Vec<u64>, Vec<Read>) {
        self.active.iter().map(|position| (*position, self.by_position[position].read.clone())).unzip()
    }

    /// Returns the partition at a position if it was idle.
    pub(super) fn activate(&mut self, position: u64) -> Option<Read> {
        let cached = self.by_position.get(&position)?;
        self.active.insert(position).then(|| cached.read.clone())
    }

    pub(super) fn activate_all(&mut self) {
        self.active = self.by_position.keys().copied().collect();
    }

    /// Records that the response includes all of `results`.
    pub(super) fn mark_sent(&mut self, results: &[ReadResult]) {
        for ReadResult { read, data, .. } in results {
            let position = self.positions.get(&read.topic).and_then(|positions| positions.get(&read.partition));
            if let Some(cached) = position.and_then(|position| self.by_position.get_mut(position)) {
                cached.update_response(data);
            }
        }
    }

    /// Records a result as sent, and returns whether the response must include it. A partition with
    /// records moves to the end.
    pub(super) fn update(&mut self, result: &ReadResult) -> bool {
        let ReadResult { position, data, is_idle, .. } = result;
        let has_changed = self.by_position.get_mut(position).is_some_and(|cached| cached.update_response(data));
        if has_records(data) {
            self.move_to_end(*position);
        } else if *is_idle {
            self.active.remove(position);
        }
        has_changed
    }

    fn move_to_end(&mut self, position: u64) {
        let Some(cached) = self.by_position.remove(&position) else {
            return;
        };
        let end = self.allocate_position();
        if let Some(positions) = self.positions.get_mut(&cached.read.topic) {
            positions.insert(cached.read.partition, end);
        }
        self.by_position.insert(end, cached);
        self.active.remove(&position);
        self.active.insert(end);
    }

    fn allocate_position(&mut self) -> u64 {
        self.next_position += 1;
        self.next_position
    }

    /// Copies the key, once per topic. A decoded name is a slice of the request frame, which must
    /// not stay pinned for the life of the session.
    fn intern(&self, topic: TopicKey) -> TopicKey {
        match (self.positions.get_key_value(&topic), topic) {
            (Some((existing, _)), _) => existing.clone(),
            (None, TopicKey::Name(name)) => TopicKey::Name(Str::from(String::from(&*name))),
            (None, id) => id,
        }
    }
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}
