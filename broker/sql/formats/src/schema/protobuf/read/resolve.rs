//! Finds the writer's field for a column. The reader's schema gives the number for its name. A name
//! that the reader's schema lacks is looked up in the writer's.

use leat_plan::Mapping;
use leat_schema::protobuf::{Field, Message};

use crate::schema::protobuf::members::{self, Member};

/// A message or a field in the writer's schema, and in the reader's if that has it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Versions<T> {
    pub(super) writer: T,
    pub(super) reader: Option<T>,
}

impl<T> Versions<T> {
    pub(super) fn only(writer: T) -> Versions<T> {
        Versions { writer, reader: None }
    }
}

/// What a column reads.
#[derive(Debug)]
pub(super) enum Resolution<'a> {
    Field(Versions<&'a Field>),
    /// The default of this field, which only the reader's schema has.
    Default(&'a Field),
    Oneof(Oneof),
    Unmatched,
}

/// The indexes of a oneof in the two versions of its message.
#[derive(Debug, Clone, Copy)]
pub(super) struct Oneof {
    pub(super) writer: Option<usize>,
    pub(super) reader: Option<usize>,
}

impl<'a> Versions<&'a Message> {
    /// Resolves a column, or a field of the struct of a oneof.
    pub(super) fn resolve(self, oneof: Option<Oneof>, name: &str, mapping: Mapping) -> Resolution<'a> {
        let find = |message: &'a Message, index: Option<usize>| {
            members::find(message, index, name, mapping).filter(|_| oneof.is_none() || index.is_some())
        };
        let by_name = || match find(self.writer, oneof.and_then(|it| it.writer)) {
            Some(Member::Field(field)) => Resolution::Field(Versions::only(field)),
            Some(Member::Oneof(index)) => Resolution::Oneof(Oneof { writer: Some(index), reader: None }),
            None => Resolution::Unmatched,
        };
        let Some(reader) = self.reader else { return by_name() };
        match find(reader, oneof.and_then(|it| it.reader)) {
            Some(Member::Field(field)) => match self.writer.field_numbered(field.number) {
                Some(writer) if field.kind.can_read(writer.kind) => {
                    Resolution::Field(Versions { writer, reader: Some(field) })
                }
                // The number has been reused, so it identifies nothing.
                Some(_) => by_name(),
                None => Resolution::Default(field),
            },
            Some(Member::Oneof(index)) => {
                let mut fields = reader.fields.iter().filter(|field| field.oneof == Some(index));
                let writer = fields.find_map(|field| self.writer.field_numbered(field.number)?.oneof);
                Resolution::Oneof(Oneof { writer, reader: Some(index) })
            }
            None => by_name(),
        }
    }

    /// Whether a field of the writer is a member of a oneof, as the reader sees it.
    pub(super) fn is_member(self, field: &Field, oneof: Oneof) -> bool {
        match self.reader.filter(|_| oneof.reader.is_some()) {
            Some(reader) => reader.field_numbered(field.number).is_some_and(|it| it.oneof == oneof.reader),
            None => field.oneof == oneof.writer,
        }
    }

    /// Whether the writer has the name of a reader's field under another number.
    pub(super) fn is_renumbered(self, field: &Field) -> bool {
        self.writer.fields.iter().any(|it| it.name == field.name && it.number != field.number)
    }
}
