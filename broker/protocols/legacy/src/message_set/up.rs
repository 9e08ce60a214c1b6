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
    let (mut builder, mut unwrapper) = (Builder::new(first.codec, None), Unwrapper::new(decompressed_bytes_max));
    let mut push = |message: &Message<'_>| {
        let timestamp = if message.timestamp == NO_TIMESTAMP { now_ms } else { message.timestamp };
        builder.push(timestamp, message.key, message.value, &[]);
    };
    unwrapper.unwrap(&first, &mut push)?;
    while !set.is_empty() {
        let message = unwrapper.read(&mut set)?;
        unwrapper.unwrap(&message, &mut push)?;
    }
    builder.finish()
}

/// Takes the messages off their wrappers.
pub(super) struct Unwrapper {
    decompressed_bytes_max: usize,
    decompressed_bytes: usize,
    count: i32,
}

impl Unwrapper {
    pub(super) fn new(decompressed_bytes_max: usize) -> Unwrapper {
        Unwrapper { decompressed_bytes_max, decompressed_bytes: 0, count: 0 }
    }

    pub(super) fn read<'a>(&self, set: &mut &'a [u8]) -> Result<Message<'a>, BatchError> {
        Message::read(set).map_err(|reason| self.invalid(reason))
    }

    fn invalid(&self, reason: &'static str) -> BatchError {
        BatchError::Record { index: self.count, reason }
    }

    /// Visits a message of the outer set, or the messages that it wraps, with their effective timestamps.
    pub(super) fn unwrap(
        &mut self,
        outer: &Message<'_>,
        mut visit: impl FnMut(&Message<'_>),
    ) -> Result<(), BatchError> {
        if outer.codec == Compression::None {
            self.count += 1;
            visit(outer);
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
            self.count += 1;
            visit(&Message { timestamp, ..inner });
        }
        Ok(())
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
