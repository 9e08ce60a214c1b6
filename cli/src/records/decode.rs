//! Converts keys and values that name a registered schema to JSON, for `leat consume --decode`.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::terminal::error::{Context, Result};
use crate::terminal::report;
use leat_client::schema_registry::{JsonText, SchemaDeserializer};
use leat_client::{ConsumerRecord, Error as ClientError, RecordField};
use leat_schema::framing::{Frame, SchemaKey};
use leat_schema::protobuf::ambiguity_warning;
use serde_json::value::RawValue;

/// How long a schema that could not be fetched is not requested again, and how many are remembered.
const MISSING_SCHEMA_TTL: Duration = Duration::from_secs(10);
const MISSING_SCHEMAS_MAX: usize = 10_000;

/// Larger ids are more likely the start of a binary number.
const PLAUSIBLE_ID_MAX: i32 = 10_000_000;

/// What became of a key or value.
#[derive(Debug)]
pub(crate) enum Decoding {
    /// It is null, or was not to be decoded.
    None,
    Json {
        schema: SchemaKey,
        text: Box<RawValue>,
    },
    /// The reason why it is written as it is.
    Failed(String),
}

impl Decoding {
    pub(crate) fn json(&self) -> Option<&[u8]> {
        match self {
            Decoding::Json { text, .. } => Some(text.get().as_bytes()),
            Decoding::None | Decoding::Failed(_) => None,
        }
    }
}

/// Decodes either the keys or the values, and reports those that it cannot.
#[derive(Debug)]
pub(crate) struct Decoder {
    deserializer: SchemaDeserializer,
    field: RecordField,
    /// Without this, a topic of binary data would cause a request for each record.
    missing_schemas: HashMap<SchemaKey, (Instant, String)>,
    has_warned: bool,
    pub(crate) failures: u64,
}

impl Decoder {
    pub(crate) fn new(deserializer: SchemaDeserializer, field: RecordField) -> Self {
        Decoder { deserializer, field, missing_schemas: HashMap::new(), has_warned: false, failures: 0 }
    }

    /// Fails only if the registry does: then nothing is known about the record.
    pub(crate) async fn decode(&mut self, record: &ConsumerRecord) -> Result<Decoding> {
        let Some(bytes) = bytes(record, self.field) else { return Ok(Decoding::None) };
        let decoding = match Frame::parse(record.header(self.field.schema_id_header()), bytes) {
            Ok(frame) => self.decode_with(frame.key, record).await?,
            Err(error) => Decoding::Failed(error.to_string()),
        };
        if let Decoding::Failed(reason) = &decoding {
            self.failures += 1;
            let ConsumerRecord { topic, partition, offset, .. } = record;
            report!("cannot decode the {} of {topic}-{partition} at offset {offset}: {reason}", self.field);
        }
        if !self.has_warned
            && let Some(name) = self.deserializer.ambiguous_message(record, self.field)
        {
            self.has_warned = true;
            report!("Warning: {}", ambiguity_warning(&name));
        }
        Ok(decoding)
    }

    async fn decode_with(&mut self, schema: SchemaKey, record: &ConsumerRecord) -> Result<Decoding> {
        if let Some((since, reason)) = self.missing_schemas.get(&schema)
            && since.elapsed() < MISSING_SCHEMA_TTL
        {
            return Ok(Decoding::Failed(reason.clone()));
        }
        match self.deserializer.read::<JsonText>(record, self.field).await {
            Ok(None) => Ok(Decoding::None),
            Ok(Some(json)) => Ok(match serde_json::from_slice(&json.0) {
                Ok(text) => Decoding::Json { schema, text },
                Err(error) => Decoding::Failed(error.to_string()),
            }),
            Err(ClientError::Deserialize { reason, .. }) => {
                if !self.deserializer.has_schema(record, self.field) {
                    if self.missing_schemas.len() >= MISSING_SCHEMAS_MAX {
                        self.missing_schemas.clear();
                    }
                    self.missing_schemas.insert(schema, (Instant::now(), reason.clone()));
                }
                Ok(Decoding::Failed(reason))
            }
            Err(error) => Err(error).context(format_args!("fetching schema {schema}")),
        }
    }
}

/// Whether a key or value appears to have been written by a registry serializer.
pub(crate) fn looks_framed(record: &ConsumerRecord, field: RecordField) -> bool {
    let Some(bytes) = bytes(record, field) else { return false };
    let header = record.header(field.schema_id_header());
    match Frame::parse(header, bytes).map(|frame| frame.key) {
        Ok(SchemaKey::Id(1..=PLAUSIBLE_ID_MAX)) => true,
        Ok(_) => header.is_some(),
        Err(_) => false,
    }
}

fn bytes(record: &ConsumerRecord, field: RecordField) -> Option<&[u8]> {
    if field == RecordField::Key { record.key.as_deref() } else { record.value.as_deref() }
}
