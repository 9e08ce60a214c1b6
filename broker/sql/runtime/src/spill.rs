//! The file for a stage's cold state. It is an unnamed file in the data directory, so it disappears
//! however the broker exits.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use leat_pipeline::operator::SpillStore;
use leat_storage::fs::io_proxy;
use rustix::fs::{FallocateFlags, fallocate};

/// The size of the checksum at the start of each extent.
const CRC_BYTES: u64 = 4;
/// Extents are aligned to this, because a file system frees only whole blocks.
const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct SpillFile {
    directory: PathBuf,
    /// None until something is spilled.
    file: Option<Arc<File>>,
    end: u64,
    /// The total size of the extents in use.
    used_bytes: u64,
    /// The size and position of each free extent before the end. They are reused, since parts of a
    /// state may be spilled and reloaded for months.
    free_extents: BTreeSet<(u64, u64)>,
}

impl SpillFile {
    pub(super) fn new(directory: PathBuf) -> SpillFile {
        SpillFile { directory, file: None, end: 0, used_bytes: 0, free_extents: BTreeSet::new() }
    }

    /// The size and position of the smallest free extent that is large enough, or of a new one at
    /// the end of the file.
    fn find_extent(&self, size: u64) -> (u64, u64) {
        self.free_extents.range((size, 0)..).next().copied().unwrap_or((size, self.end))
    }

    /// Allocates a free extent, or a part of it.
    fn allocate(&mut self, (free_bytes, position): (u64, u64), size: u64) {
        if !self.free_extents.remove(&(free_bytes, position)) {
            self.end += size;
        }
        if free_bytes > size {
            self.free_extents.insert((free_bytes - size, position + size));
        }
        self.used_bytes += size;
    }
}

/// The extent size needed for `len` bytes.
fn extent_size(len: usize) -> u64 {
    (CRC_BYTES + len as u64).next_multiple_of(BLOCK_BYTES)
}

impl SpillStore for SpillFile {
    fn put(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let (free, position) = self.find_extent(extent_size(bytes.len()));
        let file = match &self.file {
            Some(file) => file,
            None => {
                let directory = self.directory.clone();
                self.file.insert(Arc::new(io_proxy::run(move || tempfile::tempfile_in(directory))?))
            }
        };
        let (file, checksummed) = (file.clone(), [&crc32fast::hash(bytes).to_be_bytes(), bytes].concat());
        io_proxy::run(move || file.write_all_at(&checksummed, position))?;
        self.allocate((free, position), extent_size(bytes.len()));
        Ok(position)
    }

    fn read(&self, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let (mut crc, mut bytes) = ([0; CRC_BYTES as usize], vec![0; len]);
        file.read_exact_at(&mut crc, position)?;
        file.read_exact_at(&mut bytes, position + CRC_BYTES)?;
        if crc32fast::hash(&bytes) != u32::from_be_bytes(crc) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch in spilled state"));
        }
        Ok(bytes)
    }

    fn free(&mut self, position: u64, len: usize) {
        let Some(file) = self.file.clone() else { return };
        let size = extent_size(len);
        self.used_bytes -= size;
        // If this fails, the disk space stays allocated until the extent is reused or nothing is
        // spilled any more.
        let freed = if self.used_bytes == 0 {
            (self.end, self.free_extents) = (0, BTreeSet::new());
            io_proxy::run(move || file.set_len(0))
        } else {
            self.free_extents.insert((size, position));
            let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            io_proxy::run(move || fallocate(&*file, hole, position, size).map_err(io::Error::from))
        };
        if let Err(error) = freed {
            tracing::debug!(%error, "could not free the disk space of spilled state");
        }
    }

    fn new_sibling(&self) -> Box<dyn SpillStore> {
        Box::new(SpillFile::new(self.directory.clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn spilled_bytes_are_read_back_and_use_no_space_once_freed() {
        let directory = tempfile::tempdir().unwrap();
        let mut spill = SpillFile::new(directory.path().to_owned());
        let large = vec![7; 1 << 20];
        let positions = [&large[..], b"small", b""].map(|bytes| (spill.put(bytes).unwrap(), bytes));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "the file is unnamed");
        for (position, bytes) in positions {
            assert_eq!(spill.read(position, bytes.len()).unwrap(), bytes);
        }
        let blocks = |spill: &SpillFile| spill.file.as_ref().unwrap().metadata().unwrap().blocks();
        let before = blocks(&spill);
        spill.free(positions[0].0, large.len());
        assert!(blocks(&spill) < before / 2, "{} of {before}", blocks(&spill));
        assert_eq!(spill.read(positions[1].0, 5).unwrap(), b"small");
        positions[1..].iter().for_each(|(position, bytes)| spill.free(*position, bytes.len()));
        assert_eq!((blocks(&spill), spill.end), (0, 0));
    }

    #[test]
    fn freed_extents_are_reused() {
        let directory = tempfile::tempdir().unwrap();
        let mut spill = SpillFile::new(directory.path().to_owned());
        let mut live_parts: Vec<(u64, u8, usize)> = Vec::new();
        for at in 0..2_000usize {
            let (byte, len) = (at as u8, 1 + at * 7_919 % 50_000);
            live_parts.push((spill.put(&vec![byte; len]).unwrap(), byte, len));
            if live_parts.len() > 10 {
                let (position, byte, len) = live_parts.swap_remove(at * 31 % 10);
                assert_eq!(spill.read(position, len).unwrap(), vec![byte; len]);
                spill.free(position, len);
            }
        }
        assert!(spill.end < 4_000_000, "{} bytes for ten parts", spill.end);
    }

    #[test]
    fn corruption_on_disk_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let mut spill = SpillFile::new(directory.path().to_owned());
        let position = spill.put(b"abc").unwrap();
        spill.file.as_ref().unwrap().write_all_at(b"x", position + CRC_BYTES).unwrap();
        assert_eq!(spill.read(position, 3).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert!(spill.read(position, 4).is_err(), "beyond its end");
    }
}
