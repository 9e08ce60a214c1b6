//! Protocol Buffers, in the syntaxes proto2 and proto3, and the editions 2023 and 2024.
//!
//! ```text
//!   text or base64 --source--> descriptor --linker--> Types --> compatibility, payload, JSON
//!                                  \--printer--> canonical text
//! ```
//! A [`Schema`] is always built from its canonical text, so it cannot differ from the one that
//! another broker parses from the stored text. Nothing is read from a file system.

mod builtin;
mod compatibility;
mod descriptor;
mod editions;
mod features;
mod from_json;
mod linker;
mod literal;
mod normalize;
mod options;
mod payload;
mod printer;
mod resolution;
mod source;
mod symbols;
mod to_json;
mod types;
pub mod wire;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message as _;
use serde_json::Value;

use self::descriptor::FileProto;
use self::linker::{Linker, TopLevel};
pub use self::payload::missing_required_field;
pub use self::symbols::check_identifier;
pub use self::types::{Enum, Field, Kind, Label, Message, Types, WellKnown};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::{Import, Incompatibility, InvalidPayload, InvalidSchema};

/// A Protobuf file with the types of its imports.
#[derive(Debug)]
pub struct Schema {
    types: Types,
    package: String,
    edition: Option<&'static str>,
    top_level: TopLevel,
    /// Whether a payload can lack a required field.
    has_required_fields: bool,
    canonical_text: String,
    normalized_text: String,
    descriptor: Vec<u8>,
}

/// The warning for records that were read as this message, if [`Schema::is_ambiguous`] holds for them.
pub fn ambiguity_warning(name: &str) -> String {
    format!(
        "The message '{name}' is nested beside a map, so records of Confluent's Go and JavaScript serializers that \
         were read as it can be of another message. Move the messages to the top level of their schema."
    )
}

impl Schema {
    /// Parses the text of a `.proto` file, or a base64 `FileDescriptorProto`.
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Schema, InvalidSchema> {
        Schema::build(text, imports).map_err(InvalidSchema)
    }

    fn build(text: &str, imports: &[Import<'_>]) -> Result<Schema, String> {
        if text.trim().is_empty() {
            return Err("the schema is empty".to_owned());
        }
        let mut imported = Linker::new()?;
        for Import { name, text } in imports {
            let added = source::parse(text).and_then(|mut file| imported.add_import(name, &mut file));
            added.map_err(|reason| format!("reference \"{name}\": {reason}"))?;
        }
        let mut linked = LinkedFile::new(&imported, text)?;
        if linked.text != text {
            linked = LinkedFile::new(&imported, &linked.text).map_err(|reason| format!("printed as text, {reason}"))?;
        }
        let LinkedFile { linker, mut file, mut top_level, text: canonical_text } = linked;
        let mut normalized = file.clone();
        normalize::normalize(&mut normalized);
        let normalized_text = printer::print(&linker, &normalized)?;

        // A file that only re-exports another stands for that one, as in Confluent's serializers.
        let (mut private, mut public) = file.split_imports();
        if let ([], [only]) = (&private[..], &public[..])
            && top_level.messages.is_empty()
            && top_level.enums.is_empty()
        {
            top_level = linker.files.get(only).cloned().unwrap_or_default();
        }
        // Clients cannot load a descriptor with an import that they cannot fetch.
        private.retain(|name| linker.files.contains_key(name));
        public.retain(|name| linker.files.contains_key(name));
        file.set_imports(private, public);
        "default".clone_into(&mut file.name);

        let (types, descriptor) = (linker.types, file.encode_to_vec());
        let has_required_fields = payload::reaches_required_field(&types, &top_level.messages);
        let (package, edition) = (file.package, editions::name(file.edition));
        Ok(Schema {
            types,
            package,
            edition,
            top_level,
            has_required_fields,
            canonical_text,
            normalized_text,
            descriptor,
        })
    }

    /// The edition of the file, such as `2023`; `None` for proto2 and proto3.
    pub fn edition(&self) -> Option<&str> {
        self.edition
    }

    /// The text that the registry stores: without comments, in one layout, with qualified names.
    pub fn canonical_text(&self) -> String {
        self.canonical_text.clone()
    }

    /// The canonical text with imports, fields, oneofs, enum values and ranges sorted.
    pub fn normalized_text(&self) -> String {
        self.normalized_text.clone()
    }

    /// The base64 `FileDescriptorProto`, for `format=serialized`.
    pub fn serialized(&self) -> String {
        BASE64.encode(&self.descriptor)
    }

    /// The full name of the first message or, if there is none, of the first enum.
    pub fn record_name(&self) -> Option<String> {
        let first_enum = || self.top_level.enums.first().map(|&it| self.types.enumeration(it).full_name.clone());
        self.message_name(&[0]).or_else(first_enum)
    }

    /// Why this schema cannot read data that was written with `writer`; empty if it can.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(self, writer)
    }

    /// The types that the fields of this schema's messages refer to.
    pub fn types(&self) -> &Types {
        &self.types
    }

    /// The message with these indexes. The entry of a map is never the type of a record.
    pub fn message(&self, indexes: &[u32]) -> Result<&Message, InvalidPayload> {
        let (mut candidates, mut found) = (&self.top_level.messages[..], None);
        for &index in indexes {
            found = self.candidate(candidates, index);
            candidates = found.map_or(&[], |message| &message.nested);
        }
        found.ok_or_else(|| InvalidPayload::new(format!("the schema has no message with the indexes {indexes:?}")))
    }

    /// Serializers disagree on whether map entries count: Go's counts them and registers text, and
    /// JavaScript's skips them and registers a descriptor. So an index can arrive at an entry, and
    /// then it stands for the other message, if there is only one.
    fn candidate(&self, candidates: &[usize], index: u32) -> Option<&Message> {
        let message = self.types.message(*candidates.get(index as usize)?);
        if !message.is_map_entry {
            return Some(message);
        }
        let mut others = candidates.iter().map(|&it| self.types.message(it)).filter(|it| !it.is_map_entry);
        others.next().filter(|_| others.next().is_none())
    }

    /// Whether serializers can mean different messages by these indexes, because one of them
    /// chooses among several nested messages and the entry of a map.
    pub fn is_ambiguous(&self, indexes: &[u32]) -> bool {
        (1..indexes.len()).filter_map(|depth| self.message(&indexes[..depth]).ok()).any(|parent| {
            let entries = parent.nested.iter().filter(|&&it| self.types.message(it).is_map_entry).count();
            entries > 0 && parent.nested.len() - entries > 1
        })
    }

    /// The full name of the message with these indexes.
    pub fn message_name(&self, indexes: &[u32]) -> Option<String> {
        self.message(indexes).ok().map(|message| message.full_name.clone())
    }

    /// The indexes of the message with this name, with or without its package, or of the first.
    pub fn message_indexes(&self, name: Option<&str>) -> Result<Vec<u32>, InvalidPayload> {
        let top_level = &self.top_level.messages;
        let Some(name) = name.map(|name| name.trim_start_matches('.')) else {
            return if top_level.is_empty() {
                Err(InvalidPayload::new("the schema has no message"))
            } else {
                Ok(vec![0])
            };
        };
        let found = self.find(top_level, &|message| message.full_name == name);
        found.or_else(|| self.find(top_level, &|message| message.local_name == name)).ok_or_else(|| {
            let names: Vec<_> =
                top_level.iter().take(20).map(|&it| self.types.message(it).full_name.as_str()).collect();
            InvalidPayload::new(format!("the schema has no message {name}, but has: {}", names.join(", ")))
        })
    }

    fn find(&self, candidates: &[usize], is_wanted: &dyn Fn(&Message) -> bool) -> Option<Vec<u32>> {
        candidates.iter().zip(0..).find_map(|(&candidate, index)| {
            let message = self.types.message(candidate);
            let mut indexes = if is_wanted(message) { Vec::new() } else { self.find(&message.nested, is_wanted)? };
            indexes.insert(0, index);
            Some(indexes)
        })
    }

    /// Checks that `payload` is a message of the type with these indexes.
    pub fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<(), InvalidPayload> {
        let message = self.message(indexes)?;
        payload::check_values(&self.types, message, payload, 1)?;
        if self.has_required_fields {
            payload::check_required(&self.types, message, &payload::whole(payload))?;
        }
        Ok(())
    }

    /// Appends a payload as JSON on one line. After an error, `out` may hold a part of it.
    pub fn write_json(&self, indexes: &[u32], payload: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.write_json_within(indexes, payload, out, usize::MAX)
    }

    pub(crate) fn write_json_within(
        &self,
        indexes: &[u32],
        payload: &[u8],
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), InvalidPayload> {
        to_json::write(&self.types, self.message(indexes)?, payload, out, bytes_max)
    }

    /// Appends the payload for a JSON value. Fields can have their names in camel case too.
    pub fn encode(&self, indexes: &[u32], value: &Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        from_json::encode(&self.types, self.message(indexes)?, value, out)
    }

    /// The JSON value that `text`, such as a CSV cell, stands for in a field of this message.
    pub fn value_of_text(&self, message: Option<&str>, field: &str, text: &str) -> Value {
        let message = self.message_indexes(message).and_then(|indexes| self.message(&indexes));
        match message.ok().and_then(|message| message.field_named(field)) {
            Some(field) => from_json::value_of_text(&self.types, field, text),
            None => text.into(),
        }
    }
}

/// A file that has been added to the definitions of its imports, and its canonical text.
struct LinkedFile {
    linker: Linker,
    file: FileProto,
    top_level: TopLevel,
    text: String,
}

impl LinkedFile {
    fn new(imported: &Linker, text: &str) -> Result<LinkedFile, String> {
        let (mut linker, mut file) = (imported.clone(), source::parse(text)?);
        let top_level = linker.add(&mut file)?;
        let text = printer::print(&linker, &file)?;
        if text.len() > SCHEMA_BYTES_MAX {
            let len = text.len();
            return Err(format!("the schema has {len} bytes in canonical form, and the limit is {SCHEMA_BYTES_MAX}"));
        }
        Ok(LinkedFile { linker, file, top_level, text })
    }
}

#[cfg(test)]
mod tests;
