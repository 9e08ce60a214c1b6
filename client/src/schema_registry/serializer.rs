//! Writes keys and values with one registered schema.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use leat_schema::Schema;
use leat_schema::avro::{Kind, LogicalType};
use leat_schema::framing::{self, Frame, SchemaKey};
use serde::Serialize;
use serde_json::Value;

use super::{
    Deleted, Payload, PayloadError, SchemaDefinition, SchemaDeserializer, SchemaRegistry, SchemaType, Version,
};
use crate::{Deserializer, Error, Header, RecordField, SerializationContext, Serializer};

/// How a serializer names its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    TopicName,
    /// The full name of the Avro record or the Protobuf message, or the title of the JSON Schema.
    RecordName,
    /// The topic, a hyphen, and the record name.
    TopicRecordName,
}

/// Builds a [`SchemaSerializer`]. By default it uses the latest version of the topic's subject, as
/// of the call to [`build`](Self::build).
#[derive(Debug, Clone)]
#[must_use]
pub struct SerializerConfig {
    registry: SchemaRegistry,
    topic: String,
    field: RecordField,
    source: SchemaSource,
    subject: Option<String>,
    strategy: SubjectNameStrategy,
    message: Option<String>,
    auto_register: bool,
    normalize: bool,
    id_in_header: bool,
}

#[derive(Debug, Clone)]
enum SchemaSource {
    Version(Version),
    Id(i32),
    Definition(Box<SchemaDefinition>),
}

impl SerializerConfig {
    pub(super) fn new(registry: SchemaRegistry, topic: String, field: RecordField) -> Self {
        SerializerConfig {
            registry,
            topic,
            field,
            source: SchemaSource::Version(Version::Latest),
            subject: None,
            strategy: SubjectNameStrategy::default(),
            message: None,
            auto_register: true,
            normalize: false,
            id_in_header: false,
        }
    }

    /// Uses this schema, and registers it unless [`auto_register`](Self::auto_register) is off.
    pub fn schema(self, schema: SchemaDefinition) -> Self {
        Self { source: SchemaSource::Definition(Box::new(schema)), ..self }
    }

    /// Uses this version of the subject.
    pub fn version(self, version: Version) -> Self {
        Self { source: SchemaSource::Version(version), ..self }
    }

    /// Uses the schema with this id, whatever its subject. Confluent's `use.schema.id`.
    pub fn schema_id(self, id: i32) -> Self {
        Self { source: SchemaSource::Id(id), ..self }
    }

    /// Uses this subject instead of that of the strategy.
    pub fn subject(self, subject: impl Into<String>) -> Self {
        Self { subject: Some(subject.into()), ..self }
    }

    /// Sets how the subject is named.
    pub fn strategy(self, strategy: SubjectNameStrategy) -> Self {
        Self { strategy, ..self }
    }

    /// The full name of the Protobuf message to write; by default, the first of the file.
    pub fn message(self, name: impl Into<String>) -> Self {
        Self { message: Some(name.into()), ..self }
    }

    /// If off, the subject must already have the schema. Confluent's `auto.register.schemas`.
    pub fn auto_register(self, auto_register: bool) -> Self {
        Self { auto_register, ..self }
    }

    /// Whether the registry normalizes the schema. Confluent's `normalize.schemas`.
    pub fn normalize(self, normalize: bool) -> Self {
        Self { normalize, ..self }
    }

    /// Identifies the schema by its GUID in a header, instead of its id in a prefix. Older
    /// deserializers cannot read such records.
    pub fn id_in_header(self, id_in_header: bool) -> Self {
        Self { id_in_header, ..self }
    }

    /// Registers or fetches the schema.
    ///
    /// # Errors
    /// The registry rejects the schema or does not have it, or the settings contradict it.
    pub async fn build(self) -> Result<SchemaSerializer, Error> {
        let id = self.resolve_id().await?;
        // The registry's text counts: normalization can reorder Protobuf messages.
        let schema = self.registry.load(SchemaKey::Id(id)).await?;
        let indexes = self.message_indexes(&schema)?;
        let mut identifier = Vec::new();
        match self.id_in_header {
            true => identifier.extend([1].into_iter().chain(self.guid(id).await?)),
            false => framing::put_id(&mut identifier, id),
        }
        if matches!(*schema, Schema::Protobuf(_)) {
            framing::put_message_indexes(&mut identifier, &indexes);
        }
        let is_for_topic = self.subject.is_none()
            && self.strategy != SubjectNameStrategy::RecordName
            && !matches!(self.source, SchemaSource::Id(_));
        let message = match &*schema {
            Schema::Protobuf(file) => file.message_name(&indexes),
            Schema::Avro(_) | Schema::Json(_) => None,
        };
        Ok(SchemaSerializer {
            deserializer: self.registry.deserializer(),
            topic: is_for_topic.then_some(self.topic),
            field: self.field,
            id,
            schema,
            message,
            indexes,
            identifier: identifier.into(),
            id_in_header: self.id_in_header,
        })
    }

    async fn resolve_id(&self) -> Result<i32, Error> {
        let registry = &self.registry;
        match &self.source {
            SchemaSource::Id(id) => Ok(*id),
            SchemaSource::Version(version) => {
                Ok(registry.version(&self.subject_name(self.message.clone())?, *version, Deleted::Exclude).await?.id)
            }
            SchemaSource::Definition(definition) => {
                let schema = registry.parse(definition, "the serializer's schema").await?.schema;
                let indexes = self.message_indexes(&schema)?;
                let subject = self.subject_name(match &*schema {
                    Schema::Protobuf(file) => file.message_name(&indexes),
                    other => other.record_name(),
                })?;
                match self.auto_register {
                    true => registry.register(&subject, definition, self.normalize).await,
                    false => Ok(registry.lookup(&subject, definition, self.normalize).await?.id),
                }
            }
        }
    }

    fn subject_name(&self, record_name: Option<String>) -> Result<String, Error> {
        match (&self.subject, self.strategy, record_name) {
            (Some(subject), ..) => Ok(subject.clone()),
            (None, SubjectNameStrategy::TopicName, _) => Ok(format!("{}-{}", self.topic, self.field)),
            (None, SubjectNameStrategy::RecordName, Some(name)) => Ok(name),
            (None, SubjectNameStrategy::TopicRecordName, Some(name)) => Ok(format!("{}-{name}", self.topic)),
            (None, strategy, None) => Err(Error::Config(format!(
                "the strategy {strategy:?} needs a record name: set a schema that has one, or the subject"
            ))),
        }
    }

    fn message_indexes(&self, schema: &Schema) -> Result<Vec<u32>, Error> {
        match (schema, self.message.as_deref()) {
            (Schema::Protobuf(file), name) => {
                file.message_indexes(name).map_err(|error| Error::Config(error.to_string()))
            }
            (_, None) => Ok(Vec::new()),
            (_, Some(name)) => Err(Error::Config(format!("there is no message {name}: the schema is not Protobuf"))),
        }
    }

    async fn guid(&self, id: i32) -> Result<[u8; 16], Error> {
        // The response for an id has no GUID, but that for any of its versions does.
        let usages: Value = self.registry.get(format!("/schemas/ids/{id}/versions")).await?;
        let subject = usages[0]["subject"].as_str().unwrap_or_default();
        let number = usages[0]["version"].as_i64().and_then(|number| i32::try_from(number).ok());
        let version = match number {
            Some(number) => Some(self.registry.version(subject, Version::Number(number), Deleted::Include).await?),
            None => None,
        };
        let guid = version.filter(|version| version.id == id).and_then(|version| version.guid);
        let digits = guid.unwrap_or_default().replace('-', "");
        let guid = u128::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 32);
        let missing = || Error::Unsupported(format!("the registry has no GUID for schema {id}: turn off id_in_header"));
        guid.map(u128::to_be_bytes).ok_or_else(missing)
    }
}

/// Serializes keys or values with one schema, and deserializes them like a [`SchemaDeserializer`].
#[derive(Debug, Clone)]
pub struct SchemaSerializer {
    deserializer: SchemaDeserializer,
    /// The only topic that it is valid for, if the subject depends on the topic.
    topic: Option<String>,
    field: RecordField,
    id: i32,
    schema: Arc<Schema>,
    message: Option<String>,
    indexes: Vec<u32>,
    /// The prefix, or the value of the header.
    identifier: Bytes,
    id_in_header: bool,
}

impl SchemaSerializer {
    /// The id of the schema.
    pub fn schema_id(&self) -> i32 {
        self.id
    }

    /// The format of the schema.
    pub fn schema_type(&self) -> SchemaType {
        match *self.schema {
            Schema::Avro(_) => SchemaType::Avro,
            Schema::Protobuf(_) => SchemaType::Protobuf,
            Schema::Json(_) => SchemaType::Json,
        }
    }

    /// Returns the key or value for a JSON value, without [its header](Serializer::schema_header).
    ///
    /// # Errors
    /// The value does not match the schema.
    pub fn encode(&self, value: &Value) -> Result<Vec<u8>, PayloadError> {
        let mut out = self.prefix().to_vec();
        match &*self.schema {
            Schema::Protobuf(file) => file.encode(&self.indexes, value, &mut out),
            other => other.encode(None, value, &mut out),
        }
        .map_err(PayloadError)?;
        Ok(out)
    }

    /// Like [`encode`](Self::encode), for a [`Payload`].
    ///
    /// # Errors
    /// The payload does not match the schema.
    pub fn frame(&self, payload: &[u8]) -> Result<Vec<u8>, PayloadError> {
        let validated = Frame::parse(Some(&self.identifier), payload).and_then(|frame| self.schema.validate(&frame));
        validated.map(|()| [self.prefix(), payload].concat()).map_err(PayloadError)
    }

    /// The JSON value that untyped text, such as a CSV cell, stands for in a top-level field. Text
    /// that does not fit the field's type stays a string.
    pub fn value_of_text(&self, field: &str, text: &str) -> Value {
        self.schema.value_of_text(self.message.as_deref(), field, text)
    }

    /// Whether a top-level field holds numbers. A decimal does, although its value can be a string.
    pub fn is_numeric(&self, field: &str) -> bool {
        if let Schema::Avro(avro) = &*self.schema
            && let Kind::Record(record) = &avro[avro.root()].kind
            && let Some(field) = record.field(field)
            && avro
                .branches(&field.node)
                .iter()
                .any(|&id| matches!(avro[id].logical_type, Some(LogicalType::Decimal { .. })))
        {
            return true;
        }
        self.value_of_text(field, "1").is_number()
    }

    /// A warning if a number in `value` looks like a spreadsheet's serial date, and its field is an
    /// Avro date or timestamp, which counts from 1970 instead.
    pub fn serial_date_warning(&self, value: &Value) -> Option<String> {
        self.schema.serial_date_warning(value)
    }

    fn prefix(&self) -> &[u8] {
        if self.id_in_header { &[] } else { &self.identifier }
    }

    fn header(&self) -> Option<Header> {
        let key = self.field.schema_id_header();
        self.id_in_header.then(|| Header { key: key.into(), value: Some(self.identifier.clone()) })
    }

    /// Refuses a topic or field whose subject may not have the schema.
    fn check(&self, context: SerializationContext<'_>) -> Result<(), PayloadError> {
        let topic = self.topic.as_deref().unwrap_or(context.topic);
        if (topic, self.field) != (context.topic, context.field) {
            return Err(PayloadError::new(format_args!("the serializer was built for {}s of {topic}", self.field)));
        }
        Ok(())
    }
}

impl<T: Serialize + ?Sized> Serializer<T> for SchemaSerializer {
    type Error = PayloadError;

    fn serialize(&self, context: SerializationContext<'_>, value: &T) -> Result<Bytes, PayloadError> {
        self.check(context)?;
        self.encode(&serde_json::to_value(value).map_err(PayloadError::new)?).map(Bytes::from)
    }

    fn schema_header(&self) -> Option<Header> {
        self.header()
    }
}

impl Serializer<Payload> for SchemaSerializer {
    type Error = PayloadError;

    fn serialize(&self, context: SerializationContext<'_>, payload: &Payload) -> Result<Bytes, PayloadError> {
        self.check(context)?;
        self.frame(&payload.0).map(Bytes::from)
    }

    fn schema_header(&self) -> Option<Header> {
        self.header()
    }
}

impl<'de, T> Deserializer<'de, T> for SchemaSerializer
where
    SchemaDeserializer: Deserializer<'de, T, Error = PayloadError>,
{
    type Error = PayloadError;

    fn deserialize(&self, context: SerializationContext<'_>, bytes: &'de Bytes) -> Result<T, PayloadError> {
        self.deserializer.deserialize(context, bytes)
    }

    fn fetch_schema(
        &self,
        context: SerializationContext<'_>,
        bytes: &Bytes,
    ) -> Option<BoxFuture<'_, Result<(), Error>>> {
        self.deserializer.fetch_schema(context, bytes)
    }
}
