//! `EXPLAIN`: what a statement does, step by step.

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_plan::PhysicalPlan;
use leat_planner::compile::{Action, Compiled, Pull, legacy};
use leat_planner::notice::Notice;
use leat_planner::optimize;
use leat_sql_catalog::recompile;
use leat_sql_runtime::Catalog;
use serde_json::{Value as Json, json};

use super::create::CreateAs;
use super::stored::StoredStatement;
use super::{Event, EventSender, Failure, ScriptError, replace, views};

pub(super) const COLUMNS: [&str; 2] = ["step", "what"];

/// `EXPLAIN statement`. `explain` is the whole statement, and `compiled` the part that it explains.
pub(super) async fn statement(
    catalog: &Catalog,
    explain: &StoredStatement<'_>,
    compiled: Compiled,
    out: &EventSender,
) -> Result<(), ScriptError> {
    for notice in compiled.notices {
        out.send(Event::Notice(notice)).await?;
    }
    let rows = match compiled.action {
        Action::DefineView { .. } => {
            let mut settings = explain.settings.clone();
            views::mark_materialized(&mut settings);
            let action = match recompile(explain.text, &settings, &catalog.definitions) {
                Ok(Action::Explain(compiled)) => Ok(compiled.action),
                other => other,
            };
            view_rows(catalog, action.map_err(Failure::from), explain.settings)
        }
        action @ Action::Create { .. } => {
            CreateAs::of(action).map_or_else(Vec::new, |create_as| create_rows(catalog, &create_as, explain.settings))
        }
        Action::Query(query) => step_rows(optimize::explain(&query.graph)),
        Action::Insert { plan, .. } => plan_rows(&plan),
        Action::Pull(pull) => pull_rows(&pull),
        _ => vec![vec![json!("statement"), json!(explain.text)]],
    };
    out.send_table(&COLUMNS, rows).await
}

fn pull_rows(pull: &Pull) -> Vec<Vec<Json>> {
    let key: Vec<&str> = pull.key.iter().map(|(column, _)| pull.table.columns[*column].name.as_str()).collect();
    let lookup = if key.is_empty() { String::new() } else { format!(", by {}", key.join(", ")) };
    let columns: Vec<&str> = pull.columns.iter().map(|column| column.name.as_str()).collect();
    vec![
        vec![json!("pull query"), json!(format!("the current rows of {}{lookup}", pull.table.name))],
        vec![json!("select"), json!(columns.join(", "))],
    ]
}

fn create_rows(catalog: &Catalog, create_as: &CreateAs, settings: &Overrides) -> Vec<Vec<Json>> {
    let mut rows: Vec<Vec<Json>> =
        create_as.upstream_join.iter().chain([&create_as.plan]).flat_map(plan_rows).collect();
    if !create_as.replaces {
        return rows;
    }
    rows.push(rules_row(settings));
    if let Some(old) = catalog.pipelines().find(|entry| entry.statement.name == create_as.definition.name) {
        let description = match replace::check_replaceable(catalog, old, create_as) {
            _ if create_as.has_start_position => "recreated, starting at the START FROM position".to_owned(),
            Ok((replace::Continuation::Migration(notices), _)) => format!(
                "continues with the existing state, after a migration. {}",
                Vec::from_iter(notices.iter().map(Notice::to_string)).join(" ")
            )
            .trim_end()
            .to_owned(),
            Ok(_) => "continues with the existing state".to_owned(),
            Err(reason) => format!("needs START FROM: {reason}"),
        };
        rows.push(vec![json!("replace"), json!(description)]);
    }
    rows
}

/// The steps of the pipeline that a view gets on demand.
fn view_rows(catalog: &Catalog, pipeline: Result<Action, Failure>, settings: &Overrides) -> Vec<Vec<Json>> {
    let row = |text: &str| vec![json!("view"), json!(format!("its readers run its query; {text}"))];
    match pipeline.map(CreateAs::of) {
        Ok(create_as) => {
            let steps = create_as.into_iter().flat_map(|create_as| create_rows(catalog, &create_as, settings));
            std::iter::once(row("its own pipeline starts once its topic is needed")).chain(steps).collect()
        }
        Err(reason) => vec![row(&format!("it cannot have a topic: {reason}"))],
    }
}

/// `EXPLAIN name`.
pub(super) async fn pipeline(catalog: &Catalog, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let entry = catalog.pipeline_or_view(name)?;
    let statement = &entry.statement;
    let rows = match (&entry.plan, &entry.error) {
        (Some(plan), _) => plan_rows(plan).into_iter().chain([rules_row(&statement.settings)]).collect(),
        (None, None) => {
            view_rows(catalog, catalog.view_pipeline(statement).map_err(Failure::from), &statement.settings)
        }
        (None, Some(error)) => {
            return Err(Failure::new(ErrorKind::Conflict, format!("{name} cannot be compiled: {error}")).into());
        }
    };
    out.send_table(&COLUMNS, rows).await
}

/// The row that shows which version of the SQL rules a statement follows.
fn rules_row(settings: &Overrides) -> Vec<Json> {
    vec![json!("rules"), json!(super::edition::describe(settings))]
}

fn plan_rows(plan: &PhysicalPlan) -> Vec<Vec<Json>> {
    step_rows(legacy::explain(plan))
}

fn step_rows(steps: Vec<(String, String)>) -> Vec<Vec<Json>> {
    steps.into_iter().map(|(step, description)| vec![json!(step), json!(description)]).collect()
}
