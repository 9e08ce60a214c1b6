//! Reads each partition of a fetch that is not idle, once and without waiting.

use std::ops::Range;

use bytes::Bytes;
use leat_net::fetch_session::{Read, failed};
use leat_node::partition::{NO_LEADER, Partition, State};
use leat_node::remote_read;
use leat_protocol::messages::fetch::{AbortedTransaction, LeaderIdAndEpoch, PartitionData};
use leat_protocol::wire::Part;
use leat_protocol::{ErrorCode, Records};
use leat_replica::producers::AbortedTxn;
use leat_storage::{Error, FetchSlice, FileRange, GroupId, LogReader, RangeSource};

use super::targets::{Target, topic_ref};
use super::{COPY_BYTES_MAX, Fetch};
use crate::context::check_epoch;
use crate::downloads::Downloads;

/// Beyond this size, a response takes file ranges, which need no memory, instead of small reads.
const SMALL_READS_BYTES_MAX: u64 = 4 << 20;

/// A response takes no more remote records once it has copied this many bytes of them.
const REMOTE_COPY_BYTES_MAX: u64 = 1 << 20;

/// The totals of one pass. The targets have the result of each partition.
#[derive(Default)]
pub(super) struct ReadPass {
    pub(super) files: Vec<FileRange>,
    pub(super) bytes: u64,
    /// The part of `bytes` for which [`FileRange::must_be_copied`] held.
    copied_bytes: u64,
    /// The log has more data than fits in the response.
    pub(super) has_more: bool,
    /// An error or a redirect must be returned immediately.
    pub(super) must_respond_now: bool,
    /// The positions of the partitions that wait for the object store, or that it failed.
    pub(super) cold: Vec<u64>,
    /// The reads that met a damaged index, with their offsets and size limits.
    pub(super) mismatches: Vec<(LogReader, Range<i64>, u32)>,
}

impl Fetch<'_> {
    pub(super) fn read_pass(&self, targets: &mut [Target], downloads: &mut Downloads<u64>) -> ReadPass {
        let mut pass = ReadPass::default();
        for Target { partition, result, record_count } in targets.iter_mut().filter(|target| !target.result.is_idle) {
            let outcome = partition.as_ref().map_err(|code| *code).and_then(|partition| {
                partition.watch_once(&self.watcher.changes, result.position);
                let (data, count) =
                    self.read_partition(result.position, &result.read, partition, &mut pass, downloads)?;
                result.is_idle = self.is_idle(&result.read, partition, &data);
                Ok((data, count))
            });
            (result.data, *record_count) = outcome.unwrap_or_else(|error_code| {
                // `Downloads` decides when a failure of the object store is returned.
                pass.must_respond_now |= pass.cold.last() != Some(&result.position);
                (self.partition_error(&result.read, error_code), 0)
            });
        }
        pass
    }

    /// Follower reads and redirects are never idle: they depend on fencing and on the progress of
    /// other brokers, which no watch reports.
    fn is_idle(&self, read: &Read, partition: &Partition, data: &PartitionData) -> bool {
        let max_offset = if self.mode.read_committed { data.last_stable_offset } else { data.high_watermark };
        (max_offset..=data.high_watermark).contains(&read.fetch_offset)
            && partition.is_local_leader()
            && !self.mode.has_rack
    }

    /// All batches of `offsets`, if they are few and in memory.
    fn read_small(
        &self,
        partition: &Partition,
        reader: &LogReader,
        offsets: Range<i64>,
        bytes_limit: u32,
        pass: &ReadPass,
    ) -> Option<Bytes> {
        let cached = partition.cached_batch(offsets.start, offsets.end);
        // A fetch that waits for many bytes would copy the same records in each pass.
        let should_copy = pass.bytes < SMALL_READS_BYTES_MAX && self.bytes_min <= COPY_BYTES_MAX.into();
        cached
            .filter(|batch| pass.bytes == 0 || batch.len() <= bytes_limit as usize)
            .or_else(|| should_copy.then(|| reader.read_small(offsets, bytes_limit))?)
    }

    pub(super) fn partition_error(&self, read: &Read, error_code: ErrorCode) -> PartitionData {
        let mut data = failed(read.partition, error_code);
        if matches!(error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH) {
            let (leader_id, leader_epoch) = self.context.current_leader(&topic_ref(read), read.partition);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
        data.preferred_read_replica = self.leader_to_return_to(read, error_code).unwrap_or(NO_LEADER);
        data
    }

    /// The leader that sent a consumer to this follower, which cannot serve it. franz-go does not go
    /// back on an error alone. A consumer of another epoch has to refresh its metadata instead.
    fn leader_to_return_to(&self, read: &Read, error_code: ErrorCode) -> Option<i32> {
        self.rack.as_ref()?;
        let (server, image) = (&self.context.server, self.context.server.image());
        let group = GroupId { topic_id: topic_ref(read).topic(&image)?.id, partition: read.partition };
        let is_unusable = error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            || error_code == ErrorCode::KAFKA_STORAGE_ERROR && server.peers.is_corrupt(server.node_id, group);
        let last = server.peers.leader_cache.leader(group, None).filter(|_| is_unusable)?;
        (last.leader != server.node_id && last.epoch == read.current_leader_epoch).then_some(last.leader)
    }

    fn read_partition(
        &self,
        position: u64,
        read: &Read,
        partition: &Partition,
        pass: &mut ReadPass,
        downloads: &mut Downloads<u64>,
    ) -> Result<(PartitionData, u64), ErrorCode> {
        if partition.state() != State::Open {
            partition.check_open()?;
        }
        if !partition.is_local_leader() && !self.can_read_follower(read, partition) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        check_epoch(partition, read.current_leader_epoch)?;
        let (high_watermark, log_start_offset) = (partition.high_watermark(), partition.log_start());
        let log_end_offset = || partition.reader().map_or(0, |reader| reader.end_offset());
        if read.fetch_offset < log_start_offset && partition.awaits_oldest_segments() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        if read.fetch_offset < log_start_offset
            || (read.fetch_offset > high_watermark && read.fetch_offset > log_end_offset())
        {
            // A follower or a new leader may not have this offset yet.
            return Err(match partition.is_ready_leader() || read.fetch_offset < log_start_offset {
                true => ErrorCode::OFFSET_OUT_OF_RANGE,
                false => ErrorCode::OFFSET_NOT_AVAILABLE,
            });
        }
        let last_stable_offset = partition.last_stable_offset();
        let max_offset = if self.mode.read_committed { last_stable_offset } else { high_watermark };
        let preferred_replica = self.preferred_replica(partition);
        pass.must_respond_now |= preferred_replica.is_some();
        let (mut records, mut aborted, mut record_count) = (Records::default(), Vec::new(), 0);
        let remaining_bytes = self.bytes_max.saturating_sub(pass.bytes);
        let bytes_limit = u64::try_from(read.max_bytes).unwrap_or(0).min(remaining_bytes);
        let is_response_empty = pass.bytes == 0;
        let should_read =
            preferred_replica.is_none() && read.fetch_offset < max_offset && (bytes_limit > 0 || is_response_empty);
        let aborted_before_read = |reader: &LogReader| {
            let aborted = partition.aborted_before_read(reader);
            if aborted.covers(read.fetch_offset) { Ok(aborted) } else { Err(ErrorCode::OFFSET_OUT_OF_RANGE) }
        };
        if should_read && let Some(reader) = partition.reader() {
            let bytes_limit = u32::try_from(bytes_limit).unwrap_or(u32::MAX);
            let aborted_list = self.mode.read_committed.then(|| aborted_before_read(&reader)).transpose()?;
            let offsets = read.fetch_offset..max_offset;
            let slice = match self.read_small(partition, &reader, offsets.clone(), bytes_limit, pass) {
                Some(batches) => {
                    let len = batches.len() as u64;
                    records.0.push(Part::Bytes(batches));
                    FetchSlice { ranges: Vec::new(), len, next_offset: max_offset }
                }
                None => read_log(position, partition, &reader, offsets, bytes_limit, pass, downloads)?,
            };
            if let Some(list) = aborted_list.filter(|_| slice.next_offset > read.fetch_offset) {
                let is_from_chunk = slice.ranges.iter().any(|range| matches!(range.source(), RangeSource::Memory(_)));
                aborted = list.between(read.fetch_offset, slice.next_offset, is_from_chunk);
            }
            pass.bytes += slice.len;
            pass.has_more |= slice.next_offset < max_offset;
            record_count = u64::try_from(slice.next_offset - read.fetch_offset).unwrap_or(0);
            for range in slice.ranges {
                if range.must_be_copied() {
                    pass.copied_bytes += u64::from(range.len);
                    records.0.push(Part::Bytes(range.read_to_bytes().map_err(|it| to_error_code(partition, &it))?));
                    continue;
                }
                let id = u32::try_from(pass.files.len()).unwrap_or(u32::MAX);
                records.0.push(Part::External { id, len: range.len });
                pass.files.push(range);
            }
        }
        let data = PartitionData {
            partition_index: read.partition,
            high_watermark,
            last_stable_offset,
            log_start_offset,
            records: Some(records),
            aborted_transactions: self
                .mode
                .read_committed
                .then(|| aborted.iter().map(to_aborted_transaction).collect()),
            preferred_read_replica: preferred_replica.unwrap_or(NO_LEADER),
            ..PartitionData::default()
        };
        Ok((data, record_count))
    }

    fn can_read_follower(&self, read: &Read, partition: &Partition) -> bool {
        let end_offset =
            if self.mode.read_committed { partition.last_stable_offset() } else { partition.high_watermark() };
        self.supports_follower_fetch
            && self.context.server.serves_follower_fetch(partition, read.fetch_offset < end_offset)
    }

    /// The preferred read replica in the client's rack, chosen as by Kafka's rack-aware selector.
    /// `None` if this leader is in that rack too, or if the rack has no in-sync replica.
    fn preferred_replica(&self, partition: &Partition) -> Option<i32> {
        let rack = self.rack.as_deref().filter(|_| partition.is_local_leader())?;
        let server = &self.context.server;
        let image = server.image();
        let listener = &self.context.listener;
        let is_in_rack = |node: i32| {
            let broker = image.broker(node).filter(|broker| broker.endpoint(listener).is_some());
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if is_in_rack(server.node_id) {
            return None;
        }
        server.find_read_replica(partition.group, is_in_rack)
    }
}

/// Reads the next partition of a pass. The slice is empty while the records are being downloaded.
fn read_log(
    position: u64,
    partition: &Partition,
    reader: &LogReader,
    offsets: Range<i64>,
    bytes_limit: u32,
    pass: &mut ReadPass,
    downloads: &mut Downloads<u64>,
) -> Result<FetchSlice, ErrorCode> {
    let is_full = pass.copied_bytes >= REMOTE_COPY_BYTES_MAX;
    let is_deferred = (is_full || downloads.is_used())
        && reader.is_remote(offsets.start)
        && (is_full || downloads.failure(position).is_some() || !downloads.can_read(position, reader, offsets.start));
    if !is_deferred {
        match reader.try_read(offsets.start, offsets.end, bytes_limit, pass.bytes == 0) {
            Err(error) if remote_read::is_remote(&error) => downloads.add(position, error),
            Err(Error::IndexMismatch { .. }) => {
                pass.mismatches.push((reader.clone(), offsets, bytes_limit));
                return Err(ErrorCode::KAFKA_STORAGE_ERROR);
            }
            result => return result.map_err(|error| to_error_code(partition, &error)),
        }
    }
    pass.cold.push(position);
    match downloads.failure(position) {
        Some(error) => Err(to_error_code(partition, error)),
        None => Ok(FetchSlice { next_offset: offsets.start, ..FetchSlice::default() }),
    }
}

fn to_aborted_transaction(aborted: &AbortedTxn) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first_offset }
}

/// Maps a storage error to a protocol error code.
pub(crate) fn to_error_code(partition: &Partition, error: &Error) -> ErrorCode {
    match error {
        Error::OffsetOutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        error if remote_read::is_remote(error) => {
            remote_read::log_failure(partition, error);
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        error => {
            tracing::warn!(partition = %partition.dir_name(), %error, "failed to serve a fetch");
            ErrorCode::KAFKA_STORAGE_ERROR
        }
    }
}
