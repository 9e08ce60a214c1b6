//! The schema registry: Confluent's semantics on top of the cluster metadata.
//!
//! ```text
//! view       reads, filtered by the caller's permissions
//! register   registration, lookup and compatibility checks
//! candidate  a schema of a request: its references, canonical text and GUID
//! contract   the metadata and rules of a schema
//! delete     soft and hard deletes
//! settings   configurations and modes
//! commit     catching up, planning off the caller's thread, and retrying an outdated plan
//! ```
//!
//! Every operation first catches up with the metadata leader. Permissions on a subject are those on
//! a topic: see [`leat_authorizer::SubjectName`]. All futures are `Send`.

mod candidate;
mod commit;
mod contract;
mod delete;
mod error;
mod register;
mod settings;
mod view;

use std::sync::Arc;

pub use leat_metadata::schemas::StoredSchema;
use leat_schema::SchemaType;
use serde_json::Value;

pub use self::error::{Error, Result};
pub use self::settings::{Config, ConfigUpdate, Mode};
pub use self::view::{Registry, Visibility};

/// The length of a subject's name, and of the names in a configuration.
pub const NAME_BYTES_MAX: usize = 1024;

/// A schema as a request has it.
#[derive(Debug, Clone)]
pub struct NewSchema {
    pub schema_type: SchemaType,
    /// If it is blank, a registration takes the schema of the latest version.
    pub text: String,
    pub references: Vec<Reference>,
    /// Confluent's `metadata` object.
    pub metadata: Option<Value>,
    /// Confluent's `ruleSet` object. The broker keeps rules for clients, and does not run them.
    pub rule_set: Option<Value>,
    /// Normalizes the text even if the subject's configuration does not.
    pub normalize: bool,
}

impl NewSchema {
    /// A schema without references, metadata or rules.
    pub fn new(schema_type: SchemaType, text: impl Into<String>) -> NewSchema {
        let (text, references) = (text.into(), Vec::new());
        NewSchema { schema_type, text, references, metadata: None, rule_set: None, normalize: false }
    }
}

/// A reference as a request has it.
#[derive(Debug, Clone)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: VersionSelector,
}

/// Names one version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionSelector {
    /// The highest version that is not deleted.
    Latest,
    Number(i32),
}

/// The options of a registration.
#[derive(Debug, Clone, Copy, Default)]
pub struct RegisterOptions {
    /// The id to import. Needs the mode `IMPORT`, and AlterConfigs on the cluster.
    pub id: Option<i32>,
    /// The GUID of the imported schema. If it is that of the text as given, that text is kept.
    pub guid: Option<[u8; 16]>,
    /// The version to import, or else the version that is expected to be the next. With `Latest`,
    /// an earlier version with the same schema does not prevent a new one.
    pub version: Option<VersionSelector>,
    /// Skips the compatibility check. Needs AlterConfigs on the subject.
    pub force: bool,
}

/// One version of a subject, with its schema.
#[derive(Debug, Clone)]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
    pub is_deleted: bool,
    pub schema: Arc<StoredSchema>,
}

impl SubjectVersion {
    /// Whether its rule set has a rule of this type, such as `ENCRYPT`.
    pub fn has_rule_of_type(&self, rule_type: &str) -> bool {
        contract::has_rule_of_type(self.schema.definition.rule_set.as_deref(), rule_type)
    }
}

/// Checks the name of a subject that is about to be stored.
fn check_subject_name(name: &str) -> Result<()> {
    let reason = match name {
        "" | "__GLOBAL" | "__EMPTY" | "*" => "it is reserved",
        _ if name.len() > NAME_BYTES_MAX => "it is longer than 1024 bytes",
        _ if name.contains(char::is_control) => "it has a control character",
        _ if name.starts_with(":.") || name.starts_with(":*:") => "only the default context is supported",
        _ => return Ok(()),
    };
    Err(Error::InvalidSubject { name: format!("{name:.NAME_BYTES_MAX$}"), reason })
}
