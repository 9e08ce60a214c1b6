//! Reads the column names and the rows of a CSV file, and reports each line that it skips.

use std::io::BufRead;

use crate::terminal::output::format_count;

use super::super::text::TextReader;
use super::super::{BadInput, InputWarning, SkippedRows, head, names};
use super::cells::{CellSpan, CsvRowReader, Row};
use super::dialect::{self, Dialect};
use super::header::{self, FirstLine};
use super::options::CsvOptions;

/// How many rows, such as footnotes, can follow a row of totals.
const FOOTER_ROWS_MAX: u64 = 5;

/// Whether the first line is a header if no option says that it is a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::records::input) enum HeaderDefault {
    /// It is, with a warning if it looks like a row.
    Present,
    /// It is unless it looks like a row.
    Detected,
}

/// A cursor over the rows of a CSV file.
pub(in crate::records::input) struct CsvTable {
    reader: CsvRowReader<TextReader>,
    row: Row,
    options: CsvOptions,
    delimiter: u8,
    names: Vec<String>,
    /// The line of the header; `None` if there is none.
    header_line: Option<u64>,
    /// `row` was read while looking for the header, and is the first row.
    is_row_pending: bool,
    /// The row after a code fence, which shows that the fence does not end the table.
    next_row: Option<Row>,
    row_count: u64,
    /// Notes about the first lines.
    notes: Vec<BadInput>,
    /// The line of the last row that starts with a word such as "Total", and its number.
    totals_row: Option<(u64, u64)>,
    /// The first skipped row of empty cells, and their number.
    empty_rows: Option<(u64, u64)>,
    bad_rows: SkippedRows,
    /// The first quoted cell that seems to contain whole rows.
    swallowed_rows: Option<BadInput>,
}

impl CsvTable {
    /// Reads up to the first row; `None` if the input is empty.
    pub(in crate::records::input) fn open(
        mut input: TextReader,
        options: &CsvOptions,
        header: HeaderDefault,
    ) -> Result<Option<Self>, BadInput> {
        let skipped = options.skip_lines.unwrap_or(0);
        skip_lines(&mut input, skipped).map_err(BadInput::for_whole_input)?;
        let detect = |head: &[u8], is_final_prefix| {
            let dialect = dialect::detect(head, is_final_prefix, options)?;
            Some((dialect, header::classify(&table_rows(head, is_final_prefix, dialect, options))))
        };
        let (detected, input) = head::peek(input, detect).map_err(|error| BadInput::new(1, error))?;
        let (dialect, first_line) = detected.unwrap_or((
            Dialect { delimiter: options.csv_delimiter.unwrap_or(b','), header_line: 0 },
            FirstLine::Unknown,
        ));
        let mut reader = CsvRowReader::new(input, dialect.delimiter, options.quote())
            .joining_log_times(options.joins_log_times)
            .with_line_rows(options.skips_bad_rows == Some(true) && dialect.delimiter == b' ')
            .starting_at(skipped.saturating_add(1));
        let mut row = Row::default();
        while row.line.saturating_sub(skipped) < dialect.header_line.max(1) || row.is_blank() {
            if !reader.read(&mut row)? {
                return Ok(None);
            }
        }
        let is_declared_row = options.starts_with_row();
        let has_header = match header {
            _ if options.has_header => true,
            HeaderDefault::Present => !is_declared_row,
            HeaderDefault::Detected => !is_declared_row && first_line != FirstLine::Row,
        };
        let names = match (options.columns.is_empty(), has_header) {
            (false, _) => options.columns.clone(),
            (true, true) => row.cells().map(str::to_owned).collect(),
            (true, false) => (0..row.len()).map(names::positional).collect(),
        };
        let title_note = (dialect.header_line > 1).then_some(match has_header {
            true => names::TITLE_NOTE,
            false => "this line is the first row, and the lines above are skipped: --skip-lines sets their number",
        });
        let header_note = match (has_header, first_line) {
            (true, FirstLine::Row) if !options.has_header => Some(
                "this line looks like a row, but is used as the header: specify --no-header, or name the columns \
                 with --columns",
            ),
            (false, FirstLine::Header) => {
                Some("this line looks like a header, but is read as a row: --skip-lines skips it")
            }
            (false, _) if !is_declared_row => Some(names::NO_HEADER_NOTE),
            _ => None,
        };
        let is_other_delimiter =
            |byte: u8| dialect::DELIMITERS.contains(&byte) && (byte != b',' || !options.has_decimal_comma);
        let is_unsplit =
            options.csv_delimiter.is_some() && row.len() == 1 && row.cell(0).bytes().any(is_other_delimiter);
        let unsplit_note = is_unsplit.then_some("this line lacks the specified delimiter, so there is one column");
        let notes = [title_note, header_note, unsplit_note].into_iter().flatten();
        Ok(Some(CsvTable {
            notes: notes.map(|note| BadInput::new(row.line, note)).collect(),
            header_line: has_header.then_some(row.line),
            is_row_pending: !has_header,
            next_row: None,
            reader,
            row,
            options: options.clone(),
            delimiter: dialect.delimiter,
            names,
            row_count: 0,
            totals_row: None,
            empty_rows: None,
            bad_rows: SkippedRows::default(),
            swallowed_rows: None,
        }))
    }

    /// The names of the columns, which may be empty or repeated.
    pub(in crate::records::input) fn names(&self) -> &[String] {
        &self.names
    }

    pub(in crate::records::input) fn delimiter(&self) -> u8 {
        self.delimiter
    }

    pub(in crate::records::input) fn header_line(&self) -> Option<u64> {
        self.header_line
    }

    /// The line where the current row starts.
    pub(in crate::records::input) fn line(&self) -> u64 {
        self.row.line
    }

    pub(in crate::records::input) fn cell_count(&self) -> usize {
        self.row.len()
    }

    /// The text of the current row, and where its untrimmed cells are.
    pub(in crate::records::input) fn spans(&self) -> (&str, &[CellSpan]) {
        (&self.row.text, &self.row.spans)
    }

    /// A cell of the current row, trimmed unless it is quoted.
    #[inline]
    pub(in crate::records::input) fn cell(&self, column: usize) -> &str {
        self.row.cell(column)
    }

    /// A cell of the current row, as it is.
    #[inline]
    pub(in crate::records::input) fn raw(&self, column: usize) -> &str {
        self.row.raw(column)
    }

    pub(in crate::records::input) fn is_row_of_totals(&self) -> bool {
        self.totals_row.is_some_and(|(_, number)| number == self.row_count)
    }

    /// The first quoted cell that seems to contain whole rows, unless the user has chosen a quote.
    pub(in crate::records::input) fn swallowed_rows(&self) -> Option<&BadInput> {
        self.swallowed_rows.as_ref()
    }

    /// Moves to the next row; false at the end.
    pub(in crate::records::input) fn advance(&mut self) -> Result<bool, BadInput> {
        loop {
            if let Some(row) = self.next_row.take() {
                self.row = row;
            } else if !std::mem::take(&mut self.is_row_pending) && !self.reader.read(&mut self.row)? {
                return Ok(false);
            }
            let is_code_fence = self.row.len() < self.names.len() && self.row.cell(0).starts_with("```");
            if is_code_fence && !self.read_ahead()? {
                return Ok(false);
            }
            if !self.row.is_blank() {
                // A row that spans lines may have swallowed good ones, so it remains an error.
                let may_skip = self.options.skips_bad_rows == Some(true) && self.row.line_breaks == 0;
                if !(may_skip && (self.row.is_truncated || self.check_width().is_err())) {
                    break;
                }
                let reason = match self.row.is_truncated {
                    true => "a quote is not closed".to_owned(),
                    false => format!("{} instead of {}", format_count(self.row.len() as u64, "cell"), self.names.len()),
                };
                self.bad_rows.add(BadInput::new(self.row.line, reason));
                continue;
            }
            // An empty line is a row only in a table with one column.
            if self.row.len() > 1 || self.names.len() == 1 {
                self.empty_rows.get_or_insert((self.row.line, 0)).1 += 1;
            }
        }
        self.row_count += 1;
        if self.row.cells().find(|cell| !cell.is_empty()).is_some_and(names::is_totals_label) {
            self.totals_row = Some((self.row.line, self.row_count));
        }
        self.check_width()?;
        if self.row.line_breaks > 0 && self.swallowed_rows.is_none() && self.options.quote.is_none() {
            self.swallowed_rows = self.find_swallowed_rows();
        }
        Ok(true)
    }

    /// Reads the next line that is not empty into `next_row`; false at the end.
    fn read_ahead(&mut self) -> Result<bool, BadInput> {
        let mut row = Row::default();
        while self.reader.read(&mut row)? {
            if row.len() > 1 || !row.is_blank() {
                self.next_row = Some(row);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn check_width(&self) -> Result<(), BadInput> {
        let (cell_count, column_count) = (self.row.len(), self.names.len());
        let remedy = if self.delimiter == b' '
            && self.options.joins_log_times
            && cell_count > column_count
            && !self.row.cell(cell_count - 1).is_empty()
        {
            "for an application's log, replace --delimiter with --input log".to_owned()
        } else if cell_count < column_count && !self.options.pad_rows {
            "--pad-rows fills short rows with null".to_owned()
        } else if (column_count..cell_count).any(|column| !self.row.cell(column).is_empty()) {
            let delimiter = char::from(self.delimiter);
            format!("a cell with a {delimiter:?} needs quotes. If a title precedes the table, specify --skip-lines")
        } else {
            return Ok(());
        };
        let origin = match (self.options.columns.is_empty(), self.header_line) {
            (false, _) => "--columns",
            (true, Some(_)) => "the header",
            (true, None) => "the first row",
        };
        let quotes = match self.row.line_breaks {
            0 if self.options.skips_bad_rows.is_some() => ". --skip-bad-rows skips such rows",
            0 => "",
            _ => ". A quoted cell of this row spans lines: --quote none reads quotes as text",
        };
        let hint = if self.row.line_breaks > 0 { self.reader.truncation_hint() } else { "" };
        let reason = format!("{cell_count} cells, and {column_count} columns in {origin}: {remedy}{quotes}{hint}");
        Err(BadInput::new(self.row.line, reason))
    }

    /// Reports the row if each of its lines has enough delimiters to be a row of its own.
    fn find_swallowed_rows(&self) -> Option<BadInput> {
        let quoted = self.row.cells().flat_map(str::bytes).filter(|&byte| byte == self.delimiter).count() as u64;
        let needed = self.row.line_breaks * (self.names.len() as u64 - 1);
        // Prose has commas, so their number must match exactly.
        let is_suspect = if self.delimiter == b'\t' { quoted >= needed } else { quoted == needed };
        (is_suspect && needed > 0).then(|| {
            let reason = format!(
                "a quoted cell spans {} lines that look like rows: --quote none reads quotes as text, and \
                 --quote '\"' keeps the cell",
                self.row.line_breaks + 1
            );
            BadInput::new(self.row.line, reason)
        })
    }

    pub(in crate::records::input) fn skipped(&self) -> SkippedRows {
        self.bad_rows.clone()
    }

    /// Notes about the rows read so far.
    pub(in crate::records::input) fn warnings(&self) -> Vec<InputWarning> {
        let mut notes = self.notes.clone();
        if self.row_count == 0 {
            notes.push(BadInput::new(self.header_line.unwrap_or(0), "there is no row below the header"));
        }
        if let Some((line, _)) =
            self.totals_row.filter(|&(_, number)| number > 1 && self.row_count - number <= FOOTER_ROWS_MAX)
        {
            notes.push(BadInput::new(line, "this row of totals becomes a record like the others"));
        }
        if let Some((line, count)) = self.empty_rows {
            notes.push(BadInput::new(
                line,
                format!("skipped {} in which every cell is empty", format_count(count, "row")),
            ));
        }
        notes.into_iter().chain(self.swallowed_rows.clone()).map(InputWarning::note).collect()
    }
}

/// Whether `head` has a header and rows, all with the same number of columns and more than one.
pub(in crate::records::input) fn is_table(head: &[u8]) -> bool {
    let options = CsvOptions::default();
    let Some(dialect) = dialect::detect(head, true, &options) else { return false };
    let rows = table_rows(head, false, dialect, &options);
    let is_rectangular = rows.len() > 1 && rows.iter().all(|row| row.len() > 1 && row.len() == rows[0].len());
    is_rectangular && (rows[0].len() > 2 || header::classify(&rows) != FirstLine::Unknown)
}

/// The rows in `head`, from the header on.
fn table_rows(head: &[u8], is_final_prefix: bool, dialect: Dialect, options: &CsvOptions) -> Vec<Row> {
    let mut rows = dialect::first_rows(head, is_final_prefix, dialect.delimiter, options);
    rows.retain(|row| row.line >= dialect.header_line);
    rows
}

/// Skips lines without regard to quotes, which a title need not balance.
fn skip_lines(input: &mut TextReader, mut count: u64) -> std::io::Result<()> {
    while count > 0 {
        let chunk = input.fill_buf()?;
        let Some(end) = chunk.iter().position(|byte| matches!(byte, b'\n' | b'\r')) else {
            let length = chunk.len();
            input.consume(length);
            count = if length == 0 { 0 } else { count };
            continue;
        };
        let is_cr = chunk[end] == b'\r';
        input.consume(end + 1);
        if is_cr && input.fill_buf()?.starts_with(b"\n") {
            input.consume(1);
        }
        count -= 1;
    }
    Ok(())
}
