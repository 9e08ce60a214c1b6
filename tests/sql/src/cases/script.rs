//! Cases that consist of SQL scripts.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::case_file::record::{decode, display_bytes, parse_record, split_schema_id};
use crate::case_file::script::{self, for_dialect};
use crate::{Record, StatementResult};

/// Runs the cases of a file. Returns the number of cases, and the failures.
pub(super) fn run(text: &str, is_selected: &dyn Fn(&str) -> bool) -> (usize, Vec<String>) {
    let (mut count, mut failures) = (0, Vec::new());
    for case in script::parse(text).filter(|case| is_selected(case.name)) {
        for dialect in case.dialects() {
            count += 1;
            let failure = run_case(dialect, &case.sections).err();
            failures.extend(failure.map(|reason| format!("{} ({dialect}): {reason}", case.name)));
        }
    }
    (count, failures)
}

fn run_case(dialect: &str, parts: &[(&str, &str)]) -> Result<(), String> {
    let (mut harness, mut outcome) = (script::harness(dialect), Ok(Vec::new()));
    let parts: Vec<(&str, &str)> =
        parts.iter().filter_map(|(heading, body)| Some((for_dialect(heading, dialect)?, *body))).collect();
    for (index, &(heading, body)) in parts.iter().enumerate() {
        let (directive, argument) = heading.split_once(' ').unwrap_or((heading, ""));
        if matches!(directive, "out" | "last") {
            harness.request_topic(argument)?;
        }
        match directive {
            "" => {
                harness.notices.clear();
                outcome = harness.run(body);
                let mut checks = parts[index + 1..].iter().take_while(|(heading, _)| !heading.is_empty());
                let expects_failure = checks.any(|(heading, _)| heading.starts_with("fails "));
                if let (Err(error), false) = (&outcome, expects_failure) {
                    return Err(error.clone());
                }
            }
            "rejected" => compare_reasons(harness.records(&format!("{argument}-rejected")), body)?,
            "out" => compare_records(&decode(&harness, harness.records(argument)), body)?,
            "last" => compare_records(&decode(&harness, &latest_by_key(harness.records(argument))), body)?,
            "rows" => compare_rows(&outcome, body)?,
            "notice" | "no-notice" => {
                if harness.notices.iter().any(|notice| notice.contains(argument)) != (directive == "notice") {
                    return Err(format!("expected {heading}, but the notices are {:?}", harness.notices));
                }
            }
            "fails" => match &outcome {
                Err(error) if error.contains(argument) => {}
                other => return Err(format!("it should fail with '{argument}', but: {other:?}")),
            },
            _ => script::apply_input(&mut harness, dialect, heading, body)?,
        }
    }
    Ok(())
}

/// Checks that each rejected record has a reason that contains its line.
fn compare_reasons(records: &[Record], expected: &str) -> Result<(), String> {
    let headers = records.iter().flat_map(|record| &record.headers).filter(|header| &*header.key == "leat.reason");
    let reasons: Vec<_> =
        headers.map(|header| String::from_utf8_lossy(header.value.as_deref().unwrap_or_default())).collect();
    let matches = reasons.iter().zip(expected.lines()).all(|(reason, line)| reason.contains(line));
    if matches && reasons.len() == expected.lines().count() {
        Ok(())
    } else {
        Err(format!("the reasons are {reasons:?}"))
    }
}

/// The latest record of each key, sorted.
fn latest_by_key(records: &[Record]) -> Vec<Record> {
    let newest: BTreeMap<_, _> = records.iter().map(|record| (record.key.clone(), record.clone())).collect();
    newest.into_values().filter(|record| record.value.is_some()).collect()
}

/// Normalizes bytes for comparison and display; JSON is compared by value.
fn normalize(bytes: Option<&Vec<u8>>) -> String {
    let Some(bytes) = bytes else { return "null".to_owned() };
    if let Some((id, json)) = split_schema_id(bytes) {
        return format!("${id} {json}");
    }
    if let Ok(json) = serde_json::from_slice::<Json>(bytes) {
        return if json.is_null() { "a JSON null".to_owned() } else { json.to_string() };
    }
    display_bytes(bytes)
}

fn compare_records(records: &[Record], expected: &str) -> Result<(), String> {
    let display =
        |record: &Record| format!("{} => {}", normalize(record.key.as_ref()), normalize(record.value.as_ref()));
    let mut expected_lines = Vec::new();
    let mut actual = Vec::new();
    for (at, line) in expected.lines().enumerate() {
        let record = parse_record(line)?;
        let mut text = display(&record);
        let mut actual_line = records.get(at).map(display);
        if line.contains(" @ ") {
            text += &format!(" @ {}", record.timestamp);
            actual_line = actual_line.map(|actual_line| format!("{actual_line} @ {}", records[at].timestamp));
        }
        if !record.headers.is_empty() {
            text += &format!(" & {:?}", record.headers);
            actual_line = actual_line.map(|actual_line| format!("{actual_line} & {:?}", records[at].headers));
        }
        expected_lines.push(text);
        actual.extend(actual_line);
    }
    actual.extend(records.iter().skip(expected_lines.len()).map(display));
    if actual == expected_lines {
        return Ok(());
    }
    Err(format!("\n  expected\n    {}\n  but got\n    {}", expected_lines.join("\n    "), actual.join("\n    ")))
}

fn compare_rows(outcome: &Result<Vec<StatementResult>, String>, expected: &str) -> Result<(), String> {
    let Ok([.., StatementResult::Rows { rows, .. }]) = outcome.as_deref() else {
        return Err(format!("no rows: {outcome:?}"));
    };
    let actual: Vec<String> = rows.iter().map(|row| Json::from(row.clone()).to_string()).collect();
    let expected_lines = expected.lines().map(|line| serde_json::from_str::<Json>(line).map(|row| row.to_string()));
    let expected_lines = expected_lines.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    if actual == expected_lines {
        Ok(())
    } else {
        Err(format!("\n  expected\n    {}\n  but got\n    {}", expected_lines.join("\n    "), actual.join("\n    ")))
    }
}
