//! Committing, deleting and expiring offsets. Transactional offsets take effect when their
//! transaction commits.

use std::collections::BTreeMap;

use leat_protocol::{ErrorCode, Str};

use super::classic::State;
use super::completion::{Completion, OffsetsResponder};
use super::machine::{Entry, Groups, Writes, push_write};
use super::membership::Membership;
use super::offsets::{self, Offsets};
use super::records::{Change, OffsetValue};
use super::request::{Commit, Offset, ReplySender};
use super::settings::Settings;
use crate::{Now, WriteTransaction};

impl Groups {
    pub(super) fn commit(
        &mut self,
        commit: Commit,
        reply: ReplySender<Result<(), ErrorCode>>,
        now: Now,
        writes: &mut Writes,
    ) {
        if let Err(code) = self.validate_offset_commit(&commit, now) {
            let _ = reply.send(Err(code));
            return;
        }
        let Commit { group: name, retention_ms, producer, offsets, .. } = commit;
        if offsets.is_empty() {
            let _ = reply.send(Ok(()));
            return;
        }
        let entry = self.entry(&name, now);
        let expire_timestamp_ms = retention_ms.map_or(-1, |retention_ms| now.wall_ms.saturating_add(retention_ms));
        let changes = offsets.into_iter().map(|offset| {
            let value = OffsetValue {
                offset: offset.offset,
                leader_epoch: offset.leader_epoch,
                metadata: offset.metadata,
                commit_timestamp_ms: now.wall_ms,
                expire_timestamp_ms,
                topic_id: offset.topic_id,
            };
            (offset.topic, offset.partition, Some(value))
        });
        let transaction = producer.map(|(producer_id, producer_epoch)| WriteTransaction {
            producer_id,
            producer_epoch,
            marker: None,
            marker_check: None,
        });
        entry.write_offsets(&name, changes.collect(), transaction, OffsetsResponder::OffsetCommit(reply), writes);
        self.refresh_or_remove_group(&name);
    }

    fn validate_offset_commit(&mut self, commit: &Commit, now: Now) -> Result<(), ErrorCode> {
        let has_capacity = self.has_capacity();
        let Some(entry) = self.groups.get_mut(&commit.group) else {
            return match commit.caller.generation {
                // A consumer with manual assignment, or an administrator: the commit creates the
                // group.
                ..0 if has_capacity => Ok(()),
                ..0 => Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE),
                _ if commit.supports_member_epochs => Err(ErrorCode::GROUP_ID_NOT_FOUND),
                _ => Err(ErrorCode::ILLEGAL_GENERATION),
            };
        };
        let is_transactional = commit.producer.is_some();
        match &mut entry.membership {
            Membership::Classic(group) => group.validate_offset_commit(&commit.caller, is_transactional, now)?,
            Membership::Consumer(group) => {
                let partitions = commit.offsets.iter().map(|offset| (offset.topic_id, offset.partition));
                let result = group.validate_offset_commit(&commit.caller, is_transactional, partitions);
                commit.adapt_to_version(result, group.uses_member_epoch(&commit.caller.member))?;
            }
            Membership::Share(_) => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Membership::Streams(group) => {
                let partitions = commit.offsets.iter().map(|offset| (&offset.topic, offset.partition));
                let result = group.validate_offset_commit(&commit.caller, is_transactional, partitions);
                commit.adapt_to_version(result, group.has_member(&commit.caller.member))?;
            }
        }
        match has_capacity || !needs_more_memory(&entry.offsets, &commit.offsets) {
            true => Ok(()),
            false => Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE),
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        name: &Str,
        offsets: Vec<(Str, i32)>,
        reply: ReplySender<Result<Vec<ErrorCode>, ErrorCode>>,
        writes: &mut Writes,
    ) {
        let entry = self.groups.get_mut(name).ok_or(ErrorCode::GROUP_ID_NOT_FOUND);
        let entry = entry.and_then(|entry| match &entry.membership {
            Membership::Classic(group) if group.state() != State::Empty && !group.uses_consumer_protocol() => {
                Err(ErrorCode::NON_EMPTY_GROUP)
            }
            // Other groups may have members: only the offsets of subscribed topics are protected,
            // below.
            _ => Ok(entry),
        });
        let entry = match entry {
            Ok(entry) => entry,
            Err(code) => return drop(reply.send(Err(code))),
        };
        let mut subscriptions = BTreeMap::new();
        let mut code = |topic: &Str| match *subscriptions
            .entry(topic.clone())
            .or_insert_with(|| entry.membership.is_subscribed(topic))
        {
            true => ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
            false => ErrorCode::NONE,
        };
        let codes: Vec<ErrorCode> = offsets.iter().map(|(topic, _)| code(topic)).collect();
        let allowed = offsets.into_iter().zip(&codes).filter(|(_, code)| !code.is_err()).map(|(key, _)| key);
        let existing = allowed.filter(|(topic, partition)| entry.offsets.contains(topic, *partition));
        let changes: Vec<_> = existing.map(|(topic, partition)| (topic, partition, None)).collect();
        if changes.is_empty() {
            return drop(reply.send(Ok(codes)));
        }
        entry.write_offsets(name, changes, None, OffsetsResponder::OffsetDelete(reply, codes), writes);
        self.refresh_or_remove_group(name);
    }

    /// Deletes the offsets of a deleted topic, so that a new topic of the same name starts without
    /// offsets.
    pub(super) fn on_topic_deleted(&mut self, topic: &Str, writes: &mut Writes) {
        for (name, entry) in &mut self.groups {
            let changes: Vec<_> =
                entry.offsets.partitions_of(topic).map(|index| (topic.clone(), index, None)).collect();
            if !changes.is_empty() {
                entry.write_offsets(name, changes, None, OffsetsResponder::NoCaller, writes);
            }
        }
    }

    /// Deletes offsets whose retention time is over, and groups that have neither members nor
    /// offsets left.
    pub(super) fn expire_offsets_and_groups(&mut self, now: Now, writes: &mut Writes) {
        let settings = self.settings.clone();
        for name in self.groups.keys().cloned().collect::<Vec<_>>() {
            let Some(entry) = self.groups.get_mut(&name) else { continue };
            // Share-partition state does not expire.
            if matches!(&entry.membership, Membership::Share(group) if !group.states().is_empty()) {
                continue;
            }
            let expired = entry.expired_offsets(now, &settings);
            if entry.membership.is_unused() && expired.len() == entry.offsets.keys().count() {
                tracing::info!(group = %name, offsets = expired.len(), "group expired");
                self.remove_and_write_tombstones(&name, None, writes);
                continue;
            }
            if !expired.is_empty() {
                tracing::info!(group = %name, offsets = expired.len(), "offsets expired");
                let changes = expired.into_iter().map(|(topic, partition)| (topic, partition, None)).collect();
                entry.write_offsets(&name, changes, None, OffsetsResponder::NoCaller, writes);
            }
            self.refresh_or_remove_group(&name);
        }
    }
}

impl Commit {
    /// Adapts the result of validating a member epoch to a request version that knows only
    /// generations. Its client treats STALE_MEMBER_EPOCH as fatal.
    fn adapt_to_version(&self, result: Result<(), ErrorCode>, uses_member_epoch: bool) -> Result<(), ErrorCode> {
        match result {
            _ if self.supports_member_epochs => result,
            // A producer's version says nothing about its consumer's, but a consumer's own does.
            _ if uses_member_epoch && self.producer.is_none() => Err(ErrorCode::UNSUPPORTED_VERSION),
            Err(ErrorCode::STALE_MEMBER_EPOCH) => Err(ErrorCode::ILLEGAL_GENERATION),
            _ => result,
        }
    }
}

/// Whether a commit needs more memory than the offsets that it replaces.
fn needs_more_memory(current: &Offsets, commit: &[Offset]) -> bool {
    // If the commit lists a partition twice, the last offset wins.
    let metadata: BTreeMap<(&Str, i32), &Str> =
        commit.iter().map(|offset| ((&offset.topic, offset.partition), &offset.metadata)).collect();
    let old_bytes: usize = metadata.keys().map(|(topic, partition)| current.offset_bytes(topic, *partition)).sum();
    let new_bytes: usize = metadata.values().map(|value| offsets::estimated_offset_bytes(value)).sum();
    new_bytes > old_bytes
}

impl Entry {
    /// Writes offset changes to the log, as part of `transaction` if it is set.
    fn write_offsets(
        &mut self,
        name: &Str,
        changes: Vec<(Str, i32, Option<OffsetValue>)>,
        transaction: Option<WriteTransaction>,
        responder: OffsetsResponder,
        writes: &mut Writes,
    ) {
        let records = changes.iter().map(|(topic, partition, value)| Change::Offset {
            group: name.clone(),
            topic: topic.clone(),
            partition: *partition,
            value: value.clone(),
        });
        let records: Vec<Change> = records.collect();
        changes.iter().for_each(|(topic, partition, _)| self.offsets.start_change(topic, *partition));
        let producer_id = transaction.map(|transaction| transaction.producer_id);
        let completion =
            Completion::Offsets { group: name.clone(), incarnation: self.incarnation, changes, producer_id, responder };
        push_write(writes, records, transaction, completion);
    }

    /// Returns the offsets whose retention has elapsed. Retention starts when the group becomes
    /// empty, or at a later commit. It starts at the commit if the group never had members, or if
    /// it is stable and no longer subscribes to the topic.
    fn expired_offsets(&self, now: Now, settings: &Settings) -> Vec<(Str, i32)> {
        let empty_since_ms = match &self.membership {
            Membership::Classic(group) => match (group.protocol_type(), group.state()) {
                (None, _) => None,
                (Some(_), State::Empty) => group.state_timestamp_ms(),
                (Some(_), State::Stable) if group.uses_consumer_protocol() => None,
                (Some(_), _) => return Vec::new(),
            },
            Membership::Consumer(group) => group.empty_since_ms(),
            Membership::Share(_) => None,
            Membership::Streams(group) => group.empty_since_ms(),
        };
        self.expired_offsets_since(empty_since_ms, now, settings)
    }

    fn expired_offsets_since(&self, empty_since_ms: Option<i64>, now: Now, settings: &Settings) -> Vec<(Str, i32)> {
        let is_expired = |value: &OffsetValue| match value.expire_timestamp_ms {
            0.. => now.earliest_ms() >= value.expire_timestamp_ms,
            _ => {
                let start_ms = value.commit_timestamp_ms.max(empty_since_ms.unwrap_or(i64::MIN));
                now.earliest_ms().saturating_sub(start_ms) >= settings.offsets_retention_ms
            }
        };
        let mut subscriptions = BTreeMap::new();
        let expired = self.offsets.stable_offsets().filter(|(topic, _, value)| {
            is_expired(value) && !*subscriptions.entry(*topic).or_insert_with(|| self.membership.is_subscribed(topic))
        });
        expired.map(|(topic, index, _)| (topic.clone(), index)).collect()
    }
}
