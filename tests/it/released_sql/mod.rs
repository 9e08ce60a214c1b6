//! The SQL of earlier releases keeps running.
//!
//! ```text
//! documentation   the scripts of each release's documentation
//! fallback        statements that rules version 3 refuses and version 2 runs
//! differences     notices about records that differ from those of 0.2.0, and leat.sql.default.rules
//! ```

mod differences;
mod documentation;
mod fallback;

use leat_client::sql::{ChangeEvent, Event, Sql};
use serde_json::{Value as Json, json};

use crate::harness::{Broker, test_broker};

const SOURCES: &str = "
    CREATE STREAM clicks (id STRING KEY, n INT) WITH (kafka_topic='clicks', value_format='JSON', partitions=1);
    CREATE TABLE users (id STRING PRIMARY KEY, city STRING) WITH (kafka_topic='users', value_format='JSON', partitions=1);
    CREATE TABLE flink_clicks (id STRING, n INT) WITH ('connector'='kafka', 'topic'='clicks',
        'key.format'='raw', 'key.fields'='id', 'value.format'='json', 'value.fields-include'='EXCEPT_KEY');
    INSERT INTO users VALUES ('a', 'oslo');
    INSERT INTO clicks VALUES ('a', 1), ('b', 2);";

const GROUPED_JOIN: &str = "SELECT u.city, COUNT(*) AS total FROM clicks c JOIN users u ON c.id = u.id GROUP BY u.city";

#[derive(Debug, Default)]
struct Response {
    rows: Vec<Json>,
    /// The notices about rules versions, one per line.
    notices: String,
}

/// Runs a script in a new session. Its queries wait for pipelines, and end with the existing records.
async fn try_run(broker: &Broker, script: &str) -> Result<Response, leat_client::Error> {
    let mut sql = Sql::new(broker.http_addresses()[0].to_string()).until_end(true);
    sql.set("wait", "120 s");
    let (mut response, mut events) = (Response::default(), sql.run(script).await?);
    while let Some(event) = events.next_change().await? {
        match event {
            ChangeEvent::Event(Event::Row(row)) => response.rows.push(row.into()),
            ChangeEvent::Event(Event::Notice(text)) if text.contains("'rules'") => response.notices += &(text + "\n"),
            _ => {}
        }
    }
    Ok(response)
}

async fn run(broker: &Broker, script: &str) -> Response {
    try_run(broker, script).await.unwrap_or_else(|error| panic!("{script}\n{error}"))
}

async fn sorted_rows(broker: &Broker, script: &str) -> Json {
    let mut rows = run(broker, script).await.rows;
    rows.sort_by_key(Json::to_string);
    json!(rows)
}

async fn assert_refused(broker: &Broker, script: &str, expected: &str) {
    let error = try_run(broker, script).await.expect_err(script).to_string();
    assert!(error.contains(expected), "{script}\n{error}");
}

/// The rules version of each pipeline, by name.
async fn versions(broker: &Broker) -> Json {
    let rows = run(broker, "SHOW PIPELINES;").await.rows;
    rows.iter().map(|row| (row[0].as_str().expect("a name"), row[5].clone())).collect()
}

async fn broker_with_sources(settings: &[(&str, &str)]) -> Broker {
    let broker = test_broker(settings);
    assert_eq!(run(&broker, SOURCES).await.notices, "");
    broker
}
