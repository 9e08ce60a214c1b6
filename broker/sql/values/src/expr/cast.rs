//! Casts between types.

use super::{EvalError, time};
use crate::decimal::Decimal;
use crate::value::{Type, Value};
use crate::{SqlState, overflow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The result of a cast that does not check its range. It notes an overflow if that is not `exact`.
fn narrowed(exact: i128, result: impl Into<i64>) -> Value {
    let result = result.into();
    Value::Int(if i128::from(result) == exact { result } else { overflow::wrapped(result) })
}

/// The rules for converting values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum CastRules {
    /// Leat's original rules (version 1 of the SQL semantics). They also apply to all implicit
    /// conversions.
    #[default]
    V1,
    /// ksqlDB's rules.
    Ksql,
    /// Flink's rules.
    Flink,
    /// Flink's rules, except that a number that is out of range is an error.
    Standard,
}

/// Casts a value to another type; null stays null.
///
/// # Errors
/// Fails if the value cannot be converted, such as a non-numeric string or a number that is out of
/// range.
pub fn cast(value: &Value, from: &Type, to: &Type) -> Result<Value, EvalError> {
    CastRules::V1.cast(value, from, to)
}

/// Formats a value for display.
pub fn format_value(value: &Value, data_type: &Type) -> String {
    CastRules::V1.text(value, data_type)
}

impl CastRules {
    /// Casts a value to another type; null stays null. A number that overflows a `DECIMAL` becomes
    /// null, except with [`CastRules::Standard`].
    ///
    /// # Errors
    /// See [`cast`].
    pub fn cast(self, value: &Value, from: &Type, to: &Type) -> Result<Value, EvalError> {
        if value.is_null() || from == to {
            return Ok(value.clone());
        }
        match (value, from, to) {
            (_, _, Type::String) => Ok(Value::String(self.text(value, from).into())),
            (Value::String(text), ..) => self.cast_string(text, to),
            (Value::Int(int), ..) if from.is_micros() || to.is_micros() => self.cast_micros(*int, from, to),
            (Value::Int(days), Type::Date, Type::Timestamp) => Ok(Value::Int(days.saturating_mul(time::DAY_MS))),
            (Value::Int(ms), Type::Timestamp, Type::Date) => Ok(Value::Int(ms.div_euclid(time::DAY_MS))),
            (Value::Int(ms), Type::Timestamp, Type::Time) => Ok(Value::Int(ms.rem_euclid(time::DAY_MS))),
            (Value::Int(_) | Value::Double(_) | Value::Decimal(..), ..) => self.cast_number(value, to),
            (Value::Bool(bool), _, _) => self.cast_number(&Value::Int((*bool).into()), to),
            (Value::Array(values), Type::Array(from), Type::Array(to)) => {
                values.iter().map(|value| self.cast(value, from, to)).collect::<Result<_, _>>().map(Value::Array)
            }
            (Value::Map(entries), Type::Map(from_key, from), Type::Map(to_key, to)) => {
                let entry = |(key, value): &(Box<str>, Value)| {
                    Ok((self.cast_map_key(key, from_key, to_key)?, self.cast(value, from, to)?))
                };
                let entries = entries.iter().map(entry).collect::<Result<BTreeMap<_, _>, _>>()?;
                Ok(Value::Map(entries.into_iter().collect()))
            }
            (Value::Struct(values), Type::Struct(from), Type::Struct(to)) => {
                let field = |(index, (name, to)): (usize, &(String, Type))| {
                    // Flink's rows are converted by position.
                    let source_index = if self.follows_flink() {
                        Some(index)
                    } else {
                        from.iter().position(|(source_index, _)| source_index == name)
                    };
                    match source_index.and_then(|source_index| values.get(source_index).zip(from.get(source_index))) {
                        Some((value, (_, from))) => self.cast(value, from, to),
                        None => Ok(Value::Null),
                    }
                };
                to.iter().enumerate().map(field).collect::<Result<_, _>>().map(Value::Struct)
            }
            _ => Ok(value.clone()),
        }
    }

    /// Casts from or to a type with microseconds, by way of milliseconds. A `BIGINT` therefore
    /// counts milliseconds for either precision.
    fn cast_micros(self, int: i64, from: &Type, to: &Type) -> Result<Value, EvalError> {
        let (whole, rest) = if from.is_micros() { time::split_micros(int) } else { (int, 0) };
        match self.cast(&Value::Int(whole), &from.in_millis(), &to.in_millis())? {
            Value::Int(ms) if to.is_micros() => {
                time::join_micros(ms, rest).map(Value::Int).ok_or_else(|| out_of_range(&int, to))
            }
            value => Ok(value),
        }
    }

    fn follows_flink(self) -> bool {
        matches!(self, CastRules::Flink | CastRules::Standard)
    }

    /// Casts a map key, which is stored as a string, to another key type.
    fn cast_map_key(self, key: &str, from: &Type, to: &Type) -> Result<Box<str>, EvalError> {
        if from == to || *to == Type::String {
            return Ok(key.into());
        }
        let value = cast(&Value::string(key), &Type::String, from)?;
        Ok(format_value(&self.cast(&value, from, to)?, to).into())
    }

    /// Casts a number to another numeric type or to a boolean.
    fn cast_number(self, value: &Value, to: &Type) -> Result<Value, EvalError> {
        match (value, to) {
            (_, Type::Integer | Type::BigInt | Type::Decimal(..)) if self == CastRules::Standard => to_exact(value, to),
            (_, Type::Boolean) => Ok(Value::Bool(value.as_double() != Some(0.0))),
            (_, Type::Double) => Ok(value.as_double().map_or(Value::Null, Value::Double)),
            (_, Type::Decimal(precision, scale)) => {
                Ok(to_decimal(value, *precision, *scale).unwrap_or_else(overflow::null))
            }
            (Value::Double(double), Type::Integer | Type::BigInt) if self == CastRules::V1 => to_integer(*double, to),
            // As in Java: a double saturates, and an integer loses its high bits.
            (Value::Double(double), Type::Integer) => Ok(narrowed(*double as i128, *double as i32)),
            (Value::Double(double), Type::BigInt) => Ok(narrowed(*double as i128, *double as i64)),
            (Value::Decimal(..), Type::Integer) => Ok(narrowed(truncated(value), truncated(value) as i32)),
            (Value::Decimal(..), Type::BigInt) => Ok(narrowed(truncated(value), truncated(value) as i64)),
            (Value::Int(int), Type::Integer) if self != CastRules::V1 => Ok(narrowed((*int).into(), *int as i32)),
            (Value::Int(int), Type::Integer) if i32::try_from(*int).is_err() => Err(out_of_range(int, to)),
            _ => Ok(value.clone()),
        }
    }

    fn cast_string(self, text: &str, to: &Type) -> Result<Value, EvalError> {
        let trimmed = text.trim();
        let invalid =
            || EvalError::of(SqlState::of_invalid_text(text, to), format!("'{}' is not a valid {to}", shorten(text)));
        let parse_integer = |trimmed: &str| match self {
            // Flink takes the integer part of a number.
            CastRules::Flink | CastRules::Standard => {
                Decimal::parse(trimmed).and_then(|decimal| i64::try_from(decimal.truncated()).ok())
            }
            _ => trimmed.parse::<i64>().ok(),
        };
        match to {
            Type::Boolean => self.parse_bool(trimmed).map(Value::Bool).ok_or_else(invalid),
            Type::Integer => {
                parse_integer(trimmed).filter(|int| i32::try_from(*int).is_ok()).map(Value::Int).ok_or_else(invalid)
            }
            Type::BigInt => parse_integer(trimmed).map(Value::Int).ok_or_else(invalid),
            Type::Double => match trimmed.parse::<f64>() {
                Ok(double) if double.is_finite() => Ok(Value::Double(double)),
                _ if self == CastRules::Standard => parse_non_finite(trimmed).map(Value::Double).ok_or_else(invalid),
                _ => Err(invalid()),
            },
            Type::Decimal(precision, scale) => {
                Decimal::parse_as(trimmed, *precision, *scale).map(|(decimal, _)| decimal.into()).ok_or_else(invalid)
            }
            Type::Bytes if self.follows_flink() => Ok(Value::Bytes(text.as_bytes().into())),
            Type::Bytes => BASE64.decode(trimmed).map(|bytes| Value::Bytes(bytes.into())).map_err(|_| invalid()),
            Type::Timestamp => time::parse_timestamp(trimmed).map(Value::Int).ok_or_else(invalid),
            Type::TimestampMicros => time::parse_timestamp_micros(trimmed).map(Value::Int).ok_or_else(invalid),
            Type::TimeMicros => time::parse_time_micros(trimmed).map(Value::Int).ok_or_else(invalid),
            Type::Date => time::parse_date(trimmed).map(Value::Int).ok_or_else(invalid),
            Type::Time => time::parse_time(trimmed).map(Value::Int).ok_or_else(invalid),
            _ => Err(invalid()),
        }
    }

    fn parse_bool(self, text: &str) -> Option<bool> {
        let is_one_of = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
        match self {
            CastRules::V1 if is_one_of(&["true"]) => Some(true),
            CastRules::V1 if is_one_of(&["false"]) => Some(false),
            CastRules::V1 => None,
            // ksqlDB treats every string that does not parse as true as false.
            CastRules::Ksql => Some(parse_bool(text) == Some(true)),
            CastRules::Flink | CastRules::Standard if is_one_of(&["t", "true", "y", "yes", "1"]) => Some(true),
            CastRules::Flink | CastRules::Standard if is_one_of(&["f", "false", "n", "no", "0"]) => Some(false),
            CastRules::Flink | CastRules::Standard => None,
        }
    }

    /// Formats a value as a string.
    pub fn text(self, value: &Value, data_type: &Type) -> String {
        let is_flink = self.follows_flink();
        match (value, data_type) {
            (Value::Null, _) if is_flink => "NULL".to_owned(),
            (Value::Null, _) => "null".to_owned(),
            (Value::Bool(bool), _) if is_flink => bool.to_string().to_uppercase(),
            (Value::Bool(bool), _) => bool.to_string(),
            (Value::Int(ms), Type::Timestamp) => {
                time::format_timestamp(*ms, if self == CastRules::Ksql { 'T' } else { ' ' })
            }
            (Value::Int(micros), Type::TimestampMicros) => {
                time::format_timestamp_micros(*micros, if self == CastRules::Ksql { 'T' } else { ' ' })
            }
            (Value::Int(micros), Type::TimeMicros) => time::format_time_micros(*micros),
            (Value::Int(days), Type::Date) => time::format_date(*days),
            (Value::Int(ms), Type::Time) => self.time_of_day(*ms),
            (Value::Int(micros), Type::IntervalMicros) => {
                Decimal::new((*micros).into(), 3).map_or(String::new(), |ms| ms.trimmed(0).to_string())
            }
            (Value::Int(int), _) => int.to_string(),
            (Value::Double(double), _) if self == CastRules::V1 => serde_json::to_string(double).unwrap_or_default(),
            (Value::Double(double), _) => format_double(*double),
            (Value::Decimal(..), _) => {
                value.as_decimal().map_or(String::new(), |it| data_type.without_padding(it).to_string())
            }
            (Value::String(text), _) => text.to_string(),
            (Value::Bytes(bytes), _) => String::from_utf8_lossy(bytes).into_owned(),
            (Value::Array(values), Type::Array(data_type)) => {
                format!("[{}]", values.iter().map(|value| self.text(value, data_type)).collect::<Vec<_>>().join(", "))
            }
            (Value::Map(entries), Type::Map(_, data_type)) => {
                let entries = entries.iter().map(|(key, value)| format!("{key}={}", self.text(value, data_type)));
                format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
            }
            (Value::Struct(values), Type::Struct(fields)) if is_flink => {
                let values = fields.iter().zip(values).map(|((_, data_type), value)| self.text(value, data_type));
                format!("({})", values.collect::<Vec<_>>().join(", "))
            }
            (Value::Struct(values), Type::Struct(fields)) => {
                // ksqlDB omits null fields.
                let included = fields.iter().zip(values).filter(|(_, value)| self == CastRules::V1 || !value.is_null());
                let fields =
                    included.map(|((name, data_type), value)| format!("{name}={}", self.text(value, data_type)));
                format!("Struct{{{}}}", fields.collect::<Vec<_>>().join(","))
            }
            _ => String::new(),
        }
    }

    fn time_of_day(self, ms: i64) -> String {
        let text = time::format_time(ms);
        let seconds = text.split('.').next().unwrap_or_default();
        match self {
            CastRules::V1 => text,
            // Java omits the seconds if they are zero.
            CastRules::Ksql => seconds.strip_suffix(":00").unwrap_or(seconds).to_owned(),
            CastRules::Flink | CastRules::Standard => text.strip_suffix(".000").unwrap_or(&text).to_owned(),
        }
    }

    /// Whether values of one type can be cast to another at all.
    pub fn can_cast(self, from: &Type, to: &Type) -> bool {
        use Type::{
            Array, BigInt, Boolean, Bytes, Date, Decimal, Double, Integer, Interval, Map, Null, String, Struct, Time,
            Timestamp,
        };
        match (from, to) {
            (a, b) if a == b => true,
            (Null, _) => true,
            _ if from.is_micros() || to.is_micros() => self.can_cast(&from.in_millis(), &to.in_millis()),
            (Array(from), Array(to)) => self.can_cast(from, to),
            (Map(from_key, from), Map(to_key, to)) => self.can_cast(from_key, to_key) && self.can_cast(from, to),
            (Struct(from), Struct(to)) if self.follows_flink() => {
                from.len() == to.len() && from.iter().zip(to).all(|((_, from), (_, to))| self.can_cast(from, to))
            }
            (Struct(from), Struct(to)) => to.iter().all(|(name, to)| {
                from.iter().find(|(from_name, _)| from_name == name).is_none_or(|(_, from)| self.can_cast(from, to))
            }),
            (String, Bytes) => true,
            (Bytes, String) => self.follows_flink(),
            (_, Interval | Null | Bytes) | (Interval | Bytes, _) => false,
            (_, String) => true,
            (String, Boolean | Integer | BigInt | Double | Decimal(..) | Timestamp | Date | Time) => true,
            (Integer | BigInt | Double | Decimal(..), Integer | BigInt | Double | Decimal(..)) => true,
            (Boolean, Integer | BigInt | Double | Decimal(..)) | (Integer | BigInt | Double | Decimal(..), Boolean) => {
                self.follows_flink()
            }
            (Timestamp, BigInt | Date | Time) | (BigInt | Date, Timestamp) => true,
            _ => false,
        }
    }
}

/// Parses a boolean in a statement: `true`, `yes`, `false`, `no`, or a prefix of one of them.
pub fn parse_bool(text: &str) -> Option<bool> {
    let text = text.trim().to_ascii_lowercase();
    let is_prefix_of = |words: [&str; 2]| !text.is_empty() && words.iter().any(|word| word.starts_with(&text));
    if is_prefix_of(["true", "yes"]) { Some(true) } else { is_prefix_of(["false", "no"]).then_some(false) }
}

fn truncated(value: &Value) -> i128 {
    value.as_decimal().map_or(0, Decimal::truncated)
}

/// Formats a double as Java does, and therefore ksqlDB and Flink: with an exponent from 10^7 up and
/// below 0.001.
pub fn format_double(double: f64) -> String {
    if double.is_infinite() {
        return if double > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    if double.is_nan() || double == 0.0 || (1e-3..1e7).contains(&double.abs()) {
        return format!("{double:?}");
    }
    let text = format!("{double:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    format!("{digits}{}E{exponent}", if digits.contains('.') { "" } else { ".0" })
}

/// Parses `NaN`, `Infinity` or `inf`, but no number that merely overflows.
pub(super) fn parse_non_finite(text: &str) -> Option<f64> {
    let double = text.parse::<f64>().ok().filter(|_| !text.bytes().any(|byte| byte.is_ascii_digit()))?;
    Some(if double.is_nan() { f64::NAN } else { double })
}

/// Casts a number to an integer or a decimal, which must hold it.
fn to_exact(value: &Value, to: &Type) -> Result<Value, EvalError> {
    let result = match (value, to) {
        (Value::Decimal(..), Type::Integer) => i32::try_from(truncated(value)).ok().map(|int| Value::Int(int.into())),
        (Value::Decimal(..), Type::BigInt) => i64::try_from(truncated(value)).ok().map(Value::Int),
        (_, Type::Decimal(precision, scale)) => to_decimal(value, *precision, *scale),
        _ => CastRules::V1.cast_number(value, to).ok(),
    };
    result.ok_or_else(|| out_of_range(&CastRules::Flink.text(value, &Type::Double), to))
}

fn to_decimal(value: &Value, precision: u8, scale: u8) -> Option<Value> {
    match value {
        Value::Double(double) => Decimal::from_double(*double, precision, scale).map(Value::from),
        _ => value.as_decimal()?.fit(precision, scale).map(Value::from),
    }
}

fn to_integer(double: f64, to: &Type) -> Result<Value, EvalError> {
    let whole = double.trunc();
    let fits = match to {
        Type::Integer => (-2_147_483_648.0..=2_147_483_647.0).contains(&whole),
        // The upper bound is the largest double below 2^63.
        _ => (-9_223_372_036_854_775_808.0..=9_223_372_036_854_774_784.0).contains(&whole),
    };
    if fits { Ok(Value::Int(whole as i64)) } else { Err(out_of_range(&double, to)) }
}

fn out_of_range(value: &dyn std::fmt::Display, to: &Type) -> EvalError {
    EvalError::of(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{value} is out of range for {to}"))
}

/// Truncates a string for use in error messages.
pub fn shorten(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
