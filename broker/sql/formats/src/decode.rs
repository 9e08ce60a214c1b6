//! Decodes a record to a row with the columns that a plan uses.

use std::ops::Range;

use super::error::FormatError;
use super::json::Projection;
use super::scalar::ReadOptions;
use super::schema::json::AdditionalProperties;
use super::schema::{PayloadReader, Schemas, TypeReader, VisibleSchemas, schema_header};
use super::{DecodeError, KeyCheck, Warnings, delimited, json, kafka, windowed_key};
use crate::row_decoder::{after_image, from_after, source_name};
use leat_plan::{
    ColumnOrigin, Encoding, Format, KeyWindow, PayloadSchema, PlanError, SchemaFormat, Source, TimestampFormat,
    TombstonePolicy,
};
use leat_protocol::records::RecordRef;
use leat_rows::codec::Reader;
use leat_schema::InvalidPayload;
use leat_schema::framing::{Frame, KEY_HEADER, VALUE_HEADER};
use leat_values::value::{Type, Value};

/// A header: its name and its value.
pub type Header<'a> = (&'a str, Option<&'a [u8]>);

/// The parts of a record that a decoder reads.
#[derive(Debug, Clone, Copy)]
pub struct RecordInput<'a> {
    /// The record key.
    pub key: Option<&'a [u8]>,
    /// The record value.
    pub value: Option<&'a [u8]>,
    /// The record headers. May be left empty if [`Decoder::needs_headers`] is false.
    pub headers: &'a [Header<'a>],
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
}

/// Decodes the records of a source to rows.
#[derive(Debug)]
pub struct Decoder {
    key: KeyOrValueDecoder,
    key_check: Option<KeyCheck>,
    window: Option<WindowDecoder>,
    value: KeyOrValueDecoder,
    /// Reads the [`ColumnOrigin::Encoded`] columns, into the same row.
    encoded: Option<Box<Decoder>>,
    /// The value is a change event, whose `after` has the row.
    reads_after_image: bool,
    /// Columns taken from record metadata and headers: the index in the row, the origin and the
    /// type of each.
    metadata_columns: Vec<(usize, ColumnOrigin, Type)>,
    types: Option<Box<TypeReader>>,
    column_count: usize,
    options: ReadOptions,
    visible: VisibleSchemas,
    buffer: FieldBuffer,
    warnings: Warnings,
}

/// The binary fields of a record in Avro or Protobuf, and the span of each column.
#[derive(Debug)]
struct FieldBuffer {
    bytes: Vec<u8>,
    spans: Vec<Range<usize>>,
}

/// Decodes the key or the value of a record.
#[derive(Debug)]
struct KeyOrValueDecoder {
    label: &'static str,
    format: Format,
    /// The single column is not wrapped in an object.
    is_unwrapped: bool,
    fields: Projection,
    /// Reads Avro or Protobuf.
    payload: Option<Box<PayloadReader>>,
    additional: Option<AdditionalProperties>,
}

/// Decodes the window at the end of a key.
#[derive(Debug)]
struct WindowDecoder {
    window: KeyWindow,
    /// The index in the row of the window's start and of its end, if the plan uses them.
    bounds: [Option<usize>; 2],
    /// Reads all key columns from the key of a windowed table that Leat wrote.
    json_key: Projection,
}

impl Decoder {
    /// A decoder for the columns that a plan uses. It sees no schemas of the registry before
    /// [`Decoder::set_visible_schemas`].
    ///
    /// # Errors
    /// A format cannot represent these columns.
    pub fn new(source: &Source, schemas: &Schemas) -> Result<Decoder, PlanError> {
        Decoder::with_warnings(source, schemas, &Warnings::default())
    }

    /// Like [`Decoder::new`], but counts in `warnings`. The caller marks the start of each record there.
    ///
    /// # Errors
    /// A format cannot represent these columns.
    pub fn with_warnings(source: &Source, schemas: &Schemas, warnings: &Warnings) -> Result<Decoder, PlanError> {
        let encoded = source.columns.iter().filter(|column| matches!(column.origin, ColumnOrigin::Encoded(_)));
        let warnings = &warnings.with_exact_columns(encoded.map(|column| column.name.clone()).collect());
        let mut key =
            KeyOrValueDecoder::new("key", source.key_format, source.unwrapped.key, source.case_insensitive_fields);
        let mut value = KeyOrValueDecoder::new(
            "value",
            source.value_format,
            source.unwrapped.value,
            source.case_insensitive_fields,
        );
        let mut metadata_columns = Vec::new();
        let first_bound = source.key_window.map_or(usize::MAX, |window| window.key_columns);
        for (row_index, column) in source.columns.iter().enumerate() {
            match &column.origin {
                ColumnOrigin::Key(origin) if *origin >= first_bound => {}
                ColumnOrigin::Key(origin) => key.fields.add(&column.name, &column.data_type, row_index, *origin),
                ColumnOrigin::Value(origin) => value.fields.add(&column.name, &column.data_type, row_index, *origin),
                ColumnOrigin::Encoded(_) => {}
                origin => metadata_columns.push((row_index, origin.clone(), column.data_type.clone())),
            }
        }
        value.fields.make_lenient(&source.lenient_columns, warnings);
        for decoder in [&mut key, &mut value] {
            decoder.fields.count_in(warnings);
            decoder.validate_columns()?;
        }
        if !key.fields.is_empty() {
            key.add_payload_reader(source, &source.schemas.key, schemas, warnings)?;
        }
        let identifies_row = source.tombstones == TombstonePolicy::Delete
            && source.schemas.key.key_column_count == Some(key.fields.iter().count());
        value.add_payload_reader(source, &source.schemas.value, schemas, warnings)?;
        let options = ReadOptions::new(source);
        let window = source.key_window.map(|window| WindowDecoder::new(source, window));
        let (column_count, visible) = (source.columns.len(), VisibleSchemas::default());
        let buffer = FieldBuffer { bytes: Vec::new(), spans: vec![0..0; column_count] };
        Ok(Decoder {
            key,
            key_check: identifies_row.then(|| KeyCheck::new(source, warnings)),
            window,
            value,
            encoded: encoded_columns(source).map(|it| Decoder::new(&it, schemas).map(Box::new)).transpose()?,
            reads_after_image: source.schemas.has_native_events,
            metadata_columns,
            types: TypeReader::new(source, schemas, warnings),
            column_count,
            options,
            visible,
            buffer,
            warnings: warnings.clone(),
        })
    }

    /// What the decoder could not carry exactly.
    #[inline]
    pub fn warnings(&self) -> &Warnings {
        &self.warnings
    }

    /// The schemas that records see.
    pub fn visible_schemas(&self) -> VisibleSchemas {
        self.visible
    }

    /// Extends the schemas that records see. The registry must have them.
    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        let sequence_max = self.visible.sequence_max.max(visible.sequence_max);
        self.visible = VisibleSchemas { sequence_max, end_offset: self.visible.end_offset.max(visible.end_offset) };
        for reader in self.key.payload.iter_mut().chain(&mut self.value.payload) {
            reader.set_sequence_max(sequence_max);
        }
        self.types.iter_mut().for_each(|types| types.set_sequence_max(sequence_max));
        self.encoded.iter_mut().for_each(|encoded| encoded.set_visible_schemas(visible));
    }

    /// Whether the source selects another record type, so that the record is no row.
    pub fn skips(&mut self, record: &RecordInput<'_>) -> bool {
        let header = self.value.header(record);
        self.types.as_mut().zip(record.value).is_some_and(|(types, value)| types.skips(header, value))
    }

    /// Like [`Decoder::skips`], for a record of a batch.
    #[inline]
    pub fn skips_record(&mut self, record: &RecordRef<'_>) -> bool {
        let typed = self.types.as_mut().zip(record.value);
        typed.is_some_and(|(types, value)| types.skips(schema_header(record, VALUE_HEADER), value))
    }

    /// Whether the type of each record is looked up.
    pub(crate) fn reads_record_types(&self) -> bool {
        self.types.is_some()
    }

    /// The value of a [`ColumnOrigin::RowType`].
    pub(crate) fn record_type(&mut self, record: &RecordRef<'_>) -> Option<&str> {
        self.types.as_mut()?.name(schema_header(record, VALUE_HEADER), record.value?)
    }

    fn lacks_type(&self, header: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        self.types.as_ref().zip(value).is_some_and(|(types, value)| types.lacks_schema(header, value))
    }

    /// Whether the record names a schema that is not visible, and may yet become so. It must then
    /// not be decoded before [`Decoder::set_visible_schemas`].
    #[inline(always)]
    pub fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool {
        (self.value.payload.is_some() || self.key.payload.is_some() || self.types.is_some() || self.encoded.is_some())
            && self.awaits_payload_schemas(record)
    }

    #[inline(never)]
    fn awaits_payload_schemas(&self, record: &RecordRef<'_>) -> bool {
        let lacks = |part: &KeyOrValueDecoder, name, bytes: Option<&[u8]>| match (&part.payload, bytes) {
            (Some(reader), Some(bytes)) => reader.lacks_schema(schema_header(record, name), bytes),
            _ => false,
        };
        record.offset >= self.visible.end_offset
            && (lacks(&self.value, VALUE_HEADER, record.value)
                || lacks(&self.key, KEY_HEADER, record.key)
                || self.encoded.as_ref().is_some_and(|it| it.awaits_payload_schemas(record))
                || self.types.is_some() && self.lacks_type(schema_header(record, VALUE_HEADER), record.value))
    }

    /// Whether the record names a schema that is not visible.
    pub fn lacks_schema(&self, record: &RecordInput<'_>) -> bool {
        [(&self.key, record.key), (&self.value, record.value)].into_iter().any(|(part, bytes)| {
            let payload = part.payload.as_ref().zip(bytes);
            payload.is_some_and(|(reader, bytes)| reader.lacks_schema(part.header(record), bytes))
        }) || self.lacks_type(self.value.header(record), record.value)
    }

    /// The readers of an Avro or Protobuf key and value.
    pub(crate) fn payload_readers(&mut self) -> [Option<&mut PayloadReader>; 2] {
        [self.key.payload.as_deref_mut(), self.value.payload.as_deref_mut()]
    }

    /// Counts the fields that a table lacks in the key that was read last.
    #[inline]
    pub(crate) fn check_key<'a>(&self, key: &[u8], schema_header: impl FnOnce() -> Option<&'a [u8]>) {
        let Some(check) = &self.key_check else { return };
        if let Some(reader) = &self.key.payload {
            check.check_payload(reader);
        } else if !self.key.is_framed_json() {
            check.check_json(key);
        } else if let Ok(frame) = Frame::parse(schema_header(), key) {
            check.check_json(frame.payload());
        }
    }

    /// Whether any column comes from a header, or a header can name a schema.
    pub fn needs_headers(&self) -> bool {
        let is_header = |origin: &ColumnOrigin| matches!(origin, ColumnOrigin::Header(_) | ColumnOrigin::Headers);
        self.key.format.is_framed()
            || self.value.format.is_framed()
            || self.metadata_columns.iter().any(|(_, origin, _)| is_header(origin))
    }

    /// Replaces the content of `row` with the record's columns.
    ///
    /// # Errors
    /// The record is not a valid row.
    pub fn decode(&mut self, record: &RecordInput<'_>, row: &mut Vec<Value>) -> Result<(), DecodeError> {
        let value = record
            .value
            .ok_or_else(|| DecodeError::new("the value is null, which is not a valid row of a stream".to_owned()))?;
        self.decode_without_value(record, row)?;
        self.decode_value(record, value, row)
    }

    fn decode_value(&mut self, record: &RecordInput<'_>, value: &[u8], row: &mut [Value]) -> Result<(), DecodeError> {
        let invalid = || DecodeError::unreadable("value", "it is no change event with a row in 'after'");
        let value = if self.reads_after_image { after_image(value).ok_or_else(invalid)? } else { value };
        self.value.decode(record, value, self.options, &mut self.buffer, row)?;
        self.encoded.as_mut().map_or(Ok(()), |it| it.value.decode(record, value, it.options, &mut it.buffer, row))
    }

    /// Whether a value is a change event that deletes its key, and so must be read as a tombstone.
    #[inline]
    pub fn is_deletion_event(&self, value: Option<&[u8]>) -> bool {
        self.reads_after_image && value.is_some_and(|event| from_after(event).is_none())
    }

    /// Like [`Decoder::decode`], for a table's record, whose key identifies the row. Returns false
    /// for a tombstone: the row is deleted, and the value columns are null.
    ///
    /// # Errors
    /// The record is not a valid row.
    pub fn decode_table(&mut self, record: &RecordInput<'_>, row: &mut Vec<Value>) -> Result<bool, DecodeError> {
        if record.key.is_none() {
            return Err(DecodeError::new(
                "the key is null, but a table's rows are identified by their keys".to_owned(),
            ));
        }
        self.decode_without_value(record, row)?;
        match record.value {
            None => Ok(false),
            Some(value) => self.decode_value(record, value, row).map(|()| true),
        }
    }

    /// Like [`Decoder::decode`], but ignores the value: the value columns are null.
    ///
    /// # Errors
    /// The key or a header does not match the source's schema.
    pub fn decode_without_value(&mut self, record: &RecordInput<'_>, row: &mut Vec<Value>) -> Result<(), DecodeError> {
        row.clear();
        row.resize(self.column_count, Value::Null);
        let key = match (record.key, &self.window) {
            (Some(key), Some(window)) => window.decode(key, self.options, row)?,
            (key, _) => key,
        };
        if let Some(key) = key
            && !self.key.fields.is_empty()
        {
            self.key.decode(record, key, self.options, &mut self.buffer, row)?;
            self.check_key(key, || self.key.header(record));
        }
        if let Some((key, it)) = key.zip(self.encoded.as_mut().filter(|it| !it.key.fields.is_empty())) {
            it.key.decode(record, key, it.options, &mut it.buffer, row)?;
        }
        for (row_index, origin, data_type) in &self.metadata_columns {
            row[*row_index] = match (origin, &mut self.types, record.value) {
                (ColumnOrigin::RowType, Some(types), Some(value)) => {
                    types.name(self.value.header(record), value).map_or(Value::Null, Value::string)
                }
                (ColumnOrigin::Envelope(path), _, Some(event)) if self.reads_after_image => {
                    source_name(event, path).unwrap_or_default()
                }
                _ => metadata_column(record, origin, data_type)?,
            };
        }
        Ok(())
    }
}

/// The source with only its [`ColumnOrigin::Encoded`] columns as fields; `None` if it has none.
fn encoded_columns(source: &Source) -> Option<Source> {
    source.columns.iter().find(|it| matches!(it.origin, ColumnOrigin::Encoded(_)))?;
    let mut encoded = source.clone();
    for column in &mut encoded.columns {
        column.origin =
            if let ColumnOrigin::Encoded(field) = &column.origin { (**field).clone() } else { ColumnOrigin::RowOffset };
    }
    Some(encoded)
}

impl WindowDecoder {
    fn new(source: &Source, window: KeyWindow) -> WindowDecoder {
        let (mut bounds, mut json_key) = ([None; 2], Projection::new(true));
        for (row_index, column) in source.columns.iter().enumerate() {
            let ColumnOrigin::Key(index) = column.origin else { continue };
            let name = match index.checked_sub(window.key_columns) {
                Some(bound @ (0 | 1)) => {
                    bounds[bound] = Some(row_index);
                    ["window_start", "window_end"][bound]
                }
                _ => &column.name,
            };
            json_key.add(name, &column.data_type, row_index, index);
        }
        WindowDecoder { window, bounds, json_key }
    }

    /// Reads the window into the row, and returns the part of the key that remains to be read.
    fn decode<'a>(
        &self,
        key: &'a [u8],
        options: ReadOptions,
        row: &mut [Value],
    ) -> Result<Option<&'a [u8]>, DecodeError> {
        let in_key = |reason: FormatError| reason.in_part("key");
        if windowed_key::is_json_object(key) {
            return json::read_key(key, &self.json_key, options, row).map(|()| None).map_err(in_key);
        }
        let (rest, times) = windowed_key::split(key, self.window).map_err(in_key)?;
        for (row_index, time) in self.bounds.into_iter().zip(times) {
            if let Some(row_index) = row_index {
                row[row_index] = Value::Int(time);
            }
        }
        Ok(Some(rest))
    }
}

impl KeyOrValueDecoder {
    fn new(label: &'static str, format: Format, is_unwrapped: bool, ignore_case: bool) -> KeyOrValueDecoder {
        KeyOrValueDecoder {
            label,
            format,
            is_unwrapped,
            fields: Projection::new(ignore_case),
            payload: None,
            additional: None,
        }
    }

    fn add_payload_reader(
        &mut self,
        source: &Source,
        schema: &PayloadSchema,
        schemas: &Schemas,
        warnings: &Warnings,
    ) -> Result<(), PlanError> {
        let Some(format) = self.format.schema_format() else { return Ok(()) };
        if self.is_framed_json() {
            if self.fields.iter().any(|it| AdditionalProperties::are_in(format, &it.name, &it.data_type)) {
                let additional = AdditionalProperties::of_reader(format, schema, schemas);
                self.additional = additional.map_err(|reason| PlanError::Schema { part: self.label, reason })?;
            }
            return Ok(());
        }
        if self.is_unwrapped && self.fields.is_empty() {
            self.format = Format::None;
            return Ok(());
        }
        let columns = self.fields.iter().map(|it| (it.row_index, it.name.clone(), it.data_type.clone())).collect();
        let mapping = format.mapping(self.is_unwrapped, source.case_insensitive_fields);
        let reader = PayloadReader::new(format, schema, mapping, self.label == "key", columns, schemas, warnings);
        self.payload = Some(Box::new(reader.map_err(|reason| PlanError::Schema { part: self.label, reason })?));
        Ok(())
    }

    /// JSON describes itself, so it is read without its schema.
    fn is_framed_json(&self) -> bool {
        matches!(self.format, Format::Schema(SchemaFormat { encoding: Encoding::Json, .. }))
    }

    /// The header that names the schema.
    fn header<'a>(&self, record: &RecordInput<'a>) -> Option<&'a [u8]> {
        let name = if self.label == "key" { KEY_HEADER } else { VALUE_HEADER };
        record.headers.iter().rfind(|(other, _)| *other == name)?.1
    }

    fn validate_columns(&self) -> Result<(), PlanError> {
        if self.format != Format::Kafka {
            return Ok(());
        }
        for field in self.fields.iter() {
            if !kafka::is_supported(&field.data_type) {
                return Err(PlanError::KafkaFormatType { column: field.name.clone(), of: field.data_type.clone() });
            }
            if field.index > 0 {
                return Err(PlanError::KafkaFormatColumns { column: field.name.clone() });
            }
        }
        Ok(())
    }

    fn decode(
        &mut self,
        record: &RecordInput<'_>,
        bytes: &[u8],
        options: ReadOptions,
        buffer: &mut FieldBuffer,
        row: &mut [Value],
    ) -> Result<(), DecodeError> {
        let result = match self.format {
            Format::Json => self.decode_json(bytes, options, row),
            Format::Schema(_) => self.decode_payload(self.header(record), bytes, options, buffer, row),
            Format::Delimited { separator, ksql_quoting } => {
                delimited::read(bytes, (separator, ksql_quoting), &self.fields, options, row)
            }
            Format::Kafka => kafka::read(bytes, &self.fields, row),
            Format::None => Ok(()),
        };
        result.map_err(|reason| reason.in_part(self.label))
    }

    fn decode_json(&self, bytes: &[u8], options: ReadOptions, row: &mut [Value]) -> Result<(), FormatError> {
        match (self.is_unwrapped, self.label) {
            (true, _) => json::read_unwrapped(bytes, &self.fields, options, row),
            (false, "key") => json::read_key(bytes, &self.fields, options, row),
            (false, _) => json::read(bytes, &self.fields, options, row),
        }
    }

    fn decode_payload(
        &mut self,
        header: Option<&[u8]>,
        bytes: &[u8],
        options: ReadOptions,
        buffer: &mut FieldBuffer,
        row: &mut [Value],
    ) -> Result<(), FormatError> {
        let Some(reader) = &mut self.payload else {
            // Kafka Connect writes times as numbers, whatever the dialect is.
            let options = ReadOptions { timestamps: TimestampFormat::Number, ..options };
            let payload = Frame::parse(header, bytes)?.payload();
            let Some(additional) = &self.additional else { return self.decode_json(payload, options, row) };
            buffer.bytes.clear();
            additional.gather(payload, &mut buffer.bytes);
            return self.decode_json(&buffer.bytes, options, row);
        };
        buffer.bytes.clear();
        buffer.spans.fill(0..0);
        reader.read(header, bytes, &mut buffer.bytes, &mut buffer.spans)?;
        for (value, span) in row.iter_mut().zip(&buffer.spans).filter(|(_, span)| span.start < span.end) {
            let decoded = Reader::new(&buffer.bytes[span.clone()]).value();
            *value = decoded.map_err(|error| InvalidPayload::new(error.0))?;
        }
        Ok(())
    }
}

fn metadata_column(record: &RecordInput<'_>, origin: &ColumnOrigin, data_type: &Type) -> Result<Value, DecodeError> {
    Ok(match origin {
        ColumnOrigin::RowTime => Value::Int(record.timestamp),
        ColumnOrigin::RowPartition => Value::Int(record.partition.into()),
        ColumnOrigin::RowOffset => Value::Int(record.offset),
        ColumnOrigin::Header(name) => {
            let last_header = record.headers.iter().rev().find(|(header_name, _)| header_name == name);
            last_header
                .and_then(|(_, value)| *value)
                .map_or(Ok(Value::Null), |value| decode_header(name, value, data_type))?
        }
        ColumnOrigin::Headers => {
            let to_struct = |(name, value): &Header<'_>| {
                Value::Struct(
                    [Value::string(name), value.map_or(Value::Null, |value| Value::Bytes(value.into()))].into(),
                )
            };
            Value::Array(record.headers.iter().map(to_struct).collect())
        }
        ColumnOrigin::RawKey => record.key.map_or(Value::Null, |key| Value::Bytes(key.into())),
        ColumnOrigin::RawValue => record.value.map_or(Value::Null, |value| Value::Bytes(value.into())),
        ColumnOrigin::IsTombstone => Value::Bool(record.value.is_none()),
        ColumnOrigin::Key(_)
        | ColumnOrigin::Value(_)
        | ColumnOrigin::Encoded(_)
        | ColumnOrigin::Envelope(_)
        | ColumnOrigin::RowType => Value::Null,
    })
}

fn decode_header(name: &str, value: &[u8], data_type: &Type) -> Result<Value, DecodeError> {
    kafka::read_primitive(value, data_type).map_err(|reason| DecodeError::new(format!("the header '{name}': {reason}")))
}
