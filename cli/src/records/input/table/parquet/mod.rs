//! Reads the rows of a Parquet file, by assembling them from the levels of its columns.
//!
//! ```text
//! footer (thrift) ─► pages (compression, encoding) ─► logical ─► rows
//! ```
//!
//! The `parquet` crate is not used, because its row reader panics on some malformed files and
//! allocates by the sizes in page headers. Nothing here does either.

mod compression;
mod dictionary;
mod encoding;
mod footer;
mod logical;
mod pages;
#[cfg(test)]
mod tests;
mod thrift;

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::terminal::progress::Progress;

use self::footer::{Field, Footer, Shape};
use self::logical::Loss;
use self::pages::{Budget, ChunkCursor};
use super::super::{BadInput, InputWarning, RECORD_BYTES_MAX};
use super::value::{Fields, Value};
use super::{FileRange, Rows};

/// What a value counts towards the size limit of a row, in addition to its text.
const VALUE_BYTES: usize = 16;

#[derive(Debug, thiserror::Error)]
enum ParquetError {
    #[error("the Parquet file is corrupt: {0}")]
    Corrupt(&'static str),
    #[error("the Parquet file uses {0}, which is not supported: export it again with the defaults, or as CSV")]
    Unsupported(&'static str),
    #[error("the Parquet file exceeds the limit of {0}")]
    Limit(&'static str),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The rows of a Parquet file. Their numbers stand in for line numbers.
pub(super) struct ParquetRows {
    footer: Footer,
    progress: Progress,
    next_row_group: usize,
    /// The unread rows of the current row group.
    rows_remaining: usize,
    assembler: Assembler,
}

/// The cursors of the current row group.
#[derive(Default)]
struct Assembler {
    cursors: Vec<ChunkCursor>,
    row_number: u64,
    /// A few bytes of the file can encode a list of any length.
    row_bytes: usize,
    /// The first row and column with each kind of loss.
    losses: BTreeMap<Loss, (u64, String)>,
}

impl ParquetRows {
    pub(super) fn open(file: &FileRange, progress: &Progress) -> Result<Self, BadInput> {
        let footer = Footer::read(file).map_err(BadInput::for_whole_input)?;
        let assembler = Assembler::default();
        Ok(ParquetRows { footer, progress: progress.clone(), next_row_group: 0, rows_remaining: 0, assembler })
    }
}

impl Rows for ParquetRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let assembler = &mut self.assembler;
        while self.rows_remaining == 0 {
            assembler.check_end().map_err(BadInput::for_whole_input)?;
            let Some(group) = self.footer.row_groups.get(self.next_row_group) else { return Ok(None) };
            let chunks = self.footer.leaves.iter().zip(&group.chunks);
            let budget = Budget::default();
            assembler.cursors = chunks
                .map(|(leaf, chunk)| ChunkCursor::new(*leaf, chunk.clone(), budget.clone(), self.progress.clone()))
                .collect();
            (self.rows_remaining, self.next_row_group) = (group.row_count, self.next_row_group + 1);
        }
        self.rows_remaining -= 1;
        (assembler.row_number, assembler.row_bytes) = (assembler.row_number + 1, 0);
        let row = assembler.read_fields(&self.footer.fields).map_err(BadInput::for_whole_input)?;
        Ok(Some((assembler.row_number, row)))
    }

    fn describe(&self) -> String {
        "Parquet".to_owned()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let losses = self.assembler.losses.iter();
        losses
            .map(|(loss, (row, column))| InputWarning::note(BadInput::new(*row, loss.note()).column(column)))
            .collect()
    }
}

impl Assembler {
    fn check_end(&mut self) -> Result<(), ParquetError> {
        self.cursors.iter_mut().try_for_each(|cursor| match cursor.peek()? {
            Some(_) => Err(ParquetError::Corrupt("a column has more values than there are rows")),
            None => Ok(()),
        })
    }

    fn read_fields<'a>(&mut self, fields: &'a [Field]) -> Result<Fields<'a>, ParquetError> {
        let mut values = Vec::with_capacity(fields.len());
        for field in fields {
            values.push((Cow::Borrowed(field.name.as_str()), self.read_field(field)?));
        }
        Ok(values)
    }

    fn read_field<'a>(&mut self, field: &'a Field) -> Result<Value<'a>, ParquetError> {
        let first_leaf = field.leaves.start;
        self.count_bytes(VALUE_BYTES + field.name.len())?;
        if self.cursors[first_leaf].peek()?.is_none_or(|next| next.definition < field.levels.definition) {
            // Each leaf below an absent field has one entry for it.
            self.cursors[field.leaves.clone()].iter_mut().try_for_each(|cursor| cursor.read().map(drop))?;
            return Ok(if field.is_repeated { Value::Array(Vec::new()) } else { Value::Null });
        }
        if !field.is_repeated {
            return self.read_present(field);
        }
        let mut elements = vec![self.read_present(field)?];
        while self.cursors[first_leaf].peek()?.is_some_and(|next| next.repetition == field.levels.repetition) {
            self.count_bytes(VALUE_BYTES)?;
            elements.push(self.read_present(field)?);
        }
        Ok(Value::Array(elements))
    }

    /// Reads one occurrence of a field.
    fn read_present<'a>(&mut self, field: &'a Field) -> Result<Value<'a>, ParquetError> {
        match &field.shape {
            Shape::Struct(fields) => self.read_fields(fields).map(Value::Object),
            Shape::Wrapper(inner) => self.read_field(inner),
            Shape::Map(entries) => Ok(to_object(self.read_field(entries)?)),
            Shape::Leaf => {
                let cursor = &mut self.cursors[field.leaves.start];
                let stored = cursor.read()?.ok_or(ParquetError::Corrupt("the levels of a value are inconsistent"))?;
                let value = logical::convert(&cursor.leaf, stored).unwrap_or_else(|(loss, substitute)| {
                    self.losses.entry(loss).or_insert_with(|| (self.row_number, field.name.clone()));
                    substitute
                });
                self.count_bytes(value.text().map_or(0, str::len))?;
                Ok(value)
            }
        }
    }

    fn count_bytes(&mut self, bytes: usize) -> Result<(), ParquetError> {
        self.row_bytes += bytes;
        if self.row_bytes > RECORD_BYTES_MAX { Err(ParquetError::Limit("100 MiB for a row")) } else { Ok(()) }
    }
}

/// Converts the entries of a map, each with a key and a value, to an object.
fn to_object(entries: Value<'_>) -> Value<'_> {
    let Value::Array(entries) = entries else { return entries };
    let fields = entries.into_iter().filter_map(|entry| {
        let Value::Object(entry) = entry else { return None };
        let [(_, key), (_, value)] = <[_; 2]>::try_from(entry).ok()?;
        Some((Cow::Owned(key.to_text().into_owned()), value))
    });
    Value::Object(fields.collect())
}
