//! What users see of a case: definitions, schemas, records, and the columns and rows of queries.
//! No line has the text of an error or a notice, a plan, or a record of an internal topic.

use std::collections::BTreeMap;

use leat_plan::ColumnOrigin;
use leat_planner::compile::{Definition, ResultType, SourceKind};
use leat_sql_tests::case_file::record::{decode, display_bytes};
use leat_sql_tests::{Harness, Record, StatementResult};
use serde_json::Value as Json;

/// The columns and rows of each query, or the fact of an error.
pub(super) fn outcome_lines(outcome: Result<Vec<StatementResult>, String>) -> Vec<String> {
    let Ok(results) = outcome else { return vec!["error".to_owned()] };
    let mut lines = Vec::new();
    for result in results {
        if let StatementResult::Rows { columns, types, rows } = result {
            let columns = columns.iter().zip(&types).map(|(name, it)| format!("{name} {}", type_names(it)));
            lines.push(format!("columns {}", Vec::from_iter(columns).join(", ")));
            lines.extend(rows.into_iter().map(|row| Json::from(row).to_string()));
        }
    }
    lines
}

/// The logical type, PostgreSQL's with its modifier, and the HTTP API's `type` if it differs.
fn type_names(result_type: &ResultType) -> String {
    let (logical, released) = (result_type.logical_type.to_string(), result_type.released_name());
    let mut names = format!("{logical}/{}", result_type.pg_type().name());
    if result_type.pg_modifier() != -1 {
        names += &format!(":{}", result_type.pg_modifier());
    }
    if released != logical {
        names += &format!("/{released}");
    }
    names
}

/// Reports what has changed in a harness since the last report.
#[derive(Default)]
pub(super) struct ChangeTracker {
    definitions: BTreeMap<String, String>,
    last_schema_id: i32,
    record_counts: BTreeMap<String, usize>,
}

impl ChangeTracker {
    pub(super) fn changes(&mut self, harness: &Harness) -> Vec<String> {
        [self.changed_definitions(harness), self.new_schemas(harness), self.new_records(harness)].concat()
    }

    /// Omits the records that the case itself has written.
    pub(super) fn skip_records(&mut self, topic: &str, count: usize) {
        *self.record_counts.entry(topic.to_owned()).or_default() += count;
    }

    fn changed_definitions(&mut self, harness: &Harness) -> Vec<String> {
        let current = harness.definitions().filter(|it| !it.is_pipeline_stats_table());
        let current = BTreeMap::from_iter(current.map(|it| (it.name.clone(), definition_line(it))));
        let dropped = self.definitions.keys().filter(|name| !current.contains_key(*name));
        let changed = current.iter().filter(|(name, line)| self.definitions.get(*name) != Some(line));
        let lines =
            dropped.map(|name| format!("dropped {name}")).chain(changed.map(|(_, line)| line.clone())).collect();
        self.definitions = current;
        lines
    }

    pub(super) fn new_schemas(&mut self, harness: &Harness) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some((_, text)) = harness.schema(self.last_schema_id + 1) {
            self.last_schema_id += 1;
            lines.push(format!(
                "schema ${} {}",
                self.last_schema_id,
                Vec::from_iter(text.split_whitespace()).join(" ")
            ));
        }
        lines
    }

    fn new_records(&mut self, harness: &Harness) -> Vec<String> {
        let (mut lines, previous_counts) = (Vec::new(), std::mem::take(&mut self.record_counts));
        for topic in harness.topic_names().filter(|name| !name.starts_with('$') && !name.contains("-partials-")) {
            let all = harness.records(topic);
            self.record_counts.insert(topic.to_owned(), all.len());
            // A topic that has shrunk was created again.
            let new = previous_counts.get(topic).and_then(|count| all.get(*count..)).unwrap_or(all);
            if !topic.ends_with("-rejected") && !topic.ends_with("-late") {
                lines.extend(decode(harness, new).iter().map(|record| format!("out {topic} {}", record_line(record))));
            } else if !new.is_empty() {
                // Side outputs have reasons, and the intermediate rows of a plan.
                lines.push(format!("count {topic} {}", new.len()));
            }
        }
        lines
    }
}

fn definition_line(definition: &Definition) -> String {
    let columns = definition.columns.iter().enumerate().map(|(at, column)| {
        let is_key = column.computed.is_none() && matches!(column.origin, ColumnOrigin::Key(_));
        let key = if is_key { " KEY" } else { "" };
        let time = if definition.time_column == Some(at) { " ROWTIME" } else { "" };
        format!("{} {}{key}{time}", column.name, type_names(&column.exact_type().into()))
    });
    let kind = if definition.kind == SourceKind::Table { "table" } else { "stream" };
    format!("{kind} {} ({}) in {}", definition.name, Vec::from_iter(columns).join(", "), definition.dialect.name())
}

/// JSON is not normalized: the digits of a decimal and the bytes of a key are results too.
fn record_line(record: &Record) -> String {
    let bytes = |bytes: Option<&[u8]>| match bytes {
        None => "null".to_owned(),
        Some(b"null") => "a JSON null".to_owned(),
        Some(bytes) => display_bytes(bytes),
    };
    let mut line = format!("{} => {}", bytes(record.key.as_deref()), bytes(record.value.as_deref()));
    line.extend(record.headers.iter().map(|it| format!(" & {}={}", it.key, bytes(it.value.as_deref()))));
    format!("{line} @ {} # {}", record.timestamp, record.partition.unwrap_or_default())
}
