//! Compares ranks with sorting. A row is a partition, two sort columns, and a payload or a time.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use leat_plan::graph::{NodeKind, Rank, RankFunction, RankMode, SortKey, Ties};
use leat_rows::Meta;
use leat_rows::codec::put_value;
use leat_values::value::Value;

use crate::operators::model::{Random, Replicas, Rows, add, for_seeds, ints};
use crate::testing::Change;

const FUNCTIONS: [RankFunction; 3] = [RankFunction::RowNumber, RankFunction::Rank, RankFunction::DenseRank];

fn plan(function: RankFunction, limit: u64, has_rank_column: bool, mode: RankMode) -> Rank {
    let order = vec![SortKey { column: 1, is_descending: false, nulls_first: false }];
    Rank { partition: vec![0], order, ties: Ties::First, function, limit, has_rank_column, mode, ttl_ms: None }
}

fn random_plan(random: &mut Random, mode: RankMode) -> Rank {
    let (function, limit) = (random.pick(&FUNCTIONS), random.pick(&[0, 1, 1, 1, 2, 3, 5, 8, u64::MAX]));
    let mut plan =
        Rank { ties: random.pick(&[Ties::First, Ties::Last]), ..plan(function, limit, random.one_in(2), mode) };
    let columns = 1..=random.pick(&[0, 1, 1, 2]);
    let key = |column| SortKey { column, is_descending: random.one_in(2), nulls_first: random.one_in(2) };
    plan.order = columns.map(key).collect();
    plan
}

fn start(plan: &Rank, is_changing: bool) -> Replicas {
    Replicas::new(NodeKind::Rank(plan.clone()), &[(4, is_changing)], 4 + usize::from(plan.has_rank_column))
}

fn compare(plan: &Rank, a: &[Value], b: &[Value]) -> Ordering {
    let by_key = |key: &SortKey| match (&a[key.column], &b[key.column]) {
        (a, b) if (a.is_null() || b.is_null()) && key.nulls_first => b.is_null().cmp(&a.is_null()),
        (a, b) if a.is_null() || b.is_null() => a.is_null().cmp(&b.is_null()),
        (a, b) if key.is_descending => b.cmp(a),
        (a, b) => a.cmp(b),
    };
    plan.order.iter().map(by_key).fold(Ordering::Equal, Ordering::then)
}

/// The expected output in order, with one item for each copy of a row.
fn sorted(plan: &Rank, input: &[Change]) -> Vec<Vec<Value>> {
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for (row, meta) in input {
        let mut bytes = Vec::new();
        row.iter().for_each(|value| put_value(&mut bytes, value));
        let key: Vec<_> = plan.partition.iter().map(|&column| &row[column]).collect();
        partitions.entry(key).or_default().extend((0..meta.weight).map(|_| (row, (meta.arrival, bytes.clone()))));
    }
    let mut output = Vec::new();
    for mut rows in partitions.into_values() {
        let by_tie = |ordering: Ordering| if plan.ties == Ties::First { ordering } else { ordering.reverse() };
        rows.sort_by(|a, b| compare(plan, a.0, b.0).then(by_tie(a.1.cmp(&b.1))));
        let mut rank = 0;
        for (index, (row, _)) in rows.iter().enumerate() {
            let is_peer = index > 0 && compare(plan, rows[index - 1].0, row).is_eq();
            rank = match plan.function {
                RankFunction::Rank | RankFunction::DenseRank if is_peer => rank,
                RankFunction::DenseRank => rank + 1,
                _ => index as u64 + 1,
            };
            if rank <= plan.limit {
                output
                    .push(row.iter().cloned().chain(plan.has_rank_column.then_some(Value::Int(rank as i64))).collect());
            }
        }
    }
    output
}

fn table(rows: Vec<Vec<Value>>) -> Rows {
    let mut table = Rows::new();
    rows.into_iter().for_each(|row| add(&mut table, row, 1));
    table
}

fn as_changes(rows: &Rows, sign: i64) -> Vec<Change> {
    rows.iter().map(|(row, weight)| (row.clone(), Meta::new(sign * weight, 0))).collect()
}

#[test]
fn each_flush_emits_the_difference_to_the_first_rows_with_retractions_first() {
    for_seeds(640, |random| {
        let (plan, is_changing) = (random_plan(random, RankMode::Changes), random.one_in(2));
        let (mut run, mut rows, mut added) = (start(&plan, is_changing), Rows::new(), Vec::new());
        for _ in 0..15 {
            let count = 1 + random.below(5);
            let change = |_| {
                let row = vec![Value::Int(random.below(2)), random.value(6), random.value(2), random.value(2)];
                let (row, weight) = random.change(&mut rows, is_changing, row);
                (row, Meta::new(weight, random.below(4)))
            };
            let changes: Vec<Change> = (0..count).map(change).collect();
            let previous = run.table.clone();
            assert_eq!(run.rows(0, &changes), []);
            let output = run.end_entry(random);
            added = if is_changing { as_changes(&rows, 1) } else { [added, changes].concat() };
            assert_eq!(run.table, table(sorted(&plan, &added)), "{plan:?}");
            assert!(output.is_sorted_by_key(|(_, meta)| meta.weight.signum()));
            if is_changing {
                let gains = run.table.iter().map(|(row, weight)| (weight - previous.get(row).unwrap_or(&0)).max(0));
                assert_eq!(output.iter().map(|(_, meta)| meta.weight.max(0)).sum::<i64>(), gains.sum::<i64>());
            } else {
                assert_eq!(run.leader.counts.kept[0], run.table.values().sum::<i64>() as u64, "only the top is kept");
            }
        }
        if is_changing {
            run.rows(0, &as_changes(&rows, -1));
            run.flush();
            assert_eq!(run.table, Rows::new());
            run.assert_no_state();
        }
    });
}

#[test]
fn a_window_is_emitted_once_in_order_when_the_watermark_passes_it() {
    for_seeds(256, |random| {
        let plan = Rank { partition: vec![3, 0], ..random_plan(random, RankMode::AtWatermark { time: 3 }) };
        let (mut run, mut open, mut watermark) = (start(&plan, false), Vec::<Change>::new(), i64::MIN);
        for now in 0..=60 {
            let time = (now + random.below(20)) / 20;
            let row = vec![Value::Int(random.below(2)), random.value(4), random.value(2), Value::Int(time)];
            let change = (row, Meta::new(random.pick(&[1, 1, 3]), random.below(3)));
            assert_eq!(run.rows(0, std::slice::from_ref(&change)), []);
            open.extend((time >= watermark).then_some(change));
            if now == 60 || random.one_in(8) {
                watermark = if now == 60 { i64::MAX } else { (now + 5) / 20 };
                let closed: Vec<_> = open.extract_if(.., |(row, _)| row[3] < Value::Int(watermark)).collect();
                let output = run.progress(0, watermark, false);
                assert!(output.iter().all(|(row, meta)| row[3] == Value::Int(meta.time)));
                let copies = output.iter().flat_map(|(row, meta)| (0..meta.weight).map(|_| row.clone()));
                assert_eq!(copies.collect::<Vec<_>>(), sorted(&plan, &closed), "{plan:?}");
            }
            run.end_entry(random);
        }
        assert_eq!(run.leader.side.rows.iter().map(|it| it.meta.weight as u64).sum::<u64>(), run.leader.counts.late[0]);
        run.assert_no_state();
    });
}

#[test]
fn the_first_rows_to_arrive_pass_at_once() {
    for_seeds(64, |random| {
        let plan = plan(RankFunction::RowNumber, random.pick(&[1, 2, 1500]), random.one_in(2), RankMode::OnArrival);
        let (plan, mut added) = (Rank { order: Vec::new(), ..plan }, Vec::new());
        let mut run = start(&plan, false);
        for time in 0..8 {
            let weight = if random.one_in(30) { 1100 } else { 1 + random.below(2) };
            added.push((ints([random.below(3), random.below(3), 0, 0]), Meta::new(weight, time)));
            run.rows(0, &added[added.len() - 1..]);
            assert!(run.table == table(sorted(&plan, &added)));
            run.end_entry(random);
        }
    });
}

/// The payloads fill the buffer of changes several times, also in the middle of one row's moves.
#[test]
fn changes_beyond_the_buffer_are_emitted_in_valid_steps() {
    let row = |value, id| [ints([0, value, id]), vec![Value::string(&"x".repeat(300))]].concat();
    let batches = [(0..100).map(|id| (row(5, id), 1)).collect(), Rows::from([(row(1, 0), 100), (row(2, 0), 1)])];
    for (function, limit) in FUNCTIONS.into_iter().zip([100, 2, 2]) {
        for has_rank_column in [false, true] {
            let plan = plan(function, limit, has_rank_column, RankMode::Changes);
            let (mut run, mut rows) = (start(&plan, true), Rows::new());
            for (batch, sign) in [(0, 1), (1, 1), (1, -1)] {
                batches[batch].iter().for_each(|(row, weight)| add(&mut rows, row.clone(), sign * weight));
                assert!(!run.rows(0, &as_changes(&batches[batch], sign)).is_empty());
                run.flush();
                assert!(run.table == table(sorted(&plan, &as_changes(&rows, 1))), "{plan:?}");
            }
        }
    }
}

#[test]
fn without_a_rank_column_a_new_first_row_moves_only_the_last_one() {
    for (function, is_changing) in FUNCTIONS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut run = start(&plan(function, 100, false, RankMode::Changes), is_changing);
        run.rows(0, &as_changes(&(1..=120).map(|value| (ints([0, value, 0, 0]), 1)).collect(), 1));
        run.flush();
        let yields = run.yields(|run| {
            run.row(0, ints([0, 0, 0, 0]), 1, 7);
            assert_eq!(run.flush(), [(ints([0, 100, 0, 0]), Meta::new(-1, 7)), (ints([0, 0, 0, 0]), Meta::new(1, 7))]);
        });
        assert_eq!(yields, 0);
    }
}

#[test]
fn a_dense_rank_counts_a_sort_key_whose_first_row_is_gone_by_the_flush() {
    let mut run = start(&plan(RankFunction::DenseRank, 5, true, RankMode::Changes), true);
    run.row(0, ints([0, 9, 0, 0]), 1, 0);
    run.flush();
    [(1, 1), (2, 1), (1, -1)].into_iter().for_each(|(id, weight)| drop(run.row(0, ints([0, 3, id, 0]), weight, 0)));
    run.flush();
    assert_eq!(run.table, Rows::from([(ints([0, 3, 2, 0, 1]), 1), (ints([0, 9, 0, 0, 2]), 1)]));
}

#[test]
fn progress_does_not_overtake_buffered_changes() {
    let mut run = start(&plan(RankFunction::RowNumber, 1, true, RankMode::Changes), false);
    (0..3).for_each(|time| drop(run.row(0, ints([0, -time, 0, 0]), 1, time)));
    assert_eq!(run.progress(0, 5, true), [(ints([0, -2, 0, 0, 1]), Meta::new(1, 2))]);
}

#[test]
#[should_panic(expected = "a retracted row is not in the state")]
fn the_retraction_of_an_unknown_row_is_an_error() {
    let mut run = start(&plan(RankFunction::RowNumber, 1, false, RankMode::Changes), true);
    (0..2).for_each(|value| drop(run.row(0, ints([0, value, 0, 0]), 1, 0)));
    run.row(0, ints([0, 7, 0, 0]), -1, 0);
}
