//! Converts the values of a typed column for a field that represents their type in another way.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use leat_schema::{Schema, avro};
use serde_json::{Map, Value, json};

/// The value for the top-level field `name`; `None` if `cell`, which is JSON, needs no other form.
pub(super) fn convert(schema: &Schema, name: &str, sql_type: &str, cell: &str) -> Option<Value> {
    let kind = sql_type.split(['(', ' ']).next()?;
    match schema {
        Schema::Avro(schema) if kind == "INTERVAL" => {
            i64::try_from(scaled(cell, duration_scale(schema, name)?)?).ok().map(Value::from)
        }
        Schema::Protobuf(file) => {
            let message = as_message(kind, cell)?;
            let rejects = |value: Value| {
                let row = Value::from_iter([(name.to_owned(), value)]);
                file.encode(&[0], &row, &mut Vec::new()).is_err_and(|error| error.path == name)
            };
            (rejects(schema.value_of_text(None, name, cell.trim_matches('"'))) && !rejects(message.clone()))
                .then_some(message)
        }
        _ => None,
    }
}

/// The digits after the milliseconds in the unit of a duration field.
fn duration_scale(schema: &avro::Schema, name: &str) -> Option<usize> {
    let root = schema.root();
    let field = schema.branches(&root).iter().find_map(|&id| match &schema[id].kind {
        avro::Kind::Record(record) => record.field(name),
        _ => None,
    })?;
    let mut properties = schema.branches(&field.node).iter().flat_map(|&id| schema[id].properties.iter());
    properties.find_map(|(key, value)| match (key.as_str(), value.as_str()?) {
        ("leat.type", "INTERVAL(6)") | ("connect.name", "io.debezium.time.MicroDuration") => Some(3),
        ("connect.name", "io.debezium.time.NanoDuration") => Some(6),
        _ => None,
    })
}

/// The JSON of the Protobuf message that SQL uses for this kind of type.
fn as_message(kind: &str, cell: &str) -> Option<Value> {
    let text = cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let part = |start: usize, end: usize| -> Option<u32> { text?.get(start..end)?.parse().ok() };
    Some(match kind {
        "DATE" => json!({ "year": part(0, 4)?, "month": part(5, 7)?, "day": part(8, 10)? }),
        "TIME" => {
            let nanos = u32::try_from(scaled(text?.get(6..)?, 9)? % 1_000_000_000).ok()?;
            json!({ "hours": part(0, 2)?, "minutes": part(3, 5)?, "seconds": part(6, 8)?, "nanos": nanos })
        }
        "TIMESTAMP" => Value::from(format!("{}Z", text?)),
        "INTERVAL" => {
            let (sign, nanos) = (if cell.starts_with('-') { "-" } else { "" }, scaled(cell, 6)?.unsigned_abs());
            Value::from(format!("{sign}{}.{:09}s", nanos / 1_000_000_000, nanos % 1_000_000_000))
        }
        "DECIMAL" => {
            let scale = cell.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            json!({ "value": STANDARD.encode(scaled(cell, scale)?.to_be_bytes()), "scale": scale })
        }
        "MAP" => {
            let entries = serde_json::from_str::<Map<String, Value>>(cell).ok()?;
            Value::Array(entries.into_iter().map(|(key, value)| json!({ "key": key, "value": value })).collect())
        }
        _ => return None,
    })
}

/// A decimal number times 10 to the power of `scale`, if that is an integer.
fn scaled(number: &str, scale: usize) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    format!("{whole}{fraction:0<scale$}").parse::<i128>().ok().filter(|_| fraction.len() <= scale)
}
