//! Futures of a SQL session: mutating statements are either all executed or not started, and later
//! ones are ordered after them.

use leat_client::sql::{ChangeEvent, Event, Sql};
use serde_json::{Value as Json, json};

use super::super::unique;
use super::{at_every_point, cases, drop_at};

cases! {
    Sql::run => run,
    Sql::execute => execute,
    Sql::rows => rows,
    Events::next => next,
    Events::next_change => next_change,
}

/// Drops `define`, which creates two streams, at every point.
async fn check_define<T>(address: String, define: impl AsyncFn(&mut Sql, &str) -> T) {
    let mut sql = Sql::new(address);
    at_every_point(async |point| {
        let names = [unique("dropped"), unique("dropped")].map(|name| name.replace('-', "_"));
        let [one, other] = names.each_ref().map(|name| {
            format!("CREATE STREAM {name} (v BIGINT) WITH (kafka_topic='{name}', value_format='JSON', partitions=1);")
        });
        let defined = drop_at(point, define(&mut sql, &format!("{one}{other}"))).await;
        let mut events = sql.run("SHOW STREAMS;").await.unwrap();
        let mut found = 0;
        while let Some(event) = events.next().await.unwrap() {
            found += names.iter().filter(|name| format!("{event:?}").contains(name.as_str())).count();
        }
        assert!(found == 2 || (found == 0 && defined.is_none()), "{point}: {found} of both");
        defined
    })
    .await;
}

async fn run(address: String) {
    check_define(address, async |sql, text| drop(sql.run(text).await.unwrap())).await;
}

async fn execute(address: String) {
    check_define(address, async |sql, text| assert_eq!(sql.execute(text).await.unwrap().len(), 2)).await;
}

/// Dropping a future that waits for an event does not lose the event.
async fn next(address: String) {
    let mut sql = Sql::new(address);
    let mut events = sql.run("SET 'auto.offset.reset' = 'latest'; SELECT 1 AS n; SELECT 2 AS n;").await.unwrap();
    let mut rows = Vec::new();
    while let Some(event) = at_every_point(async |point| drop_at(point, events.next()).await).await.unwrap() {
        if let Event::Row(row) = event {
            rows.extend(row);
        }
    }
    assert_eq!(rows, [1, 2]);
}

async fn rows(address: String) {
    let mut sql = Sql::new(address);
    let rows: Vec<Json> = at_every_point(async |point| drop_at(point, sql.rows("SELECT 7 AS n;")).await).await.unwrap();
    assert_eq!(rows, [json!({ "n": 7 })]);
}

async fn next_change(address: String) {
    let mut sql = Sql::new(address);
    let mut events = sql.run("SET 'auto.offset.reset' = 'latest'; SELECT 1 AS n; SELECT 2 AS n;").await.unwrap();
    let mut rows = Vec::new();
    while let Some(event) = at_every_point(async |point| drop_at(point, events.next_change()).await).await.unwrap() {
        if let ChangeEvent::Event(Event::Row(row)) = event {
            rows.extend(row);
        }
    }
    assert_eq!(rows, [1, 2]);
}
