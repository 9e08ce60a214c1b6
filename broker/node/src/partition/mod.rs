//! The partition state that any thread may read: log offsets, leader, and log reader.
//!
//! Only the shard that owns the replica changes it. Readers take no lock that an append holds.

mod aborted;
mod gate;
mod registry;
mod uploads;
mod waiters;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use leat_protocol::Str;
use leat_storage::{GroupId, LogReader, RemoteLog};
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

pub use self::aborted::Aborted;
pub(crate) use self::gate::EndCondition;
pub use self::gate::VerificationCallback;
pub use self::registry::{LocalPartitions, Registry};
pub use self::uploads::{ChunkCheck, UploadProgress};
pub use self::waiters::{Change, ChangeQueue, Registration, Wakeup};

use leat_config::TopicConfig;
use leat_replica::producers::{AbortedList, ProducerState};

use self::gate::TransactionGate;
use self::waiters::Waiters;
use crate::metrics::Traffic;

/// The state of a partition's replica on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// Present in the metadata, but its log is not open.
    Closed,
    Open,
    /// Its log is unusable; see [`Partition::offline_reason`].
    Offline,
    /// Its topic is deleted.
    Deleted,
    /// The replica has been reassigned to another node.
    Moved,
    /// A forced recovery continued without this replica. Its log may contain records that no other
    /// replica has.
    Retired,
}

/// Maximum number of tracked replicas that are not in the placement.
const UNKNOWN_REPLICAS_MAX: usize = 16;

/// The tick interval of a partition whose pipelines are not compiled, as just after a start.
pub const DEFAULT_TICK_INTERVAL_MS: u64 = 1_000;

/// The tick interval of a source that needs ticks only before transactions.
pub const NO_PERIODIC_TICKS: u64 = u64::MAX;

/// The node id that means no leader, as in Kafka.
pub const NO_LEADER: i32 = -1;

pub(crate) type Members = SmallVec<[leat_metadata::Replica; 3]>;

/// The identity and initial settings of a partition on this node.
#[derive(Debug)]
pub struct PartitionParams {
    pub group: GroupId,
    pub topic: Str,
    pub node_id: i32,
    pub replica_id: u64,
    pub placement: leat_metadata::Partition,
    pub shard: usize,
    pub leader_epoch: i32,
}

/// One partition of a topic, as seen from any thread.
#[derive(Debug)]
pub struct Partition {
    pub group: GroupId,
    pub topic: Str,
    /// The local replica's id in the Raft group; at least 1. The metadata assigns a new one each
    /// time it places a replica.
    pub replica_id: u64,
    /// This node's id.
    node_id: i32,
    /// The partition's replicas in the metadata.
    placement: ArcSwap<leat_metadata::Partition>,
    /// Those of `placement`, without its cache misses: each Raft message needs them.
    members: Mutex<Members>,
    /// Whether a reassignment is in progress.
    reassigning: AtomicBool,
    /// The node of each replica that has sent messages but is not in the placement, by replica id.
    /// A new node receives messages from the metadata leader before its own metadata includes that
    /// replica.
    unknown_replicas: Mutex<BTreeMap<u64, i32>>,
    /// The shard that owns the replica.
    pub shard: usize,
    config: ArcSwap<TopicConfig>,
    state: AtomicU8,
    high_watermark: AtomicI64,
    /// The first offset of the earliest open transaction; `i64::MAX` if there is none.
    first_unstable_offset: AtomicI64,
    /// See [`Partition::first_open_producer`]; -1 for none.
    first_open_producer: AtomicI64,
    /// Aborted transactions, whose records must not be read.
    aborted: ArcSwap<AbortedList>,
    has_aborted: AtomicBool,
    /// Holds back transactional records until their transaction is verified.
    pub gate: TransactionGate,
    log_start: AtomicI64,
    remote: ArcSwap<RemoteLog>,
    /// The index of the last Raft entry that is committed, applied and written locally.
    applied: AtomicU64,
    applied_changed: Notify,
    /// The leader and its epoch, packed into one word so that they are read atomically.
    leadership: AtomicU64,
    leader_ready: AtomicBool,
    /// Until when this follower counts as keeping up, in milliseconds since the broker started.
    pub(crate) read_replica_until: AtomicU64,
    disk_full: AtomicBool,
    recovering: AtomicBool,
    rolled_back: AtomicBool,
    restoring: AtomicBool,
    /// Only a mirror appends to it.
    mirrored: AtomicBool,
    /// See [`Partition::set_tick_interval_ms`]; 0 for none.
    tick_interval_ms: AtomicU64,
    reader: ArcSwapOption<LogReader>,
    initial_term: OnceLock<u64>,
    /// Whether records may have been missing from the log when it was opened.
    was_truncated: AtomicBool,
    start_missing: AtomicBool,
    /// The offsets of the lost oldest segments, while another replica may have them.
    awaited_offsets: Mutex<Range<i64>>,
    /// Whether records are lost that no repair can bring back.
    is_loss_final: AtomicBool,
    /// The offsets of the segments that repeated attempts could not repair.
    pub unrepaired_offsets: Mutex<Option<Range<i64>>>,
    /// The number of times the log has been replaced since startup. Commands for an earlier log are
    /// ignored.
    generation: AtomicU64,
    compacted_index: AtomicU64,
    offline_reason: ArcSwapOption<String>,
    pub traffic: Traffic,
    upload_progress: ArcSwapOption<UploadProgress>,
    /// Held from the check that the topic is tiered until its uploaded segments are deleted. Has the
    /// offset up to which this process has deleted them for `local.retention.*`.
    pub local_trim_lock: tokio::sync::Mutex<i64>,
    /// Read-locked by each `TrimLimit`.
    pub(crate) trim_lock: tokio::sync::RwLock<()>,
    chunk_checks: Mutex<Vec<Weak<ChunkCheck>>>,
    waiters: Waiters,
}

/// See [`Partition::log_id`]. The default matches no log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct LogId {
    replica_id: u64,
    generation: u64,
}

impl Partition {
    pub fn new(params: PartitionParams, config: Arc<TopicConfig>) -> Partition {
        let PartitionParams { group, topic, node_id, replica_id, placement, shard, leader_epoch } = params;
        let members: Members = placement.members().collect();
        let leader = if let [only] = &members[..] { only.node_id } else { NO_LEADER };
        Partition {
            group,
            topic,
            replica_id,
            node_id,
            reassigning: AtomicBool::new(placement.reassignment.is_some()),
            members: Mutex::new(members),
            placement: ArcSwap::from_pointee(placement),
            unknown_replicas: Mutex::default(),
            shard,
            config: ArcSwap::new(config),
            state: AtomicU8::new(State::Closed as u8),
            high_watermark: AtomicI64::new(0),
            first_unstable_offset: AtomicI64::new(i64::MAX),
            first_open_producer: AtomicI64::new(-1),
            aborted: ArcSwap::default(),
            has_aborted: AtomicBool::new(false),
            gate: TransactionGate::default(),
            log_start: AtomicI64::new(0),
            remote: ArcSwap::default(),
            applied: AtomicU64::new(0),
            applied_changed: Notify::new(),
            leadership: AtomicU64::new(pack_leadership(leader, leader_epoch)),
            leader_ready: AtomicBool::new(leader == node_id),
            read_replica_until: AtomicU64::new(0),
            disk_full: AtomicBool::new(false),
            recovering: AtomicBool::new(false),
            rolled_back: AtomicBool::new(false),
            restoring: AtomicBool::new(false),
            mirrored: AtomicBool::new(false),
            tick_interval_ms: AtomicU64::new(0),
            reader: ArcSwapOption::empty(),
            initial_term: OnceLock::new(),
            was_truncated: AtomicBool::new(false),
            start_missing: AtomicBool::new(false),
            awaited_offsets: Mutex::default(),
            is_loss_final: AtomicBool::new(false),
            unrepaired_offsets: Mutex::default(),
            generation: AtomicU64::new(0),
            compacted_index: AtomicU64::new(0),
            offline_reason: ArcSwapOption::empty(),
            traffic: Traffic::default(),
            upload_progress: ArcSwapOption::empty(),
            local_trim_lock: tokio::sync::Mutex::default(),
            trim_lock: tokio::sync::RwLock::default(),
            chunk_checks: Mutex::default(),
            waiters: Waiters::default(),
        }
    }

    pub fn index(&self) -> i32 {
        self.group.partition
    }

    /// The name of its directory, as in Kafka.
    pub fn dir_name(&self) -> String {
        format!("{}-{}", self.topic, self.group.partition)
    }

    /// Whether the log is being filled from the object store, and so rejects all other writers.
    pub(crate) fn is_restoring(&self) -> bool {
        self.restoring.load(Ordering::Acquire)
    }

    pub(crate) fn set_restoring(&self, is_restoring: bool) {
        self.restoring.store(is_restoring, Ordering::Release);
    }

    pub(crate) fn is_mirrored(&self) -> bool {
        self.mirrored.load(Ordering::Acquire)
    }

    pub(crate) fn set_mirrored(&self, is_mirrored: bool) {
        self.mirrored.store(is_mirrored, Ordering::Release);
    }

    /// Makes the leader append a tick before a batch, unless it did within this time. Pipelines
    /// compare event times with the wall clock in that tick.
    pub fn set_tick_interval_ms(&self, interval_ms: Option<u64>) {
        self.tick_interval_ms.store(interval_ms.unwrap_or(0), Ordering::Release);
    }

    pub(crate) fn tick_interval_ms(&self) -> Option<u64> {
        Some(self.tick_interval_ms.load(Ordering::Acquire)).filter(|ms| *ms > 0)
    }

    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    pub(crate) fn set_config(&self, config: Arc<TopicConfig>) {
        self.config.store(config);
    }

    pub fn state(&self) -> State {
        match self.state.load(Ordering::Acquire) {
            0 => State::Closed,
            1 => State::Open,
            2 => State::Offline,
            3 => State::Deleted,
            4 => State::Moved,
            _ => State::Retired,
        }
    }

    /// Whether this node no longer has the partition.
    pub fn is_removed(&self) -> bool {
        matches!(self.state(), State::Deleted | State::Moved | State::Retired)
    }

    /// Has no effect once the partition is removed, which the metadata does from another thread.
    pub(crate) fn set_state(&self, state: State) {
        let unless_removed = |current| (current < State::Deleted as u8).then_some(state as u8);
        let _ = self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, unless_removed);
        self.waiters.set_last_frame(None);
        self.waiters.wake();
    }

    pub(crate) fn set_offline(&self, reason: &str) {
        self.offline_reason.store(Some(Arc::new(reason.to_owned())));
        self.set_state(State::Offline);
    }

    pub fn offline_reason(&self) -> Option<Arc<String>> {
        self.offline_reason.load_full()
    }

    /// The offset after the last record that may be read.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Advances the high watermark. Returns whether it moved, in which case the caller must wake
    /// the waiters.
    pub(crate) fn advance_high_watermark(&self, offset: i64) -> bool {
        self.high_watermark() < offset && self.high_watermark.fetch_max(offset, Ordering::AcqRel) < offset
    }

    /// The last stable offset: the end offset for `read_committed` clients. All transactions before
    /// it are complete.
    pub fn last_stable_offset(&self) -> i64 {
        // Load the high watermark before the first unstable offset, the reverse of the order in
        // which they are stored, so that no transaction is missed.
        let high_watermark = self.high_watermark();
        high_watermark.min(self.first_unstable_offset.load(Ordering::Acquire)).max(self.log_start().min(high_watermark))
    }

    /// The first offset of the earliest open transaction; `i64::MAX` if there is none.
    pub fn first_unstable_offset(&self) -> i64 {
        self.first_unstable_offset.load(Ordering::Acquire)
    }

    /// The producer of the oldest open transaction.
    pub fn first_open_producer(&self) -> Option<i64> {
        Some(self.first_open_producer.load(Ordering::Relaxed)).filter(|id| *id >= 0)
    }

    /// Publishes the open and aborted transactions. Call this before the high watermark passes
    /// their records. Returns whether more transactions have completed, in which case the caller
    /// must wake the waiters.
    pub(crate) fn set_transactions(&self, producers: &ProducerState) -> bool {
        let aborted = producers.aborted();
        if (!aborted.is_empty() || self.has_aborted.load(Ordering::Relaxed))
            && aborted.has_changed_since(&self.aborted.load())
        {
            self.has_aborted.store(!aborted.is_empty(), Ordering::Relaxed);
            self.aborted.store(Arc::new(aborted));
        }
        self.first_open_producer.store(producers.first_open_producer().unwrap_or(-1), Ordering::Relaxed);
        let first_unstable_offset = producers.first_unstable_offset().unwrap_or(i64::MAX);
        self.first_unstable_offset() != first_unstable_offset
            && self.first_unstable_offset.swap(first_unstable_offset, Ordering::AcqRel) < first_unstable_offset
    }

    /// The index of the last Raft entry that is committed and applied locally.
    pub fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    pub(crate) fn advance_applied(&self, index: u64) {
        if self.applied() < index && self.applied.fetch_max(index, Ordering::AcqRel) < index {
            self.applied_changed.notify_waiters();
        }
    }

    /// Waits until an entry after `index` is applied.
    pub async fn wait_for_applied_after(&self, index: u64) {
        loop {
            let changed = self.applied_changed.notified();
            if self.applied() > index {
                return;
            }
            changed.await;
        }
    }

    pub fn log_start(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    pub(crate) fn set_log_start(&self, offset: i64) {
        if self.log_start.swap(offset, Ordering::AcqRel) != offset {
            self.waiters.wake();
        }
    }

    /// The chunks in the object store, as of the applied index. Empty until the partition is open.
    /// The log's reader has the list of the saved checkpoint, which may be older.
    pub fn remote(&self) -> RemoteLog {
        RemoteLog::clone(&self.remote.load())
    }

    pub(crate) fn set_remote(&self, remote: RemoteLog) {
        self.remote.store(Arc::new(remote));
    }

    /// The partition's current and target replicas.
    pub fn placement(&self) -> Arc<leat_metadata::Partition> {
        self.placement.load_full()
    }

    pub(crate) fn set_placement(&self, placement: leat_metadata::Partition) {
        let reassigning = placement.reassignment.is_some();
        *self.members.lock() = placement.members().collect();
        self.placement.store(Arc::new(placement));
        self.reassigning.store(reassigning, Ordering::Release);
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        self.reassigning.load(Ordering::Acquire)
    }

    pub(crate) fn members(&self) -> Members {
        Members::from_slice(&self.members.lock())
    }

    /// The node that hosts the given replica.
    pub fn node_of(&self, replica_id: u64) -> Option<i32> {
        let member = self.members.lock().iter().copied().find(|replica| replica.id == replica_id);
        member.map(|replica| replica.node_id).or_else(|| self.unknown_replicas.lock().get(&replica_id).copied())
    }

    /// Records the node from which a replica has sent a message.
    pub fn record_sender(&self, replica_id: u64, node_id: i32) {
        let is_member = self.members.lock().iter().any(|replica| replica.id == replica_id);
        let mut unknown_replicas = if is_member { return } else { self.unknown_replicas.lock() };
        if unknown_replicas.len() < UNKNOWN_REPLICAS_MAX {
            unknown_replicas.insert(replica_id, node_id);
        }
    }

    /// Whether the partition has replicas on other nodes.
    pub fn is_replicated(&self) -> bool {
        self.members.lock().len() > 1
    }

    /// The leader and its epoch, as known to this node; [`NO_LEADER`] if there is none.
    pub fn leader(&self) -> (i32, i32) {
        unpack_leadership(self.leadership.load(Ordering::Acquire))
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader().1
    }

    /// Whether this node is the leader.
    pub fn is_local_leader(&self) -> bool {
        self.leader().0 == self.node_id
    }

    /// Whether this node is the leader and knows the high watermark.
    pub fn is_ready_leader(&self) -> bool {
        self.leader_ready.load(Ordering::Acquire) && self.is_local_leader()
    }

    /// The read index, if this is the only replica, so that no other has to confirm its leadership.
    pub fn sole_read_index(&self) -> Option<i64> {
        let is_sole = || {
            let is_alone = self.placement.load().members().all(|replica| replica.id == self.replica_id);
            is_alone && self.state() == State::Open && self.is_ready_leader() && !self.is_recovering()
        };
        is_sole().then(|| self.high_watermark()).filter(|_| is_sole())
    }

    /// Sets the leader. Returns whether anything changed, in which case the caller must wake the
    /// waiters.
    pub(crate) fn set_leader(&self, node: i32, epoch: i32, leader_ready: bool) -> bool {
        let has_changed = self.leader() != (node, epoch) || self.leader_ready.load(Ordering::Acquire) != leader_ready;
        if has_changed {
            self.leadership.store(pack_leadership(node, epoch), Ordering::Release);
            self.leader_ready.store(leader_ready, Ordering::Release);
        }
        has_changed
    }

    /// Whether the last write failed because the disk is full. Reads continue.
    pub fn is_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Acquire)
    }

    /// Sets whether the disk is full. Returns whether the flag changed.
    pub(crate) fn set_disk_full(&self, full: bool) -> bool {
        self.disk_full.swap(full, Ordering::AcqRel) != full
    }

    /// Whether the replica may have lost data that it had acknowledged, and has not caught up yet.
    pub fn is_recovering(&self) -> bool {
        self.recovering.load(Ordering::Acquire)
    }

    pub(crate) fn set_recovering(&self, recovering: bool) {
        self.recovering.store(recovering, Ordering::Release);
    }

    /// Records that the whole Raft group may have lost committed entries.
    pub fn set_rolled_back(&self) {
        self.rolled_back.store(true, Ordering::Release);
    }

    /// Returns and clears the flag set by `set_rolled_back`.
    pub(crate) fn take_rolled_back(&self) -> bool {
        self.rolled_back.swap(false, Ordering::AcqRel)
    }

    /// Resets all published state of a log that has been quarantined. The partition must be closed.
    pub(crate) fn reset_log_state(&self) {
        self.reader.store(None);
        self.high_watermark.store(0, Ordering::Release);
        self.log_start.store(0, Ordering::Release);
        self.set_remote(RemoteLog::default());
        self.applied.store(0, Ordering::Release);
    }

    /// The log's reader; `None` if nothing was ever written.
    pub fn reader(&self) -> Option<Arc<LogReader>> {
        self.reader.load_full()
    }

    pub(crate) fn set_reader(&self, reader: LogReader) {
        self.initial_term.get_or_init(|| reader.last_entry().1);
        self.reader.store(Some(Arc::new(reader)));
    }

    /// The last term in the log when this process first opened it.
    pub fn initial_term(&self) -> u64 {
        self.initial_term.get().copied().unwrap_or(0)
    }

    /// Whether records may have been missing from the log when it was opened, because its tail was
    /// truncated or a part is corrupt.
    pub fn was_truncated(&self) -> bool {
        self.was_truncated.load(Ordering::Acquire)
    }

    pub(crate) fn set_missing_start(&self, offsets: Range<i64>) {
        self.start_missing.store(!offsets.is_empty(), Ordering::Release);
        *self.awaited_offsets.lock() = if self.is_replicated() { offsets } else { 0..0 };
    }

    pub(crate) fn give_up_oldest_segments(&self) {
        *self.awaited_offsets.lock() = 0..0;
        self.is_loss_final.store(true, Ordering::Release);
    }

    /// The log start before the oldest segments were lost, unless they are given up or trimmed.
    pub(crate) fn awaited_log_start(&self) -> Option<i64> {
        let offsets = self.awaited_offsets.lock().clone();
        (!offsets.is_empty() && self.log_start() <= offsets.end && self.is_replicated()).then_some(offsets.start)
    }

    /// Whether a repair may lower the log start again. No reader must skip to it meanwhile.
    pub fn awaits_oldest_segments(&self) -> bool {
        self.awaited_log_start().is_some()
    }

    /// Whether another replica may have what the local log cannot read.
    pub fn may_have_better_copy(&self) -> bool {
        self.is_replicated() && (self.unrepaired_offsets.lock().is_none() || self.awaits_oldest_segments())
    }

    /// Whether the log was opened without its oldest segments, or a sole replica without its last entries.
    pub fn has_lost_records(&self) -> bool {
        self.start_missing.load(Ordering::Acquire) || self.is_loss_final.load(Ordering::Acquire)
    }

    pub fn set_end_missing(&self) {
        self.is_loss_final.fetch_or(!self.is_replicated(), Ordering::Release);
    }

    pub(crate) fn set_truncated(&self) {
        self.was_truncated.store(true, Ordering::Release);
    }

    /// Distinguishes the current log from the partition's earlier ones on this broker, including those
    /// of a replica that has moved away.
    pub fn log_id(&self) -> LogId {
        LogId { replica_id: self.replica_id, generation: self.generation() }
    }

    /// The number of times the log has been replaced since startup.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The last entry that was known to the latest compaction that has started to replace segments.
    pub(crate) fn compacted_index(&self) -> u64 {
        self.compacted_index.load(Ordering::SeqCst)
    }

    pub(crate) fn set_compacted_index(&self, index: u64) {
        self.compacted_index.store(index, Ordering::SeqCst);
    }

    /// Closes the partition because its log is about to be replaced.
    pub(crate) fn start_new_generation(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
        *self.unrepaired_offsets.lock() = None;
        self.set_state(State::Closed);
    }

    /// Updates the cached last batch after an append. `frame` is the encoded log entry if the
    /// append was a single small one.
    pub fn on_append(&self, frame: Option<&Bytes>) {
        self.waiters.set_last_frame(frame);
    }

    /// The batch that spans exactly the given offsets, if it is cached.
    pub fn cached_batch(&self, base_offset: i64, next_offset: i64) -> Option<Bytes> {
        self.waiters.cached_batch(base_offset, next_offset)
    }

    /// Wakes the requests that wait for the partition.
    pub fn wake(&self) {
        self.waiters.wake();
    }

    /// Reports the next change of the state, leader or offsets to `queue`. Call this before reading
    /// them. It replaces an earlier watch of the same queue.
    pub fn watch_once(self: &Arc<Self>, queue: &Arc<ChangeQueue>, key: u64) {
        self.waiters.watch_once(queue, Change { key, partition: Arc::downgrade(self) });
    }

    /// Notifies `wakeup` of changes until the registration is dropped.
    pub fn watch(self: &Arc<Self>, wakeup: &Wakeup) -> Registration {
        self.waiters.register(self, wakeup)
    }
}

fn pack_leadership(node: i32, epoch: i32) -> u64 {
    u64::from(node.cast_unsigned()) << 32 | u64::from(epoch.cast_unsigned())
}

fn unpack_leadership(packed: u64) -> (i32, i32) {
    let half = |bits: u64| u32::try_from(bits & u64::from(u32::MAX)).unwrap_or(0).cast_signed();
    (half(packed >> 32), half(packed))
}
