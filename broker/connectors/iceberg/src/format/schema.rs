//! Iceberg's types, and their JSON.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Json", into = "Json")]
pub(crate) enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal(u8, u8),
    Date,
    Time,
    Timestamp,
    TimestampTz,
    String,
    Uuid,
    Fixed(u32),
    Binary,
    Struct(Vec<Field>),
    List(Box<Field>),
    /// The key and the value.
    Map(Box<[Field; 2]>),
}

const NAMES: [(&str, Type); 12] = [
    ("boolean", Type::Boolean),
    ("int", Type::Int),
    ("long", Type::Long),
    ("float", Type::Float),
    ("double", Type::Double),
    ("date", Type::Date),
    ("time", Type::Time),
    ("timestamp", Type::Timestamp),
    ("timestamptz", Type::TimestampTz),
    ("string", Type::String),
    ("uuid", Type::Uuid),
    ("binary", Type::Binary),
];

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) data_type: Type,
    /// Such as its documentation.
    #[serde(flatten)]
    other: Map<String, Json>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    #[serde(default)]
    pub(crate) schema_id: i32,
    #[serde(default)]
    pub(crate) identifier_field_ids: Vec<i32>,
    pub(crate) fields: Vec<Field>,
}

impl Field {
    pub(crate) fn new(id: i32, name: &str, required: bool, data_type: Type) -> Field {
        Field { id, name: name.to_owned(), required, data_type, other: Map::new() }
    }
}

/// The indexes that lead to a field through structs, and that field.
pub(crate) fn find_field(fields: &[Field], id: i32) -> Option<(Vec<usize>, &Field)> {
    fields.iter().enumerate().find_map(|(index, field)| match &field.data_type {
        _ if field.id == id => Some((vec![index], field)),
        Type::Struct(inner) => find_field(inner, id).map(|(path, it)| ([&[index], &path[..]].concat(), it)),
        _ => None,
    })
}

/// The index of the name, or else of one that differs only in case, which most engines ignore.
pub(crate) fn position<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Option<usize> {
    names.clone().position(|it| it == name).or_else(|| { names }.position(|it| it.eq_ignore_ascii_case(name)))
}

impl Type {
    pub(crate) fn is_primitive(&self) -> bool {
        !matches!(self, Type::Struct(_) | Type::List(_) | Type::Map(_))
    }

    /// Whether Iceberg allows this type to become the other, without a rewrite. Decimals are left out.
    pub(crate) fn widens_to(&self, other: &Type) -> bool {
        matches!((self, other), (Type::Int, Type::Long) | (Type::Float, Type::Double))
    }

    fn parse(text: &str) -> Option<Type> {
        if let Some(arguments) = text.strip_prefix("decimal(") {
            let (precision, scale) = arguments.strip_suffix(')')?.split_once(',')?;
            let (precision, scale) = (precision.trim().parse().ok()?, scale.trim().parse().ok()?);
            return ((1..=38).contains(&precision) && scale <= precision).then_some(Type::Decimal(precision, scale));
        }
        if let Some(length) = text.strip_prefix("fixed[") {
            return length.strip_suffix(']')?.trim().parse().ok().filter(|it| *it <= 1 << 16).map(Type::Fixed);
        }
        NAMES.into_iter().find(|it| it.0 == text).map(|it| it.1)
    }

    fn parse_nested(json: &Json) -> Option<Type> {
        let field = |name: &str| {
            let required = name == "key" || json[format!("{name}-required")].as_bool()?;
            let id = json[format!("{name}-id")].as_i64()?.try_into().ok()?;
            Some(Field::new(id, name, required, Type::deserialize(&json[name]).ok()?))
        };
        match json["type"].as_str()? {
            "struct" => Vec::deserialize(&json["fields"]).ok().map(Type::Struct),
            "list" => Some(Type::List(Box::new(field("element")?))),
            "map" => Some(Type::Map(Box::new([field("key")?, field("value")?]))),
            _ => None,
        }
    }
}

/// The fewest bytes that hold any decimal of a precision.
pub(crate) fn decimal_bytes(precision: u8) -> usize {
    (10_u128.pow(precision.into()).ilog2() as usize + 2).div_ceil(8)
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Decimal(precision, scale) => write!(f, "decimal({precision}, {scale})"),
            Type::Fixed(length) => write!(f, "fixed[{length}]"),
            Type::Struct(_) => f.write_str("struct"),
            Type::List(_) => f.write_str("list"),
            Type::Map(_) => f.write_str("map"),
            _ => f.write_str(NAMES.iter().find(|it| it.1 == *self).map_or("", |it| it.0)),
        }
    }
}

impl TryFrom<Json> for Type {
    type Error = String;

    fn try_from(json: Json) -> Result<Type, String> {
        json.as_str().map_or_else(|| Type::parse_nested(&json), Type::parse).ok_or(format!("unknown type {json}"))
    }
}

impl From<Type> for Json {
    fn from(data_type: Type) -> Json {
        match data_type {
            Type::Struct(fields) => json!({"type": "struct", "fields": fields}),
            Type::List(it) => {
                json!({"type": "list", "element-id": it.id, "element": it.data_type, "element-required": it.required})
            }
            Type::Map(entry) => {
                let [key, value] = *entry;
                json!({"type": "map", "key-id": key.id, "key": key.data_type,
                    "value-id": value.id, "value": value.data_type, "value-required": value.required})
            }
            primitive => primitive.to_string().into(),
        }
    }
}
