//! The scheduler: picks the next action and executes the replicas' effects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leat_replica::{Acks, AppliedEntry, Effects, Event, Replica, Settings, members};
use leat_storage::{Chunk, RemoteLog};

use super::Counts;
use super::store::FaultyStore;
use crate::InjectedBug;
use crate::client::{Producer, Token};
use crate::disk::{Disk, OpenParams};
use crate::group::network::Network;
use crate::ledger::Ledger;
use crate::random::Random;
use crate::stored_disk::StoredDisk;

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    pub(super) voters: u64,
    /// Number of steps with faults. Afterwards all faults are cleared and pending work must finish.
    pub(super) steps: u32,
    pub(super) bug: Option<InjectedBug>,
}

/// Who waits for the outcome of a proposal.
#[derive(Debug)]
pub(super) enum Caller {
    Producer(Token),
    Uploader(Chunk),
    Nobody,
}

pub(super) struct Node {
    pub(super) replica: Option<Replica<Caller>>,
    pub(super) disk: StoredDisk,
    /// The log start at the applied index.
    pub(super) log_start: i64,
    restart_step: u32,
}

pub(super) struct World {
    pub(super) options: Options,
    pub(super) random: Random,
    pub(super) nodes: Vec<Node>,
    pub(super) store: Arc<FaultyStore>,
    pub(super) ledger: Ledger,
    /// Uploads that are not proposed yet: the step at which each finishes, its node, and the chunk.
    pub(super) uploads: Vec<(u32, usize, Chunk)>,
    /// The names of chunks that must never be listed.
    pub(super) orphans: BTreeSet<String>,
    /// The log start and the list, by applied index.
    pub(super) states: BTreeMap<u64, (i64, RemoteLog)>,
    pub(super) faults_disabled: bool,
    network: Network,
    producers: Vec<Producer>,
    counts: Counts,
    pub(super) now: u32,
}

/// Runs one simulation to its end. An error describes the violated invariant.
pub(super) fn run(seed: u64, options: Options) -> Result<Counts, String> {
    let mut world = World::new(seed, options);
    while world.now < options.steps {
        world.step()?;
    }
    world.faults_disabled = true;
    world.network.is_lossless = true;
    world.store.stop_faults();
    for node_index in 0..world.nodes.len() {
        // A restart also empties the cache of failed downloads.
        world.crash(node_index, false)?;
    }
    world.heal();
    while !world.is_settled() {
        if world.now > options.steps + 200_000 {
            return Err(format!("no progress: {:?}", world.nodes.iter().map(|node| &node.replica).collect::<Vec<_>>()));
        }
        world.step()?;
    }
    (0..world.nodes.len()).try_for_each(|node_index| world.check_records(node_index))?;
    world.ledger.verify()?;
    Ok(world.counts)
}

impl World {
    fn new(seed: u64, options: Options) -> Self {
        let store = Arc::new(FaultyStore::new(seed));
        let node = |id| Node {
            replica: None,
            disk: StoredDisk::new(seed.wrapping_mul(31).wrapping_add(id), None),
            log_start: 0,
            restart_step: 0,
        };
        Self {
            options,
            random: Random::new(seed),
            nodes: (1..=options.voters).map(node).collect(),
            store,
            ledger: Ledger::default(),
            uploads: Vec::new(),
            orphans: BTreeSet::new(),
            states: BTreeMap::new(),
            faults_disabled: false,
            network: Network::default(),
            producers: (0..3).map(|number| Producer::new(number, 150, 0, 8)).collect(),
            counts: Counts::new(),
            now: 0,
        }
    }

    pub(super) fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        let node_index = self.random.below(self.nodes.len());
        let node = &mut self.nodes[node_index];
        let Some(replica) = &node.replica else {
            return if self.now >= node.restart_step { self.start(node_index) } else { Ok(()) };
        };
        match self.random.below(1000) {
            0..120 if replica.needs_ticks() => self.event(node_index, Event::Tick),
            0..560 => self.deliver(),
            560..700 => match node.disk.write()? {
                Some(ready_number) => self.event(node_index, Event::Written { ready_number }),
                None => Ok(()),
            },
            700..860 => match node.disk.sync()? {
                Some(ready_number) => self.event(node_index, Event::Synced { ready_number }),
                None => Ok(()),
            },
            860..910 => self.produce(),
            910..935 => self.upload(node_index),
            935..955 => self.propose_upload(),
            955..975 => self.trim_local(node_index),
            975..980 => self.check_records(node_index),
            980..982 => node.disk.save_checkpoint(replica.checkpoint(node.log_start, None)),
            // Stands in for the failure detector, which wakes a quiescent group.
            995.. if self.faults_disabled && self.random.per_mille(200) => self.event(node_index, Event::Campaign),
            _ if self.faults_disabled => Ok(()),
            982..984 => self.trim(node_index),
            984..992 => self.inject_fault(node_index),
            992..995 => {
                self.heal();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn inject_fault(&mut self, node_index: usize) -> Result<(), String> {
        let are_all_up = self.nodes.iter().all(|node| node.replica.is_some());
        match self.random.below(if are_all_up { 8 } else { 40 }) {
            0 => self.crash(node_index, true)?,
            1 => self.crash(node_index, false)?,
            2 => self.network.isolate(node_index as u64 + 1),
            3 => self.nodes[node_index].disk.set_free_space(Some(0)),
            4 => self.event(node_index, Event::LeaderLost { rank: 0 })?,
            5 => {
                let to = self.random.below(self.nodes.len()) as u64 + 1;
                self.event(node_index, Event::Transfer { to })?;
            }
            _ => {}
        }
        Ok(())
    }

    fn heal(&mut self) {
        self.network.heal();
        self.nodes.iter_mut().for_each(|node| node.disk.set_free_space(None));
    }

    fn start(&mut self, node_index: usize) -> Result<(), String> {
        let settings = Settings {
            applies_records: true,
            // Small, so that entries for a lagging peer are read back from disk.
            entry_cache_bytes_max: 300,
            election_seed: self.random.below(1 << 20) as u64,
            ..Settings::default()
        };
        let params = OpenParams {
            replica_id: node_index as u64 + 1,
            initial_voters: members(1..=self.options.voters),
            committed_change: (0, 0),
            has_state_machine: false,
        };
        let node = &mut self.nodes[node_index];
        node.disk.set_free_space(None);
        node.disk.env().set_chunk_source(self.store.clone(), 64 << 20);
        let initial_state = node.disk.open(&params)?.into_intact()?;
        node.log_start = initial_state.log_start_offset;
        node.replica = Some(Replica::open(initial_state, settings).map_err(|error| error.to_string())?);
        self.check_list(node_index)?;
        self.event(node_index, Event::Tick)?;
        self.check_records(node_index)
    }

    fn crash(&mut self, node_index: usize, is_power_loss: bool) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        node.replica = None;
        // After a long outage, the replica needs a snapshot.
        let outage_max = if self.options.voters > 1 && self.random.per_mille(400) { 4000 } else { 300 };
        node.restart_step = self.now + self.random.below(outage_max) as u32;
        node.disk.set_free_space(None);
        match is_power_loss {
            true => node.disk.lose_power(&mut self.random)?,
            false => node.disk.kill(&mut self.random),
        }
        self.count(if is_power_loss { "power losses" } else { "kills" });
        let node_count = self.nodes.len();
        for producer in self.producers.iter_mut().filter(|producer| producer.leader % node_count == node_index) {
            producer.on_disconnect(&mut self.random);
        }
        Ok(())
    }

    fn deliver(&mut self) -> Result<(), String> {
        let Some(message) = self.network.next_arrival(&mut self.random) else { return Ok(()) };
        self.event(message.to as usize - 1, Event::Message(Box::new(message)))
    }

    fn produce(&mut self) -> Result<(), String> {
        let producer_index = self.random.below(self.producers.len());
        let producer = &mut self.producers[producer_index];
        let sends = producer.send(self.now, &mut self.random);
        let node_index = producer.leader % self.nodes.len();
        if self.nodes[node_index].replica.is_none() {
            producer.on_disconnect(&mut self.random);
            return Ok(());
        }
        sends.into_iter().try_for_each(|(token, batch, header)| {
            let (acks, token) = (Acks::All, Caller::Producer(token));
            let event = Event::Propose { batch, header, first_sequence_max: None, marker_check: None, acks, token };
            self.event(node_index, event)
        })
    }

    /// Tells a replica where its local entries start.
    pub(super) fn report_log_start(&mut self, node_index: usize) -> Result<(), String> {
        let (first_index, log_start_offset) = self.nodes[node_index].disk.log_start();
        self.event(node_index, Event::Trimmed { first_index, log_start_offset })
    }

    pub(super) fn event(&mut self, node_index: usize, event: Event<Caller>) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        let Some(replica) = &mut node.replica else { return Ok(()) };
        let mut effects = Effects::default();
        replica.step(event, &mut effects);
        replica.flush(&mut effects);
        effects.writes.into_iter().for_each(|write| node.disk.queue(write));
        effects.messages.into_iter().for_each(|message| self.network.send(message));
        let previous_log_start = node.log_start;
        for applied in effects.applied {
            match applied {
                AppliedEntry::Records { index, batch } => {
                    self.ledger.record_applied(node_index as u64, index, &batch)?
                }
                AppliedEntry::Trim { offset, .. } => node.log_start = node.log_start.max(offset),
                AppliedEntry::Membership { .. } => {}
            }
        }
        if effects.has_remote_changed || node.log_start > previous_log_start {
            node.disk.trim(node.log_start, replica.checkpoint(previous_log_start, None))?;
        }
        for (caller, outcome) in effects.responses {
            match caller {
                Caller::Producer(token) => {
                    let producer = &mut self.producers[token.producer];
                    if let Some(base_offset) = producer.handle_response(token, &outcome, &mut self.random)? {
                        self.ledger.record_acknowledged(producer.id, token.sequence, base_offset)?;
                    }
                }
                Caller::Uploader(chunk) => self.on_upload_outcome(node_index, chunk, &outcome)?,
                Caller::Nobody => {}
            }
        }
        self.check_list(node_index)?;
        for request in effects.reads {
            let frames = self.nodes[node_index].disk.read_entries(request.first_index, request.end_index);
            self.event(node_index, Event::Read { request, frames })?;
        }
        effects.needs_snapshot.into_iter().try_for_each(|to| self.send_snapshot(node_index, to as usize - 1))
    }

    fn send_snapshot(&mut self, from: usize, to: usize) -> Result<(), String> {
        let is_isolated = [from, to].iter().any(|&node_index| self.network.is_isolated(node_index as u64 + 1));
        let Some(receiver) = self.nodes[to].replica.as_ref().filter(|_| !is_isolated) else { return Ok(()) };
        if receiver.continues_at(self.nodes[from].disk.log_start().0) {
            return self.event(to, Event::SnapshotInstalled);
        }
        let snapshot = self.nodes[from].disk.log_snapshot()?;
        let (applied, term) = (snapshot.checkpoint().applied, snapshot.checkpoint().term_at_applied);
        if !receiver.can_install_snapshot(applied, term) {
            let has_entry = receiver.has_entry_as_follower(applied, term);
            return if has_entry { self.event(to, Event::Committed { commit_index: applied }) } else { Ok(()) };
        }
        self.count("snapshots");
        self.nodes[to].disk.set_free_space(None);
        self.nodes[to].disk.install_snapshot(snapshot, to as u64 + 1)?;
        self.start(to)
    }

    /// Whether all records are acknowledged, and every replica has applied the whole log, which is
    /// remote up to its last record.
    fn is_settled(&self) -> bool {
        let last_index = self.states.last_key_value().map_or(0, |(index, _)| *index);
        let is_settled = |node: &Node| {
            node.replica.as_ref().is_some_and(|replica| {
                let uploaded_end = replica.remote().chunks().last().map_or(node.log_start, |last| last.end_offset);
                replica.applied() == last_index && uploaded_end == replica.applied_end_offset() && node.disk.is_idle()
            })
        };
        self.producers.iter().all(Producer::is_done) && self.nodes.iter().all(is_settled)
    }
}
