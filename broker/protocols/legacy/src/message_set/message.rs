//! Reads and writes one message.

use leat_protocol::records::{Compression, NO_TIMESTAMP, TimestampType};

use super::Format;

/// The offset and the length, which precede the bytes that the length counts.
const LOG_OVERHEAD: usize = 12;
const CRC_LEN: usize = 4;
/// The position of the magic byte, which is the same in a record batch.
pub(super) const MAGIC_POSITION: usize = LOG_OVERHEAD + CRC_LEN;

const CODEC_MASK: u8 = 0x07;
const LOG_APPEND_TIME: u8 = 0x08;

const TRUNCATED: &str = "it is truncated";

#[derive(Debug, Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) offset: i64,
    pub(super) format: Format,
    pub(super) codec: Compression,
    pub(super) timestamp_type: TimestampType,
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Splits the first message off `set`, and checks its lengths and its checksum. The error
    /// describes what is wrong with it.
    pub(super) fn read(set: &mut &'a [u8]) -> Result<Message<'a>, &'static str> {
        let offset = i64::from_be_bytes(take(set)?);
        let mut body = take_bytes(set)?.ok_or("its length is negative")?;
        let crc = u32::from_be_bytes(take(&mut body)?);
        let covered = body;
        let [magic, attributes] = take(&mut body)?;
        let (format, timestamp) = match magic {
            0 => (Format::V0, NO_TIMESTAMP),
            1 => (Format::V1, i64::from_be_bytes(take(&mut body)?)),
            _ => return Err("a message set can contain only message formats 0 and 1"),
        };
        if crc32fast::hash(covered) != crc {
            return Err("its CRC-32 does not match");
        }
        let codec = match Compression::from_id(attributes & CODEC_MASK) {
            Ok(Compression::Zstd) | Err(_) => return Err("message formats 0 and 1 support only gzip, snappy and lz4"),
            Ok(codec) => codec,
        };
        let timestamp_type = match format == Format::V1 && attributes & LOG_APPEND_TIME != 0 {
            true => TimestampType::LogAppendTime,
            false => TimestampType::CreateTime,
        };
        let (key, value) = (take_bytes(&mut body)?, take_bytes(&mut body)?);
        if !body.is_empty() {
            return Err("bytes follow its value");
        }
        Ok(Message { offset, format, codec, timestamp_type, timestamp, key, value })
    }

    /// The encoded size in bytes.
    pub(super) fn size(&self) -> usize {
        let timestamp_len = if self.format == Format::V1 { 8 } else { 0 };
        let size = |bytes: Option<&[u8]>| 4 + bytes.map_or(0, <[u8]>::len);
        MAGIC_POSITION + 2 + timestamp_len + size(self.key) + size(self.value)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let (start, size) = (out.len(), self.size());
        out.reserve(size);
        out.extend_from_slice(&self.offset.to_be_bytes());
        out.extend_from_slice(&((size - LOG_OVERHEAD) as i32).to_be_bytes());
        out.extend_from_slice(&[0; CRC_LEN]);
        let is_log_append_time = self.format == Format::V1 && self.timestamp_type == TimestampType::LogAppendTime;
        let attributes = self.codec.id() | if is_log_append_time { LOG_APPEND_TIME } else { 0 };
        out.extend_from_slice(&[self.format as u8, attributes]);
        if self.format == Format::V1 {
            out.extend_from_slice(&self.timestamp.to_be_bytes());
        }
        for bytes in [self.key, self.value] {
            out.extend_from_slice(&bytes.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
            out.extend_from_slice(bytes.unwrap_or_default());
        }
        let (head, covered) = out[start..].split_at_mut(MAGIC_POSITION);
        head[LOG_OVERHEAD..].copy_from_slice(&crc32fast::hash(covered).to_be_bytes());
    }
}

fn take<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], &'static str> {
    let (bytes, rest) = input.split_first_chunk().ok_or(TRUNCATED)?;
    *input = rest;
    Ok(*bytes)
}

/// Takes length-prefixed bytes. As in Kafka, any negative length means null.
fn take_bytes<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, &'static str> {
    let Ok(len) = usize::try_from(i32::from_be_bytes(take(input)?)) else { return Ok(None) };
    input.split_off(..len).map(Some).ok_or(TRUNCATED)
}
