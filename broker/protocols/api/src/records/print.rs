//! Writes a consumed record as a line that `line` parses to the same record.

use std::borrow::Cow;
use std::io::Write as _;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_client::{ConsumerRecord, TimestampType};
use leat_schema::Schema;
use leat_schema::framing::{Frame, KEY_HEADER, SchemaKey, VALUE_HEADER};
use leat_schema::protobuf::ambiguity_warning;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::inline::can_inline;
use super::schemas::{SchemaName, Schemas};

/// Bytes that start with a larger id, which is not registered, are more likely a binary number.
const PLAUSIBLE_ID_MAX: i32 = 10_000_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RecordFormat {
    #[default]
    Json,
    Text,
    Base64,
}

pub(super) struct Printer {
    pub(super) format: RecordFormat,
    /// Present if records are to be decoded.
    pub(super) schemas: Option<Schemas>,
}

// Writing to a `Vec` cannot fail.
macro_rules! put {
    ($out:expr, $($arguments:tt)*) => {{
        let _ = write!($out, $($arguments)*);
    }};
}

impl Printer {
    /// Appends the record, without a newline.
    pub(super) async fn print(&mut self, record: &ConsumerRecord, out: &mut Vec<u8>) {
        // A topic's name has no character that JSON escapes.
        let ConsumerRecord { topic, partition, offset, timestamp, .. } = record;
        let kind = if record.timestamp_type == TimestampType::LogAppendTime { "append" } else { "create" };
        put_all(out, [r#"{"topic":""#, &**topic, "\""]);
        put_member(out, "partition", partition);
        put_member(out, "offset", offset);
        put_member(out, "timestamp", timestamp);
        put_all(out, [r#","timestamp_type":""#, kind, "\""]);
        let descriptions = self.describe(record);
        for (name, bytes, header) in [("key", &record.key, KEY_HEADER), ("value", &record.value, VALUE_HEADER)] {
            if let (Some(schemas), Some(bytes), None) = (&mut self.schemas, bytes, &descriptions) {
                let start = out.len();
                match decode(schemas, name, record.header(header), bytes, out).await {
                    Ok(Some(_)) => continue,
                    Ok(None) => {}
                    Err(reason) => {
                        out.truncate(start);
                        put!(out, r#","{name}_error":{}"#, Value::String(reason.to_string()));
                    }
                }
            }
            print_bytes(name, bytes.as_deref(), self.format, out);
        }
        if let Some([key, value]) = descriptions {
            put!(out, r#","key_description":{key},"value_description":{value}"#);
        }
        let format = if self.format == RecordFormat::Json { RecordFormat::Text } else { self.format };
        for (index, header) in record.headers.iter().enumerate() {
            let opening = if index == 0 { r#","headers":["# } else { "," };
            put_all(out, [opening, r#"{"key":"#]);
            put_json(out, &*header.key);
            print_bytes("value", header.value.as_deref(), format, out);
            out.push(b'}');
        }
        out.extend_from_slice(if record.headers.is_empty() { b"}" } else { b"]}" });
    }

    /// The key and the value as text, decoded as [`Self::print`] decodes them.
    pub(super) async fn texts<'a>(&mut self, record: &'a ConsumerRecord) -> [Option<Cow<'a, str>>; 2] {
        if let Some(descriptions) = self.describe(record) {
            return descriptions.map(|it| (!it.is_null()).then(|| it.to_string().into()));
        }
        let key = self.text(record.header(KEY_HEADER), record.key.as_deref()).await;
        [key, self.text(record.header(VALUE_HEADER), record.value.as_deref()).await]
    }

    async fn text<'a>(&mut self, header: Option<&[u8]>, bytes: Option<&'a [u8]>) -> Option<Cow<'a, str>> {
        let (bytes, mut out) = (bytes?, Vec::new());
        if let Some(schemas) = &mut self.schemas
            && let Ok(Some(json)) = decode(schemas, "", header, bytes, &mut out).await
        {
            return Some(String::from_utf8_lossy(&out[json]).into_owned().into());
        }
        Some(String::from_utf8_lossy(bytes))
    }

    /// Decodes a coordinator's record.
    fn describe(&self, record: &ConsumerRecord) -> Option<[Value; 2]> {
        let (key, value) = (record.key.as_ref().filter(|_| self.schemas.is_some())?, record.value.as_ref());
        match &*record.topic {
            "__consumer_offsets" => leat_coordinator::groups::describe_record(key, value),
            "__transaction_state" => leat_coordinator::transactions::describe_record(key, value),
            _ => None,
        }
    }
}

/// Returns where in `out` the decoded JSON is. Writes nothing if the bytes name no schema.
async fn decode(
    schemas: &mut Schemas,
    name: &str,
    header: Option<&[u8]>,
    bytes: &[u8],
    out: &mut Vec<u8>,
) -> Result<Option<Range<usize>>, Box<dyn std::error::Error>> {
    let frame = match Frame::parse(header, bytes) {
        Err(_) if header.is_none() => return Ok(None),
        frame => frame?,
    };
    if header.is_none() && !matches!(frame.key, SchemaKey::Id(1..=PLAUSIBLE_ID_MAX)) && !schemas.is_known(frame.key) {
        return Ok(None);
    }
    let (key, schema) = schemas.get(SchemaName::Key(frame.key)).await?;
    put!(out, r#","{name}":"#);
    let start = out.len();
    schema.write_bounded_json(&frame, out)?;
    let json = start..out.len();
    match key {
        SchemaKey::Id(id) => put!(out, r#","{name}_schema_id":{id}"#),
        SchemaKey::Guid(_) => put!(out, r#","{name}_schema_guid":"{key}""#),
    }
    if let Schema::Protobuf(file) = &*schema {
        let mut indexes = Vec::new();
        frame.protobuf_payload(&mut indexes)?;
        let message = file.message_name(&indexes);
        put!(out, r#","{name}_message":{}"#, Value::from(message.as_deref()));
        if let Some(message) = message.filter(|_| file.is_ambiguous(&indexes)) {
            put!(out, r#","{name}_warning":{}"#, Value::String(ambiguity_warning(&message)));
        }
    }
    Ok(Some(json))
}

fn print_bytes(name: &str, bytes: Option<&[u8]>, format: RecordFormat, out: &mut Vec<u8>) {
    let Some(bytes) = bytes else { return put_all(out, [",\"", name, "\":null"]) };
    match (std::str::from_utf8(bytes), format) {
        (Ok(text), RecordFormat::Json) if can_inline(text) => put_all(out, [",\"", name, "\":", text]),
        (Ok(text), RecordFormat::Json | RecordFormat::Text) => put_member(out, name, text),
        _ => put!(out, r#","{name}":null,"{name}_base64":"{}""#, BASE64.encode(bytes)),
    }
}

/// For the fields that every record has, since it is cheaper than formatting.
#[inline(always)]
fn put_all<const N: usize>(out: &mut Vec<u8>, parts: [&str; N]) {
    for part in parts {
        out.extend_from_slice(part.as_bytes());
    }
}

#[inline(always)]
fn put_member(out: &mut Vec<u8>, name: &str, value: &(impl Serialize + ?Sized)) {
    put_all(out, [",\"", name, "\":"]);
    put_json(out, value);
}

fn put_json(out: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    serde_json::to_writer(out, value).expect("numbers and strings are JSON");
}
