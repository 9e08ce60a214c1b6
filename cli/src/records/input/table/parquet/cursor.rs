//! The levels and values of one column chunk. One row is decoded at a time, since each can be huge.

use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{DataType, Int96};
use parquet::schema::types::ColumnDescPtr;

use super::ParquetError::{self, Corrupt};
use super::limits::CheckedPages;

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
    /// The number of values and nulls in the current row.
    entry_count: usize,
    next_entry: usize,
    next_value: usize,
}

impl Cursor {
    pub(super) fn new(column: ColumnDescPtr, pages: CheckedPages) -> Self {
        let definition_max = column.max_def_level();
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
        let (definitions, repetitions) = (Vec::new(), Vec::new());
        Cursor { decoder, definition_max, definitions, repetitions, entry_count: 0, next_entry: 0, next_value: 0 }
    }

    /// Decodes the next row, and returns the number of its entries; 0 at the end.
    pub(super) fn next_row(&mut self) -> Result<usize, ParquetError> {
        if self.next_entry < self.entry_count {
            return Err(Corrupt("the columns of a list have different lengths"));
        }
        reset(&mut self.definitions);
        reset(&mut self.repetitions);
        self.entry_count = self.decoder.read_row(&mut self.definitions, &mut self.repetitions)?;
        (self.next_entry, self.next_value) = (0, 0);
        Ok(self.entry_count)
    }

    /// The levels of the row's next entry.
    pub(super) fn peek(&self) -> Option<Levels> {
        let level = |levels: &[i16]| levels.get(self.next_entry).copied().unwrap_or(0);
        (self.next_entry < self.entry_count)
            .then(|| Levels { definition: level(&self.definitions), repetition: level(&self.repetitions) })
    }

    /// Consumes an entry; `None` if it has no value.
    pub(super) fn read(&mut self) -> Result<Option<Stored<'_>>, ParquetError> {
        let levels = self.peek().ok_or(Corrupt("a column has fewer values than there are rows"))?;
        self.next_entry += 1;
        if levels.definition != self.definition_max {
            return Ok(None);
        }
        self.next_value += 1;
        Ok(self.decoder.value(self.next_value - 1))
    }
}

/// A column reader of any physical type, with the values of its current row.
trait Decoder: Send {
    fn read_row(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> Result<usize, ParquetError>;

    fn value(&self, index: usize) -> Option<Stored<'_>>;
}

struct TypedDecoder<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    wrap: fn(&T::T) -> Stored<'_>,
}

fn decoder<T: DataType>(reader: ColumnReaderImpl<T>, wrap: fn(&T::T) -> Stored<'_>) -> Box<dyn Decoder> {
    Box::new(TypedDecoder { reader, values: Vec::new(), wrap })
}

impl<T: DataType> Decoder for TypedDecoder<T> {
    fn read_row(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> Result<usize, ParquetError> {
        reset(&mut self.values);
        let (_, _, entry_count) =
            self.reader.read_records(1, Some(definitions), Some(repetitions), &mut self.values)?;
        Ok(entry_count)
    }

    fn value(&self, index: usize) -> Option<Stored<'_>> {
        self.values.get(index).map(self.wrap)
    }
}

fn reset<T>(buffer: &mut Vec<T>) {
    buffer.clear();
    buffer.shrink_to(RETAINED_VALUES_MAX);
}
