//! The produce requests of Confluent's REST proxy v2, with its bodies and error codes. A record
//! that cannot be encoded fails the whole request, before anything is written.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use leat_admin::Admin;
use leat_admin::registry::{self, NewSchema, RegisterOptions};
use leat_client::ProducerRecord;
use leat_metadata::acl::Operation;
use leat_schema::framing::{self, SchemaKey};
use leat_schema::{Schema, SchemaType};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::delivery::{self, DeliveryResult, ProduceOutcome, RECORDS_MAX};
use super::schemas::{SchemaName, Schemas, registry_error};
use super::{avro_json, line, topic};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Input, Json, Output, Response};

const CONTENT_TYPE: &str = "application/vnd.kafka.v2+json";

const FORMATS: [(&str, Format); 6] = [
    ("application/vnd.kafka.json.v2+json", Format::Json),
    ("application/vnd.kafka.binary.v2+json", Format::Binary),
    ("application/vnd.kafka.avro.v2+json", Format::Schema(SchemaType::Avro)),
    ("application/vnd.kafka.protobuf.v2+json", Format::Schema(SchemaType::Protobuf)),
    ("application/vnd.kafka.jsonschema.v2+json", Format::Schema(SchemaType::Json)),
    (CONTENT_TYPE, Format::Binary),
];

const NOT_AUTHORIZED: u32 = 40301;
const TOPIC_NOT_FOUND: u32 = 40401;
const PARTITION_NOT_FOUND: u32 = 40402;
const KEY_SCHEMA_MISSING: u32 = 42201;
const VALUE_SCHEMA_MISSING: u32 = 42202;
const CONVERSION_FAILED: u32 = 42203;
const INVALID_SCHEMA: u32 = 42205;

#[derive(Debug, Clone, Copy)]
enum Format {
    Json,
    Binary,
    Schema(SchemaType),
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct TopicParameters {
    topic: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct PartitionParameters {
    topic: String,
    #[schemars(range(min = 0))]
    partition: i32,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RestProxyRequest {
    /// The text of a schema, which is registered under the subject `TOPIC-key`.
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    /// The text of a schema, which is registered under the subject `TOPIC-value`.
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
    #[schemars(length(min = 1, max = RECORDS_MAX))]
    records: Vec<RestProxyRecord>,
}

/// The key and the value are in the format that the content type names.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RestProxyRecord {
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    #[schemars(range(min = 0))]
    partition: Option<i32>,
}

pub(super) struct TypedRequest(Format, RestProxyRequest);

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct RestProxyResponse {
    offsets: Vec<RestProxyOffset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct RestProxyOffset {
    partition: Option<i32>,
    offset: Option<i64>,
    /// 2 if sending the record again may succeed, and 1 if not.
    error_code: Option<u8>,
    error: Option<String>,
}

pub(super) async fn to_topic(
    call: Call,
    parameters: TopicParameters,
    request: TypedRequest,
) -> Result<RestProxyResponse, Error> {
    produce(&call, &parameters.topic, None, request).await
}

pub(super) async fn to_partition(
    call: Call,
    parameters: PartitionParameters,
    request: TypedRequest,
) -> Result<RestProxyResponse, Error> {
    produce(&call, &parameters.topic, Some(parameters.partition), request).await
}

async fn produce(
    call: &Call,
    name: &str,
    partition: Option<i32>,
    TypedRequest(format, request): TypedRequest,
) -> Result<RestProxyResponse, Error> {
    let deadline = delivery::deadline(call);
    let topic = topic::find(call, name, Operation::Write).await;
    let topic = topic.map_err(|error| with_code(error.status, TOPIC_NOT_FOUND, error.message))?;
    let RestProxyRequest { key_schema, key_schema_id, value_schema, value_schema_id, records } = request;
    for partition in partition.into_iter().chain(records.iter().filter_map(|record| record.partition)) {
        topic::check_partition(&topic, partition).map_err(|error| coded(PARTITION_NOT_FOUND, error.message))?;
    }
    let (mut keys, mut values) = (Encoder::new("key", format), Encoder::new("value", format));
    if records.iter().any(|record| record.key.is_some()) {
        keys.load_schema(call, name, key_schema_id, key_schema, KEY_SCHEMA_MISSING).await?;
    }
    if records.iter().any(|record| record.value.is_some()) {
        values.load_schema(call, name, value_schema_id, value_schema, VALUE_SCHEMA_MISSING).await?;
    }
    let (mut encoded, mut encoded_bytes) = (Vec::new(), 0);
    for (index, record) in records.into_iter().enumerate() {
        tokio::task::coop::consume_budget().await;
        let (key, value) = (keys.encode(index, record.key)?, values.encode(index, record.value)?);
        encoded_bytes += key.iter().chain(&value).map(Bytes::len).sum::<usize>();
        delivery::check_encoded_bytes(encoded_bytes)?;
        encoded.push(Ok(ProducerRecord {
            partition: partition.or(record.partition),
            key,
            value,
            ..Default::default()
        }));
    }
    let offsets = delivery::deliver(call, &topic, encoded, deadline).await?.into_iter().map(offset_of).collect();
    let [key_schema_id, value_schema_id] = [keys, values].map(|encoder| encoder.schema.map(|(id, _)| id));
    Ok(RestProxyResponse { offsets, key_schema_id, value_schema_id })
}

fn offset_of(result: DeliveryResult) -> RestProxyOffset {
    match result {
        Ok(it) => {
            RestProxyOffset { partition: Some(it.partition), offset: Some(it.offset), error_code: None, error: None }
        }
        Err((error, outcome)) => {
            let error_code = Some(if matches!(error.status, 409 | 429 | 503) { 2 } else { 1 });
            let suffix = if outcome == ProduceOutcome::Unknown { "; the record may have been written" } else { "" };
            RestProxyOffset { partition: None, offset: None, error_code, error: Some(error.message + suffix) }
        }
    }
}

/// Encodes either the keys or the values of a request.
struct Encoder {
    field: &'static str,
    format: Format,
    schema: Option<(i32, Arc<Schema>)>,
}

impl Encoder {
    fn new(field: &'static str, format: Format) -> Encoder {
        Encoder { field, format, schema: None }
    }

    async fn load_schema(
        &mut self,
        call: &Call,
        topic: &str,
        id: Option<i32>,
        text: Option<String>,
        missing_code: u32,
    ) -> Result<(), Error> {
        let (field, Format::Schema(schema_type)) = (self.field, self.format) else { return Ok(()) };
        let unusable = |error: Error| with_code(error.status, INVALID_SCHEMA, error.message);
        let id = match (id, text) {
            (Some(id), _) => id,
            (None, Some(text)) if !text.trim().is_empty() => {
                let (subject, schema) = (format!("{topic}-{field}"), NewSchema::new(schema_type, text));
                let admin = Admin::new(call.server());
                match admin.register_schema(call.caller(), &subject, schema, RegisterOptions::default()).await {
                    Ok(version) => version.schema.id,
                    Err(error @ registry::Error::Incompatible { .. }) => {
                        return Err(Error::new(409, error.to_string()));
                    }
                    Err(error) => return Err(unusable(registry_error(&error))),
                }
            }
            _ => {
                let message = format!("the records have {field}s, so {field}_schema or {field}_schema_id is required");
                return Err(coded(missing_code, message));
            }
        };
        let (_, schema) = Schemas::new(call).get(SchemaName::Key(SchemaKey::Id(id))).await.map_err(unusable)?;
        if schema.schema_type() != schema_type {
            let (actual, expected) = (schema.schema_type().name(), schema_type.name());
            return Err(coded(INVALID_SCHEMA, format!("schema {id} is {actual}, but the content type is {expected}")));
        }
        self.schema = Some((id, schema));
        Ok(())
    }

    fn encode(&self, index: usize, json: Option<Box<RawValue>>) -> Result<Option<Bytes>, Error> {
        let code = if self.schema.is_some() { CONVERSION_FAILED } else { 422 };
        let encoded = json.map(|json| self.encode_json(json.get()).map(Bytes::from)).transpose();
        encoded.map_err(|reason| coded(code, format!("cannot convert records[{index}].{}: {reason}", self.field)))
    }

    fn encode_json(&self, json: &str) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
        let Some((id, schema)) = &self.schema else {
            return Ok(match self.format {
                Format::Binary => {
                    let bytes = json.parse::<Value>()?.as_str().and_then(|text| BASE64.decode(text).ok());
                    bytes.ok_or("expected a base64 string; for JSON, use application/vnd.kafka.json.v2+json")?
                }
                _ => compact(json)?.into(),
            });
        };
        let Schema::Avro(avro) = &**schema else {
            let (prefix, payload) = line::encode(SchemaKey::Id(*id), schema, None, &compact(json)?)?;
            return Ok([prefix, payload].concat());
        };
        let (mut prefix, mut payload) = (Vec::new(), Vec::new());
        framing::put_id(&mut prefix, *id);
        let value: Value = json.parse()?;
        avro_json::encode(avro, avro.root(), &value, &mut payload)?;
        // Confluent's serializer writes a top-level `bytes` without its length.
        if avro.is_raw_bytes() {
            payload = leat_schema::avro::binary::Cursor::new(&payload).bytes().unwrap_or_default().to_vec();
        }
        Ok([prefix, payload].concat())
    }
}

/// Removes whitespace and optional escapes, as Confluent's proxy does by parsing and serializing.
/// Otherwise a key's partition would depend on how its client formats JSON. Numbers stay exact.
fn compact(mut json: &str) -> serde_json::Result<String> {
    let mut compacted = String::with_capacity(json.len());
    loop {
        let (before, rest) = json.split_at(json.find('"').unwrap_or(json.len()));
        compacted.extend(before.split_ascii_whitespace());
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let Some(string) = strings.next() else { return Ok(compacted) };
        compacted += &serde_json::to_string(&string?)?;
        json = &rest[strings.byte_offset()..];
    }
}

/// The error with this code, whose first three digits are the status.
fn coded(code: u32, message: String) -> Error {
    Error { status: (if code < 1000 { code } else { code / 100 }) as u16, code, message }
}

/// Uses `code` if the request is at fault, and keeps the status of other errors.
fn with_code(status: u16, code: u32, message: String) -> Error {
    match status {
        403 => coded(NOT_AUTHORIZED, message),
        500.. => Error::new(status, message),
        _ => coded(code, message),
    }
}

impl Input for TypedRequest {
    fn parse(call: &Call, body: Bytes) -> Result<TypedRequest, Error> {
        let content_type = call.header("content-type").split(';').next().unwrap_or_default().trim();
        let Some((_, format)) = FORMATS.iter().find(|(name, _)| name.eq_ignore_ascii_case(content_type)) else {
            let message = "the Content-Type must be application/vnd.kafka.FORMAT.v2+json, where FORMAT is json, \
                           binary, avro, protobuf or jsonschema";
            return Err(Error::new(415, message));
        };
        let Json(request) = Json::<RestProxyRequest>::parse(call, body).map_err(|error| coded(422, error.message))?;
        match request.records.len() {
            0 => Err(Error::new(422, "records is empty; send at least one")),
            1..=RECORDS_MAX => Ok(TypedRequest(*format, request)),
            _ => Err(Error::new(413, format!("the body has more than {RECORDS_MAX} records; split it"))),
        }
    }

    fn describe(generator: &mut SchemaGenerator) -> Option<Value> {
        let media_type = json!({ "schema": generator.subschema_for::<RestProxyRequest>() });
        let content: Map<_, _> = FORMATS.iter().map(|(name, _)| ((*name).to_owned(), media_type.clone())).collect();
        Some(json!({ "required": true, "content": content }))
    }
}

impl Output for RestProxyResponse {
    fn into_response(self) -> Result<Response, Error> {
        Ok(Response { content_type: CONTENT_TYPE, ..Json(self).into_response()? })
    }

    fn describe(generator: &mut SchemaGenerator) -> Value {
        let schema = generator.subschema_for::<RestProxyResponse>();
        json!({ "200": { "description": "A result for each record", "content": { CONTENT_TYPE: { "schema": schema } } } })
    }
}
