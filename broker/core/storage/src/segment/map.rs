//! Read-only mappings of index files.
//!
//! Never maps a `.log`, never writes through a mapping, never reads past a length that its caller
//! knows to be written.
#![expect(unsafe_code, reason = "reading a mapping without building a slice over pages past the end of the file")]

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use memmap2::{MmapOptions, MmapRaw};

pub(crate) use super::fault::fault_count;

use super::fault::GuardedMapping;
use crate::fs::File;

/// Minimum mapping size for a growing file. The mapping has spare capacity, so that the file is
/// remapped only a few times.
const GROWING_MAPPING_BYTES_MIN: usize = 64 << 10;

/// An index file's mapping, plus the file itself while it is being written.
#[derive(Debug)]
pub(crate) struct IndexFile {
    file: Option<Arc<dyn File>>,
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
    pub(crate) fn growing(file: Arc<dyn File>) -> Self {
        Self { file: Some(file), mapping: ArcSwapOption::empty() }
    }

    /// A file of `len` bytes that no longer changes; it is closed once it is mapped.
    pub(crate) fn fixed(file: &dyn File, len: usize) -> io::Result<Self> {
        let mapping = if len == 0 { None } else { Some(Arc::new(map(file, len)?)) };
        Ok(Self { file: None, mapping: ArcSwapOption::new(mapping) })
    }

    /// The file, while it is written.
    pub(crate) fn file(&self) -> Option<&Arc<dyn File>> {
        self.file.as_ref()
    }

    /// Whether a page could not be read. Bytes that were read since may be zeros.
    pub(crate) fn has_faulted(&self) -> bool {
        self.mapping.load().as_ref().is_some_and(|mapping| mapping.guard.has_faulted())
    }

    /// The first `len` bytes, which must have been written and must not be truncated (see
    /// [`IndexBytes::deref`]).
    pub(crate) fn bytes(&self, len: usize) -> io::Result<IndexBytes> {
        if len == 0 {
            return Ok(IndexBytes { mapping: None, len });
        }
        if let Some(mapping) = self.mapping.load_full()
            && mapping.pages.len() >= len
        {
            return Ok(IndexBytes { mapping: Some(mapping), len });
        }
        let Some(file) = &self.file else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        // Two readers may both map the file; the mapping that is not stored is dropped with its
        // reader.
        let mapping = Arc::new(map(&**file, (len * 2).next_power_of_two().max(GROWING_MAPPING_BYTES_MIN))?);
        self.mapping.store(Some(mapping.clone()));
        Ok(IndexBytes { mapping: Some(mapping), len })
    }
}

fn map(file: &dyn File, len: usize) -> io::Result<Mapping> {
    let pages = MmapOptions::new().len(len).map_raw_read_only(&file.as_fd())?;
    Ok(Mapping { guard: GuardedMapping::new(pages.as_ptr() as usize, pages.len())?, pages })
}

/// The written part of a mapped index file. Keeps the mapping alive.
#[derive(Debug)]
pub(crate) struct IndexBytes {
    mapping: Option<Arc<Mapping>>,
    len: usize,
}

impl Deref for IndexBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let Some(mapping) = &self.mapping else {
            return &[];
        };
        assert!(self.len <= mapping.pages.len(), "an index is read past its mapping");
        // SAFETY: the pointer is valid for `len` bytes, because
        // - the mapping is at least that long (asserted) and lives as long as `self`;
        // - the file is at least that long: lengths are published after the bytes are written
        //   (segment/mod.rs), or taken from the file when it is opened, and a file that may be
        //   mapped is never shortened: truncation renames a new file over it (log/truncate.rs) and
        //   deletion unlinks it, both of which leave this inode as it is;
        // - the bytes do not change: an index is only appended to, at positions past every
        //   published length. Pages past the end of the file are never part of the slice. If the
        //   disk cannot read a page, or another process has truncated the file, the page becomes
        //   zeros (`fault`), and the reader must check `has_faulted` afterwards.
        unsafe { std::slice::from_raw_parts(mapping.pages.as_ptr(), self.len) }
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
            file.set_len(4 << 10).unwrap();
            assert_eq!((bytes[0], index.has_faulted()), (7, false));
            assert_eq!((bytes[5 << 10], bytes[9 << 10], index.has_faulted()), (0, 0, true));
            file.set_len(16 << 10).unwrap();
        }
    }
}
