//! The life of a materialized view, and the views of earlier releases.

use leat_client::sql::Sql;
use serde_json::json;

use super::{Fixture, expect_rows};
use crate::harness::skip_unless_leat;

const DESKS: &str = "CREATE TABLE desks (id INT PRIMARY KEY, room INT, label STRING)
    WITH (kafka_topic='desks', format='JSON', partitions=2, dialect='standard');
    INSERT INTO desks VALUES (1, 7, 'a'), (2, 7, 'b'), (3, NULL, 'c');";

async fn expect_error(sql: &mut Sql, statement: &str, expected: &str) {
    let error = sql.execute(statement).await.expect_err(statement).to_string();
    assert!(error.contains(expected), "{statement}: {error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_materialized_view_never_has_the_rows_of_a_predecessor() {
    if skip_unless_leat("a_materialized_view_never_has_the_rows_of_a_predecessor") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let create = "CREATE MATERIALIZED VIEW rooms AS SELECT room FROM desks";
    fixture.execute(&format!("{DESKS} {create};")).await;
    expect_rows(&fixture.sql, "SELECT * FROM rooms", json!([[7], [7], [null]])).await;
    expect_rows(&fixture.sql, "DESCRIBE rooms", json!([["room", "INTEGER", "Value(0)"]])).await;
    expect_rows(&fixture.sql, "SHOW MATERIALIZED VIEWS", json!([["rooms", "rooms", "Json", true, null]])).await;

    fixture
        .execute("CREATE OR REPLACE MATERIALIZED VIEW rooms AS SELECT COUNT(*), room FROM desks GROUP BY room")
        .await;
    expect_rows(&fixture.sql, "SELECT * FROM rooms", json!([[1, null], [2, 7]])).await;
    expect_rows(&fixture.sql, "SELECT COUNT(*) FROM rooms", json!([[2]])).await;
    expect_rows(&fixture.sql, "SELECT * FROM rooms WHERE room = 7", json!([[2, 7]])).await;

    fixture.execute(&format!("DROP MATERIALIZED VIEW rooms; {create} WHERE id < 3;")).await;
    expect_rows(&fixture.sql, "SELECT * FROM rooms", json!([[7], [7]])).await;
    fixture.execute("TERMINATE rooms").await;
    expect_rows(&fixture.sql, "SELECT * FROM rooms", json!([[7], [7]])).await;
    expect_error(&mut fixture.sql, create, "already has records").await;
    expect_error(&mut fixture.sql, "DROP MATERIALIZED VIEW desks", "is not a materialized view").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_keeps_the_sql_of_an_earlier_release() {
    if skip_unless_leat("a_replacement_keeps_the_sql_of_an_earlier_release") {
        return;
    }
    let mut fixture = Fixture::new().await;

    let repeated = "CREATE OR REPLACE VIEW halves AS SELECT id, room, id / 2 AS half, id * 1.5 AS price FROM desks;
        CREATE OR REPLACE TABLE spread AS SELECT room, COUNT(DISTINCT half) AS n, AVG(price) AS mean,
            HISTOGRAM(CAST(half AS STRING)) AS counts FROM halves GROUP BY room;";
    fixture.execute(&format!("DEFINE released_plans = 'true'; {DESKS} {repeated} UNDEFINE released_plans;")).await;
    fixture.execute(repeated).await;
    expect_rows(&fixture.sql, "SELECT n, TYPEOF(mean) FROM spread WHERE room = 7", json!([[2, "DECIMAL(38, 6)"]]))
        .await;
    // Brokers of 0.4.0 could not compile these with the edition that they inherit.
    for query in [
        "SELECT room, MEDIAN(id) AS middle FROM desks GROUP BY room",
        "SELECT room, COUNT(*) AS n FROM desks GROUP BY ROLLUP (room)",
        "SELECT DISTINCT ON (room) room, id FROM desks ORDER BY room, id",
        "SELECT id FROM desks WHERE id = 1 OR room IN (SELECT id FROM desks)",
    ] {
        let replace = format!("CREATE OR REPLACE TABLE spread AS {query}");
        expect_error(&mut fixture.sql, &replace, "an earlier release: start anew").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_waits_for_constant_rows_and_a_replacement_cannot_change_them() {
    if skip_unless_leat("a_query_waits_for_constant_rows_and_a_replacement_cannot_change_them") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute("CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=3);").await;
    let create = |n: i32| format!("CREATE OR REPLACE STREAM padded AS SELECT {n} AS n UNION ALL SELECT n FROM s;");
    let rows = fixture.rows(&format!("SET 'wait' = '60 s'; {} SELECT n FROM padded;", create(0))).await;
    assert_eq!(json!(rows), json!([[0]]));
    expect_error(&mut fixture.sql, &create(1), "the constant rows would change").await;
}
