//! Finds and deletes the rows in an output topic by who has written them, which the producer ids of
//! their batches show. Never deletes a key whose latest row is somebody else's.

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
use leat_state::{Entries, Group, Store};
use leat_storage::GroupId;

use super::fenced_writer::FencedWriter;
use super::{Failure, values};

/// The most keys of the tombstones in one write, and about their largest size.
const PAGE_KEYS: usize = 2048;
const BATCH_BYTES: usize = 128 << 10;

/// Where the keys to delete are stored.
const PENDING: Group<'static> = Group { table: 0, key: &[] };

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
        let (end_offset, mut offset) = (tables::catch_up(server, group).await?.0, 0);
        // The timestamp of each key's tombstone.
        let mut pending = Store::new(pipelines.backend.clone());
        while offset < end_offset {
            let mut rows = Vec::new();
            offset = read(server, group, offset, |row| rows.push(row)).await?.unwrap_or(end_offset);
            for row in rows {
                let is_foreign = !row.is_tombstone && !row.writer.is_some_and(&is_own);
                deletion.has_foreign_rows |= is_foreign;
                let timestamp = if is_foreign { None } else { select(&row, group.partition) };
                row.key.map_or(Ok(()), |key| set_pending(&mut pending, &key, timestamp))?;
            }
        }
        let (mut page, mut cursor) = (Entries::default(), Vec::new());
        loop {
            let has_more = pending.scan(PENDING, &cursor, PAGE_KEYS, &mut page).map_err(StageError::from)?;
            deletion.has_deleted |= !page.is_empty();
            let (mut batch, mut batch_bytes) = (Vec::new(), 0);
            for (key, at) in page.iter() {
                let timestamp = at.try_into().ok().map(i64::from_be_bytes);
                batch.push(NewRecord { key: Some(key.to_vec()), value: None, timestamp });
                batch_bytes += key.len();
                if batch_bytes >= BATCH_BYTES {
                    write(pipelines, writer, group, &batch).await?;
                    (batch, batch_bytes) = (Vec::new(), 0);
                }
            }
            if !batch.is_empty() {
                write(pipelines, writer, group, &batch).await?;
            }
            let Some((last, _)) = page.last().filter(|_| has_more) else { break };
            cursor = [last, &[0]].concat();
        }
    }
    Ok(deletion)
}

fn set_pending(pending: &mut Store, key: &[u8], timestamp: Option<i64>) -> Result<(), StageError> {
    match timestamp {
        Some(timestamp) => pending.put(PENDING, key, &timestamp.to_be_bytes())?,
        None => pending.delete(PENDING, key)?,
    }
    if pending.needs_maintenance() {
        pending.maintain()?;
    }
    Ok(())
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
