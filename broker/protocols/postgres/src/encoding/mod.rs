//! Results and parameters in the text and binary formats. Lengths and nulls belong to the messages.

mod binary;
mod numeric;

use std::collections::BTreeMap;

use bytes::BytesMut;
use leat_planner::compile::ResultType;
use leat_sql::Failure;
use leat_values::SqlState;
use leat_values::expr::time::Interval;
use leat_values::expr::{EvalError, shorten};
use leat_values::postgres::{self, PgType, Zone};
use leat_values::value::Value;

/// The format of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Binary,
}

/// The run-time parameters that change the text of values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Style(postgres::Style);

impl Style {
    /// Reads `timezone`, `extra_float_digits` and `bytea_output`.
    pub(crate) fn from_parameters(parameters: &BTreeMap<String, String>) -> Result<Style, Failure> {
        let get = |name: &str, default: &'static str| parameters.get(name).map_or(default, String::as_str);
        let invalid = |name: &str, remedy: &str| {
            let message = format!("'{}' is not a valid value for {name}; use {remedy}", shorten(get(name, "")));
            Failure::of_state(SqlState::INVALID_PARAMETER_VALUE, message)
        };
        let digits = get("extra_float_digits", "1").parse::<i8>().ok().filter(|it| (-15..=3).contains(it));
        Ok(Style(postgres::Style {
            zone: Zone::parse(get("timezone", "UTC")).ok_or_else(|| invalid("timezone", "a name like Europe/Paris"))?,
            extra_float_digits: digits.ok_or_else(|| invalid("extra_float_digits", "-15 to 3"))?,
            escapes_bytea: get("bytea_output", "hex").eq_ignore_ascii_case("escape"),
        }))
    }
}

/// Appends a value that is not null.
pub(crate) fn encode(
    value: &Value,
    result_type: &ResultType,
    format: Format,
    style: &Style,
    out: &mut BytesMut,
) -> Result<(), Failure> {
    let (logical_type, pg_type) = (&result_type.logical_type, result_type.pg_type());
    let result = match format {
        Format::Text => postgres::output(value, logical_type, pg_type, style.0).and_then(|text| write_text(&text, out)),
        Format::Binary => binary::write(value, logical_type, pg_type, style.0, out),
    };
    result.map_err(failure)
}

/// Reads a parameter that is not null; see [`postgres::input`]. An interval with months has no
/// length, so it stays text, which the planner treats like a literal.
pub(crate) fn decode(bytes: &[u8], pg_type: PgType, format: Format, style: &Style) -> Result<Value, Failure> {
    let interval = match format {
        _ if pg_type != PgType::INTERVAL => None,
        Format::Text => str::from_utf8(bytes).ok().map(str::to_owned),
        Format::Binary => binary::interval_text(bytes),
    };
    if let Some(text) = interval.as_deref().filter(|text| Interval::parse(text).is_some_and(|it| it.months != 0)) {
        return Ok(Value::string(text));
    }
    let result = match format {
        Format::Text => read_text(bytes).and_then(|text| postgres::input(text, pg_type, style.0.zone)),
        Format::Binary => binary::read(bytes, pg_type),
    };
    result.map_err(failure)
}

fn failure(error: EvalError) -> Failure {
    Failure::of_state(error.1.state, error.0)
}

/// Clients in C would silently cut a string at a NUL.
fn write_text(text: &str, out: &mut BytesMut) -> Result<(), EvalError> {
    if text.contains('\0') {
        let reason =
            "a string contains NUL, which PostgreSQL's text cannot hold; select to_json(x) or convert_to(x, 'UTF8')";
        return Err(EvalError::of(SqlState::CHARACTER_NOT_IN_REPERTOIRE, reason));
    }
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

fn read_text(bytes: &[u8]) -> Result<&str, EvalError> {
    let error = || EvalError::of(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "a parameter is not UTF-8, or contains NUL");
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')).ok_or_else(error)
}
