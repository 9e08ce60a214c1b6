//! The partition in which a row of a table belongs, and the deletion of rows that are elsewhere.
//!
//! Rules versions 1 and 2 place groups by an internal hash, and version 3 by Kafka's partitioner. A
//! pipeline of version 3 would never overwrite the rows that they left in other partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_formats::schema::Schemas;
use leat_formats::{BATCH_BYTES_MAX, Decoder, RecordInput, encode, encode_unwrapped};
use leat_plan::{Column, ColumnOrigin, Format, Placement, RecordSchemas, Source, StartPosition};
use leat_planner::compile::{Definition, NewRecord};
use leat_protocol::{partitioner, records};
use leat_sql_runtime::{Pipelines, records_from, tables};
use leat_storage::GroupId;

use super::create::CreateAs;
use super::{Failure, restart};

/// The keys of misplaced rows are collected up to about this size, and then deleted.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// The approximate memory of a collected key, apart from its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// The partition to which rules version 3 writes a record's key; `None` if the key of a windowed
/// table cannot be decoded, or has a schema.
pub(super) fn home_partition(
    table: &Definition,
    decoder: &mut Decoder,
    record: &RecordInput<'_>,
    partition_count: usize,
) -> Option<i32> {
    let partition_of = |key: &[u8]| i32::try_from(partitioner::for_key(key, partition_count)).ok();
    if !table.windowed && table.key_window.is_none() {
        return partition_of(record.key?);
    }
    if table.key_format.schema_format().is_some() {
        return None;
    }
    // The window's bounds, which are the last two key columns, do not count.
    let keys = table.columns.iter().take_while(|column| matches!(column.origin, ColumnOrigin::Key(_)));
    let fields: Vec<_> = keys.map(|column| (column.name.clone(), column.data_type.clone())).collect();
    let fields = &fields[..fields.len().checked_sub(2)?];
    let (mut row, mut key) = (Vec::new(), Vec::new());
    decoder.decode_without_value(record, &mut row).ok()?;
    match fields {
        [_] if row[0].is_null() && (table.unwrapped.key || table.key_format != Format::Json) => {}
        [field] if table.unwrapped.key => {
            encode_unwrapped(field, &row[0], table.key_format, table.timestamps, &mut key)
        }
        _ => encode(fields, &row[..fields.len()], table.key_format, table.timestamps, &mut key),
    }
    partition_of(&key)
}

/// Prepares an existing topic for a table's new pipeline. Returns a notice if it holds rows.
pub(super) async fn prepare_topic(pipelines: &Pipelines, new: &CreateAs) -> Result<Option<String>, Failure> {
    let (server, image, output) = (&pipelines.server, pipelines.server.image(), new.plan.output());
    let first_source = new.upstream_join.as_ref().unwrap_or(&new.plan).source();
    let is_new_table = output.is_table && !matches!(first_source.start, StartPosition::Savepoint(_));
    let Some(topic) = image.topic(&output.topic).filter(|_| is_new_table) else { return Ok(None) };
    // Every pipeline leaves a topic for its rejected records. The rows of a topic that only clients
    // have written, or that another pipeline still writes, are not ours to delete.
    let deletes = (new.plan.graph().is_some_and(|graph| !graph.is_lowered) || output.placement != Placement::Legacy)
        && topic.partitions.len() > 1
        && image.topic(&format!("{}-rejected", output.topic)).is_some()
        && image.pipeline_writing_to(topic.id).is_none();
    let mut decoder = Decoder::new(&key_source(&new.definition, first_source), &Schemas::default())?;
    let (mut has_rows, mut has_deleted) = (false, false);
    for partition in 0..topic.partition_count() {
        let group = GroupId { topic_id: topic.id, partition };
        let mut is_misplaced = |key: &[u8]| {
            let record = RecordInput { key: Some(key), value: None, headers: &[], timestamp: 0, partition, offset: 0 };
            home_partition(&new.definition, &mut decoder, &record, topic.partitions.len())
                .is_some_and(|home| home != partition)
        };
        let (end_offset, _) = tables::catch_up(server, group).await?;
        let (mut misplaced, mut pending_bytes, mut offset) = (BTreeMap::new(), 0, 0);
        while offset < end_offset
            && (deletes || !has_rows)
            && let Some((batches, next_offset)) = records_from(server, group, offset).await?
        {
            for batch in batches {
                for record in records::records(&batch, BATCH_BYTES_MAX)? {
                    let record = record?;
                    has_rows |= record.value.is_some();
                    match record.key {
                        Some(key) if record.value.is_none() => drop(misplaced.remove(&key)),
                        Some(key) if deletes && is_misplaced(&key) => {
                            // A copy, so that the batch is freed.
                            let previous = misplaced.insert(Bytes::copy_from_slice(&key), record.timestamp);
                            if previous.is_none() {
                                pending_bytes += key.len() + KEY_OVERHEAD_BYTES;
                            }
                        }
                        _ => {}
                    }
                }
            }
            offset = next_offset;
            if pending_bytes > PENDING_BYTES_MAX {
                has_deleted |= delete(pipelines, group, std::mem::take(&mut misplaced)).await?;
                pending_bytes = 0;
            }
        }
        has_deleted |= delete(pipelines, group, misplaced).await?;
    }
    let deleted = " Those that were not in the partition of their key are deleted.";
    Ok(has_rows.then(|| {
        format!(
            "Topic {} already has rows. Each stays in the table until the pipeline writes its key.{}",
            output.topic,
            if has_deleted { deleted } else { "" }
        )
    }))
}

/// Writes tombstones with the timestamps of their rows. Returns whether there were any.
async fn delete(pipelines: &Pipelines, group: GroupId, rows: BTreeMap<Bytes, i64>) -> Result<bool, Failure> {
    let tombstone = |(key, at): (Bytes, i64)| NewRecord { key: Some(key.to_vec()), value: None, timestamp: Some(at) };
    let tombstones: Vec<NewRecord> = rows.into_iter().map(tombstone).collect();
    restart::write_tombstones(pipelines, group, &tombstones).await?;
    Ok(!tombstones.is_empty())
}

/// A source of only the key columns of a table.
pub(super) fn key_source(table: &Definition, other: &Source) -> Source {
    let keys = table.columns.iter().take_while(|column| matches!(column.origin, ColumnOrigin::Key(_)));
    let columns =
        keys.map(|it| Column { name: it.name.clone(), data_type: it.data_type.clone(), origin: it.origin.clone() });
    let mut unwrapped = table.unwrapped;
    unwrapped.value = false;
    Source {
        key_format: if table.key_format == Format::None { Format::Json } else { table.key_format },
        key_window: table.key_window,
        value_format: Format::Json,
        unwrapped,
        schemas: RecordSchemas { key: table.schemas_for_readers().key, ..RecordSchemas::default() },
        columns: columns.collect(),
        event_time: None,
        lossless_json: true,
        null_on_error: false,
        timestamps: table.timestamps,
        ..other.clone()
    }
}
