//! The names of record types, and the columns that belong to each of a topic's types.

use std::sync::Arc;

use leat_plan::Mapping;
use leat_schema::Schema;
use leat_schema::avro::Name;
use leat_values::logical::LogicalType;

use super::{ReadColumn, avro, message_indexes, protobuf};

/// Whether `name` is a full name or its last parts, in any case.
pub fn is_named(full_name: &str, name: &str) -> bool {
    let mut parts = full_name.rsplit('.');
    name.trim_start_matches('.').rsplit('.').all(|part| parts.next().is_some_and(|it| it.eq_ignore_ascii_case(part)))
}

/// The full name that a record type has in a schema. As in its schema resolution, an Avro record is
/// also found by an alias, or in another namespace.
pub fn find_type(schema: &Schema, name: &str) -> Option<String> {
    match schema {
        Schema::Protobuf(file) => file.message_name(&message_indexes(file, Some(name)).ok()?),
        Schema::Json(schema) => schema.titles().find(|title| is_named(title, name)).map(str::to_owned),
        Schema::Avro(_) => {
            let names = avro_names(schema);
            let is_related =
                |it: &Name| is_named(name, it.simple()) || it.aliases().iter().any(|it| is_named(it, name));
            let exact = names.iter().find(|it| is_named(it.full(), name));
            exact.or_else(|| names.iter().find(|it| is_related(it))).map(|it| it.full().to_owned())
        }
    }
}

/// The index and the schema of the record with this name, if the schema is an Avro union.
pub fn union_branch(schema: &Schema, name: &str) -> Option<(usize, Schema)> {
    let Schema::Avro(schema) = schema else { return None };
    let root = schema.root();
    let mut branches = schema.branches(&root).iter().copied().filter(|&id| id != root).enumerate();
    let (index, id) = branches.find(|&(_, id)| schema[id].kind.name().is_some_and(|it| is_named(it.full(), name)))?;
    Some((index, Schema::Avro(schema.subschema(id).ok()?)))
}

/// The named types that the payloads of an Avro schema can have.
pub(super) fn avro_names(schema: &Schema) -> Vec<&Name> {
    let Schema::Avro(schema) = schema else { return Vec::new() };
    schema.branches(&schema.root()).iter().filter_map(|&id| schema[id].kind.name()).collect()
}

/// The reader schema of one of a topic's record types.
#[derive(Debug)]
pub(super) struct TypeSchema {
    pub(super) id: Option<i32>,
    pub(super) schema: Arc<Schema>,
    name: String,
    fields: Vec<String>,
}

/// The record types that a source was declared with.
#[derive(Debug, Default)]
pub(super) struct TypeSchemas(Vec<TypeSchema>);

impl TypeSchemas {
    pub(super) fn add(&mut self, id: Option<i32>, schema: Arc<Schema>, name: Option<&str>, mapping: Mapping) {
        let fields = field_names(&schema, name, mapping);
        self.0.push(TypeSchema { id, schema, name: name.unwrap_or_default().to_owned(), fields });
    }

    /// The reader schema for the writer's type with this name.
    pub(super) fn find(&self, writer: &Schema, name: Option<&str>) -> Option<&TypeSchema> {
        let name = name.unwrap_or_default();
        let is_renamed = |it: &&TypeSchema| {
            matches!(writer, Schema::Avro(_))
                && (find_type(&it.schema, name).is_some() || find_type(writer, &it.name).is_some())
        };
        self.0.iter().find(|it| it.name == name).or_else(|| self.0.iter().find(is_renamed))
    }

    /// Removes the columns of the other types, which are null without a warning. A column that is
    /// named `Type.field` gets the name of its field.
    pub(super) fn retain_columns(
        &self,
        writer: &Schema,
        name: Option<&str>,
        mapping: Mapping,
        columns: &mut Vec<ReadColumn<'_>>,
    ) {
        let Some(own) = self.find(writer, name).filter(|_| name.is_some() && !mapping.is_unwrapped) else { return };
        let written = field_names(writer, name, mapping);
        columns.retain_mut(|column| {
            let name = column.name;
            let has = |fields: &[String]| fields.iter().any(|field| field.eq_ignore_ascii_case(name));
            match name.rsplit_once('.') {
                _ if has(&own.fields) || has(&written) || own.name.is_empty() => true,
                Some((qualifier, field)) if self.0.iter().any(|it| is_named(&it.name, qualifier)) => {
                    column.name = field;
                    let is_other = |it: &TypeSchema| it.name != own.name && it.name.eq_ignore_ascii_case(qualifier);
                    is_named(&own.name, qualifier) && !self.0.iter().any(is_other)
                }
                _ => !self.0.iter().any(|other| has(&other.fields)),
            }
        });
    }
}

fn field_names(schema: &Schema, name: Option<&str>, mapping: Mapping) -> Vec<String> {
    match schema {
        Schema::Protobuf(file) => {
            let message = name.and_then(|name| file.types().message_named(name));
            message.map_or_else(Vec::new, |message| protobuf::column_names(message, mapping))
        }
        Schema::Avro(schema) => match avro::infer(schema, mapping) {
            Ok(LogicalType::Struct(fields)) => fields.into_iter().map(|(name, _)| name).collect(),
            _ => Vec::new(),
        },
        Schema::Json(_) => Vec::new(),
    }
}
