//! Applies the records of the schema registry, and assigns ids.

use std::sync::Arc;

use prost::Message;

use super::{CHARGED_BYTES_MIN, SUBJECT_SHARE_DIVISOR, Version};
use super::{COUNT_MAX, DEFINITION_BYTES_MAX, SUBJECT_VERSIONS_MAX, Schemas, StoredSchema, Subject};
use crate::level::{INTEGRITY_LEVEL, SCHEMA_REGISTRY_LEVEL};
use crate::record::{
    SchemaDefinition, SchemaRegistered, SchemaVersionsDeleted, SubjectSettings, SubjectSettingsChanged,
};
use crate::{Image, LEAT_FEATURE_NAME, Outcome, RecordError};

/// Why a record of the schema registry was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The proposer has to plan the change again.
    #[error("The subject was changed concurrently; try again.")]
    Outdated,
    /// Some brokers may not know the record.
    #[error("The schema registry needs {LEAT_FEATURE_NAME} {SCHEMA_REGISTRY_LEVEL}: raise the feature level first.")]
    Unsupported,
    /// An import names the id of another schema.
    #[error("Overwrite new schema with id {0} is not permitted: ids are never reused, even after a hard delete.")]
    IdInUse(i32),
    /// An import names a version that has another schema.
    #[error("Version {0} of the subject has another schema: delete it first.")]
    VersionInUse(i32),
    /// Records that name their schema by its GUID would be ambiguous.
    #[error("Schema {0} is different, but has the same GUID: change the text, for example by a description.")]
    GuidInUse(i32),
    /// The version to delete is referenced by the schema with this id.
    #[error("One or more references exist to the schema: delete the versions of schema {0} first.")]
    Referenced(i32),
    /// One schema exceeds [`DEFINITION_BYTES_MAX`].
    #[error("The schema has {0} bytes with its metadata and rules, and the limit is {DEFINITION_BYTES_MAX}.")]
    TooLarge(usize),
    /// The registry has reached a limit.
    #[error("The registry has reached its limit of {0} {1}.")]
    Full(usize, &'static str),
    /// All schemas together would exceed this size.
    #[error(
        "The registry has reached its limit of {0} bytes: raise leat.schemas.bytes.max, or hard-delete schemas of \
         topics that no pipeline uses (from feature level 5)."
    )]
    OutOfSpace(u64),
    /// The schemas of one subject would exceed this size.
    #[error(
        "The subject has reached its limit of {0} bytes: raise leat.schemas.bytes.max, of which a subject can use a \
         quarter, or hard-delete versions if no pipeline uses its topic (from feature level 5)."
    )]
    SubjectOutOfSpace(u64),
}

impl Image {
    pub(crate) fn change_schemas(
        &mut self,
        change: impl FnOnce(&mut Schemas) -> Result<Outcome, RecordError>,
    ) -> Result<Outcome, RecordError> {
        if self.level() < SCHEMA_REGISTRY_LEVEL {
            return Err(SchemaError::Unsupported.into());
        }
        // A rejected record changes nothing.
        let mut schemas = self.schemas.clone();
        let outcome = change(&mut schemas)?;
        self.schemas = schemas;
        Ok(outcome)
    }

    pub(crate) fn register_schema(&mut self, record: &SchemaRegistered) -> Result<Outcome, RecordError> {
        let (next_statement_number, links_versions) = (self.next_statement_number, self.level() >= INTEGRITY_LEVEL);
        let id_min = self.schema_id_min();
        self.change_schemas(|schemas| {
            schemas.erase(&record.erased_ids, next_statement_number)?;
            schemas.register(record, links_versions, id_min)
        })
    }

    pub(crate) fn delete_schema_versions(&mut self, record: &SchemaVersionsDeleted) -> Result<Outcome, RecordError> {
        let is_recorded = record.is_permanent && self.level() >= INTEGRITY_LEVEL;
        let subject = self.schemas.subject(&record.subject).filter(|_| is_recorded).cloned();
        self.change_schemas(|schemas| {
            for version in record.versions.iter().filter_map(|version| subject.as_ref()?.version(*version)) {
                if let Some(schema) = schemas.by_id.get_mut(&version.id) {
                    Arc::make_mut(schema).last_subject.clone_from(&record.subject);
                }
            }
            schemas.delete_versions(record)
        })
    }
}

impl Schemas {
    fn register(
        &mut self,
        record: &SchemaRegistered,
        links_versions: bool,
        id_min: i32,
    ) -> Result<Outcome, RecordError> {
        let SchemaRegistered { version, definition, .. } = record;
        let mut subject = self.unchanged_subject(&record.subject, record.revision)?;
        let guid = definition.guid[..].try_into().map_err(|_| RecordError::Invalid("its GUID is not 16 bytes"))?;
        let has_unknown_reference = definition.references.iter().any(|reference| self.by_id(reference.id).is_none());
        if *version < 1 || record.id.is_some_and(|id| id < 0) || has_unknown_reference {
            return Err(RecordError::Invalid("its id, its version or a reference is out of range"));
        }
        let id = self.choose_id(record, guid, id_min)?;
        let is_removable = |old: &Version| {
            old.is_deleted
                && self.referrers(&record.subject, &[old.version]).iter().all(|it| self.usages(it.id).next().is_none())
        };
        // As in Confluent's registry, the new version supersedes soft-deleted ones with its schema,
        // and an import supersedes a soft-deleted one with its number.
        let is_superseded =
            |old: &&Version| old.version == *version || old.id == id && old.version < *version && is_removable(old);
        let superseded: Vec<i32> = subject.versions.iter().filter(is_superseded).map(|old| old.version).collect();
        if subject.version(*version).is_some_and(|old| old.id != id && !is_removable(old)) {
            return Err(SchemaError::VersionInUse(*version).into());
        }
        check_limit(subject.versions.len() + 1, SUBJECT_VERSIONS_MAX, "versions in a subject")?;
        check_limit(self.usages.len() + 1, COUNT_MAX, "versions")?;
        if self.by_id(id).is_none() {
            let bytes = definition.encoded_len();
            if bytes > DEFINITION_BYTES_MAX {
                return Err(SchemaError::TooLarge(bytes).into());
            }
            self.charge(record)?;
            self.insert_schema(StoredSchema {
                id,
                sequence: self.sequence() + 1,
                definition: definition.clone(),
                last_subject: String::new(),
                previous_id: subject.latest().filter(|it| links_versions && it.version < *version).map(|it| it.id),
            });
        }
        self.remove_versions(&mut subject, &superseded);
        let index = subject.versions.partition_point(|old| old.version < *version);
        subject.versions.insert(index, Version { version: *version, id, is_deleted: false });
        self.usages.insert((id, subject.name.clone(), *version));
        let has_removed = !superseded.is_empty();
        self.store_subject(subject, has_removed);
        Ok(Outcome::SchemaId(id))
    }

    /// Charges a new schema to its subject, if both the subject and the registry have space for it.
    fn charge(&mut self, record: &SchemaRegistered) -> Result<(), SchemaError> {
        let (bytes, subject_bytes_max) = (charged_bytes(&record.definition), record.bytes_max / SUBJECT_SHARE_DIVISOR);
        if self.total_bytes + bytes > record.bytes_max {
            return Err(SchemaError::OutOfSpace(record.bytes_max));
        }
        let subject_bytes = self.bytes_by_subject.get(&record.subject).unwrap_or(&0) + bytes;
        if subject_bytes > subject_bytes_max {
            return Err(SchemaError::SubjectOutOfSpace(subject_bytes_max));
        }
        self.bytes_by_subject.insert(record.subject.clone(), subject_bytes);
        Ok(())
    }

    /// The imported id, or that of an equal schema, or a new one.
    fn choose_id(&self, record: &SchemaRegistered, guid: [u8; 16], id_min: i32) -> Result<i32, SchemaError> {
        let same_guid = self.all_by_guid(guid);
        if let Some(other) = same_guid.iter().find(|other| other.definition != record.definition) {
            return Err(SchemaError::GuidInUse(other.id));
        }
        match (record.id, same_guid.last()) {
            (Some(id), _) if self.by_id(id).is_some_and(|other| other.definition != record.definition) => {
                Err(SchemaError::IdInUse(id))
            }
            (Some(id), _) if self.erased_by_id(id).is_some_and(|erased| erased.guid != guid) => {
                Err(SchemaError::IdInUse(id))
            }
            (Some(id), _) => Ok(id),
            (None, Some(equal)) => Ok(equal.id),
            // An import may have taken the highest id. The number of schemas bounds the search.
            (None, None) => (self.max_id().checked_add(1).map(|id| id.max(id_min)))
                .or_else(|| (1..i32::MAX).find(|id| self.by_id(*id).is_none() && self.erased_by_id(*id).is_none()))
                .ok_or(SchemaError::Full(self.by_id.len(), "schemas")),
        }
    }

    pub(super) fn insert_schema(&mut self, schema: StoredSchema) {
        self.total_bytes += charged_bytes(&schema.definition);
        self.guids.insert((schema.guid(), schema.sequence, schema.id));
        self.by_id.insert(schema.id, Arc::new(schema));
    }

    fn delete_versions(&mut self, record: &SchemaVersionsDeleted) -> Result<Outcome, RecordError> {
        let SchemaVersionsDeleted { subject: name, versions, is_permanent, .. } = record;
        let is_affected = |version: &Version| *is_permanent || !version.is_deleted;
        let is_pending =
            |version: &i32| self.subject(name).and_then(|it| it.version(*version)).is_some_and(is_affected);
        if !versions.iter().any(is_pending) {
            // The proposer did not learn that the record was committed, and proposed it again.
            return Ok(Outcome::Done);
        }
        let mut subject = self.unchanged_subject(name, record.revision)?;
        let is_listed = |version: &Version| versions.binary_search(&version.version).is_ok();
        let remains =
            |(other, version): (&str, Version)| is_affected(&version) && !(other == name && is_listed(&version));
        if let Some(referrer) = self.referrers(name, versions).iter().find(|it| self.usages(it.id).any(remains)) {
            return Err(SchemaError::Referenced(referrer.id).into());
        }
        if *is_permanent {
            self.remove_versions(&mut subject, versions);
        } else {
            subject.versions.iter_mut().filter(|it| is_listed(it)).for_each(|it| it.is_deleted = true);
        }
        if subject.versions.is_empty() {
            subject.settings = SubjectSettings::default();
        }
        self.store_subject(subject, true);
        Ok(Outcome::Done)
    }

    fn remove_versions(&mut self, subject: &mut Subject, versions: &[i32]) {
        subject.versions.retain(|it| {
            let is_removed = versions.binary_search(&it.version).is_ok();
            if is_removed {
                self.usages.remove(&(it.id, subject.name.clone(), it.version));
            }
            !is_removed
        });
    }

    pub(crate) fn change_settings(&mut self, record: &SubjectSettingsChanged) -> Result<Outcome, RecordError> {
        match &record.subject {
            Some(name) => {
                let subject = self.unchanged_subject(name, record.revision)?;
                self.store_subject(Subject { settings: record.settings.clone(), ..subject }, false);
            }
            None if self.shared_revision > record.revision => return Err(SchemaError::Outdated.into()),
            None => {
                self.settings = record.settings.clone();
                self.revision += 1;
                self.shared_revision = self.revision;
            }
        }
        Ok(Outcome::Done)
    }

    /// A copy of the subject, or a new one. Fails if a plan made at `revision` is outdated.
    fn unchanged_subject(&self, name: &str, revision: u64) -> Result<Subject, SchemaError> {
        let subject = self.subject(name);
        if self.shared_revision.max(subject.map_or(0, |it| it.revision)) > revision {
            return Err(SchemaError::Outdated);
        }
        check_limit(self.subjects.len() + usize::from(subject.is_none()), COUNT_MAX, "subjects")?;
        Ok(subject.map_or_else(|| Subject { name: name.to_owned(), ..Subject::default() }, |it| Subject::clone(it)))
    }

    /// `affects_others` is set if a version was deleted that another plan may reference.
    fn store_subject(&mut self, subject: Subject, affects_others: bool) {
        self.revision += 1;
        let is_empty = subject.versions.is_empty() && subject.settings == SubjectSettings::default();
        // A removed subject has no revision of its own.
        if affects_others || is_empty {
            self.shared_revision = self.revision;
        }
        if is_empty {
            self.subjects.remove(&subject.name);
        } else {
            self.subjects.insert(subject.name.clone(), Arc::new(Subject { revision: self.revision, ..subject }));
        }
    }
}

pub(super) fn charged_bytes(definition: &SchemaDefinition) -> u64 {
    (definition.encoded_len() as u64).max(CHARGED_BYTES_MIN)
}

fn check_limit(value: usize, limit: usize, unit: &'static str) -> Result<(), SchemaError> {
    if value > limit { Err(SchemaError::Full(limit, unit)) } else { Ok(()) }
}
