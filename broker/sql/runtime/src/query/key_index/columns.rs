//! Finds keys by the values of their columns, where equal keys can have different bytes.
//!
//! The key in the index is then a tag, the values, and the record's key.

use bytes::Bytes;
use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_formats::{Decoder, RecordInput};
use leat_plan::Source;
use leat_rows::codec::put_value;
use leat_values::value::Value;
use prost::Message;

/// The tags. An unreadable key matches every lookup, so that the query reports it as a scan would.
pub(super) const UNREADABLE: u8 = 0;
const READABLE: u8 = 1;

/// The values of the leading key columns.
#[derive(Clone, PartialEq, Message)]
pub struct KeyColumns {
    /// A [`Source`] of all key columns, as JSON.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) source: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) prefix: Bytes,
}

impl KeyColumns {
    /// Matches all keys.
    pub fn new(source: &Source) -> Option<KeyColumns> {
        Some(KeyColumns { source: serde_json::to_vec(source).ok()?.into(), prefix: Bytes::from_static(&[READABLE]) })
    }

    pub fn with_values(&self, values: &[&Value]) -> KeyColumns {
        let mut prefix = vec![READABLE];
        values.iter().for_each(|value| put_value(&mut prefix, value));
        KeyColumns { source: self.source.clone(), prefix: prefix.into() }
    }

    pub(in crate::query) fn decoder(&self, schemas: &Schemas) -> Option<KeyDecoder> {
        let mut decoder = Decoder::new(&serde_json::from_slice::<Source>(&self.source).ok()?, schemas).ok()?;
        decoder.set_visible_schemas(VisibleSchemas { sequence_max: schemas.sequence(), end_offset: 0 });
        Some(KeyDecoder { decoder, prefix: self.prefix.clone(), row: Vec::new() })
    }
}

#[derive(Debug)]
pub(in crate::query) struct KeyDecoder {
    decoder: Decoder,
    prefix: Bytes,
    row: Vec<Value>,
}

impl KeyDecoder {
    /// The tag and the values of a record's key.
    pub(in crate::query) fn decode(&mut self, record: &RecordInput<'_>) -> Vec<u8> {
        if self.decoder.lacks_schema(record) || self.decoder.decode_without_value(record, &mut self.row).is_err() {
            return vec![UNREADABLE];
        }
        let mut values = vec![READABLE];
        self.row.iter().for_each(|value| put_value(&mut values, value));
        values
    }

    pub(in crate::query) fn matches(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) || key.starts_with(&[UNREADABLE])
    }
}
