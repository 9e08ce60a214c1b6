//! The type of each record: its Protobuf message, its Avro record, or the title of its JSON Schema.

use std::sync::Arc;

use leat_plan::{ColumnOrigin, Source};
use leat_schema::Schema;
use leat_schema::avro::binary::Cursor;
use leat_schema::framing::{Frame, SchemaKey};

use super::registry::Schemas;
use super::type_names::{avro_names, find_type, is_named};
use crate::{WarningKind, Warnings};

/// The most schemas that are cached.
const SCHEMAS_MAX: usize = 64;

/// The names that ksqlDB and Kafka Connect give to a record that has none.
const DEFAULT_NAMES: [&str; 3] = ["KsqlDataSourceSchema", "ConnectDefault", "ConnectDefault1"];

/// Finds the types of a source's values.
#[derive(Debug)]
pub(crate) struct TypeReader {
    schemas: Schemas,
    sequence_max: u64,
    selection: Option<Selection>,
    warnings: Warnings,
    cache: Vec<CacheEntry>,
    indexes: Vec<u32>,
}

#[derive(Debug)]
struct CacheEntry {
    key: SchemaKey,
    schema: Arc<Schema>,
    /// The name of the selected type in this schema.
    selected: Option<String>,
}

/// The type that a source names.
#[derive(Debug)]
struct Selection {
    /// That name, and its aliases in the reader's schema.
    names: Vec<String>,
    /// The topic's other types, which can differ from it only in their namespace.
    others: Vec<String>,
    /// The topic has such a type. In ksqlDB, the name may be only that of the records to write.
    is_known: bool,
}

impl Selection {
    fn new(source: &Source, schemas: &Schemas) -> Option<Selection> {
        let value = &source.schemas.value;
        let name = value.selected_type.as_deref()?;
        let (own, others): (Vec<_>, Vec<_>) =
            value.record_types.iter().partition(|it| it.full_name.as_ref().is_none_or(|it| is_named(it, name)));
        let readers = own.into_iter().chain(value.reader.iter().filter(|_| others.is_empty()));
        let (mut names, mut is_known) = (vec![name.to_owned()], false);
        for schema in readers.filter_map(|it| schemas.find(SchemaKey::Id(it.id?), u64::MAX)?.ok()) {
            let Some(found) = find_type(&schema, name) else { continue };
            let record = avro_names(&schema).into_iter().find(|it| it.full() == found);
            names.extend(record.into_iter().flat_map(|it| it.aliases()).cloned());
            is_known = true;
        }
        Some(Selection { names, others: others.iter().filter_map(|it| it.full_name.clone()).collect(), is_known })
    }

    fn find_in(&self, schema: &Schema) -> Option<String> {
        self.names.iter().filter_map(|name| find_type(schema, name)).find(|found| !self.others.contains(found))
    }
}

impl TypeReader {
    /// `None` if the source neither selects a type nor has it as a column.
    pub(crate) fn new(source: &Source, schemas: &Schemas, warnings: &Warnings) -> Option<Box<TypeReader>> {
        let selection = Selection::new(source, schemas);
        let is_needed = selection.is_some() || source.columns.iter().any(|it| it.origin == ColumnOrigin::RowType);
        let (schemas, warnings, cache, indexes) = (schemas.clone(), warnings.clone(), Vec::new(), Vec::new());
        is_needed.then(|| Box::new(TypeReader { schemas, sequence_max: 0, selection, warnings, cache, indexes }))
    }

    /// Makes the schemas up to a sequence number visible.
    pub(crate) fn set_sequence_max(&mut self, sequence_max: u64) {
        if std::mem::replace(&mut self.sequence_max, sequence_max) != sequence_max {
            self.cache.clear();
        }
    }

    /// Whether a value names a schema that is not visible.
    pub(crate) fn lacks_schema(&self, header: Option<&[u8]>, value: &[u8]) -> bool {
        Frame::parse(header, value).is_ok_and(|frame| {
            self.cache.iter().all(|entry| entry.key != frame.key)
                && self.schemas.find(frame.key, self.sequence_max).is_none()
        })
    }

    /// The full name of a value's type, if it has one.
    pub(crate) fn name(&mut self, header: Option<&[u8]>, value: &[u8]) -> Option<&str> {
        let (frame, entry) = self.lookup(header, value)?;
        type_of(&self.cache[entry].schema, &frame, &mut self.indexes)
    }

    /// Whether the source leaves a value out because of its type, which is then counted.
    pub(crate) fn skips(&mut self, header: Option<&[u8]>, value: &[u8]) -> bool {
        let Some(is_known) = self.selection.as_ref().map(|selection| selection.is_known) else { return false };
        let Some((frame, entry)) = self.lookup(header, value) else { return false };
        let CacheEntry { schema, selected, .. } = &self.cache[entry];
        let Some(name) = type_of(schema, &frame, &mut self.indexes) else { return false };
        if selected.as_deref() == Some(name) || DEFAULT_NAMES.iter().any(|default| is_named(name, default)) {
            return false;
        }
        let skips = is_known || selected.is_some();
        let kind = if skips { WarningKind::OtherRecordType } else { WarningKind::UnexpectedRecordType };
        self.warnings.counter(kind, name).raise();
        skips
    }

    fn lookup<'a>(&mut self, header: Option<&'a [u8]>, value: &'a [u8]) -> Option<(Frame<'a>, usize)> {
        let frame = Frame::parse(header, value).ok()?;
        if let Some(entry) = self.cache.iter().position(|entry| entry.key == frame.key) {
            return Some((frame, entry));
        }
        let schema = self.schemas.find(frame.key, self.sequence_max)?.ok()?;
        let selected = self.selection.as_ref().and_then(|selection| selection.find_in(&schema));
        self.cache.truncate(SCHEMAS_MAX - 1);
        self.cache.insert(0, CacheEntry { key: frame.key, schema, selected });
        Some((frame, 0))
    }
}

fn type_of<'a>(schema: &'a Schema, frame: &Frame<'_>, indexes: &mut Vec<u32>) -> Option<&'a str> {
    match schema {
        Schema::Protobuf(file) => {
            frame.protobuf_payload(indexes).ok()?;
            Some(file.message(indexes).ok()?.full_name.as_str())
        }
        Schema::Avro(schema) => {
            let id = match schema.branches(&schema.root()) {
                [only] => *only,
                branches => *Cursor::new(frame.payload()).select(branches).ok()?,
            };
            Some(schema[id].kind.name()?.full())
        }
        Schema::Json(schema) => schema.title_of(frame.payload()),
    }
}
