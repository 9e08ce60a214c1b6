//! A graph with several scans and exchange stages: its results and counts hold across kill -9, a
//! replacement and a savepoint.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::killable::KillableBroker;
use super::{Fixture, expect_rows, kafka, upsert_kafka};
use crate::harness::{skip_unless_leat, wait_until_async};
use crate::http::get;

const CUSTOMERS: i64 = 40;
const ROUND_ORDERS: i64 = 400;

fn sources() -> String {
    format!(
        "CREATE TABLE orders (customer BIGINT, amount BIGINT) {};
         CREATE TABLE customers (id BIGINT, region STRING, PRIMARY KEY (id) NOT ENFORCED) {};
         CREATE VIEW totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer;",
        kafka("orders", 3),
        upsert_kafka("customers", 2)
    )
}

fn by_region(more_columns: &str) -> String {
    format!(
        "SELECT c.region, SUM(t.total) AS total, COUNT(*) AS buyers{more_columns}
         FROM totals t JOIN customers c ON t.customer = c.id GROUP BY c.region"
    )
}

/// In each round every customer moves to another region, or is deleted.
fn region(customer: i64, round: i64) -> Option<String> {
    ((customer + round) % 7 != 0).then(|| format!("r{}", (customer + round) % 5))
}

fn order(number: i64) -> (i64, i64) {
    (number * 31 % CUSTOMERS, number % 97)
}

async fn send_round(producer: &Producer, round: i64) {
    let orders = (round * ROUND_ORDERS..(round + 1) * ROUND_ORDERS).map(|number| {
        let (customer, amount) = order(number);
        let value = json!({ "customer": customer, "amount": amount }).to_string();
        ProducerRecord::to("orders").partition(i32::try_from(number % 3).expect("small")).value(value)
    });
    let customers = (0..CUSTOMERS).map(|id| {
        let record = ProducerRecord::to("customers").key(json!({ "id": id }).to_string());
        match region(id, round) {
            Some(region) => record.value(json!({ "id": id, "region": region }).to_string()),
            None => record,
        }
    });
    let mut deliveries = Vec::new();
    for record in orders.chain(customers) {
        deliveries.push(producer.send(record).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

/// The rows of [`by_region`] after some rounds.
fn expected(rounds: Range<i64>) -> Json {
    let mut regions: BTreeMap<String, (i64, BTreeSet<i64>)> = BTreeMap::new();
    for (customer, amount) in (rounds.start * ROUND_ORDERS..rounds.end * ROUND_ORDERS).map(order) {
        if let Some(region) = region(customer, rounds.end - 1) {
            let (total, buyers) = regions.entry(region).or_default();
            *total += amount;
            buyers.insert(customer);
        }
    }
    regions.iter().map(|(region, (total, buyers))| json!([region, total, buyers.len()])).collect()
}

/// Checks that every row that an operator has sent was received, and that a join accounts for all.
async fn assert_rows_are_conserved(sql: &mut Sql, pipeline: &str) {
    let columns = "node, operator, input_node, added_in, retracted_in, added_out, retracted_out, \
                   kept + freed + cancelled + late + filtered";
    let rows = Fixture::rows_of(sql, &format!("SELECT {columns} FROM {pipeline}$operators;")).await;
    let sum = |is_selected: &dyn Fn(&[Json]) -> bool, column: usize| -> i64 {
        rows.iter().filter(|row| is_selected(row)).filter_map(|row| row[column].as_i64()).sum()
    };
    for edge in rows.iter().filter(|row| !row[2].is_null()) {
        let (is_edge, is_sender) =
            (|row: &[Json]| row[0] == edge[0] && row[2] == edge[2], |row: &[Json]| row[0] == edge[2]);
        assert_eq!([3, 4].map(|it| sum(&is_edge, it)), [5, 6].map(|it| sum(&is_sender, it)), "{edge:?} in {rows:?}");
        assert!(edge[1] != "join" || sum(&is_edge, 3) == sum(&is_edge, 7), "{edge:?} in {rows:?}");
    }
    assert!(sum(&|row| row[1] == "join", 4) > 0, "the join has received retractions: {rows:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graph_keeps_its_results_across_kill_9_a_replacement_and_a_savepoint() {
    if skip_unless_leat("a_graph_keeps_its_results_across_kill_9_a_replacement_and_a_savepoint") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    broker.sql.set("wait", "60 s");
    broker.sql.execute(&format!("{} CREATE TABLE regions AS {};", sources(), by_region(""))).await.expect("a graph");
    send_round(&broker.producer, 0).await;
    broker.kill();
    send_round(&broker.producer, 1).await;
    broker.sql.execute("SAVEPOINT regions 'two';").await.expect("a savepoint");

    let incompatible = format!("CREATE OR REPLACE TABLE regions AS {};", by_region(", MAX(t.total) AS most"));
    let error = broker.sql.execute(&incompatible).await.expect_err("another aggregate").to_string();
    assert!(error.contains("cannot continue with its state") && error.contains("START FROM"), "{error}");
    let doubled = by_region(", COUNT(*) * 2 AS twice");
    broker.sql.execute(&format!("CREATE OR REPLACE TABLE regions AS {doubled};")).await.expect("the next generation");
    send_round(&broker.producer, 2).await;
    broker.kill();
    let copy = format!("CREATE TABLE copy AS {} START FROM SAVEPOINT 'two';", by_region(""));
    broker.sql.execute(&copy).await.expect("a pipeline from the savepoint");
    send_round(&broker.producer, 3).await;

    // One query suffices, because it waits for all stages.
    for table in ["regions", "copy"] {
        let rows = Fixture::rows_of(&mut broker.sql, &format!("SELECT region, total, buyers FROM {table};")).await;
        assert_eq!(json!(rows), expected(0..4), "{table}");
        assert_rows_are_conserved(&mut broker.sql, table).await;
    }
    assert!(Fixture::rows_of(&mut broker.sql, "SELECT * FROM regions WHERE twice <> buyers * 2;").await.is_empty());
    let query = format!("{} ORDER BY c.region;", by_region(""));
    assert_eq!(json!(Fixture::rows_of(&mut broker.sql.clone().until_end(true), &query).await), expected(0..4));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stage_of_a_graph_is_reported_under_its_own_name() {
    if skip_unless_leat("every_stage_of_a_graph_is_reported_under_its_own_name") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{} CREATE TABLE regions WITH (partitions=2) AS {};", sources(), by_region(""))).await;
    send_round(&fixture.producer, 0).await;
    let last_offset = ROUND_ORDERS / 3 - 1;
    let query = format!(
        "SELECT region, total, buyers FROM regions AT LEAST OFFSET 0:{}, 1:{last_offset}, 2:{last_offset};",
        last_offset + 1
    );
    assert_eq!(json!(fixture.rows(&query).await), expected(0..1));

    let tasks = "SELECT stage, partition FROM regions$counts WHERE stage IN ('source', 'source2', 'merge', 'merge2');";
    let names = [("merge", 2), ("merge2", 2), ("source", 3), ("source2", 2)];
    let names = names.iter().flat_map(|(stage, count)| (0..*count).map(move |partition| json!([stage, partition])));
    expect_rows(&fixture.sql, tasks, names.collect()).await;
    let pipelines = fixture.rows("SHOW PIPELINES;").await;
    assert_eq!(json!(pipelines[0][..4]), json!(["regions", "runs", "orders, customers", "regions"]));
    let explained = json!(fixture.rows("EXPLAIN regions;").await).to_string();
    assert!(["source2", "merge2", "join", "version 3"].iter().all(|word| explained.contains(word)), "{explained}");

    let metrics = get(fixture.broker.http_addresses()[0], "/metrics").1;
    let series =
        metrics.lines().filter(|line| line.starts_with("leat_pipeline_")).filter_map(|line| line.rsplit_once(' '));
    let series: Vec<&str> = series.map(|(series, _)| series).collect();
    assert_eq!(series.len(), series.iter().collect::<BTreeSet<_>>().len(), "a series occurs twice: {series:?}");
    assert!(
        series.contains(&r#"leat_pipeline_lag_records{pipeline="regions",stage="merge2",partition="1"}"#),
        "{series:?}"
    );
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graph_follows_the_columns_of_a_replaced_pipeline() {
    if skip_unless_leat("a_graph_follows_the_columns_of_a_replaced_pipeline") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture
        .execute(
            "CREATE STREAM readings (a INT) WITH (kafka_topic='readings', value_format='JSON', partitions=1);
             CREATE STREAM first AS SELECT a FROM readings;
             CREATE STREAM second AS SELECT * FROM first;
             CREATE OR REPLACE STREAM first AS SELECT a, a * 2 AS b FROM readings;",
        )
        .await;
    // Each stage switches to the new generation at its own position in the log.
    let probe = "INSERT INTO readings VALUES (2); SELECT b FROM second WHERE b = 4;";
    wait_until_async("the new column arrives", async || !fixture.rows(probe).await.is_empty()).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_rules_name_the_version_that_a_statement_needs_and_upgrade_leaves_version_2_alone() {
    if skip_unless_leat("older_rules_name_the_version_that_a_statement_needs_and_upgrade_leaves_version_2_alone") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture
        .execute(
            "CREATE STREAM votes (who VARCHAR) WITH (kafka_topic='votes', value_format='JSON', partitions=4);
             SET 'rules' = '2';
             CREATE TABLE tally AS SELECT who, COUNT(*) AS n FROM votes GROUP BY who;
             INSERT INTO votes VALUES ('a'), ('b'), ('c'), ('d'), ('e');
             SELECT * FROM tally;",
        )
        .await;
    let nested =
        "CREATE OR REPLACE TABLE tally AS SELECT who, COUNT(*) AS n FROM (SELECT who FROM votes) v GROUP BY who;";
    for remedy in ["UNSET 'rules'", "START FROM EARLIEST"] {
        let text = if remedy.starts_with("UNSET") { nested.replace("tally", "other") } else { nested.to_owned() };
        let error = fixture.sql.execute(&text).await.expect_err("a subquery").to_string();
        assert!(error.contains("rules version 3") && error.contains(remedy), "{error}");
        fixture.execute("UNSET 'rules';").await;
    }
    fixture.execute("UPGRADE tally; INSERT INTO votes VALUES ('a'), ('b'), ('c'), ('d'), ('e');").await;
    assert_eq!(fixture.rows("SHOW PIPELINES;").await[0][5], "2");
    assert_eq!(json!(fixture.rows("SELECT n FROM tally;").await), json!([[2], [2], [2], [2], [2]]));
    fixture.stop();
}
