//! Parses a record's timestamp from a column or field.
//!
//! An ambiguous time is rejected, and the error names the option that resolves it.

use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};
use leat_values::decimal::{DIGITS_MAX, Decimal};

use crate::terminal::instant::{self, date};

/// Why a field of the input is not a record's timestamp.
#[derive(Debug, thiserror::Error)]
pub(super) enum TimeError {
    #[error("the value is empty")]
    Empty,
    #[error("{value} is not a time")]
    NotAScalar { value: String },
    #[error("{text} is not a timestamp between 1973 and 2286: specify its unit with --time-format ms, or another unit")]
    UnknownUnit { text: String },
    #[error("`{text}`: {error}")]
    OutOfRange { text: String, error: jiff::Error },
    #[error("`{text}` may begin with the day or with the month: specify --time-format dmy or --time-format mdy")]
    AmbiguousOrder { text: String },
    #[error("`{text}` is not a time such as 2013-01-15T13:00Z: specify a pattern with --time-format")]
    Malformed { text: String },
    #[error("`{text}` is not a number of days")]
    NotDays { text: String },
    #[error("{text} is not a spreadsheet date")]
    DaysOutOfRange { text: String },
    #[error("`{text}` is not a numeric timestamp, which --time-format requires")]
    NotANumber { text: String },
    #[error("`{text}` does not match --time-format {pattern}: {error}")]
    PatternMismatch { text: String, pattern: String, error: jiff::Error },
    #[error("`{text}`{meaning} has no time zone: specify --time-zone UTC, or another zone such as Europe/Paris")]
    MissingZone { text: String, meaning: String },
    #[error(transparent)]
    Instant(#[from] instant::InstantError),
}

/// The format and zone for times that do not specify their own.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeParser {
    pub format: Option<Format>,
    /// The zone of times without one.
    pub zone: Option<TimeZone>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Number(Unit),
    Order(date::DayMonthOrder),
    /// Year, month and day, also if the year has two digits.
    YearFirst,
    /// A pattern with the specifiers of `strptime`.
    Pattern(String),
}

/// The unit of a numeric timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Seconds,
    Millis,
    Micros,
    Nanos,
    /// Days since 1899-12-30, in no zone.
    Excel,
}

/// 1970-01-01 as a spreadsheet day number.
const UNIX_EPOCH_EXCEL_DAY: f64 = 25_569.0;

/// Parses the value of `--time-format`.
pub(crate) fn format(text: &str) -> Result<Format, String> {
    Ok(match text {
        "s" => Format::Number(Unit::Seconds),
        "ms" => Format::Number(Unit::Millis),
        "us" => Format::Number(Unit::Micros),
        "ns" => Format::Number(Unit::Nanos),
        "excel" => Format::Number(Unit::Excel),
        "dmy" => Format::Order(date::DayMonthOrder::DayFirst),
        "mdy" => Format::Order(date::DayMonthOrder::MonthFirst),
        "ymd" => Format::YearFirst,
        pattern if pattern.contains('%') => Format::Pattern(pattern.to_owned()),
        _ => return Err("must be s, ms, us, ns, excel, dmy, mdy, ymd, or a pattern such as '%d.%m.%Y %H:%M'".into()),
    })
}

/// Prepends the century, if `text` starts with three numbers of which the first could be a year of
/// two digits, and the last is not a year of four.
pub(super) fn with_century(text: &str) -> Option<String> {
    let mut numbers = text.split(|char: char| !char.is_ascii_digit());
    let (year, month, day) = (numbers.next()?, numbers.next()?, numbers.next()?);
    let is_short = year.len() == 2 && matches!((month.len(), day.len()), (1 | 2, 1 | 2));
    is_short.then(|| format!("{}{text}", if year < "70" { 20 } else { 19 }))
}

/// Parses the value of `--time-zone`.
pub(crate) fn zone(text: &str) -> Result<TimeZone, String> {
    let zone = DateTimeParser::new().parse_time_zone(text);
    zone.map_err(|_| "must be a zone such as UTC, Europe/Paris or -05:00".into())
}

impl TimeParser {
    /// Parses a time into milliseconds since 1970.
    pub(super) fn read(&self, text: &str) -> Result<i64, TimeError> {
        let text = text.trim();
        Ok(instant::check(self.read_signed(text)?, text)?)
    }

    /// Like [`Self::read`], for trimmed text that may be a time before 1970.
    pub(super) fn read_signed(&self, text: &str) -> Result<i64, TimeError> {
        if text.is_empty() {
            return Err(TimeError::Empty);
        }
        let millis = match &self.format {
            Some(Format::Number(unit)) => self.parse_number(text, *unit)?,
            Some(Format::Pattern(pattern)) => self.pattern(text, pattern)?,
            None if is_number(text) => match (date::read_digits(text), infer_unit(text)) {
                (Some(date), _) => self.resolve_local_time(date, text)?,
                (None, Some(unit)) => self.parse_number(text, unit)?,
                (None, None) => {
                    return Err(TimeError::UnknownUnit { text: text.to_owned() });
                }
            },
            None => self.parse_date(text, None)?,
            Some(Format::YearFirst) => self.parse_date(with_century(text).as_deref().unwrap_or(text), None)?,
            Some(Format::Order(order)) => self.parse_date(text, Some(*order))?,
        };
        Ok(millis)
    }

    /// The nanoseconds since 1970, if `text` is a Unix time.
    pub(super) fn unix_nanos(&self, text: &str) -> Option<i128> {
        let unit = match self.format {
            Some(Format::Number(unit)) => unit,
            _ => infer_unit(text).filter(|_| date::read_digits(text).is_none())?,
        };
        let scale = match unit {
            Unit::Seconds => 9,
            Unit::Millis => 6,
            Unit::Micros => 3,
            Unit::Nanos => 0,
            Unit::Excel => return None,
        };
        Decimal::parse_as(text, DIGITS_MAX, scale).map(|(nanos, _)| nanos.unscaled())
    }

    fn parse_date(&self, text: &str, order: Option<date::DayMonthOrder>) -> Result<i64, TimeError> {
        let parsed = match text.contains('[') {
            true => text.parse::<Zoned>().map(|zoned| zoned.timestamp()),
            false => text.parse::<Timestamp>(),
        };
        if let Ok(timestamp) = parsed {
            return Ok(timestamp.as_millisecond());
        }
        match date::read(text, order) {
            Ok(date::ParsedDate { datetime, offset: None }) => self.resolve_local_time(datetime, text),
            Ok(date::ParsedDate { datetime, offset: Some(offset) }) => offset
                .to_timestamp(datetime)
                .map(Timestamp::as_millisecond)
                .map_err(|error| TimeError::OutOfRange { text: text.to_owned(), error }),
            Err(date::DateError::DayOrMonth) => Err(TimeError::AmbiguousOrder { text: text.to_owned() }),
            Err(date::DateError::NotADate) => Err(TimeError::Malformed { text: text.to_owned() }),
        }
    }

    fn parse_number(&self, text: &str, unit: Unit) -> Result<i64, TimeError> {
        let integer = text.parse::<i64>();
        let scaled = |factor: f64| text.parse::<f64>().map(|number| to_millis(number * factor));
        let millis = match (unit, integer) {
            (Unit::Excel, _) => {
                let days = text.parse::<f64>().map_err(|_| TimeError::NotDays { text: text.to_owned() })?;
                let timestamp = Timestamp::from_millisecond(to_millis((days - UNIX_EPOCH_EXCEL_DAY) * 86_400_000.0));
                let timestamp = timestamp.map_err(|_| TimeError::DaysOutOfRange { text: text.to_owned() })?;
                return self.resolve_local_time(TimeZone::UTC.to_datetime(timestamp), text);
            }
            (Unit::Seconds, Ok(seconds)) => seconds.checked_mul(1000),
            (Unit::Millis, Ok(millis)) => Some(millis),
            (Unit::Micros, Ok(micros)) => Some(micros.div_euclid(1000)),
            (Unit::Nanos, Ok(nanos)) => Some(nanos.div_euclid(1_000_000)),
            (Unit::Seconds, Err(_)) => scaled(1e3).ok(),
            (Unit::Millis, Err(_)) => scaled(1.0).ok(),
            (Unit::Micros, Err(_)) => scaled(1e-3).ok(),
            (Unit::Nanos, Err(_)) => scaled(1e-6).ok(),
        };
        millis.ok_or_else(|| TimeError::NotANumber { text: text.to_owned() })
    }

    fn pattern(&self, text: &str, pattern: &str) -> Result<i64, TimeError> {
        let mismatch = |error: jiff::Error| TimeError::PatternMismatch {
            text: text.to_owned(),
            pattern: pattern.to_owned(),
            error,
        };
        let parsed = strtime::parse(pattern, text).map_err(mismatch)?;
        if let Ok(timestamp) = parsed.to_timestamp() {
            return Ok(timestamp.as_millisecond());
        }
        let datetime = parsed.to_datetime().or_else(|_| parsed.to_date().map(DateTime::from)).map_err(mismatch)?;
        self.resolve_local_time(datetime, text)
    }

    fn resolve_local_time(&self, datetime: DateTime, text: &str) -> Result<i64, TimeError> {
        let Some(zone) = &self.zone else {
            let meaning = if is_number(text) { format!(" ({datetime})") } else { String::new() };
            return Err(TimeError::MissingZone { text: text.to_owned(), meaning });
        };
        let zoned = zone.to_zoned(datetime).map_err(|error| TimeError::OutOfRange { text: text.to_owned(), error })?;
        Ok(zoned.timestamp().as_millisecond())
    }
}

fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    [whole, fraction].iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Infers the unit of a number from its magnitude.
fn infer_unit(text: &str) -> Option<Unit> {
    let whole = text.split('.').next().unwrap_or(text);
    match (whole.len(), whole.parse::<i64>().ok()?) {
        (_, ..0) => Some(Unit::Millis),
        (_, 25_569..80_000) => Some(Unit::Excel),
        (9 | 10, _) => Some(Unit::Seconds),
        (12 | 13, _) => Some(Unit::Millis),
        (15 | 16, _) => Some(Unit::Micros),
        (18 | 19, _) => Some(Unit::Nanos),
        _ => None,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "out-of-range floats saturate, to values that are not valid dates")]
fn to_millis(millis: f64) -> i64 {
    millis.round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMESTAMP: i64 = 1_358_254_800_000;

    fn times(form: &str, zone_name: &str) -> TimeParser {
        let format = (!form.is_empty()).then(|| format(form).unwrap());
        TimeParser { format, zone: (!zone_name.is_empty()).then(|| zone(zone_name).unwrap()) }
    }

    #[test]
    fn the_unit_is_inferred_from_the_magnitude() {
        for text in ["1358254800", "1358254800.0", "1358254800000", "1358254800000000", "1358254800000000000"] {
            assert_eq!(times("", "").read(text).ok(), Some(TIMESTAMP), "{text}");
        }
        assert_eq!(times("", "").read("1358254800.25").ok(), Some(TIMESTAMP + 250));
        for text in ["41289.541666666664", "201301151300", "20130115130000", "2013-01-15 13:00", "15.1.2013 13:00"] {
            assert_eq!(times("", "UTC").read(text).ok(), Some(TIMESTAMP), "{text}");
            assert!(
                times("", "").read(text).unwrap_err().to_string().contains("has no time zone: specify --time-zone UTC"),
                "{text}"
            );
        }
        assert_eq!(times("", "America/New_York").read("2013-01-15 08:00").ok(), Some(TIMESTAMP));
        assert_eq!(times("", "-05:00").read("2013-01-15T08:00:00").ok(), Some(TIMESTAMP));
    }

    #[test]
    fn time_format_resolves_ambiguous_times() {
        assert_eq!(times("ms", "").read("5").ok(), Some(5));
        assert_eq!(times("s", "").read("5").ok(), Some(5000));
        assert_eq!(times("us", "").read("5000").ok(), Some(5));
        assert_eq!(times("excel", "UTC").read("25570").ok(), Some(86_400_000));
        assert_eq!(times("dmy", "UTC").read("02/01/1970").ok(), Some(86_400_000));
        assert_eq!(times("mdy", "UTC").read("01/02/1970").ok(), Some(86_400_000));
        assert_eq!(times("%Y week day %j", "UTC").read("1970 week day 002").ok(), Some(86_400_000));
        assert_eq!(times("%d.%m.%Y %H:%M %z", "").read("15.01.2013 08:00 -0500").ok(), Some(TIMESTAMP));
        assert!(format("iso").unwrap_err().contains("must be s, ms"));
        assert!(zone("Paris").unwrap_err().contains("Europe/Paris"));
    }

    #[test]
    fn no_time_is_guessed() {
        for (text, reason) in [
            ("5", "5 is not a timestamp between 1973 and 2286: specify its unit with --time-format ms"),
            ("1,358", "is not a time"),
            ("01/02/2013", "may begin with the day or with the month: specify --time-format dmy"),
            ("2013-01-15", "has no time zone"),
            ("noon", "`noon` is not a time"),
            (" ", "the value is empty"),
            ("-1", "before 1970"),
            ("1969-12-31T23:59:59Z", "before 1970"),
        ] {
            let error = times("", "").read(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
