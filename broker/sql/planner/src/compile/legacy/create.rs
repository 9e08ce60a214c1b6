//! Compiles `CREATE ... AS` to a linear plan.

use super::join_pipeline::connect;
use super::output::{lineage, output_definition};
use super::query::{self, PlannedQuery};
use crate::compile::catalog::{Catalog, Definition, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::edition::needs_newer_rules;
use crate::compile::query::{flatten, source_of};
use crate::compile::session::Session;
use crate::compile::source::Options;
use crate::compile::statement::{ResultWindow, check_no_limit, configure_output, existing};
use crate::compile::windowed_source::key_window_kind;
use crate::compile::{Action, Compiled};
use crate::sql::{CreateAs, Error, ObjectKind, Query};
use leat_plan::{Body, PhysicalPlan, Plan, TombstonePolicy};

/// Compiles `CREATE ... AS` to a linear plan.
pub(in crate::compile) fn create(
    create: &CreateAs,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let (already_exists, replaces) = existing(&create.name, create.if_not_exists, create.or_replace, catalog)?;
    if create.is_materialized_view {
        return Err(needs_newer_rules(create.name.at, "a materialized view"));
    }
    if let Some(column) = create.columns.first() {
        return Err(needs_newer_rules(column.at, "a list of columns for a view"));
    }
    let mut planned = query::plan(&flatten(&create.query)?, catalog, session, context)?;
    let source = source_of(&create.query, catalog)?;
    let is_aggregation = matches!(planned.plan.body, Body::Aggregate(_));
    check_no_limit(&create.query)?;
    let mismatch = match create.kind {
        ObjectKind::Stream if is_aggregation => Some("a SELECT that aggregates creates a TABLE"),
        ObjectKind::Table
            if !is_aggregation
                && session.rules(source.dialect).creates_tables_by_key
                && source.kind == SourceKind::Stream =>
        {
            Some("a SELECT without GROUP BY over a STREAM creates a STREAM")
        }
        _ => None,
    };
    if let Some(message) = mismatch {
        return Err(Error::at(create.name.at, message));
    }
    let replicas = output(create, source, &mut planned, session, context)?;
    let intermediate = connect(&mut planned, replicas, source);
    let upstream_join = planned
        .upstream_join
        .take()
        .zip(intermediate)
        .map(|(upstream_join, intermediate)| Box::new((PhysicalPlan::from(upstream_join.plan), intermediate)));
    let retention_ms = Options(&create.settings).number("retention_ms")?;
    let mut definition = Definition { retention_ms, ..output_definition(&planned, source.dialect, replicas) };
    definition.inherit_types(planned.plan.body.fields(), &lineage(&planned.plan, source), &[source], session);
    let has_start_position = create.query.start.is_some();
    let plan = super::engine::choose(planned.plan, session, &mut planned.notices);
    let action = Action::Create { plan, definition, already_exists, replaces, has_start_position, upstream_join };
    Ok(Compiled { action, notices: planned.notices })
}

/// Whether each source row maps to one row with the same key.
fn is_row_by_row(query: &Query, plan: &Plan) -> bool {
    matches!(plan.body, Body::Project { .. }) && query.partition_by.is_empty() && plan.explode.is_empty()
}

/// Configures the plan's output, and returns the topic's replication factor, if specified.
fn output(
    create: &CreateAs,
    source: &Definition,
    planned: &mut PlannedQuery,
    session: &Session,
    context: &CompileContext,
) -> Result<Option<i16>, Error> {
    let is_table_projection = session.corrections().preserves_records
        && source.kind == SourceKind::Table
        && is_row_by_row(&create.query, &planned.plan);
    if is_table_projection && create.kind == ObjectKind::Table {
        planned.plan.source.tombstones = TombstonePolicy::Delete;
        planned.windowed = source.windowed;
    }
    let Plan { output, body, .. } = &mut planned.plan;
    output.is_table = create.kind == ObjectKind::Table && (is_table_projection || matches!(body, Body::Aggregate(_)));
    let kind = if let Body::Aggregate(aggregate) = body { key_window_kind(&aggregate.window) } else { None };
    let window = planned.windowed.then_some(ResultWindow { kind });
    configure_output(create, source, output, body.fields(), window, session, context)
}
