//! The media type of a stream of records, and the encoding of text bodies.

use bytes::Bytes;

pub(super) const NDJSON: &str = "application/x-ndjson";

pub(super) fn without_byte_order_mark(body: Bytes) -> Bytes {
    const MARK: &[u8] = "\u{feff}".as_bytes();
    if body.starts_with(MARK) { body.slice(MARK.len()..) } else { body }
}
