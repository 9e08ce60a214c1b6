//! Passes a compiled statement to the module that executes its kind.

use std::time::Duration;

use leat_metadata::ErrorKind;
use leat_planner::compile::{self, Action};
use leat_sql_runtime::{Catalog, Pipelines};

use super::create::CreateAs;
use super::stored::StoredStatement;
use super::{
    Event, EventSender, Failure, ScriptError, SqlAuthorizer, accept_loss, assert, boxed, connectors, control, create,
    define, drop, explain, functions, read_your_writes, running_queries, savepoint, show, upgrade, values,
};

/// Executes one authorized statement.
pub(super) async fn execute(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    stored: &StoredStatement<'_>,
    action: Action,
    until_end: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    let session = compile::Session::from_settings(stored.settings.clone());
    let wait = Duration::from_millis(session.wait_ms());
    match action {
        Action::Set { .. } => Ok(()),
        Action::Define { definition, already_exists: true, .. }
        | Action::DefineView { definition, already_exists: true, .. }
        | Action::Create { definition, already_exists: true, .. } => {
            boxed(define::report_already_exists(&definition, out)).await
        }
        Action::Define { definition, replaces, .. } => {
            boxed(define::create_source(pipelines, stored, &definition, replaces, out)).await
        }
        Action::DefineView { definition, replaces, .. } => {
            boxed(define::create_view(pipelines, authorizer, stored, &definition, replaces, out)).await
        }
        Action::Create { .. } => match CreateAs::of(action) {
            Some(create_as) => boxed(create::run(pipelines, catalog, stored, create_as, out)).await,
            None => Ok(()),
        },
        Action::Insert { plan, into, selected } => {
            out.send_notices(crate::connectors::evolution::rounding_notices(catalog, &into, &selected)).await?;
            boxed(create::insert(pipelines, catalog, stored, plan, &into, out)).await
        }
        Action::InsertValues { topic, records, .. } => {
            let records = records
                .encode(&pipelines.schemas)
                .map_err(|error| Failure::new(ErrorKind::Invalid, error.to_string()))?;
            boxed(values::insert(pipelines, &topic, records, out)).await
        }
        Action::Query(_) | Action::Pull(_) | Action::AssertRow(_) | Action::Print(_) => {
            boxed(running_queries::run(pipelines, authorizer, stored, action, until_end, out)).await
        }
        Action::Row { columns, values } if out.client.is_some() => {
            out.send(Event::Columns(columns)).await?;
            out.send(Event::Values { row: values, is_retraction: false }).await
        }
        Action::Row { columns, values } => {
            let row = columns.iter().zip(&values).map(|((_, column), value)| column.to_json(value, None)).collect();
            out.send(Event::Columns(columns)).await?;
            out.send(Event::Row(row)).await
        }
        Action::DefineType { name, data_type, already_exists } => {
            boxed(define::create_type(pipelines, stored, &name, &data_type, already_exists, out)).await
        }
        Action::Function(action) => boxed(functions::execute(pipelines, catalog, stored, action, out)).await,
        Action::IgnoreIndex => out.send(Event::Done("No index was created.".to_owned())).await,
        Action::DropType { name, is_missing } => boxed(define::drop_type(server, &name, is_missing, out)).await,
        Action::Assert(assert) => boxed(assert::run(pipelines, authorizer, &assert, out)).await,
        Action::Show(what) => boxed(show::list(pipelines, authorizer, catalog, stored.settings, what, out)).await,
        Action::Refresh(name) => boxed(read_your_writes::refresh(pipelines, &name, out)).await,
        Action::ShowCreate(name) => boxed(show::create(catalog, &name, out)).await,
        Action::Describe { name, extended } => boxed(show::describe(pipelines, catalog, &name, extended, out)).await,
        Action::DescribeAll(what) => boxed(show::describe_all(pipelines, catalog, what, out)).await,
        Action::DescribeFunction(name) => boxed(show::function(catalog, &name, out)).await,
        Action::Explain(compiled) => boxed(explain::statement(catalog, stored, *compiled, out)).await,
        Action::ExplainName(name) => boxed(explain::pipeline(catalog, &name, out)).await,
        Action::Connector(statement) => {
            boxed(connectors::execute(pipelines, authorizer, catalog, &statement, out)).await
        }
        Action::Pause(Some(name)) if catalog.has_connector(&name) => {
            boxed(connectors::pause(pipelines, &name, out)).await
        }
        Action::Resume(Some(name)) if catalog.has_connector(&name) => {
            boxed(connectors::resume(pipelines, &name, false, out)).await
        }
        Action::Pause(name) => boxed(control::pause(pipelines, catalog, name.as_deref(), out)).await,
        Action::Resume(name) => boxed(control::resume(pipelines, catalog, name.as_deref(), out)).await,
        Action::AcceptLoss(name) => boxed(accept_loss::run(server, catalog, &name, out)).await,
        Action::Upgrade(name) => boxed(upgrade::run(pipelines, catalog, &name, out)).await,
        Action::Terminate(name) => boxed(drop::terminate(pipelines, catalog, name.as_deref(), out)).await,
        Action::Drop { name, is_missing: true, .. } => out.send(Event::Done(format!("{name} does not exist."))).await,
        Action::Drop { kind, name, delete_topic, .. } => {
            let fate = if delete_topic { drop::TopicFate::Deleted } else { drop::TopicFate::Kept };
            boxed(drop::run(pipelines, catalog, &name, fate, out)).await?;
            out.send_notices(Vec::from_iter(drop::kind_warning(catalog, kind, &name).filter(|_| !delete_topic))).await
        }
        Action::Advance { stream, topic, to_ms } => {
            boxed(control::advance(pipelines, (&stream, &topic), to_ms, wait, out)).await
        }
        Action::Savepoint { pipeline, name } => {
            let pipeline = &catalog.pipeline(&pipeline)?.statement.name;
            let catalog = boxed(control::wait_for_progress(pipelines, pipeline)).await?;
            boxed(savepoint::take(pipelines, &catalog, pipeline, &name, out)).await
        }
        Action::DropSavepoint { name, if_exists } => boxed(savepoint::drop(server, &name, if_exists, out)).await,
    }
}
