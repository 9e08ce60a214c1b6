//! This build gives the types and results that a release gave for the SQL cases of its time, apart
//! from the listed corrections. The test reads only `tests/released`, never `tests/sql/cases`.
//!
//! ```text
//! transcript   runs a case file, and replaces its checks by the results
//! results      what counts as a result, and its notation
//! ```

mod results;
mod transcript;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use self::transcript::{RESULT_PREFIX, transcribe};
use crate::{directory, file_names, is_recording, read};

const RELEASE: &str = "b78a4722";

/// The number of its result lines, so that no file or case can disappear unnoticed.
const RESULT_LINES: usize = 13_967;

/// A line of a transcript or of the corrections, with the result lines after it.
struct Step<'a> {
    line_number: usize,
    input: &'a str,
    results: Vec<&'a str>,
}

fn steps(text: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    for (line_number, line) in (1..).zip(text.lines()) {
        match steps.last_mut() {
            Some(step) if line.starts_with(RESULT_PREFIX) => step.results.push(line),
            _ => steps.push(Step { line_number, input: line, results: Vec::new() }),
        }
    }
    steps
}

/// The corrected results, by `FILE:LINE`.
fn parse_corrections(text: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut corrections = BTreeMap::new();
    for step in steps(text).into_iter().filter(|step| !step.input.is_empty() && !step.input.starts_with('#')) {
        let (place, _reason) =
            step.input.trim().split_once(' ').unwrap_or_else(|| panic!("{} has no reason", step.input));
        assert!(corrections.insert(place, step.results).is_none(), "{place} has two corrections");
    }
    corrections
}

/// Runs a transcript again, and returns each difference in the syntax of a correction. Removes the
/// corrections that it uses.
fn differences(file: &str, pinned: &str, corrections: &mut BTreeMap<&str, Vec<&str>>) -> String {
    let pinned = steps(pinned);
    let actual = transcribe(file, &pinned.iter().flat_map(|step| [step.input, "\n"]).collect::<String>());
    let actual = steps(&actual);
    assert!(actual.iter().map(|it| it.input).eq(pinned.iter().map(|it| it.input)), "{file} is parsed differently");
    let mut report = String::new();
    for (pinned, actual) in pinned.into_iter().zip(actual) {
        let place = format!("{file}:{}", pinned.line_number);
        let correction = corrections.remove(place.as_str());
        assert!(correction.as_ref() != Some(&pinned.results), "the correction of {place} changes nothing");
        let expected = correction.unwrap_or(pinned.results);
        if actual.results != expected {
            let (expected, actual) = (expected.join("\n# "), actual.results.join("\n"));
            report += &format!("# {}\n# {expected}\n{place}\n{actual}\n\n", pinned.input);
        }
    }
    report
}

/// Writes the transcripts of `tests/sql/cases`, unless the release has its transcripts.
fn record(release: &str) {
    let (source, target) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("cases"), directory(release).join("cases"));
    if !target.exists() {
        fs::create_dir(&target).expect("a directory");
        for file in file_names(&source) {
            fs::write(target.join(&file), transcribe(&file, &read(&source.join(&file)))).expect("a transcript");
        }
    }
}

#[test]
fn types_and_results_are_those_of_the_release() {
    if is_recording(RELEASE) {
        record(RELEASE);
    }
    let (cases, corrections) = (directory(RELEASE).join("cases"), read(&directory(RELEASE).join("corrections.txt")));
    let (mut corrections, mut report, mut result_lines) = (parse_corrections(&corrections), String::new(), 0);
    for file in file_names(&cases) {
        let pinned = read(&cases.join(&file));
        result_lines += pinned.lines().filter(|line| line.starts_with(RESULT_PREFIX)).count();
        report += &differences(&file, &pinned, &mut corrections);
    }
    assert!(
        report.is_empty(),
        "results differ from tests/released/{RELEASE}/cases; the comments have the expected ones:\n\n{report}\
         Do not edit those files. Copy an intended change to corrections.txt, with its reason after FILE:LINE."
    );
    assert!(corrections.is_empty(), "these corrections name no line of input: {:?}", corrections.keys());
    assert_eq!(result_lines, RESULT_LINES, "pinned cases were added or removed");
}

#[test]
fn a_correction_accepts_only_its_own_result() {
    let actual = transcribe("t.table", "n INT = 1\nn + 41 | 42 | -\n");
    let pinned = actual.replace("[42]", "[7]");
    let report = differences("t.table", &pinned, &mut BTreeMap::new());
    assert!(report.contains("\nt.table:2\n"), "{report}");
    let correction = report.replace("t.table:2", "t.table:2 The sum was wrong.");
    assert_eq!(differences("t.table", &pinned, &mut parse_corrections(&correction)), "");
    assert_ne!(differences("t.table", &pinned, &mut parse_corrections(&correction.replace("[42]", "[8]"))), "");
}
