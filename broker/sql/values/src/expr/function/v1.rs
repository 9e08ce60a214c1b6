//! The overloads of semantics version 1. Pipelines that were compiled under that version keep them;
//! new statements do not get them.

use super::Parameter::{Array, Integer, Text, Timestamp, Unit};
use super::temporal::{months_between, unit_ms};
use super::{
    Arguments, Eval, EvalResult, Function, RESULT_LENGTH_MAX, Returns, Semantics, array_arg, count_result, double_arg,
    function_with, int_arg, str_arg, string_result, time_format,
};
use crate::expr::json::string;
use crate::expr::{CastRules, EvalError, Expr, format_value};
use crate::value::{Type, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function { semantics: Semantics::V1, ..time_format::FORMAT_TIMESTAMP },
    Function { semantics: Semantics::V1, ..time_format::PARSE_TIMESTAMP },
    Function { semantics: Semantics::V1, ..time_format::TO_TIMESTAMP },
    Function { semantics: Semantics::V1, ..time_format::STRING_TO_TIMESTAMP },
    Function { semantics: Semantics::V1, ..time_format::PARSE_DATE },
    Function { semantics: Semantics::V1, ..time_format::TO_DATE },
    Function { semantics: Semantics::V1, ..time_format::UNIX_TIMESTAMP_SECONDS },
    Function { semantics: Semantics::V1, ..time_format::FROM_UNIXTIME_SECONDS },
    v1_function(
        &["TO_TIMESTAMP"],
        &[Text],
        Returns::Timestamp,
        Eval::Rewrite(|operand| cast(operand, Type::Timestamp)),
    ),
    v1_function(&["TO_DATE"], &[Text], Returns::Date, Eval::Rewrite(|operand| cast(operand, Type::Date))),
    v1_function(&["SPLIT"], &[Text, Text], Returns::TextArray, Eval::Plain(split)),
    v1_function(&["SPLIT_INDEX"], &[Text, Text, Integer], Returns::Text, Eval::Plain(split_index)),
    v1_function(&["REPLACE"], &[Text, Text, Text], Returns::Text, Eval::Plain(replace)),
    Function {
        required: 2,
        ..v1_function(&["INSTR"], &[Text, Text, Integer, Integer], Returns::Integer, Eval::Plain(instr))
    },
    v1_function(
        &["REGEXP_REPLACE"],
        &[Text, Text, Text],
        Returns::Text,
        Eval::Regex(1, |pattern, v| string_result(Some(pattern.replace_v1(str_arg(v, 0), str_arg(v, 2))?))),
    ),
    v1_function(
        &["REGEXP_SPLIT_TO_ARRAY"],
        &[Text, Text],
        Returns::TextArray,
        Eval::Regex(1, |pattern, v| {
            Ok(Value::Array(pattern.regex().split(str_arg(v, 0)).map(Value::string).collect()))
        }),
    ),
    v1_function(
        &["EXTRACTJSONFIELD", "JSON_QUERY"],
        &[Text, Text],
        Returns::Text,
        Eval::Path(1, |path, v| {
            let json_value = path.find(str_arg(v, 0)).first().copied().filter(|json| *json != "null");
            string_result(json_value.map(|json| string(json).unwrap_or_else(|| json.to_owned())))
        }),
    ),
    v1_function(&["ARRAY_JOIN"], &[Array, Text], Returns::Text, Eval::Plain(join)),
    v1_function(&["TIMESTAMPDIFF"], &[Unit, Timestamp, Timestamp], Returns::BigInt, Eval::Plain(difference)),
    Function {
        required: 1,
        ..v1_function(&["LOG"], &[super::Parameter::Double; 2], Returns::Double, Eval::Plain(log))
    },
    v1_function(&["GEO_DISTANCE"], &[super::Parameter::Double; 4], Returns::Double, Eval::Plain(geo_distance)),
];

const fn v1_function(
    names: &'static [&'static str],
    parameters: &'static [super::Parameter],
    result: Returns,
    eval: Eval,
) -> Function {
    Function { semantics: Semantics::V1, ..function_with(names, parameters, result, eval, ("", "")) }
}

fn cast(mut operand: Vec<Expr>, to: Type) -> Expr {
    let operand = operand.pop().unwrap_or(Expr::Literal(Value::Null));
    Expr::Cast { operand: operand.into(), from: Type::String, to, lenient: false, casts: CastRules::V1 }
}

fn split(values: Arguments<'_, '_>) -> EvalResult {
    let (text, separator) = (str_arg(values, 0), str_arg(values, 1));
    Ok(Value::Array(if separator.is_empty() {
        text.chars().map(|char| Value::string(char.encode_utf8(&mut [0; 4]))).collect()
    } else {
        text.split(separator).map(Value::string).collect()
    }))
}

fn split_index(values: Arguments<'_, '_>) -> EvalResult {
    let separator = str_arg(values, 1);
    let at = int_arg(values, 2).and_then(|at| usize::try_from(at).ok());
    string_result(at.filter(|_| !separator.is_empty()).and_then(|at| str_arg(values, 0).split(separator).nth(at)))
}

fn replace(values: Arguments<'_, '_>) -> EvalResult {
    let (text, old, new) = (str_arg(values, 0), str_arg(values, 1), str_arg(values, 2));
    if old.is_empty() {
        return Ok(Value::string(text));
    }
    let result_len = text.matches(old).count().saturating_mul(new.len()).saturating_add(text.len());
    if result_len > RESULT_LENGTH_MAX.max(text.len()) {
        return Err(EvalError::new("the result of REPLACE exceeds 1 MiB"));
    }
    string_result(Some(text.replace(old, new)))
}

fn instr(values: Arguments<'_, '_>) -> EvalResult {
    let (text, substring) = (str_arg(values, 0), str_arg(values, 1));
    let from = int_arg(values, 2).unwrap_or(1);
    if from < 0 {
        let end = text.chars().count().saturating_sub(usize::try_from(from.unsigned_abs()).unwrap_or(usize::MAX));
        let limit = text.char_indices().nth(end).map_or(text.len(), |(at, char)| at + char.len_utf8());
        let at = text.match_indices(substring).map(|(at, _)| at).take_while(|at| *at < limit).last();
        return count_result(at.map_or(0, |at| text[..at].chars().count() + 1));
    }
    let mut skipped = usize::try_from(from).unwrap_or(1).saturating_sub(1);
    let mut position = 0;
    for _ in 0..int_arg(values, 3).unwrap_or(1).clamp(1, 1 << 20) {
        match super::search::position(text, substring, skipped) {
            Some(at) => (position, skipped) = (at, at),
            None => return Ok(Value::Int(0)),
        }
    }
    count_result(position)
}

fn join(values: Arguments<'_, '_>) -> EvalResult {
    let to_string = |value: &Value| match value {
        Value::String(text) => text.to_string(),
        Value::Double(_) => format_value(value, &Type::Double),
        other => format_value(other, &Type::BigInt),
    };
    let parts: Vec<String> = array_arg(values, 0).iter().filter(|value| !value.is_null()).map(to_string).collect();
    string_result(Some(super::join_strings(&parts, str_arg(values, 1))))
}

fn difference(values: Arguments<'_, '_>) -> EvalResult {
    let (unit_name, from, to) = (str_arg(values, 0), int_arg(values, 1).unwrap_or(0), int_arg(values, 2).unwrap_or(0));
    let difference_ms = to.checked_sub(from).ok_or_else(|| EvalError::new("the times are too far apart"))?;
    if let Some(unit) = unit_ms(unit_name) {
        return Ok(Value::Int(difference_ms / unit));
    }
    let months = super::temporal::months_per_unit(unit_name)?;
    Ok(Value::Int(months_between(from, to) / months))
}

fn log(values: Arguments<'_, '_>) -> EvalResult {
    let (base, number) = (double_arg(values, 0), double_arg(values, 1));
    Ok(Value::Double(match values.len() {
        1 => libm::log(base),
        _ if base == 2.0 => libm::log2(number),
        _ => libm::log(number) / libm::log(base),
    }))
}

fn geo_distance(values: Arguments<'_, '_>) -> EvalResult {
    let [lat1, lon1, lat2, lon2] = [0, 1, 2, 3].map(|at| double_arg(values, at).to_radians());
    let haversine = |a: f64, b: f64| {
        let sin = libm::sin((b - a) / 2.0);
        sin * sin
    };
    let a = haversine(lat1, lat2) + libm::cos(lat1) * libm::cos(lat2) * haversine(lon1, lon2);
    Ok(Value::Double(6371.0 * 2.0 * libm::asin(a.min(1.0).sqrt())))
}
