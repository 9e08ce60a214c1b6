//! Futures of windowed aggregations: a dropped call can be repeated, and no result is lost.

use std::time::Duration;

use futures_util::StreamExt as _;
use leat_client::sql::Sql;
use leat_client::windows::{Aggregation, Definition, Pipelines, Window, WindowedTable, count, record_key};
use leat_client::{Admin, AdminConfig, NewTopic, Producer, ProducerRecord, Start};
use leat_tests::wait::wait_until_async;
use serde_json::{Value as Json, json};

use super::super::unique;
use super::{at_every_point, cases, drop_at};

cases! {
    Sql::discover => discover,
    Sql::wait_until_started => wait_until_started,
    Pipelines::connect => connect,
    Pipelines::connect_to => connect_to,
    Pipelines::create => create,
    Pipelines::delete => delete,
    WindowedTable::advance => advance,
    WindowedTable::record_counts => record_counts,
    WindowedTable::get => get,
    WindowedTable::get_range => get_range,
    WindowedTable::results => results,
    WindowedTable::changes => changes,
    Results::recv => recv,
    Results::stream => stream,
}

const RECORDS: i64 = 3;

fn config(bootstrap: &str) -> AdminConfig {
    Admin::builder().bootstrap(bootstrap)
}

/// A new topic with one record in each of `RECORDS` windows.
async fn source(bootstrap: &str) -> String {
    let topic = unique("source");
    let new_topic = NewTopic::new(topic.as_str()).partitions(1).config("retention.ms", "-1");
    config(bootstrap).build().await.unwrap().create_topic(new_topic).await.unwrap();
    let producer = Producer::builder().bootstrap(bootstrap).build().await.unwrap();
    for window in 0..RECORDS {
        let record = ProducerRecord::to(topic.as_str()).key("k").value("{}").timestamp(window * 1000);
        producer.send(record).await.unwrap().await.unwrap();
    }
    topic
}

fn definition(topic: &str, name: &str) -> Definition<String, Json> {
    let aggregation = Aggregation::of(topic).key(record_key()).window(Window::tumbling(Duration::from_secs(1)));
    aggregation.aggregate("n", count()).output(name).unwrap()
}

async fn open_table(bootstrap: &str) -> WindowedTable<String, Json> {
    let pipelines = Pipelines::connect(config(bootstrap)).await.unwrap();
    pipelines.create(&definition(&source(bootstrap).await, &unique("table"))).await.unwrap()
}

async fn closed_table(bootstrap: &str) -> WindowedTable<String, Json> {
    let table = open_table(bootstrap).await;
    table.advance(RECORDS * 1000).await.unwrap();
    table
}

async fn discover(bootstrap: String) {
    let config = config(&bootstrap);
    let admin = config.clone().build().await.unwrap();
    let mut sql = at_every_point(async |point| drop_at(point, Sql::discover(&admin, &config)).await).await.unwrap();
    assert_eq!(sql.rows::<Json>("SELECT 7 AS n;").await.unwrap(), [json!({ "n": 7 })]);
}

async fn wait_until_started(bootstrap: String) {
    let config = config(&bootstrap);
    let mut sql = Sql::discover(&config.clone().build().await.unwrap(), &config).await.unwrap();
    at_every_point(async |point| drop_at(point, sql.wait_until_started(leat_tests::wait::TIMEOUT)).await)
        .await
        .unwrap();
    assert_eq!(sql.rows::<Json>("SELECT 7 AS n;").await.unwrap(), [json!({ "n": 7 })]);
}

async fn connect(bootstrap: String) {
    at_every_point(async |point| drop_at(point, Pipelines::connect(config(&bootstrap))).await).await.unwrap();
}

async fn connect_to(bootstrap: String) {
    let connect = || Pipelines::connect_to(config(&bootstrap), "127.0.0.1:1");
    at_every_point(async |point| drop_at(point, connect()).await).await.unwrap();
}

async fn create(bootstrap: String) {
    let (pipelines, topic) = (Pipelines::connect(config(&bootstrap)).await.unwrap(), source(&bootstrap).await);
    at_every_point(async |point| {
        let definition = definition(&topic, &unique("table"));
        let created = drop_at(point, pipelines.create(&definition)).await;
        let table = pipelines.create(&definition).await.unwrap();
        assert_eq!(table.record_counts().await.unwrap().applied, RECORDS.unsigned_abs(), "{point}");
        created
    })
    .await
    .unwrap();
}

async fn delete(bootstrap: String) {
    let (pipelines, topic) = (Pipelines::connect(config(&bootstrap)).await.unwrap(), source(&bootstrap).await);
    let admin = config(&bootstrap).build().await.unwrap();
    at_every_point(async |point| {
        let name = unique("table");
        pipelines.create(&definition(&topic, &name)).await.unwrap();
        let deleted = drop_at(point, pipelines.delete(&name)).await;
        pipelines.delete(&name).await.unwrap();
        wait_until_async("the call has taken effect", async || {
            admin.list_topics().await.unwrap().iter().all(|topic| *topic.name != *name)
        })
        .await;
        deleted
    })
    .await
    .unwrap();
}

async fn advance(bootstrap: String) {
    let table = open_table(&bootstrap).await;
    at_every_point(async |point| drop_at(point, table.advance(RECORDS * 1000)).await).await.unwrap();
    assert_eq!(table.get("k").await.unwrap().len(), 3);
}

async fn record_counts(bootstrap: String) {
    let table = open_table(&bootstrap).await;
    assert_eq!(at_every_point(async |point| drop_at(point, table.record_counts()).await).await.unwrap().applied, 3);
}

async fn get(bootstrap: String) {
    let table = closed_table(&bootstrap).await;
    assert_eq!(at_every_point(async |point| drop_at(point, table.get("k")).await).await.unwrap().len(), 3);
}

async fn get_range(bootstrap: String) {
    let table = closed_table(&bootstrap).await;
    assert_eq!(
        at_every_point(async |point| drop_at(point, table.get_range("k", 1000..)).await).await.unwrap().len(),
        2
    );
}

async fn results(bootstrap: String) {
    let table = closed_table(&bootstrap).await;
    let results = at_every_point(async |point| drop_at(point, table.results(Start::Earliest)).await).await.unwrap();
    assert_eq!(results.recv().await.unwrap().value, json!({ "n": 1 }));
}

async fn changes(bootstrap: String) {
    let table = closed_table(&bootstrap).await;
    let changes = at_every_point(async |point| drop_at(point, table.changes(Start::Earliest)).await).await.unwrap();
    assert_eq!(changes.recv().await.unwrap().value, Some(json!({ "n": 1 })));
}

async fn recv(bootstrap: String) {
    let results = closed_table(&bootstrap).await.results(Start::Earliest).await.unwrap();
    for window in 0..RECORDS {
        let result = at_every_point(async |point| drop_at(point, results.recv()).await).await.unwrap();
        assert_eq!(result.start_ms, window * 1000);
    }
}

async fn stream(bootstrap: String) {
    let results = closed_table(&bootstrap).await.results(Start::Earliest).await.unwrap();
    for window in 0..RECORDS {
        let result = at_every_point(async |point| drop_at(point, results.stream().next()).await).await;
        assert_eq!(result.unwrap().unwrap().start_ms, window * 1000);
    }
}
