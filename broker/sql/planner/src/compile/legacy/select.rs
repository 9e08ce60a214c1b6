//! Compiles a query for the client to a linear plan.

use super::join_pipeline::connect;
use super::query;
use crate::compile::catalog::{Catalog, Definition, Dialect, SourceKind};
use crate::compile::session::Session;
use crate::compile::statement::savepoint_error;
use crate::compile::{Action, Compiled};
use crate::sql::{Error, Query};
use leat_plan::{Format, StartPosition};
use sqlparser::tokenizer::Location;

/// Compiles a flattened query that is not a pull query.
pub(in crate::compile) fn select(
    query: &Query,
    source: &Definition,
    catalog: &Catalog,
    session: &Session,
) -> Result<Compiled, Error> {
    let is_snapshot_query = query.emit.is_none() && source.dialect == Dialect::Ksql;
    if is_snapshot_query && (crate::compile::grouped::is_grouped(query) || query.has_over || query.window.is_some()) {
        return Err(missing_emit_error(source, query.source().map_or(query.at, |from| from.at)));
    }
    let mut planned = query::plan(query, catalog, session)?;
    if is_snapshot_query {
        // Without EMIT, return only the rows that currently exist, as ksqlDB does.
        planned.plan.source.bounded = true;
        planned.plan.source.start = query.start.clone().unwrap_or(StartPosition::Earliest);
        planned.notices.clear();
    }
    if matches!(planned.plan.source.start, StartPosition::Savepoint(_)) {
        return Err(savepoint_error(query));
    }
    // The client receives JSON regardless of the topic's format.
    (planned.plan.output.key_format, planned.plan.output.value_format) = (Format::Json, Format::Json);
    if source.dialect.is_standard() {
        planned.plan.output.timestamps = leat_plan::TimestampFormat::Sql;
    }
    connect(&mut planned, None, source);
    let upstream_join = planned.upstream_join.map(|upstream_join| Box::new(upstream_join.plan));
    let action =
        Action::Push { plan: Box::new(planned.plan), upstream_join, columns: planned.columns, limit: query.limit };
    Ok(Compiled { action, notices: planned.notices })
}

fn missing_emit_error(source: &Definition, at: Location) -> Error {
    let reason = match source.kind {
        SourceKind::Stream => "an unbounded stream",
        SourceKind::Table => "a table, and a pull query cannot have a window or a join",
    };
    Error::at(at, format!("'{}' is {reason}", source.name)).expected("EMIT CHANGES at the end")
}
