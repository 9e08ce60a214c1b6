//! A member of a consumer group (KIP-848), without I/O. It has the same events and actions as
//! [`ClassicMembership`](super::membership::ClassicMembership).
//!
//! ```text
//! Unsubscribed ──► heartbeat with epoch 0 ──► Stable ──assignment──► ResolvingTopics ──► Revoking (moved partitions) ──► Assigning ──► Stable
//! ```
//!
//! A single request, the heartbeat, joins, reports and leaves; its response carries the assignment.
//! Heartbeats continue during reconciliation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatTopicPartitions,
};
use leat_protocol::{ErrorCode, Str, Uuid};
use tokio::time::Instant;

use super::membership::{Action, Event, Settings};
use crate::committed::ConsumerGroupMetadata;
use crate::{Error, TopicPartition};

/// Sentinel member epochs: join, leave, and leave temporarily as a static member.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Debug, PartialEq)]
enum Phase {
    Unsubscribed,
    /// No reconciliation is in progress.
    Stable,
    /// Resolving topic ids to names.
    ResolvingTopics,
    Revoking(Vec<TopicPartition>, AfterRevoke),
    Assigning,
    Failed {
        fatal: bool,
    },
}

/// The next step after partitions have been revoked.
#[derive(Debug, Clone, Copy, PartialEq)]
enum AfterRevoke {
    Assign,
    /// The partitions were lost, so the member rejoins.
    Join,
    Leave,
}

/// An assignment keyed by topic id.
type AssignmentById = Vec<ConsumerGroupHeartbeatTopicPartitions>;

#[derive(Debug)]
pub(super) struct ConsumerMembership {
    settings: Settings,
    topics: BTreeSet<Str>,
    phase: Phase,
    pending_action: Option<Action>,
    identity: ConsumerGroupMetadata,
    /// The member epoch for the next heartbeat. It equals `identity.generation` once the member has
    /// joined.
    member_epoch: i32,
    /// The partitions that this member owns, sorted.
    owned_partitions: Vec<TopicPartition>,
    topic_names: BTreeMap<Uuid, Str>,
    /// Whether topic ids have been resolved to names since the last assignment arrived. If so, a
    /// topic id without a name is left out until the next heartbeat.
    names_resolved: bool,
    /// The coordinator's latest assignment.
    assignment: AssignmentById,
    is_reconciled: bool,
    /// Whether the next heartbeat must include all fields, because the coordinator may not have
    /// them.
    needs_full_heartbeat: bool,
    /// The owned partitions last reported to the coordinator.
    reported_partitions: Option<Vec<TopicPartition>>,
    heartbeat_interval: Duration,
    consecutive_failures: u32,
    next_heartbeat_at: Option<Instant>,
    /// The member epoch that the in-flight heartbeat carries; `None` if there is no such heartbeat.
    in_flight_epoch: Option<i32>,
    heartbeat_sent_at: Option<Instant>,
    /// When the last request was sent whose response confirmed that the member owns its partitions.
    confirmed_at: Option<Instant>,
    last_poll_at: Option<Instant>,
    /// Whether the member left because the application did not poll in time.
    poll_expired: bool,
}

impl ConsumerMembership {
    /// Creates an unsubscribed member. `id` is its member id for its whole lifetime.
    pub(super) fn new(settings: Settings, id: Uuid) -> Self {
        let identity = ConsumerGroupMetadata {
            group_instance_id: settings.group_instance_id.clone(),
            member_id: id.to_string().into(),
            generation: -1,
        };
        Self {
            settings,
            topics: BTreeSet::new(),
            phase: Phase::Unsubscribed,
            pending_action: None,
            identity,
            member_epoch: JOIN_EPOCH,
            owned_partitions: Vec::new(),
            topic_names: BTreeMap::new(),
            names_resolved: false,
            assignment: Vec::new(),
            is_reconciled: true,
            needs_full_heartbeat: true,
            reported_partitions: None,
            heartbeat_interval: Duration::ZERO,
            consecutive_failures: 0,
            next_heartbeat_at: None,
            in_flight_epoch: None,
            heartbeat_sent_at: None,
            confirmed_at: None,
            last_poll_at: None,
            poll_expired: false,
        }
    }

    pub(super) fn identity(&self) -> &ConsumerGroupMetadata {
        &self.identity
    }

    /// Until when no other member can own this member's partitions.
    pub(super) fn lease_end(&self) -> Option<Instant> {
        Some(self.confirmed_at? + self.settings.lease())
    }

    pub(super) fn topics(&self) -> &BTreeSet<Str> {
        &self.topics
    }

    pub(super) fn is_unsubscribed(&self) -> bool {
        self.phase == Phase::Unsubscribed && self.pending_action.is_none()
    }

    pub(super) fn awaits_poll(&self) -> bool {
        self.poll_expired || matches!(self.phase, Phase::Failed { fatal: false })
    }

    /// Returns the next action, if there is one. The caller runs it in place of any action that is
    /// still running.
    pub(super) fn next(&mut self, now: Instant) -> Option<Action> {
        if self.pending_action.is_none() && self.is_poll_overdue(now) {
            self.on_poll_timeout();
        }
        if self.pending_action.is_none() && self.phase == Phase::Stable && !self.poll_expired {
            if self.member_epoch == JOIN_EPOCH && !self.owned_partitions.is_empty() {
                self.revoke(self.owned_partitions.clone(), AfterRevoke::Join);
            } else {
                self.reconcile();
            }
        }
        self.pending_action.take()
    }

    /// Returns a heartbeat request if one is due.
    pub(super) fn heartbeat(&mut self, now: Instant) -> Option<ConsumerGroupHeartbeatRequest> {
        if !self.should_heartbeat()
            || self.in_flight_epoch.is_some()
            || self.next_heartbeat_at.is_some_and(|at| at > now)
        {
            return None;
        }
        let is_full_heartbeat = self.needs_full_heartbeat || self.member_epoch == JOIN_EPOCH;
        let owned = (is_full_heartbeat || self.reported_partitions.as_ref() != Some(&self.owned_partitions))
            .then(|| self.owned_by_id());
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: match is_full_heartbeat {
                true => i32::try_from(self.settings.max_poll_interval.as_millis()).unwrap_or(i32::MAX),
                false => -1,
            },
            subscribed_topic_names: is_full_heartbeat.then(|| self.topics.iter().cloned().collect()),
            rack_id: self.settings.rack.clone().filter(|_| is_full_heartbeat),
            server_assignor: self.settings.remote_assignor.clone().filter(|_| is_full_heartbeat),
            topic_partitions: owned,
            ..self.request(self.member_epoch)
        };
        self.reported_partitions = Some(self.owned_partitions.clone());
        self.needs_full_heartbeat = false;
        (self.in_flight_epoch, self.heartbeat_sent_at) = (Some(self.member_epoch), Some(now));
        Some(request)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let heartbeat_deadline =
            self.next_heartbeat_at.filter(|_| self.should_heartbeat() && self.in_flight_epoch.is_none());
        let poll_deadline =
            self.last_poll_at.filter(|_| self.is_poll_timer_running()).map(|at| at + self.settings.max_poll_interval);
        [heartbeat_deadline, poll_deadline].into_iter().flatten().min()
    }

    pub(super) fn step(&mut self, now: Instant, event: Event) {
        match event {
            Event::Subscribed(topics) => self.on_subscribed(now, topics),
            Event::Unsubscribed => {
                self.topics.clear();
                if self.owned_partitions.is_empty() {
                    self.leave()
                } else {
                    self.revoke(self.owned_partitions.clone(), AfterRevoke::Leave)
                }
            }
            Event::Polled => self.on_polled(now),
            Event::Revoked => self.on_revoked(now),
            Event::Assigned => {
                self.last_poll_at = Some(now);
                if self.phase == Phase::Assigning {
                    self.phase = Phase::Stable;
                }
            }
            Event::TopicNames(names) => {
                // A lagging broker omits topics.
                let is_assigned = |id: &Uuid| self.assignment.iter().any(|topic| topic.topic_id == *id);
                self.topic_names.retain(|id, name| is_assigned(id) && !names.values().any(|other| other == name));
                self.topic_names.extend(names);
                self.names_resolved = true;
                if self.phase == Phase::ResolvingTopics {
                    self.phase = Phase::Stable;
                }
            }
            Event::ConsumerHeartbeat(result) => self.on_heartbeat_response(now, result),
            Event::CommitRejected(identity, error) if identity == self.identity && identity.generation >= 0 => {
                match error.code() {
                    // The heartbeat response carries the new epoch.
                    Some(ErrorCode::STALE_MEMBER_EPOCH) => self.next_heartbeat_at = Some(now),
                    _ => self.on_fenced(now),
                }
            }
            // Events of the classic protocol.
            Event::CommitRejected(..)
            | Event::PartitionCounts(_)
            | Event::Joined(_)
            | Event::Synced(_)
            | Event::ClassicHeartbeat(_) => {}
        }
    }

    fn on_subscribed(&mut self, now: Instant, topics: BTreeSet<Str>) {
        let changed = self.topics != topics;
        self.topics = topics;
        if self.phase == Phase::Unsubscribed {
            (self.phase, self.member_epoch) = (Phase::Stable, JOIN_EPOCH);
            self.last_poll_at = Some(now);
        }
        if changed {
            (self.needs_full_heartbeat, self.next_heartbeat_at) = (true, Some(now));
        }
    }

    fn on_polled(&mut self, now: Instant) {
        if self.last_poll_at.replace(now) == Some(now) {
            return;
        }
        self.poll_expired = false;
        if self.phase == (Phase::Failed { fatal: false }) {
            self.phase = Phase::Stable;
            self.next_heartbeat_at = Some(now + self.settings.retry_backoff.after(self.consecutive_failures.max(1)));
        }
    }

    fn on_revoked(&mut self, now: Instant) {
        self.last_poll_at = Some(now);
        let Phase::Revoking(revoked, after) = std::mem::replace(&mut self.phase, Phase::Stable) else { return };
        self.owned_partitions.retain(|partition| !revoked.contains(partition));
        // Other members are waiting for these partitions.
        self.next_heartbeat_at = Some(now);
        match after {
            AfterRevoke::Assign | AfterRevoke::Join => {}
            AfterRevoke::Leave => self.leave(),
        }
    }

    /// Takes the next step towards the target assignment.
    fn reconcile(&mut self) {
        if self.is_reconciled {
            return;
        }
        if !self.names_resolved && self.has_unnamed_topic() {
            self.phase = Phase::ResolvingTopics;
            self.pending_action = Some(Action::ResolveTopics(self.topics.clone()));
            return;
        }
        let all = self.assigned_partitions();
        let revoked: Vec<_> =
            self.owned_partitions.iter().filter(|assigned| !all.contains(assigned)).cloned().collect();
        if !revoked.is_empty() {
            return self.revoke(revoked, AfterRevoke::Assign);
        }
        self.is_reconciled = true;
        if self.has_unnamed_topic() && all == self.owned_partitions {
            return;
        }
        self.owned_partitions.clone_from(&all);
        self.phase = Phase::Assigning;
        self.pending_action = Some(Action::Assign(all));
    }

    fn revoke(&mut self, partitions: Vec<TopicPartition>, after: AfterRevoke) {
        self.pending_action =
            Some(Action::Revoke { partitions: partitions.clone(), lost: self.identity.generation < 0 });
        self.phase = Phase::Revoking(partitions, after);
    }

    fn on_heartbeat_response(&mut self, now: Instant, result: Result<ConsumerGroupHeartbeatResponse, Error>) {
        let Some(epoch) = self.in_flight_epoch.take() else { return };
        if epoch != self.member_epoch || !self.should_heartbeat() {
            return;
        }
        let context = || format!("heartbeat of group {}", self.settings.group_id);
        let error = match result {
            Ok(response) if !response.error_code.is_err() => {
                self.consecutive_failures = 0;
                (self.member_epoch, self.identity.generation) = (response.member_epoch, response.member_epoch);
                self.heartbeat_interval =
                    Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0));
                // Changes since the request was sent are reported immediately.
                if !self.needs_full_heartbeat && self.reported_partitions.as_ref() == Some(&self.owned_partitions) {
                    self.next_heartbeat_at = Some(now + self.settings.within_lease(self.heartbeat_interval));
                }
                self.on_assignment(response.assignment.map(|assignment| assignment.topic_partitions));
                return;
            }
            Ok(response) => match response.error_message {
                Some(message) => Error::broker(response.error_code, None, format!("{}: {message}", context())),
                None => Error::broker(response.error_code, None, context()),
            },
            Err(error) => error,
        };
        self.consecutive_failures += 1;
        self.needs_full_heartbeat = true;
        match error.code() {
            Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH) => self.on_fenced(now),
            _ if error.is_retryable() => {
                self.next_heartbeat_at = Some(now + self.settings.retry_backoff.after(self.consecutive_failures))
            }
            code => {
                let fatal = code == Some(ErrorCode::FENCED_INSTANCE_ID);
                self.reset_epoch();
                self.phase = Phase::Failed { fatal };
                self.pending_action = Some(Action::Fail { error, fatal });
                if fatal {
                    self.owned_partitions.clear();
                }
            }
        }
    }

    /// Handles the assignment of a successful heartbeat, which is `None` if it has not changed.
    fn on_assignment(&mut self, assignment: Option<AssignmentById>) {
        // The broker that did not know a topic's name may have been lagging.
        if assignment.is_some() || self.has_unnamed_topic() {
            (self.is_reconciled, self.names_resolved) = (false, false);
        }
        if let Some(assignment) = assignment {
            self.assignment = assignment;
        }
        // Until the member has reported a revocation, the rebalance timeout can remove it.
        let assigned = self.assigned_partitions();
        if self.reported_partitions.iter().flatten().all(|reported| assigned.binary_search(reported).is_ok()) {
            self.confirmed_at = self.heartbeat_sent_at;
        }
    }

    fn has_unnamed_topic(&self) -> bool {
        self.assignment.iter().any(|topic| !self.topic_names.contains_key(&topic.topic_id))
    }

    /// The coordinator's assignment, sorted, without the topics whose names are unknown.
    fn assigned_partitions(&self) -> Vec<TopicPartition> {
        let named = self
            .assignment
            .iter()
            .filter_map(|topic| Some((self.topic_names.get(&topic.topic_id)?, &topic.partitions)));
        let mut all: Vec<TopicPartition> = named
            .flat_map(|(name, assigned)| assigned.iter().map(|partition| TopicPartition::new(name.clone(), *partition)))
            .collect();
        all.sort();
        all
    }

    /// Handles being fenced or removed by the coordinator. Other members may own this member's
    /// partitions now, so it rejoins without any.
    fn on_fenced(&mut self, now: Instant) {
        tracing::debug!(group = %self.settings.group_id, "the coordinator has fenced or removed this member; rejoining");
        self.reset_epoch();
        self.next_heartbeat_at = Some(now);
    }

    fn reset_epoch(&mut self) {
        (self.member_epoch, self.identity.generation) = (JOIN_EPOCH, -1);
        (self.assignment, self.is_reconciled, self.reported_partitions) = (Vec::new(), true, None);
        self.needs_full_heartbeat = true;
    }

    fn leave(&mut self) {
        self.pending_action = leave_request(&self.settings.group_id, &self.identity).map(Action::LeaveConsumerGroup);
        self.reset_epoch();
        self.phase = Phase::Unsubscribed;
    }

    /// Leaves the group because the application is not polling, so that other members take over its
    /// partitions.
    fn on_poll_timeout(&mut self) {
        tracing::warn!(group = %self.settings.group_id, "the application did not poll within max.poll.interval.ms; leaving the group");
        self.pending_action = leave_request(&self.settings.group_id, &self.identity).map(Action::LeaveConsumerGroup);
        self.poll_expired = true;
        self.reset_epoch();
        self.phase = Phase::Stable;
    }

    fn is_poll_overdue(&self, now: Instant) -> bool {
        self.is_poll_timer_running() && self.last_poll_at.is_some_and(|at| now >= at + self.settings.max_poll_interval)
    }

    fn is_poll_timer_running(&self) -> bool {
        self.should_heartbeat() && self.identity.generation >= 0
    }

    fn should_heartbeat(&self) -> bool {
        // A member must revoke all partitions before it rejoins.
        let can_join = self.member_epoch != JOIN_EPOCH || self.owned_partitions.is_empty();
        !matches!(self.phase, Phase::Unsubscribed | Phase::Failed { .. }) && !self.poll_expired && can_join
    }

    /// Returns the owned partitions, keyed by topic id.
    fn owned_by_id(&self) -> AssignmentById {
        let mut topics = AssignmentById::new();
        for (id, name) in &self.topic_names {
            let owned = self.owned_partitions.iter().filter(|owned| owned.topic == *name).map(|owned| owned.partition);
            let partitions: Vec<i32> = owned.collect();
            if !partitions.is_empty() {
                topics.push(ConsumerGroupHeartbeatTopicPartitions { topic_id: *id, partitions });
            }
        }
        topics
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        request(&self.settings.group_id, &self.identity, member_epoch)
    }
}

fn request(group: &Str, identity: &ConsumerGroupMetadata, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.clone(),
        member_id: identity.member_id.clone(),
        member_epoch,
        instance_id: identity.group_instance_id.clone(),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

/// Builds the heartbeat that leaves the group; `None` for a non-member. A static member keeps its
/// partitions for the broker's `session.timeout.ms`.
pub(super) fn leave_request(group: &Str, identity: &ConsumerGroupMetadata) -> Option<ConsumerGroupHeartbeatRequest> {
    let epoch = if identity.group_instance_id.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
    (identity.generation >= 0).then(|| request(group, identity, epoch))
}

#[cfg(test)]
mod tests;
