//! Finds and deletes the rows in an output topic by who has written them, which the producer ids of
//! their batches show. Never deletes a key whose latest row is somebody else's.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_formats::BATCH_BYTES_MAX;
use leat_metadata::Topic;
use leat_node::server::Server;
use leat_operators::stage::{StageError, header};
use leat_planner::compile::NewRecord;
use leat_protocol::partitioner;
use leat_protocol::records::{self, BatchHeader, Builder};
use leat_sql_runtime::connectors::{WRITER_HEADER, writer_of};
use leat_sql_runtime::{Pipelines, records_from, tables};
use leat_state::{Group, Store};
use leat_storage::GroupId;

use super::fenced_writer::FencedWriter;
use super::{Failure, values};

/// The keys of the tombstones in one write have about this size.
const BATCH_BYTES: usize = 256 << 10;

/// The keys of rows are collected up to about this size, and then deleted.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// The approximate memory of a collected key, apart from its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// A record without its value.
pub(super) struct Row {
    /// The number of the pipeline that has written it; `None` for a client.
    pub(super) writer: Option<u64>,
    pub(super) key: Option<Bytes>,
    pub(super) timestamp: i64,
    pub(super) is_tombstone: bool,
}

/// Whose tombstones [`delete`] writes.
pub(super) enum Deleter<'a> {
    Client,
    Successor(FencedWriter<'a>),
    /// A sink applies these to no row of a running pipeline, even one that is written meanwhile.
    EndedPipeline,
    /// Writes none.
    DryRun,
}

/// The outcome of [`delete`].
#[derive(Default)]
pub(super) struct Deletion {
    pub(super) has_deleted: bool,
    pub(super) has_foreign_rows: bool,
}

pub(super) fn partitions(topic: &Topic) -> impl Iterator<Item = GroupId> {
    (0..topic.partition_count()).map(|partition| GroupId { topic_id: topic.id, partition })
}

/// Whether a topic has ever had a record.
pub(super) async fn was_written(server: &Server, topic: &Topic) -> Result<bool, Failure> {
    for group in partitions(topic) {
        if tables::catch_up(server, group).await?.0 > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The first row that matches, in the order of partitions and offsets. Tombstones are skipped.
pub(super) async fn find(
    server: &Server,
    topic: &Topic,
    matches: impl Fn(&Row) -> bool,
) -> Result<Option<Row>, Failure> {
    for group in partitions(topic) {
        let (end_offset, mut offset, mut found) = (tables::catch_up(server, group).await?.0, 0, None);
        while offset < end_offset && found.is_none() {
            let visit = |row: Row| {
                if found.is_none() && !row.is_tombstone && matches(&row) {
                    found = Some(row);
                }
            };
            offset = read(server, group, offset, visit).await?.unwrap_or(end_offset);
        }
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Whether some key has records in two partitions, as after a rescaling. If the writer `places_keys` by Kafka's
/// partitioner, one in another partition is enough.
pub(super) async fn has_moved_key(pipelines: &Pipelines, topic: &Topic, places_keys: bool) -> Result<bool, Failure> {
    let (server, mut seen, mut value) = (&pipelines.server, Store::new(pipelines.backend.clone()), Vec::new());
    let mut has_moved = |key: &[u8], partition: [u8; 4]| -> Result<bool, StageError> {
        if places_keys {
            return Ok(partitioner::for_key(key, topic.partitions.len()) != u32::from_be_bytes(partition) as usize);
        }
        let group = Group { table: 0, key };
        if seen.get(group, &[], &mut value)? {
            return Ok(value != partition);
        }
        if seen.needs_maintenance() {
            seen.maintain()?;
        }
        Ok(seen.put(group, &[], &partition).map(|()| false)?)
    };
    for group in partitions(topic).filter(|_| topic.partition_count() > 1) {
        let (end_offset, mut offset) = (tables::catch_up(server, group).await?.0, 0);
        while offset < end_offset {
            let mut keys = Vec::new();
            offset = read(server, group, offset, |row| keys.extend(row.key)).await?.unwrap_or(end_offset);
            for key in keys {
                if has_moved(&key, group.partition.to_be_bytes())? {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

/// Deletes each key whose latest record is a tombstone or was written by an own pipeline, if `select`
/// returns the timestamp for its tombstone. `select` also gets the record's partition.
pub(super) async fn delete(
    pipelines: &Pipelines,
    writer: &mut Deleter<'_>,
    topic: &Topic,
    is_own: impl Fn(u64) -> bool,
    mut select: impl FnMut(&Row, i32) -> Option<i64>,
) -> Result<Deletion, Failure> {
    let (server, mut deletion) = (&pipelines.server, Deletion::default());
    for group in partitions(topic) {
        let (end_offset, _) = tables::catch_up(server, group).await?;
        // Each pass collects keys until its memory is used. It then reads on as far as there can be
        // foreign rows, because they may have replaced the collected ones.
        let (mut collected_end, mut foreign_end) = (0, end_offset);
        while collected_end < end_offset {
            let (mut pending, mut pending_bytes) = (BTreeMap::<Vec<u8>, i64>::new(), 0);
            let (mut offset, lookahead_end) = (collected_end, std::mem::take(&mut foreign_end));
            while offset < end_offset && (pending_bytes <= PENDING_BYTES_MAX || offset < lookahead_end) {
                let (collects, mut has_foreign_rows) = (pending_bytes <= PENDING_BYTES_MAX, false);
                let visit = |row: Row| {
                    let is_foreign = !row.is_tombstone && !row.writer.is_some_and(&is_own);
                    has_foreign_rows |= is_foreign;
                    let timestamp = if collects && !is_foreign { select(&row, group.partition) } else { None };
                    let Some(key) = row.key else { return };
                    let Some(timestamp) = timestamp else {
                        pending.remove(&key[..]);
                        return;
                    };
                    if pending.insert(key.to_vec(), timestamp).is_none() {
                        pending_bytes += key.len() + KEY_OVERHEAD_BYTES;
                    }
                };
                offset = read(server, group, offset, visit).await?.unwrap_or(end_offset);
                if collects {
                    collected_end = offset;
                }
                if has_foreign_rows {
                    (foreign_end, deletion.has_foreign_rows) = (offset, true);
                }
            }
            deletion.has_deleted |= !pending.is_empty();
            let (mut batch, mut batch_bytes) = (Vec::new(), 0);
            while let Some((key, at)) = pending.pop_first() {
                batch_bytes += key.len() + KEY_OVERHEAD_BYTES;
                batch.push(NewRecord { key: Some(key), value: None, timestamp: Some(at) });
                if batch_bytes >= BATCH_BYTES || pending.is_empty() {
                    write(pipelines, writer, group, &batch).await?;
                    (batch, batch_bytes) = (Vec::new(), 0);
                }
            }
        }
    }
    Ok(deletion)
}

async fn write(
    pipelines: &Pipelines,
    writer: &mut Deleter<'_>,
    group: GroupId,
    tombstones: &[NewRecord],
) -> Result<(), Failure> {
    let ended = [header(WRITER_HEADER, u64::MAX)];
    let writer = match writer {
        Deleter::Client => return values::write(pipelines, group, tombstones, &[]).await,
        Deleter::EndedPipeline => return values::write(pipelines, group, tombstones, &ended).await,
        Deleter::DryRun => return Ok(()),
        Deleter::Successor(writer) => writer,
    };
    writer.require_pending().await?;
    let fill = |batch: &mut Builder| {
        tombstones.iter().for_each(|it| batch.push(it.timestamp.unwrap_or(0), it.key.as_deref(), None, &[]));
    };
    writer.append(group, fill).await
}

/// Visits the records of one read, and returns the next offset; `None` at the end of the log.
async fn read(
    server: &Server,
    group: GroupId,
    offset: i64,
    mut visit: impl FnMut(Row),
) -> Result<Option<i64>, Failure> {
    let Some((batches, next_offset)) = records_from(server, group, offset).await? else { return Ok(None) };
    for batch in batches {
        let producer_id = BatchHeader::parse(&batch)?.producer_id;
        for record in records::records(&batch, BATCH_BYTES_MAX)? {
            let record = record?;
            let writer = writer_of(producer_id, &record.headers);
            visit(Row { writer, is_tombstone: record.value.is_none(), timestamp: record.timestamp, key: record.key });
        }
    }
    Ok(Some(next_offset))
}
