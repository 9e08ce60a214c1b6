//! The KAFKA format: one primitive as Kafka's serializers write it, with big-endian numbers.

use super::error::FormatError;
use super::json::Projection;
use leat_values::decimal::Decimal;
use leat_values::value::{Type, Value};

/// Whether there is a serializer for a type.
pub(super) fn is_supported(data_type: &Type) -> bool {
    use Type::{BigInt, Boolean, Bytes, Decimal, Double, Integer, String};
    matches!(data_type, Integer | BigInt | Double | Decimal(..) | String | Bytes | Boolean) || data_type.is_micros()
}

pub(super) fn read(bytes: &[u8], fields: &Projection, row: &mut [Value]) -> Result<(), FormatError> {
    for field in fields.iter() {
        row[field.row_index] = read_primitive(bytes, &field.data_type)
            .map_err(|reason| FormatError::field_type(&field.name, reason.to_string()))?;
    }
    Ok(())
}

/// Reads one value; `None` if it is invalid.
pub(crate) fn try_read(bytes: &[u8], data_type: &Type) -> Option<Value> {
    read_primitive(bytes, data_type).ok()
}

/// Reads one value.
pub(super) fn read_primitive(bytes: &[u8], data_type: &Type) -> Result<Value, FormatError> {
    let invalid = |_| length_error(bytes, data_type);
    Ok(match data_type {
        Type::Integer => Value::Int(i32::from_be_bytes(bytes.try_into().map_err(invalid)?).into()),
        Type::BigInt | Type::Timestamp => Value::Int(i64::from_be_bytes(bytes.try_into().map_err(invalid)?)),
        Type::Double => Value::Double(f64::from_be_bytes(bytes.try_into().map_err(invalid)?)),
        Type::Decimal(precision, scale) => {
            decimal(bytes, *precision, *scale).ok_or_else(|| length_error(bytes, data_type))?
        }
        Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros => {
            Value::Int(micros(bytes, data_type).ok_or_else(|| length_error(bytes, data_type))?)
        }
        Type::Boolean => match bytes {
            [0] => Value::Bool(false),
            [1] => Value::Bool(true),
            _ => return Err(length_error(bytes, data_type)),
        },
        Type::Bytes => Value::Bytes(bytes.into()),
        _ => {
            let text = std::str::from_utf8(bytes).map_err(|_| FormatError::NotAString { of: data_type.clone() })?;
            Value::string(text)
        }
    })
}

/// Reads a decimal from a string or a double. Kafka has no decimal serializer, so Leat writes
/// decimals as strings. Other producers write doubles.
fn decimal(bytes: &[u8], precision: u8, scale: u8) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok().and_then(|text| Decimal::parse_as(text, precision, scale));
    if let Some((decimal, _)) = text {
        return Some(decimal.into());
    }
    let double = f64::from_be_bytes(bytes.try_into().ok()?);
    Some(Decimal::from_double(double, precision, scale).map_or(Value::Null, Value::from))
}

/// Reads a time from a string, as Leat writes it, or from a long that counts milliseconds.
fn micros(bytes: &[u8], data_type: &Type) -> Option<i64> {
    let text = std::str::from_utf8(bytes).ok().and_then(|text| super::micros::parse(text, data_type, false));
    text.or_else(|| leat_values::expr::time::join_micros(i64::from_be_bytes(bytes.try_into().ok()?), 0))
}

fn length_error(bytes: &[u8], data_type: &Type) -> FormatError {
    FormatError::Length { of: data_type.clone(), length: bytes.len() }
}

/// Writes one value, and nothing for null.
pub(crate) fn write(value: &Value, data_type: &Type, out: &mut Vec<u8>) {
    match (value, data_type) {
        (Value::Decimal(..), _) | (Value::Int(_), Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros) => {
            out.extend_from_slice(leat_values::expr::format_value(value, data_type).as_bytes());
        }
        (Value::Int(int), Type::Integer) => out.extend_from_slice(&(*int as i32).to_be_bytes()),
        (Value::Int(int), _) => out.extend_from_slice(&int.to_be_bytes()),
        (Value::Double(double), _) => out.extend_from_slice(&double.to_be_bytes()),
        (Value::Bool(bool), _) => out.push(u8::from(*bool)),
        (Value::String(text), _) => out.extend_from_slice(text.as_bytes()),
        (Value::Bytes(bytes), _) => out.extend_from_slice(bytes),
        _ => {}
    }
}
