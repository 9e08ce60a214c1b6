//! Finds the header of a sheet below its titles, from the first rows.

use super::cell::Cell;
use super::{Merge, Row};

const PREAMBLE_ROWS_MAX: usize = 10;

/// The number of rows above the header: titles, remarks, and headings of groups of columns.
pub(super) fn count_titles(rows: &[Row], merges: &[Merge]) -> usize {
    // A few remarks beside the table do not widen it.
    let mut widths: Vec<_> = rows.iter().map(|row| row.cells.len()).collect();
    widths.sort_unstable();
    let width = widths.get(widths.len() * 3 / 4).copied().unwrap_or(0);
    let mut count = 0;
    for candidate in 1..rows.len().saturating_sub(1) {
        if !is_title(&rows[candidate - 1..], width, merges) {
            break;
        }
        if is_header(&rows[candidate..]) {
            count = candidate;
        }
    }
    if count == 0 && width <= 2 { count_preamble(rows) } else { count }
}

/// Titles and labelled values are as wide as a narrow table, so only a gap and the types set them apart.
fn count_preamble(rows: &[Row]) -> usize {
    let gap = rows.windows(2).take(PREAMBLE_ROWS_MAX).position(|pair| pair[1].index - pair[0].index > 1);
    let count = gap.map(|last| last + 1);
    count.filter(|&count| !differs_in_type(&rows[..count]) && differs_in_type(&rows[count..])).unwrap_or(0)
}

fn is_title(rows: &[Row], width: usize, merges: &[Merge]) -> bool {
    let [row, next, below @ ..] = rows else { return false };
    let count = row.cells.len();
    let spans_columns = merges.iter().any(|merge| merge.top == row.index && merge.right > merge.left);
    let mut narrow_rows = rows.windows(2).take_while(|pair| pair[0].cells.len() < width);
    let is_set_apart = narrow_rows.any(|pair| pair[1].index - pair[0].index > 1);
    let is_text = |row: &Row| row.cells.iter().all(|(_, cell)| cell.is_text());
    let is_above_names = next.cells.len() > count && is_text(next) && below.first().is_some_and(|row| !is_text(row));
    // A header can leave the first column unnamed.
    let starts_left = row.cells.first().map(|it| it.0) <= next.cells.first().map(|it| it.0);
    let is_lone_cell = count == 1 && (width > 2 || starts_left);
    count < width && (spans_columns || is_set_apart || is_above_names || is_lone_cell)
}

/// Whether the first of `rows` has text or a date above a column of another type.
fn differs_in_type(rows: &[Row]) -> bool {
    let [first, below @ ..] = rows else { return false };
    let differs = |(column, cell): &(u32, Cell)| {
        let below = below.iter().filter_map(|row| row.cell(*column));
        let mut below = below.filter(|cell| !matches!(cell, Cell::Error(_) | Cell::Uncalculated)).peekable();
        let is_other = |other: &Cell| !other.is_text() && std::mem::discriminant(other) != std::mem::discriminant(cell);
        matches!(cell, Cell::Text(_) | Cell::Date(_)) && below.peek().is_some() && below.all(is_other)
    };
    first.cells.iter().any(differs)
}

/// Whether the first of `rows` names the columns.
pub(super) fn is_header(rows: &[Row]) -> bool {
    let [first, below @ ..] = rows else { return false };
    first.cells.iter().all(|(_, cell)| cell.is_text() || *cell == Cell::Uncalculated)
        || differs_in_type(rows)
        || (has_years(first) && !below.first().is_some_and(has_years))
}

/// Whether the row has only text and years, which statistical tables use as column names.
fn has_years(row: &Row) -> bool {
    let is_year = |number: &str| number.parse().is_ok_and(|year: u16| (1700..=2200).contains(&year));
    let typed: Vec<_> = row.cells.iter().map(|(_, cell)| cell).filter(|cell| !cell.is_text()).collect();
    typed.len() > 1 && typed.iter().all(|cell| matches!(cell, Cell::Number(number) if is_year(number)))
}

/// The name in `column` of the last of `rows`. That of a merged cell can be in a row above.
pub(super) fn name(rows: &[Row], merges: &[Merge], column: u32) -> Option<String> {
    let header = rows.last()?;
    let cell = header.cell(column).or_else(|| {
        let merge = merges.iter().find(|it| it.left == column && (it.top..=it.bottom).contains(&header.index))?;
        rows.iter().find(|row| row.index == merge.top)?.cell(column)
    })?;
    // Names are often wrapped to fit their columns.
    cell.value().text().map(|text| text.trim().lines().map(str::trim).collect::<Vec<_>>().join(" "))
}
