//! Writes results as CSV (RFC 4180) that is safe to open in a spreadsheet.
//!
//! As in PostgreSQL and DuckDB, null is an empty cell and the empty string is `""`. Readers skip an
//! empty line, so in a result with one column, null is `""` too.

use std::borrow::Cow;

use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count};
use serde_json::Value as Json;

/// Writes the lines of one result.
#[derive(Debug)]
pub(super) struct CsvWriter {
    keeps_formulas: bool,
    null: &'static str,
    neutralized_count: u64,
}

impl CsvWriter {
    pub(super) fn new(keeps_formulas: bool, null: &'static str) -> CsvWriter {
        CsvWriter { keeps_formulas, null, neutralized_count: 0 }
    }

    pub(super) fn write(&mut self, out: &mut Out, values: &[Json]) -> Result<()> {
        out.data_line(&self.line(values))
    }

    /// Reports the cells that were changed, if there are any.
    pub(super) fn notice(&self) -> Option<String> {
        (self.neutralized_count > 0).then(|| {
            let cells = format_count(self.neutralized_count, "cell");
            format!("note: {cells} that a spreadsheet would run as a formula got a leading '. --raw-cells omits it")
        })
    }

    fn line(&mut self, values: &[Json]) -> String {
        let mut line = String::new();
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                line.push(',');
            }
            match value {
                Json::Null if values.len() == 1 && self.null.is_empty() => line.push_str("\"\""),
                Json::Null => line.push_str(self.null),
                Json::String(text) => self.push_cell(&mut line, text),
                other => self.push_cell(&mut line, &other.to_string()),
            }
        }
        line
    }

    fn push_cell(&mut self, line: &mut String, text: &str) {
        let mut text = Cow::Borrowed(text);
        if !self.keeps_formulas && is_formula(&text) {
            self.neutralized_count += 1;
            text = format!("'{text}").into();
        }
        // Readers also split at semicolons and tabs, and trim cells that are not quoted.
        if text.is_empty()
            || text == self.null
            || text.contains([',', '"', '\n', '\r', ';', '\t'])
            || text.trim() != text
        {
            line.extend(["\"", text.replace('"', "\"\"").as_str(), "\""]);
        } else {
            line.push_str(&text);
        }
    }
}

/// Parses the value of `--null`, which is kept until the process ends.
pub(super) fn null_text(text: &str) -> Result<&'static str, String> {
    if text.contains([',', '"', '\n', '\r']) {
        return Err("must not contain a comma, a quote or a line break".to_owned());
    }
    Ok(text.to_owned().leak())
}

/// Whether a spreadsheet may evaluate the cell (CWE-1236). A number and a sign alone are harmless.
fn is_formula(text: &str) -> bool {
    let trimmed = text.trim_start_matches(|char: char| char.is_whitespace() || char.is_control());
    let has_operator = trimmed.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    text.starts_with(['\t', '\r']) || has_operator && !matches!(trimmed, "+" | "-") && trimmed.parse::<f64>().is_err()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(keeps_formulas: bool, values: &Json) -> String {
        CsvWriter::new(keeps_formulas, "").line(values.as_array().unwrap())
    }

    #[test]
    fn cells_are_quoted_where_a_reader_would_change_them() {
        let values = json!([null, "", "null", "a,b", "say \"hi\"", "two\nlines", " x", "a;=1", [1, 2], true]);
        let expected = ",\"\",null,\"a,b\",\"say \"\"hi\"\"\",\"two\nlines\",\" x\",\"a;=1\",\"[1,2]\",true";
        assert_eq!(line(false, &values), expected);
    }

    #[test]
    fn null_is_never_an_empty_line_and_can_have_a_text() {
        assert_eq!(line(false, &json!([null])), "\"\"");
        let values = [Json::Null, json!("null"), json!("")];
        assert_eq!(CsvWriter::new(false, "null").line(&values), "null,\"null\",\"\"");
    }

    #[test]
    fn formulas_are_neutralized_and_numbers_are_not() {
        let formulas = json!(["=1+1", "+A1", "-1+1", "@SUM(A1)", " =1", "\tx", "＝1", "=a,b"]);
        assert_eq!(line(false, &formulas), "'=1+1,'+A1,'-1+1,'@SUM(A1),' =1,\"'\tx\",'＝1,\"'=a,b\"");
        assert_eq!(line(true, &json!(["=1+1", "@a"])), "=1+1,@a");
        let numbers = json!([-1, -1.5, "-123456789012345678.91", "+49", "-1e5", "-", "+", "a=b"]);
        assert_eq!(line(false, &numbers), "-1,-1.5,-123456789012345678.91,+49,-1e5,-,+,a=b");
    }
}
