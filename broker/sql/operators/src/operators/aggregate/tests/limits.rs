//! Large groups, many groups, and the edge cases that the model does not reach.

use leat_plan::graph::Limits;
use leat_values::expr::{NumericType, Operator};

use super::*;
use crate::side_outputs::Cause;

fn retracting(function: Function) -> AggregateCall {
    AggregateCall { retracts: true, ..call(function, Some(INT)) }
}

/// The results in the only row of the output.
fn only_results(phases: &Phases) -> &[Value] {
    assert_eq!(phases.table.len(), 1);
    let row = phases.table.values().next().unwrap();
    &row[3..row.len() - 1]
}

fn tumbling(size_ms: i64) -> Window {
    Window::Hopping { size_ms, advance_ms: size_ms, offset_ms: 0 }
}

#[test]
fn large_group_is_sent_in_small_records_and_deleted_when_it_closes() {
    let count = 10_000;
    let calls = vec![call(Function::CountDistinct, Some(INT))];
    let mut phases = Phases::new(&plan(calls, Some(window(tumbling(10), Emit::Final))));
    for first in (0..count).step_by(100) {
        phases.rows(0, &(first..first + 100).map(|int| change(simple_row(0, 0, int), 1, int)).collect::<Vec<_>>());
    }
    assert!(phases.sent.len() > 1, "the buffer is emitted without a flush");
    assert!(phases.sent.iter().all(|(row, _)| matches!(&row[1], Value::Bytes(partial) if partial.len() < 256 << 10)));
    phases.advance_all(10);
    assert_eq!(only_results(&phases), [Value::Int(count)]);
    assert!(phases.last.snapshot().1.is_empty());
}

#[test]
fn more_groups_than_the_buffers_hold_close_once_and_in_order() {
    let mut phases = Phases::new(&plan(vec![call(Function::Count, None)], Some(window(tumbling(10), Emit::Final))));
    let rows: Vec<Change> = (0..42_000).map(|at| change(simple_row(at % 21_000, at % 20, 0), 1, at)).collect();
    phases.rows(0, &rows);
    assert!(!phases.sent.is_empty(), "the buffer is emitted without a flush");
    phases.advance_all(20);
    assert_eq!(phases.output.len(), 21_000);
    assert!(phases.output.iter().all(|(row, _)| row[3] == Value::Int(2)));
    assert!(phases.output.is_sorted_by_key(|(_, meta)| meta.time));
}

#[test]
fn large_partials_are_applied_before_the_flush() {
    let mut phases = Phases::new(&plan(vec![call(Function::Max, Some(TEXT))], None));
    let mut rows: Vec<Change> = (0..100).map(|key| change(simple_row(key, 0, 0), 1, key)).collect();
    rows.iter_mut().for_each(|(row, _)| row[TEXT] = Value::string(&"x".repeat(300_000)));
    phases.rows(0, &rows);
    assert!(phases.sent.len() == 100 && (50..100).contains(&phases.output.len()));
    phases.flush(Flush::All);
    assert_eq!((phases.output.len(), phases.table.len()), (100, 100));
}

#[test]
fn changing_extremes_tell_the_zeros_apart() {
    let calls = [Function::Min, Function::Max].map(|it| AggregateCall { retracts: true, ..call(it, Some(DOUBLE)) });
    let mut phases = Phases::new(&plan(calls.into(), None));
    let mut rows = [0, 1].map(|offset| change(simple_row(0, 0, 0), 1, offset));
    (rows[0].0[DOUBLE], rows[1].0[DOUBLE]) = (Value::Double(0.0), Value::Double(-0.0));
    phases.rows(0, &rows);
    phases.flush(Flush::All);
    assert_eq!(only_results(&phases), [-0.0, 0.0].map(Value::Double));
}

#[test]
fn overlapping_windows_keep_one_group_per_slice_until_they_close() {
    let hopping = Window::Hopping { size_ms: 1_000, advance_ms: 1, offset_ms: 0 };
    for shape in [hopping, Window::Cumulate { size_ms: 1_000, step_ms: 1, offset_ms: 0 }] {
        let mut phases =
            Phases::new(&plan(vec![call(Function::CountDistinct, Some(INT))], Some(window(shape, Emit::Final))));
        for offset in 0..3 {
            phases.rows(0, &[change(simple_row(0, 0, offset), 1, offset)]);
            phases.flush(Flush::All);
        }
        assert_eq!((phases.sent.len(), phases.last.counts.kept[0]), (3, 1));
        phases.advance_all(1_000);
        assert_eq!(phases.output.iter().filter(|(row, _)| row[3] == Value::Int(3)).count(), 1_000);
    }
}

#[test]
fn unchanged_result_is_emitted_again_but_not_for_distinct() {
    for (calls, weights) in [(vec![call(Function::Max, Some(INT))], &[1, -1, 1][..]), (Vec::new(), &[1])] {
        let mut phases = Phases::new(&plan(calls, None));
        for time in [7, 5] {
            phases.rows(0, &[change(simple_row(0, time, 1), 1, 0), change(simple_row(0, time - 1, 0), 1, 0)]);
            phases.flush(Flush::All);
        }
        assert_eq!(phases.output.iter().map(|(_, meta)| meta.weight).collect::<Vec<_>>(), weights);
        assert!(phases.output.iter().all(|(_, meta)| meta.time == 7));
    }
}

#[test]
fn retraction_removes_the_equal_row_from_a_list_or_else_an_equal_value() {
    let mut phases =
        Phases::new(&plan(vec![retracting(Function::Earliest { count: Some(9), include_nulls: true })], None));
    let mut apply = |rows: &[(i64, i64, i64)]| {
        let offset = phases.sent.len() as i64 * 10;
        let rows =
            (offset..).zip(rows).map(|(offset, &(id, int, weight))| change(simple_row(0, id, int), weight, offset));
        phases.rows(0, &rows.collect::<Vec<_>>());
        phases.flush(Flush::All);
        only_results(&phases)[0].clone()
    };
    let list = |ints: &[i64]| Value::Array(ints.iter().copied().map(Value::Int).collect());
    assert_eq!(apply(&[(1, 1, 1), (2, 2, 1), (3, 1, 1), (4, 3, 1)]), list(&[1, 2, 1, 3]));
    assert_eq!(apply(&[(3, 1, -1)]), list(&[1, 2, 3]));
    assert_eq!(apply(&[(1, 1, -1), (1, 1, 1)]), list(&[2, 3, 1]));
    assert_eq!(apply(&[(99, 3, -1)]), list(&[2, 1]));
}

#[test]
fn rows_with_the_same_arrival_give_the_same_results_in_any_order() {
    let functions = [
        Function::Earliest { count: None, include_nulls: false },
        Function::Latest { count: None, include_nulls: false },
        Function::Earliest { count: Some(2), include_nulls: false },
    ];
    for (ints, flushes) in [([1, 2, 3], false), ([3, 2, 1], false), ([2, 3, 1], true), ([1, 3, 2], true)] {
        let mut phases = Phases::new(&plan(functions.map(|function| call(function, Some(INT))).into(), None));
        for int in ints {
            phases.rows(0, &[change(simple_row(0, 0, int), 1, 0)]);
            if flushes {
                phases.flush(Flush::All);
            }
        }
        phases.flush(Flush::All);
        let first_two = Value::Array([Value::Int(1), Value::Int(2)].into());
        assert_eq!(only_results(&phases), [Value::Int(1), Value::Int(3), first_two], "{ints:?}");
    }
}

#[test]
fn huge_weights_take_no_time() {
    let weight = 1 << 40;
    let mut row = simple_row(0, 0, 3);
    row[DOUBLE] = Value::Double(0.5);
    let sum = AggregateCall { retracts: true, ..call(Function::Sum, Some(DOUBLE)) };
    let latest = retracting(Function::Latest { count: Some(2), include_nulls: false });
    let mut phases = Phases::new(&plan(vec![retracting(Function::Sum), sum, latest], None));
    phases.rows(0, &[change(row.clone(), 3 * weight, 0), change(row, -weight, 1)]);
    phases.flush(Flush::All);
    let twice = Value::Array([Value::Int(3), Value::Int(3)].into());
    assert_eq!(only_results(&phases), [Value::Int(6 * weight), Value::Double(weight as f64), twice]);
}

#[test]
fn failing_argument_rejects_the_row_unless_a_filter_excludes_it() {
    let divided =
        Expr::Arithmetic(Operator::Divide, NumericType::BigInt, Expr::Column(TIME).into(), Expr::Column(INT).into());
    let sum =
        AggregateCall { argument: Some(divided), filter: Some(Expr::Column(FLAG)), ..call(Function::Sum, Some(INT)) };
    let mut phases = Phases::new(&plan(vec![call(Function::Count, None), sum], None));
    for (int, flag) in [(0, true), (0, false), (2, true)] {
        let mut row = simple_row(0, 8, int);
        row[FLAG] = Value::Bool(flag);
        phases.rows(0, &[change(row, 1, 0)]);
    }
    phases.flush(Flush::All);
    assert_eq!(only_results(&phases), [Value::Int(2), Value::Int(4)]);
    assert_eq!((phases.partials[0].counts.rejected, phases.partials[0].side.rows.len()), (1, 1));
}

#[test]
fn row_is_late_by_its_own_watermark_for_some_of_its_windows() {
    let hopping = Window::Hopping { size_ms: 30, advance_ms: 10, offset_ms: 0 };
    let mut phases = Phases::new(&plan(vec![call(Function::Count, None)], Some(window(hopping, Emit::Final))));
    let (row, meta) = change(simple_row(0, 25, 0), 1, 0);
    phases.rows(0, &[(row, Meta { watermark: 40, ..meta })]);
    phases.advance_all(100);
    assert_eq!(phases.output.iter().map(|(row, _)| row[1].clone()).collect::<Vec<_>>(), [Value::Int(20)]);
    let windows = [0, 10].map(|start| leat_plan::window::Span { start, end: start + 30 }).into();
    assert_eq!(
        phases.partials[0].side.rows[0].cause,
        Cause::Late { time: 25, watermark: 40, windows, is_applied: true }
    );
}

#[test]
fn final_phase_counts_the_late_rows_of_a_new_partition() {
    for shape in [tumbling(10), Window::Session { gap_ms: 10 }] {
        let mut phases =
            Phases::new(&plan(vec![call(Function::CountDistinct, Some(INT))], Some(window(shape, Emit::Changes))));
        phases.last.progress(0, at(50));
        phases.rows(0, &[change(simple_row(0, 5, 0), 3, 0)]);
        phases.flush(Flush::All);
        assert_eq!((phases.output.len(), phases.last.counts.late), (0, [3, 3]));
        assert!(phases.last.snapshot().1.is_empty());
    }
}

#[test]
fn old_rows_count_in_open_sessions_that_exceed_the_memory() {
    let sessions = window(Window::Session { gap_ms: 1_000_000 }, Emit::Final);
    let [mut partial, _] = Phases::new(&plan(Vec::new(), Some(sessions))).partials;
    partial.set_limits(Limits::new(Limits::BUFFER_BYTES, None));
    partial.progress(0, at(0));
    partial.rows(0, &(1..=100_000).map(|at| change(simple_row(at, at, 0), 1, at)).collect::<Vec<_>>());
    partial.progress(0, at(1_000_000));
    let is_late = |partial: &mut Driver, key, time| {
        let before = partial.counts.late[0];
        partial.rows(0, &[change(simple_row(key, time, 0), 1, 0)]);
        partial.counts.late[0] > before
    };
    assert_eq!([1, 100_000, 100_001].map(|key| is_late(&mut partial, key, 0)), [false, false, true]);
    assert!(is_late(&mut partial, 2, -1_000_000), "the row ends before the session");
    assert!(!is_late(&mut partial, 3, 900_000));

    partial.flush(Flush::All);
    partial.restart();
    partial.progress(0, at(1_000_010));
    // The session of key 3 was extended, and that of key 10 has closed.
    assert_eq!([3, 10, 11].map(|key| is_late(&mut partial, key, -500_000)), [false, true, false]);
    assert!(partial.snapshot().0.len() < 2 << 20);
    partial.progress(0, at(2_000_000));
    assert!(partial.snapshot().1.is_empty());
}

#[test]
fn a_released_plan_forgets_the_oldest_of_too_many_open_sessions() {
    let sessions = window(Window::Session { gap_ms: 1_000_000 }, Emit::Final);
    let [mut partial, _] = Phases::new(&plan(Vec::new(), Some(sessions))).partials;
    partial.rows(0, &(1..=100_000).map(|at| change(simple_row(at, at, 0), 1, at)).collect::<Vec<_>>());
    partial.progress(0, at(1_000_000));
    partial.rows(0, &[1, 100_000].map(|key| change(simple_row(key, 0, 0), 1, 0)));
    assert_eq!(partial.counts.late[0], 1);
    assert!(partial.snapshot().0.len() < 2 << 20);
}

#[test]
fn partial_phase_sends_its_open_windows_before_it_is_loaded() {
    let [mut partial, _] = Phases::new(&plan(Vec::new(), Some(window(tumbling(10), Emit::Changes)))).partials;
    assert!(partial.rows(0, &[change(simple_row(0, 5, 0), 1, 0)]).is_empty());
    assert_eq!(partial.progress(0, Progress { watermark: 5, is_loaded: true }).len(), 1);
}
