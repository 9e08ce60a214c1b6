//! Fetch: sends whole batches from the log to the socket, immediately or as soon as enough data is
//! available.
//!
//! There is no polling: a fetch that finds too little data watches its partitions, and the next
//! append wakes it. Records are sent as file ranges, or from memory if they were just written. The
//! disk pool first loads ranges that are not in the page cache, so that a shard never blocks on the
//! disk. Records in the object store are downloaded meanwhile: see [`Downloads`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_authorizer::{Authorized, operation};
use leat_config::RACK_AWARE_SELECTOR;
use leat_net::fetch_session::{Read, TopicKey, failed};
use leat_net::{CloseReason, Reply};
use leat_protocol::header::RequestHeader;
use leat_protocol::messages::fetch::{
    AbortedTransaction, FetchRequest, FetchResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, ErrorCode, Message as _, Records, Str};
use leat_replica::producers::AbortedTxn;
use leat_storage::{Error, FetchSlice, FileRange, GroupId, LogReader, RangeSource};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::context::{Context, TopicRef, check_epoch};
use super::downloads::Downloads;
use super::encode;
use leat_node::clock::now_ms;
use leat_node::partition::{NO_LEADER, Partition, State};
use leat_node::remote_read;
use leat_node::view::Node;

/// Ranges up to this size are copied into the response, because a read is cheaper than a separate
/// `sendfile`.
const COPY_BYTES_MAX: u32 = 16 << 10;

/// A response takes no more remote records once it has copied this many bytes of them.
const REMOTE_COPY_BYTES_MAX: u64 = 1 << 20;

/// First version whose clients can be redirected to a follower.
const FOLLOWER_FETCH_VERSION: i16 = 11;

/// Maximum duration of a long poll, regardless of the request's `max_wait_ms`.
const LONG_POLL_MAX: Duration = Duration::from_secs(3600);

pub(super) async fn handle(context: &Context, header: &RequestHeader, body: Bytes) -> Result<Reply, CloseReason> {
    let version = header.api_version;
    let mut reader = Reader::new(body);
    let request =
        FetchRequest::decode(&mut reader, version).map_err(|error| CloseReason::malformed(ApiKey::Fetch, error))?;
    let session_result = context.sessions.borrow_mut().begin(&request, version, now_ms());
    let session = match session_result {
        Ok(session) => session,
        Err(error_code) => {
            let response = FetchResponse { error_code, ..FetchResponse::default() };
            return encode(context, ApiKey::Fetch, version, header.correlation_id, response);
        }
    };
    let fetch = Fetch::open(context, &request, version, session.partitions()).await;
    let (data, files) = fetch.wait_and_read().await;
    let bytes = data.iter().filter_map(|data| data.records.as_ref()).map(|records| records.len() as u64).sum();
    if !context.try_charge_fetch(bytes) {
        return encode(context, ApiKey::Fetch, version, header.correlation_id, session.held_back());
    }
    let mut response = session.respond(&mut context.sessions.borrow_mut(), data, now_ms());
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let endpoints = context.endpoints(partitions.map(|data| data.current_leader.leader_id)).into_iter();
    response.node_endpoints =
        endpoints.map(|Node { id, host, port, rack }| NodeEndpoint { node_id: id, host, port, rack }).collect();
    let mut reply = encode(context, ApiKey::Fetch, version, header.correlation_id, response)?;
    reply.files = files;
    Ok(reply)
}

/// One partition of a fetch: its entry in the request (`read`), and the partition or the lookup
/// error.
struct FetchTarget<'a> {
    read: &'a Read,
    topic_ref: TopicRef,
    partition: Result<Arc<Partition>, ErrorCode>,
}

pub(super) struct Fetch<'a> {
    context: &'a Context,
    targets: Vec<FetchTarget<'a>>,
    started_at: Instant,
    deadline: Instant,
    bytes_min: u64,
    bytes_max: u64,
    /// The client supports fetching from followers (KIP-392).
    supports_follower_fetch: bool,
    /// The client's rack, if the client can be redirected to a replica in that rack.
    rack: Option<Str>,
    /// The client uses `read_committed` and needs the list of aborted transactions.
    read_committed: bool,
}

/// The result of reading each partition of the fetch once.
struct ReadPass {
    data: Vec<PartitionData>,
    /// For each entry of `data`, the number of returned records at or after the fetch offset.
    record_counts: Vec<u64>,
    files: Vec<FileRange>,
    bytes: u64,
    /// The part of `bytes` for which [`FileRange::must_be_copied`] held.
    copied_bytes: u64,
    /// The log has more data than fits in the response.
    has_more: bool,
    /// An error or a redirect must be returned immediately.
    must_respond_now: bool,
    /// The positions in `data` of the partitions that wait for the object store, or that it failed.
    cold: Vec<usize>,
    /// The reads that met a damaged index, with their offsets and size limits.
    mismatches: Vec<(LogReader, Range<i64>, u32)>,
}

impl<'a> Fetch<'a> {
    pub(super) async fn open(
        context: &'a Context,
        request: &FetchRequest,
        version: i16,
        reads: &'a [Read],
    ) -> Fetch<'a> {
        let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(LONG_POLL_MAX);
        context.set_request_timeout(max_wait);
        let started_at = Instant::now();
        // A fetch with a replica id comes from a Kafka broker. It is served like a consumer's, but
        // needs ClusterAction on the cluster instead of Read on the topic.
        let is_from_broker = request.replica_id >= 0 || request.replica_state.replica_id >= 0;
        let image = context.server.image();
        let broker_authorization = is_from_broker.then(|| context.authorize_replication(&image));
        let resolve_target = |read: &'a Read| {
            let topic_ref = match &read.topic {
                TopicKey::Name(name) => TopicRef::Name(name.clone()),
                TopicKey::Id(id) => TopicRef::Id(*id),
            };
            let topic: Result<Authorized<operation::Read, _>, _> = match &broker_authorization {
                None => context.authorize_topic(&image, &topic_ref),
                Some(Ok(cluster)) => topic_ref
                    .topic(&image)
                    .map(|topic| cluster.for_topic(&**topic))
                    .ok_or(topic_ref.unknown_topic_error()),
                Some(Err(code)) => Err(*code),
            };
            let partition = topic.and_then(|topic| context.find_authorized(&topic, read.partition));
            FetchTarget { read, topic_ref, partition }
        };
        let targets: Vec<FetchTarget<'_>> = reads.iter().map(resolve_target).collect();
        drop(image);
        context.server.open_all(targets.iter().filter_map(|target| target.partition.clone().ok())).await;
        let config = context.server.config();
        let bytes_max = u64::try_from(request.max_bytes).unwrap_or(0).min(u64::from(config.fetch_max_bytes));
        let bytes_max = bytes_max.min(context.response_bytes_max());
        let is_rack_aware = config.replica_selector_class.as_deref() == Some(RACK_AWARE_SELECTOR);
        Fetch {
            context,
            targets,
            started_at,
            deadline: started_at + max_wait,
            bytes_min: u64::try_from(request.min_bytes).unwrap_or(0).min(bytes_max),
            bytes_max,
            supports_follower_fetch: version >= FOLLOWER_FETCH_VERSION,
            // Before `FOLLOWER_FETCH_VERSION`, the request's rack is always empty.
            rack: Some(&request.rack_id).filter(|rack| is_rack_aware && !rack.is_empty()).cloned(),
            read_committed: request.isolation_level == 1,
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The size limit of the whole response.
    pub(super) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Waits for data, and prepares it for sending.
    async fn wait_and_read(&self) -> (Vec<PartitionData>, Vec<FileRange>) {
        let (ReadPass { mut data, record_counts, files, .. }, _pins) = self.wait().await;
        let unreadable_range_ids = load_ranges(self.context, &files).await;
        self.fail_unreadable(&mut data, &unreadable_range_ids);
        self.record_metrics(&data, &record_counts);
        copy_small_ranges(&mut data, &files);
        (data, files)
    }

    /// Waits for data, for a caller that reads the records itself. Returns each partition's offsets
    /// or error, and the partition if its fetch offset is below the high watermark. The downloads
    /// keep remote records in the cache until they are dropped.
    pub(super) async fn wait_for_positions(self) -> (Vec<(Option<Arc<Partition>>, PartitionData)>, Downloads<usize>) {
        let (ReadPass { data, cold, .. }, downloads) = self.wait().await;
        let to_position = |(position, (target, data)): (usize, (FetchTarget<'_>, PartitionData))| {
            let has_records = !data.error_code.is_err() && target.read.fetch_offset < data.high_watermark;
            let is_readable = has_records && cold.binary_search(&position).is_err();
            (target.partition.ok().filter(|_| is_readable), PartitionData { records: None, ..data })
        };
        (self.targets.into_iter().zip(data).enumerate().map(to_position).collect(), downloads)
    }

    /// Reads until there is enough data, an error or redirect to return, or the deadline passes.
    async fn wait(&self) -> (ReadPass, Downloads<usize>) {
        let mut downloads = Downloads::new(self.started_at, self.bytes_max);
        let wakeup = Arc::new(Notify::new());
        let (mut watches, mut timer) = (Vec::new(), None);
        let mut stopping = self.context.server.stopping.subscribe();
        loop {
            self.open_cold_segments().await;
            let mut pass = self.read_pass(&mut downloads);
            if !pass.mismatches.is_empty() {
                Box::pin(self.rebuild_indexes(std::mem::take(&mut pass.mismatches))).await;
                pass = self.read_pass(&mut downloads);
            }
            let remote_deadline = downloads.deadline(&self.context.server, self.deadline).filter(|_| pass.bytes == 0);
            let deadline = remote_deadline.unwrap_or(self.deadline);
            let is_expired = *stopping.borrow() || Instant::now() >= deadline;
            let has_enough = pass.bytes >= self.bytes_min && remote_deadline.is_none();
            // Respond immediately if waiting cannot yield more: the client lags, or it fetches no
            // partitions, as when it closes its session.
            let is_wait_useless = (pass.has_more && pass.bytes > 0) || self.targets.is_empty();
            if pass.must_respond_now || has_enough || is_wait_useless || is_expired {
                return (pass, downloads);
            }
            if watches.is_empty() {
                // Register the watches, then read again, so that no append is missed.
                let partitions = self.targets.iter().filter_map(|target| target.partition.as_ref().ok());
                watches.extend(partitions.map(|partition| partition.watch(&wakeup)));
                if !watches.is_empty() {
                    continue;
                }
            }
            if downloads.is_used() {
                self.context.set_request_timeout(deadline.saturating_duration_since(Instant::now()));
                tokio::select! {
                    () = wakeup.notified() => {}
                    () = downloads.next() => {}
                    () = Box::pin(tokio::time::sleep_until(deadline)) => {}
                    _ = stopping.wait_for(|stopping| *stopping) => {}
                }
                continue;
            }
            let timer = timer.get_or_insert_with(|| self.context.timer.set(self.deadline));
            tokio::select! {
                () = wakeup.notified() => {}
                () = timer => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        }
    }

    /// Opens the needed segment files that are not open yet. This runs on the disk pool, so that a
    /// slow disk cannot block this shard and all its other clients.
    async fn open_cold_segments(&self) {
        let cold = self.targets.iter().filter_map(|FetchTarget { read, partition, .. }| {
            let partition =
                partition.as_ref().ok().filter(|partition| read.fetch_offset < partition.high_watermark())?;
            let reader = partition.reader().filter(|reader| reader.needs_open(read.fetch_offset))?;
            Some((reader, read.fetch_offset))
        });
        let cold: Vec<_> = cold.collect();
        if cold.is_empty() {
            return;
        }
        let (reply, opened) = oneshot::channel();
        self.context.server.pool.spawn(move || {
            cold.iter().for_each(|(reader, offset)| reader.open_segment_at(*offset));
            // The client may have disconnected.
            let _ = reply.send(());
        });
        // The pool drops a task only during shutdown.
        let _ = opened.await;
    }

    /// Repeats reads on the disk pool, where they rebuild the indexes. The next pass reports errors.
    async fn rebuild_indexes(&self, reads: Vec<(LogReader, Range<i64>, u32)>) {
        let rebuilt = self.context.server.run_blocking(move |_| {
            reads
                .iter()
                .for_each(|(reader, offsets, bytes)| drop(reader.read(offsets.start, offsets.end, *bytes, true)));
        });
        rebuilt.await;
    }

    fn read_pass(&self, downloads: &mut Downloads<usize>) -> ReadPass {
        let (data, record_counts) = (Vec::with_capacity(self.targets.len()), Vec::with_capacity(self.targets.len()));
        let mut pass = ReadPass {
            data,
            record_counts,
            files: Vec::new(),
            bytes: 0,
            copied_bytes: 0,
            has_more: false,
            must_respond_now: false,
            cold: Vec::new(),
            mismatches: Vec::new(),
        };
        for target in &self.targets {
            let read = match &target.partition {
                Ok(partition) => self.read_partition(target.read, partition, &mut pass, downloads),
                Err(error_code) => Err(*error_code),
            };
            let (data, record_counts) = read.unwrap_or_else(|error_code| {
                // `Downloads` decides when a failure of the object store is returned.
                pass.must_respond_now |= pass.cold.last() != Some(&pass.data.len());
                (self.partition_error(target, error_code), 0)
            });
            pass.data.push(data);
            pass.record_counts.push(record_counts);
        }
        pass
    }

    /// Replaces the data of each partition that has an unreadable range with an error.
    fn fail_unreadable(&self, data: &mut [PartitionData], unreadable_range_ids: &[u32]) {
        if unreadable_range_ids.is_empty() {
            return;
        }
        let is_unreadable =
            |part: &Part| matches!(part, Part::External { id, .. } if unreadable_range_ids.contains(id));
        for (target, data) in self.targets.iter().zip(data) {
            if data.records.as_ref().is_some_and(|records| records.0.iter().any(is_unreadable)) {
                *data = self.partition_error(target, ErrorCode::KAFKA_STORAGE_ERROR);
            }
        }
    }

    /// Records the returned bytes and records in the partition metrics.
    fn record_metrics(&self, data: &[PartitionData], record_counts: &[u64]) {
        for ((target, data), &record_count) in self.targets.iter().zip(data).zip(record_counts) {
            let bytes = data.records.as_ref().map_or(0, Records::len);
            if let (Ok(partition), 1..) = (&target.partition, bytes) {
                partition.traffic.record_fetch(bytes as u64, record_count);
            }
        }
    }

    fn partition_error(&self, target: &FetchTarget<'_>, error_code: ErrorCode) -> PartitionData {
        let mut data = failed(target.read.partition, error_code);
        if matches!(error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH) {
            let (leader_id, leader_epoch) = self.context.current_leader(&target.topic_ref, target.read.partition);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
        data.preferred_read_replica = self.leader_to_return_to(target, error_code).unwrap_or(NO_LEADER);
        data
    }

    /// The leader that sent a consumer to this follower, which cannot serve it. franz-go does not go
    /// back on an error alone. A consumer of another epoch has to refresh its metadata instead.
    fn leader_to_return_to(&self, target: &FetchTarget<'_>, error_code: ErrorCode) -> Option<i32> {
        self.rack.as_ref()?;
        let (server, image) = (&self.context.server, self.context.server.image());
        let group = GroupId { topic_id: target.topic_ref.topic(&image)?.id, partition: target.read.partition };
        let is_unusable = error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            || error_code == ErrorCode::KAFKA_STORAGE_ERROR && server.peers.is_corrupt(server.node_id, group);
        let last = server.peers.leader_cache.leader(group, None).filter(|_| is_unusable)?;
        (last.leader != server.node_id && last.epoch == target.read.current_leader_epoch).then_some(last.leader)
    }

    fn read_partition(
        &self,
        read: &Read,
        partition: &Partition,
        pass: &mut ReadPass,
        downloads: &mut Downloads<usize>,
    ) -> Result<(PartitionData, u64), ErrorCode> {
        if partition.state() != State::Open {
            partition.check_open()?;
        }
        if !partition.is_local_leader() && !self.can_read_follower(read, partition) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        check_epoch(partition, read.current_leader_epoch)?;
        let (high_watermark, log_start_offset) = (partition.high_watermark(), partition.log_start());
        let log_end_offset = partition.reader().map_or(0, |reader| reader.end_offset());
        if read.fetch_offset < log_start_offset && partition.awaits_oldest_segments() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        if read.fetch_offset < log_start_offset || read.fetch_offset > log_end_offset.max(high_watermark) {
            // A follower or a new leader may not have this offset yet.
            return Err(match partition.is_ready_leader() || read.fetch_offset < log_start_offset {
                true => ErrorCode::OFFSET_OUT_OF_RANGE,
                false => ErrorCode::OFFSET_NOT_AVAILABLE,
            });
        }
        let last_stable_offset = partition.last_stable_offset();
        let max_offset = if self.read_committed { last_stable_offset } else { high_watermark };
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
        let cached = if should_read { partition.cached_batch(read.fetch_offset, max_offset) } else { None };
        if let Some(batch) = cached.filter(|batch| is_response_empty || batch.len() as u64 <= bytes_limit) {
            if self.read_committed {
                let reader = partition.reader().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
                aborted = aborted_before_read(&reader)?.between(read.fetch_offset, max_offset, false);
            }
            pass.bytes += batch.len() as u64;
            record_count = u64::try_from(max_offset - read.fetch_offset).unwrap_or(0);
            records.0.push(Part::Bytes(batch));
        } else if should_read && let Some(reader) = partition.reader() {
            let bytes_limit = u32::try_from(bytes_limit).unwrap_or(u32::MAX);
            let aborted_list = self.read_committed.then(|| aborted_before_read(&reader)).transpose()?;
            let offsets = read.fetch_offset..max_offset;
            let slice = read_log(partition, &reader, offsets, bytes_limit, pass, downloads)?;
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
            aborted_transactions: self.read_committed.then(|| aborted.iter().map(to_aborted_transaction).collect()),
            preferred_read_replica: preferred_replica.unwrap_or(NO_LEADER),
            ..PartitionData::default()
        };
        Ok((data, record_count))
    }

    fn can_read_follower(&self, read: &Read, partition: &Partition) -> bool {
        let end_offset = if self.read_committed { partition.last_stable_offset() } else { partition.high_watermark() };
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
    partition: &Partition,
    reader: &LogReader,
    offsets: Range<i64>,
    bytes_limit: u32,
    pass: &mut ReadPass,
    downloads: &mut Downloads<usize>,
) -> Result<FetchSlice, ErrorCode> {
    let position = pass.data.len();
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
pub(super) fn to_error_code(partition: &Partition, error: &Error) -> ErrorCode {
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

/// Copies small ranges into the response so that it fits in one packet: three packets for a single
/// record would wake the client three times. The ranges are already in the page cache.
fn copy_small_ranges(data: &mut [PartitionData], files: &[FileRange]) {
    let parts = data.iter_mut().filter_map(|data| data.records.as_mut()).flat_map(|records| &mut records.0);
    for part in parts {
        if let Part::External { id, len } = part
            && *len <= COPY_BYTES_MAX
            && let Some(Ok(bytes)) = files.get(*id as usize).map(FileRange::read)
        {
            *part = Part::Bytes(bytes);
        }
    }
}

/// Reads ranges that are not in the page cache, or not verified yet, on the disk pool, so that
/// sending them does not block on the disk. Returns the ids of the unreadable ranges.
async fn load_ranges(context: &Context, files: &[FileRange]) -> Vec<u32> {
    let not_ready = files.iter().enumerate().filter(|(_, range)| !range.is_ready());
    let uncached: Vec<(u32, FileRange)> = not_ready.map(|(id, range)| (id as u32, range.clone())).collect();
    if uncached.is_empty() {
        return Vec::new();
    }
    let ids: Vec<u32> = uncached.iter().map(|(id, _)| *id).collect();
    let (reply, receiver) = oneshot::channel();
    context.server.pool.spawn(move || {
        for (_, range) in &uncached {
            range.read_ahead();
        }
        // The kernel is now reading all ranges; wait for each of them.
        let unreadable = uncached.iter().filter_map(|(id, range)| {
            let error = range.load_and_verify().err()?;
            tracing::debug!(%error, "failed to read a log range");
            Some(*id)
        });
        let _ = reply.send(unreadable.collect());
    });
    // The pool drops a task only during shutdown.
    receiver.await.unwrap_or(ids)
}
