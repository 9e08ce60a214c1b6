//! The JSON form of a record, which is that of `leat consume --json`. Parses it for producing;
//! `print` writes it.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use leat_client::{Header, ProducerRecord};
use leat_schema::Schema;
use leat_schema::framing::{self, KEY_HEADER, SchemaKey, VALUE_HEADER};
use schemars::JsonSchema;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::schemas::{SchemaName, Schemas};
use crate::error::Error;

/// A record. A consumed record can be produced again as it is.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "producing ignores the fields that describe a consumed record's origin")]
pub(super) struct RecordLine<'a> {
    /// Ignored when producing.
    topic: Option<String>,
    /// By default that of the key's hash, as in Java. The records of a request that have no key
    /// share one partition.
    #[schemars(range(min = 0))]
    partition: Option<i32>,
    /// Ignored when producing.
    offset: Option<i64>,
    /// By default, or if it is -1, the current time.
    timestamp: Option<RecordTimestamp>,
    /// `create` or `append`. Ignored when producing.
    timestamp_type: Option<String>,
    /// Like `value`, as are the other fields of the key.
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    key_base64: Option<String>,
    key_schema_id: Option<i32>,
    key_schema_guid: Option<String>,
    key_subject: Option<String>,
    key_version: Option<i32>,
    key_message: Option<String>,
    key_error: Option<String>,
    key_warning: Option<String>,
    key_description: Option<Box<RawValue>>,
    /// A string stands for its text, and null for a tombstone. Other JSON is stored byte for byte.
    /// If a schema is named, it is the JSON form of a value of that schema.
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    /// The bytes, instead of `value`.
    value_base64: Option<String>,
    /// The id of the value's schema.
    value_schema_id: Option<i32>,
    /// The GUID of the value's schema.
    value_schema_guid: Option<String>,
    /// The subject of the value's schema. Only for producing.
    value_subject: Option<String>,
    /// The version of that subject; by default the latest.
    value_version: Option<i32>,
    /// The full name of the Protobuf message; by default the schema's first.
    value_message: Option<String>,
    /// Why the value was not decoded. Ignored when producing.
    value_error: Option<String>,
    /// Why the decoded value can be wrong. Ignored when producing.
    value_warning: Option<String>,
    /// The main fields of a value in `__consumer_offsets` or `__transaction_state`, for people to
    /// read. Ignored when producing.
    value_description: Option<Box<RawValue>>,
    headers: Option<RecordHeaders>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "timestamp must be epoch milliseconds, or text such as 2025-01-31T12:00:00Z")]
enum RecordTimestamp {
    /// Epoch milliseconds.
    Millis(#[schemars(range(min = -1))] i64),
    /// ISO 8601, with an offset. Only for producing.
    Text(String),
}

impl RecordTimestamp {
    fn millis(self) -> Result<Option<i64>, Error> {
        let millis = match self {
            RecordTimestamp::Millis(-1) => return Ok(None),
            RecordTimestamp::Millis(millis) => millis,
            RecordTimestamp::Text(text) => text.parse().map(jiff::Timestamp::as_millisecond).map_err(|_| {
                Error::invalid(format!("timestamp {text:.80} is no time with an offset, such as 2025-01-31T12:00:00Z"))
            })?,
        };
        match millis {
            0.. => Ok(Some(millis)),
            _ => Err(Error::invalid(format!("timestamp {millis} is negative; a record cannot be older than 1970"))),
        }
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "headers must be an object of strings, or an array of objects with key and value")]
enum RecordHeaders {
    List(Vec<RecordHeader>),
    /// The values by their keys. Only for producing.
    #[serde(deserialize_with = "headers_of_object")]
    #[schemars(with = "BTreeMap<String, Option<String>>")]
    Object(Vec<RecordHeader>),
}

impl RecordHeaders {
    fn into_list(self) -> Vec<RecordHeader> {
        let (RecordHeaders::List(headers) | RecordHeaders::Object(headers)) = self;
        headers
    }
}

/// Unlike a map, this keeps their order and repeated keys.
fn headers_of_object<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RecordHeader>, D::Error> {
    struct Members;

    impl<'de> Visitor<'de> for Members {
        type Value = Vec<RecordHeader>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut headers = Vec::new();
            while let Some((key, value)) = map.next_entry()? {
                headers.push(RecordHeader { key, value, value_base64: None });
            }
            Ok(headers)
        }
    }

    deserializer.deserialize_map(Members)
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecordHeader {
    key: String,
    value: Option<String>,
    /// The bytes, instead of `value`.
    value_base64: Option<String>,
}

/// The fields of a line that describe its key, or its value.
struct Field<'a> {
    name: &'static str,
    schema_header: &'static str,
    json: Option<&'a RawValue>,
    base64: Option<&'a str>,
    schema_id: Option<i32>,
    schema_guid: Option<&'a str>,
    subject: Option<&'a str>,
    version: Option<i32>,
    message: Option<&'a str>,
}

pub(super) fn invalid(reason: &dyn fmt::Display) -> Error {
    let example = r#"{"key":"a","value":{"b":1}}"#;
    Error::invalid(format!(
        "expected a record such as {example} (POST /v1/topics/TOPIC/webhook takes a bare value): {reason}"
    ))
}

/// The record of a JSON value, without its topic.
pub(super) async fn parse(line: &str, schemas: &mut Schemas) -> Result<ProducerRecord, Error> {
    // serde would also accept an array for a struct.
    if !line.starts_with('{') {
        return Err(invalid(&"this is not a JSON object"));
    }
    let line: RecordLine<'_> = serde_json::from_str(line).map_err(|error| invalid(&error))?;
    let timestamp = line.timestamp.map(RecordTimestamp::millis).transpose()?.flatten();
    let mut headers = Vec::new();
    for RecordHeader { key, value, value_base64 } in line.headers.map(RecordHeaders::into_list).unwrap_or_default() {
        headers.push(Header { key: key.into(), value: text_or_base64("value", value, value_base64.as_deref())? });
    }
    let key = Field {
        name: "key",
        schema_header: KEY_HEADER,
        json: line.key,
        base64: line.key_base64.as_deref(),
        schema_id: line.key_schema_id,
        schema_guid: line.key_schema_guid.as_deref(),
        subject: line.key_subject.as_deref(),
        version: line.key_version,
        message: line.key_message.as_deref(),
    };
    let value = Field {
        name: "value",
        schema_header: VALUE_HEADER,
        json: line.value,
        base64: line.value_base64.as_deref(),
        schema_id: line.value_schema_id,
        schema_guid: line.value_schema_guid.as_deref(),
        subject: line.value_subject.as_deref(),
        version: line.value_version,
        message: line.value_message.as_deref(),
    };
    let key = key.to_bytes(schemas, &mut headers).await?;
    let value = value.to_bytes(schemas, &mut headers).await?;
    Ok(ProducerRecord { partition: line.partition, timestamp, key, value, headers, ..ProducerRecord::default() })
}

impl Field<'_> {
    /// If `headers` has the header that names this field's schema, the schema is named there rather
    /// than in a prefix.
    async fn to_bytes(&self, schemas: &mut Schemas, headers: &mut [Header]) -> Result<Option<Bytes>, Error> {
        let name = self.name;
        let Some(schema_name) = self.schema_name()? else {
            let text = self.json.map(|json| match json.get().starts_with('"') {
                true => serde_json::from_str(json.get()).map_err(|error| Error::invalid(format!("{name}: {error}"))),
                false => Ok(json.get().to_owned()),
            });
            return text_or_base64(name, text.transpose()?, self.base64);
        };
        if self.base64.is_some() {
            return Err(Error::invalid(format!("a schema encodes {name}, not {name}_base64; remove one of them")));
        }
        let (key, schema) = schemas.get(schema_name).await?;
        let json = self.json.map_or("null", RawValue::get);
        let (mut prefix, payload) = encode(key, &schema, self.message, json)
            .map_err(|reason| Error::invalid(format!("the {name} does not match schema {key}: {reason}")))?;
        match headers.iter_mut().rfind(|header| &*header.key == self.schema_header && header.value.is_some()) {
            Some(header) => {
                header.value = Some(prefix.into());
                Ok(Some(payload.into()))
            }
            None => {
                prefix.extend_from_slice(&payload);
                Ok(Some(prefix.into()))
            }
        }
    }

    fn schema_name(&self) -> Result<Option<SchemaName>, Error> {
        let name = self.name;
        let key = match (self.schema_id, self.schema_guid, self.subject, self.version) {
            (None, None, None, None) if self.message.is_none() => return Ok(None),
            (None, None, Some(subject), version) => return Ok(Some(SchemaName::Version(subject.to_owned(), version))),
            (Some(id), None, None, None) => SchemaKey::Id(id),
            (None, Some(guid), None, None) => {
                let invalid = |error| Error::invalid(format!("{name}_schema_guid: {error}"));
                SchemaKey::Guid(leat_client::Uuid::parse_str(guid).map_err(invalid)?.into_bytes())
            }
            _ => {
                return Err(Error::invalid(format!(
                    "name a schema by one of {name}_schema_id, {name}_schema_guid, and {name}_subject with an \
                     optional {name}_version"
                )));
            }
        };
        Ok(Some(SchemaName::Key(key)))
    }
}

/// Returns the prefix that names the schema and the message, and the payload.
pub(super) fn encode(
    key: SchemaKey,
    schema: &Schema,
    message: Option<&str>,
    json: &str,
) -> Result<(Vec<u8>, Vec<u8>), Box<dyn std::error::Error>> {
    let (mut prefix, mut payload) = (Vec::new(), Vec::new());
    match key {
        SchemaKey::Id(id) => framing::put_id(&mut prefix, id),
        SchemaKey::Guid(guid) => prefix = [&[1], &guid[..]].concat(),
    }
    match schema {
        Schema::Protobuf(file) => {
            let indexes = file.message_indexes(message)?;
            framing::put_message_indexes(&mut prefix, &indexes);
            file.encode(&indexes, &json.parse::<Value>()?, &mut payload)?;
        }
        _ if message.is_some() => return Err("only a Protobuf schema has messages".into()),
        Schema::Avro(avro) => avro.encode(&json.parse::<Value>()?, &mut payload)?,
        // Not through a `Value`, which would round long numbers.
        Schema::Json(json_schema) => {
            json_schema.validate(json.as_bytes())?;
            payload = json.into();
        }
    }
    Ok((prefix, payload))
}

fn text_or_base64(name: &str, text: Option<String>, base64: Option<&str>) -> Result<Option<Bytes>, Error> {
    match (text, base64) {
        (text, None) => Ok(text.map(Bytes::from)),
        (Some(_), Some(_)) => Err(Error::invalid(format!("{name} and {name}_base64 are mutually exclusive"))),
        (None, Some(base64)) => match BASE64.decode(base64) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(Error::invalid(format!("{name}_base64: {error}"))),
        },
    }
}
