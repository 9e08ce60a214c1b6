//! Functions on JSON strings.

use super::Parameter::{Any, Text};
use super::{
    Arguments, Eval, EvalResult, Function, Returns, count_result, function, function_with, str_arg, string_result,
};
use crate::SqlState;
use crate::expr::json::{entries, first, items, string};
use crate::expr::{EvalError, format_value, time};
use crate::value::{Type, Value};
use base64::Engine as _;
use leat_json::compact;
use std::borrow::Cow;

pub(super) static FUNCTIONS: &[Function] = &[
    function_with(
        &["EXTRACTJSONFIELD"],
        &[Text, Text],
        Returns::Text,
        Eval::Path(1, |path, v| {
            let matches = first(str_arg(v, 0)).and_then(|json| path.find(json).first().copied());
            string_result(matches.map(|json| string(json).unwrap_or_else(|| compact(json))))
        }),
        ("EXTRACTJSONFIELD('{\"a\": {\"b\": [1, 2]}}', '$.a.b[1]')", "2"),
    ),
    function_with(
        &["JSON_VALUE"],
        &[Text, Text],
        Returns::Text,
        Eval::Path(1, |path, v| {
            let matches = path.find(str_arg(v, 0));
            let scalar =
                matches.first().filter(|json| matches.len() == 1 && !json.starts_with(['{', '[']) && **json != "null");
            string_result(scalar.map(|json| string(json).unwrap_or_else(|| (*json).to_owned())))
        }),
        ("JSON_VALUE('{\"a\": [\"x\"]}', '$.a[0]')", "x"),
    ),
    Function {
        required: 2,
        ..function_with(
            &["JSON_QUERY"],
            &[Text, Text, Text],
            Returns::Text,
            Eval::Path(1, query),
            ("JSON_QUERY('{\"a\": [{\"b\": 1}, {\"b\": 2}]}', '$.a[*].b')", "[1,2]"),
        )
    },
    function_with(
        &["JSON_EXISTS"],
        &[Text, Text],
        Returns::Boolean,
        Eval::Path(1, |path, v| Ok(Value::Bool(path.find(str_arg(v, 0)).iter().any(|json| *json != "null")))),
        ("JSON_EXISTS('{\"a\": true}', '$.b')", "false"),
    ),
    Function {
        takes_null: true,
        ..function(
            &["IS_JSON_STRING"],
            &[Text],
            Returns::Boolean,
            |v| Ok(Value::Bool(first(str_arg(v, 0)).is_some())),
            ("IS_JSON_STRING('[1, 2]')", "true"),
        )
    },
    Function {
        takes_null: true,
        ..function_with(
            &["JSON_ARRAY_CONTAINS"],
            &[Text, Any],
            Returns::Boolean,
            Eval::Typed(contains),
            ("JSON_ARRAY_CONTAINS('[1, 2]', 2)", "true"),
        )
    },
    function(
        &["JSON_ARRAY_LENGTH"],
        &[Text],
        Returns::Integer,
        |v| json_arg(v, 0)?.and_then(items).map_or(Ok(Value::Null), |items| count_result(items.len())),
        ("JSON_ARRAY_LENGTH('[1, 2]')", "2"),
    ),
    Function {
        required: 1,
        variadic: true,
        ..function(
            &["JSON_CONCAT"],
            &[Text],
            Returns::Text,
            concat,
            ("JSON_CONCAT('{\"a\": 1}', '{\"b\": 2}')", "{\"a\":1,\"b\":2}"),
        )
    },
    function(
        &["JSON_ITEMS"],
        &[Text],
        Returns::TextArray,
        |v| {
            let items = json_arg(v, 0)?.and_then(items).ok_or_else(|| EvalError::new("this is not a JSON array"))?;
            Ok(Value::Array(items.into_iter().map(|json| Value::string(&compact(json))).collect()))
        },
        ("JSON_ITEMS('[1, {\"a\": 2}]')", "[1, {\"a\":2}]"),
    ),
    function(
        &["JSON_KEYS"],
        &[Text],
        Returns::TextArray,
        |v| {
            let keys = json_arg(v, 0)?.and_then(entries).map(dedup_entries);
            Ok(keys.map_or(Value::Null, |keys| Value::Array(keys.iter().map(|(key, _)| Value::string(key)).collect())))
        },
        ("JSON_KEYS('{\"b\": 1, \"a\": 2}')", "[b, a]"),
    ),
    function(
        &["JSON_RECORDS"],
        &[Text],
        Returns::TextMap,
        |v| {
            let to_entry = |(key, json): (Cow<'_, str>, &str)| {
                (key.into(), Value::string(&string(json).unwrap_or_else(|| compact(json))))
            };
            let records = json_arg(v, 0)?.and_then(entries);
            Ok(records
                .map_or(Value::Null, |records| super::map::from_entries(records.into_iter().map(to_entry).collect())))
        },
        ("JSON_RECORDS('{\"a\": 1}')['a']", "1"),
    ),
    Function {
        takes_null: true,
        ..function_with(
            &["TO_JSON_STRING"],
            &[Any],
            Returns::Text,
            Eval::Typed(|types, v| string_result(Some(to_json(&types[0], &v[0])))),
            ("TO_JSON_STRING(ARRAY['a', NULL])", "[\"a\",null]"),
        )
    },
    function_with(
        &["JSON_STRING"],
        &[Any],
        Returns::Text,
        Eval::Typed(|types, v| string_result(Some(to_json(&types[0], &v[0])))),
        ("JSON_STRING('a')", "\"a\""),
    ),
    Function {
        required: 1,
        takes_null: true,
        ..function(&["IS_JSON"], &[Text, Text], Returns::Boolean, is_json, ("'{}' IS JSON OBJECT", "true"))
    },
    constructor(
        &["JSON_OBJECT"],
        |types, v| string_result(Some(object(types, v, false))),
        ("JSON_OBJECT('a' VALUE 1, 'b' VALUE NULL)", "{\"a\":1,\"b\":null}"),
    ),
    constructor(
        &["JSON_OBJECT ABSENT ON NULL"],
        |types, v| string_result(Some(object(types, v, true))),
        ("JSON_OBJECT('a' VALUE 1, 'b' VALUE NULL ABSENT ON NULL)", "{\"a\":1}"),
    ),
    constructor(
        &["JSON_ARRAY"],
        |types, v| string_result(Some(array_from_values(types, v, true))),
        ("JSON_ARRAY(1, NULL, JSON_ARRAY('a'))", "[1,[\"a\"]]"),
    ),
    constructor(
        &["JSON_ARRAY NULL ON NULL"],
        |types, v| string_result(Some(array_from_values(types, v, false))),
        ("JSON_ARRAY(1, NULL NULL ON NULL)", "[1,null]"),
    ),
    function(
        &["JSON_QUOTE"],
        &[Text],
        Returns::Text,
        |v| string_result(Some(quoted(str_arg(v, 0)))),
        ("JSON_QUOTE('a\"b')", "\"a\\\"b\""),
    ),
    function(
        &["JSON_UNQUOTE"],
        &[Text],
        Returns::Text,
        |v| string_result(Some(string(str_arg(v, 0)).unwrap_or_else(|| str_arg(v, 0).to_owned()))),
        ("JSON_UNQUOTE('\"a\"')", "a"),
    ),
];

/// The elements of a JSON array as strings, for `JSON_QUERY(... RETURNING ARRAY<...>)`.
pub static ITEMS: Function = function(
    &["JSON_QUERY"],
    &[Text],
    Returns::TextArray,
    |v| {
        let item = |json: &str| match json {
            "null" => Value::Null,
            _ => Value::string(&string(json).unwrap_or_else(|| compact(json))),
        };
        Ok(items(str_arg(v, 0)).map_or(Value::Null, |items| Value::Array(items.into_iter().map(item).collect())))
    },
    ("", ""),
);

/// Always fails. It is the fallback of a JSON function that is called with `ERROR ON EMPTY` or
/// `ERROR ON ERROR`.
pub static NONE: Function = function(
    &["JSON_VALUE"],
    &[],
    Returns::Text,
    |_| Err(EvalError::new("the JSON document has no such value")),
    ("", ""),
);

/// `JSON_QUERY`: returns an object or an array, or any value if an array wrapper is requested. The
/// `CONDITIONAL` wrapper applies only to non-arrays.
fn query(path: &crate::expr::JsonPath, values: Arguments<'_, '_>) -> EvalResult {
    let matches = path.find(str_arg(values, 0));
    let json = if path.has_wildcard() {
        Some(array(matches.iter().map(|json| compact(json))))
    } else {
        matches.first().filter(|json| **json != "null").map(|json| compact(json))
    };
    string_result(match str_arg(values, 2) {
        "UNCONDITIONAL" => json.map(|json| format!("[{json}]")),
        "CONDITIONAL" => json.map(|json| if json.starts_with('[') { json } else { format!("[{json}]") }),
        _ => json.filter(|json| json.starts_with(['{', '['])),
    })
}

/// Defines a function that builds JSON from arbitrary values. `compile/json.rs` calls it, because
/// it has special syntax.
const fn constructor(
    names: &'static [&'static str],
    eval: fn(&[Type], Arguments<'_, '_>) -> EvalResult,
    example: (&'static str, &'static str),
) -> Function {
    let base = function_with(names, &[Any], Returns::Text, Eval::Typed(eval), example);
    Function { required: 0, variadic: true, takes_null: true, ..base }
}

/// Builds an object from alternating keys and values.
fn object(types: &[Type], values: Arguments<'_, '_>, absent_on_null: bool) -> String {
    let entries = types
        .chunks(2)
        .zip(values.chunks(2))
        .filter(|(_, entry)| entry.len() == 2 && !(absent_on_null && entry[1].is_null()));
    let entries =
        entries.map(|(types, entry)| format!("{}:{}", to_json(&types[0], &entry[0]), to_json(&types[1], &entry[1])));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
}

fn array_from_values(types: &[Type], values: Arguments<'_, '_>, absent_on_null: bool) -> String {
    let retained = types.iter().zip(values).filter(|(_, value)| !(absent_on_null && value.is_null()));
    array(retained.map(|(data_type, value)| to_json(data_type, value)))
}

fn is_json(values: Arguments<'_, '_>) -> EvalResult {
    let json = serde_json::from_str::<&serde_json::value::RawValue>(str_arg(values, 0)).map(|json| json.get());
    let starts_with = |bracket: char| json.as_ref().is_ok_and(|json| json.starts_with(bracket));
    Ok(Value::Bool(match str_arg(values, 1) {
        "OBJECT" => starts_with('{'),
        "ARRAY" => starts_with('['),
        "SCALAR" => json.is_ok() && !starts_with('{') && !starts_with('['),
        _ => json.is_ok(),
    }))
}

/// The JSON value in a string argument; `None` if the string is empty.
fn json_arg<'a>(values: Arguments<'a, '_>, at: usize) -> Result<Option<&'a str>, EvalError> {
    let input = str_arg(values, at);
    match first(input) {
        None if !input.trim().is_empty() => Err(EvalError::of(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("'{}' is not JSON", crate::expr::shorten(input)),
        )),
        json => Ok(json),
    }
}

/// Removes duplicate names, keeping the last value at the position of the first occurrence.
fn dedup_entries<'a>(entries: Vec<(Cow<'a, str>, &'a str)>) -> Vec<(Cow<'a, str>, &'a str)> {
    let mut retained: Vec<(Cow<'_, str>, &str)> = Vec::new();
    let mut positions = std::collections::BTreeMap::new();
    for (key, value) in entries {
        let at = *positions.entry(key.clone()).or_insert(retained.len());
        match retained.get_mut(at) {
            Some(entry) => entry.1 = value,
            None => retained.push((key, value)),
        }
    }
    retained
}

fn array(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// `JSON_CONCAT`: if all arguments are objects, merges them into one object; otherwise concatenates
/// them into one array.
fn concat(values: Arguments<'_, '_>) -> EvalResult {
    let parts: Result<Option<Vec<&str>>, EvalError> = (0..values.len()).map(|at| json_arg(values, at)).collect();
    let Some(parts) = parts? else { return Ok(Value::Null) };
    let objects: Option<Vec<_>> = parts.iter().map(|json| entries(json)).collect();
    string_result(Some(match objects {
        Some(objects) => {
            let all = dedup_entries(objects.into_iter().flatten().collect());
            let all = all.into_iter().map(|(key, json)| format!("{}:{}", quoted(&key), compact(json)));
            format!("{{{}}}", all.collect::<Vec<_>>().join(","))
        }
        None => array(parts.into_iter().flat_map(|json| items(json).unwrap_or_else(|| vec![json])).map(compact)),
    }))
}

/// Whether the JSON array in the first argument contains the second argument, in the JSON form of
/// its type.
fn contains(types: &[Type], values: Arguments<'_, '_>) -> EvalResult {
    let integer = |json: &str| json.parse::<i64>().ok().map(Value::Int);
    let double = |json: &str| json.parse().ok().filter(|_| json.contains(['.', 'e', 'E'])).map(Value::Double);
    let is_match = |json: &str| match (&types[1], values[1].as_ref()) {
        (_, Value::Null) => json == "null",
        (Type::String, Value::String(expected)) => string(json).is_some_and(|actual| actual == **expected),
        (Type::Integer | Type::BigInt, expected) => integer(json).as_ref() == Some(expected),
        (Type::Double, expected) => double(json).as_ref() == Some(expected),
        (Type::Boolean, expected) => *expected == Value::Bool(json == "true") && matches!(json, "true" | "false"),
        _ => false,
    };
    Ok(Value::Bool(first(str_arg(values, 0)).and_then(items).is_some_and(|items| items.into_iter().any(is_match))))
}

/// Serializes a value as JSON. Times become strings, bytes become base64, and struct fields are
/// sorted by name.
fn to_json(data_type: &Type, value: &Value) -> String {
    match (value, data_type) {
        (Value::Null, _) => "null".to_owned(),
        // An untyped string is already JSON; see `compile/json.rs`.
        (Value::String(json), Type::Null) => json.to_string(),
        (Value::String(text), _) => quoted(text),
        (Value::Bytes(bytes), _) => quoted(&base64::engine::general_purpose::STANDARD.encode(bytes)),
        (Value::Int(ms), Type::Timestamp) => quoted(&time::format_timestamp(*ms, 'T')),
        (Value::Int(micros), Type::TimestampMicros) => quoted(&time::format_timestamp_micros(*micros, 'T')),
        (Value::Int(micros), Type::TimeMicros) => quoted(&time::format_time_micros(*micros)),
        (Value::Int(days), Type::Date) => quoted(&time::format_date(*days)),
        (Value::Int(ms), Type::Time) => quoted(&time::format_time(*ms)[..8]),
        (Value::Array(values), Type::Array(data_type)) => array(values.iter().map(|value| to_json(data_type, value))),
        (Value::Map(entries), Type::Map(_, data_type)) => {
            let entries = entries.iter().map(|(key, value)| format!("{}:{}", quoted(key), to_json(data_type, value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            let mut fields: Vec<_> = fields.iter().zip(values).collect();
            fields.sort_by_key(|((name, _), _)| name);
            let fields = fields
                .into_iter()
                .map(|((name, data_type), value)| format!("{}:{}", quoted(name), to_json(data_type, value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        _ => format_value(value, data_type),
    }
}
