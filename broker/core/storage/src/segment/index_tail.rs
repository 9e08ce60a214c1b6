//! The last entries of a growing index, which a busy broker has not written to the file yet. A write
//! of four bytes costs almost as much as that of the batch.
//!
//! Only appends that are meant for the journal leave a tail, and every sync of the segment writes it.
//! Unless that write fails, the journal has each acknowledged frame that the indexes lack.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Segment;
use super::index::{ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use super::indexer::IndexerState;
use crate::error::{Error, Result};
use crate::fs::{self, File};

/// A multiple of each index's entry size.
pub(crate) const CAPACITY: usize = 240;

/// Readers copy the tail, and never wait for a write. Changes must not be concurrent.
#[derive(Debug, Default)]
pub(crate) struct IndexTail(Mutex<TailBytes>);

#[derive(Debug, Clone, Copy)]
pub(super) struct TailBytes {
    /// The position in the file, unless the tail is empty.
    pub(super) start: usize,
    len: usize,
    bytes: [u8; CAPACITY],
}

impl Default for TailBytes {
    fn default() -> Self {
        Self { start: 0, len: 0, bytes: [0; CAPACITY] }
    }
}

impl TailBytes {
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl IndexTail {
    /// What the file lacks of the index's first `len` bytes. It has all bytes before `start`.
    pub(super) fn up_to(&self, len: usize) -> TailBytes {
        let mut tail = *self.0.lock();
        tail.start = if tail.len == 0 { len } else { tail.start.min(len) };
        tail.len = tail.len.min(len - tail.start);
        tail
    }

    fn is_empty(&self) -> bool {
        self.0.lock().len == 0
    }

    /// Adds bytes at `position`, the end of the index. Without `can_defer`, it leaves no tail. After an
    /// error, the tail is unchanged.
    pub(super) fn append(&self, file: &dyn File, position: usize, bytes: &[u8], can_defer: bool) -> io::Result<()> {
        let mut tail = self.0.lock();
        let (start, len) = (position - tail.len, tail.len);
        if can_defer && let Some(spare) = tail.bytes.get_mut(len..len + bytes.len()) {
            spare.copy_from_slice(bytes);
            (tail.start, tail.len) = (start, len + bytes.len());
            return Ok(());
        }
        let copy = *tail;
        drop(tail);
        fs::write_all_vectored_at(file, &mut [copy.as_slice(), bytes].map(io::IoSlice::new), start as u64)?;
        self.0.lock().len = 0;
        Ok(())
    }

    pub(super) fn flush(&self, file: &dyn File) -> io::Result<()> {
        let TailBytes { start, len, .. } = *self.0.lock();
        self.append(file, start + len, &[], false)
    }

    /// Shortens the index to `len` bytes. Returns how many of them belong in the file.
    fn truncate(&self, len: usize) -> usize {
        let tail = self.up_to(len);
        *self.0.lock() = tail;
        tail.start
    }
}

impl Segment {
    /// Writes the tails of the indexes. Any thread can call this, but not during its own append.
    pub(crate) fn flush_indexes(self: &Arc<Self>) -> Result<()> {
        if self.index_tails.lock().iter().flatten().all(|tail| tail.is_empty()) || !self.owns_files() {
            return Ok(());
        }
        let _writing = self.repair.writer_state.lock();
        let files = self.open()?;
        self.while_owning_files(|| {
            let mut indexes = files.indexes().into_iter();
            indexes.try_for_each(|(kind, index)| index.flush().map_err(|e| Error::io("write", &self.path(kind), e)))
        })
    }

    /// Drops what a failed append has added to the tails. Returns the lengths that the files should
    /// have, in the order of [`SegmentFiles::indexes`](super::SegmentFiles::indexes).
    pub(crate) fn truncate_index_tails(&self, state: &IndexerState) -> [usize; 3] {
        let counts = [
            (state.index, OFFSET_INDEX_ENTRY_LEN),
            (state.timeindex, TIME_INDEX_ENTRY_LEN),
            (state.entries, ENTRY_LEN),
        ];
        let mut lens = counts.map(|(count, entry_len)| count as usize * entry_len);
        for (len, tail) in lens.iter_mut().zip(self.index_tails.lock().iter().flatten()) {
            *len = tail.truncate(*len);
        }
        lens
    }
}
