//! The messages and enums of a schema and its imports, with all names resolved.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::wire::{self, WireField};
use super::{from_json, to_json};
use crate::InvalidPayload;
use crate::limits::BROKER_JSON_BYTES_MAX;

/// All types that a schema can name. A [`Kind`] refers to them by index.
#[derive(Debug, Clone, Default)]
pub struct Types {
    pub(super) messages: Vec<Arc<Message>>,
    pub(super) enums: Vec<Arc<Enum>>,
    pub(super) messages_by_name: BTreeMap<String, usize>,
}

impl Types {
    /// The message of a [`Kind::Message`] or [`Kind::Group`].
    pub fn message(&self, index: usize) -> &Message {
        &self.messages[index]
    }

    /// The enum of a [`Kind::Enum`].
    pub fn enumeration(&self, index: usize) -> &Arc<Enum> {
        &self.enums[index]
    }

    /// The message that is the type of a field, unless that is a scalar or an enum.
    pub fn message_of(&self, field: &Field) -> Option<&Message> {
        field.kind.message().map(|index| self.message(index))
    }

    /// Appends the payload of a message as JSON, within [a broker's limit](BROKER_JSON_BYTES_MAX).
    pub fn write_json(&self, full_name: &str, payload: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        to_json::write(self, self.known_message(full_name)?, payload, out, BROKER_JSON_BYTES_MAX + 2 * payload.len())
    }

    /// Appends the payload of a message for a JSON value.
    pub fn encode(&self, full_name: &str, value: &serde_json::Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        from_json::encode(self, self.known_message(full_name)?, value, out)
    }

    fn known_message(&self, full_name: &str) -> Result<&Message, InvalidPayload> {
        let unknown = || InvalidPayload::new(format!("the schema has no message {full_name}"));
        self.message_named(full_name).ok_or_else(unknown)
    }

    /// The message with this full name.
    pub fn message_named(&self, full_name: &str) -> Option<&Message> {
        self.messages_by_name.get(full_name).map(|&index| self.message(index))
    }

    /// The entry of a field that is a map.
    pub(super) fn map_entry(&self, field: &Field) -> Option<&Message> {
        self.message_of(field).filter(|entry| entry.is_map_entry && field.label == Label::Repeated)
    }

    /// The type as a schema spells it.
    pub fn name_of(&self, kind: Kind) -> &str {
        match kind {
            Kind::Enum(index) => &self.enums[index].full_name,
            Kind::Message(index) | Kind::Group(index) => &self.messages[index].full_name,
            _ => SCALARS.iter().find(|scalar| scalar.1 == kind).map_or("", |scalar| scalar.2),
        }
    }
}

/// A message type.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Message {
    /// The name with its package and enclosing messages.
    pub full_name: String,
    /// The fields, in the order of their declaration.
    pub fields: Vec<Field>,
    /// The names of the oneofs, by [`Field::oneof`].
    pub oneofs: Vec<String>,
    /// Whether this is the entry of a map, whose two fields are the key and the value.
    pub is_map_entry: bool,
    /// The special meaning of the type, if it has both the name and the fields of such a type.
    pub well_known: Option<WellKnown>,
    /// The name without its package.
    pub(super) local_name: String,
    /// The nested messages, in the order that message indexes count.
    pub(super) nested: Vec<usize>,
    pub(super) required_count: usize,
    pub(super) fields_by_number: BTreeMap<u32, usize>,
    /// By their own names, and by those in JSON.
    pub(super) fields_by_name: BTreeMap<String, usize>,
}

impl Message {
    pub(super) fn field_named(&self, name: &str) -> Option<&Field> {
        self.fields_by_name.get(name).map(|&index| &self.fields[index])
    }

    /// The field with this number.
    pub fn field_numbered(&self, number: u32) -> Option<&Field> {
        self.fields_by_number.get(&number).map(|&index| &self.fields[index])
    }
}

/// A message type that stands for a value of another type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum WellKnown {
    /// `google.protobuf.Any`.
    Any,
    /// `google.type.Date`.
    Date,
    /// `confluent.type.Decimal`.
    Decimal,
    /// `google.protobuf.Duration`.
    Duration,
    /// `google.protobuf.FieldMask`.
    FieldMask,
    /// `google.protobuf.Struct` or `ListValue`, whose only field is a JSON object or array.
    JsonContainer,
    /// `google.protobuf.Value`.
    JsonValue,
    /// `google.type.TimeOfDay`.
    TimeOfDay,
    /// `google.protobuf.Timestamp`.
    Timestamp,
    /// `google.protobuf.Int32Value` or the like, whose only field is the value.
    Wrapper,
}

/// A field of a message.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Field {
    /// The name in the schema.
    pub name: String,
    /// The number on the wire.
    pub number: u32,
    /// The type; for a repeated field, that of its elements.
    pub kind: Kind,
    /// The declared label.
    pub label: Label,
    /// The index of the oneof that the field is a member of.
    pub oneof: Option<usize>,
    /// Whether writers pack the elements. Readers accept both forms.
    pub is_packed: bool,
    /// The `precision` that `confluent.field_meta` gives a decimal.
    pub precision: Option<u32>,
    /// The `scale` that `confluent.field_meta` gives a decimal.
    pub scale: Option<u32>,
    /// Whether it has the option `default`.
    pub declares_default: bool,
    pub(super) parameters: Vec<(String, String)>,
    pub(super) default_bits: u64,
    pub(super) default_bytes: Vec<u8>,
}

/// How often a field occurs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Label {
    /// No label: a plain field of proto3, or a member of a oneof.
    None,
    /// `optional`.
    Optional,
    /// `required`.
    Required,
    /// `repeated`, or a map.
    Repeated,
}

impl Field {
    /// One of the `params` of the option `confluent.field_meta`.
    pub fn parameter(&self, key: &str) -> Option<&str> {
        self.parameters.iter().rfind(|parameter| parameter.0 == key).map(|parameter| parameter.1.as_str())
    }

    /// Whether a missing value differs from the default.
    #[inline]
    pub fn has_presence(&self) -> bool {
        match self.label {
            Label::None => self.oneof.is_some() || self.kind.message().is_some(),
            Label::Optional | Label::Required => true,
            Label::Repeated => false,
        }
    }

    /// The default value, as it would be on the wire.
    #[inline]
    pub fn default_value(&self) -> WireField<'_> {
        let (number, wire_type) = (self.number, self.kind.wire_type());
        WireField { number, wire_type, bits: self.default_bits, bytes: &self.default_bytes }
    }

    /// Calls `visit` with the value of an occurrence of this field, or with each if it is packed.
    ///
    /// Protobuf's libraries take a field of another wire type for an unknown one. Here that is an
    /// error, because the payload was then not written with this schema.
    #[inline]
    pub fn for_each_value<'a>(
        &self,
        occurrence: WireField<'a>,
        visit: &mut dyn FnMut(WireField<'a>) -> Result<(), InvalidPayload>,
    ) -> Result<(), InvalidPayload> {
        let wire_type = self.kind.wire_type();
        if occurrence.wire_type == wire_type {
            return visit(occurrence);
        }
        if occurrence.wire_type != wire::DELIMITED || self.label != Label::Repeated || !self.kind.is_packable() {
            return Err(self.wire_type_mismatch(occurrence.wire_type));
        }
        let mut rest = occurrence.bytes;
        while !rest.is_empty() {
            visit(wire::read_value(&mut rest, self.number, wire_type)?)?;
        }
        Ok(())
    }

    /// The error for an occurrence of this field that has another wire type.
    #[cold]
    pub fn wire_type_mismatch(&self, found: u8) -> InvalidPayload {
        let (number, expected) = (self.number, self.kind.wire_type());
        InvalidPayload::new(format!(
            "expected wire type {expected} for field number {number}, found {found}: it was written with another schema"
        ))
    }
}

/// The type of a field. The scalars have the names that they have in a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// `double`.
    Double,
    /// `float`.
    Float,
    /// `int32`.
    Int32,
    /// `int64`.
    Int64,
    /// `uint32`.
    Uint32,
    /// `uint64`.
    Uint64,
    /// `sint32`.
    Sint32,
    /// `sint64`.
    Sint64,
    /// `fixed32`.
    Fixed32,
    /// `fixed64`.
    Fixed64,
    /// `sfixed32`.
    Sfixed32,
    /// `sfixed64`.
    Sfixed64,
    /// `bool`.
    Bool,
    /// `string`.
    String,
    /// `bytes`.
    Bytes,
    /// See [`Types::enumeration`].
    Enum(usize),
    /// See [`Types::message`].
    Message(usize),
    /// A message that is enclosed by tags and has no length.
    Group(usize),
}

/// The scalar types, each with its code in a descriptor and its name.
pub(super) const SCALARS: [(i32, Kind, &str); 15] = [
    (1, Kind::Double, "double"),
    (2, Kind::Float, "float"),
    (3, Kind::Int64, "int64"),
    (4, Kind::Uint64, "uint64"),
    (5, Kind::Int32, "int32"),
    (6, Kind::Fixed64, "fixed64"),
    (7, Kind::Fixed32, "fixed32"),
    (8, Kind::Bool, "bool"),
    (9, Kind::String, "string"),
    (12, Kind::Bytes, "bytes"),
    (13, Kind::Uint32, "uint32"),
    (15, Kind::Sfixed32, "sfixed32"),
    (16, Kind::Sfixed64, "sfixed64"),
    (17, Kind::Sint32, "sint32"),
    (18, Kind::Sint64, "sint64"),
];

impl Kind {
    /// The wire type of one value.
    #[inline]
    pub fn wire_type(self) -> u8 {
        match self {
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => wire::FIXED64,
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => wire::FIXED32,
            Kind::String | Kind::Bytes | Kind::Message(_) => wire::DELIMITED,
            Kind::Group(_) => wire::GROUP,
            _ => wire::VARINT,
        }
    }

    /// The index of a message or group.
    #[inline]
    pub fn message(self) -> Option<usize> {
        match self {
            Kind::Message(index) | Kind::Group(index) => Some(index),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn is_packable(self) -> bool {
        !matches!(self.wire_type(), wire::DELIMITED | wire::GROUP)
    }

    /// Whether this is one of the ten integer types.
    #[inline]
    pub fn is_integer(self) -> bool {
        self.is_packable() && !matches!(self, Kind::Double | Kind::Float | Kind::Bool | Kind::Enum(_))
    }

    /// Whether a map's key can have this type.
    pub fn is_map_key(self) -> bool {
        self.is_integer() || matches!(self, Kind::Bool | Kind::String)
    }

    /// The integer or enum number that these bits on the wire stand for.
    #[inline]
    pub fn decode_integer(self, bits: u64) -> i128 {
        let unzigzag = |bits: u64| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed();
        match self {
            Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => (bits as i32).into(),
            Kind::Uint32 | Kind::Fixed32 => (bits as u32).into(),
            Kind::Uint64 | Kind::Fixed64 => bits.into(),
            Kind::Sint32 => unzigzag(bits & 0xffff_ffff).into(),
            Kind::Sint64 => unzigzag(bits).into(),
            _ => bits.cast_signed().into(),
        }
    }

    /// The bits on the wire for an integer or enum number; `None` if it is out of range.
    #[inline]
    pub fn encode_integer(self, value: i128) -> Option<u64> {
        let bits = match self {
            Kind::Sint32 | Kind::Sint64 => (value << 1 ^ value >> 127) as u64,
            _ => value as u64,
        };
        (self.decode_integer(bits) == value).then_some(bits)
    }

    /// The bits on the wire for a `double`, or for the nearest `float`; `None` on overflow.
    #[inline]
    pub fn encode_float(self, value: f64) -> Option<u64> {
        match self {
            Kind::Float => ((value as f32).is_finite() == value.is_finite()).then(|| (value as f32).to_bits().into()),
            _ => Some(value.to_bits()),
        }
    }
}

/// An enum type.
#[derive(Debug, Default)]
pub struct Enum {
    pub(super) full_name: String,
    /// The number of the first value.
    pub(super) default: i32,
    /// Of aliases, the first.
    pub(super) names: BTreeMap<i32, String>,
    pub(super) numbers: BTreeMap<String, i32>,
}

impl Enum {
    /// The name with its package and enclosing messages.
    pub fn full_name(&self) -> &str {
        &self.full_name
    }

    /// The name of the value with this number.
    #[inline]
    pub fn name(&self, number: i32) -> Option<&str> {
        self.names.get(&number).map(String::as_str)
    }

    /// The bits on the wire for the value with this name.
    pub fn encode(&self, name: &str) -> Result<u64, InvalidPayload> {
        let number = self.numbers.get(name).ok_or_else(|| {
            let names: Vec<&str> = self.names.values().take(10).map(String::as_str).collect();
            let more = if self.names.len() > names.len() { ", ..." } else { "" };
            let (enumeration, names) = (&self.full_name, names.join(", "));
            InvalidPayload::new(format!("expected a value of {enumeration} ({names}{more}), found \"{name:.80}\""))
        })?;
        Ok(i64::from(*number).cast_unsigned())
    }
}
