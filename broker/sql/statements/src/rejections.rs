//! Counts the records that a query rejects, and for each column the values that do not fit it.

use std::fmt::Write as _;

use leat_planner::notice::{Code, Notice};
use leat_values::expr::Diagnosis;

/// The maximum number of columns that are counted separately.
const COLUMNS_MAX: usize = 10;

const REMEDY: &str = "To keep such records, declare a type that fits, such as STRING: SHOW CREATE STREAM prints the \
                      statement to edit.";

#[derive(Debug, Default)]
pub(crate) struct Rejections {
    count: u64,
    /// The reason and position of the first one.
    first: Option<String>,
    columns: Vec<ColumnMismatches>,
}

#[derive(Debug)]
struct ColumnMismatches {
    name: String,
    count: u64,
    /// The value and position of the first one.
    first: String,
}

impl Rejections {
    /// Counts a record. `position` is its partition and offset.
    pub(crate) fn add(&mut self, reason: &str, diagnosis: Diagnosis, position: Option<(&str, &str)>) {
        let with_position = |text: &str| match position {
            Some((partition, offset)) => format!("{text} (partition {partition}, offset {offset})"),
            None => text.to_owned(),
        };
        self.count += 1;
        let Diagnosis::TypeMismatch { column: name, mismatch } = diagnosis else {
            self.first.get_or_insert_with(|| with_position(reason));
            return;
        };
        self.first.get_or_insert_with(|| with_position(&format!("column '{name}': {mismatch}")));
        if let Some(column) = self.columns.iter_mut().find(|column| column.name == name) {
            column.count += 1;
        } else if self.columns.len() < COLUMNS_MAX {
            self.columns.push(ColumnMismatches { name, count: 1, first: with_position(&mismatch) });
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The notice about all records so far; `None` if there are none.
    pub(crate) fn notice(&self) -> Option<Notice> {
        let mut notice = match (self.count, self.first.as_ref()?) {
            (1, first) => format!("1 record was rejected: {first}."),
            (count, first) => format!("{count} records were rejected; the first: {first}."),
        };
        // Writing to a string does not fail.
        for ColumnMismatches { name, count, first } in &self.columns {
            let _ = match *count {
                1 if self.count == 1 => Ok(()),
                all if all == self.count => write!(notice, " All have a value that does not fit '{name}'."),
                count => write!(notice, " Values that do not fit '{name}': {count}; the first: {first}."),
            };
        }
        let message = if self.columns.is_empty() { notice } else { format!("{notice} {REMEDY}") };
        Some(Notice::new(Code::RejectedRows, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_has_its_count_and_first_value() {
        let mut rejections = Rejections::default();
        assert_eq!(rejections.notice(), None);
        rejections.add("the event time is null", Diagnosis::Expression, Some(("0", "3")));
        assert_eq!(
            rejections.notice().unwrap().message,
            "1 record was rejected: the event time is null (partition 0, offset 3)."
        );
        for (column, offset) in [("a", "4"), ("b", "5"), ("a", "6")] {
            let (column, mismatch) = (column.to_owned(), "expected BIGINT, found an array".to_owned());
            rejections.add("", Diagnosis::TypeMismatch { column, mismatch }, Some(("0", offset)));
        }
        let expected = format!(
            "4 records were rejected; the first: the event time is null (partition 0, offset 3). \
             Values that do not fit 'a': 2; the first: expected BIGINT, found an array (partition 0, offset 4). \
             Values that do not fit 'b': 1; the first: expected BIGINT, found an array (partition 0, offset 5). {REMEDY}"
        );
        assert_eq!(rejections.notice().unwrap().message, expected);
    }
}
