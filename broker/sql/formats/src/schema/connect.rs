//! The semantic types of Kafka Connect and Debezium, which JSON and Avro mark with the same names.

use leat_schema::avro::binary::trim_sign_extension;
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::expr::time::{self, DAY_MICROS, DAY_MS};
use leat_values::value::{Type, Value};

use super::number::fit_exactly;
use crate::{WarningKind, iso8601};

/// The scale that is inferred for a decimal without one. PostgreSQL gives it to `1.0 / 3`.
const VARIABLE_SCALE: u8 = 20;

/// The size of a decimal that is converted to text, which takes quadratic time. It holds the 1,000
/// digits that PostgreSQL can declare.
const DECIMAL_BYTES_MAX: usize = 512;
const DECIMAL_SCALE_MAX: usize = 16_383;

const MS_NANOS: i128 = 1_000_000;
const DAY_NANOS: i128 = DAY_MS as i128 * MS_NANOS;

/// PostgreSQL's driver represents infinite timestamps by numbers beyond this. Debezium takes them for
/// microseconds, and may divide them to milliseconds.
const INFINITE_TIMESTAMP: u64 = 9_223_372_036_825_200_000;
const INFINITE_MS: [i64; 2] = [9_223_372_036_825_200, -9_223_372_036_832_400];

/// What is left of `infinity` and `-infinity` in the 32 bits of a date, from a snapshot and from the log.
const INFINITE_DATES: [[i64; 2]; 2] = [[-622_191_234, -2_147_472_692], [-625_821_272, -2_147_472_691]];

/// 0001-01-01 and 10000-01-01, in days since 1970.
const FIRST_DAY: i128 = -719_162;
const END_DAY: i128 = 2_932_897;

/// What a value stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Semantic {
    /// Bytes, with the parameter `scale`.
    Decimal,
    /// A struct of `scale` and `value`.
    VariableScaleDecimal,
    Date,
    /// Each has the number of its units in a millisecond.
    Time(i64),
    Timestamp(i64),
    Duration(i64),
    /// These are strings.
    IsoDate,
    IsoTime,
    IsoTimestamp,
    ZonedTime,
    ZonedTimestamp,
    Interval,
    Uuid,
    Json,
}

/// A value of a column, with a warning unless it is exact.
pub(crate) type Converted<T> = (T, Option<WarningKind>);

impl Semantic {
    pub(crate) fn named(name: &str) -> Option<Semantic> {
        Some(match name {
            "org.apache.kafka.connect.data.Decimal" => Semantic::Decimal,
            "io.debezium.data.VariableScaleDecimal" => Semantic::VariableScaleDecimal,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => Semantic::Date,
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => Semantic::Time(1),
            "io.debezium.time.MicroTime" => Semantic::Time(1_000),
            "io.debezium.time.NanoTime" => Semantic::Time(1_000_000),
            "org.apache.kafka.connect.data.Timestamp" | "io.debezium.time.Timestamp" => Semantic::Timestamp(1),
            "io.debezium.time.MicroTimestamp" => Semantic::Timestamp(1_000),
            "io.debezium.time.NanoTimestamp" => Semantic::Timestamp(1_000_000),
            "io.debezium.time.MicroDuration" => Semantic::Duration(1_000),
            "io.debezium.time.NanoDuration" => Semantic::Duration(1_000_000),
            "io.debezium.time.IsoDate" => Semantic::IsoDate,
            "io.debezium.time.IsoTime" => Semantic::IsoTime,
            "io.debezium.time.IsoTimestamp" => Semantic::IsoTimestamp,
            "io.debezium.time.ZonedTime" => Semantic::ZonedTime,
            "io.debezium.time.ZonedTimestamp" => Semantic::ZonedTimestamp,
            "io.debezium.time.Interval" => Semantic::Interval,
            "io.debezium.data.Uuid" => Semantic::Uuid,
            "io.debezium.data.Json" => Semantic::Json,
            _ => return None,
        })
    }

    /// The type that is inferred. The parameters of a `Decimal` take precedence.
    pub(crate) fn data_type(self) -> Type {
        match self {
            Semantic::Decimal | Semantic::VariableScaleDecimal => Type::Decimal(DIGITS_MAX, VARIABLE_SCALE),
            Semantic::Date | Semantic::IsoDate => Type::Date,
            Semantic::Time(1) => Type::Time,
            Semantic::Time(_) | Semantic::IsoTime | Semantic::ZonedTime => Type::TimeMicros,
            Semantic::Timestamp(1) => Type::Timestamp,
            Semantic::Timestamp(_) | Semantic::IsoTimestamp | Semantic::ZonedTimestamp => Type::TimestampMicros,
            Semantic::Duration(_) => Type::IntervalMicros,
            // An `INTERVAL` has no months.
            Semantic::Interval | Semantic::Uuid | Semantic::Json => Type::String,
        }
    }

    /// Whether [`Semantic::convert_int`] or [`Semantic::convert_text`] is for a column of this type.
    pub(crate) fn converts_to(self, column: &Type) -> bool {
        match self {
            Semantic::Date | Semantic::IsoDate => *column == Type::Date || column.is_timestamp(),
            // MySQL's `TIME` is also a duration.
            Semantic::Time(_) => column.is_time_of_day() || matches!(column, Type::Interval | Type::IntervalMicros),
            Semantic::IsoTime | Semantic::ZonedTime => column.is_time_of_day(),
            Semantic::Timestamp(_) | Semantic::IsoTimestamp | Semantic::ZonedTimestamp => column.is_timestamp(),
            Semantic::Duration(_) | Semantic::Interval => matches!(column, Type::Interval | Type::IntervalMicros),
            Semantic::Decimal | Semantic::VariableScaleDecimal | Semantic::Uuid | Semantic::Json => false,
        }
    }

    /// `None` if the number does not fit the column.
    pub(crate) fn convert_int(self, raw: i64, column: &Type) -> Option<Converted<i64>> {
        let nanos = match self {
            Semantic::Date => match INFINITE_DATES.iter().position(|days| days.contains(&raw)) {
                Some(index) => return infinity(index == 0, column),
                None => i128::from(raw) * DAY_NANOS,
            },
            Semantic::Timestamp(units) if is_infinite(raw, units) => return infinity(raw > 0, column),
            Semantic::Time(units) | Semantic::Timestamp(units) | Semantic::Duration(units) => {
                i128::from(raw) * i128::from(1_000_000 / units)
            }
            _ => return None,
        };
        from_nanos(nanos, column)
    }

    /// `None` if the text does not fit the column. Times with a zone are converted to UTC.
    pub(crate) fn convert_text(self, text: &str, column: &Type) -> Option<Converted<i64>> {
        let micros = match self {
            Semantic::Interval => return from_nanos(interval_nanos(text)?, column),
            Semantic::IsoTime | Semantic::ZonedTime if text.starts_with("24:00:00") => DAY_MICROS,
            Semantic::IsoTime | Semantic::ZonedTime => joined_micros("1970-01-01T", text)?.rem_euclid(DAY_MICROS),
            _ if text.eq_ignore_ascii_case("infinity") => return infinity(true, column),
            _ if text.eq_ignore_ascii_case("-infinity") => return infinity(false, column),
            Semantic::IsoDate => timestamp_micros(text.strip_suffix('Z').unwrap_or(text))?,
            _ => timestamp_micros(text)?,
        };
        let has_nanos = time::fraction_digits(text.as_bytes()) > 6;
        from_nanos(i128::from(micros) * 1_000 + i128::from(has_nanos), column)
    }
}

/// Whether a timestamp with this many units in a millisecond stands for `infinity` or `-infinity`.
pub(crate) fn is_infinite(raw: i64, units: i64) -> bool {
    raw.unsigned_abs() >= INFINITE_TIMESTAMP || (units == 1 && INFINITE_MS.contains(&raw))
}

fn from_nanos(nanos: i128, column: &Type) -> Option<Converted<i64>> {
    if column.is_time_of_day() && !(0..DAY_NANOS).contains(&nanos) {
        // PostgreSQL has the time 24:00:00.
        return nearest(DAY_NANOS - 1, column).filter(|_| nanos == DAY_NANOS);
    }
    let unit = match column {
        Type::Date => DAY_NANOS,
        _ if column.is_micros() => 1_000,
        _ => MS_NANOS,
    };
    let value = i64::try_from(nanos.div_euclid(unit)).ok()?;
    let warning = (i128::from(value) * unit != nanos).then_some(WarningKind::DroppedDigits);
    (*column != Type::Date || i32::try_from(value).is_ok()).then_some((value, warning))
}

fn nearest(nanos: i128, column: &Type) -> Option<Converted<i64>> {
    Some((from_nanos(nanos, column)?.0, Some(WarningKind::NearestValue)))
}

fn infinity(is_positive: bool, column: &Type) -> Option<Converted<i64>> {
    nearest(if is_positive { END_DAY * DAY_NANOS - 1 } else { FIRST_DAY * DAY_NANOS }, column)
}

/// Parses the timestamp that two texts make up.
fn joined_micros(start: &str, end: &str) -> Option<i64> {
    let mut buffer = [0; 64];
    let joined = buffer.get_mut(..start.len() + end.len())?;
    joined[..start.len()].copy_from_slice(start.as_bytes());
    joined[start.len()..].copy_from_slice(end.as_bytes());
    iso8601::timestamp_micros(joined)
}

fn timestamp_micros(text: &str) -> Option<i64> {
    iso8601::timestamp_micros(text.as_bytes()).or_else(|| {
        let (text, days) = iso8601::split_expanded_year(text)?;
        iso8601::timestamp_micros(text.as_bytes())?.checked_add(days.checked_mul(DAY_MICROS)?)
    })
}

/// Parses `P0Y0M3DT4H5M6.78S`, unless it has months.
fn interval_nanos(text: &str) -> Option<i128> {
    let (start, seconds) = text.strip_suffix('S')?.split_at(text.rfind('M')? + 1);
    let ms = time::Interval::parse(start).filter(|it| it.months == 0)?.fixed_ms()?;
    Some(i128::from(ms) * MS_NANOS + Decimal::parse_as(seconds, 28, 9)?.0.unscaled())
}

/// Converts a decimal in two's complement to a `DECIMAL`, which may round it, or to a `DOUBLE`, a
/// `STRING` or an integer. `None` if it does not fit.
pub(crate) fn decimal(bytes: &[u8], scale: i32, column: &Type) -> Option<Converted<Value>> {
    let bytes = trim_sign_extension(bytes);
    let sign = bytes.first().map_or(0, |byte| i128::from(byte.cast_signed() >> 7));
    let unscaled = (bytes.len() <= 16).then(|| bytes.iter().fold(sign, |it, &byte| it << 8 | i128::from(byte)));
    let small = unscaled.zip(u8::try_from(scale).ok().filter(|scale| *scale <= DIGITS_MAX));
    if let (&Type::Decimal(precision, scale), Some((unscaled, own_scale))) = (column, small)
        && let Some(fitted) = Decimal::new(unscaled, own_scale).and_then(|it| fit_exactly(it, precision, scale))
    {
        return Some((fitted.into(), None));
    }
    let text = decimal_text(bytes, scale)?;
    let value = match *column {
        Type::Decimal(precision, scale) => {
            let (decimal, is_exact) = Decimal::parse_as(&text, precision, scale)?;
            return Some((decimal.into(), (!is_exact).then_some(WarningKind::NearestValue)));
        }
        Type::Double => Value::Double(text.parse().ok().filter(|it: &f64| it.is_finite())?),
        Type::String => Value::String(text.into()),
        Type::Integer | Type::BigInt => {
            let (decimal, _) = Decimal::parse_as(&text, DIGITS_MAX, 0).filter(|(_, is_exact)| *is_exact)?;
            let int = i64::try_from(decimal.unscaled()).ok();
            Value::Int(int.filter(|int| *column == Type::BigInt || i32::try_from(*int).is_ok())?)
        }
        _ => return None,
    };
    Some((value, None))
}

/// The digits of a decimal in two's complement; `None` if it has too many.
pub(crate) fn decimal_text(bytes: &[u8], scale: i32) -> Option<String> {
    let places = scale.unsigned_abs() as usize;
    if bytes.len() > DECIMAL_BYTES_MAX || places > DECIMAL_SCALE_MAX {
        return None;
    }
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The least significant digit comes first.
    let mut digits: Vec<u8> = Vec::new();
    for (index, &byte) in bytes.iter().enumerate() {
        let mut carry = if is_negative { u32::from(!byte) + u32::from(index + 1 == bytes.len()) } else { byte.into() };
        for digit in &mut digits {
            carry += u32::from(*digit) * 256;
            (*digit, carry) = ((carry % 10) as u8, carry / 10);
        }
        while carry > 0 {
            digits.push((carry % 10) as u8);
            carry /= 10;
        }
    }
    let zeros = if scale < 0 && !digits.is_empty() { places } else { 0 };
    digits.resize(digits.len().max(if scale > 0 { places + 1 } else { 1 }), 0);
    let mut text = String::from(if is_negative { "-" } else { "" });
    text.extend(digits.iter().rev().map(|digit| char::from(b'0' + digit)).chain(std::iter::repeat_n('0', zeros)));
    if scale > 0 {
        text.insert(text.len() - places, '.');
    }
    Some(text)
}
