//! Share group membership (KIP-932): heartbeats, whose responses carry the assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use leat_protocol::{ErrorCode, Str};
use tokio::time::Instant;

use super::Inner;
use crate::Error;
use crate::cluster::{ConnectionKind, until_closed};
use crate::log_limit::warn_limited;

/// The member epochs with which a heartbeat joins and leaves the group.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

struct Member {
    inner: Arc<Inner>,
    member_epoch: i32,
    /// The subscription last reported to the coordinator.
    reported_topics: BTreeSet<Str>,
    consecutive_failures: u32,
}

/// Runs until the consumer is closed.
pub(super) async fn run(inner: Arc<Inner>) {
    let closed = inner.closed.subscribe();
    let mut member =
        Member { inner, member_epoch: JOIN_EPOCH, reported_topics: BTreeSet::new(), consecutive_failures: 0 };
    tokio::select! {
        () = member.heartbeat_loop() => {}
        () = until_closed(closed) => {}
    }
}

/// Sends the heartbeat that leaves the group, if the coordinator may consider this consumer a
/// member.
pub(super) async fn leave(inner: &Inner) {
    if inner.state.lock().has_joined {
        let request = request(inner, LEAVE_EPOCH);
        let timeout = inner.config.common.request_timeout;
        // If the request is lost, the member's session expires.
        if let Err(error) =
            inner.coordinator.send(ConnectionKind::General, &request, timeout, |response| response.error_code).await
        {
            tracing::debug!(%error, "could not send the request to leave the share group");
        }
    }
}

fn request(inner: &Inner, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: inner.coordinator.group().clone(),
        member_id: inner.member_id.clone(),
        member_epoch,
        ..ShareGroupHeartbeatRequest::default()
    }
}

impl Member {
    async fn heartbeat_loop(&mut self) {
        let inner = self.inner.clone();
        loop {
            // With topics to read, send heartbeats. Otherwise leave the group and wait to be woken.
            let wait = match self.topics() {
                Some(topics) => Some(self.heartbeat(topics).await),
                None => {
                    self.leave_group().await;
                    None
                }
            };
            let sleep = async {
                match wait {
                    Some(wait) => tokio::time::sleep(wait).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = sleep => {}
                () = inner.wake_member.notified() => {}
            }
        }
    }

    /// Returns the subscribed topics, or `None` if there are none or the application has stopped
    /// polling.
    fn topics(&self) -> Option<BTreeSet<Str>> {
        let state = self.inner.state.lock();
        let interval = self.inner.config.max_poll_interval;
        let poll_expired = !state.is_polling() && state.last_poll_at.is_some_and(|at| at + interval <= Instant::now());
        if poll_expired && self.member_epoch != JOIN_EPOCH {
            tracing::warn!(group = %self.inner.coordinator.group(), "the application did not poll within max.poll.interval.ms; leaving the group");
        }
        (!poll_expired && !state.topics.is_empty()).then(|| state.topics.clone())
    }

    async fn leave_group(&mut self) {
        if self.member_epoch != JOIN_EPOCH {
            leave(&self.inner).await;
            self.member_epoch = JOIN_EPOCH;
        }
        let mut state = self.inner.state.lock();
        state.has_joined = false;
        state.assigned.clear();
    }

    /// Sends a heartbeat, and returns the delay until the next one.
    async fn heartbeat(&mut self, topics: BTreeSet<Str>) -> Duration {
        let is_full_heartbeat = self.member_epoch == JOIN_EPOCH || self.reported_topics != topics;
        let rack = self.inner.config.client_rack.as_str();
        let request = ShareGroupHeartbeatRequest {
            rack_id: (is_full_heartbeat && !rack.is_empty()).then(|| rack.into()),
            subscribed_topic_names: is_full_heartbeat.then(|| topics.iter().cloned().collect()),
            ..request(&self.inner, self.member_epoch)
        };
        self.inner.state.lock().has_joined = true;
        let timeout = self.inner.config.common.request_timeout;
        let response = self
            .inner
            .coordinator
            .send(ConnectionKind::General, &request, timeout, |response| response.error_code)
            .await;
        let context = || format!("heartbeat of share group {}", self.inner.coordinator.group());
        let response = response.and_then(|response| {
            Error::check(response.error_code, response.error_message.as_deref(), context)?;
            Ok(response)
        });
        match response {
            Ok(response) => {
                (self.reported_topics, self.consecutive_failures) = (topics, 0);
                self.on_heartbeat_response(response)
            }
            Err(error) => {
                // The first failures are usually a coordinator that moves or loads.
                if self.consecutive_failures > 5 {
                    warn_limited!(self.inner.cluster.log_limit(), "", %error, "heartbeats of the share group fail; retrying");
                }
                self.consecutive_failures += 1;
                self.reported_topics.clear();
                match error.code() {
                    Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH) => {
                        self.member_epoch = JOIN_EPOCH
                    }
                    _ if error.is_retryable() => {}
                    _ => {
                        self.inner.state.lock().set_poll_error(error);
                        self.inner.wake_waiters.notify_waiters();
                    }
                }
                self.inner.cluster.retry_backoff().after(self.consecutive_failures)
            }
        }
    }

    fn on_heartbeat_response(&mut self, response: ShareGroupHeartbeatResponse) -> Duration {
        self.member_epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let partition_keys =
                topics.flat_map(|topic| topic.partitions.into_iter().map(move |partition| (topic.topic_id, partition)));
            self.inner.state.lock().assigned = partition_keys.collect();
            self.inner.wake_scheduler.notify_one();
        }
        Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1))
    }
}
