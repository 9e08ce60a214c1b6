//! Writes keys or values with a schema. A value that the schema cannot hold is an error.

use std::sync::Arc;

use leat_schema::{InvalidPayload, Schema, framing};
use leat_values::value::{Type, Value};

use super::registry::{Schemas, message_indexes, other_type};
use super::{Mapping, avro, json, protobuf};
use crate::codec::{Reader, put_value};
use crate::format::Warnings;
use crate::format::encode::{write_json, write_json_string};
use crate::plan::{Encoding, PayloadSchema, SchemaFormat, TimestampFormat};

/// Encodes some columns as one key or value.
#[derive(Debug)]
pub struct PayloadWriter {
    /// The schema id and the message indexes of a framed format.
    prefix: Vec<u8>,
    body: BodyWriter,
}

#[derive(Debug)]
enum BodyWriter {
    Avro(Box<avro::Writer>),
    Protobuf(Box<protobuf::Writer>),
    Json(JsonWriter),
}

/// Writes JSON, and validates it.
#[derive(Debug)]
struct JsonWriter {
    schema: Arc<Schema>,
    /// The type of the whole document, with the names that the schema has.
    data_type: Type,
    is_unwrapped: bool,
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
    ) -> Result<PayloadWriter, String> {
        if format.is_framed && schema.id.is_none() {
            return Err("it is not registered".to_owned());
        }
        PayloadWriter::with_schema(format, schema, &schemas.resolve(format, schema)?, fields, is_unwrapped)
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
    ) -> Result<(), String> {
        PayloadWriter::with_schema(format, schema, parsed, fields, is_unwrapped).map(drop)
    }

    fn with_schema(
        format: SchemaFormat,
        schema: &PayloadSchema,
        parsed: &Arc<Schema>,
        fields: &[(String, Type)],
        is_unwrapped: bool,
    ) -> Result<PayloadWriter, String> {
        let (mapping, mut prefix) = (format.mapping(is_unwrapped, true), Vec::new());
        if let Some(id) = schema.id.filter(|_| format.is_framed) {
            framing::put_id(&mut prefix, id);
        }
        let body = match (&**parsed, format.encoding) {
            (Schema::Avro(parsed), Encoding::Avro) => {
                BodyWriter::Avro(Box::new(avro::Writer::new(parsed, fields, mapping)?))
            }
            (Schema::Protobuf(file), Encoding::Protobuf) => {
                let indexes = message_indexes(file, schema.full_name.as_deref())?;
                if format.is_framed {
                    framing::put_message_indexes(&mut prefix, &indexes);
                }
                BodyWriter::Protobuf(Box::new(protobuf::Writer::new(file, &indexes, fields, mapping)?))
            }
            (Schema::Json(document), Encoding::Json) => BodyWriter::Json(JsonWriter {
                schema: parsed.clone(),
                data_type: json_type(document, fields, mapping)?,
                is_unwrapped,
            }),
            _ => return Err(other_type(parsed, format)),
        };
        Ok(PayloadWriter { prefix, body })
    }

    /// Counts what is written, but not exactly.
    pub fn report_to(&mut self, warnings: &Warnings) {
        if let BodyWriter::Protobuf(writer) = &mut self.body {
            writer.report_to(warnings);
        }
    }

    /// Appends the key or value for these binary fields. After an error, `out` may hold a part of it.
    pub(crate) fn write(&mut self, fields: &[&[u8]], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        out.extend_from_slice(&self.prefix);
        match &mut self.body {
            BodyWriter::Avro(writer) => writer.write(fields, out),
            BodyWriter::Protobuf(writer) => writer.write(fields, out),
            BodyWriter::Json(writer) => {
                let values: Result<Vec<Value>, _> = fields.iter().map(|field| Reader::new(field).value()).collect();
                writer.write(values.map_err(|error| InvalidPayload::new(error.to_string()))?, out)
            }
        }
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

impl JsonWriter {
    fn write(&self, mut values: Vec<Value>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let document = if self.is_unwrapped { values.pop().unwrap_or_default() } else { Value::Struct(values.into()) };
        let Schema::Json(schema) = &*self.schema else { return Err(InvalidPayload::new("its schema is not JSON")) };
        let start = out.len();
        write_json(&document, &self.data_type, TimestampFormat::Number, out);
        schema.validate(&out[start..]).or_else(|_| {
            // A property that is optional need not be nullable.
            out.truncate(start);
            write_without_nulls(&document, &self.data_type, out);
            schema.validate(&out[start..])
        })
    }
}

/// The type of the documents for these columns.
fn json_type(schema: &leat_schema::json::Schema, fields: &[(String, Type)], mapping: Mapping) -> Result<Type, String> {
    let mut data_type = match fields {
        [(_, data_type)] if mapping.is_unwrapped => data_type.clone(),
        _ => Type::Struct(fields.to_vec()),
    };
    // A schema that has no SQL type can still validate documents.
    if let Ok(declared) = json::infer(schema, mapping) {
        adopt_names(&mut data_type, &declared)?;
    }
    Ok(data_type)
}

/// Spells the fields of structs as `declared` does.
fn adopt_names(data_type: &mut Type, declared: &Type) -> Result<(), String> {
    match (data_type, declared) {
        (Type::Array(item), Type::Array(declared)) | (Type::Map(_, item), Type::Map(_, declared)) => {
            adopt_names(item, declared)
        }
        (Type::Struct(fields), Type::Struct(properties)) => fields.iter_mut().try_for_each(|(name, data_type)| {
            let exact = properties.iter().find(|(other, _)| other == name);
            let property = exact.or_else(|| properties.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)));
            let (spelling, declared) = property.ok_or_else(|| format!("it has no property '{name}'"))?;
            name.clone_from(spelling);
            adopt_names(data_type, declared)
        }),
        _ => Ok(()),
    }
}

/// Writes JSON without the fields of structs that are null.
fn write_without_nulls(value: &Value, data_type: &Type, out: &mut Vec<u8>) {
    let members: Vec<(Option<&str>, &Value, &Type)> = match (value, data_type) {
        (Value::Array(items), Type::Array(item)) => items.iter().map(|value| (None, value, &**item)).collect(),
        (Value::Map(entries), Type::Map(_, item)) => {
            entries.iter().map(|(key, value)| (Some(&**key), value, &**item)).collect()
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            let present = fields.iter().zip(values).filter(|(_, value)| !value.is_null());
            present.map(|((name, data_type), value)| (Some(name.as_str()), value, data_type)).collect()
        }
        _ => return write_json(value, data_type, TimestampFormat::Number, out),
    };
    let [open, close] = if matches!(value, Value::Array(_)) { *b"[]" } else { *b"{}" };
    out.push(open);
    for (index, (name, value, data_type)) in members.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        if let Some(name) = name {
            write_json_string(name, out);
            out.push(b':');
        }
        write_without_nulls(value, data_type, out);
    }
    out.push(close);
}
