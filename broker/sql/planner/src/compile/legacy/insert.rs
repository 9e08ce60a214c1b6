//! Compiles `INSERT INTO ... SELECT` to a linear plan.

use super::query;
use crate::compile::catalog::{Catalog, Definition, Dialect, SourceKind};
use crate::compile::coerce::coerce;
use crate::compile::insert::resolve_source;
use crate::compile::insert_select::{match_by_name, match_by_position, set_target};
use crate::compile::query::flatten;
use crate::compile::session::Session;
use crate::compile::{Action, Compiled};
use crate::sql::{Error, Identifier, Query};
use leat_plan::{Body, Emit, Field, KeySource, Placement};

/// Compiles `INSERT INTO into [(columns)] SELECT` to a linear plan.
pub(in crate::compile) fn insert(
    into: &Identifier,
    columns: &[Identifier],
    query: &Query,
    catalog: &Catalog,
    session: &Session,
) -> Result<Compiled, Error> {
    let target = resolve_source(into, catalog)?;
    let query = &flatten(query)?;
    let mut planned = query::plan(query, catalog, session)?;
    check_target_accepts_updates(&planned.plan.body, target, query)?;
    if planned.upstream_join.is_some() {
        let error = Error::at(query.at, "INSERT INTO cannot aggregate the result of a join");
        return Err(error.expected("CREATE STREAM joined AS SELECT ... JOIN ..., and INSERT INTO a SELECT over that"));
    }
    // ksqlDB and semantics version 1 match columns by name.
    if columns.is_empty() && !session.rules(target.dialect).inserts_by_position {
        match_by_name(fields_mut(&mut planned.plan.body), target, query, &coerce)?;
    } else {
        let selected = crate::compile::fields::selected(planned.plan.body.fields(), &planned.columns);
        let (key, value) = fields_mut(&mut planned.plan.body);
        (*key, *value) = match_by_position(&selected, target, columns, query, &coerce)?;
        planned.plan.output.key_source = KeySource::Row;
    }
    set_target(&mut planned.plan.output, target, session);
    if session.corrections().partitions_by_key && !planned.plan.body.fields().0.is_empty() {
        planned.plan.output.placement = Placement::RecordKey;
    }
    let action = Action::Insert { plan: planned.plan.into(), into: target.name.clone() };
    Ok(Compiled { action, notices: planned.notices })
}

/// Rejects results that update earlier ones, unless the target has a key that identifies them.
fn check_target_accepts_updates(body: &Body, target: &Definition, query: &Query) -> Result<(), Error> {
    let Body::Aggregate(aggregate) = body else { return Ok(()) };
    let emits_updates = aggregate.emit != Emit::Final;
    if target.dialect == Dialect::Ksql && (emits_updates || target.kind == SourceKind::Table) {
        let error = Error::at(query.at, "INSERT INTO a stream does not support aggregation");
        return Err(error.expected("CREATE TABLE ... AS SELECT, or a window and EMIT FINAL"));
    }
    if emits_updates && target.kind == SourceKind::Stream {
        let error = format!("results of this SELECT replace earlier ones, and '{}' has no primary key", target.name);
        return Err(
            Error::at(query.at, error).expected("'connector' = 'upsert-kafka' and PRIMARY KEY (...) NOT ENFORCED")
        );
    }
    Ok(())
}

/// Mutable references to the result's key fields and value fields.
fn fields_mut(body: &mut Body) -> (&mut Vec<Field>, &mut Vec<Field>) {
    match body {
        Body::Project { key, value } => (key, value),
        Body::Aggregate(aggregate) => (&mut aggregate.key, &mut aggregate.value),
        Body::Over(over) => (&mut over.key, &mut over.value),
        Body::Join(join) => (&mut join.key, &mut join.value),
    }
}
