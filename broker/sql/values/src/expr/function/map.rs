//! Map functions. Map entries are sorted by key.

use super::Parameter::{Array, Boolean, Map, SameMap, Text, TextArray};
use super::{Arguments, EvalResult, Function, Returns, Semantics, array_arg, function, str_arg};
use crate::expr::{EvalError, Pattern};
use crate::value::Value;
use std::collections::BTreeMap;

pub(super) static FUNCTIONS: &[Function] = &[
    function(
        &["MAP_KEYS"],
        &[Map],
        Returns::MapKeys,
        |v| Ok(Value::Array(map_arg(v, 0).iter().map(|(key, _)| Value::string(key)).collect())),
        ("MAP_KEYS(AS_MAP(ARRAY['b', 'a'], ARRAY[1, 2]))", "[a, b]"),
    ),
    function(
        &["MAP_VALUES"],
        &[Map],
        Returns::MapValues,
        |v| Ok(Value::Array(map_arg(v, 0).iter().map(|(_, value)| value.clone()).collect())),
        ("MAP_VALUES(AS_MAP(ARRAY['b', 'a'], ARRAY[1, 2]))", "[2, 1]"),
    ),
    function(
        &["MAP_ENTRIES"],
        &[Map],
        Returns::Entries("key", "value"),
        entries_as_structs,
        ("MAP_ENTRIES(AS_MAP(ARRAY['a'], ARRAY[1]))[1].key", "a"),
    ),
    function(
        &["ENTRIES"],
        &[Map, Boolean],
        Returns::Entries("K", "V"),
        entries_as_structs,
        ("ENTRIES(AS_MAP(ARRAY['a'], ARRAY[1]), TRUE)[1]->V", "1"),
    ),
    Function {
        required: 1,
        variadic: true,
        takes_null: true,
        ..function(
            &["MAP_UNION"],
            &[SameMap],
            Returns::First,
            union,
            ("MAP_UNION(STR_TO_MAP('a=1'), STR_TO_MAP('a=2'))['a']", "2"),
        )
    },
    Function {
        semantics: Semantics::Flink,
        required: 1,
        variadic: true,
        ..function(&["MAP_UNION"], &[SameMap], Returns::First, union, ("MAP_UNION(STR_TO_MAP('a=1'), NULL)", "null"))
    },
    function(
        &["AS_MAP"],
        &[TextArray, Array],
        Returns::MapOfLastElements,
        |v| {
            let values = array_arg(v, 1).iter().cloned().chain(std::iter::repeat(Value::Null));
            Ok(zip_entries(array_arg(v, 0), values))
        },
        ("AS_MAP(ARRAY['a', 'b'], ARRAY[1, 2])['b']", "2"),
    ),
    function(
        &["MAP_FROM_ARRAYS"],
        &[TextArray, Array],
        Returns::MapOfLastElements,
        |v| {
            let (keys, values) = (array_arg(v, 0), array_arg(v, 1));
            if keys.len() != values.len() {
                return Err(EvalError::new(format!("the map has {} keys but {} values", keys.len(), values.len())));
            }
            Ok(zip_entries(keys, values.iter().cloned()))
        },
        ("MAP_FROM_ARRAYS(ARRAY['a', 'b'], ARRAY[1, 2])['b']", "2"),
    ),
    function(
        &["SPLIT_TO_MAP"],
        &[Text, Text, Text],
        Returns::TextMap,
        split_to_map,
        ("SPLIT_TO_MAP('a:1/b:2', '/', ':')['b']", "2"),
    ),
    Function {
        required: 1,
        ..function(
            &["STR_TO_MAP"],
            &[Text, Text, Text],
            Returns::TextMap,
            str_to_map,
            ("STR_TO_MAP('a=1,b=2')['b']", "2"),
        )
    },
];

fn map_arg<'a>(values: Arguments<'a, '_>, at: usize) -> &'a [(Box<str>, Value)] {
    match values.get(at).map(AsRef::as_ref) {
        Some(Value::Map(entries)) => entries,
        _ => &[],
    }
}

/// Builds a map; for duplicate keys the last value wins.
pub(super) fn from_entries(entries: Vec<(Box<str>, Value)>) -> Value {
    Value::Map(entries.into_iter().collect::<BTreeMap<_, _>>().into_iter().collect())
}

/// Zips keys and values into a map. A null key becomes the string `null`.
fn zip_entries(keys: &[Value], values: impl Iterator<Item = Value>) -> Value {
    from_entries(keys.iter().map(|key| key.as_str().unwrap_or("null").into()).zip(values).collect())
}

fn entries_as_structs(values: Arguments<'_, '_>) -> EvalResult {
    let to_struct = |(key, value): &(Box<str>, Value)| Value::Struct([Value::string(key), value.clone()].into());
    Ok(Value::Array(map_arg(values, 0).iter().map(to_struct).collect()))
}

/// The entries of all non-null maps; null if all maps are null.
fn union(values: Arguments<'_, '_>) -> EvalResult {
    if values.iter().all(|value| value.is_null()) {
        return Ok(Value::Null);
    }
    Ok(from_entries((0..values.len()).flat_map(|at| map_arg(values, at)).cloned().collect()))
}

/// `SPLIT_TO_MAP`: parts without the key-value separator are skipped.
fn split_to_map(values: Arguments<'_, '_>) -> EvalResult {
    let (input, entry_separator, key_separator) = (str_arg(values, 0), str_arg(values, 1), str_arg(values, 2));
    if entry_separator.is_empty() || key_separator.is_empty() || entry_separator == key_separator {
        return Ok(Value::Null);
    }
    let entry = |part: &str| {
        let mut parts = part.split(key_separator);
        Some((parts.next()?.into(), Value::string(parts.next()?)))
    };
    Ok(from_entries(input.split(entry_separator).filter_map(entry).collect()))
}

/// `STR_TO_MAP`: the separators are regular expressions, and default to `,` and `=`.
fn str_to_map(values: Arguments<'_, '_>) -> EvalResult {
    let separator = |at: usize, default| if values.len() > at { str_arg(values, at) } else { default };
    let (entry_separator, key_separator) = (Pattern::cached(separator(1, ","))?, Pattern::cached(separator(2, "="))?);
    let entry = |part: &str| match key_separator.regex().find(part) {
        Some(separator) => (part[..separator.start()].into(), Value::string(&part[separator.end()..])),
        None => (part.into(), Value::Null),
    };
    let input = str_arg(values, 0);
    Ok(from_entries(if input.is_empty() {
        Vec::new()
    } else {
        entry_separator.regex().split(input).map(entry).collect()
    }))
}
