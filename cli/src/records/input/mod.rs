//! The input of `leat produce` and `leat load`: turns a file or a stream into records.
//!
//! ```text
//! text        bytes to UTF-8: compression, byte-order marks, code pages
//!  └─ head    peeks at the start of the input to detect its layout
//!      ├─ plain   one record per line, using lines
//!      ├─ json/   documents: one per line, or the elements of an array
//!      └─ csv/    rows of cells
//! table/      for `leat load`: picks one of these readers, and gives each column one type
//! number, time, moment    parse a cell or a field
//! encode      converts keys and values with a registered schema
//! ```
//!
//! This module does not talk to a broker. Memory is bounded by the longest record. It reads no
//! further than the next record needs, so that interactive input is produced line by line.

mod chunk;
pub(crate) mod csv;
pub(crate) mod encode;
mod head;
mod json;
mod lines;
mod moment;
mod names;
mod number;
mod plain;
mod skipped;
pub(crate) mod spool;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod time;

use std::fmt;
use std::io::Read;

use encoding_rs::Encoding;

use crate::records::record::InputRecord;
use crate::terminal::table::escape_controls;
pub(crate) use chunk::Chunk;
pub(crate) use csv::options::CsvOptions;
use encode::Encoders;
pub(crate) use skipped::SkippedRows;
use time::TimeParser;

/// The largest record that fits in a request: `socket.request.max.bytes` minus the framing
/// overhead.
pub(crate) const RECORD_BYTES_MAX: usize = (100 << 20) - (64 << 10);

/// The input format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Each line is a value.
    Lines,
    /// Each line is a key, a delimiter and a value.
    Keyed,
    /// JSON documents, each of which becomes a value.
    Json,
    /// A header line, then rows; each row becomes a JSON object.
    Csv,
    /// What `leat consume --json` writes: key, value, headers and timestamp.
    Records,
}

/// Options for turning input into records.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub format: Format,
    /// The encoding of input without a byte-order mark; UTF-8 by default.
    pub encoding: Option<&'static Encoding>,
    /// The column or field that is the key.
    pub key: Option<String>,
    /// The column or field that is the timestamp.
    pub timestamp: Option<String>,
    pub time_parser: TimeParser,
    /// The delimiter between key and value in [`Format::Keyed`]; not empty.
    pub key_delimiter: String,
    pub csv: CsvOptions,
    /// Treats every cell of [`Format::Csv`] as a string.
    pub all_strings: bool,
    /// The decimal mark of numbers in [`Format::Csv`], `.` or `,`. The other one then separates
    /// thousands.
    pub decimal: Option<char>,
    /// The text that means null as a key or a value.
    pub null_text: Option<String>,
    /// Sends each record of [`Format::Records`] to its original partition.
    pub keep_partition: bool,
    pub encoders: Encoders,
}

impl Options {
    /// The defaults for `format`.
    pub(crate) fn new(format: Format) -> Self {
        Options {
            format,
            encoding: None,
            key: None,
            timestamp: None,
            time_parser: TimeParser::default(),
            key_delimiter: "\t".into(),
            csv: CsvOptions::default(),
            all_strings: false,
            decimal: None,
            null_text: None,
            keep_partition: false,
            encoders: Encoders::default(),
        }
    }
}

/// Invalid input: its location and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadInput {
    /// The line number, starting at 1; 0 refers to the whole input.
    pub line: u64,
    /// A column name, or a position in the line.
    pub column: Option<String>,
    pub reason: String,
}

impl BadInput {
    pub(crate) fn new(line: u64, reason: impl fmt::Display) -> Self {
        BadInput { line, column: None, reason: reason.to_string() }
    }

    pub(crate) fn for_whole_input(reason: impl fmt::Display) -> Self {
        Self::new(0, reason)
    }

    fn column(self, column: impl fmt::Display) -> Self {
        BadInput { column: Some(column.to_string()), ..self }
    }

    /// Formats the error, prefixed with the input's name. Control characters of the data are
    /// escaped, so that they cannot reach a terminal.
    pub(crate) fn describe(&self, input_name: &str) -> String {
        let line = if self.line > 0 { format!(", line {}", self.line) } else { String::new() };
        let column = self.column.as_ref().map(|column| format!(", column {column}")).unwrap_or_default();
        escape_controls(&format!("{input_name}{line}{column}: {}", self.reason)).into_owned()
    }
}

/// Input that yields records, but possibly not the intended ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InputWarning {
    pub detail: BadInput,
    /// Whether the warning rejects a file. A stream has already been sent by then, so its warnings
    /// are only reported.
    pub is_fatal: bool,
}

impl InputWarning {
    fn note(detail: BadInput) -> Self {
        InputWarning { detail, is_fatal: false }
    }
}

/// A source of records.
pub(crate) trait Source: Send {
    /// The next record and the line where it starts; `None` at the end.
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>>;

    /// The next records, until they take more than `bytes_min`. A caller uses this or [`Self::next`].
    fn next_chunk(&mut self, bytes_min: usize) -> Chunk {
        Chunk::read(self, bytes_min)
    }

    /// Warnings about the input read so far.
    fn warnings(&self) -> Vec<InputWarning>;

    /// The bad rows that were left out so far.
    fn skipped(&self) -> SkippedRows {
        SkippedRows::default()
    }
}

/// Opens `input` according to `options`.
pub(crate) fn open(input: Box<dyn Read + Send>, options: Options) -> Result<Box<dyn Source>, BadInput> {
    let (input, note) = text::open_with_note(input, options.encoding).map_err(BadInput::for_whole_input)?;
    let source: Box<dyn Source> = match options.format {
        Format::Csv => Box::new(csv::CsvRecordSource::open(input, options)?),
        Format::Json => Box::new(json::Documents::open(input, options)?),
        Format::Lines | Format::Keyed | Format::Records => Box::new(plain::LineRecordSource::open(input, options)?),
    };
    let Some(note) = note else { return Ok(source) };
    Ok(Box::new(SourceWithNote(source, InputWarning::note(BadInput::for_whole_input(note)))))
}

struct SourceWithNote(Box<dyn Source>, InputWarning);

impl Source for SourceWithNote {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        self.0.next()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        std::iter::once(self.1.clone()).chain(self.0.warnings()).collect()
    }

    fn skipped(&self) -> SkippedRows {
        self.0.skipped()
    }
}

/// Validates all of `source` without retaining it, and returns the warnings to show before sending.
pub(crate) fn check(source: &mut dyn Source) -> Result<Vec<InputWarning>, BadInput> {
    while let Some(read) = source.next() {
        read?;
    }
    reject_fatal(source.warnings())
}

fn reject_fatal(warnings: Vec<InputWarning>) -> Result<Vec<InputWarning>, BadInput> {
    match warnings.iter().find(|warning| warning.is_fatal) {
        Some(warning) => Err(warning.detail.clone()),
        None => Ok(warnings),
    }
}

/// Truncates a cell for a message.
fn truncate(cell: &str) -> String {
    match cell.char_indices().nth(40) {
        Some((end, _)) => format!("{}...", &cell[..end]),
        None => cell.to_owned(),
    }
}

/// Up to this many bytes are copied without calling `memcpy`.
const SHORT_COPY_BYTES: usize = 32;

/// Appends the first `length` bytes of `source`, which is faster if further bytes follow them.
#[inline(always)]
fn append_prefix(into: &mut Vec<u8>, source: &[u8], length: usize) {
    match source.first_chunk::<SHORT_COPY_BYTES>() {
        Some(chunk) if length <= SHORT_COPY_BYTES => {
            let end = into.len() + length;
            into.extend(*chunk);
            into.truncate(end);
        }
        _ => into.extend_from_slice(&source[..length]),
    }
}

#[cfg(test)]
pub(crate) mod tests;
