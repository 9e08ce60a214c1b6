//! ShareFetch: acquires records for a share group member, immediately or as soon as some are
//! available. The request can also acknowledge earlier records. `leat_coordinator::share_partition`
//! decides which member gets which record.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use leat_coordinator::share_partition::{PartitionResponses, batches, by_topic, empty_response, records};
use leat_metadata::acl::Operation;
use leat_metadata::quota::QuotaType;
use leat_protocol::messages::share_fetch::{ShareFetchLeader, ShareFetchNodeEndpoint};
use leat_protocol::messages::{ShareFetchRequest, ShareFetchResponse, SharePartitionData};
use leat_protocol::{ErrorCode, Uuid};
use leat_storage::LogReader;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::super::context::{Context, TopicRef};
use super::super::downloads::Downloads;
use super::super::fetch::to_error_code;
use super::dead_letters::write_dead_letters;
use super::share_acknowledge::{SessionMember, default_message};
use leat_node::partition::{Partition, Registration};
use leat_node::remote_read;
use leat_node::view::Node;

/// Maximum duration of a long poll, regardless of the request's `max_wait_ms`.
const LONG_POLL_MAX: Duration = Duration::from_secs(3600);

/// Backoff before loading a group's state again if its coordinator was not found.
const RETRY_BACKOFF_MS: u64 = 100;

pub(crate) async fn handle(context: &Context, request: ShareFetchRequest, _version: i16) -> ShareFetchResponse {
    let error_response = |error_code| ShareFetchResponse {
        error_code,
        error_message: default_message(error_code),
        ..Default::default()
    };
    let requested = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition_data| (topic.topic_id, partition_data)));
    let has_acknowledgements =
        requested.clone().any(|(_, partition_data)| !partition_data.acknowledgement_batches.is_empty());
    let is_fetching =
        request.max_bytes > 0 || request.min_bytes > 0 || request.max_records > 0 || request.max_wait_ms > 0;
    // A new session has nothing to acknowledge, and a fetch could outlast the locks that it renews.
    if request.share_session_epoch == 0 && has_acknowledgements || request.is_renew_ack && is_fetching {
        return error_response(ErrorCode::INVALID_REQUEST);
    }
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    let session_identity = (request.group_id.as_ref(), request.member_id.as_ref(), request.share_session_epoch);
    let added = requested.clone().map(|(topic_id, partition_data)| (topic_id, partition_data.partition_index));
    let member = match SessionMember::start(context, session_identity, added, forgotten) {
        Ok(member) => member,
        Err(code) => return error_response(code),
    };
    let acknowledgements = requested
        .filter(|(_, partition_data)| !partition_data.acknowledgement_batches.is_empty())
        .map(async |(topic_id, partition_data)| {
            let topic_partition = (topic_id, partition_data.partition_index);
            let ranges = partition_data.acknowledgement_batches.iter();
            let ranges = ranges.map(|range| (range.first_offset, range.last_offset, range.acknowledge_types.clone()));
            let result = member.acknowledge(context, topic_partition, ranges, request.is_renew_ack).await;
            let acknowledge_error_code = result.err().unwrap_or(ErrorCode::NONE);
            let acknowledge_error_message = default_message(acknowledge_error_code);
            (
                topic_partition,
                SharePartitionData {
                    acknowledge_error_code,
                    acknowledge_error_message,
                    ..empty_response(partition_data.partition_index)
                },
            )
        });
    let mut responses: PartitionResponses = join_all(acknowledgements).await.into_iter().collect();
    if !member.session.is_closed && !request.is_renew_ack {
        // A partition that was just added to the session appears in the response even if it has no
        // records.
        for &(topic_partition, is_new) in &member.session.partitions {
            if is_new {
                responses.entry(topic_partition).or_insert_with(|| empty_response(topic_partition.1));
            }
            context.coordinators.shares.revalidate(&member.key.0, topic_partition, is_new, &member.config);
        }
        Fetch { context, member: &member, request: &request }.wait_and_read(&mut responses).await;
    }
    let leaders = responses
        .values()
        .filter(|partition_data| partition_data.error_code.is_err())
        .map(|partition_data| partition_data.current_leader.leader_id);
    let endpoint = |Node { id, host, port, rack }| ShareFetchNodeEndpoint { node_id: id, host, port, rack };
    let node_endpoints = context.endpoints(leaders).into_iter().map(endpoint).collect();
    let acquisition_lock_timeout_ms = member.lock_timeout_ms();
    member.finish(context).await;
    ShareFetchResponse {
        acquisition_lock_timeout_ms,
        responses: by_topic(responses),
        node_endpoints,
        ..Default::default()
    }
}

struct Fetch<'a> {
    context: &'a Context,
    member: &'a SessionMember,
    request: &'a ShareFetchRequest,
}

/// The result of trying to acquire records from each partition of the session once.
#[derive(Default)]
struct ReadPass {
    /// There are records or an error to return.
    must_respond_now: bool,
    /// The response contains a record on its last delivery attempt, which must be its only record.
    has_last_delivery: bool,
    record_count: i64,
    bytes: u64,
    /// The uptime at which to read again, for changes that trigger no wakeup, such as an
    /// acquisition lock expiring.
    retry_at_ms: Option<u64>,
    partitions: Vec<Arc<Partition>>,
}

impl Fetch<'_> {
    /// Acquires records, and waits for some if there are none.
    async fn wait_and_read(&self, responses: &mut PartitionResponses) {
        let max_wait = Duration::from_millis(u64::try_from(self.request.max_wait_ms).unwrap_or(0)).min(LONG_POLL_MAX);
        self.context.set_request_timeout(max_wait);
        let (started_ms, started_at) = (self.context.coordinators.shares.up_ms(), Instant::now());
        let mut downloads = Downloads::new(started_at, u64::try_from(self.request.max_bytes).unwrap_or(0));
        let (wakeup, mut watches) = (Arc::new(Notify::new()), Vec::<Registration>::new());
        let mut stopping = self.context.server.stopping.subscribe();
        loop {
            let pass = self.read_pass(responses, &mut downloads).await;
            let deadline = started_at + max_wait;
            let deadline = downloads.deadline(&self.context.server, deadline).unwrap_or(deadline);
            let is_expired = *stopping.borrow() || Instant::now() >= deadline;
            let can_acquire = self.request.max_records > 0 && self.request.max_bytes > 0;
            if pass.must_respond_now || is_expired || self.member.session.partitions.is_empty() || !can_acquire {
                self.context.charge_bytes(QuotaType::BytesOut, pass.bytes);
                return;
            }
            if watches.is_empty() && !pass.partitions.is_empty() {
                // Register the watches, then read again, so that no change is missed.
                watches.extend(pass.partitions.iter().map(|partition| partition.watch(&wakeup)));
                continue;
            }
            let retry_at =
                pass.retry_at_ms.map(|ms| started_at + Duration::from_millis(ms.saturating_sub(started_ms) + 1));
            tokio::select! {
                () = wakeup.notified() => {}
                () = downloads.next() => {}
                () = sleep_until(retry_at.map_or(deadline, |retry_at| retry_at.min(deadline))) => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        }
    }

    async fn read_pass(&self, responses: &mut PartitionResponses, downloads: &mut Downloads<(Uuid, i32)>) -> ReadPass {
        let mut pass = ReadPass::default();
        let partitions = &self.member.session.partitions;
        // Rotate the starting partition with each request.
        let first_index = usize::try_from(self.request.share_session_epoch).unwrap_or(0) % partitions.len().max(1);
        let mut order: Vec<_> = partitions[first_index..]
            .iter()
            .chain(&partitions[..first_index])
            .map(|(topic_partition, _)| topic_partition)
            .collect();
        // A last delivery attempt needs an otherwise empty response, so it goes first to avoid
        // starvation.
        let (shares, SessionMember { key: (group, _), config, .. }) = (&self.context.coordinators.shares, self.member);
        let is_next_last_delivery = |topic_partition| {
            shares
                .get(group, topic_partition)
                .is_some_and(|share_partition| share_partition.share.lock().is_last_delivery(0, config))
        };
        if let Some(position) = order.iter().position(|topic_partition| is_next_last_delivery(**topic_partition)) {
            order.swap(0, position);
        }
        for topic_partition in order {
            if let Err(error_code) =
                self.acquire_from_partition(*topic_partition, &mut pass, responses, downloads).await
            {
                let (leader_id, leader_epoch) = match error_code {
                    ErrorCode::NOT_LEADER_OR_FOLLOWER => {
                        self.context.current_leader(&TopicRef::Id(topic_partition.0), topic_partition.1)
                    }
                    _ => (0, 0),
                };
                let data = responses.entry(*topic_partition).or_insert_with(|| empty_response(topic_partition.1));
                (data.error_code, data.error_message) = (error_code, default_message(error_code));
                data.current_leader = ShareFetchLeader { leader_id, leader_epoch };
                // `Downloads` decides when a failure of the object store is returned.
                pass.must_respond_now |= downloads.failure(*topic_partition).is_none();
            }
        }
        pass
    }

    /// Acquires records of one partition.
    async fn acquire_from_partition(
        &self,
        topic_partition: (Uuid, i32),
        pass: &mut ReadPass,
        responses: &mut PartitionResponses,
        downloads: &mut Downloads<(Uuid, i32)>,
    ) -> Result<(), ErrorCode> {
        let Fetch { context, member: SessionMember { key: (group, member_id), config, .. }, request } = self;
        let shares = &context.coordinators.shares;
        let topic_ref = TopicRef::Id(topic_partition.0);
        context.authorize_topic_ref(Operation::Read, &topic_ref)?;
        let schedule_retry = |pass: &mut ReadPass, ms: u64| {
            pass.retry_at_ms = Some(pass.retry_at_ms.map_or(ms, |earlier| earlier.min(ms)))
        };
        let partition = match context.leader_partition(&topic_ref, topic_partition.1).await {
            Ok(partition) => partition,
            Err(ErrorCode::OFFSET_NOT_AVAILABLE) => {
                schedule_retry(pass, shares.up_ms() + RETRY_BACKOFF_MS);
                return Ok(());
            }
            Err(code) => return Err(code),
        };
        if partition.awaits_oldest_segments() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let Ok(share_partition) = context.coordinators.share_partition(group, &partition, config).await else {
            // Clients do not expect coordinator errors here. They retry the fetch.
            schedule_retry(pass, shares.up_ms() + RETRY_BACKOFF_MS);
            return Ok(());
        };
        share_partition.last_fetch_ms.store(shares.up_ms(), Ordering::Relaxed);
        pass.partitions.push(partition.clone());
        if let Some(error) = downloads.failure(topic_partition) {
            return Err(to_error_code(&partition, error));
        }
        let records_max = i64::from(request.max_records) - pass.record_count;
        let bytes_max =
            u64::try_from(request.max_bytes).unwrap_or(0).min(context.server.config().fetch_max_bytes.into());
        let bytes_left = bytes_max.min(context.response_bytes_max()).saturating_sub(pass.bytes);
        // The first batch may exceed `max_bytes`, unless the request only acknowledges.
        let has_space = request.max_bytes > 0 && (bytes_left > 0 || pass.bytes == 0);
        while records_max > 0 && has_space && !pass.has_last_delivery {
            let max_offset =
                if config.committed_only { partition.last_stable_offset() } else { partition.high_watermark() };
            let now_ms = shares.up_ms();
            let (fetch_offset, next_lock_expiry_ms) = {
                let mut share = share_partition.share.lock();
                (share.next_fetch_offset(partition.log_start(), now_ms, config), share.next_lock_expiry_ms())
            };
            if next_lock_expiry_ms != u64::MAX {
                schedule_retry(pass, next_lock_expiry_ms);
            }
            let (Some(fetch_offset), Some(reader)) =
                (fetch_offset.filter(|fetch_offset| *fetch_offset < max_offset), partition.reader())
            else {
                break;
            };
            // Records are acquired only once they are read, so waiting costs no delivery attempt.
            if downloads.is_used()
                && reader.is_remote(fetch_offset)
                && !downloads.can_read(topic_partition, &reader, fetch_offset)
            {
                break;
            }
            let aborted = partition.aborted_before_read(&reader);
            if !aborted.covers(fetch_offset) {
                break;
            }
            let (reply, candidates) = oneshot::channel();
            let bytes_left = u32::try_from(bytes_left).unwrap_or(u32::MAX);
            context
                .server
                .pool
                .spawn(move || drop(reply.send(read_log(&reader, fetch_offset, max_offset, records_max, bytes_left))));
            let candidates = match candidates.await.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)? {
                Ok(candidates) => candidates,
                Err(error) if remote_read::is_remote(&error) => {
                    downloads.add(topic_partition, error);
                    match downloads.failure(topic_partition) {
                        Some(error) => return Err(to_error_code(&partition, error)),
                        None => break,
                    }
                }
                Err(error) => {
                    tracing::warn!(partition = %partition.dir_name(), %error, "failed to serve a share fetch");
                    return Err(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            };
            let is_aborted =
                |producer_id: i64, offset: i64| config.committed_only && aborted.contains(producer_id, offset);
            let candidates =
                candidates.into_iter().map(|bytes| batches(bytes, is_aborted)).collect::<Result<Vec<_>, _>>();
            let candidates = candidates.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?.concat();
            let acquired = {
                let mut share = share_partition.share.lock();
                let is_last_delivery = share.is_last_delivery(fetch_offset, config);
                if is_last_delivery && pass.record_count > 0 {
                    break;
                }
                let acquired = share.acquire(
                    member_id,
                    fetch_offset,
                    &candidates,
                    (records_max, request.share_acquire_mode == 0),
                    now_ms,
                    config,
                );
                pass.has_last_delivery = is_last_delivery && !acquired.is_empty();
                acquired
            };
            if candidates.is_empty() {
                break;
            }
            if acquired.is_empty() {
                // Other members acquired the records first, or none were deliverable.
                continue;
            }
            let records = records(&candidates, &acquired);
            let acquired_count: i64 = acquired.iter().map(|range| range.last_offset - range.first_offset + 1).sum();
            let bytes = records.len() as u64;
            partition.traffic.record_fetch(bytes, u64::try_from(acquired_count).unwrap_or(0));
            (pass.record_count, pass.bytes, pass.must_respond_now) =
                (pass.record_count + acquired_count, pass.bytes + bytes, true);
            let data = responses.entry(topic_partition).or_insert_with(|| empty_response(topic_partition.1));
            (data.records, data.acquired_records) = (Some(records), acquired);
            break;
        }
        if share_partition.share.lock().is_dirty() {
            // The share partition has unsaved changes: acquisition locks have expired, or records
            // were deleted.
            let (coordinators, share_partition, group) =
                (context.coordinators.clone(), share_partition.clone(), group.clone());
            tokio::task::spawn_local(async move {
                // If saving fails, the state is reloaded anyway.
                let _ = coordinators.save(&share_partition).await;
                drop(share_partition);
                coordinators.shares.evict_unused(&group);
            });
        }
        if config.has_dead_letter_queue
            && !share_partition.share.lock().dead_letters().is_empty()
            && share_partition.dead_letter_lock.try_lock().is_ok()
        {
            let (server, coordinators, group) = (context.server.clone(), context.coordinators.clone(), group.clone());
            tokio::task::spawn_local(async move {
                let _ = write_dead_letters(&server, &coordinators, &share_partition).await;
                drop(share_partition);
                coordinators.shares.evict_unused(&group);
            });
        }
        Ok(())
    }
}

/// Reads whole batches starting at `fetch_offset`: enough to cover `records_max` offsets, and at
/// least one batch.
fn read_log(
    reader: &LogReader,
    fetch_offset: i64,
    max_offset: i64,
    records_max: i64,
    bytes_max: u32,
) -> leat_storage::Result<Vec<Bytes>> {
    let bounded =
        reader.read(fetch_offset, max_offset.min(fetch_offset.saturating_add(records_max)), bytes_max, false)?;
    let slice = if bounded.len > 0 { bounded } else { reader.read(fetch_offset, max_offset, 1, true)? };
    slice.ranges.iter().map(leat_storage::FileRange::read_to_bytes).collect()
}
