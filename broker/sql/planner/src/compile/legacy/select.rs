//! Compiles a query for the client to a pull query, or to the graph of its linear plan.

use super::join_pipeline::connect;
use super::lower::lower_query;
use super::output::lineage;
use super::query::{self, PlannedQuery};
use crate::compile::catalog::{Catalog, Definition, Dialect, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::edition::needs_newer_rules;
use crate::compile::fields::selected;
use crate::compile::pull::pull;
use crate::compile::query::{check_supported, flatten, source_of};
use crate::compile::session::Session;
use crate::compile::statement::savepoint_error;
use crate::compile::{Compiled, bind};
use crate::sql::{Error, Query};
use leat_plan::StartPosition;
use sqlparser::tokenizer::Location;

/// With `reads_existing_rows`, the query is bounded whatever it reads.
pub(in crate::compile) fn select(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    reads_existing_rows: bool,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    if query.from.is_none() {
        check_supported(&flatten(query)?)?;
        return bind::client_query(&query.only_items()?, catalog, session, true, context);
    }
    if session.is_batch_mode() {
        return Err(needs_newer_rules(query.at, "'execution.runtime-mode'='batch'"));
    }
    let query = &flatten(query)?;
    let source = source_of(query, catalog)?;
    let is_table = source.materialized || source.kind == SourceKind::Table;
    if is_table && query.emit.is_none() && query.window.is_none() && query.join().is_none() {
        return Ok(Compiled { action: pull(query, catalog, session, context)?, notices: Vec::new() });
    }
    let is_snapshot_query = query.emit.is_none() && source.dialect == Dialect::Ksql;
    if is_snapshot_query && (crate::compile::grouped::is_grouped(query) || query.has_over || query.window.is_some()) {
        return Err(missing_emit_error(source, query.source().map_or(query.at, |from| from.at)));
    }
    let mut planned = query::plan(query, catalog, session, context)?;
    if is_snapshot_query || reads_existing_rows {
        // Without EMIT, return only the rows that currently exist, as ksqlDB does.
        planned.plan.source.bounded = true;
        planned.plan.source.start = query.start.clone().unwrap_or(StartPosition::Earliest);
        planned.notices.clear();
    }
    if matches!(planned.plan.source.start, StartPosition::Savepoint(_)) {
        return Err(savepoint_error(query));
    }
    connect(&mut planned, None, source);
    let PlannedQuery { plan, columns, notices, upstream_join, .. } = planned;
    let fields = selected(plan.body.fields(), &columns);
    let chain = lower_query(&plan, upstream_join.as_ref().map(|join| &join.plan), &columns, &fields);
    let lineage = catalog.get(&plan.source.name).map(|it| lineage(&plan, it)).unwrap_or_default();
    Ok(Compiled { action: chain.collect(fields, &lineage, source, query.limit), notices })
}

fn missing_emit_error(source: &Definition, at: Location) -> Error {
    let reason = match source.kind {
        SourceKind::Stream => "an unbounded stream",
        SourceKind::Table => "a table, and a pull query cannot have a window or a join",
    };
    Error::at(at, format!("'{}' is {reason}", source.name)).expected("EMIT CHANGES at the end")
}
