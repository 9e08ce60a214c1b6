//! Erases hard-deleted schemas when a registration needs their space. The proposer chooses them, so
//! releases need not agree on the choice.

use std::collections::BTreeSet;

use imbl::OrdMap;
use prost::Message;

use super::apply::charged_bytes;
use super::{SchemaError, Schemas, StoredSchema};
use crate::{INTEGRITY_LEVEL, Image, Statement};

/// Nothing more is erased once this many tombstones exist.
const ERASED_MAX: usize = 1_000_000;

/// The tombstone of a schema, which keeps its id from being reused.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ErasedSchema {
    /// Its id.
    #[prost(int32, tag = "1")]
    pub id: i32,
    /// Its sequence number.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Its GUID.
    #[prost(bytes = "vec", tag = "3")]
    pub guid: Vec<u8>,
    /// The pipelines with lower numbers may have decoded records with it.
    #[prost(uint64, tag = "4")]
    pub next_statement_number: u64,
    /// See [`StoredSchema::previous_id`].
    #[prost(int32, optional, tag = "5")]
    pub previous_id: Option<i32>,
}

impl Image {
    /// The ids of the hard-deleted schemas that no other schema, statement or pipeline's topic needs.
    pub fn erasable_schemas(&self) -> Vec<i32> {
        let schemas = &self.schemas;
        if self.level() < INTEGRITY_LEVEL || schemas.erased.len() >= ERASED_MAX {
            return Vec::new();
        }
        let (prefixes, mut needed) = (self.subject_prefixes_of_pipelines(), self.schema_ids_in_statements(|_| true));
        // A schema that was deleted below level 5 may have had any subject.
        let is_read = |it: &StoredSchema| {
            prefixes.iter().any(|prefix| it.last_subject.is_empty() || it.last_subject.starts_with(prefix.as_str()))
        };
        let in_use = schemas.by_id.values().filter(|it| schemas.usages(it.id).next().is_some() || is_read(it));
        needed.extend(in_use.map(|it| it.id));
        needed.extend(self.versions_for_resolution(&prefixes));
        let mut erasable: BTreeSet<i32> = schemas.by_id.keys().copied().collect();
        while let Some(id) = needed.pop() {
            if let Some(schema) = erasable.take(&id).and_then(|id| schemas.by_id(id)) {
                needed.extend(schema.definition.references.iter().map(|reference| reference.id));
            }
        }
        erasable.into_iter().collect()
    }

    /// The schemas that pipelines are expected to read, and the versions before them, whose names and
    /// aliases resolution follows. Those may have been in another subject.
    fn versions_for_resolution(&self, prefixes: &BTreeSet<String>) -> BTreeSet<i32> {
        let (schemas, mut pending) = (&self.schemas, self.schema_ids_in_statements(|it| it.topics.is_some()));
        let subjects_of = |id: i32| {
            let last = schemas.by_id(id).map(|it| it.last_subject.as_str()).filter(|it| !it.is_empty());
            schemas.usages(id).map(|(subject, _)| subject).chain(last)
        };
        let mut of_records: BTreeSet<&str> = pending.iter().flat_map(|id| subjects_of(*id)).collect();
        of_records.retain(|subject| !subject.ends_with("-key") && !subject.ends_with("-value"));
        let is_read =
            |subject: &str| of_records.contains(subject) || prefixes.iter().any(|it| subject.starts_with(it.as_str()));
        pending.extend(schemas.by_id.keys().copied().filter(|id| subjects_of(*id).any(is_read)));
        let mut versions = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if versions.insert(id) {
                pending.extend(schemas.by_id(id).and_then(|it| it.previous_id));
            }
        }
        versions
    }

    fn subject_prefixes_of_pipelines(&self) -> BTreeSet<String> {
        let topics = self.statements().filter_map(|statement| statement.topics.as_ref());
        let ids = topics.flat_map(|it| it.inputs().chain([it.output]));
        ids.filter_map(|id| self.topic_by_id(id)).map(|topic| format!("{}-", topic.name)).collect()
    }

    /// The ids in settings such as `schema.value.id`, and in options such as `value_schema_id`.
    fn schema_ids_in_statements(&self, is_included: fn(&Statement) -> bool) -> Vec<i32> {
        let first_number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).find_map(|it| it.parse::<i32>().ok());
        let mut ids = Vec::new();
        for statement in self.statements().filter(|it| is_included(it)) {
            let earlier = statement.previous_generations.iter().map(|it| (&it.text, &it.settings));
            for (text, settings) in earlier.chain([(&statement.text, &statement.settings)]) {
                ids.extend(text.to_lowercase().split("schema_id").skip(1).filter_map(first_number));
                let settings = settings.iter().filter(|(key, _)| key.starts_with("schema."));
                ids.extend(settings.filter_map(|(_, value)| first_number(value)));
            }
        }
        ids
    }
}

impl Schemas {
    /// The newest tombstone with this id.
    pub fn erased_by_id(&self, id: i32) -> Option<&ErasedSchema> {
        self.erased.get_prev(&(id, u64::MAX)).map(|(_, erased)| erased).filter(|erased| erased.id == id)
    }

    /// The oldest tombstone with this id, which is that of its first registration.
    pub fn first_erased_by_id(&self, id: i32) -> Option<&ErasedSchema> {
        self.erased.get_next(&(id, 0)).map(|(_, erased)| erased).filter(|erased| erased.id == id)
    }

    /// The tombstone with this GUID that was erased last.
    pub fn erased_by_guid(&self, guid: [u8; 16]) -> Option<&ErasedSchema> {
        let (_, _, id) = self.erased_guids.get_prev(&(guid, u64::MAX, i32::MAX)).filter(|found| found.0 == guid)?;
        self.erased_by_id(*id)
    }

    /// Erases schemas. After an error, some of them may be erased.
    pub(super) fn erase(&mut self, ids: &[i32], next_statement_number: u64) -> Result<(), SchemaError> {
        if ids.is_empty() {
            return Ok(());
        }
        for &id in ids {
            let schema =
                self.by_id.remove(&id).filter(|_| self.usages(id).next().is_none()).ok_or(SchemaError::Outdated)?;
            let (guid, sequence) = (schema.guid(), schema.sequence);
            self.guids.remove(&(guid, sequence, id));
            self.total_bytes -= charged_bytes(&schema.definition);
            self.insert_tombstone(ErasedSchema {
                id,
                sequence,
                guid: guid.to_vec(),
                next_statement_number,
                previous_id: schema.previous_id,
            });
        }
        // It is not recorded which subject was charged for a schema, so each is charged for at most
        // the schemas that it still has.
        let mut remaining_bytes = OrdMap::<String, u64>::new();
        for schema in self.by_id.values() {
            if schema.definition.references.iter().any(|reference| self.by_id(reference.id).is_none()) {
                return Err(SchemaError::Outdated);
            }
            let subjects = self.usages(schema.id).map(|(subject, _)| subject).chain([schema.last_subject.as_str()]);
            for subject in subjects.collect::<BTreeSet<_>>() {
                if let Some(charged) = self.bytes_by_subject.get(subject) {
                    let bytes = remaining_bytes.get(subject).unwrap_or(&0) + charged_bytes(&schema.definition);
                    remaining_bytes.insert(subject.to_owned(), bytes.min(*charged));
                }
            }
        }
        self.bytes_by_subject = remaining_bytes;
        Ok(())
    }

    pub(super) fn insert_tombstone(&mut self, erased: ErasedSchema) {
        let guid: [u8; 16] = erased.guid[..].try_into().unwrap_or_default();
        self.erased_guids.insert((guid, erased.next_statement_number, erased.id));
        self.erased.insert((erased.id, erased.sequence), erased);
    }
}
