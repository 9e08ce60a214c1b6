//! When state outgrows its budget, the pipeline stops, names the setting to raise, and later
//! resumes without loss.

use leat_client::{Admin, ConfigOperation, ConfigResource, ConsumerRecord, ProducerRecord, ResourceKind};
use serde_json::json;

use super::{Fixture, fold, read};
use crate::harness::{skip_unless_leat, wait_until_async};

const GROUPS: i64 = 6_000;
const STATE_BYTES_CONFIG: &str = "leat.pipeline.state.bytes";

/// Waits until the pipeline's state starts with `prefix`, and returns the last state seen. Each
/// stage notices a changed budget on its own, so the state can trail the results.
async fn wait_for_state(fixture: &mut Fixture, prefix: &str) -> String {
    wait_until_async(&format!("the pipeline's state is `{prefix}`"), async || {
        let state = fixture.rows("SHOW PIPELINES;").await[0][1].as_str().expect("a state").to_owned();
        if state.starts_with(prefix) { Ok(state) } else { Err(state) }
    })
    .await
}

/// Waits until the pipeline stops, and checks the reported reason.
async fn assert_stops(fixture: &mut Fixture) {
    let state = wait_for_state(fixture, "stopped").await;
    assert!(state.contains(STATE_BYTES_CONFIG) && state.contains("400000") && state.contains("raised"), "{state}");
}

async fn raise_budget(fixture: &Fixture) {
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    let raised = [(STATE_BYTES_CONFIG.into(), ConfigOperation::Set("100000000".into()))];
    admin
        .incremental_alter_configs(&ConfigResource { kind: ResourceKind::Broker, name: "".into() }, &raised, false)
        .await
        .expect("a budget");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_past_its_budget_stops_its_pipeline_until_that_is_raised() {
    if skip_unless_leat("a_state_past_its_budget_stops_its_pipeline_until_that_is_raised") {
        return;
    }
    let mut fixture = Fixture::with(&[(STATE_BYTES_CONFIG, "400000"), ("leat.pipeline.base.bytes", "50000")]).await;
    fixture
        .execute(
            "CREATE STREAM visits (who VARCHAR, n BIGINT) WITH (kafka_topic='visits', value_format='JSON', partitions=2, idle='never');
             CREATE TABLE visitors AS SELECT who, COUNT(*) AS visits, SUM(n) AS n FROM visits GROUP BY who EMIT CHANGES;",
        )
        .await;
    // Each group is sent twice: what was counted before the stop must still be there after it.
    for round in 0..2 {
        let mut deliveries = Vec::new();
        for group in 0..GROUPS {
            let value = format!(r#"{{"who":"visitor-{group}","n":{}}}"#, round + 1);
            let record = ProducerRecord::to("visits").partition(i32::try_from(group % 2).expect("small")).value(value);
            deliveries.push(fixture.producer.send(record).await.expect("buffer space"));
        }
        for delivery in deliveries {
            delivery.await.expect("an acknowledgement");
        }
    }
    assert_stops(&mut fixture).await;
    let error = fixture
        .sql
        .clone()
        .until_end(true)
        .execute("SELECT who, COUNT(*) FROM visits GROUP BY who EMIT CHANGES;")
        .await;
    assert!(error.expect_err("a query has the same budget").to_string().contains(STATE_BYTES_CONFIG));

    raise_budget(&fixture).await;
    let expected = json!({ "visits": 2, "n": 3 });
    let is_done = |records: &[ConsumerRecord]| {
        let newest = fold(records);
        newest.len() as i64 == GROUPS && newest.values().all(|value| *value == expected)
    };
    read(&fixture.broker.bootstrap(), "visitors", is_done).await;
    assert_eq!(wait_for_state(&mut fixture, "runs").await, "runs");
    fixture.stop();
}

/// The budget also applies to buffered rows, not only to groups.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buffered_rows_past_the_budget_are_emitted_when_it_is_raised() {
    if skip_unless_leat("buffered_rows_past_the_budget_are_emitted_when_it_is_raised") {
        return;
    }
    let mut fixture = Fixture::with(&[(STATE_BYTES_CONFIG, "400000"), ("leat.pipeline.base.bytes", "50000")]).await;
    fixture
        .execute(
            "CREATE STREAM visits (who VARCHAR, n BIGINT) WITH (kafka_topic='visits', value_format='JSON', partitions=1, idle='never');
             CREATE TABLE names (who VARCHAR PRIMARY KEY, name VARCHAR) WITH (kafka_topic='names', value_format='JSON', partitions=1);
             CREATE STREAM named AS SELECT v.who, n, name FROM visits v LEFT JOIN names ON v.who = names.who WAIT 1 DAY;",
        )
        .await;
    let mut deliveries = Vec::new();
    for visit in 0..GROUPS {
        let value = format!(r#"{{"who":"visitor-{visit}","n":{visit}}}"#);
        deliveries.push(fixture.producer.send(ProducerRecord::to("visits").value(value)).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
    assert_stops(&mut fixture).await;
    raise_budget(&fixture).await;
    fixture.execute("ADVANCE visits TO TIMESTAMP '2099-01-01 00:00:00';").await;
    let row_count = usize::try_from(GROUPS).expect("small");
    let records = read(&fixture.broker.bootstrap(), "named", |records| records.len() >= row_count).await;
    assert_eq!((records.len(), fold(&records).len()), (row_count, row_count), "each once");
    fixture.stop();
}

/// Each table fits the limit, but not all of them together.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_holds_for_all_pipelines_together_and_stalls_only_those_that_grow() {
    if skip_unless_leat("the_limit_holds_for_all_pipelines_together_and_stalls_only_those_that_grow") {
        return;
    }
    let mut fixture = Fixture::with(&[(STATE_BYTES_CONFIG, "400000")]).await;
    let names = ["t0", "t1", "t2", "t3", "t4", "t5"];
    let mut tables =
        names.map(|name| format!("CREATE TABLE {name} AS SELECT who, COUNT(*) AS n FROM visits GROUP BY who;"));
    // Half of them are linear.
    tables[2].push_str("DEFINE released_plans = 'true'; SET 'rules'='2';");
    let statements = format!(
        "CREATE STREAM visits (who VARCHAR) WITH (kafka_topic='visits', value_format='JSON', partitions=1);
         CREATE STREAM copies AS SELECT who FROM visits; {}",
        tables.concat()
    );
    fixture.execute(&statements).await;
    let groups = 1_000;
    let mut deliveries = Vec::new();
    for group in 0..groups {
        let record = ProducerRecord::to("visits").value(format!(r#"{{"who":"visitor-{group:040}"}}"#));
        deliveries.push(fixture.producer.send(record).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
    let is_stalled = |row: &Vec<serde_json::Value>| row[1].as_str().is_some_and(|it| it.contains("all pipelines"));
    wait_until_async("a pipeline is stalled", async || fixture.rows("SHOW PIPELINES;").await.iter().any(is_stalled))
        .await;
    fixture.send("visits", 0, r#"{"who":"one more"}"#).await;
    read(&fixture.broker.bootstrap(), "copies", |records| records.len() > groups).await;
    // The state of a dropped pipeline makes space for the others.
    fixture.execute(&names[1..].iter().map(|name| format!("DROP TABLE {name};")).collect::<String>()).await;
    read(&fixture.broker.bootstrap(), "t0", |records| fold(records).len() > groups).await;
    fixture.stop();
}
