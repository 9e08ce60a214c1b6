//! Compares `OVER` with brute force.

use leat_plan::graph::{NodeKind, Over};
use leat_plan::{Frame, FrameBound, Function, Lag};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use crate::operators::aggregate::tests::{
    INT, KEY, TEXT, TIME, at, brute_force, call, change, column_types, simple_row,
};
use crate::operators::model::{Random, for_seeds};
use crate::testing::{Change, Driver};

fn driver(plan: &Over) -> Driver {
    let results = plan.frames.iter().map(|frame| frame.calls.len()).sum::<usize>() + plan.lags.len();
    let output = [column_types(), vec![Type::Null; results]].concat();
    Driver::new(NodeKind::Over(plan.clone().into()), &[(&column_types(), false)], &output)
}

/// The output for rows of weight 1.
fn expected(plan: &Over, mut rows: Vec<Change>) -> Vec<Vec<Value>> {
    rows.sort_by_key(|(_, meta)| (meta.time, meta.arrival.position));
    let rows: Vec<Change> = (0..).zip(rows).map(|(number, (row, _))| change(row, 1, number)).collect();
    let output = |(row, meta): &Change| {
        let has_key = |(other, _): &&Change| plan.keys.iter().all(|&key| other[key] == row[key]);
        let of_key: Vec<Change> = rows.iter().filter(has_key).cloned().collect();
        let number = of_key.iter().position(|(_, other)| other == meta).unwrap();
        let until = |time: i64| of_key.partition_point(|(_, other)| other.time <= time);
        let mut output = row.clone();
        for frame in &plan.frames {
            let range = match frame.bound {
                FrameBound::Rows(preceding) => preceding.map_or(0, |it| number.saturating_sub(it as usize))..number + 1,
                FrameBound::Range(preceding) => preceding.map_or(0, |ms| until(meta.time - ms - 1))..until(meta.time),
            };
            output.extend(brute_force(&frame.calls, &of_key[range]));
        }
        output.extend(plan.lags.iter().map(|lag| match number.checked_sub(lag.offset as usize) {
            Some(earlier) => lag.argument.eval(&of_key[earlier].0).unwrap().into_owned(),
            None => lag.default.clone(),
        }));
        output
    };
    rows.iter().map(output).collect()
}

fn random_plan(random: &mut Random) -> Over {
    let mut plan = Over {
        keys: vec![KEY],
        time: TIME,
        micros_time: None,
        grace_ms: random.pick(&[0, 4]),
        frames: Vec::new(),
        lags: Vec::new(),
        session_gap_ms: None,
        ttl_ms: None,
    };
    if random.one_in(4) {
        plan.keys.clear();
    }
    for _ in 0..=random.below(2) {
        let (rows, range) = (FrameBound::Rows(Some(random.below(6) as u32)), FrameBound::Range(Some(random.below(12))));
        let bound = random.pick(&[rows, rows, range, range, range, FrameBound::Rows(None), FrameBound::Range(None)]);
        plan.frames.push(Frame { bound, calls: random.calls(false) });
    }
    while random.one_in(4) {
        plan.lags.push(Lag {
            argument: Expr::Column(TEXT),
            offset: random.below(4) as u32,
            default: Value::string("-"),
        });
    }
    plan
}

/// Returns everything that the operator has emitted and saved.
fn run(mut random: Random, restarts: bool) -> impl PartialEq {
    let plan = random_plan(&mut random);
    let (mut over, mut accepted, mut output, mut snapshots) = (driver(&plan), Vec::new(), Vec::new(), Vec::new());
    let (mut now, mut watermark, mut late) = (-10, i64::MIN, 0);
    for offset in 0..100 {
        now += random.pick(&[0, 0, 0, 1, 1, 9]);
        match random.below(10) {
            0..=1 => {
                watermark = watermark.max(now - random.below(4));
                output.extend(over.progress(0, at(watermark)));
                let is_due = |(_, meta): &&Change| meta.time < over.output_progress().watermark;
                assert_eq!(output.len(), accepted.iter().filter(is_due).count());
                assert_eq!(over.counts.kept[0] as usize, accepted.len() - output.len());
            }
            2 => {
                snapshots.push(over.snapshot());
                if restarts {
                    over.restart();
                }
            }
            _ => {
                let (time, weight) = (now - random.pick(&[0, 0, 1, 3, 8]), random.pick(&[1, 1, 1, 3]));
                let mut row = change(random.row(time), weight, offset);
                row.1.arrival.position.partition = random.below(2) as i32;
                assert_eq!(over.rows(0, std::slice::from_ref(&row)), []);
                if time + plan.grace_ms < watermark {
                    late += 1;
                } else {
                    accepted.extend(std::iter::repeat_n(row, weight as usize));
                }
            }
        }
    }
    output.extend(over.progress(0, at(now + 100)));
    assert_eq!((over.side.rows.len(), over.counts.freed[0]), (late, accepted.len() as u64));
    assert!(output.iter().all(|(row, meta)| meta.weight == 1 && row[TIME] == Value::Int(meta.time)));
    assert_eq!(output.iter().map(|(row, _)| row.clone()).collect::<Vec<_>>(), expected(&plan, accepted));
    let expires = |frame: &Frame| matches!(frame.bound, FrameBound::Range(Some(_)) | FrameBound::Rows(Some(0)));
    assert_eq!(over.snapshot().1.is_empty(), plan.lags.is_empty() && plan.frames.iter().all(expires));
    (output, snapshots)
}

#[test]
fn results_match_brute_force() {
    for_seeds(320, |random| {
        assert!(run(random.clone(), false) == run(random.clone(), true), "restarts have an effect")
    });
}

fn one_frame(bound: FrameBound) -> Driver {
    let frames = vec![Frame { bound, calls: vec![call(Function::Count, None), call(Function::Min, Some(INT))] }];
    driver(&Over {
        keys: vec![KEY],
        time: TIME,
        micros_time: None,
        grace_ms: 0,
        frames,
        lags: Vec::new(),
        session_gap_ms: None,
        ttl_ms: None,
    })
}

#[test]
fn long_frame_slides_and_keeps_only_its_rows() {
    let preceding = 1_500;
    let (mut over, preceding, mut sizes) =
        (one_frame(FrameBound::Rows(Some(preceding))), i64::from(preceding), Vec::new());
    for first in (0..3).map(|round| round * (preceding + 1)) {
        let times = first..=first + preceding;
        over.rows(0, &times.clone().map(|time| change(simple_row(0, time, time), 1, time)).collect::<Vec<_>>());
        let output = over.progress(0, at(first + preceding + 1));
        let results = times.map(|time| [time.min(preceding) + 1, (time - preceding).max(0)].map(Value::Int));
        assert!(output.iter().map(|(row, _)| row.last_chunk().unwrap().clone()).eq(results));
        sizes.push(over.snapshot().1.concat().len());
    }
    assert!(sizes[2] < sizes[1] / 4 * 5, "{sizes:?}");
}

#[test]
fn any_number_of_peers_include_each_other_and_expire() {
    let mut over = one_frame(FrameBound::Range(Some(10)));
    over.rows(0, &[change(simple_row(0, 5, 1), 5_000, 0), change(simple_row(0, 5, 0), 1, 1)]);
    let output = over.progress(0, at(6));
    assert_eq!(output.iter().filter(|(row, _)| row.ends_with(&[Value::Int(5_001), Value::Int(0)])).count(), 5_001);
    over.progress(0, at(15));
    assert!(!over.snapshot().1.is_empty());
    over.progress(0, at(16));
    assert!(over.snapshot().1.is_empty());
}
