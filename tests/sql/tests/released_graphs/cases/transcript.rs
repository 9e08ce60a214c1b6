//! A transcript is a case file without its checks, and with result lines after each input. Without
//! those lines it is a case file again, which has the same transcript.

use std::thread;

use leat_sql_tests::Harness;
use leat_sql_tests::case_file::script::{self, Case, for_dialect};
use leat_sql_tests::case_file::table::{self, Expression, Table};

use super::results::{self, ChangeTracker};

pub(super) const RESULT_PREFIX: &str = "> ";

/// Some cases reach the limits of nesting, which assume the stack on which a broker plans.
const STACK_BYTES: usize = 64 << 20;

pub(super) fn transcribe(file: &str, text: &str) -> String {
    let run = || match file.rsplit_once('.') {
        Some((_, "case")) => Vec::from_iter(script::parse(text).map(|case| transcribe_case(&case))).join("\n"),
        Some((_, "table")) => transcribe_table(text),
        _ => panic!("{file} is not a case file"),
    };
    let builder = thread::Builder::new().name(file.to_owned()).stack_size(STACK_BYTES);
    thread::scope(|scope| builder.spawn_scoped(scope, run).expect("a thread").join().expect("a transcript"))
}

fn transcribe_case(case: &Case<'_>) -> String {
    let mut runs = Vec::from_iter(case.dialects().map(|it| (it, script::harness(it), ChangeTracker::default())));
    let mut text = format!("# {}\n", case.name);
    for &(heading, mut body) in &case.sections {
        let mut results = Vec::new();
        for (dialect, harness, tracker) in &mut runs {
            let Some(heading) = for_dialect(heading, dialect) else { continue };
            let (directive, argument) = heading.split_once(' ').unwrap_or((heading, ""));
            let outcome = match directive {
                "rows" | "rejected" | "fails" | "notice" | "no-notice" => continue,
                "" => harness.run(body),
                // These checks stay as headings, because they start the pipeline of a view.
                "out" | "last" => {
                    body = "";
                    harness.request_topic(argument).map(|()| Vec::new())
                }
                _ => script::apply_input(harness, dialect, heading, body).map(|()| Vec::new()),
            };
            match directive {
                "in" => tracker.skip_records(argument, body.lines().count()),
                "schema" => drop(tracker.new_schemas(harness)),
                _ => {}
            }
            results.push((*dialect, [tracker.changes(harness), results::outcome_lines(outcome)].concat()));
        }
        if !results.is_empty() {
            text += &format!("{}\n{}", format!("-- {heading}\n{body}").trim_end(), result_lines(results));
        }
    }
    text
}

fn transcribe_table(input: &str) -> String {
    let (mut table, mut text) = (Table::default(), String::new());
    for line in table::lines(input) {
        let Some(Expression { text: expression, results }) = table.parse_line(line).expect("a valid line") else {
            text += &format!("{line}\n");
            continue;
        };
        let marks: String = results.iter().map(|(_, result)| if result.is_some() { " | ?" } else { " | -" }).collect();
        let results = results.into_iter().filter(|(_, result)| result.is_some()).map(|(dialect, _)| {
            (dialect, results::outcome_lines(table.select(&mut Harness::new(0), dialect, expression)))
        });
        text += &format!("{expression}{marks}\n{}", result_lines(results.collect()));
    }
    text
}

/// Equal results are written once. The lines name their dialects only if these disagree.
fn result_lines(results: Vec<(&str, Vec<String>)>) -> String {
    let mut groups: Vec<(Vec<&str>, Vec<String>)> = Vec::new();
    for (dialect, lines) in results {
        match groups.iter_mut().find(|(_, other)| *other == lines) {
            Some((dialects, _)) => dialects.push(dialect),
            None => groups.push((vec![dialect], lines)),
        }
    }
    let mut text = String::new();
    for (dialects, lines) in &groups {
        let label = if groups.len() > 1 { format!("{}: ", dialects.join(" ")) } else { String::new() };
        text.extend(lines.iter().map(|line| format!("{RESULT_PREFIX}{label}{}\n", line.replace('\n', "\\n"))));
    }
    text
}
