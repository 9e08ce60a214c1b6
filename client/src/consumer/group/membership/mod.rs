//! A member of a classic group, without I/O: [`ClassicMembership::step`] takes events,
//! [`ClassicMembership::next`] returns what to do. It reads no clock and sends nothing.
//!
//! ```text
//! Unsubscribed ──► PendingJoin ──► Revoking ──► Joining ──► Counting (leader) ──► Syncing ──► Revoking ──► Assigning ──► Stable ──► PendingJoin
//!                                  (eager: all;                                              (cooperative: moved partitions)
//!                                  lost: all)
//! ```
//!
//! Eager members revoke all partitions before they join. Cooperative members (KIP-429) retain them,
//! revoke only those that the new assignment moves elsewhere, and rejoin so that the new owners get
//! them. Heartbeats continue in all phases, except in Joining if no partition is retained.

mod requests;
mod responses;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, SyncGroupResponse,
};
use leat_protocol::{Str, Uuid};
use tokio::time::Instant;

use super::assignor::{PartitionAssignor, SubscribedTopics, Subscriber};
use crate::committed::ConsumerGroupMetadata;
use crate::config::Plugin;
use crate::net::Backoff;
use crate::{Error, TopicPartition};
pub(super) use requests::leave_request;

/// The member's settings, which never change.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub(super) group_id: Str,
    pub(super) group_instance_id: Option<Str>,
    pub(super) rack: Option<Str>,
    pub(super) assignors: Vec<Plugin<dyn PartitionAssignor>>,
    /// The server-side assignor, for the consumer protocol.
    pub(super) remote_assignor: Option<Str>,
    pub(super) session_timeout: Duration,
    pub(super) heartbeat_interval: Duration,
    pub(super) max_poll_interval: Duration,
    pub(super) retry_backoff: Backoff,
}

impl Settings {
    /// How long after a successful heartbeat the coordinator cannot remove the member: it waits for
    /// the session timeout, or for the rebalance timeout, which is `max.poll.interval.ms`.
    pub(super) fn lease(&self) -> Duration {
        self.session_timeout.min(self.max_poll_interval.max(Duration::from_secs(1)))
    }

    /// Shortens a heartbeat interval if the lease would end between two heartbeats.
    pub(super) fn within_lease(&self, interval: Duration) -> Duration {
        interval.min(self.lease() / 2)
    }
}

/// An input to the state machine.
#[derive(Debug)]
pub(super) enum Event {
    /// The application has subscribed to these topics.
    Subscribed(BTreeSet<Str>),
    /// The application has unsubscribed.
    Unsubscribed,
    /// The application has polled, at the time passed to `step`. A poll may be reported more than
    /// once.
    Polled,
    Revoked,
    Assigned,
    /// The partition counts of topics: the result of [`Action::CountPartitions`], or a metadata
    /// change.
    PartitionCounts(SubscribedTopics),
    Joined(Result<JoinGroupResponse, Error>),
    Synced(Result<SyncGroupResponse, Error>),
    ClassicHeartbeat(Result<HeartbeatResponse, Error>),
    /// A heartbeat response in the consumer protocol (KIP-848).
    ConsumerHeartbeat(Result<ConsumerGroupHeartbeatResponse, Error>),
    /// The names of topics, by their ids.
    TopicNames(BTreeMap<Uuid, Str>),
    /// A commit was rejected with a membership error.
    CommitRejected(ConsumerGroupMetadata, Error),
}

/// An action for the member task. Each completes with an event, except `Leave`,
/// `LeaveConsumerGroup` and `Fail`.
#[derive(Debug, PartialEq)]
pub(super) enum Action {
    Join(JoinGroupRequest),
    CountPartitions(BTreeSet<Str>),
    Sync(SyncGroupRequest),
    /// Commit, call the listener, then unassign the partitions. `lost` means that another member
    /// may already own them.
    Revoke {
        partitions: Vec<TopicPartition>,
        lost: bool,
    },
    /// Replace the assignment.
    Assign(Vec<TopicPartition>),
    Leave(LeaveGroupRequest),
    /// Leave a consumer group.
    LeaveConsumerGroup(ConsumerGroupHeartbeatRequest),
    /// Find the ids of these topics.
    ResolveTopics(BTreeSet<Str>),
    /// Report the error to the application. `fatal` means that the member cannot rejoin.
    Fail {
        error: Error,
        fatal: bool,
    },
}

#[derive(Debug)]
enum Phase {
    Unsubscribed,
    PendingJoin,
    Revoking {
        partitions: Vec<TopicPartition>,
        after: AfterRevoke,
    },
    Joining,
    /// The group leader is fetching partition counts. With `skip_assignment`, it computes no
    /// assignment and only watches the topics' metadata (KIP-814).
    Counting {
        members: Vec<Subscriber>,
        skip_assignment: bool,
    },
    Syncing,
    Assigning,
    Stable,
    Failed {
        fatal: bool,
    },
}

/// The next step after partitions have been revoked.
#[derive(Debug)]
enum AfterRevoke {
    Join,
    Assign(Vec<TopicPartition>),
    Leave,
}

#[derive(Debug)]
pub(super) struct ClassicMembership {
    settings: Settings,
    topics: BTreeSet<Str>,
    phase: Phase,
    pending_action: Option<Action>,
    identity: ConsumerGroupMetadata,
    selected_assignor: Option<Plugin<dyn PartitionAssignor>>,
    /// The partitions that this member owns, sorted.
    owned_partitions: Vec<TopicPartition>,
    /// For sticky assignors: the assignor's name, the last assignment, and its generation.
    last_assignment: Option<(Str, Vec<TopicPartition>, i32)>,
    /// If this member is the leader, the topic metadata from which it computed the assignment.
    leader_snapshot: Option<SubscribedTopics>,
    /// The topics of all members, as of the last time that this member was the group leader.
    watched_topics: BTreeSet<Str>,
    /// The reason for a pending rejoin.
    rejoin_reason: Option<&'static str>,
    consecutive_failures: u32,
    retry_at: Option<Instant>,
    next_heartbeat_at: Option<Instant>,
    /// The generation that the in-flight heartbeat carries; `None` if there is no such heartbeat.
    in_flight_generation: Option<i32>,
    heartbeat_sent_at: Option<Instant>,
    sync_sent_at: Option<Instant>,
    /// When the last request was sent whose response confirmed that the member owns its partitions.
    confirmed_at: Option<Instant>,
    last_poll_at: Option<Instant>,
    /// Whether the member left because the application did not poll in time.
    poll_expired: bool,
}

impl ClassicMembership {
    pub(super) fn new(settings: Settings) -> Self {
        let identity = ConsumerGroupMetadata {
            group_instance_id: settings.group_instance_id.clone(),
            ..ConsumerGroupMetadata::default()
        };
        Self {
            settings,
            topics: BTreeSet::new(),
            phase: Phase::Unsubscribed,
            pending_action: None,
            identity,
            selected_assignor: None,
            owned_partitions: Vec::new(),
            last_assignment: None,
            leader_snapshot: None,
            watched_topics: BTreeSet::new(),
            rejoin_reason: None,
            consecutive_failures: 0,
            retry_at: None,
            next_heartbeat_at: None,
            in_flight_generation: None,
            heartbeat_sent_at: None,
            sync_sent_at: None,
            confirmed_at: None,
            last_poll_at: None,
            poll_expired: false,
        }
    }

    /// The member id and generation that commits have to carry.
    pub(super) fn identity(&self) -> &ConsumerGroupMetadata {
        &self.identity
    }

    /// Until when no other member can own this member's partitions.
    pub(super) fn lease_end(&self) -> Option<Instant> {
        Some(self.confirmed_at? + self.settings.lease())
    }

    /// If this member is the group leader, returns the topics of all members, whose metadata it has
    /// to watch.
    pub(super) fn watched_topics(&self) -> Option<&BTreeSet<Str>> {
        self.leader_snapshot.as_ref().map(|_| &self.watched_topics)
    }

    /// The topics that this member subscribes to.
    pub(super) fn topics(&self) -> &BTreeSet<Str> {
        &self.topics
    }

    /// Whether the member has left and has no pending action.
    pub(super) fn is_unsubscribed(&self) -> bool {
        matches!(self.phase, Phase::Unsubscribed) && self.pending_action.is_none()
    }

    /// Whether the member is idle until the application polls.
    pub(super) fn awaits_poll(&self) -> bool {
        self.poll_expired || matches!(self.phase, Phase::Failed { fatal: false })
    }

    /// Returns the next action, if there is one. The caller runs it in place of any action that is
    /// still running.
    pub(super) fn next(&mut self, now: Instant) -> Option<Action> {
        if self.pending_action.is_none() && self.is_poll_overdue(now) {
            self.on_poll_timeout();
        }
        if self.pending_action.is_none()
            && matches!(self.phase, Phase::PendingJoin)
            && !self.poll_expired
            && self.is_retry_due(now)
        {
            self.start_join();
        }
        if matches!(self.pending_action, Some(Action::Sync(_))) {
            self.sync_sent_at = Some(now);
        }
        self.pending_action.take()
    }

    /// Returns a heartbeat request if one is due.
    pub(super) fn heartbeat(&mut self, now: Instant) -> Option<HeartbeatRequest> {
        if !self.should_heartbeat()
            || self.in_flight_generation.is_some()
            || self.next_heartbeat_at.is_some_and(|at| at > now)
        {
            return None;
        }
        self.in_flight_generation = Some(self.identity.generation);
        self.heartbeat_sent_at = Some(now);
        Some(self.heartbeat_request())
    }

    /// Returns when to call `next` and `heartbeat_deadline` again, if no event comes first.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let retry_deadline = self.retry_at.filter(|_| matches!(self.phase, Phase::PendingJoin) && !self.poll_expired);
        let heartbeat_deadline =
            self.next_heartbeat_at.filter(|_| self.should_heartbeat() && self.in_flight_generation.is_none());
        let poll_deadline =
            self.last_poll_at.filter(|_| self.is_poll_timer_running()).map(|at| at + self.settings.max_poll_interval);
        [retry_deadline, heartbeat_deadline, poll_deadline].into_iter().flatten().min()
    }

    pub(super) fn step(&mut self, now: Instant, event: Event) {
        match event {
            Event::Subscribed(topics) => self.on_subscribed(now, topics),
            Event::Unsubscribed => self.on_unsubscribed(),
            Event::Polled => self.on_polled(now),
            Event::Revoked => self.on_revoked(now),
            Event::Assigned => self.on_assigned(now),
            Event::PartitionCounts(counts) => self.on_partition_counts(counts),
            Event::Joined(result) => self.on_join_response(now, result),
            Event::Synced(result) => self.on_sync_response(now, result),
            Event::ClassicHeartbeat(result) => self.on_heartbeat_response(now, result),
            // Events of the consumer protocol (KIP-848).
            Event::ConsumerHeartbeat(_) | Event::TopicNames(_) => {}
            Event::CommitRejected(identity, error) => self.on_commit_rejected(identity, error),
        }
    }

    fn on_subscribed(&mut self, now: Instant, topics: BTreeSet<Str>) {
        let changed = self.topics != topics;
        self.topics = topics;
        if matches!(self.phase, Phase::Unsubscribed) {
            self.last_poll_at = Some(now);
            self.schedule_join();
        } else if changed {
            self.request_rejoin("the subscription has changed");
        }
    }

    fn on_unsubscribed(&mut self) {
        self.topics.clear();
        self.rejoin_reason = None;
        let partitions = self.owned_partitions.clone();
        if partitions.is_empty() {
            self.leave();
        } else {
            self.revoke(partitions, AfterRevoke::Leave);
        }
    }

    fn on_polled(&mut self, now: Instant) {
        if self.last_poll_at.replace(now) == Some(now) {
            return;
        }
        self.poll_expired = false;
        if matches!(self.phase, Phase::Failed { fatal: false }) {
            self.back_off(now);
        }
    }

    fn on_revoked(&mut self, now: Instant) {
        self.last_poll_at = Some(now);
        if !matches!(self.phase, Phase::Revoking { .. }) {
            return;
        }
        let Phase::Revoking { partitions, after } = std::mem::replace(&mut self.phase, Phase::PendingJoin) else {
            return;
        };
        self.owned_partitions.retain(|owned| !partitions.contains(owned));
        match after {
            AfterRevoke::Join => {}
            AfterRevoke::Assign(all) => {
                // Rejoin, because other members can get the revoked partitions only in the next
                // rebalance.
                self.rejoin_reason = Some("partitions were revoked as the assignment required");
                self.assign(all);
            }
            AfterRevoke::Leave => self.leave(),
        }
    }

    fn on_assigned(&mut self, now: Instant) {
        self.last_poll_at = Some(now);
        if matches!(self.phase, Phase::Assigning) {
            self.phase = Phase::Stable;
            self.consecutive_failures = 0;
            if self.rejoin_reason.is_some() {
                self.schedule_join();
            }
        }
    }

    /// Handles new partition counts. They matter only to the group leader, which computes the
    /// assignment from them or triggers a rebalance.
    fn on_partition_counts(&mut self, mut topics: SubscribedTopics) {
        match std::mem::replace(&mut self.phase, Phase::Syncing) {
            Phase::Counting { members, skip_assignment } => self.assign_as_leader(topics, &members, skip_assignment),
            phase => {
                self.phase = phase;
                self.clear_racks_if_unused(&mut topics);
                if self.leader_snapshot.as_ref().is_some_and(|leader_snapshot| *leader_snapshot != topics) {
                    self.request_rejoin("topics have changed");
                }
            }
        }
    }

    /// Clears the replica racks if this member has no rack. As in Java, such a leader does not
    /// trigger a rebalance when replicas move.
    fn clear_racks_if_unused(&self, topics: &mut SubscribedTopics) {
        if self.settings.rack.is_none() {
            topics.racks.clear();
        }
    }

    fn assign(&mut self, mut all: Vec<TopicPartition>) {
        all.sort();
        self.owned_partitions.clone_from(&all);
        self.phase = Phase::Assigning;
        self.pending_action = Some(Action::Assign(all));
    }

    fn revoke(&mut self, partitions: Vec<TopicPartition>, after: AfterRevoke) {
        self.pending_action =
            Some(Action::Revoke { partitions: partitions.clone(), lost: self.identity.generation < 0 });
        self.phase = Phase::Revoking { partitions, after };
    }

    /// Starts joining the next generation.
    fn start_join(&mut self) {
        self.retry_at = None;
        let is_retained = |owned: &TopicPartition| {
            self.identity.generation >= 0 && self.is_cooperative() && self.topics.contains(&owned.topic)
        };
        let to_revoke: Vec<_> = self.owned_partitions.iter().filter(|owned| !is_retained(owned)).cloned().collect();
        if to_revoke.is_empty() {
            self.phase = Phase::Joining;
            self.pending_action = Some(Action::Join(self.join_request()));
        } else {
            self.revoke(to_revoke, AfterRevoke::Join);
        }
    }

    fn leave(&mut self) {
        self.pending_action = self.leave_request("the consumer unsubscribed or was closed").map(Action::Leave);
        self.reset_generation(true);
        self.phase = Phase::Unsubscribed;
    }

    /// Leaves the group because the application is not polling, so that other members take over its
    /// partitions.
    fn on_poll_timeout(&mut self) {
        tracing::warn!(group = %self.settings.group_id, "the application did not poll within max.poll.interval.ms; leaving the group");
        self.pending_action =
            self.leave_request("the application did not poll within max.poll.interval.ms").map(Action::Leave);
        self.poll_expired = true;
        self.reset_generation(true);
        self.phase = Phase::PendingJoin;
    }

    fn is_poll_overdue(&self, now: Instant) -> bool {
        self.is_poll_timer_running() && self.last_poll_at.is_some_and(|at| now >= at + self.settings.max_poll_interval)
    }

    fn is_poll_timer_running(&self) -> bool {
        let exempt = matches!(self.phase, Phase::Unsubscribed | Phase::Joining | Phase::Failed { .. });
        !exempt && !self.poll_expired && self.identity.generation >= 0
    }

    fn should_heartbeat(&self) -> bool {
        let idle = match self.phase {
            Phase::Joining => self.owned_partitions.is_empty(),
            _ => matches!(self.phase, Phase::Unsubscribed | Phase::Failed { .. }),
        };
        !idle && self.identity.generation >= 0
    }

    fn is_cooperative(&self) -> bool {
        self.settings.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    fn is_retry_due(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| at <= now)
    }

    fn schedule_join(&mut self) {
        self.retry_at = None;
        self.phase = Phase::PendingJoin;
    }

    fn back_off(&mut self, now: Instant) {
        self.consecutive_failures += 1;
        self.phase = Phase::PendingJoin;
        self.retry_at = Some(now + self.settings.retry_backoff.after(self.consecutive_failures));
    }

    /// Rejoins as soon as the running action is done.
    fn request_rejoin(&mut self, reason: &'static str) {
        self.rejoin_reason = Some(reason);
        if matches!(self.phase, Phase::Stable) {
            tracing::debug!(group = %self.settings.group_id, reason, "rejoining");
            self.schedule_join();
        }
    }

    /// Resets the generation, because other members own this member's partitions, or soon will.
    fn reset_generation(&mut self, reset_member_id: bool) {
        self.identity.generation = -1;
        self.selected_assignor = None;
        self.leader_snapshot = None;
        if reset_member_id {
            self.identity.member_id = Str::new();
        }
    }

    fn fail(&mut self, error: Error) {
        let fatal = error.code() == Some(leat_protocol::ErrorCode::FENCED_INSTANCE_ID);
        self.phase = Phase::Failed { fatal };
        self.pending_action = Some(Action::Fail { error, fatal });
        if fatal {
            self.owned_partitions.clear();
            self.reset_generation(true);
        }
    }
}

#[cfg(test)]
mod tests;
