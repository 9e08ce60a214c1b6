//! A pipeline keeps its state when it gets partitions, columns or aggregates, or is upgraded.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_client::Producer;
use leat_client::sql::Sql;
use leat_protocol::partitioner;
use serde_json::json;

use super::exactly_once::{CLOSE_WINDOWS_SQL, ROWS, STATEMENTS, check, send};
use super::killable::KillableBroker;
use super::{Fixture, expect_rows, read};
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};
use crate::topics::delete_records;

pub(super) const EVENTS: &str = "CREATE STREAM events (k STRING, v INT, t BIGINT)
    WITH (kafka_topic='events', value_format='JSON', timestamp='t', partitions=2);";
pub(super) const KEYS: usize = 24;

pub(super) fn insert_each_key(time_ms: i64) -> String {
    let rows = Vec::from_iter((0..KEYS).map(|key| format!("('k{key}', {key}, {time_ms})")));
    format!("INSERT INTO events VALUES {};", rows.join(", "))
}

fn rescale_sums(partitions: i64) -> String {
    let (_, query) = STATEMENTS.split_once("CREATE TABLE sums").expect("a table");
    format!("CREATE OR REPLACE TABLE sums WITH (partitions={partitions}) {query}")
}

async fn partitions_of(sql: &mut Sql, prefix: &str) -> Vec<i64> {
    let topics = Fixture::rows_of(sql, "SHOW TOPICS;").await;
    let topics = topics.iter().filter(|row| row[0].as_str().is_some_and(|name| name.starts_with(prefix)));
    topics.filter_map(|row| row[1].as_i64()).collect()
}

/// Starts a statement, and returns when its savepoint has this state, or it has ended.
async fn run_until_savepoint(sql: &Sql, statement: String, state: &str) {
    let (mut session, mut observer) = (sql.clone(), sql.clone());
    let running = tokio::spawn(async move { session.execute(&statement).await });
    while !running.is_finished()
        && Fixture::rows_of(&mut observer, "SHOW SAVEPOINTS;").await.iter().all(|it| it[3] != state)
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rescaled_table_has_each_row_in_the_partition_of_its_key_for_all_readers() {
    if skip_unless_leat("a_rescaled_table_has_each_row_in_the_partition_of_its_key_for_all_readers") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let counts = |name: &str, partitions: i32| {
        format!(
            "CREATE OR REPLACE TABLE {name} WITH (partitions={partitions}) AS SELECT k, COUNT(*) AS n FROM events GROUP BY k"
        )
    };
    let reader = |name: &str| format!("CREATE TABLE {name} AS SELECT n, COUNT(*) AS c FROM counts GROUP BY n;");
    fixture.execute(&format!("{EVENTS} {}; {} {}", counts("counts", 2), reader("older"), insert_each_key(9_000))).await;
    expect_rows(&fixture.sql, "SELECT n, c FROM older;", json!([[1, KEYS]])).await;
    fixture.execute(&counts("counts", 5)).await;
    // The sequencer has the sixth.
    assert_eq!(partitions_of(&mut fixture.sql, "counts-partials").await, [6]);
    assert!(partitions_of(&mut fixture.sql, "counts-savepoint").await.is_empty());
    read(&fixture.broker.bootstrap(), "counts", |records| {
        let newest = BTreeMap::from_iter(records.iter().map(|it| ((it.partition, &it.key), it)));
        let rows = newest.values().filter(|it| it.value.is_some());
        rows.map(|it| partitioner::for_key(it.key.as_ref().expect("a key"), 5) as i32 == it.partition).eq([true; KEYS])
    })
    .await;
    // These updates have an earlier time than the rows that have moved.
    fixture.execute(&insert_each_key(1_000)).await;
    expect_rows(&fixture.sql, "SELECT n FROM counts;", json!(vec![[2]; KEYS])).await;
    fixture.execute(&reader("newer")).await;
    for name in ["older", "newer"] {
        expect_rows(&fixture.sql, &format!("SELECT n, c FROM {name} WHERE c > 0;"), json!([[2, KEYS]])).await;
    }
    let response = fixture.execute(&counts("counts", 1)).await.concat();
    assert!(response.contains("partitions=1 is ignored") && response.contains("SAVEPOINT"), "{response}");
    let fewer = counts("fewer", 1);
    fixture
        .execute(&format!("SAVEPOINT counts 's'; {fewer} START FROM SAVEPOINT 's'; {}", insert_each_key(9_000)))
        .await;
    expect_rows(&fixture.sql, "SELECT n FROM fewer;", json!(vec![[3]; KEYS])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rescaling_leaves_no_old_rows_of_open_windows_or_of_rules_version_2() {
    if skip_unless_leat("rescaling_leaves_no_old_rows_of_open_windows_or_of_rules_version_2") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{EVENTS} {}", insert_each_key(1_000))).await;
    let window = "WINDOW TUMBLING (SIZE 1 HOUR)";
    let tables = [("a", 3, window), ("b", 2, window), ("c", 2, "")];
    for (name, rules, window) in tables {
        let query = format!("AS SELECT v, k, COUNT(*) AS n FROM events {window} GROUP BY k, v EMIT CHANGES;");
        fixture.execute(&format!("SET 'rules'='{rules}'; CREATE TABLE {name} {query}")).await;
        expect_rows(&fixture.sql, &format!("SELECT n FROM {name};"), json!(vec![[1]; KEYS])).await;
        let response = fixture.execute(&format!("CREATE OR REPLACE TABLE {name} WITH (partitions=3) {query}")).await;
        assert!(response.concat().contains("now has 3 partitions"), "{response:?}");
    }
    fixture.execute(&insert_each_key(1_000)).await;
    for (name, ..) in tables {
        read(&fixture.broker.bootstrap(), name, |records| {
            let newest = BTreeMap::from_iter(records.iter().map(|it| ((it.partition, &it.key), it.value.as_deref())));
            newest.into_values().flatten().eq([&br#"{"n":2}"#[..]; KEYS])
        })
        .await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_during_a_migration_changes_no_result_and_repeats_none() {
    if skip_unless_leat("kill_9_during_a_migration_changes_no_result_and_repeats_none") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    broker.sql.execute(STATEMENTS).await.expect("a pipeline");
    for (round, (state, delay_ms)) in (0..).zip([("being taken", 0), ("whole", 0), ("whole", 60)]) {
        send(&broker.producer, round * ROWS / 4..(round + 1) * ROWS / 4).await;
        expect_rows(&broker.sql, "SHOW SAVEPOINTS;", json!([])).await;
        run_until_savepoint(&broker.sql, rescale_sums(4 + round), state).await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        broker.kill();
    }
    expect_rows(&broker.sql, "SHOW SAVEPOINTS;", json!([])).await;
    let statement = rescale_sums(7);
    let (rescaled, ()) = tokio::join!(broker.sql.execute(&statement), send(&broker.producer, ROWS * 3 / 4..ROWS));
    rescaled.expect("a migration");
    assert_eq!(partitions_of(&mut broker.sql, "sums").await[0], 7);
    broker.sql.execute(CLOSE_WINDOWS_SQL).await.expect("the watermark advances");
    check(&broker.bootstrap).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_brokers_end_the_migration_of_one_that_dies() {
    if skip_unless_leat("other_brokers_end_the_migration_of_one_that_dies") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let (bootstrap, mut sql) = (cluster.bootstrap(), Sql::new(cluster.http_address(2)));
    sql.execute(STATEMENTS).await.expect("a pipeline");
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    send(&producer, 0..ROWS / 3).await;
    sql.execute(&rescale_sums(4)).await.expect("a migration");
    send(&producer, ROWS / 3..ROWS / 2).await;
    run_until_savepoint(&Sql::new(cluster.http_address(1)), rescale_sums(5), "whole").await;
    cluster.kill(1);
    send(&producer, ROWS / 2..ROWS).await;
    wait_until_async("the watermark advances", async || sql.execute(CLOSE_WINDOWS_SQL).await).await;
    check(&bootstrap).await;
    expect_rows(&sql, "SHOW SAVEPOINTS;", json!([])).await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_column_reaches_the_readers_of_a_stream_and_a_new_aggregate() {
    if skip_unless_leat("an_added_column_reaches_the_readers_of_a_stream_and_a_new_aggregate") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let create = format!(
        "{EVENTS} CREATE TABLE names (id STRING PRIMARY KEY, name STRING) WITH (kafka_topic='names', value_format='JSON', partitions=1);
         INSERT INTO names VALUES ('a', 'ann');
         CREATE STREAM copied WITH (value_format='AVRO') AS SELECT * FROM events;
         CREATE STREAM chained AS SELECT * FROM copied;
         CREATE STREAM joined AS SELECT * FROM events e JOIN names n ON e.k = n.id;
         CREATE TABLE counts AS SELECT k, COUNT(*) AS n FROM chained GROUP BY k;
         INSERT INTO events VALUES ('a', 1, 1);"
    );
    broker.sql.execute(&create).await.expect("pipelines");
    let change = "ALTER STREAM events ADD COLUMN w INT, ADD COLUMN m MAP<STRING, INT>; ALTER TABLE names ADD (age INT);
        CREATE OR REPLACE TABLE counts AS SELECT k, COUNT(*) AS n, SUM(w) AS total FROM chained GROUP BY k;";
    let response = broker.sql.execute(change).await.expect("new columns").concat();
    assert!(response.contains("have null for") && response.contains("covers only the rows that arrive"), "{response}");
    broker.kill();
    expect_rows(&broker.sql, "SELECT v FROM events;", json!([[1]])).await;
    broker.sql.execute("INSERT INTO events (k, v, t, w) VALUES ('a', 2, 2, 7);").await.expect("a row");
    expect_rows(&broker.sql, "SELECT n, total FROM counts;", json!([[2, 7]])).await;
    expect_rows(&broker.sql, "SELECT e_v, e_w, n_name FROM joined;", json!([[1, null, "ann"], [2, 7, "ann"]])).await;
    for (change, reason) in
        [("copied ADD x INT", "its query"), ("events ADD x INT KEY", "key"), ("events ADD w INT", "'w'")]
    {
        let error = broker.sql.execute(&format!("ALTER STREAM {change};")).await.expect_err(change).to_string();
        assert!(error.contains(reason), "{error}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_column_disturbs_no_insert_no_reader_and_no_field_number() {
    if skip_unless_leat("a_new_column_disturbs_no_insert_no_reader_and_no_field_number") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let counts = |more: &str| {
        let query = format!("SELECT k, {more} COUNT(*) AS n FROM copies GROUP BY k");
        format!("CREATE OR REPLACE TABLE counts WITH (value_format='PROTOBUF') AS {query};")
    };
    let create = [
        EVENTS,
        &EVENTS.replace("events", "copies"),
        "INSERT INTO copies SELECT * FROM events; CREATE STREAM csv WITH (value_format='DELIMITED') AS SELECT * FROM events;",
        &counts(""),
        "CREATE TABLE sizes AS SELECT n, COUNT(*) AS c FROM counts GROUP BY n; INSERT INTO events VALUES ('a', 1, 1);",
    ];
    fixture.execute(&create.concat()).await;
    let error =
        fixture.sql.execute("ALTER STREAM events ADD w INT;").await.expect_err("unreadable results").to_string();
    assert!(error.contains("topic csv identifies fields by position"), "{error}");
    fixture.execute("DROP STREAM csv;").await;
    let change =
        "ALTER STREAM copies ADD w INT; ALTER STREAM copies ADD x INT; ALTER STREAM events ADD (w INT, x INT);";
    let response = fixture.execute(change).await.concat();
    assert!(response.contains("keeps writing its old columns"), "{response}");
    let renamed = counts("").replace("AS n", "AS other");
    fixture.sql.execute(&renamed).await.expect_err("sizes reads n");
    fixture.execute(&format!("{} INSERT INTO events VALUES ('a', 2, 2, 7, 0);", counts("MAX(w) AS m,"))).await;
    expect_rows(&fixture.sql, "SELECT n, c FROM sizes WHERE c > 0;", json!([[2, 1]])).await;
    expect_rows(&fixture.sql, "SELECT m, n FROM counts;", json!([[7, 2]])).await;
    // Field 1 is still `n`.
    let has_fields = |value: &[u8]| value.ends_with(&[8, 2, 16, 7]);
    read(&fixture.broker.bootstrap(), "counts", |all| all.iter().any(|it| it.value.as_deref().is_some_and(has_fields)))
        .await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_converts_the_state_of_a_linear_join() {
    if skip_unless_leat("upgrade_converts_the_state_of_a_linear_join") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let join = |more: &str| {
        format!(
            "CREATE OR REPLACE STREAM joined AS SELECT k, v, name{more} FROM events JOIN names ON events.k = names.id;"
        )
    };
    let names = "CREATE TABLE names (id STRING PRIMARY KEY, name STRING) WITH (kafka_topic='names', value_format='JSON', partitions=3);
        INSERT INTO names VALUES ('a', 'ann'); INSERT INTO events VALUES ('a', 1, 1);";
    fixture.execute(&format!("DEFINE released_plans = 'true'; SET 'rules'='2'; {EVENTS} {names} {}", join(""))).await;
    let error = fixture.sql.execute(&join(", t")).await.expect_err("a linear state").to_string();
    assert!(error.contains("UPGRADE joined"), "{error}");
    let response = fixture.execute("UPGRADE joined;").await.concat();
    assert!(response.contains("runs as a graph"), "{response}");
    fixture.execute(&format!("{} INSERT INTO events VALUES ('a', 2, 2);", join(", t"))).await;
    expect_rows(&fixture.sql, "SELECT v, name, t FROM joined EMIT CHANGES;", json!([[1, "ann", null], [2, "ann", 2]]))
        .await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recomputed_table_has_no_rows_of_its_old_statement() {
    if skip_unless_leat("a_recomputed_table_has_no_rows_of_its_old_statement") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let query = "AS SELECT k, COUNT(*) AS n FROM events";
    fixture.execute(&format!("{EVENTS} {} CREATE TABLE counts {query} GROUP BY k;", insert_each_key(1_000))).await;
    expect_rows(&fixture.sql, "SELECT n FROM counts;", json!(vec![[1]; KEYS])).await;
    let replace = "CREATE OR REPLACE TABLE counts WITH (partitions=3)";
    fixture.execute(&format!("{replace} {query} WHERE v < 2 GROUP BY k START FROM EARLIEST;")).await;
    expect_rows(&fixture.sql, "SELECT k FROM counts;", json!([["k0"], ["k1"]])).await;
    assert_eq!(partitions_of(&mut fixture.sql, "counts").await[0], 3);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_ends_although_its_topics_cannot_be_deleted() {
    if skip_unless_leat("a_migration_ends_although_its_topics_cannot_be_deleted") {
        return;
    }
    let mut broker = KillableBroker::start(&["delete.topic.enable=false"]).await;
    broker.sql.execute(STATEMENTS).await.expect("a pipeline");
    let response = broker.sql.execute(&rescale_sums(4)).await.expect("a migration").concat();
    assert!(response.contains("delete.topic.enable=false"), "{response}");
    expect_rows(&broker.sql, "SHOW SAVEPOINTS;", json!([])).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_savepoint_that_waits_for_a_migration_has_the_state_of_the_successor() {
    if skip_unless_leat("a_savepoint_that_waits_for_a_migration_has_the_state_of_the_successor") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let query =
        |partitions| format!("WITH (partitions={partitions}) AS SELECT k, COUNT(*) AS n FROM events GROUP BY k");
    fixture.execute(&format!("{EVENTS} CREATE TABLE counts {}; {}", query(1), insert_each_key(1_000))).await;
    let (mut session, rescale) = (fixture.sql.clone(), format!("CREATE OR REPLACE TABLE counts {};", query(3)));
    let migration = tokio::spawn(async move { session.execute(&rescale).await });
    while !migration.is_finished() && fixture.rows("SHOW SAVEPOINTS;").await.is_empty() {}
    fixture.execute("SAVEPOINT counts 's';").await;
    migration.await.expect("no panic").expect("a migration");
    let restore = format!("CREATE TABLE copy {} START FROM SAVEPOINT 's';", query(3));
    fixture.execute(&format!("{restore} {}", insert_each_key(2_000))).await;
    expect_rows(&fixture.sql, "SELECT n FROM copy;", json!(vec![[2]; KEYS])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_stops_if_its_savepoint_has_lost_records() {
    if skip_unless_leat("a_pipeline_stops_if_its_savepoint_has_lost_records") {
        return;
    }
    let cluster = Cluster::start(2, &["default.replication.factor=1"]);
    let mut sql = Sql::new(cluster.http_address(1));
    let query = "WITH (partitions=1) AS SELECT k, COUNT(*) AS n FROM events GROUP BY k";
    let create = format!("{EVENTS} CREATE TABLE counts {query}; {} SAVEPOINT counts 's';", insert_each_key(1_000));
    sql.execute(&create).await.expect("a savepoint");
    cluster.cli(1, "cluster move events --replicas 1 --execute").ok();
    cluster.cli(2, "cluster move counts-savepoint-s --replicas 2 --execute").ok();
    wait_until_async("a deletion", async || delete_records(&mut cluster.connect(2), "counts-savepoint-s", -1)).await;
    // The statement waits for the restore.
    let (mut session, restore) = (sql.clone(), format!("CREATE TABLE copy {query} START FROM SAVEPOINT 's';"));
    let restoring = tokio::spawn(async move { session.execute(&restore).await });
    let cause = "savepoint s has lost records";
    let is_source_stopped = |line: &str| line.contains("events-0") && line.contains(cause);
    wait_until_async("a stage without a replica stops", async || cluster.log(1).lines().any(is_source_stopped)).await;
    wait_until_async("the pipeline stops", async || {
        let shown = format!("{:?}", Fixture::rows_of(&mut sql, "SHOW PIPELINES;").await);
        shown.contains(cause).then_some(()).ok_or(shown)
    })
    .await;
    restoring.abort();
}
