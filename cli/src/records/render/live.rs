//! Shows the current rows of a changing result as a table that is redrawn in place.
//!
//! Rows are sorted, so that an updated row keeps its position. If they do not all fit the terminal,
//! it shows the first ones of an `ORDER BY`, and otherwise those that changed last.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};

use crate::terminal::error::Result;
use crate::terminal::frame::Frame;
use crate::terminal::output::{Out, format_count, format_thousands};
use crate::terminal::table::{Table, TableOptions};
use leat_client::sql::{Column, SortColumn};
use serde_json::Value as Json;

use super::table::cells;

/// Beyond this size as JSON, the rows that changed longest ago are only counted.
const ROWS_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct LiveTable {
    columns: Vec<Column>,
    order: Vec<SortColumn>,
    rows: CurrentRows,
    options: TableOptions,
    frame: Frame,
}

impl LiveTable {
    pub(super) fn new(columns: Vec<Column>, options: TableOptions) -> LiveTable {
        LiveTable { columns, order: Vec::new(), rows: CurrentRows::default(), options, frame: Frame::default() }
    }

    pub(super) fn set_order(&mut self, order: Vec<SortColumn>) {
        self.order = order;
    }

    pub(super) fn apply(&mut self, row: Vec<Json>, is_retracted: bool) {
        if is_retracted { self.rows.retract(&row) } else { self.rows.add(row, ROWS_BYTES_MAX) }
    }

    /// Draws as many rows as fit the terminal.
    pub(super) fn draw(&mut self, out: &mut Out) -> Result<()> {
        let height = Frame::height();
        let mut count = height;
        loop {
            let mut lines = self.lines(count);
            if lines.len() <= height || count <= 1 {
                lines.truncate(height);
                return self.frame.draw(out, &lines);
            }
            // Halving bounds the step where cells wrap over many lines.
            count = count.saturating_sub(lines.len() - height).max(count / 2);
        }
    }

    /// Makes way for other output, below which the table is drawn next.
    pub(super) fn erase(&mut self, out: &mut Out) -> Result<()> {
        self.frame.draw(out, &[])
    }

    /// Draws all rows for the last time.
    pub(super) fn finish(mut self, out: &mut Out) -> Result<()> {
        self.erase(out)?;
        self.lines(usize::MAX).iter().try_for_each(|line| out.line(line))
    }

    /// The table with at most `count` rows, and its footer.
    fn lines(&self, count: usize) -> Vec<String> {
        let candidate_count = if self.order.is_empty() { count } else { usize::MAX };
        let mut rows: Vec<&[Json]> = self.rows.latest_first().take(candidate_count).collect();
        rows.sort_by(|left, right| self.compare(left, right));
        rows.truncate(count);
        let mut table = Table::framed(&self.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>());
        rows.iter().for_each(|row| table.add_row(cells(row)));
        let viewport = self.options.viewport();
        let mut lines = table.finish(viewport);
        let (shown, total) = (rows.len() as u64, format_count(self.rows.count, "row"));
        match shown {
            // An empty table has its own footer.
            0 => {}
            _ if shown == self.rows.count => lines.push(total),
            _ if self.order.is_empty() => lines.push(format!("{} of {total}: changed last", format_thousands(shown))),
            _ => lines.push(format!("first {} of {total}", format_thousands(shown))),
        }
        if let Some(notice) = table.dropped_columns_notice() {
            lines.extend(viewport.wrap(&notice).into_iter().take(2).map(str::to_owned));
        }
        lines
    }

    /// Compares by `ORDER BY`, then by all columns from the left.
    fn compare(&self, left: &[Json], right: &[Json]) -> Ordering {
        let order = self.order.iter().map(|key| (key.column, key.descending, key.nulls_first));
        let mut orderings = order.chain((0..self.columns.len()).map(|column| (column, false, true))).map(
            |(column, is_descending, nulls_first)| {
                let is_decimal = self.columns.get(column).is_some_and(|column| column.of.starts_with("DECIMAL"));
                let [left, right] = [left, right].map(|row| row.get(column).filter(|value| !value.is_null()));
                let (ordering, is_reversed) = match (left, right) {
                    (Some(left), Some(right)) => (compare_values(left, right, is_decimal), is_descending),
                    _ => (left.is_some().cmp(&right.is_some()), !nulls_first),
                };
                if is_reversed { ordering.reverse() } else { ordering }
            },
        );
        orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
    }
}

/// Orders numbers by value, before everything else. A long `DECIMAL` arrives as a string.
fn compare_values(left: &Json, right: &Json, is_decimal: bool) -> Ordering {
    let number = |value: &Json| value.as_f64().or_else(|| value.as_str().filter(|_| is_decimal)?.parse().ok());
    match (number(left), number(right), left, right) {
        (Some(left_number), Some(right_number), ..) => {
            left_number.total_cmp(&right_number).then_with(|| left.as_i64().cmp(&right.as_i64()))
        }
        (None, None, Json::String(left), Json::String(right)) => left.cmp(right),
        (None, None, ..) => (left.is_string(), left.to_string()).cmp(&(right.is_string(), right.to_string())),
        (left, right, ..) => left.is_none().cmp(&right.is_none()),
    }
}

/// A multiset of rows, in the order in which they were last added.
#[derive(Debug, Default)]
struct CurrentRows {
    /// Each distinct row and the number of its copies, by sequence number.
    rows: BTreeMap<u64, (Vec<Json>, usize)>,
    /// The sequence number of each row, by its JSON.
    sequences: HashMap<String, u64>,
    next_sequence: u64,
    bytes: usize,
    /// The number of rows in the result, including the evicted ones.
    count: u64,
}

impl CurrentRows {
    fn add(&mut self, row: Vec<Json>, bytes_max: usize) {
        let json = Json::from(&row[..]).to_string();
        let copies = self.remove(&json) + 1;
        while self.bytes + json.len() > bytes_max
            && let Some((_, (oldest, _))) = self.rows.pop_first()
        {
            self.remove(&Json::Array(oldest).to_string());
        }
        self.bytes += json.len();
        self.sequences.insert(json, self.next_sequence);
        self.rows.insert(self.next_sequence, (row, copies));
        self.next_sequence += 1;
        self.count += 1;
    }

    fn retract(&mut self, row: &[Json]) {
        self.count = self.count.saturating_sub(1);
        let json = Json::from(row).to_string();
        match self.sequences.get(&json).and_then(|sequence| self.rows.get_mut(sequence)) {
            Some((_, copies)) if *copies > 1 => *copies -= 1,
            _ => _ = self.remove(&json),
        }
    }

    /// Removes all copies of a row, and returns their number.
    fn remove(&mut self, json: &str) -> usize {
        let Some(sequence) = self.sequences.remove(json) else { return 0 };
        self.bytes -= json.len();
        self.rows.remove(&sequence).map_or(0, |(_, copies)| copies)
    }

    fn latest_first(&self) -> impl Iterator<Item = &[Json]> {
        self.rows.values().rev().flat_map(|(row, copies)| std::iter::repeat_n(&row[..], *copies))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(rows: &CurrentRows) -> Vec<i64> {
        rows.latest_first().map(|row| row[0].as_i64().unwrap()).collect()
    }

    #[test]
    fn a_retraction_removes_one_copy() {
        let mut rows = CurrentRows::default();
        [1, 2, 1, 3].into_iter().for_each(|value| rows.add(vec![json!(value)], usize::MAX));
        assert_eq!(values(&rows), [3, 1, 1, 2]);
        [1, 2].into_iter().for_each(|value| rows.retract(&[json!(value)]));
        assert_eq!((values(&rows), rows.count), (vec![3, 1], 2));
    }

    #[test]
    fn evicted_rows_are_still_counted() {
        let mut rows = CurrentRows::default();
        (0..9).for_each(|value| rows.add(vec![json!(value)], 2 * "[0]".len()));
        rows.retract(&[json!(0)]);
        assert_eq!((values(&rows), rows.count, rows.sequences.len()), (vec![8, 7], 8, 2));
    }
}
