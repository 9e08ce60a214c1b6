//! CSV input. `table` reads the rows, and this file turns each into a JSON object for
//! `leat produce`.
//!
//! CSV has no types, and a stream is sent as it arrives, so each cell is typed on its own. An
//! unambiguous number becomes a JSON number with the same digits, an empty cell becomes null, and
//! everything else is a string, including numbers that JSON parsers would round. With a schema,
//! the type of its field decides instead.

pub(super) mod cells;
mod columns;
mod dialect;
mod header;
pub(crate) mod options;
pub(super) mod table;

use std::collections::HashSet;

use leat_json::write_string;
use serde_json::Value;

use self::columns::Column;
use self::table::{CsvTable, HeaderDefault};
use super::number::CellValue;
use super::text::TextReader;
use super::{BadInput, InputWarning, Options, SkippedRows, Source, names};
use crate::records::record::InputRecord;

/// The rows of a CSV file.
pub(super) struct CsvRecordSource {
    table: CsvTable,
    columns: Vec<Column>,
    /// Each column's name as a JSON string, followed by a colon.
    json_keys: Vec<Vec<u8>>,
    key_column: Option<usize>,
    timestamp_column: Option<usize>,
    /// The columns whose nulls the schema does not accept, so that they are left out.
    optional_columns: Vec<String>,
    options: Options,
}

impl CsvRecordSource {
    pub(super) fn open(input: TextReader, mut options: Options) -> Result<Self, BadInput> {
        options.csv.has_decimal_comma = options.decimal == Some(',');
        let table = CsvTable::open(input, &options.csv, HeaderDefault::Present)?
            .ok_or_else(|| BadInput::for_whole_input("the input is empty: expected a header line, then rows"))?;
        let mut seen = HashSet::new();
        if let Some(name) = table.names().iter().find(|name| !name.is_empty() && !seen.insert(name.as_str())) {
            let reason = "two columns have this name: rename one, or specify --no-header if this line is a row";
            return Err(BadInput::new(table.line(), reason).column(name));
        }
        let column = |name: &Option<String>| {
            let found = name.as_ref().map(|name| names::find(table.names(), name));
            found.transpose().map_err(|reason| BadInput::new(table.line(), reason))
        };
        let json_key = |name: &String| {
            let mut key = Vec::new();
            write_string(name, &mut key);
            key.push(b':');
            key
        };
        Ok(CsvRecordSource {
            key_column: column(&options.key)?,
            timestamp_column: column(&options.timestamp)?,
            json_keys: table.names().iter().map(json_key).collect(),
            columns: table.names().iter().map(|name| Column::new(name)).collect(),
            optional_columns: Vec::new(),
            table,
            options,
        })
    }

    /// A cell; `None` if it is null.
    fn cell(&self, column: usize) -> Option<&str> {
        let cell = if self.options.all_strings { self.table.raw(column) } else { self.table.cell(column) };
        (column < self.table.cell_count() && !self.is_null(cell)).then_some(cell)
    }

    fn is_null(&self, cell: &str) -> bool {
        match &self.options.null_text {
            Some(null) => cell == null,
            None => cell.is_empty(),
        }
    }

    fn build_record(&mut self) -> Result<InputRecord, BadInput> {
        let timestamp = match self.timestamp_column {
            Some(index) => {
                let time = self.options.time_parser.read(self.table.cell(index));
                let totals_hint = if self.table.is_row_of_totals() { ": is this a row of totals?" } else { "" };
                let bad = |reason| BadInput::new(self.table.line(), format!("the timestamp: {reason}{totals_hint}"));
                let bad = |reason| bad(reason).column(&self.columns[index].name);
                Some(time.map_err(bad)?)
            }
            None => None,
        };
        let (line, decimal) = (self.table.line(), self.options.decimal);
        let bad = |reason: String| BadInput::new(line, reason);
        let key = match (self.key_column.and_then(|index| Some((index, self.cell(index)?))), &self.options.encoders.key)
        {
            (Some((index, cell)), Some(encoder)) => {
                Some(encoder.key_of_cell(&self.columns[index].name, cell, decimal).map_err(bad)?)
            }
            (cell, _) => cell.map(|(_, cell)| cell.as_bytes().to_vec()),
        };
        let value = match &self.options.encoders.value {
            Some(encoder) => {
                let fields = self.columns.iter().enumerate().filter_map(|(index, Column { name, .. })| {
                    let value = self.cell(index).map(|cell| encoder.value_of_cell(name, cell, decimal));
                    // A trailing delimiter creates an unnamed column.
                    (value.is_some() || !name.is_empty()).then(|| (name.clone(), value.unwrap_or_default()))
                });
                let row = Value::Object(fields.collect());
                encoder.row(row, &mut self.optional_columns).map_err(bad)?
            }
            None => self.json_object(),
        };
        Ok(InputRecord { key, timestamp, value: Some(value), ..InputRecord::default() })
    }

    fn json_object(&mut self) -> Vec<u8> {
        let mut json_object = Vec::with_capacity(self.json_keys.iter().map(Vec::len).sum::<usize>() + 64);
        json_object.push(b'{');
        for index in 0..self.columns.len() {
            let cell = self.cell(index);
            if cell.is_none() && self.columns[index].name.is_empty() {
                // A trailing delimiter creates an unnamed column.
                continue;
            }
            if json_object.len() > 1 {
                json_object.push(b',');
            }
            json_object.extend_from_slice(&self.json_keys[index]);
            match cell {
                None => json_object.extend_from_slice(b"null"),
                Some(cell) if self.options.all_strings => write_string(cell, &mut json_object),
                Some(_) => {
                    let cell = self.table.cell(index);
                    match self.columns[index].read(self.table.line(), cell, self.options.decimal) {
                        CellValue::Number(number) => json_object.extend_from_slice(number.as_bytes()),
                        CellValue::Ambiguous | CellValue::Text => write_string(cell, &mut json_object),
                    }
                }
            }
        }
        json_object.push(b'}');
        json_object
    }
}

impl Source for CsvRecordSource {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        match self.table.advance() {
            Ok(true) => Some(self.build_record().map(|record| (self.table.line(), record))),
            Ok(false) => None,
            Err(bad) => Some(Err(bad)),
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let mut warnings = self.table.warnings();
        let has_decimal_commas = self.columns.iter().any(Column::has_only_decimal_commas);
        warnings.extend(self.columns.iter().filter_map(|column| column.warning(has_decimal_commas)));
        warnings.extend(self.options.encoders.warnings());
        warnings
    }

    fn skipped(&self) -> SkippedRows {
        self.table.skipped()
    }
}

#[cfg(test)]
mod tests;
