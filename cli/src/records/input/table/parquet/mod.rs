//! Reads the rows of a Parquet file with the `parquet` crate.
//!
//! ```text
//! footer ─► fields, leaf: the SQL types
//! limits ─► cursor: the crate decodes each column ─► texts, logical ─► rows, and notes of `loss`
//! ```
//!
//! Rows are assembled from the crate's column readers. Its Arrow reader drops the months of an
//! interval, wraps INT96 times after the year 2262, and cannot bound the memory of a batch.

mod cursor;
mod fields;
mod footer;
mod leaf;
mod limits;
mod logical;
mod loss;
mod pandas;
#[cfg(test)]
mod tests;
mod texts;

use std::borrow::Cow;
use std::collections::HashSet;

use leat_values::logical::LogicalType;
use parquet::errors::ParquetError as CrateError;
use parquet::file::metadata::ParquetMetaData;

use crate::terminal::progress::Progress;

use self::cursor::{Cursor, Stored};
use self::fields::{Field, Shape};
use self::limits::{Budget, CheckedPages};
use self::loss::{Loss, Losses};
use self::pandas::Pandas;
use self::texts::Format;
use super::super::{BadInput, InputWarning, RECORD_BYTES_MAX};
use super::block::{Block, Scalar};
use super::value::{Fields, Value};
use super::{FileRange, Rows, TableOptions, panics};

/// What a value counts towards the size limit of a row, in addition to its text.
const VALUE_BYTES: usize = 16;
const ROW_VALUES_MAX: usize = RECORD_BYTES_MAX / VALUE_BYTES;
const ROW_LIMIT: &str = "100 MiB for a row";

#[derive(Debug, thiserror::Error)]
enum ParquetError {
    #[error("the Parquet file is corrupt: {0}")]
    Corrupt(&'static str),
    #[error("the Parquet file uses {0}, which is not supported: export it again with the defaults, or as CSV")]
    Unsupported(&'static str),
    #[error("the Parquet file exceeds the limit of {0}")]
    Limit(&'static str),
    #[error("the Parquet file is corrupt: {0}")]
    Decoding(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl From<CrateError> for ParquetError {
    fn from(error: CrateError) -> Self {
        match error {
            CrateError::External(cause) => match cause.downcast::<ParquetError>() {
                Ok(own) => *own,
                Err(other) => ParquetError::Decoding(other.to_string()),
            },
            CrateError::General(reason) | CrateError::EOF(reason) => ParquetError::Decoding(reason),
            other => ParquetError::Decoding(other.to_string()),
        }
    }
}

/// Runs code that calls the crate, which panics on some damaged files.
fn guarded<T>(decode: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, BadInput> {
    let result = panics::catch(decode).unwrap_or(Err(ParquetError::Corrupt("its values cannot be decoded")));
    result.map_err(BadInput::for_whole_input)
}

/// The rows of a Parquet file. Their numbers stand in for line numbers.
pub(super) struct ParquetRows {
    file: FileRange,
    metadata: ParquetMetaData,
    fields: Vec<Field>,
    pandas: Pandas,
    progress: Progress,
    next_row_group: usize,
    /// The unread rows of the current row group.
    rows_remaining: u64,
    cursors: Vec<Cursor>,
    /// The leaves whose values are only checked.
    unformatted_leaves: Vec<usize>,
    assembler: Assembler,
}

/// Builds rows from the entries of the cursors.
#[derive(Default)]
struct Assembler {
    row_number: u64,
    /// A few bytes of the file can encode a list of any length.
    row_bytes: usize,
    losses: Losses,
    keeps_released_forms: bool,
}

impl ParquetRows {
    pub(super) fn open(file: &FileRange, options: &TableOptions, progress: &Progress) -> Result<Self, BadInput> {
        let (metadata, mut assembler) = (guarded(|| footer::read(file))?, Assembler::default());
        let fields = guarded(|| fields::read(metadata.file_metadata(), options, &mut assembler.losses))?;
        let mut pandas = Pandas::read(metadata.file_metadata(), &fields, &mut assembler.losses);
        if options.keeps_released_forms {
            (assembler.keeps_released_forms, pandas.index) = (true, None);
            assembler.losses.discard_types();
        }
        let (file, progress) = (file.clone(), progress.clone());
        Ok(ParquetRows {
            file,
            metadata,
            fields,
            pandas,
            progress,
            next_row_group: 0,
            rows_remaining: 0,
            cursors: Vec::new(),
            unformatted_leaves: Vec::new(),
            assembler,
        })
    }

    /// Decodes the next row of each column; `false` at the end.
    fn advance(&mut self) -> Result<bool, ParquetError> {
        let assembler = &mut self.assembler;
        while self.rows_remaining == 0 {
            if decode_row(&mut self.cursors)? > 0 {
                return Err(ParquetError::Corrupt("a column has more values than there are rows"));
            }
            self.cursors.clear();
            let Some(group) = self.metadata.row_groups().get(self.next_row_group) else { return Ok(false) };
            let budget = Budget::default();
            let mut formats = Vec::new();
            for field in &self.fields {
                field.for_each_leaf(&mut |leaf| formats.push(Format::of(leaf)));
            }
            for (chunk, format) in group.columns().iter().zip(formats) {
                let format = format.filter(|_| !assembler.keeps_released_forms);
                let pages = CheckedPages::new(&self.file, chunk, budget.clone(), self.progress.clone())?;
                self.cursors.push(Cursor::new(chunk.column_descr_ptr(), pages, format, group.num_columns()));
            }
            for &leaf in &self.unformatted_leaves {
                self.cursors[leaf].texts.skips_formatting = true;
            }
            (self.rows_remaining, self.next_row_group) = (group.num_rows().cast_unsigned(), self.next_row_group + 1);
        }
        self.rows_remaining -= 1;
        (assembler.row_number, assembler.row_bytes) = (assembler.row_number + 1, 0);
        decode_row(&mut self.cursors).map(|_| true)
    }

    /// Appends the rows that every column has formatted already.
    fn read_formatted_rows(&mut self, block: &mut Block) -> Result<(), ParquetError> {
        let rows = self.cursors.iter().map(|cursor| cursor.formatted_rows() as u64).fold(self.rows_remaining, u64::min);
        if rows == 0 {
            return Ok(());
        }
        let (first_cell, first_row) = (block.cells.len(), self.assembler.row_number + 1);
        block.lines.extend(first_row..first_row + rows);
        block.cells.resize(block.lines.len() * block.names.len(), Scalar::NULL);
        for (column, cursor) in self.cursors.iter_mut().enumerate() {
            cursor.read_cells(rows as usize, block, first_cell + column);
        }
        self.rows_remaining -= rows;
        self.assembler.row_number += rows;
        Ok(())
    }
}

/// Whether a column of the row has a scalar type that `texts` formats.
fn has_format(field: &Field) -> bool {
    !field.is_repeated && matches!(&field.shape, Shape::Leaf(leaf) if Format::of(leaf).is_some())
}

impl Rows for ParquetRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        if !guarded(|| self.advance())? {
            return Ok(None);
        }
        let (assembler, cursors, fields) = (&mut self.assembler, self.cursors.as_slice(), self.fields.as_slice());
        let mut row = guarded(|| assembler.read_fields(cursors, fields, None))?;
        row.extend(self.pandas.index.as_ref().map(|index| index.field(assembler.row_number)));
        Ok(Some((assembler.row_number, row)))
    }

    fn read_block(&mut self, block: &mut Block) -> Result<(), BadInput> {
        if self.pandas.index.is_some() || !self.fields.iter().all(has_format) {
            return Ok(());
        }
        block.names = self.fields.iter().map(|field| field.name.clone()).collect();
        while !block.is_full() {
            let Some((line, fields)) = self.next()? else { break };
            for (_, value) in fields {
                let (kind, text) = value.as_scalar().expect("only binary values and intervals are encoded");
                let cell = block.store(kind, text);
                block.cells.push(cell);
            }
            block.lines.push(line);
            guarded(|| self.read_formatted_rows(block))?;
        }
        Ok(())
    }

    fn skip_formatting(&mut self, is_unused: &dyn Fn(&str) -> bool) {
        let unused = self.fields.iter().filter(|field| has_format(field) && is_unused(&field.name));
        self.unformatted_leaves = unused.map(|field| field.leaves.start).collect();
    }

    fn row_type(&self) -> Option<LogicalType> {
        let mut row_type = fields::struct_type(&self.fields);
        if let (LogicalType::Struct(columns), Some(index)) = (&mut row_type, &self.pandas.index) {
            columns.push((index.name.clone(), LogicalType::BigInt));
        }
        (!self.assembler.keeps_released_forms).then_some(row_type)
    }

    fn partition_type(&self, name: &str) -> Option<LogicalType> {
        self.pandas.partition_type(name)
    }

    fn describe(&self) -> String {
        "Parquet".to_owned()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        self.assembler.losses.warnings()
    }
}

/// Returns the number of values and nulls.
fn decode_row(cursors: &mut [Cursor]) -> Result<usize, ParquetError> {
    cursors.iter_mut().try_fold(0_usize, |total, cursor| match total + cursor.next_row()? {
        total @ ..=ROW_VALUES_MAX => Ok(total),
        _ => Err(ParquetError::Limit(ROW_LIMIT)),
    })
}

impl Assembler {
    /// `column` is the column of the row that contains `fields`.
    fn read_fields<'a>(
        &mut self,
        cursors: &'a [Cursor],
        fields: &'a [Field],
        column: Option<&str>,
    ) -> Result<Fields<'a>, ParquetError> {
        let mut values = Vec::with_capacity(fields.len());
        for field in fields {
            let name = Cow::Borrowed(field.name.as_str());
            if matches!(field.shape, Shape::Leaf(_))
                && !field.is_repeated
                && let Some(typed) = cursors[field.leaves.start].read_formatted()
            {
                self.count_bytes(VALUE_BYTES + name.len() + typed.text.len())?;
                values.push((name, Value::Typed(typed)));
            } else {
                values.push((name, self.read_field(cursors, field, column.unwrap_or(&field.name))?));
            }
        }
        Ok(values)
    }

    fn read_field<'a>(
        &mut self,
        cursors: &'a [Cursor],
        field: &'a Field,
        column: &str,
    ) -> Result<Value<'a>, ParquetError> {
        let first_leaf = field.leaves.start;
        self.count_bytes(VALUE_BYTES + field.name.len())?;
        if cursors[first_leaf].peek().is_none_or(|next| next.definition < field.levels.definition) {
            // Each leaf below an absent field has one entry for it.
            cursors[field.leaves.clone()].iter().try_for_each(|cursor| cursor.read().map(drop))?;
            return Ok(if field.is_repeated { Value::Array(Vec::new()) } else { Value::Null });
        }
        if !field.is_repeated {
            return self.read_present(cursors, field, column);
        }
        let mut elements = vec![self.read_present(cursors, field, column)?];
        while cursors[first_leaf].peek().is_some_and(|next| next.repetition == field.levels.repetition) {
            self.count_bytes(VALUE_BYTES)?;
            elements.push(self.read_present(cursors, field, column)?);
        }
        Ok(Value::Array(elements))
    }

    /// Reads one occurrence of a field.
    fn read_present<'a>(
        &mut self,
        cursors: &'a [Cursor],
        field: &'a Field,
        column: &str,
    ) -> Result<Value<'a>, ParquetError> {
        match &field.shape {
            Shape::Struct(fields) => self.read_fields(cursors, fields, Some(column)).map(Value::Object),
            Shape::Wrapper(inner) => self.read_field(cursors, inner, column),
            Shape::Map(entries) => {
                let entries = to_entries(self.read_field(cursors, entries, column)?);
                if entries.iter().map(|(key, _)| key).collect::<HashSet<_>>().len() < entries.len() {
                    self.losses.add(Loss::RepeatedKey, self.row_number, column);
                }
                Ok(if self.keeps_released_forms { Value::Object(entries) } else { Value::Map(entries) })
            }
            Shape::Leaf(leaf) => {
                if let Some(typed) = cursors[field.leaves.start].read_formatted() {
                    self.count_bytes(typed.text.len())?;
                    return Ok(Value::Typed(typed));
                }
                let stored = cursors[field.leaves.start].read()?;
                let stored = stored.ok_or(ParquetError::Corrupt("the levels of a value are inconsistent"))?;
                if matches!(stored, Stored::Bytes(bytes) if bytes.len() > RECORD_BYTES_MAX) {
                    return Err(ParquetError::Limit(ROW_LIMIT));
                }
                let (value, loss) = match self.keeps_released_forms {
                    true => logical::convert_as_released(leaf, stored),
                    false => logical::convert(leaf, stored),
                };
                if let Some(loss) = loss {
                    self.losses.add(loss, self.row_number, column);
                }
                self.count_bytes(value.text().map_or(0, str::len))?;
                Ok(value)
            }
        }
    }

    fn count_bytes(&mut self, bytes: usize) -> Result<(), ParquetError> {
        self.row_bytes += bytes;
        if self.row_bytes > RECORD_BYTES_MAX { Err(ParquetError::Limit(ROW_LIMIT)) } else { Ok(()) }
    }
}

/// Converts a list of structs, each with a key and a value, to the entries of a map.
fn to_entries(list: Value<'_>) -> Fields<'_> {
    let Value::Array(list) = list else { return Vec::new() };
    let entries = list.into_iter().filter_map(|entry| {
        let Value::Object(entry) = entry else { return None };
        let [(_, key), (_, value)] = <[_; 2]>::try_from(entry).ok()?;
        Some((Cow::Owned(key.to_text().into_owned()), value))
    });
    entries.collect()
}
