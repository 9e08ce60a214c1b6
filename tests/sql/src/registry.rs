//! A schema registry in memory. It checks neither permissions nor compatibility.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leat_formats::Decoder;
use leat_formats::schema::{Registry, Schemas, VersionLink, VisibleSchemas};
use leat_planner::compile::{
    self, Candidate, Catalog, ColumnInference, Compiled, RecordTypes, RegisteredSchema, SchemaSample, Session, Subjects,
};
use leat_planner::optimize::{SourceStatistics, needs_statistics};
use leat_planner::sql::{self, Statement};
use leat_schema::framing::SchemaKey;
use leat_schema::{Import, InvalidSchema, Schema, SchemaType};

use crate::harness::Harness;

/// Like a broker, the harness samples a topic in a few runs of consecutive records.
const SAMPLE_RECORDS: usize = 1_000;
const SAMPLE_RUN_RECORDS: usize = 200;

#[derive(Debug, Default)]
pub(crate) struct MemoryRegistry(Mutex<Contents>);

#[derive(Debug, Default)]
struct Contents {
    /// With their texts, in the order of their sequence numbers.
    schemas: Vec<(RegisteredSchema, String)>,
    /// The id of each subject's latest version.
    latest: BTreeMap<String, i32>,
    /// The subject and the id of every version.
    versions: Vec<(String, i32)>,
    links: BTreeMap<i32, VersionLink>,
}

impl MemoryRegistry {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, id: i32) -> Option<(RegisteredSchema, String)> {
        self.contents().schemas.iter().find(|(schema, _)| schema.id == id).cloned()
    }
}

impl Registry for MemoryRegistry {
    fn sequence(&self) -> u64 {
        self.contents().schemas.len() as u64
    }

    fn find(&self, key: SchemaKey, sequence_max: u64) -> Option<Result<Arc<Schema>, InvalidSchema>> {
        let contents = self.contents();
        let mut visible = contents.schemas.iter().take(usize::try_from(sequence_max).unwrap_or(usize::MAX));
        visible.find(|(schema, _)| key == SchemaKey::Id(schema.id)).map(|(schema, _)| Ok(schema.schema.clone()))
    }

    fn link(&self, key: SchemaKey, _sequence_max: u64) -> Option<VersionLink> {
        let SchemaKey::Id(id) = key else { return None };
        self.contents().links.get(&id).copied()
    }
}

/// The text of an error.
pub(crate) struct Message(String);

impl From<sql::Error> for Message {
    fn from(error: sql::Error) -> Message {
        Message(error.to_string())
    }
}

impl Subjects for MemoryRegistry {
    type Error = Message;

    fn latest(&self, subject: &str) -> Result<Option<RegisteredSchema>, Message> {
        let id = self.contents().latest.get(subject).copied();
        id.map(|id| self.by_id(id)).transpose()
    }

    fn by_id(&self, id: i32) -> Result<RegisteredSchema, Message> {
        let unknown = || Message(format!("there is no schema {id}"));
        self.get(id).map(|(schema, _)| schema).ok_or_else(unknown)
    }

    fn with_subjects(&self, key: SchemaKey) -> Result<(RegisteredSchema, Vec<String>), Message> {
        let SchemaKey::Id(id) = key else { return Err(Message(format!("there is no schema {key}"))) };
        let subjects = self.contents().versions.iter().filter(|it| it.1 == id).map(|it| it.0.clone()).collect();
        Ok((self.by_id(id)?, subjects))
    }
}

impl compile::SubjectVersions for MemoryRegistry {
    fn ids(&self, subject: &str) -> Vec<i32> {
        self.contents().versions.iter().filter(|(other, _)| other == subject).map(|(_, id)| *id).collect()
    }

    fn schema(&self, id: i32) -> Option<Arc<Schema>> {
        self.get(id).map(|(registered, _)| registered.schema)
    }
}

impl Harness {
    /// Makes a schema the latest version of a subject, and returns its id. Without `id`, a new schema
    /// gets the lowest free one.
    ///
    /// # Errors
    /// Fails if the schema is invalid.
    pub fn register_schema(
        &self,
        subject: &str,
        (schema_type, text): (SchemaType, &str),
        imports: &[Import<'_>],
        id: Option<i32>,
    ) -> Result<i32, String> {
        let schema = Arc::new(Schema::parse(schema_type, text, imports).map_err(|error| error.0)?);
        let Contents { schemas, versions, latest, links } = &mut *self.registry.contents();
        let is_free = |id: &i32| schemas.iter().all(|(schema, _)| schema.id != *id);
        let existing = schemas.iter().find(|(_, other)| other == text).map(|(schema, _)| schema.id);
        let id = id.or(existing).or_else(|| (1..i32::MAX).find(is_free)).ok_or("no id is free")?;
        if is_free(&id) {
            schemas.push((RegisteredSchema { id, schema }, text.to_owned()));
            links.insert(id, VersionLink { sequence: schemas.len() as u64, previous_id: latest.get(subject).copied() });
        }
        latest.insert(subject.to_owned(), id);
        versions.push((subject.to_owned(), id));
        Ok(id)
    }

    /// The schema with an id, and its text.
    pub fn schema(&self, id: i32) -> Option<(Arc<Schema>, String)> {
        self.registry.get(id).map(|(schema, text)| (schema.schema, text))
    }

    pub(crate) fn schemas(&self) -> Schemas {
        Schemas::new(self.registry.clone())
    }

    /// Lets the records before an offset see the schemas that exist now.
    pub(crate) fn current_schemas(&self, end_offset: i64) -> VisibleSchemas {
        VisibleSchemas { sequence_max: self.registry.sequence(), end_offset }
    }

    /// Compiles a statement as a broker does: with inferred columns, and with the ids of the schemas
    /// that it registers.
    pub(crate) fn compile_and_register(&self, statement: &Statement, session: &Session) -> Result<Compiled, String> {
        let (mut session, mut notices, subjects) =
            (session.clone(), Vec::<leat_planner::notice::Notice>::new(), &*self.registry);
        let types =
            RecordTypes::source_of(statement, &session).map(|source| self.record_types(&source)).unwrap_or_default();
        let inference = ColumnInference::of(statement, &session).map(|inference| inference.run(subjects, &types));
        let statement = match inference.transpose().map_err(|error| error.0)?.flatten() {
            Some((text, inferred)) => {
                notices.extend(inferred);
                &sql::parse_with(&text, self.catalog.types()).map_err(|it| it.to_string())?.remove(0)
            }
            None => statement,
        };
        let mut compiled = self.compile_with(statement, &session)?;
        if let compile::Action::Define { definition, .. } = &mut compiled.action {
            types.apply_to(definition);
        }
        let readers = match &compiled.action {
            _ if !session.resolves_schemas() => Vec::new(),
            compile::Action::Define { definition, .. } => {
                compile::declared_readers(definition, &self.catalog, false, subjects)
            }
            action => compile::source_readers(action, &self.catalog, subjects),
        };
        readers.iter().for_each(|(name, value)| session.set(name, Some(value)));
        let needs = compile::schema_needs(&compiled.action);
        if needs.is_empty() && readers.is_empty() {
            compiled.notices.extend(notices);
            return Ok(compiled);
        }
        for need in needs {
            let id = match need.candidates(subjects, &mut notices).map_err(|error| error.0)?.into_iter().next() {
                None => continue,
                Some(Candidate::Text(text)) => {
                    self.register_schema(&need.subject, (need.schema_type(), &text), &[], None)?
                }
                Some(Candidate::OfType(id)) => id,
                Some(Candidate::Id(id)) => {
                    self.registry.contents().latest.insert(need.subject.clone(), id);
                    id
                }
            };
            if let Some(setting) = need.setting() {
                session.set(setting, Some(&id.to_string()));
                let (setting, reader) = need.target_setting(id, subjects);
                session.set(setting, reader.as_deref());
            }
        }
        let mut compiled = self.compile_with(statement, &session)?;
        compiled.notices.extend(notices);
        Ok(compiled)
    }

    fn record_types(&self, source: &compile::Definition) -> RecordTypes {
        let mut samples = <[SchemaSample; 2]>::default();
        for record in self.records(&source.topic) {
            for (sample, bytes) in samples.iter_mut().zip([&record.key, &record.value]) {
                bytes.iter().for_each(|bytes| sample.observe(None, bytes));
            }
        }
        RecordTypes::new(source, &samples, &*self.registry)
    }

    /// Compiles a statement again with the statistics of its sources, if they matter.
    fn compile_with(&self, statement: &Statement, session: &Session) -> Result<Compiled, String> {
        let request = compile::Request { now_ms: self.wall_ms, until_end: false };
        let compile = |catalog: &Catalog| {
            compile::compile_request(statement, catalog, session, request)
                .map(|it| it.0)
                .map_err(|error| error.to_string())
        };
        let compiled = compile(&self.catalog)?;
        let Some(graph) = compiled.action.graph().filter(|graph| needs_statistics(graph)) else { return Ok(compiled) };
        let statistics = graph.sources().filter_map(|source| {
            let (records, mut decoder) = (self.records(&source.topic), Decoder::new(source, &self.schemas()).ok()?);
            decoder.set_visible_schemas(self.current_schemas(i64::MAX));
            let runs = records.chunks(SAMPLE_RUN_RECORDS).step_by(records.len() / SAMPLE_RECORDS + 1);
            let sample = runs.flatten().map(|record| (record.key.as_deref(), record.value.as_deref()));
            Some((source.name.clone(), SourceStatistics::new(source, &mut decoder, records.len() as u64, sample)))
        });
        let mut catalog = self.catalog.clone();
        catalog.set_statistics(statistics.collect());
        compile(&catalog)
    }
}
