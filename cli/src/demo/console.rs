//! What `leat demo --live` creates for the console's pages: a dashboard, a user and a quota.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use hyper::{Method, Request};
use serde_json::{Value as Json, json};

use crate::cluster::http::{self, Limits};
use crate::terminal::error::{Error, Result};

const LIMITS: Limits = Limits { timeout: Duration::from_secs(60), bytes_max: 64 << 10 };

/// The title, kind and query of each chart.
const CHARTS: [(&str, &str, &str); 4] = [
    (
        "Revenue every five seconds",
        "stack",
        "SELECT window_start, window_end, category, SUM(amount) AS revenue\nFROM orders\n\
         WINDOW TUMBLING (SIZE 5 SECONDS, GRACE PERIOD 1 SECOND)\nGROUP BY window_start, window_end, category\n\
         EMIT CHANGES;",
    ),
    (
        "Page views by country",
        "line",
        "SELECT window_start, window_end, country, COUNT(*) AS page_views\nFROM page_views\n\
         WINDOW TUMBLING (SIZE 5 SECONDS, GRACE PERIOD 1 SECOND)\nGROUP BY window_start, window_end, country\n\
         EMIT CHANGES;",
    ),
    ("Orders by product", "bar", "SELECT product, COUNT(*) AS orders\nFROM orders\nGROUP BY product\nEMIT CHANGES;"),
    (
        "Revenue by country",
        "stack",
        "SELECT country, category, SUM(amount) AS revenue\nFROM orders\nGROUP BY country, category\nEMIT CHANGES;",
    ),
];

/// `http` is the address of the demo's broker.
pub(crate) async fn populate(http: &str) -> Result<()> {
    let charts = CHARTS
        .map(|(title, kind, sql)| json!({ "title": title, "sql": sql, "options": { "view": "chart", "kind": kind } }));
    send(http, Method::PUT, "/v1/dashboards/home", json!({ "name": "Shop", "shared": true, "charts": charts })).await?;
    // No listener of the demo asks for a password.
    let password = format!("{:016x}", RandomState::new().hash_one(0));
    send(http, Method::PUT, "/v1/users/analyst", json!({ "password": password })).await?;
    let quota = json!({ "entity": { "user": { "name": "analyst" } }, "values": { "consumer_byte_rate": 1_048_576 } });
    send(http, Method::PATCH, "/v1/quotas", quota).await
}

async fn send(address: &str, method: Method, path: &str, body: Json) -> Result<()> {
    let request = Request::builder().method(&method).uri(path);
    match http::send(address, request, body.to_string(), LIMITS).await {
        Ok((status, _)) if status.is_success() => Ok(()),
        Ok((status, body)) => Err(Error::Failed(format!("{method} {path}: {status}: {}", body.trim()))),
        Err(error) => Err(Error::Failed(format!("{method} {path}: {error}"))),
    }
}
