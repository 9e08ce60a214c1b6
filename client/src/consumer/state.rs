//! The consumer's partition state and fetch buffer. Does no I/O; guarded by one briefly held lock.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use leat_protocol::{Str, Uuid};
use tokio::time::Instant;

use super::Start;
use super::chunk::Chunk;
use super::partition_state::{EndOffsets, FetchedPartition, PartitionState};
use super::processed::TaskId;
use super::record_names::RecordNames;
use crate::random::RandomState;
use crate::{ConsumerConfig, Error, IsolationLevel, TopicPartition};

/// The backoff before corrupt data is refetched.
const CORRUPTION_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) partitions: HashMap<TopicPartition, PartitionState, RandomState>,
    /// Counts the polls, and the other calls which imply that the records of polls are processed.
    pub(super) poll_number: u64,
    pub(super) poll_task: TaskId,
    /// The task that last polled each stream, by stream id.
    pub(super) stream_tasks: BTreeMap<u64, TaskId>,
    /// The id that each topic had when the group first assigned it, since the last subscription.
    pub(super) first_topic_ids: HashMap<Str, Uuid>,
    pub(super) record_names: RecordNames,
    chunks: VecDeque<Chunk>,
    /// The bytes in `chunks`, plus those of chunks that a poll has taken out to decode.
    buffered_bytes: usize,
    /// Bytes in `chunks` of paused partitions. They do not count against the buffer limit.
    paused_bytes: usize,
    errors: VecDeque<(TopicPartition, Error)>,
    /// The error that keeps the consumer out of its group.
    group_error: Option<Error>,
    last_generation: u64,
    /// Whether any partition has ever been split.
    pub(super) has_streams: bool,
    /// The brokers that have a running fetcher.
    pub(super) fetchers: BTreeSet<i32>,
}

impl State {
    /// Replaces the assignment. New partitions start at the committed offset if `from_committed` is
    /// set, otherwise at `start`.
    pub(super) fn assign(&mut self, partitions: &[TopicPartition], from_committed: bool, start: Option<Start>) {
        let mut previous = std::mem::take(&mut self.partitions);
        for partition in partitions {
            if self.partitions.contains_key(partition) {
                continue;
            }
            let partition_state = previous.remove(partition).unwrap_or_else(|| {
                self.last_generation += 1;
                let mut partition_state = PartitionState::new(self.last_generation);
                partition_state.awaits_committed_offset = from_committed;
                if !from_committed {
                    partition_state.start_at(partition, start);
                }
                partition_state
            });
            self.partitions.insert(partition.clone(), partition_state);
        }
        self.drop_stale_chunks();
    }

    /// Adds partitions to the assignment, starting them as [`State::assign`] does.
    pub(super) fn incremental_assign(
        &mut self,
        partitions: &[TopicPartition],
        from_committed: bool,
        start: Option<Start>,
    ) {
        let mut all = self.assigned();
        all.extend_from_slice(partitions);
        self.assign(&all, from_committed, start);
    }

    /// Removes partitions from the assignment.
    pub(super) fn unassign(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.partitions.remove(partition);
        }
        self.drop_stale_chunks();
    }

    /// Applies a partition's committed offset and its leader epoch. If `committed` is `None`, the
    /// partition starts at `start`.
    pub(super) fn apply_committed(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        committed: Option<(i64, Option<i32>)>,
        start: Option<Start>,
    ) {
        let Some(partition_state) =
            self.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
        else {
            return;
        };
        match committed {
            None => {
                partition_state.awaits_committed_offset = false;
                let is_recreated = partition_state.deleted_topic_position.is_some();
                partition_state
                    .start_at(partition, start.map(|start| if is_recreated { Start::Earliest } else { start }));
            }
            Some((offset, epoch)) => {
                self.seek(partition, offset);
                if let Some(partition_state) = self.partitions.get_mut(partition) {
                    partition_state.fetch_epoch = epoch.unwrap_or(-1);
                    partition_state.validated_epoch = -1;
                    partition_state.position_epoch = epoch;
                }
            }
        }
    }

    /// Records why the consumer is not in its group. `poll` returns the error once, or every time
    /// if it is fatal.
    pub(super) fn set_group_error(&mut self, error: Error) {
        if self.check_panic().is_ok() && (error.is_fatal() || self.fatal_group_error().is_none()) {
            self.group_error = Some(error);
        }
    }

    pub(super) fn fatal_group_error(&self) -> Option<Error> {
        self.group_error.clone().filter(Error::is_fatal)
    }

    /// Fails for good once a callback has panicked.
    pub(super) fn check_panic(&self) -> Result<(), Error> {
        self.group_error.clone().filter(|error| matches!(error, Error::Panicked { .. })).map_or(Ok(()), Err)
    }

    pub(super) fn next_group_error(&mut self) -> Option<Error> {
        self.fatal_group_error().or_else(|| self.group_error.take())
    }

    pub(super) fn clear_group_error(&mut self) {
        self.group_error = None;
    }

    /// Returns the partitions whose committed offset has to be fetched, each with its generation.
    pub(super) fn awaiting_committed(&self) -> Vec<(TopicPartition, u64)> {
        let awaiting = self.partitions.iter().filter(|(_, partition_state)| {
            partition_state.awaits_committed_offset && partition_state.fatal_error.is_none()
        });
        awaiting.map(|(partition, partition_state)| (partition.clone(), partition_state.generation)).collect()
    }

    pub(super) fn assigned(&self) -> Vec<TopicPartition> {
        let mut all: Vec<_> = self.partitions.keys().cloned().collect();
        all.sort();
        all
    }

    pub(super) fn is_assigned(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains_key(partition)
    }

    /// Sets the position and drops the partition's buffered records.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.last_generation += 1;
        let generation = self.last_generation;
        if let Some(partition_state) = self.partitions.get_mut(partition) {
            *partition_state = partition_state.repositioned(generation, offset);
        }
        self.drop_stale_chunks();
    }

    /// Moves a partition to another topic id, and returns its new state. That has no offsets, unless the
    /// partition returns to its previous id: a lagging broker may have reported a deleted topic.
    pub(super) fn change_topic(&mut self, partition: &TopicPartition, topic_id: Uuid) -> Option<&mut PartitionState> {
        self.refetch(partition);
        self.last_generation += 1;
        let mut old = self.partitions.remove(partition)?;
        let PartitionState { assignment_id, paused, stream_id, .. } = old;
        let earlier = old.previous_topic.take().filter(|earlier| earlier.topic_id == topic_id);
        let new = earlier.map_or_else(|| PartitionState::new(self.last_generation), |earlier| *earlier);
        let previous_topic = Some(Box::new(old));
        let new = PartitionState { assignment_id, paused, stream_id, topic_id, previous_topic, ..new };
        Some(self.partitions.entry(partition.clone()).or_insert(new))
    }

    /// Like [`State::seek`], unless there has been a seek since `generation`.
    pub(super) fn seek_if_current(&mut self, partition: &TopicPartition, generation: u64, offset: i64) {
        if self.partitions.get(partition).is_some_and(|partition_state| partition_state.generation == generation) {
            self.seek(partition, offset);
        }
    }

    pub(super) fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.partitions.get(partition)?.position
    }

    pub(super) fn fatal_error(&self, partition: &TopicPartition) -> Option<Error> {
        self.partitions.get(partition)?.fatal_error.clone()
    }

    pub(super) fn lag(&self, partition: &TopicPartition, isolation: IsolationLevel) -> Option<u64> {
        self.partitions.get(partition)?.lag(isolation)
    }

    /// Stops returning records from these partitions until they are resumed. If paused partitions
    /// buffer more than `queued.max.messages.kbytes`, the excess is dropped and refetched later.
    pub(super) fn pause(&mut self, partitions: &[TopicPartition], config: &ConsumerConfig) {
        self.set_paused(partitions, true);
        for partition in partitions {
            if self.paused_bytes > buffer_limit(config) && self.has_chunks(partition) {
                self.refetch(partition);
            }
        }
    }

    pub(super) fn resume(&mut self, partitions: &[TopicPartition]) {
        self.set_paused(partitions, false);
    }

    fn set_paused(&mut self, partitions: &[TopicPartition], paused: bool) {
        for partition in partitions {
            if let Some(partition_state) = self.partitions.get_mut(partition) {
                partition_state.paused = paused;
            }
        }
        self.recount_paused_bytes();
    }

    /// Drops a partition's buffered records and fetches from its position again.
    fn refetch(&mut self, partition: &TopicPartition) {
        self.last_generation += 1;
        if let Some(partition_state) = self.partitions.get_mut(partition)
            && let Some(position) = partition_state.position
        {
            partition_state.generation = self.last_generation;
            partition_state.fetch_offset = position;
            partition_state.fetch_epoch = partition_state.position_epoch.unwrap_or(-1);
        }
        self.drop_stale_chunks();
    }

    fn recount_paused_bytes(&mut self) {
        let is_paused = |chunk: &&Chunk| {
            self.partitions.get(&chunk.partition).is_some_and(|partition_state| partition_state.paused)
        };
        self.paused_bytes = self.chunks.iter().filter(is_paused).map(|chunk| chunk.bytes).sum();
    }

    pub(super) fn paused(&self) -> Vec<TopicPartition> {
        let paused = self.partitions.iter().filter(|(_, partition_state)| partition_state.paused);
        paused.map(|(partition, _)| partition.clone()).collect()
    }

    /// Partitions that can be fetched now.
    pub(super) fn fetchable(&self, now: Instant) -> impl Iterator<Item = (&TopicPartition, &PartitionState)> {
        self.partitions.iter().filter(move |(_, partition_state)| {
            let ready = partition_state.position.is_some()
                && partition_state.start.is_none()
                && !partition_state.awaits_committed_offset
                && partition_state.fatal_error.is_none()
                && !partition_state.paused;
            ready && partition_state.retry_at.is_none_or(|at| at <= now)
        })
    }

    /// Returns the earliest time after `now` at which a partition's retry backoff ends.
    pub(super) fn next_retry(&self, now: Instant) -> Option<Instant> {
        self.partitions.values().filter_map(|partition_state| partition_state.retry_at).filter(|at| *at > now).min()
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    pub(super) fn has_capacity(&self, config: &ConsumerConfig) -> bool {
        self.buffered_bytes - self.paused_bytes < buffer_limit(config)
    }

    /// Returns the readers for which nothing is fetched now: stream ids, and `None` for the polls.
    /// Once the buffer is full, each reader can still fill an equal share of it, so that a slow one
    /// does not starve the others.
    pub(super) fn full_readers(&self, config: &ConsumerConfig) -> BTreeSet<Option<u64>> {
        if self.has_capacity(config) {
            return BTreeSet::new();
        }
        let mut bytes: BTreeMap<_, usize> = self.partitions.values().map(|state| (state.stream_id, 0)).collect();
        if bytes.len() > 1 {
            for chunk in &self.chunks {
                if let Some(state) = self.partitions.get(&chunk.partition).filter(|state| !state.paused) {
                    *bytes.entry(state.stream_id).or_default() += chunk.bytes;
                }
            }
            let share = buffer_limit(config) / bytes.len();
            bytes.retain(|_, bytes| *bytes > share);
        }
        bytes.into_keys().collect()
    }

    /// Buffers the result of a fetch, unless the partition has been repositioned since. Returns
    /// true if there is something to poll.
    ///
    /// After a leader change, the new leader may be fetched from while the old leader's response is
    /// still in flight. The second response then contains duplicates and is ignored.
    pub(super) fn apply_fetch(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        fetched: FetchedPartition,
    ) -> bool {
        let matches_fetch_position = |partition_state: &&mut PartitionState| {
            partition_state.generation == generation && partition_state.fetch_offset == fetched.fetch_offset
        };
        let Some(partition_state) = self.partitions.get_mut(partition).filter(matches_fetch_position) else {
            return false;
        };
        partition_state.sought_at = None;
        partition_state.end_offsets =
            Some(EndOffsets { high_watermark: fetched.high_watermark, last_stable_offset: fetched.last_stable_offset });
        if let Some((offset, epoch)) = fetched.next_offset_and_epoch {
            partition_state.fetch_offset = offset;
            partition_state.fetch_epoch = epoch;
        }
        let Some(mut chunk) = fetched.chunk else { return false };
        chunk.partition.topic = self.record_names.name(&partition.topic, partition_state.topic_id);
        self.buffered_bytes += chunk.bytes;
        self.paused_bytes += if partition_state.paused { chunk.bytes } else { 0 };
        self.chunks.push_back(chunk);
        true
    }

    /// Called when a broker does not respond. Partitions that used it as their preferred read
    /// replica fall back to their leaders.
    pub(super) fn clear_preferred_replica(&mut self, node: i32) {
        for partition_state in self.partitions.values_mut() {
            partition_state.preferred_replica =
                partition_state.preferred_replica.filter(|(preferred, _)| *preferred != node);
        }
    }

    /// Stops reading a partition until the next seek, and reports the error to the application.
    pub(super) fn set_fatal_error(&mut self, partition: &TopicPartition, generation: u64, error: Error) {
        if let Some(partition_state) =
            self.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
        {
            partition_state.fatal_error = Some(error);
        }
    }

    /// Removes and returns the oldest chunk that is not paused: of `only_partition`, or else of any
    /// partition that has no dedicated stream.
    pub(super) fn next_chunk(&mut self, only_partition: Option<&TopicPartition>) -> Option<Chunk> {
        let is_returnable = |chunk: &Chunk| {
            let partition_state =
                self.partitions.get(&chunk.partition).filter(|partition_state| !partition_state.paused);
            partition_state.is_some_and(|partition_state| {
                only_partition.map_or(partition_state.stream_id.is_none(), |selected| chunk.partition == *selected)
            })
        };
        let index = self.chunks.iter().position(is_returnable)?;
        self.chunks.remove(index)
    }

    /// Updates the state after some of a chunk was decoded, and requeues the rest. Returns false if
    /// the partition was repositioned in the meantime, in which case the decoded records must be
    /// dropped.
    pub(super) fn finish_drain(
        &mut self,
        chunk: Chunk,
        has_records: bool,
        is_chunk_finished: bool,
        error: Option<&Error>,
    ) -> bool {
        let partition_state = self
            .partitions
            .get_mut(&chunk.partition)
            .filter(|partition_state| partition_state.generation == chunk.generation);
        let Some(partition_state) = partition_state else {
            self.buffered_bytes -= chunk.bytes;
            return false;
        };
        if has_records {
            partition_state.mark_unprocessed(self.poll_number);
        }
        partition_state.position = Some(chunk.position);
        partition_state.position_epoch = chunk.leader_epoch.or(partition_state.position_epoch);
        if let Some(error) = error {
            // Refetch from the corrupt position: the corruption may have happened in transit.
            self.errors.push_back((chunk.partition.clone(), error.clone()));
            self.buffered_bytes -= chunk.bytes;
            self.seek(&chunk.partition, chunk.position);
            if let Some(partition_state) = self.partitions.get_mut(&chunk.partition) {
                partition_state.retry_at = Some(Instant::now() + CORRUPTION_BACKOFF);
            }
        } else if is_chunk_finished {
            self.buffered_bytes -= chunk.bytes;
        } else {
            self.paused_bytes += if partition_state.paused { chunk.bytes } else { 0 };
            self.chunks.push_front(chunk);
        }
        true
    }

    pub(super) fn push_error(&mut self, partition: &TopicPartition, error: Error) {
        self.errors.push_back((partition.clone(), error));
    }

    /// Whether this partition has buffered records.
    pub(super) fn has_chunks(&self, partition: &TopicPartition) -> bool {
        self.chunks.iter().any(|chunk| chunk.partition == *partition)
    }

    /// Returns the next error for the application, from one partition or from all that have no
    /// dedicated stream. The group's error comes first, and one-off errors before persistent ones.
    pub(super) fn next_error(&mut self, only_partition: Option<&TopicPartition>) -> Option<Error> {
        if only_partition.is_none()
            && let Some(error) = self.next_group_error()
        {
            return Some(error);
        }
        let partition_states = &self.partitions;
        let is_selected = |partition: &TopicPartition| match only_partition {
            Some(selected) => partition == selected,
            None => partition_states.get(partition).is_none_or(|partition_state| partition_state.stream_id.is_none()),
        };
        if let Some(index) = self.errors.iter().position(|(partition, _)| is_selected(partition)) {
            return self.errors.remove(index).map(|(_, error)| error);
        }
        let mut active = partition_states
            .iter()
            .filter(|(partition, partition_state)| !partition_state.paused && is_selected(partition));
        active.find_map(|(_, partition_state)| partition_state.fatal_error.clone())
    }

    /// Routes a partition's records to a dedicated stream. Returns the stream's id, or `None` if
    /// the partition already has one.
    pub(super) fn split(&mut self, partition: &TopicPartition) -> Option<u64> {
        let partition_state =
            self.partitions.get_mut(partition).filter(|partition_state| partition_state.stream_id.is_none())?;
        self.last_generation += 1;
        self.has_streams = true;
        partition_state.stream_id = Some(self.last_generation);
        partition_state.stream_id
    }

    pub(super) fn is_split(&self, partition: &TopicPartition, stream_id: u64) -> bool {
        self.partitions.get(partition).is_some_and(|partition_state| partition_state.stream_id == Some(stream_id))
    }

    fn drop_stale_chunks(&mut self) {
        let (partition_states, mut freed_bytes) = (&self.partitions, 0);
        self.chunks.retain(|chunk| {
            let keep = partition_states
                .get(&chunk.partition)
                .is_some_and(|partition_state| partition_state.generation == chunk.generation);
            freed_bytes += if keep { 0 } else { chunk.bytes };
            keep
        });
        self.buffered_bytes -= freed_bytes;
        self.recount_paused_bytes();
    }
}

/// The maximum number of buffered bytes.
fn buffer_limit(config: &ConsumerConfig) -> usize {
    config.queued_max_kbytes as usize * 1024
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn part() -> TopicPartition {
        TopicPartition::new("t", 0)
    }

    fn fetched(state: &State, bytes: usize) -> FetchedPartition {
        let PartitionState { generation, fetch_offset, .. } = state.partitions[&part()];
        let chunk = Chunk::new(part(), generation, fetch_offset, &Bytes::from(vec![0; bytes]), Vec::new());
        FetchedPartition {
            fetch_offset,
            high_watermark: 10,
            last_stable_offset: 8,
            next_offset_and_epoch: Some((5, 1)),
            chunk: Some(chunk),
        }
    }

    #[test]
    fn a_seek_drops_what_was_fetched_before_it() {
        let mut state = State::default();
        state.assign(&[part()], false, Some(Start::Earliest));
        state.seek(&part(), 0);
        let (old, generation) = (fetched(&state, 10), state.partitions[&part()].generation);
        assert!(state.apply_fetch(&part(), generation, fetched(&state, 10)));
        assert_eq!(state.buffered_bytes, 10);
        state.seek(&part(), 3);
        assert_eq!((state.buffered_bytes, state.chunks.len()), (0, 0));
        assert!(!state.apply_fetch(&part(), generation, old));
        assert_eq!(state.position(&part()), Some(3));
    }

    #[test]
    fn records_from_both_old_and_new_leader_are_buffered_once() {
        let mut state = State::default();
        state.assign(&[part()], false, Some(Start::Earliest));
        state.seek(&part(), 0);
        let generation = state.partitions[&part()].generation;
        let (old, new) = (fetched(&state, 10), fetched(&state, 10));
        assert!(state.apply_fetch(&part(), generation, new));
        assert!(!state.apply_fetch(&part(), generation, old));
        assert_eq!((state.buffered_bytes, state.chunks.len()), (10, 1));
    }

    #[test]
    fn a_seek_while_a_chunk_is_decoded_wins() {
        let mut state = State::default();
        state.assign(&[part()], false, Some(Start::Earliest));
        state.seek(&part(), 0);
        let generation = state.partitions[&part()].generation;
        state.apply_fetch(&part(), generation, fetched(&state, 10));
        let chunk = state.next_chunk(None).unwrap();
        state.seek(&part(), 7);
        assert!(!state.finish_drain(chunk, true, true, None));
        assert_eq!((state.buffered_bytes, state.position(&part())), (0, Some(7)));
    }

    #[test]
    fn lag_follows_the_isolation_level_and_paused_partitions_keep_their_chunks() {
        let mut state = State::default();
        state.assign(&[part()], false, Some(Start::Earliest));
        state.seek(&part(), 4);
        let generation = state.partitions[&part()].generation;
        state.apply_fetch(&part(), generation, fetched(&state, 10));
        assert_eq!(state.lag(&part(), IsolationLevel::ReadUncommitted), Some(6));
        assert_eq!(state.lag(&part(), IsolationLevel::ReadCommitted), Some(4));
        state.pause(&[part()], &ConsumerConfig::default());
        assert!(state.next_chunk(None).is_none());
        state.resume(&[part()]);
        assert!(state.next_chunk(None).is_some());
    }

    #[test]
    fn paused_partitions_use_no_capacity_and_their_buffer_is_bounded() {
        let config = ConsumerConfig::default().queued_max_kbytes(1);
        for (bytes, retained) in [(1, 1), (1023, 1023), (1024, 1024), (1025, 0), (100_000, 0)] {
            let mut state = State::default();
            state.assign(&[part()], false, Some(Start::Earliest));
            state.seek(&part(), 2);
            let generation = state.partitions[&part()].generation;
            state.apply_fetch(&part(), generation, fetched(&state, bytes));
            assert_eq!(state.has_capacity(&config), bytes < 1024);
            state.pause(&[part()], &config);
            assert!(state.has_capacity(&config), "{bytes} bytes");
            assert_eq!(state.buffered_bytes, retained);
            let next = if retained == 0 { 2 } else { 5 };
            assert_eq!((state.partitions[&part()].fetch_offset, state.position(&part())), (next, Some(2)));
            state.resume(&[part()]);
            assert_eq!(state.has_capacity(&config), retained < 1024);
        }
    }

    #[test]
    fn a_split_partition_is_excluded_from_polls_until_its_stream_ends() {
        let mut state = State::default();
        state.assign(&[part()], false, Some(Start::Earliest));
        state.seek(&part(), 0);
        let generation = state.partitions[&part()].generation;
        state.apply_fetch(&part(), generation, fetched(&state, 10));
        state.push_error(&part(), Error::Closed);
        let stream_id = state.split(&part()).unwrap();
        assert_eq!(state.split(&part()), None);
        assert!(state.next_chunk(None).is_none() && state.next_error(None).is_none());
        assert_eq!(state.next_error(Some(&part())), Some(Error::Closed));
        state.seek(&part(), 1);
        assert!(state.is_split(&part(), stream_id), "a seek must not end the split");
        state.unsplit(&part(), stream_id, false);
        let generation = state.partitions[&part()].generation;
        state.apply_fetch(&part(), generation, fetched(&state, 10));
        assert!(state.next_chunk(None).is_some());
    }
}
