//! A fixed part of a file. Each pass reads the same bytes, even if the file grows meanwhile.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A reader of a range of bytes. A clone has its own position.
#[derive(Clone, Debug)]
pub(crate) struct FileRange {
    file: Arc<File>,
    start: u64,
    length: u64,
}

impl FileRange {
    pub(crate) fn new(file: Arc<File>, start: u64, length: u64) -> Self {
        FileRange { file, start, length }
    }

    /// The number of unread bytes.
    pub(crate) fn remaining(&self) -> u64 {
        self.length
    }

    /// A part of the unread bytes; `None` if it reaches beyond them.
    pub(super) fn slice(&self, offset: u64, length: u64) -> Option<FileRange> {
        let is_within = offset.checked_add(length)? <= self.length;
        is_within.then(|| FileRange::new(self.file.clone(), self.start + offset, length))
    }

    /// Skips at most `count` bytes.
    pub(super) fn advance(&mut self, count: u64) {
        let count = count.min(self.length);
        self.start += count;
        self.length -= count;
    }

    /// Reads the range into memory. The caller limits its length.
    pub(super) fn read_all(mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.length).map_err(io::Error::other)?];
        self.read_exact(&mut bytes).map(|()| bytes)
    }
}

impl Read for FileRange {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let wanted = into.len().min(usize::try_from(self.length).unwrap_or(usize::MAX));
        let count = self.file.read_at(&mut into[..wanted], self.start)?;
        if count == 0 && wanted > 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file was truncated while it was read"));
        }
        self.advance(count as u64);
        Ok(count)
    }
}
