//! `POST /v1/topics/{topic}/records`: a sequence of records in, a result per line out.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_client::ProducerRecord;
use leat_config::topic::TopicConfig;
use leat_metadata::acl::Operation;
use schemars::{JsonSchema, SchemaGenerator};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::delivery::{self, ProduceOutcome, RECORDS_MAX};
use super::line::{self, RecordLine};
use super::media_type::{NDJSON, without_byte_order_mark};
use super::output::ConsumeEvent;
use super::schemas::Schemas;
use super::sequence::{Item, Sequence};
use super::topic;
use crate::call::Call;
use crate::content_encoding;
use crate::error::Error;
use crate::operation::{Body, Input, Output, Response};

/// Parsing yields to other requests after this many values.
const VALUES_PER_YIELD: usize = 64;

/// An error can quote its line, so its length is limited.
const MESSAGE_CHARS_MAX: usize = 1000;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    topic: String,
    /// With `false`, the `partition` of each line is ignored.
    keep_partition: Option<bool>,
}

pub(super) struct Lines(Bytes);

/// What became of a record.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum ProduceResult {
    Written {
        /// The line on which the record starts, from 1.
        line: usize,
        partition: i32,
        offset: i64,
    },
    Failed {
        line: usize,
        error_code: u32,
        message: String,
        outcome: ProduceOutcome,
    },
}

pub(super) async fn handle(call: Call, parameters: Parameters, lines: Lines) -> Result<Vec<ProduceResult>, Error> {
    let deadline = delivery::deadline(&call);
    let topic = topic::find(&call, &parameters.topic, Operation::Write).await?;
    let (mut schemas, mut numbers, mut records) = (Schemas::new(&call), Vec::new(), Vec::new());
    let mut encoded_bytes = 0;
    let is_compacted = TopicConfig::resolve(&topic.configs, &call.server().config()).cleanup_policy.compact;
    for (Item { line: number, json }, count) in Sequence::new(&lines.0).zip(1..) {
        if count % VALUES_PER_YIELD == 0 {
            tokio::task::yield_now().await;
        }
        let line = json.as_ref().map_or("", |json| json);
        let gap = ConsumeEvent::parse(line.as_bytes()).map(|event| event.gap());
        if gap == Some(None) {
            continue;
        }
        if records.len() == RECORDS_MAX {
            let message = format!("the body has more than {RECORDS_MAX} records; none was written, so split it");
            return Err(Error::new(413, message));
        }
        if Instant::now() >= deadline {
            return Err(Error::unavailable("encoding the records has timed out; none was written, so try again"));
        }
        let record = match (gap.flatten(), &json) {
            (_, Err(error)) => Err(line::invalid(error)),
            (Some(reason), _) => {
                Err(Error::invalid(format!("the consume response in this body is incomplete: {reason}")))
            }
            (None, _) => line::parse(line, &mut schemas).await,
        };
        let record = record.and_then(|record| match is_compacted && record.value.is_none() && !has_value_field(line) {
            true => Err(Error::invalid(
                r#"the line has no value; to delete the key from this compacted topic, add "value":null"#,
            )),
            false => Ok(record),
        });
        encoded_bytes += record.as_ref().map_or(0, ProducerRecord::payload_len);
        delivery::check_encoded_bytes(encoded_bytes)?;
        records.push(match parameters.keep_partition {
            Some(false) => record.map(|record| ProducerRecord { partition: None, ..record }),
            _ => record,
        });
        numbers.push(number);
    }
    let results = delivery::deliver(&call, &topic, records, deadline).await?;
    let results = results.into_iter().zip(numbers).map(|(result, line)| match result {
        Ok(metadata) => ProduceResult::Written { line, partition: metadata.partition, offset: metadata.offset },
        Err((Error { code, message, .. }, outcome)) => {
            ProduceResult::Failed { line, error_code: code, message: format!("{message:.MESSAGE_CHARS_MAX$}"), outcome }
        }
    });
    Ok(results.collect())
}

fn has_value_field(line: &str) -> bool {
    serde_json::from_str::<BTreeMap<String, IgnoredAny>>(line).is_ok_and(|fields| fields.contains_key("value"))
}

impl Input for Lines {
    /// The content type is ignored, so that `curl --data-binary` works.
    fn parse(_: &Call, body: Bytes) -> Result<Lines, Error> {
        content_encoding::check_uncompressed(&body)?;
        let body = without_byte_order_mark(body);
        if body.trim_ascii().is_empty() {
            return Err(Error::invalid(r#"the body is empty; send a record per line, such as {"value":"a"}"#));
        }
        Ok(Lines(body))
    }

    fn describe(generator: &mut SchemaGenerator) -> Option<Value> {
        let example = r#"{"key":"a","value":{"id":1}}"#;
        let schema = json!({ "type": "string", "minLength": 1, "examples": [example] });
        Some(json!({
            "required": true,
            "description": format!("At most {RECORDS_MAX} records, one after the other or in an array. The events of a consume response are skipped."),
            "content": { NDJSON: { "schema": schema, "x-itemSchema": generator.subschema_for::<RecordLine<'_>>() } },
        }))
    }
}

impl Output for Vec<ProduceResult> {
    fn into_response(self) -> Result<Response, Error> {
        let mut body = Vec::new();
        for result in self {
            serde_json::to_writer(&mut body, &result).map_err(|error| Error::new(500, error.to_string()))?;
            body.push(b'\n');
        }
        Ok(Response { status: 200, content_type: NDJSON, body: Body::Full(body.into()) })
    }

    fn describe(generator: &mut SchemaGenerator) -> Value {
        json!({ "200": {
            "description": "A line for each record, in order. The status is 200 even if records have failed.",
            "content": { NDJSON: { "x-itemSchema": generator.subschema_for::<ProduceResult>() } },
        } })
    }
}
