//! Read-only mappings of index files.
//!
//! Never maps a `.log`, never writes through a mapping, never reads past a length that its caller
//! knows to be written.
#![expect(unsafe_code, reason = "reading a mapping without building a slice over pages past the end of the file")]

use std::io;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use memmap2::{MmapOptions, MmapRaw};

pub(crate) use super::fault::fault_count;

use super::fault::GuardedMapping;
use super::index::IndexSlice;
use super::index_tail::{IndexTail, TailBytes};
use crate::fs::File;

/// Minimum mapping size for a growing file. The mapping has spare capacity, so that the file is
/// remapped only a few times.
const GROWING_MAPPING_BYTES_MIN: usize = 64 << 10;

/// An index file's mapping, plus the file itself while it is being written.
#[derive(Debug)]
pub(crate) struct IndexFile {
    growing: Option<(Arc<dyn File>, Arc<IndexTail>)>,
    mapping: ArcSwapOption<Mapping>,
}

#[derive(Debug)]
struct Mapping {
    // Dropped first: once the pages are unmapped, their addresses may be reused.
    guard: GuardedMapping,
    pages: MmapRaw,
}

impl IndexFile {
    /// A file that is appended to.
    pub(crate) fn growing(file: Arc<dyn File>, tail: Arc<IndexTail>) -> Self {
        Self { growing: Some((file, tail)), mapping: ArcSwapOption::empty() }
    }

    /// A file of `len` bytes that no longer changes; it is closed once it is mapped.
    pub(crate) fn fixed(file: &dyn File, len: usize) -> io::Result<Self> {
        let mapping = if len == 0 { None } else { Some(Arc::new(map(file, len)?)) };
        Ok(Self { growing: None, mapping: ArcSwapOption::new(mapping) })
    }

    /// The file, while it is written.
    pub(crate) fn file(&self) -> Option<&Arc<dyn File>> {
        self.growing.as_ref().map(|(file, _)| file)
    }

    /// Adds bytes at `position`, the end of the index. With `can_defer`, they may stay in memory.
    pub(crate) fn append(&self, position: usize, bytes: &[u8], can_defer: bool) -> io::Result<()> {
        match &self.growing {
            _ if bytes.is_empty() && can_defer => Ok(()),
            Some((file, tail)) => tail.append(&**file, position, bytes, can_defer),
            None => Err(io::Error::other("the index is no longer written")),
        }
    }

    /// Writes the bytes that are only in memory.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.growing.as_ref().map_or(Ok(()), |(file, tail)| tail.flush(&**file))
    }

    /// Whether a page could not be read. Bytes that were read since may be zeros.
    pub(crate) fn has_faulted(&self) -> bool {
        self.mapping.load().as_ref().is_some_and(|mapping| mapping.guard.has_faulted())
    }

    /// The first `len` bytes, which must have been appended and must not be truncated (see
    /// [`IndexBytes::mapped`]).
    pub(crate) fn bytes(&self, len: usize) -> io::Result<IndexBytes> {
        let tail = self.growing.as_ref().map_or(&IndexTail::default(), |(_, tail)| tail).up_to(len);
        if tail.start + tail.as_slice().len() < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(IndexBytes { mapping: self.mapping_of(tail.start)?, tail })
    }

    fn mapping_of(&self, len: usize) -> io::Result<Option<Arc<Mapping>>> {
        if len == 0 {
            return Ok(None);
        }
        if let Some(mapping) = self.mapping.load_full()
            && mapping.pages.len() >= len
        {
            return Ok(Some(mapping));
        }
        let Some(file) = self.file() else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        // Two readers may both map the file; the mapping that is not stored is dropped with its
        // reader.
        let mapping = Arc::new(map(&**file, (len * 2).next_power_of_two().max(GROWING_MAPPING_BYTES_MIN))?);
        self.mapping.store(Some(mapping.clone()));
        Ok(Some(mapping))
    }
}

fn map(file: &dyn File, len: usize) -> io::Result<Mapping> {
    let pages = MmapOptions::new().len(len).map_raw_read_only(&file.as_fd())?;
    Ok(Mapping { guard: GuardedMapping::new(pages.as_ptr() as usize, pages.len())?, pages })
}

/// The published part of an index: that of its mapped file, and then its tail. Keeps the mapping alive.
#[derive(Debug)]
pub(crate) struct IndexBytes {
    mapping: Option<Arc<Mapping>>,
    tail: TailBytes,
}

impl IndexSlice for IndexBytes {
    fn byte_len(&self) -> usize {
        self.len()
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        match at.checked_sub(self.tail.start) {
            Some(at) => self.tail.as_slice().field(at),
            None => self.mapped().field(at),
        }
    }
}

impl IndexBytes {
    pub(crate) fn len(&self) -> usize {
        self.tail.start + self.tail.as_slice().len()
    }

    /// The last bytes, which the file may lack.
    pub(crate) fn unwritten(&self) -> &[u8] {
        self.tail.as_slice()
    }

    fn mapped(&self) -> &[u8] {
        let len = self.tail.start;
        let Some(mapping) = &self.mapping else {
            return &[];
        };
        assert!(len <= mapping.pages.len(), "an index is read past its mapping");
        // SAFETY: the pointer is valid for `len` bytes, because
        // - the mapping is at least that long (asserted) and lives as long as `self`;
        // - the file is at least that long: published bytes before the tail are written
        //   (segment/mod.rs), or were in the file when it was opened, and a file that may be
        //   mapped is never shortened: truncation renames a new file over it (log/truncate.rs) and
        //   deletion unlinks it, both of which leave this inode as it is;
        // - the bytes do not change: an index is only appended to, at positions past every
        //   published length. Pages past the end of the file are never part of the slice. If the
        //   disk cannot read a page, or another process has truncated the file, the page becomes
        //   zeros (`fault`), and the reader must check `has_faulted` afterwards.
        unsafe { std::slice::from_raw_parts(mapping.pages.as_ptr(), len) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_page_reads_as_zeros_and_is_flagged() {
        let file = tempfile::tempfile().unwrap();
        crate::fs::write_all_at(&file, &[7; 16 << 10], 0).unwrap();
        for _ in 0..3 {
            let index = IndexFile::fixed(&file, 16 << 10).unwrap();
            let bytes = index.bytes(16 << 10).unwrap();
            let bytes = bytes.mapped();
            file.set_len(4 << 10).unwrap();
            assert_eq!((bytes[0], index.has_faulted()), (7, false));
            assert_eq!((bytes[5 << 10], bytes[9 << 10], index.has_faulted()), (0, 0, true));
            file.set_len(16 << 10).unwrap();
        }
    }
}
