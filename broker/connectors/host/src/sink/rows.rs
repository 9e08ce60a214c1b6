//! Decodes the records of a sink's topic.

use bytes::Bytes;
use leat_client::ConsumerRecord;
use leat_connector_api::descriptors::Role;
use leat_connector_api::{Change, Error, Position, Result, Table};
use leat_formats::row_decoder::ValueDecoder;
use leat_formats::schema::VisibleSchemas;
use leat_formats::{Decoder, Header, ObjectReader, RecordInput};
use leat_metadata::Image;
use leat_plan::{Format, Source, TimestampFormat};
use leat_planner::compile::{Definition, SinkInput};
use leat_protocol::partitioner;
use leat_schema::framing::{Frame, SchemaKey};
use leat_sql_runtime::{Pipelines, latest_schema_sequence};
use leat_values::value::{Type, Value};

use crate::clients::unavailable;

pub(super) struct RowDecoder<'a> {
    table: &'a Table,
    reader: Reader,
}

enum Reader {
    /// The sink's own topic has JSON objects.
    Own(ObjectReader),
    Input(Box<InputReader>),
}

/// Reads the topic that a sink names with `FROM`.
struct InputReader {
    input: SinkInput,
    decoder: Decoder,
    direct: Option<ValueDecoder>,
    /// The sink's columns, if its driver needs JSON.
    json_fields: Option<Vec<(String, Type)>>,
    timestamps: TimestampFormat,
    row: Vec<Value>,
}

/// A record as a change without a row.
pub(super) fn undecoded(record: &ConsumerRecord) -> Change {
    let position = Position { partition: record.partition, offset: record.offset, leader_epoch: record.leader_epoch };
    let (key, value) = (record.key.clone(), record.value.clone());
    Change { position, timestamp_ms: record.timestamp, row: Vec::new(), key, value, retraction: None }
}

impl<'a> RowDecoder<'a> {
    pub(super) fn new(pipelines: &Pipelines, table: &'a Table, definition: &Definition) -> Result<RowDecoder<'a>> {
        let columns = table.columns.iter().map(|column| (column.name.as_str(), column.data_type.data_type()));
        let Some(input) = definition.sink_input() else {
            return Ok(RowDecoder { table, reader: Reader::Own(ObjectReader::new(columns, definition.timestamps)) });
        };
        let needs_json = definition.connector_role() == Some(Role::MessageSink);
        let decoder = Decoder::new(&input.source, &pipelines.schemas).map_err(|it| Error::Fatal(it.to_string()))?;
        let reader = InputReader {
            input: input.clone(),
            direct: ValueDecoder::new(&input.source, &decoder),
            decoder,
            json_fields: needs_json.then(|| columns.map(|(name, data_type)| (name.to_owned(), data_type)).collect()),
            timestamps: definition.timestamps,
            row: Vec::new(),
        };
        Ok(RowDecoder { table, reader: Reader::Input(Box::new(reader)) })
    }

    /// Gets the schemas that records name. One that is missing afterwards does not exist. Cancellation safe.
    pub(super) async fn load_schemas(&mut self, pipelines: &Pipelines, records: &[ConsumerRecord]) -> Result<()> {
        let Reader::Input(reader) = &mut self.reader else { return Ok(()) };
        let decoder = &mut reader.decoder;
        if records.iter().any(|record| decoder.lacks_schema(&record_input(record, &headers(decoder, record)))) {
            let latest = latest_schema_sequence(&pipelines.server).await;
            let sequence_max = latest.map_err(|error| unavailable(error.message))?;
            decoder.set_visible_schemas(VisibleSchemas { sequence_max, end_offset: 0 });
        }
        Ok(())
    }

    pub(super) fn has_own_topic(&self) -> bool {
        matches!(self.reader, Reader::Own(_))
    }

    /// The highest id among the records' schemas that were registered after the one that the sink's columns come from.
    pub(super) fn newer_schema(&self, image: &Image, records: &[ConsumerRecord]) -> Option<i32> {
        let Reader::Input(reader) = &self.reader else { return None };
        let Source { topic, schemas, .. } = &reader.input.source;
        let own = schemas.value.reader.as_ref()?.id?;
        // A new version has an old id if another subject has its schema.
        let subject = schemas.value.subject.clone().unwrap_or_else(|| format!("{topic}-value"));
        let versions = image.schemas().subject(&subject).into_iter().flat_map(|it| &it.versions);
        let ids = Vec::from_iter(versions.map(|it| it.id));
        let version = |id: i32| ids.iter().rposition(|it| *it == id);
        let is_newer = |&id: &i32| id != own && version(id).zip(version(own)).map_or(id > own, |(it, own)| it > own);
        let frames = records.iter().filter_map(|it| Frame::parse(None, it.value.as_deref()?).ok());
        frames.filter_map(|it| if let SchemaKey::Id(id) = it.key { Some(id) } else { None }).filter(is_newer).max()
    }

    /// See [`SinkInput::is_placed`].
    pub(super) fn is_misplaced(&self, record: &ConsumerRecord, partition_count: i32) -> bool {
        let key = record.key.as_ref().filter(|_| matches!(&self.reader, Reader::Input(it) if it.input.is_placed));
        key.is_some_and(|key| partitioner::for_key(key, partition_count as usize) != record.partition as usize)
    }

    /// Gives the change of a record its row. Returns false if the record is no row, or why it is rejected.
    pub(super) fn decode(&mut self, record: &ConsumerRecord, change: &mut Change) -> Result<bool, String> {
        match &mut self.reader {
            Reader::Own(reader) => change.row = decode_own(reader, self.table, change)?,
            Reader::Input(reader) => return reader.decode(&self.table.primary_key, record, change),
        }
        Ok(true)
    }
}

fn decode_own(reader: &ObjectReader, table: &Table, change: &Change) -> Result<Vec<Value>, String> {
    let Table { columns, primary_key, .. } = table;
    let mut row = vec![Value::Null; columns.len()];
    match &change.value {
        Some(value) => reader.read(value, &mut row).map_err(|error| format!("the value: {error}"))?,
        None if primary_key.is_empty() => return Err("the value is null, and the table has no primary key".into()),
        None if change.key.is_none() => return Err("both the key and the value are null".into()),
        None => {}
    }
    // In a deletion, and in records of some Kafka clients, only the key has these columns.
    if let Some(key) = &change.key
        && primary_key.iter().any(|index| matches!(row[*index], Value::Null))
    {
        reader.read(key, &mut row).map_err(|error| format!("the key: {error}"))?;
    }
    Ok(row)
}

impl InputReader {
    fn decode(&mut self, key: &[usize], record: &ConsumerRecord, change: &mut Change) -> Result<bool, String> {
        let (decoder, row) = (&mut self.decoder, &mut self.row);
        let headers = headers(decoder, record);
        let record = record_input(record, &headers);
        // A tombstone follows the event of a deletion.
        if decoder.is_deletion_event(record.value) || decoder.skips(&record) {
            return Ok(false);
        }
        decoder.warnings().next_record();
        let direct = self.direct.as_mut().filter(|_| key.is_empty() || record.key.is_some());
        let exists = match key {
            _ if direct.is_some_and(|it| it.decode(decoder, &record, row).is_some()) => Ok(true),
            [] => decoder.decode(&record, row).map(|()| true),
            _ => decoder.decode_table(&record, row),
        };
        let exists = exists.map_err(|error| error.to_string())?;
        for check in self.input.checks.iter().filter(|_| exists) {
            check.is_true(row).map_err(|error| error.to_string())?;
        }
        change.row = match self.input.columns.iter().copied().eq(0..row.len()) {
            true => std::mem::replace(row, Vec::with_capacity(self.input.columns.len())),
            false => self.input.columns.iter().map(|&it| std::mem::take(&mut row[it])).collect(),
        };
        if let Some(fields) = &self.json_fields {
            let (key_fields, values): (Vec<_>, Vec<_>) =
                key.iter().map(|&index| (fields[index].clone(), change.row[index].clone())).unzip();
            change.key = (!key.is_empty()).then(|| self.to_json(&key_fields, &values));
            change.value = exists.then(|| self.to_json(fields, &change.row));
        }
        Ok(true)
    }

    fn to_json(&self, fields: &[(String, Type)], values: &[Value]) -> Bytes {
        let mut json = Vec::new();
        leat_formats::encode(fields, values, Format::Json, self.timestamps, &mut json);
        json.into()
    }
}

fn headers<'r>(decoder: &Decoder, record: &'r ConsumerRecord) -> Vec<Header<'r>> {
    let needed = record.headers.iter().filter(|_| decoder.needs_headers());
    needed.map(|header| (&*header.key, header.value.as_deref())).collect()
}

fn record_input<'r>(record: &'r ConsumerRecord, headers: &'r [Header<'r>]) -> RecordInput<'r> {
    let ConsumerRecord { partition, offset, timestamp, .. } = *record;
    RecordInput { key: record.key.as_deref(), value: record.value.as_deref(), headers, timestamp, partition, offset }
}
