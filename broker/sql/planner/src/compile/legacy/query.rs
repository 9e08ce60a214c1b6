//! Compiles a flat `SELECT` to a linear plan.

use super::body;
use super::output::has_window;
use crate::compile::ResultColumn;
use crate::compile::catalog::{Catalog, Definition, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::edition::needs_newer_rules;
use crate::compile::grouped::{is_grouped, row_expressions};
use crate::compile::output::output_of;
use crate::compile::query::{check_supported, items, scope_of, source_from, source_of, start_position};
use crate::compile::scope::{Scope, prune};
use crate::compile::session::Session;
use crate::compile::typer::{RowResolver, condition};
use crate::notice::Notice;
use crate::sql::{Error, Query};
use leat_plan::{Body, KeySource, Plan, Source, StartPosition, TombstonePolicy};
use leat_values::expr::Expr;

/// A compiled query whose output topic is not set yet.
#[derive(Debug)]
pub(super) struct PlannedQuery {
    pub(super) plan: Plan,
    pub(super) columns: Vec<ResultColumn>,
    pub(super) notices: Vec<Notice>,
    pub(super) windowed: bool,
    /// How far result rows may be ahead of the wall clock, in milliseconds.
    pub(super) max_future_ms: Option<i64>,
    /// The upstream join pipeline, if one is needed.
    pub(super) upstream_join: Option<Box<PlannedQuery>>,
}

/// Plans a query over a stream.
pub(super) fn plan(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<PlannedQuery, Error> {
    check_supported(query)?;
    if !query.min_offsets.is_empty() {
        return Err(Error::at(query.at, "AT LEAST OFFSET is only allowed in a pull query, without EMIT"));
    }
    let definition = source_of(query, catalog)?;
    if definition.is_pipeline_stats_table() {
        let error = Error::at(query.at, format!("'{}' has no topic that a pipeline could read", definition.name));
        return Err(error.expected("SELECT without EMIT"));
    }
    if definition.key_window.is_some() {
        return Err(needs_newer_rules(query.at, "a source with a window_type"));
    }
    if let Some(clause) = &query.join() {
        let needs_two_pipelines = is_grouped(query) || query.has_over || query.window.is_some();
        return match needs_two_pipelines {
            true => super::join_pipeline::plan(query, clause, definition, catalog, session, context),
            false => super::join::plan(query, clause, definition, catalog, session, None, context),
        };
    }
    plan_in_scope(query, definition, scope_of(query, definition, session, context)?, session, context)
}

/// Plans a query whose names are resolved in `scope`. Any join has already been split off.
pub(super) fn plan_in_scope(
    query: &Query,
    definition: &Definition,
    scope: Scope,
    session: &Session,
    context: &CompileContext,
) -> Result<PlannedQuery, Error> {
    let filter = query.select.selection.as_ref();
    let filter = filter.map(|filter| condition(filter, &mut RowResolver(&scope))).transpose()?;
    let items = items(query, &scope, session)?;
    let mut notices = Vec::new();
    let is_aggregation = is_grouped(query);
    let (body, columns, key_format) = if is_aggregation {
        body::aggregate(query, definition, &scope, &items, session, &mut notices)?
    } else if query.has_over {
        body::over(query, definition, &scope, &items, session)?
    } else {
        body::project(query, definition, &scope, &items, session)?
    };
    let mut source = source(query, definition, session);
    source.final_results_only = definition.has_final_results() && body.is_shuffled();
    let rules = session.rules(definition.dialect);
    let mut output = output_of(definition, body.fields(), has_window(&body), key_format, rules, context);
    output.is_table = is_aggregation || definition.kind == SourceKind::Table;
    let keeps_key = matches!(&body, Body::Project { key, .. } if rules.has_flink_records || !key.is_empty());
    if keeps_key && query.partition_by.is_empty() && rules.corrections.preserves_records {
        output.key_source = KeySource::Record;
    }
    let is_projection = matches!(body, Body::Project { .. });
    if rules.corrections.preserves_records && is_projection {
        // No operator waits for the event time of these rows, so future timestamps are harmless.
        source.max_future_ms = None;
        output.keeps_headers = rules.has_ksql_records || definition.kind == SourceKind::Table;
    }
    if rules.has_ksql_records {
        source.tombstones =
            if definition.kind == SourceKind::Stream { TombstonePolicy::Forward } else { TombstonePolicy::Reject };
        source.min_event_time_ms = Some(0);
    }
    let windowed = has_window(&body);
    let mut plan = Plan { source, filter, explode: scope.exploded(), body, output };
    plan.source.columns = prune_columns(&mut plan, definition);
    Ok(PlannedQuery { plan, columns, notices, windowed, max_future_ms: definition.max_future_ms, upstream_join: None })
}

/// Returns the source columns that the plan's expressions use, and renumbers the columns in those
/// expressions to match.
pub(super) fn prune_columns(plan: &mut Plan, definition: &Definition) -> Vec<leat_plan::Column> {
    let mut expressions: Vec<&mut Expr> = Vec::new();
    expressions.extend(plan.source.event_time.as_mut());
    expressions.extend(plan.filter.as_mut());
    expressions.extend(&mut plan.explode);
    match &mut plan.body {
        Body::Project { key, value } => expressions.extend(key.iter_mut().chain(value).map(|field| &mut field.expr)),
        Body::Join(join) => {
            expressions
                .extend(join.stream_keys.iter_mut().map(|field| &mut field.expr).chain(&mut join.stream_projection));
        }
        Body::Over(over) => {
            expressions.extend(over.keys.iter_mut().map(|field| &mut field.expr).chain(&mut over.projection));
            expressions.extend(over.lags.iter_mut().map(|lag| &mut lag.argument));
            for call in over.frames.iter_mut().flat_map(|frame| &mut frame.calls) {
                expressions.extend(call.argument.iter_mut().chain(&mut call.filter));
            }
        }
        Body::Aggregate(aggregate) => expressions.extend(row_expressions(aggregate)),
    }
    prune(definition, &mut expressions)
}

pub(super) fn source(query: &Query, definition: &Definition, session: &Session) -> Source {
    let start = start_position(query.start.as_ref(), definition, session).unwrap_or(StartPosition::Earliest);
    Source {
        idle_keeps_empty_windows: session.corrections().idle_keeps_empty_windows,
        ..source_from(definition, start, session)
    }
}
