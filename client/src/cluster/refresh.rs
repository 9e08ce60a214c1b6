//! The task that refreshes metadata: on request, when it expires, and after a failure.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use leat_protocol::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use leat_protocol::messages::{MetadataRequest, MetadataResponse};
use leat_protocol::{ErrorCode, Str};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Cluster, until_closed};
use crate::Error;
use crate::log_limit::warn_limited;
use crate::random::watch;

/// Runs until the cluster is closed or dropped.
pub(super) async fn run(cluster: Weak<Cluster>, refresh_requested: Arc<Notify>, closed: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        () = until_closed(closed) => {}
        () = refresh_loop(cluster, &refresh_requested) => {}
    }
}

async fn refresh_loop(cluster: Weak<Cluster>, refresh_requested: &Notify) {
    let (mut failures, mut burst_count, mut previous_start) = (0, 0_u32, None::<Instant>);
    let mut errors = 0;
    // Hold a strong reference only during a request, so that the cluster is dropped with its last
    // user.
    while let Some(cluster) = cluster.upgrade() {
        let started = Instant::now();
        burst_count = if previous_start.is_some_and(|previous_start| started < previous_start + BURST_WINDOW) {
            (burst_count + 1).min(10)
        } else {
            0
        };
        previous_start = Some(started);
        // Time out, so that a hanging broker does not keep the client from trying another one.
        let result = match tokio::time::timeout(REFRESH_TIMEOUT, refresh(&cluster)).await {
            Ok(result) => result,
            Err(_) => Err(Error::timeout("metadata", REFRESH_TIMEOUT, None)),
        };
        let complete = result.as_ref().is_ok_and(|complete| *complete);
        // If callers request another refresh immediately, the last response was probably stale: its
        // broker may be partitioned from the others without knowing it.
        cluster.may_be_stale.store(!complete || burst_count > 0, Ordering::Relaxed);
        failures = if complete { 0 } else { failures + 1 };
        let error = result.err();
        log_outage(&cluster, error.as_ref(), &mut errors);
        cluster.refreshes.send_modify(|status| {
            status.count += 1;
            status.error = error;
            status.started_at = Some(started);
        });
        let max_age = cluster.config.metadata_max_age;
        // The first requested refreshes follow quickly, because most callers are waiting for a new
        // topic. Continued requests are limited to one refresh per retry.backoff.ms.
        let interval =
            (MIN_REFRESH_INTERVAL * (1 << burst_count)).min(cluster.config.retry_backoff).max(MIN_REFRESH_INTERVAL);
        let earliest_refresh = started + cluster.retry_backoff().after(failures).max(interval);
        drop(cluster);
        // After an incomplete response (a new topic, a leaderless partition), refresh again without
        // waiting for a request.
        let latest_refresh = if complete { started + max_age } else { earliest_refresh };
        let requested_refresh = async {
            refresh_requested.notified().await;
            tokio::time::sleep_until(earliest_refresh).await;
        };
        tokio::select! {
            biased;
            () = requested_refresh => {}
            () = tokio::time::sleep_until(latest_refresh) => {}
        }
    }
}

/// Logs the start and end of a series of `errors`. A single one is usually a broker that restarts,
/// and `Cluster::connect` reports those before the first response.
fn log_outage(cluster: &Cluster, error: Option<&Error>, errors: &mut u64) {
    match error {
        Some(error) if *errors > 0 => {
            *errors += 1;
            warn_limited!(cluster.log_limit, "", %error, "no broker returns metadata; retrying");
        }
        Some(error) => {
            *errors = u64::from(!cluster.metadata().node_ids().is_empty());
            tracing::debug!(%error, "metadata could not be refreshed");
        }
        None if std::mem::take(errors) > 1 => tracing::info!("the cluster is reachable again"),
        None => {}
    }
}

/// The timeout of one metadata refresh.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum interval between two refreshes. It doubles with each refresh that starts within
/// `BURST_WINDOW` of the previous one.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(2);
const BURST_WINDOW: Duration = Duration::from_secs(1);

/// Fetches metadata for the tracked topics. Returns false if it is incomplete and a retry may help.
async fn refresh(cluster: &Cluster) -> Result<bool, Error> {
    let (missing, existing): (Vec<Str>, Vec<Str>) = {
        let topics = cluster.topics.lock();
        topics.names.iter().cloned().partition(|name| topics.missing.contains(name))
    };
    let mut complete = true;
    // Callers are waiting for the missing topics, so fetch those first.
    if !missing.is_empty() {
        let response = fetch_metadata(cluster, Some(&missing), cluster.allow_auto_create_topics).await?;
        complete = response.topics.iter().all(|topic| is_complete(topic, false));
        apply_response(cluster, &response);
    }
    if !existing.is_empty() || missing.is_empty() {
        let response = fetch_metadata(cluster, Some(&existing), false).await?;
        complete &= response.topics.iter().all(|topic| is_complete(topic, true));
        apply_response(cluster, &response);
    }
    Ok(complete)
}

/// Whether the topic's metadata is final, so that an early retry is pointless. A topic that used to
/// exist may have been deleted.
fn is_complete(topic: &MetadataResponseTopic, was_known: bool) -> bool {
    match topic.error_code {
        ErrorCode::NONE => topic.partitions.iter().all(|partition| partition.leader_id >= 0),
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if was_known => true,
        code => !code.is_retryable(),
    }
}

fn apply_response(cluster: &Cluster, response: &MetadataResponse) {
    let mut metadata = cluster.metadata.write();
    *metadata = Arc::new(metadata.with_response(response));
    drop(metadata);
    let existing = response.topics.iter().filter(|topic| !topic.error_code.is_err());
    let mut topics = cluster.topics.lock();
    for name in existing.filter_map(|topic| topic.name.as_ref()) {
        topics.missing.remove(name);
    }
}

/// Sends one Metadata request to any broker. `None` requests all topics.
pub(crate) async fn fetch_metadata(
    cluster: &Cluster,
    names: Option<&[Str]>,
    allow_auto_create: bool,
) -> Result<MetadataResponse, Error> {
    let topics = names.map(|names| {
        let to_topic = |name: &Str| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        names.iter().map(to_topic).collect()
    });
    let request = MetadataRequest { topics, allow_auto_topic_creation: allow_auto_create, ..Default::default() };
    let (request, timeout) = (&request, cluster.config.request_timeout);
    let response = cluster.query_any(|connection| async move { connection.call(request, timeout).await }).await?;
    if response.brokers.is_empty() {
        // A broker that has just started may not know the others, or itself, yet.
        return Err(Error::broker(ErrorCode::BROKER_NOT_AVAILABLE, None, "the cluster has no brokers yet"));
    }
    Ok(response)
}
