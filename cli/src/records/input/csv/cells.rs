//! Splits text into rows of cells, as RFC 4180 and spreadsheets write them.
//!
//! A quote is data unless it opens a cell. Text after a closing quote is rejected, since it means
//! that a quote is missing or was not doubled.

use std::io::BufRead;

use super::super::{BadInput, RECORD_BYTES_MAX, text};

/// Each cell takes memory even if it is empty, so the size limit of a row does not suffice.
const CELLS_MAX: usize = 1_000_000;

/// Splits text into rows.
pub(super) struct CsvRowReader<R> {
    input: R,
    splitter: Splitter,
}

/// Where a cell is in its row's text.
#[derive(Clone, Copy, Debug)]
pub(in crate::records::input) struct CellSpan {
    pub start: usize,
    pub end: usize,
    pub is_quoted: bool,
}

/// A row, with at least one cell.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) text: String,
    pub(super) spans: Vec<CellSpan>,
    /// The line where the row starts.
    pub(super) line: u64,
    /// The number of line breaks inside its quoted cells.
    pub(super) line_breaks: u64,
    /// The line ends inside a quoted cell, which may not span lines.
    pub(super) is_truncated: bool,
}

impl Row {
    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    /// A cell without trimming; empty if the row is shorter.
    #[inline]
    pub(super) fn raw(&self, column: usize) -> &str {
        self.spans.get(column).map_or("", |span| &self.text[span.start..span.end])
    }

    /// A cell, with surrounding spaces trimmed unless it is quoted.
    #[inline]
    pub(super) fn cell(&self, column: usize) -> &str {
        let raw = self.raw(column);
        let is_padded = matches!(raw.as_bytes(), [b' ', ..] | [.., b' ']);
        if is_padded && !self.is_quoted(column) { raw.trim_matches(' ') } else { raw }
    }

    pub(super) fn is_quoted(&self, column: usize) -> bool {
        self.spans.get(column).is_some_and(|span| span.is_quoted)
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|column| self.cell(column))
    }

    /// The number of non-empty cells.
    pub(super) fn non_empty_count(&self) -> usize {
        self.cells().filter(|cell| !cell.is_empty()).count()
    }

    /// Whether all cells are empty. A single quoted empty cell counts as a value.
    pub(super) fn is_blank(&self) -> bool {
        self.cells().all(str::is_empty) && !(self.len() == 1 && self.spans[0].is_quoted)
    }
}

impl<R: BufRead> CsvRowReader<R> {
    /// Without a `quote`, every delimiter and line break counts.
    pub(super) fn new(input: R, delimiter: u8, quote: Option<u8>) -> Self {
        CsvRowReader { input, splitter: Splitter::new(delimiter, quote) }
    }

    /// Ends an error about quotes, which in a log usually comes from a truncated line.
    pub(super) fn truncation_hint(&self) -> &'static str {
        self.splitter.truncation_hint()
    }

    /// Sets whether the time of an access log keeps its offset, although spaces end other cells.
    pub(super) fn joining_log_times(mut self, joins: bool) -> Self {
        self.splitter.joins_log_times = joins;
        self
    }

    /// Sets whether each line is a row, even if it leaves a quote open.
    pub(super) fn with_line_rows(mut self, has_line_rows: bool) -> Self {
        self.splitter.has_line_rows = has_line_rows;
        self
    }

    /// Sets the number of the first line.
    pub(super) fn starting_at(mut self, line: u64) -> Self {
        self.splitter.line = line;
        self
    }

    /// Reads the next row into `row`; false at the end, which leaves `row` as it is.
    pub(super) fn read(&mut self, row: &mut Row) -> Result<bool, BadInput> {
        self.splitter.start_row();
        let mut is_row_start = true;
        loop {
            let chunk = self.input.fill_buf().map_err(|error| BadInput::new(self.splitter.line, error))?;
            if chunk.is_empty() {
                return self.splitter.end_of_input(row);
            }
            if std::mem::take(&mut is_row_start) {
                if let Some(length) = self.splitter.split_line(chunk, row) {
                    self.input.consume(length);
                    return Ok(true);
                }
                self.splitter.spans.clear();
            }
            let (length, ended) = self.splitter.feed(chunk)?;
            self.input.consume(length);
            if ended {
                return self.splitter.finish_row(row).map(|()| true);
            }
        }
    }
}

/// Parser state for the current row.
struct Splitter {
    delimiter: u8,
    quote: Option<u8>,
    joins_log_times: bool,
    has_line_rows: bool,
    is_truncated: bool,
    /// The bytes that end a run of plain text outside of quotes.
    is_special_byte: [bool; 256],
    /// The line that is being read, counted from 1.
    line: u64,
    /// The previous row ended with CR, which may be followed by LF.
    after_cr: bool,
    state: State,
    /// The line and the column where a quote was last opened.
    open_quote_position: (u64, usize),
    start_line: u64,
    line_breaks: u64,
    text: Vec<u8>,
    spans: Vec<CellSpan>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unquoted,
    Quoted,
    /// After a quote inside a quoted cell, which either closes it or starts an escaped quote.
    QuoteInQuoted,
    AfterClosingQuote,
}

impl Splitter {
    fn new(delimiter: u8, quote: Option<u8>) -> Self {
        let mut is_special_byte = [false; 256];
        for byte in [delimiter, b'\n', b'\r'].into_iter().chain(quote) {
            is_special_byte[usize::from(byte)] = true;
        }
        let (text, spans) = (Vec::new(), Vec::new());
        Splitter {
            delimiter,
            quote,
            joins_log_times: false,
            has_line_rows: false,
            is_truncated: false,
            is_special_byte,
            line: 1,
            after_cr: false,
            state: State::Unquoted,
            open_quote_position: (0, 0),
            start_line: 1,
            line_breaks: 0,
            text,
            spans,
        }
    }

    fn start_row(&mut self) {
        self.start_line = self.line;
        self.line_breaks = 0;
        self.is_truncated = false;
        self.state = State::Unquoted;
        self.text.clear();
        self.spans.clear();
    }

    /// The fast path: a valid row within one line of `chunk`, whose quotes only enclose cells, is
    /// copied as a whole. Returns the bytes to consume; any other row is left to [`Splitter::feed`].
    fn split_line(&mut self, chunk: &[u8], row: &mut Row) -> Option<usize> {
        let (delimiter, quote) = (self.delimiter, self.quote.unwrap_or(b'\n'));
        if !(delimiter.is_ascii_graphic() || delimiter == b'\t') || !quote.is_ascii() || quote == delimiter {
            return None;
        }
        let skipped = usize::from(self.after_cr && chunk[0] == b'\n');
        // A line of this length exceeds no limit.
        let bytes = &chunk[skipped..chunk.len().min(CELLS_MAX)];
        let (mut position, mut specials) = (0, SpecialBytes { bytes, delimiter, quote, group_end: 0, mask: 0 });
        loop {
            let is_quoted = Some(*bytes.get(position)?) == self.quote;
            let start = position + usize::from(is_quoted);
            let mut end = specials.next()?;
            if is_quoted {
                end = specials.find(|&at| bytes[at] != delimiter)?;
                if bytes[end] != quote || specials.next()? != end + 1 {
                    return None;
                }
            }
            self.spans.push(CellSpan { start, end, is_quoted });
            position = end + usize::from(is_quoted);
            match *bytes.get(position)? {
                byte if byte == delimiter => position += 1,
                b'\n' | b'\r' => break,
                _ => return None,
            }
        }
        std::str::from_utf8(&bytes[..position]).ok()?.clone_into(&mut row.text);
        std::mem::swap(&mut row.spans, &mut self.spans);
        (row.line, row.line_breaks, row.is_truncated) = (self.line, 0, false);
        self.line += 1;
        self.after_cr = bytes[position] == b'\r';
        Some(skipped + position + 1)
    }

    /// Consumes bytes up to the end of the row. Returns their number and whether the row is
    /// complete.
    fn feed(&mut self, chunk: &[u8]) -> Result<(usize, bool), BadInput> {
        let mut position = 0;
        if std::mem::take(&mut self.after_cr) && chunk[0] == b'\n' {
            position += 1;
        }
        while let Some(&byte) = chunk.get(position) {
            match self.state {
                State::Unquoted if !self.is_special_byte[usize::from(byte)] => {
                    let rest = &chunk[position..];
                    let run_length =
                        rest.iter().position(|&byte| self.is_special_byte[usize::from(byte)]).unwrap_or(rest.len());
                    self.text.extend_from_slice(&rest[..run_length]);
                    position += run_length;
                    continue;
                }
                State::Unquoted if Some(byte) == self.quote => self.on_quote(byte),
                State::Quoted if self.has_line_rows && byte == b'\n' => {
                    (self.is_truncated, self.state) = (true, State::AfterClosingQuote);
                    continue;
                }
                State::Quoted if Some(byte) != self.quote => {
                    let rest = &chunk[position..];
                    let is_end = |&byte: &u8| Some(byte) == self.quote || (self.has_line_rows && byte == b'\n');
                    let run_length = rest.iter().position(is_end).unwrap_or(rest.len());
                    let line_breaks = rest[..run_length].iter().map(|&byte| u64::from(byte == b'\n')).sum::<u64>();
                    self.line += line_breaks;
                    self.line_breaks += line_breaks;
                    self.text.extend_from_slice(&rest[..run_length]);
                    position += run_length;
                    continue;
                }
                State::Unquoted if byte == b' ' && self.joins_log_times && is_log_time(self.cell()) => {
                    self.text.push(byte);
                }
                State::Quoted => self.state = State::QuoteInQuoted,
                State::QuoteInQuoted if Some(byte) == self.quote => {
                    self.text.push(byte);
                    self.state = State::Quoted;
                }
                State::Unquoted | State::QuoteInQuoted | State::AfterClosingQuote if byte == self.delimiter => {
                    self.end_cell();
                    if self.spans.len() >= CELLS_MAX {
                        return Err(BadInput::new(self.start_line, "the row exceeds the limit of 1,000,000 cells"));
                    }
                }
                State::Unquoted | State::QuoteInQuoted | State::AfterClosingQuote if matches!(byte, b'\n' | b'\r') => {
                    self.end_cell();
                    self.line += 1;
                    self.after_cr = byte == b'\r';
                    return Ok((position + 1, true));
                }
                State::Unquoted | State::QuoteInQuoted | State::AfterClosingQuote if byte == b' ' => {
                    self.state = State::AfterClosingQuote
                }
                State::Unquoted | State::QuoteInQuoted | State::AfterClosingQuote => {
                    let reason = format!(
                        "text follows the closing quote of a cell that opens in line {}: a quote inside a \
                         quoted cell must be doubled, or --quote none reads quotes as text",
                        self.open_quote_position.0
                    );
                    return Err(BadInput::new(self.line, reason + self.truncation_hint()).column(self.spans.len() + 1));
                }
            }
            position += 1;
        }
        match self.state {
            _ if self.text.len() <= RECORD_BYTES_MAX => Ok((position, false)),
            State::Quoted => Err(self.unclosed_quote_error("within 100 MiB")),
            _ => Err(BadInput::new(self.start_line, "the row exceeds the request size limit of 100 MiB")),
        }
    }

    fn unclosed_quote_error(&self, when: &str) -> BadInput {
        let (line, column) = self.open_quote_position;
        let reason = format!("the quote that opens this cell is not closed {when}: --quote none reads quotes as text");
        BadInput::new(line, reason + self.truncation_hint()).column(column)
    }

    fn truncation_hint(&self) -> &'static str {
        let is_log = self.joins_log_times && self.delimiter == b' ';
        if is_log && !self.has_line_rows { ". --skip-bad-rows skips truncated lines" } else { "" }
    }

    /// A quote opens a cell if only spaces precede it; otherwise it is data.
    fn on_quote(&mut self, quote: u8) {
        let start = self.spans.last().map_or(0, |span| span.end);
        if self.text[start..].iter().rev().all(|&byte| byte == b' ') {
            self.text.truncate(start);
            self.open_quote_position = (self.line, self.spans.len() + 1);
            self.state = State::Quoted;
        } else {
            self.text.push(quote);
        }
    }

    /// The current cell so far.
    fn cell(&self) -> &[u8] {
        &self.text[self.spans.last().map_or(0, |span| span.end)..]
    }

    fn end_cell(&mut self) {
        let start = self.spans.last().map_or(0, |span| span.end);
        self.spans.push(CellSpan { start, end: self.text.len(), is_quoted: self.state != State::Unquoted });
        self.state = State::Unquoted;
    }

    fn end_of_input(&mut self, row: &mut Row) -> Result<bool, BadInput> {
        match self.state {
            State::Quoted if self.has_line_rows => {
                self.is_truncated = true;
                self.end_cell();
            }
            State::Quoted => return Err(self.unclosed_quote_error("before the file ends")),
            State::Unquoted if self.text.is_empty() && self.spans.is_empty() => return Ok(false),
            State::Unquoted | State::QuoteInQuoted | State::AfterClosingQuote => self.end_cell(),
        }
        self.finish_row(row).map(|()| true)
    }

    /// Moves the parsed row into `row`, and reuses the old buffers of `row` for the next one.
    fn finish_row(&mut self, row: &mut Row) -> Result<(), BadInput> {
        match String::from_utf8(std::mem::take(&mut self.text)) {
            Ok(text) => {
                self.text = std::mem::replace(&mut row.text, text).into_bytes();
                std::mem::swap(&mut row.spans, &mut self.spans);
                row.line = self.start_line;
                row.line_breaks = self.line_breaks;
                row.is_truncated = self.is_truncated;
                Ok(())
            }
            Err(error) => {
                let valid = error.utf8_error().valid_up_to();
                let column = self.spans.iter().position(|span| span.end > valid).unwrap_or(0);
                let start = column.checked_sub(1).map_or(0, |previous_column| self.spans[previous_column].end);
                let reason = text::describe_invalid_utf8(&error.as_bytes()[start..]).unwrap_or_default();
                let reason = format!("{reason}: --encoding sets the encoding, such as windows-1252");
                Err(BadInput::new(self.start_line, reason).column(column + 1))
            }
        }
    }
}

/// The positions of delimiters, quotes and line breaks, found in groups of 32 bytes. A partial group
/// at the end is not searched.
struct SpecialBytes<'a> {
    bytes: &'a [u8],
    delimiter: u8,
    quote: u8,
    group_end: usize,
    /// A bit for each remaining position in the current group.
    mask: u32,
}

impl Iterator for SpecialBytes<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        while self.mask == 0 {
            let group = self.bytes.get(self.group_end..)?.first_chunk::<32>()?;
            let (delimiter, quote, mut flags) = (self.delimiter, self.quote, [0_u8; 32]);
            // This loop is vectorized, and the multiplication gathers eight flags in one byte.
            for (flag, &byte) in flags.iter_mut().zip(group) {
                *flag = u8::from((byte == delimiter) | (byte == quote) | (byte == b'\n') | (byte == b'\r'));
            }
            let gather = |word: &[u8; 8]| (u64::from_le_bytes(*word).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u32;
            self.mask = flags.as_chunks::<8>().0.iter().rev().fold(0, |mask, word| (mask << 8) | gather(word));
            self.group_end += 32;
        }
        let position = self.group_end - 32 + self.mask.trailing_zeros() as usize;
        self.mask &= self.mask - 1;
        Some(position)
    }
}

/// Whether `text` is the part of an access log's time before its offset: `[15/Jan/2013:08:00:00`.
pub(in crate::records::input) fn is_log_time(text: &[u8]) -> bool {
    matches!(text, [b'[', _, _, b'/', _, _, _, b'/', _, _, _, _, b':', _, _, b':', _, _, b':', _, _])
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// Reads with a buffer of `size` bytes, to exercise every chunk boundary.
    fn rows(text: &str, size: usize) -> Vec<String> {
        let mut cells = CsvRowReader::new(BufReader::with_capacity(size, text.as_bytes()), b',', Some(b'"'));
        let mut row = Row::default();
        std::iter::from_fn(|| match cells.read(&mut row) {
            Ok(true) => Some(format!("{}: {}", row.line, row.cells().collect::<Vec<_>>().join("|"))),
            Ok(false) => None,
            Err(bad) => Some(bad.describe("FILE")),
        })
        .take(6)
        .collect()
    }

    #[test]
    fn cells_are_split_only_outside_quotes() {
        for size in [1, 2, 3, 100] {
            for end in ["\n", "\r\n", "\r"] {
                let text = ["a, b ,c", "\"1,\n\"\"x\"\" \" , \"2\",5\" tall", "", "x,,\" y\""].join(end);
                let read = rows(&text, size);
                assert_eq!(read, ["1: a|b|c", "2: 1,\n\"x\" |2|5\" tall", "4: ", "5: x|| y"], "{text:?} by {size}");
            }
        }
        assert!(rows("", 8).is_empty());
        assert_eq!(rows("a,", 8), ["1: a|"]);
    }

    #[test]
    fn broken_quotes_are_reported_where_they_open() {
        assert_eq!(
            rows("a,b\n1,\"x\n2,y\n", 8)[1],
            "FILE, line 2, column 2: the quote that opens this cell is not closed before the file ends: \
             --quote none reads quotes as text"
        );
        let later = &rows("a,b\n1,\"x\n2,\"y\"\n", 8)[1];
        assert!(
            later.starts_with("FILE, line 3, column 2: text follows the closing quote of a cell that opens in line 2"),
            "{later}"
        );
    }

    #[test]
    fn whole_lines_are_split_like_single_bytes() {
        let cells: &[&str] =
            &["", "a", " b ", "\u{e9}123456789", "\"\"", "\" c,\"", "\"d\"\"\"", " \"e\" ", "\"\r\n\"", "5\""];
        let separators: &[&str] = &[",", ",", "\n", "\r\n", "\r"];
        let parts = [cells, separators].repeat(20);
        for text in crate::records::input::tests::random_texts(&parts).take(1_000) {
            for size in [41, 1_000] {
                assert_eq!(rows(&text, size), rows(&text, 1), "{text:?}");
            }
        }
    }
}
