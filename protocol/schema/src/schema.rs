//! A parsed schema of any format.

use serde_json::Value;

use crate::limits::{IMPORTED_BYTES_MAX, IMPORTS_MAX, INCOMPATIBILITIES_MAX, SCHEMA_BYTES_MAX};
use crate::{Incompatibility, InvalidPayload, InvalidSchema, avro, framing, json, protobuf};

/// The format of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaType {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl SchemaType {
    /// All formats.
    pub const ALL: [SchemaType; 3] = [Self::Avro, Self::Protobuf, Self::Json];

    /// The name in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// The format with this name, in any case.
    pub fn from_name(name: &str) -> Option<SchemaType> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// A schema that another one references.
#[derive(Debug, Clone, Copy)]
pub struct Import<'a> {
    /// The reference's name: an Avro full name, a Protobuf file name, or the target of a `$ref`.
    pub name: &'a str,
    /// The schema's text.
    pub text: &'a str,
}

/// A schema with all references resolved.
///
/// A *body* is what follows the schema id in a record: for Protobuf, the message indexes and the
/// payload; otherwise only the payload.
#[derive(Debug)]
pub enum Schema {
    /// An Avro schema.
    Avro(avro::Schema),
    /// A Protobuf file.
    Protobuf(protobuf::Schema),
    /// A JSON Schema.
    Json(json::Schema),
}

macro_rules! dispatch {
    ($schema:expr, $it:ident => $call:expr) => {
        match $schema {
            Schema::Avro($it) => $call,
            Schema::Protobuf($it) => $call,
            Schema::Json($it) => $call,
        }
    };
}

impl Schema {
    /// Parses `text`. `imports` has all direct and indirect references, each once and after those
    /// that it references itself.
    pub fn parse(schema_type: SchemaType, text: &str, imports: &[Import<'_>]) -> Result<Schema, InvalidSchema> {
        let total_bytes = text.len() + imports.iter().map(|import| import.text.len()).sum::<usize>();
        for (what, actual, limit) in [
            ("bytes", text.len(), SCHEMA_BYTES_MAX),
            ("direct and indirect references", imports.len(), IMPORTS_MAX),
            ("bytes together with its references", total_bytes, IMPORTED_BYTES_MAX),
        ] {
            if actual > limit {
                return Err(InvalidSchema(format!("the schema has {actual} {what}, and the limit is {limit}")));
            }
        }
        match schema_type {
            SchemaType::Avro => avro::Schema::parse(text, imports).map(Schema::Avro),
            SchemaType::Protobuf => protobuf::Schema::parse(text, imports).map(Schema::Protobuf),
            SchemaType::Json => json::Schema::parse(text, imports).map(Schema::Json),
        }
    }

    /// The format.
    pub fn schema_type(&self) -> SchemaType {
        match self {
            Schema::Avro(_) => SchemaType::Avro,
            Schema::Protobuf(_) => SchemaType::Protobuf,
            Schema::Json(_) => SchemaType::Json,
        }
    }

    /// The text that the registry stores and compares. Parsing it yields the same text again.
    pub fn canonical_text(&self) -> String {
        dispatch!(self, it => it.canonical_text())
    }

    /// The canonical text with everything sorted and qualified whose order or form has no meaning.
    pub fn normalized_text(&self) -> String {
        dispatch!(self, it => it.normalized_text())
    }

    /// The name that the record name strategies use; for Protobuf, that of the first message.
    pub fn record_name(&self) -> Option<String> {
        dispatch!(self, it => it.record_name())
    }

    /// Why this schema cannot read data that was written with `writer`; empty if it can.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        let mut found = match (self, writer) {
            (Schema::Avro(reader), Schema::Avro(writer)) => reader.incompatibilities(writer),
            (Schema::Protobuf(reader), Schema::Protobuf(writer)) => reader.incompatibilities(writer),
            (Schema::Json(reader), Schema::Json(writer)) => reader.incompatibilities(writer),
            _ => {
                let (reader, writer) = (self.schema_type().name(), writer.schema_type().name());
                let reason = format!("the reader's schema is {reader}, and the writer's is {writer}");
                vec![Incompatibility { kind: "SCHEMA_TYPE_MISMATCH", path: String::new(), reason }]
            }
        };
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    /// The message indexes and the payload of a framed record. Only Protobuf has indexes.
    fn split<'a>(&self, frame: &framing::Frame<'a>) -> Result<(Vec<u32>, &'a [u8]), InvalidPayload> {
        let mut indexes = Vec::new();
        let payload = match self {
            Schema::Protobuf(_) => frame.protobuf_payload(&mut indexes)?,
            Schema::Avro(_) | Schema::Json(_) => frame.payload(),
        };
        Ok((indexes, payload))
    }

    /// The name of a record's Protobuf message, if its serializer can have meant another one.
    pub fn ambiguous_message(&self, frame: &framing::Frame<'_>) -> Option<String> {
        let Schema::Protobuf(file) = self else { return None };
        let (indexes, _) = self.split(frame).ok().filter(|(indexes, _)| file.is_ambiguous(indexes))?;
        file.message_name(&indexes)
    }

    /// Checks that a record's payload is one complete value of this schema.
    pub fn validate(&self, frame: &framing::Frame<'_>) -> Result<(), InvalidPayload> {
        let (indexes, payload) = self.split(frame)?;
        match self {
            Schema::Avro(it) => it.validate(payload),
            Schema::Protobuf(it) => it.validate(&indexes, payload),
            Schema::Json(it) => it.validate(payload),
        }
    }

    /// Appends a record's payload as JSON on one line. After an error, `out` may hold a part of it.
    pub fn write_json(&self, frame: &framing::Frame<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let (indexes, payload) = self.split(frame)?;
        match self {
            Schema::Avro(it) => it.write_json(payload, out),
            Schema::Protobuf(it) => it.write_json(&indexes, payload, out),
            Schema::Json(it) => it.write_json(payload, out),
        }
    }

    /// Like [`Schema::write_json`], within [a broker's limit](crate::limits::BROKER_JSON_BYTES_MAX).
    pub fn write_bounded_json(&self, frame: &framing::Frame<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let (indexes, payload) = self.split(frame)?;
        let bytes_max = crate::limits::BROKER_JSON_BYTES_MAX + 2 * payload.len();
        match self {
            Schema::Avro(it) => it.write_json_within(payload, out, bytes_max),
            Schema::Protobuf(it) => it.write_json_within(&indexes, payload, out, bytes_max),
            Schema::Json(it) => it.write_json(payload, out),
        }
    }

    /// Appends the body for `value`, in the form that [`Schema::write_json`] prints. `message` is
    /// the full name of a Protobuf message, and defaults to the first.
    pub fn encode(&self, message: Option<&str>, value: &Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Schema::Avro(it) => it.encode(value, out),
            Schema::Protobuf(it) => {
                let indexes = it.message_indexes(message)?;
                framing::put_message_indexes(out, &indexes);
                it.encode(&indexes, value, out)
            }
            Schema::Json(it) => it.encode(value, out),
        }
    }

    /// A warning if a number in `value` looks like a spreadsheet's serial date, and its field is an
    /// Avro date or timestamp, which counts from 1970 instead.
    pub fn serial_date_warning(&self, value: &Value) -> Option<String> {
        let Schema::Avro(schema) = self else { return None };
        avro::serial_date::warning(schema, &[schema.root()], "value", value)
    }

    /// The JSON value that `text`, such as a CSV cell, stands for in this top-level field. Text
    /// that fits no type of the field stays a string, which [`Schema::encode`] then rejects.
    pub fn value_of_text(&self, message: Option<&str>, field: &str, text: &str) -> Value {
        match self {
            Schema::Avro(it) => it.value_of_text(field, text),
            Schema::Protobuf(it) => it.value_of_text(message, field, text),
            Schema::Json(it) => it.value_of_text(field, text),
        }
    }
}
