//! Runs queries and returns their rows as JSON.

use std::collections::BTreeMap;

use leat_formats::{Decoder, RecordInput};
use leat_operators::key_rejection;
use leat_plan::Field;
use leat_plan::graph::FatalRows;
use leat_planner::compile::{Action, OPERATORS_SUFFIX, Pull};
use leat_values::value::Value;
use serde_json::Value as Json;

use crate::harness::{Harness, StatementResult};

impl Harness {
    /// Runs a query of any kind.
    pub(crate) fn run_query(&mut self, query: Action) -> Result<StatementResult, String> {
        match query {
            Action::Query(query) => self.run_graph_query(&query),
            Action::Pull(pull) => self.run_pull_query(&pull),
            other => Err(format!("{other:?} is not a query")),
        }
    }

    /// Serves a pull query from the latest records of a table.
    fn run_pull_query(&mut self, pull: &Pull) -> Result<StatementResult, String> {
        let limit = pull.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        let rows = match pull.table.name.strip_suffix(OPERATORS_SUFFIX) {
            Some(pipeline) => {
                let rows = self.operator_rows(pipeline).into_iter().filter(|row| pull.matches(row) == Ok(true));
                rows.take(limit).map(|row| project(pull, &row)).collect::<Result<_, _>>()?
            }
            None if pull.table.is_pipeline_stats_table() => {
                return Err(format!("a broker is needed for {}", pull.table.name));
            }
            None => self.table_rows(pull, limit)?,
        };
        Ok(StatementResult::rows(pull.encoder().columns, rows))
    }

    fn table_rows(&mut self, pull: &Pull, limit: usize) -> Result<Vec<Vec<Json>>, String> {
        self.request_topic(&pull.table.topic)?;
        let mut decoder = Decoder::new(&pull.source(), &self.schemas()).map_err(|error| error.to_string())?;
        decoder.set_visible_schemas(self.current_schemas(i64::MAX));
        let mut newest = BTreeMap::new();
        for record in self.records(&pull.table.topic) {
            match &record.value {
                Some(_) => newest.insert(&record.key, record),
                None => newest.remove(&record.key),
            };
        }
        let (mut rows, mut rejections) = (Vec::new(), Vec::new());
        for record in newest.into_values() {
            if rows.len() == limit {
                break;
            }
            let input = RecordInput {
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &[],
                timestamp: record.timestamp,
                partition: record.partition.unwrap_or_default(),
                offset: 0,
            };
            let mut reject = |reason: leat_values::expr::EvalError| {
                rejections.push(key_rejection(
                    &pull.table.topic,
                    input.partition,
                    input.key.unwrap_or_default(),
                    reason,
                ));
            };
            decoder.warnings().next_record();
            match pull.read(&mut decoder, &input).map(|row| row.map(|row| project(pull, &row))) {
                Ok(Some(Err(reason))) if pull.skips_errors || pull.fatal_rows == FatalRows::All => {
                    reject(leat_values::expr::EvalError::new(reason))
                }
                Ok(row) => rows.extend(row.transpose()?),
                Err(reason) => reject(reason),
            }
        }
        self.report_dropped(&rejections.iter().collect::<Vec<_>>(), pull.fatal_rows)?;
        self.notices.extend(leat_formats::Warning::texts(&decoder.warnings().counts()));
        Ok(rows)
    }
}

fn project(pull: &Pull, row: &[Value]) -> Result<Vec<Json>, String> {
    let value = |field: &Field| field.expr.eval(row).map(std::borrow::Cow::into_owned).map_err(|it| it.0);
    Ok(pull.encoder().to_json(&pull.columns.iter().map(value).collect::<Result<Vec<_>, _>>()?))
}
