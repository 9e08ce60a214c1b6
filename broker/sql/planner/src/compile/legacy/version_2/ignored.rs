//! The clauses that rules version 2 accepts and then ignores.

use crate::compile::bind::{check_query, expressions};
use crate::compile::grouped::is_grouped;
use crate::compile::source::{Options, unused_options_notice};
use crate::compile::{Action, Catalog};
use crate::sql::walk::{conjuncts, find_all, function_name};
use crate::sql::{Hint, HintKind, NamedShapes, Query, Setting, TableKind, TableReference};
use sqlparser::ast::{Expr, NullTreatment};

/// The ignored clauses without which the result has the same rows.
pub(super) fn ignored_harmlessly(query: &Query) -> Vec<&'static str> {
    let query = &query.with_window_clause();
    let clauses = [
        (!query.partition_by.is_empty() && is_grouped(query), "PARTITION BY"),
        (hints(query).next().is_some(), "hints"),
        (named_shapes(query).is_some_and(|it| it.by_name.is_err()), "the names of the window's arguments"),
    ];
    clauses.into_iter().filter_map(|(is_present, clause)| is_present.then_some(clause)).collect()
}

/// An ignored clause that would change the rows. `action` is what version 2 compiles the query to.
pub(super) fn ignored_wrongly(query: &Query, action: &Action, catalog: &Catalog) -> Option<&'static str> {
    let has_unsupported_clause = check_query(&Query { partition_by: Vec::new(), ..query.clone() }).is_err();
    let query = &query.with_window_clause();
    let is_pull = matches!(action, Action::Pull(_));
    let renames_columns = |it: &TableReference| !it.columns.is_empty() && matches!(it.kind, TableKind::Named(..));
    let repeats_key = query.join().is_some_and(|join| {
        catalog.find(&join.table).is_some_and(|table| conjuncts(&join.on).len() > table.key_columns().len())
    });
    let is_reordered = |shapes: &NamedShapes| shapes.has_misplaced_name && shapes.by_name != shapes.by_position;
    let clauses = [
        (has_unsupported_clause, "an unsupported clause"),
        (!find_all(expressions(query), is_lag_without_nulls).is_empty(), "IGNORE NULLS"),
        (query.offset > 0, "OFFSET"),
        (query.fetch.is_some(), "FETCH"),
        (query.limit.is_some() && matches!(action, Action::Insert { .. }), "LIMIT"),
        (query.select.selection.is_some() && query.from.is_none(), "WHERE"),
        (query.select.having.is_some() && (is_pull || query.from.is_none()), "HAVING"),
        (query.has_over && (is_pull || is_grouped(query)), "OVER"),
        (!query.partition_by.is_empty() && is_pull, "PARTITION BY"),
        (hints(query).any(has_effective_option), "the hint OPTIONS"),
        (tables(query).any(renames_columns), "the column names of an alias"),
        (query.joins().iter().filter(|join| join.is_unnest()).count() > 1, "all but the last UNNEST"),
        (repeats_key, "all but the last equality on a key column"),
        (named_shapes(query).is_some_and(is_reordered), "the names of the window's arguments"),
    ];
    clauses.into_iter().find_map(|(is_present, clause)| is_present.then_some(clause))
}

fn is_lag_without_nulls(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if call.null_treatment == Some(NullTreatment::IgnoreNulls))
        && function_name(expr).is_some_and(|name| name == "LAG")
}

fn tables(query: &Query) -> impl Iterator<Item = &TableReference> {
    query.from.iter().map(|from| &from.first).chain(query.joins().iter().map(|join| &join.table))
}

fn hints(query: &Query) -> impl Iterator<Item = &Hint> {
    let of_tables =
        tables(query).filter_map(|it| if let TableKind::Named(_, hints) = &it.kind { Some(hints) } else { None });
    of_tables.flatten().chain(&query.hints)
}

fn has_effective_option(hint: &Hint) -> bool {
    let kinds = hint.parse().unwrap_or_default();
    if !kinds.iter().any(|kind| matches!(kind, HintKind::Options(_))) {
        return hint.mentions_options();
    }
    let has_effect = |option: &Setting| unused_options_notice(&Options(std::slice::from_ref(option))).is_none();
    kinds.iter().any(|kind| matches!(kind, HintKind::Options(options) if options.iter().any(has_effect)))
}

fn named_shapes(query: &Query) -> Option<&NamedShapes> {
    query.window.as_ref()?.named_shapes.as_deref()
}
