//! One replica of a Raft group, as a state machine that turns events into effects.
//!
//! ```text
//!   events                      Replica                         effects
//!   propose, message, tick -->  RawNode over `Store`      --->  writes, messages
//!   written, synced        -->  producers, pending        --->  responses, applied, reads
//! ```
//!
//! The replica uses no sockets, files, clocks or threads, and its callers work the same way for any
//! number of voters. A batch is assigned its offsets and proposed in one step, and only on the
//! leader. Proposals are never forwarded between nodes.

mod apply;
mod backlog;
mod campaign;
mod catch_up;
mod check;
mod coalescing;
mod conf_change;
#[cfg(test)]
mod deposed_tests;
#[cfg(test)]
mod election_tests;
mod error;
mod event;
mod followers;
mod frame;
#[cfg(test)]
mod hostile_tests;
mod lagging;
#[cfg(test)]
mod learner_tests;
mod liveness_ack;
mod membership;
pub mod peers;
mod pending;
mod persist;
pub mod producers;
mod progress;
mod propose;
mod quiescence;
mod reconfiguration;
mod recovery;
mod remote;
mod replay;
mod settings;
mod single_voter;
#[cfg(test)]
mod single_voter_tests;
#[cfg(test)]
mod slow_tests;
mod snapshot_transfer;
mod start;
mod store;
pub mod wire;
mod write_acks;

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use leat_storage::Checkpoint;
use raft::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{RawNode, StateRole};

pub use self::catch_up::ReadRequest;
pub use self::error::OpenError;
pub use self::event::{Acks, AppliedEntry, Effects, Event, ProposalOutcome, Write};
pub use self::frame::{cached_entry_from_recovered, trim_entries_payload, trim_first_index, trim_offset, trim_payload};
pub use self::membership::{decode as decode_membership, encode as encode_membership, with_voters as members};
pub use self::progress::Progress;
pub use self::reconfiguration::TargetMembership;
pub use self::recovery::{
    Condition, Position, ROLLBACK_WARNING, Report, Roster, TERMS_SKIPPED_PER_LOSS, TERMS_SKIPPED_WITHOUT_LOSS,
    WaitReason, is_rollback,
};
pub use self::replay::{Corruption, Replay, ReplicaMetadata};
pub use self::settings::Settings;
pub use self::single_voter::KnownMembers;
pub use self::start::InitialState;
pub use self::store::CachedEntry;

use self::backlog::{Backlog, Proposal};
use self::catch_up::CatchUp;
use self::check::InvalidMessage;
use self::followers::Followers;
use self::lagging::Lagging;
use self::pending::PendingProposals;
use self::persist::{DiskState, UnpersistedReady};
use self::quiescence::{FinalHeartbeat, Quiescence};
use self::reconfiguration::VoterProbe;
use self::recovery::{Barriers, Recovery};
use self::remote::Tiers;
use self::store::{Kind, Store, StoreInit};
use self::write_acks::WriteProgress;
use crate::producers::ProducerState;

/// The time between two [`Event::Tick`]s.
pub const TICK_MS: u64 = 100;

/// A member of one Raft group. `T` identifies a proposal to its caller.
pub struct Replica<T> {
    node: RawNode<Store>,
    settings: Settings,
    producers: ProducerState,
    /// The log start and the chunks at the applied index.
    tiers: Tiers,
    /// The index of the last entry that has been recorded in `producers`.
    producers_last_index: u64,
    /// The next offset to assign. `Some` only on the leader.
    leader_next_offset: Option<i64>,
    disk: DiskState,
    /// Ticks that a candidate still waits for other votes: as many as it took to persist its own.
    vote_wait_ticks: usize,
    /// Ticks for which the first campaign of a new group is still repeated.
    campaign_retry_ticks: usize,
    write_progress: WriteProgress,
    backlog: Backlog<T>,
    /// See [`Replica::set_transaction_tick`].
    transaction_tick: Option<[u8; 16]>,
    pending_proposals: PendingProposals<T>,
    high_watermark: i64,
    /// Whether this replica leads and has committed an entry of its own term. Only then does it
    /// know where the committed log ends.
    has_committed_in_term: bool,
    coalescing: coalescing::Coalescing,
    quiescence: Quiescence,
    followers: Followers,
    lagging: Lagging,
    catch_ups: BTreeMap<u64, CatchUp>,
    /// The entry that tests whether the target voters respond, before a membership change makes
    /// them the voters.
    voter_probe: Option<VoterProbe>,
    /// Set while the replica may have lost entries or votes that it had acknowledged.
    recovery: Option<Recovery>,
    roster: Roster,
    /// Distinguishes responses to the current recovery poll from responses to earlier ones.
    recovery_nonce: u64,
    barriers: Barriers,
    /// The term of the last forced recovery since the replica was opened.
    forced_term: u64,
    /// Injected bug for simulations: the replica keeps assigning offsets after it has stepped down.
    #[cfg(debug_assertions)]
    pub assigns_offsets_after_step_down: bool,
    /// Injected bug: the voters change whether or not the new ones respond.
    #[cfg(debug_assertions)]
    pub skips_voter_probe: bool,
    /// Injected bug: every follower that responds counts as in sync.
    #[cfg(debug_assertions)]
    pub ignores_lag: bool,
}

impl<T> std::fmt::Debug for Replica<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let raft = &self.node.raft;
        let (log, members) = (&raft.raft_log, self.node.store().membership());
        let (last, committed) = (log.last_index(), log.committed);
        write!(f, "replica {} ({:?}, term {}, last {last}, committed {committed}", raft.id, raft.state, raft.term)?;
        write!(f, ", voters {:?}", members.voters)?;
        if !members.voters_outgoing.is_empty() {
            write!(f, " and {:?}", members.voters_outgoing)?;
        }
        if let Some(wait) = self.recovery_wait_reason() {
            write!(f, ", waits for {wait:?}")?;
        }
        if members.learners.is_empty() { write!(f, ")") } else { write!(f, ", learners {:?})", members.learners) }
    }
}

impl<T> Replica<T> {
    /// # Errors
    /// Fails if the log and the hard state contradict each other.
    pub fn open(initial: InitialState, settings: Settings) -> Result<Replica<T>, OpenError> {
        let last_index = initial.applied + initial.entries.len() as u64;
        let last_term = initial.epochs.last().map_or(initial.term_before_first_index, |epoch| epoch.term);
        let (term, vote) = initial.initial_term_and_vote(last_term);
        let loss_count = initial.hard_state.loss_count();
        let hard_state = HardState { term, vote, commit: initial.known_commit(), ..HardState::default() };
        let store = Store::new(StoreInit {
            hard_state,
            membership: initial.membership,
            membership_index: initial.membership_index,
            first_index: initial.first_index,
            term_before_first_index: initial.term_before_first_index,
            applied: initial.applied,
            applied_end_offset: initial.applied_end_offset,
            epochs: initial.epochs,
            entries: initial.entries,
        });
        let config = raft::Config {
            id: initial.replica_id,
            election_tick: settings.election_ticks,
            min_election_tick: settings.election_ticks,
            max_election_tick: 2 * settings.election_ticks,
            heartbeat_tick: 1,
            applied: initial.applied,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 32,
            check_quorum: true,
            pre_vote: true,
            skip_bcast_commit: settings.coalesces_messages,
            ..raft::Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, store, &logger)?;
        let had_entries = initial.had_entries || matches!(initial.roster, Roster::Metadata { .. });
        let mut replica = Replica {
            node,
            settings,
            producers: initial.producers,
            tiers: Tiers { log_start: initial.log_start_offset, remote: initial.remote },
            producers_last_index: last_index,
            leader_next_offset: None,
            disk: DiskState::new(last_index),
            vote_wait_ticks: 0,
            campaign_retry_ticks: 0,
            write_progress: WriteProgress::new(last_index),
            backlog: Backlog::default(),
            transaction_tick: None,
            pending_proposals: PendingProposals::default(),
            high_watermark: initial.applied_end_offset,
            has_committed_in_term: false,
            coalescing: coalescing::Coalescing::default(),
            quiescence: Quiescence::default(),
            followers: Followers::default(),
            lagging: Lagging::default(),
            catch_ups: BTreeMap::new(),
            voter_probe: None,
            recovery: loss_count.map(|losses| Recovery::new(losses, had_entries)),
            roster: initial.roster,
            recovery_nonce: initial.nonce,
            barriers: Barriers::new(),
            forced_term: 0,
            #[cfg(debug_assertions)]
            assigns_offsets_after_step_down: false,
            #[cfg(debug_assertions)]
            skips_voter_probe: false,
            #[cfg(debug_assertions)]
            ignores_lag: false,
        };
        if let Some(term) = replica.single_voter_resume_term() {
            // Start raft in that term instead of advancing to it, so that the first write need not
            // wait for a sync. The stored vote stays marked as lost until the replica campaigns.
            let mut store = std::mem::replace(replica.node.mut_store(), Store::new(StoreInit::default()));
            store.set_hard_state(HardState { term, vote: config.id, ..store.hard_state().clone() });
            replica.node = RawNode::new(&config, store, &logger)?;
            replica.recovery = None;
        }
        Ok(replica)
    }

    /// The offset after the last record that may be read.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The leader epoch reported to clients: the current term, or the next one if this replica is
    /// the single voter and does not lead yet.
    pub fn leader_epoch(&self) -> i32 {
        let next = self.node.raft.term + u64::from(self.node.raft.state != StateRole::Leader && self.is_single_voter());
        i32::try_from(next).unwrap_or(i32::MAX)
    }

    /// The leader epoch of the record at `offset`, or a later one if the record was trimmed.
    pub fn leader_epoch_at(&self, offset: i64) -> i32 {
        let epochs = self.node.store().epochs();
        let epoch = epochs.get(epochs.partition_point(|epoch| epoch.start_offset <= offset).saturating_sub(1));
        epoch.map_or(self.leader_epoch(), |epoch| i32::try_from(epoch.term).unwrap_or(i32::MAX))
    }

    /// The latest term that this replica knows of.
    pub fn current_term(&self) -> u64 {
        self.node.raft.term
    }

    /// The voters. During a membership change, both the old and the new ones.
    pub fn voters(&self) -> Vec<u64> {
        self.node.raft.prs().conf().voters().ids().iter().collect()
    }

    /// Whether this replica leads in `term` and `voters`, which know of no later term, form a
    /// quorum.
    pub fn is_leader_confirmed_by(&self, term: u64, voters: &HashSet<u64>) -> bool {
        self.leader() == self.node.raft.id
            && self.current_term() == term
            && self.node.raft.prs().has_quorum(&voters.iter().copied().collect())
    }

    pub fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The commit index, if this replica is a leader that knows it.
    pub fn leader_commit_index(&self) -> Option<u64> {
        self.is_established_leader().then_some(self.node.raft.raft_log.committed)
    }

    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    pub fn configure(&mut self, settings: Settings) {
        self.settings = settings;
    }

    pub fn applied(&self) -> u64 {
        self.node.raft.raft_log.applied
    }

    /// The offset after the last applied record.
    pub fn applied_end_offset(&self) -> i64 {
        self.node.store().end_offset_at(self.applied())
    }

    /// The last applied entry that is in the file. Past it, the file may still contain entries that
    /// raft has truncated.
    pub fn last_readable_index(&self) -> u64 {
        self.applied().min(self.last_written_index(self.node.raft.id))
    }

    /// Whether every entry of the log is applied and in the file.
    pub fn is_log_applied(&self) -> bool {
        self.last_readable_index() == self.node.raft.raft_log.last_index()
    }

    /// The leader as far as this replica knows, or 0. A single voter counts as the leader even
    /// before it has campaigned, since no other replica can lead.
    pub fn leader(&self) -> u64 {
        if self.is_single_voter() { self.node.raft.id } else { self.node.raft.leader_id }
    }

    /// Whether this leader has started a transfer of leadership. It rejects proposals meanwhile.
    pub fn is_transferring_leadership(&self) -> bool {
        self.node.raft.lead_transferee.is_some()
    }

    /// Whether this replica is a leader that knows its high watermark, normally because it has
    /// committed an entry of its own term. A single voter knows it from the start, unless the log
    /// has entries after the one that removed the other voters: those must first be committed by an
    /// entry of its own term.
    pub fn is_established_leader(&self) -> bool {
        let log = &self.node.raft.raft_log;
        let is_from_own_term =
            |index| self.is_leader() && log.term(index).is_ok_and(|term| term == self.node.raft.term);
        let are_inherited_entries_committed =
            || log.committed == log.last_index() || is_from_own_term(log.committed + 1);
        self.has_committed_in_term || self.is_single_voter() && are_inherited_entries_committed()
    }

    /// The state at the applied index, for the checkpoint. `state_machine` is the encoded
    /// application state machine; if `None`, the producer state is saved instead.
    pub fn checkpoint(&self, log_start_offset: i64, state_machine: Option<Bytes>) -> Checkpoint {
        let applied = self.applied();
        let store = self.node.store();
        Checkpoint {
            applied,
            commit: self.node.raft.raft_log.committed.min(self.disk.last_synced_index),
            term_at_applied: self.node.raft.raft_log.term(applied).unwrap_or(0),
            end_offset_at_applied: store.end_offset_at(applied),
            // The caller may not have seen the last trim yet, which the list of chunks reflects.
            log_start_offset: log_start_offset.max(self.tiers.log_start),
            membership: membership::encode(store.membership()),
            membership_index: store.membership_index(),
            producers: state_machine.unwrap_or_else(|| self.producers.encode()),
            epochs: store.epochs().iter().take_while(|epoch| epoch.first_index <= applied).copied().collect(),
            remote: self.tiers.remote.clone(),
        }
    }

    /// Drops the aborted transactions that ended before `offset`. No replica may still have their records.
    pub fn prune_aborted(&mut self, offset: i64) {
        self.producers.prune_aborted(offset);
    }

    /// Processes one event. `effects` can accumulate over several events; call `flush` after the
    /// last one.
    pub fn step(&mut self, event: Event<T>, effects: &mut Effects<T>) {
        let Some(event) = self.intercept_for_recovery(event, effects) else { return };
        match event {
            Event::Propose { batch, header, first_sequence_max, marker_check, acks, token } => {
                self.wake();
                self.propose_or_queue(
                    Proposal { batch, header, first_sequence_max, marker_check, keeps_offset: false, acks, token },
                    effects,
                );
            }
            Event::ProposeAtOffset { batch, header, token } => {
                self.wake();
                let (first_sequence_max, marker_check, acks) = (None, None, Acks::All);
                self.propose_or_queue(
                    Proposal { batch, header, first_sequence_max, marker_check, keeps_offset: true, acks, token },
                    effects,
                );
            }
            Event::Control { kind, payload, token } => {
                self.wake();
                self.propose_control(kind, &payload, token, effects);
            }
            Event::ChangeRemote { change, term, token } => {
                self.wake();
                self.propose_remote_change(change, term, token, effects);
            }
            Event::Message(message) => self.message(*message, effects),
            Event::Tick => {
                self.tick_disk();
                self.tick_lost_leader();
                self.tick_followers();
                self.tick_lagging_followers(effects);
                // Quiesce instead of sending the next heartbeat, whose response would wake the
                // leader again.
                if self.try_quiesce(effects) {
                    return;
                }
                if self.can_campaign() && !self.is_awaiting_vote_sync() {
                    self.randomize_election_timeout();
                    self.tick_raft();
                    self.omit_heartbeats();
                    self.retry_first_campaign();
                    self.request_heartbeat(effects);
                }
                self.flush(effects);
            }
            Event::AnnounceCommit => self.announce_commit(effects),
            Event::Down { replicas } => {
                self.set_down(replicas);
                self.flush(effects);
            }
            Event::SnapshotInstalled => self.on_snapshot_installed(effects),
            Event::Committed { commit_index } => self.on_committed(commit_index, effects),
            Event::LeaderLost { rank } => self.on_leader_lost(rank, effects),
            Event::Campaign => {
                self.wake();
                self.campaign_retry_ticks = self.node.raft.election_timeout();
                self.campaign();
                self.flush(effects);
            }
            Event::Reconfigure { target } => self.reconfigure(&target, effects),
            Event::StartRecovery => self.start_recovery(effects),
            Event::ForceRecovery { term, last_index } => self.force_recovery(term, last_index, effects),
            Event::Transfer { to } => {
                self.wake();
                // A follower would forward this to its leader, which rejects it.
                if self.is_leader() {
                    self.node.transfer_leader(to);
                }
                self.flush(effects);
            }
            Event::Resign => {
                self.transfer_to_successor();
                self.flush(effects);
            }
            Event::Written { ready_number } => self.on_written(ready_number, effects),
            Event::Synced { ready_number } => self.on_synced(ready_number, effects),
            Event::Trimmed { first_index, log_start_offset } => {
                self.node.mut_store().trim_to(first_index, log_start_offset);
            }
            Event::Read { request, frames } => {
                effects.messages.extend(self.on_read(&request, &frames));
                self.flush(effects);
            }
        }
    }

    /// Processes raft's `Ready`s in the order that correctness requires.
    pub fn flush(&mut self, effects: &mut Effects<T>) {
        self.flush_ready(effects);
        if self.finish_recovery() {
            self.flush_ready(effects);
        }
        if self.has_uncommitted_as_single_voter() {
            self.campaign();
            self.flush_ready(effects);
        }
        if self.advance_catch_ups(effects) {
            self.flush_ready(effects);
        }
        self.advance_high_watermark(effects);
        self.report_barriers(effects);
        effects.needs_snapshot.append(&mut self.node.mut_store().take_needs_snapshot());
    }

    fn flush_ready(&mut self, effects: &mut Effects<T>) {
        while self.node.has_ready() || self.disk.is_hard_state_due {
            let mut ready = self.node.ready();
            // 1. New entries go into the store at once, so that raft can read them, and are written
            //    in this order.
            let entries = ready.take_entries();
            let last_index = entries.last().map_or(0, |entry| entry.index);
            let (truncate_from, frames) = self.store_entries(&entries);
            // 2. A changed hard state is written with them and synced first.
            let changed_hard_state = self.changed_hard_state(ready.hs());
            if let Some(hard_state) = ready.hs() {
                self.node.mut_store().set_hard_state(hard_state.clone());
            }
            let ready_number = ready.number();
            let must_sync = changed_hard_state.is_some() || self.delays_rejection(ready.persisted_messages());
            let has_writes = !frames.is_empty() || must_sync;
            // 3. A leader sends messages in parallel with its own write, but not before its term is
            //    on stable storage: a single voter leads at once, and after a crash it would lead
            //    in the same term again.
            let mut messages = ready.take_messages();
            self.empty_probes(&mut messages);
            let is_term_durable = changed_hard_state.is_none() && !self.disk.is_storing_hard_state();
            if is_term_durable {
                effects.send_all(&mut messages);
            }
            // 4. Messages that promise persistence wait for the sync.
            let mut deferred = ready.take_persisted_messages();
            effects.messages.extend(deferred.extract_if(.., |message| campaign::can_send_before_sync(message)));
            if messages.is_empty() {
                messages = deferred
            } else {
                messages.append(&mut deferred)
            }
            let bytes = frames.iter().map(|frame| frame.len() as u64).sum();
            self.disk.unsynced_bytes += bytes;
            if changed_hard_state.is_some() {
                self.disk.last_hard_state_ready = ready_number;
            }
            self.disk.unpersisted.push_back(UnpersistedReady {
                number: ready_number,
                last_index,
                has_writes,
                messages,
                bytes,
                is_write_ack_sent: false,
            });
            if has_writes {
                let only_records = !must_sync && self.are_all_records(&entries);
                let can_defer_sync = self.can_defer_sync(only_records, bytes);
                let is_follower_write =
                    !self.is_leader() && !self.settings.applies_records && self.has_records(&entries);
                effects.writes.push(Write {
                    ready_number,
                    hard_state: changed_hard_state,
                    truncate_from,
                    frames,
                    can_defer_sync,
                    is_follower_write,
                });
            } else if self.last_written_index(self.node.raft.id) == self.node.store().last() {
                self.send_write_ack(ready_number, effects);
            }
            // 5. Committed entries are applied.
            let committed = ready.take_committed_entries();
            self.node.advance_append_async(ready);
            self.apply(&committed, effects);
            self.mark_persisted(0, effects);
            // 6. Only now are the leadership and the log end final.
            self.update_leadership(effects);
            self.drain_backlog(effects);
        }
    }

    fn are_all_records(&self, entries: &[Entry]) -> bool {
        entries.iter().all(|entry| self.is_record(entry))
    }

    fn has_records(&self, entries: &[Entry]) -> bool {
        entries.iter().any(|entry| self.is_record(entry))
    }

    fn is_record(&self, entry: &Entry) -> bool {
        self.node.store().cached(entry.index).is_some_and(|cached| cached.kind == Kind::Data)
    }

    /// Whether the group has no other member, not even a learner.
    fn is_only_member(&self) -> bool {
        self.is_single_voter() && self.node.store().membership().learners.is_empty()
    }

    /// Whether the group has no other voter. False during recovery, because an outdated log may be
    /// wrong about that.
    fn is_single_voter(&self) -> bool {
        membership::is_single_voter(self.node.store().membership(), self.node.raft.id) && self.recovery.is_none()
    }

    fn message(&mut self, mut message: Message, effects: &mut Effects<T>) {
        if let Err(rejection) = check::validate_addresses(&self.node, &message) {
            return self.reject_message(&message, &rejection, effects);
        }
        self.record_sender(message.from);
        match message.get_msg_type() {
            MessageType::MsgReadIndex => return self.on_poll(&message, effects),
            MessageType::MsgReadIndexResp => return self.on_report(&message, effects),
            _ if !self.admit_message(&mut message) => return,
            _ => {}
        }
        if let Err(rejection) = check::message(&self.node, &message) {
            return self.reject_message(&message, &rejection, effects);
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow && !self.can_campaign() {
            return tracing::debug!(from = message.from, "ignored a leadership transfer; cannot campaign yet");
        }
        if write_acks::is_write_ack(&message) {
            self.on_write_ack(&message, effects);
            return self.track_follower((message.from, message.term));
        }
        if liveness_ack::is_liveness_ack(&message) {
            return self.on_liveness_ack(&message);
        }
        self.wake();
        if message.term > self.node.raft.term {
            // Another leader's entries may replace pending proposals. Flush those first, because
            // everything but raft already counts them as part of the log.
            self.flush(effects);
        }
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        let final_heartbeat = FinalHeartbeat::from_message(&message);
        let responder = followers::responder(&message);
        if message.term >= self.node.raft.term {
            self.lagging.on_message(&message);
        }
        self.track_response(&message);
        self.reset_stale_progress_on_reject(&message);
        self.step_raft(message);
        self.flush(effects);
        if let Some(responder) = responder {
            self.track_follower(responder);
        }
        if is_heartbeat {
            self.send_liveness_ack(effects);
        }
        if let Some(final_heartbeat) = final_heartbeat {
            self.on_final_heartbeat(&final_heartbeat, effects);
        }
    }

    /// Handles a message that raft must not see. If it comes from a current leader, it may prove
    /// that this log has lost entries or diverged.
    fn reject_message(&mut self, message: &Message, rejection: &InvalidMessage, effects: &mut Effects<T>) {
        if message.term < self.node.raft.term {
            // A deposed leader sends entries that were never committed, until it learns of the new term.
            return tracing::debug!(from = message.from, %rejection, "rejected a message of an earlier term");
        }
        tracing::warn!(from = message.from, %rejection, "rejected a message from a replica");
        match rejection {
            _ if self.is_leader() && message.term == self.node.raft.term => {}
            InvalidMessage::CommitPastLastEntry { .. } => self.start_recovery(effects),
            InvalidMessage::ConflictsWithCommitted(_) => {
                self.start_recovery(effects);
                effects.has_diverged = true;
            }
            _ => {}
        }
    }
}
