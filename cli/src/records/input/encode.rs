//! Encodes keys and values with a registered schema, for `leat produce --subject`.

use std::sync::{Arc, OnceLock};

use leat_client::RecordField;
use leat_client::schema_registry::{PayloadError, SchemaSerializer, SchemaType};
use serde_json::{Map, Value};

use super::{BadInput, InputWarning, number};
use crate::records::record::{InputRecord, IsDecoded};

/// The schemas of the keys and the values. A field without one is sent as it is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Encoders {
    pub key: Option<Encoder>,
    pub value: Option<Encoder>,
}

impl Encoders {
    /// Warnings about the values encoded so far.
    pub(super) fn warnings(&self) -> impl Iterator<Item = InputWarning> {
        let warnings = self.key.iter().chain(&self.value).filter_map(|encoder| encoder.serial_date.get());
        warnings.map(|warning| InputWarning::note(BadInput::for_whole_input(warning)))
    }

    /// Encodes the key and value of a line.
    pub(super) fn encode_line(&self, record: &mut InputRecord, is_decoded: IsDecoded) -> Result<(), String> {
        for (field, encoder, bytes, is_decoded, option) in [
            (RecordField::Key, &self.key, &mut record.key, is_decoded.key, "--key-subject"),
            (RecordField::Value, &self.value, &mut record.value, is_decoded.value, "--subject"),
        ] {
            match (encoder, bytes) {
                (Some(encoder), Some(bytes)) => {
                    *bytes = if is_decoded { encoder.document(bytes) } else { encoder.text(bytes) }?;
                    // Readers prefer this header to the new prefix.
                    record.headers.retain(|(name, _)| name != field.schema_id_header());
                }
                (None, _) if is_decoded => {
                    return Err(format!("the {field} was decoded: specify {option}, or copy it without --decode"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Encodes either the keys or the values.
#[derive(Clone, Debug)]
pub(crate) struct Encoder {
    serializer: SchemaSerializer,
    field: RecordField,
    /// The warning about the first number that looks like a spreadsheet's date.
    serial_date: Arc<OnceLock<String>>,
}

impl Encoder {
    pub(crate) fn new(serializer: SchemaSerializer, field: RecordField) -> Self {
        Encoder { serializer, field, serial_date: Arc::default() }
    }

    fn encode(&self, value: &Value) -> Result<Vec<u8>, PayloadError> {
        if self.serial_date.get().is_none()
            && let Some(warning) = self.serializer.serial_date_warning(value)
        {
            self.serial_date.get_or_init(|| warning);
        }
        self.serializer.encode(value)
    }

    /// Encodes a JSON document.
    pub(super) fn document(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let not_json = |error: serde_json::Error| {
            let text = error.to_string();
            let reason = text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason);
            format!("the {} is not JSON: {reason}", self.field)
        };
        let value = serde_json::from_slice(json).map_err(not_json)?;
        let encoded = match self.serializer.schema_type() {
            // The document itself is sent, so that its numbers keep all their digits.
            SchemaType::Json => self.serializer.frame(json.trim_ascii()),
            _ => self.encode(&value),
        };
        encoded.map_err(|error| self.mismatch(&error))
    }

    /// Encodes a part of a line: JSON, or else a string that need not be quoted.
    fn text(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        self.document(text).or_else(|reason| {
            let string = str::from_utf8(text).ok().filter(|text| !text.trim_start().starts_with(['{', '[', '"']));
            string.and_then(|string| self.serializer.encode(&string.into()).ok()).ok_or(reason)
        })
    }

    /// Encodes the JSON of the field `name` as the whole key, or else as the key's only field.
    pub(super) fn key_of_field(&self, name: &str, json: &str) -> Result<Vec<u8>, String> {
        self.document(json.as_bytes()).or_else(|reason| match json.starts_with('{') {
            true => Err(reason),
            false => {
                let wrapped = self.document(format!("{{{}:{json}}}", Value::from(name)).as_bytes());
                wrapped.map_err(|other| self.either_mismatch(&reason, name, &other))
            }
        })
    }

    /// Encodes a cell of the column `name` as the whole key, or else as the key's only field.
    pub(super) fn key_of_cell(&self, name: &str, cell: &str, decimal: Option<char>) -> Result<Vec<u8>, String> {
        let as_string = match self.serializer.encode(&cell.into()) {
            Ok(encoded) => return Ok(encoded),
            Err(error) => self.mismatch(&error),
        };
        let scalar = number::read_in_column(cell, decimal.unwrap_or('.')).filter(|_| decimal.is_some());
        self.document(scalar.as_deref().unwrap_or(cell).as_bytes()).or_else(|_| {
            let row = Map::from_iter([(name.to_owned(), self.value_of_cell(name, cell, decimal))]);
            let wrapped = self.encode(&Value::Object(row));
            wrapped.map_err(|other| self.either_mismatch(&as_string, name, &self.mismatch(&other)))
        })
    }

    /// The value of a CSV cell in the field `name`. The schema decides its type, so `007` stays a
    /// string in a string field.
    pub(super) fn value_of_cell(&self, name: &str, cell: &str, decimal: Option<char>) -> Value {
        let number = decimal.and_then(|decimal| number::read_in_column(cell, decimal));
        let value_of = |text: &str| self.serializer.value_of_text(name, text);
        // Only a decimal, and an integer of Protobuf, take a number as a string. In a union with a
        // string, the cell would be stored with another spelling.
        let parses_strings = || self.serializer.schema_type() == SchemaType::Protobuf || !value_of("1").is_number();
        let value = number.filter(|_| self.serializer.is_numeric(name)).map(|number| value_of(&number));
        value.filter(|value| !value.is_string() || parses_strings()).unwrap_or_else(|| value_of(cell))
    }

    /// Encodes a CSV row. CSV cannot tell null from absent, so a null that the schema rejects is
    /// left out, and its column is added to `optional`.
    pub(super) fn row(&self, mut row: Value, optional: &mut Vec<String>) -> Result<Vec<u8>, String> {
        loop {
            if let Value::Object(fields) = &mut row {
                fields.retain(|name, value| !(value.is_null() && optional.contains(name)));
            }
            match self.encode(&row) {
                Err(error) if row.get(error.path()).is_some_and(Value::is_null) => optional.push(error.path().into()),
                result => return result.map_err(|error| self.mismatch(&error)),
            }
        }
    }

    fn mismatch(&self, error: &PayloadError) -> String {
        format!("the {} does not match schema {}: {error}", self.field, self.serializer.schema_id())
    }

    fn either_mismatch(&self, as_whole: &str, name: &str, as_field: &str) -> String {
        let reason = as_field.split_once(": ").map_or(as_field, |(_, reason)| reason);
        format!("{as_whole}; nor does a record with the field `{name}`: {reason}")
    }
}
