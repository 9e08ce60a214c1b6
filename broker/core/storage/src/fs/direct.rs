//! I/O with `O_DIRECT`: reads return what the device holds, and nothing enters the page cache.

use std::io;

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

use super::{File, read_some_at};

/// A multiple of the logical block size of common devices.
const ALIGNMENT: usize = 4096;

/// Makes all reads and writes of an open file direct, if its file system supports that.
pub(crate) fn enable(file: &dyn File) {
    if let Err(error) = set_direct(file, true) {
        tracing::debug!(%error, "direct I/O is unavailable; using the page cache");
    }
}

fn set_direct(file: &dyn File, is_direct: bool) -> io::Result<()> {
    let mut flags = fcntl_getfl(file.as_fd())?;
    flags.set(OFlags::DIRECT, is_direct);
    Ok(fcntl_setfl(file.as_fd(), flags)?)
}

/// Like [`super::read_exact_at`], with the alignment that direct I/O requires.
pub(crate) fn read_exact_at(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<()> {
    let skipped = (position % ALIGNMENT as u64) as usize;
    let len = (skipped + buffer.len()).next_multiple_of(ALIGNMENT);
    let mut memory = Vec::new();
    let blocks = aligned(&mut memory, len);
    match read_some_at(file, blocks, position - skipped as u64) {
        Ok(read) if read >= skipped + buffer.len() => {
            buffer.copy_from_slice(&blocks[skipped..skipped + buffer.len()]);
            Ok(())
        }
        Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
        // The read was short, or the device has larger blocks.
        _ => set_direct(file, false).and_then(|()| super::read_exact_at(file, buffer, position)),
    }
}

/// Writes whole blocks from [`aligned`] memory.
pub(crate) fn write_all_at(file: &dyn File, blocks: &[u8], position: u64) -> io::Result<()> {
    match super::write_all_at(file, blocks, position) {
        // The device has larger blocks.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            set_direct(file, false).and_then(|()| super::write_all_at(file, blocks, position))
        }
        result => result,
    }
}

/// `len` aligned bytes of `memory`, which is replaced with zeros if it is too short.
pub(crate) fn aligned(memory: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if memory.len() < len + ALIGNMENT {
        *memory = vec![0; len + ALIGNMENT];
    }
    let start = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    &mut memory[start..start + len]
}
