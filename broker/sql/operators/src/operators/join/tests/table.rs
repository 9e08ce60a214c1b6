//! Lookup and temporal joins.

use std::collections::BTreeMap;

use leat_plan::graph::{Lookup, Temporal, Wait};
use leat_rows::Meta;

use super::*;
use crate::operators::model::{for_seeds, ints};
use crate::stage::{Emission, Target, header};

const STREAM_KINDS: [JoinKind; 4] = [JoinKind::Inner, JoinKind::Left, JoinKind::Semi, JoinKind::Anti];

fn random_wait(random: &mut Random) -> Option<Wait> {
    random.one_in(2).then(|| Wait { time: 2, timeout_ms: random.below(6), record: None })
}

/// The expected output, and the number of rows in the late-records topic.
#[derive(Default)]
struct Expected {
    table: Rows,
    late_count: usize,
}

impl Expected {
    fn join(&mut self, plan: &Join, wait: Option<Wait>, (left, weight): &(Vec<Value>, i64), rights: &Rows) {
        let joined = brute_force(plan, [&Rows::from([(left.clone(), *weight)]), rights]);
        let is_dropped = joined.is_empty() && !plan.kind.emits_unmatched(0);
        self.late_count += usize::from(is_dropped && wait.is_some() && can_match(plan, left));
        joined.into_iter().for_each(|(row, weight)| add(&mut self.table, row, weight));
    }
}

#[test]
fn a_lookup_sees_the_loaded_table_as_of_its_arrival_or_waits_for_a_match() {
    for_seeds(320, |random| {
        let (wait, is_upsert) = (random_wait(random), random.one_in(2));
        let lookup = Lookup { deleted: is_upsert.then_some(2), wait };
        let (plan, is_changing) = (random_plan(random, &STREAM_KINDS, JoinMode::Lookup(lookup)), random.one_in(2));
        let (mut run, mut expected) = (start(&plan, [false, is_changing && !is_upsert]), Expected::default());
        let (mut rights, mut waiting, mut watermark, loaded_at) = (Rows::new(), Vec::new(), i64::MIN, random.below(15));
        for now in 0..40 {
            let output_watermark = run.leader.output_progress().watermark;
            let (mut output, mut is_late) = (Vec::new(), false);
            if now == loaded_at {
                output = run.progress(1, i64::MIN, true);
            } else if random.one_in(4) {
                watermark = now - 3;
                output = run.progress(0, watermark, false);
            } else if random.one_in(2) {
                let (time, weight) = (now - random.below(6), random.pick(&[1, 2]));
                waiting.push((vec![random.value(3), random.value(3), Value::Int(time)], weight));
                (output, is_late) = (run.row(0, waiting[waiting.len() - 1].0.clone(), weight, time), time < watermark);
            } else {
                let row = vec![random.value(3), random.value(3), Value::Bool(is_upsert && random.one_in(3))];
                if is_upsert {
                    rights.retain(|right, _| !has_same_key(&plan, right, &row));
                    rights.extend((row[2] == Value::Bool(false)).then(|| (row.clone(), 1)));
                }
                let (row, weight) = if is_upsert { (row, 1) } else { random.change(&mut rights, is_changing, row) };
                output.extend(run.row(1, row, weight, 1000));
            }
            waiting.retain(|left| {
                let can_wait = wait.is_some_and(|wait| time_of(&left.0) + wait.timeout_ms >= watermark);
                let is_matched = rights.keys().any(|right| is_match(&plan, &left.0, right));
                let waits = now < loaded_at || (can_wait && can_match(&plan, &left.0) && !is_matched);
                if !waits {
                    expected.join(&plan, wait, left, &rights);
                }
                waits
            });
            assert_eq!((&run.table, run.leader.side.rows.len()), (&expected.table, expected.late_count), "{plan:?}");
            for (row, meta) in output {
                assert!(meta.time == time_of(&row) && (is_late || meta.time >= output_watermark));
            }
            run.end_entry(random);
        }
    });
}

#[test]
fn a_temporal_join_sees_the_version_at_the_time_of_the_row() {
    for_seeds(320, |random| {
        let (wait, waits_for_table, retention_ms) = (random_wait(random), random.one_in(2), 2 + random.below(8));
        let temporal =
            Temporal { times: [2, 2], micros_times: [None; 2], deleted: Some(1), waits_for_table, wait, retention_ms };
        let mut plan = random_plan(random, &STREAM_KINDS[..2], JoinMode::Temporal(temporal));
        let has_deletions = plan.condition.is_none();
        plan.mode = JoinMode::Temporal(Temporal { deleted: has_deletions.then_some(1), ..temporal });
        let (mut run, mut expected) = (start(&plan, [false, true]), Expected::default());
        let (mut versions, mut waiting) = (Vec::<Vec<Value>>::new(), Vec::<(Vec<Value>, i64)>::new());
        let (mut watermarks, loaded_at) = ([i64::MIN; 2], random.below(15));
        for now in 0..=50 {
            let (port, time) = (random.pick(&[0, 1]), now - random.below(5));
            let (mut output, output_watermark) = (Vec::new(), run.leader.output_progress().watermark);
            if now == loaded_at || now == 50 || random.one_in(3) {
                for port in (0..2).filter(|&it| it == port || now == loaded_at || now == 50) {
                    watermarks[port] = if now == 50 { 100 } else { watermarks[port].max(now - 2) };
                    output.extend(run.progress(port, watermarks[port], now >= loaded_at));
                }
            } else if port == 0 {
                waiting.push((vec![random.value(2), random.value(3), Value::Int(time)], random.pick(&[1, 2])));
                let (row, weight) = waiting[waiting.len() - 1].clone();
                run.row(0, row, weight, time);
            } else {
                let value = if has_deletions && random.one_in(3) { Value::Bool(true) } else { random.value(3) };
                versions.push(vec![random.value(2), value, Value::Int(time)]);
                assert_eq!(run.row(1, versions[versions.len() - 1].clone(), random.pick(&[1, 2]), 0), []);
                assert_eq!(run.row(1, versions[0].clone(), -1, 0), []);
            }
            let watermark = watermarks[0].min(watermarks[usize::from(waits_for_table)]);
            waiting.retain(|left| {
                let waits = now < loaded_at || time_of(&left.0) + wait.map_or(0, |it| it.timeout_ms) >= watermark;
                let earlier = versions.iter().filter(|it| has_same_key(&plan, &left.0, it) && it[2] <= left.0[2]);
                let version = earlier.max_by_key(|it| time_of(it)).filter(|it| it[1] != Value::Bool(true));
                if !waits {
                    expected.join(&plan, wait, left, &version.map(|it| (it.clone(), 1)).into_iter().collect());
                }
                waits
            });
            assert_eq!((&run.table, run.leader.side.rows.len()), (&expected.table, expected.late_count), "{plan:?}");
            assert!(output.is_sorted_by_key(|(_, meta)| meta.time));
            assert!(output.iter().all(|(row, meta)| meta.time == time_of(row) && meta.time >= output_watermark));
            run.end_entry(random);
        }
        versions.sort_by_key(|it| time_of(it));
        let matching = versions.iter().filter(|it| can_match(&plan, it));
        let latest: BTreeMap<_, _> = matching.map(|it| (&it[..plan.nulls_match.len()], &it[1])).collect();
        let live_count = latest.values().filter(|it| ***it != Value::Bool(true)).count();
        assert_eq!(run.leader.counts.kept, [0, live_count as u64]);
    });
}

#[test]
fn a_row_behind_the_retention_finds_no_superseded_version() {
    let temporal = Temporal {
        times: [2, 2],
        micros_times: [None; 2],
        deleted: None,
        waits_for_table: false,
        wait: None,
        retention_ms: 30,
    };
    let mut run = start(&plan(JoinKind::Inner, JoinMode::Temporal(temporal)), [false; 2]);
    [50, 10, 70].into_iter().for_each(|time| drop(run.row(1, ints([1, 0, time]), 1, time)));
    run.progress(1, i64::MIN, true);
    let mut version_at = |watermark, time| {
        run.progress(0, watermark, false);
        run.row(0, ints([1, 0, time]), 1, time).pop().map(|(row, _)| time_of(&row[3..]))
    };
    assert_eq!([version_at(79, 20), version_at(80, 20), version_at(80, 50)], [Some(10), None, Some(50)]);
    run.row(1, ints([1, 0, 5]), 1, 5);
    assert_eq!(run.leader.counts.kept, [0, 2]);
}

#[test]
fn a_row_that_times_out_goes_to_the_late_topic_as_its_record() {
    let wait = Wait { time: 2, timeout_ms: 10, record: Some([0, 1]) };
    let mut run =
        start(&plan(JoinKind::Inner, JoinMode::Lookup(Lookup { deleted: None, wait: Some(wait) })), [false; 2]);
    let (bytes, mut meta) = (|text: &str| Value::Bytes(text.as_bytes().into()), Meta::new(1, 100));
    (meta.arrival.position.partition, meta.arrival.position.offset) = (2, 7);
    run.rows(0, &[(vec![bytes("key"), bytes("value"), Value::Int(100)], meta)]);
    run.progress(0, 110, false);
    assert_eq!(run.leader.output_progress().watermark, i64::MIN);
    run.progress(1, i64::MIN, true);
    assert_eq!((run.leader.emissions.len(), run.leader.output_progress().watermark), (0, 100));
    run.progress(0, 111, false);
    let headers = vec![
        header("leat.reason", "no matching row of p arrived in time"),
        header("leat.watermark", 111),
        header("leat.late.ms", 1),
        header("leat.partition", 2),
        header("leat.offset", 7),
    ];
    let (key, value) = (Some(b"key".into()), Some(b"value".into()));
    assert_eq!(run.leader.emissions, [Emission { target: Target::Late, timestamp: 100, key, value, headers }]);
    run.assert_no_state();
}

#[test]
fn thousands_of_rows_wait_for_the_table_and_keep_their_order() {
    let mut run = start(&plan(JoinKind::Inner, JoinMode::Lookup(Lookup { deleted: None, wait: None })), [false; 2]);
    run.rows(0, &(0..1000).map(|value| (ints([1, value, 0]), Meta::new(1, -value))).collect::<Vec<_>>());
    (0..3).for_each(|value| drop(run.row(1, ints([1, value, 0]), 1, 0)));
    let joined = run.progress(1, i64::MIN, true).into_iter().map(|(row, _)| row);
    assert!(joined.eq((0..3000).map(|index| ints([1, index / 3, 0, 1, index % 3, 0]))));
}
