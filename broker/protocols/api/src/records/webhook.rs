//! `POST /v1/topics/{topic}/webhook`: the body is the value of one record, and the status tells
//! whether it was written.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_client::{Header, ProducerRecord};
use leat_metadata::acl::Operation;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::delivery::{self, ProduceOutcome};
use super::media_type::without_byte_order_mark;
use super::schemas::{SchemaName, Schemas};
use super::{line, topic};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Input, JSON, Json};

/// Each level of `key_field` parses its part of the body again.
const KEY_DEPTH_MAX: usize = 16;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    topic: String,
    /// The key of the record.
    key: Option<String>,
    /// The field of a JSON body that is the key, such as `order.id`.
    key_field: Option<String>,
    /// The HTTP header that is the key.
    key_header: Option<String>,
    /// The HTTP headers that become headers of the record, separated by commas.
    headers: Option<String>,
    /// Encodes a JSON body with the latest schema of this subject.
    value_subject: Option<String>,
    /// The full name of the Protobuf message; by default the schema's first.
    value_message: Option<String>,
}

pub(super) struct Payload(Bytes);

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct WrittenRecord {
    partition: i32,
    offset: i64,
}

pub(super) async fn handle(
    call: Call,
    parameters: Parameters,
    Payload(body): Payload,
) -> Result<Json<WrittenRecord>, Error> {
    let deadline = delivery::deadline(&call);
    let topic = topic::find(&call, &parameters.topic, Operation::Write).await?;
    let record = ProducerRecord {
        key: key(&call, &parameters, &body)?.map(Bytes::from),
        value: Some(value(&call, &parameters, body).await?),
        headers: headers(&call, parameters.headers.as_deref().unwrap_or_default()),
        ..ProducerRecord::default()
    };
    match delivery::deliver(&call, &topic, vec![Ok(record)], deadline).await?.pop() {
        Some(Ok(metadata)) => Ok(Json(WrittenRecord { partition: metadata.partition, offset: metadata.offset })),
        Some(Err((error, ProduceOutcome::NotWritten))) => Err(error),
        Some(Err((error, ProduceOutcome::Unknown))) => {
            Err(Error { message: format!("{}; the record may have been written", error.message), ..error })
        }
        None => Err(Error::new(500, "the record has no result")),
    }
}

fn key(call: &Call, parameters: &Parameters, body: &[u8]) -> Result<Option<String>, Error> {
    match (&parameters.key, &parameters.key_field, &parameters.key_header) {
        (key, None, None) => Ok(key.clone()),
        (None, Some(path), None) => field_text(parse(body)?, path).map(Some),
        (None, None, Some(name)) => match call.header(&name.to_ascii_lowercase()) {
            "" => Err(Error::invalid(format!("the request has no header {name}, which key_header names"))),
            value => Ok(Some(value.to_owned())),
        },
        _ => Err(Error::invalid("key, key_field and key_header are mutually exclusive")),
    }
}

/// The text of a string, or the JSON of another scalar.
fn field_text(document: &RawValue, path: &str) -> Result<String, Error> {
    if path.split('.').count() > KEY_DEPTH_MAX {
        return Err(Error::invalid(format!("key_field has more than {KEY_DEPTH_MAX} levels")));
    }
    let field = path.split('.').try_fold(document.get(), |object, name| {
        serde_json::from_str::<BTreeMap<String, &RawValue>>(object).ok()?.remove(name).map(RawValue::get)
    });
    let text = field.and_then(|json| match json.as_bytes().first()? {
        b'"' => serde_json::from_str(json).ok(),
        b'{' | b'[' | b'n' => None,
        _ => Some(json.to_owned()),
    });
    text.ok_or_else(|| Error::invalid(format!("the body has no string or number at {path}, which key_field names")))
}

async fn value(call: &Call, parameters: &Parameters, body: Bytes) -> Result<Bytes, Error> {
    let Some(subject) = &parameters.value_subject else {
        return match parameters.value_message {
            Some(_) => Err(Error::invalid("value_message needs value_subject")),
            None => Ok(body),
        };
    };
    let (key, schema) = Schemas::new(call).get(SchemaName::Version(subject.clone(), None)).await?;
    let (prefix, payload) = line::encode(key, &schema, parameters.value_message.as_deref(), parse(&body)?.get())
        .map_err(|reason| Error::invalid(format!("the body does not match schema {key}: {reason}")))?;
    Ok([prefix, payload].concat().into())
}

fn headers(call: &Call, names: &str) -> Vec<Header> {
    let header = |(sent, value): &(String, String)| {
        let name = names.split(',').map(str::trim).find(|name| name.eq_ignore_ascii_case(sent))?;
        Some(Header { key: name.to_owned().into(), value: Some(value.clone().into()) })
    };
    call.headers.iter().filter_map(header).collect()
}

fn parse(body: &[u8]) -> Result<&RawValue, Error> {
    serde_json::from_slice(body).map_err(|error| Error::invalid(format!("the body must be one JSON value: {error}")))
}

impl Input for Payload {
    fn parse(call: &Call, body: Bytes) -> Result<Payload, Error> {
        if body.is_empty() {
            return Err(Error::invalid("the body is empty; send the value of the record"));
        }
        let media_type = call.header("content-type").split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        if media_type != JSON && !media_type.ends_with("+json") {
            return Ok(Payload(body));
        }
        let body = without_byte_order_mark(body);
        parse(&body)?;
        Ok(Payload(body))
    }

    fn describe(_: &mut SchemaGenerator) -> Option<Value> {
        Some(json!({
            "required": true,
            "description": "The value of the record, which is stored byte for byte. JSON must be well-formed.",
            "content": { JSON: { "schema": {} }, "application/octet-stream": {} },
        }))
    }
}
