//! A consumer's group membership and offset commits.
//!
//! ```text
//! app ────── subscribe, poll ──► PollGate ◄──── pause ───── Member (one task) ── join, sync, heartbeat ──► coordinator
//!    │                                                        │ step, next                                   ▲
//!    └── commit ──► Committer (one task) ─────────────────────┼── offsets ───────────────────────────────────┘
//!                                                             ▼
//!                                      ClassicMembership (no I/O) ── Assignor (no I/O)
//!                                      or ConsumerMembership (no I/O), by `group.protocol`
//! ```

mod api;
mod assignor;
mod committer;
mod consumer_membership;
mod gate;
mod leave;
mod listener;
mod member;
mod membership;
mod protocol;
mod rebalance;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use leat_protocol::{ErrorCode, Str};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

pub use assignor::{PartitionAssignor, SubscribedTopics, Subscriber};
pub use committer::Commit;
pub(super) use gate::Access;
pub use listener::RebalanceListener;

use super::processed::BoundOffsets;
use crate::cluster::Cluster;
use crate::committed::ConsumerGroupMetadata;
use crate::coordinator::Coordinator;
use crate::net::Backoff;
use crate::random::watch;
use crate::{ConsumerConfig, Error, GroupProtocol};
use committer::Committer;
use gate::PollGate;
use listener::DynRebalanceListener;
use membership::Settings;
use topics::Subscription;

/// The shortest time between two automatic commits of a poll that is waiting.
const IDLE_COMMIT_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The group state of a consumer that has a `group.id`. Its `gate` stops polls from returning
/// records while a rebalance revokes partitions.
pub(super) struct Group {
    pub(super) coordinator: Coordinator,
    protocol: GroupProtocol,
    committer: Committer,
    gate: PollGate,
    /// Held by the task that changes the assignment.
    rebalance_lock: tokio::sync::Mutex<()>,
    /// The task in which a callback of the listener is running.
    callback_task: watch::Sender<Option<tokio::task::Id>>,
    /// Lock order: the consumer's state before this.
    shared: Mutex<Shared>,
    /// Wakes the member task when `shared` changes.
    shared_changed: Notify,
    /// The latest `subscription_version` at which the member was unsubscribed and had finished
    /// leaving the group.
    left_version: watch::Sender<u64>,
}

#[derive(Default)]
struct Shared {
    subscription: Subscription,
    /// Incremented by every `subscribe` and `unsubscribe`.
    subscription_version: u64,
    listener: Option<Arc<dyn DynRebalanceListener>>,
    /// The member id and generation that commits carry. While nothing is subscribed, they are those
    /// of a non-member: no id, generation -1.
    identity: ConsumerGroupMetadata,
    /// Whether a join request is in flight and the member does not know its identity yet.
    join_pending: bool,
    /// Whether the member task has finished.
    task_finished: bool,
    /// The cleanup of a dropped consumer. It runs once the member task has finished and the member
    /// has left.
    after_leave: Option<Box<dyn FnOnce() + Send>>,
    rejected_commit: Option<(ConsumerGroupMetadata, Error)>,
    next_commit_at: Option<Instant>,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("group", self.coordinator.group()).finish_non_exhaustive()
    }
}

impl Group {
    /// Returns `None` if there is no `group.id`.
    pub(super) fn new(config: &ConsumerConfig, cluster: &Arc<Cluster>) -> Option<Arc<Self>> {
        let group = config.group_id.as_str();
        (!group.is_empty()).then(|| {
            Arc::new(Self {
                coordinator: Coordinator::new(cluster.clone(), group.into()),
                protocol: config.group_protocol,
                committer: Committer::default(),
                gate: PollGate::new(Instant::now()),
                rebalance_lock: tokio::sync::Mutex::default(),
                callback_task: watch::Sender::default(),
                shared: Mutex::default(),
                shared_changed: Notify::new(),
                left_version: watch::Sender::default(),
            })
        })
    }

    /// Spawns the member task and the committer task.
    pub(super) fn start(self: &Arc<Self>, inner: &Arc<super::Inner>) {
        tokio::spawn(member::run(inner.clone(), self.clone()));
        let (inner, group, closed) = (inner.clone(), self.clone(), inner.closed.subscribe());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = crate::cluster::until_closed(closed) => group.committer.close(),
                () = committer::run(&inner, &group) => {}
            }
        });
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !matches!(self.shared.lock().subscription, Subscription::Unsubscribed)
    }

    /// Returns the subscription version, if nothing is subscribed now.
    fn unsubscribed_version(&self) -> Option<u64> {
        let shared = self.shared.lock();
        matches!(shared.subscription, Subscription::Unsubscribed).then_some(shared.subscription_version)
    }

    /// Whether the consumer counts as a group member: it is subscribed, or has not finished
    /// leaving.
    fn is_member(&self) -> bool {
        self.unsubscribed_version().is_none_or(|version| *self.left_version.borrow() < version)
    }

    /// Records that the member has left the group as of this subscription version.
    fn mark_left(&self, version: u64) {
        let mut shared = self.shared.lock();
        // The application may be subscribing concurrently, with a new listener.
        if matches!(shared.subscription, Subscription::Unsubscribed) && shared.subscription_version == version {
            shared.listener = None;
            self.gate.set_leaving(false);
        }
        drop(shared);
        self.left_version.send_replace(version);
    }

    /// The topics that the application has subscribed to by name.
    pub(super) fn subscribed_topics(&self) -> Vec<Str> {
        match &self.shared.lock().subscription {
            Subscription::Topics(topics) => topics.iter().cloned().collect(),
            Subscription::Unsubscribed | Subscription::Pattern(_) => Vec::new(),
        }
    }

    /// Whether the caller is a callback of the listener.
    pub(super) fn is_in_callback(&self) -> bool {
        self.callback_task.borrow().is_some_and(|id| tokio::task::try_id() == Some(id))
    }

    /// Called when the application reads. Only a poll lets a rebalance proceed.
    pub(super) fn on_read(&self, inner: &super::Inner, is_poll: bool, now: Instant) -> Access {
        let access = if is_poll { self.gate.on_poll(now) } else { self.gate.access(now) };
        if access == Access::Open && inner.config.enable_auto_commit {
            self.commit_if_due(inner, now);
        }
        access
    }

    /// When a waiting reader has to call [`Self::on_read`] again: to commit, and because a poll that
    /// waits has to renew `max.poll.interval.ms`.
    pub(super) fn next_poll_at(&self, config: &ConsumerConfig, now: Instant) -> Instant {
        let renew_at = now + config.max_poll_interval / 4;
        let commit_at = self.shared.lock().next_commit_at.filter(|at| *at >= now);
        commit_at.map_or(renew_at, |at| at.max(now + IDLE_COMMIT_INTERVAL_MIN).min(renew_at))
    }

    /// Queues a commit. That of a manual assignment stays valid if its partitions are unassigned.
    fn commit(&self, mut offsets: BoundOffsets) -> Commit {
        if !self.is_member() {
            offsets.values_mut().for_each(|offset| offset.assignment_id = None);
        }
        self.committer.commit(offsets)
    }

    /// Commits the offsets of the processed records, if `auto.commit.interval.ms` has passed.
    fn commit_if_due(&self, inner: &super::Inner, now: Instant) {
        let mut shared = self.shared.lock();
        let interval = inner.config.auto_commit_interval;
        let commit_at = *shared.next_commit_at.get_or_insert(now + interval);
        if now < commit_at {
            return;
        }
        shared.next_commit_at = Some(now + interval);
        drop(shared);
        drop(self.commit(inner.state.lock().offsets_to_commit(&inner.config)));
    }

    /// Returns the member id and generation to commit with now. Fails if the consumer is subscribed
    /// but has no generation.
    fn identity(&self, inner: &super::Inner) -> Result<ConsumerGroupMetadata, Error> {
        if let Some(error) = inner.state.lock().fatal_group_error() {
            return Err(error);
        }
        let identity = self.shared.lock().identity.clone();
        if identity.generation < 0 && self.is_member() {
            // A commit as a non-member could rewind the offsets that current members have
            // committed.
            let context = format!("commit by a consumer that is not in group {} now", self.coordinator.group());
            return Err(Error::broker(ErrorCode::UNKNOWN_MEMBER_ID, None, context));
        }
        Ok(identity)
    }

    fn on_commit_rejected(&self, identity: &ConsumerGroupMetadata, error: &Error) {
        let is_membership_error = matches!(
            error.code(),
            Some(
                ErrorCode::UNKNOWN_MEMBER_ID
                    | ErrorCode::ILLEGAL_GENERATION
                    | ErrorCode::REBALANCE_IN_PROGRESS
                    | ErrorCode::FENCED_INSTANCE_ID
                    | ErrorCode::FENCED_MEMBER_EPOCH
                    | ErrorCode::STALE_MEMBER_EPOCH
            )
        );
        if is_membership_error {
            self.shared.lock().rejected_commit = Some((identity.clone(), error.clone()));
            self.shared_changed.notify_one();
        }
    }
}

fn settings(config: &ConsumerConfig) -> Settings {
    let non_empty = |text: &str| (!text.is_empty()).then(|| Str::from(text));
    Settings {
        group_id: config.group_id.as_str().into(),
        group_instance_id: non_empty(&config.group_instance_id),
        rack: non_empty(&config.client_rack),
        assignors: config.assignors(),
        remote_assignor: non_empty(&config.group_remote_assignor),
        session_timeout: config.session_timeout,
        heartbeat_interval: config.heartbeat_interval,
        max_poll_interval: config.max_poll_interval,
        retry_backoff: Backoff::new(
            config.common.retry_backoff,
            config.common.retry_backoff_max.max(Duration::from_millis(1)),
        ),
    }
}
