//! Requests to partition leaders: ShareFetch, which also carries acknowledgements, and
//! ShareAcknowledge.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse, SharePartitionData,
};
use leat_protocol::{ErrorCode, Str, Uuid};
use tokio::time::Instant;

use super::record::{GAP_ACK_TYPE, RecordAcquisitionLock};
use super::session::{CLOSE_EPOCH, PartitionKey, PendingAcks, topics};
use super::state::FetchPlan;
use super::{Acknowledgement, Inner, ShareRecord};
use crate::cluster::{Broker, ConnectionKind};
use crate::consumer::Chunk;
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::{AcquireMode, Error, TopicPartition};

/// The first ShareAcknowledge version that can renew acquisition locks.
const LOCK_RENEWAL_MIN_VERSION: i16 = 2;

/// Sends one ShareFetch request and buffers the acquired records.
pub(super) async fn fetch(inner: Arc<Inner>, plan: FetchPlan) {
    let result = try_fetch(&inner, &plan).await;
    inner.state.lock().is_fetching = false;
    on_request_done(&inner, plan.node, result);
}

/// Sends the pending acknowledgements.
pub(super) async fn acknowledge(inner: Arc<Inner>, node: i32) {
    let result = try_acknowledge(&inner, node).await;
    on_request_done(&inner, node, result);
}

/// Updates the session after a request. An error means that the session is lost; `Ok(false)` means
/// that some partition failed.
fn on_request_done(inner: &Inner, node: i32, result: Result<bool, Error>) {
    let mut state = inner.state.lock();
    let share_session = state.sessions.entry(node).or_default();
    share_session.has_request_in_flight = false;
    share_session.consecutive_failures =
        if matches!(result, Ok(true)) { 0 } else { share_session.consecutive_failures + 1 };
    share_session.retry_at = (share_session.consecutive_failures > 0)
        .then(|| Instant::now() + inner.cluster.retry_backoff().after(share_session.consecutive_failures));
    if let Err(error) = result {
        if !state.is_closing {
            warn_limited!(inner.cluster.log_limit(), node, %error, broker = node, "the share session is lost; retrying");
        }
        state.reset_session(node);
        if !error.is_retryable() && !state.is_closing {
            state.set_poll_error(error);
        }
    }
    let is_healthy = state.sessions[&node].consecutive_failures == 0;
    drop(state);
    if !is_healthy {
        inner.cluster.request_refresh();
    }
    inner.wake_scheduler.notify_one();
    inner.wake_waiters.notify_waiters();
}

async fn try_fetch(inner: &Inner, plan: &FetchPlan) -> Result<bool, Error> {
    let config = &inner.config;
    let connection = inner.cluster.connection(plan.node, ConnectionKind::Fetch).await?;
    let version = connection.version::<ShareFetchRequest>(None)?;
    let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    let max_records = i32::try_from(plan.max_records).unwrap_or(i32::MAX);
    let request = {
        let mut state = inner.state.lock();
        let share_session = state.bind_connection(plan.node, connection.id());
        let share_session_epoch = share_session.epoch;
        let (topics, forgotten_topics_data) = share_session.fetch_topics(&plan.partitions);
        ShareFetchRequest {
            group_id: Some(inner.coordinator.group().clone()),
            member_id: Some(inner.member_id.clone()),
            share_session_epoch,
            max_wait_ms: millis(plan.max_wait),
            min_bytes: config.fetch_min_bytes,
            max_bytes: config.fetch_max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: i8::from(plan.mode == AcquireMode::RecordLimit),
            topics,
            forgotten_topics_data,
            ..ShareFetchRequest::default()
        }
    };
    let response = connection.call_version(&request, version, config.common.request_timeout + plan.max_wait).await?;
    let context = || format!("fetch of share group {} from broker {}", inner.coordinator.group(), connection.address());
    Error::check(response.error_code, response.error_message.as_deref(), context)?;
    Ok(handle_fetch_response(inner, plan.node, response))
}

/// Buffers a fetch response. Returns whether all partitions could be read.
fn handle_fetch_response(inner: &Inner, node: i32, response: ShareFetchResponse) -> bool {
    let metadata = inner.cluster.metadata();
    let resolve =
        |id: Uuid, partition: i32| Some(TopicPartition { topic: metadata.topic_name(id)?.clone(), partition });
    let with_new_leader = {
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|partition_data| (topic.topic_id, partition_data)));
        let leaders = partitions.filter(|(_, data)| data.error_code.is_err()).filter_map(|(id, data)| {
            let leader = &data.current_leader;
            Some((resolve(id, data.partition_index)?, leader.leader_id, leader.leader_epoch))
        });
        let brokers = response.node_endpoints.iter();
        let brokers = brokers.map(|node| (node.node_id, Broker::new(&node.host, node.port, node.rack.as_ref())));
        inner.cluster.update_leaders(leaders.collect(), brokers)
    };
    let lock_timeout = Duration::from_millis(u64::try_from(response.acquisition_lock_timeout_ms).unwrap_or(0));
    let now = Instant::now();
    let mut state = inner.state.lock();
    let lock_timeout =
        if lock_timeout.is_zero() { state.lock_timeout.unwrap_or(Duration::from_secs(30)) } else { lock_timeout };
    state.lock_timeout = Some(lock_timeout);
    let share_session = state.sessions.entry(node).or_default();
    share_session.on_response();
    let session_generation = share_session.generation;
    drop(state);
    let (mut is_healthy, mut acquired, mut gaps) = (true, Vec::new(), Vec::new());
    for topic in response.responses {
        for data in topic.partitions {
            let key = (topic.topic_id, data.partition_index);
            let Some(partition) = resolve(key.0, key.1) else {
                is_healthy = false;
                continue;
            };
            if data.acknowledge_error_code.is_err() {
                inner.state.lock().set_ack_error(ack_error(&partition, data.acknowledge_error_code));
            }
            if data.error_code.is_err() {
                tracing::debug!(%partition, error = data.error_code.name(), "share fetch rejected");
                is_healthy &= with_new_leader.contains(&partition);
                if !data.error_code.is_retryable() {
                    inner.state.lock().set_poll_error(Error::broker(
                        data.error_code,
                        None,
                        format!("fetch of {partition}"),
                    ));
                }
                continue;
            }
            let acquisition_lock =
                RecordAcquisitionLock { topic_id: key.0, node, session_generation, expires_at: now + lock_timeout };
            let (records, skipped, error) = acquired_records(inner, partition, &data, acquisition_lock);
            acquired.extend(records);
            gaps.extend(skipped.into_iter().map(|(range, ack_type)| (key, range, acquisition_lock, ack_type)));
            if let Some(error) = error {
                inner.state.lock().set_poll_error(error);
            }
        }
    }
    let mut state = inner.state.lock();
    for (key, range, acquisition_lock, ack_type) in gaps {
        state.add_ack(key, range, acquisition_lock, ack_type, now);
    }
    state.add_records(acquired);
    is_healthy
}

/// Acquired offset ranges that the application does not receive, with the acknowledgement type for
/// each.
type SkippedRanges = Vec<((i64, i64), i8)>;

/// Decodes the acquired records of a partition. Also returns the acquired ranges without a record,
/// and the error that ended decoding, if any.
fn acquired_records(
    inner: &Inner,
    partition: TopicPartition,
    data: &SharePartitionData,
    acquisition_lock: RecordAcquisitionLock,
) -> (Vec<ShareRecord>, SkippedRanges, Option<Error>) {
    let Some(first) = data.acquired_records.first() else { return Default::default() };
    let bytes = data.records.as_ref().and_then(|records| records.bytes()).cloned().unwrap_or_default();
    let mut decoded = Vec::new();
    let partition = TopicPartition { topic: crate::topic_name::intern(&partition.topic), ..partition };
    let mut chunk = Chunk::new(partition, 0, first.first_offset, &bytes, Vec::new());
    let error = chunk.drain(&mut decoded, usize::MAX, &inner.decode_config).err();
    // Offsets without a record belong to control batches or were compacted away. After a decoding
    // error they may hold records, so release them.
    let skipped_ack_type = if error.is_some() { Acknowledgement::Release.wire() } else { GAP_ACK_TYPE };
    let (mut records, mut skipped) = (Vec::new(), SkippedRanges::new());
    let mut decoded = decoded.into_iter().peekable();
    for range in &data.acquired_records {
        let mut next_offset = range.first_offset;
        while let Some(record) = decoded.next_if(|record| record.offset <= range.last_offset) {
            if record.offset < next_offset {
                continue;
            }
            if record.offset > next_offset {
                skipped.push(((next_offset, record.offset - 1), skipped_ack_type));
            }
            next_offset = record.offset + 1;
            records.push(ShareRecord { record, delivery_count: range.delivery_count, acquisition_lock });
        }
        if next_offset <= range.last_offset {
            skipped.push(((next_offset, range.last_offset), skipped_ack_type));
        }
    }
    (records, skipped, error)
}

async fn try_acknowledge(inner: &Inner, node: i32) -> Result<bool, Error> {
    let connection = inner.cluster.connection(node, ConnectionKind::Fetch).await?;
    let (epoch, acks) = {
        let mut state = inner.state.lock();
        let share_session = state.bind_connection(node, connection.id());
        if !share_session.is_open() {
            return Ok(true);
        }
        (share_session.epoch, share_session.take_acks())
    };
    let response = send_acknowledgements(inner, &connection, epoch, acks).await?;
    let mut state = inner.state.lock();
    state.sessions.entry(node).or_default().on_response();
    drop(state);
    Ok(handle_ack_response(inner, response))
}

/// Closes the session with a broker, which releases the remaining records to other members.
pub(super) async fn close_session(inner: &Inner, node: i32) {
    let (epoch, acks) = loop {
        let request_finished = inner.wake_waiters.notified();
        {
            let mut state = inner.state.lock();
            let Some(share_session) = state.sessions.get_mut(&node) else { return };
            if !share_session.has_request_in_flight {
                share_session.has_request_in_flight = true;
                break (share_session.epoch, share_session.take_acks());
            }
        }
        request_finished.await;
    };
    let connection = inner.cluster.existing_connection(node, ConnectionKind::Fetch);
    let connection = connection.filter(|existing| {
        inner.state.lock().sessions.get(&node).is_some_and(|share_session| share_session.uses_connection(existing.id()))
    });
    if epoch != 0
        && let Some(connection) = connection
    {
        match send_acknowledgements(inner, &connection, CLOSE_EPOCH, acks).await {
            Ok(response) => _ = handle_ack_response(inner, response),
            Err(error) => tracing::debug!(%error, node, "could not close the share session"),
        }
    }
    inner.state.lock().reset_session(node);
}

async fn send_acknowledgements(
    inner: &Inner,
    connection: &Connection,
    share_session_epoch: i32,
    mut acks: PendingAcks,
) -> Result<ShareAcknowledgeResponse, Error> {
    let version = connection.version::<ShareAcknowledgeRequest>(None)?;
    let renew = Acknowledgement::Renew.wire();
    let mut has_renewals = acks.values().flat_map(BTreeMap::values).any(|(_, ack_type)| *ack_type == renew);
    if has_renewals && version < LOCK_RENEWAL_MIN_VERSION {
        acks.values_mut().for_each(|ranges| ranges.retain(|_, (_, ack_type)| *ack_type != renew));
        acks.retain(|_, ranges| !ranges.is_empty());
        let reason =
            format!("broker {} does not support lock renewal, which requires Apache Kafka 4.2", connection.address());
        inner.state.lock().set_ack_error(Error::Unsupported(reason));
        has_renewals = false;
    }
    let request = ShareAcknowledgeRequest {
        group_id: Some(inner.coordinator.group().clone()),
        member_id: Some(inner.member_id.clone()),
        share_session_epoch,
        is_renew_ack: has_renewals,
        topics: topics(&acks),
    };
    let response = connection.call_version(&request, version, inner.config.common.request_timeout).await?;
    let context =
        || format!("acknowledgements of share group {} at broker {}", inner.coordinator.group(), connection.address());
    Error::check(response.error_code, response.error_message.as_deref(), context)?;
    Ok(response)
}

/// Handles a ShareAcknowledge response. Returns whether the broker still leads the partitions.
fn handle_ack_response(inner: &Inner, response: ShareAcknowledgeResponse) -> bool {
    let metadata = inner.cluster.metadata();
    let mut not_leader: HashSet<PartitionKey> = HashSet::new();
    for topic in response.responses {
        for result in topic.partitions.iter().filter(|result| result.error_code.is_err()) {
            let topic_name =
                metadata.topic_name(topic.topic_id).cloned().unwrap_or_else(|| Str::from(topic.topic_id.to_string()));
            let partition = TopicPartition { topic: topic_name, partition: result.partition_index };
            inner.state.lock().set_ack_error(ack_error(&partition, result.error_code));
            if result.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER {
                not_leader.insert((topic.topic_id, result.partition_index));
            }
        }
    }
    not_leader.is_empty()
}

fn ack_error(partition: &TopicPartition, code: ErrorCode) -> Error {
    Error::broker(code, None, format!("acknowledgements of {partition}"))
}
