//! A log's access to the file system, which ends when the log gives up its directory.
//!
//! Checkpoints, compaction and index rebuilds run on other threads and address files by path. The
//! same paths may soon belong to another log: a recreated topic, or a snapshot from the leader.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;

use super::{DiskSpace, Entry, File, Fs, Mode, Stat};

/// Forwards to another file system. Once fenced, it still reads, but changes no path.
#[derive(Debug)]
pub(crate) struct FencedFs {
    inner: Arc<dyn Fs>,
    is_fenced: RwLock<bool>,
}

impl FencedFs {
    pub(crate) fn new(inner: Arc<dyn Fs>) -> Arc<Self> {
        Arc::new(Self { inner, is_fenced: RwLock::new(false) })
    }

    /// Waits for the changes in progress, and rejects later ones. Returns the underlying file system.
    pub(crate) fn fence(&self) -> Arc<dyn Fs> {
        *self.is_fenced.write() = true;
        self.inner.clone()
    }

    fn change<T>(&self, change: impl FnOnce(&dyn Fs) -> io::Result<T>) -> io::Result<T> {
        let is_fenced = self.is_fenced.read();
        if *is_fenced {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the log was deleted or replaced"));
        }
        change(&*self.inner)
    }
}

impl Fs for FencedFs {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        match mode {
            // Readers reopen the active segment in the writer's mode.
            Mode::Read | Mode::Write => self.inner.open(path, mode),
            Mode::Create | Mode::Replace => self.change(|fs| fs.open(path, mode)),
        }
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.inner.stat(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|fs| fs.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|fs| fs.link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(|fs| fs.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.change(|fs| fs.remove_dir(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(|fs| fs.create_dir_all(path))
    }

    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        self.change(|fs| fs.create_private_dir(path))
    }

    fn disk_space(&self, directory: &Path) -> io::Result<DiskSpace> {
        self.inner.disk_space(directory)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn boot_id(&self, directory: &Path) -> io::Result<String> {
        self.inner.boot_id(directory)
    }
}
