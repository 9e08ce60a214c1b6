//! How a member handles the coordinator's responses.

use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment};
use leat_protocol::messages::{HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};
use leat_protocol::{Bytes, ErrorCode};
use tokio::time::Instant;

use super::super::assignor::{Subscriber, flatten};
use super::{Action, AfterRevoke, ClassicMembership, Phase};
use crate::committed::ConsumerGroupMetadata;
use crate::{Error, TopicPartition};

impl ClassicMembership {
    pub(super) fn on_join_response(&mut self, now: Instant, result: Result<JoinGroupResponse, Error>) {
        if !matches!(self.phase, Phase::Joining) {
            return;
        }
        let response = match result {
            Ok(response) if !response.error_code.is_err() => response,
            Ok(response) if response.error_code == ErrorCode::MEMBER_ID_REQUIRED => {
                self.identity.member_id = response.member_id;
                self.pending_action = Some(Action::Join(self.join_request()));
                return;
            }
            Ok(response) => {
                return self.on_join_failed(now, Error::broker(response.error_code, None, self.error_context("join")));
            }
            Err(error) => return self.on_join_failed(now, error),
        };
        let name = response.protocol_name.as_deref().unwrap_or_default();
        let Some(assignor) = self.settings.assignors.iter().find(|assignor| assignor.name() == name).cloned() else {
            let error = Error::broker(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, None, self.error_context("join"));
            return self.on_join_failed(now, error);
        };
        self.selected_assignor = Some(assignor);
        self.identity.generation = response.generation_id;
        self.identity.member_id = response.member_id;
        self.next_heartbeat_at = Some(now + self.settings.within_lease(self.settings.heartbeat_interval));
        self.leader_snapshot = None;
        if response.leader != self.identity.member_id {
            return self.sync(Vec::new());
        }
        match response.members.into_iter().map(decode_member).collect::<Result<Vec<_>, _>>() {
            Ok(members) => {
                self.watched_topics = members.iter().flat_map(|member| member.topics.iter().cloned()).collect();
                self.phase = Phase::Counting { members, skip_assignment: response.skip_assignment };
                self.pending_action = Some(Action::CountPartitions(self.watched_topics.clone()));
            }
            Err(error) => self.fail(Error::corrupt(self.error_context("a member's subscription"), error)),
        }
    }

    pub(super) fn on_sync_response(&mut self, now: Instant, result: Result<SyncGroupResponse, Error>) {
        if !matches!(self.phase, Phase::Syncing) {
            return;
        }
        let response = match result {
            Ok(response) if response.error_code.is_err() => {
                return self.on_join_failed(now, Error::broker(response.error_code, None, self.error_context("sync")));
            }
            Ok(response) => response,
            Err(error) => return self.on_join_failed(now, error),
        };
        let Some(assignor) = self.selected_assignor.clone() else { return self.schedule_join() };
        let all = match decode_assignment(response.assignment) {
            Ok(all) => all,
            Err(error) => return self.fail(Error::corrupt(self.error_context("the assignment"), error)),
        };
        if all.iter().any(|partition| !self.topics.contains(&partition.topic)) {
            self.rejoin_reason = Some("the assignment is not for the current subscription");
            return self.schedule_join();
        }
        self.confirmed_at = self.confirmed_at.max(self.sync_sent_at);
        self.last_assignment = Some((assignor.name().into(), all.clone(), self.identity.generation));
        let revoked: Vec<_> = self.owned_partitions.iter().filter(|owned| !all.contains(owned)).cloned().collect();
        if revoked.is_empty() { self.assign(all) } else { self.revoke(revoked, AfterRevoke::Assign(all)) }
    }

    pub(super) fn on_heartbeat_response(&mut self, now: Instant, result: Result<HeartbeatResponse, Error>) {
        let Some(generation) = self.in_flight_generation.take() else { return };
        self.next_heartbeat_at = Some(now + self.settings.within_lease(self.settings.heartbeat_interval));
        if generation != self.identity.generation {
            return;
        }
        // A rebalance has a timeout only for the members that have not joined it.
        let is_joining = matches!(self.phase, Phase::Joining);
        let confirms = |code| code == ErrorCode::NONE || (code == ErrorCode::REBALANCE_IN_PROGRESS && is_joining);
        let error = match result {
            Ok(response) if confirms(response.error_code) => {
                self.confirmed_at = self.confirmed_at.max(self.heartbeat_sent_at);
                return;
            }
            Ok(response) => Error::broker(response.error_code, None, self.error_context("heartbeat")),
            Err(error) => error,
        };
        if error.is_retryable() {
            self.next_heartbeat_at = Some(now + self.settings.retry_backoff.after(1));
        } else {
            self.on_member_error(error);
        }
    }

    pub(super) fn on_commit_rejected(&mut self, identity: ConsumerGroupMetadata, error: Error) {
        if identity == self.identity && identity.generation >= 0 {
            self.on_member_error(error);
        }
    }

    /// Handles a membership error from a heartbeat or a commit.
    fn on_member_error(&mut self, error: Error) {
        let is_joining = matches!(self.phase, Phase::Joining | Phase::Counting { .. } | Phase::Syncing);
        match error.code() {
            // The member is part of this rebalance. If it is a later one, the next heartbeat tells.
            Some(ErrorCode::REBALANCE_IN_PROGRESS) if is_joining => {}
            Some(ErrorCode::REBALANCE_IN_PROGRESS) => self.request_rejoin("the group is rebalancing"),
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
                self.reset_generation(true);
                self.request_rejoin("the coordinator does not know the member");
            }
            // The response to the join, which has the new generation, is on its way.
            Some(ErrorCode::ILLEGAL_GENERATION) if matches!(self.phase, Phase::Joining) => {}
            Some(ErrorCode::ILLEGAL_GENERATION) => {
                self.reset_generation(false);
                self.request_rejoin("the member's generation is stale");
            }
            _ => self.fail(error),
        }
    }

    /// Handles a failed JoinGroup or SyncGroup request.
    fn on_join_failed(&mut self, now: Instant, error: Error) {
        tracing::debug!(%error, group = %self.settings.group_id, "not a member yet");
        match error.code() {
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => self.reset_generation(true),
            Some(ErrorCode::ILLEGAL_GENERATION) => self.reset_generation(false),
            Some(ErrorCode::REBALANCE_IN_PROGRESS) => {}
            _ if error.is_retryable() => {}
            _ => return self.fail(error),
        }
        self.back_off(now);
        if self.consecutive_failures == 1 && !error.is_retryable() {
            self.retry_at = None;
        }
    }

    fn error_context(&self, operation: &str) -> String {
        format!("{operation} of group {}", self.settings.group_id)
    }
}

fn decode_member(
    member: leat_protocol::messages::JoinGroupResponseMember,
) -> Result<Subscriber, leat_protocol::wire::Error> {
    let subscription = consumer_protocol::read(member.metadata)?;
    Ok(Subscriber::new(member.member_id, member.group_instance_id, subscription))
}

fn decode_assignment(bytes: Bytes) -> Result<Vec<TopicPartition>, leat_protocol::wire::Error> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let assignment: ConsumerProtocolAssignment = consumer_protocol::read(bytes)?;
    Ok(flatten(&assignment.assigned_partitions))
}
