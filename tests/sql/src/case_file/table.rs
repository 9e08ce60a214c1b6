//! `*.table` files: expressions over one row.

use serde_json::{Map, Value as Json};

use crate::{Harness, Record, StatementResult};

/// The dialects and columns that the lines of a file have declared so far.
#[derive(Debug)]
pub struct Table<'a> {
    dialects: Vec<&'a str>,
    columns: Vec<&'a str>,
    row: Map<String, Json>,
}

/// A line with an expression.
#[derive(Debug)]
pub struct Expression<'a> {
    /// Its SQL.
    pub text: &'a str,
    /// Each dialect with its expected result, unless it lacks the expression.
    pub results: Vec<(&'a str, Option<&'a str>)>,
}

/// The lines of a file, without comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

impl Default for Table<'_> {
    fn default() -> Self {
        Table { dialects: vec!["ksql", "flink"], columns: Vec::new(), row: Map::new() }
    }
}

impl<'a> Table<'a> {
    /// Applies a declaration, or returns an expression.
    ///
    /// # Errors
    /// Fails if the line is neither.
    pub fn parse_line(&mut self, line: &'a str) -> Result<Option<Expression<'a>>, String> {
        if let Some(names) = line.strip_prefix("dialects: ") {
            self.dialects = names.split('|').map(str::trim).collect();
            return Ok(None);
        }
        // An expression may contain `|`, as in `||`, but its results do not.
        let mut results: Vec<&str> = line.rsplitn(self.dialects.len() + 1, " | ").map(str::trim).collect();
        let Some(text) = results.pop().filter(|_| results.len() == self.dialects.len()) else {
            let invalid = || format!("neither a column nor an expression with its results: {line}");
            let (column, value) = line.split_once(" = ").ok_or_else(invalid)?;
            let (name, _) = column.split_once(' ').ok_or_else(invalid)?;
            self.columns.push(column);
            self.row.insert(name.to_owned(), serde_json::from_str(value).map_err(|_| invalid())?);
            return Ok(None);
        };
        let mut expected = "-";
        let results = self.dialects.iter().zip(results.into_iter().rev()).map(|(dialect, result)| {
            if result != "same" {
                expected = result;
            }
            (*dialect, (expected != "-").then_some(expected))
        });
        Ok(Some(Expression { text, results: results.collect() }))
    }

    /// Selects an expression from the row, on an empty harness.
    ///
    /// # Errors
    /// Fails if the query does.
    pub fn select(
        &self,
        harness: &mut Harness,
        dialect: &str,
        expression: &str,
    ) -> Result<Vec<StatementResult>, String> {
        let columns = self.columns.join(", ");
        let (object_kind, properties) = match dialect {
            "ksql" => ("STREAM", "kafka_topic='r', value_format='JSON'"),
            "standard" => ("STREAM", "kafka_topic='r', value_format='JSON', dialect='standard'"),
            "postgresql" => ("STREAM", "kafka_topic='r', value_format='JSON', dialect='postgresql'"),
            _ => ("TABLE", "'connector'='kafka', 'topic'='r', 'format'='json'"),
        };
        harness.run(&format!("CREATE {object_kind} r ({columns}) WITH ({properties});"))?;
        let value = Some(Json::from(self.row.clone()).to_string().into_bytes());
        harness.produce("r", Record { value, ..Record::default() })?;
        harness.run(&format!("SELECT {expression} AS x FROM r EMIT CHANGES;"))
    }
}
