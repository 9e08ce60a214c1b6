//! The rows of a CSV or TSV file, under column names that SQL can tell apart.

use std::sync::Arc;

use crate::terminal::output::format_count;

use super::super::csv::table::{CsvTable, HeaderDefault};
use super::super::text::TextReader;
use super::super::{BadInput, CsvOptions, InputWarning, SkippedRows, names};
use super::block::{Block, Kind, Scalar};
use super::value::Fields;
use super::{Rows, TableFormat, TableOptions};

pub(super) struct DelimitedRows {
    /// `None` for an empty file.
    table: Option<CsvTable>,
    names: Arc<[String]>,
    single_row: Block,
    all_strings: bool,
    /// The first line with spaces around an unquoted cell.
    first_trimmed_line: Option<u64>,
    /// The first line where `""` is read as null.
    first_quoted_null_line: Option<u64>,
    /// The first repetition of the header, as in concatenated files, and their number.
    repeated_headers: Option<(u64, u64)>,
}

impl DelimitedRows {
    /// `delimiter` is tried first, unless the options have one.
    pub(super) fn open(input: TextReader, options: &TableOptions, delimiter: Option<u8>) -> Result<Self, BadInput> {
        let csv_delimiter = options.csv.csv_delimiter.or((options.format == Some(TableFormat::Tsv)).then_some(b'\t'));
        let csv = CsvOptions {
            csv_delimiter,
            likely_delimiter: delimiter,
            has_decimal_comma: options.decimal == Some(','),
            has_header: options.header,
            joins_log_times: true,
            skips_bad_rows: Some(options.skips_bad_rows),
            ..options.csv.clone()
        };
        let table = CsvTable::open(input, &csv, HeaderDefault::Detected)?;
        Ok(DelimitedRows {
            names: table.as_ref().map(|table| names::unique(table.names())).unwrap_or_default().into(),
            single_row: Block::default(),
            table,
            all_strings: options.all_strings,
            first_trimmed_line: None,
            first_quoted_null_line: None,
            repeated_headers: None,
        })
    }

    /// Appends the next row; false at the end.
    fn read_row(&mut self, block: &mut Block) -> Result<bool, BadInput> {
        let Some(table) = &mut self.table else { return Ok(false) };
        loop {
            if !table.advance()? {
                return Ok(false);
            }
            // A tab is rare in a cell, so such a cell is much more likely a stray quote.
            if let Some(swallowed) = table.swallowed_rows().filter(|_| table.delimiter() == b'\t') {
                return Err(swallowed.clone());
            }
            let is_header = table.header_line().is_some()
                && self.names.len() > 1
                && table.names().iter().enumerate().all(|(index, name)| table.cell(index) == name);
            if !is_header {
                break;
            }
            self.repeated_headers.get_or_insert((table.line(), 0)).1 += 1;
        }
        let ((text, spans), line, base) = (table.spans(), table.line(), block.text.len());
        block.text.push_str(text);
        block.lines.push(line);
        for (index, name) in table.names().iter().enumerate() {
            let (mut start, mut end, is_quoted) =
                spans.get(index).map_or((0, 0, false), |span| (span.start, span.end, span.is_quoted));
            if matches!(text.as_bytes()[start..end], [b' ', ..] | [.., b' ']) && !is_quoted && !self.all_strings {
                start = end - text[start..end].trim_start_matches(' ').len();
                end = start + text[start..end].trim_end_matches(' ').len();
                self.first_trimmed_line.get_or_insert(line);
            }
            block.cells.push(match start == end {
                // A trailing delimiter creates an unnamed column.
                true if name.is_empty() => Scalar::ABSENT,
                true if !(self.all_strings && is_quoted) => {
                    if is_quoted {
                        self.first_quoted_null_line.get_or_insert(line);
                    }
                    Scalar::NULL
                }
                _ => Scalar::new(Kind::Cell, base + start..base + end),
            });
        }
        Ok(true)
    }
}

impl Rows for DelimitedRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let mut block = Block { names: self.names.clone(), ..Block::default() };
        self.read_row(&mut block)?;
        self.single_row = block;
        let block = &self.single_row;
        Ok(block.lines.first().map(|line| (*line, block.fields(0))))
    }

    fn read_block(&mut self, block: &mut Block) -> Result<(), BadInput> {
        block.names = self.names.clone();
        while !block.is_full() && self.read_row(block)? {}
        Ok(())
    }

    fn describe(&self) -> String {
        let Some(table) = &self.table else { return "empty".to_owned() };
        let format = match table.delimiter() {
            _ if self.names.len() == 1 => "CSV, one column".to_owned(),
            b'\t' => "TSV, delimiter tab".to_owned(),
            delimiter => format!("CSV, delimiter {:?}", char::from(delimiter)),
        };
        match table.header_line() {
            Some(line) => format!("{format}, header in line {line}"),
            None => format!("{format}, no header"),
        }
    }

    fn delimiter(&self) -> Option<u8> {
        self.table.as_ref().map(CsvTable::delimiter)
    }

    fn skipped(&self) -> SkippedRows {
        self.table.as_ref().map(CsvTable::skipped).unwrap_or_default()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let Some(table) = &self.table else { return Vec::new() };
        let notes = [
            names::renamed_note(table.names(), &self.names)
                .map(|note| BadInput::new(table.header_line().unwrap_or(0), note)),
            self.first_trimmed_line
                .map(|line| BadInput::new(line, "spaces around unquoted cells are removed: --strings keeps them")),
            self.first_quoted_null_line
                .map(|line| BadInput::new(line, "\"\" is read as null: --strings keeps it as an empty string")),
            self.repeated_headers.map(|(line, count)| {
                BadInput::new(line, format!("skipped {} of the header", format_count(count, "repetition")))
            }),
        ];
        table.warnings().into_iter().chain(notes.into_iter().flatten().map(InputWarning::note)).collect()
    }
}
