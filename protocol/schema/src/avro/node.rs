//! The types that a schema consists of.

use std::collections::HashMap;
use std::fmt;

use serde_json::{Map, Value};

use super::{LogicalType, excerpt};

/// The position of a [`Node`] in its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeId(pub(super) usize);

/// A type with its annotations.
#[derive(Debug)]
#[non_exhaustive]
pub struct Node {
    /// The underlying type.
    pub kind: Kind,
    /// The logical type, if it is known and valid. The specification ignores any other.
    pub logical_type: Option<LogicalType>,
    /// The attributes that are not reserved, in their order, including those of the logical type.
    pub properties: Map<String, Value>,
}

/// The types of the specification.
#[derive(Debug)]
pub enum Kind {
    /// No value.
    Null,
    /// A boolean.
    Boolean,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A 32-bit floating-point number.
    Float,
    /// A 64-bit floating-point number.
    Double,
    /// A sequence of bytes.
    Bytes,
    /// A string in UTF-8.
    String,
    /// An array of this type.
    Array(NodeId),
    /// A map from strings to this type.
    Map(NodeId),
    /// One of these types, none of which is a union.
    Union(Vec<NodeId>),
    /// A record.
    Record(Box<Record>),
    /// An enum.
    Enum(Box<Enum>),
    /// A fixed number of bytes.
    Fixed(Box<Fixed>),
}

/// A record type.
#[derive(Debug)]
pub struct Record {
    /// The name.
    pub name: Name,
    /// The fields, in the order in which they are encoded.
    pub fields: Vec<Field>,
    pub(super) positions: HashMap<String, usize>,
    /// It was declared with the type `error`.
    pub(super) is_error: bool,
}

/// A field of a record.
#[derive(Debug)]
pub struct Field {
    /// The name.
    pub name: String,
    /// The type.
    pub node: NodeId,
    /// Earlier names.
    pub aliases: Vec<String>,
    /// The default as the schema gives it, which may not match the type.
    pub default: Option<Value>,
    pub(super) doc: Option<String>,
    /// The sort order, unless it is ascending.
    pub(super) order: Option<&'static str>,
    pub(super) properties: Map<String, Value>,
}

/// An enum type.
#[derive(Debug)]
pub struct Enum {
    /// The name.
    pub name: Name,
    /// The symbols, in the order of their indexes.
    pub symbols: Vec<String>,
    pub(super) positions: HashMap<String, usize>,
    /// The symbol that replaces one that only the writer has.
    pub(super) default: Option<String>,
}

/// A fixed type.
#[derive(Debug)]
#[non_exhaustive]
pub struct Fixed {
    /// The name.
    pub name: Name,
    /// The number of bytes.
    pub size: usize,
}

/// What all named types have.
#[derive(Debug)]
pub struct Name {
    pub(super) full: String,
    /// Earlier full names.
    pub(super) aliases: Vec<String>,
    pub(super) doc: Option<String>,
    /// A referenced schema defines the type.
    pub(super) is_imported: bool,
}

impl Name {
    /// The name with its namespace.
    pub fn full(&self) -> &str {
        &self.full
    }

    /// The name without its namespace.
    pub fn simple(&self) -> &str {
        split_name(&self.full).1
    }

    /// The namespace, which may be empty.
    pub fn namespace(&self) -> &str {
        split_name(&self.full).0
    }

    /// Earlier full names.
    pub fn aliases(&self) -> &[String] {
        &self.aliases
    }
}

impl Field {
    /// An attribute that is not reserved.
    pub fn property(&self, name: &str) -> Option<&Value> {
        self.properties.get(name)
    }
}

impl Enum {
    /// The symbol that this enum reads for a writer's: the same one, or else its default.
    pub fn resolve<'a>(&'a self, symbol: &'a str) -> Option<&'a str> {
        if self.positions.contains_key(symbol) { Some(symbol) } else { self.default.as_deref() }
    }
}

impl Record {
    /// The index of the field with exactly this name.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// The field with exactly this name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.positions.get(name).map(|&position| &self.fields[position])
    }
}

impl Kind {
    pub(super) const PRIMITIVES: [Kind; 8] =
        [Kind::Null, Kind::Boolean, Kind::Int, Kind::Long, Kind::Float, Kind::Double, Kind::Bytes, Kind::String];

    pub(super) fn primitive(keyword: &str) -> Option<Kind> {
        Kind::PRIMITIVES.into_iter().find(|kind| kind.keyword() == keyword)
    }

    /// The word for this kind in a schema, such as `long` or `record`.
    pub fn keyword(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }

    /// The name of a record, an enum or a fixed.
    pub fn name(&self) -> Option<&Name> {
        match self {
            Kind::Record(it) => Some(&it.name),
            Kind::Enum(it) => Some(&it.name),
            Kind::Fixed(it) => Some(&it.name),
            _ => None,
        }
    }

    /// What identifies a branch of a union: its full name, or else its keyword.
    pub(super) fn branch_name(&self) -> &str {
        self.name().map_or(self.keyword(), Name::full)
    }
}

/// Describes the type in a message, without the types that it contains.
impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.kind.keyword())?;
        if let Some(name) = self.kind.name() {
            write!(formatter, " {}", excerpt(name.full()))?;
        }
        match (self.logical_type, self.properties.get("logicalType")) {
            (Some(LogicalType::Decimal { precision, scale }), _) => {
                write!(formatter, " (decimal with precision {precision} and scale {scale})")
            }
            (Some(_), Some(Value::String(name))) => write!(formatter, " ({name})"),
            _ => Ok(()),
        }
    }
}

/// Whether `name` is valid for a field, a symbol, or a type without its namespace. Like Java, and
/// unlike the specification, this accepts letters and digits outside ASCII.
pub fn is_valid_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(|char| char.is_alphanumeric() || char == '_')
}

/// The namespace and the simple name.
pub(super) fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// The full name that `name` stands for within `namespace`. A leading dot means no namespace.
pub(super) fn qualify(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", simple) => simple.to_owned(),
        (namespace, simple) => format!("{namespace}.{simple}"),
    }
}
