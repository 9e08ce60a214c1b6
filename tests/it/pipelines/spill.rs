//! State that is mostly spilled to disk gives the same results as state in memory, even if the disk
//! corrupts it.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;

use leat_client::{ConsumerRecord, ProducerRecord};
use serde_json::Value as Json;

use super::{Fixture, fold, read};
use crate::harness::{skip_unless_leat, wait_until_async};

const ROWS: i64 = 8_000;

/// A broker's spill files: the unnamed files in its directory that it has open.
fn spill_files(Fixture { broker, directory, .. }: &Fixture) -> Vec<File> {
    let open =
        std::fs::read_dir(format!("/proc/{}/fd", broker.process_id())).expect("open files").filter_map(|entry| {
            let path = entry.expect("an open file").path();
            let name = std::fs::read_link(&path).ok()?;
            let is_spilled = name.starts_with(directory) && name.to_string_lossy().ends_with("(deleted)");
            is_spilled.then(|| OpenOptions::new().write(true).open(path).ok()).flatten()
        });
    open.filter(|file| file.metadata().expect("a file").len() > 0).collect()
}

const CALLERS: i64 = 700;

async fn fixture(memory_bytes: &str) -> Fixture {
    let mut fixture = Fixture::with(&[("leat.pipeline.memory.bytes", memory_bytes)]).await;
    fixture
        .execute(
            "CREATE STREAM calls (who VARCHAR, s BIGINT, at BIGINT)
                 WITH (kafka_topic='calls', value_format='JSON', partitions=2, timestamp='at', idle='never', future='never');
             CREATE TABLE names (who VARCHAR PRIMARY KEY, name VARCHAR) WITH (kafka_topic='names', value_format='JSON', partitions=2);",
        )
        .await;
    fixture
}

/// Sends rows that are minutes out of order, in chunks. After each chunk, waits until each of
/// `count_queries` has counted it.
async fn feed(fixture: &mut Fixture, count_queries: &[&str]) {
    for first in (0..ROWS).step_by(500) {
        let mut deliveries = Vec::new();
        for row in first..first + 500 {
            let at = 1_700_000_000_000 + row * 100 - row * 7_919 % 300_000;
            let value = format!(r#"{{"who":"caller-{}","s":{row},"at":{at}}}"#, row * 31 % CALLERS);
            let record = ProducerRecord::to("calls").partition(i32::try_from(row % 2).expect("small")).value(value);
            deliveries.push(fixture.producer.send(record).await.expect("buffer space"));
        }
        for delivery in deliveries {
            delivery.await.expect("an acknowledgement");
        }
        for count in count_queries {
            wait_until_async("the rows are counted", async || {
                fixture.rows(count).await.iter().filter_map(|row| row[0].as_i64()).sum::<i64>() >= first + 500
            })
            .await;
        }
    }
}

/// Returns all windows and sessions. `inspect` gets the spill files after the last row, before the
/// windows close.
async fn results(memory_bytes: &str, inspect: impl FnOnce(&[File])) -> [BTreeMap<String, Json>; 2] {
    let mut bench = fixture(memory_bytes).await;
    bench
        .execute(
            "CREATE TABLE minutes AS SELECT who, COUNT(*) AS n, SUM(s) AS s FROM calls
                 WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 DAY) GROUP BY who EMIT FINAL;
             CREATE TABLE talks AS SELECT who, COUNT(*) AS n, SUM(s) AS s FROM calls
                 WINDOW SESSION (20 SECONDS, GRACE PERIOD 1 DAY) GROUP BY who EMIT FINAL;",
        )
        .await;
    let counts =
        ["minutes", "talks"].map(|table| format!("SELECT applied FROM {table}$counts WHERE stage = 'source';"));
    feed(&mut bench, &counts.each_ref().map(String::as_str)).await;
    inspect(&spill_files(&bench));
    bench.execute("ADVANCE calls TO TIMESTAMP '2033-01-01 00:00:00';").await;
    let rows = |records: &[ConsumerRecord]| {
        fold(records).values().map(|value| value["n"].as_i64().expect("a number")).sum::<i64>()
    };
    let bootstrap = bench.broker.bootstrap();
    let mut results = [BTreeMap::new(), BTreeMap::new()];
    for (table, results) in ["minutes", "talks"].into_iter().zip(&mut results) {
        let records = read(&bootstrap, table, |records| rows(records) >= ROWS).await;
        *results = fold(&records);
        assert_eq!((results.len(), rows(&records)), (records.len(), ROWS), "{table}: each once, with every row");
    }
    bench.stop();
    results
}

/// Gives a name to every second caller, starting with `first`.
async fn name_callers(fixture: &Fixture, first: i64) {
    for caller in (first..CALLERS).step_by(2) {
        let (who, value) = (format!("caller-{caller}"), format!(r#"{{"name":"{}"}}"#, caller.to_string().repeat(50)));
        let record = ProducerRecord::to("names").key(who).value(value);
        fixture.producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    }
}

/// The results of a join and of `OVER` for each row, keyed by row number.
async fn keyed_results(memory_bytes: &str, inspect: impl FnOnce(&[File])) -> [BTreeMap<i64, Json>; 2] {
    let mut bench = fixture(memory_bytes).await;
    name_callers(&bench, 0).await;
    bench
        .execute(
            "CREATE STREAM so_far AS SELECT who, s, SUM(s) OVER w AS sum, LAG(s, 3) OVER w AS third FROM calls
                 WINDOW w AS (PARTITION BY who ORDER BY ROWTIME ROWS 5 PRECEDING GRACE PERIOD 10 MINUTES);
             CREATE STREAM named AS SELECT c.who, s, name FROM calls c JOIN names WAIT 1 DAY ON c.who = names.who;",
        )
        .await;
    let counts = ["so_far", "named"].map(|stream| format!("SELECT rows FROM {stream}$counts WHERE stage = 'merge';"));
    feed(&mut bench, &counts.each_ref().map(String::as_str)).await;
    inspect(&spill_files(&bench));
    // Half of the rows have been waiting for these names.
    name_callers(&bench, 1).await;
    let bootstrap = bench.broker.bootstrap();
    let row_count = usize::try_from(ROWS).expect("small");
    let mut results = [BTreeMap::new(), BTreeMap::new()];
    for (stream, results) in ["named", "so_far"].into_iter().zip(&mut results) {
        let records = read(&bootstrap, stream, |records| records.len() >= row_count).await;
        let value = |record: &ConsumerRecord| -> Json {
            serde_json::from_slice(record.value.as_ref().expect("a value")).expect("JSON")
        };
        *results = records.iter().map(value).map(|row| (row["s"].as_i64().expect("a number"), row)).collect();
        assert_eq!((results.len(), records.len()), (row_count, row_count), "{stream}: each once");
        bench.execute("ADVANCE calls TO TIMESTAMP '2033-01-01 00:00:00';").await;
    }
    bench.stop();
    results
}

/// The smallest allowed memory limit.
const MIN_MEMORY: &str = "65536";
const AMPLE_MEMORY: &str = "1000000000";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spilling_changes_no_result() {
    if skip_unless_leat("spilling_changes_no_result") {
        return;
    }
    let expected =
        results(AMPLE_MEMORY, |files| assert!(files.is_empty(), "nothing is spilled with enough memory")).await;
    // At least one spill file for each of the two tables in each of the two partitions.
    assert_eq!(results(MIN_MEMORY, |files| assert!(files.len() >= 4, "{files:?}")).await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spilling_by_key_changes_no_result() {
    if skip_unless_leat("spilling_by_key_changes_no_result") {
        return;
    }
    let expected =
        keyed_results(AMPLE_MEMORY, |files| assert!(files.is_empty(), "nothing is spilled with enough memory")).await;
    // At least one spill file for the join in each partition. The state of `OVER` may all be back
    // in memory at that moment, since its event time advances.
    assert_eq!(keyed_results(MIN_MEMORY, |files| assert!(files.len() >= 2, "{files:?}")).await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_spilled_state_is_rebuilt_from_the_log() {
    if skip_unless_leat("corrupt_spilled_state_is_rebuilt_from_the_log") {
        return;
    }
    let expected = results(AMPLE_MEMORY, |_| {}).await;
    let corrupt = |files: &[File]| {
        assert!(!files.is_empty());
        for file in files {
            let len = usize::try_from(file.metadata().expect("a file").len()).expect("small");
            file.write_all_at(&vec![0xa5; len], 0).expect("a corrupted file");
        }
    };
    assert_eq!(results(MIN_MEMORY, corrupt).await, expected);
}
