//! What a pipeline publishes while its input flows.

use leat_client::ProducerRecord;
use serde_json::{Value as Json, json};

use super::inference::send_all;
use super::killable::KillableBroker;
use super::states::expect_state;
use super::{Fixture, expect_rows, read};
use crate::harness::skip_unless_leat;

/// Transfers only move money, so each row has the balance 0.
const TOTAL: &str =
    "AS WITH received AS (SELECT payee AS account, SUM(amount) AS amount FROM transfers GROUP BY payee),
        paid AS (SELECT payer AS account, SUM(amount) AS amount FROM transfers GROUP BY payer)
    SELECT SUM(COALESCE(r.amount, 0) - COALESCE(p.amount, 0)) AS balance, SUM(p.amount) AS moved
    FROM received r FULL JOIN paid p ON r.account = p.account";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_published_total_is_that_of_a_cut_through_kills_pauses_savepoints_and_rescaling() {
    const ROUNDS: i32 = 40;
    const TRANSFERS_PER_ROUND: i32 = 50;
    if skip_unless_leat("every_published_total_is_that_of_a_cut_through_kills_pauses_savepoints_and_rescaling") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let script = format!(
        "CREATE STREAM transfers (payer INT, payee INT, amount BIGINT)
         WITH (kafka_topic='transfers', partitions=4, dialect='standard');
         CREATE MATERIALIZED VIEW total WITH (partitions=2) {TOTAL}"
    );
    broker.sql.execute(&script).await.expect("a view");
    for round in 0..ROUNDS {
        let transfer = |n: i32| {
            let row = json!({"payer": (n * 7 + round) % 11, "payee": (n * n + round) % 13, "amount": 1});
            ProducerRecord::to("transfers").partition(n % 4).value(row.to_string())
        };
        send_all(&broker.producer, Vec::from_iter((0..TRANSFERS_PER_ROUND).map(transfer))).await;
        let statement = match round {
            5 | 30 => {
                broker.kill();
                "SET 'wait' = '60 s'; SELECT * FROM total".to_owned()
            }
            10 => "PAUSE total".to_owned(),
            13 => "RESUME total".to_owned(),
            18 => "SAVEPOINT total 'halfway'".to_owned(),
            24 => format!("CREATE OR REPLACE MATERIALIZED VIEW total WITH (partitions=3) {TOTAL}"),
            _ => continue,
        };
        broker.sql.execute(&statement).await.expect(&statement);
    }
    let value = |record: &leat_client::ConsumerRecord| serde_json::from_slice::<Json>(record.value.as_ref()?).ok();
    let last = json!({"balance": 0, "moved": ROUNDS * TRANSFERS_PER_ROUND});
    let records = read(&broker.bootstrap, "total", |all| all.iter().filter_map(value).any(|it| it == last)).await;
    let totals = Vec::from_iter(records.iter().filter_map(value).filter(|it| !it["moved"].is_null()));
    assert!(totals.len() >= 5 && totals.iter().all(|it| it["balance"] == 0), "{totals:?}");
    broker.stop().await;
}

const SIGNUPS: &str = "
    CREATE STREAM signups (id STRING, country STRING) WITH (kafka_topic='signups', value_format='JSON', partitions=2);
    CREATE STREAM orders (customer STRING) WITH (kafka_topic='orders', value_format='JSON', partitions=2);";

const ENRICHMENT: &str = "
    CREATE TABLE customers AS SELECT id, LATEST_BY_OFFSET(country) AS country FROM signups GROUP BY id;
    CREATE STREAM enriched AS SELECT customer, country FROM orders LEFT JOIN customers ON customer = id;";

/// Writes customers, and then an order for every hundredth.
async fn sign_up_and_order(fixture: &Fixture, ids: std::ops::Range<usize>) {
    let record = |topic: &'static str, row: Json| ProducerRecord::to(topic).value(row.to_string());
    let signups = ids.clone().map(|id| record("signups", json!({"id": id.to_string(), "country": "NO"})));
    send_all(&fixture.producer, Vec::from_iter(signups)).await;
    let orders = ids.step_by(100).map(|id| record("orders", json!({"customer": id.to_string()})));
    send_all(&fixture.producer, Vec::from_iter(orders)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_sees_the_rows_that_another_pipeline_has_yet_to_compute() {
    const COUNTS: &str = "SET 'dialect' = 'standard'; SELECT COUNT(*), COUNT(country) FROM enriched";
    if skip_unless_leat("a_lookup_sees_the_rows_that_another_pipeline_has_yet_to_compute") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(SIGNUPS).await;
    sign_up_and_order(&fixture, 0..5_000).await;
    fixture.execute(ENRICHMENT).await;
    expect_rows(&fixture.sql, COUNTS, json!([[50, 50]])).await;
    for id in 5_000..5_020 {
        sign_up_and_order(&fixture, id..id + 1).await;
    }
    expect_rows(&fixture.sql, COUNTS, json!([[70, 70]])).await;

    fixture.execute("PAUSE enriched").await;
    sign_up_and_order(&fixture, 6_000..9_000).await;
    fixture.execute("RESUME enriched").await;
    expect_rows(&fixture.sql, COUNTS, json!([[100, 100]])).await;

    fixture.execute("PAUSE customers").await;
    sign_up_and_order(&fixture, 9_000..10_000).await;
    let state = expect_state(&mut fixture.sql, "enriched", "stalled: its lookup join waits").await;
    assert!(state.contains("pipeline customers") && state.contains("paused"), "{state}");
    fixture.execute("RESUME customers").await;
    expect_rows(&fixture.sql, COUNTS, json!([[110, 110]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_within_cuts_sees_its_table_and_can_be_migrated_while_that_changes() {
    const KEYS: usize = 40;
    if skip_unless_leat("a_lookup_within_cuts_sees_its_table_and_can_be_migrated_while_that_changes") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let stream = |name| {
        format!(
            "CREATE STREAM {name} (id STRING KEY, v INT) WITH (kafka_topic='{name}', value_format='JSON', partitions=2);"
        )
    };
    let joined = |partitions: i32| {
        format!(
            "CREATE OR REPLACE TABLE joined WITH (partitions={partitions}) AS SELECT o.id AS id, COUNT(*) AS n, COUNT(t.s) AS found
             FROM orders o LEFT JOIN totals t ON o.id = t.id GROUP BY o.id;"
        )
    };
    let totals = "CREATE VIEW totals AS SELECT id, SUM(v) AS s FROM payments GROUP BY id;";
    fixture.execute(&format!("{} {} {totals} {}", stream("orders"), stream("payments"), joined(2))).await;
    let record = |topic: &'static str, key: usize| ProducerRecord::to(topic).key(key.to_string()).value(r#"{"v":1}"#);
    for key in 0..KEYS {
        for topic in ["payments", "orders"] {
            fixture.produce(record(topic, key)).await;
        }
    }
    let counts = "SET 'dialect' = 'standard'; SELECT SUM(n), SUM(found) FROM joined";
    expect_rows(&fixture.sql, counts, json!([[KEYS, KEYS]])).await;
    let (mut sql, rescale) = (fixture.sql.clone(), joined(3));
    let pay = async {
        loop {
            fixture.produce(record("payments", 0)).await;
        }
    };
    tokio::select! {
        rescaled = sql.execute(&rescale) => drop(rescaled.expect("a migration")),
        () = pay => {}
    }
    fixture.produce(record("orders", 1)).await;
    expect_rows(&fixture.sql, counts, json!([[KEYS + 1, KEYS + 1]])).await;
    fixture.stop();
}
