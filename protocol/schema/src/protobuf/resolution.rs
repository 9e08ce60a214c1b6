//! Combines two versions of a schema, so that a payload prints with the names of the reader's and
//! loses nothing of the writer's.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::types::{Enum, Field, Kind, Label, Message, Types};

impl Types {
    /// These types of a reader, with the types, fields and enum values that only `writer` has. The
    /// result is only for [`Types::write_json`].
    pub fn extended_by(&self, writer: &Types) -> Types {
        let mut types = self.clone();
        let own_enums: BTreeMap<&str, usize> = self.enums.iter().map(|it| it.full_name()).zip(0..).collect();
        // The index in `types` of each of the writer's types.
        let (mut enums, mut messages) = (Vec::new(), Vec::new());
        for written in &writer.enums {
            let own = own_enums.get(written.full_name()).copied();
            enums.push(own.unwrap_or(types.enums.len()));
            match own {
                Some(index) => types.enums[index] = Arc::new(self.enums[index].extended_by(written)),
                None => types.enums.push(written.clone()),
            }
        }
        for written in &writer.messages {
            let index = *types.messages_by_name.entry(written.full_name.clone()).or_insert(types.messages.len());
            if index == types.messages.len() {
                types.messages.push(written.clone());
            }
            messages.push(index);
        }
        for (written, &index) in writer.messages.iter().zip(&messages) {
            let mut written = Message::clone(written);
            for field in &mut written.fields {
                match &mut field.kind {
                    Kind::Enum(index) => *index = enums[*index],
                    Kind::Message(index) | Kind::Group(index) => *index = messages[*index],
                    _ => {}
                }
            }
            // The printer relies on the fields of the others.
            let is_plain = |it: &Message| it.well_known.is_none() && !it.is_map_entry;
            types.messages[index] = Arc::new(match self.messages.get(index) {
                Some(own) if is_plain(own) && is_plain(&written) => own.extended_by(written),
                _ => written,
            });
        }
        types
    }
}

impl Message {
    fn extended_by(&self, writer: Message) -> Message {
        let mut message = Message { required_count: 0, ..self.clone() };
        for mut written in writer.fields {
            written.oneof = written.oneof.map(|oneof| self.oneofs.len() + oneof);
            let Some(&index) = self.fields_by_number.get(&written.number) else {
                if self.field_named(&written.name).is_some() {
                    written.name = format!("{}_{}", written.name, written.number);
                }
                message.fields_by_number.insert(written.number, message.fields.len());
                message.fields.push(written);
                continue;
            };
            let own = &mut message.fields[index];
            if !own.kind.can_read(written.kind) || written.label == Label::Repeated && own.label != Label::Repeated {
                *own = Field { name: own.name.clone(), ..written };
            } else if own.kind.is_integer() && written.kind.is_integer() || own.kind.message().is_some() {
                own.kind = written.kind;
            }
        }
        message
    }
}

impl Enum {
    /// This enum of a reader, with the values of `writer` whose numbers and names it lacks.
    pub fn extended_by(&self, writer: &Enum) -> Enum {
        let (mut names, mut numbers) = (self.names.clone(), self.numbers.clone());
        for (&number, name) in &writer.names {
            if !names.contains_key(&number) && !numbers.contains_key(name) {
                names.insert(number, name.clone());
                numbers.insert(name.clone(), number);
            }
        }
        Enum { full_name: self.full_name.clone(), default: self.default, names, numbers }
    }
}

impl Kind {
    /// Whether a field of this type can read the values of a field of the type `writer`.
    pub fn can_read(self, writer: Kind) -> bool {
        self.encoding() == writer.encoding()
    }

    /// One type for all that can replace each other on the wire.
    fn encoding(self) -> Kind {
        match self {
            Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
            Kind::Sint32 => Kind::Sint64,
            Kind::Sfixed32 => Kind::Fixed32,
            Kind::Sfixed64 => Kind::Fixed64,
            Kind::String => Kind::Bytes,
            Kind::Message(_) | Kind::Group(_) => Kind::Message(0),
            other => other,
        }
    }
}
