//! The coordinator of a classic group, without static members.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment};
use leat_protocol::messages::join_group::*;
use leat_protocol::messages::sync_group::*;
use leat_protocol::{Bytes, ErrorCode, Str};
use tokio::time::Instant;

use super::group::Owners;
use crate::simulation::ms;

#[derive(Default)]
pub(super) struct ClassicGroup {
    members: BTreeMap<Str, Member>,
    phase: Phase,
    generation: i32,
    last_member_id: u32,
}

/// The two phases of a rebalance have the time at which late members are removed.
#[derive(Default, Clone, Copy, PartialEq)]
enum Phase {
    #[default]
    Stable,
    Preparing(Instant),
    Completing(Instant),
}

struct Member {
    client_id: Str,
    protocol: JoinGroupRequestProtocol,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    heard_at: Instant,
    /// Whether the coordinator holds the request of the current phase. The session does not expire meanwhile.
    is_waiting: bool,
    join_response: Option<JoinGroupResponse>,
    assignment: Bytes,
}

impl ClassicGroup {
    /// Removes the members that are late. Returns whether there were any.
    pub(super) fn expire(&mut self) -> bool {
        let (now, count) = (Instant::now(), self.members.len());
        let is_overdue = matches!(self.phase, Phase::Preparing(end) | Phase::Completing(end) if end <= now);
        self.members.retain(|_, it| it.is_waiting || (!is_overdue && now < it.heard_at + it.session_timeout));
        let has_removed = self.members.len() < count;
        if has_removed {
            self.rebalance(None);
        }
        has_removed
    }

    /// Starts or continues a rebalance. It completes once all members have joined.
    fn rebalance(&mut self, joining: Option<&Str>) {
        let Some(timeout) = self.members.values().map(|member| member.rebalance_timeout).max() else {
            self.phase = Phase::Stable;
            return;
        };
        if !matches!(self.phase, Phase::Preparing(_)) {
            self.enter(Phase::Preparing(Instant::now() + timeout));
        }
        if let Some(id) = joining {
            self.members.get_mut(id).unwrap().is_waiting = true;
        }
        if self.members.values().any(|member| !member.is_waiting) {
            return;
        }
        self.enter(Phase::Completing(Instant::now() + timeout));
        self.generation += 1;
        let members = Vec::from_iter(self.members.iter().map(|(id, member)| JoinGroupResponseMember {
            member_id: id.clone(),
            group_instance_id: None,
            metadata: member.protocol.metadata.clone(),
        }));
        for (id, member) in &mut self.members {
            member.join_response = Some(JoinGroupResponse {
                generation_id: self.generation,
                protocol_name: Some(member.protocol.name.clone()),
                leader: members[0].member_id.clone(),
                member_id: id.clone(),
                members: members.clone(),
                ..Default::default()
            });
        }
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        for member in self.members.values_mut().filter(|member| member.is_waiting) {
            (member.is_waiting, member.heard_at) = (false, Instant::now());
        }
    }

    /// `None` while the response is held back.
    pub(super) fn join(
        &mut self,
        client_id: &Str,
        is_held: bool,
        mut request: JoinGroupRequest,
    ) -> Result<Option<JoinGroupResponse>, ErrorCode> {
        let id = request.member_id;
        let mut member = Member {
            client_id: client_id.clone(),
            protocol: request.protocols.remove(0),
            session_timeout: ms(request.session_timeout_ms as u64),
            rebalance_timeout: ms(request.rebalance_timeout_ms as u64),
            heard_at: Instant::now(),
            is_waiting: false,
            join_response: None,
            assignment: Bytes::new(),
        };
        if id.is_empty() {
            self.last_member_id += 1;
            let member_id = Str::from(format!("member-{:04}", self.last_member_id));
            self.members.insert(member_id.clone(), member);
            let error_code = ErrorCode::MEMBER_ID_REQUIRED;
            return Ok(Some(JoinGroupResponse { error_code, member_id, ..Default::default() }));
        }
        let known = self.members.get_mut(&id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if !is_held {
            std::mem::swap(known, &mut member);
            self.rebalance(Some(&id));
        }
        Ok(self.members[&id].join_response.clone())
    }

    /// `None` while the response is held back.
    pub(super) fn sync(&mut self, request: SyncGroupRequest, owners: &mut Owners) -> Result<Option<Bytes>, ErrorCode> {
        self.heartbeat(&request.member_id, request.generation_id)?;
        if self.phase != Phase::Stable {
            self.members.get_mut(&request.member_id).unwrap().is_waiting = true;
            if request.assignments.is_empty() {
                return Ok(None);
            }
            for SyncGroupRequestAssignment { member_id, assignment } in request.assignments {
                let member = self.members.get_mut(&member_id).unwrap();
                let decoded: ConsumerProtocolAssignment = consumer_protocol::read(assignment.clone()).unwrap();
                let partitions = decoded.assigned_partitions.into_iter().flat_map(|topic| topic.partitions);
                owners.extend(partitions.map(|partition| (partition, member.client_id.clone())));
                member.assignment = assignment;
            }
            self.enter(Phase::Stable);
        }
        Ok(Some(self.members[&request.member_id].assignment.clone()))
    }

    pub(super) fn heartbeat(&mut self, id: &Str, generation: i32) -> Result<(), ErrorCode> {
        self.current_member(id, generation)?.heard_at = Instant::now();
        if matches!(self.phase, Phase::Preparing(_)) { Err(ErrorCode::REBALANCE_IN_PROGRESS) } else { Ok(()) }
    }

    pub(super) fn check_commit(&mut self, id: &Str, generation: i32) -> Result<(), ErrorCode> {
        if generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        self.current_member(id, generation)?;
        if matches!(self.phase, Phase::Completing(_)) { Err(ErrorCode::REBALANCE_IN_PROGRESS) } else { Ok(()) }
    }

    pub(super) fn leave(&mut self, id: &Str) {
        if self.members.remove(id).is_some() {
            self.rebalance(None);
        }
    }

    fn current_member(&mut self, id: &Str, generation: i32) -> Result<&mut Member, ErrorCode> {
        let member = self.members.get_mut(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if generation == self.generation { Ok(member) } else { Err(ErrorCode::ILLEGAL_GENERATION) }
    }
}
