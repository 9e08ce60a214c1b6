//! Functions on times that count microseconds. For all others, the compiler passes the millisecond
//! of such a time, and puts the further digits back with `WITH_MICROS`.

use super::Parameter::{Any, Integer, Text, Timestamp};
use super::calendar::{bucket, check_rounded, int, internal, listed};
use super::time_text::{TRY_FUNCTIONS, mismatch, parse, strictly, with_pattern};
use super::{Arguments, EvalResult, Function, Returns, str_arg, string_result};
use crate::SqlState;
use crate::decimal::Decimal;
use crate::expr::time::{self, DAY_MICROS, Interval, Template, split_micros, trim_fraction, within_calendar};
use crate::expr::{EvalError, TimeFormat, shorten};
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    listed(
        &["EPOCH_US"],
        &[Timestamp],
        Returns::BigInt,
        |v| Ok(Value::Int(int(v, 0))),
        ("EPOCH_US(TIMESTAMP '1970-01-01 00:00:01.000002')", "1000002"),
    ),
    listed(
        &["EPOCH_NS"],
        &[Timestamp],
        Returns::BigInt,
        |v| {
            let nanos = int(v, 0).checked_mul(1_000).map(Value::Int);
            nanos.ok_or_else(|| EvalError::new("nanoseconds overflow BIGINT after 292 years: use EPOCH_US"))
        },
        ("EPOCH_NS(TIMESTAMP '1970-01-01 00:00:01.000002')", "1000002000"),
    ),
    // The second argument is the digit of a second that the number counts.
    internal(&["FROM_EPOCH"], &[Any, Integer], |v| {
        let number = v[0].as_decimal().zip(u32::try_from(int(v, 1)).ok());
        timestamp(number.and_then(|(number, digits)| time::decimal_to_micros(number, digits)))
    }),
    // A millisecond, with the last three digits of the second argument.
    internal(&["WITH_MICROS"], &[Any; 2], |v| {
        let micros = time::join_micros(int(v, 0), split_micros(int(v, 1)).1);
        micros
            .map(Value::Int)
            .ok_or_else(|| EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, "the time is out of range"))
    }),
    internal(&["MICROS_OF_TEXT"], &[Text], |v| Ok(Value::Int(time::micros_of_ms(str_arg(v, 0).as_bytes())))),
    // A millisecond, with the further digits of its text. The third argument is the greatest result.
    internal(&["WITH_ROUNDED_MICROS"], &[Any, Text, Any], |v| {
        let text = str_arg(v, 1);
        let rest = time::micros_of_ms(text.as_bytes()) + i64::from(time::rounds_up(text));
        let micros = time::join_micros(int(v, 0), rest).filter(|micros| *micros <= int(v, 2));
        micros.map(Value::Int).ok_or_else(|| {
            EvalError::of(
                SqlState::DATETIME_FIELD_OVERFLOW,
                format!("'{}' is out of range once it is rounded", shorten(text)),
            )
        })
    }),
    internal(&["MICROS_TO_DECIMAL"], &[Any, Integer], |v| {
        let scale = u8::try_from(int(v, 1)).ok();
        Ok(scale.and_then(|scale| Decimal::new(int(v, 0).into(), scale)).map_or(Value::Null, Value::from))
    }),
    internal(&["AGE_MONTHS_MICROS"], &[Any; 2], |v| Ok(Value::Int(age(v)?.0))),
    internal(&["AGE_REMAINDER_MICROS"], &[Any; 2], |v| Ok(Value::Int(age(v)?.1))),
    internal(&["TIME_BUCKET_MICROS"], &[Any; 3], |v| timestamp(Some(bucket(int(v, 0), int(v, 1), int(v, 2))?))),
    internal(&["ROUND_TIME_MICROS"], &[Any, Integer, Any], |v| {
        // Halves round away from the origin.
        let [time, unit, origin] = [int(v, 0), int(v, 1).max(1), int(v, 2)].map(i128::from);
        let distance = time - origin;
        let rounded = (origin + (distance + distance.signum() * (unit / 2)) / unit * unit).try_into().ok();
        rounded.map_or(Ok(()), |rounded| check_rounded(rounded, int(v, 2), DAY_MICROS))?;
        timestamp(rounded)
    }),
    internal(&["TEXT_TO_INTERVAL_MICROS"], &[Text], |v| {
        parse(v, "INTERVAL of a fixed length", |it| Interval::parse(it).filter(|it| it.months == 0)?.fixed_micros())
    }),
    internal(&["INTERVAL_TO_TEXT_MICROS"], &[Any], |v| string_result(Some(time::format_interval_micros(int(v, 0))))),
    internal(&["TIME_TO_TEXT_MICROS"], &[Any], |v| {
        Ok(Value::string(trim_fraction(&time::format_time_micros(int(v, 0)))))
    }),
    internal(&["STRFTIME_MICROS"], &[Any, Text], |v| {
        string_result(Some(Template::strftime(str_arg(v, 1))?.write_micros(int(v, 0))?))
    }),
    internal(&["TO_CHAR_MICROS"], &[Any, Text], |v| match str_arg(v, 1) {
        "" => Ok(Value::Null),
        pattern => string_result(Some(Template::postgres(pattern)?.write_micros(int(v, 0))?)),
    }),
    internal(&["STRPTIME_MICROS"], &[Text; 2], |v| {
        let micros = Template::strftime(str_arg(v, 1))?.read_micros(str_arg(v, 0))?;
        micros.map(Value::Int).ok_or_else(|| mismatch(v, "TRY_STRPTIME"))
    }),
    internal(&["FROM_CHAR_MICROS"], &[Text; 2], |v| {
        let micros = Template::postgres(str_arg(v, 1))?.read_micros(str_arg(v, 0))?;
        micros.map(Value::Int).ok_or_else(|| mismatch(v, TRY_FUNCTIONS))
    }),
    Function {
        parameters: &[Any, Text, Text],
        ..with_pattern(&["FORMAT_MICROS"], |format, v| string_result(Some(format.write_micros(int(v, 0))?)))
    },
    with_pattern(&["TO_TIMESTAMP_MICROS"], |format, v| strictly(to_timestamp, format, v)),
    with_pattern(&["PARSE_TIMESTAMP_MICROS"], |format, v| format.read_micros(str_arg(v, 0)).map(Value::Int)),
    with_pattern(&["PARSE_TIME_MICROS"], |format, v| match format.read_micros(str_arg(v, 0))? {
        micros @ 0..DAY_MICROS => Ok(Value::Int(micros)),
        _ => Err(EvalError::new("the string has a date, but only a time of day is allowed")),
    }),
];

fn timestamp(micros: Option<i64>) -> EvalResult {
    within_calendar(micros.map(|micros| split_micros(micros).0))?;
    Ok(micros.map_or(Value::Null, Value::Int))
}

fn age(values: Arguments<'_, '_>) -> Result<(i64, i64), EvalError> {
    let (to, from) = (int(values, 0), int(values, 1));
    timestamp(Some(to)).and(timestamp(Some(from)))?;
    Ok(super::calendar::age(to, from, time::MICROS_PER_MS))
}

/// A string that does not match the pattern is read as a SQL timestamp.
fn to_timestamp(format: &TimeFormat, values: Arguments<'_, '_>) -> EvalResult {
    let text = str_arg(values, 0);
    let as_sql = || time::join_micros(format.read_sql(text.trim())?, time::micros_of_ms(text.as_bytes()));
    Ok(format.read_micros(text).ok().or_else(as_sql).map_or(Value::Null, Value::Int))
}
