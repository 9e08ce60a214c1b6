//! Draws each row of a table as a block with a line for each column, so that any number of columns
//! fits the terminal.

use unicode_width::UnicodeWidthStr;

use super::{Table, Viewport, wrap};

/// The maximum length of the rule above a row.
const RULE_WIDTH_MAX: usize = 80;

const SEPARATOR: &str = " │ ";

impl Table {
    /// Draws the pending rows vertically, numbered from `first_number`.
    pub(crate) fn draw_vertical(&mut self, viewport: Viewport, first_number: usize) -> Vec<String> {
        let name_width = self.header.iter().map(|name| name.width()).max().unwrap_or(0).min(viewport.width / 2);
        let value_width = viewport.width - name_width - SEPARATOR.width();
        let mut lines = Vec::new();
        for (number, row) in (first_number..).zip(std::mem::take(&mut self.rows)) {
            lines.push(format!("{:─<1$}", format!("── row {number} "), viewport.width.min(RULE_WIDTH_MAX)));
            for (name, cell) in self.header.iter().zip(&row) {
                let (names, values) = (wrap(name, name_width), wrap(&cell.text, value_width));
                for index in 0..names.len().max(values.len()) {
                    let [name, value] = [&names, &values].map(|parts| parts.get(index).copied().unwrap_or_default());
                    let padding = " ".repeat(name_width.saturating_sub(name.width()));
                    lines.push(format!("{name}{padding}{SEPARATOR}{value}").trim_end().to_owned());
                }
            }
        }
        lines
    }
}
