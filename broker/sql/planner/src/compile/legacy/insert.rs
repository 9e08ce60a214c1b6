//! Compiles `INSERT INTO ... SELECT` to a linear plan.

use super::query;
use crate::compile::catalog::Catalog;
use crate::compile::context::CompileContext;
use crate::compile::insert::resolve_source;
use crate::compile::insert_select::{check_target_accepts_updates, match_target};
use crate::compile::query::flatten;
use crate::compile::session::Session;
use crate::compile::{Action, Compiled};
use crate::sql::{Error, Identifier, Query};
use leat_plan::{Body, Field, Plan};

/// Compiles `INSERT INTO into [(columns)] SELECT` to a linear plan.
pub(in crate::compile) fn insert(
    into: &Identifier,
    columns: &[Identifier],
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let target = resolve_source(into, catalog)?;
    let query = &flatten(query)?;
    let mut planned = query::plan(query, catalog, session, context)?;
    if let Body::Aggregate(aggregate) = &planned.plan.body {
        check_target_accepts_updates(aggregate, target, query)?;
    }
    if planned.upstream_join.is_some() {
        let error = Error::at(query.at, "INSERT INTO cannot aggregate the result of a join");
        return Err(error.expected("CREATE STREAM joined AS SELECT ... JOIN ..., and INSERT INTO a SELECT over that"));
    }
    let Plan { body, output, .. } = &mut planned.plan;
    match_target((target, columns), fields_mut(body), &planned.columns, output, query, session, context)?;
    let action = Action::Insert {
        selected: Vec::new(),
        plan: super::engine::choose(planned.plan, session, &mut planned.notices),
        into: target.name.clone(),
    };
    Ok(Compiled { action, notices: planned.notices })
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
