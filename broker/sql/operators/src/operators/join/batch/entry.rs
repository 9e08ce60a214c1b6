//! A row in a spool or a hash table. Both have the same format, so rows move without being decoded.
//!
//! ```text
//!   u32 size of the entry | u32 hash | u32 next entry in a table | u8 flags | key with its length | header | fields
//! ```

use leat_rows::codec::{CorruptState, Reader, put_bytes};
use leat_rows::{Batch, Meta, Row};

use crate::operators::join::side::Header;

const HASH_AT: usize = 4;
const NEXT_AT: usize = 8;
const FLAGS_AT: usize = 12;
pub(super) const PREFIX_BYTES: usize = 13;

const EAGER: u8 = 1;
const MATCHED: u8 = 2;

/// The offset of no entry.
pub(super) const NONE: u32 = u32::MAX;

/// What a join knows about a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tag {
    pub(super) hash: u32,
    /// The row was joined on arrival, with the other input's rows that have this flag.
    pub(super) is_eager: bool,
    pub(super) is_matched: bool,
}

/// Decoded entries.
#[derive(Debug)]
pub(super) struct TaggedRows {
    pub(super) rows: Batch,
    pub(super) tags: Vec<Tag>,
}

impl TaggedRows {
    pub(super) fn new() -> TaggedRows {
        TaggedRows { rows: Batch::new(0), tags: Vec::new() }
    }

    pub(super) fn reset(&mut self, arity: usize) {
        self.rows.reset(arity);
        self.tags.clear();
    }

    #[inline]
    pub(super) fn push(&mut self, tag: Tag, row: Row<'_>, meta: Meta) -> Result<(), CorruptState> {
        self.tags.push(tag);
        self.rows.push_row(row, meta)
    }

    #[inline]
    pub(super) fn push_entry(&mut self, entry: Entry<'_>) -> Result<(), CorruptState> {
        let (_, meta, row) = entry.decode()?;
        self.tags.push(entry.tag());
        self.rows.push_encoded(row)?;
        self.rows.finish_row(meta)
    }
}

/// The bytes of an entry, which include its prefix.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a>(&'a [u8]);

impl<'a> Entry<'a> {
    /// The entry that `bytes` starts with.
    #[inline]
    pub(super) fn first(bytes: &'a [u8]) -> Option<Entry<'a>> {
        let size = u32::from_le_bytes(*bytes.first_chunk()?) as usize;
        bytes.get(..size.max(PREFIX_BYTES)).map(Entry)
    }

    pub(super) fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Entry<'a>> {
        std::iter::from_fn(move || {
            let entry = Entry::first(bytes)?;
            bytes = &bytes[entry.0.len()..];
            Some(entry)
        })
    }

    #[inline]
    pub(super) fn bytes(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    fn word(self, at: usize) -> u32 {
        u32::from_le_bytes([self.0[at], self.0[at + 1], self.0[at + 2], self.0[at + 3]])
    }

    #[inline]
    pub(super) fn tag(self) -> Tag {
        let flags = self.0[FLAGS_AT];
        Tag { hash: self.word(HASH_AT), is_eager: flags & EAGER != 0, is_matched: flags & MATCHED != 0 }
    }

    #[inline]
    pub(super) fn next_offset(self) -> u32 {
        self.word(NEXT_AT)
    }

    /// The key, the metadata and the fields.
    #[inline]
    pub(super) fn decode(self) -> Result<(&'a [u8], Meta, &'a [u8]), CorruptState> {
        let mut reader = Reader::new(&self.0[PREFIX_BYTES..]);
        let key = reader.bytes()?;
        let (header, row) = Header::decode(reader.take(reader.remaining())?)?;
        Ok((key, header.meta, row))
    }
}

/// Appends an entry. `value` is the header and the fields.
#[inline]
pub(super) fn put(out: &mut Vec<u8>, tag: Tag, key: &[u8], value: &[u8]) {
    let (start, mut prefix) = (out.len(), [0; PREFIX_BYTES]);
    prefix[HASH_AT..NEXT_AT].copy_from_slice(&tag.hash.to_le_bytes());
    set_next(&mut prefix, NONE);
    prefix[FLAGS_AT] = u8::from(tag.is_eager) * EAGER + u8::from(tag.is_matched) * MATCHED;
    out.extend_from_slice(&prefix);
    put_bytes(out, key);
    out.extend_from_slice(value);
    // The store refuses a chunk long before its size overflows.
    let size = (out.len() - start) as u32;
    out[start..start + HASH_AT].copy_from_slice(&size.to_le_bytes());
}

#[inline]
pub(super) fn set_next(entry: &mut [u8], offset: u32) {
    entry[NEXT_AT..FLAGS_AT].copy_from_slice(&offset.to_le_bytes());
}

#[inline]
pub(super) fn set_matched(entry: &mut [u8]) {
    entry[FLAGS_AT] |= MATCHED;
}
