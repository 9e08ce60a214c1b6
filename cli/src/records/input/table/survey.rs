//! The first pass: validates every row of every file, and profiles the columns.

use std::collections::HashSet;

use leat_values::logical::LogicalType;

use crate::terminal::progress::Progress;
use crate::terminal::table::escape_controls;

use super::super::moment::Moment;
use super::super::time::Format;
use super::super::{BadInput, InputWarning, SkippedRows, names};
use super::block::{Block, Kind};
use super::column::{Column, Locale, Messages, Pass, Totals, Type};
use super::columns_header::ColumnsHeader;
use super::profile::{Location, ORDERS, Profile, Readings};
use super::scan::{Part, Scan};
use super::value::{ESCAPE_BYTES_MAX, Fields, VALUE_BYTES_MAX, Value};
use super::{DeclaredType, Schema, TableFile, TableOptions};

/// The days that spreadsheets count for the years 1970 to 2064.
const SERIAL_DATES: std::ops::Range<f64> = 25_569.0..60_000.0;

/// The patterns that a note suggests for `--time-format`, if one of them matches.
const PATTERNS: [&str; 10] = [
    "%y%m%d",
    "%Y-%m",
    "%Y/%m",
    "%m/%Y",
    "%YM%m",
    "%b %Y",
    "%Y-%m-%d %H",
    "%Y-%m-%dT%H",
    "%Y-%m-%d-%H.%M.%S%.f",
    "%Y-%m-%d %H.%M.%S%.f",
];

/// The first pass. Columns of different files are matched by name.
#[derive(Debug)]
pub(crate) struct Survey {
    options: TableOptions,
    row: Column,
    totals: Totals,
    exact_names: HashSet<String>,
    value_bytes_max: usize,
    delimiters: HashSet<u8>,
}

/// What the first pass has found in one file.
#[derive(Debug)]
pub(crate) struct FileSummary {
    /// The format and its layout.
    pub format: String,
    pub rows: u64,
    pub warnings: Vec<InputWarning>,
    pub skipped: SkippedRows,
}

impl Survey {
    pub(crate) fn new(options: TableOptions) -> Self {
        Survey {
            options,
            row: Column::row(),
            totals: Totals::default(),
            exact_names: HashSet::new(),
            value_bytes_max: 0,
            delimiters: HashSet::new(),
        }
    }

    /// Sets [`TableOptions::keeps_released_forms`], before the first Parquet file is read.
    pub(crate) fn keep_released_forms(&mut self) {
        self.options.keeps_released_forms = true;
    }

    /// Reads all of `file`.
    pub(crate) fn read(&mut self, file: &TableFile, progress: &Progress) -> Result<FileSummary, BadInput> {
        let mut rows = file.rows(&self.options, progress)?;
        let (mut row_count, known_columns) = (0_u64, self.row.fields.len());
        if let Some(row_type) = rows.row_type() {
            self.declare(&row_type, &file.name).map_err(BadInput::for_whole_input)?;
        }
        let row = &self.row;
        rows.skip_formatting(&|name| row.field_index(0, name).is_some_and(|at| row.fields[at].declared.is_none()));
        let (mut scan, mut block) = (Scan::new(rows, &self.options), Block::default());
        while let Some(part) = scan.next(&mut block)? {
            row_count += match part {
                Part::Block => self.observe_block(&block, &file.name).map(|()| block.lines.len() as u64)?,
                Part::Row(line, fields) => self.observe_row(fields, &file.name, line).map(|()| 1)?,
            };
        }
        let rows = scan.rows()?;
        self.delimiters.extend(rows.delimiter());
        let mut warnings = rows.warnings();
        warnings.extend(file.encoding_note(&self.options).map(BadInput::for_whole_input).map(InputWarning::note));
        let added: Vec<_> = self.row.fields[known_columns..].iter().map(|column| column.name.clone()).collect();
        if known_columns > 0 && !added.is_empty() {
            let note = format!("these columns are null in the files before this one: {}", names::list(&added, 8));
            warnings.push(InputWarning::note(BadInput::for_whole_input(note)));
        }
        Ok(FileSummary { format: rows.describe(), rows: row_count, skipped: rows.skipped(), warnings })
    }

    fn observe_row(&mut self, fields: Fields<'_>, file: &str, line: u64) -> Result<(), BadInput> {
        let (row, at) = (Value::Object(fields), Location { file, line });
        for name in self.options.types.iter().map(|(name, _)| name).chain(&self.options.timestamp) {
            if !self.exact_names.contains(name) && row.has_path(name) {
                self.exact_names.insert(name.clone());
            }
        }
        let mut pass = Pass { options: &self.options, at, totals: &mut self.totals, exact_names: &self.exact_names };
        self.row.observe(&row, &mut pass).map_err(|reason| BadInput::new(line, reason))?;
        self.value_bytes_max = self.value_bytes_max.max(row.bytes_max());
        Ok(())
    }

    fn observe_block(&mut self, block: &Block, file: &str) -> Result<(), BadInput> {
        let mut indexes = self.row.find_fields(&block.names);
        let (has_new_names, mut text_bytes_max) = (indexes.contains(&None), 0_usize);
        for (row, &line) in block.lines.iter().enumerate() {
            let cells = block.row(row);
            if has_new_names && cells.iter().zip(&indexes).any(|(cell, at)| at.is_none() && cell.kind != Kind::Absent) {
                self.observe_row(block.fields(row), file, line)?;
                indexes = self.row.find_fields(&block.names);
                continue;
            }
            let mut text_bytes = 0;
            for (&cell, &index) in cells.iter().zip(&indexes) {
                let Some(index) = index else { continue };
                let (column, text) = (&mut self.row.fields[index], &block.text[cell.range()]);
                text_bytes += text.len();
                if !column.observe_usual(cell.kind, text, &self.options) {
                    let (options, at) = (&self.options, Location { file, line });
                    let mut pass = Pass { options, at, totals: &mut self.totals, exact_names: &self.exact_names };
                    column.observe(&block.value(cell), &mut pass).map_err(|reason| BadInput::new(line, reason))?;
                }
            }
            text_bytes_max = text_bytes_max.max(text_bytes);
        }
        let name_bytes: usize = block.names.iter().map(String::len).sum();
        let bound = VALUE_BYTES_MAX * (block.names.len() + 1) + ESCAPE_BYTES_MAX * (name_bytes + text_bytes_max);
        self.value_bytes_max = self.value_bytes_max.max(bound);
        Ok(())
    }

    fn declare(&mut self, row_type: &LogicalType, file: &str) -> Result<(), String> {
        let named = self.options.types.iter().map(|(name, _)| name).chain(&self.options.timestamp);
        self.exact_names.extend(named.filter(|name| has_path(row_type, name)).cloned());
        let at = Location { file, line: 0 };
        let mut pass = Pass { options: &self.options, at, totals: &mut self.totals, exact_names: &self.exact_names };
        self.row.declare(row_type, &mut pass)
    }

    /// Picks the types. The error has a line for each option that is missing or wrong.
    pub(crate) fn finish(mut self) -> Result<Schema, String> {
        let locale = Locale {
            decimal: self.agreed_reading(|profile| profile.has_cells.then_some(&profile.numbers)),
            order: self.agreed_reading(|profile| Some(&profile.moments)),
            has_semicolons: self.delimiters.contains(&b';'),
            is_mixed: self.delimiters.len() > 1,
        };
        let mut messages = Messages::default();
        self.row.pick_types(locale, &self.options, &mut messages);
        self.check_pattern_is_used(&mut messages);
        let errors = std::mem::take(&mut messages.errors).into_lines();
        if !errors.is_empty() {
            return Err(errors.join("\n"));
        }
        self.note_possible_times(&mut messages);

        let paths = self.row.descendants().into_iter().map(|column| column.path.clone());
        let paths: Vec<_> = paths.filter(|path| !path.contains("[]")).collect();
        let find = |name: &String| match names::find(&paths, name) {
            Ok(index) => Ok(paths[index].clone()),
            Err(reason) => Err(escape_controls(&reason).into_owned()),
        };
        let typed: Vec<_> = self.options.types.iter().map(|(name, _)| find(name)).collect::<Result<_, _>>()?;
        let key = self.options.key.as_ref().map(find).transpose()?;
        let timestamp = self.options.timestamp.as_ref().map(find).transpose()?;
        // A column was taken for the one that an option names, which first occurs in a later row.
        let default = self.options.all_strings.then_some(DeclaredType::Varchar);
        let mistaken = self.row.descendants().into_iter().find(|column| {
            column.declared != default && !typed.iter().chain(&timestamp).any(|path| *path == column.path)
        });
        if let Some(column) = mistaken {
            let path = escape_controls(&column.path);
            return Err(format!("column {path} resembles one that an option names: specify its own --type too"));
        }
        let options = TableOptions { key, timestamp, ..self.options };
        let mut notes = messages.notes.into_lines();
        if ColumnsHeader::new(&self.row, &options).lacks_types {
            let note = "the names and types of the columns exceed the limit of 64 KiB, so SQL infers the types from \
                        the values: CREATE STREAM declares them";
            notes.push(note.to_owned());
        }
        Ok(Schema { row: self.row, options, notes, value_bytes_max: self.value_bytes_max })
    }

    /// Rejects dates that were read in another way if the pattern of `--time-format` matches none.
    fn check_pattern_is_used(&self, messages: &mut Messages) {
        let columns = self.row.descendants();
        let has_pattern = matches!(self.options.time_parser.format, Some(Format::Pattern(_)));
        if !has_pattern || columns.iter().any(|column| column.profile.times.has_pattern) {
            return;
        }
        for column in columns.iter().filter(|it| matches!(it.data_type, Type::Date { .. } | Type::Timestamp { .. })) {
            if let Some(example) = &column.profile.times.first_off_pattern {
                let text =
                    format!("{example} does not match --time-format, nor does any other value: correct or omit it");
                messages.errors.add("unused pattern", &column.path, text);
            }
        }
    }

    /// The reading that the unambiguous columns agree on.
    fn agreed_reading(&self, readings: fn(&Profile) -> Option<&Readings>) -> Option<usize> {
        let columns = self.row.descendants().into_iter();
        let mut fits = columns.filter_map(|column| readings(&column.profile)?.only_fit());
        fits.next().filter(|&first| fits.all(|other| other == first))
    }

    /// Names the option that converts a column whose name and values suggest times.
    fn note_possible_times(&self, messages: &mut Messages) {
        for column in self.row.descendants() {
            let (name, profile) = (column.name.to_lowercase(), &column.profile);
            let is_named_like_time =
                ["time", "date", "day", "month", "created", "updated", "epoch"].iter().any(|word| name.contains(word))
                    || matches!(name.rsplit('_').next(), Some("ts" | "at" | "dt" | "t"));
            if !is_named_like_time || column.path.contains("[]") {
                continue;
            }
            let first_value = profile.booleans.first_misfit.as_ref().map_or("", |example| &example.text);
            let is_serial_date = (name.contains("date") || name == "day")
                && first_value.parse().is_ok_and(|days| SERIAL_DATES.contains(&days));
            let date_digits = first_value.split(':').next().unwrap_or_default().matches(char::is_numeric).count();
            let has_dates = profile.moments.tallies.iter().any(|tally| tally.fits * 2 >= profile.values);
            match column.data_type {
                Type::Bigint { .. } | Type::Double { .. }
                    if profile.numeric_times == profile.values || is_serial_date =>
                {
                    let text = format!("the numbers look like times: --type '{}=timestamp' converts them", column.path);
                    messages.notes.add("numeric time", &column.path, text);
                }
                Type::Varchar if date_digits >= 4 && !has_dates => {
                    let pattern =
                        PATTERNS.into_iter().find(|pattern| Moment::read_pattern(first_value, pattern).is_some());
                    let text = match pattern {
                        Some(pattern) => format!("a pattern such as --time-format '{pattern}' converts it"),
                        None if Moment::read_number(first_value, &self.options.time_parser).is_some()
                            || ORDERS.into_iter().any(|order| Moment::read(first_value, order).is_some()) =>
                        {
                            format!("--type '{}=timestamp' converts it", column.path)
                        }
                        None => "if it has a year, --time-format takes a strptime pattern for it".to_owned(),
                    };
                    messages.notes.add(
                        pattern.unwrap_or("time pattern"),
                        &column.path,
                        format!("`{first_value}` is not read as a date: {text}"),
                    );
                }
                _ => {}
            }
        }
    }
}

/// Like [`Value::has_path`].
fn has_path(parent: &LogicalType, path: &str) -> bool {
    let LogicalType::Struct(fields) = parent else { return false };
    let below = |name: &str| path.strip_prefix(name)?.strip_prefix('.');
    fields.iter().any(|(name, field)| name == path || below(name).is_some_and(|rest| has_path(field, rest)))
}
