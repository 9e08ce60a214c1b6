//! Chooses reader schemas among the versions of a subject. The choices become settings of their
//! statement, so compiling it again never depends on the registry.

use std::sync::Arc;

use leat_formats::schema::Fit;
use leat_plan::{Encoding, SchemaFormat};
use leat_schema::Schema;
use leat_values::value::Type;

use super::Part;
use super::resolution::{DECLARED_TEXT, reader_setting, type_settings};
use crate::compile::Action;
use crate::compile::catalog::{Catalog, Definition};

/// Only this many of a subject's newest versions can become the reader schema.
const VERSIONS_MAX: usize = 100;

/// The versions among which a reader schema is chosen.
pub trait SubjectVersions {
    /// The ids of a subject's versions, oldest first; none if it may not be read.
    fn ids(&self, subject: &str) -> Vec<i32>;

    /// A schema, even after a hard delete.
    fn schema(&self, id: i32) -> Option<Arc<Schema>>;
}

/// The framed key or value of a definition.
pub(super) struct Payload<'a> {
    definition: &'a Definition,
    pub(super) part: Part,
    pub(super) format: SchemaFormat,
    pub(super) data_type: Type,
    registry: &'a dyn SubjectVersions,
}

/// The settings with the reader schemas of a declaration. With `is_altered`, the columns of the
/// definition that it replaces keep their meaning.
pub fn declared_readers(
    definition: &Definition,
    catalog: &Catalog,
    is_altered: bool,
    registry: &dyn SubjectVersions,
) -> Vec<(String, String)> {
    let replaced = catalog.get(&definition.name).filter(|old| old.topic == definition.topic);
    let choose = |payload: Payload<'_>| {
        let versions = payload.versions();
        let id = match replaced.map(|old| stored_id(old, payload.part)) {
            Some(Some(id)) if is_altered => payload.extend(id, &versions),
            Some(Some(id)) if !versions.contains(&id) => payload.best(&[&[id], &versions[..]].concat())?,
            Some(None) if payload.may_be_derived(&versions) => return None,
            _ => payload.best(&versions)?,
        };
        Some((reader_setting(payload.part, None), id.to_string()))
    };
    let types =
        Part::ALL.map(|part| type_settings(replaced.filter(|_| is_altered).unwrap_or(definition), part, None)).concat();
    Payload::all(definition, registry).filter_map(choose).chain(types).collect()
}

/// The settings with the reader schemas of the sources of a query or pipeline.
pub fn source_readers(action: &Action, catalog: &Catalog, registry: &dyn SubjectVersions) -> Vec<(String, String)> {
    let mut sources: Vec<_> = match action {
        Action::Explain(compiled) => return source_readers(&compiled.action, catalog, registry),
        Action::AssertRow(assertion) => return source_readers(&assertion.query, catalog, registry),
        Action::Pull(pull) => vec![(&pull.table.name, &pull.table.topic)],
        Action::Define { definition, .. } => {
            Vec::from_iter(definition.sink_input().map(|it| (&it.source.name, &it.source.topic)))
        }
        Action::Query(query) => query.graph.sources().map(|it| (&it.name, &it.topic)).collect(),
        Action::Create { plan, .. } | Action::Insert { plan, .. } => {
            plan.sources().map(|it| (&it.name, &it.topic)).collect()
        }
        _ => Vec::new(),
    };
    sources.sort_unstable();
    sources.dedup();
    let definitions = sources.into_iter().filter_map(|(name, topic)| catalog.get(name).filter(|it| it.topic == *topic));
    let setting = |payload: Payload<'_>| {
        let name = payload.definition.name.as_str();
        Some((reader_setting(payload.part, Some(name)), payload.reader(catalog.is_orphaned(name))?))
    };
    let types = definitions
        .clone()
        .flat_map(|it| Payload::all(it, registry))
        .filter(Payload::needs_record_types)
        .flat_map(|it| type_settings(it.definition, it.part, Some(&it.definition.name)));
    definitions.flat_map(|definition| Payload::all(definition, registry)).filter_map(setting).chain(types).collect()
}

fn stored_id(definition: &Definition, part: Part) -> Option<i32> {
    part.of(&definition.schemas).reader.as_ref()?.id
}

impl<'a> Payload<'a> {
    pub(super) fn all(
        definition: &'a Definition,
        registry: &'a dyn SubjectVersions,
    ) -> impl Iterator<Item = Payload<'a>> {
        Part::ALL.into_iter().filter_map(move |part| {
            let format = [definition.key_format, definition.value_format][part as usize];
            let format = format.schema_format().filter(|it| it.is_framed)?;
            let mut fields = definition.payload_fields(part);
            let data_type = match [definition.unwrapped.key, definition.unwrapped.value][part as usize] {
                true => fields.pop()?.1,
                false => Type::Struct(fields),
            };
            Some(Payload { definition, part, format, data_type, registry })
        })
    }

    pub(super) fn subject(&self) -> String {
        self.part.subject(&self.definition.topic, self.part.of(&self.definition.schemas))
    }

    pub(super) fn versions(&self) -> Vec<i32> {
        let mut ids = self.registry.ids(&self.subject());
        ids.split_off(ids.len().saturating_sub(VERSIONS_MAX))
    }

    /// A single type of the topic's own subject is read with the version that fits the columns.
    pub(super) fn needs_record_types(&self) -> bool {
        match &self.part.of(&self.definition.schemas).record_types[..] {
            [only] => only.id.is_some_and(|id| !self.versions().contains(&id)),
            types => !types.is_empty(),
        }
    }

    pub(super) fn full_name(&self) -> Option<&'a str> {
        self.part.of(&self.definition.schemas).full_name.as_deref()
    }

    pub(super) fn schema(&self, id: i32) -> Option<Arc<Schema>> {
        self.registry.schema(id).filter(|schema| schema.schema_type() == self.format.schema_type())
    }

    fn fit(&self, id: i32) -> Option<(i32, Fit)> {
        Some((id, Fit::of(&*self.schema(id)?, self.full_name(), &self.data_type)))
    }

    /// The value of the setting for a statement that reads this payload.
    fn reader(&self, is_orphaned: bool) -> Option<String> {
        let (schema, stored) = (self.part.of(&self.definition.schemas), stored_id(self.definition, self.part));
        if let Some(id) = schema.id {
            // A replaced pipeline may have numbered its fields differently, so only their names count.
            let is_derived = stored.is_none() || is_orphaned;
            let is_usable = !(is_derived && self.format.encoding == Encoding::Protobuf) && self.schema(id).is_some();
            return is_usable.then(|| id.to_string());
        }
        if schema.text.as_ref().is_some_and(|text| Schema::parse(self.format.schema_type(), text, &[]).is_ok()) {
            return Some(DECLARED_TEXT.to_owned());
        }
        // The permission to read a topic covers only its own subjects.
        let versions = if schema.subject.is_none() { self.versions() } else { Vec::new() };
        let id = match stored.filter(|id| self.schema(*id).is_some()) {
            Some(id) => self.extend(id, &versions),
            None if self.may_be_derived(&versions) => return None,
            None => self.best(&versions)?,
        };
        Some(id.to_string())
    }

    /// Whether the subject may have only what the declaration itself has registered under the
    /// name of its message, which has no enums. Producers need not follow its field numbers.
    fn may_be_derived(&self, versions: &[i32]) -> bool {
        let [id] = versions else { return false };
        self.full_name().is_some()
            && matches!(self.schema(*id).as_deref(), Some(Schema::Protobuf(file)) if !file.canonical_text().contains("enum "))
    }

    /// The newest version that has the most columns, unless it has renamed one of them.
    fn best(&self, versions: &[i32]) -> Option<i32> {
        let (latest, fit) = versions.iter().rev().find_map(|id| self.fit(*id))?;
        if fit.is_complete(&self.data_type) || self.format.encoding == Encoding::Json {
            return Some(latest);
        }
        let best = versions.iter().filter_map(|id| self.fit(*id)).reduce(|old, new| {
            let is_better = new.1.count() >= old.1.count() && !new.1.renames(&old.1);
            if is_better || new.1.renumbers(&old.1) { new } else { old }
        });
        best.map(|(id, _)| id)
    }

    /// A stored reader schema gives way only to a version that adds columns to it.
    fn extend(&self, stored: i32, versions: &[i32]) -> i32 {
        let Some(mut best) = self.fit(stored).filter(|(_, fit)| !fit.is_complete(&self.data_type)) else {
            return stored;
        };
        let later = versions.rsplit(|id| *id == stored).next().unwrap_or_default();
        for new in later.iter().filter_map(|id| self.fit(*id)) {
            // After a rename, a field with the name of the column is another one.
            if new.1.adds_alias_for(&best.1) {
                break;
            }
            if new.1.extends(&best.1) {
                best = new;
            }
        }
        best.0
    }
}
