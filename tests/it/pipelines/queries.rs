//! What queries return: final rows, retractions, exact decimals, and every row of a table.

use leat_client::ProducerRecord;
use leat_client::sql::{ChangeEvent, Event, Sql};
use serde_json::json;

use super::{Fixture, expect_rows, kafka, upsert_kafka};
use crate::harness::{Cluster, skip_unless_leat};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unbounded_query_retracts_rows_and_a_bounded_one_returns_those_that_remain() {
    if skip_unless_leat("an_unbounded_query_retracts_rows_and_a_bounded_one_returns_those_that_remain") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let tables = ["carts", "orders"].map(|name| format!("CREATE TABLE {name} (id INT) {};", kafka(name, 2)));
    fixture.execute(&format!("{} INSERT INTO carts VALUES (1);", tables.concat())).await;
    const JOIN: &str = "SELECT c.id, o.id AS ordered FROM carts c LEFT JOIN orders o ON c.id = o.id";
    let (mut aware, mut unaware) = (fixture.sql.clone(), fixture.sql.clone());
    let mut changes = aware.run(&format!("{JOIN} LIMIT 2;")).await.expect("a query");
    let mut rows = unaware.run(&format!("{JOIN};")).await.expect("a query");
    let unmatched = vec![json!(1), json!(null)];
    let mut events = Vec::new();
    while events.last() != Some(&ChangeEvent::Event(Event::Row(unmatched.clone()))) {
        events.push(changes.next_change().await.expect("an event").expect("the query runs"));
    }
    assert!(events.contains(&ChangeEvent::Changelog), "{events:?}");
    while !matches!(rows.next().await.expect("an event").expect("the query runs"), Event::Row(_)) {}
    fixture.execute("INSERT INTO orders VALUES (1);").await;
    let mut events = Vec::new();
    while let Some(event) = changes.next_change().await.expect("an event") {
        events.push(event);
    }
    assert_eq!(events, [ChangeEvent::Retract(unmatched), ChangeEvent::Event(Event::Row(vec![json!(1), json!(1)]))]);
    assert!(rows.next().await.expect_err("a retraction").to_string().contains("next_change"));

    fixture.execute("INSERT INTO carts VALUES (3), (2), (2);").await;
    let rows = fixture.rows_until_end(&format!("{JOIN};")).await;
    assert_eq!(json!(rows), json!([[1, 1], [2, null], [2, null], [3, null]]));
    let rows = fixture.rows_until_end(&format!("{JOIN} ORDER BY c.id DESC LIMIT 2;")).await;
    assert_eq!(json!(rows), json!([[3, null], [2, null]]));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_query_keeps_all_digits_of_a_decimal() {
    if skip_unless_leat("a_push_query_keeps_all_digits_of_a_decimal") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute("CREATE STREAM prices (k INT, p DECIMAL(22, 2)) WITH (kafka_topic='prices', value_format='JSON', partitions=1);")
        .await;
    fixture.send("prices", 0, r#"{"k":1,"p":123456789012345678.91}"#).await;
    let exact = "123456789012345678.91";
    for rules in ["2", "3"] {
        fixture.sql.set("rules", rules);
        let rows = fixture
            .rows_until_end("SELECT p, ARRAY[STRUCT(q := p)], CAST(k AS DECIMAL(5, 2)) FROM prices EMIT CHANGES;")
            .await;
        assert_eq!(json!(rows), json!([[exact, [{ "q": exact }], 1.0]]), "rules {rules}");
        let window = "SELECT k, MAX(p) FROM prices WINDOW TUMBLING (SIZE 1 DAY) GROUP BY k EMIT FINAL;";
        assert_eq!(json!(fixture.rows_until_end(window).await), json!([[1, exact]]), "rules {rules}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_query_reads_rows_as_a_push_query_does_and_reports_the_others() {
    if skip_unless_leat("a_pull_query_reads_rows_as_a_push_query_does_and_reports_the_others") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute("CREATE TABLE pets (id STRING PRIMARY KEY, legs INT) WITH (kafka_topic='pets', value_format='JSON', partitions=1);")
        .await;
    for (key, value) in [("ant", r#"{"LEGS":6}"#), ("cat", r#"{"legs":4.0}"#), ("eel", "{"), ("fly", r#"{"legs":[]}"#)]
    {
        fixture.produce(ProducerRecord::to("pets").key(key).value(value)).await;
    }
    let rows = json!([["ant", 6], ["cat", 4]]);
    assert_eq!(json!(fixture.rows("SELECT * FROM pets;").await), rows);
    assert_eq!(json!(fixture.rows_until_end("SELECT * FROM pets EMIT CHANGES;").await), rows);
    let notices = fixture.execute("SELECT * FROM pets;").await;
    assert!(
        matches!(&notices[..], [notice] if notice.starts_with("2 records were rejected; the first: ")),
        "{notices:?}"
    );
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_in_several_partitions_has_its_newest_row() {
    if skip_unless_leat("a_key_in_several_partitions_has_its_newest_row") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute("CREATE TABLE stock (id STRING PRIMARY KEY, n INT) WITH (kafka_topic='stock', value_format='JSON', partitions=2);")
        .await;
    let now_ms = std::time::UNIX_EPOCH.elapsed().expect("a time").as_millis() as i64;
    let records = [
        [("first", 0, 2, Some(1)), ("first", 1, 1, Some(0))],
        [("second", 0, 1, Some(0)), ("second", 1, 2, Some(1))],
        [("deleted", 0, 2, None), ("deleted", 1, 1, Some(0))],
        [("restored", 0, 2, Some(1)), ("restored", 1, 1, None)],
        [("tied", 1, 1, Some(1)), ("tied", 0, 1, Some(0))],
        [("u", 0, 1, Some(0)), ("u", 1, 1, Some(1))],
        [("v", 0, 1, Some(1)), ("v", 1, 1, None)],
        [("w", 0, 1, None), ("w", 1, 1, Some(1))],
    ];
    for (key, partition, ms, n) in records.into_iter().flatten() {
        let record = ProducerRecord::to("stock").key(key).partition(partition).timestamp(now_ms + ms);
        fixture.produce(if let Some(n) = n { record.value(json!({ "n": n }).to_string()) } else { record }).await;
    }
    let rows = json!([["first", 1], ["restored", 1], ["second", 1], ["tied", 1], ["u", 1], ["v", 1], ["w", 1]]);
    assert_eq!(json!(fixture.rows("SELECT * FROM stock;").await), rows);
    assert_eq!(json!(fixture.rows("SELECT * FROM stock ORDER BY id;").await), rows);
    assert!(fixture.rows("SELECT * FROM stock WHERE id = 'deleted';").await.is_empty());
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_broker_serves_a_bounded_query() {
    if skip_unless_leat("any_broker_serves_a_bounded_query") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let source = upsert_kafka("stock", 3).replace("'partitions'", "'replicas'='1', 'partitions'");
    let statements = format!(
        "CREATE TABLE stock (id INT, kind STRING, PRIMARY KEY (id) NOT ENFORCED) {source};
         CREATE VIEW kinds AS SELECT kind, COUNT(*) AS n FROM stock GROUP BY kind;
         INSERT INTO stock VALUES (1, 'a'), (2, 'b'), (3, 'a'), (4, 'a'), (5, 'c'), (6, 'c');"
    );
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&statements).await.expect("a view");
    expect_rows(&sql, "SELECT * FROM kinds;", json!([["a", 3], ["b", 1], ["c", 2]])).await;
}
