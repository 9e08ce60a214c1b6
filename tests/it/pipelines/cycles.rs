//! Feedback that converges runs to its end, and feedback that does not is paused.

use leat_client::sql::Sql;
use serde_json::json;

use super::states::{expect_alerts, expect_state, numbers};
use super::{Fixture, expect_rows};
use crate::api::Api;
use crate::harness::{Cluster, skip_unless_leat};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feedback_that_converges_runs_and_a_copy_into_its_source_starts_paused() {
    if skip_unless_leat("feedback_that_converges_runs_and_a_copy_into_its_source_starts_paused") {
        return;
    }
    let mut fixture = Fixture::with(&[("leat.pipeline.feedback.ratio", "5")]).await;
    fixture.execute(&numbers("steps", "partitions=2")).await;
    let insert = format!("INSERT INTO steps VALUES {};", ["(5)"; 100].join(", "));
    fixture.execute(&insert).await;
    let notices = fixture.execute("INSERT INTO steps SELECT n - 1 AS n FROM steps WHERE n > 0;").await.concat();
    assert!(notices.contains("closes a cycle of topics"), "{notices}");
    fixture.execute(&insert).await;
    expect_rows(&fixture.sql, "SELECT COUNT(*) FROM steps;", json!([[1200]])).await;

    let script = "CREATE STREAM raw_orders (n INT) WITH (kafka_topic='orders', partitions=1);
        INSERT INTO raw_orders VALUES (1);
        CREATE STREAM orders WITH (kafka_topic='orders') AS SELECT * FROM raw_orders WHERE n > 0;";
    let notices = fixture.execute(script).await.concat();
    assert!(notices.contains("is paused: it would copy the rows of topic orders"), "{notices}");
    expect_rows(&fixture.sql, "SELECT COUNT(*) FROM raw_orders;", json!([[1]])).await;
    fixture.execute("RESUME orders;").await;
    expect_state(&mut fixture.sql, "orders", "paused: its cycle of topics").await;
    expect_state(&mut fixture.sql, "INSERT_steps_1", "runs").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_cycle_over_several_brokers_is_paused_and_stays_so() {
    if skip_unless_leat("an_endless_cycle_over_several_brokers_is_paused_and_stays_so") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.pipeline.feedback.ratio=3"]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&numbers("ping", "partitions=3")).await.expect("a stream");
    let notices = sql.execute("CREATE STREAM pong AS SELECT n + 1 AS n FROM ping;").await.expect("a pipeline").concat();
    assert!(!notices.contains("cycle"), "{notices}");
    let notices = sql.execute("INSERT INTO ping SELECT n FROM pong;").await.expect("a pipeline").concat();
    assert!(notices.contains("2 pipelines feed each other"), "{notices}");
    sql.execute("INSERT INTO ping VALUES (1), (2), (3);").await.expect("rows");
    for name in ["pong", "INSERT_ping_1"] {
        expect_state(&mut sql, name, "paused: its cycle of topics").await;
    }
    cluster.kill(2);
    cluster.restart(2);
    expect_alerts(&Api::at(cluster.http_address(2)), "pong");
}
