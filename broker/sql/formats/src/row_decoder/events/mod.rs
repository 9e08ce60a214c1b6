//! Turns Debezium's records into the input of a [`Changelog`](leat_plan::graph::Changelog). Only the
//! parts of an event that are needed have to fit their columns.

mod avro;
mod conversion;
mod json;

use leat_plan::{Column, ColumnOrigin, Envelope, Format, PlanError, RecordSchemas, Source, Unwrapped};
use leat_protocol::records::RecordRef;
use leat_rows::codec::put_value;
use leat_values::expr::shorten;
use leat_values::value::{Type, Value};

use self::avro::AvroEvents;
use self::json::JsonEvents;
pub(crate) use self::json::{after_image, from_after, source_name};
use super::Change;
use crate::change_event::{ChangeEvent, Operation, Position, Provenance, SnapshotMarker};
use crate::debezium::is_placeholder;
use crate::schema::{Schemas, VisibleSchemas};
use crate::{DecodeError, Decoder, KeyCheck, RecordInput, Warnings};

/// The headers of the deletion and of the creation that make up a key change.
const NEW_KEY_HEADER: &str = "__debezium.newkey";
const OLD_KEY_HEADER: &str = "__debezium.oldkey";

const RUN_ID_HEADER: &str = "__debezium.context.runId";

/// The fields of `source` that are read. Connectors differ in the type of `lsn`.
static SOURCE_FIELDS: [(&str, Type); 12] = [
    ("lsn", Type::String),
    ("ts_ms", Type::BigInt),
    ("db", Type::String),
    ("schema", Type::String),
    ("table", Type::String),
    ("ts_us", Type::BigInt),
    ("snapshot", Type::String),
    ("file", Type::String),
    ("pos", Type::String),
    ("row", Type::String),
    ("change_lsn", Type::String),
    ("event_serial_no", Type::String),
];

/// An event without its rows.
#[derive(Debug, Default)]
struct Metadata {
    operation: Value,
    time: Value,
    source: [Value; 12],
}

#[derive(Debug, Clone, Copy)]
enum Image {
    Before,
    After,
}

/// Which columns of an image are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Columns {
    All,
    Key,
}

impl Columns {
    fn of(self, source: &Source) -> impl Iterator<Item = (usize, &Column)> {
        source.columns.iter().enumerate().filter(move |(_, column)| match column.origin {
            ColumnOrigin::Key(_) => true,
            ColumnOrigin::Value(_) => self == Columns::All,
            _ => false,
        })
    }
}

#[derive(Debug)]
pub(super) struct EventDecoder {
    /// Also reads the JSON keys of Avro values.
    json: JsonEvents,
    avro: Option<AvroEvents>,
    /// Reads keys that are not JSON objects.
    keys: Option<Decoder>,
    key_check: KeyCheck,
    /// Empty without a primary key.
    key: Vec<usize>,
    values: Vec<usize>,
    origins: Vec<ColumnOrigin>,
    /// The value columns that the event time is computed from.
    time_columns: Vec<usize>,
    has_placeholders: bool,
}

/// The source with null for all columns but those that `is_read` selects, and without a value.
fn without_value(source: &Source, key_format: Format, is_read: impl Fn(&ColumnOrigin) -> bool) -> Source {
    let mut source =
        Source { key_format, value_format: Format::None, unwrapped: Unwrapped::default(), ..source.clone() };
    source.schemas = RecordSchemas { key: source.schemas.key.clone(), ..RecordSchemas::default() };
    for column in source.columns.iter_mut().filter(|column| !is_read(&column.origin)) {
        column.origin = ColumnOrigin::Envelope(String::new());
    }
    source
}

fn invalid(reason: &str) -> DecodeError {
    DecodeError::unreadable("value", reason)
}

fn header<'a>(record: &'a RecordInput<'_>, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().rfind(|(other, _)| *other == name).and_then(|(_, value)| *value)
}

/// Hashes are stored, so the function must not change.
fn hash(bytes: &[u8]) -> i64 {
    siphasher::sip::SipHasher13::new().hash(bytes) as i64
}

fn hash_of(fields: &[Value]) -> i64 {
    let mut bytes = Vec::new();
    fields.iter().for_each(|field| put_value(&mut bytes, field));
    hash(&bytes)
}

impl EventDecoder {
    /// Also returns the source of the rows that [`EventDecoder::decode`] starts from.
    pub(super) fn new(
        source: &Source,
        envelope: Envelope,
        schemas: &Schemas,
        warnings: &Warnings,
    ) -> Result<(EventDecoder, Source), PlanError> {
        let key: Vec<usize> = Columns::Key.of(source).filter(|_| envelope.has_primary_key).map(|(at, _)| at).collect();
        let values: Vec<usize> = Columns::All.of(source).map(|(at, _)| at).filter(|at| !key.contains(at)).collect();
        let mut time_columns = Vec::new();
        if let Some(time) = &source.event_time {
            time.for_each_column(&mut |column| time_columns.extend(values.contains(&column).then_some(column)));
        }
        let is_avro = source.value_format.is_framed();
        let key_format =
            if source.key_format == Format::None && is_avro { source.value_format } else { source.key_format };
        let keys = without_value(source, key_format, |origin| matches!(origin, ColumnOrigin::Key(_)));
        let decoder = EventDecoder {
            json: JsonEvents::new(source, envelope, warnings),
            avro: is_avro.then(|| AvroEvents::new(source, schemas, warnings)).transpose()?,
            keys: Decoder::new(&keys, schemas).ok().filter(|_| !key.is_empty()),
            key_check: KeyCheck::new(&keys, warnings),
            origins: source.columns.iter().map(|column| column.origin.clone()).collect(),
            key,
            values,
            time_columns,
            has_placeholders: !source.schemas.has_native_events,
        };
        let is_metadata = |origin: &ColumnOrigin| !matches!(origin, ColumnOrigin::Key(_) | ColumnOrigin::Value(_));
        Ok((decoder, without_value(source, Format::None, is_metadata)))
    }

    pub(super) fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        let decoders = self.avro.iter_mut().flat_map(AvroEvents::decoders).chain(&mut self.keys);
        decoders.for_each(|decoder| decoder.set_visible_schemas(visible));
    }

    pub(super) fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool {
        self.avro.iter().map(|avro| &avro.metadata).chain(&self.keys).any(|decoder| decoder.awaits_schemas(record))
    }

    /// The rows of a record, given its metadata columns. With [`Columns::Key`], both are deletions.
    pub(super) fn decode(
        &mut self,
        record: &RecordInput<'_>,
        blank: &[Value],
        columns: Columns,
    ) -> Result<Change, DecodeError> {
        let metadata = match (record.value, &mut self.avro) {
            (None, _) => None,
            (Some(_), Some(avro)) => Some(avro.open(record)?),
            (Some(value), None) => self.json.open(value)?,
        };
        let operation = metadata.as_ref().map_or(Ok(Operation::Tombstone), Metadata::operation)?;
        let metadata = metadata.unwrap_or_default();
        self.check_key(record, blank);
        let mut change = match operation {
            Operation::Truncate => Change { deleted: (columns == Columns::All).then(|| blank.to_vec()), added: None },
            Operation::Tombstone => Change { deleted: self.record_key(record, blank), added: None },
            _ if self.key.is_empty() && columns == Columns::Key => Change::default(),
            _ if self.key.is_empty() => self.keyless_change(operation, record, blank)?,
            Operation::Delete => Change { deleted: Some(self.deleted_row(record, blank)?), added: None },
            _ => self.upsert(operation, record, blank, columns)?,
        };
        let lsn = if let Value::String(lsn) = &metadata.source[0] { lsn.parse().ok() } else { None };
        let (commit_micros, record_ms) = (metadata.commit_micros(), record.timestamp);
        let position = Position { lsn, commit_micros, record_ms, partition: record.partition.into() };
        let is_whole = columns == Columns::All && operation != Operation::Tombstone;
        let key_change = if is_whole { self.key_change(record, &change, lsn, blank) } else { Vec::new() };
        let event = ChangeEvent {
            operation,
            position,
            provenance: metadata.provenance(operation, record),
            key_change: &key_change,
        };
        for (row, is_deletion) in [(&mut change.deleted, true), (&mut change.added, columns == Columns::Key)] {
            for (value, origin) in row.iter_mut().flatten().zip(&self.origins) {
                match origin {
                    ColumnOrigin::IsTombstone => *value = Value::Bool(is_deletion),
                    ColumnOrigin::Envelope(path) if path == Envelope::EVENT => *value = event.to_value(),
                    ColumnOrigin::Envelope(path) => *value = metadata.field(path),
                    ColumnOrigin::Value(_) if self.has_placeholders && is_placeholder(value) => {
                        *value = Value::Struct(Vec::new().into())
                    }
                    _ => {}
                }
            }
        }
        Ok(change)
    }

    fn image(
        &mut self,
        record: &RecordInput<'_>,
        blank: &[Value],
        image: Image,
        columns: Columns,
    ) -> Result<Option<Vec<Value>>, DecodeError> {
        match &mut self.avro {
            Some(avro) => avro.image(record, blank, image, columns),
            None => self.json.image(record.value.unwrap_or_default(), blank, image, columns),
        }
    }

    fn has_key(&self, row: &[Value]) -> bool {
        !self.key.is_empty() && self.key.iter().all(|&column| row[column] != Value::Null)
    }

    /// `None` unless the record's key has the primary key, which it need not.
    fn record_key(&mut self, record: &RecordInput<'_>, blank: &[Value]) -> Option<Vec<Value>> {
        let row = self.json.key(record.key?, blank).or_else(|| {
            let (mut key, mut row) = (Vec::new(), blank.to_vec());
            self.keys.as_mut()?.decode_without_value(record, &mut key).ok()?;
            self.key.iter().for_each(|&column| row[column] = std::mem::take(&mut key[column]));
            Some(row)
        });
        row.filter(|row| self.has_key(row))
    }

    /// Counts the further fields of a record key that has the primary key.
    fn check_key(&mut self, record: &RecordInput<'_>, blank: &[Value]) {
        if self.key.is_empty() || self.record_key(record, blank).is_none() {
            return;
        }
        let key = record.key.unwrap_or_default();
        match self.keys.as_mut().map(Decoder::payload_readers) {
            Some([Some(reader), _]) if !key.starts_with(b"{") => self.key_check.check_payload(reader),
            _ => self.key_check.check_connect_json(key),
        }
    }

    fn deleted_row(&mut self, record: &RecordInput<'_>, blank: &[Value]) -> Result<Vec<Value>, DecodeError> {
        let mut row = match self.image(record, blank, Image::Before, Columns::Key) {
            Ok(Some(row)) if self.has_key(&row) => row,
            before => match self.record_key(record, blank) {
                Some(row) => row,
                None => before?
                    .ok_or_else(|| invalid("a deletion needs the primary key in 'before' or in the record's key"))?,
            },
        };
        if !self.time_columns.is_empty()
            && let Ok(Some(before)) = self.image(record, blank, Image::Before, Columns::All)
        {
            // If PostgreSQL logs only the key, Debezium gives zero to a column that cannot be null.
            for &column in self.time_columns.iter().filter(|&&column| before[column] != Value::Int(0)) {
                row[column] = before[column].clone();
            }
        }
        Ok(row)
    }

    fn upsert(
        &mut self,
        operation: Operation,
        record: &RecordInput<'_>,
        blank: &[Value],
        columns: Columns,
    ) -> Result<Change, DecodeError> {
        let after = self.image(record, blank, Image::After, columns)?.ok_or_else(|| invalid("'after' is null"))?;
        let before = match operation {
            Operation::Update => self.image(record, blank, Image::Before, Columns::Key).unwrap_or_default(),
            _ => None,
        };
        let deleted = before.filter(|before| self.key.iter().any(|&column| before[column] != after[column]));
        Ok(Change { deleted, added: Some(after) })
    }

    fn keyless_change(
        &mut self,
        operation: Operation,
        record: &RecordInput<'_>,
        blank: &[Value],
    ) -> Result<Change, DecodeError> {
        let mut change = Change::default();
        if matches!(operation, Operation::Update | Operation::Delete) {
            let missing =
                || invalid("'before' is null: declare a PRIMARY KEY, or set REPLICA IDENTITY FULL in PostgreSQL");
            change.deleted = Some(self.image(record, blank, Image::Before, Columns::All)?.ok_or_else(missing)?);
        }
        if operation != Operation::Delete {
            let after = self.image(record, blank, Image::After, Columns::All)?;
            change.added = Some(after.ok_or_else(|| invalid("'after' is null"))?);
        }
        if let Change { deleted: Some(before), added: Some(after) } = &mut change {
            for &column in &self.values {
                if self.has_placeholders && is_placeholder(&after[column]) {
                    after[column] = before[column].clone();
                }
            }
        }
        Ok(change)
    }

    /// See [`ChangeEvent::key_change`]. It is the LSN, or else the old key.
    fn key_change(&mut self, record: &RecordInput<'_>, change: &Change, lsn: Option<i64>, blank: &[Value]) -> Vec<u8> {
        let old_row = match (&change.deleted, header(record, OLD_KEY_HEADER)) {
            (Some(row), _)
                if self.has_key(row) && (change.added.is_some() || header(record, NEW_KEY_HEADER).is_some()) =>
            {
                Some(row.clone())
            }
            (None, Some(key)) => self.json.key(key, blank),
            _ => return Vec::new(),
        };
        let mut id = Vec::new();
        match (lsn, old_row) {
            (Some(lsn), _) => id.extend(lsn.to_be_bytes()),
            (None, Some(row)) => self.key.iter().for_each(|&column| put_value(&mut id, &row[column])),
            (None, None) => {}
        }
        id
    }
}

impl Metadata {
    fn operation(&self) -> Result<Operation, DecodeError> {
        let Value::String(name) = &self.operation else {
            return Err(invalid("it has no 'op', so it is no change event of Debezium"));
        };
        Ok(match &**name {
            "r" => Operation::Snapshot,
            "c" => Operation::Create,
            "u" => Operation::Update,
            "d" => Operation::Delete,
            "t" => Operation::Truncate,
            other => return Err(invalid(&format!("the operation '{}' is not supported", shorten(other)))),
        })
    }

    /// Earlier releases of Debezium have only `ts_ms`.
    fn commit_micros(&self) -> Option<i64> {
        let fraction = self.source[5].as_int().map_or(0, |micros| micros.rem_euclid(1_000));
        Some(self.source[1].as_int()?.saturating_mul(1_000).saturating_add(fraction))
    }

    fn provenance(&self, operation: Operation, record: &RecordInput<'_>) -> Provenance {
        let (table, mysql, sql_server) = (&self.source[2..5], &self.source[7..10], &self.source[10..]);
        let marker: &str = if let Value::String(marker) = &self.source[6] { marker } else { "" };
        Provenance {
            processed_ms: self.time.as_int(),
            run_id: header(record, RUN_ID_HEADER).map(hash),
            change_id: [mysql, sql_server].into_iter().find(|fields| !fields.contains(&Value::Null)).map(hash_of),
            table: (operation == Operation::Snapshot).then(|| hash_of(table)),
            marker: match marker {
                "first" | "first_in_data_collection" => SnapshotMarker::First,
                "last" | "last_in_data_collection" => SnapshotMarker::Last,
                "incremental" => SnapshotMarker::Incremental,
                _ => SnapshotMarker::Other,
            },
        }
    }

    fn field(&self, path: &str) -> Value {
        let name = path.strip_prefix("source.");
        let index = SOURCE_FIELDS.iter().position(|(other, _)| Some(*other) == name);
        index.map_or(&self.time, |index| &self.source[index]).clone()
    }
}
