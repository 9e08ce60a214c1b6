//! Copies a table as of a slot's consistent point, in as many commits as it takes. It replaces what
//! the topic had, so an interrupted snapshot is simply repeated. The other tables continue meanwhile.

use std::borrow::Cow;
use std::time::Duration;

use leat_connector_api::{Error, Record};
use tokio::time::{Instant, timeout_at};

use super::capture::Capture;
use super::event::{Buffers, EventWriter};
use super::fingerprint::Fingerprint;
use super::pgoutput::{Field, Transaction, Tuple};
use super::position::{Position, TablePosition};
use super::publication::LOCK_NOT_AVAILABLE;
use super::slot::{Server, Slot};
use super::stream::{self, Stream};
use super::task::{Exit, Result, Task};
use super::wait::{CHECK_INTERVAL, Waiter};
use super::{connect, now_ms};
use crate::postgres::client::{self, Client, CopyMessage};

/// The server is silent while it waits for transactions, or scans dead rows.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long rows are copied before the other tables get their turn, unless the buffer fills.
const TURN: Duration = Duration::from_millis(100);
/// How much of an oversized row the rejected topic gets.
const EXCERPT_BYTES: usize = 1024;

const NO_FREE_SLOT: &str = "its snapshot waits for a free replication slot; drop one, or raise max_replication_slots";

/// Waits until a slot is free, and publishes a table that needs a snapshot. Returns its index. Tables
/// take turns at each lock timeout.
pub(super) async fn publish_next(task: &mut Task<'_>, server: Server) -> Result<usize> {
    let mut candidates = Vec::new();
    for index in task.missing_snapshots() {
        candidates.push((index, task.inspect(index).await.map_err(|exit| exit.confine(index))?.relation));
    }
    if task.position.tables.iter().all(|it| it.is_stale) && !next_slot(task).can_be_created(&mut task.sql).await? {
        task.forget_tables("PostgreSQL has no free replication slot");
    }
    let (cx, tables, publication, slot) = (task.cx, task.tables, task.publication.clone(), next_slot(task));
    let mut sql = connect(cx, &task.config).await?;
    let waiter = Waiter::of(&mut sql).await?;
    let publish = async {
        while !slot.can_be_created(&mut sql).await? {
            candidates.iter().for_each(|(index, _)| cx.reporter.blocked(tables[*index].id, Some(NO_FREE_SLOT)));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        loop {
            for (index, relation) in &candidates {
                match publication.add(&mut sql, server, relation).await {
                    Ok(()) => return Ok(*index),
                    Err(error) if error.code() == LOCK_NOT_AVAILABLE => {}
                    Err(error) => return Err(Exit::from(error).confine(*index)),
                }
            }
        }
    };
    waiter.run(task, publish).await
}

/// The task's own slot is replaced if no table needs it.
fn next_slot(task: &Task<'_>) -> Slot {
    if task.position.tables.is_empty() { Slot::permanent(task.cx) } else { Slot::temporary(task.cx) }
}

pub(super) async fn take(task: &mut Task<'_>, server: Server, index: usize) -> Result<()> {
    let tables = task.tables;
    let table = &tables[index];
    let capture = task.inspect(index).await?;
    // Another table can have taken the name during the wait.
    task.publication.add(&mut task.sql, server, &capture.relation).await?;
    let fingerprint = Fingerprint::read(task, index, &capture).await?;
    let mut replication = task.connect_for_replication().await?;
    replication.set_timeout(Some(TIMEOUT));
    let commit_lsn = begin(task, &mut replication, server, &capture).await?;
    task.cx.reporter.running();
    task.confirmed_lsn_max = Some(commit_lsn);
    match stream::read_backlog(task, index, commit_lsn).await {
        Err(Exit::Error(client::Error::TooManyConnections(_))) => {
            task.warn_of_skipped_changes(index, "PostgreSQL has no free WAL sender");
        }
        result => result?,
    }

    let mut writer = capture.writer(task.cx.reporter, (index, table));
    writer.begin(Transaction { commit_lsn, timestamp_ms: now_ms() }, true);
    if task.output.begin_replacement(index).await? && table.primary_key.is_empty() {
        writer.write_truncation(task.output);
    }
    replication.start_copy(&format!("COPY ({}) TO STDOUT", capture.select())).await?;
    Rows { index, replication, writer, buffers: Buffers::default(), read_at: Instant::now() }
        .copy(task, commit_lsn)
        .await?;
    if !table.primary_key.is_empty() {
        task.commit().await?;
        task.output.delete_replaced(index).await?;
    }
    let (id, resync_id) = (table.id.as_bytes().to_vec(), table.resync_id);
    task.position.tables.retain(|it| !it.belongs_to(table));
    task.position.tables.push(TablePosition { id, resync_id, commit_lsn, fingerprint, ..TablePosition::default() });
    // The other tables skip the changes that they receive again.
    (task.position.lsn, task.confirmed_lsn_max) = (task.position.lsn.min(commit_lsn), None);
    task.commit().await?;
    task.cx.reporter.snapshotting(table.id, false);
    Ok(())
}

/// Creates a slot and locks the table. Returns the consistent point, which the position does not exceed.
async fn begin(task: &mut Task<'_>, replication: &mut Client, server: Server, capture: &Capture) -> Result<u64> {
    let is_first = task.position.tables.is_empty();
    if is_first && task.position.lsn > 0 {
        // Otherwise a successor could take the new slot for that of another cluster.
        task.position = Position::default();
        task.commit().await?;
    }
    let slot = next_slot(task);
    slot.remove(&mut task.sql).await?;
    let publication_oid = task.publication.oid(&mut task.sql).await?.unwrap_or_default();
    let waiter = Waiter::of(replication).await?;
    let create = async {
        let lsn = slot.create(replication, server).await?;
        lock(replication, capture).await.map(|()| lsn)
    };
    task.confirmed_lsn_max = Some(task.position.lsn);
    let lsn = waiter.run(task, create).await?;
    if task.confirmed_lsn_max.take() > Some(lsn) {
        return Err(Error::transient("the replication slot has passed a snapshot, which starts again").into());
    }
    // The other tables skip the changes that they receive again.
    task.position.lsn = task.position.lsn.min(lsn);
    if is_first {
        let Server { system_id, timeline, .. } = server;
        task.position = Position { system_id, timeline, publication_oid, lsn, ..Position::default() };
    }
    Ok(lsn)
}

/// A table that is rewritten between the snapshot and the lock would appear empty.
async fn lock(replication: &mut Client, capture: &Capture) -> Result<()> {
    let (select, oid) = (capture.select(), capture.relation.oid);
    let query = format!(
        "{select} LIMIT 0; SELECT FROM pg_class WHERE oid = {oid} AND relfilenode <> pg_relation_filenode(oid)"
    );
    match replication.simple_query(&query).await {
        Ok(rows) if rows.is_empty() => Ok(()),
        // The next run decides about a column or a table that has been dropped or renamed during the wait.
        Err(error) if !matches!(error.code(), "42703" | "42P01") => Err(error.into()),
        _ => Err(Error::Transient(format!("{} was altered as its snapshot began", capture.relation.sql_name())).into()),
    }
}

/// The rows of a snapshot.
struct Rows<'a> {
    /// Of their table.
    index: usize,
    replication: Client,
    writer: EventWriter<'a>,
    buffers: Buffers,
    read_at: Instant,
}

impl Rows<'_> {
    async fn copy(mut self, task: &mut Task<'_>, snapshot_lsn: u64) -> Result<()> {
        let (reporter, others) = (task.cx.reporter, task.streaming_tables());
        if !others.is_empty() {
            match Stream::open(task).await {
                Ok(mut stream) => {
                    while self.read(stream.task).await? {
                        stream = stream.take_turn().await.map_err(Exit::unconfined)?;
                    }
                    // Small tables take no turn, and the next snapshot may follow at once.
                    return stream.catch_up(snapshot_lsn).await.map_err(Exit::unconfined);
                }
                Err(Exit::Error(client::Error::TooManyConnections(error))) => {
                    let reason = format!("its changes wait for the snapshot of another table: {error}");
                    others.iter().for_each(|table| reporter.blocked(table.id, Some(&reason)));
                }
                Err(exit) => return Err(exit.unconfined()),
            }
        }
        while self.read(task).await? {
            if task.output.is_full() {
                task.commit().await?;
                task.measure().await?;
            }
        }
        others.iter().for_each(|table| reporter.blocked(table.id, None));
        Ok(())
    }

    /// Buffers rows for one turn. Returns whether there can be more.
    async fn read(&mut self, task: &mut Task<'_>) -> Result<bool> {
        let (end, columns, mut has_read) = (Instant::now() + TURN, task.tables[self.index].columns.len(), false);
        while !task.output.is_full()
            && let Ok(message) = timeout_at(end, self.replication.read_copy()).await
        {
            match message? {
                CopyMessage::Data(line) => {
                    self.writer.write(None, Some(&parse_line(&line, columns)), &mut self.buffers, task.output);
                }
                CopyMessage::Truncated(start) => {
                    let whole_fields = memchr::memchr_iter(b'\t', &start).count();
                    let key = self.writer.key(&parse_line(&start, whole_fields), &mut self.buffers);
                    reject_oversized(task, self.index, key, &start);
                }
                CopyMessage::Done => return Ok(false),
            }
            has_read = true;
        }
        if has_read {
            self.read_at = Instant::now();
        } else if self.read_at.elapsed() > TIMEOUT {
            return Err(Error::transient("PostgreSQL has stopped sending the rows of a snapshot").into());
        }
        Ok(true)
    }
}

pub(super) fn reject_oversized(task: &mut Task<'_>, index: usize, key: Option<&[u8]>, start: &[u8]) {
    let reason = format!("the row exceeds {} bytes; omit its large columns", task.cx.message_bytes_max);
    task.output.reject(index, Record { key, value: start.get(..EXCERPT_BYTES), ..Record::default() }, &reason);
}

/// Parses a row in the text format of `COPY`.
fn parse_line(line: &[u8], columns: usize) -> Tuple<'_> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let has_escapes = memchr::memchr(b'\\', line).is_some();
    let (mut fields, mut start) = (Vec::with_capacity(columns), 0);
    for end in memchr::memchr_iter(b'\t', line).chain([line.len()]).take(columns) {
        fields.push(match &line[start..end] {
            b"\\N" => Field::Null,
            text if has_escapes && text.contains(&b'\\') => Field::Text(Cow::Owned(unescape(text))),
            text => Field::Text(Cow::Borrowed(text)),
        });
        start = end + 1;
    }
    fields
}

fn unescape(text: &[u8]) -> Vec<u8> {
    let (mut bytes, mut out) = (text.iter().copied(), Vec::with_capacity(text.len()));
    while let Some(byte) = bytes.next() {
        let escaped = if byte == b'\\' { bytes.next() } else { None };
        out.push(match escaped {
            Some(b'b') => 0x08,
            Some(b'f') => 0x0c,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'v') => 0x0b,
            other => other.unwrap_or(byte),
        });
    }
    out
}
