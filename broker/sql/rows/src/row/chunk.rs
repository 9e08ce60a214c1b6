//! Consecutive rows of a batch that are processed a column at a time, and selections of them.

use super::{BATCH_BYTES_MAX, BATCH_ROWS_MAX, Batch, Meta, Row};

/// A selection fits in a register, and a chunk's vectors fit in the first-level cache.
pub const CHUNK_ROWS: usize = Selection::BITS as usize;

/// Fewer rows are faster one by one.
const CHUNK_ROWS_MIN: usize = 8;

/// A field of up to this size is copied without a call.
const SHORT_FIELD_BYTES: usize = 16;

/// A bit for each row of a chunk.
pub type Selection = u64;

/// The indexes of the selected rows, in ascending order.
#[inline(always)]
pub fn indexes(mut selection: Selection) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = std::num::NonZero::new(selection)?.trailing_zeros() as usize;
        selection &= selection - 1;
        Some(index)
    })
}

#[inline(always)]
pub fn is_selected(selection: Selection, index: usize) -> bool {
    selection >> index & 1 == 1
}

/// The selected rows that satisfy a condition.
#[inline(always)]
pub fn select(selection: Selection, mut condition: impl FnMut(usize) -> bool) -> Selection {
    let mut result = 0;
    for index in indexes(selection) {
        result |= Selection::from(condition(index)) << index;
    }
    result
}

#[derive(Debug, Clone, Copy)]
pub struct Chunk<'a> {
    arity: usize,
    data: &'a [u8],
    bounds: &'a [usize],
    pub metas: &'a [Meta],
}

impl<'a> Chunk<'a> {
    #[inline(always)]
    pub fn all(self) -> Selection {
        Selection::MAX >> (CHUNK_ROWS - self.metas.len())
    }

    #[inline(always)]
    pub fn row(self, index: usize) -> Row<'a> {
        Row { data: self.data, bounds: &self.bounds[index * self.arity..][..self.arity + 1] }
    }
}

impl Batch {
    /// Up to [`CHUNK_ROWS`] rows from `first` on; `None` if there are too few to gain from columns.
    #[inline]
    pub fn chunk(&self, first: usize) -> Option<Chunk<'_>> {
        let end = self.len().min(first + CHUNK_ROWS);
        (end >= first + CHUNK_ROWS_MIN).then(|| Chunk {
            arity: self.arity,
            data: &self.data,
            bounds: &self.bounds[first * self.arity..=end * self.arity],
            metas: &self.metas[first..end],
        })
    }

    /// Appends up to `count` rows until the batch is full, and returns their number. `write` gets a
    /// row's index, appends its fields, and sets where each ends. [`Batch::finish_rows`] must follow.
    #[inline(always)]
    pub fn write_rows(&mut self, count: usize, mut write: impl FnMut(usize, &mut Vec<u8>, &mut [usize])) -> usize {
        let (first_bound, mut written) = (self.bounds.len(), 0);
        let count = count.min(BATCH_ROWS_MAX.saturating_sub(self.len()));
        self.bounds.resize(first_bound + count * self.arity, 0);
        for ends in self.bounds[first_bound..].chunks_exact_mut(self.arity.max(1)) {
            if self.data.len() >= BATCH_BYTES_MAX {
                break;
            }
            write(written, &mut self.data, ends);
            written += 1;
        }
        self.bounds.truncate(first_bound + written * self.arity);
        written
    }

    /// Completes the rows of [`Batch::write_rows`].
    #[inline(always)]
    pub fn finish_rows(&mut self, metas: impl Iterator<Item = Meta>) {
        self.metas.extend(metas);
        debug_assert_eq!(self.bounds.len(), self.len() * self.arity + 1);
        self.check_size();
    }

    /// Appends some columns of the selected rows, none of them more than `copies` times. Does nothing
    /// and returns false if the batch could be full before the chunk's last row.
    pub fn gather(&mut self, chunk: Chunk<'_>, selection: Selection, columns: &[usize], copies: usize) -> bool {
        let mut end = self.data.len();
        let end_max = end + copies * (chunk.bounds[chunk.bounds.len() - 1] - chunk.bounds[0]);
        let is_valid = columns.len() == self.arity && columns.iter().all(|&column| column < chunk.arity);
        if !is_valid || end_max >= BATCH_BYTES_MAX || self.len() + chunk.metas.len() > BATCH_ROWS_MAX {
            return false;
        }
        let first_bound = self.bounds.len();
        self.data.resize(end_max + SHORT_FIELD_BYTES, 0);
        self.bounds.resize(first_bound + selection.count_ones() as usize * self.arity, 0);
        let data = self.data.as_mut_slice();
        for (index, ends) in indexes(selection).zip(self.bounds[first_bound..].chunks_exact_mut(self.arity.max(1))) {
            let bounds = &chunk.bounds[index * chunk.arity..];
            for (field_end, &column) in ends.iter_mut().zip(columns) {
                let (len, field) = (bounds[column + 1] - bounds[column], &chunk.data[bounds[column]..]);
                match (data[end..].first_chunk_mut::<SHORT_FIELD_BYTES>(), field.first_chunk()) {
                    (Some(target), Some(source)) if len <= SHORT_FIELD_BYTES => *target = *source,
                    _ => data[end..][..len].copy_from_slice(&field[..len]),
                }
                end += len;
                *field_end = end;
            }
        }
        self.data.truncate(end);
        if selection == chunk.all() {
            self.metas.extend_from_slice(chunk.metas);
        } else {
            self.metas.extend(indexes(selection).map(|index| chunk.metas[index]));
        }
        true
    }
}
