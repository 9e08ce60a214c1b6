//! Logical types, and the text of dates and times.

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Map, Value};

use super::{Kind, decimal};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const DAY_NANOS: i64 = 86_400_000_000_000;

/// The meaning of an underlying type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogicalType {
    /// An unscaled value in big-endian two's complement, in a bytes or a fixed.
    Decimal {
        /// The number of digits, at most 1,000. A wider decimal counts as its underlying type.
        precision: usize,
        /// The number of digits after the decimal point.
        scale: usize,
    },
    /// A UUID, in a string or a fixed of 16 bytes.
    Uuid,
    /// Days since 1970.
    Date,
    /// The time since midnight.
    Time(TimeUnit),
    /// The time since 1970 in UTC.
    Timestamp(TimeUnit),
    /// The time since 1970 in an unspecified time zone.
    LocalTimestamp(TimeUnit),
    /// Months, days and milliseconds, in a fixed of 12 bytes.
    Duration,
}

/// The unit of a time or a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimeUnit {
    /// Milliseconds.
    Millis,
    /// Microseconds.
    Micros,
    /// Nanoseconds.
    Nanos,
}

impl TimeUnit {
    /// How many of this unit make a millisecond.
    pub fn per_millisecond(self) -> i64 {
        match self {
            TimeUnit::Millis => 1,
            TimeUnit::Micros => 1_000,
            TimeUnit::Nanos => 1_000_000,
        }
    }
}

impl LogicalType {
    pub(super) fn of(kind: &Kind, properties: &Map<String, Value>) -> Option<LogicalType> {
        let integer = |name: &str| usize::try_from(properties.get(name)?.as_u64()?).ok();
        Some(match (properties.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let precision = integer("precision").filter(|it| (1..=decimal::DIGITS_MAX).contains(it))?;
                let scale = if properties.contains_key("scale") { integer("scale")? } else { 0 };
                let digits_max = match kind {
                    // Each value is padded to the size, which must not be a way to fill memory.
                    Kind::Fixed(fixed) if fixed.size > decimal::DIGITS_MAX => return None,
                    Kind::Fixed(fixed) => (std::f64::consts::LOG10_2 * (8.0 * fixed.size as f64 - 1.0)) as usize,
                    _ => precision,
                };
                (scale <= precision && precision <= digits_max).then_some(LogicalType::Decimal { precision, scale })?
            }
            ("uuid", Kind::String) => LogicalType::Uuid,
            ("uuid", Kind::Fixed(fixed)) if fixed.size == 16 => LogicalType::Uuid,
            ("duration", Kind::Fixed(fixed)) if fixed.size == 12 => LogicalType::Duration,
            ("date", Kind::Int) => LogicalType::Date,
            ("time-millis", Kind::Int) => LogicalType::Time(TimeUnit::Millis),
            ("time-micros", Kind::Long) => LogicalType::Time(TimeUnit::Micros),
            ("timestamp-millis", Kind::Long) => LogicalType::Timestamp(TimeUnit::Millis),
            ("timestamp-micros", Kind::Long) => LogicalType::Timestamp(TimeUnit::Micros),
            ("timestamp-nanos", Kind::Long) => LogicalType::Timestamp(TimeUnit::Nanos),
            ("local-timestamp-millis", Kind::Long) => LogicalType::LocalTimestamp(TimeUnit::Millis),
            ("local-timestamp-micros", Kind::Long) => LogicalType::LocalTimestamp(TimeUnit::Micros),
            ("local-timestamp-nanos", Kind::Long) => LogicalType::LocalTimestamp(TimeUnit::Nanos),
            _ => return None,
        })
    }

    /// The nanoseconds in one unit of a date or a time.
    fn unit_nanos(self) -> Option<i128> {
        match self {
            LogicalType::Date => Some(DAY_NANOS.into()),
            LogicalType::Time(unit) | LogicalType::Timestamp(unit) | LogicalType::LocalTimestamp(unit) => {
                Some((1_000_000 / unit.per_millisecond()).into())
            }
            _ => None,
        }
    }

    /// A date or a time in ISO 8601; `None` beyond the year 9999, or the end of the day.
    pub fn format_time(self, value: i64) -> Option<String> {
        let nanos = i128::from(value) * self.unit_nanos()?;
        let seconds = i64::try_from(nanos / 1_000_000_000).ok()?;
        let time = EPOCH.checked_add(SignedDuration::new(seconds, (nanos % 1_000_000_000) as i32)).ok()?;
        let digits = match time.subsec_nanosecond() {
            0 => 0,
            nanos if nanos % 1_000_000 == 0 => 3,
            nanos if nanos % 1_000 == 0 => 6,
            _ => 9,
        };
        match self {
            LogicalType::Date => Some(time.date().to_string()),
            LogicalType::Time(_) => (time.date() == EPOCH.date()).then(|| format!("{:.digits$}", time.time())),
            LogicalType::Timestamp(_) => Some(format!("{time:.digits$}Z")),
            _ => Some(format!("{time:.digits$}")),
        }
    }

    /// Parses a date or a time in ISO 8601; `None` if any part of it would be lost. A timestamp
    /// without an offset is in UTC.
    pub(super) fn parse_time(self, text: &str) -> Option<i64> {
        let since_epoch = |time: DateTime| time.duration_since(EPOCH).as_nanos();
        // Jiff's parsers of civil types ignore an offset, a time zone, and parts that the type
        // lacks, and read eight digits as a date.
        let nanos = match (self, text.parse::<Timestamp>()) {
            (LogicalType::Timestamp(_), Ok(timestamp)) => timestamp.as_nanosecond(),
            (_, Ok(_)) => return None,
            (LogicalType::Date, _) => {
                since_epoch(text.parse::<Date>().ok().filter(|it| it.to_string() == text)?.into())
            }
            (LogicalType::Time(_), _) => {
                let is_plain = text.contains(':') && text.bytes().all(|it| matches!(it, b'0'..=b':' | b'.'));
                since_epoch(EPOCH.date().to_datetime(text.parse::<Time>().ok().filter(|_| is_plain)?))
            }
            _ => {
                // The last day of the year 9999, a common "never", is beyond Jiff's timestamps.
                let text = text.strip_suffix('Z').filter(|_| matches!(self, LogicalType::Timestamp(_))).unwrap_or(text);
                let is_plain = text.matches('-').count() == 2 + usize::from(text.starts_with('-'));
                since_epoch(text.parse().ok().filter(|_| is_plain && !text.contains(['+', '[']))?)
            }
        };
        let unit = self.unit_nanos()?;
        i64::try_from(nanos / unit).ok().filter(|_| nanos % unit == 0)
    }
}
