//! The reserve: a preallocated file that is removed when the disk fills up. To delete records, the
//! broker writes a log entry and a checkpoint, which would otherwise fail on a full disk like any
//! other write.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::{DiskSpace, Mode};
use crate::ownership;

/// Maximum size of the reserve: enough for the writes in flight when the disk fills up.
const RESERVE_BYTES_MAX: u64 = 64 << 20;
/// The reserve takes at most 1/`DISK_FRACTION` of the disk.
const DISK_FRACTION: u64 = 16;

impl DiskSpace {
    fn reserve_bytes(&self) -> u64 {
        (self.total / DISK_FRACTION).min(RESERVE_BYTES_MAX)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Reserve {
    path: OnceLock<PathBuf>,
    released: AtomicBool,
    /// There was no space for the file, even if the disk does not count as full.
    is_missing: AtomicBool,
}

impl Env {
    /// Allocates the reserve in a data directory. If there is too little space for it, the disk
    /// counts as full only if the free space is less than the reserve's size.
    pub(crate) fn init_reserve(&self, directory: &Path) {
        // A process has only one data directory.
        let _ = self.reserve.path.set(directory.join("reserve"));
        self.reserve.released.store(true, Ordering::Release);
        self.refill_reserve();
        if self.fs.disk_space(directory).is_ok_and(|space| space.free >= space.reserve_bytes()) {
            self.reserve.released.store(false, Ordering::Release);
        }
    }

    /// Frees the reserve; call this when the disk is full. Returns false if there is nothing to
    /// free.
    pub fn release_reserve(&self) -> bool {
        let Some(path) = self.reserve.path.get().filter(|_| !self.reserve.released.swap(true, Ordering::AcqRel)) else {
            return false;
        };
        tracing::warn!("the disk is full: until space is free, only writes that free space are accepted");
        ownership::remove(&*self.fs, path).is_ok()
    }

    /// Runs a small, essential write. If the disk is full, releases the reserve and retries once.
    pub fn with_reserve<T>(&self, mut write: impl FnMut() -> Result<T>) -> Result<T> {
        match write() {
            Err(error) if error.is_full() && self.release_reserve() => write(),
            result => result,
        }
    }

    /// Whether the reserve is released, which means that the disk is full. If so, only writes that
    /// free space are allowed.
    pub fn is_reserve_released(&self) -> bool {
        self.reserve.released.load(Ordering::Acquire)
    }

    /// Whether a follower can write records. On a full disk, records can use half of the reserve,
    /// because an entry that deletes records may follow them in the log. The other half is for
    /// metadata and checkpoints.
    pub fn has_space_for_records(&self) -> bool {
        let Some(directory) = self.reserve.path.get().and_then(|path| path.parent()) else { return true };
        !self.is_reserve_released()
            || self.fs.disk_space(directory).is_ok_and(|space| space.free >= space.reserve_bytes() / 2)
    }

    /// Whether [`Env::refill_reserve`] has anything to do.
    pub fn needs_reserve(&self) -> bool {
        self.is_reserve_released() || self.reserve.is_missing.load(Ordering::Acquire)
    }

    /// Allocates the reserve again if enough space is free.
    pub fn refill_reserve(&self) {
        let Some(path) = self.reserve.path.get().filter(|_| self.needs_reserve()) else { return };
        let result = self.refill(path);
        self.reserve.is_missing.store(result.as_ref().map_or_else(Error::is_full, |exists| !exists), Ordering::Release);
        match result {
            Ok(true) => self.reserve.released.store(false, Ordering::Release),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot reserve space on this disk");
                self.reserve.released.store(false, Ordering::Release);
            }
        }
    }

    fn refill(&self, path: &Path) -> Result<bool> {
        let directory = path.parent().unwrap_or(path);
        let space = self.fs.disk_space(directory).map_err(|e| Error::io("measure", directory, e))?;
        let bytes = space.reserve_bytes();
        let file = self.fs.open(path, Mode::Create).map_err(|e| Error::io("open", path, e))?;
        let allocated = file.stat().map_err(|e| Error::io("stat", path, e))?.len;
        // The same amount must remain free, or the next write would immediately consume the
        // reserve.
        if allocated < bytes && space.free < 2 * bytes {
            ownership::remove(&*self.fs, path)?;
            return Ok(false);
        }
        match file.allocate(bytes) {
            Ok(()) => Ok(true),
            Err(e) => {
                ownership::remove(&*self.fs, path)?;
                Err(Error::io("reserve", path, e))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs a file system with fallocate and free space"]
    fn the_reserve_is_released_once_and_refilled() {
        let temp = tempfile::tempdir().unwrap();
        let env = Env::default();
        env.init_reserve(temp.path());
        let path = temp.path().join("reserve");
        assert!(!env.is_reserve_released() && std::fs::metadata(&path).unwrap().len() > 0);
        assert!(env.release_reserve() && env.is_reserve_released() && !path.exists());
        assert!(!env.release_reserve(), "the reserve is released only once");
        env.refill_reserve();
        assert!(!env.is_reserve_released() && path.exists());
    }
}
