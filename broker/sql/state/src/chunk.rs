//! The chunks of an export: a stored format, which docs/internals/disk.md describes.
//!
//! ```text
//! chunk:  u32 length of the entries, their u32 CRC-32, entries
//! entry:  2, u32 table, group key, key, value      the first of a chunk or of a table
//!         1, group key, key, value                 the first of a group
//!         0, shared length, key suffix, value      any other
//! ```

use std::ops::Range;

use crate::encoding::{compare, push_bytes, push_len, shared_len, take_array, take_bytes, take_len};
use crate::key::HashedGroup;
use crate::{Error, Group};

/// A chunk ends with the entry that brings it to this size.
const CHUNK_BYTES: usize = 512 << 10;

const HEADER_BYTES: usize = 8;

const SAME_GROUP: u8 = 0;
const NEW_GROUP: u8 = 1;
const NEW_TABLE: u8 = 2;

pub(crate) struct ChunkWriter<'a> {
    out: &'a mut Vec<u8>,
    /// The id of the last group, and where its key is in `out`.
    group: Option<(u64, Range<usize>)>,
    key: Vec<u8>,
}

impl ChunkWriter<'_> {
    pub(crate) fn new(out: &mut Vec<u8>) -> ChunkWriter<'_> {
        out.clear();
        out.resize(HEADER_BYTES, 0);
        ChunkWriter { out, group: None, key: Vec::new() }
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.out.len() >= CHUNK_BYTES
    }

    #[inline]
    pub(crate) fn add(&mut self, group: HashedGroup<'_>, key: &[u8], value: &[u8]) {
        match &self.group {
            Some((id, last)) if *id == group.id && compare(&self.out[last.clone()], group.key).is_eq() => {
                let shared = shared_len(&self.key, key);
                self.out.push(SAME_GROUP);
                push_len(self.out, shared);
                push_bytes(self.out, &key[shared..]);
            }
            last => {
                if last.as_ref().is_some_and(|(id, _)| id >> 32 == group.id >> 32) {
                    self.out.push(NEW_GROUP);
                } else {
                    self.out.push(NEW_TABLE);
                    self.out.extend_from_slice(&group.table().to_be_bytes());
                }
                push_bytes(self.out, group.key);
                self.group = Some((group.id, self.out.len() - group.key.len()..self.out.len()));
                push_bytes(self.out, key);
            }
        }
        push_bytes(self.out, value);
        self.key.clear();
        self.key.extend_from_slice(key);
    }

    /// Completes the chunk. One without entries is left empty.
    pub(crate) fn finish(self) {
        let (header, entries) = self.out.split_at_mut(HEADER_BYTES);
        header[..4].copy_from_slice(&(entries.len() as u32).to_be_bytes());
        header[4..].copy_from_slice(&crc32fast::hash(entries).to_be_bytes());
        if self.group.is_none() {
            self.out.clear();
        }
    }
}

pub(crate) struct ChunkReader<'a> {
    entries: &'a [u8],
    group: Option<HashedGroup<'a>>,
    key: Vec<u8>,
}

impl<'a> ChunkReader<'a> {
    /// Takes a chunk from the start of `input`, and verifies its checksum.
    pub(crate) fn take(input: &mut &'a [u8]) -> Result<ChunkReader<'a>, Error> {
        let mut split = || {
            let (len, checksum) = (u32::from_be_bytes(take_array(input)?), u32::from_be_bytes(take_array(input)?));
            Some((input.split_off(..len as usize)?, checksum))
        };
        let (entries, checksum) = split().ok_or(Error::Corrupt("a chunk of a snapshot is truncated"))?;
        if crc32fast::hash(entries) != checksum {
            return Err(Error::Corrupt("a chunk of a snapshot has a wrong checksum"));
        }
        Ok(ChunkReader { entries, group: None, key: Vec::new() })
    }

    /// Passes each entry's group, key and value to `visitor`.
    pub(crate) fn visit(
        mut self,
        mut visitor: impl FnMut(HashedGroup<'_>, &[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        while !self.entries.is_empty() {
            let (group, value) = self.advance().ok_or(Error::Corrupt("a chunk of a snapshot is malformed"))?;
            visitor(group, &self.key, value)?;
        }
        Ok(())
    }

    #[inline]
    fn advance(&mut self) -> Option<(HashedGroup<'a>, &'a [u8])> {
        let input = &mut self.entries;
        let new_group = |table, input: &mut &'a [u8]| Some(HashedGroup::new(Group { table, key: take_bytes(input)? }));
        let (group, shared) = match take_array(input)? {
            [SAME_GROUP] => (self.group?, take_len(input).filter(|shared| *shared <= self.key.len())?),
            [NEW_GROUP] => (new_group(self.group?.table(), input)?, 0),
            [NEW_TABLE] => (new_group(u32::from_be_bytes(take_array(input)?), input)?, 0),
            _ => return None,
        };
        self.group = Some(group);
        self.key.truncate(shared);
        self.key.extend_from_slice(take_bytes(input)?);
        Some((group, take_bytes(input)?))
    }
}

/// Passes the group, key and value of each entry in a chunk of an export to `visitor`.
pub fn visit_chunk<E: From<Error>>(
    mut chunk: &[u8],
    mut visitor: impl FnMut(Group<'_>, &[u8], &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut reader = ChunkReader::take(&mut chunk)?;
    while !reader.entries.is_empty() {
        let (group, value) = reader.advance().ok_or(Error::Corrupt("a chunk of a snapshot is malformed"))?;
        visitor(Group { table: group.table(), key: group.key }, &reader.key, value)?;
    }
    Ok(())
}
