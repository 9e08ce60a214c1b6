//! Messages as JSON text, for those that have no SQL type or are declared as `STRING`.

use std::sync::Arc;

use leat_rows::codec::{put_bytes, tag};
use leat_schema::InvalidPayload;
use leat_schema::protobuf::{Message, Types, WellKnown};

/// Converts the messages of one type to strings, and back.
#[derive(Debug)]
pub(super) struct JsonText {
    types: Arc<Types>,
    full_name: String,
    /// The JSON is always a string, so the text has no quotes.
    is_string: bool,
    buffer: Vec<u8>,
}

impl JsonText {
    pub(super) fn new(types: Arc<Types>, message: &Message) -> Box<JsonText> {
        let is_string = matches!(message.well_known, Some(WellKnown::Timestamp | WellKnown::Duration));
        Box::new(JsonText { types, full_name: message.full_name.clone(), is_string, buffer: Vec::new() })
    }

    /// Appends a message as a binary field.
    pub(super) fn read(&mut self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.buffer.clear();
        self.types.write_json(&self.full_name, payload, &mut self.buffer)?;
        let text = match &self.buffer[..] {
            [b'"', text @ .., b'"'] if self.is_string => text,
            text => text,
        };
        out.push(tag::STRING);
        put_bytes(out, text);
        Ok(())
    }

    /// Appends the fields of the message for a text.
    pub(super) fn write(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let invalid = |error| InvalidPayload::new(format!("expected the JSON text of {}: {error}", self.full_name));
        let value: serde_json::Value = match self.is_string {
            true => String::from_utf8_lossy(text).into(),
            false => serde_json::from_slice(text).map_err(invalid)?,
        };
        self.types.encode(&self.full_name, &value, out)
    }
}
