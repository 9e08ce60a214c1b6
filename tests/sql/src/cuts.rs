//! Every row that a view publishes is that of its query over some prefix of each source partition.

use std::collections::{BTreeMap, BTreeSet};

use leat_operators::stage::Target;
use leat_pipeline::operator::{Control, Entry, Role};
use leat_plan::Stage;
use leat_tests::tier;
use serde_json::{Value as Json, json};

use crate::schedule::Schedule;
use crate::topic::Item;
use crate::{Harness, Record, StatementResult};

const PARTITIONS: usize = 3;
const ROWS_PER_PARTITION: usize = 3;

const SOURCE: &str = "CREATE STREAM t (p INT, n INT, payer INT, payee INT, amount BIGINT) \
    WITH (kafka_topic='t', dialect='standard', partitions=3);";

/// Each has the columns `k` and `v`, and reads the transfers as `$`.
const QUERIES: &[&str] = &[
    "SELECT payer AS k, SUM(amount) AS v FROM $ GROUP BY payer",
    "SELECT k, SUM(x) AS v FROM (SELECT payer AS k, -amount AS x FROM $ UNION ALL SELECT payee, amount FROM $) AS u GROUP BY k",
    "WITH r AS (SELECT payee AS a, SUM(amount) AS s FROM $ GROUP BY payee), q AS (SELECT payer AS a, SUM(amount) AS s FROM $ GROUP BY payer)
     SELECT COALESCE(r.a, q.a) % 2 AS k, SUM(COALESCE(r.s, 0) - COALESCE(q.s, 0)) AS v FROM r FULL JOIN q ON r.a = q.a GROUP BY 1",
    "SELECT c AS k, SUM(s) AS v FROM (SELECT COUNT(*) AS c, SUM(amount) AS s FROM $ GROUP BY payer) AS g GROUP BY c",
    "SELECT payer AS k, SUM(amount) AS v FROM $ o WHERE NOT EXISTS (SELECT 1 FROM $ i WHERE i.payee = o.payer) GROUP BY payer",
    "SELECT a.payer AS k, SUM(a.amount * 1000 + COALESCE(b.amount, 0)) AS v FROM $ a LEFT JOIN $ b ON a.payee = b.payer GROUP BY a.payer",
    "SELECT payer AS k, SUM(amount) * 1000 + (SELECT SUM(amount) FROM $) AS v FROM $ GROUP BY payer",
    "SELECT k, v FROM (SELECT payer AS k, SUM(amount) AS v FROM $ GROUP BY payer) AS g ORDER BY v DESC LIMIT 2",
    "SELECT m % 2 AS k, COUNT(*) AS v FROM (SELECT MAX(payee) AS m FROM $ GROUP BY payer) AS g GROUP BY m % 2",
];

/// No two sets of them have the same sum.
fn transfers() -> Vec<Record> {
    let mut random = Schedule(7);
    let transfer = |index: usize| {
        let (p, n, payer, payee) = (index % PARTITIONS, index / PARTITIONS, random.below(4), random.below(5));
        let row = json!({"p": p, "n": n, "payer": payer, "payee": payee, "amount": 1 << index});
        Record { partition: Some(p as i32), value: Some(row.to_string().into()), ..Record::default() }
    };
    (0..PARTITIONS * ROWS_PER_PARTITION).map(transfer).collect()
}

/// The rows of a batch query over each cut, ending with the cut that has all records.
fn results_by_cut(query: &str) -> Vec<BTreeMap<i64, i64>> {
    let (mut harness, lengths) = (Harness::new(0), ROWS_PER_PARTITION + 1);
    harness.run(SOURCE).unwrap();
    harness.produce_all("t", transfers()).unwrap();
    let result = |cut: usize| {
        let prefixes = (0..PARTITIONS).map(|p| format!("(p = {p} AND n < {})", cut / lengths.pow(p as u32) % lengths));
        let query = query.replace('$', "cut");
        let cut = format!("WITH cut AS (SELECT * FROM t WHERE {})", Vec::from_iter(prefixes).join(" OR "));
        let query = query.strip_prefix("WITH").map_or(format!("{cut} {query}"), |rest| format!("{cut},{rest}"));
        let Some(StatementResult::Rows { rows, .. }) = harness.run(&query).unwrap().pop() else { panic!("{query}") };
        rows.iter().map(|row| (row[0].as_i64().unwrap(), row[1].as_i64().unwrap())).collect()
    };
    (0..lengths.pow(PARTITIONS as u32)).map(result).collect()
}

/// The key of each record of a view, and its value unless it is deleted.
fn changes(harness: &Harness) -> Vec<(i64, Option<i64>)> {
    let field = |bytes: &[u8], name: &str| serde_json::from_slice::<Json>(bytes).unwrap()[name].as_i64().unwrap();
    let change = |it: &Record| (field(it.key.as_deref().unwrap(), "k"), it.value.as_deref().map(|it| field(it, "v")));
    harness.records("result").iter().map(change).collect()
}

fn run_view(query: &str, seed: u64, lacks_cuts: bool) -> Vec<(i64, Option<i64>)> {
    let mut harness = Harness::new(0).with_seed(seed);
    (harness.lacks_cuts, harness.flush_rows) = (lacks_cuts, [1, 2, 1_000][seed as usize % 3]);
    harness.run(&format!("{SOURCE} CREATE MATERIALIZED VIEW result AS {}", query.replace('$', "t"))).unwrap();
    harness.produce_all("t", transfers()).unwrap();
    let (mut changes, mut table) = (changes(&harness), BTreeMap::new());
    // A pipeline that flushes after each row also writes the updates that change nothing.
    changes
        .retain(|&(key, value)| table.insert(key, value) != Some(value) || value.is_none() || harness.flush_rows > 1);
    changes
}

/// Describes the first change that no cut explains, or that changes nothing.
fn first_fault(changes: &[(i64, Option<i64>)], results: &[BTreeMap<i64, i64>]) -> Option<String> {
    let mut table = BTreeMap::new();
    for &(key, value) in changes {
        if !results.iter().any(|result| result.get(&key) == value.as_ref()) {
            return Some(format!("no cut has {key}: {value:?}"));
        }
        if value == value.map_or(table.get(&key).copied(), |value| table.insert(key, value)) {
            return Some(format!("{key} is already {value:?}"));
        }
        table.retain(|other, _| *other != key || value.is_some());
    }
    (Some(&table) != results.last()).then(|| format!("the view ends as {table:?}"))
}

#[test]
fn a_view_publishes_only_the_changes_between_cuts() {
    let mut faulty_without_cuts = BTreeSet::<&str>::new();
    for query in QUERIES {
        let results = results_by_cut(query);
        for seed in 0..tier::pick(12, 300) {
            assert_eq!(first_fault(&run_view(query, seed, false), &results), None, "seed {seed}: {query}");
            faulty_without_cuts.extend(first_fault(&run_view(query, seed, true), &results).map(|_| *query));
        }
    }
    assert!(faulty_without_cuts.len() > QUERIES.len() / 2, "the check finds too little: {faulty_without_cuts:?}");
}

#[test]
fn a_cut_that_exceeds_the_change_buffer_writes_each_key_once() {
    const KEYS: i64 = 6_000;
    let mut harness = Harness::new(0);
    harness.flush_rows = u64::MAX;
    let query = "SELECT a.payer AS k, COUNT(b.payer) AS v FROM t a LEFT JOIN t b ON a.payer = b.payee GROUP BY a.payer";
    let upserts = format!("SELECT k, v FROM ({query}) AS g WHERE v < 2");
    harness.run(&format!("{SOURCE} CREATE MATERIALIZED VIEW result AS {upserts}")).unwrap();
    // Each round is one batch. The second deletes the odd keys, and leaves the even ones as they are.
    for (round, expected) in [(0, Some(1)), (1, None)] {
        let payers = (0..KEYS).filter(|payer| round == 0 || payer % 2 == 1);
        let rows = payers.map(|payer| json!({"payer": payer, "payee": payer}).to_string().into_bytes());
        let records = Vec::from_iter(rows.map(|row| Record { value: Some(row), ..Record::default() }));
        let (count, written) = (records.len(), changes(&harness).len());
        harness.topics.get_mut("t").unwrap().append(records, -1).unwrap();
        harness.settle().unwrap();
        let changes = changes(&harness).split_off(written);
        assert_eq!((changes.len(), BTreeMap::from_iter(changes.clone()).len()), (count, count));
        assert!(changes.iter().all(|(_, value)| *value == expected));
    }
}

#[test]
fn a_record_involves_only_the_partitions_that_it_reaches() {
    let mut harness = Harness::new(0);
    harness.ensure_topic("t", 32);
    let source = SOURCE.replace("partitions=3", "partitions=32");
    harness.run(&format!("{source} CREATE MATERIALIZED VIEW result AS {}", QUERIES[0].replace('$', "t"))).unwrap();
    let pipeline = harness.running[0].pipeline.clone();
    let internal = harness.topic_names().find(|name| name.contains("-partials")).unwrap().to_owned();
    let before = harness.records(&internal).len();
    harness.produce("t", transfers().remove(0)).unwrap();
    harness.wait(60_000).unwrap();
    let is_sequencer = |it: &Record| {
        Role { pipeline: pipeline.clone(), stage: Stage::Merge, partition: it.partition.unwrap() }.is_sequencer()
    };
    // Its row and the end of its step, the report, and the cut.
    assert_eq!(
        Vec::from_iter(harness.records(&internal)[before..].iter().map(is_sequencer)),
        [false, false, true, false]
    );
}

#[test]
fn all_partitions_of_a_view_have_the_same_current_time() {
    let query = "SELECT n % 1 AS k, SUM(x) AS v FROM (
        SELECT payer AS account, n, -amount AS x FROM t UNION ALL SELECT payee, n, amount FROM t
    ) AS u WHERE TO_TIMESTAMP(n * 60 + 30) > NOW() OR x = 0 GROUP BY 1";
    for seed in 0..tier::pick(12, 100) {
        let mut harness = Harness::new(0).with_seed(seed);
        (harness.lacks_cuts, harness.flush_rows) = (false, 1_000);
        harness.run(&format!("{SOURCE} CREATE MATERIALIZED VIEW result AS {query}")).unwrap();
        harness.produce_all("t", transfers()).unwrap();
        (0..ROWS_PER_PARTITION).for_each(|_| harness.wait(60_000).unwrap());
        assert_eq!(changes(&harness), [(0, Some(0)), (0, None)], "seed {seed}");
    }
}

#[test]
fn an_accepted_loss_releases_what_waits_for_the_lost_records() {
    let query = "SELECT s % 1 AS k, SUM(s) AS v FROM (SELECT SUM(amount) AS s FROM t GROUP BY payer) AS g GROUP BY 1";
    let transfer = |partition: i32, payer: i32| {
        let value = Some(json!({"payer": payer, "amount": 1}).to_string().into());
        Record { partition: Some(partition), value, ..Record::default() }
    };
    // Each partition of the internal topic in turn loses what the first transfers have sent to it.
    for lost in 0..2 * PARTITIONS + 1 {
        let mut harness = Harness::new(0);
        harness.run(&format!("{SOURCE} CREATE MATERIALIZED VIEW result AS {query}")).unwrap();
        let (pipeline, stages) = (harness.running[0].pipeline.number, &mut harness.running[0].stages);
        let Some(index) =
            stages.iter().position(|it| (it.role.stage, it.role.partition) == (Stage::Merge, lost as i32))
        else {
            continue;
        };
        let stage = stages.remove(index);
        let internal = harness.topic_names().find(|name| name.contains("-partials")).unwrap().to_owned();
        let len = harness.topics[&internal].logs[lost].items.len();
        harness.produce_all("t", (0..20).map(|payer| transfer(0, payer))).unwrap();
        harness.topics.get_mut(&internal).unwrap().logs[lost].items.truncate(len);
        harness.running[0].stages.push(stage);
        for log in harness.topics.values_mut().flat_map(|topic| &mut topic.logs) {
            log.items.push(Item::Control(Control::LossAccepted { pipeline }));
        }
        harness.settle().unwrap();
        for payer in 100..104 {
            let before = changes(&harness).last().and_then(|it| it.1).unwrap_or(0);
            harness.produce("t", transfer(1, payer)).unwrap();
            assert_eq!(changes(&harness).last(), Some(&(0, Some(before + 1))), "partition {lost}");
        }
    }
}

#[test]
fn windows_close_within_a_backlog() {
    let mut harness = Harness::new(0);
    (harness.flush_rows, harness.limits.defers_final_windows) = (10, true);
    let script = "CREATE STREAM t (k INT) WITH (kafka_topic='t', dialect='standard', partitions=1);
        CREATE TABLE result WITH (partitions=8) AS SELECT k, window_start, COUNT(*) AS v
        FROM TABLE(TUMBLE((SELECT k, k + 1 AS j, rowtime FROM t), DESCRIPTOR(rowtime), INTERVAL '1' SECOND))
        GROUP BY k, window_start, window_end";
    harness.run(script).unwrap();
    let record = |n: i64| Record { timestamp: n * 100, value: Some(br#"{"k":1}"#.to_vec()), ..Record::default() };
    harness.topics.get_mut("t").unwrap().append((0..100).map(record).collect(), -1).unwrap();
    let Item::Batch(batch) = harness.topics["t"].logs[0].items.last().unwrap().clone() else { panic!("no batch") };
    let (source, mut out) = (&mut harness.running[0].stages[0], Vec::new());
    source.operator.apply_to_end(&Entry::Batch(batch), &mut out).unwrap();
    // The sequencer has reports before any tick.
    assert!(out.iter().filter(|it| it.target == Target::Merge(8)).count() > 5, "{out:?}");
}
