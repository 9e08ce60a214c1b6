//! No row is dropped silently: the row outcome counts add up, even across crashes.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_client::sql::{Event, Sql};
use leat_client::{ConsumerRecord, ProducerRecord};
use serde_json::Value as Json;

use super::killable::KillableBroker;
use super::{read, text};
use crate::harness::{skip_unless_leat, wait_until_async};

const PARTITIONS: i64 = 3;
const ROUNDS: i64 = 4;
const ROWS: i64 = 4_000;

const STATEMENTS: &str = "
    CREATE STREAM steps (k VARCHAR, v BIGINT, t BIGINT)
      WITH (kafka_topic='steps', value_format='JSON', timestamp='t', partitions=3, idle='never');
    CREATE TABLE walked AS SELECT k, COUNT(*) AS n FROM steps WHERE v % 5 <> 0
      WINDOW HOPPING (SIZE 2 SECONDS, ADVANCE BY 1 SECOND, GRACE PERIOD 500 MILLISECONDS) GROUP BY k EMIT FINAL;
    CREATE STREAM paced AS SELECT k, v, COUNT(*) OVER (PARTITION BY k ORDER BY t ROWS 3 PRECEDING) AS n FROM steps EMIT CHANGES;";

/// The record for a row number: its value and, if that parses, its key, number and event time. Some
/// records are malformed, some have no key, and some are so far behind that they are late for some
/// or all windows.
fn record(row: i64) -> (String, Option<(Option<String>, i64, i64)>) {
    if row % 97 == 0 {
        return ("{".to_owned(), None);
    }
    let key = (row % 41 != 0).then(|| format!("k{}", row % 7));
    let lateness_ms = if row % 11 == 0 { row * 7_919 % 6_000 } else { 0 };
    let time = 1_700_000_000_000 + row * 10 - lateness_ms;
    let field = key.as_ref().map_or("null".to_owned(), |key| format!(r#""{key}""#));
    (format!(r#"{{"k":{field},"v":{row},"t":{time}}}"#), Some((key, row, time)))
}

/// The expected counts of both pipelines over all partitions, computed from the definitions.
fn expected() -> [BTreeMap<&'static str, i64>; 2] {
    let mut counts = [const { BTreeMap::new() }; 2];
    let mut watermarks = [i64::MIN; PARTITIONS as usize];
    for row in 0..ROWS {
        let [walked, paced] = &mut counts;
        let mut count_in_both =
            |outcome: &'static str| [&mut *walked, &mut *paced].map(|totals| *totals.entry(outcome).or_insert(0) += 1);
        count_in_both("rows");
        let Some((key, v, time)) = record(row).1 else {
            count_in_both("rejected");
            continue;
        };
        let watermark = &mut watermarks[usize::try_from(row % PARTITIONS).expect("small")];
        let add =
            |totals: &mut BTreeMap<&'static str, i64>, outcome, count| *totals.entry(outcome).or_insert(0) += count;
        if key.is_none() || v % 5 == 0 {
            add(walked, "filtered", 1);
        } else {
            let starts = [time.div_euclid(1_000) * 1_000, time.div_euclid(1_000) * 1_000 - 1_000];
            let late = starts.iter().filter(|&&start| start + 2_000 + 500 <= *watermark).count() as i64;
            add(walked, "assigned", 2);
            add(walked, "window_late", late);
            add(walked, if late == 2 { "late" } else { "applied" }, 1);
        }
        if key.is_none() {
            add(paced, "filtered", 1);
        } else {
            let is_late = i64::from(time < *watermark);
            add(paced, "assigned", 1);
            add(paced, "window_late", is_late);
            add(paced, if is_late == 1 { "late" } else { "applied" }, 1);
        }
        *watermark = (*watermark).max(time);
    }
    counts
}

/// The counts of a pipeline's stage, summed over all partitions.
async fn stage_counts(sql: &mut Sql, pipeline: &str, stage: &str) -> BTreeMap<String, i64> {
    let mut events =
        sql.run(&format!("SELECT * FROM {pipeline}$counts WHERE stage = '{stage}';")).await.expect("counts");
    let (mut names, mut sums): (Vec<String>, BTreeMap<String, i64>) = (Vec::new(), BTreeMap::new());
    while let Some(event) = events.next().await.expect("an event") {
        match event {
            Event::Columns(columns) => names = columns.into_iter().map(|column| column.name).collect(),
            Event::Row(row) => {
                for (name, value) in names.iter().zip(&row).skip(2) {
                    *sums.entry(name.clone()).or_insert(0) += value.as_i64().unwrap_or(0);
                }
            }
            _ => {}
        }
    }
    sums
}

/// Waits until a pipeline has processed `rows` rows and closed all windows, checks that its counts
/// add up, and returns those of the source stage.
pub(super) async fn assert_counts_add_up(sql: &mut Sql, pipeline: &str, rows: i64) -> BTreeMap<String, i64> {
    let (source, merge) = wait_until_async(&format!("{pipeline} has counted {rows} rows"), async || {
        let source = stage_counts(sql, pipeline, "source").await;
        let merge = stage_counts(sql, pipeline, "merge").await;
        let count_of = |counts: &BTreeMap<String, i64>, outcome: &str| counts.get(outcome).copied().unwrap_or(0);
        let expected_closed = count_of(&source, "assigned") - count_of(&source, "window_late");
        if count_of(&source, "rows") == rows && count_of(&merge, "closed") == expected_closed {
            Ok((source, merge))
        } else {
            Err((source, merge))
        }
    })
    .await;
    assert_eq!(source["rows"], source["applied"] + source["late"] + source["filtered"] + source["rejected"]);
    assert_eq!(merge["rows"], source["applied"]);
    assert_eq!(source["assigned"], merge["aggregated"] + source["window_late"]);
    assert_eq!(merge["aggregated"], merge["closed"]);
    source
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_outcomes_add_up_under_kill_9() {
    if skip_unless_leat("row_outcomes_add_up_under_kill_9") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    broker.sql.execute(STATEMENTS).await.expect("two pipelines");
    for round in 0..ROUNDS {
        let mut deliveries = Vec::new();
        for row in round * ROWS / ROUNDS..(round + 1) * ROWS / ROUNDS {
            let partition = i32::try_from(row % PARTITIONS).expect("small");
            let sent = ProducerRecord::to("steps").partition(partition).value(record(row).0);
            deliveries.push(broker.producer.send(sent).await.expect("buffer space"));
        }
        for delivery in deliveries {
            delivery.await.expect("an acknowledgement");
        }
        tokio::time::sleep(Duration::from_millis(u64::try_from(round * 61 % 170).expect("small"))).await;
        broker.kill();
    }
    broker.sql.execute("ADVANCE steps TO TIMESTAMP '2033-01-01 00:00:00';").await.expect("the watermark advances");
    for (pipeline, expected_value) in ["walked", "paced"].into_iter().zip(expected()) {
        let expected_count = |outcome: &str| expected_value.get(outcome).copied().unwrap_or(0);
        let source = assert_counts_add_up(&mut broker.sql, pipeline, ROWS).await;
        for outcome in ["rows", "applied", "late", "filtered", "rejected", "assigned", "window_late"] {
            assert_eq!(source[outcome], expected_count(outcome), "{pipeline}: {outcome}");
        }
        assert!(
            expected_count("late") > 0 && expected_count("filtered") > 0 && expected_count("rejected") > 0,
            "{expected_value:?}"
        );
        // The counts match the side output topics.
        for (topic, outcome) in [(format!("{pipeline}-rejected"), "rejected"), (format!("{pipeline}-late"), "late")] {
            let min_records = usize::try_from(expected_count(outcome)).expect("small");
            let records = read(&broker.bootstrap, &topic, |records| records.len() >= min_records).await;
            assert!(
                outcome == "late" || records.len() == min_records,
                "{topic}: {} and not {min_records}",
                records.len()
            );
        }
    }
    let n = |value: &str| serde_json::from_str::<Json>(value).expect("JSON")["n"].as_i64().expect("a number");
    let sum = |records: &[ConsumerRecord]| records.iter().map(|record| n(&text(record.value.as_ref()))).sum::<i64>();
    let expected_value = expected()[0]["assigned"] - expected()[0]["window_late"];
    let records = read(&broker.bootstrap, "walked", |records| sum(records) >= expected_value).await;
    assert_eq!(sum(&records), expected_value, "each row in each of its windows, once");
    broker.stop().await;
}
