//! The registered schemas that one request uses, with the caller's permissions on their subjects.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_admin::Admin;
use leat_admin::registry::{self, VersionSelector};
use leat_schema::Schema;
use leat_schema::framing::SchemaKey;

use crate::call::Call;
use crate::error::{Error, status_of};

const ENTRIES_MAX: usize = 64;

/// After this time a stream looks a schema up again, and thus notices changed permissions.
const ENTRY_LIFETIME: Duration = Duration::from_secs(10);

/// Records that name unknown schemas cause a request to the metadata leader at most this often.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum SchemaName {
    Key(SchemaKey),
    /// A subject and a version, or its latest.
    Version(String, Option<i32>),
}

/// How a record names the schema, and the parsed schema.
pub(super) type NamedSchema = (SchemaKey, Arc<Schema>);

pub(super) struct Schemas {
    call: Call,
    entries: HashMap<SchemaName, (Instant, Result<NamedSchema, Error>)>,
    missed_at: Option<Instant>,
}

impl Schemas {
    pub(super) fn new(call: &Call) -> Schemas {
        Schemas { call: call.clone(), entries: HashMap::new(), missed_at: None }
    }

    /// Whether this broker has the schema, whatever the caller's permissions.
    pub(super) fn is_known(&self, key: SchemaKey) -> bool {
        leat_node::schemas::find(self.call.server().image().schemas(), key, u64::MAX).is_some()
    }

    pub(super) async fn get(&mut self, name: SchemaName) -> Result<NamedSchema, Error> {
        if let Some((since, result)) = self.entries.get(&name)
            && since.elapsed() < ENTRY_LIFETIME
        {
            return result.clone();
        }
        if let SchemaName::Key(key) = name {
            self.require_known(key).await?;
        }
        let result = self.load(&name).await.map_err(|error| registry_error(&error));
        if self.entries.len() >= ENTRIES_MAX {
            self.entries.clear();
        }
        self.entries.insert(name, (Instant::now(), result.clone()));
        result
    }

    async fn require_known(&mut self, key: SchemaKey) -> Result<(), Error> {
        if !self.is_known(key) && self.missed_at.is_none_or(|at| at.elapsed() >= SYNC_INTERVAL) {
            super::topic::sync(&self.call).await;
            self.missed_at = (!self.is_known(key)).then(Instant::now);
        }
        if self.is_known(key) { Ok(()) } else { Err(Error::not_found(format!("schema {key} is not registered"))) }
    }

    async fn load(&self, name: &SchemaName) -> registry::Result<NamedSchema> {
        let (admin, caller) = (Admin::new(self.call.server()), self.call.caller());
        let (registry, key, stored) = match name {
            SchemaName::Key(key) => {
                let registry = admin.registry_for_schema(caller, *key).await?;
                let usage = registry.usages(*key)?.pop().ok_or(registry::Error::SchemaNotFound(None))?;
                (registry, *key, usage.schema)
            }
            SchemaName::Version(subject, version) => {
                let version = version.map_or(VersionSelector::Latest, VersionSelector::Number);
                let registry = admin.registry_for_version(caller, subject, version).await?;
                let stored = registry.version(subject, version, false)?.schema;
                (registry, SchemaKey::Id(stored.id), stored)
            }
        };
        Ok((key, registry.with_parsed(&stored, |schema| schema).await?))
    }
}

pub(super) fn registry_error(error: &registry::Error) -> Error {
    Error::new(status_of(error.code()), error.to_string())
}
