//! The overloads that semantics version 3 corrects. Their predecessors remain for the pipelines of
//! earlier versions, whose results must not change.
//!
//! Most accept the string of a timestamp as Flink does, even if it has more than their pattern
//! reads, such as a fraction of a second.

use super::Parameter::{Double, Text};
use super::dialect_math::geo_distance;
use super::{
    Arguments, Edition, Eval, EvalResult, Function, Parameter, Returns, Semantics, function_with, str_arg,
    string_result,
};
use crate::expr::{TimeFormat, time};
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    v3_function(&["CONVERT_TZ"], &[Text; 3], Returns::Text, Eval::Plain(convert_tz)),
    Function { required: 1, ..v3_function(&["UNIX_TIMESTAMP"], &[Text; 2], Returns::BigInt, Eval::Time(1, seconds)) },
    v3_function(&["TO_DATE"], &[Text], Returns::Date, Eval::Plain(date)),
    v3_function(&["TO_DATE"], &[Text; 2], Returns::Date, Eval::Time(1, formatted_date)),
    v3_function(&["TO_TIMESTAMP"], &[Text; 2], Returns::Timestamp, Eval::Time(1, timestamp)),
    Function {
        required: 1,
        ..v3_function(&["TO_TIMESTAMP_LTZ"], &[Text; 3], Returns::Timestamp, Eval::Time(1, timestamp))
    },
    Function { required: 1, ..v3_function(&["PARSE_DATE"], &[Text; 3], Returns::Date, Eval::Time(1, parse_date)) },
    Function {
        required: 4,
        takes_null: true,
        ..v3_function(
            &["GEO_DISTANCE"],
            &[Double, Double, Double, Double, Text],
            Returns::Double,
            Eval::Plain(distance),
        )
    },
];

const fn v3_function(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: Eval,
) -> Function {
    Function {
        semantics: Semantics::V3,
        since: Edition::Rules3,
        ..function_with(names, parameters, result, eval, ("", ""))
    }
}

pub(super) fn convert_tz(values: Arguments<'_, '_>) -> EvalResult {
    let format = |zone| TimeFormat::with_zone_name(None, Some(str_arg(values, zone)), false);
    // In the ksqlDB dialect, the string of a timestamp has a `T` after the date.
    let Some(ms) = format(1)?.read_prefix(&str_arg(values, 0).replacen('T', " ", 1)) else { return Ok(Value::Null) };
    string_result(Some(format(2)?.write(ms)?))
}

/// Flink returns the minimum BIGINT if the string is not a valid time.
pub(super) fn seconds(format: &TimeFormat, values: Arguments<'_, '_>) -> EvalResult {
    Ok(Value::Int(format.read_prefix(str_arg(values, 0)).map_or(i64::MIN, |ms| ms.div_euclid(1_000))))
}

fn date(values: Arguments<'_, '_>) -> EvalResult {
    let text = str_arg(values, 0).trim();
    let date = text.split_once([' ', 'T']).map_or(text, |(date, _)| date);
    Ok(time::parse_date(date).map_or(Value::Null, Value::Int))
}

pub(super) fn formatted_date(format: &TimeFormat, values: Arguments<'_, '_>) -> EvalResult {
    Ok(format.read_prefix(str_arg(values, 0)).map_or(Value::Null, |ms| Value::Int(ms.div_euclid(time::DAY_MS))))
}

/// A string that does not match the pattern is read as a SQL timestamp.
pub(super) fn timestamp(format: &TimeFormat, values: Arguments<'_, '_>) -> EvalResult {
    let text = str_arg(values, 0);
    Ok(format.read(text).ok().or_else(|| format.read_sql(text.trim())).map_or(Value::Null, Value::Int))
}

/// ksqlDB ignores the text after the date.
fn parse_date(format: &TimeFormat, values: Arguments<'_, '_>) -> EvalResult {
    let text = str_arg(values, 0);
    let ms = format.read_prefix(text).map_or_else(|| format.read(text), Ok)?;
    Ok(Value::Int(ms.div_euclid(time::DAY_MS)))
}

/// In ksqlDB, a null unit means kilometres.
fn distance(values: Arguments<'_, '_>) -> EvalResult {
    if values.iter().take(4).any(|value| value.is_null()) { Ok(Value::Null) } else { geo_distance(values) }
}
