//! `EXPLAIN`: what a statement does, step by step.

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_plan::graph::Graph;
use leat_plan::{Body, PhysicalPlan, Plan, Window};
use leat_planner::compile::{Action, Compiled, Pull};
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
        Action::Query(query) => graph_rows(&query.graph),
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
    match plan {
        PhysicalPlan::Linear(plan) => linear_rows(plan),
        PhysicalPlan::Graph(graph) => graph_rows(graph),
    }
}

fn graph_rows(graph: &Graph) -> Vec<Vec<Json>> {
    optimize::explain(graph).into_iter().map(|(step, description)| vec![json!(step), json!(description)]).collect()
}

/// One row for each step of a plan.
fn linear_rows(plan: &Plan) -> Vec<Vec<Json>> {
    let source = &plan.source;
    let columns: Vec<&str> = source.columns.iter().map(|column| column.name.as_str()).collect();
    let mut rows = vec![
        ("read", format!("topic {}, from {:?}, columns {}", source.topic, source.start, columns.join(", "))),
        (
            "time",
            match &source.event_time {
                None => format!("the record's timestamp, disorder {} ms", source.out_of_orderness_ms),
                Some(_) => format!("a column, disorder {} ms", source.out_of_orderness_ms),
            },
        ),
    ];
    if source.final_results_only {
        rows.push(("finals", "only the last result of each window is a row".to_owned()));
    }
    if plan.filter.is_some() {
        let next_step = if matches!(plan.body, Body::Join(_)) { "joined" } else { "grouped" };
        rows.push(("filter", format!("WHERE, before anything is {next_step}")));
    }
    match &plan.body {
        Body::Project { value, .. } => {
            rows.push(("project", value.iter().map(|field| field.name.as_str()).collect::<Vec<_>>().join(", ")));
        }
        Body::Join(join) => {
            let keys: Vec<&str> = join.stream_keys.iter().map(|field| field.name.as_str()).collect();
            let topic = format!("{}-partials", plan.output.topic);
            let columns: Vec<&str> = join.table.columns.iter().map(|column| column.name.as_str()).collect();
            rows.push(("shuffle", format!("rows by {} to {topic}", keys.join(", "))));
            let table = &join.table;
            rows.push((
                "table",
                format!("topic {}, all of it, columns {}, to {topic}", table.topic, columns.join(", ")),
            ));
            let kind = if join.is_left_join { "LEFT: nulls where there is none" } else { "INNER" };
            rows.push(match join.version_retention_ms {
                None => ("join", format!("with the newest row of the table in the order of {topic}; {kind}")),
                Some(ms) => (
                    "join",
                    format!(
                        "with the table's version at the row's time, once the minimum watermark has passed it; \
                     {kind}; older rows are kept {ms} ms"
                    ),
                ),
            });
            if let Some(wait_ms) = join.grace_ms {
                rows.push((
                    "wait",
                    format!("for the table's row until the minimum watermark is {wait_ms} ms past the row"),
                ));
            }
            if join.filter.is_some() {
                rows.push(("filter", "WHERE, the conditions on the table's columns".to_owned()));
            }
        }
        Body::Over(over) => {
            let keys: Vec<&str> = over.keys.iter().map(|field| field.name.as_str()).collect();
            rows.push(("shuffle", format!("rows by {} to {}-partials", keys.join(", "), plan.output.topic)));
            rows.push(("wait", format!("until the minimum watermark passes the row's time by {} ms", over.grace_ms)));
            for frame in &over.frames {
                let aggregate_functions: Vec<String> =
                    frame.calls.iter().map(|call| format!("{:?}", call.function)).collect();
                rows.push(("over", format!("{:?} before each row: {}", frame.bound, aggregate_functions.join(", "))));
            }
        }
        Body::Aggregate(aggregate) => {
            let keys: Vec<&str> = aggregate.keys.iter().map(|field| field.name.as_str()).collect();
            let aggregate_functions: Vec<String> =
                aggregate.calls.iter().map(|call| format!("{:?}", call.function)).collect();
            rows.push((
                "group",
                format!(
                    "by {}, pre-aggregated per source partition: {}",
                    keys.join(", "),
                    aggregate_functions.join(", ")
                ),
            ));
            rows.push(("window", describe_window(&aggregate.window, aggregate.grace_ms)));
            rows.push(("shuffle", format!("partials, not rows, by group to {}-partials", plan.output.topic)));
            rows.push((
                "merge",
                format!("when the minimum watermark of all source partitions passes; emits {:?}", aggregate.emit),
            ));
        }
    }
    rows.push((
        "write",
        format!("topic {}{}", plan.output.topic, if plan.output.is_table { ", compacted" } else { "" }),
    ));
    rows.into_iter().map(|(step, description)| vec![json!(step), json!(description)]).collect()
}

fn describe_window(window: &Window, grace_ms: i64) -> String {
    let slices = match window {
        Window::None => return "none: one running group for all time".to_owned(),
        Window::Hopping { size_ms, advance_ms, .. } if size_ms == advance_ms => "one slice for each window".to_owned(),
        Window::Hopping { size_ms, advance_ms, .. } => {
            format!("{} slices for each window, one update for each row", (size_ms + advance_ms - 1) / advance_ms)
        }
        Window::Cumulate { size_ms, step_ms, .. } => format!("up to {} slices for each window", size_ms / step_ms),
        Window::Session { .. } => "a fragment for each session and source partition".to_owned(),
        Window::Civil { .. } => "one slice for each window".to_owned(),
    };
    format!("{window:?}, grace {grace_ms} ms: {slices}")
}
