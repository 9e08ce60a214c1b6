//! Converts stored values to what their logical type means: dates, times, decimals and strings.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Buf;
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use leat_values::logical::{LogicalType, widen_float};

use super::super::profile::is_finite;
use super::super::value::{Typed, Value};
use super::cursor::Stored;
use super::leaf::{Leaf, MILLI_NANOS};
use super::loss::Loss;

const DECIMAL_SCALE_MAX: usize = 160;
const DECIMAL_BYTES_MAX: usize = 64;
const UNIX_EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const UNIX_EPOCH_JULIAN_DAY: i128 = 2_440_588;
const DAY_NANOS: i128 = 86_400_000_000_000;

/// A value, and how it differs from the stored one.
type Conversion = (Value<'static>, Option<Loss>);

const OUT_OF_RANGE: Conversion = (Value::Null, Some(Loss::OutOfRange));

pub(super) fn convert(leaf: &Leaf, stored: Stored<'_>) -> Conversion {
    let conversion = match (stored, leaf.scale) {
        (Stored::Integer(value), Some(scale)) => decimal(leaf, &value.to_be_bytes(), scale),
        (Stored::Bytes(bytes), Some(scale)) => decimal(leaf, bytes, scale),
        (Stored::Integer(value), None) => from_integer(leaf, value),
        (Stored::Bytes(bytes), None) => from_bytes(leaf, bytes),
        (Stored::Boolean(boolean), _) => exact(Typed::bare(boolean.to_string())),
        (Stored::Float(value), _) => float(widen_float(value)),
        (Stored::Double(value), _) => float(value),
        (Stored::Int96(value), _) => {
            let &[low, high, julian_day] = value.data() else { return OUT_OF_RANGE };
            let nanos = (i128::from(high.cast_signed()) << 32) + i128::from(low);
            instant(leaf, (i128::from(julian_day.cast_signed()) - UNIX_EPOCH_JULIAN_DAY) * DAY_NANOS + nanos)
        }
    };
    match conversion {
        (Value::Typed(typed), loss) if leaf.is_parsed => (Value::String(typed.text), loss),
        other => other,
    }
}

/// Like [`convert`], to the value that release 0.3.0 read, whose type is then guessed.
pub(super) fn convert_as_released(leaf: &Leaf, stored: Stored<'_>) -> Conversion {
    let is_invalid_text = matches!(stored, Stored::Bytes(bytes) if str::from_utf8(bytes).is_err());
    let (value, loss) = match (stored, &leaf.logical) {
        (Stored::Float(value), _) => float(value),
        (Stored::Bytes(&[low, high]), LogicalType::Float) => float(float16(u16::from_le_bytes([low, high]))),
        _ => convert(leaf, stored),
    };
    let Some(text) = value.text().map(|text| Cow::<str>::Owned(text.to_owned())) else { return (Value::Null, loss) };
    let value = match leaf.logical {
        LogicalType::Boolean => Value::Boolean(text == "true"),
        LogicalType::Float | LogicalType::Double if !is_finite(&text) => Value::Null,
        LogicalType::Float | LogicalType::Double => Value::Number(text),
        _ if leaf.scale.is_some() || leaf.logical.integer_range().is_some() => Value::Number(text),
        LogicalType::Bytes | LogicalType::Binary(_) if is_invalid_text => {
            return (Value::String(text), Some(Loss::InvalidText));
        }
        _ => Value::String(text),
    };
    (value, loss.filter(|loss| *loss == Loss::InvalidText))
}

fn exact(typed: Typed<'static>) -> Conversion {
    (Value::Typed(typed), None)
}

/// A value that makes its column a `VARCHAR`.
fn misfit(text: String, loss: Loss) -> Conversion {
    (Value::Text(Cow::Owned(text)), Some(loss))
}

/// `Debug` writes the shortest digits that identify the number, with a fraction or an exponent.
fn float(value: impl std::fmt::Debug) -> Conversion {
    let text = format!("{value:?}");
    exact(match text.as_str() {
        "NaN" | "inf" | "-inf" => Typed::quoted(text.replace("inf", "Infinity")),
        _ => Typed::bare(text),
    })
}

fn from_integer(leaf: &Leaf, value: i64) -> Conversion {
    let nanos = i128::from(value) * leaf.unit_nanos;
    match leaf.logical {
        LogicalType::UnsignedInteger => exact(Typed::bare((value as u32).to_string())),
        LogicalType::UnsignedBigInt => exact(Typed::bare(value.cast_unsigned().to_string())),
        LogicalType::Date => instant(leaf, i128::from(value) * DAY_NANOS),
        LogicalType::Time | LogicalType::TimeMicros => match nanos {
            0..DAY_NANOS => instant(leaf, nanos),
            DAY_NANOS => misfit("24:00:00".to_owned(), Loss::Misfit),
            _ => OUT_OF_RANGE,
        },
        LogicalType::Interval => match i64::try_from(nanos / MILLI_NANOS) {
            Ok(millis) => exact(Typed::bare(millis.to_string())),
            Err(_) => misfit((nanos / MILLI_NANOS).to_string(), Loss::Misfit),
        },
        LogicalType::IntervalMicros => {
            let millis = decimal_text(&nanos.to_be_bytes(), 6).trim_end_matches('0').trim_end_matches('.').to_owned();
            (Value::Typed(Typed::bare(millis)), (nanos % 1_000 != 0).then_some(Loss::Nanoseconds))
        }
        _ => match leaf.logical.integer_range() {
            Some((min, max)) if (min..=max).contains(&i128::from(value)) => exact(Typed::bare(value.to_string())),
            None if leaf.logical.data_type().is_timestamp() => instant(leaf, nanos),
            _ => misfit(value.to_string(), Loss::Misfit),
        },
    }
}

/// A date, a time or a timestamp, from the nanoseconds since 1970.
fn instant(leaf: &Leaf, nanos: i128) -> Conversion {
    let datetime = SignedDuration::try_from_nanos_i128(nanos).and_then(|since| UNIX_EPOCH.checked_add(since).ok());
    let Some(datetime) = datetime else { return OUT_OF_RANGE };
    let text = match leaf.logical {
        LogicalType::Date => datetime.date().to_string(),
        LogicalType::Time | LogicalType::TimeMicros => datetime.time().to_string(),
        LogicalType::Timestamp | LogicalType::TimestampMicros => format!("{datetime}Z"),
        _ => datetime.to_string(),
    };
    if datetime.year() < 0 {
        return misfit(text, Loss::Misfit);
    }
    (Value::Typed(Typed::quoted(text)), (nanos % 1_000 != 0).then_some(Loss::Nanoseconds))
}

fn from_bytes(leaf: &Leaf, mut bytes: &[u8]) -> Conversion {
    match (&leaf.logical, bytes.len()) {
        (LogicalType::Uuid, 16) => {
            let hex = format!("{:032x}", bytes.get_u128());
            exact(Typed::quoted([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")))
        }
        (LogicalType::Float, 2) => float(widen_float(float16(bytes.get_u16_le()))),
        (LogicalType::Interval, 12) => {
            let (months, days, millis) = (bytes.get_u32_le(), bytes.get_u32_le(), bytes.get_u32_le());
            let text = format!("P{months}M{days}DT{}.{:03}S", millis / 1000, millis % 1000);
            let total = u64::from(days) * 86_400_000 + u64::from(millis);
            if months == 0 { exact(Typed::encoded(text, total.to_string())) } else { misfit(text, Loss::Months) }
        }
        (logical, _) => {
            let valid = str::from_utf8(bytes).ok();
            let text = valid.map_or_else(|| bytes.escape_ascii().to_string(), str::to_owned);
            if matches!(logical, LogicalType::Bytes | LogicalType::Binary(_)) {
                return exact(Typed::encoded(text, format!("\"{}\"", BASE64.encode(bytes))));
            }
            (Value::Typed(Typed::quoted(text)), valid.is_none().then_some(Loss::InvalidText))
        }
    }
}

fn decimal(leaf: &Leaf, bytes: &[u8], scale: usize) -> Conversion {
    if bytes.len() > DECIMAL_BYTES_MAX || scale > DECIMAL_SCALE_MAX {
        return OUT_OF_RANGE;
    }
    let text = decimal_text(bytes, scale);
    let digits = text.trim_start_matches(['-', '0']).bytes().filter(u8::is_ascii_digit).count();
    match leaf.logical {
        LogicalType::Decimal(precision, _) if digits > usize::from(precision) => misfit(text, Loss::Misfit),
        _ => exact(Typed::bare(text)),
    }
}

/// Formats a big-endian two's complement integer, with its last `scale` digits as the fraction.
fn decimal_text(bytes: &[u8], scale: usize) -> String {
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The digits of the magnitude, least significant first. Negation inverts the bits and adds one.
    let mut digits = Vec::new();
    for (index, &byte) in bytes.iter().enumerate() {
        let is_last = index + 1 == bytes.len();
        let mut carry = if is_negative { u32::from(!byte) + u32::from(is_last) } else { u32::from(byte) };
        for digit in &mut digits {
            carry += *digit * 256;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    }
    digits.resize(digits.len().max(scale + 1), 0);
    let mut text: String = digits.iter().rev().filter_map(|&digit| char::from_digit(digit, 10)).collect();
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if is_negative { format!("-{text}") } else { text }
}

/// Widens an IEEE 754 half-precision number.
fn float16(bits: u16) -> f32 {
    let fraction = f32::from(bits & 0x3ff);
    let magnitude = match i32::from(bits >> 10 & 0x1f) {
        0 => fraction * 2_f32.powi(-24),
        0x1f if fraction == 0.0 => f32::INFINITY,
        0x1f => f32::NAN,
        exponent => (fraction + 1024.0) * 2_f32.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -magnitude } else { magnitude }
}
