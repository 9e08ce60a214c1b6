//! The JSON form of a record, written by `--json` and read by `--input records`.
//!
//! One JSON object per line. Keys and values are strings if they are valid UTF-8; otherwise they
//! are base64 in a separate field (`value_base64`), so the form is lossless and unambiguous. A
//! decoded value is JSON of any type, and has `value_schema_id` or `value_schema_guid` beside it.

use std::borrow::Cow;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use leat_schema::framing::SchemaKey;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::records::decode::Decoding;

/// Why a line of the input is not a record.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("not a record in JSON: {error}")]
    Json { error: serde_json::Error },
    #[error("`{name}` and `{name}_base64` are mutually exclusive")]
    ConflictingFields { name: &'static str },
    #[error("`{name}_base64`: {error}")]
    Base64 { name: &'static str, error: base64::DecodeError },
    #[error("no key: there is no {:?} between key and value (--key-delimiter)", .delimiter)]
    MissingKey { delimiter: String },
    #[error("not a record in JSON: `{name}` must be a string or null")]
    NotAString { name: &'static str },
    #[error("{0}")]
    Schema(String),
}

/// A borrowed view of a consumed record.
#[derive(Clone, Debug)]
pub(crate) struct RecordView<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// Milliseconds since 1970; -1 if the record has none.
    pub(crate) timestamp: i64,
    /// `create`, `append` or `none`.
    pub(crate) timestamp_type: &'static str,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: Vec<(&'a str, Option<&'a [u8]>)>,
}

/// `F` is the type of the key and the value.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord<'a, F> {
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    topic: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    timestamp_type: Option<Cow<'a, str>>,
    key: Option<F>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    key_base64: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_error: Option<String>,
    value: Option<F>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    value_base64: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema_guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<String>,
    #[serde(borrow, default, skip_serializing_if = "Vec::is_empty")]
    headers: Vec<JsonHeader<'a>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader<'a> {
    #[serde(borrow)]
    key: Cow<'a, str>,
    #[serde(borrow, default)]
    value: Option<Cow<'a, str>>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    value_base64: Option<Cow<'a, str>>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Content<'a> {
    Text(Cow<'a, str>),
    Json(&'a RawValue),
}

/// The fields of [`JsonRecord`] that describe its key or its value.
#[derive(Default)]
struct JsonField<'a> {
    content: Option<Content<'a>>,
    base64: Option<Cow<'a, str>>,
    schema_id: Option<i32>,
    schema_guid: Option<String>,
    error: Option<String>,
}

impl<'a> JsonField<'a> {
    fn new(bytes: Option<&'a [u8]>, decoding: &'a Decoding) -> Self {
        let error = match decoding {
            Decoding::Json { schema, text } => {
                let (schema_id, schema_guid) = match schema {
                    SchemaKey::Id(id) => (Some(*id), None),
                    SchemaKey::Guid(_) => (None, Some(schema.to_string())),
                };
                return JsonField { content: Some(Content::Json(text)), schema_id, schema_guid, ..Self::default() };
            }
            Decoding::Failed(reason) => Some(reason.clone()),
            Decoding::None => None,
        };
        let (text, base64) = text_or_base64(bytes);
        JsonField { content: text.map(Content::Text), base64, error, ..Self::default() }
    }
}

/// Writes `record` as one line of JSON. `decodings` are those of its key and its value.
pub(crate) fn write_json(out: &mut impl Write, record: &RecordView<'_>, decodings: &[Decoding; 2]) -> io::Result<()> {
    let (key, value) = (JsonField::new(record.key, &decodings[0]), JsonField::new(record.value, &decodings[1]));
    let headers = record
        .headers
        .iter()
        .map(|(key, value)| {
            let (value, value_base64) = text_or_base64(*value);
            JsonHeader { key: Cow::Borrowed(key), value, value_base64 }
        })
        .collect();
    let line = JsonRecord {
        topic: Some(Cow::Borrowed(record.topic)),
        partition: Some(record.partition),
        offset: Some(record.offset),
        timestamp: Some(record.timestamp),
        timestamp_type: Some(Cow::Borrowed(record.timestamp_type)),
        key: key.content,
        key_base64: key.base64,
        key_schema_id: key.schema_id,
        key_schema_guid: key.schema_guid,
        key_error: key.error,
        value: value.content,
        value_base64: value.base64,
        value_schema_id: value.schema_id,
        value_schema_guid: value.schema_guid,
        value_error: value.error,
        headers,
    };
    serde_json::to_writer(&mut *out, &line)?;
    out.write_all(b"\n")
}

fn text_or_base64(bytes: Option<&[u8]>) -> (Option<Cow<'_, str>>, Option<Cow<'_, str>>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => (None, None),
        Some(Ok(text)) => (Some(Cow::Borrowed(text)), None),
        Some(Err(bytes)) => (None, Some(Cow::Owned(STANDARD.encode(bytes)))),
    }
}

/// A record to be produced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InputRecord {
    pub(crate) partition: Option<i32>,
    /// Milliseconds since 1970; `None` means the send time.
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Whether the key and the value of a line are JSON that still has to be encoded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IsDecoded {
    pub(crate) key: bool,
    pub(crate) value: bool,
}

/// Parses a line written by [`write_json`]. Topic, offset and timestamp type describe the record's
/// origin and are ignored, as is the partition unless `keep_partition` is set.
pub(crate) fn read_json(line: &[u8], keep_partition: bool) -> Result<(InputRecord, IsDecoded), RecordError> {
    let line: JsonRecord<'_, &RawValue> = serde_json::from_slice(line).map_err(|error| RecordError::Json { error })?;
    let is_decoded = IsDecoded {
        key: line.key_schema_id.is_some() || line.key_schema_guid.is_some(),
        value: line.value_schema_id.is_some() || line.value_schema_guid.is_some(),
    };
    let headers = line
        .headers
        .into_iter()
        .map(|header| Ok((header.key.into_owned(), bytes(header.value, header.value_base64, "value")?)));
    let record = InputRecord {
        partition: line.partition.filter(|_| keep_partition),
        timestamp: line.timestamp.filter(|&millis| millis >= 0),
        key: bytes(content(line.key, is_decoded.key, "key")?, line.key_base64, "key")?,
        value: bytes(content(line.value, is_decoded.value, "value")?, line.value_base64, "value")?,
        headers: headers.collect::<Result<_, RecordError>>()?,
    };
    Ok((record, is_decoded))
}

/// The JSON of a decoded key or value, in which null is a value of the schema; otherwise its
/// string.
fn content<'a>(
    json: Option<&'a RawValue>,
    is_decoded: bool,
    name: &'static str,
) -> Result<Option<Cow<'a, str>>, RecordError> {
    match json.map_or("null", RawValue::get) {
        json if is_decoded => Ok(Some(Cow::Borrowed(json))),
        json => serde_json::from_str(json).map_err(|_| RecordError::NotAString { name }),
    }
}

fn bytes(
    text: Option<Cow<'_, str>>,
    base64: Option<Cow<'_, str>>,
    name: &'static str,
) -> Result<Option<Vec<u8>>, RecordError> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(RecordError::ConflictingFields { name }),
        (text, None) => Ok(text.map(|text| text.into_owned().into_bytes())),
        (None, Some(base64)) => match STANDARD.decode(base64.as_bytes()) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) => Err(RecordError::Base64 { name, error }),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view<'a>(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> RecordView<'a> {
        RecordView {
            topic: "flights",
            partition: 2,
            offset: 7,
            timestamp: 1_358_254_800_000,
            timestamp_type: "create",
            key,
            value,
            headers: vec![("trace", Some(b"\xff\x00")), ("none", None), ("text", Some(b"a"))],
        }
    }

    fn json(record: &RecordView<'_>) -> String {
        let mut out = Vec::new();
        write_json(&mut out, record, &[Decoding::None, Decoding::None]).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn text_is_text_and_other_bytes_are_base64() {
        assert_eq!(
            json(&view(Some(b"UA"), Some(b"\x80"))),
            "{\"topic\":\"flights\",\"partition\":2,\"offset\":7,\"timestamp\":1358254800000,\
             \"timestamp_type\":\"create\",\"key\":\"UA\",\"value\":null,\"value_base64\":\"gA==\",\
             \"headers\":[{\"key\":\"trace\",\"value\":null,\"value_base64\":\"/wA=\"},\
             {\"key\":\"none\",\"value\":null},{\"key\":\"text\",\"value\":\"a\"}]}\n"
        );
    }

    #[test]
    fn json_round_trips() {
        for (key, value) in [
            (None, None),
            (Some(&b""[..]), Some(&b"line\n\"quoted\""[..])),
            (Some(&b"\xfe"[..]), Some(&b"\xff\xff"[..])),
        ] {
            let record = view(key, value);
            let parsed = read_json(json(&record).as_bytes(), true).unwrap().0;
            assert_eq!(parsed.key.as_deref(), key);
            assert_eq!(parsed.value.as_deref(), value);
            assert_eq!(parsed.timestamp, Some(record.timestamp));
            assert_eq!(parsed.partition, Some(2));
            let headers: Vec<_> = parsed.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
            assert_eq!(headers, record.headers);
            assert_eq!(read_json(json(&record).as_bytes(), false).unwrap().0.partition, None);
        }
    }

    #[test]
    fn a_misspelt_field_is_named() {
        let error = read_json(br#"{"kye":"a","value":"b"}"#, false).unwrap_err().to_string();
        assert!(error.contains("unknown field `kye`"), "{error}");
        assert!(read_json(b"plain text", false).unwrap_err().to_string().contains("not a record in JSON"));
        assert!(read_json(br#"{"key":"a","key_base64":"YQ=="}"#, false).unwrap_err().to_string().contains("exclusive"));
        assert!(read_json(br#"{"value_base64":"?"}"#, false).unwrap_err().to_string().contains("value_base64"));
    }
}
