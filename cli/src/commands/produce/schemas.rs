//! The options of `leat produce` that select the schemas of keys and values.

use crate::records::input::encode::{Encoder, Encoders};
use leat_client::RecordField;
use leat_client::schema_registry::Version;

use crate::registry::RegistryOptions;
use crate::session::{Connection, WithProducer};
use crate::terminal::error::{Context, Result};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Schemas")]
pub(super) struct SchemaOptions {
    /// Encode values with the latest schema of this subject
    #[arg(short, long, visible_alias = "value-subject", value_name = "SUBJECT", group = "value_schema")]
    subject: Option<String>,

    /// Use this version of --subject
    #[arg(long, value_name = "N", requires = "subject", conflicts_with = "schema_id", value_parser = clap::value_parser!(i32).range(1..))]
    schema_version: Option<i32>,

    /// Encode values with the schema that has this id
    #[arg(long, visible_alias = "value-schema-id", value_name = "ID", group = "value_schema")]
    schema_id: Option<i32>,

    /// The full name of the values' Protobuf message [default: the first]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    message: Option<String>,

    /// Like --subject, for keys. The column or field of --key is the whole key, or its only field
    #[arg(long, value_name = "SUBJECT", group = "key_schema")]
    key_subject: Option<String>,

    /// Use this version of --key-subject
    #[arg(long, value_name = "N", requires = "key_subject", conflicts_with = "key_schema_id", value_parser = clap::value_parser!(i32).range(1..))]
    key_schema_version: Option<i32>,

    /// Like --schema-id, for keys
    #[arg(long, value_name = "ID", group = "key_schema")]
    key_schema_id: Option<i32>,

    /// Like --message, for keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

impl SchemaOptions {
    pub(super) fn has_key_schema(&self) -> bool {
        self.key_subject.is_some() || self.key_schema_id.is_some()
    }

    pub(super) fn has_value_schema(&self) -> bool {
        self.subject.is_some() || self.schema_id.is_some()
    }

    /// Fetches the schemas. Without any, it needs no registry.
    pub(super) async fn encoders(
        &self,
        topic: &str,
        registry: &RegistryOptions,
        connection: &Connection<WithProducer>,
    ) -> Result<Encoders> {
        if !self.has_key_schema() && !self.has_value_schema() {
            return Ok(Encoders::default());
        }
        let registry = registry.connect(connection).await?;
        let encoder = async |field, subject: Option<&str>, version: Option<i32>, id, message: Option<&str>| {
            let config = registry.serializer(topic, field);
            let mut config = match (subject, id) {
                (Some(subject), _) => config.subject(subject).version(version.map_or(Version::Latest, Version::Number)),
                (None, Some(id)) => config.schema_id(id),
                (None, None) => return Ok(None),
            };
            if let Some(message) = message {
                config = config.message(message);
            }
            let serializer = config.build().await.context(format_args!("the schema of the {field}s"));
            serializer.map(|serializer| Some(Encoder::new(serializer, field)))
        };
        let (subject, message) = (self.key_subject.as_deref(), self.key_message.as_deref());
        let key = encoder(RecordField::Key, subject, self.key_schema_version, self.key_schema_id, message).await?;
        let (subject, message) = (self.subject.as_deref(), self.message.as_deref());
        let value = encoder(RecordField::Value, subject, self.schema_version, self.schema_id, message).await?;
        Ok(Encoders { key, value })
    }
}
