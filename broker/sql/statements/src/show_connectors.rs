//! `SHOW CONNECTORS`.

use futures_util::future::join_all;
use leat_connector_api::Role;
use leat_metadata::Connector;
use leat_planner::compile::Definition;
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::AuthContext;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::connectors::status::{Description, describe};
use serde_json::Value as Json;

use super::authorization::SqlAuthorizer;
use super::connectors::has_rejected;
use super::{EventSender, ScriptError};

pub(crate) const COLUMNS: [&str; 11] = [
    "name",
    "connector",
    "connection",
    "state",
    "broker",
    "rows",
    "rejected",
    "lag",
    "lag bytes",
    "retained bytes",
    "error",
];

/// Whether a client may see a connector and its status.
pub fn is_connector_visible(auth: AuthContext<'_>, connector: &Connector) -> bool {
    auth.is_admin() || connector.creator == auth.client.principal || auth.can_describe(&connector.name)
}

pub(crate) async fn run(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let mut connectors = describe(pipelines).await;
    authorizer.with_auth_context(|auth| connectors.retain(|it| is_connector_visible(auth, &it.connector)));
    let rejections = Vec::from_iter(connectors.iter().map(|it| rejection_notice(pipelines, &it.connector)));
    let mut warnings = Vec::from_iter(join_all(rejections).await.into_iter().flatten());
    let (image, mut rows) = (pipelines.server.image(), Vec::new());
    for Description { connector, state, error, broker, report } in connectors {
        warnings.extend(
            report
                .warnings
                .iter()
                .map(|warning| Notice::new(Code::ConnectorState, format!("Connector '{}': {warning}", connector.name))),
        );
        rows.push(vec![
            cell(Some(&connector.name)),
            cell(Some(&connector.kind)),
            cell(image.connection_of(&connector).map(|connection| &connection.name)),
            cell(Some(state.name())),
            cell(broker),
            cell(broker.and(Some(report.rows))),
            cell(broker.and(Some(report.rejected))),
            cell(report.lag_records),
            cell(report.lag_bytes),
            cell(report.retained_bytes),
            cell(error),
        ]);
    }
    out.send_notices(warnings).await?;
    out.send_table(&COLUMNS, rows).await
}

/// It omits the reasons, which quote values that the client may have no permission to read.
async fn rejection_notice(pipelines: &Pipelines, connector: &Connector) -> Option<Notice> {
    if connector.is_dropped() || !has_rejected(pipelines, connector).await? {
        return None;
    }
    let (name, catalog) = (&connector.name, pipelines.catalog(&pipelines.server.image()));
    let has_key = |it: &Definition| it.connector_role() == Some(Role::TableSink) && !it.physical_columns().1.is_empty();
    let remedy = match catalog.definitions.get(name).is_some_and(has_key) {
        true => format!(" Once they are, RESUME {name} RESYNC deletes the stale ones."),
        false => String::new(),
    };
    Some(Notice::new(
        Code::RejectedRows,
        format!(
            "Connector '{name}' has rejected rows, which are missing or stale unless they were corrected since.{remedy} \
             For the reasons, run: leat consume {name}-rejected --until latest --json"
        ),
    ))
}

fn cell(value: Option<impl ToString>) -> Json {
    Json::String(value.map(|value| value.to_string()).unwrap_or_default())
}
