//! Runs `tests/released/*/documentation.sql`, each script on an empty broker with default settings.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value as Json;

use super::try_run;
use crate::harness::test_broker;

/// The distinct scripts of all releases, each with its origin.
fn scripts() -> BTreeMap<String, String> {
    let mut scripts = BTreeMap::new();
    for release in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released")).expect("a directory") {
        let path = release.expect("an entry").path().join("documentation.sql");
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let sections: Vec<_> = text.split("\n-- script: ").skip(1).filter_map(|it| it.split_once('\n')).collect();
        assert!(sections.len() > 30, "{} has {} scripts", path.display(), sections.len());
        for (origin, script) in sections {
            scripts.insert(script.to_owned(), format!("{}, {origin}", path.display()));
        }
    }
    scripts
}

/// The values of a script whose lines are `SELECT expression; -- value`.
fn documented_values(script: &str) -> Option<Vec<&str>> {
    script.lines().filter(|line| !line.is_empty()).map(|line| Some(line.split_once("; -- ")?.1)).collect()
}

fn as_documented(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        Json::Array(elements) => format!("[{}]", elements.iter().map(as_documented).collect::<Vec<_>>().join(", ")),
        other => other.to_string(),
    }
}

#[tokio::test]
async fn the_documented_statements_of_every_release_run() {
    for (script, origin) in scripts().iter().filter(|(script, _)| documented_values(script).is_none()) {
        try_run(&test_broker(&[]), script).await.unwrap_or_else(|error| panic!("{origin}: {error}"));
    }
}

#[tokio::test]
async fn the_documented_expressions_of_every_release_keep_their_values() {
    let broker = test_broker(&[]);
    for (script, origin) in scripts() {
        let Some(expected) = documented_values(&script) else { continue };
        let response = try_run(&broker, &script).await.unwrap_or_else(|error| panic!("{origin}: {error}"));
        let values: Vec<String> = response.rows.iter().map(|row| as_documented(&row[0])).collect();
        assert_eq!(values, expected, "{origin}");
    }
}
