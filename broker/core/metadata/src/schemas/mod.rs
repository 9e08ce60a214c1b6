//! The state of the schema registry. Nothing here parses a schema, so releases whose parsers differ
//! still agree on it.
//!
//! A schema is never changed, and its id is never reused. A hard delete removes only versions, which
//! hides the schema from the REST API. Pipelines can decode its records until it is erased.

mod apply;
mod erase;
mod snapshot;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use prost::Message;

pub use self::apply::SchemaError;
pub use self::erase::ErasedSchema;
pub(crate) use self::snapshot::SchemasBody;
use crate::Image;
use crate::record::{SchemaDefinition, SchemaReference, SubjectSettings};

/// The size of one schema with its references, metadata and rules.
pub const DEFINITION_BYTES_MAX: usize = 2 << 20;

/// What a smaller schema counts against the registry's size, which thereby bounds their number.
const CHARGED_BYTES_MIN: u64 = 1 << 10;

/// One subject can use the registry's size divided by this. The permission to write a topic covers
/// three subjects, so it does not suffice to fill the registry.
const SUBJECT_SHARE_DIVISOR: u64 = 4;

/// The number of subjects, and the number of versions in all subjects.
pub const COUNT_MAX: usize = 100_000;

/// The number of versions in one subject, including soft-deleted ones.
pub const SUBJECT_VERSIONS_MAX: usize = 10_000;

/// A schema with its id.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoredSchema {
    /// Its id.
    #[prost(int32, tag = "1")]
    pub id: i32,
    /// Its position, from 1, in the order of registration. Imported ids have no order.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Its contents.
    #[prost(message, required, tag = "3")]
    pub definition: SchemaDefinition,
    /// The subject from which it was last hard-deleted. Set from level 5 on.
    #[prost(string, tag = "4")]
    last_subject: String,
    /// The id of the version before it, in the subject that first had it. Set from level 5 on.
    /// Unlike the versions of a subject it never changes, so a pipeline's results may depend on it.
    #[prost(int32, optional, tag = "5")]
    pub previous_id: Option<i32>,
}

/// One version of a subject.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Version {
    /// Its number, from 1.
    #[prost(int32, tag = "1")]
    pub version: i32,
    /// The id of its schema.
    #[prost(int32, tag = "2")]
    pub id: i32,
    /// Whether it is soft-deleted.
    #[prost(bool, tag = "3")]
    pub is_deleted: bool,
}

/// A name that has versions, settings, or both.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Subject {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The revision of its last change.
    #[prost(uint64, tag = "2")]
    revision: u64,
    /// In ascending order, including soft-deleted ones.
    #[prost(message, repeated, tag = "3")]
    pub versions: Vec<Version>,
    /// What overrides the registry's settings.
    #[prost(message, required, tag = "4")]
    pub settings: SubjectSettings,
}

/// All schemas and subjects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schemas {
    revision: u64,
    /// The revision of the last change that can invalidate a plan for any subject: a deletion, or a
    /// change of the registry's settings.
    shared_revision: u64,
    settings: SubjectSettings,
    by_id: OrdMap<i32, Arc<StoredSchema>>,
    subjects: OrdMap<String, Arc<Subject>>,
    /// The GUID, sequence number and id of each schema.
    guids: OrdSet<([u8; 16], u64, i32)>,
    /// The id, subject and number of each version.
    usages: OrdSet<(i32, String, i32)>,
    /// The tombstones, by id and sequence number. An import can bring an erased schema back.
    erased: OrdMap<(i32, u64), ErasedSchema>,
    /// The GUID, next statement number and id of each tombstone.
    erased_guids: OrdSet<([u8; 16], u64, i32)>,
    total_bytes: u64,
    /// The size of the schemas that were first registered under each subject. Like the schemas, an
    /// entry outlives a hard delete.
    bytes_by_subject: OrdMap<String, u64>,
}

impl Image {
    /// The schema registry.
    pub fn schemas(&self) -> &Schemas {
        &self.schemas
    }
}

impl StoredSchema {
    /// Its GUID.
    pub fn guid(&self) -> [u8; 16] {
        self.definition.guid[..].try_into().unwrap_or_default()
    }
}

impl Subject {
    /// The version with this number, even if it is soft-deleted.
    pub fn version(&self, version: i32) -> Option<&Version> {
        self.versions.binary_search_by_key(&version, |it| it.version).ok().map(|index| &self.versions[index])
    }

    /// The highest version that is not soft-deleted.
    pub fn latest(&self) -> Option<&Version> {
        self.versions.iter().rfind(|it| !it.is_deleted)
    }
}

impl Schemas {
    /// Increases with every change of the registry.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The sequence number of the newest schema; 0 if there is none.
    pub fn sequence(&self) -> u64 {
        (self.by_id.len() + self.erased.len()) as u64
    }

    /// The highest id; 0 if there is none.
    pub fn max_id(&self) -> i32 {
        let max_erased = self.erased.get_max().map_or(0, |(_, erased)| erased.id);
        self.by_id.get_max().map_or(0, |(id, _)| *id).max(max_erased)
    }

    /// The registry's own settings.
    pub fn settings(&self) -> &SubjectSettings {
        &self.settings
    }

    /// The schema with this id, even after a hard delete.
    pub fn by_id(&self, id: i32) -> Option<&Arc<StoredSchema>> {
        self.by_id.get(&id)
    }

    /// The newest schema with this GUID among those up to a sequence number, even after a hard
    /// delete.
    pub fn by_guid(&self, guid: [u8; 16], sequence_max: u64) -> Option<&Arc<StoredSchema>> {
        let (_, _, id) = self.guids.get_prev(&(guid, sequence_max, i32::MAX)).filter(|found| found.0 == guid)?;
        self.by_id(*id)
    }

    /// The schemas with this GUID that have a version, oldest first. Only an import can give one
    /// schema several ids.
    pub fn all_by_guid(&self, guid: [u8; 16]) -> Vec<&Arc<StoredSchema>> {
        let ids = self.guids.range((guid, 0, i32::MIN)..=(guid, u64::MAX, i32::MAX)).map(|(_, _, id)| *id);
        ids.filter(|id| self.usages(*id).next().is_some()).filter_map(|id| self.by_id(id)).collect()
    }

    /// A subject by its own name.
    pub fn subject(&self, name: &str) -> Option<&Arc<Subject>> {
        self.subjects.get(name)
    }

    /// The subjects whose names start with `prefix`, ordered by name.
    pub fn subjects<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Subject>> {
        let from_prefix = self.subjects.range(prefix.to_owned()..).map(|(_, subject)| subject);
        from_prefix.take_while(move |subject| subject.name.starts_with(prefix))
    }

    /// The subject that `name` is an alias of, or else `name`. An alias of an alias is not followed.
    pub fn resolve_alias<'a>(&'a self, name: &'a str) -> &'a str {
        self.subject(name).and_then(|subject| subject.settings.alias.as_deref()).unwrap_or(name)
    }

    /// The schema of the latest version of a subject or alias.
    pub fn latest(&self, subject: &str) -> Option<&Arc<StoredSchema>> {
        self.by_id(self.subject(self.resolve_alias(subject))?.latest()?.id)
    }

    /// Whether a subject or alias has a version with this schema. A soft-deleted version counts.
    pub fn is_registered_under(&self, subject: &str, id: i32) -> bool {
        self.subject(self.resolve_alias(subject)).is_some_and(|it| it.versions.iter().any(|version| version.id == id))
    }

    /// The versions that have this schema, with their subjects; none after a hard delete.
    pub fn usages(&self, id: i32) -> impl Iterator<Item = (&str, Version)> {
        let usages = self.usages.range((id, String::new(), 0)..).take_while(move |usage| usage.0 == id);
        usages.filter_map(|(_, subject, version)| Some((subject.as_str(), *self.subject(subject)?.version(*version)?)))
    }

    /// The schemas that reference one of these versions, which are in ascending order. Includes
    /// hard-deleted schemas.
    pub fn referrers(&self, subject: &str, versions: &[i32]) -> Vec<&Arc<StoredSchema>> {
        let Some(subject) = self.subject(subject) else { return Vec::new() };
        let matches = |reference: &SchemaReference| {
            reference.subject == subject.name
                && versions.binary_search(&reference.version).is_ok()
                && subject.version(reference.version).is_some_and(|version| version.id == reference.id)
        };
        self.by_id.values().filter(|schema| schema.definition.references.iter().any(matches)).collect()
    }
}
