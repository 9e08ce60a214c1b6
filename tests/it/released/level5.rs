//! Data that a broker stores only from feature level 5 on: patterns, materialized views, functions,
//! a migrated pipeline, a dashboard, and a webhook with secrets and undelivered rows.

use std::path::Path;

use leat_client::sql::{Event, Sql};
use serde_json::{Value as Json, json};

use super::archive::Transcript;
use super::contents::{self, Endpoints, rows};
use super::rounds::{self, ARCHIVED_ROUNDS, BASE_TIMESTAMP_MS, KEYS, ROUND_ROWS, SNAPSHOT_ROUNDS, insert, key};
use super::workload::{Workload, pipeline_results};
use crate::connectors::Receiver;
use crate::harness::Registry;

/// The webhook is down from this offset of `alerts` on, which is written after the snapshots.
const FIRST_UNDELIVERED: usize = 83;
const REJECTED_OFFSET: usize = 81;

const MIGRATION_ROUND: i64 = 3;
const DASHBOARD_PATH: &str = "/v1/dashboards/sales";

pub(super) struct Level5 {
    webhook: Receiver,
}

impl Default for Level5 {
    fn default() -> Level5 {
        Level5 { webhook: Receiver::start() }
    }
}

impl Level5 {
    fn secrets(&self) -> String {
        format!("'url'='{}', 'secret'='signing key', 'header.x-team'='night'", self.webhook.url("/alerts"))
    }
}

impl Workload for Level5 {
    const NAME: &str = "level5";
    const PLANS_FILE: &str = "level5-plans.txt";

    /// The archive's own address is not allowed, so nothing is sent to whatever has that port now.
    fn settings(&self) -> Vec<String> {
        let allowed = format!("leat.connector.allowed.hosts={}", self.webhook.address());
        vec![allowed, "transaction.state.log.num.partitions=1".to_owned()]
    }

    async fn fill(&self, _: &Path, endpoints: &Endpoints) {
        let mut responses = vec!["200 OK"; FIRST_UNDELIVERED];
        responses[REJECTED_OFFSET] = "400 Bad Request";
        responses.push("503 Service Unavailable");
        self.webhook.respond(&responses);
        endpoints.execute(&format!("CREATE CONNECTION hook WITH ({});", self.secrets())).await;
        endpoints.execute(concat!(include_str!("sources.sql"), include_str!("level5.sql"))).await;
        for number in 0..SNAPSHOT_ROUNDS {
            endpoints.execute(&round(number)).await;
            // Waiting keeps the rounds in separate entries of the internal topics.
            endpoints.execute("SET 'wait' = '60 s'; SELECT * FROM priced_sales; SELECT * FROM migrated;").await;
            if number == MIGRATION_ROUND {
                let query = "SELECT k, COUNT(*) AS n, SUM(v) AS total FROM payments GROUP BY k EMIT CHANGES";
                endpoints.execute(&format!("CREATE OR REPLACE TABLE migrated AS {query};")).await;
            }
        }
        let dashboard =
            json!({ "name": "Sales", "shared": true, "charts": [{ "title": "All", "sql": "SELECT * FROM sales" }] });
        let (status, response) = http(endpoints).send("PUT", DASHBOARD_PATH, &dashboard.to_string());
        assert!(status < 300, "{response}");
    }

    async fn fill_after_snapshots(&self, endpoints: &Endpoints) {
        for number in SNAPSHOT_ROUNDS..ARCHIVED_ROUNDS {
            endpoints.execute(&round(number)).await;
        }
        self.webhook.wait_for(FIRST_UNDELIVERED + 1);
    }

    /// A view over a stored view and function, and the rows that complete the matches of `spanning`.
    fn follow_up_sql() -> String {
        let view = "CREATE MATERIALIZED VIEW rescored AS SELECT k, score(worth, 'x') AS points FROM priced_sales;\n";
        let end = |row| format!(r#"('{}', '{{"v":{}}}', {})"#, key(row), 93 + row, BASE_TIMESTAMP_MS + 100_000 + row);
        let ends = Vec::from_iter((0..KEYS).map(end)).join(", ");
        let ends = format!("INSERT INTO raw_payments (k, body, ROWTIME) VALUES {ends};\n");
        [view, &round(ARCHIVED_ROUNDS), &ends, &rounds::advance(&[])].concat()
    }

    async fn read(&self, endpoints: &Endpoints) -> Vec<String> {
        let mut lines = contents::read(endpoints).await;
        // A connector initializes its transactional id again after a start.
        lines.retain(|line| !line.starts_with("transaction __connector-"));
        // A connector's state and counts depend on whether the directory is a copy.
        for (statement, columns) in [("SHOW USER FUNCTIONS", 3), ("SHOW CONNECTIONS", 3), ("SHOW CONNECTORS", 3)] {
            let rows = rows(endpoints, statement).await;
            lines.extend(rows.iter().map(|row| format!("{statement} {}", Json::from(&row[..columns]))));
        }
        let dashboard = http(endpoints).get(DASHBOARD_PATH).expect("a dashboard");
        lines.extend(["name", "version", "shared", "charts"].map(|it| format!("dashboard {it} {}", dashboard[it])));
        lines
    }

    async fn results(&self, endpoints: &Endpoints) -> Vec<String> {
        let mut lines = pipeline_results(endpoints).await;
        for view in rows(endpoints, "SHOW MATERIALIZED VIEWS").await {
            lines.extend(view_lines(endpoints, view[0].as_str().expect("a name")).await);
        }
        let requests = self.webhook.requests();
        // The receiver has seen this id before the kill, and needs it to drop the duplicate.
        lines.extend(requests.first().map(|it| format!("cluster webhook-id {}", it.headers["webhook-id"])));
        for request in requests {
            let (_, offset) = request.headers["webhook-id"].rsplit_once('_').expect("an id");
            lines.push(format!("webhook {offset} {}", request.body));
        }
        lines
    }

    /// Matches and deliveries that begin in the archive end only in the results.
    fn assert_mid_state(_: &Path, transcript: &Transcript) {
        let archived_rows = ARCHIVED_ROUNDS * ROUND_ROWS;
        // The rejected record is followed by its transaction marker.
        for (topic, end) in [("spanning", 0), ("alerts", archived_rows), ("alerts-rejected", 2)] {
            let range = format!("{topic}-0 from 0 to {end},");
            assert!(transcript.contents.iter().any(|line| line.starts_with(&range)), "no {range}");
        }
        let results = |prefix: &'static str| transcript.results.iter().filter_map(move |it| it.strip_prefix(prefix));
        let number =
            |text: &str| text.split([' ', ',']).next().and_then(|it| it.parse::<i64>().ok()).expect("a number");
        let matched = results("spanning ").map(|line| number(line.split_once(r#"\"n\":"#).expect("a count").1));
        assert_eq!(matched.sum::<i64>(), archived_rows + ROUND_ROWS, "the rows in the matches of spanning");
        let remainder = (0..archived_rows + ROUND_ROWS + KEYS).skip(FIRST_UNDELIVERED);
        assert_eq!(Vec::from_iter(results("webhook ").map(number)), Vec::from_iter(remainder));
    }

    /// A new address needs all secrets again, so no delivery shows the stored ones. The warning
    /// about a host that is not allowed does: it needs them all, and has the host from the URL.
    async fn check_secrets(endpoints: &Endpoints) {
        let mut sql = Sql::new(endpoints.http.as_str());
        let mut events = sql.run("ALTER CONNECTION hook SET ('timeout'='2 min')").await.expect("a response");
        let mut notices = String::new();
        while let Some(event) = events.next().await.expect("an altered connection") {
            if let Event::Notice(text) = event {
                notices += &text;
            }
        }
        assert!(notices.contains("127.0.0.1"), "the stored URL was not decrypted: {notices}");
    }

    async fn resume_connectors(&self, endpoints: &Endpoints) {
        endpoints
            .execute(&format!("PAUSE alerts; ALTER CONNECTION hook SET ({}); RESUME alerts;", self.secrets()))
            .await;
    }
}

fn http(endpoints: &Endpoints) -> Registry {
    Registry::at(endpoints.http.parse().expect("an address"))
}

fn round(number: i64) -> String {
    let event = |row: i64| {
        let (op, side) = if row % 11 == 4 { ("d", "before") } else { ("u", "after") };
        // Every fifth event is older than its row, as after a restart of Debezium.
        let source = json!({ "connector": "postgresql", "lsn": 100 + row - if row % 5 == 1 { 20 } else { 0 } });
        format!("'{}'", json!({ "op": op, side: { "k": key(row), "v": row }, "source": source }))
    };
    rounds::round(number) + &insert(number, "raw_events", "body", &event)
}

/// The columns and rows of a view, which show how its stored statement is resolved.
async fn view_lines(endpoints: &Endpoints, view: &str) -> Vec<String> {
    let columns = rows(endpoints, &format!("DESCRIBE {view}")).await;
    let columns = Json::from_iter(columns.iter().map(|row| &row[..2]));
    let rows = rows(endpoints, &format!("SELECT * FROM {view}")).await.into_iter();
    let mut lines =
        Vec::from_iter(rows.map(|row| format!("view {view} {}", Json::from(row)).replace(&key(5), "k5...")));
    lines.sort();
    lines.insert(0, format!("view {view} columns {columns}"));
    lines
}
