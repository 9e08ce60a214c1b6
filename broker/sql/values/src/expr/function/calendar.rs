//! Arithmetic on dates, times and intervals, as in PostgreSQL and DuckDB.
//!
//! The compiler chooses these overloads by the types of the operands; see [`Semantics::Time`].

use jiff::tz::{Offset, TimeZone};

use super::Parameter::{Any, Double, Integer, Text, Timestamp};
use super::{Arguments, EvalResult, Function, Parameter, Returns, Semantics, double_arg, function, int_arg, str_arg};
use crate::SqlState;
use crate::decimal::Decimal;
use crate::expr::EvalError;
use crate::expr::time::{
    self, DAY_MS, Unit, calendar_field, checked_date, checked_time, month_number, month_start, within_calendar,
};
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    listed(
        &["DATE_PART", "DATEPART"],
        &[Text, Timestamp],
        Returns::BigInt,
        |v| Ok(calendar_field(str_arg(v, 0), time_arg(v, 1)?).map_or(Value::Null, Value::Int)),
        ("DATE_PART('dow', DATE '2026-03-01')", "0"),
    ),
    listed(
        &["DATE_DIFF", "DATEDIFF"],
        &[Text, Timestamp, Timestamp],
        Returns::BigInt,
        date_diff,
        ("DATE_DIFF('month', DATE '2026-01-31', DATE '2026-02-01')", "1"),
    ),
    Function {
        required: 2,
        ..listed(
            &["TIME_BUCKET", "DATE_BIN"],
            &[Any, Timestamp, Timestamp],
            Returns::Timestamp,
            |v| timestamp(Some(bucket(int(v, 0), time_arg(v, 1)?, int(v, 2))?)),
            ("TIME_BUCKET(INTERVAL '15' MINUTE, TIMESTAMP '2026-03-01 12:34:56')", "2026-03-01 12:30:00.000"),
        )
    },
    listed(
        &["MAKE_DATE"],
        &[Integer; 3],
        Returns::Date,
        |v| make_date(v).map(Value::Int),
        ("MAKE_DATE(2026, 3, 1)", "2026-03-01"),
    ),
    listed(
        &["MAKE_TIME"],
        &[Integer, Integer, Double],
        Returns::Time,
        |v| make_time(v, 0).map(Value::Int),
        ("MAKE_TIME(12, 34, 56.5)", "12:34:56.500"),
    ),
    listed(
        &["MAKE_TIMESTAMP"],
        &[Integer, Integer, Integer, Integer, Integer, Double],
        Returns::Timestamp,
        |v| Ok(Value::Int(make_date(v)? * DAY_MS + make_time(v, 3)?)),
        ("MAKE_TIMESTAMP(2026, 3, 1, 12, 34, 56)", "2026-03-01 12:34:56.000"),
    ),
    listed(
        &["LAST_DAY"],
        &[Timestamp],
        Returns::Date,
        |v| Ok(Value::Int(month_start(month_number(time_arg(v, 0)?) + 1) - 1)),
        ("LAST_DAY(DATE '2024-02-10')", "2024-02-29"),
    ),
    listed(
        &["EPOCH"],
        &[Timestamp],
        Returns::Double,
        |v| Ok(Value::Double(int(v, 0) as f64 / 1_000.0)),
        ("EPOCH(TIMESTAMP '1970-01-01 00:01:00.5')", "60.5"),
    ),
    listed(
        &["EPOCH_MS"],
        &[Integer],
        Returns::Timestamp,
        |v| timestamp(int_arg(v, 0)),
        ("EPOCH_MS(1500)", "1970-01-01 00:00:01.500"),
    ),
    internal(&["FROM_SECONDS"], &[Double], |v| timestamp(rounded(double_arg(v, 0) * 1_000.0))),
    internal(&["EXACT_SECONDS"], &[Any], |v| {
        Ok(Decimal::new(i128::from(int(v, 0)) * 1_000, 6).map_or(Value::Null, Value::from))
    }),
    internal(&["ADD_DAYS"], &[Any, Integer], |v| {
        let ms = int(v, 0).checked_add(int(v, 1)).and_then(|days| days.checked_mul(DAY_MS));
        Ok(Value::Int(within_calendar(ms)? / DAY_MS))
    }),
    internal(&["ADD_MONTHS"], &[Timestamp, Integer], |v| timestamp(super::temporal::add_months(int(v, 0), int(v, 1)))),
    internal(&["TIME_OF_DAY"], &[Any], |v| Ok(Value::Int(int(v, 0).rem_euclid(DAY_MS)))),
    internal(&["MONTH_BUCKET"], &[Integer, Timestamp, Timestamp], |v| {
        let month = bucket(int(v, 0), month_number(time_arg(v, 1)?), month_number(int(v, 2)))?;
        timestamp((month >= 0).then(|| month_start(month) * DAY_MS))
    }),
    internal(&["JUSTIFY_HOURS"], &[Any], |v| Ok(Value::Int(int(v, 0)))),
    internal(&["MULTIPLY_INTERVAL"], &[Any, Double], |v| interval(int(v, 0) as f64 * double_arg(v, 1))),
    internal(&["DIVIDE_INTERVAL"], &[Any, Double], |v| match double_arg(v, 1) {
        0.0 => Err(EvalError::of(SqlState::DIVISION_BY_ZERO, "an interval is divided by zero")),
        divisor => interval(int(v, 0) as f64 / divisor),
    }),
    internal(&["ROUND_TIME"], &[Any, Integer, Any], |v| {
        // Halves round away from the origin.
        let (unit, distance) = (int(v, 1).max(1), time_arg(v, 0)? - time_arg(v, 2)?);
        let rounded = int(v, 2) + (distance + distance.signum() * (unit / 2)) / unit * unit;
        check_rounded(rounded, int(v, 2), DAY_MS)?;
        timestamp(Some(rounded))
    }),
    internal(&["AGE_MONTHS"], &[Timestamp; 2], |v| Ok(Value::Int(age(time_arg(v, 0)?, time_arg(v, 1)?, 1).0))),
    internal(&["AGE_REMAINDER"], &[Timestamp; 2], |v| Ok(Value::Int(age(time_arg(v, 0)?, time_arg(v, 1)?, 1).1))),
    internal(&["UTC_TO_LOCAL"], &[Timestamp, Text], |v| {
        let offset = named_zone(str_arg(v, 1))?.to_offset(instant(int(v, 0))?);
        timestamp(Some(int(v, 0) + i64::from(offset.seconds()) * 1_000))
    }),
    internal(&["LOCAL_TO_UTC"], &[Timestamp, Text], |v| {
        // For a time that is skipped or repeated, PostgreSQL takes the later reading.
        let local = Offset::UTC.to_datetime(instant(int(v, 0))?);
        timestamp(named_zone(str_arg(v, 1))?.to_ambiguous_timestamp(local).later().ok().map(|it| it.as_millisecond()))
    }),
];

/// Only a time of day is rounded from the origin 0.
pub(super) fn check_rounded(time: i64, origin: i64, day: i64) -> Result<(), EvalError> {
    if (time, origin) == (day, 0) {
        let message = "the time rounds to 24:00:00, which is not supported; use a higher precision";
        return Err(EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, message));
    }
    Ok(())
}

pub(super) const fn listed(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: fn(Arguments<'_, '_>) -> EvalResult,
    example: (&'static str, &'static str),
) -> Function {
    Function { semantics: Semantics::Time, ..function(names, parameters, result, eval, example) }
}

/// A function that only the compiler names, and whose result type it knows.
pub(super) const fn internal(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    eval: fn(Arguments<'_, '_>) -> EvalResult,
) -> Function {
    listed(names, parameters, Returns::First, eval, ("", ""))
}

pub(super) fn int(values: Arguments<'_, '_>, index: usize) -> i64 {
    int_arg(values, index).unwrap_or(0)
}

pub(super) fn time_arg(values: Arguments<'_, '_>, index: usize) -> Result<i64, EvalError> {
    within_calendar(int_arg(values, index))
}

fn timestamp(ms: Option<i64>) -> EvalResult {
    within_calendar(ms).map(Value::Int)
}

fn rounded(ms: f64) -> Option<i64> {
    (ms.abs() < 9e18).then_some(ms.round_ties_even() as i64)
}

fn interval(ms: f64) -> EvalResult {
    rounded(ms)
        .map(Value::Int)
        .ok_or_else(|| EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, "the interval is out of range"))
}

pub(super) fn bucket(width: i64, value: i64, origin: i64) -> Result<i64, EvalError> {
    if width <= 0 {
        return Err(EvalError::new("the width of a bucket must be positive"));
    }
    Ok(value.saturating_sub(value.saturating_sub(origin).rem_euclid(width)))
}

/// Counts the boundaries of a unit between two times. As in DuckDB, weeks are any seven days.
fn date_diff(values: Arguments<'_, '_>) -> EvalResult {
    let (from, to) = (time_arg(values, 1)?, time_arg(values, 2)?);
    Ok(Value::Int(match Unit::parse(str_arg(values, 0)) {
        Some(Unit::Millis(unit)) if unit > DAY_MS => (to.div_euclid(DAY_MS) - from.div_euclid(DAY_MS)) / 7,
        Some(Unit::Millis(unit)) => to.div_euclid(unit) - from.div_euclid(unit),
        Some(Unit::Months(unit)) => month_number(to) / unit - month_number(from) / unit,
        None => {
            return Err(EvalError::of(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("'{}' is not a time unit", str_arg(values, 0)),
            ));
        }
    }))
}

fn make_date(values: Arguments<'_, '_>) -> Result<i64, EvalError> {
    let (year, month, day) = (int(values, 0), int(values, 1), int(values, 2));
    checked_date(year, month, day).ok_or_else(|| {
        EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, format!("{year}-{month}-{day} is not a valid DATE"))
    })
}

fn make_time(values: Arguments<'_, '_>, first: usize) -> Result<i64, EvalError> {
    let (hour, minute, second) = (int(values, first), int(values, first + 1), double_arg(values, first + 2));
    let time = rounded(second * 1e6).and_then(|micros| checked_time(hour, minute, micros.div_euclid(1_000)));
    time.ok_or_else(|| {
        EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, format!("{hour}:{minute}:{second} is not a valid TIME"))
    })
}

/// The months and the remaining milliseconds since `from`. Days are borrowed from the earlier month.
pub(super) fn age(to: i64, from: i64, units_per_ms: i64) -> (i64, i64) {
    let (first, last, sign) = (from.min(to), from.max(to), (to - from).signum());
    let (day, month_of) = (DAY_MS * units_per_ms, |time: i64| month_number(time.div_euclid(units_per_ms)));
    let within_month = |time: i64| time - month_start(month_of(time)) * day;
    let (month, remainder) = (month_of(first), within_month(last) - within_month(first));
    let borrowed = i64::from(remainder < 0);
    let month_length = (month_start(month + 1) - month_start(month)) * day;
    (sign * (month_of(last) - month - borrowed), sign * (remainder + borrowed * month_length) / units_per_ms)
}

fn instant(ms: i64) -> Result<jiff::Timestamp, EvalError> {
    jiff::Timestamp::from_millisecond(ms)
        .map_err(|_| EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, "the time is out of range"))
}

/// Databases disagree on the sign of an offset, and on daylight saving time in an abbreviation.
fn named_zone(name: &str) -> Result<TimeZone, EvalError> {
    match name {
        _ if name.eq_ignore_ascii_case("UTC") || name.eq_ignore_ascii_case("GMT") => Ok(TimeZone::UTC),
        _ if name.contains('/') => time::zone(name),
        _ => {
            Err(EvalError::new(format!("the time zone '{name}' is ambiguous: use 'UTC' or a name like 'Europe/Paris'")))
        }
    }
}
