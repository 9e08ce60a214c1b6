//! Writes to a temporary file without filling its volume, which can also hold a broker's logs.

use std::fs::File;
use std::io::{self, Write};

const CHECK_INTERVAL_BYTES: usize = 1 << 20;
/// A tenth of the volume stays free, but no more than this.
const RESERVED_BYTES_MAX: u64 = 2 << 30;

pub(crate) struct Spool<'a> {
    file: &'a File,
    unchecked_bytes: usize,
}

impl<'a> Spool<'a> {
    pub(crate) fn new(file: &'a File) -> Self {
        Spool { file, unchecked_bytes: 0 }
    }
}

impl Write for Spool<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unchecked_bytes >= CHECK_INTERVAL_BYTES {
            let volume = rustix::fs::fstatvfs(self.file)?;
            let reserved = (volume.f_blocks.saturating_mul(volume.f_frsize) / 10).min(RESERVED_BYTES_MAX);
            if volume.f_bavail.saturating_mul(volume.f_frsize) < reserved {
                let reason = format!("less than {} MiB of its volume would stay free", reserved >> 20);
                return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
            }
            self.unchecked_bytes = 0;
        }
        let written = self.file.write(&bytes[..bytes.len().min(CHECK_INTERVAL_BYTES)])?;
        self.unchecked_bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
