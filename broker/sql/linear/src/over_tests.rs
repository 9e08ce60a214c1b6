//! Tests `OVER` against a reference model: which rows are emitted, in which order, and with which
//! aggregates.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::tests::{OUT_OF_ORDERNESS_MS, Pipeline, Row, field, plan_with, rows, run_with_restarts};
use leat_operators::stage::MergeCounts;

use super::{Emission, Target, TickDemand};
use leat_operators::partition;
use leat_plan::{AggregateCall, Body, Emit, Field, Frame, FrameBound, Function, Lag, Over, Plan, Window};
use leat_rows::codec::put_value;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

const VALUE_COLUMN: usize = 1;

fn call(function: Function, result_type: Type) -> AggregateCall {
    let argument = (function != Function::Count).then_some(Expr::Column(VALUE_COLUMN));
    AggregateCall {
        function,
        argument,
        argument_type: Type::BigInt,
        filter: None,
        result_type,
        empty_result: Value::Null,
        retracts: false,
    }
}

pub(super) fn frames(rows_before: u32, range: i64) -> Vec<Frame> {
    let numbers = [Function::Count, Function::Sum, Function::Min, Function::Max, Function::First, Function::Last];
    let numbers = || numbers.map(|function| call(function, Type::BigInt)).to_vec();
    let list = || call(Function::CollectList { limit: 1_000 }, Type::Array(Box::new(Type::BigInt)));
    let frame = |bound, calls| Frame { bound, calls };
    vec![
        frame(FrameBound::Rows(Some(rows_before)), numbers()),
        frame(FrameBound::Range(Some(range)), numbers()),
        frame(FrameBound::Rows(None), vec![call(Function::Sum, Type::BigInt)]),
        frame(FrameBound::Range(None), vec![call(Function::Count, Type::BigInt)]),
        // Frames whose merged accumulators are as large as their rows, and so are not cached.
        frame(FrameBound::Rows(Some(rows_before)), vec![list()]),
        frame(FrameBound::Range(Some(range)), vec![list()]),
    ]
}

pub(super) fn over(frames: Vec<Frame>, lag: Option<u32>, grace_ms: i64) -> Arc<Plan> {
    let window = Window::Hopping { size_ms: 1, advance_ms: 1, offset_ms: 0 };
    let mut plan = Arc::unwrap_or_clone(plan_with(window, 0, Emit::Final, |_| {}));
    let lags: Vec<Lag> = lag
        .map(|offset| Lag { argument: Expr::Column(VALUE_COLUMN), offset, default: Value::Int(-100) })
        .into_iter()
        .collect();
    let calls = frames.iter().flat_map(|frame| &frame.calls).map(|call| call.result_type.clone());
    let types: Vec<Type> = calls.chain(lags.iter().map(|_| Type::BigInt)).collect();
    let data_type =
        |(at, data_type): (usize, Type)| Field { name: format!("r{at}"), data_type, expr: Expr::Column(3 + at) };
    let mut value = vec![field("v", Type::BigInt, 1), field("t", Type::BigInt, 2)];
    value.extend(types.into_iter().enumerate().map(data_type));
    plan.body = Body::Over(Box::new(Over {
        keys: vec![field("k", Type::String, 0)],
        grace_ms,
        projection: vec![Expr::Column(VALUE_COLUMN), Expr::Column(2)],
        frames,
        lags,
        qualify: None,
        key: vec![field("k", Type::String, 0)],
        value,
    }));
    Arc::new(plan)
}

/// A row that is not late: its time, partition, offset, key and value.
type OnTimeRow = (i64, usize, usize, u8, i64);

/// The rows that are not late, in output order, and the number of late rows.
fn on_time_rows(rows: &[Row], grace: i64) -> (Vec<OnTimeRow>, u64) {
    let mut watermarks = [i64::MIN; 3];
    let mut offsets = [0; 3];
    let (mut on_time_rows, mut late) = (Vec::new(), 0);
    for &(partition, key, value, time) in rows {
        if time + grace < watermarks[partition] {
            late += 1;
        } else {
            on_time_rows.push((time, partition, offsets[partition], key, value));
        }
        offsets[partition] += 1;
        watermarks[partition] = watermarks[partition].max(time - OUT_OF_ORDERNESS_MS);
    }
    on_time_rows.sort_unstable();
    (on_time_rows, late)
}

fn numbers(frame: &[i64]) -> Vec<Json> {
    vec![
        json!(frame.len()),
        json!(frame.iter().sum::<i64>()),
        json!(frame.iter().min()),
        json!(frame.iter().max()),
        json!(frame.first()),
        json!(frame.last()),
    ]
}

/// The expected results in order, computed by scanning all preceding rows.
fn reference_results(on_time_rows: &[OnTimeRow], rows_before: usize, range: i64, lag: usize) -> Vec<(u8, Json)> {
    let result = |(at, row): (usize, &OnTimeRow)| {
        let &(time, _, _, key, value) = row;
        let preceding: Vec<(i64, i64)> =
            on_time_rows[..=at].iter().filter(|it| it.3 == key).map(|it| (it.0, it.4)).collect();
        // In `RANGE` frames, later rows of the same time count too.
        let rows_until_time = on_time_rows.iter().filter(|it| it.3 == key && it.0 <= time);
        let rows_until_time: Vec<(i64, i64)> = rows_until_time.map(|it| (it.0, it.4)).collect();
        let last: Vec<i64> =
            preceding[preceding.len().saturating_sub(rows_before + 1)..].iter().map(|it| it.1).collect();
        let within: Vec<i64> = rows_until_time.iter().filter(|it| it.0 >= time - range).map(|it| it.1).collect();
        let mut results = [numbers(&last), numbers(&within)].concat();
        results.push(json!(preceding.iter().map(|it| it.1).sum::<i64>()));
        results.push(json!(rows_until_time.len()));
        results.extend([json!(last), json!(within)]);
        let lagged = (preceding.len() - 1).checked_sub(lag).map_or(-100, |index| preceding[index].1);
        results.push(json!(lagged));
        let mut fields = serde_json::Map::from_iter([("v".to_owned(), json!(value)), ("t".to_owned(), json!(time))]);
        fields.extend(results.into_iter().enumerate().map(|(at, result)| (format!("r{at}"), result)));
        (key, Json::Object(fields))
    };
    on_time_rows.iter().enumerate().map(result).collect()
}

fn decoded(emission: &Emission) -> (u8, Json) {
    let key: Json = serde_json::from_slice(emission.key.as_deref().unwrap()).unwrap();
    let value = serde_json::from_slice(emission.value.as_deref().unwrap()).unwrap();
    (key["k"].as_str().unwrap().parse().unwrap(), value)
}

fn partition_of(key: u8, merges: usize) -> i32 {
    let mut bytes = Vec::new();
    put_value(&mut bytes, &Value::string(&key.to_string()));
    partition::for_key(&bytes, merges as i32)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn each_row_is_emitted_once_in_time_order_and_matches_the_model(
        rows in rows(),
        rows_before in 0u32..6,
        range in 0i64..40,
        lag in 0u32..4,
        grace in 0i64..20,
        merges in 1usize..4,
        restarts in prop::collection::btree_set(0usize..80, 0..4),
    ) {
        let mut pipeline = Pipeline::new(over(frames(rows_before, range), Some(lag), grace), 3, merges);
        for (at, row) in rows.iter().enumerate() {
            if restarts.contains(&at) {
                pipeline.restart();
            }
            pipeline.row(*row);
            if at % 5 == 0 {
                pipeline.tick(at % 3, 0);
            }
        }
        pipeline.advance_all(1_000_000);
        let (on_time, late) = on_time_rows(&rows, grace);
        let expected = reference_results(&on_time, rows_before as usize, range, lag as usize);
        for merge in 0..merges as i32 {
            let actual = pipeline.output.iter().filter(|emission| emission.target == Target::Output(merge));
            let actual: Vec<(u8, Json)> = actual.map(decoded).collect();
            let partition_rows = expected.iter().filter(|(key, _)| partition_of(*key, merges) == merge);
            prop_assert_eq!(actual, partition_rows.cloned().collect::<Vec<_>>());
        }
        let counts = pipeline.counts();
        prop_assert_eq!((counts.late, counts.window_late, pipeline.late as u64), (late, late, late));
        prop_assert_eq!(counts.rows, counts.applied + counts.late + counts.filtered + counts.rejected);
        let emitted = pipeline.output.len() as u64;
        prop_assert_eq!(counts.assigned, emitted + counts.window_late);
        prop_assert_eq!(pipeline.merge_counts(), MergeCounts { rows: emitted, aggregated: emitted, closed: emitted, filtered: 0 });
        prop_assert!(pipeline.merges.iter().all(|merge| merge.open_windows() == 0));
    }

    #[test]
    fn restarts_do_not_change_the_output(
        rows in rows(),
        range in 0i64..40,
        restarts in prop::collection::btree_set(0usize..80, 1..6),
    ) {
        // A frame that empties as time advances.
        let frame = frames(0, range).remove(1);
        let plan = over(vec![frame], None, 3);
        let run = |restarts: &BTreeSet<usize>| {
            let pipeline = run_with_restarts(&plan, &rows, restarts);
            prop_assert!(pipeline.merges.iter().all(|merge| merge.bytes() == 0), "all state is released");
            Ok((pipeline.output, pipeline.late))
        };
        prop_assert_eq!(run(&BTreeSet::new())?, run(&restarts)?);
    }
}

#[test]
fn a_row_waits_for_its_watermark_and_no_longer() {
    let mut pipeline = Pipeline::new(over(frames(1, 10), None, 0), 1, 1);
    pipeline.row((0, 1, 1, 100));
    assert_eq!((pipeline.output.len(), pipeline.sources[0].tick_demand()), (0, TickDemand::Flush));
    pipeline.tick(0, 0);
    // The watermark is at 95, and the partition idle after a second.
    assert_eq!(
        (pipeline.output.len(), pipeline.sources[0].tick_demand()),
        (0, TickDemand::AfterInactivity(1_000 + OUT_OF_ORDERNESS_MS + 1))
    );
    pipeline.row((0, 1, 2, 100 + OUT_OF_ORDERNESS_MS));
    pipeline.tick(0, 0);
    assert_eq!(pipeline.output.len(), 0, "another row of 100 would not be late");
    pipeline.row((0, 1, 3, 101 + OUT_OF_ORDERNESS_MS));
    pipeline.tick(0, 0);
    assert_eq!(pipeline.output.len(), 1);
    pipeline.row((0, 1, 4, 100));
    assert_eq!((pipeline.counts().late, pipeline.late), (1, 1));
    pipeline.tick(0, 1_000 + OUT_OF_ORDERNESS_MS + 1);
    assert_eq!((pipeline.output.len(), pipeline.sources[0].tick_demand()), (3, TickDemand::None));
    assert_eq!(pipeline.merges[0].open_windows(), 0);
}

#[test]
fn corrupt_state_never_panics() {
    let plan = over(frames(2, 30), Some(2), 5);
    let mut pipeline = Pipeline::new(plan.clone(), 2, 1);
    for at in 0..40 {
        pipeline.row(((at % 2) as usize, (at % 3) as u8, at, at * 4));
    }
    let mut saved = Vec::new();
    pipeline.merges[0].save(&mut saved).unwrap();
    let restore = |bytes: &[u8]| {
        let mut fresh = Pipeline::new(plan.clone(), 2, 1);
        let is_restored = fresh.merges[0].restore(bytes).is_ok();
        let (mut progress, mut results) = (Vec::new(), Vec::new());
        fresh.sources.iter_mut().for_each(|source| source.advance_watermark(1_000_000, &mut progress).unwrap());
        // The state may still be rejected when its rows are used.
        let emitted =
            progress.iter().map(|emission| fresh.merges[0].record(None, emission.value.as_deref(), &mut results));
        (is_restored, emitted.filter(Result::is_ok).count() == 2)
    };
    assert_eq!(restore(&saved), (true, true));
    for len in 0..saved.len() {
        assert!(!restore(&saved[..len]).0, "{len} bytes of {}", saved.len());
    }
    for at in 0..saved.len() {
        for flip in [1, 0x80, 0xff] {
            let mut corrupt = saved.clone();
            corrupt[at] ^= flip;
            restore(&corrupt);
        }
    }
}

#[test]
fn history_is_bounded_by_the_frame() {
    let rows = |frame: usize| {
        let mut pipeline = Pipeline::new(over(vec![frames(3, 1_000).remove(frame)], None, 0), 1, 1);
        let mut peak = 0;
        for at in 0..2_000 {
            pipeline.row((0, 1, at, at * 10));
            peak = peak.max(pipeline.merges[0].bytes());
        }
        pipeline.advance_all(1_000_000);
        assert_eq!(pipeline.output.len(), 2_000);
        (peak, pipeline.merges[0].bytes())
    };
    let ((by_rows, by_rows_remaining), (by_time, by_time_remaining)) = (rows(0), rows(1));
    assert!(by_rows < 20_000 && by_rows_remaining > 0 && by_rows_remaining < 10_000, "{by_rows} {by_rows_remaining}");
    assert!(by_time < 400_000, "{by_time}");
    assert_eq!(by_time_remaining, 0);
}
