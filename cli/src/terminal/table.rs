//! Renders all tables of the CLI, fitted to the terminal.
//!
//! A table that is too wide first drops its optional columns, then wraps long cells, and finally
//! drops columns from the right. Escape codes and line breaks in cells are escaped, so that they
//! cannot control the terminal.

mod vertical;

use std::fmt::Display;
use std::io::{self, IsTerminal};

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

pub(crate) use crate::terminal::escape::escape_controls;

/// The width if there is neither a terminal nor `COLUMNS`.
const DEFAULT_TERMINAL_WIDTH: usize = 80;

/// Minimum assumed terminal width.
const MIN_TERMINAL_WIDTH: usize = 40;

/// Minimum width of a wrapped cell.
const WRAP_WIDTH_MIN: usize = 12;

/// The `--wide` option.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct TableOptions {
    /// Show all table columns without wrapping, regardless of the terminal width
    #[arg(long)]
    wide: bool,
}

/// The space available to a table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Viewport {
    width: usize,
    /// A program may be reading the output, so the first column of a list is not wrapped.
    is_piped: bool,
}

impl Viewport {
    /// Wraps one line of prose to the width of the terminal. Piped text stays on its line.
    pub(crate) fn wrap(self, line: &str) -> Vec<&str> {
        if self.is_piped { vec![line] } else { wrap(line, self.width) }
    }
}

impl TableOptions {
    pub(crate) fn viewport(self) -> Viewport {
        let stdout = io::stdout();
        let is_piped = !stdout.is_terminal();
        let terminal = terminal_size::terminal_size_of(&stdout).map(|(width, _)| usize::from(width.0));
        let from_env = || std::env::var("COLUMNS").ok()?.parse().ok();
        let width = match self.wide {
            true => usize::MAX,
            false => terminal.or_else(from_env).unwrap_or(DEFAULT_TERMINAL_WIDTH).max(MIN_TERMINAL_WIDTH),
        };
        Viewport { width, is_piped }
    }
}

/// A table cell.
#[derive(Debug, Clone)]
pub(crate) struct Cell {
    text: String,
    is_number: bool,
}

impl Cell {
    /// A left-aligned text cell.
    pub(crate) fn new(text: impl Display) -> Cell {
        Cell { text: escape_controls(&text.to_string()).into_owned(), is_number: false }
    }
}

/// A right-aligned number cell, which is never wrapped.
pub(crate) fn number(value: impl Display) -> Cell {
    Cell { is_number: true, ..Cell::new(value) }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::new(text)
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Cell {
        Cell::new(text)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// A header and columns without borders, for people, `awk` and `sort`.
    List,
    /// With borders, for people only.
    Framed,
}

/// A table. Rows can be drawn incrementally.
#[derive(Debug)]
pub(crate) struct Table {
    style: Style,
    header: Vec<String>,
    /// Columns that can be dropped, least important first.
    optional_columns: Vec<usize>,
    /// Rows that are not drawn yet.
    rows: Vec<Vec<Cell>>,
    /// Index and width of each column under the most recently drawn header.
    drawn_columns: Option<Vec<(usize, usize)>>,
    /// What shows the columns that were dropped.
    remedy: &'static str,
}

impl Table {
    pub(crate) fn list(header: &[&str]) -> Table {
        Table::new(Style::List, header.iter().map(|name| name.to_uppercase()).collect())
    }

    pub(crate) fn framed(header: &[&str]) -> Table {
        Table::new(Style::Framed, header.iter().map(|name| escape_controls(name).into_owned()).collect())
    }

    fn new(style: Style, header: Vec<String>) -> Table {
        Table { style, header, optional_columns: Vec::new(), rows: Vec::new(), drawn_columns: None, remedy: "--wide" }
    }

    /// Marks columns as optional, least important first.
    pub(crate) fn optional(mut self, names: &[&str]) -> Table {
        let index_of = |name: &&str| self.header.iter().position(|column| column.eq_ignore_ascii_case(name));
        self.optional_columns = names.iter().filter_map(index_of).collect();
        self
    }

    /// Names what shows dropped columns, in place of `--wide`.
    pub(crate) fn remedy(self, remedy: &'static str) -> Table {
        Table { remedy, ..self }
    }

    pub(crate) fn add_row<C: Into<Cell>>(&mut self, cells: impl IntoIterator<Item = C>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// Number of rows not yet drawn.
    pub(crate) fn pending_rows(&self) -> usize {
        self.rows.len()
    }

    /// Whether the pending rows can be drawn with all columns that are not optional.
    pub(crate) fn fits(&self, viewport: Viewport) -> bool {
        self.missing_columns(&self.fit(&self.rows, viewport)).is_empty()
    }

    fn missing_columns(&self, shown: &[(usize, usize)]) -> Vec<&str> {
        let is_missing =
            |at: &usize| !self.optional_columns.contains(at) && shown.iter().all(|(column, _)| column != at);
        (0..self.header.len()).filter(is_missing).map(|at| &*self.header[at]).collect()
    }

    /// Draws the pending rows. The header precedes the first rows, and is repeated if later rows
    /// need wider columns.
    pub(crate) fn draw(&mut self, viewport: Viewport) -> Vec<String> {
        let rows = std::mem::take(&mut self.rows);
        let mut lines = Vec::new();
        if rows.is_empty() {
            return lines;
        }
        let needed_columns = self.fit(&rows, viewport);
        let is_within = |(new, old): (&(usize, usize), &(usize, usize))| new.0 == old.0 && new.1 <= old.1;
        let columns = match self.drawn_columns.take() {
            Some(drawn) if drawn.len() == needed_columns.len() && needed_columns.iter().zip(&drawn).all(is_within) => {
                drawn
            }
            drawn => {
                lines.extend(drawn.and_then(|drawn| self.bottom_border(&drawn)));
                self.draw_header(&needed_columns, &mut lines);
                needed_columns
            }
        };
        for row in &rows {
            self.draw_row(
                &columns,
                |column| row.get(column).map_or(("", false), |cell| (cell.text.as_str(), cell.is_number)),
                &mut lines,
            );
        }
        self.drawn_columns = Some(columns);
        lines
    }

    /// Draws the remaining rows. An empty table shows its header and "0 rows".
    pub(crate) fn finish(&mut self, viewport: Viewport) -> Vec<String> {
        let mut lines = self.draw(viewport);
        match &self.drawn_columns {
            Some(drawn) => lines.extend(self.bottom_border(drawn)),
            None => {
                let columns = self.fit(&[], viewport);
                self.draw_header(&columns, &mut lines);
                lines.extend(self.bottom_border(&columns));
                lines.push("0 rows".to_owned());
                self.drawn_columns = Some(columns);
            }
        }
        lines
    }

    /// A notice that names the non-optional columns that were dropped, if any.
    pub(crate) fn dropped_columns_notice(&self) -> Option<String> {
        let missing = self.missing_columns(self.drawn_columns.as_ref()?);
        (!missing.is_empty())
            .then(|| format!("Too wide for the terminal: {}. {} shows all columns.", missing.join(", "), self.remedy))
    }

    /// The columns to show, each with its width.
    fn fit(&self, rows: &[Vec<Cell>], viewport: Viewport) -> Vec<(usize, usize)> {
        let mut shown: Vec<(usize, usize)> = Vec::new();
        let mut min_widths = Vec::new();
        for (index, name) in self.header.iter().enumerate() {
            let cells = || rows.iter().filter_map(move |row| row.get(index));
            let widest = cells().map(|cell| cell.text.width()).max().unwrap_or(0);
            let is_unwrapped = index == 0 && self.style == Style::List && viewport.is_piped;
            let min_width_of = |cell: &Cell| match cell.text.width() {
                width if is_unwrapped || cell.is_number => width,
                width => width.min(WRAP_WIDTH_MIN),
            };
            let min_cell_width = cells().map(min_width_of).max().unwrap_or(0);
            let min_header_width = match self.style {
                Style::List => name.width(),
                Style::Framed => name.split(' ').map(UnicodeWidthStr::width).max().unwrap_or(0).min(viewport.width),
            };
            min_widths.push(min_cell_width.max(min_header_width));
            shown.push((index, widest.max(name.width()).min(viewport.width).max(min_widths[index])));
        }
        for column in &self.optional_columns {
            if self.width(&shown) > viewport.width {
                shown.retain(|(index, _)| index != column);
            }
        }
        loop {
            let excess = self.width(&shown).saturating_sub(viewport.width);
            let slack: usize = shown.iter().map(|(index, width)| width - min_widths[*index]).sum();
            if excess <= slack || shown.len() == 1 {
                shrink_columns(&mut shown, &min_widths, excess.min(slack));
                return shown;
            }
            shown.pop();
        }
    }

    /// The width of a line with these columns.
    fn width(&self, columns: &[(usize, usize)]) -> usize {
        let (separator_width, border_width) = match self.style {
            Style::List => (2, 0),
            Style::Framed => (3, 4),
        };
        let cells = columns.iter().fold(0_usize, |sum, (_, width)| sum.saturating_add(*width));
        cells.saturating_add(separator_width * columns.len().saturating_sub(1) + border_width)
    }

    fn draw_header(&self, columns: &[(usize, usize)], lines: &mut Vec<String>) {
        if self.style == Style::Framed {
            lines.push(border_line(columns, "┌─", '─', "─┬─", "─┐"));
        }
        self.draw_row(columns, |column| (self.header[column].as_str(), false), lines);
        if self.style == Style::Framed {
            lines.push(border_line(columns, "╞═", '═', "═╪═", "═╡"));
        }
    }

    fn bottom_border(&self, columns: &[(usize, usize)]) -> Option<String> {
        (self.style == Style::Framed).then(|| border_line(columns, "└─", '─', "─┴─", "─┘"))
    }

    /// Draws a row, which is as tall as its tallest wrapped cell.
    fn draw_row<'a>(
        &self,
        columns: &[(usize, usize)],
        cell: impl Fn(usize) -> (&'a str, bool),
        lines: &mut Vec<String>,
    ) {
        let cells: Vec<_> = columns.iter().map(|&(at, width)| (wrap(cell(at).0, width), cell(at).1, width)).collect();
        let height = cells.iter().map(|(wrapped, ..)| wrapped.len()).max().unwrap_or(0);
        let (left, between, right) = match self.style {
            Style::List => ("", "  ", ""),
            Style::Framed => ("│ ", " ┆ ", " │"),
        };
        for line_index in 0..height {
            let mut line = left.to_owned();
            for (at, (wrapped, is_number, width)) in cells.iter().enumerate() {
                let part = wrapped.get(line_index).copied().unwrap_or_default();
                let padding = " ".repeat(width.saturating_sub(part.width()));
                let separator = if at == 0 { "" } else { between };
                let parts = if *is_number { [separator, &padding, part] } else { [separator, part, &padding] };
                line.extend(parts);
            }
            line.push_str(right);
            line.truncate(line.trim_end().len());
            lines.push(line);
        }
    }
}

fn border_line(columns: &[(usize, usize)], left: &str, fill: char, between: &str, right: &str) -> String {
    let parts: Vec<String> = columns.iter().map(|(_, width)| String::from(fill).repeat(*width)).collect();
    format!("{left}{}{right}", parts.join(between))
}

/// Shrinks the columns by `excess` characters in total, always taking from the widest.
fn shrink_columns(columns: &mut [(usize, usize)], min_widths: &[usize], excess: usize) {
    for _ in 0..excess {
        let shrinkable = columns.iter_mut().filter(|(at, width)| *width > min_widths[*at]);
        if let Some((_, width)) = shrinkable.max_by_key(|(_, width)| *width) {
            *width -= 1;
        }
    }
}

/// Wraps text, after a space or comma if the second half of the line has one.
fn wrap(text: &str, width: usize) -> Vec<&str> {
    let (mut lines, mut rest) = (Vec::new(), text);
    while let Some(limit) = overflow(rest, width) {
        let cut = rest[..limit].rfind([' ', ',']).map(|at| at + 1).filter(|cut| *cut > limit / 2);
        let cut = if rest[limit..].starts_with(' ') { limit } else { cut.unwrap_or(limit) };
        lines.push(rest[..cut].trim_end());
        rest = rest[cut..].trim_start();
    }
    lines.push(rest);
    lines
}

/// The byte index at which `text` exceeds `width`, if any; never before the second character.
fn overflow(text: &str, width: usize) -> Option<usize> {
    let mut used = 0;
    text.char_indices().find_map(|(at, char)| {
        used += char.width().unwrap_or(0);
        (used > width && at > 0).then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn viewport(width: usize) -> Viewport {
        Viewport { width, is_piped: false }
    }

    #[test]
    fn a_list_has_a_header_and_plain_columns() {
        let mut table = Table::list(&["topic", "partitions"]);
        table.add_row([Cell::new("flights"), number(4)]);
        assert_eq!(table.finish(viewport(80)), ["TOPIC    PARTITIONS", "flights           4"]);
    }

    #[test]
    fn a_wide_table_drops_optional_columns_then_wraps_then_truncates() {
        let mut table = Table::list(&["node", "pid", "state"]).optional(&["pid"]);
        table.add_row([number(1), number(4711), Cell::new("not ready: the broker is starting, wait a moment")]);
        let lines = table.finish(viewport(40));
        assert_eq!(lines, ["NODE  STATE", "   1  not ready: the broker is starting,", "      wait a moment"]);
        assert_eq!(table.dropped_columns_notice(), None, "the column is optional");

        let names = ["one", "two", "three", "four", "five"];
        let mut table = Table::framed(&names);
        table.add_row(names.map(|name| Cell::new(name.repeat(9))));
        let lines = table.finish(viewport(50));
        assert!(lines.iter().all(|line| line.width() <= 50), "{lines:#?}");
        assert_eq!(
            table.dropped_columns_notice().unwrap(),
            "Too wide for the terminal: four, five. --wide shows all columns."
        );
        assert_eq!(lines.concat().matches('o').count(), 20, "wrapping loses no text: {lines:#?}");
    }

    #[test]
    fn every_text_fits_every_width() {
        let texts = [
            "",
            "a",
            "no-space-in-all-of-this-very-long-name-of-a-topic",
            "two words",
            "日本語のとても長い名前です",
            "e\u{301}e\u{301}",
        ];
        for columns in MIN_TERMINAL_WIDTH..100 {
            for table in [Table::list, Table::framed] {
                let mut table = table(&["name", "count", "what there is"]);
                texts.iter().for_each(|text| table.add_row([Cell::new(text), number(1_234_567), Cell::new(text)]));
                for line in table.finish(viewport(columns)) {
                    assert!(line.width() <= columns, "{columns}: {line}");
                }
            }
        }
    }

    #[test]
    fn piped_output_does_not_wrap_names() {
        let name = "a-long-name".repeat(10);
        let mut table = Table::list(&["topic", "partitions"]);
        table.add_row([Cell::new(&name), number(4)]);
        assert!(table.finish(Viewport { width: 80, is_piped: true })[1].starts_with(&name));
    }

    #[test]
    fn an_empty_table_shows_its_header_and_row_count() {
        assert_eq!(Table::list(&["topic"]).finish(viewport(80)), ["TOPIC", "0 rows"]);
        assert_eq!(Table::framed(&["n"]).finish(viewport(80)), ["┌───┐", "│ n │", "╞═══╡", "└───┘", "0 rows"]);
    }

    #[test]
    fn rows_that_come_later_continue_under_the_same_header_if_they_fit() {
        let mut table = Table::framed(&["word"]);
        table.add_row(["four"]);
        assert_eq!(table.draw(viewport(80)).len(), 4);
        table.add_row(["two"]);
        assert_eq!(table.draw(viewport(80)), ["│ two  │"]);
        table.add_row(["longer"]);
        assert_eq!(table.draw(viewport(80)).len(), 5, "the old bottom border, and a new header");
        assert_eq!(table.finish(viewport(80)), ["└────────┘"]);
    }

    #[test]
    fn a_vertical_table_shows_all_columns_at_every_width() {
        let (name, text) = ("名前".repeat(20), "Q".repeat(150));
        for columns in MIN_TERMINAL_WIDTH..100 {
            let mut table = Table::framed(&[name.as_str(); 9]);
            table.add_row([text.as_str(); 9]);
            assert!(!table.fits(viewport(columns)));
            let lines = table.draw_vertical(viewport(columns), 1);
            assert!(lines.iter().all(|line| line.width() <= columns), "{lines:#?}");
            assert_eq!(lines.concat().matches('Q').count(), 9 * text.len());
        }
    }
}
