//! Follows the slot. A commit ends with a transaction of PostgreSQL, unless the buffer is full or a
//! table is truncated.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_connector_api::Error;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::capture::{Capture, Verdict};
use super::event::{Buffers, EventWriter};
use super::pgoutput::{self, Change, Field, Message, Transaction};
use super::position::format_lsn;
use super::task::{Exit, Result, Task};
use super::{now_ms, snapshot};
use crate::postgres::client::{Client, CopyMessage};

/// The least time between commits that are not full.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// How often the slot and the catalog are read, and the position of idle tables advances.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TABLES_PER_POLL: usize = 4;

/// A table that has its snapshot.
struct Subscriber<'a> {
    /// Indexes of the task's tables, and of those of its position.
    table: usize,
    entry: usize,
    /// The commit LSN and the number of the last change that was received.
    received: (u64, u64),
    /// `None` while the table is paused.
    decoder: Option<Decoder<'a>>,
}

struct Decoder<'a> {
    capture: Capture,
    writer: EventWriter<'a>,
    /// The number of fields in a change. An error matters only for changes after the snapshot.
    width: Verdict<usize>,
}

pub(super) struct Stream<'a, 't> {
    pub(super) task: &'t mut Task<'a>,
    replication: Client,
    /// By the OID of their table.
    subscribers: BTreeMap<u32, Vec<Subscriber<'a>>>,
    /// The indexes of their tables.
    tables: Vec<usize>,
    buffers: Buffers,
    transaction: Option<Transaction>,
    /// The relation that the previous message has described.
    described_oid: Option<u32>,
    has_changes: bool,
    committed_lsn: u64,
    /// The session is not read beyond this snapshot. Before 14.18, 15.13, 16.9 and 17.5, a session
    /// that decodes a transaction during which a table was published omits the table's later changes.
    reconnect_lsn: Option<u64>,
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

impl<'a, 't> Stream<'a, 't> {
    pub(super) async fn open(task: &'t mut Task<'a>) -> Result<Self> {
        let (tables, mut subscribers) = (task.tables, BTreeMap::<u32, Vec<_>>::new());
        for (index, table) in tables.iter().enumerate() {
            let Some(entry) = task.position.index_of(table) else { continue };
            let capture = if table.is_paused { None } else { Some(task.inspect(index).await?) };
            let width = Err("PostgreSQL has not described the table".to_owned());
            let decoder = capture.map(|capture| Decoder { writer: capture.writer(index, table), capture, width });
            let subscriber = Subscriber { table: index, entry, received: (0, 0), decoder };
            subscribers.entry(task.position.tables[entry].fingerprint.oid).or_default().push(subscriber);
        }
        let mut stream = Stream {
            replication: start(task).await?,
            committed_lsn: task.position.lsn,
            reconnect_lsn: task.position.next_snapshot_lsn(),
            task,
            tables: subscribers.values().flatten().map(|it| it.table).collect(),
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
        stream.task.cx.reporter.running();
        Ok(stream)
    }

    /// Runs until the first boundary between transactions after the next poll.
    pub(super) async fn follow(mut self) -> Result<Self> {
        let poll = self.next_poll;
        while self.next_poll == poll || self.transaction.is_some() {
            self.step().await?;
            if self.reconnect_lsn == Some(self.task.position.lsn) {
                self.commit().await?;
                // The server may have no other WAL sender.
                drop(self.replication);
                self.replication = start(self.task).await?;
                self.reconnect_lsn = self.task.position.next_snapshot_lsn();
                self.check_slot().await?;
            }
        }
        Ok(self)
    }

    /// Records that all transactions that committed before `lsn` were received.
    fn advance(&mut self, lsn: u64) {
        self.task.position.lsn = self.task.position.lsn.max(lsn.min(self.reconnect_lsn.unwrap_or(lsn)));
    }

    async fn step(&mut self) -> Result<()> {
        if self.transaction.is_none() && !self.has_changes && self.task.position.is_at_boundary() {
            self.task.output.mark_boundary(&self.tables)?;
        }
        let (now, can_commit) = (Instant::now(), self.has_changes && self.transaction.is_none());
        if self.task.output.is_full() || (can_commit && now >= self.next_commit) {
            return self.commit().await;
        }
        if now >= self.next_poll {
            return self.poll().await;
        }
        let deadline = if can_commit { self.next_commit } else { self.next_poll };
        let Ok(message) = timeout_at(deadline, self.replication.read_copy()).await else { return Ok(()) };
        match message? {
            CopyMessage::Data(bytes) => self.receive(pgoutput::parse(&bytes).ok_or_else(malformed)?).await,
            CopyMessage::Truncated(bytes) => self.receive(pgoutput::parse_start(&bytes).ok_or_else(malformed)?).await,
            CopyMessage::Done => Err(Error::transient("PostgreSQL has ended replication, as at its shutdown").into()),
        }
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
                for Decoder { capture, writer, width } in subscribers.filter_map(|it| it.decoder.as_mut()) {
                    *width = capture.layout(&relation).map(|layout| {
                        writer.set_layout(layout);
                        relation.columns.len()
                    });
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
                let reason = "the table has changed while it was paused and others of its connection were not";
                return Err(Exit::Resync(subscriber.table, reason.to_owned()));
            };
            decoder.writer.begin(transaction, false);
            if matches!(change, Change::Truncate) && self.task.output.has_boundaries() {
                self.task.position.truncation_lsn = transaction.commit_lsn + 1;
            }
            decoder.write(self.task, subscriber.table, change, &mut self.buffers).await?;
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
        let lsn = self.committed_lsn.min(self.task.confirmed_lsn_max.unwrap_or(u64::MAX));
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
        self.check_slot().await?;
        let tables = self.task.tables;
        for _ in 0..tables.len().min(TABLES_PER_POLL) {
            self.polled_table = (self.polled_table + 1) % tables.len();
            if !tables[self.polled_table].is_paused {
                self.task.inspect(self.polled_table).await?;
            }
        }
        self.heartbeat().await?;
        self.next_poll = Instant::now() + POLL_INTERVAL;
        Ok(())
    }

    /// Also detects a connection that drops its packets, since the server then releases the slot.
    async fn check_slot(&mut self) -> Result<()> {
        let status = self.task.measure().await?;
        match self.task.slot.gap(status, self.committed_lsn) {
            None if status.is_some_and(|it| it.is_active) => Ok(()),
            // The next run decides whether the gap is real, or the work of a successor.
            gap => Err(Error::Transient(gap.unwrap_or_else(|| "the replication connection was lost".into())).into()),
        }
    }
}

impl Decoder<'_> {
    async fn write(
        &mut self,
        task: &mut Task<'_>,
        table: usize,
        change: &Change<'_>,
        buffers: &mut Buffers,
    ) -> Result<()> {
        let width = self.width.clone().map_err(|reason| Exit::Stop(table, reason))?;
        match change {
            Change::Insert(new) => self.writer.write(None, Some(new), buffers, task.output),
            Change::Delete(old) => self.writer.write(Some(old), None, buffers, task.output),
            // A partition with the default identity logs the old row only if the key has changed.
            Change::Update(old, new) if self.writer.is_whole(new) => {
                self.writer.write(Some(old.as_ref().unwrap_or(new)), Some(new), buffers, task.output);
            }
            Change::Update(..) => return Err(Exit::Stop(table, task.inspect(table).await?.identity_remedy(true))),
            Change::Truncate if task.tables[table].primary_key.is_empty() => self.writer.write_truncation(task.output),
            // The position stays before this change until all keys are deleted.
            Change::Truncate => {
                task.commit().await?;
                let offsets = task.output.end_offsets(table).await?;
                task.output.delete_keys_before(table, &offsets).await?;
            }
            Change::Oversized { is_insert: true, start } if width == self.capture.attributes.len() => {
                snapshot::reject_oversized(task, table, start);
            }
            Change::Oversized { .. } => {
                return Err(Exit::Resync(table, format!("a change has exceeded {} bytes", task.cx.message_bytes_max)));
            }
        }
        Ok(())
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
