//! Formats with a schema, and what statements need from the schema registry.
//!
//! ```text
//!   options   the names and options of the formats
//!   columns   the columns of a declaration that has none, from its subjects and `record_types`
//!   choice    the reader schemas of sources, which `resolution` puts into plans
//!   needs     the schemas that a compiled statement has to register
//! ```
//!
//! Compiling never consults the registry. Its caller first writes inferred columns into the
//! statement's text, and the ids of registered schemas into its settings, and stores both.

mod absent;
mod choice;
mod columns;
mod debezium;
mod losses;
mod merge;
mod needs;
mod options;
mod record_types;
mod resolution;
mod unframed;

use std::sync::Arc;

use leat_schema::Schema;
use leat_schema::framing::SchemaKey;

pub use self::absent::{AbsentColumns, absent_columns, absent_event_time, absent_properties};
pub use self::choice::{SubjectVersions, declared_readers, source_readers};
pub use self::columns::ColumnInference;
pub(super) use self::columns::declarable;
pub use self::debezium::ChangelogInference;
pub use self::needs::{Candidate, SchemaNeed, schema_needs};
pub use self::options::format_name;
pub(super) use self::options::{
    FormatOptions, KSQL_SCHEMA_OPTIONS, check_rules, is_flink_format_option, named_format, schema_options,
    unused_notice,
};
pub use self::record_types::{RecordTypes, SchemaSample};
pub(super) use self::record_types::{TYPE_COLUMN, TYPE_METADATA};
pub use self::resolution::{READER_SETTING_PREFIX, RESOLVES_SETTING, SCHEMA_SETTING_PREFIX};
pub(super) use self::unframed::{derive_for_declaration, derive_for_output, derive_with_logical_types};
use super::session::Session;
use crate::sql::Error;
use leat_plan::{Format, PayloadSchema, RecordSchemas};
use leat_values::logical::LogicalType;

/// The settings that are stored with a statement for the ids of its key's and its value's schema.
/// `SET` does not accept them.
pub const SCHEMA_ID_SETTINGS: [&str; 2] = ["schema.key.id", "schema.value.id"];

/// The names and types of a key's or value's fields.
type Fields = Vec<(String, LogicalType)>;

/// The schema registry, as far as the author of a statement may see it.
pub trait Subjects {
    /// Why the registry cannot be read.
    type Error: From<Error>;

    /// The latest version of a subject, if it has any.
    ///
    /// # Errors
    /// The subject may not be read.
    fn latest(&self, subject: &str) -> Result<Option<RegisteredSchema>, Self::Error>;

    /// The schema with an id.
    ///
    /// # Errors
    /// There is none, or it may not be read.
    fn by_id(&self, id: i32) -> Result<RegisteredSchema, Self::Error>;

    /// The schema that a record names, and the readable subjects that have it.
    ///
    /// # Errors
    /// There is none, or it may not be read.
    fn with_subjects(&self, key: SchemaKey) -> Result<(RegisteredSchema, Vec<String>), Self::Error>;
}

/// A schema of the registry.
#[derive(Debug, Clone)]
pub struct RegisteredSchema {
    /// Its id.
    pub id: i32,
    /// The parsed schema.
    pub schema: Arc<Schema>,
}

/// One of the two payloads of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Key,
    Value,
}

impl Part {
    pub(super) const ALL: [Part; 2] = [Part::Key, Part::Value];

    pub(super) fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    pub(super) fn of(self, schemas: &RecordSchemas) -> &PayloadSchema {
        if self == Part::Key { &schemas.key } else { &schemas.value }
    }

    fn of_mut(self, schemas: &mut RecordSchemas) -> &mut PayloadSchema {
        if self == Part::Key { &mut schemas.key } else { &mut schemas.value }
    }

    pub(super) fn subject(self, topic: &str, schema: &PayloadSchema) -> String {
        schema.subject.clone().unwrap_or_else(|| format!("{topic}-{}", self.name()))
    }
}

impl Session {
    /// Applies the ids that are stored with the statement.
    pub(super) fn apply_schema_ids(&self, schemas: &mut RecordSchemas) {
        for part in Part::ALL {
            if let Some(id) = self.get(SCHEMA_ID_SETTINGS[part as usize]).and_then(|id| id.parse().ok()) {
                let schema = part.of_mut(schemas);
                (schema.id, schema.text) = (Some(id), None);
            }
        }
    }
}

/// What the readers of these formats need. A framed record names its schema itself.
pub(super) fn for_readers(schemas: &RecordSchemas, formats: [Format; 2]) -> RecordSchemas {
    let mut schemas = schemas.clone();
    for part in Part::ALL.into_iter().filter(|part| formats[*part as usize].is_framed()) {
        *part.of_mut(&mut schemas) = PayloadSchema::default();
    }
    schemas
}

/// Names in upper case, at any depth.
fn to_uppercase(data_type: &LogicalType) -> LogicalType {
    match data_type {
        LogicalType::Array(item) => LogicalType::Array(to_uppercase(item).into()),
        LogicalType::Map(key, value) => LogicalType::Map(key.clone(), to_uppercase(value).into()),
        LogicalType::Struct(fields) => {
            LogicalType::Struct(fields.iter().map(|(name, it)| (name.to_uppercase(), to_uppercase(it))).collect())
        }
        scalar => scalar.clone(),
    }
}
