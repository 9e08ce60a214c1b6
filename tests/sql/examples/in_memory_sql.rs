//! Runs SQL in memory behind a line protocol: each request, `{"sql": "..."}`,
//! `{"topic": "...", "records": [...]}`, `{"consume": "..."}`, `{"functions": true}` or
//! `{"reset": SEED}`, gets a one-line response.
//! The tests in `../batch` compare the results with those of a database.

use std::io::{BufRead, Write, stdin, stdout};

use leat_protocol::records::Header;
use leat_sql_tests::{Harness, Record, StatementResult};
use serde_json::{Value as Json, json};

/// The same value as in the broker that the tests in `../batch` start, so that a flush holds
/// several rows.
const FLUSH_ROWS: u64 = 20;

fn main() -> std::io::Result<()> {
    let mut harness = Harness::new(0);
    harness.flush_rows = FLUSH_ROWS;
    for line in stdin().lock().lines() {
        let request: Json = serde_json::from_str(&line?)?;
        let response = handle(&mut harness, &request).unwrap_or_else(|error| json!({ "error": error }));
        let mut out = stdout().lock();
        writeln!(out, "{response}")?;
        out.flush()?;
    }
    Ok(())
}

fn handle(harness: &mut Harness, request: &Json) -> Result<Json, String> {
    let text = |name: &str| request[name].as_str().unwrap_or_default();
    if let Some(seed) = request["reset"].as_u64() {
        *harness = Harness::new(0).with_seed(seed);
        harness.flush_rows = FLUSH_ROWS;
        return Ok(json!({}));
    }
    if let Some(records) = request["records"].as_array() {
        harness.produce_all(text("topic"), records.iter().map(parse_record))?;
        return Ok(json!({}));
    }
    if request["functions"] == true {
        let scalars = leat_values::expr::function::all().flat_map(|function| function.names.iter().copied());
        let aggregates = leat_planner::compile::AGGREGATES.iter().map(|(name, _)| *name);
        return Ok(json!({ "names": scalars.chain(aggregates).collect::<Vec<_>>() }));
    }
    if request["consume"].is_string() {
        harness.request_topic(text("consume"))?;
        let records: Vec<Json> = harness.records(text("consume")).iter().map(to_json).collect();
        return Ok(json!({ "records": records }));
    }
    harness.notices.clear();
    let (mut last_columns, mut all_rows) = (Vec::new(), Vec::new());
    for result in harness.run(text("sql"))? {
        if let StatementResult::Rows { columns, rows, .. } = result {
            last_columns = columns;
            all_rows.extend(rows);
        }
    }
    Ok(json!({ "columns": last_columns, "rows": all_rows, "notices": harness.notices }))
}

/// Parses a record in the format of `leat produce --input records`.
fn parse_record(request: &Json) -> Record {
    let bytes = |name: &str| request[name].as_str().map(|text| text.as_bytes().to_vec());
    let partition = request["partition"].as_i64().and_then(|partition| i32::try_from(partition).ok());
    let timestamp = request["timestamp"].as_i64().unwrap_or_default();
    Record { partition, timestamp, key: bytes("key"), value: bytes("value"), headers: Vec::new() }
}

/// Formats a record as `leat consume --json` does.
fn to_json(record: &Record) -> Json {
    let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let header = |header: &Header| json!({ "key": &*header.key, "value": text(header.value.as_deref()) });
    let headers: Vec<Json> = record.headers.iter().map(header).collect();
    json!({
        "partition": record.partition,
        "timestamp": record.timestamp,
        "key": text(record.key.as_deref()),
        "value": text(record.value.as_deref()),
        "headers": headers,
    })
}
