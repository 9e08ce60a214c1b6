//! The parts of a plan that describe formats with a schema.

use leat_schema::SchemaType;
use leat_values::value::Type;
use serde::{Deserialize, Serialize};

/// A format whose payloads have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaFormat {
    pub encoding: Encoding,
    /// Each record names its schema in the registry. Otherwise all have the schema of the plan.
    pub is_framed: bool,
    pub conventions: Conventions,
    pub protobuf_nulls: ProtobufNulls,
    /// See [`Mapping::resolves`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resolves: bool,
}

/// How a payload is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Encoding {
    Avro,
    Protobuf,
    Json,
}

impl SchemaFormat {
    pub fn schema_type(self) -> SchemaType {
        match self.encoding {
            Encoding::Avro => SchemaType::Avro,
            Encoding::Protobuf => SchemaType::Protobuf,
            Encoding::Json => SchemaType::Json,
        }
    }

    /// How columns relate to payloads of this format.
    pub fn mapping(self, is_unwrapped: bool, ignores_case: bool) -> Mapping {
        let SchemaFormat { conventions, protobuf_nulls, resolves, .. } = self;
        Mapping { conventions, is_unwrapped, ignores_case, protobuf_nulls, resolves }
    }
}

/// What the formats of a topic's records need to know besides the columns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordSchemas {
    pub key: PayloadSchema,
    pub value: PayloadSchema,
    /// Each value is a change event of Debezium.
    pub envelope: Option<Envelope>,
    /// Each value is a change event of Leat's own connector, which writes whole rows in plain JSON,
    /// once and in order. Without an `envelope`, its `after` is read as the value of an upsert.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_native_events: bool,
}

impl RecordSchemas {
    pub fn is_empty(&self) -> bool {
        *self == RecordSchemas::default()
    }
}

/// The schema with which keys or values are written, and with which unframed ones are read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PayloadSchema {
    /// Its id in the registry, which never changes or forgets a schema.
    pub id: Option<i32>,
    /// Its text, unless it has an id.
    pub text: Option<String>,
    /// The name of the Avro record or Protobuf message.
    pub full_name: Option<String>,
    /// Its subject, if that is not the one of the topic.
    pub subject: Option<String>,
    /// The schema to which framed records are resolved, and whose names the columns of an `INSERT` have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader: Option<ReaderSchema>,
    /// The reader schema of each record type, if the topic has several or uses other subjects than its
    /// own. They take precedence over `reader`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub record_types: Vec<ReaderSchema>,
    /// Values of other types than this one are skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected_type: Option<String>,
    /// A pipeline numbers the Protobuf fields by position, so another name for a number is no rename.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_derived: bool,
    /// The number of a table's key columns. If a plan reads them all, other fields get a warning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_column_count: Option<usize>,
}

/// The schema whose names, defaults and field numbers the columns of a source refer to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderSchema {
    /// Its id in the registry.
    pub id: Option<i32>,
    /// Its text, unless it has an id.
    pub text: Option<String>,
    /// The Protobuf message, or the record of an Avro union, that the columns belong to.
    pub full_name: Option<String>,
}

/// The envelope of Debezium, which has a row before and after a change, and the kind of change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The key columns identify a row. Otherwise all columns do, and a row can occur several times.
    pub has_primary_key: bool,
    /// The envelope is the field `payload`, as Kafka Connect writes it with `schemas.enable`.
    pub includes_schema: bool,
    /// The columns have the scales and precisions of the database's, which events without a schema lack.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_database_types: bool,
}

impl Envelope {
    /// In place of a field: the operation and the position of an event. A scan with this column feeds a
    /// [`Changelog`](crate::graph::Changelog); one without it reads events as release 0.3.0 did.
    pub const EVENT: &str = "event";

    /// The fields of an envelope for rows with these columns.
    pub fn fields(row: Vec<(String, Type)>) -> Vec<(String, Type)> {
        let row = Type::Struct(row);
        vec![("before".to_owned(), row.clone()), ("after".to_owned(), row), ("op".to_owned(), Type::String)]
    }
}

/// Whose conventions relate SQL types to the types of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conventions {
    /// Those of ksqlDB, which are those of Kafka Connect's converters.
    Ksql,
    /// Those of Flink's formats.
    Flink,
    /// Those of the standard and PostgreSQL dialects and of undeclared topics, which lose nothing.
    Standard,
}

/// How columns relate to a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mapping {
    /// How types are mapped.
    pub conventions: Conventions,
    /// The only column is the whole payload, and not one of its fields.
    pub is_unwrapped: bool,
    /// A column matches a field whose name differs only in case, if none matches exactly.
    pub ignores_case: bool,
    /// How a Protobuf schema tells a null scalar from its default.
    pub protobuf_nulls: ProtobufNulls,
    /// Records are resolved by the rules of their format. Plans from before feature level 5 only
    /// match columns by name.
    pub resolves: bool,
}

/// The values of ksqlDB's `VALUE_PROTOBUF_NULLABLE_REPRESENTATION`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ProtobufNulls {
    /// It does not: null is written as the default.
    #[default]
    Default,
    /// By `optional` fields.
    Optional,
    /// By wrapper messages, such as `google.protobuf.Int32Value`.
    Wrapper,
}
