//! Interval joins.

use leat_plan::graph::Interval;
use leat_rows::Meta;

use super::*;
use crate::operators::model::{for_seeds, ints};

fn interval(lower_ms: i64, upper_ms: i64, grace_ms: i64) -> Interval {
    Interval {
        times: [2, 2],
        lower_ms,
        upper_ms,
        grace_ms,
        emits_unmatched_eagerly: false,
        is_within: false,
        joins_late_rows: false,
        allowed_lateness_ms: 0,
    }
}

#[test]
fn the_result_is_the_join_of_the_rows_that_are_not_late() {
    for_seeds(320, |random| {
        let lower_ms = random.below(9) - 6;
        let mut interval = interval(lower_ms, lower_ms + random.below(8), random.below(3));
        interval.emits_unmatched_eagerly = random.one_in(5);
        let plan = random_plan(random, &KINDS, JoinMode::Interval(interval));
        let (mut run, mut inputs) = (start(&plan, [false; 2]), [Rows::new(), Rows::new()]);
        let (mut watermarks, mut late_count, mut eager) = ([i64::MIN; 2], 0, Rows::new());
        let is_self_join = random.one_in(4);
        for now in 0..40 {
            let (port, output_watermark) = (random.pick(&[0, 1]), run.leader.output_progress().watermark);
            let mut output = Vec::new();
            if random.one_in(3) {
                watermarks[port] = watermarks[port].max(now / 2 - random.below(4));
                output = run.progress(port, watermarks[port], false);
            }
            let (time, weight) = (now / 2 + random.below(9) - 5, random.pick(&[1, 1, 2]));
            let row = vec![random.value(2), random.value(3), Value::Int(time)];
            for port in if is_self_join { 0..2 } else { port..port + 1 } {
                output.extend(run.row(port, row.clone(), weight, time));
                if time + interval.grace_ms < watermarks[port] {
                    late_count += 1;
                    continue;
                }
                add(&mut inputs[port], row.clone(), weight);
                let matches =
                    |other| if port == 0 { is_match(&plan, &row, other) } else { is_match(&plan, other, &row) };
                if plan.kind.emits_unmatched(port) && !inputs[1 - port].keys().map(Vec::as_slice).any(matches) {
                    add(&mut eager, padded(&plan, port, &row), weight);
                }
            }
            for (row, meta) in output {
                let times: Vec<i64> = row.iter().skip(2).step_by(3).filter_map(Value::as_int).collect();
                assert!(meta.weight > 0 && times.iter().all(|&time| time >= output_watermark));
                assert!(plan.kind == JoinKind::Semi || times.iter().max() == Some(&meta.time));
            }
            run.end_entry(random);
        }
        (0..2).for_each(|port| drop(run.progress(port, 100, false)));
        let mut expected = brute_force(&plan, inputs.each_ref());
        if interval.emits_unmatched_eagerly && plan.kind != JoinKind::Semi {
            expected.retain(|row, _| row.len() == 6 && !row[2].is_null() && !row[5].is_null());
            expected.extend(eager);
        }
        assert_eq!(run.table, expected, "{plan:?}");
        assert_eq!(run.leader.side.rows.len(), late_count);
        run.assert_no_state();
    });
}

#[test]
fn an_unmatched_row_appears_with_its_own_time_once_no_match_can_arrive() {
    let plan = plan(JoinKind::Left, JoinMode::Interval(interval(-5, 10, 2)));
    let mut run = start(&plan, [false; 2]);
    (1..=2).for_each(|key| drop(run.row(0, ints([key, 0, 100]), 1, 100)));
    (0..2).for_each(|port| assert_eq!(run.progress(port, 112, false), []));
    assert_eq!(run.leader.output_progress().watermark, 100);
    assert_eq!(run.row(1, ints([1, 0, 110]), 1, 110)[0].1.time, 110, "the bound and the grace are inclusive");
    assert_eq!(run.progress(1, 113, false), [(padded(&plan, 0, &ints([2, 0, 100])), Meta::new(1, 100))]);
    assert_eq!((run.row(1, ints([2, 0, 110]), 1, 110), run.leader.counts.late), (vec![], [0, 1]));
}

#[test]
fn a_probe_reads_only_its_range_and_a_watermark_frees_many_rows_over_several_calls() {
    let mut run = start(&plan(JoinKind::Left, JoinMode::Interval(interval(0, 0, 0))), [false; 2]);
    let rows: Vec<_> = (0..900).map(|time| (ints([1, 0, time]), Meta::new(1, time))).collect();
    run.rows(1, &rows[..800]);
    assert_eq!(run.yields(|run| assert_eq!(run.rows(0, &rows[400..=400]).len(), 1)), 0);
    assert_eq!(run.rows(0, &rows[600..]).len(), 200);
    assert!(run.yields(|run| assert_eq!(run.progress(0, i64::MAX, false), [])) > 100);
    assert!(run.progress(1, i64::MAX, false).iter().map(|(_, meta)| meta.time).eq(800..900));
    run.assert_no_state();
}
