//! Infers the columns and the primary key of a table from a sample of its change events in JSON.

use leat_protocol::records::RecordRef;
use leat_values::logical::{LogicalType, logical_types};
use leat_values::value::Type;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::ConnectSchema;
use crate::infer::json_type;
use crate::schema::connect::Semantic;

#[derive(Debug)]
pub struct InferredTable {
    pub columns: Vec<(String, LogicalType)>,
    /// The fields of the records' keys.
    pub key: Vec<String>,
    /// Otherwise the types are those of the JSON values.
    pub has_schema: bool,
    /// The columns for which Kafka Connect may write a default in place of null.
    pub with_defaults: Vec<String>,
}

/// The members of a key, a value or its payload.
#[derive(Deserialize)]
struct Members<'a> {
    #[serde(borrow)]
    schema: Option<&'a RawValue>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    #[serde(borrow)]
    after: Option<&'a RawValue>,
    ts_ms: Option<i64>,
}

/// The schema of a key or value, if it has one, and its payload.
fn split(json: &[u8]) -> (Option<&RawValue>, &[u8]) {
    match serde_json::from_slice(json) {
        Ok(Members { schema, payload: Some(payload), .. }) if payload.get().starts_with('{') => {
            (schema, payload.get().as_bytes())
        }
        _ => (None, json),
    }
}

fn fields_of(objects: &[&[u8]]) -> Vec<(String, Type)> {
    if let Some(Type::Struct(fields)) = json_type(objects) { fields } else { Vec::new() }
}

/// Whether these are the fields of a change event, with or without its schema.
pub fn is_envelope(fields: &[(String, Type)]) -> bool {
    let has = |name: &str| fields.iter().any(|(other, _)| other == name);
    (has("op") && has("after") && (has("before") || has("source")))
        || fields
            .iter()
            .any(|field| matches!(field, (name, Type::Struct(fields)) if name == "payload" && is_envelope(fields)))
}

/// The latest event decides, since the table may have been altered. `None` if no event has a row.
pub fn infer(records: Vec<RecordRef<'_>>) -> Option<InferredTable> {
    let mut events = Vec::from_iter(records.iter().filter_map(|record| {
        let (schema, payload) = split(record.value?);
        let Members { before, after, ts_ms, .. } = serde_json::from_slice(payload).ok()?;
        Some((ts_ms, record.key, schema, after.or(before).filter(|row| row.get().starts_with('{'))?.get().as_bytes()))
    }));
    events.sort_by_key(|(ts_ms, ..)| *ts_ms);
    let &(_, key, schema, _) = events.last()?;
    let key = fields_of(&[split(key.unwrap_or_default()).1]).into_iter().map(|(name, _)| name).collect();
    let schema = schema.and_then(|schema| serde_json::from_str::<ConnectSchema>(schema.get()).ok());
    if let Some(row) = schema.as_ref().and_then(|it| it.field("after", false)).filter(|row| !row.fields.is_empty()) {
        let with_defaults = row.fields.iter().filter(|it| it.optional && it.default.is_some());
        let with_defaults = with_defaults.map(|it| it.field.clone()).collect();
        return Some(InferredTable { columns: row.columns(), key, has_schema: true, with_defaults });
    }
    let mut fields = fields_of(&Vec::from_iter(events.iter().map(|(.., row)| *row)));
    for (_, data_type) in &mut fields {
        if matches!(data_type, Type::Struct(fields) if fields.iter().map(|it| it.0.as_str()).eq(["scale", "value"])) {
            *data_type = Semantic::VariableScaleDecimal.data_type();
        }
    }
    let table = InferredTable { columns: logical_types(&fields), key, has_schema: false, with_defaults: Vec::new() };
    Some(table).filter(|_| !fields.is_empty())
}
