//! The task that keeps positions valid: it resolves start offsets, validates positions after leader
//! changes (KIP-320), and starts fetchers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leat_protocol::ErrorCode;
use leat_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic};
use tokio::time::Instant;

use super::fetcher::Fetcher;
use super::group::Group;
use super::start_offsets::{reset_start, resolve};
use super::{Inner, Start};
use crate::cluster::{ConnectionKind, until_closed};
use crate::committed;
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::{CommittedOffset, Error, OffsetReset, TopicPartition};

/// Runs until the consumer is closed.
pub(super) async fn run(inner: Arc<Inner>) {
    let closed = inner.closed.subscribe();
    tokio::select! {
        biased;
        () = until_closed(closed) => {}
        () = super::topics::follow(&inner) => {}
        () = maintenance_loop(&inner) => {}
    }
}

async fn maintenance_loop(inner: &Arc<Inner>) {
    let mut state_changes = inner.state_changes.subscribe();
    let mut refreshes = inner.cluster.refreshes();
    let mut failures = 0;
    // When to refresh metadata because a leader or position is still unknown. State changes in the
    // meantime do not delay the refresh.
    let mut refresh_at = None;
    loop {
        state_changes.borrow_and_update();
        let refresh_error = refreshes.borrow_and_update().error.clone();
        if let Some(error @ Error::Authentication { .. }) = refresh_error {
            inner.state.lock().set_group_error(error);
            inner.records_available.notify_waiters();
        }
        let all_committed_loaded = load_committed_offsets(inner).await;
        let all_resolved = all_committed_loaded
            & start_fetchers(inner)
            & resolve_starts(inner).await
            & validate_positions(inner).await;
        if all_resolved {
            (failures, refresh_at) = (0, None);
        } else if refresh_at.is_none() {
            failures += 1;
            refresh_at = Some(Instant::now() + inner.cluster.retry_backoff().after(failures));
        }
        let refresh_due = async {
            match refresh_at {
                None => std::future::pending().await,
                Some(at) => tokio::time::sleep_until(at).await,
            }
        };
        tokio::select! {
            biased;
            _ = state_changes.changed() => {}
            _ = refreshes.changed() => {}
            () = refresh_due => {
                refresh_at = None;
                inner.cluster.request_refresh();
            }
        }
    }
}

/// Loads the committed offsets of the partitions that start from them. Returns false if some are
/// still unknown.
async fn load_committed_offsets(inner: &Arc<Inner>) -> bool {
    let Some(group) = &inner.group else { return true };
    let pending = inner.state.lock().awaiting_committed();
    if pending.is_empty() {
        return true;
    }
    let partitions: Vec<_> = pending.iter().map(|(partition, _)| partition.clone()).collect();
    let results = fetch_committed(inner, group, &partitions).await;
    let (mut all_loaded, mut changed) = (true, false);
    let (start, mut resets) = (reset_start(inner.config.auto_offset_reset), BTreeMap::new());
    let mut state = inner.state.lock();
    for (partition, generation) in pending {
        let result = match &results {
            Ok(results) => results.get(&partition).cloned().unwrap_or(Ok(None)),
            Err(error) => Err(error.clone()),
        };
        match result {
            Ok(offset) => {
                let offset = offset.map(|committed| (committed.offset, committed.leader_epoch));
                state.apply_committed(&partition, generation, offset, start);
                if let Some(start) = state.partitions.get(&partition).and_then(|state| state.start) {
                    *resets.entry((partition.topic, format!("{start:?}"))).or_insert(0) += 1;
                }
                changed = true;
            }
            Err(error) if error.is_retryable() => all_loaded = false,
            Err(error) => {
                state.set_fatal_error(&partition, generation, error);
                inner.records_available.notify_waiters();
            }
        }
    }
    drop(state);
    for ((topic, start), partitions) in resets {
        tracing::info!(%topic, partitions, %start, "no committed offsets; the positions are reset");
    }
    if changed {
        inner.notify_changed();
        // A partition without a start position is an error that `poll` returns.
        inner.records_available.notify_waiters();
    }
    all_loaded
}

async fn fetch_committed(
    inner: &Inner,
    group: &Group,
    partitions: &[TopicPartition],
) -> Result<committed::ResultsByPartition<Option<CommittedOffset>>, Error> {
    let coordinator = &group.coordinator;
    let timeout = inner.config.common.request_timeout;
    let attempt = |connection: Arc<Connection>| async move {
        committed::fetch(&connection, timeout, coordinator.group(), Some(partitions), true).await
    };
    coordinator.attempt(ConnectionKind::General, attempt).await
}

/// A partition whose start position is unresolved, with its generation and that start position.
type PendingStart = (TopicPartition, u64, Start);

/// Resolves start positions to offsets, separately for each leader, so that a slow leader does not
/// delay the others. Returns false if some are still unresolved.
async fn resolve_starts(inner: &Arc<Inner>) -> bool {
    let mut by_leader: BTreeMap<i32, Vec<PendingStart>> = BTreeMap::new();
    let mut all_resolved = true;
    for (partition, partition_state) in &inner.state.lock().partitions {
        let Some(start) = partition_state.start.filter(|_| partition_state.fatal_error.is_none()) else { continue };
        match inner.cluster.leader(partition) {
            Some((leader, _)) => {
                by_leader.entry(leader).or_default().push((partition.clone(), partition_state.generation, start))
            }
            None => all_resolved = false,
        }
    }
    let lookups = by_leader.values().map(|pending| resolve_starts_on_leader(inner, pending));
    join_all(lookups).await.into_iter().all(|resolved| resolved) && all_resolved
}

async fn resolve_starts_on_leader(inner: &Inner, pending: &[PendingStart]) -> bool {
    let starts: Vec<_> = pending.iter().map(|(partition, _, start)| (partition.clone(), *start)).collect();
    // No retries here: the maintenance loop retries, and the leader may have changed by then.
    let result = resolve(inner, &starts, Duration::ZERO).await;
    let mut state = inner.state.lock();
    match result {
        Ok(resolved) => {
            for ((partition, generation, _), (_, offset)) in pending.iter().zip(resolved) {
                state.seek_if_current(partition, *generation, offset);
            }
        }
        Err(error) if error.is_retryable() => {
            tracing::debug!(%error, "start offsets not resolved yet");
            return false;
        }
        Err(error) => {
            for (partition, generation, _) in pending {
                state.set_fatal_error(partition, *generation, error.clone());
            }
            inner.records_available.notify_waiters();
        }
    }
    drop(state);
    inner.notify_changed();
    true
}

/// Starts a fetcher for every broker that leads an assigned partition. Returns false if some
/// partition has no leader.
fn start_fetchers(inner: &Arc<Inner>) -> bool {
    let now = Instant::now();
    let mut state = inner.state.lock();
    let mut nodes = BTreeSet::new();
    let mut all_have_leaders = true;
    for (partition, partition_state) in &state.partitions {
        match inner.cluster.leader(partition) {
            Some((leader, _)) => _ = nodes.insert(partition_state.broker_id(leader, now)),
            None => all_have_leaders = false,
        }
    }
    for node in nodes {
        if state.fetchers.insert(node) {
            tokio::spawn(Fetcher::new(inner.clone(), node).run());
        }
    }
    all_have_leaders
}

/// Validates positions against the new leader's log, for partitions whose leader has changed since
/// they were fetched. Returns false if a validation failed and has to be retried.
async fn validate_positions(inner: &Arc<Inner>) -> bool {
    let mut by_leader: BTreeMap<i32, Vec<EpochCheck>> = BTreeMap::new();
    {
        let mut state = inner.state.lock();
        for (partition, partition_state) in &mut state.partitions {
            let Some((leader, current_leader_epoch)) = inner.cluster.leader(partition) else { continue };
            if partition_state.is_validated(current_leader_epoch) {
                partition_state.validated_epoch = partition_state.validated_epoch.max(current_leader_epoch);
                continue;
            }
            by_leader.entry(leader).or_default().push(EpochCheck {
                partition: partition.clone(),
                generation: partition_state.generation,
                current_leader_epoch,
                last_fetched_epoch: partition_state.fetch_epoch,
                fetch_offset: partition_state.fetch_offset,
            });
        }
    }
    let checks = by_leader.iter().map(async |(leader, checks)| {
        let result = validate_on_leader(inner, *leader, checks).await;
        if let Err(error) = &result {
            tracing::debug!(%error, leader, "positions not validated yet");
        }
        result.is_ok()
    });
    join_all(checks).await.into_iter().all(|checked| checked)
}

struct EpochCheck {
    partition: TopicPartition,
    generation: u64,
    current_leader_epoch: i32,
    /// The leader epoch of the batch before `fetch_offset`.
    last_fetched_epoch: i32,
    fetch_offset: i64,
}

async fn validate_on_leader(inner: &Arc<Inner>, leader: i32, checks: &[EpochCheck]) -> Result<(), Error> {
    let connection = inner.cluster.connection(leader, ConnectionKind::General).await?;
    let topic = |check: &EpochCheck| OffsetForLeaderTopic {
        topic: check.partition.topic.clone(),
        partitions: vec![OffsetForLeaderPartition {
            partition: check.partition.partition,
            current_leader_epoch: check.current_leader_epoch,
            leader_epoch: check.last_fetched_epoch,
        }],
    };
    let mut topics: Vec<OffsetForLeaderTopic> = Vec::new();
    for check in checks {
        let topic_request = topic(check);
        match topics.iter_mut().find(|topic| topic.topic == topic_request.topic) {
            Some(topic) => topic.partitions.extend(topic_request.partitions),
            None => topics.push(topic_request),
        }
    }
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
    let response = match connection.call(&request, inner.config.common.request_timeout).await {
        Ok(response) => response,
        // The broker is too old for this request. The Java client also continues without
        // validation.
        Err(Error::Unsupported(_)) => {
            for check in checks {
                mark_validated(inner, check);
            }
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let (mut result, mut changed) = (Ok(()), false);
    for check in checks {
        let topic_results = response.topics.iter().filter(|topic| topic.topic == check.partition.topic);
        let end_offset = topic_results
            .flat_map(|topic| &topic.partitions)
            .find(|end_offset| end_offset.partition == check.partition.partition);
        match end_offset {
            Some(end_offset) if end_offset.error_code == ErrorCode::NONE => {
                handle_epoch_end(inner, check, end_offset.leader_epoch, end_offset.end_offset);
                changed = true;
            }
            Some(end_offset) => {
                result = Err(Error::broker(
                    end_offset.error_code,
                    None,
                    format!("OffsetForLeaderEpoch for {}", check.partition),
                ));
            }
            None => result = Err(Error::corrupt("OffsetForLeaderEpoch", "a partition is missing")),
        }
    }
    // Only a change wakes the maintenance loop immediately. A rejected check waits for the backoff
    // or for new metadata.
    if changed {
        inner.notify_changed();
    }
    result
}

fn mark_validated(inner: &Inner, check: &EpochCheck) {
    let mut state = inner.state.lock();
    if let Some(partition_state) = state
        .partitions
        .get_mut(&check.partition)
        .filter(|partition_state| partition_state.generation == check.generation)
    {
        partition_state.validated_epoch = partition_state.validated_epoch.max(check.current_leader_epoch);
    }
}

/// Handles an OffsetForLeaderEpoch result: `epoch` ends at the offset `end` in the new leader's
/// log. A position beyond it refers to truncated records.
fn handle_epoch_end(inner: &Arc<Inner>, check: &EpochCheck, epoch: i32, end: i64) {
    mark_validated(inner, check);
    let is_epoch_undefined = epoch < 0 || end < 0;
    if !is_epoch_undefined && end >= check.fetch_offset {
        return;
    }
    tracing::warn!(partition = %check.partition, position = check.fetch_offset, end, "the log was truncated below the position");
    if inner.config.auto_offset_reset == OffsetReset::None || is_epoch_undefined {
        apply_offset_reset(inner, &check.partition, check.generation, check.fetch_offset);
    } else {
        let mut state = inner.state.lock();
        let position = state.position(&check.partition).unwrap_or(end).min(end);
        state.seek_if_current(&check.partition, check.generation, position);
    }
}

/// Applies `auto.offset.reset`. Returns true if there is an error to poll.
fn apply_offset_reset(inner: &Inner, partition: &TopicPartition, generation: u64, offset: i64) -> bool {
    let mut state = inner.state.lock();
    match reset_start(inner.config.auto_offset_reset) {
        Some(start) => {
            if let Some(partition_state) =
                state.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
            {
                partition_state.start = Some(start);
                warn_limited!(
                    inner.cluster.log_limit(), partition, %partition, offset, to = ?start,
                    "the position is out of range, and is reset by auto.offset.reset; records may be skipped or repeated"
                );
            }
            drop(state);
            inner.notify_changed();
            false
        }
        None => {
            let error = Error::NoOffset { partition: partition.clone(), offset: Some(offset) };
            state.set_fatal_error(partition, generation, error);
            true
        }
    }
}

/// Handles a partition's error code in a fetch response. `has_new_leader` means that its new leader
/// is already known. Returns true if there is an error to poll.
pub(super) fn handle_fetch_error(
    inner: &Inner,
    partition: &TopicPartition,
    (generation, offset): (u64, i64),
    code: ErrorCode,
    has_new_leader: bool,
) -> bool {
    // The broker's log is corrupt at this offset. Another replica may have the records, but the
    // application has to know.
    if code == ErrorCode::CORRUPT_MESSAGE {
        let error = Error::broker(code, None, format!("fetch of {partition} at offset {offset}"));
        return handle_corruption(inner, partition, generation, error);
    }
    let mut state = inner.state.lock();
    let Some(partition_state) =
        state.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
    else {
        return false;
    };
    if code == ErrorCode::KAFKA_STORAGE_ERROR && partition_state.record_storage_failure(offset, Instant::now()) {
        tracing::warn!(
            %partition, offset,
            "waiting for records that the broker cannot read from its object store or disk; see `leat cluster health`"
        );
    }
    let from_follower = partition_state.preferred_replica.take().is_some();
    partition_state.retry_at = (!has_new_leader).then(|| Instant::now() + inner.cluster.retry_backoff().after(1));
    // An offset reset drops buffered records, so it is deferred until they have been polled.
    if code == ErrorCode::OFFSET_OUT_OF_RANGE && !from_follower && !state.has_chunks(partition) {
        drop(state);
        return apply_offset_reset(inner, partition, generation, offset);
    }
    if !code.is_retryable() && code != ErrorCode::OFFSET_OUT_OF_RANGE && code != ErrorCode::UNKNOWN_SERVER_ERROR {
        state.set_fatal_error(partition, generation, Error::broker(code, None, format!("fetch of {partition}")));
        return true;
    }
    drop(state);
    inner.cluster.request_refresh();
    false
}

/// Handles unreadable data: reports the error to the application and refetches the partition after
/// a backoff. Returns true if there is an error to poll.
pub(super) fn handle_corruption(inner: &Inner, partition: &TopicPartition, generation: u64, error: Error) -> bool {
    let mut state = inner.state.lock();
    if let Some(partition_state) =
        state.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
    {
        partition_state.retry_at = Some(Instant::now() + inner.cluster.retry_backoff().after(1));
        // If a follower's log is corrupt, the leader may have the records.
        partition_state.preferred_replica = None;
        state.push_error(partition, error);
        return true;
    }
    false
}
