//! The settings that turn SQL off, restrict its users, and keep its state on tagged brokers.

use leat_client::sql::Sql;
use leat_client::{Admin, ConfigOperation, ConfigResource, ResourceKind};
use serde_json::json;

use super::states::{expect_state, numbers};
use super::{Fixture, expect_rows};
use crate::cluster::leader;
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

const TOTALS: &str = "CREATE TABLE totals AS SELECT n, COUNT(*) AS total FROM events GROUP BY n;";

/// Sets a key on one broker, or on all if `broker` is empty.
pub(super) async fn set(bootstrap: &str, broker: &'static str, key: &'static str, value: &'static str) {
    let admin = Admin::builder().bootstrap(bootstrap).build().await.expect("an admin");
    let resource = ConfigResource { kind: ResourceKind::Broker, name: broker.into() };
    let changes = [(key.into(), ConfigOperation::Set(value.into()))];
    admin.incremental_alter_configs(&resource, &changes, false).await.expect("a valid setting");
    admin.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_can_be_turned_off_and_restricted_to_some_users() {
    if skip_unless_leat("sql_can_be_turned_off_and_restricted_to_some_users") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let bootstrap = fixture.broker.bootstrap();
    fixture.execute(&(numbers("events", "partitions=1") + TOTALS)).await;
    fixture.execute("CREATE STREAM copied AS SELECT * FROM events; INSERT INTO events VALUES (1);").await;
    let mut session = fixture.sql.clone();
    let (live, ()) = tokio::join!(
        session.execute("SELECT * FROM events EMIT CHANGES;"),
        set(&bootstrap, "", "leat.sql.enable", "false")
    );
    assert!(live.expect_err("SQL is off").to_string().contains("leat.sql.enable"));
    expect_state(&mut fixture.sql, "totals", "stopped: SQL is off").await;
    for text in ["SELECT 1;", "PRINT events;", "CREATE STREAM more AS SELECT * FROM events;", "RESUME totals;"] {
        assert!(fixture.sql.execute(text).await.expect_err(text).to_string().contains("leat.sql.enable"));
    }
    fixture.execute("PAUSE copied; DROP STREAM copied DELETE TOPIC;").await;
    fixture.send("events", 0, r#"{"n":1}"#).await;

    set(&bootstrap, "", "leat.sql.enable", "true").await;
    set(&bootstrap, "", "leat.sql.users", "User:ann").await;
    for text in ["SELECT * FROM totals;", "PAUSE totals;", "SHOW STREAMS;"] {
        assert!(fixture.sql.execute(text).await.expect_err(text).to_string().contains("leat.sql.users"));
    }
    set(&bootstrap, "", "leat.sql.users", "User:ann; User:ANONYMOUS").await;
    expect_rows(&fixture.sql, "SELECT * FROM totals;", json!([[1, 2]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_is_placed_on_tagged_brokers_and_follows_the_tag() {
    if skip_unless_leat("state_is_placed_on_tagged_brokers_and_follows_the_tag") {
        return;
    }
    let cluster =
        Cluster::start(3, &["2:leat.broker.tags=sql", "leat.balancer.enable=true", "leat.balancer.delay.ms=0"]);
    let (mut sql, bootstrap) = (Sql::new(cluster.http_address(2)), cluster.bootstrap());
    sql.execute(&(numbers("events", "partitions=2, replicas=1") + TOTALS)).await.expect("a pipeline");
    sql.execute("INSERT INTO events VALUES (1), (2); SAVEPOINT totals 's';").await.expect("a savepoint");
    let state = ["totals-partials", "totals-savepoint-s"].map(|topic| [(topic, 0), (topic, 1)]).concat();
    for &(topic, partition) in &state {
        assert_eq!(leader(&bootstrap, topic, partition, None).await, 2);
    }
    set(&bootstrap, "3", "leat.broker.tags", "sql").await;
    set(&bootstrap, "2", "leat.broker.tags", "").await;
    for &(topic, partition) in &state {
        wait_until_async("the state has moved", async || leader(&bootstrap, topic, partition, None).await == 3).await;
    }
    sql.execute("INSERT INTO events VALUES (1);").await.expect("a row");
    expect_rows(&sql, "SELECT * FROM totals;", json!([[1, 2], [2, 1]])).await;
}
