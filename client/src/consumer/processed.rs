//! Which records count as processed, and so which offsets a commit may contain.
//!
//! A record is processed once its reader comes back for more. All commits get their offsets here,
//! bound to the topic and the assignment that they are valid for.

use std::collections::HashMap;

use leat_protocol::{Str, Uuid};
use tokio::task;

use super::not_assigned;
use super::partition_state::PartitionState;
use super::state::State;
use crate::cluster::Metadata;
use crate::committed::TopicIds;
use crate::{CommittedOffset, ConsumerConfig, ConsumerRecord, Error, TopicPartition};

/// A task, or `None` outside any task.
pub(super) type TaskId = Option<task::Id>;

/// The position before the records that a reader received last.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unprocessed<R> {
    pub(super) offset: i64,
    leader_epoch: Option<i32>,
    recipient: R,
}

/// An offset to commit.
#[derive(Debug, Clone)]
pub(super) struct BoundOffset {
    pub(super) committed: CommittedOffset,
    /// Nil if it is unknown.
    pub(super) topic_id: Uuid,
    /// The assignment with which the commit ends, if any.
    pub(super) assignment_id: Option<u64>,
}

pub(super) type BoundOffsets = HashMap<TopicPartition, BoundOffset>;

impl BoundOffset {
    pub(super) fn unbound(committed: CommittedOffset) -> Self {
        Self { committed, topic_id: Uuid::nil(), assignment_id: None }
    }
}

pub(super) fn topic_ids<'a>(offsets: impl Iterator<Item = (&'a TopicPartition, &'a BoundOffset)>) -> TopicIds {
    let known = offsets.filter(|(_, offset)| !offset.topic_id.is_nil());
    known.map(|(partition, offset)| (partition.topic.clone(), offset.topic_id)).collect()
}

impl PartitionState {
    /// Called before the position moves past records that are being returned.
    pub(super) fn mark_unprocessed(&mut self, poll_number: u64) {
        let (Some(offset), leader_epoch) = (self.position, self.position_epoch) else { return };
        if self.stream_id.is_some() {
            self.streamed = Some(Unprocessed { offset, leader_epoch, recipient: task::try_id() });
        } else if self.polled.is_none_or(|polled| polled.recipient != poll_number) {
            self.polled = Some(Unprocessed { offset, leader_epoch, recipient: poll_number });
        }
    }

    fn processed_offset(&self, poll_number: u64) -> Option<CommittedOffset> {
        let position = (self.position.filter(|_| self.start.is_none())?, self.position_epoch);
        let polled = self.polled.filter(|it| it.recipient == poll_number).map(|it| (it.offset, it.leader_epoch));
        let (offset, leader_epoch) =
            polled.or(self.streamed.map(|it| (it.offset, it.leader_epoch))).unwrap_or(position);
        Some(CommittedOffset { offset, leader_epoch, metadata: Str::new() })
    }

    fn bind(&self, committed: CommittedOffset) -> BoundOffset {
        BoundOffset { committed, topic_id: self.topic_id, assignment_id: Some(self.assignment_id) }
    }

    /// Whether only a record of the deleted topic of the same name can have led to this offset.
    fn is_of_deleted_topic(&self, offset: i64) -> bool {
        self.deleted_topic_position.is_some_and(|last| self.position.unwrap_or(0) < offset && offset <= last)
    }
}

impl State {
    /// Marks the records of the earlier polls as processed.
    pub(super) fn start_poll(&mut self) {
        (self.poll_number, self.poll_task) = (self.poll_number + 1, task::try_id());
    }

    /// Marks a stream's last record as processed.
    pub(super) fn finish_stream_record(&mut self, partition: &TopicPartition, stream_id: u64) {
        self.stream_tasks.insert(stream_id, task::try_id());
        if let Some(state) = self.partitions.get_mut(partition).filter(|state| state.stream_id == Some(stream_id)) {
            state.streamed = None;
        }
    }

    /// Called when the application commits or leaves. A stream's worker vouches only for its own
    /// records, and no other task does for those.
    pub(super) fn finish_callers_records(&mut self) {
        let caller = task::try_id();
        for state in self.partitions.values_mut() {
            state.streamed.take_if(|streamed| streamed.recipient == caller);
        }
        if caller == self.poll_task || !self.stream_tasks.values().any(|task| *task == caller) {
            self.poll_number += 1;
        }
    }

    /// Ends a split, so that polls return the partition's records again. A worker that drops its
    /// stream may have failed or been aborted, so its record is returned again if a commit would
    /// otherwise cover it.
    pub(super) fn unsplit(&mut self, partition: &TopicPartition, stream_id: u64, has_group: bool) {
        self.stream_tasks.remove(&stream_id);
        let Some(state) = self.partitions.get_mut(partition).filter(|it| it.stream_id == Some(stream_id)) else {
            return;
        };
        state.stream_id = None;
        let Some(Unprocessed { offset, leader_epoch, recipient }) = state.streamed.take() else { return };
        let is_stored = state.stored_offset.as_ref().is_some_and(|stored| stored.offset > offset);
        if has_group && !is_stored && recipient.is_some() && recipient == task::try_id() && recipient != self.poll_task
        {
            self.seek(partition, offset);
        } else if state.polled.is_none_or(|polled| polled.recipient != self.poll_number) {
            state.polled = Some(Unprocessed { offset, leader_epoch, recipient: self.poll_number });
        }
    }

    /// Returns the offsets after the processed records, or those that the application has stored.
    pub(super) fn offsets_to_commit(&self, config: &ConsumerConfig) -> BoundOffsets {
        let offsets = self.partitions.iter().filter_map(|(partition, state)| {
            let offset = match config.enable_auto_offset_store {
                true => state.processed_offset(self.poll_number),
                false => state.stored_offset.clone(),
            };
            Some((partition.clone(), state.bind(offset?)))
        });
        offsets.collect()
    }

    /// Whether the record came from an earlier topic of its name.
    pub(super) fn is_of_deleted_topic(&self, record: &ConsumerRecord, metadata: &Metadata) -> bool {
        let Some(topic_id) = self.record_names.topic_id(record).filter(|id| !id.is_nil()) else { return false };
        let current = match metadata.topic(&record.topic) {
            Some(Ok(topic)) => Some(topic.id),
            _ => self.record_names.last_topic_id(&record.topic),
        };
        current.is_some_and(|current| !current.is_nil() && current != topic_id)
    }

    /// Binds offsets that the application commits, and omits those of deleted topics. A stream's
    /// record that they cover counts as processed.
    pub(super) fn bind(&mut self, offsets: HashMap<TopicPartition, CommittedOffset>) -> BoundOffsets {
        for (partition, committed) in &offsets {
            if let Some(state) = self.partitions.get_mut(partition) {
                state.streamed.take_if(|streamed| streamed.offset < committed.offset);
            }
        }
        let bound = offsets.into_iter().filter_map(|(partition, committed)| match self.partitions.get(&partition) {
            Some(state) if state.is_of_deleted_topic(committed.offset) => None,
            Some(state) => Some((partition, state.bind(committed))),
            None => Some((partition, BoundOffset::unbound(committed))),
        });
        bound.collect()
    }

    /// Stores offsets for the next commit.
    pub(super) fn store(&mut self, offsets: HashMap<TopicPartition, CommittedOffset>) -> Result<(), Error> {
        if let Some(unassigned) = offsets.keys().find(|partition| !self.is_assigned(partition)) {
            return Err(not_assigned(unassigned));
        }
        for (partition, committed) in offsets {
            if let Some(state) =
                self.partitions.get_mut(&partition).filter(|it| !it.is_of_deleted_topic(committed.offset))
            {
                state.stored_offset = Some(committed);
            }
        }
        Ok(())
    }
}
