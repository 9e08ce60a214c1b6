//! Apache Avro, as the Java library and Confluent's registry treat it.
//!
//! A [`Schema`] is a table of [`Node`]s that refer to each other by index, so recursive and shared
//! types take no more space than their text.
//!
//! Payloads convert to and from plain JSON, not Avro's JSON encoding:
//!
//! | Avro | JSON |
//! |---|---|
//! | union | `{"branch": value}` if two branches share a JSON type, or else the value; both are accepted |
//! | bytes, fixed | a string in base64 |
//! | decimal | a number, or a string if it has more than 15 digits, which parsers would round |
//! | date, time, timestamp | a string in ISO 8601; the underlying number is accepted too |
//! | float, double | a number, `"NaN"`, `"Infinity"` or `"-Infinity"` |

pub mod binary;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod logical;
mod node;
mod parse;
mod print;
pub(crate) mod serial_date;
#[cfg(test)]
mod tests;
mod text;
mod union;

use std::collections::HashMap;

use serde_json::Value;

pub use self::logical::{LogicalType, TimeUnit};
pub use self::node::{Enum, Field, Fixed, Kind, Name, Node, NodeId, Record, is_valid_name};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::{Import, Incompatibility, InvalidPayload, InvalidSchema};

/// An Avro schema with all names resolved.
#[derive(Debug)]
pub struct Schema {
    nodes: Vec<Node>,
    /// The named types, by full name.
    names: HashMap<String, NodeId>,
    root: NodeId,
}

impl std::ops::Index<NodeId> for Schema {
    type Output = Node;

    #[inline]
    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }
}

impl Schema {
    /// Parses `text`, which may use the named types of `imports`.
    ///
    /// Like Confluent's registry, it accepts any namespace, and a default that does not match its
    /// field's type; see [`Schema::check_defaults`].
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Schema, InvalidSchema> {
        let schema = parse::parse(text, imports)?;
        // The registry stores either text and parses it again, and printing can lengthen numbers.
        match schema.canonical_text().len().max(schema.normalized_text().len()) {
            ..=SCHEMA_BYTES_MAX => Ok(schema),
            len => Err(InvalidSchema(format!(
                "the schema has {len} bytes in canonical form, and the limit is {SCHEMA_BYTES_MAX}"
            ))),
        }
    }

    /// Checks that each default is a value of its field's type. Confluent's registry requires this
    /// only of a schema that it normalizes.
    pub fn check_defaults(&self) -> Result<(), InvalidSchema> {
        encode::check_defaults(self)
    }

    /// The type of a whole payload.
    pub fn root(&self) -> NodeId {
        self.root
    }

    /// All types, including imported ones.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// One type as a schema of its own. Fails like [`Schema::resolved_text`].
    pub fn subschema(&self, id: NodeId) -> Result<Schema, InvalidSchema> {
        parse::parse(&print::print(self, id, print::Form::Resolved), &[])
    }

    /// Whether the schema is a bytes, with or without a logical type. Confluent's serializers then
    /// write the bytes without their length. That does not apply to a bytes in a union.
    pub fn is_raw_bytes(&self) -> bool {
        matches!(self[self.root].kind, Kind::Bytes)
    }

    /// The branches of a union. Any other type is its own only branch.
    pub fn branches<'a>(&'a self, id: &'a NodeId) -> &'a [NodeId] {
        match &self[*id].kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(id),
        }
    }

    /// The text that Java's `Schema.toString` prints. Imported types stay names.
    pub fn canonical_text(&self) -> String {
        print::print(self, self.root, print::Form::Canonical)
    }

    /// The canonical text with properties and aliases sorted.
    pub fn normalized_text(&self) -> String {
        print::print(self, self.root, print::Form::Normalized)
    }

    /// The canonical text with imported types defined in place, for `format=resolved`. Fails if
    /// that nests types more deeply than a schema may.
    pub fn resolved_text(&self) -> Result<String, InvalidSchema> {
        let text = print::print(self, self.root, print::Form::Resolved);
        parse::parse(&text, &[]).map(|_| text)
    }

    /// The full name, if the schema is a record.
    pub fn record_name(&self) -> Option<String> {
        match &self[self.root].kind {
            Kind::Record(record) => Some(record.name.full().to_owned()),
            _ => None,
        }
    }

    /// Why this schema cannot read data that was written with `writer`; empty if it can.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::incompatibilities(self, writer)
    }

    /// Checks that `payload` is exactly one value of this schema.
    pub fn validate(&self, payload: &[u8]) -> Result<(), InvalidPayload> {
        decode::decode(self, self.root, payload, None, 0)
    }

    /// Appends `payload` as JSON on one line.
    pub fn write_json(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.write_json_within(payload, out, crate::limits::JSON_BYTES_MAX)
    }

    pub(crate) fn write_json_within(
        &self,
        payload: &[u8],
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), InvalidPayload> {
        decode::decode(self, self.root, payload, Some(out), bytes_max)
    }

    /// Appends the payload for `value`. A missing field takes its default, or else null.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let start = out.len();
        encode::encode(self, self.root, value, out)?;
        if self.is_raw_bytes() {
            binary::remove_len(out, start);
        }
        Ok(())
    }

    /// Appends what [`Schema::encode`] writes for a field of this schema that is missing.
    pub fn encode_missing(&self, field: &Field, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        encode::encode_missing(self, field, out)
    }

    /// The JSON value that `text` stands for in this top-level field. Empty text is null if the
    /// field is nullable. If it can be a string, text that another type would change is a string.
    pub fn value_of_text(&self, field: &str, text: &str) -> Value {
        text::value_of_text(self, field, text)
    }
}

/// The start of `text`, for a message.
fn excerpt(text: &str) -> String {
    match text.char_indices().nth(100) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
