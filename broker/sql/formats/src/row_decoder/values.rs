//! The direct decoder, for callers that need values and not binary rows.

use leat_plan::Source;
use leat_protocol::records::{HeaderRefs, RecordRef};
use leat_rows::codec::Reader;
use leat_values::value::Value;

use super::DirectDecoder;
use crate::{Decoder, RecordInput};

/// Gives the rows of [`Decoder::decode`] in less time, for the records that it accepts.
#[derive(Debug)]
pub struct ValueDecoder {
    direct: DirectDecoder,
    buffer: Vec<u8>,
}

impl ValueDecoder {
    /// `None` if the source needs the general decoder.
    pub fn new(source: &Source, general: &Decoder) -> Option<ValueDecoder> {
        let direct = DirectDecoder::new(source, general.warnings()).filter(|_| source.schemas.envelope.is_none())?;
        Some(ValueDecoder { direct, buffer: Vec::new() })
    }

    /// Replaces the content of `row`. Returns `None` if the record needs `general`.
    pub fn decode(&mut self, general: &mut Decoder, input: &RecordInput<'_>, row: &mut Vec<Value>) -> Option<()> {
        let RecordInput { key, value, timestamp, partition, offset, .. } = *input;
        let from_value = value.filter(|_| input.headers.is_empty())?;
        let record = RecordRef { offset, timestamp, key, value, from_value, headers: HeaderRefs::default() };
        self.buffer.clear();
        self.direct.spans.fill(0..0);
        self.direct.read(&record, timestamp, partition, general, &mut self.buffer)?;
        row.clear();
        for span in &self.direct.spans {
            row.push(if span.is_empty() {
                Value::Null
            } else {
                Reader::new(&self.buffer[span.clone()]).value().ok()?
            });
        }
        Some(())
    }
}
