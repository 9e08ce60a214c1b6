//! Compares chunks with single rows, and sorted runs with stored groups.

use leat_plan::graph::Limits;
use leat_values::expr::{Comparison, NumericType, Operator};

use super::*;
use crate::operators::model::for_seeds;

#[test]
fn chunks_emit_and_save_the_same_as_single_rows() {
    for_seeds(300, |random| {
        let retracts = random.one_in(4);
        let mut calls = random.calls(retracts);
        let (column, int) = (|at| Box::new(Expr::Column(at)), |int| Box::new(Expr::Literal(Value::Int(int))));
        calls.push(AggregateCall {
            argument: Some(Expr::Arithmetic(Operator::Divide, NumericType::BigInt, column(INT), column(TIME))),
            filter: random.one_in(2).then(|| Expr::Compare(Comparison::Lt, column(INT), int(2))),
            retracts,
            ..call(random.pick(&[Function::Sum, Function::Max, Function::CountDistinct]), Some(INT))
        });
        calls.push(AggregateCall { retracts, ..call(Function::Sum, Some(random.pick(&[DOUBLE, DECIMAL]))) });
        let shapes = [Window::Hopping { size_ms: 400, advance_ms: 200, offset_ms: 0 }, Window::Session { gap_ms: 9 }];
        let window = (!retracts && random.one_in(2)).then(|| window(random.pick(&shapes), Emit::Final));
        let keys = random.pick(&[vec![], vec![KEY], vec![INT, TEXT], vec![DOUBLE, KEY, DECIMAL, TEXT]]);
        let output = vec![Type::Null; keys.len() + 1];
        let plan = Aggregate { keys, phase: Phase::Partial, ..plan(calls, window) };
        let limits = Limits::new(random.pick(&[4 << 10, 32 << 10, 1 << 20]), None);
        let row = |offset: i64| {
            let time = offset - if random.one_in(150) { 250 } else { 20 };
            let weight = if random.one_in(100) { 3 } else { 1 } * if retracts && random.one_in(4) { -1 } else { 1 };
            let (row, meta) = change(random.row(time), weight, offset);
            (row, Meta { watermark: offset - 25, ..meta })
        };
        let rows: Vec<Change> = (0..340).map(row).collect();
        let run = |batch_rows: usize| {
            let kind = NodeKind::Aggregate(plan.clone().into());
            let mut driver = Driver::new(kind, &[(&column_types(), retracts)], &output);
            driver.set_limits(limits);
            let emitted: Vec<Change> = rows.chunks(batch_rows).flat_map(|rows| driver.rows(0, rows)).collect();
            (emitted, driver.snapshot(), format!("{:?} {:?}", driver.counts, driver.side))
        };
        assert_eq!(run(rows.len()), run(1));
    });
}

/// The limits make some seeds exceed the number of runs, the size of a partial, or that of a group.
#[test]
fn a_batch_query_emits_the_final_rows_of_a_pipeline_once_in_key_order() {
    for_seeds(120, |random| {
        let retracts = random.one_in(3);
        let mut calls = random.calls(retracts);
        calls.truncate(random.pick(&[0, 1, 9]));
        let distinct = AggregateCall { retracts, ..call(Function::CountDistinct, Some(INT)) };
        calls.extend([AggregateCall { filter: Some(Expr::Column(FLAG)), ..distinct.clone() }, distinct]);
        let plan = plan(calls, None);
        let (mut pipeline, mut batch) =
            (Phases::new(&plan), Phases::new(&Aggregate { is_batch: true, ..plan.clone() }));
        batch.last.set_limits(Limits::new(random.pick(&[512, 4 << 10, 1 << 20]), None));
        let (key_count, mut added) = (random.pick(&[4, 60]), Vec::new());
        for offset in 0..200 {
            let mut row = random.row(offset);
            row[KEY] = Value::Int(random.below(key_count));
            added.push(row.clone());
            let is_retraction = retracts && random.one_in(150);
            pipeline.rows(0, &[change(row, 1, 2 * offset)]);
            if is_retraction {
                pipeline.rows(0, &[change(added.swap_remove(0), -1, 2 * offset + 1)]);
            }
            if random.one_in(10) {
                pipeline.flush(Flush::All);
            }
        }
        pipeline.advance_all(i64::MAX);
        batch.send(pipeline.sent);
        batch.flush_final();
        batch.advance_all(i64::MAX);
        let rows: Vec<_> = batch.output.into_iter().map(|(row, _)| row).collect();
        assert_eq!(rows, Vec::from_iter(pipeline.table.into_values()));
    });
}

#[test]
fn a_new_plan_sends_the_partials_of_a_final_window_once_it_is_due() {
    let tumbling = Window::Hopping { size_ms: 10, advance_ms: 10, offset_ms: 0 };
    let plan = plan(vec![call(Function::Sum, Some(INT))], Some(window(tumbling, Emit::Final)));
    let [old, new] = [Limits::default(), Limits::new(Limits::BUFFER_BYTES, None)].map(|limits| {
        let mut phases = Phases::new(&plan);
        phases.partials[0].set_limits(limits);
        for time in 0..30 {
            phases.rows(0, &[change(simple_row(1, time, time), 1, time)]);
            let partials = phases.partials[0].progress(0, Progress { watermark: time + 1, is_loaded: true });
            phases.send(partials);
            phases.advance_all(time + 1);
            phases.flush(Flush::Entry);
        }
        (phases.sent.len(), phases.output)
    });
    assert_eq!((old.0, new.0, new.1.len()), (30, 3, 3));
    assert_eq!(old.1, new.1);
}
