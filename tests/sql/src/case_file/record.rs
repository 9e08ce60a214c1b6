//! The notation of records.

use leat_protocol::records::Header;
use leat_schema::framing::{self, Frame, SchemaKey};
use serde_json::Value as Json;

use crate::{Harness, Record};

/// Splits `$ID JSON`, which stands for a key or value with a registered schema.
pub(crate) fn split_schema_id(bytes: &[u8]) -> Option<(i32, Json)> {
    let (id, json) = std::str::from_utf8(bytes).ok()?.strip_prefix('$')?.split_once(' ')?;
    Some((id.parse().ok()?, serde_json::from_str(json).ok()?))
}

/// Serializes a key or value that is written as `$ID JSON`.
pub(crate) fn encode(harness: &Harness, mut record: Record) -> Result<Record, String> {
    for bytes in record.key.iter_mut().chain(&mut record.value) {
        if let Some((id, json)) = split_schema_id(bytes) {
            let (schema, _) = harness.schema(id).ok_or("no such schema")?;
            bytes.clear();
            framing::put_id(bytes, id);
            schema.encode(None, &json, bytes).map_err(|error| error.to_string())?;
        }
    }
    Ok(record)
}

/// Writes the keys and values that have a registered schema as `$ID JSON`.
pub fn decode(harness: &Harness, records: &[Record]) -> Vec<Record> {
    let to_text = |bytes: &[u8]| {
        let frame = Frame::parse(None, bytes).ok()?;
        let SchemaKey::Id(id) = frame.key else { return None };
        let mut text = format!("${id} ").into_bytes();
        harness.schema(id)?.0.write_json(&frame, &mut text).ok().map(|()| text)
    };
    let mut records = records.to_vec();
    for bytes in records.iter_mut().flat_map(|record| record.key.iter_mut().chain(&mut record.value)) {
        if let Some(text) = to_text(bytes) {
            *bytes = text;
        }
    }
    records
}

fn parse_bytes(text: &str) -> Result<Option<Vec<u8>>, String> {
    let text = text.trim();
    if text == "null" {
        return Ok(None);
    }
    let Some(hex) = text.strip_prefix("0x") else { return Ok(Some(text.as_bytes().to_vec())) };
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2).unwrap_or("x"), 16);
    (0..hex.len()).step_by(2).map(byte).collect::<Result<_, _>>().map(Some).map_err(|error| error.to_string())
}

/// Parses headers written as `name=value, name=value`.
fn parse_headers(text: &str) -> Result<Vec<Header>, String> {
    let header = |part: &str| {
        let (name, value) = part.trim().split_once('=').ok_or_else(|| format!("no '=' in the header {part}"))?;
        Ok(Header { key: name.to_owned().into(), value: Some(value.to_owned().into()) })
    };
    text.split(',').map(header).collect()
}

/// Parses a record written as `key => value & headers @ timestamp # partition`.
pub(crate) fn parse_record(line: &str) -> Result<Record, String> {
    let (key, rest) = line.split_once("=>").ok_or_else(|| format!("no '=>' in: {line}"))?;
    let number = |rest: &str| rest.trim().parse::<i64>().ok();
    let (rest, partition) = match rest.rsplit_once(" # ") {
        Some((rest, at)) if number(at).is_some() => (rest, number(at)),
        _ => (rest, None),
    };
    let (value, timestamp) = match rest.rsplit_once(" @ ") {
        Some((value, at)) if number(at).is_some() => (value, number(at)),
        _ => (rest, None),
    };
    let (value, headers) = match value.rsplit_once(" & ") {
        Some((value, text)) => (value, parse_headers(text)?),
        None => (value, Vec::new()),
    };
    let partition = partition.and_then(|partition| i32::try_from(partition).ok());
    let timestamp = timestamp.unwrap_or_default();
    Ok(Record { partition, timestamp, key: parse_bytes(key)?, value: parse_bytes(value)?, headers })
}

/// Writes a key or value as text if it is printable, and otherwise in hex.
pub fn display_bytes(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(|char| !char.is_control()) => text.to_owned(),
        _ => format!("0x{}", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}
