//! Runs a coordinator's state machine and executes its writes: one task per partition, on the shard
//! that owns the replica.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use leat_coordinator::{Now, StateMachine, Write, WriteTransaction};
use leat_protocol::ErrorCode;
use leat_protocol::records::{self, BatchError, BatchHeader, Builder, Compression, Marker, NO_SEQUENCE};
use leat_replica::{Acks, ProposalOutcome, is_rollback};
use leat_storage::LogReader;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::sleep;

use super::router::MachineFactory;
use crate::clock::{self, now_ms};
use crate::partition::{Partition, State};
use crate::server::Server;
use crate::shard::{ReplicaCommand, ShardHandle, Ticket};

/// Why a coordinator cannot replay its partition's log.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error("its partition is not open {reason}")]
    Offline { reason: String },
    /// As while a snapshot replaces it.
    #[error("its log is being reopened")]
    Closed,
    #[error("the broker is shutting down")]
    Stopping,
    #[error("a batch of {size} bytes is truncated: only {} bytes are left", .left)]
    TruncatedBatch { size: usize, left: usize },
    #[error("nothing can be read at offset {}", .offset)]
    Unreadable { offset: i64 },
    #[error(transparent)]
    Storage(#[from] leat_storage::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Batch(#[from] records::BatchError),
}

/// Maximum number of requests processed before their writes are appended together.
const REQUEST_BATCH_MAX: usize = 256;

/// Records from multiple writes share a batch up to this size.
const SHARED_BATCH_BYTES_MAX: usize = 256 << 10;

/// Bytes replayed at a time.
const REPLAY_CHUNK_BYTES: u32 = 1 << 20;

/// The size limit of a decompressed batch that is replayed.
const REPLAY_BATCH_BYTES_MAX: usize = 256 << 20;

/// Backoff before retrying a log that could not be read.
const RELOAD_BACKOFF: Duration = Duration::from_millis(500);

/// The coordinator of one partition.
pub(crate) struct Actor<M: StateMachine> {
    pub partition: Arc<Partition>,
    pub shard: ShardHandle,
    pub server: Arc<Server>,
    pub(crate) inbox: mpsc::UnboundedReceiver<M::Request>,
    pub factory: MachineFactory<M>,
    /// Whether to load immediately instead of on the first request.
    pub(crate) loads_eagerly: bool,
}

/// A batch that is proposed but not yet committed.
struct InFlight<W> {
    outcome: oneshot::Receiver<ProposalOutcome>,
    completions: Vec<W>,
    /// Whether the batch belongs to a client's transaction.
    is_transactional: bool,
}

/// Why a state machine stopped serving.
enum ExitReason {
    /// The request channel is closed.
    Closed,
    /// A write was lost or leadership changed, so the in-memory state may differ from the log.
    WriteLost,
}

/// A state machine that is replaying the log.
struct Replay<M> {
    machine: M,
    next_offset: i64,
    /// The leader epoch of the last replayed batch.
    epoch: i32,
}

impl<M: StateMachine> Replay<M> {
    /// Leader epochs jump where a log has continued after a possible loss.
    fn advance_epoch(&mut self, epoch: i32) {
        if is_rollback(self.epoch.unsigned_abs().into(), u64::try_from(epoch).unwrap_or(0)) {
            self.machine.replay_rollback();
        }
        self.epoch = self.epoch.max(epoch);
    }
}

impl<M: StateMachine> Actor<M> {
    /// Loads and serves until the request channel closes.
    pub(crate) async fn run(mut self) {
        let mut first_request = None;
        if !self.loads_eagerly {
            first_request = self.inbox.recv().await;
            if first_request.is_none() {
                return;
            }
        }
        loop {
            // Queue requests while the log is opened instead of rejecting them: a new log has
            // nothing to load.
            self.shard.open(&self.partition).await;
            if self.is_awaiting_leadership() && !self.wait_for_leadership(first_request.take()).await {
                return;
            }
            let epoch = self.partition.leader_epoch();
            let machine = match self.load().await {
                Ok(Some(machine)) => machine,
                Ok(None) => return,
                Err(reason) => {
                    if !self.partition.is_removed() && !matches!(reason, LoadError::Closed) {
                        tracing::error!(partition = %self.partition.dir_name(), %reason, "could not load a coordinator");
                    }
                    let rejected = self
                        .reject_until(sleep(RELOAD_BACKOFF), ErrorCode::NOT_COORDINATOR, first_request.take())
                        .await;
                    if rejected.is_none() || self.partition.is_removed() {
                        return;
                    }
                    continue;
                }
            };
            match self.serve(machine, epoch, first_request.take()).await {
                ExitReason::Closed => return,
                ExitReason::WriteLost
                    if self.partition.is_removed()
                        || !self.partition.is_local_leader()
                        || self.partition.leader_epoch() != epoch =>
                {
                    tracing::info!(partition = %self.partition.dir_name(), "unloaded a coordinator: its leader changed")
                }
                ExitReason::WriteLost => {
                    tracing::warn!(partition = %self.partition.dir_name(), "reloading a coordinator: a write was not committed")
                }
            }
        }
    }

    fn is_awaiting_leadership(&self) -> bool {
        is_awaiting_leadership(&self.partition)
    }

    /// Waits until this node is the leader and knows the committed end of the log. Meanwhile it
    /// rejects requests, which belong to another node. Returns false if the request channel closes.
    async fn wait_for_leadership(&mut self, first_request: Option<M::Request>) -> bool {
        let (wakeup, partition) = (Arc::new(Notify::new()), self.partition.clone());
        let _watch = partition.watch(&wakeup);
        let wait_for_leadership = async {
            while is_awaiting_leadership(&partition) {
                wakeup.notified().await;
            }
        };
        self.reject_until(wait_for_leadership, ErrorCode::NOT_COORDINATOR, first_request).await.is_some()
    }

    /// Builds the state machine from the log. Returns `None` if the request channel closes.
    async fn load(&mut self) -> Result<Option<M>, LoadError> {
        let state = self.partition.state();
        if state == State::Closed {
            return Err(LoadError::Closed);
        }
        if state != State::Open {
            let reason = self.partition.offline_reason().map_or_else(String::new, |reason| reason.to_string());
            return Err(LoadError::Offline { reason });
        }
        if self.partition.awaits_oldest_segments() {
            return Err(LoadError::Offline { reason: "its oldest segments are missing".to_owned() });
        }
        let started = Instant::now();
        let until = self.partition.high_watermark();
        let mut progress = Replay { machine: (self.factory)(), next_offset: self.partition.log_start(), epoch: 0 };
        let mut records = 0;
        while progress.next_offset < until {
            let Some(reader) = self.partition.reader() else { break };
            let (reply, replayed) = oneshot::channel();
            let now = self.server.peers.now();
            self.server.pool.spawn(move || {
                // The actor may have stopped.
                let _ = reply.send(replay(progress, &reader, until, now));
            });
            let Some(replayed) = self.reject_until(replayed, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, None).await
            else {
                return Ok(None);
            };
            let count;
            (progress, count) = replayed.map_err(|_| LoadError::Stopping)??;
            records += count;
        }
        progress.advance_epoch(self.partition.leader_epoch());
        let mut machine = progress.machine;
        machine.start(self.server.peers.now());
        if records > 0 {
            let took_ms = started.elapsed().as_millis();
            tracing::info!(partition = %self.partition.dir_name(), records, until, took_ms, "loaded a coordinator");
        }
        Ok(Some(machine))
    }

    /// Rejects requests until `done` completes. Returns `None` if the request channel closes.
    async fn reject_until<R>(
        &mut self,
        done: impl Future<Output = R>,
        code: ErrorCode,
        first_request: Option<M::Request>,
    ) -> Option<R> {
        tokio::pin!(done);
        if let Some(request) = first_request {
            M::reject(request, code);
        }
        loop {
            tokio::select! {
                done = &mut done => return Some(done),
                request = self.inbox.recv() => M::reject(request?, code),
            }
        }
    }

    /// Serves requests while this node is the leader in the epoch in which the log was loaded.
    async fn serve(&mut self, mut machine: M, epoch: i32, first_request: Option<M::Request>) -> ExitReason {
        let mut requests: Vec<M::Request> = first_request.into_iter().collect();
        let mut writes = Vec::new();
        let mut in_flight: VecDeque<InFlight<M::Completion>> = VecDeque::new();
        let (partition_changed, partition) = (Arc::new(Notify::new()), self.partition.clone());
        let _watch = partition.is_replicated().then(|| partition.watch(&partition_changed));
        // The timer is allowed to fire early: resetting it for each request would cost more than
        // the request itself.
        let timer = sleep(Duration::ZERO);
        tokio::pin!(timer);
        loop {
            let now = self.server.peers.now();
            if !partition.is_local_leader() || partition.leader_epoch() != epoch {
                requests.drain(..).for_each(|request| M::reject(request, ErrorCode::NOT_COORDINATOR));
                return ExitReason::WriteLost;
            }
            for request in requests.drain(..) {
                if self.partition.is_disk_full() && M::needs_disk_space(&request) {
                    M::reject(request, ErrorCode::COORDINATOR_NOT_AVAILABLE);
                } else {
                    machine.step(request, now, &mut writes);
                }
            }
            if machine.next_tick_ms() <= now.monotonic_ms {
                machine.tick(now, &mut writes);
            }
            self.append(&mut writes, &mut in_flight);
            let next_tick = clock::instant_at(machine.next_tick_ms().min(now.monotonic_ms + 60_000)).into();
            if timer.is_elapsed() || timer.deadline() > next_tick {
                timer.as_mut().reset(next_tick);
            }
            tokio::select! {
                biased;
                outcome = next_outcome(&mut in_flight), if !in_flight.is_empty() => {
                    let Some(batch) = in_flight.pop_front() else { continue };
                    match outcome {
                        // `Duplicate` means that a transaction marker has already been written.
                        Ok(ProposalOutcome::Appended { .. } | ProposalOutcome::Duplicate { .. }) => {
                            for completions in batch.completions {
                                machine.on_committed(completions, self.server.peers.now(), &mut writes);
                            }
                        }
                        Ok(ProposalOutcome::Rejected(code, _)) if batch.is_transactional => {
                            batch.completions.into_iter().for_each(|completions| machine.on_rejected(completions, code));
                        }
                        _ => return ExitReason::WriteLost,
                    }
                }
                count = self.inbox.recv_many(&mut requests, REQUEST_BATCH_MAX) => {
                    if count == 0 {
                        return ExitReason::Closed;
                    }
                }
                () = partition_changed.notified() => {}
                () = &mut timer => {}
            }
        }
    }

    /// Appends the state machine's writes. Small writes share a batch. A large write spans several
    /// batches and completes with the last one.
    fn append(&self, writes: &mut Vec<Write<M::Completion>>, in_flight: &mut VecDeque<InFlight<M::Completion>>) {
        if writes.is_empty() {
            return;
        }
        let mut builder = new_batch();
        let (mut completions, timestamp_ms) = (Vec::new(), self.server.peers.now().wall_ms);
        for write in writes.drain(..) {
            if let Some(transaction) = write.transaction {
                // A transactional write needs a separate batch, because it carries a different
                // producer id.
                let pending_batch = std::mem::replace(&mut builder, new_batch());
                if !pending_batch.is_empty() || !completions.is_empty() {
                    in_flight.push_back(self.propose(pending_batch.finish(), std::mem::take(&mut completions), None));
                }
                in_flight.push_back(self.propose(
                    transactional_batch(transaction, write.records),
                    vec![write.completion],
                    Some(transaction),
                ));
                continue;
            }
            for (key, value) in write.records {
                let size = Builder::record_size(Some(&key), value.as_deref(), &[]);
                if !builder.is_empty() && builder.estimated_size() + size > SHARED_BATCH_BYTES_MAX {
                    let full_batch = std::mem::replace(&mut builder, new_batch());
                    in_flight.push_back(self.propose(full_batch.finish(), std::mem::take(&mut completions), None));
                }
                builder.push(timestamp_ms, Some(&key), value.as_deref(), &[]);
            }
            completions.push(write.completion);
        }
        if !builder.is_empty() || !completions.is_empty() {
            in_flight.push_back(self.propose(builder.finish(), completions, None));
        }
    }

    fn propose(
        &self,
        batch_result: Result<Bytes, BatchError>,
        completions: Vec<M::Completion>,
        transaction: Option<WriteTransaction>,
    ) -> InFlight<M::Completion> {
        let marker_check = transaction.and_then(|transaction| transaction.marker_check);
        let (ticket, outcome) = Ticket::new();
        match batch_result.and_then(|batch| Ok((BatchHeader::parse(&batch)?, BytesMut::from(batch)))) {
            Ok((header, batch)) => {
                self.shard.send_to(
                    &self.partition,
                    ReplicaCommand::Propose {
                        batch,
                        header,
                        first_sequence_max: None,
                        marker_check,
                        acks: Acks::All,
                        ticket,
                    },
                );
            }
            // Dropping the ticket makes the coordinator reload, as after any lost write.
            Err(error) => {
                tracing::error!(partition = %self.partition.dir_name(), %error, "could not build a coordinator's batch");
            }
        }
        InFlight { outcome, completions, is_transactional: transaction.is_some() }
    }
}

fn is_awaiting_leadership(partition: &Partition) -> bool {
    partition.state() == State::Open && !partition.is_ready_leader()
}

fn new_batch() -> Builder {
    Builder::new(Compression::None, None)
}

fn transactional_batch(
    transaction: WriteTransaction,
    records: Vec<(Bytes, Option<Bytes>)>,
) -> Result<Bytes, BatchError> {
    if let Some(marker) = transaction.marker {
        return marker.batch(transaction.producer_id, transaction.producer_epoch, now_ms());
    }
    let mut builder = new_batch();
    builder.set_producer(transaction.producer_id, transaction.producer_epoch, NO_SEQUENCE);
    builder.set_transactional();
    for (key, value) in records {
        builder.push(now_ms(), Some(&key), value.as_deref(), &[]);
    }
    builder.finish()
}

async fn next_outcome<W>(in_flight: &mut VecDeque<InFlight<W>>) -> Result<ProposalOutcome, oneshot::error::RecvError> {
    match in_flight.front_mut() {
        Some(batch) => (&mut batch.outcome).await,
        None => std::future::pending().await,
    }
}

/// Replays the next chunk of the log. Returns the number of records replayed.
fn replay<M: StateMachine>(
    mut state: Replay<M>,
    reader: &LogReader,
    end_offset: i64,
    now: Now,
) -> Result<(Replay<M>, u64), LoadError> {
    let slice = reader.read(state.next_offset, end_offset, REPLAY_CHUNK_BYTES, true)?;
    let mut count = 0;
    for range in slice.ranges {
        let mut bytes = range.read_to_bytes()?;
        while !bytes.is_empty() {
            let header = BatchHeader::parse(&bytes)?;
            let size = header.size();
            if size > bytes.len() {
                return Err(LoadError::TruncatedBatch { size, left: bytes.len() });
            }
            let batch = bytes.split_to(size);
            state.advance_epoch(header.partition_leader_epoch);
            count += replay_batch(&mut state.machine, &batch, now)?;
        }
    }
    if slice.next_offset <= state.next_offset {
        return Err(LoadError::Unreadable { offset: state.next_offset });
    }
    state.next_offset = slice.next_offset;
    Ok((state, count))
}

fn replay_batch<M: StateMachine>(machine: &mut M, batch: &Bytes, now: Now) -> Result<u64, LoadError> {
    let header = records::check(batch)?;
    if header.is_control() {
        // A marker that compaction has emptied ends no transaction.
        if let Some(marker) = Marker::parse(&header, batch) {
            machine.replay_marker(header.producer_id, marker.committed);
        }
        return Ok(0);
    }
    let producer_id = header.is_transactional().then_some(header.producer_id);
    let mut count = 0;
    for record in records::records(batch, REPLAY_BATCH_BYTES_MAX)? {
        let record = record?;
        count += 1;
        let Some(key) = &record.key else { continue };
        let written = Now { wall_ms: record.timestamp.min(now.wall_ms), ..now };
        if let Err(reason) = machine.replay(key, record.value.as_ref(), producer_id, written) {
            tracing::warn!(offset = record.offset, %reason, "skipping a coordinator's record");
        }
    }
    Ok(count)
}
