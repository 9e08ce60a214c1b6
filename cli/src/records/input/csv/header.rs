//! Tells a header from a row by the types of the cells below it, as DuckDB does.

use crate::terminal::instant::date::DayMonthOrder;

use super::super::moment::Moment;
use super::super::number;
use super::cells::Row;

/// What the first line of a table appears to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstLine {
    /// It has a string above a column of numbers, dates or booleans.
    Header,
    /// It fits all such columns.
    Row,
    /// There are no such columns.
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CellType {
    Number,
    Date,
    Boolean,
    String,
}

/// Classifies the first of `rows`.
pub(super) fn classify(rows: &[Row]) -> FirstLine {
    let Some((first, below)) = rows.split_first() else { return FirstLine::Unknown };
    if has_years(first) && !below.first().is_some_and(has_years) {
        return FirstLine::Header;
    }
    let mut verdict = FirstLine::Unknown;
    for (column, cell) in first.cells().enumerate() {
        let Some(first_type) = cell_type(cell) else { continue };
        let mut types = below.iter().filter_map(|row| cell_type(row.cell(column)));
        let column_type = types.next().unwrap_or(first_type);
        if column_type == CellType::String || types.any(|other| other != column_type) {
            continue;
        }
        if column_type != first_type {
            return FirstLine::Header;
        }
        verdict = FirstLine::Row;
    }
    verdict
}

/// Whether the numbers of `row` are years in order, which statistical tables use as column names.
fn has_years(row: &Row) -> bool {
    let numbers = row.cells().filter(|cell| cell_type(cell) == Some(CellType::Number));
    let years: Option<Vec<u16>> =
        numbers.map(|cell| cell.parse().ok().filter(|year| (1700..=2200).contains(year))).collect();
    years.is_some_and(|years| years.len() > 1 && (years.is_sorted_by(|a, b| a < b) || years.is_sorted_by(|a, b| a > b)))
}

/// `None` for a missing value, which fits every type.
fn cell_type(cell: &str) -> Option<CellType> {
    let is_digits = || cell.bytes().all(|byte| byte.is_ascii_digit());
    let orders = [DayMonthOrder::DayFirst, DayMonthOrder::MonthFirst];
    if number::is_null_marker(cell) {
        None
    } else if is_digits() || ['.', ','].into_iter().any(|mark| number::read_in_column(cell, mark).is_some()) {
        Some(CellType::Number)
    } else if orders.into_iter().any(|order| Moment::read(cell, order).is_some()) {
        Some(CellType::Date)
    } else if cell.eq_ignore_ascii_case("true") || cell.eq_ignore_ascii_case("false") {
        Some(CellType::Boolean)
    } else {
        Some(CellType::String)
    }
}

#[cfg(test)]
mod tests {
    use super::super::dialect::first_rows;
    use super::*;

    #[test]
    fn the_types_below_tell_a_header_from_a_row() {
        for (text, expected) in [
            ("at,n\n2025-01-15,1\n", FirstLine::Header),
            ("2025-01-15,/home,NA\n2025-01-16,/docs,1\n", FirstLine::Row),
            ("5.1,setosa\n4.9,setosa\n", FirstLine::Row),
            ("name,town\nAnn,Ulm\n", FirstLine::Unknown),
            (",name\n0,Ann\n", FirstLine::Unknown),
            ("country,1990,2000\nChad,6,8\n", FirstLine::Header),
            ("Ann,1990,2000\nJin,1985,1999\n", FirstLine::Row),
            ("country,1/22/20\nChad,6\n", FirstLine::Header),
        ] {
            assert_eq!(
                classify(&first_rows(text.as_bytes(), true, b',', &crate::records::input::CsvOptions::default())),
                expected,
                "{text}"
            );
        }
    }
}
