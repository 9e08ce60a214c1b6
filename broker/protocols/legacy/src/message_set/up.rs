//! Up-conversion: a produced message set becomes one record batch, which the broker then validates
//! like any other.

use leat_protocol::Bytes;
use leat_protocol::records::{BatchError, Builder, Compression, NO_TIMESTAMP, TimestampType};

use super::message::{MAGIC_POSITION, Message};
use super::{Format, lz4};

/// Whether produced records are in format 0 or 1.
pub fn is_message_set(records: &[u8]) -> bool {
    matches!(records.get(MAGIC_POSITION), Some(0 | 1))
}

/// Converts a message set to a batch that has the codec of its first message. Its wrappers may
/// decompress to `decompressed_bytes_max` in total, and the batch's records take about as much
/// again. Offsets are ignored, because the broker assigns them.
///
/// A message without a timestamp gets `now_ms`. Kafka stores -1, but then retention deletes a
/// recent record by the age of older ones in its segment, lookups by time do not find it, and
/// stream processors have no event time for it.
pub fn to_batch(mut set: &[u8], decompressed_bytes_max: usize, now_ms: i64) -> Result<Bytes, BatchError> {
    let first = Message::read(&mut set).map_err(|reason| BatchError::Record { index: 0, reason })?;
    let mut converter =
        UpConverter { builder: Builder::new(first.codec, None), decompressed_bytes_max, decompressed_bytes: 0, now_ms };
    converter.push_outer(&first)?;
    while !set.is_empty() {
        let message = converter.read(&mut set)?;
        converter.push_outer(&message)?;
    }
    converter.builder.finish()
}

struct UpConverter {
    builder: Builder,
    decompressed_bytes_max: usize,
    decompressed_bytes: usize,
    now_ms: i64,
}

impl UpConverter {
    fn read<'a>(&self, set: &mut &'a [u8]) -> Result<Message<'a>, BatchError> {
        Message::read(set).map_err(|reason| self.invalid(reason))
    }

    fn invalid(&self, reason: &'static str) -> BatchError {
        BatchError::Record { index: self.builder.len() as i32, reason }
    }

    /// Appends a message of the outer set, or the messages that it wraps.
    fn push_outer(&mut self, outer: &Message<'_>) -> Result<(), BatchError> {
        if outer.codec == Compression::None {
            self.push(outer, outer.timestamp);
            return Ok(());
        }
        let decompressed = self.decompress(outer)?;
        let mut set = decompressed.as_slice();
        if set.is_empty() {
            return Err(self.invalid("it is a wrapper without messages"));
        }
        while !set.is_empty() {
            let inner = self.read(&mut set)?;
            if inner.codec != Compression::None {
                return Err(self.invalid("a message inside a wrapper cannot be compressed"));
            }
            if inner.format != outer.format {
                return Err(self.invalid("its format differs from that of its wrapper"));
            }
            let timestamp = match outer.timestamp_type {
                TimestampType::LogAppendTime => outer.timestamp,
                TimestampType::CreateTime => inner.timestamp,
            };
            self.push(&inner, timestamp);
        }
        Ok(())
    }

    fn push(&mut self, message: &Message<'_>, timestamp: i64) {
        let timestamp = if timestamp == NO_TIMESTAMP { self.now_ms } else { timestamp };
        self.builder.push(timestamp, message.key, message.value, &[]);
    }

    fn decompress(&mut self, wrapper: &Message<'_>) -> Result<Vec<u8>, BatchError> {
        let value = wrapper.value.ok_or_else(|| self.invalid("it is a wrapper without a value"))?;
        let bytes_max = self.decompressed_bytes_max - self.decompressed_bytes;
        let decompressed = if (wrapper.format, wrapper.codec) == (Format::V0, Compression::Lz4) {
            // Some clients write the standard checksum, so neither is required. The wrapper's CRC
            // covers the same bytes.
            let mut frame = value.to_vec();
            lz4::set_standard_checksum(&mut frame);
            wrapper.codec.decompress(&frame, bytes_max)
        } else {
            wrapper.codec.decompress(value, bytes_max)
        };
        let decompressed = decompressed.map_err(|error| match error {
            BatchError::TooLarge { what, .. } => BatchError::TooLarge { what, max: self.decompressed_bytes_max },
            error => error,
        })?;
        self.decompressed_bytes += decompressed.len();
        Ok(decompressed)
    }
}
