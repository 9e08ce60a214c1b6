//! Types as declarations, schemas and files have them. The engine computes with the few [`Type`]s; a
//! [`LogicalType`] also has the width, sign or meaning that a copy of a column has to keep.

mod conform;
mod text;
mod widening;

use serde::{Deserialize, Serialize};

pub use self::text::ParseTypeError;
use crate::postgres::PgType;
use crate::value::Type;

/// The type of a column outside the engine. A variant with the name of a [`Type`] is that type.
///
/// It displays and parses as SQL. `{:#}` quotes the names of all fields, and not only those that
/// need it; `{:.3}` spells out a precision of 3. Stored plans contain the names of the variants.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LogicalType {
    Boolean,
    /// `TINYINT`, computed as `INTEGER`.
    TinyInt,
    /// `SMALLINT`, computed as `INTEGER`.
    SmallInt,
    Integer,
    BigInt,
    /// `TINYINT UNSIGNED`, computed as `INTEGER`.
    UnsignedTinyInt,
    /// `SMALLINT UNSIGNED`, computed as `INTEGER`.
    UnsignedSmallInt,
    /// `INTEGER UNSIGNED`, computed as `BIGINT`.
    UnsignedInteger,
    /// `BIGINT UNSIGNED`, computed as `DECIMAL(20, 0)`.
    UnsignedBigInt,
    /// `FLOAT`: 32 bits, computed as the `DOUBLE` of [`widen_float`].
    Float,
    Double,
    Decimal(u8, u8),
    String,
    /// `UUID`: a `STRING` of hexadecimal digits and hyphens.
    Uuid,
    /// `JSON`: a `STRING` with the text of a document.
    Json,
    Bytes,
    /// `BINARY(n)`: `BYTES` of this length.
    Binary(u32),
    /// `TIMESTAMP`, `TIMESTAMP WITH TIME ZONE`: an instant.
    Timestamp,
    TimestampMicros,
    /// `TIMESTAMP WITHOUT TIME ZONE`: a date and a time of day, computed as if they were in UTC.
    LocalTimestamp,
    /// `TIMESTAMP(6) WITHOUT TIME ZONE`.
    LocalTimestampMicros,
    Date,
    Time,
    TimeMicros,
    Interval,
    IntervalMicros,
    Array(Box<LogicalType>),
    Map(Box<LogicalType>, Box<LogicalType>),
    Struct(Vec<(String, LogicalType)>),
    Null,
    /// A type such as `varchar(3)`, with its modifier. Only expressions have it, and no column.
    Postgres(PgType, i32),
}

impl LogicalType {
    /// The type that the engine computes with.
    pub fn data_type(&self) -> Type {
        match self {
            Self::Boolean => Type::Boolean,
            Self::TinyInt | Self::SmallInt | Self::Integer | Self::UnsignedTinyInt | Self::UnsignedSmallInt => {
                Type::Integer
            }
            Self::BigInt | Self::UnsignedInteger => Type::BigInt,
            Self::UnsignedBigInt => Type::Decimal(20, 0),
            Self::Float | Self::Double => Type::Double,
            Self::Decimal(precision, scale) => Type::Decimal(*precision, *scale),
            Self::String | Self::Uuid | Self::Json => Type::String,
            Self::Bytes | Self::Binary(_) => Type::Bytes,
            Self::Timestamp | Self::LocalTimestamp => Type::Timestamp,
            Self::TimestampMicros | Self::LocalTimestampMicros => Type::TimestampMicros,
            Self::Date => Type::Date,
            Self::Time => Type::Time,
            Self::TimeMicros => Type::TimeMicros,
            Self::Interval => Type::Interval,
            Self::IntervalMicros => Type::IntervalMicros,
            Self::Array(item) => Type::Array(Box::new(item.data_type())),
            Self::Map(key, value) => Type::Map(Box::new(key.data_type()), Box::new(value.data_type())),
            Self::Struct(fields) => Type::Struct(data_types(fields)),
            Self::Null => Type::Null,
            Self::Postgres(pg_type, _) => pg_type.logical_type().data_type(),
        }
    }

    /// Whether it says no more than its [`LogicalType::data_type`].
    pub fn is_plain(&self) -> bool {
        *self == Self::from(self.data_type())
    }

    /// `data_type`, with each part of this type that is computed as the part in its place. Fields
    /// correspond by position.
    pub fn refine(&self, data_type: &Type) -> LogicalType {
        match (self, data_type) {
            (Self::Array(own), Type::Array(item)) => Self::Array(Box::new(own.refine(item))),
            (Self::Map(own_key, own), Type::Map(key, value)) => {
                Self::Map(Box::new(own_key.refine(key)), Box::new(own.refine(value)))
            }
            (Self::Struct(own), Type::Struct(fields)) if own.len() == fields.len() => {
                Self::Struct(own.iter().zip(fields).map(|(own, it)| (it.0.clone(), own.1.refine(&it.1))).collect())
            }
            (Self::LocalTimestampMicros, Type::Timestamp) => Self::LocalTimestamp,
            (Self::LocalTimestamp, Type::TimestampMicros) => Self::LocalTimestampMicros,
            _ if self.data_type() == *data_type => self.clone(),
            _ => data_type.into(),
        }
    }

    /// The nearest type that a column can have.
    pub fn for_column(&self) -> LogicalType {
        self.map_scalars(&|it| if let Self::Postgres(pg_type, _) = it { pg_type.logical_type() } else { it.clone() })
    }

    /// A map type with string keys.
    pub fn string_keyed_map(value_type: impl Into<Box<LogicalType>>) -> LogicalType {
        Self::Map(Box::new(Self::String), value_type.into())
    }

    /// The least and the greatest value of an integer type.
    pub fn integer_range(&self) -> Option<(i128, i128)> {
        Some(match self {
            Self::TinyInt => (i8::MIN.into(), i8::MAX.into()),
            Self::SmallInt => (i16::MIN.into(), i16::MAX.into()),
            Self::Integer => (i32::MIN.into(), i32::MAX.into()),
            Self::BigInt => (i64::MIN.into(), i64::MAX.into()),
            Self::UnsignedTinyInt => (0, u8::MAX.into()),
            Self::UnsignedSmallInt => (0, u16::MAX.into()),
            Self::UnsignedInteger => (0, u32::MAX.into()),
            Self::UnsignedBigInt => (0, u64::MAX.into()),
            _ => return None,
        })
    }

    /// Whether `predicate` holds for it or for a type within it.
    pub fn contains(&self, predicate: &impl Fn(&LogicalType) -> bool) -> bool {
        predicate(self)
            || match self {
                Self::Array(item) => item.contains(predicate),
                Self::Map(key, value) => key.contains(predicate) || value.contains(predicate),
                Self::Struct(fields) => fields.iter().any(|(_, field)| field.contains(predicate)),
                _ => false,
            }
    }

    /// Replaces the scalar types that are computed as `data_type`, at any depth.
    pub fn replacing(&self, data_type: &Type, replacement: &LogicalType) -> LogicalType {
        self.map_scalars(&|it| if it.data_type() == *data_type { replacement.clone() } else { it.clone() })
    }

    /// Replaces the scalar types, at any depth.
    pub fn map_scalars(&self, replace: &impl Fn(&LogicalType) -> LogicalType) -> LogicalType {
        match self {
            Self::Array(item) => Self::Array(Box::new(item.map_scalars(replace))),
            Self::Map(key, value) => {
                Self::Map(Box::new(key.map_scalars(replace)), Box::new(value.map_scalars(replace)))
            }
            Self::Struct(fields) => {
                Self::Struct(fields.iter().map(|(name, field)| (name.clone(), field.map_scalars(replace))).collect())
            }
            scalar => replace(scalar),
        }
    }
}

impl From<&Type> for LogicalType {
    fn from(data_type: &Type) -> LogicalType {
        match data_type {
            Type::Boolean => Self::Boolean,
            Type::Integer => Self::Integer,
            Type::BigInt => Self::BigInt,
            Type::Double => Self::Double,
            Type::Decimal(precision, scale) => Self::Decimal(*precision, *scale),
            Type::String => Self::String,
            Type::Bytes => Self::Bytes,
            Type::Timestamp => Self::Timestamp,
            Type::TimestampMicros => Self::TimestampMicros,
            Type::Date => Self::Date,
            Type::Time => Self::Time,
            Type::TimeMicros => Self::TimeMicros,
            Type::Interval => Self::Interval,
            Type::IntervalMicros => Self::IntervalMicros,
            Type::Array(item) => Self::Array(Box::new(Self::from(&**item))),
            Type::Map(key, value) => Self::Map(Box::new(Self::from(&**key)), Box::new(Self::from(&**value))),
            Type::Struct(fields) => Self::Struct(logical_types(fields)),
            Type::Null => Self::Null,
        }
    }
}

impl From<Type> for LogicalType {
    fn from(data_type: Type) -> LogicalType {
        Self::from(&data_type)
    }
}

/// Fields with the types that the engine computes with.
pub fn data_types(fields: &[(String, LogicalType)]) -> Vec<(String, Type)> {
    fields.iter().map(|(name, field)| (name.clone(), field.data_type())).collect()
}

/// Fields with their plain logical types.
pub fn logical_types(fields: &[(String, Type)]) -> Vec<(String, LogicalType)> {
    fields.iter().map(|(name, field)| (name.clone(), field.into())).collect()
}

/// The double with the shortest decimal form of a float, so that 19.99 stays 19.99. `as f32` returns
/// the same bits. It does not allocate.
pub fn widen_float(float: f32) -> f64 {
    let mut buffer = [0; 32];
    let mut writer = std::io::Cursor::new(&mut buffer[..]);
    let length = serde_json::to_writer(&mut writer, &float).map_or(0, |()| writer.position() as usize);
    let shortest = str::from_utf8(&buffer[..length]).ok().and_then(|text| text.parse::<f64>().ok());
    // Rounding twice can end at the next float.
    shortest.filter(|&double| double as f32 == float).unwrap_or(f64::from(float))
}

/// Whether a float has this value, exactly or in a shortest decimal form. A float can have two: for
/// 2207537.25, [`widen_float`] rounds to the even digit, and the standard library rounds up.
pub fn is_float(double: f64) -> bool {
    let float = double as f32;
    float.is_nan()
        || f64::from(float) == double
        || widen_float(float) == double
        || format!("{float:e}").parse() == Ok(double)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_widened_float_is_short_and_narrows_to_the_same_bits() {
        assert_eq!(widen_float(19.99), 19.99);
        assert!(widen_float(f32::NAN).is_nan());
        let floats = (0..u32::MAX).step_by(400_009).map(f32::from_bits).filter(|float| !float.is_nan());
        for float in floats.chain([7.038531e-26, -0.0, f32::MAX, f32::NEG_INFINITY]) {
            assert_eq!((widen_float(float) as f32).to_bits(), float.to_bits());
        }
    }
}
