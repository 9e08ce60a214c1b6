//! The graphs that a release has stored still emit and save the same bytes for the same log. This
//! is a target of its own because unit tests run the engine with smaller limits.
//!
//! ```text
//! input       the seeded entries of the sources
//! run         applies them, and hashes emissions and snapshots
//! hash        the hash function and the random generator
//! operators   the kinds of operators that the plans must have
//! cases       the types and results that a release gave for the SQL cases
//! ```
//! The hashes in `tests/released` depend on the first three, so their behaviour must not change.

mod cases;
mod hash;
mod input;
mod operators;
mod run;

use std::fs;
use std::path::{Path, PathBuf};

use leat_plan::graph::Graph;
use leat_planner::optimize;

use self::input::Shape;

/// The releases that store graphs, with their feature levels.
const RELEASES: [(&str, u8); 2] = [("be43a59", 4), ("b78a4722", 5)];

const EXPLANATION: &str = "Do not update the hashes: they are those of a release. After an upgrade, a stage replays \
    its log from a snapshot, and its targets drop the emissions that they already have by sequence number. If this \
    build emits other records, or the same ones in another order, results are lost or duplicated. Replicas of \
    different releases also compare their snapshots by checksum. Keep the behaviour of stored plans, and give the new \
    behaviour a new plan version (docs/internals/graphs.md).";

/// The words of a line of `hashes.txt` before its result.
const INPUT_WORDS: usize = 6;

fn directory(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../released").join(release)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The names of a directory's entries, sorted.
fn file_names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry"));
    let mut names = Vec::from_iter(entries.map(|entry| entry.file_name().into_string().expect("a name")));
    names.sort();
    names
}

/// The name and the stored form of each plan.
fn stored_plans(release: &str) -> Vec<(String, Vec<u8>)> {
    let files = file_names(&directory(release)).into_iter().filter(|name| name.ends_with("plans.txt"));
    let text: String = files.map(|name| read(&directory(release).join(name))).collect();
    let plans = text.lines().map(|line| {
        let (name, plan) = line.split_once(' ').expect("a name");
        let (version, json) = plan.split_once(' ').expect("a version");
        (name.to_owned(), [&[version.parse::<u8>().expect("a version")], json.as_bytes()].concat())
    });
    plans.collect()
}

fn decode(stored: &[u8]) -> Graph {
    optimize::decode(stored).expect("a plan that this build reads")
}

fn hashes_file(release: &str) -> PathBuf {
    directory(release).join("hashes.txt")
}

/// The plan, the input and the release's result in a line of `hashes.txt`, unless it is a comment.
fn parse_case(release: &str, line: &str) -> Option<(Graph, Shape, String)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let name = *words.first().filter(|word| !word.starts_with('#'))?;
    let (_, stored) = stored_plans(release).into_iter().find(|(other, _)| other == name).expect(name);
    let [partitions, rows, keys, key_bytes, note_bytes] =
        [1, 2, 3, 4, 5].map(|at| words[at].parse().expect("a number"));
    Some((decode(&stored), Shape { partitions, rows, keys, key_bytes, note_bytes }, words[INPUT_WORDS..].join(" ")))
}

/// Whether this build is that release, and must record the results that are missing.
fn is_recording(release: &str) -> bool {
    std::env::var("LEAT_RECORD_RELEASE").is_ok_and(|name| name == release)
}

fn record_hashes(release: &str) {
    let complete = |line: &str| match parse_case(release, line) {
        Some((graph, shape, result)) if result.is_empty() => {
            println!("{line}");
            format!("{line} {:>40}\n", run::run(graph, shape))
        }
        _ => format!("{line}\n"),
    };
    let lines: String = read(&hashes_file(release)).lines().map(complete).collect();
    fs::write(hashes_file(release), lines).expect("the hashes");
}

#[test]
fn emissions_and_snapshots_are_those_of_the_release() {
    let mut differences = String::new();
    for (release, _) in RELEASES {
        if is_recording(release) {
            record_hashes(release);
        }
        for line in read(&hashes_file(release)).lines() {
            let Some((graph, shape, expected)) = parse_case(release, line) else { continue };
            // Shown if the run panics.
            println!("{release}: {line}");
            let actual = run::run(graph, shape);
            if actual != expected {
                differences += &format!("{release}: {line}\n  this build: {actual}\n");
            }
        }
    }
    assert!(
        differences.is_empty(),
        "emission count, emission hash or snapshot hash differ:\n{differences}\n{EXPLANATION}"
    );
}

#[test]
fn the_cases_have_every_kind_of_operator() {
    for (release, level) in RELEASES {
        let hashes = read(&hashes_file(release));
        let graphs = hashes.lines().filter_map(|line| parse_case(release, line)).map(|(graph, ..)| graph);
        let missing = operators::missing(&graphs.collect::<Vec<_>>(), level);
        assert!(missing.is_empty(), "no case of {release} has {missing:?}");
    }
}

#[test]
fn this_build_stores_the_plans_as_the_release_did() {
    for (release, _) in RELEASES {
        for (name, stored) in stored_plans(release) {
            let encoded = optimize::encode(&decode(&stored)).expect("a stored plan");
            assert!(encoded == stored, "{name} of {release} has another stored form");
        }
    }
}
