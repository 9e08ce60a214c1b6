//! A consumer's position as an opaque string, which brokers of later releases must still read.
//!
//! It is URL-safe base64 of: a version (1 byte), whether partitions that are added later belong to
//! it (1 byte), the topic id (16 bytes), and as zigzag varints the number of partitions and for each
//! the distance to the previous index and the next offset to read.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use leat_client::Uuid;
use leat_schema::avro::binary::{self, put_len, put_long};

use crate::error::Error;

const VERSION: u8 = 1;

/// With offsets below 2^48, a cursor of this many partitions has at most 11 kB, or 13.4 kB if they
/// are far apart. A request header may have 16 KiB.
pub(super) const PARTITIONS_MAX: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) topic_id: Uuid,
    pub(super) has_all_partitions: bool,
    /// Partitions in ascending order, each with its offset.
    pub(super) offsets: Vec<(i32, i64)>,
}

impl Cursor {
    pub(super) fn encode(&self) -> String {
        let mut bytes = vec![VERSION, self.has_all_partitions.into()];
        bytes.extend_from_slice(self.topic_id.as_bytes());
        put_len(&mut bytes, self.offsets.len());
        let mut previous = -1;
        for &(partition, offset) in &self.offsets {
            put_long(&mut bytes, i64::from(partition) - previous);
            put_long(&mut bytes, offset);
            previous = partition.into();
        }
        BASE64.encode(bytes)
    }

    pub(super) fn parse(text: &str) -> Result<Cursor, Error> {
        let cursor = BASE64.decode(text).ok().and_then(|bytes| Cursor::decode(&bytes));
        cursor.ok_or_else(|| Error::invalid("the cursor is invalid; pass the `cursor` of a consume response unchanged"))
    }

    fn decode(bytes: &[u8]) -> Option<Cursor> {
        let [VERSION, flag @ (0 | 1), rest @ ..] = bytes else { return None };
        let (topic_id, rest) = rest.split_first_chunk()?;
        let mut input = binary::Cursor::new(rest);
        let count = input.long().ok().filter(|count| (1..=PARTITIONS_MAX as i64).contains(count))?;
        let (mut offsets, mut partition) = (Vec::new(), -1_i32);
        for _ in 0..count {
            partition = partition.checked_add(input.int().ok().filter(|distance| *distance > 0)?)?;
            offsets.push((partition, input.long().ok().filter(|offset| *offset >= 0)?));
        }
        input.expect_end().ok()?;
        Some(Cursor { topic_id: Uuid::from_bytes(*topic_id), has_all_partitions: *flag == 1, offsets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_stable_bytes_fits_a_header_and_is_refused_if_truncated() {
        let cursor = Cursor { topic_id: Uuid::from_u128(1), has_all_partitions: true, offsets: vec![(0, 5), (2, 64)] };
        let text = "AQEAAAAAAAAAAAAAAAAAAAABBAIKBIAB";
        assert_eq!((cursor.encode().as_str(), Cursor::parse(text).ok()), (text, Some(cursor.clone())));
        assert!((0..text.len()).all(|length| Cursor::parse(&text[..length]).is_err()));
        let offsets = (0..PARTITIONS_MAX as i32).map(|partition| (partition, (1 << 48) - 1)).collect();
        assert!(Cursor { offsets, ..cursor }.encode().len() < 11_000);
    }
}
