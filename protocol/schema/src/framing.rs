//! How a record names its schema.
//!
//! Either the key or value starts with a zero byte and a big-endian id, or a header has a one byte
//! and a GUID (or a zero byte and an id) and the key or value is only the payload. For Protobuf, the
//! id is followed by the message's indexes: their count and each index as zigzag varints, where
//! `[0]` is abbreviated to a zero byte.

use crate::InvalidPayload;
use crate::limits::DEPTH_MAX;

/// The header that names the schema of a key.
pub const KEY_HEADER: &str = "__key_schema_id";

/// The header that names the schema of a value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// What identifies a registered schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaKey {
    /// The id that a registry assigned.
    Id(i32),
    /// The hash of the schema, which is the same in every registry.
    Guid([u8; 16]),
}

impl std::fmt::Display for SchemaKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SchemaKey::Id(id) => write!(formatter, "{id}"),
            SchemaKey::Guid(bytes) => bytes.iter().enumerate().try_for_each(|(index, byte)| {
                let separator = if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
                write!(formatter, "{separator}{byte:02x}")
            }),
        }
    }
}

/// A key or value, split at its schema id.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    /// The writer's schema.
    pub key: SchemaKey,
    /// What follows the id in the header, if the id came from one.
    header_rest: Option<&'a [u8]>,
    rest: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Splits `bytes`. `header` is the value of the last [`KEY_HEADER`] or [`VALUE_HEADER`], which
    /// takes precedence.
    #[inline(always)]
    pub fn parse(header: Option<&'a [u8]>, bytes: &'a [u8]) -> Result<Frame<'a>, InvalidPayload> {
        match header {
            None => split_key(bytes).map(|(key, rest)| Frame { key, header_rest: None, rest }),
            Some(header) => split_key(header).map(|(key, rest)| Frame { key, header_rest: Some(rest), rest: bytes }),
        }
    }

    /// The payload of an Avro or JSON Schema record.
    #[inline]
    pub fn payload(&self) -> &'a [u8] {
        self.rest
    }

    /// The payload of a Protobuf record. Replaces the contents of `indexes` with its message's.
    #[inline]
    pub fn protobuf_payload(&self, indexes: &mut Vec<u32>) -> Result<&'a [u8], InvalidPayload> {
        match self.header_rest {
            Some(header_rest) => split_indexes(header_rest, indexes).map(|_| self.rest),
            None => split_indexes(self.rest, indexes),
        }
    }
}

/// Appends the prefix that names the schema with this id.
#[inline]
pub fn put_id(out: &mut Vec<u8>, id: i32) {
    out.push(0);
    out.extend_from_slice(&id.to_be_bytes());
}

/// Appends the indexes of a Protobuf message.
pub fn put_message_indexes(out: &mut Vec<u8>, indexes: &[u32]) {
    if indexes == [0] {
        return out.push(0);
    }
    prost::encoding::encode_varint(2 * indexes.len() as u64, out);
    indexes.iter().for_each(|&index| prost::encoding::encode_varint(2 * u64::from(index), out));
}

#[inline(always)]
fn split_key(bytes: &[u8]) -> Result<(SchemaKey, &[u8]), InvalidPayload> {
    let split = match bytes.split_first() {
        Some((0, rest)) => rest.split_first_chunk().map(|(id, rest)| (SchemaKey::Id(i32::from_be_bytes(*id)), rest)),
        Some((1, rest)) => rest.split_first_chunk().map(|(guid, rest)| (SchemaKey::Guid(*guid), rest)),
        _ => None,
    };
    split.ok_or_else(|| InvalidPayload::new("it does not start with a schema id: write it with a registry serializer"))
}

#[inline]
fn split_indexes<'a>(mut bytes: &'a [u8], indexes: &mut Vec<u32>) -> Result<&'a [u8], InvalidPayload> {
    indexes.clear();
    if let [0, payload @ ..] = bytes {
        indexes.push(0);
        return Ok(payload);
    }
    let invalid = || InvalidPayload::new("the Protobuf message indexes after the schema id are invalid");
    let mut next = || {
        let zigzag = prost::encoding::decode_varint(&mut bytes).ok().filter(|zigzag| zigzag % 2 == 0)?;
        u32::try_from(zigzag / 2).ok()
    };
    let count = next().filter(|&count| (1..=DEPTH_MAX).contains(&(count as usize))).ok_or_else(invalid)?;
    for _ in 0..count {
        indexes.push(next().ok_or_else(invalid)?);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_indexes_round_trip() {
        for (indexes, encoded) in [(&[0][..], &[0][..]), (&[1, 0], &[4, 2, 0]), (&[64], &[2, 0x80, 1])] {
            let mut bytes = Vec::new();
            put_id(&mut bytes, 258);
            put_message_indexes(&mut bytes, indexes);
            bytes.push(9);
            assert_eq!(bytes, [&[0, 0, 0, 1, 2], encoded, &[9]].concat());
            let (frame, mut read) = (Frame::parse(None, &bytes).unwrap(), vec![7]);
            assert_eq!((frame.key, frame.protobuf_payload(&mut read).unwrap()), (SchemaKey::Id(258), &[9][..]));
            assert_eq!(read, indexes);
        }
    }

    #[test]
    fn a_header_takes_precedence_over_the_prefix() {
        let header = [&[1][..], &[0xab; 16], &[2, 6]].concat();
        let (frame, mut indexes) = (Frame::parse(Some(&header), &[0, 0, 0, 0, 1]).unwrap(), Vec::new());
        assert_eq!(frame.key.to_string(), "abababab-abab-abab-abab-abababababab");
        assert_eq!(frame.protobuf_payload(&mut indexes).unwrap(), [0, 0, 0, 0, 1]);
        assert_eq!(indexes, [3]);
    }

    #[test]
    fn short_prefixes_and_bad_indexes_are_rejected() {
        for bytes in [&[][..], &[0, 0, 0, 1], &[1, 2, 3, 4, 5], b"{\"a\":1}"] {
            assert!(Frame::parse(None, bytes).is_err(), "{bytes:?}");
        }
        for indexes in [&[][..], &[1], &[4, 2], &[2, 1], &[0xfe, 0xff, 0xff, 0xff, 0x0f]] {
            let bytes = [&[0, 0, 0, 0, 1], indexes].concat();
            assert!(Frame::parse(None, &bytes).unwrap().protobuf_payload(&mut Vec::new()).is_err(), "{indexes:?}");
        }
    }
}
