//! Opens a partition from its directory, off the shard's thread.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leat_config::TopicConfig;
use leat_protocol::Uuid;
use leat_protocol::records::BatchHeader;
use leat_replica::{Corruption, ROLLBACK_WARNING, Replay, ReplicaMetadata};
use leat_replica::{InitialState, Replica, Settings, members};
use leat_storage::log::{ReplicaHint, SoleReplica};
use leat_storage::{Checkpoint, Error, GroupId, HardState, Log, LogConfig, LogIdentity, OpenHint};
use raft::eraftpb::ConfState;

use super::log_inventory::{self, VerifiedState};
use super::machine::ApplyError;
use super::{METADATA_DIVERGED, ShardContext, StateMachine};
use crate::partition::{Partition, State};
use crate::shard::Ticket;
use leat_disk::{FlushPolicy, LogSource, Uncreated};

/// An opened partition that a shard can serve.
pub struct OpenedPartition {
    pub(super) replica: Replica<Ticket>,
    pub(super) machine: Option<Box<dyn StateMachine>>,
    pub(super) log: LogSource,
    /// The index of the last entry that the checkpoint covers.
    pub(super) checkpoint_index: u64,
    /// Bytes of log after the checkpoint.
    pub(super) bytes_since_checkpoint: u64,
    /// The offsets of the oldest segments, if those are missing. Other replicas may still have them.
    pub(super) missing_start: std::ops::Range<i64>,
}

/// Why a partition can't be opened.
#[derive(Debug)]
pub struct OpenError {
    pub(super) reason: String,
    /// Set if another replica's log may replace this one.
    pub(super) corruption: Option<Corruption>,
    /// Whether a later attempt may succeed.
    pub(super) is_retryable: bool,
}

impl From<String> for OpenError {
    fn from(reason: String) -> OpenError {
        OpenError { reason, corruption: None, is_retryable: false }
    }
}

impl From<ApplyError> for OpenError {
    fn from(error: ApplyError) -> OpenError {
        error.to_string().into()
    }
}

impl From<leat_replica::OpenError> for OpenError {
    fn from(error: leat_replica::OpenError) -> OpenError {
        error.to_string().into()
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> OpenError {
        let corruption = error.is_damage().then_some(Corruption::Unreadable);
        OpenError { reason: error.to_string(), corruption, is_retryable: error.is_retryable() }
    }
}

/// Opens a partition on the pool, once the directory of any earlier topic with the same name is
/// gone.
pub(super) fn spawn(
    context: ShardContext,
    partition: Arc<Partition>,
    done: impl FnOnce(Result<OpenedPartition, OpenError>) + Send + 'static,
) {
    let pool = context.pool.clone();
    pool.spawn(move || {
        if context.pending_deletions.is_blocked(&partition) {
            // Requeue behind the deletion, which may be waiting for this very thread.
            std::thread::sleep(Duration::from_millis(2));
            return spawn(context, partition, done);
        }
        done(open(&context, &partition));
    });
}

/// Quarantines a log that has diverged from the leader's, if it still exists, and opens the
/// partition without it. Call this on the pool.
pub(super) fn reopen_without_log(
    context: ShardContext,
    partition: Arc<Partition>,
    done: impl FnOnce(Result<OpenedPartition, OpenError>) + Send + 'static,
) {
    let marked_vote_lost = context.hard_states.lock().mark_vote_lost(partition.group);
    let exists = context.directory.join(partition.dir_name()).exists();
    if let Err(error) =
        marked_vote_lost.and_then(|()| if exists { context.strays.keep(&partition.dir_name()) } else { Ok(()) })
    {
        return done(Err(format!("its log has diverged and cannot be quarantined: {error}").into()));
    }
    if partition.group == GroupId::METADATA {
        context.peers.has_metadata_diverged.store(true, Ordering::Release);
        context.peers.fail(METADATA_DIVERGED);
        return done(Err(METADATA_DIVERGED.to_owned().into()));
    }
    partition.reset_log_state();
    spawn(context, partition, done);
}

/// Opens a partition: reads its checkpoint and replays the part of the log after it.
fn open(context: &ShardContext, partition: &Partition) -> Result<OpenedPartition, OpenError> {
    let directory = context.directory.join(partition.dir_name());
    let group = partition.group;
    let identity = identity(partition);
    let mut machine = (context.machine_factory)(group);
    let settings = settings(context, partition, machine.is_some());
    let config = log_config(&partition.config(), partition.index());
    let open_replica = |initial_state: InitialState| -> Result<Replica<Ticket>, OpenError> {
        let VerifiedState { hard_state, had_entries, is_new } =
            log_inventory::check(context, partition, initial_state.applied + initial_state.entries.len() as u64)?;
        let hard_state = HardState { term: hard_state.term.max(partition.placement().min_term()), ..hard_state };
        let (roster, nonce) = (log_inventory::roster(context, partition), Uuid::new_v4().as_u64_pair().1);
        // Without this, a leader that has lost committed entries could overwrite them here unnoticed.
        let commit = initial_state.commit.max(log_inventory::applied_index(context, partition));
        let replica =
            Replica::open(InitialState { commit, hard_state, had_entries, roster, nonce, ..initial_state }, settings)?;
        if hard_state.loss_count().is_some() && !replica.is_recovering() {
            partition.set_rolled_back();
            if !is_new && group != GroupId::METADATA && !leat_metadata::is_internal(&partition.topic) {
                tracing::warn!(
                    partition = %partition.dir_name(), end_offset = replica.report().end_offset,
                    "the only replica may have lost its last records. {ROLLBACK_WARNING}"
                );
            }
        }
        Ok(replica)
    };
    if !directory.exists() {
        let membership = initial_voters(partition);
        let initial_state =
            InitialState { replica_id: partition.replica_id, membership, first_index: 1, ..InitialState::default() };
        let log = LogSource::Uncreated(Box::new(Uncreated { directory, identity, config }));
        let replica = open_replica(initial_state)?;
        return Ok(OpenedPartition {
            replica,
            machine,
            log,
            checkpoint_index: 0,
            bytes_since_checkpoint: 0,
            missing_start: 0..0,
        });
    }
    // Without the checkpoint, it is unknown what was synced. An unreadable part is then
    // quarantined, never truncated.
    let mut same_boot = context.is_same_boot;
    let saved_checkpoint = match Checkpoint::load(&context.env, &directory) {
        Err(error) if error.is_damage() => {
            if partition.is_replicated() {
                context.hard_states.lock().mark_vote_lost(group)?;
            }
            tracing::error!(%error, "the checkpoint is corrupt; rebuilding it from the log");
            same_boot = true;
            None
        }
        saved_checkpoint => saved_checkpoint?,
    };
    let checkpoint = saved_checkpoint.clone().unwrap_or_default();
    if let (Some(machine), Some(saved_checkpoint)) = (&mut machine, &saved_checkpoint) {
        machine.restore(&saved_checkpoint.producers, saved_checkpoint.applied)?;
    }
    let (checkpoint_index, checkpoint_log_start) = (checkpoint.applied, checkpoint.log_start_offset);
    let mut replay = Replay::from_checkpoint(checkpoint, machine.is_some(), settings.applies_records)?;
    let hint = OpenHint { checkpoint: saved_checkpoint.clone(), same_boot };
    let mut on_entry = |index: u64, header: &BatchHeader, batch: &[u8]| replay.entry(index, header, batch);
    let hard_state = context.hard_states.lock().get(group).unwrap_or_default();
    let term = if hard_state.loss_count().is_some() { 0 } else { hard_state.term };
    let sole_replica = (!partition.is_replicated()).then_some(SoleReplica { term });
    let replica_hint = ReplicaHint { sole_replica, synced_index: log_inventory::applied_index(context, partition) };
    let mut log = match Log::open_with(&context.env, &directory, identity, config, hint, replica_hint, &mut on_entry) {
        Ok(log) => log,
        Err(Error::Foreign { what: "topic id" | "replica", .. }) => {
            // The metadata assigns the directory name to this replica, but the directory holds
            // another replica's log.
            tracing::warn!(
                partition = %partition.dir_name(),
                "the directory has the log of an earlier topic or of another broker's replica, which cannot be used here"
            );
            context.strays.evict(&partition.dir_name())?;
            return open(context, partition);
        }
        Err(error) if error.is_full() && context.env.release_reserve() => return open(context, partition),
        Err(error) => return Err(error.into()),
    };
    if partition.is_replicated() && log.report().quarantined.is_empty() && replay.ends_after_term(hard_state) {
        tracing::warn!(partition = %partition.dir_name(), "dropping the last entry, a no-op whose term is damaged");
        context.hard_states.lock().mark_vote_lost(group)?;
        log.truncate_from(log.next_index() - 1)?;
        log.close()?;
        return open(context, partition);
    }
    if log.report().is_tail_damaged {
        tracing::error!(partition = %partition.dir_name(), "the last entries of the log were damaged or cut off");
        partition.set_end_missing();
        context.hard_states.lock().mark_vote_lost(group)?;
    }
    // Only the checkpoint has a state machine, or a list of chunks.
    let is_self_contained = machine.is_none() && !partition.config().remote_storage_enable;
    if (checkpoint_index == 0 || !log.report().quarantined.is_empty())
        && is_self_contained
        && !partition.is_replicated()
        && let Some(checkpoint) = checkpoint_before_first_entry(&log, &replay, saved_checkpoint)?
    {
        tracing::warn!(partition = %partition.dir_name(), "no checkpoint reaches the first readable entry; forgetting the producers of the entries before it");
        log.close()?;
        checkpoint.save(&context.env, &directory)?;
        return open(context, partition);
    }
    if log.report().truncated_bytes > 0 || log.report().is_tail_damaged || !log.report().quarantined.is_empty() {
        partition.set_truncated();
    }
    if partition.is_replicated() && !log.report().quarantined.is_empty() {
        // Entries after the corruption may have been lost without a trace.
        context.hard_states.lock().mark_vote_lost(group)?;
    }
    let start_offset = log.reader().log_start_offset();
    let is_start_missing =
        checkpoint_index > 0 && start_offset > checkpoint_log_start && log.report().quarantined.is_empty();
    if is_start_missing {
        tracing::warn!(
            partition = %partition.dir_name(), from = checkpoint_log_start, until = start_offset,
            "the oldest segments are missing; they will be fetched from another replica if one has them"
        );
    }
    // A killed process may have written entries without syncing them. From here on they can be read
    // and built upon, so they must be on stable storage.
    log.sync()?;
    let origin = ReplicaMetadata {
        replica_id: partition.replica_id,
        hard_state: HardState::default(),
        initial_members: initial_voters(partition),
        committed_change: partition.placement().committed_change,
        is_replicated: partition.is_replicated(),
    };
    let initial_state = replay.into_initial_state(&log, origin).map_err(|(corruption, reason)| {
        if checkpoint_index == 0 && is_self_contained {
            log.mark_start_missing();
        }
        // Publish the reader, so that readable segments need not be transferred.
        partition.set_reader(log.reader());
        OpenError { reason, corruption: Some(corruption), is_retryable: false }
    })?;
    let bytes_since_checkpoint = log.report().scanned_bytes;
    let replica = open_replica(initial_state)?;
    Ok(OpenedPartition {
        replica,
        machine,
        log: LogSource::Open(Box::new(log)),
        checkpoint_index,
        bytes_since_checkpoint,
        missing_start: if is_start_missing { checkpoint_log_start..start_offset } else { 0..0 },
    })
}

/// A checkpoint from which a sole replica can replay a log whose first entries were trimmed,
/// compacted or quarantined. `None` if `saved` covers them, or if aborted records may be left among them.
fn checkpoint_before_first_entry(
    log: &Log,
    replay: &Replay,
    saved: Option<Checkpoint>,
) -> Result<Option<Checkpoint>, Error> {
    let (reader, (membership_index, membership)) = (log.reader(), log.membership());
    let saved = saved.unwrap_or_default();
    // Segments that are missing without a trim must still be reported.
    let trimmed_offset = replay.trimmed_offset().max(log.log_start_at_last_roll()).max(saved.log_start_offset);
    let (applied, log_start_offset) = (reader.first_index() - 1, reader.log_start_offset().min(trimmed_offset));
    if applied <= saved.applied {
        return Ok(None);
    }
    let (_, end_offset) = reader.first_entry()?;
    let is_clean = end_offset <= reader.clean_end().max(reader.local_start_offset());
    Ok(is_clean.then(|| Checkpoint {
        applied,
        commit: log.next_index() - 1,
        term_at_applied: reader.term_of(applied).unwrap_or(0),
        end_offset_at_applied: end_offset,
        log_start_offset,
        membership,
        membership_index: membership_index.min(applied),
        epochs: reader.epochs(),
        ..saved
    }))
}

/// Deletes the files of a partition that is not open, or quarantines them if it is retired or if
/// they are another replica's.
pub(super) fn remove(context: &ShardContext, partition: &Partition) {
    let directory = context.directory.join(partition.dir_name());
    let owner = context.strays.store.lock().identity(&partition.dir_name());
    let removed = match (partition.state(), owner) {
        (State::Retired, _) if directory.exists() => context.strays.quarantine(&[partition.dir_name()]),
        (_, Ok(Some(owner))) if owner != identity(partition) => context.strays.evict(&partition.dir_name()),
        (_, owner) => {
            owner.and_then(|_| leat_storage::delete_directory(&context.env, &directory, &identity(partition)))
        }
    };
    if let Err(error) = removed {
        tracing::warn!(directory = %directory.display(), %error, "files of a deleted partition were left behind");
    }
}

fn initial_voters(partition: &Partition) -> ConfState {
    members(partition.placement().initial_voters.iter().map(|replica| replica.id))
}

pub(super) fn identity(partition: &Partition) -> LogIdentity {
    let GroupId { topic_id, partition: index } = partition.group;
    LogIdentity { topic_id, partition: index, replica_id: partition.replica_id }
}

/// The settings of a replica.
pub(super) fn settings(context: &ShardContext, partition: &Partition, applies_records: bool) -> Settings {
    let config = partition.config();
    Settings {
        acks_before_sync: !applies_records && !config.is_durable(),
        applies_records,
        // Requests wait until every broker has applied a change of the metadata.
        coalesces_messages: !applies_records,
        entry_cache_bytes_max: 4 << 20,
        // The same as the amount that Raft keeps in flight to one follower. More would only waste
        // memory.
        unapplied_bytes_max: 32 << 20,
        producer_expiration_ms: context.producer_expiration_ms.load(Ordering::Relaxed),
        election_ticks: context.election_timeout_ms.div_ceil(leat_replica::TICK_MS) as usize,
        // Staggers the elections of partitions that lose their leaders at the same time.
        election_seed: u64::from(partition.index().unsigned_abs()) << 32,
        lag_ticks_max: context.replica_lag_ms_max.div_ceil(leat_replica::TICK_MS) as usize,
        min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
    }
}

/// The settings of a log.
pub fn log_config(config: &TopicConfig, partition: i32) -> LogConfig {
    // Local retention deletes whole segments, so they must be small compared with its limit.
    let local_bytes = config.local_retention_bytes.filter(|_| config.remote_storage_enable);
    let tiered_bytes = local_bytes.and_then(|bytes| u32::try_from(bytes / 4).ok()).unwrap_or(u32::MAX);
    LogConfig {
        segment_bytes: config.segment_bytes.min(tiered_bytes.max(TIERED_SEGMENT_BYTES_MIN)),
        // The partition index seeds the jitter, so that a topic's segments do not all roll at the
        // same time.
        segment_ms: config.roll_ms(u64::from(partition.unsigned_abs()).wrapping_mul(0x9E37_79B9_7F4A_7C15)),
        segment_index_bytes: config.segment_index_bytes,
        index_interval_bytes: config.index_interval_bytes,
    }
}

/// How far the log's syncs may fall behind.
pub(super) fn flush_policy(config: &TopicConfig) -> FlushPolicy {
    let messages = if config.is_durable() { 1 } else { config.flush_messages };
    FlushPolicy { messages, interval: Duration::from_millis(config.flush_ms.min(SYNC_INTERVAL_MS_MAX)) }
}

/// `local.retention.bytes` does not reduce the segment size below this.
const TIERED_SEGMENT_BYTES_MIN: u32 = 16 << 20;

/// Writes are synced after this time even if no setting requires it, because pipelines and other
/// readers of committed entries wait for the sync.
const SYNC_INTERVAL_MS_MAX: u64 = 5_000;
