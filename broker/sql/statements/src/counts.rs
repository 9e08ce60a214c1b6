//! The virtual tables of a pipeline's row counts: `name$counts` by outcome (applied, late, filtered
//! and so on) for each stage and partition, and `name$operators` for each operator of a graph.

use std::sync::Arc;

use leat_plan::Stage;
use leat_planner::compile::{COUNTS_SUFFIX, Definition, OPERATORS_SUFFIX, Pull, operator_rows};
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::scheduler::Priority;
use leat_values::guard;
use leat_values::value::Value;

use super::query::Context;
use super::show::{self, TaskReport};
use super::{Event, Failure, ScriptError};

/// The pipeline that a virtual table reports on; `None` for any other table.
pub(super) fn pipeline_name(table: &Definition) -> Option<&str> {
    let name = [COUNTS_SUFFIX, OPERATORS_SUFFIX].into_iter().find_map(|suffix| table.name.strip_suffix(suffix));
    name.filter(|_| table.is_pipeline_stats_table())
}

pub(super) async fn run(
    Context { pipelines, account, out }: Context<'_>,
    pipeline: &str,
    query: &Pull,
) -> Result<(), ScriptError> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let entry = catalog.pipeline(pipeline)?;
    let by_operator = query.table.name.ends_with(OPERATORS_SUFFIX);
    let graph = entry.plan.as_ref().and_then(|plan| plan.graph()).filter(|_| by_operator);
    if by_operator && graph.is_none() {
        let message = Notice::new(
            Code::Compatibility,
            format!("{pipeline} does not run as an operator graph; its counts are in {pipeline}{COUNTS_SUFFIX}."),
        );
        out.send(Event::Notice(message)).await?;
    }
    out.send(Event::Columns(query.encoder().columns)).await?;
    let tasks = show::task_reports(pipelines, entry, out).await?;
    let rows = tasks.iter().flat_map(|task| match graph {
        Some(graph) => operator_rows(graph, &task.stage, task.partition, &task.report.status.node_counts),
        None if by_operator => Vec::new(),
        None => vec![row(task)],
    });
    let (mut remaining, query) = (query.limit.unwrap_or(u64::MAX), Arc::new(query.clone()));
    for row in rows {
        if remaining == 0 {
            break;
        }
        let (query, is_typed) = (query.clone(), out.client.is_some());
        let result = pipelines.scheduler.run(account, Priority::Normal, move || evaluate(&query, &row, is_typed)).await;
        if let Some(event) = result.map_err(Failure::from)?? {
            out.send(event).await?;
            remaining -= 1;
        }
    }
    Ok(())
}

/// Filters and projects a row.
fn evaluate(query: &Pull, row: &[Value], is_typed: bool) -> Result<Option<Event>, Failure> {
    if !query.matches(row)? {
        return Ok(None);
    }
    let values =
        guard::collect(query.columns.iter().map(|field| field.expr.eval(row).map(std::borrow::Cow::into_owned)))?;
    Ok(Some(Event::of_row(&query.encoder(), Vec::from(values), false, is_typed)))
}

/// The row for one stage and partition, with its values in the order of
/// [`leat_planner::compile::COUNTS_COLUMNS`].
fn row(task: &TaskReport) -> Vec<Value> {
    let (source, merge) = (task.report.status.counts, task.report.status.merge_counts);
    let is_merge = task.report.id.stage == Stage::Merge;
    let (of_source, of_merge) = (|count: u64| (!is_merge).then_some(count), |count: u64| is_merge.then_some(count));
    let counts = [
        of_source(source.rows).or(Some(merge.rows)),
        of_source(source.applied),
        of_source(source.late),
        of_source(source.filtered).or(Some(merge.filtered)),
        // A merge stage rejects only results that the schema of the output cannot hold.
        of_source(source.rejected).or(Some(source.rejected).filter(|count| *count > 0)),
        of_source(source.assigned),
        of_source(source.window_late),
        of_merge(merge.aggregated),
        of_merge(merge.closed),
        of_source(source.failed),
    ];
    let counts = counts.map(|count| count.filter(|_| !task.report.status.lacks_counts));
    let value = |count: Option<u64>| count.map_or(Value::Null, |it| Value::Int(i64::try_from(it).unwrap_or(i64::MAX)));
    [Value::string(&task.stage), Value::Int(task.partition.into())].into_iter().chain(counts.map(value)).collect()
}
