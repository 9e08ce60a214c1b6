//! Writes a result as a table that grows as its rows arrive.

use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions, number};
use serde_json::Value as Json;

/// Up to this many rows are drawn vertically if their columns do not fit side by side.
const AUTO_VERTICAL_ROWS_MAX: usize = 10;

/// The first columns of `SHOW PIPELINES`.
const PIPELINES_COLUMNS: [&str; 5] = ["pipeline", "state", "reads", "writes", "statement"];

/// The columns that `SHOW PIPELINES` omits to keep each pipeline on one line, in that order.
const PIPELINES_OPTIONAL_COLUMNS: [&str; 7] =
    ["statement", "rules", "held bytes", "disk bytes", "memory bytes", "cpu ms", "writes"];

#[derive(Debug)]
pub(super) struct TableWriter {
    table: Table,
    options: TableOptions,
    is_vertical: bool,
    row_count: usize,
}

impl TableWriter {
    pub(super) fn new(header: &[&str], options: TableOptions, is_vertical: bool) -> TableWriter {
        let optional: &[&str] = if header.starts_with(&PIPELINES_COLUMNS) { &PIPELINES_OPTIONAL_COLUMNS } else { &[] };
        let table = Table::framed(header).optional(optional).remedy("--wide or --output vertical (\\x in the shell)");
        TableWriter { table, options, is_vertical, row_count: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.row_count == 0
    }

    /// Draws rows. The first ones decide on the layout.
    pub(super) fn write<'a>(&mut self, out: &mut Out, rows: impl Iterator<Item = &'a [Json]>) -> Result<()> {
        rows.for_each(|row| self.table.add_row(cells(row)));
        let (viewport, count) = (self.options.viewport(), self.table.pending_rows());
        self.is_vertical |= self.is_empty() && count <= AUTO_VERTICAL_ROWS_MAX && !self.table.fits(viewport);
        let lines = match self.is_vertical {
            true => self.table.draw_vertical(viewport, self.row_count + 1),
            false => self.table.draw(viewport),
        };
        self.row_count += count;
        lines.iter().try_for_each(|line| out.line(line))
    }

    pub(super) fn finish(self, out: &mut Out) -> Result<()> {
        if self.is_vertical && !self.is_empty() { Ok(()) } else { out.table(self.table, self.options) }
    }
}

pub(super) fn cells(row: &[Json]) -> impl Iterator<Item = Cell> {
    row.iter().map(|value| match value {
        Json::Number(value) => number(value),
        Json::String(text) => Cell::new(text),
        other => Cell::new(other),
    })
}
