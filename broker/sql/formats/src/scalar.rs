//! Reads and writes scalar values in JSON and DELIMITED.

use super::{iso8601, micros};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_plan::{Source, TimestampFormat};
use leat_values::decimal::Decimal;
use leat_values::expr::{CastRules, time};
use leat_values::value::{Type, Value};
use std::io::Write as _;

/// How strings and numbers are converted to values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    pub(super) timestamps: TimestampFormat,
    pub(super) casts: CastRules,
    /// A value that cannot be parsed becomes null.
    pub(super) null_on_error: bool,
    /// See [`Source::lossless_json`].
    pub(crate) lossless: bool,
    /// See [`Source::exact_numbers`].
    pub(super) exact_numbers: bool,
    /// See [`Source::expanded_years`].
    pub(super) expanded_years: bool,
}

impl ReadOptions {
    pub(crate) fn new(source: &Source) -> ReadOptions {
        let (timestamps, casts, null_on_error) = (source.timestamps, source.casts, source.null_on_error);
        let (lossless, exact_numbers) = (source.lossless_json, source.exact_numbers);
        ReadOptions { timestamps, casts, null_on_error, lossless, exact_numbers, expanded_years: source.expanded_years }
    }
}

/// Converts a number to the type of its column.
pub(super) fn from_int(int: i64, data_type: &Type, options: ReadOptions) -> Option<Value> {
    match data_type {
        Type::BigInt | Type::Interval => Some(Value::Int(int)),
        Type::Integer => i32::try_from(int).is_ok().then_some(Value::Int(int)),
        Type::Double => Some(Value::Double(int as f64)),
        Type::String => Some(Value::string(&int.to_string())),
        Type::Timestamp | Type::Date | Type::Time => {
            (options.timestamps == TimestampFormat::Number).then_some(Value::Int(int))
        }
        Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros => {
            time::join_micros(from_int(int, &data_type.in_millis(), options)?.as_int()?, 0).map(Value::Int)
        }
        Type::Decimal(..) => decimal(&int.to_string(), data_type, options),
        _ => None,
    }
}

/// Parses a decimal. ksqlDB rejects one with more digits than its type allows; Flink rounds it, and
/// yields null on overflow.
pub(super) fn decimal(text: &str, data_type: &Type, options: ReadOptions) -> Option<Value> {
    let Type::Decimal(precision, scale) = data_type else { return None };
    let rounds = options.casts == CastRules::Flink && !options.exact_numbers;
    match Decimal::parse_as(text, *precision, *scale) {
        Some((decimal, is_exact)) if is_exact || rounds => Some(decimal.into()),
        None if rounds && text.parse::<f64>().is_ok() => Some(Value::Null),
        _ => None,
    }
}

/// Converts a string to the type of its column.
pub(super) fn from_str(text: &str, data_type: &Type, options: ReadOptions) -> Option<Value> {
    let trimmed = text.trim();
    match data_type {
        Type::String => Some(Value::string(text)),
        Type::Date | Type::Timestamp | Type::TimestampMicros
            if options.expanded_years
                && let Some((text, days)) = iso8601::split_expanded_year(trimmed) =>
        {
            let per_day = match data_type {
                Type::Date => 1,
                Type::Timestamp => time::DAY_MS,
                _ => time::DAY_MICROS,
            };
            from_str(&text, data_type, options)?.as_int()?.checked_add(days.checked_mul(per_day)?).map(Value::Int)
        }
        Type::BigInt | Type::Integer | Type::Interval => from_int(trimmed.parse().ok()?, data_type, options),
        Type::Double => {
            let double =
                trimmed.parse().ok().filter(|double: &f64| double.is_finite() || options.casts != CastRules::V1);
            double.map(Value::Double)
        }
        Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros => {
            micros::parse(trimmed, data_type, options.timestamps == TimestampFormat::Number).map(Value::Int)
        }
        Type::Decimal(..) => decimal(trimmed, data_type, options),
        Type::Boolean if trimmed.eq_ignore_ascii_case("true") => Some(Value::Bool(true)),
        Type::Boolean if trimmed.eq_ignore_ascii_case("false") => Some(Value::Bool(false)),
        Type::Bytes => BASE64.decode(trimmed).ok().map(|bytes| Value::Bytes(bytes.into())),
        Type::Timestamp | Type::Date | Type::Time => {
            let iso = if options.lossless { parse_iso_8601(trimmed, data_type) } else { None };
            let has_fractions =
                options.expanded_years && options.timestamps == TimestampFormat::Number && *data_type != Type::Date;
            let floor = || micros::parse_number(trimmed).filter(|_| has_fractions).map(|it| time::split_micros(it).0);
            iso.or_else(|| parse_in_format(trimmed, data_type, options.timestamps)).or_else(floor).map(Value::Int)
        }
        _ => None,
    }
}

fn parse_iso_8601(text: &str, data_type: &Type) -> Option<i64> {
    match data_type {
        Type::Timestamp => iso8601::timestamp(text.as_bytes()),
        Type::Date => iso8601::date(text.as_bytes()),
        _ => time::parse_time(text),
    }
}

/// Parses a timestamp, date or time in the format that its source declares.
fn parse_in_format(text: &str, data_type: &Type, timestamps: TimestampFormat) -> Option<i64> {
    match data_type {
        _ if timestamps == TimestampFormat::Number => text.parse().ok(),
        Type::Timestamp => parse_flink_timestamp(text, timestamps),
        Type::Date => time::parse_date(text),
        _ => time::parse_time(text),
    }
}

/// Parses a timestamp in one of Flink's two formats, which differ in the character between date and
/// time.
fn parse_flink_timestamp(text: &str, timestamps: TimestampFormat) -> Option<i64> {
    let separator = if timestamps == TimestampFormat::Iso { b'T' } else { b' ' };
    if text.as_bytes().get(10) != Some(&separator) {
        return None;
    }
    time::parse_timestamp(text)
}

/// Writes a value that is neither null nor nested. Strings are not quoted.
pub(super) fn write(value: &Value, data_type: &Type, timestamps: TimestampFormat, out: &mut Vec<u8>) {
    let text = match (value, data_type) {
        (Value::Int(int), _) if data_type.is_micros() && !is_json_string(data_type, timestamps) => {
            return drop(write!(out, "{}", micros::to_number(*int)));
        }
        // A key keeps the bytes that it had when every precision was stored in milliseconds.
        (Value::Int(int), Type::TimestampMicros | Type::TimeMicros) if int % time::MICROS_PER_MS == 0 => {
            return write(&Value::Int(int / time::MICROS_PER_MS), &data_type.in_millis(), timestamps, out);
        }
        (Value::Int(int), Type::TimestampMicros) => {
            time::format_timestamp_micros(*int, if timestamps == TimestampFormat::Iso { 'T' } else { ' ' })
        }
        (Value::Int(int), Type::TimeMicros) => time::format_time_micros(*int),
        (Value::Int(ms), Type::Timestamp) if timestamps == TimestampFormat::Iso => time::format_timestamp(*ms, 'T'),
        (Value::Int(ms), Type::Timestamp) if timestamps == TimestampFormat::Sql => time::format_timestamp(*ms, ' '),
        (Value::Int(days), Type::Date) if timestamps != TimestampFormat::Number => time::format_date(*days),
        (Value::Int(ms), Type::Time) if timestamps != TimestampFormat::Number => time::format_time(*ms),
        (Value::String(text), _) => return out.extend_from_slice(text.as_bytes()),
        (Value::Bytes(bytes), _) => BASE64.encode(bytes),
        (Value::Bool(bool), _) => bool.to_string(),
        // Writing to a vector does not fail.
        (Value::Int(int), _) => return drop(write!(out, "{int}")),
        (Value::Double(double), _) if !double.is_finite() => leat_values::expr::format_double(*double),
        (Value::Double(double), _) => return drop(serde_json::to_writer(out, double)),
        (Value::Decimal(..), _) => match value.as_decimal() {
            Some(decimal) => return drop(write!(out, "{}", data_type.without_padding(decimal))),
            None => return,
        },
        _ => return,
    };
    out.extend_from_slice(text.as_bytes());
}

/// Whether a value of this type is written as a JSON string.
pub(super) fn is_json_string(data_type: &Type, timestamps: TimestampFormat) -> bool {
    match data_type {
        Type::String | Type::Bytes => true,
        Type::Timestamp | Type::Date | Type::Time | Type::TimestampMicros | Type::TimeMicros => {
            timestamps != TimestampFormat::Number
        }
        _ => false,
    }
}
