//! Pull queries: read the current rows of a table from its topic.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_metadata::Topic;
use leat_pipeline::format::schema::VisibleSchemas;
use leat_pipeline::format::{Decoder, Header, RecordInput, to_json};
use leat_pipeline::plan::ColumnOrigin;
use leat_planner::compile::Pull;
use leat_protocol::records;
use leat_sql_runtime::{Pipelines, latest_schema_sequence, tables};
use leat_storage::GroupId;
use leat_values::value::Value;

use super::rejections::Rejections;
use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError, counts, placement, read_your_writes};

/// The newest record of a key.
struct NewestRecord {
    partition: i32,
    timestamp: i64,
    value: Option<Bytes>,
    schema_headers: Vec<records::Header>,
}

/// Runs a pull query.
pub(super) async fn run(pipelines: &Pipelines, pull: &Pull, out: &EventSender) -> Result<(), ScriptError> {
    if let Some(pipeline) = counts::pipeline_name(&pull.table) {
        return counts::run(pipelines, pipeline, pull, out).await;
    }
    read_your_writes::wait_for_offsets(pipelines, pull).await?;
    let image = pipelines.server.image();
    let mut decoder = Decoder::new(&pull.source(), &pipelines.schemas)?;
    decoder.set_visible_schemas(VisibleSchemas { sequence_max: pipelines.schemas.sequence(), end_offset: 0 });
    let records = newest_records(pipelines, pull, require(&image, &pull.table.topic)?, &mut decoder).await?;
    let columns = pull.columns.iter().map(|field| (field.name.clone(), field.data_type.to_string())).collect();
    out.send(Event::Columns(columns)).await?;
    let (mut remaining, mut rejections) = (pull.limit.unwrap_or(u64::MAX), Rejections::default());
    for (key, record) in &records {
        if remaining == 0 {
            break;
        }
        let mut row = Vec::new();
        let matches =
            decoder.decode(&record.input(key, &record.headers()), &mut row).and_then(|()| match &pull.filter {
                Some(filter) => Ok(filter.eval(&row)?.as_bool() == Some(true)),
                None => Ok(true),
            });
        match matches {
            Ok(true) => {
                out.send(project(pull, &row)?).await?;
                remaining -= 1;
            }
            Ok(false) => {}
            Err(reason) => rejections.add(&reason.0, None),
        }
    }
    match rejections.notice() {
        Some(notice) => out.send(Event::Notice(notice)).await,
        None => Ok(()),
    }
}

impl NewestRecord {
    fn headers(&self) -> Vec<Header<'_>> {
        self.schema_headers.iter().map(|header| (&*header.key, header.value.as_deref())).collect()
    }

    fn input<'a>(&'a self, key: &'a [u8], headers: &'a [Header<'a>]) -> RecordInput<'a> {
        let NewestRecord { partition, timestamp, ref value, .. } = *self;
        RecordInput { key: Some(key), value: value.as_deref(), headers, timestamp, partition, offset: 0 }
    }
}

/// What identifies a row. Producers may serialize equal keys differently.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RowKey {
    Decoded(Vec<Value>),
    Encoded(Bytes),
}

/// The newest record of each row that the query can match. Writers with different partitioners put a
/// key into several partitions. Then the latest timestamp wins, and among equal ones the partition
/// to which pipelines write the key.
async fn newest_records(
    pipelines: &Pipelines,
    pull: &Pull,
    topic: &Topic,
    decoder: &mut Decoder,
) -> Result<Vec<(Bytes, NewestRecord)>, Failure> {
    let (mut newest, prefix) = (BTreeMap::<RowKey, (Bytes, NewestRecord)>::new(), pull.key_prefix(&pipelines.schemas));
    for partition in 0..topic.partition_count() {
        let records = tables::newest_records(pipelines, GroupId { topic_id: topic.id, partition }, &prefix).await;
        let records = records.map_err(|reason| {
            Failure::new(
                reason.kind(),
                format!("cannot read partition {partition} of {} right now: {reason}", topic.name),
            )
        })?;
        let mut records = Vec::from_iter(records);
        records.sort_unstable_by_key(|(_, record)| record.offset);
        let located = |(key, tables::KeyedRecord { timestamp, value, schema_headers, .. })| {
            (key, NewestRecord { partition, timestamp, value, schema_headers })
        };
        let records: Vec<(Bytes, NewestRecord)> = records.into_iter().map(located).collect();
        if records.iter().any(|(key, record)| decoder.lacks_schema(&record.input(key, &record.headers()))) {
            let sequence_max = latest_schema_sequence(&pipelines.server).await?;
            decoder.set_visible_schemas(VisibleSchemas { sequence_max, end_offset: 0 });
        }
        let mut in_partition = BTreeMap::new();
        for (key, record) in records {
            in_partition.insert(row_key(pull, decoder, &key, &record), (key, record));
        }
        for (row_key, (key, record)) in in_partition {
            let is_newer = |(other_key, other): &(Bytes, NewestRecord)| {
                let mut home = || {
                    placement::home_partition(
                        &pull.table,
                        decoder,
                        &other.input(other_key, &[]),
                        topic.partitions.len(),
                    )
                };
                record.timestamp > other.timestamp
                    || (record.timestamp == other.timestamp && home() != Some(other.partition))
            };
            if newest.get(&row_key).is_none_or(is_newer) {
                newest.insert(row_key, (key, record));
            }
        }
    }
    let mut rows: Vec<_> = newest.into_values().filter(|(_, record)| record.value.is_some()).collect();
    rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
    Ok(rows)
}

fn row_key(pull: &Pull, decoder: &mut Decoder, key: &Bytes, record: &NewestRecord) -> RowKey {
    let mut row = Vec::new();
    // A pipeline always gives equal keys the same bytes.
    if !pull.table.materialized && decoder.decode_without_value(&record.input(key, &record.headers()), &mut row).is_ok()
    {
        let keys = row.into_iter().zip(&pull.table.columns).filter(|(_, it)| matches!(it.origin, ColumnOrigin::Key(_)));
        let values: Vec<Value> = keys.map(|(value, _)| value).collect();
        if !values.iter().all(Value::is_null) {
            return RowKey::Decoded(values);
        }
    }
    RowKey::Encoded(key.clone())
}

/// Projects a row onto the requested columns.
pub(super) fn project(pull: &Pull, row: &[Value]) -> Result<Event, Failure> {
    let cells = pull.columns.iter().map(|field| {
        let value = field.expr.eval(row)?;
        Ok(to_json(&field.data_type, &value))
    });
    cells.collect::<Result<Vec<_>, Failure>>().map(Event::Row)
}
