//! The statements of connections and connectors. They check and store; brokers run what is stored.

mod connection;
mod control;
pub(crate) mod evolution;
pub(crate) mod input;
mod notices;
mod options;
pub(crate) mod planned_with;
pub(crate) mod query;
mod table;
mod topics;
pub(super) mod writers;

use std::sync::Arc;

use leat_metadata::{Connector, ErrorKind, Image};
use leat_planner::compile::{Action, Definition};
use leat_planner::sql::{ConnectorStatement, ObjectKind};
use leat_sql_catalog::CatalogError;
use leat_sql_runtime::{Catalog, Pipelines};

pub(super) use self::control::{drop_table, pause, resume};
pub(super) use self::notices::{has_rejected, rejection_notices, source_notices, statement_notice};
pub(super) use self::table::create as create_table;
use crate::authorization::SqlAuthorizer;
use crate::{EventSender, Failure, ScriptError, boxed, show_connectors};

/// Executes an authorized statement.
pub(super) async fn execute(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    statement: &ConnectorStatement,
    out: &EventSender,
) -> Result<(), ScriptError> {
    use ConnectorStatement as Is;
    let execution = match statement {
        Is::CreateConnection { name, if_not_exists, settings } => {
            boxed(connection::create(pipelines, &name.text, *if_not_exists, settings, out))
        }
        Is::AlterConnection { name, set, reset } => boxed(connection::alter(pipelines, &name.text, set, reset, out)),
        Is::DropConnection { name, if_exists } => boxed(connection::drop(pipelines, &name.text, *if_exists, out)),
        Is::ShowConnections => boxed(connection::list(authorizer, catalog, out)),
        Is::ShowCreateConnection(name) => boxed(connection::show_create(authorizer, &name.text, out)),
        Is::DescribeConnection(name) => boxed(connection::describe(authorizer, &name.text, out)),
        Is::ShowConnectors => boxed(show_connectors::run(pipelines, authorizer, out)),
        Is::AlterTable { name, set, reset } => {
            boxed(table::alter(pipelines, authorizer, catalog.find(&name.text)?, set, reset, out))
        }
        Is::Pause(name) => boxed(pause(pipelines, &name.text, out)),
        Is::Resume { name, resync } => boxed(resume(pipelines, &name.text, *resync, out)),
        Is::ForceDrop(name) => boxed(control::give_up_cleanup(pipelines, name, out)),
    };
    execution.await
}

/// The columns of a statement that returns rows.
pub(super) fn columns(statement: &ConnectorStatement) -> Option<&'static [&'static str]> {
    match statement {
        ConnectorStatement::ShowConnections => Some(&connection::LIST_COLUMNS),
        ConnectorStatement::ShowCreateConnection(_) => Some(&["statement"]),
        ConnectorStatement::DescribeConnection(_) => Some(&connection::DESCRIBE_COLUMNS),
        ConnectorStatement::ShowConnectors => Some(&show_connectors::COLUMNS),
        _ => None,
    }
}

/// Rejects a statement that would add, exchange or remove the connector of an existing table, or
/// write to the topic of a source.
pub(super) fn check(pipelines: &Pipelines, catalog: &Catalog, action: &Action) -> Result<(), Failure> {
    if let Action::Define { definition, replaces: true, .. }
    | Action::DefineView { definition, replaces: true, .. }
    | Action::Create { definition, replaces: true, .. } = action
        && let Some(old) = catalog.find(&definition.name).ok().and_then(|entry| entry.definition())
        && (identity(old) != identity(definition) || (old.connector.is_some() && old.name != definition.name))
    {
        let name = &old.name;
        return Err(conflict(format!("{name} cannot get another connector, connection, input or name: drop it first")));
    }
    if let Action::Terminate(Some(name)) | Action::Drop { name, kind: ObjectKind::Pipeline | ObjectKind::View, .. } =
        action
        && catalog.has_connector(name)
    {
        return Err(conflict(format!(
            "{name} is a table with a connector: use PAUSE or DROP TABLE, or see SHOW PIPELINES"
        )));
    }
    let image = pipelines.server.image();
    match written_by(&image, action).filter(|connector| is_source(pipelines, connector)) {
        Some(source) => Err(conflict(format!("only its connector writes topic {}: use another topic", source.name))),
        None => Ok(()),
    }
}

/// What a connector's position depends on.
fn identity(table: &Definition) -> Option<impl PartialEq> {
    let connector = table.connector.as_ref()?;
    Some((connector.kind, &connector.connection, table.sink_input().map(|input| &input.source.topic)))
}

/// False for a sink with `FROM`.
fn has_own_topic(image: &Image, connector: &Connector) -> bool {
    image.topic_by_id(connector.topic_id()).is_some_and(|topic| topic.name == connector.name)
}

/// The connector whose topic a statement writes.
fn written_by<'a>(image: &'a Image, action: &Action) -> Option<&'a Arc<Connector>> {
    image.connector(match action {
        Action::Create { plan, already_exists: false, .. } | Action::Insert { plan, .. } => &plan.output().topic,
        Action::InsertValues { topic, .. } => topic,
        _ => return None,
    })
}

pub(super) fn is_source(pipelines: &Pipelines, connector: &Connector) -> bool {
    let driver = pipelines.connectors.driver(&connector.kind);
    driver.is_some_and(|driver| matches!(driver.direction(), leat_connector_api::Direction::Source(_)))
}

fn require(image: &Image, table: &str) -> Result<Arc<Connector>, Failure> {
    image.connector(table).cloned().ok_or_else(|| CatalogError::UnknownName { name: table.to_owned() }.into())
}

fn conflict(message: String) -> Failure {
    Failure::new(ErrorKind::Conflict, message)
}
