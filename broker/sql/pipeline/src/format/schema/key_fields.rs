//! Finds the fields of a key that resolution drops, which makes different keys equal.

use leat_schema::Schema;
use leat_schema::avro::{self, Kind, Record};

/// A top-level field that the reader lacks. `indexes` are those of the writer's Protobuf message.
pub(super) fn unread_field<'a>(writer: &'a Schema, indexes: &[u32], reader: &Schema) -> Option<&'a str> {
    match (writer, reader) {
        (Schema::Avro(writer), Schema::Avro(reader)) => {
            let (writer, reader) = (record(writer)?, record(reader)?);
            // With as many fields, one is renamed, or has replaced another, which has its own warning.
            let has_more = writer.fields.len() > reader.fields.len();
            let unknown = writer.fields.iter().filter(|field| has_more && reader.field(&field.name).is_none());
            unknown.min_by_key(|field| field.aliases.len()).map(|field| field.name.as_str())
        }
        (Schema::Protobuf(writer), Schema::Protobuf(reader)) => {
            let writer = writer.message(indexes).ok()?;
            let reader = reader.types().message_named(&writer.full_name)?;
            writer.fields.iter().find(|field| reader.field_numbered(field.number).is_none()).map(|it| it.name.as_str())
        }
        _ => None,
    }
}

fn record(schema: &avro::Schema) -> Option<&Record> {
    for &id in schema.branches(&schema.root()) {
        if let Kind::Record(record) = &schema[id].kind {
            return Some(record);
        }
    }
    None
}
