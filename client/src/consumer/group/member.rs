//! The member task: executes the actions of the membership state machine and feeds their outcomes
//! back to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leat_protocol::messages::Request;
use leat_protocol::{ErrorCode, Str};
use tokio::time::Instant;

use super::api::LEAVE_ON_DROP_TIMEOUT;
use super::membership::{Action, Event};
use super::protocol::{self, Heartbeat};
use super::topics::{self, Subscription};
use super::{Group, settings};
use crate::cluster::{ConnectionKind, fetch_metadata, until_closed};
use crate::committed::ConsumerGroupMetadata;
use crate::consumer::start_offsets::reset_start;
use crate::consumer::{Consumer, Inner};
use crate::{Error, GroupProtocol, TopicPartition};

/// Added to `max.poll.interval.ms` to get the timeout of a JoinGroup request, which completes only
/// when all members have joined.
const JOIN_TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

/// Runs until the consumer is closed.
pub(super) async fn run(inner: Arc<Inner>, group: Arc<Group>) {
    let closed = inner.closed.subscribe();
    let mut member = MemberTask {
        membership: protocol::Member::new(inner.config.group_protocol, settings(&inner.config)),
        inner,
        group: group.clone(),
        running_action: None,
        pending_heartbeat: None,
        pending_pattern_match: None,
        subscription: Subscription::Unsubscribed,
        subscription_version: 0,
        next_pattern_match_at: None,
    };
    tokio::select! {
        () = member.event_loop() => {}
        () = until_closed(closed) => member.await_pending_join().await,
    }
    group.on_task_finished();
}

struct MemberTask {
    inner: Arc<Inner>,
    group: Arc<Group>,
    membership: protocol::Member,
    /// The action in progress and the in-flight heartbeat.
    running_action: Option<BoxFuture<'static, Option<Event>>>,
    pending_heartbeat: Option<BoxFuture<'static, Event>>,
    /// The pending lookup of topics that match the subscribed pattern, and when to repeat it.
    pending_pattern_match: Option<BoxFuture<'static, Result<BTreeSet<Str>, Error>>>,
    next_pattern_match_at: Option<Instant>,
    subscription: Subscription,
    subscription_version: u64,
}

impl MemberTask {
    async fn event_loop(&mut self) {
        let mut refreshes = self.inner.cluster.refreshes();
        loop {
            refreshes.borrow_and_update();
            self.advance();
            if self.membership.is_unsubscribed() && self.running_action.is_none() {
                self.group.mark_left(self.subscription_version);
            }
            let deadline = [self.membership.deadline(), self.next_pattern_match_at].into_iter().flatten().min();
            tokio::select! {
                event = await_if_some(&mut self.running_action) => {
                    self.running_action = None;
                    self.step(event);
                }
                event = await_if_some(&mut self.pending_heartbeat) => {
                    self.pending_heartbeat = None;
                    self.step(Some(event));
                }
                result = await_if_some(&mut self.pending_pattern_match) => self.on_pattern_matched(result),
                _ = refreshes.changed() => self.on_metadata_refresh(),
                () = self.group.shared_changed.notified() => {}
                () = self.group.gate.wait_for_poll(), if self.membership.awaits_poll() => {}
                () = sleep_until_if_some(deadline) => {}
            }
        }
    }

    /// If a join is in flight, waits for its response: the member can leave only once it knows its
    /// identity.
    async fn await_pending_join(&mut self) {
        if !self.group.shared.lock().join_pending {
            return;
        }
        let response = async {
            tokio::select! {
                event = await_if_some(&mut self.running_action) => event,
                event = await_if_some(&mut self.pending_heartbeat) => Some(event),
            }
        };
        if let Ok(event) = tokio::time::timeout(LEAVE_ON_DROP_TIMEOUT, response).await {
            self.step(event);
            self.publish_identity();
        }
    }

    fn step(&mut self, event: Option<Event>) {
        if let Some(event) = event {
            self.membership.step(Instant::now(), event);
        }
    }

    /// Applies the application's changes and starts the actions that are due.
    fn advance(&mut self) {
        self.apply_shared_changes();
        let now = Instant::now();
        self.membership.step(self.group.gate.polled_at(now), Event::Polled);
        while let Some(action) = self.membership.next(now) {
            self.start(action);
        }
        if self.membership.awaits_poll() {
            self.group.gate.notify_on_poll();
        }
        if let Some(heartbeat) = self.membership.heartbeat(now) {
            let timeout = self.inner.config.session_timeout.min(self.inner.config.common.request_timeout);
            let group = self.group.clone();
            self.pending_heartbeat = Some(match heartbeat {
                Heartbeat::Classic(request) => {
                    send(group, request, timeout, |response| response.error_code).map(Event::ClassicHeartbeat).boxed()
                }
                Heartbeat::Consumer(request) => {
                    send(group, *request, timeout, |response| response.error_code).map(Event::ConsumerHeartbeat).boxed()
                }
            });
        }
        if self.next_pattern_match_at.is_some_and(|at| at <= now) {
            self.start_pattern_match();
        }
        self.publish_identity();
    }

    fn publish_identity(&self) {
        let unsubscribed = self.membership.is_unsubscribed();
        let identity = if unsubscribed { ConsumerGroupMetadata::default() } else { self.membership.identity().clone() };
        let lacks_identity = match self.inner.config.group_protocol {
            GroupProtocol::Classic => identity.member_id.is_empty() && identity.group_instance_id.is_none(),
            GroupProtocol::Consumer => identity.generation < 0,
        };
        let mut shared = self.group.shared.lock();
        shared.identity = identity;
        shared.join_pending =
            lacks_identity && !unsubscribed && (self.running_action.is_some() || self.pending_heartbeat.is_some());
    }

    fn apply_shared_changes(&mut self) {
        let mut shared = self.group.shared.lock();
        let rejected_commit = shared.rejected_commit.take();
        let subscription = (shared.subscription_version != self.subscription_version).then(|| {
            self.subscription_version = shared.subscription_version;
            shared.subscription.clone()
        });
        drop(shared);
        let now = Instant::now();
        if let Some((identity, error)) = rejected_commit {
            self.membership.step(now, Event::CommitRejected(identity, error));
        }
        let Some(subscription) = subscription else { return };
        (self.pending_pattern_match, self.next_pattern_match_at) = (None, None);
        match &subscription {
            Subscription::Unsubscribed => self.membership.step(now, Event::Unsubscribed),
            Subscription::Topics(topics) => self.membership.step(now, Event::Subscribed(topics.clone())),
            Subscription::Pattern(_) => self.next_pattern_match_at = Some(now),
        }
        self.subscription = subscription;
    }

    fn start_pattern_match(&mut self) {
        let Subscription::Pattern(pattern) = self.subscription.clone() else { return };
        self.next_pattern_match_at = None;
        let inner = self.inner.clone();
        self.pending_pattern_match =
            Some(async move { topics::fetch_matching_topics(&inner.cluster, &pattern).await }.boxed());
    }

    fn on_pattern_matched(&mut self, result: Result<BTreeSet<Str>, Error>) {
        self.pending_pattern_match = None;
        let (now, common) = (Instant::now(), &self.inner.config.common);
        match result {
            Ok(topics) => {
                self.next_pattern_match_at = Some(now + common.metadata_max_age);
                self.membership.step(now, Event::Subscribed(topics));
            }
            Err(error) => {
                tracing::debug!(%error, "topics not known yet");
                self.next_pattern_match_at = Some(now + self.inner.cluster.retry_backoff().after(1));
            }
        }
    }

    /// Reports new partition counts, because the group leader has to reassign when a topic gains
    /// partitions, is created or is deleted.
    fn on_metadata_refresh(&mut self) {
        let counts = self
            .membership
            .watched_topics()
            .and_then(|topics| topics::cached_partition_counts(&self.inner.cluster, topics));
        if let Some(counts) = counts {
            self.membership.step(Instant::now(), Event::PartitionCounts(counts));
        }
    }

    /// Starts an action in place of the running one.
    fn start(&mut self, action: Action) {
        let (inner, group) = (self.inner.clone(), self.group.clone());
        let config = &self.inner.config;
        let request_timeout = config.common.request_timeout;
        self.running_action = match action {
            Action::Join(request) => {
                let timeout = request_timeout.max(config.max_poll_interval + JOIN_TIMEOUT_MARGIN);
                let pending_response = send(group, request, timeout, |response| response.error_code);
                Some(pending_response.map(|result| Some(Event::Joined(result))).boxed())
            }
            Action::Sync(request) => {
                let timeout = request_timeout.max(config.max_poll_interval + JOIN_TIMEOUT_MARGIN);
                let pending_response = send(group, request, timeout, |response| response.error_code);
                Some(pending_response.map(|result| Some(Event::Synced(result))).boxed())
            }
            Action::CountPartitions(topics) => Some(count_partitions(inner, topics).map(Some).boxed()),
            Action::Revoke { partitions, lost } => Some(revoke(inner, group, partitions, lost).map(Some).boxed()),
            Action::Assign { all, added } => {
                self.update_tracked_topics();
                Some(assign(inner, group, all, added).map(Some).boxed())
            }
            Action::Leave(request) => Some(leave(group, request, request_timeout).boxed()),
            Action::LeaveConsumerGroup(request) => Some(leave(group, request, request_timeout).boxed()),
            Action::ResolveTopics(topics) => Some(resolve_topic_ids(inner, topics).map(Some).boxed()),
            Action::Fail { error, fatal } => {
                self.fail(error, fatal);
                // A close or an unsubscribe may be waiting for the revocation that this cancels.
                if fatal && matches!(self.subscription, Subscription::Unsubscribed) {
                    self.step(Some(Event::Unsubscribed));
                }
                None
            }
        };
    }

    fn update_tracked_topics(&self) {
        let all = self.membership.watched_topics().into_iter().chain([self.membership.topics()]).flatten();
        self.inner.cluster.track_only(all.cloned().collect());
    }

    fn fail(&self, error: Error, fatal: bool) {
        tracing::warn!(%error, group = %self.group.coordinator.group(), "not a member of the group");
        // A failure cancels a revocation, which then cannot report its commit.
        if self.inner.config.enable_auto_commit && self.running_action.is_some() {
            self.inner.record_close_error(error.clone());
        }
        let mut state = self.inner.state.lock();
        state.set_group_error(error, fatal);
        if fatal {
            state.assign(&[], false, None);
        }
        drop(state);
        self.inner.notify_changed();
        self.inner.records_available.notify_waiters();
    }
}

/// Awaits the future, or waits forever if there is none.
async fn await_if_some<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

async fn sleep_until_if_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Sends one request to the coordinator, on the connection reserved for joins.
async fn send<R: Request>(
    group: Arc<Group>,
    request: R,
    timeout: Duration,
    error_code_of: fn(&R::Response) -> ErrorCode,
) -> Result<R::Response, Error> {
    group.coordinator.send(ConnectionKind::Join, &request, timeout, error_code_of).await
}

async fn count_partitions(inner: Arc<Inner>, topics: BTreeSet<Str>) -> Event {
    inner.cluster.track(&topics);
    let mut failures = 0;
    loop {
        match topics::fetch_partition_counts(&inner.cluster, &topics).await {
            Ok(counts) => return Event::PartitionCounts(counts),
            Err(error) => tracing::debug!(%error, "partition counts not known yet"),
        }
        failures += 1;
        tokio::time::sleep(inner.cluster.retry_backoff().after(failures)).await;
    }
}

/// Fetches the ids of these topics, retrying until it succeeds, and reports the name of each id.
async fn resolve_topic_ids(inner: Arc<Inner>, topics: BTreeSet<Str>) -> Event {
    let names: Vec<Str> = topics.into_iter().collect();
    let mut failures = 0;
    loop {
        match fetch_metadata(&inner.cluster, Some(&names), false).await {
            Ok(response) => {
                let existing = response.topics.into_iter().filter(|topic| !topic.error_code.is_err());
                return Event::TopicNames(existing.filter_map(|topic| Some((topic.topic_id, topic.name?))).collect());
            }
            Err(error) => tracing::debug!(%error, "the names of topics are not known yet"),
        }
        failures += 1;
        tokio::time::sleep(inner.cluster.retry_backoff().after(failures)).await;
    }
}

/// Revokes partitions: commits their positions, calls the listener, then unassigns them.
async fn revoke(inner: Arc<Inner>, group: Arc<Group>, partitions: Vec<TopicPartition>, lost: bool) -> Event {
    let guard = group.gate.pause_for_rebalance(&inner.records_available).await;
    if inner.config.enable_auto_commit && !lost {
        let mut positions = inner.state.lock().offsets_to_commit(&inner.config);
        positions.retain(|partition, _| partitions.contains(partition));
        let committed = tokio::time::timeout(inner.config.max_poll_interval, group.committer.commit(positions)).await;
        let timed_out = |_| Err(Error::timeout("the commit", inner.config.max_poll_interval, None));
        if let Err(error) = committed.unwrap_or_else(timed_out) {
            tracing::warn!(%error, "positions could not be committed before partitions were revoked");
            inner.record_close_error(error);
        }
    } else if inner.config.enable_auto_commit && !partitions.is_empty() {
        inner.record_close_error(Error::Invalid("the partitions were lost before the final commit".to_owned()));
    }
    let listener = group.shared.lock().listener.clone();
    if let Some(listener) = listener {
        let consumer = Consumer::listener_handle(&inner);
        if lost {
            listener.lost(&consumer, &partitions).await;
        } else {
            listener.revoked(&consumer, &partitions).await;
        }
    }
    inner.state.lock().unassign(&partitions);
    inner.notify_changed();
    drop(guard);
    Event::Revoked
}

async fn assign(inner: Arc<Inner>, group: Arc<Group>, all: Vec<TopicPartition>, added: Vec<TopicPartition>) -> Event {
    inner.counters.rebalances.fetch_add(1, Ordering::Relaxed);
    let start = reset_start(inner.config.auto_offset_reset);
    let listener = group.shared.lock().listener.clone();
    let Some(listener) = listener else {
        inner.state.lock().assign(&all, true, start);
        inner.notify_changed();
        return Event::Assigned;
    };
    let guard = group.gate.pause_for_rebalance(&inner.records_available).await;
    inner.state.lock().assign(&all, true, start);
    inner.notify_changed();
    listener.assigned(&Consumer::listener_handle(&inner), &added).await;
    drop(guard);
    Event::Assigned
}

/// Sends a leave request. The response is ignored: if the request is lost, the member's session
/// expires.
fn leave<R>(group: Arc<Group>, request: R, timeout: Duration) -> impl Future<Output = Option<Event>>
where
    R: Request<Response: Send> + Send + Sync + 'static,
{
    // Use a connection without a pending join, and a separate task that continues if the future is
    // dropped, even before its first poll.
    let send_task = tokio::spawn(async move {
        let connection = group.coordinator.connection(ConnectionKind::General).await?;
        connection.call(&request, timeout).await
    });
    send_task.map(|result| {
        if let Ok(Err(error)) = result {
            tracing::debug!(%error, "could not send the request to leave the group");
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use leat_protocol::ApiKey;
    use leat_protocol::messages::LeaveGroupRequest;

    use super::*;
    use crate::simulation::Simulation;

    #[tokio::test(start_paused = true)]
    async fn a_leave_request_is_sent_even_if_its_future_is_never_polled() {
        let simulation = Simulation::start(0);
        let consumer = simulation.consumer().build().await.unwrap();
        drop(leave(consumer.inner.group.clone().unwrap(), LeaveGroupRequest::default(), Duration::from_secs(1)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(simulation.requests(ApiKey::LeaveGroup).len(), 1);
    }
}
