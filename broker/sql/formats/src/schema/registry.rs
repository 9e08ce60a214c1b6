//! The schema registry as a stage sees it.
//!
//! The metadata of a replica may lag, and an unknown id may be registered later. So a stage sees only
//! the schemas up to a sequence number that is part of its state. At a record with any other id it
//! pauses, until its caller tells it which schemas that record sees.

use std::fmt::Debug;
use std::sync::Arc;

use leat_plan::{PayloadSchema, SchemaFormat};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_schema::framing::SchemaKey;
use leat_schema::{InvalidSchema, Schema};

use super::SchemaError;

/// Registered schemas. They are numbered in the order of their registration, and none is ever
/// changed. The caller stops a stage that needs one which was removed.
pub trait Registry: Debug + Send + Sync {
    /// The sequence number of the newest schema that this replica has; 0 if there is none.
    fn sequence(&self) -> u64;

    /// A schema among those up to a sequence number.
    fn find(&self, key: SchemaKey, sequence_max: u64) -> Option<Result<Arc<Schema>, InvalidSchema>>;

    /// The place of such a schema among the versions of its subject.
    fn link(&self, key: SchemaKey, sequence_max: u64) -> Option<VersionLink>;
}

/// Links a schema to the version that it has followed. It never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionLink {
    pub sequence: u64,
    pub previous_id: Option<i32>,
}

/// How a writer's schema is related to the reader's.
#[derive(Debug, Clone, Default)]
pub struct Lineage {
    pub is_writer_newer: bool,
    /// The versions between the two, from the writer's to the reader's.
    pub between: Vec<Arc<Schema>>,
}

/// The most versions that are followed between a writer's schema and the reader's.
const LINEAGE_VERSIONS_MAX: usize = 256;

/// A handle of a [`Registry`]. The default has no schemas.
#[derive(Debug, Clone, Default)]
pub struct Schemas(Option<Arc<dyn Registry>>);

impl Schemas {
    pub fn new(registry: Arc<dyn Registry>) -> Schemas {
        Schemas(Some(registry))
    }

    /// See [`Registry::sequence`].
    pub fn sequence(&self) -> u64 {
        self.0.as_ref().map_or(0, |registry| registry.sequence())
    }

    /// See [`Registry::find`].
    pub fn find(&self, key: SchemaKey, sequence_max: u64) -> Option<Result<Arc<Schema>, InvalidSchema>> {
        self.0.as_ref()?.find(key, sequence_max)
    }

    /// The versions before a schema with their ids, the nearest first.
    pub(super) fn ancestors(&self, key: SchemaKey, sequence_max: u64) -> impl Iterator<Item = (i32, Arc<Schema>)> {
        let previous = move |key: SchemaKey| self.0.as_ref()?.link(key, sequence_max)?.previous_id;
        let ids =
            std::iter::successors(previous(key), move |id| previous(SchemaKey::Id(*id))).take(LINEAGE_VERSIONS_MAX);
        ids.filter_map(move |id| Some((id, self.find(SchemaKey::Id(id), sequence_max)?.ok()?)))
    }

    /// `None` unless both schemas are registered.
    pub(super) fn lineage(&self, writer: SchemaKey, reader_id: i32, sequence_max: u64) -> Option<Lineage> {
        let registry = self.0.as_ref()?;
        let (writer, reader) =
            (registry.link(writer, sequence_max)?, registry.link(SchemaKey::Id(reader_id), u64::MAX)?);
        let is_writer_newer = writer.sequence > reader.sequence;
        let (newer, older) = if is_writer_newer { (writer, reader) } else { (reader, writer) };
        let (mut keys, mut link) = (Vec::new(), newer);
        while link.sequence > older.sequence
            && keys.len() <= LINEAGE_VERSIONS_MAX
            && let Some(key) = link.previous_id.map(SchemaKey::Id)
            && let Some(previous) = registry.link(key, newer.sequence)
        {
            keys.push(key);
            link = previous;
        }
        keys.truncate(if link == older { keys.len().saturating_sub(1) } else { 0 });
        if !is_writer_newer {
            keys.reverse();
        }
        let between = keys.into_iter().filter_map(|key| registry.find(key, newer.sequence)?.ok()).collect();
        Some(Lineage { is_writer_newer, between })
    }

    /// The schema that a plan names. It was registered before the plan was stored.
    pub(super) fn resolve(&self, format: SchemaFormat, schema: &PayloadSchema) -> Result<Arc<Schema>, String> {
        self.parse(format, schema.id, schema.text.as_deref())
    }

    /// Like [`Schemas::resolve`], for an id or else a text.
    pub(super) fn parse(
        &self,
        format: SchemaFormat,
        id: Option<i32>,
        text: Option<&str>,
    ) -> Result<Arc<Schema>, String> {
        let parsed = match (id, text) {
            (Some(id), _) => {
                self.find(SchemaKey::Id(id), u64::MAX).ok_or_else(|| format!("the registry has no schema {id}"))?
            }
            (None, Some(text)) => Schema::parse(format.schema_type(), text, &[]).map(Arc::new),
            (None, None) => return Err("the columns have none in this format".to_owned()),
        };
        parsed.map_err(|error| error.0)
    }
}

/// The schemas that the records of a partition see.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct VisibleSchemas {
    /// All records see the schemas up to this sequence number.
    pub sequence_max: u64,
    /// The records before this offset see no others.
    pub end_offset: i64,
}

impl VisibleSchemas {
    pub fn encode(self, out: &mut Vec<u8>) {
        put_uint(out, self.sequence_max);
        put_int(out, self.end_offset);
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<VisibleSchemas, CorruptState> {
        Ok(VisibleSchemas { sequence_max: reader.uint()?, end_offset: reader.int()? })
    }
}

/// The indexes of the message with this name, or of the first one. The name may be that of a
/// generated Java class, whose package and outer class are not part of the message's name.
///
/// # Errors
/// The file has no such message.
pub fn message_indexes(file: &leat_schema::protobuf::Schema, name: Option<&str>) -> Result<Vec<u32>, SchemaError> {
    let exact = file.message_indexes(name).map_err(SchemaError::UnknownMessage);
    let Some(name) = name.filter(|_| exact.is_err()).map(|name| name.replace('$', ".")) else { return exact };
    let first = file.record_name().unwrap_or_default();
    let package = first.rfind('.').map_or("", |dot| &first[..=dot]);
    let mut suffixes = std::iter::once(0).chain(name.match_indices('.').map(|(dot, _)| dot + 1));
    suffixes
        .find_map(|start| file.message_indexes(Some(&format!("{package}{}", &name[start..]))).ok())
        .map_or(exact, Ok)
}

/// The error for a schema of another format.
pub(super) fn other_type(schema: &Schema, format: SchemaFormat) -> String {
    format!("it is a schema of type {}, not {}", schema.schema_type().name(), format.schema_type().name())
}
