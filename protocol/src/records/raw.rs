//! One record as it is stored in a batch: slices of the body, with deltas not yet added to their
//! bases.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//! | key length varint, key | value length varint, value | header count varint
//! | { key length varint, key | value length varint, value } ...
//! ```
//! A length of -1 is null; a header's key is never null. This is the produce hot path: it does not
//! allocate, and it skips keys and values without reading them.

use bytes::Bytes;

use super::Header;
use super::varint::Cursor;
use crate::Str;

/// The fields of one record, borrowed from the batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct RawRecord<'a> {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    /// The rest of the batch from the start of the value.
    pub(super) from_value: &'a [u8],
    pub(super) headers: HeaderRefs<'a>,
}

impl<'a> RawRecord<'a> {
    /// Parses the next record from `body`. The error describes what is invalid.
    #[inline(always)]
    pub(super) fn parse(body: &mut Cursor<'a>) -> Result<Self, &'static str> {
        let length = body.varint().ok_or("its length is truncated or not a valid varint")?;
        let length = usize::try_from(length).map_err(|_| "its length is negative")?;
        let from_record = body.0;
        let mut record = Cursor(body.take(length).ok_or("its length goes past the end of the batch")?);

        record.byte().ok_or("it ends before its attributes")?;
        let timestamp_delta = record.varlong().ok_or("its timestamp is truncated or not a valid varint")?;
        let offset_delta = record.varint().ok_or("its offset is truncated or not a valid varint")?;
        let key = read_nullable_bytes(&mut record).ok_or("its key goes past the end of the record")?;
        let value = read_nullable_bytes(&mut record).ok_or("its value goes past the end of the record")?;
        let tail_len = record.0.len() + value.map_or(0, <[u8]>::len);
        let from_value = &from_record[length - tail_len..];
        let headers = match record.0 {
            // Fast path: most records have no headers.
            [0] => HeaderRefs { rest: Cursor(&[]), count: 0 },
            _ => HeaderRefs::check(record)?,
        };
        Ok(Self { timestamp_delta, offset_delta, key, value, from_value, headers })
    }
}

/// Reads length-prefixed bytes. Returns `Some(None)` for null (length -1), and `None` for a lower
/// length or truncated input.
#[inline(always)]
fn read_nullable_bytes<'a>(record: &mut Cursor<'a>) -> Option<Option<&'a [u8]>> {
    match record.varint()? {
        -1 => Some(None),
        length => Some(Some(record.take(usize::try_from(length).ok()?)?)),
    }
}

/// A record header, borrowed from the batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeaderRef<'a> {
    /// The header's key. It should be UTF-8, but no broker checks that.
    pub key: &'a [u8],
    /// The header's value.
    pub value: Option<&'a [u8]>,
}

impl HeaderRef<'_> {
    /// Copies the header, replacing invalid UTF-8 in its key.
    pub fn to_header(&self) -> Header {
        let key = Str::from(String::from_utf8_lossy(self.key).into_owned());
        Header { key, value: self.value.map(Bytes::copy_from_slice) }
    }
}

/// The headers of one record, already checked.
#[derive(Debug, Clone, Copy)]
pub struct HeaderRefs<'a> {
    rest: Cursor<'a>,
    // A `usize`, to be as wide as the other fields: the CPU copies the struct with wide loads,
    // which would stall on a narrower recent store.
    count: usize,
}

impl Default for HeaderRefs<'_> {
    fn default() -> Self {
        HeaderRefs { rest: Cursor(&[]), count: 0 }
    }
}

impl<'a> HeaderRefs<'a> {
    fn check(mut headers: Cursor<'a>) -> Result<Self, &'static str> {
        let count = headers.varint().ok_or("its header count is truncated or not a valid varint")?;
        let count = usize::try_from(count).map_err(|_| "its header count is negative")?;
        let mut rest = headers;
        for _ in 0..count {
            read_header(&mut rest).ok_or("a header goes past the end of the record, or has no key")?;
        }
        if !rest.0.is_empty() {
            return Err("bytes follow its last header");
        }
        Ok(Self { rest: headers, count })
    }
}

#[inline]
fn read_header<'a>(rest: &mut Cursor<'a>) -> Option<HeaderRef<'a>> {
    let length = usize::try_from(rest.varint()?).ok()?;
    Some(HeaderRef { key: rest.take(length)?, value: read_nullable_bytes(rest)? })
}

impl<'a> Iterator for HeaderRefs<'a> {
    type Item = HeaderRef<'a>;

    fn next(&mut self) -> Option<HeaderRef<'a>> {
        if self.count == 0 {
            return None;
        }
        self.count -= 1;
        read_header(&mut self.rest)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for HeaderRefs<'_> {}
