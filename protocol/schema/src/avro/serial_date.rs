//! Finds a spreadsheet's serial dates in JSON that is to be encoded with Avro's dates and timestamps.

use std::ops::Range;

use serde_json::Value;

use super::{Kind, LogicalType, NodeId, Schema};

/// In a spreadsheet, these are the years 1970 to 2119.
const SERIAL_DATES: Range<i64> = 25_569..80_000;

/// `value` has one of `types`. They are followed together, so that each value is visited once.
pub(crate) fn warning(schema: &Schema, types: &[NodeId], field: &str, value: &Value) -> Option<String> {
    let branches = || types.iter().flat_map(|id| schema.branches(id)).copied();
    let descend = |name: &str, inner: &Value| {
        if !inner.is_object() && !inner.is_array() && serial_date(inner).is_none() {
            return None;
        }
        let inner_type = |id: NodeId| match &schema[id].kind {
            Kind::Record(record) if record.name.full() != name => record.field(name).map(|it| it.node),
            Kind::Array(item) if value.is_array() => Some(*item),
            Kind::Map(item) if name != "map" => Some(*item),
            // The object names the branch of a union.
            Kind::Record(_) | Kind::Array(_) | Kind::Map(_) => Some(id),
            _ => matches!(name, "int" | "long").then_some(id),
        };
        let mut inner_types: Vec<NodeId> = branches().filter_map(inner_type).collect();
        inner_types.sort_unstable_by_key(|id| id.0);
        inner_types.dedup();
        warning(schema, &inner_types, if matches!(name, "int" | "long") { field } else { name }, inner)
    };
    let number = match value {
        Value::Object(members) => return members.iter().find_map(|(name, member)| descend(name, member)),
        Value::Array(items) => return items.iter().find_map(|item| descend(field, item)),
        scalar => serial_date(scalar)?,
    };
    let years = number * 400 / 146_097;
    let year = branches().find_map(|id| match schema[id].logical_type {
        Some(LogicalType::Date) => Some(1970 + years),
        Some(LogicalType::Timestamp(_) | LogicalType::LocalTimestamp(_)) => Some(1970),
        _ => None,
    })?;
    Some(format!(
        "Avro counts from 1970, so {number} in the field `{field:.100}` is around the year {year}. If it is a \
         spreadsheet's serial date of around {}, export the dates in ISO 8601",
        1900 + years
    ))
}

fn serial_date(value: &Value) -> Option<i64> {
    value.as_i64().filter(|number| SERIAL_DATES.contains(number))
}
