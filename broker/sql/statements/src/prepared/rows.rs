//! Fits the results of a statement to the columns that its client was told.

use leat_planner::compile::ResultType;
use leat_values::expr::time::parse_timestamp;
use leat_values::logical::LogicalType;
use leat_values::value::Value;
use serde_json::Value as Json;

use super::Columns;

/// Puts the column that tells additions from retractions first.
pub(super) fn with_op(has_op: bool, columns: Vec<(String, ResultType)>) -> Columns {
    has_op.then(|| ("op".to_owned(), LogicalType::String.into())).into_iter().chain(columns).collect()
}

/// Whether a client cannot tell these columns apart.
pub fn are_alike(described: &[(String, ResultType)], actual: &[(String, ResultType)]) -> bool {
    described.len() == actual.len()
        && described.iter().zip(actual).all(|(a, b)| a.0 == b.0 && a.1.pg_type() == b.1.pg_type())
}

/// Converts a row that the broker has composed, such as one of `SHOW` or `PRINT`.
pub(super) fn from_json(columns: &Columns, row: &[Json]) -> Vec<Value> {
    let convert = |((_, column), cell): (&(String, ResultType), &Json)| {
        let value = match column.logical_type {
            LogicalType::Integer | LogicalType::BigInt => cell.as_i64().map(Value::Int),
            LogicalType::Double => cell.as_f64().map(Value::Double),
            LogicalType::Timestamp => cell.as_str().and_then(parse_timestamp).map(Value::Int),
            _ => (!cell.is_null()).then(|| Value::string(&text(cell))),
        };
        value.unwrap_or(Value::Null)
    };
    columns.iter().zip(row).map(convert).collect()
}

/// A statement has one result, so the rows of a further one, as of `DESCRIBE EXTENDED`, are notices.
pub(super) fn to_notice(columns: &Columns, row: &[Json]) -> String {
    Vec::from_iter(columns.iter().zip(row).map(|((name, _), cell)| format!("{name}: {}", text(cell)))).join(", ")
}

fn text(cell: &Json) -> String {
    cell.as_str().map_or_else(|| cell.to_string(), str::to_owned)
}
