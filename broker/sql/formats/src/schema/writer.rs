//! Writes keys or values with a schema. A value that the schema cannot hold is an error.

use std::sync::Arc;

use leat_plan::{Encoding, Mapping, PayloadSchema, SchemaFormat};
use leat_rows::codec::{Reader, put_value, tag};
use leat_schema::avro::binary::put_len;
use leat_schema::{InvalidPayload, Schema, framing};
use leat_values::value::{Type, Value};

use super::alignment::align;
use super::registry::{Schemas, message_indexes, other_type};
use super::{Lineage, SchemaError, avro, json, protobuf, union_branch};
use crate::Warnings;

/// Encodes some columns as one key or value.
#[derive(Debug)]
pub struct PayloadWriter {
    /// The schema id and the message indexes of a framed format.
    prefix: Vec<u8>,
    body: BodyWriter,
    schema: Arc<Schema>,
    fields: Vec<(String, Type)>,
    mapping: Mapping,
    /// The index in `fields` for each column, if several have an old and a new name of one field.
    targets: Option<Vec<usize>>,
}

#[derive(Debug)]
enum BodyWriter {
    Avro(Box<avro::Writer>),
    Protobuf(Box<protobuf::Writer>),
    Json(json::Writer),
}

impl PayloadWriter {
    /// A writer with the schema that a plan names.
    ///
    /// # Errors
    /// There is no such schema, or it cannot hold these columns.
    pub fn new(
        format: SchemaFormat,
        schema: &PayloadSchema,
        fields: &[(String, Type)],
        is_unwrapped: bool,
        schemas: &Schemas,
    ) -> Result<PayloadWriter, SchemaError> {
        if format.is_framed && schema.id.is_none() {
            return Err(SchemaError::NotRegistered);
        }
        let parsed = schemas.resolve(format, schema).map_err(SchemaError::Unresolved)?;
        let ids = schema.id.zip(schema.reader.as_ref().and_then(|it| it.id));
        let Some((id, reader_id)) = ids.filter(|(id, reader_id)| id != reader_id) else {
            return PayloadWriter::with_schema(format, schema, &parsed, fields, is_unwrapped);
        };
        let reader = schemas.parse(format, Some(reader_id), None).map_err(SchemaError::Unresolved)?;
        let lineage = schemas.lineage(framing::SchemaKey::Id(id), reader_id, u64::MAX).unwrap_or_default();
        PayloadWriter::for_reader(format, schema, &parsed, (&*reader, &lineage), fields, is_unwrapped)
    }

    /// A writer of each column to the field from which a source with this reader schema reads it.
    ///
    /// # Errors
    /// `parsed` cannot hold these columns.
    pub fn for_reader(
        format: SchemaFormat,
        schema: &PayloadSchema,
        parsed: &Arc<Schema>,
        (reader, lineage): (&Schema, &Lineage),
        columns: &[(String, Type)],
        is_unwrapped: bool,
    ) -> Result<PayloadWriter, SchemaError> {
        let indexes = match &**parsed {
            Schema::Protobuf(file) => message_indexes(file, schema.full_name.as_deref())?,
            _ => Vec::new(),
        };
        let mut renamed = columns.to_vec();
        align((&**parsed, &indexes[..]), Some(reader), Some(lineage), &mut renamed, format.mapping(is_unwrapped, true));
        let is_renamed = |at: usize| renamed[at].0 != columns[at].0;
        let (mut fields, mut targets) = (Vec::new(), Vec::<usize>::new());
        for (at, field) in renamed.iter().enumerate() {
            let is_same = |other: &(String, Type)| other.0.eq_ignore_ascii_case(&field.0) && other.1 == field.1;
            let first = (0..at).find(|&other| is_renamed(other) != is_renamed(at) && is_same(&renamed[other]));
            let target = first.map_or(fields.len(), |first| targets[first]);
            targets.push(target);
            if first.is_none() {
                fields.push(field.clone());
            }
        }
        let writer = PayloadWriter::with_schema(format, schema, parsed, &fields, is_unwrapped)?;
        Ok(PayloadWriter { targets: (fields.len() < columns.len()).then_some(targets), ..writer })
    }

    /// Checks that a schema, which need not be registered, can hold these columns.
    ///
    /// # Errors
    /// Says why it cannot.
    pub fn check(
        format: SchemaFormat,
        schema: &PayloadSchema,
        parsed: &Arc<Schema>,
        fields: &[(String, Type)],
        is_unwrapped: bool,
    ) -> Result<(), SchemaError> {
        PayloadWriter::with_schema(format, schema, parsed, fields, is_unwrapped).map(drop)
    }

    pub(crate) fn with_schema(
        format: SchemaFormat,
        schema: &PayloadSchema,
        parsed: &Arc<Schema>,
        fields: &[(String, Type)],
        is_unwrapped: bool,
    ) -> Result<PayloadWriter, SchemaError> {
        // Several records of a union may fit the columns, so the name decides.
        if let Some(name) = schema.full_name.as_deref().filter(|_| format.resolves && format.is_framed)
            && let Some((index, branch)) = union_branch(parsed, name)
            && let Ok(mut writer) = PayloadWriter::with_schema(format, schema, &Arc::new(branch), fields, is_unwrapped)
        {
            put_len(&mut writer.prefix, index);
            return Ok(writer);
        }
        let (mapping, mut prefix) = (format.mapping(is_unwrapped, true), Vec::new());
        if let Some(id) = schema.id.filter(|_| format.is_framed) {
            framing::put_id(&mut prefix, id);
        }
        let body = match (&**parsed, format.encoding) {
            (Schema::Avro(parsed), Encoding::Avro) => {
                avro::Writer::new(parsed, fields, mapping, &Warnings::default()).map(Box::new).map(BodyWriter::Avro)
            }
            (Schema::Protobuf(file), Encoding::Protobuf) => {
                let indexes = message_indexes(file, schema.full_name.as_deref())?;
                if format.is_framed {
                    framing::put_message_indexes(&mut prefix, &indexes);
                }
                protobuf::Writer::new(file, &indexes, fields, mapping).map(Box::new).map(BodyWriter::Protobuf)
            }
            (Schema::Json(document), Encoding::Json) => {
                json::Writer::new(document, fields, mapping, &Warnings::default()).map(BodyWriter::Json)
            }
            _ => Err(other_type(parsed, format)),
        };
        let body = body.map_err(SchemaError::Incompatible)?;
        Ok(PayloadWriter { prefix, body, schema: parsed.clone(), fields: fields.to_vec(), mapping, targets: None })
    }

    /// Counts what is written, but not exactly.
    pub fn report_to(&mut self, warnings: &Warnings) {
        let (fields, mapping) = (&self.fields, self.mapping);
        // These writers take their counters when they are compiled, which has succeeded before.
        match (&mut self.body, &*self.schema) {
            (BodyWriter::Avro(writer), Schema::Avro(schema))
                if let Ok(new) = avro::Writer::new(schema, fields, mapping, warnings) =>
            {
                **writer = new
            }
            (BodyWriter::Json(writer), Schema::Json(schema))
                if let Ok(new) = json::Writer::new(schema, fields, mapping, warnings) =>
            {
                *writer = new
            }
            (BodyWriter::Protobuf(writer), _) => writer.report_to(warnings),
            _ => {}
        }
    }

    /// Appends the key or value for these binary fields. After an error, `out` may hold a part of it.
    pub fn write(&mut self, fields: &[&[u8]], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let merged = self.targets.as_ref().map(|targets| self.merge(targets, fields)).transpose()?;
        let fields = merged.as_deref().unwrap_or(fields);
        out.extend_from_slice(&self.prefix);
        match &mut self.body {
            BodyWriter::Avro(writer) => writer.write(fields, out),
            BodyWriter::Protobuf(writer) => writer.write(fields, out),
            BodyWriter::Json(writer) => {
                let values: Result<Vec<Value>, _> = fields.iter().map(|field| Reader::new(field).value()).collect();
                let Schema::Json(schema) = &*self.schema else {
                    return Err(InvalidPayload::new("its schema is not JSON"));
                };
                writer.write(schema, values.map_err(|error| InvalidPayload::new(error.to_string()))?, out)
            }
        }
    }

    /// Gives each field the value of those of its columns that are not null.
    fn merge<'a>(&self, targets: &[usize], columns: &[&'a [u8]]) -> Result<Vec<&'a [u8]>, InvalidPayload> {
        const NULL: &[u8] = &[tag::NULL];
        let mut fields: Vec<&'a [u8]> = vec![NULL; self.fields.len()];
        for (&target, &column) in targets.iter().zip(columns) {
            if fields[target] == NULL {
                fields[target] = column;
            } else if column != NULL && column != fields[target] {
                let reason = "the columns with its old and its new name have different values: set only one";
                return Err(InvalidPayload::new(reason).in_field(&self.fields[target].0));
            }
        }
        Ok(fields)
    }

    /// Appends the key or value for these values.
    ///
    /// # Errors
    /// The schema cannot hold a value. `out` may then hold a part of the payload.
    pub fn write_values(&mut self, values: &[Value], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let (mut encoded, mut fields) = (Vec::with_capacity(64), Vec::with_capacity(values.len()));
        values.iter().for_each(|value| put_value(&mut encoded, value));
        let mut reader = Reader::new(&encoded);
        while !reader.is_empty() {
            fields.push(reader.skip_value().map_err(|error| InvalidPayload::new(error.to_string()))?);
        }
        self.write(&fields, out)
    }
}
