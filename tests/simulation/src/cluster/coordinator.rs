//! Drives a group coordinator as its actor does: the leader loads it from the log, and drops it
//! with all its state when a write is lost. Consumers commit increasing offsets and retry until
//! they get a response.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use bytes::BytesMut;
use leat_coordinator::groups::{Commit, GroupMemberIdentity, Groups, Offset, Request, Settings};
use leat_coordinator::{Now, StateMachine, Write};
use leat_protocol::records::{BatchHeader, Builder, Compression, records};
use leat_protocol::{ErrorCode, Str};
use leat_replica::{Acks, Event, ProposalOutcome};
use leat_storage::GroupId;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::super::disk::BATCH_BYTES_MAX;
use super::InjectedBug;
use super::node::{Coordinator, Node, Token};
use super::world::{COORDINATOR_PARTITION, EVENTS, World, trace};

/// Steps after which a commit without a response is retried.
const REQUEST_TIMEOUT_STEPS: u32 = 500;

/// The topic whose offsets are committed.
const TOPIC: Str = Str::from_static("events");

/// A consumer group that commits the offsets 1, 2, 3 and so on, one at a time.
#[derive(Debug)]
pub(super) struct Committer {
    group: Str,
    acknowledged_offset: i64,
    final_offset: i64,
    coordinator_node: usize,
    pending: Option<(oneshot::Receiver<Result<(), ErrorCode>>, u32)>,
}

impl Committer {
    pub(super) fn new(number: usize, commit_count: u32) -> Committer {
        Committer {
            group: format!("group-{number}").into(),
            acknowledged_offset: 0,
            final_offset: commit_count.into(),
            coordinator_node: number,
            pending: None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.acknowledged_offset == self.final_offset
    }

    /// Limits the group to a few more commits, and stops waiting for a response from the fault
    /// phase.
    pub(super) fn wind_down(&mut self) {
        self.final_offset = self.final_offset.min(self.acknowledged_offset + 3);
        self.pending = None;
    }

    /// Polls the response to the last commit. Returns false while it is pending.
    fn poll_response(&mut self, now: u32) -> bool {
        let Some((response, sent_step)) = &mut self.pending else { return true };
        match response.try_recv() {
            Ok(Ok(())) => self.acknowledged_offset += 1,
            Err(TryRecvError::Empty) if now - *sent_step < REQUEST_TIMEOUT_STEPS => return false,
            Ok(Err(_)) | Err(_) => self.coordinator_node += 1,
        }
        self.pending = None;
        true
    }
}

impl World {
    /// A random consumer polls its pending commit and sends the next one.
    pub(super) fn commit(&mut self) -> Result<(), String> {
        let committer_index = self.random.below(self.committers.len());
        let previous_offset = self.committers[committer_index].acknowledged_offset;
        if !self.committers[committer_index].poll_response(self.now) || self.committers[committer_index].is_done() {
            return Ok(());
        }
        let current_coordinator = if self.faults_disabled { self.random_coordinator() } else { None };
        let node_index =
            current_coordinator.unwrap_or(self.committers[committer_index].coordinator_node % self.nodes.len());
        let committer = &mut self.committers[committer_index];
        self.summary.offset_commits += committer.acknowledged_offset.abs_diff(previous_offset);
        let (reply, response) = oneshot::channel();
        committer.pending = Some((response, self.now));
        let offset = Offset {
            topic: TOPIC,
            topic_id: EVENTS,
            partition: 0,
            offset: committer.acknowledged_offset + 1,
            leader_epoch: -1,
            metadata: Str::default(),
        };
        let commit = Commit {
            group: committer.group.clone(),
            caller: GroupMemberIdentity { generation: -1, ..GroupMemberIdentity::default() },
            supports_member_epochs: false,
            retention_ms: None,
            producer: None,
            offsets: vec![offset],
        };
        self.send_to_coordinator(node_index, Request::Commit { commit, reply }).map(drop)
    }

    /// Passes a request to a node's coordinator. If there is none, returns false and drops the
    /// request, which closes its reply channel.
    pub(super) fn send_to_coordinator(&mut self, node_index: usize, request: Request) -> Result<bool, String> {
        let now = now(&self.nodes[node_index], self.now);
        let node = &mut self.nodes[node_index];
        let coordinator = node.replicas.get_mut(&COORDINATOR_PARTITION).and_then(|hosted| hosted.coordinator.as_mut());
        let Some(coordinator) = coordinator.filter(|_| node.is_up && self.now >= node.resume_step) else {
            return Ok(false);
        };
        let mut writes = Vec::new();
        coordinator.machine.step(request, now, &mut writes);
        self.propose_coordinator_writes(node_index, writes)?;
        Ok(true)
    }

    /// Picks a random node that believes it is the coordinator. It may be a stale one.
    pub(super) fn random_coordinator(&mut self) -> Option<usize> {
        let is_coordinator =
            |node: &Node| node.replicas.get(&COORDINATOR_PARTITION).is_some_and(|hosted| hosted.coordinator.is_some());
        let candidates: Vec<usize> =
            (0..self.nodes.len()).filter(|node_index| is_coordinator(&self.nodes[*node_index])).collect();
        candidates.get(self.random.below(candidates.len().max(1))).copied()
    }

    /// Returns the coordinator of the newest epoch, if it is active.
    pub(super) fn newest_coordinator(&self) -> Option<&Coordinator> {
        let mut coordinators =
            self.nodes.iter().filter_map(|node| node.replicas.get(&COORDINATOR_PARTITION)?.coordinator.as_ref());
        coordinators.rfind(|coordinator| coordinator.epoch >= self.coordinator_epoch_and_loads.0)
    }

    /// Loads, unloads or ticks a node's coordinator.
    pub(super) fn drive_coordinator(&mut self, node_index: usize) -> Result<(), String> {
        let group = COORDINATOR_PARTITION;
        let now = now(&self.nodes[node_index], self.now);
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        let Some(replica) =
            hosted.replica.as_ref().filter(|replica| replica.is_leader() && replica.is_established_leader())
        else {
            if self.options.bug != Some(InjectedBug::StaleCoordinatorState) {
                hosted.coordinator = None;
            }
            return Ok(());
        };
        let epoch = replica.leader_epoch();
        if self.options.bug == Some(InjectedBug::StaleCoordinatorState)
            && let Some(coordinator) = &mut hosted.coordinator
        {
            coordinator.epoch = epoch;
        }
        match hosted.coordinator.take_if(|coordinator| coordinator.epoch == epoch) {
            Some(mut coordinator) => {
                let mut writes = Vec::new();
                if coordinator.machine.next_tick_ms() <= now.monotonic_ms {
                    coordinator.machine.tick(now, &mut writes);
                }
                hosted.coordinator = Some(coordinator);
                self.check_committed_offsets(node_index)?;
                self.propose_coordinator_writes(node_index, writes)
            }
            None => {
                hosted.coordinator = None;
                self.load_coordinator(node_index, group, epoch, now)
            }
        }
    }

    fn load_coordinator(&mut self, node_index: usize, group: GroupId, epoch: i32, now: Now) -> Result<(), String> {
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        let high_watermark = hosted.replica.as_ref().map_or(0, |replica| replica.high_watermark());
        let (batches, next_offset) = hosted.disk.read_batches(hosted.log_start, high_watermark)?;
        if next_offset < high_watermark {
            // The log is not fully written yet.
            return Ok(());
        }
        let mut machine = Groups::new(Arc::new(settings()), Arc::new(AtomicUsize::new(0)));
        for batch in &batches {
            for record in records(batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())? {
                let record = record.map_err(|error| error.to_string())?;
                machine
                    .replay(&record.key.unwrap_or_default(), record.value.as_ref(), None, now)
                    .map_err(|error| error.to_string())?;
            }
        }
        machine.start(now);
        self.coordinator_epoch_and_loads =
            (self.coordinator_epoch_and_loads.0.max(epoch), self.coordinator_epoch_and_loads.1 + 1);
        self.summary.coordinator_loads += 1;
        let incarnation = self.coordinator_epoch_and_loads.1;
        trace!(self, "node {} coordinates in epoch {epoch}", node_index + 1);
        hosted.coordinator =
            Some(Coordinator { incarnation, machine, epoch, in_flight_writes: VecDeque::new(), write_count: 0 });
        self.check_committed_offsets(node_index)
    }

    /// Checks that the newest coordinator has every acknowledged offset. An older coordinator may
    /// be missing some.
    fn check_committed_offsets(&self, node_index: usize) -> Result<(), String> {
        let coordinator =
            self.nodes[node_index].replicas.get(&COORDINATOR_PARTITION).and_then(|hosted| hosted.coordinator.as_ref());
        let Some(coordinator) =
            coordinator.filter(|coordinator| coordinator.epoch >= self.coordinator_epoch_and_loads.0)
        else {
            return Ok(());
        };
        for committer in &self.committers {
            let stored = coordinator.machine.offsets(&committer.group).and_then(|offsets| offsets.get(&TOPIC, 0));
            let stored = stored.map_or(0, |value| value.offset);
            if stored < committer.acknowledged_offset {
                let (group, acknowledged) = (&committer.group, committer.acknowledged_offset);
                return Err(format!(
                    "{group} has committed offset {acknowledged}, but node {} has {stored}",
                    node_index + 1
                ));
            }
        }
        Ok(())
    }

    /// Proposes the state machine's writes to the log.
    pub(super) fn propose_coordinator_writes(
        &mut self,
        node_index: usize,
        writes: Vec<Write<<Groups as StateMachine>::Completion>>,
    ) -> Result<(), String> {
        if writes.is_empty() {
            return Ok(());
        }
        let (wall_ms, now) = (self.nodes[node_index].wall_ms(self.now), now(&self.nodes[node_index], self.now));
        let hosted = self.nodes[node_index].replicas.get_mut(&COORDINATOR_PARTITION);
        let Some(coordinator) = hosted.and_then(|hosted| hosted.coordinator.as_mut()) else { return Ok(()) };
        let mut builder = Builder::new(Compression::None, None);
        let mut completions = Vec::new();
        for write in writes {
            for (key, value) in write.records {
                builder.push(wall_ms, Some(&key), value.as_deref(), &[]);
            }
            completions.push(write.completion);
        }
        if self.options.bug == Some(InjectedBug::CoordinatorRespondsEarly) {
            let mut follow_up_writes = Vec::new();
            completions
                .drain(..)
                .for_each(|completions| coordinator.machine.on_committed(completions, now, &mut follow_up_writes));
        }
        let batch = builder.finish().map_err(|error| error.to_string())?;
        let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
        coordinator.write_count += 1;
        let token = Token::Coordinator { incarnation: coordinator.incarnation, write: coordinator.write_count };
        coordinator.in_flight_writes.push_back((coordinator.write_count, completions));
        let batch = BytesMut::from(&batch[..]);
        self.event(
            node_index,
            COORDINATOR_PARTITION,
            Event::Propose { batch, header, first_sequence_max: None, marker_check: None, acks: Acks::All, token },
        )
    }

    /// Handles the outcome of a coordinator's write.
    pub(super) fn on_coordinator_write(
        &mut self,
        node_index: usize,
        group: GroupId,
        (incarnation, write): (u64, u64),
        response: &ProposalOutcome,
    ) -> Result<(), String> {
        let now = now(&self.nodes[node_index], self.now);
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        let Some(coordinator) =
            hosted.coordinator.as_mut().filter(|coordinator| coordinator.incarnation == incarnation)
        else {
            return Ok(());
        };
        let oldest_write = coordinator.in_flight_writes.pop_front();
        match (response, oldest_write) {
            (ProposalOutcome::Appended { .. }, Some((number, completions))) if number == write => {
                let mut writes = Vec::new();
                completions
                    .into_iter()
                    .for_each(|completions| coordinator.machine.on_committed(completions, now, &mut writes));
                self.propose_coordinator_writes(node_index, writes)
            }
            (ProposalOutcome::Appended { .. }, _) => Err("a coordinator's writes completed out of order".to_owned()),
            _ if self.options.bug == Some(InjectedBug::StaleCoordinatorState) => Ok(()),
            _ => {
                hosted.coordinator = None;
                Ok(())
            }
        }
    }
}

pub(super) fn now(node: &Node, steps: u32) -> Now {
    Now { monotonic_ms: node.ticks * 100, wall_ms: node.wall_ms(steps), uncertainty_ms: 0 }
}

fn settings() -> Settings {
    Settings {
        initial_rebalance_delay_ms: 0,
        classic_max_size: 100,
        group_bytes_max: 1 << 20,
        all_groups_bytes_max: 1 << 30,
        offsets_retention_ms: i64::MAX >> 2,
        offsets_retention_check_interval_ms: 1_000,
        consumer_max_size: 100,
        consumer_session_timeout_ms: 10_000,
        consumer_heartbeat_interval_ms: 500,
        consumer_assignment_interval_ms: 0,
        share_max_size: 50,
        share_session_timeout_ms: 45_000,
        streams_max_size: 50,
        streams_session_timeout_ms: 45_000,
    }
}
