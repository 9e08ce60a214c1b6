//! The member task: executes the actions of the membership state machine and feeds their outcomes
//! back to it.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture, Shared};
use leat_protocol::messages::Request;
use leat_protocol::{ErrorCode, Str};
use tokio::time::Instant;

use super::gate::Lease;
use super::leave::LEAVE_ON_DROP_TIMEOUT;
use super::membership::{Action, Event};
use super::protocol::{self, Heartbeat};
use super::rebalance::{self, Change};
use super::topics::{self, Subscription};
use super::{Group, settings};
use crate::cluster::{ConnectionKind, fetch_metadata, until_closed};
use crate::committed::ConsumerGroupMetadata;
use crate::consumer::Inner;
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::{Error, GroupProtocol};

/// Added to `max.poll.interval.ms` to get the timeout of a JoinGroup request, which completes only
/// when all members have joined.
const JOIN_TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

/// A coordinator that moves or loads its groups is unavailable for less than this.
const OUTAGE_WARNING_DELAY: Duration = Duration::from_secs(5);

/// For how long a request to leave is retried. That covers the election of another coordinator.
const LEAVE_RETRY_TIME: Duration = Duration::from_secs(5);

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
        is_running_request: false,
        failing_since: None,
        last_leave: None,
    };
    tokio::select! {
        biased;
        () = until_closed(closed) => member.await_pending_join().await,
        () = member.supervise() => {}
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
    /// Whether the running action is a request of a rebalance.
    is_running_request: bool,
    /// Since when all requests to the coordinator have failed with retryable errors.
    failing_since: Option<Instant>,
    /// The consumer protocol rejoins under the same member id, so a join must not overtake this.
    last_leave: Option<Shared<BoxFuture<'static, ()>>>,
}

impl MemberTask {
    /// Runs the event loop, which calls the application's assignor, and restarts it after a panic.
    async fn supervise(&mut self) {
        while let Err(payload) = AssertUnwindSafe(self.event_loop()).catch_unwind().await {
            (self.running_action, self.pending_pattern_match) = (None, None);
            self.group.on_panic(&self.inner, Error::panicked("the PartitionAssignor", &*payload));
            tokio::task::yield_now().await;
        }
    }

    async fn event_loop(&mut self) {
        let mut refreshes = self.inner.cluster.refreshes();
        loop {
            refreshes.borrow_and_update();
            if !self.group.is_subscribed() {
                self.await_pending_join().await;
            }
            self.advance();
            if self.membership.is_unsubscribed() && self.running_action.is_none() {
                // A callback may have outlived its action.
                drop(self.group.rebalance_lock.lock().await);
                self.group.mark_left(self.subscription_version);
            }
            let deadline = [self.membership.deadline(), self.next_pattern_match_at].into_iter().flatten().min();
            tokio::select! {
                biased;
                event = await_if_some(&mut self.running_action) => self.step(event),
                event = await_if_some(&mut self.pending_heartbeat) => self.step(Some(event)),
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
        if !self.is_join_pending() {
            return;
        }
        let response = async {
            tokio::select! {
                biased;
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
            self.log_outage(&event);
            self.membership.step(Instant::now(), event);
        }
    }

    fn log_outage(&mut self, event: &Event) {
        let result = match event {
            Event::Joined(result) => result.as_ref().map(|response| response.error_code),
            Event::ClassicHeartbeat(result) => result.as_ref().map(|response| response.error_code),
            Event::ConsumerHeartbeat(result) => result.as_ref().map(|response| response.error_code),
            _ => return,
        };
        let (group, now) = (&self.inner.config.group_id, Instant::now());
        match result.map_err(Error::clone).and_then(|code| Error::check(code, None, || format!("group {group}"))) {
            Err(error) if error.is_retryable() => {
                if *self.failing_since.get_or_insert(now) + OUTAGE_WARNING_DELAY <= now {
                    let has_lease = matches!(self.membership.lease(now), Lease::Until(end) if now < end);
                    let effect = if has_lease { "retrying" } else { "no records are returned until it responds" };
                    warn_limited!(self.inner.cluster.log_limit(), effect, %error, group, "the group's coordinator is unavailable; {effect}");
                }
            }
            _ => self.failing_since = None,
        }
    }

    /// Applies the application's changes and starts the actions that are due.
    fn advance(&mut self) {
        self.apply_shared_changes();
        let now = Instant::now();
        self.membership.step(self.group.gate.polled_at(now), Event::Polled);
        while let Some(action) = self.membership.next(now) {
            if let Action::Fail { error, .. } = &action {
                self.report(error.clone());
            }
            // Polls have to stop before a request to leave is sent.
            self.publish_identity();
            self.start(action);
        }
        if self.membership.awaits_poll() {
            self.group.gate.notify_on_poll();
        }
        if let Some(heartbeat) = self.membership.heartbeat(now) {
            let timeout = self.inner.config.session_timeout.min(self.inner.config.common.request_timeout);
            let group = self.group.clone();
            // A heartbeat would wait behind a pending join.
            let is_blocked = group.coordinator.is_busy(ConnectionKind::Join) || self.running_action.is_some();
            let kind = if is_blocked { ConnectionKind::General } else { ConnectionKind::Join };
            self.pending_heartbeat = Some(match heartbeat {
                Heartbeat::Classic(request) => send(group, kind, request, timeout, |response| response.error_code)
                    .map(Event::ClassicHeartbeat)
                    .boxed(),
                Heartbeat::Consumer(request) => {
                    let response = send(group, ConnectionKind::Join, *request, timeout, |response| response.error_code);
                    OptionFuture::from(self.last_leave.take()).then(|_| response).map(Event::ConsumerHeartbeat).boxed()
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
        let mut shared = self.group.shared.lock();
        (shared.identity, shared.join_pending) = (identity, self.is_join_pending());
        drop(shared);
        if self.group.gate.set_lease(self.membership.lease(Instant::now())) {
            self.inner.records_available.notify_waiters();
        }
    }

    /// Whether the coordinator may have added the member, which does not know its identity yet.
    fn is_join_pending(&self) -> bool {
        let identity = self.membership.identity();
        let is_pending = match self.inner.config.group_protocol {
            GroupProtocol::Classic => {
                identity.member_id.is_empty() && identity.group_instance_id.is_none() && self.running_action.is_some()
            }
            GroupProtocol::Consumer => identity.generation < 0 && self.pending_heartbeat.is_some(),
        };
        is_pending && !self.membership.is_unsubscribed()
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
            Subscription::Unsubscribed => {
                // A static member has no action that would replace its join.
                if self.is_running_request {
                    self.running_action = None;
                }
                self.membership.step(now, Event::Unsubscribed);
            }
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
        // First, so that an earlier change of the assignment cannot begin after the new one.
        self.running_action = None;
        self.is_running_request =
            matches!(action, Action::Join(_) | Action::Sync(_) | Action::CountPartitions(_) | Action::ResolveTopics(_));
        self.running_action = match action {
            Action::Join(request) => {
                let timeout = request_timeout.max(config.max_poll_interval + JOIN_TIMEOUT_MARGIN);
                let pending_response =
                    send(group, ConnectionKind::Join, request, timeout, |response| response.error_code);
                Some(pending_response.map(|result| Some(Event::Joined(result))).boxed())
            }
            Action::Sync(request) => {
                let timeout = request_timeout.max(config.max_poll_interval + JOIN_TIMEOUT_MARGIN);
                let pending_response =
                    send(group, ConnectionKind::Join, request, timeout, |response| response.error_code);
                Some(pending_response.map(|result| Some(Event::Synced(result))).boxed())
            }
            Action::CountPartitions(topics) => Some(count_partitions(inner, topics).map(Some).boxed()),
            Action::Revoke { partitions, lost } => Some(
                rebalance::start(inner, group, Change::Revoke { partitions, lost })
                    .map(|()| Some(Event::Revoked))
                    .boxed(),
            ),
            Action::Assign(all) => {
                self.update_tracked_topics();
                Some(rebalance::start(inner, group, Change::Assign(all)).map(|()| Some(Event::Assigned)).boxed())
            }
            Action::Leave(request) => Some(leave(group, request, |response| response.error_code).boxed()),
            Action::LeaveConsumerGroup(request) => {
                let left = leave(group, request, |response| response.error_code).map(drop).boxed().shared();
                self.last_leave = Some(left.clone());
                Some(left.map(|()| None).boxed())
            }
            Action::ResolveTopics(topics) => Some(resolve_topic_ids(inner, topics).map(Some).boxed()),
            Action::Fail { fatal, .. } => {
                // A close or an unsubscribe may be waiting for the revocation that this cancels.
                if matches!(self.subscription, Subscription::Unsubscribed) {
                    self.step(Some(Event::Unsubscribed));
                }
                let change = Change::Revoke { partitions: inner.state.lock().assigned(), lost: true };
                fatal.then(|| rebalance::start(inner, group, change).map(|()| None).boxed())
            }
        };
    }

    fn update_tracked_topics(&self) {
        let all = self.membership.watched_topics().into_iter().chain([self.membership.topics()]).flatten();
        self.inner.cluster.track_only(all.cloned().collect());
    }

    /// Passes the reason why the consumer is not a member to the application.
    fn report(&self, error: Error) {
        let group = &self.inner.config.group_id;
        warn_limited!(self.inner.cluster.log_limit(), error, %error, group, "not a member of the group");
        if self.inner.config.enable_auto_commit && error.is_fatal() {
            self.inner.record_close_error(error.clone());
        }
        self.inner.state.lock().set_group_error(error);
        self.inner.records_available.notify_waiters();
    }
}

/// Awaits the future and removes it, or waits forever if there is none.
async fn await_if_some<T>(slot: &mut Option<BoxFuture<'static, T>>) -> T {
    let Some(future) = slot else { return std::future::pending().await };
    let output = future.await;
    *slot = None;
    output
}

async fn sleep_until_if_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Sends one request to the coordinator.
async fn send<R: Request>(
    group: Arc<Group>,
    kind: ConnectionKind,
    request: R,
    timeout: Duration,
    error_code_of: fn(&R::Response) -> ErrorCode,
) -> Result<R::Response, Error> {
    group.coordinator.send(kind, &request, timeout, error_code_of).await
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

/// Sends a request to leave. If that fails, the other members wait for the session timeout.
fn leave<R>(
    group: Arc<Group>,
    request: R,
    error_code_of: fn(&R::Response) -> ErrorCode,
) -> impl Future<Output = Option<Event>>
where
    R: Request<Response: Send> + Send + Sync + 'static,
{
    // Use a connection without a pending join, and a separate task that continues if the future is
    // dropped, even before its first poll.
    let send_task = tokio::spawn(async move {
        let (coordinator, request) = (&group.coordinator, &request);
        let attempt = |connection: Arc<Connection>| async move {
            let response = connection.call(request, coordinator.cluster().config().request_timeout).await?;
            Error::check(error_code_of(&response), None, || R::KEY.name().to_owned())
        };
        if let Err(error) = coordinator.call("the leave", LEAVE_RETRY_TIME, attempt).await
            && error.is_retryable()
        {
            tracing::warn!(%error, "could not leave the group; its partitions move after the session timeout");
        }
    });
    send_task.map(|_| None)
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
        drop(leave(consumer.inner.group.clone().unwrap(), LeaveGroupRequest::default(), |response| {
            response.error_code
        }));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(simulation.requests(ApiKey::LeaveGroup).len(), 1);
    }
}
