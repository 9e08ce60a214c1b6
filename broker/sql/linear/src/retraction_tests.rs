//! Tests that groups over a table aggregate exactly its latest rows, across updates, deletes,
//! spills and restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_protocol::records::{self, Builder, Compression};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::spill_tests::MemorySpillStore;
use super::tests::{Pipeline, plan_with};
use super::*;
use leat_plan::{AggregateCall, Body, Emit, Field, Function, Plan, Window};
use leat_values::value::Type;

/// A change of the table: partition, key, and the row's group and value if it is not deleted.
type Change = (usize, u8, Option<(u8, i64)>);

const FUNCTIONS: [Function; 5] = [
    Function::Count,
    Function::Sum,
    Function::Max,
    Function::Latest { count: None, include_nulls: false },
    Function::Earliest { count: Some(2), include_nulls: false },
];

fn plan() -> Arc<Plan> {
    let mut plan = Arc::unwrap_or_clone(plan_with(Window::None, 0, Emit::Changes, |_| {}));
    let Body::Aggregate(aggregate) = &mut plan.body else { unreachable!() };
    let sum = aggregate.calls[1].clone();
    let call = |function| AggregateCall { function, retracts: true, ..sum.clone() };
    aggregate.is_over_table = true;
    aggregate.calls = FUNCTIONS.map(call).to_vec();
    aggregate.key.truncate(1);
    let list = Type::Array(Box::new(Type::BigInt));
    let types = [Type::BigInt, Type::BigInt, Type::BigInt, Type::BigInt, list];
    let value =
        |(at, data_type)| Field { name: format!("a{at}"), data_type, expr: leat_values::expr::Expr::Column(3 + at) };
    aggregate.value = types.into_iter().enumerate().map(value).collect();
    Arc::new(plan)
}

fn change(pipeline: &mut Pipeline, at: usize, (partition, key, row): Change) {
    let mut builder = Builder::new(Compression::None, None);
    let value = row.map(|(group, value)| json!({ "k": group.to_string(), "v": value, "t": at }).to_string());
    builder.push(0, Some(&[key]), value.as_ref().map(String::as_bytes), &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    records::set_base_offset(&mut batch, at as i64);
    let mut out = Vec::new();
    let mut each = records::records(&batch.into(), 1 << 20).unwrap();
    while let Some(record) = each.next_ref() {
        pipeline.sources[partition].record(&record.unwrap(), &mut out).unwrap();
    }
    pipeline.deliver(out);
}

/// The expected non-empty groups: only the latest row per partition and key counts.
fn expected(changes: &[Change]) -> BTreeMap<String, Json> {
    let mut rows: BTreeMap<(usize, u8), (usize, u8, i64)> = BTreeMap::new();
    for (at, &(partition, key, row)) in changes.iter().enumerate() {
        match row {
            Some((group, value)) => rows.insert((partition, key), (at, group, value)),
            None => rows.remove(&(partition, key)),
        };
    }
    let mut groups: BTreeMap<String, Vec<(usize, i64)>> = BTreeMap::new();
    rows.values().for_each(|&(at, group, value)| groups.entry(group.to_string()).or_default().push((at, value)));
    let results = groups.into_iter().map(|(group, mut rows)| {
        rows.sort_unstable();
        let values: Vec<i64> = rows.iter().map(|(_, value)| *value).collect();
        let (count, sum) = (values.len(), values.iter().sum::<i64>());
        let first = &values[..values.len().min(2)];
        let result = json!({ "a0": count, "a1": sum, "a2": values.iter().max(), "a3": values.last(), "a4": first });
        (group, result)
    });
    results.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn group_aggregates_only_the_latest_rows(
        changes in prop::collection::vec((0..2usize, 0..6u8, prop::option::weighted(0.8, (0..3u8, -9..10i64))), 0..60),
        restarts in any::<bool>(),
        spills in any::<bool>(),
    ) {
        let mut pipeline = Pipeline::new(plan(), 2, 2);
        let disk = MemorySpillStore::default();
        for (at, one) in changes.iter().enumerate() {
            if restarts && at % 5 == 0 {
                pipeline.restart();
            }
            if spills {
                pipeline.sources.iter_mut().for_each(|source| {
                    source.set_spill_store(disk.new_sibling());
                    source.spill(0);
                });
            }
            change(&mut pipeline, at, *one);
        }
        for partition in 0..2 {
            pipeline.tick(partition, 1);
        }
        let mut newest = BTreeMap::new();
        for emission in &pipeline.output {
            let key: Json = serde_json::from_slice(emission.key.as_deref().unwrap()).unwrap();
            let value: Json = serde_json::from_slice(emission.value.as_deref().unwrap()).unwrap();
            newest.insert(key["k"].as_str().unwrap().to_owned(), value);
        }
        // A group without rows has a count of 0.
        newest.retain(|_, value| value["a0"] != 0);
        prop_assert_eq!(newest, expected(&changes));
        let (counts, merged) = (pipeline.counts(), pipeline.merge_counts());
        prop_assert_eq!(counts.rows, counts.applied + counts.filtered);
        prop_assert_eq!(merged.rows, counts.applied);
        prop_assert_eq!(merged.aggregated, counts.assigned);
    }
}

#[test]
fn deleted_row_leaves_no_state() {
    let mut pipeline = Pipeline::new(plan(), 1, 1);
    let empty = (pipeline.sources[0].bytes(), pipeline.merges[0].bytes());
    for at in 0..100 {
        change(&mut pipeline, at, (0, at as u8, Some((at as u8 % 7, 1))));
    }
    assert!(pipeline.sources[0].bytes() > 1_000);
    for at in 0..100 {
        change(&mut pipeline, 100 + at, (0, at as u8, None));
    }
    pipeline.tick(0, 1);
    assert_eq!(pipeline.sources[0].bytes(), empty.0);
    assert_eq!(pipeline.merges[0].counts().rows, 200);
    assert!(pipeline.merges[0].bytes() <= empty.1 + 100, "{}", pipeline.merges[0].bytes());
}

#[test]
fn a_state_is_the_same_if_its_results_were_skipped() {
    let [emitted, skipped] = [0, usize::MAX].map(|until| {
        let mut pipeline = Pipeline::new(plan(), 1, 1);
        pipeline.merges[0].omit_payloads_before(until);
        for (at, row) in [Some((1, 1)), None].into_iter().enumerate() {
            change(&mut pipeline, at, (0, 0, row));
            pipeline.tick(0, 1);
        }
        let mut state = Vec::new();
        pipeline.merges[0].save(&mut state).unwrap();
        state
    });
    assert_eq!(emitted, skipped);
}
