//! Follows the slot. A commit ends with a transaction of PostgreSQL, unless the buffer is full or a
//! table is truncated.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_connector_api::Error;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::decoder::Decoder;
use super::event::Buffers;
use super::now_ms;
use super::pgoutput::{self, Change, Field, Message, Transaction};
use super::position::format_lsn;
use super::slot::SlotStatus;
use super::task::{Exit, Result, Task};
use crate::postgres::client::{Client, CopyMessage};

/// The least time between commits that are not full.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// How often the slot and the catalog are read, and the position of idle tables advances.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TABLES_PER_POLL: usize = 4;
/// While a table is copied: how long the stream is read at a time, and how long it may be silent.
const TURN: Duration = Duration::from_millis(200);
const TURN_SILENCE: Duration = Duration::from_millis(1);
/// How long it is read between two snapshots.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The most WAL that the slot retains for a paused table while others run.
const RETAINED_BYTES_MAX: u64 = 1 << 30;

/// A table that has a position.
struct Subscriber<'a> {
    /// Indexes of the task's tables, and of those of its position.
    table: usize,
    entry: usize,
    /// The commit LSN and the number of the last change that was received.
    received: (u64, u64),
    /// `None` while the table's changes wait in the slot.
    decoder: Option<Decoder<'a>>,
}

pub(super) struct Stream<'a, 't> {
    pub(super) task: &'t mut Task<'a>,
    replication: Client,
    /// By the OID of their table.
    subscribers: BTreeMap<u32, Vec<Subscriber<'a>>>,
    /// The indexes of the tables whose catalog entries are checked.
    polled_tables: Vec<usize>,
    buffers: Buffers,
    transaction: Option<Transaction>,
    /// The relation that the previous message has described.
    described_oid: Option<u32>,
    has_changes: bool,
    committed_lsn: u64,
    /// The session is not read beyond this snapshot. Before 14.18, 15.13, 16.9 and 17.5, a session
    /// that decodes a transaction during which a table was published omits the table's later changes.
    reconnect_lsn: Option<u64>,
    /// The stream is not read beyond this.
    end_lsn: Option<u64>,
    next_commit: Instant,
    next_poll: Instant,
    polled_table: usize,
}

async fn start(task: &mut Task<'_>) -> Result<Client> {
    let mut replication = task.connect_for_replication().await?;
    task.slot.release(&mut task.sql).await?;
    let (slot, lsn) = (&task.slot.name, format_lsn(task.position.lsn));
    let options = format!("proto_version '1', publication_names '{}'", task.publication.sql_name().replace('\'', "''"));
    replication.start_copy(&format!("START_REPLICATION SLOT {slot} LOGICAL {lsn} ({options})")).await?;
    Ok(replication)
}

/// Writes the changes of a stale table that precede `end_lsn`. Those of the other tables wait in the slot.
pub(super) async fn read_backlog(task: &mut Task<'_>, table: usize, end_lsn: u64) -> Result<()> {
    let Some(entry) = task.position.index_of(&task.tables[table]) else { return Ok(()) };
    task.position.rewind_for(entry);
    if task.position.lsn >= end_lsn {
        return Ok(());
    }
    let mut stream = Stream::new(task, BTreeMap::from([(table, Decoder::new(table, None))]), Some(end_lsn)).await?;
    while stream.task.position.lsn < end_lsn {
        stream.step(None).await?;
        stream = stream.reconnect_if_due().await?;
    }
    stream.commit().await
}

impl<'a, 't> Stream<'a, 't> {
    /// Follows the running tables that have their snapshots.
    pub(super) async fn open(task: &'t mut Task<'a>) -> Result<Self> {
        let (tables, mut decoders) = (task.tables, BTreeMap::new());
        for (index, table) in tables.iter().enumerate() {
            if let Some(entry) = task.position.index_of(table).filter(|_| task.is_streaming(table)) {
                decoders.insert(index, Decoder::new(index, Some(task.inspect(index).await?)));
                task.position.rewind_for(entry);
            }
        }
        let polled_tables = decoders.keys().copied().collect();
        let stream = Stream { polled_tables, ..Stream::new(task, decoders, None).await? };
        stream.task.cx.reporter.running();
        Ok(stream)
    }

    async fn new(
        task: &'t mut Task<'a>,
        mut decoders: BTreeMap<usize, Decoder<'a>>,
        end_lsn: Option<u64>,
    ) -> Result<Self> {
        let mut subscribers = BTreeMap::<u32, Vec<_>>::new();
        for (index, table) in task.tables.iter().enumerate() {
            let Some(entry) = task.position.index_of(table) else { continue };
            let subscriber = Subscriber { table: index, entry, received: (0, 0), decoder: decoders.remove(&index) };
            subscribers.entry(task.position.tables[entry].fingerprint.oid).or_default().push(subscriber);
        }
        let mut stream = Stream {
            replication: start(task).await?,
            committed_lsn: task.position.lsn,
            reconnect_lsn: task.position.next_snapshot_lsn().into_iter().chain(end_lsn).min(),
            end_lsn,
            task,
            polled_tables: Vec::new(),
            subscribers,
            buffers: Buffers::default(),
            transaction: None,
            described_oid: None,
            has_changes: false,
            next_commit: Instant::now(),
            next_poll: Instant::now() + POLL_INTERVAL,
            polled_table: 0,
        };
        // Only now can no other client move the slot.
        stream.check_slot().await?;
        Ok(stream)
    }

    /// Runs until the first boundary between transactions after the next poll.
    pub(super) async fn follow(mut self) -> Result<Self> {
        let poll = self.next_poll;
        while self.next_poll == poll || self.transaction.is_some() {
            self.step(None).await?;
            self = self.reconnect_if_due().await?;
        }
        Ok(self)
    }

    /// Writes the transactions that have arrived, and commits them with whatever else is buffered.
    pub(super) async fn take_turn(mut self) -> Result<Self> {
        let (end, mut is_busy) = (Instant::now() + TURN, true);
        while self.transaction.is_some() || (is_busy && Instant::now() < end) {
            is_busy = self.step(self.transaction.is_none().then_some(TURN_SILENCE)).await?;
            self = self.reconnect_if_due().await?;
        }
        if self.has_changes {
            self.commit().await?;
        }
        self.mark_boundary().map(|()| self)
    }

    /// Takes a turn that lasts until `lsn`, unless the backlog is long.
    pub(super) async fn catch_up(mut self, lsn: u64) -> Result<()> {
        let end = Instant::now() + CATCH_UP_TIMEOUT;
        while self.task.position.lsn < lsn && Instant::now() < end {
            self.step(Some(TURN)).await?;
            self = self.reconnect_if_due().await?;
        }
        self.take_turn().await.map(drop)
    }

    async fn reconnect_if_due(mut self) -> Result<Self> {
        if self.reconnect_lsn == Some(self.task.position.lsn) && self.reconnect_lsn != self.end_lsn {
            self.commit().await?;
            // The server may have no other WAL sender.
            drop(self.replication);
            self.replication = start(self.task).await?;
            self.reconnect_lsn = self.task.position.next_snapshot_lsn().into_iter().chain(self.end_lsn).min();
            self.check_slot().await?;
        }
        Ok(self)
    }

    fn mark_boundary(&mut self) -> Result<()> {
        let position = &self.task.position;
        if self.transaction.is_none() && !self.has_changes && position.is_at_boundary() {
            let complete = self.subscribers.values().flatten().filter(|it| position.tables[it.entry].is_complete());
            self.task.output.mark_boundary(&Vec::from_iter(complete.map(|it| it.table)))?;
        }
        Ok(())
    }

    /// Records that all transactions that committed before `lsn` were received.
    fn advance(&mut self, lsn: u64) {
        self.task.position.lsn = self.task.position.lsn.max(lsn.min(self.reconnect_lsn.unwrap_or(lsn)));
    }

    /// Returns false if no message has arrived in time.
    async fn step(&mut self, timeout: Option<Duration>) -> Result<bool> {
        self.mark_boundary()?;
        let (now, can_commit) = (Instant::now(), self.has_changes && self.transaction.is_none());
        if self.task.output.is_full() || (can_commit && now >= self.next_commit) {
            return self.commit().await.map(|()| true);
        }
        if now >= self.next_poll {
            return self.poll().await.map(|()| true);
        }
        let deadline = if can_commit { self.next_commit } else { self.next_poll };
        let deadline = timeout.map_or(deadline, |timeout| deadline.min(now + timeout));
        let Ok(message) = timeout_at(deadline, self.replication.read_copy()).await else { return Ok(false) };
        match message? {
            CopyMessage::Data(bytes) => self.receive(pgoutput::parse(&bytes).ok_or_else(malformed)?).await?,
            CopyMessage::Truncated(bytes) => self.receive(pgoutput::parse_start(&bytes).ok_or_else(malformed)?).await?,
            CopyMessage::Done => {
                return Err(Error::transient("PostgreSQL has ended replication, as at its shutdown").into());
            }
        }
        Ok(true)
    }

    async fn receive(&mut self, message: Message<'_>) -> Result<()> {
        match message {
            Message::Keepalive { sent_lsn, wants_reply } => {
                if self.transaction.is_none() {
                    self.advance(sent_lsn);
                }
                // A shutdown of the server waits until all that it has sent is confirmed.
                if wants_reply {
                    self.heartbeat().await?;
                }
            }
            Message::Begin(Transaction { commit_lsn, .. }) if self.reconnect_lsn.is_some_and(|it| it <= commit_lsn) => {
                self.advance(commit_lsn);
            }
            Message::Begin(transaction) => self.transaction = Some(transaction),
            Message::Commit { end_lsn } => {
                self.transaction = None;
                self.advance(end_lsn);
            }
            Message::Relation(relation) => {
                self.described_oid = Some(relation.oid);
                let subscribers = self.subscribers.get_mut(&relation.oid).into_iter().flatten();
                for decoder in subscribers.filter_map(|it| it.decoder.as_mut()) {
                    decoder.describe(self.task, &relation).await?;
                }
            }
            Message::Change(oid, mut change) => {
                restore_unchanged(&mut change);
                self.apply(oid, &change).await?;
            }
            Message::Truncate(oids) => {
                self.described_oid = None;
                for oid in oids {
                    self.apply(oid, &Change::Truncate).await?;
                }
            }
            Message::Ignored => {}
        }
        Ok(())
    }

    /// Writes a change to each topic that lacks it.
    async fn apply(&mut self, oid: u32, change: &Change<'_>) -> Result<()> {
        let transaction = self.transaction.ok_or_else(malformed)?;
        // A partition is described before its first change, which has the OID of the root.
        let partition = self.described_oid.take().filter(|described| *described != oid);
        for subscriber in self.subscribers.get_mut(&oid).into_iter().flatten() {
            let (lsn, number) = subscriber.received;
            subscriber.received = (transaction.commit_lsn, if lsn == transaction.commit_lsn { number + 1 } else { 1 });
            let written = &self.task.position.tables[subscriber.entry];
            if subscriber.received <= (written.commit_lsn, written.changes) {
                continue;
            }
            let Some(decoder) = &mut subscriber.decoder else {
                if !self.task.output.has_level_6() {
                    let reason = "its changes are skipped while it is paused and others of its connection are not";
                    return Err(Exit::Forget(subscriber.table, reason.to_owned()));
                }
                let (lsn, held) = (self.task.position.lsn, &mut self.task.position.tables[subscriber.entry].resume_lsn);
                if *held == 0 || *held > lsn {
                    (*held, self.has_changes) = (lsn, true);
                }
                continue;
            };
            if matches!(change, Change::Truncate) && self.task.output.has_level_6() {
                self.task.position.truncation_lsn = transaction.commit_lsn + 1;
            }
            decoder.write(self.task, (transaction, change), &mut self.buffers).await?;
            self.task.position.truncation_lsn = 0;
            let written = &mut self.task.position.tables[subscriber.entry];
            (written.commit_lsn, written.changes) = subscriber.received;
            if let Some(partition) = partition {
                written.fingerprint.add_partition(partition);
            }
            self.has_changes = true;
            // Deleting the keys can outlast the session, and would do so again in each later one.
            if matches!(change, Change::Truncate) && !self.task.tables[subscriber.table].primary_key.is_empty() {
                self.task.commit().await?;
            }
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        self.task.commit().await?;
        (self.committed_lsn, self.has_changes) = (self.task.position.lsn, false);
        // After a part of a transaction, its end is committed at once, so that a backlog has boundaries too.
        self.next_commit = Instant::now() + if self.transaction.is_none() { COMMIT_INTERVAL } else { Duration::ZERO };
        self.confirm().await
    }

    async fn confirm(&mut self) -> Result<()> {
        let lsn = self
            .committed_lsn
            .min(self.task.confirmed_lsn_max.unwrap_or(u64::MAX))
            .min(self.task.position.resume_lsn());
        Ok(self.replication.write_copy(&pgoutput::status_update(lsn, now_ms())).await?)
    }

    /// Commits also a position without changes, so that the slot of idle tables retains no WAL.
    async fn heartbeat(&mut self) -> Result<()> {
        if self.transaction.is_none() && self.task.output.position() != self.task.position.encode_to_vec() {
            self.commit().await
        } else {
            self.confirm().await
        }
    }

    async fn poll(&mut self) -> Result<()> {
        let status = self.check_slot().await?;
        // A slot that exceeds the server's limit would be lost to all tables.
        let bytes_max =
            status.safe_bytes.map_or(RETAINED_BYTES_MAX, |it| RETAINED_BYTES_MAX.min(it.max(0).unsigned_abs()));
        for subscriber in self.subscribers.values().flatten().filter(|it| self.task.tables[it.table].is_paused) {
            let resume_lsn = self.task.position.tables[subscriber.entry].resume_lsn;
            if resume_lsn > 0 && status.end_lsn.saturating_sub(resume_lsn) > bytes_max {
                let reason = format!("its changes are skipped, since the slot has retained {bytes_max} bytes for them");
                return Err(Exit::Forget(subscriber.table, reason));
            }
        }
        for _ in 0..self.polled_tables.len().min(TABLES_PER_POLL) {
            self.polled_table = (self.polled_table + 1) % self.polled_tables.len();
            self.task.inspect(self.polled_tables[self.polled_table]).await?;
        }
        self.heartbeat().await?;
        self.next_poll = Instant::now() + POLL_INTERVAL;
        Ok(())
    }

    /// Also detects a connection that drops its packets, since the server then releases the slot.
    async fn check_slot(&mut self) -> Result<SlotStatus> {
        let status = self.task.measure().await?;
        match (self.task.slot.gap(status, self.committed_lsn), status) {
            (None, Some(status)) if status.is_active => Ok(status),
            // The next run decides whether the gap is real, or the work of a successor.
            (gap, _) => {
                Err(Error::Transient(gap.unwrap_or_else(|| "the replication connection was lost".into())).into())
            }
        }
    }
}

/// Takes the TOASTed values that an update omits from the old row.
fn restore_unchanged(change: &mut Change<'_>) {
    if let Change::Update(Some(old), new) = change {
        for (new, old) in new.iter_mut().zip(old.iter()) {
            if matches!((&*new, old), (Field::Unchanged, Field::Text(_))) {
                new.clone_from(old);
            }
        }
    }
}

fn malformed() -> Error {
    Error::fatal("the server has sent an invalid replication message; postgres-cdc supports PostgreSQL 14 to 18")
}
