//! A cursor over the values of one column chunk. It holds one page and the dictionary in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::terminal::progress::Progress;
use bytes::Bytes;

use super::ParquetError::{self, Corrupt, Limit, Unsupported};
use super::compression::decompress;
use super::dictionary::Dictionary;
use super::encoding::{Runs, Stored, Values, take, take_prefixed};
use super::footer::{Chunk, Leaf, Levels, PhysicalType};
use super::thrift::Thrift;

const PAGE_BYTES_MAX: usize = 256 << 20;
const ROW_GROUP_BYTES_MAX: usize = 1 << 30;
/// A header does not declare its size, so these are tried in turn. Statistics can make it large.
const HEADER_BYTES: [u64; 3] = [256, 16 << 10, 16 << 20];
/// The encoding of levels.
const RLE: i64 = 3;

/// The memory that the cursors of one row group hold together.
#[derive(Clone, Debug, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    /// Changes one share, `held`, to `bytes`.
    pub(super) fn resize(&self, held: &mut usize, bytes: usize) -> Result<(), ParquetError> {
        let total = self.0.load(Ordering::Relaxed) - *held + bytes;
        if total > ROW_GROUP_BYTES_MAX {
            return Err(Limit("1 GiB for one page and the dictionary of every column"));
        }
        self.0.store(total, Ordering::Relaxed);
        *held = bytes;
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct ChunkCursor {
    pub(super) leaf: Leaf,
    /// Its pages and its value count are those that are not yet read.
    chunk: Chunk,
    progress: Progress,
    budget: Budget,
    page_bytes: usize,
    dictionary_bytes: usize,
    dictionary: Dictionary,
    repetitions: Runs,
    definitions: Runs,
    values: Values,
    page_remaining: usize,
    /// The levels of the next value, if they are decoded.
    next: Option<Levels>,
}

impl ChunkCursor {
    pub(super) fn new(leaf: Leaf, chunk: Chunk, budget: Budget, progress: Progress) -> Self {
        let (repetitions, definitions, values) = (Runs::default(), Runs::default(), Values::empty());
        let dictionary = Dictionary::default();
        ChunkCursor {
            leaf,
            chunk,
            progress,
            budget,
            page_bytes: 0,
            dictionary_bytes: 0,
            dictionary,
            repetitions,
            definitions,
            values,
            page_remaining: 0,
            next: None,
        }
    }

    /// The levels of the next value; `None` at the end of the chunk.
    pub(super) fn peek(&mut self) -> Result<Option<Levels>, ParquetError> {
        if self.next.is_none() && self.chunk.value_count > 0 {
            while self.page_remaining == 0 {
                self.read_page()?;
            }
            if self.page_remaining > self.chunk.value_count {
                return Err(Corrupt("a page has more values than its column"));
            }
            self.page_remaining -= 1;
            self.chunk.value_count -= 1;
            self.next = Some(Levels { repetition: self.repetitions.next()?, definition: self.definitions.next()? });
        }
        Ok(self.next)
    }

    /// Consumes the next value; `None` if it or a field around it is absent.
    pub(super) fn read(&mut self) -> Result<Option<Stored>, ParquetError> {
        let levels = self.peek()?.ok_or(Corrupt("a column has fewer values than there are rows"))?;
        self.next = None;
        let is_present = levels.definition == self.leaf.levels.definition;
        is_present.then(|| self.values.next(self.leaf.physical, &self.dictionary)).transpose()
    }

    fn read_page(&mut self) -> Result<(), ParquetError> {
        let mut result = Ok(());
        for length in HEADER_BYTES {
            let window = self.bytes(0, length.min(self.chunk.pages.remaining()))?;
            let mut rest = &window[..];
            match Thrift::read(&mut rest) {
                Ok(header) => return self.read_body(&header, (window.len() - rest.len()) as u64),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    fn bytes(&self, offset: u64, length: u64) -> Result<Vec<u8>, ParquetError> {
        Ok(self.chunk.pages.slice(offset, length).ok_or(Corrupt("a page ends after the file"))?.read_all()?)
    }

    fn read_body(&mut self, header: &Thrift<'_>, header_bytes: u64) -> Result<(), ParquetError> {
        let (size, stored_size) = (header.count(2)?, header.count(3)?);
        if size.max(stored_size) > PAGE_BYTES_MAX {
            return Err(Limit("256 MiB for a page"));
        }
        match (header.field(5), header.field(7), header.field(8)) {
            (None, Some(_), _) => {
                let with_offsets = if self.leaf.physical == PhysicalType::Bytes { 2 } else { 1 };
                self.budget.resize(&mut self.dictionary_bytes, with_offsets * size.max(stored_size))?;
            }
            // The levels of version 2 keep the stored page in memory.
            (None, None, Some(_)) => self.budget.resize(&mut self.page_bytes, size + stored_size)?,
            _ => self.budget.resize(&mut self.page_bytes, size.max(stored_size))?,
        }
        let mut body = Bytes::from(self.bytes(header_bytes, stored_size as u64)?);
        self.chunk.pages.advance(header_bytes + stored_size as u64);
        self.progress.advance(header_bytes + stored_size as u64);
        if header.integer(4).is_some_and(|crc| crc & 0xffff_ffff != i64::from(crc32fast::hash(&body))) {
            return Err(Corrupt("a page does not match its checksum"));
        }
        let (Leaf { physical, levels, .. }, codec) = (self.leaf, self.chunk.codec);
        let (page, encoding, repetitions, definitions) = match (header.field(5), header.field(7), header.field(8)) {
            (Some(page), ..) => {
                body = decompress(codec, body, size)?;
                let mut take_levels = |level_max, encoding| match (level_max, page.integer(encoding)) {
                    (0, _) => Ok(Bytes::new()),
                    (_, Some(RLE)) => take_prefixed(&mut body),
                    _ => Err(Unsupported("levels in the deprecated encoding BIT_PACKED")),
                };
                (page, page.integer(2), take_levels(levels.repetition, 4)?, take_levels(levels.definition, 3)?)
            }
            (_, Some(dictionary), _) => {
                self.dictionary = Dictionary::new(physical, decompress(codec, body, size)?, dictionary.count(1)?)?;
                return Ok(());
            }
            // In version 2, the levels are not compressed.
            (.., Some(page)) => {
                let (repetitions, definitions) = (take(&mut body, page.count(6)?)?, take(&mut body, page.count(5)?)?);
                let codec = if page.integer(7) == Some(0) { 0 } else { codec };
                body = decompress(codec, body, size.saturating_sub(repetitions.len() + definitions.len()))?;
                (page, page.integer(4), repetitions, definitions)
            }
            _ => return Ok(()),
        };
        let width = |level_max: u64| u8::try_from(u64::BITS - level_max.leading_zeros()).unwrap_or(u8::MAX);
        self.repetitions = Runs::new(repetitions, width(levels.repetition));
        self.definitions = Runs::new(definitions, width(levels.definition));
        self.values = Values::new(encoding.unwrap_or(Values::PLAIN), physical, body)?;
        self.page_remaining = page.count(1)?;
        Ok(())
    }
}
