//! Refuses by name what the binder does not implement, and recognizes flat queries.

use super::unnest::is_explode;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::grouped::is_grouped;
use crate::compile::query::check_clauses;
use crate::compile::session::Session;
use crate::compile::typer::location_of;
use crate::sql::walk::{called_name, find_all, item_expr};
use crate::sql::{Error, Hint, Query, TableKind, TableReference};
use sqlparser::ast::{self, Expr, FunctionArguments, SelectItem};

/// The expressions of a query's own clauses, except those in `FROM`.
pub(in crate::compile) fn expressions(query: &Query) -> impl Iterator<Item = &Expr> {
    let select = &query.select;
    let distinct_on = if let Some(ast::Distinct::On(exprs)) = &select.distinct { exprs.as_slice() } else { &[] };
    let items = select
        .projection
        .iter()
        .flat_map(|item| item_expr(item).into_iter().chain(replacements(item)))
        .chain(distinct_on);
    let conditions = [&select.selection, &select.having, &select.qualify].into_iter().flatten();
    let order_by = query.order_by.iter().map(|order| &order.expr);
    items.chain(conditions).chain(group_by(query)).chain(&query.partition_by).chain(order_by)
}

pub(super) fn group_by(query: &Query) -> &[Expr] {
    match &query.select.group_by {
        ast::GroupByExpr::Expressions(exprs, _) => exprs,
        ast::GroupByExpr::All(_) => &[],
    }
}

/// Fails for a clause that the binder would otherwise ignore.
pub(in crate::compile) fn check_query(query: &Query) -> Result<(), Error> {
    check_clauses(query)?;
    let ast::Select {
        optimizer_hints,
        select_modifiers,
        value_table_mode,
        flavor,
        // These are bound.
        distinct: _,
        projection: _,
        from: _,
        selection: _,
        group_by: _,
        having: _,
        named_window: _,
        qualify: _,
        // `check_clauses` has refused these.
        top: _,
        exclude: _,
        into: _,
        lateral_views: _,
        prewhere: _,
        connect_by: _,
        cluster_by: _,
        distribute_by: _,
        sort_by: _,
        // These only record how the query was written.
        select_token: _,
        top_before_distinct: _,
        window_before_qualify: _,
    } = &*query.select;
    let has_window_function = query.from.as_ref().is_some_and(|from| matches!(from.first.kind, TableKind::Window(..)));
    let unsupported = [
        (select_modifiers.is_some() || !optimizer_hints.is_empty(), "a modifier after SELECT"),
        (value_table_mode.is_some(), "SELECT AS STRUCT or AS VALUE"),
        (*flavor != ast::SelectFlavor::Standard, "FROM before SELECT"),
        (has_window_function && query.window.is_some(), "a window over a window function in the same SELECT"),
        (!query.partition_by.is_empty() && is_grouped(query), "PARTITION BY together with GROUP BY"),
        (query.limit.is_some() && query.fetch.is_some(), "LIMIT together with FETCH"),
        (query.grace_ms.is_some() && !query.has_over, "GRACE PERIOD outside of a window, OVER or WITHIN"),
    ];
    let unsupported = unsupported.iter().find(|(is_present, _)| *is_present).map(|(_, clause)| *clause);
    if let Some(clause) = query.unsupported_clause.or(unsupported) {
        return Err(Error::unsupported(query.at, format!("{clause} is not supported")));
    }
    let conditions = query.joins().iter().filter_map(|join| join.on.as_deref());
    check_calls(expressions(query).chain(conditions))
}

/// Refuses the parts of calls that the typer would ignore.
pub(super) fn check_calls<'a>(exprs: impl Iterator<Item = &'a Expr>) -> Result<(), Error> {
    let found = find_all(exprs, |expr| unsupported_part(expr).is_some());
    match found.first().and_then(|expr| Some((location_of(expr), unsupported_part(expr)?))) {
        Some((at, part)) => Err(Error::unsupported(at, format!("{part} is not supported"))),
        None => Ok(()),
    }
}

/// The expressions of `* REPLACE (...)`.
fn replacements(item: &SelectItem) -> Vec<&Expr> {
    let (SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)) = item else { return Vec::new() };
    options.opt_replace.iter().flat_map(|replace| &replace.items).map(|item| &item.expr).collect()
}

/// The part of an expression that the typer does not look at.
fn unsupported_part(expr: &Expr) -> Option<&'static str> {
    let Expr::Function(call) = expr else { return None };
    let ast::Function { name: _, uses_odbc_syntax: _, parameters, args, within_group, filter, null_treatment, over } =
        call;
    let name = called_name(call);
    let is_aggregate = crate::compile::aggregate::is_aggregate(&name);
    let is_distinct = matches!(args, FunctionArguments::List(list) if list.duplicate_treatment.is_some());
    let unsupported = [
        (*parameters != FunctionArguments::None, "a second list of arguments"),
        (matches!(args, FunctionArguments::Subquery(_)) && name != "ARRAY", "a query as the argument of a function"),
        (!is_aggregate && !within_group.is_empty(), "WITHIN GROUP of this function"),
        (!is_aggregate && is_distinct, "DISTINCT or ALL outside of an aggregate"),
        (
            !is_aggregate
                && !["LAG", "LEAD", "NTH_VALUE"].contains(&name.as_str())
                && *null_treatment == Some(ast::NullTreatment::IgnoreNulls),
            "IGNORE NULLS outside of an aggregate, LAG, LEAD or NTH_VALUE",
        ),
        (!is_aggregate && over.is_some() && filter.is_some(), "FILTER outside of an aggregate"),
    ];
    unsupported.iter().find(|(is_present, _)| *is_present).map(|(_, part)| *part)
}

/// Whether a query has only forms that semantics version 2 has too.
pub(super) fn is_flat(query: &Query) -> bool {
    let renames_columns = |table: &TableReference| !table.columns.is_empty();
    query.nested_form().is_none()
        && query.select.distinct.is_none()
        && (query.offset, query.fetch) == (0, None)
        && !query.from.as_ref().is_some_and(|from| renames_columns(&from.first))
}

/// The source of a flat query that has no unsupported clause.
pub(super) fn flat_source<'a>(query: &Query, catalog: &'a Catalog) -> Option<&'a Definition> {
    catalog.find(query.source().filter(|_| is_flat(query) && check_query(query).is_ok())?)
}

/// Whether a flat query without a window function has a hint that needs the binder. Windows and pull
/// queries have no state for `STATE_TTL` to expire.
pub(super) fn has_hints(query: &Query, session: &Session) -> bool {
    flat_hints(query).any(|hint| !super::hints::is_advisory(hint, session))
}

/// The hints of a query, and of its first table.
pub(super) fn flat_hints(query: &Query) -> impl Iterator<Item = &Hint> {
    let first = query.from.as_ref().map(|from| &from.first.kind);
    let of_table = if let Some(TableKind::Named(_, hints)) = first { hints.as_slice() } else { &[] };
    query.hints.iter().chain(of_table)
}

/// Whether a flat query can turn a row into several.
pub(super) fn has_unnest(query: &Query) -> bool {
    query.unnest().is_some() || !find_all(expressions(query), is_explode).is_empty()
}

/// The source of a flat query without a join, a window, groups or `OVER`.
pub(super) fn projected_source<'a>(query: &Query, catalog: &'a Catalog) -> Option<&'a Definition> {
    let is_projection =
        query.join().is_none() && query.with_window_clause().window.is_none() && !is_grouped(query) && !query.has_over;
    flat_source(query, catalog).filter(|_| is_projection)
}
