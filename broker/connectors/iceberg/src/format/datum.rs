//! The values of a table's rows. They are SQL's [`Value`]s, but in Iceberg's units: times have
//! microseconds, a UUID is bytes, and a map is an array of structs of a key and a value.

use std::cmp::Ordering;

use leat_schema::avro::binary::{put_bytes, put_len, put_long, trim_sign_extension};
use leat_values::decimal::Decimal;
use leat_values::value::Value;

use super::schema::Type;

/// A value for each field of a schema.
pub(crate) type Row = Vec<Value>;

/// A column has no bounds if one would be longer.
const BOUND_BYTES_MAX: usize = 128;

pub(crate) fn decimal(unscaled: i128, scale: u8) -> Option<Value> {
    Decimal::new(unscaled, scale).map(Value::from)
}

pub(crate) fn unscaled(value: &Value) -> i128 {
    value.as_decimal().map_or(0, Decimal::unscaled)
}

pub(crate) fn as_bytes(value: &Value) -> Option<&[u8]> {
    match value {
        Value::String(text) => Some(text.as_bytes()),
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// Iceberg's binary form of a single primitive value.
pub(crate) fn to_binary(value: &Value, data_type: &Type) -> Vec<u8> {
    match (value, data_type) {
        (Value::Bool(value), _) => vec![u8::from(*value)],
        (Value::Int(value), Type::Int | Type::Date) => (*value as i32).to_le_bytes().into(),
        (Value::Int(value), _) => value.to_le_bytes().into(),
        (Value::Double(value), Type::Float) => (*value as f32).to_le_bytes().into(),
        (Value::Double(value), _) => value.to_le_bytes().into(),
        (Value::Decimal(..), _) => trim_sign_extension(&unscaled(value).to_be_bytes()).into(),
        _ => as_bytes(value).unwrap_or_default().into(),
    }
}

/// Appends bytes that are equal if the values of a type are.
pub(crate) fn put_key(out: &mut Vec<u8>, value: &Value) {
    out.push(u8::from(!value.is_null()));
    match value {
        Value::Bool(value) => out.push(u8::from(*value)),
        Value::Int(value) => put_long(out, *value),
        Value::Double(value) => out.extend(if value.is_nan() { f64::NAN } else { *value }.to_le_bytes()),
        Value::Decimal(..) => out.extend(unscaled(value).to_le_bytes()),
        Value::String(text) => put_bytes(out, text.as_bytes()),
        Value::Bytes(bytes) => put_bytes(out, bytes),
        Value::Array(values) | Value::Struct(values) => {
            put_len(out, values.len());
            values.iter().for_each(|value| put_key(out, value));
        }
        Value::Null | Value::Map(_) => {}
    }
}

pub(crate) fn key_of<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut key = Vec::new();
    values.into_iter().for_each(|value| put_key(&mut key, value));
    key
}

#[inline(always)]
fn compare(one: &Value, other: &Value) -> Ordering {
    match (one, other) {
        (Value::Int(one), Value::Int(other)) => one.cmp(other),
        (Value::Double(one), Value::Double(other)) => one.total_cmp(other),
        (Value::Bool(one), Value::Bool(other)) => one.cmp(other),
        (Value::Decimal(..), _) => unscaled(one).cmp(&unscaled(other)),
        _ => as_bytes(one).cmp(&as_bytes(other)),
    }
}

/// What readers use to skip the values of a primitive type.
#[derive(Debug, Clone, Default)]
pub(crate) struct Statistics {
    pub(crate) null_count: i64,
    pub(crate) nan_count: i64,
    /// Of the other values.
    range: Option<[Value; 2]>,
}

impl Statistics {
    pub(crate) fn add<'a>(&mut self, values: impl IntoIterator<Item = &'a Value>) {
        let mut range = self.range.as_ref().map(<[Value; 2]>::each_ref);
        for value in values {
            match (value, &mut range) {
                (Value::Null, _) => self.null_count += 1,
                (Value::Double(value), _) if value.is_nan() => self.nan_count += 1,
                (_, None) => range = Some([value, value]),
                (_, Some([_, upper])) if compare(value, upper).is_gt() => *upper = value,
                (_, Some([lower, _])) if compare(value, lower).is_lt() => *lower = value,
                _ => {}
            }
        }
        self.range = range.map(|range| range.map(Value::clone));
    }

    /// The least and the greatest value.
    pub(crate) fn bounds(&self, data_type: &Type) -> Option<[Vec<u8>; 2]> {
        self.range.as_ref().map(|range| range.each_ref().map(|value| to_binary(value, data_type)))
    }

    pub(crate) fn short_bounds(&self, data_type: &Type) -> Option<[Vec<u8>; 2]> {
        self.bounds(data_type).filter(|bounds| bounds.iter().all(|it| it.len() <= BOUND_BYTES_MAX))
    }
}
