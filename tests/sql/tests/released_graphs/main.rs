//! The graphs that a release has stored still emit and save the same bytes for the same log. This
//! is a target of its own because unit tests run the engine with smaller limits.
//!
//! ```text
//! input       the seeded entries of the sources
//! run         applies them, and hashes emissions and snapshots
//! hash        the hash function and the random generator
//! operators   the kinds of operators that the plans must have
//! ```
//! The hashes in `tests/released` depend on the first three, so their behaviour must not change.

mod hash;
mod input;
mod operators;
mod run;

use leat_plan::graph::Graph;
use leat_planner::optimize;

use self::input::Shape;

const PLANS: &str = include_str!("../../../released/be43a59/plans.txt");
const HASHES: &str = include_str!("../../../released/be43a59/hashes.txt");

const EXPLANATION: &str = "Do not update the hashes: they are those of a release. After an upgrade, a stage replays \
    its log from a snapshot, and its targets drop the emissions that they already have by sequence number. If this \
    build emits other records, or the same ones in another order, results are lost or duplicated. Replicas of \
    different releases also compare their snapshots by checksum. Keep the behaviour of stored plans, and give the new \
    behaviour a new plan version (docs/internals/graphs.md).";

/// The name and the stored form of each plan.
fn stored_plans() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    PLANS.lines().map(|line| {
        let (name, plan) = line.split_once(' ').expect("a name");
        let (version, json) = plan.split_once(' ').expect("a version");
        (name, [&[version.parse::<u8>().expect("a version")], json.as_bytes()].concat())
    })
}

fn graph(name: &str) -> Graph {
    let (_, stored) = stored_plans().find(|(other, _)| *other == name).unwrap_or_else(|| panic!("no plan {name}"));
    optimize::decode(&stored).expect("a plan that this build reads")
}

/// The plan's name, the input, and the release's result of each case.
fn cases() -> impl Iterator<Item = (&'static str, Shape, String)> {
    HASHES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [partitions, rows, keys, key_bytes, note_bytes] =
            [1, 2, 3, 4, 5].map(|at| words[at].parse().expect("a number"));
        (words[0], Shape { partitions, rows, keys, key_bytes, note_bytes }, words[6..].join(" "))
    })
}

#[test]
fn emissions_and_snapshots_are_those_of_the_release() {
    let differences = cases().filter_map(|(name, shape, expected)| {
        // Shown if the run panics.
        println!("{name} {shape:?}");
        let actual = run::run(graph(name), shape);
        (actual != expected).then(|| format!("{name} {shape:?}\n  release:    {expected}\n  this build: {actual}\n"))
    });
    let differences: String = differences.collect();
    assert!(
        differences.is_empty(),
        "emission count, emission hash or snapshot hash differ:\n{differences}\n{EXPLANATION}"
    );
}

#[test]
fn the_cases_have_every_kind_of_operator() {
    let missing = operators::missing(&cases().map(|(name, ..)| graph(name)).collect::<Vec<_>>());
    assert!(missing.is_empty(), "no case has {missing:?}");
}

#[test]
fn this_build_stores_the_plans_as_the_release_did() {
    for (name, stored) in stored_plans() {
        assert!(optimize::encode(&graph(name)).expect("a stored plan") == stored, "{name} has another stored form");
    }
}

#[test]
fn the_check_for_feature_level_4_knows_every_released_plan_and_no_later_field() {
    let unknown_name = |graph: &Graph| {
        let mut names = leat_plan::StoredNames::default();
        names.add(graph).expect("a stored form");
        leat_planner::compile::level_4::unknown_name(&names)
    };
    for (name, _) in stored_plans() {
        assert_eq!(unknown_name(&graph(name)), None, "{name}");
        assert!(unknown_name(&Graph { reconciles_tables: true, ..graph(name) }).is_some(), "{name}");
    }
}
