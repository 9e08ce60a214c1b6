//! The levels and values of one column chunk. A batch of rows never spans pages, and a list is
//! decoded one row at a time, since each can be huge.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{DataType, Int96};
use parquet::schema::types::ColumnDescPtr;

use super::super::block::Block;
use super::super::value::Typed;
use super::ParquetError::{self, Corrupt};
use super::limits::CheckedPages;
use super::texts::{Format, Texts};

/// The values in a batch of one column, and in those of all columns.
const BATCH_VALUES_MAX: usize = 1_024;
const TOTAL_VALUES_MAX: usize = 16_384;
/// The buffers of a longer row are released after it.
const RETAINED_VALUES_MAX: usize = 4_096;

/// A value in its physical type.
#[derive(Clone, Copy)]
pub(super) enum Stored<'a> {
    Boolean(bool),
    Integer(i64),
    Int96(&'a Int96),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// The number of optional or repeated fields, and of repeated ones, on the path to a field.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

pub(super) struct Cursor {
    decoder: Box<dyn Decoder>,
    definition_max: i16,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    is_list: bool,
    format: Option<Format>,
    pub(super) texts: Texts,
    /// Every entry of the batch is null or in `texts`.
    is_formatted: bool,
    batchable_rows: Arc<AtomicUsize>,
    batch_values_max: usize,
    /// The number of values and nulls in the batch, and up to the end of the current row.
    entry_count: usize,
    row_end: usize,
    /// These advance while the row borrows from `texts`.
    next_entry: Cell<usize>,
    next_value: Cell<usize>,
}

impl Cursor {
    pub(super) fn new(column: ColumnDescPtr, pages: CheckedPages, format: Option<Format>, column_count: usize) -> Self {
        let (definition_max, is_list) = (column.max_def_level(), column.max_rep_level() > 0);
        let batchable_rows = pages.batchable_rows.clone();
        let decoder = match get_column_reader(column, Box::new(pages)) {
            ColumnReader::BoolColumnReader(reader) => decoder(reader, |value| Stored::Boolean(*value)),
            ColumnReader::Int32ColumnReader(reader) => decoder(reader, |value| Stored::Integer(i64::from(*value))),
            ColumnReader::Int64ColumnReader(reader) => decoder(reader, |value| Stored::Integer(*value)),
            ColumnReader::Int96ColumnReader(reader) => decoder(reader, |value| Stored::Int96(value)),
            ColumnReader::FloatColumnReader(reader) => decoder(reader, |value| Stored::Float(*value)),
            ColumnReader::DoubleColumnReader(reader) => decoder(reader, |value| Stored::Double(*value)),
            ColumnReader::ByteArrayColumnReader(reader) => decoder(reader, |value| Stored::Bytes(value.data())),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => decoder(reader, |value| Stored::Bytes(value.data())),
        };
        Cursor {
            decoder,
            definition_max,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            is_list,
            format,
            texts: Texts::default(),
            is_formatted: false,
            batchable_rows,
            batch_values_max: (TOTAL_VALUES_MAX / column_count).clamp(1, BATCH_VALUES_MAX),
            entry_count: 0,
            row_end: 0,
            next_entry: Cell::new(0),
            next_value: Cell::new(0),
        }
    }

    /// Advances to the next row, and returns the number of its entries; 0 at the end.
    #[inline]
    pub(super) fn next_row(&mut self) -> Result<usize, ParquetError> {
        if self.next_entry.get() < self.row_end {
            return Err(Corrupt("the columns of a list have different lengths"));
        }
        if self.row_end == self.entry_count {
            self.decode_batch()?;
        }
        let length = if self.is_list { self.entry_count } else { self.entry_count.min(1) };
        self.row_end += length;
        Ok(length)
    }

    fn decode_batch(&mut self) -> Result<(), ParquetError> {
        reset(&mut self.definitions);
        reset(&mut self.repetitions);
        let batchable = self.batchable_rows.load(Ordering::Relaxed);
        let rows = batchable.clamp(1, self.batch_values_max);
        self.batchable_rows.store(batchable.saturating_sub(rows), Ordering::Relaxed);
        self.entry_count = self.decoder.read_rows(rows, &mut self.definitions, &mut self.repetitions)?;
        (self.row_end, self.next_entry, self.next_value) = (0, Cell::new(0), Cell::new(0));
        if let Some(format) = self.format {
            let level_max = self.definitions.iter().copied().fold(0, i16::max);
            self.is_formatted =
                self.decoder.format(format, self.batch_values_max, &mut self.texts) && level_max <= self.definition_max;
        }
        Ok(())
    }

    /// How many rows after the current one [`Cursor::read_cells`] can take.
    pub(super) fn formatted_rows(&self) -> usize {
        if self.is_formatted { self.entry_count - self.row_end } else { 0 }
    }

    /// Consumes rows of a column that is not nested, and sets their cells from `first_cell` down.
    pub(super) fn read_cells(&mut self, rows: usize, block: &mut Block, first_cell: usize) {
        // A required column has no levels.
        let levels = self.definitions.get(self.row_end..self.row_end + rows).unwrap_or_default();
        let nulls = levels.iter().filter(|&&level| level < self.definition_max).count();
        let values = self.next_value.get()..self.next_value.get() + rows - nulls;
        self.row_end += rows;
        self.next_entry.set(self.row_end);
        self.next_value.set(values.end);
        let cells = block.cells[first_cell..].chunks_mut(block.names.len()).map(|rest| &mut rest[0]);
        if nulls == 0 {
            return self.texts.store(values, &mut block.text, cells);
        }
        let present = cells.zip(levels).filter(|(_, level)| **level == self.definition_max);
        self.texts.store(values, &mut block.text, present.map(|(cell, _)| cell));
    }

    /// The levels of the row's next entry.
    #[inline]
    pub(super) fn peek(&self) -> Option<Levels> {
        let level = |levels: &[i16]| levels.get(self.next_entry.get()).copied().unwrap_or(0);
        (self.next_entry.get() < self.row_end)
            .then(|| Levels { definition: level(&self.definitions), repetition: level(&self.repetitions) })
    }

    /// Consumes an entry; `None` if it has no value.
    pub(super) fn read(&self) -> Result<Option<Stored<'_>>, ParquetError> {
        let levels = self.peek().ok_or(Corrupt("a column has fewer values than there are rows"))?;
        self.next_entry.update(|entry| entry + 1);
        if levels.definition != self.definition_max {
            return Ok(None);
        }
        self.next_value.update(|value| value + 1);
        Ok(self.decoder.value(self.next_value.get() - 1))
    }

    /// Consumes an entry only if it has a value that was formatted with its batch.
    #[inline]
    pub(super) fn read_formatted(&self) -> Option<Typed<'_>> {
        self.peek().filter(|levels| levels.definition == self.definition_max)?;
        let typed = self.texts.get(self.next_value.get())?;
        self.next_entry.update(|entry| entry + 1);
        self.next_value.update(|value| value + 1);
        Some(typed)
    }
}

/// A column reader of any physical type, with the values of its current batch.
trait Decoder: Send {
    fn read_rows(
        &mut self,
        rows: usize,
        definitions: &mut Vec<i16>,
        repetitions: &mut Vec<i16>,
    ) -> Result<usize, ParquetError>;

    fn value(&self, index: usize) -> Option<Stored<'_>>;

    /// Calls [`Texts::fill`].
    fn format(&self, format: Format, count_max: usize, texts: &mut Texts) -> bool;
}

struct TypedDecoder<T: DataType, F> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    wrap: F,
}

fn decoder<T: DataType>(
    reader: ColumnReaderImpl<T>,
    wrap: impl Fn(&T::T) -> Stored<'_> + Send + 'static,
) -> Box<dyn Decoder> {
    Box::new(TypedDecoder { reader, values: Vec::new(), wrap })
}

impl<T: DataType, F: Fn(&T::T) -> Stored<'_> + Send> Decoder for TypedDecoder<T, F> {
    fn read_rows(
        &mut self,
        rows: usize,
        definitions: &mut Vec<i16>,
        repetitions: &mut Vec<i16>,
    ) -> Result<usize, ParquetError> {
        reset(&mut self.values);
        let (_, _, entry_count) =
            self.reader.read_records(rows, Some(definitions), Some(repetitions), &mut self.values)?;
        Ok(entry_count)
    }

    fn value(&self, index: usize) -> Option<Stored<'_>> {
        self.values.get(index).map(&self.wrap)
    }

    fn format(&self, format: Format, count_max: usize, texts: &mut Texts) -> bool {
        texts.fill(format, self.values.iter().map(&self.wrap), count_max)
    }
}

fn reset<T>(buffer: &mut Vec<T>) {
    buffer.clear();
    buffer.shrink_to(RETAINED_VALUES_MAX);
}
