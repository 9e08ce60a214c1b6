//! Fetch: sends whole batches from the log to the socket, immediately or as soon as enough data is
//! available.
//!
//! There is no polling: a fetch watches the partitions that it reads, and reads an idle one again
//! only after a change. Records are sent as file ranges, or from memory if there are few. The
//! disk pool first loads ranges that are not in the page cache, so that a shard never blocks on the
//! disk. Records in the object store are downloaded meanwhile: see [`Downloads`].

mod pass;
mod targets;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_config::RACK_AWARE_SELECTOR;
use leat_net::fetch_session::{self, Read, ReadResult};
use leat_net::{CloseReason, Reply};
use leat_node::clock::now_ms;
use leat_node::partition::{Partition, State};
use leat_node::view::Node;
use leat_protocol::header::RequestHeader;
use leat_protocol::messages::fetch::{FetchRequest, FetchResponse, NodeEndpoint, PartitionData};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, ErrorCode, Message as _, Str};
use leat_storage::{FileRange, LogReader};
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::pass::ReadPass;
pub(super) use self::pass::to_error_code;
use self::targets::{Mode, Target, Watcher};
use super::context::Context;
use super::downloads::Downloads;
use super::encode;

/// Ranges up to this size are copied into the response, because a read is cheaper than a separate
/// `sendfile`.
const COPY_BYTES_MAX: u32 = 16 << 10;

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
    let mut session = match session_result {
        Ok(session) => session,
        Err(error_code) => {
            let response = FetchResponse { error_code, ..FetchResponse::default() };
            return encode(context, ApiKey::Fetch, version, header.correlation_id, response);
        }
    };
    let (results, files) = Fetch::new(context, &request, version, &mut session).wait_and_read().await;
    let bytes =
        results.iter().filter_map(|result| result.data.records.as_ref()).map(|records| records.len() as u64).sum();
    if !context.try_charge_fetch(bytes) {
        return encode(context, ApiKey::Fetch, version, header.correlation_id, session.held_back());
    }
    let mut response = session.respond_with(&mut context.sessions.borrow_mut(), results, now_ms());
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let endpoints = context.endpoints(partitions.map(|data| data.current_leader.leader_id)).into_iter();
    response.node_endpoints =
        endpoints.map(|Node { id, host, port, rack }| NodeEndpoint { node_id: id, host, port, rack }).collect();
    let mut reply = encode(context, ApiKey::Fetch, version, header.correlation_id, response)?;
    reply.files = files;
    Ok(reply)
}

pub(super) struct Fetch<'a> {
    context: &'a Context,
    session: &'a mut fetch_session::Context,
    watcher: Arc<Watcher>,
    mode: Mode,
    started_at: Instant,
    deadline: Instant,
    bytes_min: u64,
    bytes_max: u64,
    /// The client supports fetching from followers (KIP-392).
    supports_follower_fetch: bool,
    /// The client's rack, if the client can be redirected to a replica in that rack.
    rack: Option<Str>,
}

impl<'a> Fetch<'a> {
    pub(super) fn new(
        context: &'a Context,
        request: &FetchRequest,
        version: i16,
        session: &'a mut fetch_session::Context,
    ) -> Fetch<'a> {
        let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(LONG_POLL_MAX);
        context.set_request_timeout(max_wait);
        let started_at = Instant::now();
        let config = context.server.config();
        let bytes_max = u64::try_from(request.max_bytes).unwrap_or(0).min(u64::from(config.fetch_max_bytes));
        let bytes_max = bytes_max.min(context.response_bytes_max());
        let is_rack_aware = config.replica_selector_class.as_deref() == Some(RACK_AWARE_SELECTOR);
        // Before `FOLLOWER_FETCH_VERSION`, the request's rack is always empty.
        let rack = Some(&request.rack_id).filter(|rack| is_rack_aware && !rack.is_empty()).cloned();
        let mode = Mode {
            is_from_broker: request.replica_id >= 0 || request.replica_state.replica_id >= 0,
            read_committed: request.isolation_level == 1,
            has_rack: rack.is_some(),
        };
        Fetch {
            context,
            watcher: Watcher::of(session, context, mode),
            session,
            mode,
            started_at,
            deadline: started_at + max_wait,
            bytes_min: u64::try_from(request.min_bytes).unwrap_or(0).min(bytes_max),
            bytes_max,
            supports_follower_fetch: version >= FOLLOWER_FETCH_VERSION,
            rack,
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
    async fn wait_and_read(self) -> (Vec<ReadResult>, Vec<FileRange>) {
        let reads = self.session.take_partitions();
        let mut targets = self.resolve(reads);
        let (ReadPass { files, .. }, _pins) = self.wait(&mut targets).await;
        let unreadable_ids = load_ranges(self.context, &files).await;
        let is_unreadable = |part: &Part| matches!(part, Part::External { id, .. } if unreadable_ids.contains(id));
        for Target { partition, result, record_count } in &mut targets {
            let (Ok(partition), Some(records)) = (partition, &mut result.data.records) else { continue };
            if records.0.iter().any(is_unreadable) {
                result.data = self.partition_error(&result.read, ErrorCode::KAFKA_STORAGE_ERROR);
            } else if !records.is_empty() {
                partition.traffic.record_fetch(records.len() as u64, *record_count);
                copy_small_ranges(&mut records.0, &files);
            }
        }
        (targets.into_iter().map(|target| target.result).collect(), files)
    }

    /// Waits for data, for a caller that reads the records itself. Returns each partition's offsets
    /// or error, and the partition if its fetch offset is below the high watermark. The downloads
    /// keep remote records in the cache until they are dropped.
    pub(super) async fn wait_for_positions(
        self,
        reads: &[Read],
    ) -> (Vec<(Option<Arc<Partition>>, PartitionData)>, Downloads<u64>) {
        let mut targets = self.resolve((0..).zip(reads.iter().cloned()));
        let (ReadPass { cold, .. }, downloads) = self.wait(&mut targets).await;
        let to_position = |target: Target| {
            let ReadResult { position, read, data, .. } = target.result;
            let has_records = !data.error_code.is_err() && read.fetch_offset < data.high_watermark;
            let is_readable = has_records && cold.binary_search(&position).is_err();
            (target.partition.ok().filter(|_| is_readable), PartitionData { records: None, ..data })
        };
        (targets.into_iter().map(to_position).collect(), downloads)
    }

    /// Reads until there is enough data, an error or redirect to return, or the deadline passes.
    async fn wait(&self, targets: &mut Vec<Target>) -> (ReadPass, Downloads<u64>) {
        let mut has_session = self.add_changes(targets);
        let partitions = targets.iter().filter_map(|target| target.partition.as_ref().ok());
        self.context.server.open_all(partitions.filter(|it| it.state() == State::Closed).cloned()).await;
        let is_empty = targets.is_empty() && !self.session.is_incremental();
        let mut downloads = Downloads::new(self.started_at, self.bytes_max);
        let mut timer = None;
        let mut stopping = self.context.server.stopping.subscribe();
        loop {
            has_session &= self.add_changes(targets);
            self.open_cold_segments(targets).await;
            let mut pass = self.read_pass(targets, &mut downloads);
            if !pass.mismatches.is_empty() {
                Box::pin(self.rebuild_indexes(std::mem::take(&mut pass.mismatches))).await;
                pass = self.read_pass(targets, &mut downloads);
            }
            let remote_deadline = downloads.deadline(&self.context.server, self.deadline).filter(|_| pass.bytes == 0);
            let deadline = remote_deadline.unwrap_or(self.deadline);
            let is_expired = *stopping.borrow() || Instant::now() >= deadline;
            let has_enough = pass.bytes >= self.bytes_min && remote_deadline.is_none();
            // Respond immediately if waiting cannot yield more: the client lags, or it fetches no
            // partitions, as when it closes its session.
            let is_wait_useless = (pass.has_more && pass.bytes > 0) || is_empty || !has_session;
            if pass.must_respond_now || has_enough || is_wait_useless || is_expired {
                return (pass, downloads);
            }
            if downloads.is_used() {
                self.context.set_request_timeout(deadline.saturating_duration_since(Instant::now()));
                tokio::select! {
                    () = self.watcher.changes.changed() => {}
                    () = downloads.next() => {}
                    () = Box::pin(tokio::time::sleep_until(deadline)) => {}
                    _ = stopping.wait_for(|stopping| *stopping) => {}
                }
                continue;
            }
            let timer = timer.get_or_insert_with(|| self.context.timer.set(self.deadline));
            tokio::select! {
                () = self.watcher.changes.changed() => {}
                () = timer => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        }
    }

    /// Opens the needed segment files that are not open yet. This runs on the disk pool, so that a
    /// slow disk cannot block this shard and all its other clients.
    async fn open_cold_segments(&self, targets: &[Target]) {
        let cold = targets.iter().filter(|target| !target.result.is_idle).filter_map(|target| {
            let (read, partition) = (&target.result.read, &target.partition);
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
}

/// Copies small ranges into the response so that it fits in one packet: three packets for a single
/// record would wake the client three times. The ranges are already in the page cache.
fn copy_small_ranges(parts: &mut [Part], files: &[FileRange]) {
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
