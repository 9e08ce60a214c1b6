//! `SET 'dialect'` is stored with views and pipelines.

use leat_client::sql::Event;
use serde_json::json;

use super::{Fixture, expect_rows};
use crate::harness::skip_unless_leat;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_create_names_its_dialect_and_has_a_notice_only_if_its_sources_disagree() {
    if skip_unless_leat("a_create_names_its_dialect_and_has_a_notice_only_if_its_sources_disagree") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let union = "SELECT n FROM b UNION ALL SELECT n FROM a";
    for (statement, dialect, warns) in [
        ("CREATE STREAM a (n INT) WITH (kafka_topic='a', value_format='JSON', partitions=2)", "ksql", false),
        ("CREATE STREAM b (n INT) WITH (kafka_topic='b', dialect='standard', partitions=2)", "standard", false),
        ("CREATE TABLE c AS SELECT n, COUNT(*) AS total FROM a GROUP BY n", "ksql", false),
        ("CREATE MATERIALIZED VIEW d AS SELECT n, COUNT(*) AS total FROM b GROUP BY n", "standard", false),
        (&format!("CREATE VIEW e AS {union}"), "standard", true),
        (&format!("SET 'dialect' = 'flink'; CREATE VIEW f AS {union}"), "flink", false),
    ] {
        let (mut events, mut notices, mut done) =
            (fixture.sql.run(statement).await.expect(statement), Vec::new(), String::new());
        while let Some(event) = events.next().await.expect(statement) {
            match event {
                Event::Notice(text) => notices.push(text),
                Event::Done(text) => done = text,
                _ => {}
            }
        }
        assert!(done.contains(&format!("Its dialect is {dialect}.")), "{done}");
        assert_eq!(notices.len(), usize::from(warns), "{statement}: {notices:?}");
        assert!(notices.iter().all(|it| it.contains("but a has the ksql dialect")), "{notices:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_pipelines_and_replacements_keep_their_dialect() {
    if skip_unless_leat("views_pipelines_and_replacements_keep_their_dialect") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let query = "SELECT id, total / 2 AS half FROM bills";
    let script = format!(
        "CREATE TABLE bills (id INT PRIMARY KEY, total INT) WITH (kafka_topic='bills', partitions=1);
         SET 'dialect' = 'standard';
         CREATE VIEW viewed AS {query};
         CREATE TABLE halves AS {query};
         UNSET 'dialect';
         CREATE OR REPLACE TABLE halves AS {query};
         INSERT INTO bills VALUES (1, 7);"
    );
    fixture.execute(&script).await;
    expect_rows(&fixture.sql, query, json!([[1, 3]])).await;
    expect_rows(&fixture.sql, "SELECT * FROM viewed", json!([[1, 3.5]])).await;
    expect_rows(&fixture.sql, "SELECT * FROM halves", json!([[1, 3.5]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_has_row_times_and_keeps_its_intervals_when_terminated() {
    if skip_unless_leat("a_table_has_row_times_and_keeps_its_intervals_when_terminated") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "CREATE STREAM laps (id INT KEY, n INT) WITH (kafka_topic='laps', format='JSON', partitions=1);
         INSERT INTO laps (ROWTIME, id, n) VALUES (77, 1, 2);
         CREATE TABLE best AS SELECT id, MIN(n * INTERVAL '1' SECOND) AS lap FROM laps GROUP BY id START FROM EARLIEST;";
    fixture.execute(script).await;
    expect_rows(&fixture.sql, "SELECT ROWTIME, lap FROM best AT LEAST OFFSET 0:0", json!([[77, 2000]])).await;
    fixture.execute("TERMINATE best;").await;
    expect_rows(&fixture.sql, "SELECT lap * 1.5 FROM best", json!([[3000]])).await;
}
