//! An output channel sends one stage's outbox to one partition, retrying until the partition has
//! acknowledged all of it.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use leat_operators::stage::{Emission, Target};
use leat_pipeline::operator::{DeliveryOutcome, EmissionRun, Outbox, sequence_after, sequence_distance};
use leat_protocol::records::BatchHeader;
use leat_storage::GroupId;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use crate::account::Reservation;
use crate::budget::max_message_bytes;
use crate::scheduler::{Priority, Worker};
use crate::task::Task;
use leat_node::append::deliver;
use leat_node::peers;
use leat_node::server::Server;

/// The initial and the maximum backoff between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// While the stage is far behind, emissions linger this long, or until this many bytes are queued.
/// That leaves fewer writes to compete with Produce requests for the disk.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES_MAX: usize = 512 << 10;

/// Building a batch of this size costs less than a switch to a background thread.
const INLINE_BYTES_MAX: usize = 128 << 10;

/// A partition lacks results that it had acknowledged, and so rejects the later ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LostResults {
    pub(crate) group: GroupId,
    /// Whether it has acknowledged any to this channel. If not, the channel never had the lost ones.
    pub(crate) was_acked: bool,
}

/// The output channel from a stage to one partition.
#[derive(Debug, Clone)]
pub(crate) struct OutputChannel(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    outbox: RefCell<Outbox>,
    memory: RefCell<Reservation>,
    /// Nothing more will be pushed.
    closed: Cell<bool>,
    /// The stage is far behind and no reader is waiting for its emissions, so they may linger.
    can_linger: Cell<bool>,
    /// The stage runs on the background threads, which use idle CPU time.
    is_background: Cell<bool>,
    /// Notified when something is pushed, or the channel is closed.
    pushed: Notify,
    /// Notified when the partition acknowledges something.
    acked: Notify,
}

impl OutputChannel {
    /// Creates a channel whose next record has sequence number `next_sequence`.
    pub(crate) fn new(next_sequence: u32, memory: Reservation) -> OutputChannel {
        let outbox = RefCell::new(Outbox::new(next_sequence));
        let (closed, can_linger, is_background) = (Cell::new(false), Cell::new(false), Cell::new(false));
        OutputChannel(Rc::new(Shared {
            outbox,
            memory: RefCell::new(memory),
            closed,
            can_linger,
            is_background,
            pushed: Notify::new(),
            acked: Notify::new(),
        }))
    }

    pub(crate) fn push(&self, run: EmissionRun) {
        let mut outbox = self.0.outbox.borrow_mut();
        let was_empty = outbox.is_empty();
        outbox.push_run(run);
        self.0.memory.borrow_mut().set(outbox.bytes() as u64);
        if was_empty || !self.0.can_linger.get() || outbox.bytes() >= LINGER_BYTES_MAX {
            self.0.pushed.notify_one();
        }
    }

    /// Sets whether emissions may linger to form larger batches.
    pub(super) fn set_linger(&self, linger: bool) {
        if self.0.can_linger.replace(linger) && !linger {
            self.0.pushed.notify_one();
        }
    }

    /// Sets whether the channel's work runs on idle CPU time.
    pub(super) fn set_background(&self, is_background: bool) {
        self.0.is_background.set(is_background);
    }

    /// Builds the next batch, either inline or on a background thread.
    async fn next_batch(&self, worker: &Worker, producer_id: i64) -> io::Result<Option<(BytesMut, BatchHeader)>> {
        if !self.0.is_background.get() || self.bytes() <= INLINE_BYTES_MAX {
            return self.0.outbox.borrow().batch(producer_id).map_err(io::Error::other);
        }
        let lent = self.0.outbox.borrow_mut().lend();
        let (batch, lent) = worker.run(Priority::Background, move || (lent.batch(producer_id), lent)).await?;
        self.0.outbox.borrow_mut().reclaim(lent);
        batch.map_err(io::Error::other)
    }

    /// Waits until there is enough to send, or the linger time has passed.
    async fn linger(&self) {
        let deadline = Instant::now() + LINGER;
        while self.0.can_linger.get() && self.bytes() < LINGER_BYTES_MAX && !self.0.closed.get() {
            if timeout_at(deadline, self.0.pushed.notified()).await.is_err() {
                return;
            }
        }
    }

    /// The partition has acknowledged all records before this sequence number.
    pub(crate) fn acked_sequence(&self) -> u32 {
        self.0.outbox.borrow().acked_end_sequence()
    }

    /// The number of queued bytes.
    pub(super) fn bytes(&self) -> usize {
        self.0.outbox.borrow().bytes()
    }

    /// Whether everything has been acknowledged.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.outbox.borrow().is_empty()
    }

    /// The sequence number of the next record to be pushed.
    pub(super) fn end_sequence(&self) -> u32 {
        self.0.outbox.borrow().end_sequence()
    }

    /// Whether all records before a sequence number have been acknowledged.
    pub(super) fn is_acked_before(&self, sequence: u32) -> bool {
        self.0.outbox.borrow().is_acked_before(sequence)
    }

    /// Waits until all records before a sequence number have been acknowledged.
    pub(super) async fn wait_until_acked(&self, sequence: u32) {
        self.set_linger(false);
        while !self.is_acked_before(sequence) {
            self.0.acked.notified().await;
        }
    }

    /// Waits until at most `bytes` are queued.
    pub(super) async fn wait_until_drained(&self, bytes: usize) {
        self.set_linger(false);
        while self.bytes() > bytes {
            self.0.acked.notified().await;
        }
    }

    pub(super) fn close(&self) {
        self.0.closed.set(true);
        self.0.pushed.notify_one();
    }

    /// Sends until the channel is closed, or reports that the partition has lost results.
    pub(super) async fn run(
        self,
        task: Task,
        group: GroupId,
        producer_id: i64,
        losses: watch::Sender<Option<LostResults>>,
    ) {
        match self.send(&task, group, producer_id).await {
            Ok(None) => {}
            Ok(loss) => _ = losses.send_replace(loss),
            Err(error) => task.worker.account.cancel(format!("a batch of its results cannot be built: {error}")),
        }
    }

    async fn send(&self, task: &Task, group: GroupId, producer_id: i64) -> io::Result<Option<LostResults>> {
        let (server, worker) = (&task.server, &task.worker);
        let (mut backoff, mut was_acked) = (BACKOFF_MIN, false);
        // The tables of lookup joins have caught up with the records before this one.
        let mut tables_end = None;
        while !self.0.closed.get() {
            if !self.is_empty() {
                self.linger().await;
                self.0.outbox.borrow_mut().limit_batches(max_message_bytes(server, group.topic_id));
            }
            let Some((batch, header)) = self.next_batch(worker, producer_id).await? else {
                self.0.pushed.notified().await;
                continue;
            };
            let (base_sequence, record_count) = (header.base_sequence, header.records_count);
            let bytes = batch.len();
            let end = sequence_after(base_sequence.cast_unsigned(), record_count.unsigned_abs() as usize);
            if Some(group.topic_id) == task.role.pipeline.topics.partials
                && tables_end.is_none_or(|tables_end| sequence_distance(tables_end, end) > 0)
            {
                tables_end = Some(self.end_sequence());
                task.wait_for_lookup_tables().await;
            }
            task.wait_for_disk(group, bytes).await;
            let outcome = match deliver(server, group, batch, header).await {
                peers::AppendOutcome::Committed => DeliveryOutcome::Committed,
                peers::AppendOutcome::ExpectsSequence(next) => DeliveryOutcome::ExpectedSequence(next),
                peers::AppendOutcome::Failed(error) => DeliveryOutcome::Unknown(error.message),
            };
            tracing::trace!(?group, producer_id, base_sequence, record_count, ?outcome, "emissions");
            let is_acked = self.0.outbox.borrow_mut().on_delivery(record_count, &outcome);
            self.0.memory.borrow_mut().set(self.bytes() as u64);
            self.0.acked.notify_waiters();
            if outcome == DeliveryOutcome::Committed {
                task.charge_quota(bytes).await;
            }
            if is_acked {
                (backoff, was_acked) = (BACKOFF_MIN, true);
                continue;
            }
            let sequence = base_sequence.cast_unsigned();
            let is_behind = |expected| sequence_distance(expected, sequence) > 0;
            if matches!(outcome, DeliveryOutcome::ExpectedSequence(expected) if is_behind(expected))
                && expected_sequence(server, group, producer_id, sequence).await.is_some_and(is_behind)
            {
                return Ok(Some(LostResults { group, was_acked }));
            }
            tracing::debug!(?group, base_sequence, ?outcome, "retrying emissions");
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        Ok(None)
    }
}

/// The sequence number that a partition expects next, which is near `estimate`. `None` unless a
/// majority confirms its leader.
pub(crate) async fn expected_sequence(
    server: &Arc<Server>,
    group: GroupId,
    producer_id: i64,
    estimate: u32,
) -> Option<u32> {
    server.read_index_with_retry(group, std::time::Instant::now()).await.ok()?;
    // The partition rejects a record that is this far out of order, and responds with the number.
    let mut probe = Outbox::new(sequence_after(estimate, 1 << 30));
    let target = Target::Output(group.partition);
    probe.push(Emission { target, timestamp: 0, key: None, value: None, headers: Vec::new() });
    let (batch, header) = probe.batch(producer_id).ok()??;
    match deliver(server, group, batch, header).await {
        peers::AppendOutcome::ExpectsSequence(next) => Some(next),
        peers::AppendOutcome::Committed | peers::AppendOutcome::Failed(_) => None,
    }
}
