//! The scheduler: picks the next action and executes the replicas' effects.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use leat_replica::{Acks, AppliedEntry, Effects, Event, ReadRequest, Replica, Settings, TargetMembership};

use super::super::InjectedBug;
use super::super::client::{Producer, Token};
use super::super::disk::{self, Disk, OpenParams, consume_readable_batches};
use super::super::ledger::Ledger;
use super::super::log_matching::Tail;
use super::super::random::Random;
use super::network::Network;
use super::placement::Placement;
use super::summary::Summary;

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    pub(super) voters: u64,
    /// Nodes in addition to the initial voters. If there are any, the group is reconfigured during
    /// the run.
    pub(super) spare_nodes: u64,
    /// Number of steps with faults. Afterwards all faults are cleared and pending work must finish.
    pub(super) steps: u32,
    pub(super) producer_count: usize,
    /// Batches per producer.
    pub(super) batches_per_producer: u32,
    pub(super) bug: Option<InjectedBug>,
    /// Use real files instead of the disk model.
    pub(super) real_files: bool,
    /// Inject few faults, so that replicas have time to quiesce between them.
    pub(super) quiescent: bool,
    /// Acknowledge once a majority has written a batch, without waiting for a sync. No machine
    /// loses power in this mode.
    pub(super) relaxed_durability: bool,
    /// Leaders accept only a few unapplied bytes, so batches wait for earlier ones.
    pub(super) backpressure: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            voters: 3,
            spare_nodes: 0,
            steps: 4000,
            producer_count: 3,
            batches_per_producer: 25,
            bug: None,
            real_files: false,
            quiescent: false,
            relaxed_durability: false,
            backpressure: false,
        }
    }
}

pub(super) struct Node {
    pub(super) id: u64,
    /// Whether the node is assigned a replica.
    pub(super) hosts_replica: bool,
    replica: Option<Replica<Token>>,
    disk: Box<dyn Disk>,
    tail: Tail,
    /// The step at which the node restarts.
    restart_step: u32,
    start_count: u32,
    /// The peers that were alive at the last check, with their start counts.
    live_peers: BTreeMap<u64, u32>,
    was_leader: bool,
    applied_index: u64,
    /// The number of log entries that a consumer has read from this replica.
    consumed_entries: u64,
    /// Results of reads for followers that have not been delivered yet.
    pending_reads: Vec<(ReadRequest, Vec<Bytes>)>,
}

struct World {
    options: Options,
    random: Random,
    nodes: Vec<Node>,
    network: Network,
    producers: Vec<Producer>,
    ledger: Ledger,
    placement: Placement,
    summary: Summary,
    trace: DefaultHasher,
    now: u32,
    faults_disabled: bool,
}

/// Runs one simulation to its end. An error describes the violated invariant.
pub(super) fn run(seed: u64, options: Options) -> Result<Summary, String> {
    let mut world = World::new(seed, options);
    for node_index in 0..options.voters as usize {
        world.start(node_index)?;
    }
    while world.now < options.steps {
        world.step()?;
    }
    world.stop_faults()?;
    for _ in 0..200_000 {
        if world.is_settled() {
            break;
        }
        world.step()?;
    }
    world.finish()
}

impl World {
    fn new(seed: u64, options: Options) -> Self {
        let node = |id| Node {
            id,
            hosts_replica: id <= options.voters,
            replica: None,
            disk: disk::create(options.real_files, seed.wrapping_mul(31).wrapping_add(id), options.bug),
            tail: Tail::default(),
            restart_step: 0,
            start_count: 0,
            live_peers: BTreeMap::new(),
            was_leader: false,
            applied_index: 0,
            consumed_entries: 0,
            pending_reads: Vec::new(),
        };
        Self {
            options,
            random: Random::new(seed),
            nodes: (1..=options.voters + options.spare_nodes).map(node).collect(),
            network: Network::default(),
            producers: (0..options.producer_count)
                .map(|number| Producer::new(number, options.batches_per_producer, 0, 8))
                .collect(),
            ledger: Ledger::default(),
            placement: Placement::new(options.voters, options.spare_nodes),
            summary: Summary::default(),
            trace: DefaultHasher::new(),
            now: 0,
            faults_disabled: false,
        }
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        let node_index = self.random.below(self.nodes.len());
        let choice = self.random.below(1000);
        (node_index, choice).hash(&mut self.trace);
        if self.nodes[node_index].hosts_replica
            && self.nodes[node_index].replica.is_none()
            && self.now >= self.nodes[node_index].restart_step
        {
            return self.start(node_index);
        }
        if !self.nodes[node_index].pending_reads.is_empty() && self.random.per_mille(300) {
            return self.complete_read(node_index);
        }
        if self.nodes[node_index].replica.as_ref().is_some_and(Replica::has_unannounced_commit)
            && self.random.per_mille(300)
        {
            return self.event(node_index, Event::AnnounceCommit);
        }
        match choice {
            0..205 => self.tick(node_index),
            205..590 => self.deliver(),
            590..710 => self.write(node_index),
            710..820 => self.sync(node_index),
            820..950 if self.options.quiescent && self.now % 1000 < 800 => Ok(()),
            920..950 if self.placement.is_reassigning() => self.reconfigure(node_index),
            820..950 => self.produce(),
            950..957 => self.checkpoint(node_index),
            957..963 => self.detect_failures(node_index),
            998.. if self.options.spare_nodes > 0 && !self.faults_disabled => self.reassign(),
            // With more nodes, each gets fewer steps in which to recover, so skip most faults.
            966..986 if self.options.spare_nodes > 0 && self.random.per_mille(700) => Ok(()),
            _ if self.faults_disabled || (self.options.quiescent && !self.random.per_mille(60)) => Ok(()),
            963..966 => self.disrupt_leadership(node_index),
            966..974 => self.isolate(node_index),
            974..980 => self.crash(node_index, !self.options.relaxed_durability),
            980..986 => self.crash(node_index, false),
            _ => {
                self.network.heal();
                Ok(())
            }
        }
    }

    fn start(&mut self, node_index: usize) -> Result<(), String> {
        let settings = Settings {
            acks_before_sync: self.options.relaxed_durability,
            applies_records: true,
            coalesces_messages: true,
            // Small, so that entries for a lagging peer are read back from disk.
            entry_cache_bytes_max: 300,
            unapplied_bytes_max: if self.options.backpressure { 500 } else { 32 << 20 },
            election_seed: self.random.below(1 << 20) as u64,
            ..Settings::default()
        };
        let node = &mut self.nodes[node_index];
        let params = OpenParams {
            replica_id: node.id,
            initial_voters: self.placement.initial_voters.clone(),
            committed_change: self.placement.committed_change,
            has_state_machine: false,
        };
        let start = node.disk.open(&params)?.into_intact()?;
        node.applied_index = start.applied;
        node.tail =
            Tail::open(&start, 1, &node.disk.read_entries(1, node.disk.next_index()), &mut self.ledger.entries)?;
        let replica = Replica::open(start, settings).map_err(|error| format!("node {}: {error}", node.id))?;
        node.replica = Some(replica);
        (node.was_leader, node.consumed_entries) = (false, 0);
        node.pending_reads.clear();
        node.start_count += 1;
        let mut effects = Effects::default();
        if let Some(replica) = &mut self.nodes[node_index].replica {
            replica.flush(&mut effects);
        }
        self.execute_effects(node_index, effects)
    }

    fn event(&mut self, node_index: usize, event: Event<Token>) -> Result<(), String> {
        let Some(replica) = &mut self.nodes[node_index].replica else { return Ok(()) };
        let mut effects = Effects::default();
        // Like a broker shard, sometimes step several events before one flush.
        let defers_flush = matches!(event, Event::Propose { .. }) && self.random.per_mille(300);
        replica.step(event, &mut effects);
        if !defers_flush {
            replica.flush(&mut effects);
        }
        self.execute_effects(node_index, effects)
    }

    fn deliver(&mut self) -> Result<(), String> {
        let Some(message) = self.network.next_arrival(&mut self.random) else { return Ok(()) };
        let Some(node_index) = self.nodes.iter().position(|node| node.id == message.to) else { return Ok(()) };
        (message.from, message.to, message.term, message.index).hash(&mut self.trace);
        self.event(node_index, Event::Message(Box::new(message)))
    }

    fn write(&mut self, node_index: usize) -> Result<(), String> {
        match self.nodes[node_index].disk.write()? {
            Some(ready_number) => {
                self.nodes[node_index].tail.on_written(ready_number, &mut self.ledger.entries)?;
                self.event(node_index, Event::Written { ready_number })
            }
            None => Ok(()),
        }
    }

    fn sync(&mut self, node_index: usize) -> Result<(), String> {
        match self.nodes[node_index].disk.sync()? {
            Some(ready_number) => self.event(node_index, Event::Synced { ready_number }),
            None => Ok(()),
        }
    }

    fn produce(&mut self) -> Result<(), String> {
        let producer_index = self.random.below(self.producers.len());
        let producer = &mut self.producers[producer_index];
        let sends = producer.send(self.now, &mut self.random);
        let node_index = producer.leader % self.nodes.len();
        for (token, batch, mut header) in sends {
            if self.nodes[node_index].replica.is_none() {
                self.producers[producer_index].on_disconnect(&mut self.random);
                return Ok(());
            }
            if self.options.bug == Some(InjectedBug::DuplicateAppended) {
                header.producer_id = -1;
            }
            self.event(
                node_index,
                Event::Propose { batch, header, first_sequence_max: None, marker_check: None, acks: Acks::All, token },
            )?;
        }
        Ok(())
    }

    /// A quiescent replica gets no ticks.
    fn tick(&mut self, node_index: usize) -> Result<(), String> {
        match self.nodes[node_index].replica.as_ref().is_some_and(Replica::needs_ticks) {
            true => self.event(node_index, Event::Tick),
            false => Ok(()),
        }
    }

    /// Runs a node's failure detector: it notices which peers are unreachable and which have
    /// restarted.
    fn detect_failures(&mut self, node_index: usize) -> Result<(), String> {
        let is_alive = |node: &Node| node.replica.is_some() && !self.network.is_isolated(node.id);
        let live_peers: BTreeMap<u64, u32> =
            self.nodes.iter().filter(|node| is_alive(node)).map(|node| (node.id, node.start_count)).collect();
        let own_id = self.nodes[node_index].id;
        let down =
            self.nodes.iter().map(|node| node.id).filter(|id| *id != own_id && !live_peers.contains_key(id)).collect();
        let leader = self.nodes[node_index].replica.as_ref().map_or(0, Replica::leader);
        let previous_live_peers = std::mem::replace(&mut self.nodes[node_index].live_peers, live_peers);
        let is_leader_lost = previous_live_peers
            .get(&leader)
            .is_some_and(|start_count| self.nodes[node_index].live_peers.get(&leader) != Some(start_count));
        self.summary.quiescent_observations +=
            u64::from(self.nodes[node_index].replica.as_ref().is_some_and(|replica| !replica.needs_ticks()));
        self.event(node_index, Event::Down { replicas: down })?;
        let rank = self.random.below(3);
        match is_leader_lost {
            true => self.event(node_index, Event::LeaderLost { rank }),
            false => Ok(()),
        }
    }

    /// Triggers an election or a leadership transfer, as an operator or a false failure detection
    /// can at any time.
    fn disrupt_leadership(&mut self, node_index: usize) -> Result<(), String> {
        let to = self.nodes[self.random.below(self.nodes.len())].id;
        let rank = self.random.below(3);
        match self.random.below(3) {
            0 => self.event(node_index, Event::LeaderLost { rank }),
            1 => self.event(node_index, Event::Campaign),
            _ => self.event(node_index, Event::Transfer { to }),
        }
    }

    /// A node takes the next reconfiguration step. Once the group has its target members, the disks
    /// of removed members are wiped.
    fn reconfigure(&mut self, node_index: usize) -> Result<(), String> {
        let target = TargetMembership { voters: self.placement.target.clone(), learners: Vec::new() };
        self.event(node_index, Event::Reconfigure { target: target.clone() })?;
        let replica = self.nodes[node_index].replica.as_ref();
        let Some(committed_change) = replica.and_then(|replica| replica.completed_change(&target)) else {
            return Ok(());
        };
        self.summary.completed_reassignments += 1;
        for id in self.placement.complete(committed_change) {
            let Some(node) = self.nodes.iter_mut().find(|node| node.id == id) else { continue };
            (node.hosts_replica, node.replica) = (false, None);
            node.disk = disk::create(self.options.real_files, self.random.next(), self.options.bug);
        }
        Ok(())
    }

    /// Starts a reassignment, or cancels the one in progress.
    fn reassign(&mut self) -> Result<(), String> {
        self.summary.reassignments += 1;
        if self.placement.is_reassigning() && self.random.per_mille(600) {
            if self.random.per_mille(600) {
                return Ok(());
            }
            self.summary.cancelled_reassignments += 1;
            self.placement.cancel();
            return Ok(());
        }
        let mut target = Vec::new();
        for _ in 0..=self.random.below(3) {
            let node_index = self.random.below(self.nodes.len());
            let node = &mut self.nodes[node_index];
            if !node.hosts_replica {
                // A replica id is never reused.
                if self.options.bug != Some(InjectedBug::ReplicaIdReused) {
                    node.id = self.placement.next_replica_id();
                }
                (node.hosts_replica, node.restart_step) = (true, self.now + self.random.below(200) as u32);
            }
            if !target.contains(&node.id) {
                target.push(node.id);
            }
        }
        self.placement.reassign(target);
        Ok(())
    }

    fn checkpoint(&mut self, node_index: usize) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        if let Some(replica) = &node.replica {
            node.disk.save_checkpoint(replica.checkpoint(0, None))?;
            self.summary.checkpoints += 1;
        }
        Ok(())
    }

    fn isolate(&mut self, node_index: usize) -> Result<(), String> {
        self.network.isolate(self.nodes[node_index].id);
        Ok(())
    }

    fn crash(&mut self, node_index: usize, is_power_loss: bool) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        if node.replica.take().is_none() {
            return Ok(());
        }
        match is_power_loss {
            true => node.disk.lose_power(&mut self.random)?,
            false => node.disk.kill(&mut self.random),
        }
        *(if is_power_loss { &mut self.summary.power_losses } else { &mut self.summary.kills }) += 1;
        node.restart_step = self.now + self.random.below(300) as u32;
        let nodes = self.nodes.len();
        for producer in self.producers.iter_mut().filter(|producer| producer.leader % nodes == node_index) {
            producer.on_disconnect(&mut self.random);
        }
        Ok(())
    }

    fn execute_effects(&mut self, node_index: usize, effects: Effects<Token>) -> Result<(), String> {
        let id = self.nodes[node_index].id;
        for write in effects.writes {
            self.nodes[node_index].tail.queue(&write);
            self.nodes[node_index].disk.queue(write);
        }
        for message in effects.messages {
            self.network.send(message);
        }
        for applied in effects.applied {
            if let AppliedEntry::Records { index, batch } = applied {
                if index <= self.nodes[node_index].applied_index {
                    return Err(format!("node {id} applied entry {index} again"));
                }
                self.nodes[node_index].applied_index = index;
                self.ledger.record_applied(id, index, &batch)?;
            }
        }
        for (token, response) in effects.responses {
            (token.sequence, format!("{response:?}")).hash(&mut self.trace);
            let producer = &mut self.producers[token.producer];
            if let Some(base_offset) = producer.handle_response(token, &response, &mut self.random)? {
                self.ledger.record_acknowledged(producer.id, token.sequence, base_offset)?;
            }
        }
        self.check_replica_invariants(node_index)?;
        for request in effects.reads {
            let mut frames = self.nodes[node_index].disk.read_entries(request.first_index, request.end_index);
            let mut bytes = 0;
            let fitting = frames.iter().take_while(|frame| {
                bytes += frame.len() as u64;
                bytes <= request.bytes_max
            });
            frames.truncate(fitting.count().max(1));
            self.nodes[node_index].pending_reads.push((request, frames));
        }
        if self.random.per_mille(700) { self.complete_read(node_index) } else { Ok(()) }
    }

    /// Completes the most recent read for a follower, so reads complete out of order.
    fn complete_read(&mut self, node_index: usize) -> Result<(), String> {
        match self.nodes[node_index].pending_reads.pop() {
            Some((request, frames)) => self.event(node_index, Event::Read { request, frames }),
            None => Ok(()),
        }
    }

    /// Checks the invariants that must hold after every step of a replica.
    fn check_replica_invariants(&mut self, node_index: usize) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        let Some(replica) = &node.replica else { return Ok(()) };
        self.ledger.record_producer_state(node.id, replica.applied(), replica.producers().checksum())?;
        // Consumers read from followers too.
        for (index, batch) in
            consume_readable_batches(&*node.disk, &mut node.consumed_entries, replica.high_watermark())
        {
            self.ledger.record_read(node.id, index, &batch)?;
        }
        self.summary.elections += u64::from(replica.is_leader() && !node.was_leader);
        node.was_leader = replica.is_leader();
        Ok(())
    }

    /// Clears all faults and injects no more.
    fn stop_faults(&mut self) -> Result<(), String> {
        self.faults_disabled = true;
        self.network.heal();
        self.network.is_lossless = true;
        for node_index in 0..self.nodes.len() {
            if self.nodes[node_index].hosts_replica && self.nodes[node_index].replica.is_none() {
                self.start(node_index)?;
            }
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.producers.iter().all(Producer::is_done)
            && !self.placement.is_reassigning()
            && self.ledger.is_caught_up()
            && self.nodes.iter().filter(|node| node.hosts_replica).all(|node| {
                node.disk.is_idle()
                    && self.ledger.is_contained_in(1, &node.disk.read_entries(1, node.disk.next_index()))
            })
    }

    fn finish(mut self) -> Result<Summary, String> {
        if !self.is_settled() {
            let replicas: Vec<_> = self.nodes.iter().map(|node| &node.replica).collect();
            return Err(format!(
                "no progress: network empty {}, {:?}, {replicas:?}, {:?}",
                self.network.is_empty(),
                self.placement,
                self.producers
            ));
        }
        self.ledger.verify()?;
        self.summary.committed_batches = self.ledger.committed_batch_count() as u64;
        self.summary.truncations = self.nodes.iter().map(|node| node.disk.truncations()).sum();
        self.summary.producer_retries = self.producers.iter().map(|producer| producer.retries).sum();
        self.summary.trace_hash = self.trace.finish();
        Ok(self.summary)
    }
}
