//! The partition in which a row of a table belongs, and the deletion of rows that are elsewhere.
//!
//! Rules versions 1 and 2 place groups by an internal hash, and version 3 by Kafka's partitioner. A
//! pipeline of version 3 would never overwrite the rows that they left in other partitions.

use leat_formats::schema::Schemas;
use leat_formats::{Decoder, RecordInput, encode, encode_unwrapped};
use leat_plan::{Column, ColumnOrigin, Format, Placement, RecordSchemas, Source, StartPosition};
use leat_planner::compile::Definition;
use leat_planner::notice::{Code, Notice};
use leat_protocol::partitioner;
use leat_sql_runtime::Pipelines;

use super::Failure;
use super::create::CreateAs;
use super::topic_rows::{self, Row};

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
pub(super) async fn prepare_topic(pipelines: &Pipelines, new: &CreateAs) -> Result<Option<Notice>, Failure> {
    let (server, image, output) = (&pipelines.server, pipelines.server.image(), new.plan.output());
    let first_source = new.first_plan().source();
    let is_new_table = output.is_table && !matches!(first_source.start, StartPosition::Savepoint(_));
    let Some(topic) = image.topic(&output.topic).filter(|_| is_new_table) else { return Ok(None) };
    // The rows of a topic that another pipeline still writes are not ours to delete.
    let deletes = (new.plan.graph().is_some_and(|graph| !graph.is_lowered) || output.placement != Placement::Legacy)
        && topic.partitions.len() > 1
        && image.has_results(topic)
        && image.pipeline_writing_to(topic.id).is_none();
    if topic_rows::find(server, topic, |_| true).await?.is_none() {
        return Ok(None);
    }
    let mut decoder = Decoder::new(&key_source(&new.definition, first_source), &Schemas::default())?;
    let misplaced = |row: &Row, partition| {
        let key = Some(row.key.as_deref().filter(|_| !row.is_tombstone)?);
        let record = RecordInput { key, value: None, headers: &[], timestamp: 0, partition, offset: 0 };
        let home = home_partition(&new.definition, &mut decoder, &record, topic.partitions.len())?;
        (home != partition).then_some(row.timestamp)
    };
    let has_deleted = deletes && topic_rows::delete(pipelines, topic, |_| true, misplaced).await?.has_deleted;
    Ok(Some(Notice::new(
        Code::ExistingData,
        format!(
            "Topic {} already has rows. Each stays in the table until the pipeline writes its key.{}",
            output.topic,
            if has_deleted { " Results that were not in the partition of their key are deleted." } else { "" }
        ),
    )))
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
        lenient_columns: Vec::new(),
        timestamps: table.timestamps,
        ..other.clone()
    }
}
