//! Tracks the types seen in each column, to warn about numbers that stayed strings and strings
//! among numbers.

use super::super::number::{self, CellValue};
use super::super::{BadInput, InputWarning, truncate};

/// A column and its type statistics.
#[derive(Debug, Default)]
pub(super) struct Column {
    pub(super) name: String,
    number_count: u64,
    text_count: u64,
    /// Number of text cells that are a number with a unit, such as `5 kg`. Counting stops at the
    /// first text cell that is not.
    with_unit_count: u64,
    ambiguous_count: u64,
    first_text: Option<(u64, String)>,
    first_ambiguous: Option<(u64, String)>,
    /// The first number such as `2.000`, whose point may separate thousands.
    first_ambiguous_point: Option<(u64, String)>,
    /// A cell is a number only if the comma is the decimal mark: `1.234,5`, `1.234.567`.
    has_decimal_comma: bool,
    /// A cell is a number only if the point is the decimal mark: `2.5`.
    has_decimal_point: bool,
}

impl Column {
    pub(super) fn new(name: &str) -> Self {
        Column { name: name.to_owned(), ..Column::default() }
    }

    /// Parses a non-null cell.
    pub(super) fn read<'a>(&mut self, line: u64, cell: &'a str, decimal: Option<char>) -> CellValue<'a> {
        let value = number::read(cell, decimal);
        if decimal.is_none() && cell.starts_with(|char: char| !char.is_alphabetic()) && cell.contains(['.', ',']) {
            self.track_decimal_mark(line, cell);
        }
        match &value {
            CellValue::Number(_) => self.number_count += 1,
            CellValue::Text => {
                self.with_unit_count += u64::from(self.with_unit_count == self.text_count && number::has_unit(cell));
                self.text_count += 1;
                self.first_text.get_or_insert_with(|| (line, truncate(cell)));
            }
            CellValue::Ambiguous => {
                self.ambiguous_count += 1;
                self.first_ambiguous.get_or_insert_with(|| (line, truncate(cell)));
            }
        }
        value
    }

    fn track_decimal_mark(&mut self, line: u64, cell: &str) {
        let is_settled = self.has_decimal_point && !cell.contains(',');
        if is_settled && (self.first_ambiguous_point.is_some() || !number::may_have_thousands_point(cell)) {
            return;
        }
        match (number::read(cell, Some('.')), number::read(cell, Some(','))) {
            (CellValue::Number(point), CellValue::Number(comma)) if point != comma && cell.contains('.') => {
                self.first_ambiguous_point.get_or_insert_with(|| (line, truncate(cell)));
            }
            (CellValue::Number(_), CellValue::Text) => self.has_decimal_point = true,
            (CellValue::Text, CellValue::Number(_)) => self.has_decimal_comma = true,
            _ => {}
        }
    }

    /// Whether the column is numeric, with the comma as its decimal mark.
    pub(super) fn has_only_decimal_commas(&self) -> bool {
        self.has_decimal_comma && !self.has_decimal_point && self.text_count == 0
    }

    /// The warning for this column, if any. `table_has_decimal_commas` makes `2.000` ambiguous.
    pub(super) fn warning(&self, table_has_decimal_commas: bool) -> Option<InputWarning> {
        let detail_at = |line: u64, reason: String| BadInput::new(line, reason).column(&self.name);
        if let Some((line, cell)) = &self.first_ambiguous_point
            && (self.has_decimal_comma || (table_has_decimal_commas && !self.has_decimal_point))
        {
            let reason = format!(
                "the point of `{cell}` may separate thousands, as other numbers suggest: specify --decimal , \
                 or --decimal . or use --strings to keep it as a string"
            );
            return Some(InputWarning { detail: detail_at(*line, reason), is_fatal: true });
        }
        let numbers = self.number_count + self.ambiguous_count;
        match (&self.first_ambiguous, &self.first_text) {
            (Some((line, cell)), _) if numbers > self.text_count => {
                let reason = format!(
                    "the comma of `{cell}` may be a decimal mark or a thousands separator: specify --decimal \
                     , or --decimal . or use --strings to keep it as a string"
                );
                Some(InputWarning { detail: detail_at(*line, reason), is_fatal: true })
            }
            (_, Some((line, cell))) if self.number_count >= self.text_count => {
                let reason = format!(
                    "`{cell}` becomes a string, but most of the column is numeric: --strings makes all cells strings"
                );
                Some(InputWarning::note(detail_at(*line, reason)))
            }
            (_, Some((line, cell))) if self.number_count > 0 => {
                let reason = format!(
                    "`{cell}` becomes a string, but other cells of the column become numbers: --strings makes all \
                     cells strings, and `leat load` gives each column one type"
                );
                Some(InputWarning::note(detail_at(*line, reason)))
            }
            (_, Some((line, cell))) if self.with_unit_count == self.text_count => {
                let reason = format!("`{cell}` becomes a string, because the number has a unit");
                Some(InputWarning::note(detail_at(*line, reason)))
            }
            _ => None,
        }
    }
}
