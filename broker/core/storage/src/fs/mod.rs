//! A thin file system trait, so that tests can inject power loss, torn writes and full disks.
//!
//! [`RealFs`] adds one virtual call to each system call. Positions are always explicit: files have
//! no cursor, so a partial write is overwritten by the next one.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

pub(crate) mod direct;
pub mod fault;
mod fenced;
pub mod io_proxy;
pub mod permissions;
mod real;
mod reclaim;

pub use fault::FaultFs;
pub(crate) use fenced::FencedFs;
pub use real::RealFs;

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Must exist; reads only.
    Read,
    /// Must exist; reads and writes.
    Write,
    /// Reads and writes; created if missing, contents preserved otherwise.
    Create,
    /// Reads and writes; truncated if it exists.
    Replace,
}

/// A directory entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    pub is_dir: bool,
}

/// Size and timestamps of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    pub len: u64,
    /// Modification time in ms since the Unix epoch.
    pub modified_ms: i64,
    /// Identifies a file across renames but not copies: the creation time in ns, or the inode
    /// number if the file system records no creation time. The time is preferred because some file
    /// systems renumber inodes at each mount.
    pub birth_time: u64,
}

/// Total and free space of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    /// Bytes available to this user.
    pub free: u64,
}

/// Operations on paths.
pub trait Fs: Debug + Send + Sync {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>>;
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    /// Lists a directory, in no particular order. A name that is not UTF-8 is not Leat's: it is
    /// returned with replacement characters and cannot be opened.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a hard link.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory inside a data directory, with its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Creates a data directory, or restricts an existing one: see [`permissions`].
    fn create_private_dir(&self, path: &Path) -> io::Result<()>;
    /// Space on the disk that holds a directory.
    fn disk_space(&self, directory: &Path) -> io::Result<DiskSpace>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns an id that changes with each boot of the machine and each mount of the directory's
    /// file system, since either can lose unsynced data.
    fn boot_id(&self, directory: &Path) -> io::Result<String>;
}

/// Operations on an open file. Shared between a writer and readers.
pub trait File: Debug + Send + Sync {
    /// Reads up to `buffer.len()` bytes; 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Reads into the vector's spare capacity, possibly without filling it. Returns the number of
    /// bytes read, 0 at the end of the file.
    fn read_into_spare(&self, bytes: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        let before = bytes.len();
        bytes.resize(bytes.capacity(), 0);
        let read = self.read_at(&mut bytes[before..], position);
        bytes.truncate(before + *read.as_ref().unwrap_or(&0));
        read
    }
    /// Writes some of `slices` at `position`; a short write is not an error.
    fn write_vectored_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    fn stat(&self) -> io::Result<Stat>;
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Makes the contents durable, along with the metadata needed to retrieve them.
    fn sync_data(&self) -> io::Result<()>;
    /// Allocates this many bytes on the disk without writing them. Fails if the file system can't.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Drops the file from the page cache, so that reads return what is on disk. The caller must
    /// have exclusive use of the file.
    fn drop_page_cache(&self) -> io::Result<()>;
    /// Lets later writes bypass the page cache, if the file system can. They must be aligned blocks.
    fn write_directly(&self) {}
    /// Returns the file descriptor, for `sendfile` and for mapping.
    fn as_fd(&self) -> BorrowedFd<'_>;
}

/// Reads exactly `buffer.len()` bytes or fails with `UnexpectedEof`.
pub(crate) fn read_exact_at(file: &dyn File, mut buffer: &mut [u8], mut position: u64) -> io::Result<()> {
    while !buffer.is_empty() {
        let read = read_some_at(file, buffer, position)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buffer = &mut buffer[read..];
        position += read as u64;
    }
    Ok(())
}

/// Reads exactly `len` bytes into a new vector, without zeroing it first.
pub(crate) fn read_to_vec(file: &dyn File, len: usize, position: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let position = position + bytes.len() as u64;
        match file.read_into_spare(&mut bytes, position) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
            _ => {}
        }
    }
    // A vector's capacity may exceed the requested one.
    bytes.truncate(len);
    Ok(bytes)
}

/// Reads until `buffer` is full or the file ends; returns how much was read.
pub(crate) fn read_full_at(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        let read = read_some_at(file, &mut buffer[filled..], position + filled as u64)?;
        if read == 0 {
            break;
        }
        filled += read;
    }
    Ok(filled)
}

fn read_some_at(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    loop {
        match file.read_at(buffer, position) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            other => return other,
        }
    }
}

/// Writes all of `bytes`, or fails with some of it written.
pub(crate) fn write_all_at(file: &dyn File, bytes: &[u8], position: u64) -> io::Result<()> {
    write_all_vectored_at(file, &mut [IoSlice::new(bytes)], position)
}

/// Like [`write_all_at`] for several slices, in as few calls as the kernel allows (1,024 slices
/// each).
pub(crate) fn write_all_vectored_at(
    file: &dyn File,
    mut slices: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    const SLICES_MAX: usize = 1024;
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        let count = slices.len().min(SLICES_MAX);
        match file.write_vectored_at(&slices[..count], position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut slices, written);
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}
