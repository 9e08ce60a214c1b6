//! The raw fields of a JSON object, so that no digit of a numeric key is lost.

use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Why a named field of a JSON document cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum FieldError {
    #[error("not a JSON object, so it has no field `{name}`")]
    NotAnObject { name: String },
    #[error("no field `{name}`: the fields are {}", .names.join(", "))]
    Missing { name: String, names: Vec<String> },
    #[error("the key `{name}` is {value}: it must be a string, a number, true, false or null")]
    KeyType { name: String, value: String },
}

/// A document's fields; `None` if it is not an object, or if they are not needed.
pub(super) struct Fields<'a>(Option<Vec<(String, &'a RawValue)>>);

impl<'a> Fields<'a> {
    pub(super) const NONE: Self = Fields(None);

    /// Validates the whole document, whatever its type.
    pub(super) fn read(document: &'a [u8], needs_fields: bool) -> Result<Self, serde_json::Error> {
        if needs_fields && document.starts_with(b"{") {
            return serde_json::from_slice(document);
        }
        serde_json::from_slice::<IgnoredAny>(document).map(|_| Fields(None))
    }

    /// The last field with this name, as in other JSON parsers.
    pub(super) fn get(&self, name: &str) -> Result<&'a str, FieldError> {
        let Some(fields) = &self.0 else {
            return Err(FieldError::NotAnObject { name: name.to_owned() });
        };
        match fields.iter().rev().find(|(field, _)| field == name) {
            Some((_, value)) => Ok(value.get()),
            None => {
                let names: Vec<_> = fields.iter().map(|(name, _)| name.to_string()).collect();
                Err(FieldError::Missing { name: name.to_owned(), names })
            }
        }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Fields<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FieldsVisitor;
        impl<'de> Visitor<'de> for FieldsVisitor {
            type Value = Vec<(String, &'de RawValue)>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(fields)
            }
        }
        deserializer.deserialize_map(FieldsVisitor).map(|fields| Fields(Some(fields)))
    }
}

/// The members of an object, in their order.
pub(in crate::records::input) fn members(json: &[u8]) -> Option<Vec<(String, &RawValue)>> {
    serde_json::from_slice::<Fields<'_>>(json).ok()?.0
}

/// A string's text, or a number's digits.
pub(in crate::records::input) fn text(value: &str) -> Option<String> {
    match value.as_bytes().first() {
        Some(b'"') => serde_json::from_str(value).ok(),
        Some(b'-' | b'0'..=b'9') => Some(value.to_owned()),
        _ => None,
    }
}

/// Converts `value` of the field `name` to a record key.
pub(super) fn key(value: &str, name: &str) -> Result<Option<Vec<u8>>, FieldError> {
    match (value, text(value)) {
        ("null", _) => Ok(None),
        // Normalize fractions, so that 1.5 and 1.50 are the same key.
        (number, Some(_)) if !number.starts_with('"') && number.contains(['.', 'e', 'E']) => {
            Ok(number.parse::<serde_json::Number>().ok().map(|number| number.to_string().into_bytes()))
        }
        (_, Some(text)) => Ok(Some(text.into_bytes())),
        ("true" | "false", _) => Ok(Some(value.as_bytes().to_vec())),
        _ => Err(FieldError::KeyType { name: name.to_owned(), value: value.to_owned() }),
    }
}
