//! Executes the replicas' effects, and checks the invariants after every step.

use std::collections::BTreeMap;
use std::hash::Hash;

use leat_metadata::{Image, Partition};
use leat_replica::{Acks, AppliedEntry, Effects, Event, InitialState, Replica, Roster, Settings, members};
use leat_storage::{GroupId, HardState};

use super::super::disk::{OpenOutcome, OpenParams, consume_readable_batches};
use super::super::log_matching::Tail;
use super::InjectedBug;
use super::network::{Body, Packet};
use super::node::{Node, Token};
use super::operator::DataFault;
use super::world::{World, is_compacted_group, trace};

/// Steps between two notifications that a replica needs a snapshot.
const SNAPSHOT_NOTICE_INTERVAL: u32 = 60;

/// A follower that joins the ISR must have everything that was committed this many leader ticks
/// ago.
const IN_SYNC_TICKS: usize = 12;

impl World {
    /// Starts a node's process. It opens the metadata log now, and its other logs once its image
    /// has caught up.
    pub(super) fn start_node(&mut self, node_index: usize) -> Result<(), String> {
        trace!(self, "node {} starts", node_index + 1);
        let node = &mut self.nodes[node_index];
        node.is_up = true;
        node.start_count += 1;
        node.full_until_step = 0;
        (node.is_caught_up, node.catch_up_index) = (false, None);
        node.live_peers.clear();
        self.open_replica(node_index, GroupId::METADATA)
    }

    pub(super) fn open_replica(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let election_seed = self.random.below(1 << 20) as u64;
        let is_metadata = group == GroupId::METADATA;
        if is_metadata {
            let checkpoint = self.nodes[node_index]
                .replicas
                .get(&group)
                .map(|hosted| hosted.disk.stored_checkpoint())
                .transpose()?
                .flatten();
            let checkpoint = checkpoint.filter(|checkpoint| !checkpoint.producers.is_empty());
            self.nodes[node_index].image = match checkpoint {
                Some(checkpoint) => Image::from_snapshot(&checkpoint.producers).map_err(|error| error.to_string())?,
                None => Image::default(),
            };
        }
        let Some((params, placement)) = self.open_params(node_index, group) else { return Ok(()) };
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        // A log is never opened on a full disk.
        hosted.disk.set_free_space(None);
        let outcome =
            hosted.disk.open(&params).map_err(|error| format!("node {} opens {group:?}: {error}", node_index + 1))?;
        (hosted.corruption, hosted.repair_barrier) = (None, None);
        let initial_state = match outcome {
            OpenOutcome::Intact(initial_state) => *initial_state,
            OpenOutcome::Corrupt(corruption) => {
                hosted.corruption = Some(corruption);
                trace!(self, "node {} can't open {group:?}: {corruption:?}", node_index + 1);
                return Ok(());
            }
        };
        (hosted.applied_index, hosted.last_log_start) = (initial_state.applied, hosted.disk.log_start());
        let (mut first_index, next_index) = (hosted.last_log_start.0, hosted.disk.next_index());
        let mut frames = hosted.disk.read_entries(first_index, next_index);
        if hosted.disk.is_corrupt() {
            // Applied entries may be unreadable. The replica has already read the later ones.
            first_index = initial_state.applied + 1;
            frames = hosted.disk.read_entries(first_index, next_index);
        }
        let history = self.histories.entry(group).or_default();
        let tail = Tail::open(&initial_state, first_index, &frames, &mut history.ledger.entries);
        hosted.tail = tail.map_err(|violation| format!("node {} opens {group:?}: {violation}", node_index + 1))?;
        hosted.log_start = hosted.log_start.max(hosted.last_log_start.1);
        (
            hosted.high_watermark,
            hosted.producers_compared_index,
            hosted.consumed_entries,
            hosted.last_readable,
            hosted.was_leader,
        ) = (0, 0, 0, (0, 0), false);
        let settings = Settings {
            acks_before_sync: false,
            applies_records: true,
            coalesces_messages: false,
            // Small, so that entries for a lagging peer are read back from disk.
            entry_cache_bytes_max: 300,
            unapplied_bytes_max: 32 << 20,
            producer_expiration_ms: 86_400_000,
            election_ticks: 10,
            lag_ticks_max: 300,
            election_seed,
            min_insync_replicas: 1,
        };
        let hard_state = match initial_state.hard_state.loss_count() {
            None if hosted.is_fault_detected => HardState::lost(initial_state.hard_state.term, 1),
            _ => initial_state.hard_state,
        };
        let hard_state = HardState { term: hard_state.term.max(placement.min_term()), ..hard_state };
        let had_entries = hosted.data_fault == Some(DataFault::DataLost);
        let initial_state = InitialState {
            hard_state,
            had_entries,
            roster: roster(group, &placement),
            nonce: self.random.next(),
            ..initial_state
        };
        let mut replica =
            Replica::open(initial_state, settings).map_err(|error| format!("node {}: {error}", node_index + 1))?;
        #[cfg(debug_assertions)]
        {
            replica.assigns_offsets_after_step_down =
                self.options.bug == Some(InjectedBug::OffsetsAssignedAfterStepDown);
            replica.skips_voter_probe = self.options.bug == Some(InjectedBug::UnsafeReconfiguration);
            replica.ignores_lag = self.options.bug == Some(InjectedBug::LagIgnored);
        }
        let mut effects = Effects::default();
        replica.flush(&mut effects);
        hosted.replica = Some(replica);
        self.execute_effects(node_index, group, effects)?;
        let down_replicas = self.down_replicas(node_index, group);
        self.event(node_index, group, Event::Down { replicas: down_replicas })?;
        let preferred = placement.replicas.first().map(|first_index| first_index.node_id);
        match preferred == Some(self.nodes[node_index].id) {
            true => self.event(node_index, group, Event::Campaign),
            false => Ok(()),
        }
    }

    /// Returns the parameters for opening a group's log on a node, and the group's placement.
    pub(super) fn open_params(&self, node_index: usize, group: GroupId) -> Option<(OpenParams, Partition)> {
        let node = &self.nodes[node_index];
        let (placement, hosted) = node.placement(group).zip(node.replicas.get(&group))?;
        let open_params = OpenParams {
            replica_id: hosted.replica_id,
            initial_voters: members(placement.initial_voters.iter().map(|replica| replica.id)),
            committed_change: placement.committed_change,
            has_state_machine: group == GroupId::METADATA,
        };
        Some((open_params, placement.clone()))
    }

    /// Returns the replicas whose nodes this node considers down.
    pub(super) fn down_replicas(&self, node_index: usize, group: GroupId) -> Vec<u64> {
        let node = &self.nodes[node_index];
        let is_gone = |node_id: i32| node_id != node.id && !node.live_peers.contains_key(&node_id);
        let placement = node.placement(group).into_iter().flat_map(|placement| placement.members());
        placement.filter(|replica| is_gone(replica.node_id)).map(|replica| replica.id).collect()
    }

    pub(super) fn event(&mut self, node_index: usize, group: GroupId, event: Event<Token>) -> Result<(), String> {
        let hosted = self.nodes[node_index].replicas.get_mut(&group);
        let Some(replica) = hosted.and_then(|hosted| hosted.replica.as_mut()) else { return Ok(()) };
        let is_quiescent_follower = !replica.is_leader() && !replica.needs_ticks();
        if is_quiescent_follower
            && self.options.bug == Some(InjectedBug::DeadLeaderUnnoticed)
            && !matches!(event, Event::Message(_))
        {
            return Ok(());
        }
        if self.options.bug == Some(InjectedBug::LostMajorityUnnoticed)
            && replica.is_leader()
            && !replica.needs_ticks()
            && matches!(event, Event::Down { .. })
        {
            return Ok(());
        }
        let mut effects = Effects::default();
        replica.step(event, &mut effects);
        replica.flush(&mut effects);
        self.execute_effects(node_index, group, effects)
    }

    pub(super) fn deliver_packets(&mut self) -> Result<(), String> {
        // Deliver more packets when the backlog is long, so that delays do not trigger elections.
        for _ in 0..6 + self.network.len() / 8 {
            let (nodes, now) = (&self.nodes, self.now);
            let can_receive = |to: i32| !nodes[to as usize - 1].is_up || nodes[to as usize - 1].is_running(now);
            let Some(packet) = self.network.next_arrival(&mut self.random, can_receive) else { return Ok(()) };
            let (node_index, group) = (packet.to as usize - 1, packet.group);
            match packet.body {
                Body::Raft(message) => {
                    (message.from, message.to, message.term, message.index).hash(&mut self.trace);
                    let Some(hosted) = self.nodes[node_index]
                        .replicas
                        .get_mut(&group)
                        .filter(|hosted| hosted.replica_id == message.to)
                    else {
                        continue;
                    };
                    hosted.replica_nodes.insert(message.from, packet.from);
                    self.event(node_index, group, Event::Message(message))?;
                }
                Body::NeedsSnapshot { first_index } => {
                    self.request_snapshot(node_index, group, packet.from, first_index)?
                }
            }
        }
        Ok(())
    }

    pub(super) fn execute_disk_writes(&mut self, node_index: usize) -> Result<(), String> {
        let has_space = self.nodes[node_index].has_space(self.now);
        for group in self.groups_of(node_index) {
            self.reopen_if_failed(node_index, group)?;
            let Some(hosted) =
                self.nodes[node_index].replicas.get_mut(&group).filter(|hosted| hosted.replica.is_some())
            else {
                continue;
            };
            match hosted.disk.write()? {
                Some(ready_number) => {
                    let entries = &mut self.histories.entry(group).or_default().ledger.entries;
                    let log_matching_result = hosted.tail.on_written(ready_number, entries);
                    log_matching_result
                        .map_err(|violation| format!("node {} writes {group:?}: {violation}", node_index + 1))?;
                    self.event(node_index, group, Event::Written { ready_number })?;
                }
                None if has_space => {}
                None => self.transfer_leadership(node_index, group)?,
            }
            self.notify_log_start(node_index, group)?;
        }
        Ok(())
    }

    /// Transfers leadership to a caught-up follower whose disk accepts writes.
    pub(super) fn transfer_leadership(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let accepts_writes = |replica| {
            node.node_of(group, replica).is_some_and(|other| !self.nodes[other as usize - 1].is_full(self.now))
        };
        let leader =
            node.replicas.get(&group).and_then(|hosted| hosted.replica.as_ref()).filter(|replica| replica.is_leader());
        match leader.and_then(|replica| replica.successor(accepts_writes)) {
            Some(to) => self.event(node_index, group, Event::Transfer { to }),
            None => Ok(()),
        }
    }

    pub(super) fn sync_disks(&mut self, node_index: usize) -> Result<(), String> {
        for group in self.groups_of(node_index) {
            // A disk may be slow for some logs and not for others.
            if self.random.per_mille(300) {
                continue;
            }
            let Some(hosted) =
                self.nodes[node_index].replicas.get_mut(&group).filter(|hosted| hosted.replica.is_some())
            else {
                continue;
            };
            if let Some(ready_number) = hosted.disk.sync()? {
                self.event(node_index, group, Event::Synced { ready_number })?;
            }
            self.notify_log_start(node_index, group)?;
        }
        Ok(())
    }

    pub(super) fn groups_of(&self, node_index: usize) -> Vec<GroupId> {
        self.nodes[node_index].replicas.keys().copied().collect()
    }

    /// Notifies the replica if the start of its log has moved.
    pub(super) fn notify_log_start(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        let log_start = hosted.disk.log_start();
        if hosted.replica.is_none() || std::mem::replace(&mut hosted.last_log_start, log_start) == log_start {
            return Ok(());
        }
        hosted.log_start = hosted.log_start.max(log_start.1);
        self.event(node_index, group, Event::Trimmed { first_index: log_start.0, log_start_offset: log_start.1 })
    }

    /// Advances a node's clock. Clocks drift, and a quiescent replica gets no ticks.
    pub(super) fn tick(&mut self, node_index: usize) -> Result<(), String> {
        for _ in 0..2 {
            if !self.random.per_mille(self.nodes[node_index].clock_rate) {
                continue;
            }
            self.nodes[node_index].ticks += 1;
            for group in self.groups_of(node_index) {
                let replica = self.nodes[node_index].replicas.get(&group).and_then(|hosted| hosted.replica.as_ref());
                if replica.is_some_and(Replica::needs_ticks) {
                    self.event(node_index, group, Event::Tick)?;
                    let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { continue };
                    hosted.recent_commit_indexes.extend(hosted.replica.as_ref().and_then(Replica::leader_commit_index));
                    hosted
                        .recent_commit_indexes
                        .drain(..hosted.recent_commit_indexes.len().saturating_sub(IN_SYNC_TICKS));
                }
            }
        }
        Ok(())
    }

    /// Runs a node's failure detector: it notices which peers are unreachable and which have
    /// restarted.
    pub(super) fn detect_failures(&mut self, node_index: usize) -> Result<(), String> {
        let own_id = self.nodes[node_index].id;
        // A node that fails silently is detected only after a delay.
        let is_alive = |node: &&Node| {
            let is_cut = self.network.is_cut_detected(node.id, own_id, self.now);
            node.id != own_id && (node.is_running(self.now) || self.now < node.detection_step) && !is_cut
        };
        let live_peers: BTreeMap<i32, u32> =
            self.nodes.iter().filter(is_alive).map(|node| (node.id, node.start_count)).collect();
        let previous_live_peers = std::mem::replace(&mut self.nodes[node_index].live_peers, live_peers);
        for group in self.groups_of(node_index) {
            let node = &self.nodes[node_index];
            let Some(replica) = node.replicas.get(&group).and_then(|hosted| hosted.replica.as_ref()) else { continue };
            let leader = node.node_of(group, replica.leader());
            let is_gone = |leader: i32| {
                previous_live_peers.contains_key(&leader)
                    && previous_live_peers.get(&leader) != node.live_peers.get(&leader)
            };
            let is_leader_lost = leader.is_some_and(is_gone);
            let replicas = self.down_replicas(node_index, group);
            let placement = node.placement(group).into_iter().flat_map(|placement| placement.members());
            let down_or_restarted =
                placement.filter(|it| is_gone(it.node_id) || replicas.contains(&it.id)).map(|it| it.id).collect();
            // Replicas of nodes that have restarted unnoticed count as down for a moment.
            self.event(node_index, group, Event::Down { replicas: down_or_restarted })?;
            self.event(node_index, group, Event::Down { replicas })?;
            // A group may have quiesced under a leader that was already gone.
            let is_suspected = leader
                .is_some_and(|leader| leader != own_id && !self.nodes[node_index].live_peers.contains_key(&leader));
            if is_leader_lost || (is_suspected && self.random.per_mille(200)) {
                let rank = self.random.below(3);
                self.event(node_index, group, Event::LeaderLost { rank })?;
            }
        }
        Ok(())
    }

    pub(super) fn accepts_records(&self, node_index: usize, group: GroupId) -> bool {
        let node = &self.nodes[node_index];
        node.is_running(self.now) && node.replicas.get(&group).is_some_and(|hosted| hosted.replica.is_some())
    }

    /// Returns a group's leader according to a random node.
    pub(super) fn leader_per_random_node(&mut self, group: GroupId) -> Option<usize> {
        let node = &self.nodes[self.random.below(self.nodes.len())];
        let leader = node.replicas.get(&group)?.replica.as_ref()?.leader();
        Some(node.node_of(group, leader)? as usize - 1)
    }

    pub(super) fn produce(&mut self) -> Result<(), String> {
        let producer_index = self.random.below(self.producers.len());
        let group = self.producers[producer_index].0;
        // Usually the producer has asked some node for the leader, and that information may be
        // stale.
        if let Some(leader) =
            self.leader_per_random_node(group).filter(|_| self.faults_disabled || self.random.per_mille(600))
        {
            self.producers[producer_index].1.leader = leader;
        }
        let node_index = self.producers[producer_index].1.leader % self.nodes.len();
        let replica = self.nodes[node_index].replicas.get(&group).and_then(|hosted| hosted.replica.as_ref());
        let is_stale =
            replica.is_some_and(|replica| replica.leader_epoch() < self.producers[producer_index].1.leader_epoch);
        if is_stale || !self.accepts_records(node_index, group) {
            self.producers[producer_index].1.on_disconnect(&mut self.random);
            return Ok(());
        }
        let sends = self.producers[producer_index].1.send(self.now, &mut self.random);
        for (batch, bytes, mut header) in sends {
            // The node may have crashed while handling the previous batch.
            if !self.accepts_records(node_index, group) {
                self.producers[producer_index].1.on_disconnect(&mut self.random);
                return Ok(());
            }
            if self.options.bug == Some(InjectedBug::DuplicateAppended) {
                header.producer_id = -1;
            }
            let acks = if self.options.bug == Some(InjectedBug::ProduceAckedEarly) { Acks::Leader } else { Acks::All };
            self.event(
                node_index,
                group,
                Event::Propose {
                    batch: bytes,
                    header,
                    first_sequence_max: None,
                    marker_check: None,
                    acks,
                    token: Token::Producer { producer: producer_index, batch },
                },
            )?;
        }
        Ok(())
    }

    pub(super) fn execute_effects(
        &mut self,
        node_index: usize,
        group: GroupId,
        effects: Effects<Token>,
    ) -> Result<(), String> {
        // Occasionally the process crashes partway through the effects.
        let crash_point =
            if !self.faults_disabled && self.random.below(6000) == 0 { self.random.below(4) } else { usize::MAX };
        let (from, node) = (self.nodes[node_index].id, &mut self.nodes[node_index]);
        let Some(hosted) = node.replicas.get_mut(&group) else { return Ok(()) };
        if effects.has_diverged {
            return Err(format!("node {from} has committed entries of {group:?} that its leader is missing"));
        }
        self.summary.unclean_recoveries += u64::from(effects.is_unclean);
        for write in effects.writes {
            hosted.tail.queue(&write);
            hosted.disk.queue(write);
        }
        if crash_point == 0 {
            return self.crash(node_index, true);
        }
        for message in effects.messages {
            if let Some(to) = self.nodes[node_index].node_of(group, message.to) {
                self.network.send(Packet { from, to, group, body: Body::Raft(Box::new(message)) });
            }
        }
        if crash_point == 1 {
            return self.crash(node_index, false);
        }
        for replica in effects.needs_snapshot {
            self.notify_needs_snapshot(node_index, group, replica);
        }
        let (mut trim_to, mut needs_checkpoint, mut image_changed) = (None, false, false);
        for applied in effects.applied {
            match applied {
                AppliedEntry::Records { index, batch } => {
                    let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
                    if index <= hosted.applied_index {
                        return Err(format!("node {from} applied entry {index} of {group:?} again"));
                    }
                    hosted.applied_index = index;
                    let history = self.histories.entry(group).or_default();
                    history.record_applied(hosted.replica_id, index, &batch, is_compacted_group(group))?;
                    if group == GroupId::METADATA {
                        self.apply_metadata(node_index, index, &batch)?;
                        image_changed = true;
                    }
                }
                AppliedEntry::Trim { offset, .. } => trim_to = trim_to.max(Some(offset)),
                AppliedEntry::Membership { .. } => needs_checkpoint = group == GroupId::METADATA,
            }
        }
        if crash_point == 2 {
            return self.crash(node_index, true);
        }
        if let Some(offset) = trim_to {
            self.apply_trim(node_index, group, offset)?;
        }
        for (token, response) in effects.responses {
            format!("{response:?}").hash(&mut self.trace);
            self.handle_response(node_index, group, token, &response)?;
        }
        if needs_checkpoint {
            self.save_checkpoint(node_index, group)?;
        }
        self.check_replica_invariants(node_index, group)?;
        for request in effects.reads {
            let Some(hosted) = self.nodes[node_index].replicas.get(&group) else { return Ok(()) };
            let mut frames = hosted.disk.read_entries(request.first_index, request.end_index);
            let mut bytes = 0;
            let fitting = frames.iter().take_while(|frame| {
                bytes += frame.len() as u64;
                bytes <= request.bytes_max
            });
            frames.truncate(fitting.count().max(1));
            self.nodes[node_index].pending_reads.push((group, request, frames));
        }
        if !self.are_follower_reads_slow() && self.random.per_mille(700) {
            self.complete_read(node_index)?;
        }
        if image_changed {
            self.reconcile(node_index)?;
        }
        match crash_point {
            3 => self.crash(node_index, false),
            _ => Ok(()),
        }
    }

    /// Completes the leader's most recent log read for a follower, so that reads complete out of
    /// order.
    pub(super) fn complete_read(&mut self, node_index: usize) -> Result<(), String> {
        let reads = &mut self.nodes[node_index].pending_reads;
        if self.options.bug == Some(InjectedBug::ReadsMixedUp)
            && let [.., (group, _, frames), (last_group, _, last_frames)] = &mut reads[..]
            && group == last_group
        {
            std::mem::swap(frames, last_frames);
        }
        match reads.pop() {
            Some((group, request, frames)) => self.event(node_index, group, Event::Read { request, frames }),
            None => Ok(()),
        }
    }

    fn handle_response(
        &mut self,
        node_index: usize,
        group: GroupId,
        token: Token,
        response: &leat_replica::ProposalOutcome,
    ) -> Result<(), String> {
        match token {
            Token::Producer { producer: producer_index, batch } => {
                let replica = self.nodes[node_index].replicas.get(&group).and_then(|hosted| hosted.replica.as_ref());
                let epoch = replica.filter(|replica| replica.is_leader()).map_or(0, Replica::leader_epoch);
                let producer = &mut self.producers[producer_index].1;
                producer.leader_epoch = producer.leader_epoch.max(epoch);
                if let Some(base_offset) = producer.handle_response(batch, response, &mut self.random)? {
                    trace!(self, "node {} acknowledges {:?} at {base_offset}", node_index + 1, batch);
                    let history = self.histories.entry(group).or_default();
                    history.ledger.record_acknowledged(
                        self.producers[producer_index].1.id,
                        batch.sequence,
                        base_offset,
                    )?;
                }
                Ok(())
            }
            Token::Coordinator { incarnation, write } => {
                self.on_coordinator_write(node_index, group, (incarnation, write), response)
            }
            Token::Stage(caller, request) => {
                self.on_stage_response((node_index, group), caller, request, response);
                Ok(())
            }
            Token::RepairBarrier { at: node_index, start_count } => {
                self.on_barrier_outcome(group, node_index, start_count, response);
                Ok(())
            }
            Token::NoCaller => Ok(()),
        }
    }

    fn notify_needs_snapshot(&mut self, node_index: usize, group: GroupId, replica: u64) {
        let (now, from) = (self.now, self.nodes[node_index].id);
        let Some(to) = self.nodes[node_index].node_of(group, replica) else { return };
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return };
        let notified =
            hosted.snapshot_notified_at.get(&replica).is_some_and(|notified| now - notified < SNAPSHOT_NOTICE_INTERVAL);
        if let Some(leader_replica) = hosted.replica.as_ref().filter(|_| !notified) {
            hosted.snapshot_notified_at.insert(replica, now);
            self.network.send(Packet {
                from,
                to,
                group,
                body: Body::NeedsSnapshot { first_index: leader_replica.first_index() },
            });
        }
    }

    /// Checks the invariants that must hold after every step of a replica.
    fn check_replica_invariants(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        let Some(replica) = &hosted.replica else { return Ok(()) };
        let is_fault_detected = hosted.is_fault_detected || hosted.data_fault == Some(DataFault::Distrusted);
        if is_fault_detected && !replica.is_recovering() && hosted.disk.is_idle() {
            (hosted.data_fault, hosted.is_fault_detected) = (None, false);
        }
        if replica.is_recovering() && hosted.data_fault.is_none() && self.options.bug.is_none() {
            return Err(format!(
                "node {}: {replica:?} of {group:?} is recovering although it has lost nothing",
                node_index + 1
            ));
        }
        let history = self.histories.entry(group).or_default();
        // Producer state depends only on the applied entries.
        if group != GroupId::METADATA
            && std::mem::replace(&mut hosted.producers_compared_index, replica.applied()) != replica.applied()
        {
            history.ledger.record_producer_state(
                hosted.replica_id,
                replica.applied(),
                replica.producers().checksum(),
            )?;
        }
        let high_watermark = replica.high_watermark();
        if high_watermark < hosted.high_watermark {
            let before = hosted.high_watermark;
            return Err(format!(
                "node {}: the high watermark of {group:?} was {before}, is {high_watermark}",
                node_index + 1
            ));
        }
        hosted.high_watermark = high_watermark;
        // Consumers read from followers too.
        let readable_end = (hosted.disk.next_index(), high_watermark);
        if std::mem::replace(&mut hosted.last_readable, readable_end) != readable_end {
            for (index, batch) in consume_readable_batches(&*hosted.disk, &mut hosted.consumed_entries, high_watermark)
            {
                history.ledger.record_read(hosted.replica_id, index, &batch)?;
            }
        }
        if !replica.is_leader() {
            hosted.was_leader = false;
            hosted.recent_commit_indexes.clear();
            hosted.in_sync.clear();
            hosted.voters.clear();
            return Ok(());
        }
        if !replica.in_sync().eq(hosted.in_sync.iter().copied()) {
            let before = std::mem::replace(&mut hosted.in_sync, replica.in_sync().collect());
            let committed = hosted
                .recent_commit_indexes
                .front()
                .filter(|_| hosted.recent_commit_indexes.len() == IN_SYNC_TICKS)
                .map_or(0, |it| *it);
            let members = replica.progress().into_iter().flat_map(|progress| progress.members);
            // A learner that is promoted to voter may have caught up long ago, so only existing
            // voters are checked.
            let was_outside_isr = |id: &u64| hosted.voters.contains(id) && !before.contains(id);
            let mut new_isr_members =
                members.filter(|it| hosted.in_sync.contains(&it.replica_id) && was_outside_isr(&it.replica_id));
            if let Some(lagging_member) = new_isr_members.find(|member| member.matched.unwrap_or(0) < committed) {
                return Err(format!(
                    "{group:?}: {lagging_member:?} joins the ISR without entry {committed}, which was committed long ago"
                ));
            }
        }
        if hosted.voters_read_index != replica.applied() || hosted.voters.is_empty() {
            let members = replica.progress().into_iter().flat_map(|progress| progress.members);
            hosted.voters = members.filter(|member| member.is_voter).map(|member| member.replica_id).collect();
            hosted.voters_read_index = replica.applied();
        }
        let term = replica.leader_epoch() as u64;
        let established_high_watermark = replica.is_established_leader().then_some(high_watermark);
        let leader_check = history.record_leader(hosted.replica_id, term, established_high_watermark);
        leader_check.map_err(|violation| format!("{group:?}: {violation}"))?;
        if !std::mem::replace(&mut hosted.was_leader, true) {
            self.summary.elections += 1;
            trace!(self, "node {} leads {group:?} in term {term}", node_index + 1);
        }
        Ok(())
    }
}

/// Returns the replicas from which a recovering replica needs a response before it can vote again.
/// No simulated cluster starts with a single node.
pub(super) fn roster(group: GroupId, placement: &Partition) -> Roster {
    let members = placement.members().map(|replica| replica.id).collect();
    match group {
        GroupId::METADATA => Roster::Metadata { members, brokers_min: 3, grace_ticks: 0 },
        _ => Roster::Partition { members },
    }
}
