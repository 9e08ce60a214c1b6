//! Per-partition consumer state: its position, and anything that blocks fetching.

use std::time::Duration;

use leat_protocol::Uuid;
use tokio::time::Instant;

use super::Start;
use super::chunk::Chunk;
use super::processed::{TaskId, Unprocessed};
use crate::{CommittedOffset, Error, IsolationLevel, TopicPartition};

const STORAGE_WARNING_DELAY: Duration = Duration::from_secs(2);
const STORAGE_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The state of one assigned partition.
#[derive(Debug)]
pub(super) struct PartitionState {
    /// A local counter, unrelated to the group's generation. It changes with every seek, and data
    /// fetched under another value is dropped.
    pub(super) generation: u64,
    /// Differs each time the partition is assigned. A member's commit is valid for one assignment.
    pub(super) assignment_id: u64,
    /// The topic that all offsets here belong to; nil until metadata has named it.
    pub(super) topic_id: Uuid,
    /// The last position in a deleted topic of the same name.
    pub(super) deleted_topic_position: Option<i64>,
    /// The state under the previous topic id.
    pub(super) previous_topic: Option<Box<PartitionState>>,
    /// When the application set the position, until a response has shown which topic existed then.
    pub(super) sought_at: Option<Instant>,
    /// The records of the poll with this number. They are processed once `State::poll_number` differs.
    pub(super) polled: Option<Unprocessed<u64>>,
    /// The record that the partition's stream has returned to this task.
    pub(super) streamed: Option<Unprocessed<TaskId>>,
    /// Where to start reading, until that is resolved to an offset.
    pub(super) start: Option<Start>,
    /// Whether the committed offset has to be fetched before the partition can be read.
    pub(super) awaits_committed_offset: bool,
    /// The next offset to return, and the leader epoch of the batch before it.
    pub(super) position: Option<i64>,
    pub(super) position_epoch: Option<i32>,
    /// The offset that the application has stored for the next commit.
    pub(super) stored_offset: Option<CommittedOffset>,
    /// The first offset that a session's transaction has consumed.
    pub(super) rewind_offset: Option<i64>,
    /// The next offset to fetch, and the leader epoch of the batch before it (-1 if unknown).
    pub(super) fetch_offset: i64,
    pub(super) fetch_epoch: i32,
    /// The newest leader epoch whose log is known to contain `fetch_offset`.
    pub(super) validated_epoch: i32,
    pub(super) paused: bool,
    /// The id of the dedicated stream, if the partition was split off. Polls then skip its records.
    pub(super) stream_id: Option<u64>,
    /// The partition is not fetched before this time.
    pub(super) retry_at: Option<Instant>,
    /// The offset at which fetches last failed with a storage error, and when to warn of that.
    pub(super) storage_failure: Option<(i64, Instant)>,
    /// The error that stops reading until a seek, or until a denied access is retried.
    pub(super) fatal_error: Option<Error>,
    pub(super) end_offsets: Option<EndOffsets>,
    /// A replica other than the leader to fetch from, and until when (KIP-392).
    pub(super) preferred_replica: Option<(i32, Instant)>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct EndOffsets {
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
}

impl EndOffsets {
    /// The offset after the last record visible at this isolation level.
    pub(super) fn for_isolation(self, isolation: IsolationLevel) -> i64 {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset,
        }
    }
}

/// One partition's data in a fetch response.
#[derive(Debug)]
pub(super) struct FetchedPartition {
    /// The requested offset.
    pub(super) fetch_offset: i64,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    /// The offset after the last complete batch, and that batch's leader epoch.
    pub(super) next_offset_and_epoch: Option<(i64, i32)>,
    pub(super) chunk: Option<Chunk>,
}

impl PartitionState {
    /// Records a storage error at `offset`. Returns whether it has lasted long enough for a warning.
    pub(super) fn record_storage_failure(&mut self, offset: i64, now: Instant) -> bool {
        let earlier = self.storage_failure.filter(|(failed_offset, _)| *failed_offset == offset);
        let warn_at = earlier.map_or(now + STORAGE_WARNING_DELAY, |(_, warn_at)| warn_at);
        self.storage_failure = Some((offset, if now < warn_at { warn_at } else { now + STORAGE_WARNING_INTERVAL }));
        now >= warn_at
    }

    pub(super) fn new(generation: u64) -> Self {
        Self {
            generation,
            assignment_id: generation,
            topic_id: Uuid::nil(),
            deleted_topic_position: None,
            previous_topic: None,
            sought_at: None,
            polled: None,
            streamed: None,
            start: None,
            awaits_committed_offset: false,
            position: None,
            position_epoch: None,
            stored_offset: None,
            rewind_offset: None,
            fetch_offset: -1,
            fetch_epoch: -1,
            validated_epoch: -1,
            paused: false,
            stream_id: None,
            retry_at: None,
            storage_failure: None,
            fatal_error: None,
            end_offsets: None,
            preferred_replica: None,
        }
    }

    pub(super) fn start_at(&mut self, partition: &TopicPartition, start: Option<Start>) {
        self.start = start;
        if start.is_none() {
            self.fatal_error = Some(Error::NoOffset { partition: partition.clone(), offset: None });
        }
    }

    /// The broker to fetch from: the preferred read replica until it expires, otherwise the leader.
    pub(super) fn broker_id(&self, leader: i32, now: Instant) -> i32 {
        self.preferred_replica.filter(|(_, until)| *until > now).map_or(leader, |(broker_id, _)| broker_id)
    }

    /// Whether the log of this leader epoch is known to contain the position. A position without an
    /// epoch cannot be validated.
    pub(super) fn is_validated(&self, leader_epoch: i32) -> bool {
        self.fetch_epoch < 0 || leader_epoch <= self.validated_epoch
    }

    /// Returns this partition's state after a seek to `offset`.
    pub(super) fn repositioned(&mut self, generation: u64, offset: i64) -> Self {
        Self {
            assignment_id: self.assignment_id,
            topic_id: self.topic_id,
            deleted_topic_position: self.deleted_topic_position,
            previous_topic: self.previous_topic.take(),
            polled: self.polled.filter(|polled| polled.offset < offset),
            streamed: self.streamed.filter(|streamed| streamed.offset < offset),
            position: Some(offset),
            fetch_offset: offset,
            validated_epoch: self.validated_epoch,
            stored_offset: self.stored_offset.clone(),
            rewind_offset: self.rewind_offset,
            paused: self.paused,
            stream_id: self.stream_id,
            end_offsets: self.end_offsets,
            ..Self::new(generation)
        }
    }

    /// Whether the offsets belong to the topic with this id. Old brokers report no ids.
    pub(super) fn belongs_to(&self, topic_id: Uuid) -> bool {
        self.topic_id == topic_id || topic_id.is_nil()
    }

    /// The number of offsets left to consume, as of the last fetch.
    pub(super) fn lag(&self, isolation: IsolationLevel) -> Option<u64> {
        let end = self.end_offsets?.for_isolation(isolation);
        Some(u64::try_from(end.saturating_sub(self.position?)).unwrap_or(0))
    }
}
