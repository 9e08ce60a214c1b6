//! Connectors. A caller sees what `SHOW CONNECTORS` shows it, and every change runs as a SQL statement
//! under its principal. No response has an option of a connector.

use leat_cluster_api::{MirrorDescription, MirrorRequest};
use leat_connector_api::Direction;
use leat_node::clock::now_ms;
use leat_planner::sql::quote_identifier;
use leat_sql::is_connector_visible;
use leat_sql_catalog::{AuthContext, authorize_change};
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::connectors::status::{Description, describe};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::administration::rejection;
use crate::call::Call;
use crate::error::Error;
use crate::operation::Method::{Get, Post};
use crate::operation::{Json, NoParameters, Operation};
use crate::pipelines::{execute, with_auth_context};

pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new(Get, "/v1/connectors", "listConnectors", "Lists connectors with their status", list),
        Operation::new(Post, "/v1/connectors/{name}/pause", "pauseConnector", "Pauses a connector", pause),
        Operation::new(Post, "/v1/connectors/{name}/resume", "resumeConnector", "Resumes a connector", resume),
        Operation::new(Get, "/v1/mirrors", "listMirrors", "Compares each mirror with its source", list_mirrors),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ConnectorPath {
    /// The name of its table, without SQL quotes.
    name: String,
}

#[derive(Serialize, JsonSchema)]
struct ConnectorList {
    /// Sorted by name.
    connectors: Vec<ConnectorSummary>,
    /// When the reports were collected, by this broker's clock.
    timestamp: i64,
    /// Whether `GET /v1/mirrors` has some for the caller.
    has_mirrors: bool,
}

#[derive(Serialize, JsonSchema)]
struct MirrorList {
    /// Sorted by name.
    mirrors: Vec<MirrorDescription>,
}

#[derive(Serialize, JsonSchema)]
struct ConnectorSummary {
    /// Differs between connectors of the same name.
    id: String,
    /// The name of its table.
    name: String,
    /// The value of the option `connector`.
    kind: String,
    is_source: bool,
    connection: Option<String>,
    /// `starting`, `snapshotting`, `running`, `retrying`, `paused`, `failed` or `dropping`.
    state: String,
    /// Why it retries, has failed, was paused by a broker, or is not cleaned up.
    error: Option<String>,
    warnings: Vec<String>,
    topic: Option<String>,
    rejected_topic: Option<String>,
    /// The broker that runs it. The counts start when it does so.
    broker: Option<i32>,
    rows: Option<u64>,
    rejected: Option<u64>,
    retries: Option<u64>,
    /// The records that it has yet to move.
    lag: Option<u64>,
    /// The WAL that a PostgreSQL source has yet to read.
    lag_bytes: Option<u64>,
    /// The WAL that its replication slot retains.
    retained_bytes: Option<u64>,
    /// Whether the caller may pause and resume it.
    can_alter: bool,
}

async fn list(call: Call, _: NoParameters, (): ()) -> Result<Json<ConnectorList>, Error> {
    let (pipelines, timestamp) = (&call.services.pipelines, now_ms());
    let all = describe(pipelines).await;
    let connectors = with_auth_context(&call, |auth| {
        let visible = all.into_iter().filter(|it| is_connector_visible(auth, &it.connector));
        visible.map(|it| summarize(pipelines, auth, it)).collect()
    });
    let has_mirrors = with_auth_context(&call, |auth| auth.image.mirrors().next().is_some() && auth.is_admin());
    Ok(Json(ConnectorList { connectors, timestamp, has_mirrors }))
}

async fn list_mirrors(call: Call, _: NoParameters, (): ()) -> Result<Json<MirrorList>, Error> {
    let mirrors = call.admin_service().mirror(call.caller(), MirrorRequest::Describe { name: None }).await;
    Ok(Json(MirrorList { mirrors: mirrors.map_err(rejection)? }))
}

fn summarize(pipelines: &Pipelines, auth: AuthContext<'_>, description: Description) -> ConnectorSummary {
    let Description { connector, state, error, broker, report } = description;
    let topic_name = |id| auth.image.topic_by_id(id).map(|topic| topic.name.to_string());
    let statement = auth.image.statement(&connector.name).filter(|_| !connector.is_dropped());
    let driver = pipelines.connectors.driver(&connector.kind);
    ConnectorSummary {
        id: connector.id().to_string(),
        name: connector.name.clone(),
        kind: connector.kind.clone(),
        is_source: driver.is_some_and(|driver| matches!(driver.direction(), Direction::Source(_))),
        connection: auth.image.connection_of(&connector).map(|connection| connection.name.clone()),
        state: state.name().to_owned(),
        error,
        warnings: report.warnings,
        topic: topic_name(connector.topic_id()),
        rejected_topic: topic_name(connector.rejected_topic_id()),
        broker,
        rows: broker.and(Some(report.rows)),
        rejected: broker.and(Some(report.rejected)),
        retries: broker.and(Some(report.retries)),
        lag: report.lag_records,
        lag_bytes: report.lag_bytes,
        retained_bytes: report.retained_bytes,
        can_alter: statement.is_some_and(|it| auth.is_admin() || authorize_change(auth, None, it).is_ok()),
    }
}

async fn pause(call: Call, path: ConnectorPath, (): ()) -> Result<(), Error> {
    execute(&call, format!("PAUSE CONNECTOR {}", identifier(&call, &path.name)?)).await
}

async fn resume(call: Call, path: ConnectorPath, (): ()) -> Result<(), Error> {
    execute(&call, format!("RESUME CONNECTOR {}", identifier(&call, &path.name)?)).await
}

/// The quoted name of a connector. A hidden one gets the same error as one that does not exist.
fn identifier(call: &Call, name: &str) -> Result<String, Error> {
    with_auth_context(call, |auth| match auth.image.connector(name) {
        Some(connector) if is_connector_visible(auth, connector) => Ok(quote_identifier(&connector.name)),
        _ => Err(Error::not_found(format!("there is no connector '{name}'; see GET /v1/connectors"))),
    })
}
