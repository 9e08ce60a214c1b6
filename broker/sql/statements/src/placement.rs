//! The partition in which a row of a table belongs, and the deletion of rows that are elsewhere.
//!
//! Rules versions 1 and 2 place groups by an internal hash, and version 3 by Kafka's partitioner. A
//! pipeline of version 3 would never overwrite the rows that they left in other partitions.

use leat_formats::schema::Schemas;
use leat_formats::{Decoder, RecordInput, encode, encode_unwrapped};
use leat_metadata::{Image, Topic};
use leat_plan::{Column, ColumnOrigin, Format, PhysicalPlan, Placement, RecordSchemas, Source, StartPosition};
use leat_planner::compile::Definition;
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

/// The existing topic that a table's new pipeline takes over without the state of its rows.
pub(super) fn reused_topic<'a>(image: &'a Image, new: &CreateAs) -> Option<&'a Topic> {
    let (output, start) = (new.plan.output(), &new.first_plan().source().start);
    Some(&**image.topic(&output.topic).filter(|_| output.is_table && !matches!(start, StartPosition::Savepoint(_)))?)
}

/// Whether the results of earlier pipelines can be in other partitions than a new one writes them to.
pub(super) fn may_be_misplaced(image: &Image, new: &CreateAs) -> bool {
    let has_new_placement =
        new.plan.graph().is_some_and(|graph| !graph.is_lowered) || new.plan.output().placement != Placement::Legacy;
    // The rows of a topic that another pipeline still writes are not ours to delete.
    reused_topic(image, new).is_some_and(|topic| {
        has_new_placement
            && topic.partitions.len() > 1
            && image.has_results(topic)
            && image.pipeline_writing_to(topic.id).is_none()
    })
}

/// Deletes the results that are not in the partition of their key. Returns whether there were any.
pub(super) async fn delete_misplaced(
    pipelines: &Pipelines,
    writer: &mut topic_rows::Deleter<'_>,
    topic: &Topic,
    (table, plan): (&Definition, &PhysicalPlan),
) -> Result<bool, Failure> {
    let mut decoder = Decoder::new(&key_source(table, plan.source()), &Schemas::default())?;
    let misplaced = |row: &Row, partition| {
        let key = Some(row.key.as_deref().filter(|_| !row.is_tombstone)?);
        let record = RecordInput { key, value: None, headers: &[], timestamp: 0, partition, offset: 0 };
        let home = home_partition(table, &mut decoder, &record, topic.partitions.len())?;
        (home != partition).then_some(row.timestamp)
    };
    Ok(topic_rows::delete(pipelines, writer, topic, |_| true, misplaced).await?.has_deleted)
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
