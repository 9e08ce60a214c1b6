//! The body of a request.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_connector_api::{Change, Table};
use leat_values::logical::LogicalType;
use serde_json::value::RawValue;

/// `None` if the record has neither a value nor a JSON object as its key.
pub(super) fn of(change: &Change, table: &Table) -> Option<Bytes> {
    let body = change.value.clone().or_else(|| deletion(change.key.as_deref()?))?;
    Some(with_zones(&body, table).unwrap_or(body))
}

/// The body marks a deletion, because the signature covers neither the method nor other headers.
fn deletion(key: &[u8]) -> Option<Bytes> {
    let fields = key.trim_ascii().strip_prefix(b"{")?.strip_suffix(b"}")?.trim_ascii();
    let separator = if fields.is_empty() { "" } else { "," };
    Some([b"{".as_slice(), fields, separator.as_bytes(), br#""__deleted":true}"#].concat().into())
}

/// Appends `Z` to the instants without a zone, which a receiver would take for local times.
fn with_zones(body: &[u8], table: &Table) -> Option<Bytes> {
    let mut columns = table.columns.iter().filter(|it| it.data_type.contains(&is_instant)).peekable();
    columns.peek()?;
    let (members, mut instants) = (members(str::from_utf8(body).ok()?), Vec::new());
    columns.for_each(|column| find_instants(members.get(&column.name).copied(), &column.data_type, &mut instants));
    let mut quotes = Vec::from_iter(instants.iter().map(|it| it.as_ptr().addr() - body.as_ptr().addr() + it.len() - 1));
    quotes.sort_unstable();
    let bounds = [&[0], &quotes[..], &[body.len()]].concat();
    Some(Vec::from_iter(bounds.windows(2).map(|part| &body[part[0]..part[1]])).join(&b'Z').into())
}

fn is_instant(data_type: &LogicalType) -> bool {
    matches!(data_type, LogicalType::Timestamp | LogicalType::TimestampMicros)
}

fn members(object: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(object).unwrap_or_default()
}

fn find_instants<'a>(value: Option<&'a RawValue>, data_type: &LogicalType, instants: &mut Vec<&'a str>) {
    let Some(text) = value.map(RawValue::get) else { return };
    match data_type {
        LogicalType::Array(item) => {
            let items: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
            items.into_iter().for_each(|value| find_instants(Some(value), item, instants));
        }
        LogicalType::Map(_, item) => members(text).into_values().for_each(|it| find_instants(Some(it), item, instants)),
        LogicalType::Struct(fields) => {
            let members = members(text);
            fields.iter().for_each(|(name, field)| find_instants(members.get(name).copied(), field, instants));
        }
        _ => {
            let time = text.strip_suffix('"').and_then(|it| it.split_once('T')).map(|(_, time)| time);
            let lacks_zone = time.is_some_and(|time| time.bytes().all(|it| it.is_ascii_digit() || b":.".contains(&it)));
            instants.extend((is_instant(data_type) && lacks_zone).then_some(text));
        }
    }
}
