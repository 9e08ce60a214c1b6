//! Reads keys and values with the schemas that they name.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use leat_schema::Schema;
use leat_schema::framing::Frame;
use serde::de::DeserializeOwned;

use super::{Payload, PayloadError, SchemaRegistry};
use crate::{ConsumerRecord, Deserializer, Error, RecordField, SerializationContext};

/// Deserializes Avro, Protobuf and JSON Schema, with the schema id in a prefix or a header.
///
/// Use it through [`read`](Self::read) or
/// [`TypedTopic::fetch_and_deserialize`](crate::TypedTopic::fetch_and_deserialize). Methods that do
/// not wait fail for a schema that is not cached.
///
/// An Avro union of null and one type is an `Option`. A union in which two branches share a JSON
/// type, such as two records, is an enum whose variants are renamed to the branches' full names, as
/// in `#[serde(rename = "shop.Created")]`. Any other union is a `#[serde(untagged)]` enum.
#[derive(Debug, Clone)]
pub struct SchemaDeserializer {
    pub(super) registry: SchemaRegistry,
}

/// A key or value as JSON on one line. Unlike `serde_json::Value`, it keeps every digit of a
/// number.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JsonText(pub Vec<u8>);

impl SchemaDeserializer {
    /// Deserializes the key or value of a record. Returns `None` if it is null.
    ///
    /// # Errors
    /// [`Error::Deserialize`] if the record is at fault. Any other error, such as that of an
    /// unreachable registry, says nothing about the record.
    pub async fn read<'de, T>(&self, record: &'de ConsumerRecord, field: RecordField) -> Result<Option<T>, Error>
    where
        Self: Deserializer<'de, T>,
    {
        record.fetch_schema::<T>(field, self).await?;
        match field {
            RecordField::Key => record.deserialize_key(self),
            RecordField::Value => record.deserialize_value(self),
        }
    }

    /// Whether the schema that the key or value names is cached. After an error, this tells a
    /// malformed payload from a schema that is missing or invalid.
    pub fn has_schema(&self, record: &ConsumerRecord, field: RecordField) -> bool {
        record.field(field).is_some_and(|(context, bytes)| self.split(context, bytes).is_ok())
    }

    /// The Protobuf message as which a key or value was read, if its serializer can have meant another.
    pub fn ambiguous_message(&self, record: &ConsumerRecord, field: RecordField) -> Option<String> {
        let (context, bytes) = record.field(field)?;
        let (schema, frame) = self.split(context, bytes).ok()?;
        schema.ambiguous_message(&frame)
    }

    fn fetch(&self, context: SerializationContext<'_>, bytes: &[u8]) -> Option<BoxFuture<'_, Result<(), Error>>> {
        let key = Frame::parse(context.schema_id_header, bytes).ok()?.key;
        if self.registry.cache.get(key).is_some() {
            return None;
        }
        Some(Box::pin(self.registry.load(key).map_ok(drop)))
    }

    fn split<'a>(
        &self,
        context: SerializationContext<'a>,
        bytes: &'a [u8],
    ) -> Result<(Arc<Schema>, Frame<'a>), PayloadError> {
        let frame = Frame::parse(context.schema_id_header, bytes).map_err(PayloadError)?;
        let schema = self.registry.cache.get(frame.key).ok_or_else(|| {
            PayloadError::new(format_args!("schema {} is not cached: use fetch_and_deserialize", frame.key))
        })?;
        Ok((schema, frame))
    }

    fn json(&self, context: SerializationContext<'_>, bytes: &[u8]) -> Result<Vec<u8>, PayloadError> {
        let ((schema, frame), mut json) = (self.split(context, bytes)?, Vec::with_capacity(2 * bytes.len()));
        schema.write_json(&frame, &mut json).map_err(PayloadError)?;
        Ok(json)
    }
}

impl<T: DeserializeOwned> Deserializer<'_, T> for SchemaDeserializer {
    type Error = PayloadError;

    fn deserialize(&self, context: SerializationContext<'_>, bytes: &Bytes) -> Result<T, PayloadError> {
        serde_json::from_slice(&self.json(context, bytes)?).map_err(PayloadError::new)
    }

    fn fetch_schema(
        &self,
        context: SerializationContext<'_>,
        bytes: &Bytes,
    ) -> Option<BoxFuture<'_, Result<(), Error>>> {
        self.fetch(context, bytes)
    }
}

impl Deserializer<'_, JsonText> for SchemaDeserializer {
    type Error = PayloadError;

    fn deserialize(&self, context: SerializationContext<'_>, bytes: &Bytes) -> Result<JsonText, PayloadError> {
        self.json(context, bytes).map(JsonText)
    }

    fn fetch_schema(
        &self,
        context: SerializationContext<'_>,
        bytes: &Bytes,
    ) -> Option<BoxFuture<'_, Result<(), Error>>> {
        self.fetch(context, bytes)
    }
}

impl Deserializer<'_, Payload> for SchemaDeserializer {
    type Error = PayloadError;

    fn deserialize(&self, context: SerializationContext<'_>, bytes: &Bytes) -> Result<Payload, PayloadError> {
        let (schema, frame) = self.split(context, bytes)?;
        let payload = match *schema {
            Schema::Protobuf(_) => frame.protobuf_payload(&mut Vec::new()).map_err(PayloadError)?,
            Schema::Avro(_) | Schema::Json(_) => frame.payload(),
        };
        Ok(Payload(bytes.slice_ref(payload)))
    }

    fn fetch_schema(
        &self,
        context: SerializationContext<'_>,
        bytes: &Bytes,
    ) -> Option<BoxFuture<'_, Result<(), Error>>> {
        self.fetch(context, bytes)
    }
}
