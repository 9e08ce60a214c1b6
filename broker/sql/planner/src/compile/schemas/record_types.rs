//! Finds the record types of a topic, each with its reader schema, from the schemas that sampled
//! records name. It uses only the subjects that the statement's author may read.

use std::collections::{BTreeMap, BTreeSet};

use leat_formats::schema::{find_type, infer, is_named};
use leat_plan::{PayloadSchema, ReaderSchema};
use leat_schema::framing::{Frame, SchemaKey};
use leat_schema::{Schema, SchemaType};
use leat_values::logical::LogicalType;

use super::{Part, RegisteredSchema, Subjects};
use crate::compile::catalog::Definition;
use crate::compile::session::Session;
use crate::compile::source::without_columns;
use crate::notice::{Code, Notice};
use crate::sql::{Statement, StatementKind};

/// The pseudocolumn with the type of a record's value, and its name as metadata.
pub(in crate::compile) const TYPE_COLUMN: &str = "ROWTYPE";
pub(in crate::compile) const TYPE_METADATA: &str = "value.type";

/// The most record types of a source. Others are matched by the names of their fields.
const TYPES_MAX: usize = 100;

/// The most schemas that a sample notes.
const SCHEMAS_MAX: usize = 1_000;

/// The schemas that some keys or values name, each with what may be Protobuf's message indexes.
#[derive(Debug, Clone, Default)]
pub struct SchemaSample {
    schemas: BTreeMap<SchemaKey, BTreeSet<Vec<u32>>>,
    /// How many more payloads name a schema than name none.
    framed_surplus: i64,
}

impl SchemaSample {
    /// Adds a key or value. `header` is the one that can name its schema.
    pub fn observe(&mut self, header: Option<&[u8]>, bytes: &[u8]) {
        let can_be_framed = header.is_some() || matches!(bytes, [0 | 1, ..]);
        let frame = can_be_framed.then(|| Frame::parse(header, bytes)).and_then(Result::ok);
        self.framed_surplus += if frame.is_some() { 1 } else { -1 };
        let Some(frame) = frame.filter(|_| self.schemas.len() < SCHEMAS_MAX) else { return };
        let (messages, mut indexes) = (self.schemas.entry(frame.key).or_default(), Vec::new());
        if messages.len() < TYPES_MAX && frame.protobuf_payload(&mut indexes).is_ok() {
            messages.insert(indexes);
        }
    }

    /// Whether most payloads name a schema.
    pub fn is_framed(&self) -> bool {
        self.framed_surplus > 0
    }

    /// The schemas that are named, whether they exist or not.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = SchemaKey> {
        self.schemas.keys().copied()
    }
}

/// One type of a topic's keys or values.
#[derive(Debug, Clone)]
pub(super) struct RecordType {
    /// A union or a primitive has none.
    pub(super) name: Option<String>,
    pub(super) reader: RegisteredSchema,
    /// The subject whose latest version the reader schema is.
    pub(super) subject: Option<String>,
}

/// The types of a topic's keys and of its values, ordered by name.
#[derive(Debug, Clone, Default)]
pub struct RecordTypes([Vec<RecordType>; 2]);

impl RecordTypes {
    /// What a statement declares, without columns, if its records name their types.
    pub fn source_of(statement: &Statement, session: &Session) -> Option<Definition> {
        let StatementKind::Define(define) = &statement.kind else { return None };
        let (source, ..) = without_columns(define, session).ok()?;
        let is_framed = source.key_format.is_framed() || source.value_format.is_framed();
        (is_framed && !source.is_changelog() && session.corrections().has_record_types).then_some(source)
    }

    /// What follows the SQL type in the declaration of a column with the record's type.
    pub fn column_role() -> String {
        format!(" METADATA FROM '{TYPE_METADATA}' VIRTUAL")
    }

    /// Says that the values have several types, if so.
    pub fn notice(&self, topic: &str) -> Option<Notice> {
        let names: Vec<&str> = self.of(Part::Value).iter().filter_map(|it| it.name.as_deref()).collect();
        (names.len() > 1).then(|| {
            Notice::new(Code::InferredColumns, format!(
                "Topic {topic} has several record types: {}. Its columns are the fields of all, and {TYPE_COLUMN} is \
                 the type of each record.",
                names.join(", ")
            ))
        })
    }

    /// Whether one of several types of values lacks a field.
    pub fn is_partial(&self, definition: &Definition, field: &str) -> bool {
        let (Some(format), types @ [_, _, ..]) = (definition.value_format.schema_format(), self.of(Part::Value)) else {
            return false;
        };
        types.iter().any(|it| match infer(format, &it.reader.schema, it.name.as_deref()) {
            Ok(LogicalType::Struct(fields)) => fields.iter().all(|(name, _)| !name.eq_ignore_ascii_case(field)),
            _ => true,
        })
    }

    /// The types in the samples of the keys and of the values of a declaration's topic.
    pub fn new<S: Subjects>(definition: &Definition, samples: &[SchemaSample; 2], subjects: &S) -> RecordTypes {
        RecordTypes(Part::ALL.map(|part| {
            let declared = part.of(&definition.schemas);
            let is_open = declared.id.is_none() && declared.text.is_none() && !definition.is_changelog();
            let format = [definition.key_format, definition.value_format][part as usize].schema_format();
            let Some(format) = format.filter(|it| it.is_framed && it.resolves && is_open) else { return Vec::new() };
            let (topic, subject) = (definition.topic.as_str(), part.subject(&definition.topic, declared));
            Search { subjects, topic, subject, schema_type: format.schema_type() }
                .run(&samples[part as usize], declared.full_name.as_deref())
        }))
    }

    pub(super) fn of(&self, part: Part) -> &[RecordType] {
        &self.0[part as usize]
    }

    /// Gives a definition its types, unless the topic's own subject has the only one first.
    pub fn apply_to(&self, definition: &mut Definition) {
        for part in Part::ALL {
            let subject = Some(part.subject(&definition.topic, part.of(&definition.schemas)));
            let reader =
                |it: &RecordType| ReaderSchema { id: Some(it.reader.id), text: None, full_name: it.name.clone() };
            if !matches!(self.of(part), [only] if only.subject == subject && only.name == only.reader.schema.record_name())
            {
                part.of_mut(&mut definition.schemas).record_types = self.of(part).iter().map(reader).collect();
            }
        }
    }
}

impl Definition {
    /// Whether its values name their types.
    pub(in crate::compile) fn has_record_types(&self) -> bool {
        self.value_format.is_framed() && !self.is_changelog()
    }

    /// The only type of values that it reads. For a pipeline's output, the name is just that to write.
    pub(in crate::compile) fn selected_type(&self) -> Option<&str> {
        let value = &self.schemas.value;
        let is_output = value.id.is_some() && value.reader.is_none();
        value.full_name.as_deref().filter(|_| self.has_record_types() && !is_output)
    }
}

/// Leaves the target of an `INSERT` only the type to write: the selected one, or else its only one.
pub(super) fn keep_written_type(schema: &mut PayloadSchema) {
    let mut types = std::mem::take(&mut schema.record_types);
    if let Some(name) = &schema.full_name {
        types.retain(|it| it.full_name.as_deref().is_some_and(|full_name| is_named(full_name, name)));
    }
    if let [only] = &types[..] {
        schema.full_name.clone_from(&only.full_name);
        // With an id, the schema has been chosen.
        schema.record_types = if schema.id.is_none() { types } else { Vec::new() };
    }
}

struct Search<'a, S> {
    subjects: &'a S,
    topic: &'a str,
    /// The topic's own subject.
    subject: String,
    schema_type: SchemaType,
}

impl<S: Subjects> Search<'_, S> {
    fn run(&self, sample: &SchemaSample, selected: Option<&str>) -> Vec<RecordType> {
        let mut types: BTreeMap<Option<String>, RecordType> = BTreeMap::new();
        let latest = self.latest(&self.subject);
        // Only a Protobuf file leaves open which type its records have.
        types.extend(
            latest.iter().filter(|_| self.schema_type != SchemaType::Protobuf).map(|it| (it.name.clone(), it.clone())),
        );
        for (&key, messages) in sample.schemas.iter().rev() {
            let Ok((writer, subjects)) = self.subjects.with_subjects(key) else { continue };
            let names: Vec<Option<String>> = match &*writer.schema {
                other if other.schema_type() != self.schema_type => continue,
                Schema::Protobuf(file) => messages.iter().filter_map(|it| file.message_name(it)).map(Some).collect(),
                other => vec![other.record_name()],
            };
            let is_version = subjects.contains(&self.subject);
            for name in names.into_iter().take(TYPES_MAX - types.len()) {
                // The subject that producers use takes precedence over one that a statement has registered.
                let by_name =
                    name.as_deref().filter(|_| !is_version).and_then(|it| self.by_record_name(it, Some(&subjects)));
                types.extend(by_name.iter().map(|it| (it.name.clone(), it.clone())));
                if by_name.is_none() && !types.contains_key(&name) {
                    let written = RecordType { name, reader: writer.clone(), subject: None };
                    let found = latest.clone().and_then(|it| successor(it, &written, is_version)).unwrap_or(written);
                    types.entry(found.name.clone()).or_insert(found);
                }
            }
        }
        if let Some(selected) = selected.filter(|name| !types.keys().flatten().any(|it| is_named(it, name))) {
            types.extend(self.by_record_name(selected, None).map(|it| (it.name.clone(), it)));
        }
        types.into_values().collect()
    }

    fn latest(&self, subject: &str) -> Option<RecordType> {
        let reader = self.subjects.latest(subject).ok()?.filter(|it| it.schema.schema_type() == self.schema_type)?;
        Some(RecordType { name: reader.schema.record_name(), reader, subject: Some(subject.to_owned()) })
    }

    /// The type under its subject of `TopicRecordNameStrategy` or `RecordNameStrategy`.
    fn by_record_name(&self, name: &str, among: Option<&[String]>) -> Option<RecordType> {
        let subjects = [format!("{}-{name}", self.topic), name.to_owned()];
        subjects.iter().filter(|&subject| among.is_none_or(|it| it.contains(subject))).find_map(|subject| {
            let latest = self.latest(subject)?;
            Some(RecordType { name: Some(find_type(&latest.reader.schema, name)?), ..latest })
        })
    }
}

/// What a written type has become in the latest schema of the topic's subject, if it is there.
/// With `is_version`, the writer's schema is in that subject too.
fn successor(latest: RecordType, written: &RecordType, is_version: bool) -> Option<RecordType> {
    let schema = latest.reader.schema.clone();
    let found = written.name.as_deref().and_then(|name| find_type(&schema, name));
    let is_renamed = match &*schema {
        Schema::Protobuf(_) => return (found == written.name).then_some(RecordType { name: found, ..latest }),
        Schema::Avro(it) => it[it.root()].kind.name().is_none_or(|name| !name.aliases().is_empty()),
        Schema::Json(_) => schema.incompatibilities(&written.reader.schema).is_empty(),
    };
    (found == written.name || is_version && (found.is_some() || is_renamed)).then_some(latest)
}
