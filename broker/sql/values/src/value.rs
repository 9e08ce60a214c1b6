//! Column values and their types.
//!
//! Values have one total order and one binary encoding, so that state, group keys and results are
//! byte-identical everywhere. Equal numbers of different SQL types are not equal here: the compiler
//! first coerces them to a common type.
//!
//! Stored plans contain the names of the variants here, so those cannot change.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::decimal::{DIGITS_MAX, Decimal};

/// The type of a column or an expression.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Type {
    /// `BOOLEAN`.
    Boolean,
    /// `INT`, `INTEGER`: 32 bits; stored as [`Value::Int`].
    Integer,
    /// `BIGINT`: 64 bits.
    BigInt,
    /// `DOUBLE`, `FLOAT`.
    Double,
    /// `DECIMAL(precision, scale)`: the total number of digits, and the number after the decimal
    /// point. A precision over 38, which cannot be declared, is that of a [`Type::padded_decimal`].
    Decimal(u8, u8),
    /// `VARCHAR`, `STRING`, `CHAR`.
    String,
    /// `BYTES`, `VARBINARY`.
    Bytes,
    /// `TIMESTAMP(3)`, `TIMESTAMP_LTZ(3)`: milliseconds since 1970 in UTC.
    Timestamp,
    /// `DATE`: days since 1970.
    Date,
    /// `TIME`: milliseconds since midnight.
    Time,
    /// `INTERVAL`: milliseconds.
    Interval,
    /// `ARRAY<T>`.
    Array(Box<Type>),
    /// `MAP<K, T>`: the key type, which is scalar, and the value type.
    Map(Box<Type>, Box<Type>),
    /// `STRUCT<name T, ...>`, `ROW<...>`.
    Struct(Vec<(String, Type)>),
    /// The type of a `NULL` literal, compatible with every type.
    Null,
    /// `TIMESTAMP(6)`, `TIMESTAMP_LTZ(6)`: microseconds since 1970 in UTC.
    TimestampMicros,
    /// `TIME(6)`: microseconds since midnight.
    TimeMicros,
    /// `INTERVAL(6)`: microseconds.
    IntervalMicros,
}

impl Type {
    /// The widest type that encodes its values in the same way.
    #[must_use]
    pub fn stored(&self) -> Type {
        match self {
            Type::Integer => Type::BigInt,
            Type::Decimal(_, scale) => Type::Decimal(crate::decimal::DIGITS_MAX, *scale),
            Type::Array(item) => Type::Array(Box::new(item.stored())),
            other => other.clone(),
        }
    }

    /// Whether it is a timestamp of either precision.
    pub fn is_timestamp(&self) -> bool {
        matches!(self, Type::Timestamp | Type::TimestampMicros)
    }

    /// Whether it is a time of day of either precision.
    pub fn is_time_of_day(&self) -> bool {
        matches!(self, Type::Time | Type::TimeMicros)
    }

    /// Whether it is an interval of either precision.
    pub fn is_interval(&self) -> bool {
        matches!(self, Type::Interval | Type::IntervalMicros)
    }

    /// Whether its values count microseconds.
    pub fn is_micros(&self) -> bool {
        matches!(self, Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros)
    }

    /// The type with milliseconds in place of microseconds, at any depth.
    pub fn in_millis(&self) -> Type {
        match self {
            Type::TimestampMicros => Type::Timestamp,
            Type::TimeMicros => Type::Time,
            Type::IntervalMicros => Type::Interval,
            Type::Array(item) => Type::Array(item.in_millis().into()),
            Type::Map(key, item) => Type::Map(key.in_millis().into(), item.in_millis().into()),
            Type::Struct(fields) => {
                Type::Struct(fields.iter().map(|(name, field)| (name.clone(), field.in_millis())).collect())
            }
            other => other.clone(),
        }
    }

    /// The counterpart of a time type that has microseconds; any other type itself.
    pub fn in_micros(&self) -> Type {
        match self {
            Type::Timestamp => Type::TimestampMicros,
            Type::Time => Type::TimeMicros,
            Type::Interval => Type::IntervalMicros,
            other => other.clone(),
        }
    }

    /// Whether it is or contains `DOUBLE`.
    pub fn has_double(&self) -> bool {
        match self {
            Type::Array(inner) | Type::Map(_, inner) => inner.has_double(),
            Type::Struct(fields) => fields.iter().any(|(_, inner)| inner.has_double()),
            other => *other == Type::Double,
        }
    }

    /// A decimal of 38 digits whose places after `min_scale` are shown only where a value needs
    /// them. Their number is added to the precision.
    pub const fn padded_decimal(min_scale: u8, scale: u8) -> Type {
        Type::Decimal(DIGITS_MAX + scale.saturating_sub(min_scale), scale)
    }

    /// The places that a [`Type::padded_decimal`] always shows; `None` for other types.
    pub fn min_scale(&self) -> Option<u8> {
        match *self {
            Type::Decimal(precision, scale) if precision > DIGITS_MAX => scale.checked_sub(precision - DIGITS_MAX),
            _ => None,
        }
    }

    /// A decimal of this type as it is written in text.
    pub fn without_padding(&self, decimal: Decimal) -> Decimal {
        self.min_scale().map_or(decimal, |min_scale| decimal.trimmed(min_scale))
    }

    /// A map type with string keys.
    pub fn string_keyed_map(value_type: impl Into<Box<Type>>) -> Type {
        Type::Map(Box::new(Type::String), value_type.into())
    }
}

/// A value. It holds only the representation; its SQL type is in the plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub enum Value {
    /// No value, of any type.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// Integers, timestamps, dates, times and intervals.
    Int(i64),
    /// A double.
    #[serde(serialize_with = "serialize_double", deserialize_with = "deserialize_double")]
    Double(f64),
    /// An exact decimal: its scale, and the high and low halves of its unscaled value. The split
    /// keeps `Value` as small as its string variant; [`Value::as_decimal`] reassembles it.
    #[serde(serialize_with = "serialize_decimal", deserialize_with = "deserialize_decimal")]
    Decimal(u8, [u64; 2]),
    /// A string.
    String(Box<str>),
    /// Bytes.
    Bytes(Box<[u8]>),
    /// Elements, in order.
    Array(Box<[Value]>),
    /// Entries, sorted by key, with unique keys. Keys are stored as strings regardless of their
    /// type.
    Map(Box<[(Box<str>, Value)]>),
    /// Fields in the order of the type.
    Struct(Box<[Value]>),
}

impl Value {
    /// Creates a string value.
    pub fn string(text: &str) -> Value {
        Value::String(text.into())
    }

    /// Its memory, with that of its elements.
    pub fn memory_bytes(&self) -> usize {
        let heap_bytes = match self {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(values) | Value::Struct(values) => values.iter().map(Value::memory_bytes).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| key.len() + value.memory_bytes()).sum(),
            _ => 0,
        };
        size_of::<Value>() + heap_bytes
    }

    /// Whether it is null.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// An integer, a timestamp, a date or a time.
    #[inline]
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(int) => Some(*int),
            _ => None,
        }
    }

    /// A number as a double.
    pub fn as_double(&self) -> Option<f64> {
        match self {
            Value::Int(int) => Some(*int as f64),
            Value::Double(double) => Some(*double),
            Value::Decimal(..) => self.as_decimal().map(Decimal::to_double),
            _ => None,
        }
    }

    /// A decimal, or an integer converted to one.
    pub fn as_decimal(&self) -> Option<Decimal> {
        match self {
            Value::Decimal(scale, [high, low]) => {
                Decimal::new((u128::from(*high) << 64 | u128::from(*low)).cast_signed(), *scale)
            }
            Value::Int(int) => Some(Decimal::from_int(*int)),
            _ => None,
        }
    }

    /// A boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Value::Bool(bool) => Some(*bool),
            _ => None,
        }
    }

    /// A string.
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    fn type_rank(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Bool(_) => 1,
            Value::Int(_) | Value::Double(_) | Value::Decimal(..) => 2,
            Value::String(_) => 3,
            Value::Bytes(_) => 4,
            Value::Array(_) => 5,
            Value::Map(_) => 6,
            Value::Struct(_) => 7,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Int(a), Value::Int(b)) => a.cmp(b),
            (Value::Double(a), Value::Double(b)) => a.total_cmp(b),
            (Value::Decimal(..), Value::Decimal(..)) => self.as_decimal().cmp(&other.as_decimal()),
            // A column never mixes numeric representations, so this order only has to be total.
            (Value::Int(_), Value::Double(_) | Value::Decimal(..)) | (Value::Double(_), Value::Decimal(..)) => {
                Ordering::Less
            }
            (Value::Decimal(..), Value::Double(_) | Value::Int(_)) | (Value::Double(_), Value::Int(_)) => {
                Ordering::Greater
            }
            (Value::String(a), Value::String(b)) => a.cmp(b),
            (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
            (Value::Array(a), Value::Array(b)) | (Value::Struct(a), Value::Struct(b)) => a.cmp(b),
            (Value::Map(a), Value::Map(b)) => a.cmp(b),
            _ => self.type_rank().cmp(&other.type_rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.type_rank().hash(state);
        match self {
            Value::Null => {}
            Value::Bool(bool) => bool.hash(state),
            Value::Int(int) => int.hash(state),
            Value::Double(double) => double.to_bits().hash(state),
            Value::Decimal(scale, unscaled) => (scale, unscaled).hash(state),
            Value::String(text) => text.hash(state),
            Value::Bytes(bytes) => bytes.hash(state),
            Value::Array(values) | Value::Struct(values) => values.hash(state),
            Value::Map(entries) => entries.hash(state),
        }
    }
}

impl From<Decimal> for Value {
    fn from(decimal: Decimal) -> Value {
        Value::Decimal(decimal.scale(), unscaled_halves(decimal))
    }
}

fn unscaled_halves(decimal: Decimal) -> [u64; 2] {
    let unscaled = decimal.unscaled().cast_unsigned();
    [(unscaled >> 64) as u64, unscaled as u64]
}

/// A double is stored by its bits, because JSON has neither NaN nor infinity.
fn serialize_double<S: Serializer>(double: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(double.to_bits())
}

fn deserialize_double<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    u64::deserialize(deserializer).map(f64::from_bits)
}

/// A decimal is stored as a string with all digits of its scale.
fn serialize_decimal<S: Serializer>(scale: &u8, halves: &[u64; 2], serializer: S) -> Result<S::Ok, S::Error> {
    let decimal = Value::Decimal(*scale, *halves).as_decimal();
    serializer.collect_str(&decimal.ok_or_else(|| serde::ser::Error::custom("a decimal is too large"))?)
}

fn deserialize_decimal<'de, D: Deserializer<'de>>(deserializer: D) -> Result<(u8, [u64; 2]), D::Error> {
    let decimal = Decimal::parse(&String::deserialize(deserializer)?);
    decimal.map(|decimal| (decimal.scale(), unscaled_halves(decimal))).ok_or_else(|| D::Error::custom("not a decimal"))
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Boolean => f.write_str("BOOLEAN"),
            Type::Integer => f.write_str("INTEGER"),
            Type::BigInt => f.write_str("BIGINT"),
            Type::Double => f.write_str("DOUBLE"),
            Type::Decimal(precision, scale) => write!(f, "DECIMAL({}, {scale})", DIGITS_MAX.min(*precision)),
            Type::String => f.write_str("STRING"),
            Type::Bytes => f.write_str("BYTES"),
            Type::Timestamp => f.write_str("TIMESTAMP"),
            Type::Date => f.write_str("DATE"),
            Type::Time => f.write_str("TIME"),
            Type::TimestampMicros => f.write_str("TIMESTAMP(6)"),
            Type::TimeMicros => f.write_str("TIME(6)"),
            Type::IntervalMicros => f.write_str("INTERVAL(6)"),
            Type::Interval => f.write_str("INTERVAL"),
            Type::Array(data_type) => write!(f, "ARRAY<{data_type}>"),
            Type::Map(key, data_type) => write!(f, "MAP<{key}, {data_type}>"),
            Type::Struct(fields) => {
                f.write_str("STRUCT<")?;
                for (at, (name, data_type)) in fields.iter().enumerate() {
                    write!(f, "{}{name} {data_type}", if at > 0 { ", " } else { "" })?;
                }
                f.write_str(">")
            }
            Type::Null => f.write_str("NULL"),
        }
    }
}
