//! Cases that evaluate expressions over one row, with an expected result for each dialect.

use serde_json::Value as Json;

use crate::case_file::table::{self, Expression, Table};
use crate::{Harness, StatementResult};

/// Runs the expressions of a file. Returns the number of results checked, and the failures.
pub(super) fn run(text: &str, is_selected: &dyn Fn(&str) -> bool) -> (usize, Vec<String>) {
    let (mut table, mut count, mut failures) = (Table::default(), 0, Vec::new());
    for line in table::lines(text) {
        let parsed = table.parse_line(line).unwrap_or_else(|error| {
            failures.push(error);
            None
        });
        let Some(Expression { text: expression, results }) = parsed.filter(|it| is_selected(it.text)) else { continue };
        for (dialect, expected) in results {
            let Some(expected) = expected else { continue };
            count += 1;
            let actual = evaluate(&table, dialect, expression);
            let actual = actual.map_or_else(|error| format!("error: {error}"), |value| value.to_string());
            let expected = serde_json::from_str::<Json>(expected).map_or(expected.to_owned(), |json| json.to_string());
            let reason = expected.strip_prefix("error").map(|reason| reason.trim_start_matches([':', ' ']));
            let fails_as_expected = reason.is_some_and(|it| actual.starts_with("error") && actual.contains(it));
            if actual != expected && !fails_as_expected {
                failures.push(format!("{expression} ({dialect}) is {actual}, not {expected}"));
            }
        }
    }
    (count, failures)
}

fn evaluate(table: &Table<'_>, dialect: &str, expression: &str) -> Result<Json, String> {
    let mut harness = Harness::new(0);
    let results = table.select(&mut harness, dialect, expression)?;
    match results.into_iter().next_back() {
        Some(StatementResult::Rows { rows, .. }) => match &rows[..] {
            [row] => Ok(row[0].clone()),
            _ => Err(format!("{} rows; {}", rows.len(), harness.notices.join(" "))),
        },
        other => Err(format!("{other:?}")),
    }
}
