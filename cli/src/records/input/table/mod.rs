//! The input of `leat load`: files of rows, in which each column has one type.
//!
//! ```text
//! file    picks the format ──► delimited, documents, parquet/, workbook/, lines, log: rows of `value`s
//! scan    reads them in `block`s where it can
//! survey  first pass: `profile` counts what each `column` holds, then picks its type
//! records second pass: writes each row as a JSON object of the `schema`
//! ```
//!
//! The broker infers SQL columns from a sample of the records, so every value is written in a form
//! that shows its column's type. Whatever is converted or skipped is reported in `notes`.

mod block;
#[cfg(test)]
mod block_tests;
mod column;
mod columns_header;
mod delimited;
mod digits;
mod documents;
mod file;
mod frame;
#[cfg(test)]
mod layout_tests;
mod lines;
mod log;
mod notes;
mod panics;
mod parquet;
mod partition;
mod profile;
mod range;
mod records;
mod scan;
mod schema;
mod survey;
#[cfg(test)]
mod tests;
mod value;
pub(crate) mod workbook;

use encoding_rs::Encoding;
use leat_values::logical::LogicalType;

use super::time::TimeParser;
use super::{BadInput, CsvOptions, InputWarning, SkippedRows};
use block::Block;
pub(crate) use digits::Digits;
pub(crate) use file::{TableFile, TableFormat, looks_like_table};
pub(crate) use frame::Orient;
pub(crate) use partition::Partition;
pub(crate) use range::FileRange;
pub(crate) use schema::Schema;
pub(crate) use survey::{FileSummary, Survey};
use value::Fields;

/// What the user has specified about the files. Everything else is detected.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableOptions {
    pub format: Option<TableFormat>,
    /// The encoding of text without a byte-order mark; UTF-8 by default.
    pub encoding: Option<&'static Encoding>,
    pub csv: CsvOptions,
    /// The first line is a header even if it looks like a row.
    pub header: bool,
    /// Rows with the wrong number of cells, and invalid JSON documents, are skipped and counted.
    pub skips_bad_rows: bool,
    /// The path of the array of rows in a JSON document, or `.` for the document itself.
    pub rows: Option<String>,
    pub orient: Option<Orient>,
    /// The name of a workbook's sheet, or its position from 1.
    pub sheet: Option<String>,
    /// The value of a merged cell is repeated in each of its rows.
    pub fills_merged: bool,
    /// This process has limited memory, so it needs no other one to read a workbook.
    pub is_confined: bool,
    /// No blocks are read, for comparison.
    #[cfg(test)]
    pub reads_single_rows: bool,
    /// Parquet is loaded as by release 0.3.0: its types are guessed, and some values have other forms.
    pub keeps_released_forms: bool,
    /// A column whose times all lack an offset has no time zone.
    pub has_local_times: bool,
    /// The decimal mark, `.` or `,`.
    pub decimal: Option<char>,
    /// Every cell of a CSV file is a string.
    pub all_strings: bool,
    /// The strings that are null in every column.
    pub nulls: Vec<String>,
    /// Columns whose type is not detected.
    pub types: Vec<(String, DeclaredType)>,
    pub time_parser: TimeParser,
    /// The column that is the record key.
    pub key: Option<String>,
    /// The column that is the record timestamp.
    pub timestamp: Option<String>,
}

/// A type that the user can give to a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeclaredType {
    Varchar,
    Timestamp,
    Decimal(Digits),
}

/// Parses `COLUMN=TYPE`.
pub(crate) fn declared_type(text: &str) -> Result<(String, DeclaredType), String> {
    let (column, type_name) = text.rsplit_once('=').unwrap_or_default();
    match type_name.trim().to_ascii_lowercase().as_str() {
        "varchar" | "string" => Ok((column.to_owned(), DeclaredType::Varchar)),
        "timestamp" => Ok((column.to_owned(), DeclaredType::Timestamp)),
        other => match Digits::parse(other) {
            Some(digits) => Ok((column.to_owned(), DeclaredType::Decimal(digits))),
            None => {
                Err("must be COLUMN=varchar, COLUMN=timestamp, or 'COLUMN=decimal(12,2)' with up to 38 digits".into())
            }
        },
    }
}

/// The rows of a file.
trait Rows: Send {
    /// The next row and the line where it starts; `None` at the end.
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput>;

    /// Fills an empty block with the next rows. Those that do not suit it are left to [`Rows::next`].
    fn read_block(&mut self, _block: &mut Block) -> Result<(), BadInput> {
        Ok(())
    }

    /// Allows any text in the typed values of the columns that `is_unused` accepts, except in strings.
    fn skip_formatting(&mut self, _is_unused: &dyn Fn(&str) -> bool) {}

    /// The columns as a struct, if the file declares their types.
    fn row_type(&self) -> Option<LogicalType> {
        None
    }

    /// The type that the file declares for a column in the name of a directory.
    fn partition_type(&self, _name: &str) -> Option<LogicalType> {
        None
    }

    /// The format and its detected layout.
    fn describe(&self) -> String;

    /// What separates the cells, if the format has any.
    fn delimiter(&self) -> Option<u8> {
        None
    }

    /// The bad rows that were left out so far.
    fn skipped(&self) -> SkippedRows {
        SkippedRows::default()
    }

    /// Warnings about the rows read so far.
    fn warnings(&self) -> Vec<InputWarning> {
        Vec::new()
    }
}
