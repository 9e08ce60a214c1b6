//! Regular joins.

use leat_plan::graph::Expiry;
use leat_rows::Meta;

use super::*;
use crate::operators::model::{for_seeds, ints};
use crate::testing::Change;

fn random_changes(random: &mut Random, rows: &mut Rows, is_changing: bool, time: i64) -> Vec<Change> {
    let count = 1 + random.below(3);
    let change = |_| {
        let row = vec![random.value(3), random.value(3), Value::Int(0)];
        let (row, weight) = random.change(rows, is_changing, row);
        (row, Meta::new(weight, time))
    };
    (0..count).map(change).collect()
}

fn retractions(rows: &Rows) -> Vec<Change> {
    rows.iter().map(|(row, weight)| (row.clone(), Meta::new(-weight, 0))).collect()
}

#[test]
fn the_output_always_equals_the_join_of_the_inputs() {
    for_seeds(320, |random| {
        let plan = random_plan(random, &KINDS, JoinMode::Regular(Expiry::default()));
        let (is_self_join, is_left_changing) = (random.one_in(4), random.one_in(2));
        let is_changing = [is_left_changing, if is_self_join { is_left_changing } else { random.one_in(2) }];
        let only_adds = is_changing == [false; 2] && matches!(plan.kind, JoinKind::Inner | JoinKind::Semi);
        let (mut run, mut inputs) = (start(&plan, is_changing), [Rows::new(), Rows::new()]);
        for time in 0..20 {
            let port = if is_self_join { 0 } else { random.pick(&[0, 1]) };
            let changes = random_changes(random, &mut inputs[port], is_changing[port], time);
            let mut output = run.rows(port, &changes);
            if is_self_join {
                inputs[1] = inputs[0].clone();
                output.extend(run.rows(1, &changes));
            }
            assert!(output.iter().all(|(_, meta)| meta.time == time && (meta.weight > 0 || !only_adds)));
            assert_eq!(run.table, brute_force(&plan, inputs.each_ref()), "{plan:?} {is_changing:?}");
            run.end_entry(random);
        }
        if is_changing == [true; 2] {
            (0..2).for_each(|port| drop(run.rows(port, &retractions(&inputs[port]))));
            assert_eq!(run.table, Rows::new());
            run.assert_no_state();
        }
    });
}

/// The harness checks that only emitted rows are retracted, whatever has expired.
#[test]
fn with_expiry_the_output_keeps_every_pair_of_recent_rows() {
    for_seeds(320, |random| {
        let expiry = Expiry([Some(random.below(6)), Some(random.below(6))].map(|it| it.filter(|_| !random.one_in(4))));
        let plan = random_plan(random, &KINDS, JoinMode::Regular(expiry));
        let is_changing = [random.one_in(2), random.one_in(2)];
        let (mut run, mut inputs) = (start(&plan, is_changing), [Rows::new(), Rows::new()]);
        let mut stored = [0, 1].map(|_| Vec::<(Vec<Value>, i64, i64)>::new());
        for time in 0..30 {
            let port = random.pick(&[0, 1]);
            let changes = random_changes(random, &mut inputs[port], is_changing[port], time);
            run.rows(port, &changes);
            for (row, meta) in changes {
                match stored[port].iter_mut().find(|it| is_changing[port] && it.0 == row) {
                    Some(it) if meta.weight > 0 => (it.1, it.2) = (it.1 + meta.weight, time),
                    Some(it) => it.1 += meta.weight,
                    None => stored[port].push((row, meta.weight, time)),
                }
                stored[port].retain(|it| it.1 > 0);
            }
            for (port, stored) in stored.iter_mut().enumerate() {
                assert_eq!(run.progress(port, time, false), []);
                stored.retain(|it| expiry.0[port].is_none_or(|expiry_ms| it.2 + expiry_ms >= time));
            }
            let recent = stored.each_ref().map(|stored| {
                let mut rows = Rows::new();
                stored.iter().for_each(|(row, weight, _)| add(&mut rows, row.clone(), *weight));
                rows
            });
            if plan.kind.has_right_columns() {
                let pairs = brute_force(&Join { kind: JoinKind::Inner, ..plan.clone() }, recent.each_ref());
                assert!(pairs.iter().all(|(row, weight)| run.table.get(row) >= Some(weight)));
                let kept =
                    recent.map(|it| it.iter().filter(|it| can_match(&plan, it.0)).map(|it| *it.1 as u64).sum::<u64>());
                assert_eq!(run.leader.counts.kept, kept);
            }
            run.end_entry(random);
        }
        if expiry.0.iter().all(Option::is_some) {
            (0..2).for_each(|port| drop(run.progress(port, 40, false)));
            run.assert_no_state();
        }
    });
}

#[test]
fn a_copy_of_a_row_whose_match_has_expired_is_unmatched() {
    let plan = plan(JoinKind::Left, JoinMode::Regular(Expiry([None, Some(5)])));
    let (mut run, row) = (start(&plan, [true; 2]), ints([1, 1, 0]));
    (0..2).for_each(|port| drop(run.row(port, row.clone(), 1, 0)));
    (0..2).for_each(|port| drop(run.progress(port, 6, false)));
    assert_eq!(run.row(1, row.clone(), -1, 7), [], "the retraction of an expired row is ignored");
    assert_eq!(run.row(0, row.clone(), 1, 7), [(padded(&plan, 0, &row), Meta::new(1, 7))]);
    assert_eq!(run.row(0, row.clone(), -2, 8), [(padded(&plan, 0, &row), Meta::new(-1, 8))]);
    assert_eq!(run.table, Rows::from([([&row[..], &row].concat(), 1)]));
}

#[test]
fn the_old_row_of_a_key_is_retracted_before_the_new_one_is_added() {
    let mut run = start(&plan(JoinKind::Full, JoinMode::Regular(Expiry::default())), [true; 2]);
    run.row(0, ints([1, 1, 0]), 1, 0);
    for (port, weight) in [(1, 1), (0, -1), (0, 1), (1, -1)] {
        let changes = run.row(port, ints([1, 1, 0]), weight, 0);
        assert_eq!(changes.iter().map(|(_, meta)| meta.weight).collect::<Vec<_>>(), [-1, 1]);
    }
}

#[test]
fn a_row_with_many_matches_is_joined_over_several_calls() {
    for kind in [JoinKind::Full, JoinKind::Anti] {
        let plan = plan(kind, JoinMode::Regular(Expiry([Some(0), None])));
        let lefts: Rows = (0..600).map(|value| (ints([1, value, 0]), 1)).collect();
        let (mut run, rights) = (start(&plan, [false, true]), Rows::from([(ints([1, 0, 0]), 2)]));
        run.rows(0, &lefts.keys().map(|row| (row.clone(), Meta::new(1, 0))).collect::<Vec<_>>());
        assert!(run.yields(|run| drop(run.row(1, ints([1, 0, 0]), 2, 0))) > 100);
        assert!(run.table == brute_force(&plan, [&lefts, &rights]));
        run.rows(1, &retractions(&rights));
        assert!(run.table == brute_force(&plan, [&lefts, &Rows::new()]));
        assert!(run.yields(|run| (0..2).for_each(|port| drop(run.progress(port, 1, false)))) > 100);
        run.assert_no_state();
    }
}

#[test]
fn a_further_match_in_a_semi_join_does_not_read_the_left_rows() {
    let mut run = start(&plan(JoinKind::Semi, JoinMode::Regular(Expiry::default())), [true; 2]);
    run.rows(0, &(0..100).map(|value| (ints([1, value, 0]), Meta::new(1, 0))).collect::<Vec<_>>());
    assert_eq!(run.row(1, ints([1, 0, 0]), 1, 0).len(), 100);
    assert_eq!(
        run.yields(|run| [1, -1].into_iter().for_each(|weight| drop(run.row(1, ints([1, 0, 0]), weight, 0)))),
        0
    );
}

#[test]
#[should_panic(expected = "a retracted row is not in the state")]
fn the_retraction_of_an_unknown_row_is_an_error() {
    let mut run = start(&plan(JoinKind::Inner, JoinMode::Regular(Expiry::default())), [true; 2]);
    run.row(0, ints([1, 1, 0]), 1, 0);
    run.row(0, ints([1, 1, 0]), -2, 0);
}
