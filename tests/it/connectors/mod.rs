//! Connectors, as far as a webhook receiver can test them. The tests that need PostgreSQL or
//! RabbitMQ are in `tests/python/leat_tools/connectors`.

mod http;
mod receiver;
mod restore;
mod secrets;
mod statements;
mod tasks;

use leat_client::sql::Sql;
use serde_json::Value as Json;
use tempfile::TempDir;

pub(crate) use self::receiver::Receiver;
use crate::harness::{Broker, start, wait_until_async};

const ALLOWED_HOSTS: &str = "leat.connector.allowed.hosts";

/// A broker with a SQL session.
struct Fixture {
    broker: Broker,
    sql: Sql,
    directory: TempDir,
}

impl Fixture {
    /// Its connectors can reach only `receiver`.
    fn new(receiver: &Receiver) -> Fixture {
        Fixture::with(&[(ALLOWED_HOSTS, &receiver.address())])
    }

    fn with(overrides: &[(&str, &str)]) -> Fixture {
        Fixture::open(tempfile::tempdir().expect("a directory"), overrides)
    }

    fn open(directory: TempDir, overrides: &[(&str, &str)]) -> Fixture {
        let overrides = [&[("leat.http.listen", "127.0.0.1:0")], overrides].concat();
        let broker = start(directory.path(), &overrides).expect("a broker");
        Fixture { sql: Sql::new(broker.http_addresses()[0].to_string()), broker, directory }
    }

    fn restart(self, overrides: &[(&str, &str)]) -> Fixture {
        self.broker.stop();
        Fixture::open(self.directory, overrides)
    }

    async fn execute(&mut self, text: &str) -> Vec<String> {
        self.sql.execute(text).await.expect(text)
    }

    /// All events of a script, one a line.
    async fn output(&mut self, text: &str) -> String {
        let (mut events, mut lines) = (self.sql.run(text).await.expect(text), Vec::new());
        while let Some(event) = events.next().await.expect(text) {
            lines.push(format!("{event:?}"));
        }
        lines.join("\n")
    }

    async fn error(&mut self, text: &str) -> String {
        self.sql.execute(text).await.expect_err(text).to_string()
    }

    /// Waits for a row of `SHOW CONNECTORS` that contains all of `parts`, and returns it in lower case.
    async fn wait_for_status(&mut self, parts: &[&str]) -> String {
        wait_until_async(&format!("a connector shows {parts:?}"), async || {
            let rows: Vec<Json> = self.sql.rows("SHOW CONNECTORS").await.map_err(|error| error.to_string())?;
            let mut texts = rows.iter().map(|row| row.to_string().to_lowercase());
            texts.find(|text| parts.iter().all(|part| text.contains(part))).ok_or_else(|| format!("{rows:?}"))
        })
        .await
    }

    fn stop(self) {
        self.broker.stop();
    }
}
