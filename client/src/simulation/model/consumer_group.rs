//! The coordinator of a consumer group (KIP-848), without static members.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_protocol::messages::consumer_group_heartbeat::*;
use leat_protocol::{ErrorCode, Str, Uuid};
use tokio::time::Instant;

use super::group::Owners;
use crate::simulation::{PARTITIONS, ms};

pub(in super::super) const SESSION_TIMEOUT: Duration = ms(6000);
const HEARTBEAT_INTERVAL_MS: i32 = 1000;

#[derive(Default)]
pub(super) struct ConsumerGroup {
    /// The newest member comes first, so that every join moves partitions.
    members: Vec<Member>,
    epoch: i32,
}

struct Member {
    id: Str,
    epoch: i32,
    previous_epoch: i32,
    rebalance_timeout: Duration,
    heard_at: Instant,
    assigned: BTreeSet<i32>,
    /// The partitions that the member has to release, and by when.
    revocation: Option<(BTreeSet<i32>, Instant)>,
}

impl Member {
    fn holds(&self, partition: i32) -> bool {
        self.assigned.contains(&partition) || self.revocation.iter().any(|(revoked, _)| revoked.contains(&partition))
    }
}

impl ConsumerGroup {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Removes the members that are late. Returns whether there were any.
    pub(super) fn expire(&mut self) -> bool {
        let now = Instant::now();
        self.remove(|it| it.heard_at + SESSION_TIMEOUT <= now || it.revocation.iter().any(|(_, end)| *end <= now))
    }

    fn remove(&mut self, is_removed: impl Fn(&Member) -> bool) -> bool {
        let has_removed = self.members.extract_if(.., |member| is_removed(member)).count() > 0;
        self.epoch += i32::from(has_removed);
        has_removed
    }

    pub(super) fn heartbeat(
        &mut self,
        client_id: &Str,
        topic_id: Uuid,
        request: ConsumerGroupHeartbeatRequest,
        owners: &mut Owners,
    ) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let (id, epoch) = (request.member_id, request.member_epoch);
        if epoch < 0 {
            self.remove(|member| member.id == id);
            return Ok(ConsumerGroupHeartbeatResponse { member_epoch: epoch, ..Default::default() });
        }
        if epoch == 0 && self.members.iter().all(|member| member.id != id) {
            let member = Member {
                id: id.clone(),
                epoch,
                previous_epoch: epoch,
                rebalance_timeout: ms(request.rebalance_timeout_ms as u64),
                heard_at: Instant::now(),
                assigned: BTreeSet::new(),
                revocation: None,
            };
            self.members.insert(0, member);
            self.epoch += 1;
        }
        let index = self.members.iter().position(|member| member.id == id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let owned: Option<BTreeSet<i32>> =
            request.topic_partitions.map(|topics| topics.into_iter().flat_map(|topic| topic.partitions).collect());
        let member = &mut self.members[index];
        let has_released = owned.is_some_and(|owned| owned.is_subset(&member.assigned));
        let has_missed_response = epoch == member.previous_epoch && has_released;
        if epoch != 0 && epoch != member.epoch && !has_missed_response {
            return Err(ErrorCode::FENCED_MEMBER_EPOCH);
        }
        member.heard_at = Instant::now();
        member.revocation.take_if(|_| has_released);
        let before = member.assigned.clone();
        if member.revocation.is_none() {
            self.reconcile(index);
        }
        let Member { assigned, epoch, .. } = &self.members[index];
        owners.extend(assigned.iter().map(|partition| (*partition, client_id.clone())));
        let topic = ConsumerGroupHeartbeatTopicPartitions { topic_id, partitions: Vec::from_iter(assigned.clone()) };
        Ok(ConsumerGroupHeartbeatResponse {
            member_epoch: *epoch,
            heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
            assignment: (request.rebalance_timeout_ms >= 0 || *assigned != before)
                .then(|| ConsumerGroupHeartbeatAssignment { topic_partitions: vec![topic] }),
            ..Default::default()
        })
    }

    /// Revokes what a member has to release, or else gives it what the others have released.
    fn reconcile(&mut self, index: usize) {
        let target = BTreeSet::from_iter((0..PARTITIONS).filter(|it| *it as usize % self.members.len() == index));
        let free = Vec::from_iter(target.iter().filter(|it| !self.members.iter().any(|member| member.holds(**it))));
        let member = &mut self.members[index];
        let revoked = &member.assigned - &target;
        if !revoked.is_empty() {
            member.assigned = &member.assigned & &target;
            member.revocation = Some((revoked, Instant::now() + member.rebalance_timeout));
            return;
        }
        member.assigned.extend(free);
        if member.epoch != self.epoch {
            member.previous_epoch = std::mem::replace(&mut member.epoch, self.epoch);
        }
    }

    pub(super) fn check_commit(&self, id: &Str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self.members.iter().find(|member| member.id == *id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.epoch == epoch { Ok(()) } else { Err(ErrorCode::STALE_MEMBER_EPOCH) }
    }
}
