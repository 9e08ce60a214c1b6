//! The types that headers declare. Such a type changes only if another header or a value contradicts it,
//! and then to the narrowest one that holds both.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::expr::time::parse_time_micros;
use leat_values::logical::{LogicalType, is_float};
use leat_values::value::{Type, Value};
use serde_json::value::RawValue;

use super::shape::{JsonString, Members, STRUCT_FIELDS_MAX, Shape};
use crate::iso8601;

/// The deepest nesting of a type in SQL.
const DEPTH_MAX: usize = 16;

/// Ordered by their number of values.
const INTEGERS: [LogicalType; 4] =
    [LogicalType::SmallInt, LogicalType::Integer, LogicalType::BigInt, LogicalType::Decimal(20, 0)];

/// Replaces what SQL cannot declare by a type that reads the same JSON.
pub(super) fn declarable(declared: LogicalType, depth: usize) -> LogicalType {
    use LogicalType::{Array, Json, Map, Null, String, Struct};
    let inner = |it: LogicalType| declarable(it, depth + 1);
    match declared {
        Array(_) | Map(..) | Struct(_) if depth >= DEPTH_MAX => Json,
        Array(item) => Array(inner(*item).into()),
        Map(key, item) => match key.data_type() {
            Type::Bytes | Type::Array(_) | Type::Map(..) | Type::Struct(_) => Map(String.into(), inner(*item).into()),
            _ => Map(inner(*key).into(), inner(*item).into()),
        },
        Struct(fields) if fields.is_empty() => Json,
        Struct(fields) => Struct(fields.into_iter().map(|(name, field)| (name, inner(field))).collect()),
        Null => String,
        scalar => scalar,
    }
}

/// Like [`observe`], but returns false instead of turning the whole type into a string.
pub(super) fn try_observe(declared: &mut LogicalType, value: &RawValue) -> bool {
    use LogicalType::{Array, Map, Null, String, Struct};
    let previous = match (&*declared, value.get().bytes().next()) {
        (Null | String, _) | (_, Some(b'n')) | (Array(_), Some(b'[')) | (Map(..) | Struct(_), Some(b'{')) => None,
        _ => Some(declared.clone()),
    };
    observe(declared, value);
    let Some(previous) = previous.filter(|_| *declared == String) else { return true };
    *declared = previous;
    false
}

/// Widens a type to hold a JSON value.
fn observe(declared: &mut LogicalType, value: &RawValue) {
    let json = value.get();
    let members = || serde_json::from_str::<Members<'_>>(json).map(|members| members.0).unwrap_or_default();
    match (&mut *declared, json.bytes().next()) {
        (LogicalType::String | LogicalType::Json, _) | (_, None | Some(b'n')) => {}
        (LogicalType::Array(item), Some(b'[')) => {
            serde_json::from_str::<Vec<&RawValue>>(json).into_iter().flatten().for_each(|it| observe(item, it));
        }
        (LogicalType::Map(key, item), Some(b'{')) => {
            for (JsonString(name), value) in members() {
                if !holds(key, &name) {
                    **key = LogicalType::String;
                }
                observe(item, value);
            }
        }
        (LogicalType::Struct(fields), Some(b'{')) => {
            for (position, (JsonString(name), value)) in members().into_iter().enumerate() {
                let predicted = fields.get(position).filter(|field| field.0 == name).map(|_| position);
                match predicted.or_else(|| fields.iter().position(|field| field.0 == name)) {
                    Some(index) => observe(&mut fields[index].1, value),
                    None if fields.len() < STRUCT_FIELDS_MAX => fields.push((name.into_owned(), guess(value))),
                    None => {}
                }
            }
        }
        (scalar, _) => {
            let string = json.starts_with('"').then(|| serde_json::from_str::<JsonString<'_>>(json).ok()).flatten();
            let needs_string = matches!(scalar, LogicalType::Bytes | LogicalType::Binary(_));
            let text = string.as_ref().map(|it| &*it.0).or((!needs_string).then_some(json));
            if !text.is_some_and(|text| holds(scalar, text)) {
                let other = match (&*scalar, Decimal::parse(json)) {
                    (LogicalType::Decimal(..), Some(it)) => LogicalType::Decimal(it.precision(), it.scale()),
                    (LogicalType::Binary(_), _) => LogicalType::Bytes,
                    (LogicalType::Time, _) => LogicalType::TimeMicros,
                    (LogicalType::Timestamp, _) => LogicalType::TimestampMicros,
                    (LogicalType::LocalTimestamp, _) => LogicalType::LocalTimestampMicros,
                    _ => guess(value),
                };
                let wider = common_type(scalar, &other);
                let fits = *scalar == LogicalType::Null || text.is_some_and(|text| holds(&wider, text));
                *scalar = if fits { wider } else { LogicalType::String };
            }
        }
    }
}

/// Whether widening has changed how the values of a declared type compare or add up.
pub(super) fn is_degraded(declared: &Type, widened: &Type) -> bool {
    match (declared, widened) {
        (Type::Array(a), Type::Array(b)) => is_degraded(a, b),
        (Type::Map(a_key, a), Type::Map(b_key, b)) => is_degraded(a_key, b_key) || is_degraded(a, b),
        (Type::Struct(a), Type::Struct(b)) => a.iter().any(|a| b.iter().any(|b| a.0 == b.0 && is_degraded(&a.1, &b.1))),
        (Type::Struct(a), Type::Map(_, b)) => a.iter().any(|a| is_degraded(&a.1, b)),
        (Type::Null | Type::String, _) => false,
        (_, Type::String) | (Type::Decimal(..), Type::Double) => true,
        _ => false,
    }
}

/// Whether a value can fit the type by accident: text can be valid base64, and a number has no unit.
pub(super) fn has_ambiguous_form(declared: &LogicalType) -> bool {
    matches!(
        declared,
        LogicalType::Bytes | LogicalType::Binary(_) | LogicalType::Interval | LogicalType::IntervalMicros
    )
}

fn guess(value: &RawValue) -> LogicalType {
    let mut shape = Shape::default();
    shape.observe(value, 0);
    shape.logical_type()
}

/// Whether a scalar type has the value of a JSON string, number or boolean.
fn holds(scalar: &LogicalType, text: &str) -> bool {
    if let Some((min, max)) = scalar.integer_range() {
        return text.parse::<i128>().is_ok_and(|int| (min..=max).contains(&int));
    }
    let fits_unit = |micros: i64| micros % 1000 == 0 || scalar.data_type().is_micros();
    match scalar {
        LogicalType::String | LogicalType::Json => true,
        LogicalType::Boolean => text.parse::<bool>().is_ok(),
        LogicalType::Interval => text.parse::<i64>().is_ok(),
        // As with times, the reader drops nanoseconds with a warning.
        LogicalType::IntervalMicros => Decimal::parse_as(text, 22, 6).is_some_and(|it| it.1),
        LogicalType::Double => text.parse::<f64>().is_ok_and(|double| {
            // An integer of another file must keep its digits.
            !text.parse::<i128>().is_ok_and(|int| double as i128 != int && double.to_string() != text)
        }),
        LogicalType::Float => text.parse().is_ok_and(is_float),
        LogicalType::Decimal(precision, scale) => Decimal::parse_as(text, *precision, *scale).is_some_and(|it| it.1),
        LogicalType::Uuid => scalar.conform(&Value::string(text)).is_ok(),
        LogicalType::Bytes => BASE64.decode(text).is_ok(),
        LogicalType::Binary(length) => BASE64.decode(text).is_ok_and(|bytes| bytes.len() == *length as usize),
        LogicalType::Date => iso8601::date(text.as_bytes()).is_some(),
        LogicalType::Time | LogicalType::TimeMicros => parse_time_micros(text).is_some_and(fits_unit),
        _ => scalar.data_type().is_timestamp() && iso8601::timestamp_micros(text.as_bytes()).is_some_and(fits_unit),
    }
}

/// The narrowest type that reads the JSON values of two types. A string reads any.
pub(super) fn common_type(a: &LogicalType, b: &LogicalType) -> LogicalType {
    use LogicalType::{Array, Binary, Bytes, Date, Map, Null, Struct};
    match (a, b) {
        _ if a == b => a.clone(),
        (Null, other) | (other, Null) => other.clone(),
        (Array(a), Array(b)) => Array(common_type(a, b).into()),
        (Map(a_key, a), Map(b_key, b)) => Map(common_type(a_key, b_key).into(), common_type(a, b).into()),
        (Map(key, item), Struct(fields)) | (Struct(fields), Map(key, item)) => {
            let key =
                if fields.iter().all(|field| holds(key, &field.0)) { (**key).clone() } else { LogicalType::String };
            Map(key.into(), fields.iter().fold((**item).clone(), |item, field| common_type(&item, &field.1)).into())
        }
        (Struct(a), Struct(b)) => {
            let mut fields = a.clone();
            for (name, field) in b {
                match fields.iter().position(|existing| existing.0 == *name) {
                    Some(index) => fields[index].1 = common_type(&fields[index].1, field),
                    None => fields.push((name.clone(), field.clone())),
                }
            }
            Struct(fields)
        }
        (Bytes | Binary(_), Bytes | Binary(_)) => Bytes,
        (Date, other) | (other, Date) if other.data_type().is_timestamp() => other.clone(),
        _ => common_time(a, b).or_else(|| common_number(a, b)).unwrap_or(LogicalType::String),
    }
}

fn common_time(a: &LogicalType, b: &LogicalType) -> Option<LogicalType> {
    let (a_type, b_type) = (a.data_type(), b.data_type());
    if !a_type.in_micros().is_micros() || a_type.in_micros() != b_type.in_micros() {
        return None;
    }
    let data_type = if a_type.is_micros() { a_type } else { b_type };
    Some(if b.is_plain() { data_type.into() } else { a.refine(&data_type) })
}

fn common_number(a: &LogicalType, b: &LogicalType) -> Option<LogicalType> {
    if let Some((a_range, b_range)) = a.integer_range().zip(b.integer_range()) {
        let (min, max) = (a_range.0.min(b_range.0), a_range.1.max(b_range.1));
        let holds_both = |it: &LogicalType| it.integer_range().is_none_or(|range| range.0 <= min && max <= range.1);
        return [a.clone(), b.clone()].into_iter().chain(INTEGERS).find(holds_both);
    }
    // The digits before and after the point.
    let digits = |it: &LogicalType| match it {
        LogicalType::Decimal(precision, scale) => Some((precision.saturating_sub(*scale), *scale)),
        _ => it.integer_range().map(|(_, max)| (max.ilog10() as u8 + 1, 0)),
    };
    if let Some((a, b)) = digits(a).zip(digits(b)) {
        let (whole, scale) = (a.0.max(b.0), a.1.max(b.1));
        return (whole + scale <= DIGITS_MAX).then_some(LogicalType::Decimal(whole + scale, scale));
    }
    [a, b].into_iter().all(|it| it.data_type() == Type::Double || digits(it).is_some()).then_some(LogicalType::Double)
}
