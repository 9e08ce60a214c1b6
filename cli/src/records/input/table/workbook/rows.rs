//! The rows of an extracted sheet. A line number is the number of a row in the spreadsheet.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader};

use super::super::value::{Fields, Value};
use super::super::{FileRange, Rows, TableOptions};
use super::cell::Cell;
use super::{Row, Sheet, address, layout};
use crate::records::input::{BadInput, InputWarning, names, truncate};
use crate::terminal::output::format_count;
use crate::terminal::progress::Progress;

/// The header is searched for within this many rows, or fewer if they are large.
const HEAD_ROWS: usize = 50;
const HEAD_BYTES_MAX: u64 = 16 << 20;
/// In a wider sheet, which may be sparse, only the first record has nulls for its empty cells.
const DENSE_COLUMNS_MAX: usize = 1_000;

pub(in crate::records::input::table) struct SheetRows {
    sheet: Sheet,
    input: BufReader<FileRange>,
    progress: Progress,
    read_bytes: u64,
    head: VecDeque<Row>,
    header: Option<Row>,
    /// The names from the column `left` on, and whether each is a column even if it is empty.
    names: Vec<(String, bool)>,
    left: u32,
    row: Row,
    row_count: u64,
    fills_merged: bool,
    /// The number of merges that start above the next row.
    seen_merges: usize,
    /// The last row and the value of the merges that are being filled, by column.
    open_merges: BTreeMap<u32, (u32, Cell)>,
    notes: Vec<BadInput>,
    /// By noun and explanation: the first such cell, and their number.
    counts: BTreeMap<(&'static str, &'static str), (BadInput, u64)>,
}

impl SheetRows {
    pub(in crate::records::input::table) fn open(
        sheet: &Sheet,
        options: &TableOptions,
        progress: &Progress,
    ) -> Result<Self, BadInput> {
        if options.fills_merged && sheet.outline.merges.is_none() {
            return Err(BadInput::for_whole_input("--fill-merged does not apply to ods: save the workbook as xlsx"));
        }
        let mut rows = SheetRows {
            sheet: sheet.clone(),
            input: BufReader::new(sheet.rows.clone()),
            progress: progress.clone(),
            read_bytes: 0,
            head: VecDeque::new(),
            header: None,
            names: Vec::new(),
            left: 0,
            row: Row::default(),
            row_count: 0,
            fills_merged: options.fills_merged,
            seen_merges: 0,
            open_merges: BTreeMap::new(),
            notes: Vec::new(),
            counts: BTreeMap::new(),
        };
        let others: Vec<_> = sheet.names().iter().filter(|name| **name != sheet.outline.name).cloned().collect();
        if options.sheet.is_none() && !others.is_empty() {
            let note = format!("the other sheets are not loaded, and --sheet picks one: {}", names::list(&others, 20));
            rows.notes.push(BadInput::for_whole_input(note));
        }
        let mut head = Vec::new();
        while head.len() < HEAD_ROWS && (head.len() < 2 || rows.read_bytes < HEAD_BYTES_MAX) {
            let Some(row) = rows.read()? else { break };
            head.extend(Some(row).filter(|row| row.line() > options.csv.skip_lines.unwrap_or(0)));
        }
        rows.take_header(head, options);
        Ok(rows)
    }

    fn read(&mut self) -> Result<Option<Row>, BadInput> {
        let mut line = String::new();
        let length = self.input.read_line(&mut line).map_err(BadInput::for_whole_input)? as u64;
        let share = |bytes: u64| bytes.saturating_mul(self.sheet.workbook_bytes) / self.sheet.rows.remaining().max(1);
        self.progress.advance(share(self.read_bytes + length) - share(self.read_bytes));
        self.read_bytes += length;
        (length > 0).then(|| serde_json::from_str(&line).map_err(BadInput::for_whole_input)).transpose()
    }

    fn take_header(&mut self, mut head: Vec<Row>, options: &TableOptions) {
        let Some(last) = head.last() else { return };
        let merges = self.sheet.outline.merges.as_deref().unwrap_or_default();
        let merges = &merges[..merges.partition_point(|merge| merge.top <= last.index)];
        let is_declared_row = !options.header && (options.csv.no_header || !options.csv.columns.is_empty());
        let has_titles = options.csv.skip_lines.is_none() && !is_declared_row;
        let titles = if has_titles { layout::count_titles(&head, merges) } else { 0 };
        let has_header = options.header || (!is_declared_row && layout::is_header(&head[titles..]));
        let columns = || head[titles..].iter().flat_map(|row| &row.cells).map(|(column, _)| *column);
        self.left = columns().min().unwrap_or(0);
        let name = |column| layout::name(&head[..=titles], merges, column).filter(|_| has_header).unwrap_or_default();
        let given: Vec<String> = match options.csv.columns.is_empty() {
            true => (self.left..=columns().max().unwrap_or(0)).map(name).collect(),
            false => options.csv.columns.clone(),
        };
        let unique = names::unique(&given);
        let notes = [
            (titles > 0).then_some(names::TITLE_NOTE.to_owned()),
            (!has_header && !is_declared_row).then_some(names::NO_HEADER_NOTE.to_owned()),
            names::renamed_note(&given, &unique),
        ];
        self.notes.extend(notes.into_iter().flatten().map(|note| BadInput::new(head[titles].line(), note)));
        self.names = unique.into_iter().zip(given.iter().map(|name| !name.is_empty() || !has_header)).collect();
        self.head = head.split_off(titles).into();
        self.header = if has_header { self.head.pop_front() } else { None };
    }

    fn count(&mut self, subject: (&'static str, &'static str), row: &Row, column: u32, detail: &str) {
        let first = || (BadInput::new(row.line(), format!("{}{detail}", address(row.index, column))), 0);
        self.counts.entry(subject).or_insert_with(first).1 += 1;
    }

    /// Counts the cells of `row` that are merged with those below, or repeats those from above.
    fn apply_merges(&mut self, row: &mut Row) {
        self.open_merges.retain(|_, (bottom, _)| *bottom >= row.index);
        for (column, (_, cell)) in &self.open_merges {
            if let Err(at) = row.cells.binary_search_by_key(column, |(column, _)| *column) {
                row.cells.insert(at, (*column, cell.clone()));
            }
        }
        let outline = self.sheet.outline.clone();
        let merges = &outline.merges.as_deref().unwrap_or_default()[self.seen_merges..];
        for merge in merges.iter().take_while(|merge| merge.top <= row.index) {
            self.seen_merges += 1;
            match row.cell(merge.left).filter(|_| merge.top == row.index && merge.bottom > merge.top) {
                Some(cell) if self.fills_merged => {
                    self.open_merges.insert(merge.left, (merge.bottom, cell.clone()));
                }
                Some(_) => {
                    let text = "only the first row has the value, unless --fill-merged repeats it";
                    self.count(("merged cell", text), row, merge.left, "");
                }
                None => {}
            }
        }
    }

    /// Moves to the next row; false at the end.
    fn advance(&mut self) -> Result<bool, BadInput> {
        let mut row = loop {
            let row = if self.head.is_empty() { self.read()? } else { self.head.pop_front() };
            let Some(row) = row else { return Ok(false) };
            if row.cells.len() < 2 || self.header.as_ref().is_none_or(|header| header.cells != row.cells) {
                break row;
            }
            self.count(("repeated header", "skipped"), &row, self.left, "");
        };
        self.apply_merges(&mut row);
        for (column, cell) in &row.cells {
            match cell {
                Cell::Error(error) => {
                    self.count(("error cell", "read as null"), &row, *column, &format!(" with {}", truncate(error)));
                }
                Cell::Uncalculated => {
                    let text = "read as null, until a spreadsheet program saves the workbook with the results";
                    self.count(("uncalculated formula", text), &row, *column, "");
                }
                _ => {}
            }
        }
        if let Some((column, Cell::Text(label))) = row.cells.first()
            && self.row_count > 0
            && names::is_totals_label(label)
        {
            self.count(("row", "a row of totals becomes a record like the others"), &row, *column, "");
        }
        (self.row, self.row_count) = (row, self.row_count + 1);
        Ok(true)
    }
}

impl Rows for SheetRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        if !self.advance()? {
            return Ok(None);
        }
        let mut columns: Vec<_> = self.row.cells.iter().map(|(column, _)| *column).collect();
        if self.row_count == 1 || self.names.len() <= DENSE_COLUMNS_MAX {
            columns.extend((self.left..).zip(&self.names).filter(|(_, name)| name.1).map(|(column, _)| column));
            columns.sort_unstable();
            columns.dedup();
        }
        let (row, names, left) = (&self.row, &self.names, self.left);
        let field = |column: u32| {
            let name = match column.checked_sub(left).and_then(|position| names.get(position as usize)) {
                Some((name, _)) => Cow::Borrowed(name.as_str()),
                // A cell outside of the table that the first rows show.
                None => Cow::Owned(format!("column_{}", address(0, column).trim_end_matches('1'))),
            };
            (name, row.cell(column).map_or(Value::Null, Cell::value))
        };
        Ok(Some((row.line(), columns.into_iter().map(field).collect())))
    }

    fn describe(&self) -> String {
        match &self.header {
            Some(header) => format!("sheet `{}`, header in line {}", self.sheet.outline.name, header.line()),
            None => format!("sheet `{}`, no header", self.sheet.outline.name),
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let counts = self.counts.iter().map(|((noun, text), (first, count))| {
            BadInput::new(first.line, format!("{}, from {}: {text}", format_count(*count, noun), first.reason))
        });
        self.notes.iter().cloned().chain(counts).map(InputWarning::note).collect()
    }
}
