//! Decodes records to binary rows.
//!
//! Valid records in JSON, Avro, Protobuf and the KAFKA format are read without building values. The
//! general [`Decoder`] reads all others again, so only it has to explain errors.

mod chunk;
mod envelope;
mod events;
mod json;
mod scalar;
mod values;

use std::ops::Range;

use leat_plan::{ColumnOrigin, Encoding, Format, PlanError, SchemaFormat, Source, TimestampFormat, TombstonePolicy};
use leat_protocol::records::RecordRef;
use leat_rows::codec::{arrange, put_double, put_len, put_tagged_int, put_tagged_len, put_value, tag};
use leat_rows::{Batch, NULL};
use leat_schema::framing::{Frame, KEY_HEADER, VALUE_HEADER};
use leat_values::value::{Type, Value};

pub use self::chunk::Chunk;
use self::chunk::ChunkPolicy;
pub use self::envelope::Change;
use self::envelope::EnvelopeReader;
use self::events::{Columns, EventDecoder};
pub(crate) use self::events::{after_image, from_after, source_name};
use self::json::DocumentReader;
pub use self::values::ValueDecoder;
use crate::schema::json::AdditionalProperties;
use crate::schema::{PayloadReader, Schemas, VisibleSchemas, schema_header};
use crate::{DecodeError, Decoder, RecordInput, Warnings, utf8_headers};

/// Decodes the columns of a source. Its rows and errors equal those of [`Decoder`].
#[derive(Debug)]
pub struct RowDecoder {
    direct: Option<DirectDecoder>,
    chunks: Option<ChunkPolicy>,
    pub general: Decoder,
    /// For change events, of which `general` reads only the record's metadata.
    events: Option<Box<EventDecoder>>,
    /// For the change events of an older plan, which `general` reads whole.
    envelope: Option<EnvelopeReader>,
    tombstones: TombstonePolicy,
    partition: i32,
    values: Vec<Value>,
}

impl RowDecoder {
    pub fn new(
        source: &Source,
        schemas: &Schemas,
        partition: i32,
        scalar_json: bool,
        warnings: &Warnings,
    ) -> Result<RowDecoder, PlanError> {
        let (events, envelope, records) = match source.schemas.envelope {
            Some(envelope) if source.feeds_changelog() => {
                let (events, records) = EventDecoder::new(source, envelope, schemas, warnings)?;
                (Some(Box::new(events)), None, Some(records))
            }
            Some(envelope) => {
                let (envelope, records) = EnvelopeReader::new(source, envelope, warnings);
                (None, Some(envelope), Some(records))
            }
            None => (None, None, None),
        };
        let general = Decoder::with_warnings(records.as_ref().unwrap_or(source), schemas, warnings)?;
        let direct = DirectDecoder::new(source, warnings).filter(|_| !scalar_json && records.is_none());
        Ok(RowDecoder {
            chunks: direct.as_ref().and_then(|direct| ChunkPolicy::new(source, direct, &general)),
            direct,
            general,
            envelope,
            events,
            tombstones: source.tombstones,
            partition,
            values: Vec::new(),
        })
    }

    /// See [`Decoder::awaits_schemas`].
    #[inline(always)]
    pub fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool {
        self.general.awaits_schemas(record) || self.events.as_ref().is_some_and(|it| it.awaits_schemas(record))
    }

    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        if let Some(events) = &mut self.events {
            events.set_visible_schemas(visible);
        }
        self.general.set_visible_schemas(visible);
    }

    /// The rows of a record of a source with an envelope.
    pub fn decode_change(&mut self, record: &RecordRef<'_>, timestamp: i64) -> Result<Change, DecodeError> {
        self.decode_event(record, timestamp, Columns::All)
    }

    /// Deletions of the primary keys of a change event, if they are readable. Older plans have none.
    pub fn decode_change_as_deletions(&mut self, record: &RecordRef<'_>, timestamp: i64) -> Change {
        if self.events.is_none() {
            return Change::default();
        }
        self.decode_event(record, timestamp, Columns::Key).unwrap_or_default()
    }

    fn decode_event(
        &mut self,
        record: &RecordRef<'_>,
        timestamp: i64,
        columns: Columns,
    ) -> Result<Change, DecodeError> {
        let (key, value, partition, offset) = (record.key, record.value, self.partition, record.offset);
        let input = RecordInput { key, value, headers: &utf8_headers(record), timestamp, partition, offset };
        if let Some(events) = &mut self.events {
            self.general.decode_without_value(&input, &mut self.values)?;
            return events.decode(&input, &self.values, columns);
        }
        self.general.decode(&input, &mut self.values)?;
        self.envelope.as_ref().map_or(Ok(Change::default()), |envelope| envelope.split(&self.values))
    }

    /// Appends a record's columns to the row that `out` is building; the caller discards that row
    /// after an error. `timestamp` replaces the record's own.
    pub fn decode(&mut self, record: &RecordRef<'_>, timestamp: i64, out: &mut Batch) -> Result<(), DecodeError> {
        match self.decode_directly(record, timestamp, out) {
            Some(()) => Ok(()),
            None => self.decode_values(record, timestamp, out),
        }
    }

    /// Appends nothing if the record needs the general decoder.
    #[inline]
    fn decode_directly(&mut self, record: &RecordRef<'_>, timestamp: i64, out: &mut Batch) -> Option<()> {
        let is_row = match self.tombstones {
            TombstonePolicy::Reject => record.value.is_some(),
            TombstonePolicy::Forward => true,
            TombstonePolicy::Delete => record.key.is_some(),
        };
        let direct = self.direct.as_mut().filter(|_| is_row)?;
        let start = out.data_mut().len();
        if direct.read(record, timestamp, self.partition, &mut self.general, out.data_mut()).is_none() {
            out.data_mut().truncate(start);
            direct.spans.fill(0..0);
            return None;
        }
        arrange(out.data_mut(), start, &direct.spans);
        out.end_fields(direct.spans.iter_mut().map(|span| std::mem::take(span).len().max(NULL.len())));
        Some(())
    }

    #[inline(never)]
    fn decode_values(&mut self, record: &RecordRef<'_>, timestamp: i64, out: &mut Batch) -> Result<(), DecodeError> {
        let headers = if self.general.needs_headers() { utf8_headers(record) } else { Vec::new() };
        let (key, value, partition, offset) = (record.key, record.value, self.partition, record.offset);
        let input = RecordInput { key, value, headers: &headers, timestamp, partition, offset };
        match self.tombstones {
            TombstonePolicy::Delete => self.general.decode_table(&input, &mut self.values).map(drop)?,
            TombstonePolicy::Forward if value.is_none() => {
                self.general.decode_without_value(&input, &mut self.values)?
            }
            TombstonePolicy::Forward | TombstonePolicy::Reject => self.general.decode(&input, &mut self.values)?,
        }
        self.values.iter().for_each(|value| out.push_value(value));
        Ok(())
    }
}

/// Encodes the columns of a record in the order in which they occur in it.
#[derive(Debug)]
struct DirectDecoder {
    key: PartReader,
    value: PartReader,
    /// The other columns, each with its index.
    metadata: Vec<(usize, ColumnOrigin, Type)>,
    /// Where each column is in the output; empty if it is absent, and between records.
    spans: Vec<Range<usize>>,
}

/// Reads the key or the value.
#[derive(Debug)]
enum PartReader {
    Ignored,
    /// With the index and type of each column.
    Kafka(Vec<(usize, Type)>),
    Json(DocumentReader),
    /// The `after` of a change event.
    AfterImage(DocumentReader),
    /// JSON after a schema id.
    FramedJson(DocumentReader),
    /// Avro or Protobuf. The general decoder has the only reader, and lends it.
    Payload,
}

impl PartReader {
    /// Whether the part that was read last can have fields without a column.
    #[inline]
    fn may_skip(&self) -> bool {
        !matches!(self, PartReader::Json(reader) | PartReader::FramedJson(reader) if !reader.may_skip())
    }

    #[inline(never)]
    fn read<'a>(
        &mut self,
        bytes: &[u8],
        schema_header: impl FnOnce() -> Option<&'a [u8]>,
        payload_reader: Option<&mut PayloadReader>,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Option<()> {
        match self {
            PartReader::Ignored => Some(()),
            PartReader::Json(reader) => reader.read((bytes, bytes.len()), out, spans),
            PartReader::AfterImage(reader) => {
                after_image(bytes).and_then(|row| reader.read((row, row.len()), out, spans))
            }
            PartReader::FramedJson(reader) => {
                let payload = Frame::parse(schema_header(), bytes).ok()?.payload();
                reader.read((payload, payload.len()), out, spans)
            }
            PartReader::Payload => payload_reader?.read(schema_header(), bytes, out, spans).ok(),
            PartReader::Kafka(columns) => columns.iter().try_for_each(|(index, data_type)| {
                let start = out.len();
                put_primitive(out, Some(bytes), data_type)?;
                spans[*index] = start..out.len();
                Some(())
            }),
        }
    }
}

impl DirectDecoder {
    /// `None` if a format needs the general decoder.
    fn new(source: &Source, warnings: &Warnings) -> Option<DirectDecoder> {
        if source.key_window.is_some() {
            return None;
        }
        let (mut key, mut value, mut metadata) = (Vec::new(), Vec::new(), Vec::new());
        for (index, column) in source.columns.iter().enumerate() {
            match &column.origin {
                ColumnOrigin::Key(_) => key.push(index),
                ColumnOrigin::Value(_) => value.push(index),
                ColumnOrigin::Encoded(_) => return None,
                origin => metadata.push((index, origin.clone(), column.data_type.clone())),
            }
        }
        let part = |format, columns: &[usize], is_key: bool, is_unwrapped: bool| match format {
            _ if is_key && columns.is_empty() => Some(PartReader::Ignored),
            Format::Json | Format::Schema(_) if is_unwrapped && columns.is_empty() => Some(PartReader::Ignored),
            Format::Schema(format @ SchemaFormat { encoding: Encoding::Json, .. }) => {
                if source.columns.iter().any(|it| AdditionalProperties::are_in(format, &it.name, &it.data_type)) {
                    return None;
                }
                let source = Source { timestamps: TimestampFormat::Number, ..source.clone() };
                Some(PartReader::FramedJson(DocumentReader::new(&source, columns, is_key, is_unwrapped, warnings)))
            }
            Format::Schema(_) => Some(PartReader::Payload),
            Format::Json if !is_key && source.schemas.has_native_events => {
                Some(PartReader::AfterImage(DocumentReader::new(source, columns, false, false, warnings)))
            }
            Format::Json => {
                Some(PartReader::Json(DocumentReader::new(source, columns, is_key, is_unwrapped, warnings)))
            }
            Format::Kafka => {
                Some(PartReader::Kafka(columns.iter().map(|&at| (at, source.columns[at].data_type.clone())).collect()))
            }
            Format::None => Some(PartReader::Ignored),
            Format::Delimited { .. } => None,
        };
        Some(DirectDecoder {
            key: part(source.key_format, &key, true, source.unwrapped.key)?,
            value: part(source.value_format, &value, false, source.unwrapped.value)?,
            metadata,
            spans: vec![0..0; source.columns.len()],
        })
    }

    #[inline]
    fn read(
        &mut self,
        record: &RecordRef<'_>,
        timestamp: i64,
        partition: i32,
        general: &mut Decoder,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let (spans, [key_reader, value_reader]) = (&mut self.spans, general.payload_readers());
        if let (Some(key), false) = (record.key, matches!(self.key, PartReader::Ignored)) {
            self.key.read(key, || schema_header(record, KEY_HEADER), key_reader, out, spans)?;
        }
        match (&mut self.value, record.value) {
            (_, None) => {}
            (PartReader::Json(reader), Some(value)) => reader.read((record.from_value, value.len()), out, spans)?,
            (part, Some(value)) => {
                part.read(value, || schema_header(record, VALUE_HEADER), value_reader, out, spans)?
            }
        }
        if let Some(key) = record.key
            && self.key.may_skip()
        {
            general.check_key(key, || schema_header(record, KEY_HEADER));
        }
        for (index, origin, data_type) in &self.metadata {
            let start = out.len();
            match origin {
                ColumnOrigin::RowTime => put_tagged_int(out, timestamp),
                ColumnOrigin::RowPartition => put_tagged_int(out, partition.into()),
                ColumnOrigin::RowOffset => put_tagged_int(out, record.offset),
                ColumnOrigin::Header(name) => {
                    let last = record.headers.filter(|header| header.key == name.as_bytes()).last();
                    put_primitive(out, last.and_then(|header| header.value), data_type)?;
                }
                ColumnOrigin::Headers => put_headers(out, record)?,
                ColumnOrigin::RowType => {
                    put_primitive(out, general.record_type(record).map(str::as_bytes), &Type::String)?
                }
                ColumnOrigin::RawKey => put_primitive(out, record.key, &Type::Bytes)?,
                ColumnOrigin::RawValue => put_primitive(out, record.value, &Type::Bytes)?,
                ColumnOrigin::IsTombstone => out.push(if record.value.is_none() { tag::TRUE } else { tag::FALSE }),
                ColumnOrigin::Envelope(path) => {
                    if let Some(name) = record.value.and_then(|event| source_name(event, path)) {
                        put_value(out, &name);
                    }
                }
                ColumnOrigin::Key(_) | ColumnOrigin::Value(_) | ColumnOrigin::Encoded(_) => {}
            }
            spans[*index] = start..out.len();
        }
        Some(())
    }
}

#[inline]
fn put_tagged_double(out: &mut Vec<u8>, double: f64) {
    out.push(tag::DOUBLE);
    put_double(out, double);
}

#[inline(always)]
fn put_tagged_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    put_tagged_len(out, tag, bytes.len());
    out.extend_from_slice(bytes);
}

/// Encodes a value in the KAFKA format, or null.
#[inline]
fn put_primitive(out: &mut Vec<u8>, bytes: Option<&[u8]>, data_type: &Type) -> Option<()> {
    match (bytes, data_type) {
        (None, _) => out.push(tag::NULL),
        (Some(bytes), Type::Bytes) => put_tagged_bytes(out, tag::BYTES, bytes),
        (Some(bytes), Type::String) => put_tagged_bytes(out, tag::STRING, str::from_utf8(bytes).ok()?.as_bytes()),
        (Some(bytes), _) => put_value(out, &crate::read_primitive(bytes, data_type)?),
    }
    Some(())
}

fn put_headers(out: &mut Vec<u8>, record: &RecordRef<'_>) -> Option<()> {
    out.push(tag::ARRAY);
    put_len(out, record.headers.count());
    for header in record.headers {
        out.extend_from_slice(&[tag::STRUCT, 2]);
        put_primitive(out, Some(header.key), &Type::String)?;
        put_primitive(out, header.value, &Type::Bytes)?;
    }
    Some(())
}

#[cfg(test)]
mod tests;
