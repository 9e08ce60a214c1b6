//! Stream rows of a join that arrived before its table was loaded. They are not needed until then,
//! and are then all read in arrival order. So they are stored in large chunks, which can be
//! spilled. `SpillableSlices` holds the chunks, although they are not time ranges.

use super::waiting_rows::estimated_row_bytes;
use crate::panes::Key;
use crate::partial::ShuffledRow;
use crate::spill::{self, SpillableSlices};
use crate::{SpillStore, StageError};
use leat_plan::AggregateCall;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_len};

/// Rows per chunk, which is the unit of spilling.
const ROWS_PER_CHUNK: usize = 256;

#[derive(Debug)]
pub(super) struct BootstrapBuffer {
    row_count: usize,
    /// The rows in arrival order, [`ROWS_PER_CHUNK`] in each chunk.
    chunks: SpillableSlices<usize, RowChunk>,
}

#[derive(Debug, Default)]
struct RowChunk {
    rows: Vec<(Key, ShuffledRow)>,
    bytes: usize,
}

impl BootstrapBuffer {
    pub(super) fn new() -> BootstrapBuffer {
        BootstrapBuffer { row_count: 0, chunks: SpillableSlices::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.row_count
    }

    pub(super) fn push(&mut self, key: Key, row: ShuffledRow) -> Result<(), StageError> {
        let chunk = self.chunks.get_or_insert_with(self.row_count / ROWS_PER_CHUNK, &[], RowChunk::default)?;
        chunk.push(key, row);
        self.row_count += 1;
        Ok(())
    }

    /// Removes and returns the rows of the oldest chunk; `None` if none are left. No rows are added
    /// after the first call.
    pub(super) fn pop_chunk(&mut self) -> Result<Option<Vec<(Key, ShuffledRow)>>, StageError> {
        let Some(first) = self.chunks.first_key() else { return Ok(None) };
        let rows = self.chunks.remove(first, &[])?.unwrap_or_default().rows;
        self.row_count = self.row_count.saturating_sub(rows.len());
        Ok(Some(rows))
    }

    pub(super) fn bytes(&self) -> usize {
        self.chunks.bytes()
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.chunks.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.chunks.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        let newest = self.row_count / ROWS_PER_CHUNK;
        self.chunks.spill(bytes_max, |chunk| *chunk == newest);
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_len(out, self.row_count);
        self.chunks.encode(|_, rows| put_bytes(out, rows))
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.row_count = reader.len()?;
        for chunk in 0..self.row_count.div_ceil(ROWS_PER_CHUNK) {
            self.chunks.restore(chunk, reader.bytes()?);
        }
        Ok(())
    }
}

impl RowChunk {
    fn push(&mut self, key: Key, row: ShuffledRow) {
        self.bytes += key.len() + size_of::<Key>() + estimated_row_bytes(&row);
        self.rows.push((key, row));
    }
}

impl spill::SliceState for RowChunk {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for (key, row) in &self.rows {
            put_bytes(out, key);
            row.encode(out);
        }
    }

    fn decode(_: &[AggregateCall], reader: &mut Reader<'_>) -> Result<RowChunk, CorruptState> {
        let mut chunk = RowChunk::default();
        while !reader.is_empty() {
            chunk.push(reader.bytes()?.into(), ShuffledRow::decode(reader)?);
        }
        Ok(chunk)
    }
}
