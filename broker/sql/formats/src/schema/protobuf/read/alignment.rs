//! Gives columns the names of the writer's fields that they are resolved to, and lists the others.

use std::collections::BTreeSet;

use leat_plan::Mapping;
use leat_schema::protobuf::{Field, Message, Schema, Types};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::resolve::{Oneof, Resolution, Versions};
use crate::schema::alignment::{UnreadFields, path_of};
use crate::schema::protobuf::derive::is_derived;
use crate::schema::protobuf::members;

pub(in crate::schema) fn align(
    writer: &Schema,
    indexes: &[u32],
    reader: &Schema,
    columns: &mut [(String, Type)],
    mapping: Mapping,
) -> UnreadFields {
    let Ok(written) = writer.message(indexes) else { return UnreadFields::default() };
    let (writer, reader) = (writer.types(), reader.types());
    let declared = reader.message_named(&written.full_name).filter(|_| !is_derived(written));
    let message = Versions { writer: written, reader: declared };
    let mut aligner = Aligner { writer, reader, mapping, unread: UnreadFields::default() };
    match columns {
        [(_, Type::Struct(fields))] if mapping.is_unwrapped => aligner.message(message, fields, ""),
        [_] if mapping.is_unwrapped => {}
        _ => aligner.message(message, columns, ""),
    }
    aligner.unread
}

struct Aligner<'a> {
    writer: &'a Types,
    reader: &'a Types,
    mapping: Mapping,
    unread: UnreadFields,
}

impl<'a> Aligner<'a> {
    fn message(&mut self, message: Versions<&'a Message>, columns: &mut [(String, Type)], path: &str) {
        let numbers = self.members(message, None, columns, path);
        for field in message.writer.fields.iter().filter(|it| !numbers.contains(&it.number)) {
            self.unread.add(path_of(path, &shorten(&field.name)));
        }
    }

    /// Returns the numbers of the columns' fields.
    fn members(
        &mut self,
        message: Versions<&'a Message>,
        oneof: Option<Oneof>,
        columns: &mut [(String, Type)],
        path: &str,
    ) -> BTreeSet<u32> {
        let mut numbers = BTreeSet::new();
        for (name, data_type) in columns {
            match (message.resolve(oneof, name, self.mapping), data_type) {
                (Resolution::Field(field), data_type) => {
                    numbers.insert(field.writer.number);
                    if field.reader.is_some_and(|it| it.name != field.writer.name) {
                        name.clone_from(&field.writer.name);
                    }
                    self.field(field, data_type, &path_of(path, &shorten(&field.writer.name)));
                }
                (Resolution::Oneof(oneof), Type::Struct(fields)) => {
                    if let Some(index) = oneof.writer {
                        *name = format!("{}_{index}", message.writer.oneofs[index]);
                    }
                    numbers.extend(self.members(message, Some(oneof), fields, path));
                }
                // The name alone could match a field with another number.
                (Resolution::Default(field), _) => *name = format!("{name} = {}", field.number),
                _ => {}
            }
        }
        numbers
    }

    fn field(&mut self, field: Versions<&'a Field>, data_type: &mut Type, path: &str) {
        let (writer, reader) = (self.writer, self.reader);
        let Some(written) = writer.message_of(field.writer) else { return };
        let declared = field.reader.and_then(|it| reader.message_of(it));
        let inner =
            |it: &'a Field| Versions { writer: it, reader: declared.and_then(|old| old.field_numbered(it.number)) };
        match data_type {
            Type::Struct(fields) => self.message(Versions { writer: written, reader: declared }, fields, path),
            Type::Map(_, item) if members::map_entry(writer, field.writer).is_some() => {
                self.field(inner(&written.fields[1]), item, path);
            }
            Type::Array(item) => {
                self.field(members::wrapped_field(written, self.mapping).map_or(field, inner), item, path)
            }
            _ => {}
        }
    }
}
