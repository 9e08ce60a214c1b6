//! Picks the format of a file from its content and its name, and opens its rows.

use std::io::{self, Read};
use std::sync::Arc;

use crate::terminal::progress::Progress;

use super::super::json::wrapper::{self, Array};
use super::super::json::{Documents, layout};
use super::super::spool::Spool;
use super::super::{BadInput, csv, text};
use super::delimited::DelimitedRows;
use super::documents::DocumentRows;
use super::lines::{self, LineRows};
use super::log::{Entry, LogRows};
use super::parquet::ParquetRows;
use super::workbook::{self, Sheet, SheetRows};
use super::{FileRange, Partition, Rows, TableOptions};

/// The format is picked from this much text.
const HEAD_BYTES: u64 = 64 * 1024;
const UNPACKED_BYTES_MAX: u64 = 1 << 30;

/// The format of a file of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum TableFormat {
    /// Cells separated by a comma, semicolon, tab or pipe.
    Csv,
    /// Cells separated by a tab.
    Tsv,
    /// JSON Lines, an array, or a document with an array of rows.
    Json,
    /// Each JSON document is a row, even if it is the only one.
    #[value(alias = "ndjson")]
    Jsonl,
    /// A sheet of a workbook, also in xlsb, xls or ods.
    #[value(alias = "xlsb", alias = "xls", alias = "ods", alias = "excel")]
    Xlsx,
    /// The entries of an application's log, with time, level and message.
    Log,
    /// Apache Parquet.
    Parquet,
    /// Each line is a row with one column.
    Lines,
}

/// A file whose format is known.
#[derive(Clone, Debug)]
pub(crate) struct TableFile {
    /// The file's name in messages.
    pub name: String,
    /// The columns that its directories add.
    pub partition: Partition,
    contents: FileRange,
    format: TableFormat,
    /// The array of rows, if a JSON document wraps them.
    array: Option<Array>,
    is_one_object: bool,
    sheet: Option<Sheet>,
}

impl TableFile {
    /// Picks the format of `contents`.
    pub(crate) fn open(name: &str, contents: FileRange, options: &TableOptions) -> Result<Self, BadInput> {
        let contents = unpack(contents).map_err(BadInput::for_whole_input)?;
        let format = match options.format {
            Some(format) => format,
            None => detect(name, &contents, options)?,
        };
        if let Some(option) = misplaced_option(format, options) {
            let format = format!("{format:?}").to_lowercase();
            let reason = format!("--{option} does not apply to the format {format}: --input sets another one");
            return Err(BadInput::for_whole_input(reason));
        }
        let (mut array, mut is_one_object) = (None, false);
        // In JSON Lines, a document is a row even if it is the only one.
        let has_row_documents = format == TableFormat::Jsonl || matches!(extension(name).as_str(), "jsonl" | "ndjson");
        let rows = options.rows.as_deref().or((has_row_documents || options.orient.is_some()).then_some("."));
        if matches!(format, TableFormat::Json | TableFormat::Jsonl) && rows != Some(".") {
            let input = text::open(Box::new(contents.clone()), options.encoding).map_err(BadInput::for_whole_input)?;
            (array, is_one_object) = wrapper::find(input, options.rows.as_deref())?;
        }
        let sheet = (format == TableFormat::Xlsx).then(|| Sheet::open(&contents, options));
        let sheet = sheet.transpose().map_err(BadInput::for_whole_input)?;
        Ok(TableFile {
            name: name.to_owned(),
            partition: Partition::default(),
            contents,
            format,
            array,
            is_one_object,
            sheet,
        })
    }

    pub(crate) fn format(&self) -> TableFormat {
        self.format
    }

    /// Empty unless the file is a workbook.
    pub(crate) fn sheet_names(&self) -> &[String] {
        self.sheet.as_ref().map(Sheet::names).unwrap_or_default()
    }

    /// The size in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.contents.remaining()
    }

    /// Why `--encoding` is not applied, if it is not.
    pub(super) fn encoding_note(&self, options: &TableOptions) -> Option<String> {
        let encoding = options.encoding?;
        if matches!(self.format, TableFormat::Parquet | TableFormat::Xlsx) {
            return Some("--encoding does not apply, because this format declares its own".to_owned());
        }
        text::open_with_note(Box::new(self.contents.clone()), Some(encoding)).ok()?.1
    }

    /// Starts a pass over the rows.
    pub(super) fn rows(&self, options: &TableOptions, progress: &Progress) -> Result<Box<dyn Rows>, BadInput> {
        let bytes = Box::new(progress.wrap_reader(self.contents.clone()));
        let text = || text::open(bytes, options.encoding).map_err(BadInput::for_whole_input);
        let rows: Box<dyn Rows> = match self.format {
            TableFormat::Csv => Box::new(DelimitedRows::open(text()?, options, None)?),
            TableFormat::Tsv => Box::new(DelimitedRows::open(text()?, options, Some(b'\t'))?),
            TableFormat::Json | TableFormat::Jsonl => {
                Box::new(DocumentRows::open(text()?, self.array.as_ref(), self.is_one_object, options)?)
            }
            TableFormat::Xlsx => {
                let sheet = self.sheet.as_ref().expect("`open` extracts the sheet of a workbook");
                Box::new(SheetRows::open(sheet, options, progress)?)
            }
            TableFormat::Log => Box::new(LogRows::open(LineRows::open(text()?)?)?),
            TableFormat::Parquet => Box::new(ParquetRows::open(&self.contents, options, progress)?),
            TableFormat::Lines => Box::new(LineRows::open(text()?)?),
        };
        Ok(self.partition.extend(rows))
    }
}

/// Parquet and workbooks need random access, so a compressed one is unpacked to a temporary file.
fn unpack(contents: FileRange) -> io::Result<FileRange> {
    let is_binary = |start: &[u8]| start == b"PAR1\x15" || workbook::has_magic(start);
    let Some(start) = contents.slice(0, 5) else { return Ok(contents) };
    if is_binary(&start.read_all()?) {
        return Ok(contents);
    }
    let (start, input) = text::decompress(Box::new(contents.clone()))?;
    if !start.get(..5).is_some_and(is_binary) {
        return Ok(contents);
    }
    let file = tempfile::tempfile()?;
    let length = io::copy(&mut input.take(UNPACKED_BYTES_MAX + 1), &mut Spool::new(&file))?;
    if length > UNPACKED_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 GiB once decompressed: decompress it first"));
    }
    Ok(FileRange::new(Arc::new(file), 0, length))
}

/// An option that is set although `format` would ignore it.
fn misplaced_option(format: TableFormat, options: &TableOptions) -> Option<&'static str> {
    let is_csv = matches!(format, TableFormat::Csv | TableFormat::Tsv);
    let is_json = matches!(format, TableFormat::Json | TableFormat::Jsonl);
    let is_workbook = format == TableFormat::Xlsx;
    let csv_option = options.csv.first_set().or(options.header.then_some("header"));
    let csv_option = csv_option.filter(|name| !is_csv && (!is_workbook || matches!(*name, "csv-delimiter" | "quote")));
    let others = [
        ("rows", options.rows.is_some() && !is_json),
        ("orient", options.orient.is_some() && !is_json),
        ("strings", options.all_strings && is_json),
        ("sheet", options.sheet.is_some() && !is_workbook),
        ("fill-merged", options.fills_merged && !is_workbook),
    ];
    csv_option.or(others.into_iter().find_map(|(name, is_misplaced)| is_misplaced.then_some(name)))
}

/// Whether the lines of a file are probably not what the user wants as records.
pub(crate) fn looks_like_table(name: &str, contents: &FileRange) -> bool {
    let options = TableOptions::default();
    match (detect(name, contents, &options), read_head(contents, &options)) {
        (Ok(TableFormat::Csv | TableFormat::Tsv), Ok(head)) => {
            matches!(extension(name).as_str(), "csv" | "tsv") || csv::table::is_table(&head)
        }
        (Ok(TableFormat::Json), Ok(head)) => {
            Documents::open_rows(Box::new(io::Cursor::new(head))).is_ok_and(|rows| !rows.is_json_lines())
        }
        _ => false,
    }
}

/// The content decides, because downloads are often misnamed. The name settles the rest.
fn detect(name: &str, contents: &FileRange, options: &TableOptions) -> Result<TableFormat, BadInput> {
    let start = contents.slice(0, 5).and_then(|start| start.read_all().ok()).unwrap_or_default();
    if start == b"PAR1\x15" || (start.starts_with(b"PAR") && extension(name) == "parquet") {
        return Ok(TableFormat::Parquet);
    }
    if workbook::has_magic(&start) {
        return Ok(TableFormat::Xlsx);
    }
    let head = read_head(contents, options)?;
    let head = head.trim_ascii_start();
    // Exports of fixed-width columns leave some NULs in text.
    let is_text = matches!(extension(name).as_str(), "csv" | "tsv") || !head.iter().take(1024).any(|&byte| byte == 0);
    let is_markup = [&b"<?xml"[..], b"<!doctype", b"<html"]
        .iter()
        .any(|tag| head.get(..tag.len()).is_some_and(|start| start.eq_ignore_ascii_case(tag)));
    if !is_text || is_markup {
        let kind = if is_markup { "HTML or XML" } else { "binary data" };
        let reason =
            format!("it is {kind}, not CSV, TSV, JSON, Parquet or xlsx: --input sets the format if this is wrong");
        return Err(BadInput::for_whole_input(reason));
    }
    let first_line = String::from_utf8_lossy(head.split(|&byte| byte == b'\n').next().unwrap_or_default());
    // The comma before the milliseconds of a log is not a delimiter.
    let is_entry = Entry::parse(&first_line).is_some_and(|entry| entry.level.is_some())
        && !first_line.contains(['\t', ';', '|'])
        && first_line.split(',').nth(1).is_none_or(|rest| rest.get(3..).is_some_and(|it| it.starts_with([' ', ']'])));
    let is_log = extension(name) != "csv" && (lines::is_access_log(head) || is_entry);
    let has_csv_option = options.csv.first_set().is_some() || options.header;
    let second = head.get(1..).and_then(|rest| rest.trim_ascii_start().first());
    Ok(match (head.first(), second, extension(name).as_str()) {
        (Some(b'{'), Some(b'"' | b'}'), _) | (Some(b'['), Some(b'{' | b'[' | b'"' | b']'), _) => TableFormat::Json,
        (Some(b'{' | b'[' | b'/' | b'#' | b'`'), _, "json" | "jsonl" | "ndjson" | "geojson") => TableFormat::Json,
        (_, _, "json" | "jsonl" | "ndjson") if layout::continues_as_lines(head) => TableFormat::Json,
        (_, _, "tsv" | "tab") => TableFormat::Tsv,
        (_, _, extension) if !has_csv_option && (extension == "log" || is_log) => TableFormat::Lines,
        _ => TableFormat::Csv,
    })
}

fn read_head(contents: &FileRange, options: &TableOptions) -> Result<Vec<u8>, BadInput> {
    let mut head = Vec::new();
    let input = text::open(Box::new(contents.clone()), options.encoding);
    input.and_then(|input| input.take(HEAD_BYTES).read_to_end(&mut head)).map_err(BadInput::for_whole_input)?;
    Ok(head)
}

/// The extension in lower case, without that of the compression.
fn extension(name: &str) -> String {
    let name = name.to_lowercase();
    let name = [".gz", ".zst"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(&name);
    name.rsplit_once('.').map_or("", |(_, extension)| extension).to_owned()
}
