//! `UPGRADE name`: moves a pipeline from SQL rules version 1 to version 2. It never moves one to
//! version 3, which could not continue with its state.

use leat_config::Overrides;
use leat_metadata::{ErrorKind, SQL_SEMANTICS_V2_LEVEL, Statement};
use leat_planner::compile::RULES_SETTING;
use leat_planner::sql;
use leat_sql_catalog::{GRAPH_RULES_VERSION, recompile, rules_version};
use leat_sql_runtime::{Catalog, Pipelines};

use super::create::{CreateAs, NewPipeline};
use super::stored::StoredStatement;
use super::{Event, EventSender, Failure, ScriptError, replace, settings};

/// The version that `UPGRADE` leads to.
const TARGET_RULES_VERSION: u32 = 2;

pub(super) async fn run(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: &str,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    let entry = catalog.pipeline_or_view(name)?;
    let (statement, name) = (&entry.statement, &entry.statement.name);
    settings::require_feature_level(server, SQL_SEMANTICS_V2_LEVEL, "UPGRADE")?;
    let rules = rules_version(&statement.settings);
    if rules == TARGET_RULES_VERSION && settings::default_rules(server) > rules {
        out.send(Event::Notice(format!(
            "Rules version {GRAPH_RULES_VERSION} plans statements differently, and cannot continue with the state of \
             {name}. CREATE OR REPLACE ... START FROM, or a new pipeline, gets that version."
        )))
        .await?;
    }
    if rules >= TARGET_RULES_VERSION {
        return out.send(Event::Done(format!("{name} follows the rules of version {rules} already."))).await;
    }
    let mut new_settings = statement.settings.clone();
    new_settings.insert(RULES_SETTING.to_owned(), TARGET_RULES_VERSION.to_string());
    let upgraded = compile(catalog, name, &statement.text, &new_settings)?;
    let stored = StoredStatement { settings: &new_settings, ..StoredStatement::of(server, statement) };
    let Err(reason) = replace::check_replaceable(catalog, entry, &upgraded) else {
        check_readers_unchanged(pipelines, statement, &stored)?;
        replace::pipeline(pipelines, &stored, catalog, entry, &upgraded, out).await?;
        return out.send(Event::Done(format!("{name} follows the rules of version {TARGET_RULES_VERSION}."))).await;
    };
    let text = sql::with_start_from(&statement.text, "EARLIEST")?;
    let restarted = compile(catalog, name, &text, &new_settings)?;
    let pipeline = NewPipeline::check(server, catalog, &StoredStatement { text: &text, ..stored }, restarted).await?;
    pipeline.start_or_restart(pipelines, catalog, out).await?;
    out.send(Event::Done(format!(
        "{name} follows the rules of version {TARGET_RULES_VERSION}. It restarts from EARLIEST, because its state \
         is incompatible: {reason}."
    )))
    .await
}

/// Recompiles a statement as a replacement for itself.
fn compile(catalog: &Catalog, name: &str, text: &str, settings: &Overrides) -> Result<CreateAs, Failure> {
    CreateAs::of(recompile(text, settings, &catalog.definitions)?).ok_or_else(|| {
        let message = format!(
            "{name} appends to a stream, and would append its rows again: DROP PIPELINE {name}, then repeat \
             the INSERT INTO"
        );
        Failure::new(ErrorKind::Conflict, message)
    })
}

/// Checks that the plans of downstream pipelines do not change, because each replica would apply
/// the change at a different log position.
fn check_readers_unchanged(pipelines: &Pipelines, old: &Statement, new: &StoredStatement<'_>) -> Result<(), Failure> {
    let before = pipelines.catalog(&pipelines.server.image());
    let after = before.with_change(old.number, Some(new.replacing(old)));
    let Some(&(reader, _)) = replace::affected(&before, &after, old).first() else { return Ok(()) };
    let (reader, name) = (&reader.statement.name, &old.name);
    let message =
        format!("{reader} reads {name}, whose columns would change: drop {reader}, and recreate it after UPGRADE");
    Err(Failure::new(ErrorKind::Conflict, message))
}
