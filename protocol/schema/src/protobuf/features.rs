//! The features of editions that affect payloads. A file or a field sets them.

use super::literal::Literal;
use super::types::{Field, Kind, Label};

#[derive(Clone, Copy)]
pub(super) struct Features {
    /// The label that proto2 or proto3 has for this presence.
    presence: Label,
    is_packed: bool,
    is_delimited: bool,
}

impl Features {
    /// Those of the editions 2023 and 2024.
    pub(super) const DEFAULT: Features = Features { presence: Label::Optional, is_packed: true, is_delimited: false };

    pub(super) fn with_options(mut self, options: &[(String, Literal)]) -> Result<Features, String> {
        for (name, value) in options {
            match (name.strip_prefix("features.").unwrap_or_default(), value.as_str().unwrap_or_default()) {
                ("field_presence", "EXPLICIT") => self.presence = Label::Optional,
                ("field_presence", "IMPLICIT") => self.presence = Label::None,
                ("field_presence", "LEGACY_REQUIRED") => self.presence = Label::Required,
                ("repeated_field_encoding", it @ ("PACKED" | "EXPANDED")) => self.is_packed = it == "PACKED",
                ("message_encoding", it @ ("DELIMITED" | "LENGTH_PREFIXED")) => self.is_delimited = it == "DELIMITED",
                ("field_presence" | "repeated_field_encoding" | "message_encoding", other) => {
                    return Err(format!("{other:.80} is not a value of {name}"));
                }
                _ => {}
            }
        }
        Ok(self)
    }

    /// Changes a field that was built as one of proto2. Maps and their entries have no features.
    pub(super) fn apply(self, field: &mut Field) {
        field.is_packed = self.is_packed && field.label == Label::Repeated && field.kind.is_packable();
        if field.label == Label::Optional {
            field.label = self.presence;
        }
        if let (Kind::Message(index), true) = (field.kind, self.is_delimited) {
            field.kind = Kind::Group(index);
        }
    }
}
