//! One share group (KIP-932) as a state machine: its members, their assignments, and the group's
//! state for each partition. No I/O, no clock.
//!
//! Several members may fetch from one partition, whose leader distributes the records. An
//! assignment change therefore needs no reconciliation, and a member that learns of it late does no
//! harm. A heartbeat gets its response once all earlier writes are committed.

mod machine;
mod messages;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leat_config::group::{Reset, ShareConfig};
use leat_metadata::Image;
use leat_protocol::{ErrorCode, Str, Uuid};

use super::Settings;
use super::consumer::subscription::SubscriptionMetadata;
use super::consumer::{HeartbeatResponse, Partitions};
use super::records::{Change, ShareGroupValue};
use crate::Now;
use crate::groups::error::HeartbeatError;
use crate::share_partition::Snapshot;

pub(super) use self::machine::tombstones;
pub use self::machine::{ShareOffsetsChange, ShareStateRequest};
pub use self::messages::{
    describe_share_group, describe_share_offsets, parse_share_heartbeat, plan_alter_offsets, plan_delete_offsets,
    share_heartbeat_response,
};

/// Estimated memory of a member without its strings and partitions. `PARTITION_BYTES` is added per
/// partition.
const MEMBER_OVERHEAD_BYTES: usize = 256;
const PARTITION_BYTES: usize = 48;

/// How long a new group waits for more members, unless `group.initial.rebalance.delay.ms` is less.
const INITIAL_DELAY_MS_MAX: u64 = 1000;

/// A heartbeat request. Fields that are `None` are unchanged since the previous one.
#[derive(Debug)]
pub struct ShareHeartbeat {
    pub member: Str,
    /// The member epoch: 0 joins, -1 leaves.
    pub epoch: i32,
    pub rack: Option<Str>,
    pub topics: Option<BTreeSet<Str>>,
    pub client_id: Str,
    pub client_host: Str,
    /// The cluster metadata, to resolve subscriptions.
    pub image: Arc<Image>,
    pub config: ShareConfig,
}

/// The metadata that a member reports in its heartbeats.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ShareMemberMetadata {
    pub rack: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    pub topics: BTreeSet<Str>,
}

/// A share group member.
#[derive(Debug, Default)]
pub struct ShareMember {
    pub metadata: ShareMemberMetadata,
    /// Heartbeats may carry this epoch or the previous one, because the response with the newer one
    /// may be lost.
    pub epoch: i32,
    previous_epoch: i32,
    /// The partitions that the member may fetch from.
    pub assigned: Partitions,
    session_deadline_ms: u64,
}

/// The members and per-partition state of one share group.
#[derive(Debug, Default)]
pub struct ShareGroup {
    /// Incremented whenever the members, their subscriptions or the subscribed topics change.
    epoch: i32,
    members: BTreeMap<Str, ShareMember>,
    subscriptions: SubscriptionMetadata,
    /// Share-partition state by topic and partition, written by the partitions' leaders.
    states: BTreeMap<(Uuid, i32), Snapshot>,
    /// The partition count of each topic when the group first subscribed to it. Partitions that
    /// were added later start at offset 0, regardless of `share.auto.offset.reset` (KAFKA-20742).
    initial_partition_counts: BTreeMap<Uuid, i32>,
    /// Members receive no partitions before this time.
    first_assignment_ms: u64,
    next_tick_ms: u64,
    /// Estimated memory.
    bytes: usize,
}

impl ShareMember {
    fn bytes(&self, id: &str) -> usize {
        let ShareMemberMetadata { rack, client_id, client_host, topics } = &self.metadata;
        let strings: usize = rack.iter().chain([client_id, client_host]).chain(topics).map(|string| string.len()).sum();
        let partitions: usize = self.assigned.values().map(BTreeSet::len).sum();
        MEMBER_OVERHEAD_BYTES + 2 * id.len() + strings + partitions * PARTITION_BYTES
    }
}

impl ShareGroup {
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    pub fn members(&self) -> impl Iterator<Item = (&Str, &ShareMember)> {
        self.members.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Kafka's name for the group's state.
    pub fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    /// The group's state for each partition that it has read.
    pub fn states(&self) -> &BTreeMap<(Uuid, i32), Snapshot> {
        &self.states
    }

    /// Whether a partition was added to its topic after the group had subscribed. The group starts
    /// there at offset 0.
    fn is_added_partition(&self, topic_id: Uuid, partition: i32) -> bool {
        self.initial_partition_counts.get(&topic_id).is_some_and(|count| partition >= *count)
    }

    /// Whether the group has subscribed to the topic, or has offsets in it.
    fn knows_topic(&self, topic_id: Uuid) -> bool {
        self.initial_partition_counts.contains_key(&topic_id) || self.states.keys().any(|(id, _)| *id == topic_id)
    }

    pub fn next_tick_ms(&self) -> u64 {
        self.next_tick_ms
    }

    pub fn bytes(&self) -> usize {
        let states: usize = self.states.values().map(Snapshot::bytes).sum();
        self.bytes + states + self.initial_partition_counts.len() * PARTITION_BYTES
    }

    /// Handles a heartbeat.
    pub(super) fn heartbeat(
        &mut self,
        group: &Str,
        heartbeat: ShareHeartbeat,
        settings: &Settings,
        now: Now,
        changes: &mut Vec<Change>,
    ) -> Result<HeartbeatResponse, HeartbeatError> {
        if heartbeat.epoch < 0 {
            if !self.remove_member(group, &heartbeat.member, changes) {
                return Err(HeartbeatError::new(ErrorCode::UNKNOWN_MEMBER_ID, "The group has no such member."));
            }
            return Ok(HeartbeatResponse {
                member: heartbeat.member,
                epoch: heartbeat.epoch,
                interval_ms: 0,
                assignment: None,
                lease: None,
            });
        }
        match self.members.get(&heartbeat.member) {
            None if heartbeat.epoch > 0 => {
                return Err(HeartbeatError::new(ErrorCode::UNKNOWN_MEMBER_ID, "The group has no such member."));
            }
            None if self.members.len() >= settings.share_max_size => {
                return Err(HeartbeatError::new(
                    ErrorCode::GROUP_MAX_SIZE_REACHED,
                    "The group has reached group.share.max.size members.",
                ));
            }
            Some(member) if heartbeat.epoch > member.epoch || (1..member.previous_epoch).contains(&heartbeat.epoch) => {
                return Err(HeartbeatError::new(ErrorCode::FENCED_MEMBER_EPOCH, "The member must rejoin."));
            }
            _ => {}
        }
        // The first member would otherwise take the whole backlog. A group that starts at the end has
        // none, and would miss the records of the delay.
        if self.epoch == 0 && heartbeat.config.reset != Reset::Latest {
            self.first_assignment_ms = now.monotonic_ms + settings.initial_rebalance_delay_ms.min(INITIAL_DELAY_MS_MAX);
        }
        let mut member = self.take_member(&heartbeat.member).unwrap_or_default();
        let is_joining = member.epoch == 0;
        let is_full = heartbeat.topics.is_some();
        let metadata = ShareMemberMetadata {
            rack: heartbeat.rack.or_else(|| member.metadata.rack.clone()),
            client_id: heartbeat.client_id,
            client_host: heartbeat.client_host,
            topics: heartbeat.topics.unwrap_or_else(|| member.metadata.topics.clone()),
        };
        let subscription_changed = is_joining || metadata.topics != member.metadata.topics;
        if is_joining || metadata != member.metadata {
            member.metadata = metadata.clone();
            changes.push(Change::ShareMember {
                group: group.clone(),
                member: heartbeat.member.clone(),
                value: Some(metadata),
            });
        }
        member.session_deadline_ms = now.monotonic_ms.saturating_add(heartbeat.config.session_ms);
        self.next_tick_ms = self.next_tick_ms.min(member.session_deadline_ms);
        let previous_assignment = member.assigned.clone();
        self.insert_member(heartbeat.member.clone(), member);
        if subscription_changed {
            self.subscriptions.invalidate();
        }
        let topics = self.members.values().map(|member| (&member.metadata.topics, None));
        let topics_changed = self.subscriptions.refresh(&heartbeat.image, topics);
        let has_unsaved_partition_counts = self.record_initial_partition_counts();
        if has_unsaved_partition_counts && !topics_changed && !subscription_changed {
            changes.push(self.group_record(group));
        }
        if topics_changed || subscription_changed {
            self.bump_epoch(group, changes);
            self.assign();
        } else if self.members.values().all(|member| member.assigned.is_empty()) {
            // The group was just loaded from the log, which stores no assignments.
            self.assign();
        }
        let epoch = self.epoch;
        let mut member = self.take_member(&heartbeat.member).unwrap_or_default();
        if member.epoch != epoch {
            (member.previous_epoch, member.epoch) = (if heartbeat.epoch == 0 { epoch } else { member.epoch }, epoch);
        }
        // A member that sends an older epoch has not received the assignment of this one. One that
        // repeats its subscription may have missed a response.
        let mut assignment = (is_full || heartbeat.epoch != epoch || member.assigned != previous_assignment)
            .then(|| member.assigned.clone());
        self.insert_member(heartbeat.member.clone(), member);
        let mut interval_ms = heartbeat.config.heartbeat_ms;
        if let delay_ms @ 1.. = self.first_assignment_ms.saturating_sub(now.monotonic_ms) {
            (assignment, interval_ms) = (Some(Partitions::new()), interval_ms.min(delay_ms));
            // With an old epoch, the member receives its assignment from the next coordinator too.
            self.bump_epoch(group, changes);
        }
        Ok(HeartbeatResponse { member: heartbeat.member, epoch, interval_ms, assignment, lease: None })
    }

    /// Removes members whose session has expired.
    pub(super) fn tick(&mut self, group: &Str, now: Now, changes: &mut Vec<Change>) {
        if now.monotonic_ms < self.next_tick_ms {
            return;
        }
        let expired = self.members.iter().filter(|(_, member)| member.session_deadline_ms <= now.monotonic_ms);
        for id in expired.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            tracing::info!(%group, member = %id, "removing a share group member whose session expired");
            self.remove_member(group, &id, changes);
        }
        self.next_tick_ms = self.members.values().map(|member| member.session_deadline_ms).min().unwrap_or(u64::MAX);
    }

    /// Starts the session timeout of every member.
    pub(super) fn start(&mut self, now: Now, session_timeout_ms: u64) {
        self.members.values_mut().for_each(|member| member.session_deadline_ms = now.monotonic_ms + session_timeout_ms);
        self.next_tick_ms = if self.members.is_empty() { u64::MAX } else { now.monotonic_ms + session_timeout_ms };
    }

    fn remove_member(&mut self, group: &Str, id: &Str, changes: &mut Vec<Change>) -> bool {
        if self.take_member(id).is_none() {
            return false;
        }
        changes.push(Change::ShareMember { group: group.clone(), member: id.clone(), value: None });
        self.bump_epoch(group, changes);
        self.assign();
        true
    }

    fn bump_epoch(&mut self, group: &Str, changes: &mut Vec<Change>) {
        self.epoch += 1;
        changes.push(self.group_record(group));
    }

    fn group_record(&self, group: &Str) -> Change {
        let initial_partition_counts = self.initial_partition_counts.clone();
        let value =
            ShareGroupValue { epoch: self.epoch, metadata_hash: self.subscriptions.hash(), initial_partition_counts };
        Change::ShareGroup { group: group.clone(), value: Some(value) }
    }

    /// Records the partition counts of newly subscribed topics. Returns whether there were any.
    fn record_initial_partition_counts(&mut self) -> bool {
        let old_topic_count = self.initial_partition_counts.len();
        for topic in self.subscriptions.topics().values() {
            self.initial_partition_counts.entry(topic.id).or_insert_with(|| {
                // If an administrator or an earlier release has given the group offsets in the
                // topic, the initial count is unknown. Use 0, so that all other partitions start at
                // offset 0 and skip no records.
                let has_offsets = self.states.range((topic.id, 0)..=(topic.id, i32::MAX)).next().is_some();
                if has_offsets { 0 } else { topic.partition_count }
            });
        }
        self.initial_partition_counts.len() > old_topic_count
    }

    /// Assigns the same number of members to every partition, and at least one partition of each
    /// subscribed topic to every member.
    fn assign(&mut self) {
        let mut assignments: BTreeMap<Str, Partitions> = BTreeMap::new();
        for (name, topic) in self.subscriptions.topics() {
            let subscribers = self.members.iter().filter(|(_, member)| member.metadata.topics.contains(name));
            let subscribers: Vec<&Str> = subscribers.map(|(id, _)| id).collect();
            let partitions = usize::try_from(topic.partition_count).unwrap_or(0);
            if subscribers.is_empty() || partitions == 0 {
                continue;
            }
            let slots = partitions * subscribers.len().div_ceil(partitions);
            for (index, id) in subscribers.iter().enumerate() {
                let range = index * slots / subscribers.len()..(index + 1) * slots / subscribers.len();
                let range = range.filter_map(|slot| i32::try_from(slot % partitions).ok());
                assignments.entry((*id).clone()).or_default().insert(topic.id, range.collect());
            }
        }
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            if let Some(mut member) = self.take_member(&id) {
                member.assigned = assignments.remove(&id).unwrap_or_default();
                self.insert_member(id, member);
            }
        }
    }

    fn insert_member(&mut self, id: Str, member: ShareMember) {
        self.bytes += member.bytes(&id);
        self.members.insert(id, member);
    }

    fn take_member(&mut self, id: &Str) -> Option<ShareMember> {
        let member = self.members.remove(id)?;
        self.bytes -= member.bytes(id);
        Some(member)
    }

    /// Replays a record of the log.
    pub(super) fn restore(&mut self, change: Change) {
        match change {
            Change::ShareGroup {
                value: Some(ShareGroupValue { epoch, metadata_hash, initial_partition_counts }),
                ..
            } => {
                (self.epoch, self.subscriptions, self.initial_partition_counts) =
                    (epoch, SubscriptionMetadata::from_hash(metadata_hash), initial_partition_counts);
                // Member epochs are not persisted, so any epoch up to the group's is accepted.
                self.members.values_mut().for_each(|member| member.epoch = epoch);
            }
            Change::ShareMember { member, value, .. } => {
                self.take_member(&member);
                if let Some(metadata) = value {
                    let epoch = self.epoch.max(1);
                    self.insert_member(member, ShareMember { metadata, epoch, ..ShareMember::default() });
                }
            }
            Change::ShareState { topic_id, partition, value, .. } => {
                match value {
                    Some(state) => self.states.insert((topic_id, partition), state),
                    None => self.states.remove(&(topic_id, partition)),
                };
            }
            _ => {}
        }
    }
}
