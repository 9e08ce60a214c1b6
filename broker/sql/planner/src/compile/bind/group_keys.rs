//! Replaces `GROUP BY ALL` and `GROUP BY 1` by the expressions that they stand for.

use super::check::group_by;
use super::group::{is_aggregate_call, window_column};
use super::over::is_over_call;
use super::relation::field_of;
use super::set_functions::selected_calls;
use super::subquery::is_subquery;
use super::unnest::is_explode;
use crate::compile::aggregate::is_set_list;
use crate::compile::context::CompileContext;
use crate::compile::postgresql::retyped;
use crate::compile::query::{Item, ItemValue};
use crate::compile::scope::Scope;
use crate::compile::session::Session;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::compile::windowed_source::WINDOW_BOUNDS;
use crate::sql::walk::{contains, find_all};
use crate::sql::{Error, Query};
use leat_values::SqlState;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, SelectItem};

/// The keys are the items without an aggregate.
pub(super) fn resolve_all(query: &mut Query) -> Result<(), Error> {
    if matches!(query.select.group_by, GroupByExpr::All(_)) {
        let keys = item_keys(query, false)?.into_iter().flatten().filter(|key| !matches!(key, Expr::Value(_)));
        query.select.group_by = GroupByExpr::Expressions(keys.collect(), Vec::new());
    }
    Ok(())
}

/// The query without its keys, if all are constant. It then has a result even without input.
pub(super) fn without_constants(query: &Query, scope: &Scope) -> Option<Box<Query>> {
    let no_columns = Scope::empty(scope.rules, &scope.context);
    let is_name = |expr: &Expr| matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    // A name can also be a unit of time, or the parameter of a lambda.
    let is_constant = |key: &Expr| match compile_expr(key, &mut RowResolver(&no_columns)) {
        Ok(value) => value.expr.is_constant(),
        Err(_) => contains(key, is_subquery) && !contains(key, is_name),
    };
    let keys = group_by(query);
    let expands_rows = !find_all(keys, is_explode).is_empty() || !selected_calls(query, scope.rules).is_empty();
    if keys.is_empty() || query.window.is_some() || expands_rows || !keys.iter().all(is_constant) {
        return None;
    }
    let mut total = Box::new(query.clone());
    total.select.group_by = GroupByExpr::Expressions(Vec::new(), Vec::new());
    Some(total)
}

/// The position of an aggregate stays a constant, by which ksqlDB's users aggregate all rows.
pub(super) fn resolve_positions(query: &mut Query, session: &Session) -> Result<(), Error> {
    let item_keys = item_keys(query, session.corrections().decorrelates_subqueries);
    let GroupByExpr::Expressions(keys, _) = &mut query.select.group_by else { return Ok(()) };
    let has_sets = keys.iter().any(is_set_list);
    let mut resolved: Vec<(usize, &Expr)> = Vec::new();
    let mut written = Vec::new();
    keys.iter_mut().for_each(|element| collect_keys(element, false, &mut written));
    for key in written {
        let Expr::Value(value) = key else { continue };
        let Ok(position) = value.to_string().parse::<usize>() else { continue };
        let item_keys = item_keys.as_ref().map_err(Error::clone)?;
        let error = || {
            Error::of(
                SqlState::INVALID_COLUMN_REFERENCE,
                location_of(key),
                format!("there is no result column {position}"),
            )
        };
        if let Some(expr) = position.checked_sub(1).and_then(|index| item_keys.get(index)).ok_or_else(error)? {
            if has_sets && !matches!(expr, Expr::Value(_)) && resolved.iter().all(|it| it.0 != position) {
                // They would become one key, although a set can lack just one of them.
                if let Some((other, _)) = resolved.iter().find(|it| it.1 == expr) {
                    let message = format!("the grouping keys {other} and {position} have the same value");
                    return Err(Error::at(location_of(key), message).expected("a subquery that selects both"));
                }
                resolved.push((position, expr));
            }
            key.clone_from(expr);
        }
    }
    Ok(())
}

/// Resolves `ALL` and positions in a query with `*`, whose columns get unambiguous names.
pub(super) fn resolve_by_items(
    query: &Query,
    items: &[Item<'_>],
    scope: &mut Scope,
    session: &Session,
) -> Result<Box<Query>, Error> {
    let mut resolved = Box::new(query.clone());
    resolved.select.projection.clear();
    for (index, item) in items.iter().enumerate() {
        resolved.select.projection.push(SelectItem::UnnamedExpr(match &item.value {
            ItemValue::Expr(expr) => Expr::clone(expr),
            ItemValue::Column(_, value) => {
                let name = format!("_leat_column_{index}");
                scope.add_hidden(&[field_of(name.clone(), value.clone())]);
                Expr::Identifier(Ident::new(name))
            }
        }));
    }
    resolve_positions(&mut resolved, session)?;
    resolve_all(&mut resolved)?;
    resolved.select.projection.clone_from(&query.select.projection);
    Ok(resolved)
}

/// Keys are recognized by their expressions. Two columns of a subquery can have the same one, but a
/// grouping set can lack just one of them, so each gets an equivalent expression of its own.
pub(super) fn separate_copies(query: &Query, scope: &mut Scope, context: &CompileContext) {
    if !group_by(query).iter().any(is_set_list) {
        return;
    }
    let is_key = |name: &str| {
        let is_named = |expr: &Expr| match expr {
            Expr::Identifier(ident) => ident.value.eq_ignore_ascii_case(name),
            Expr::CompoundIdentifier(parts) => parts.last().is_some_and(|it| it.value.eq_ignore_ascii_case(name)),
            _ => false,
        };
        !find_all(group_by(query), is_named).is_empty()
    };
    let mut keys: Vec<(String, leat_values::expr::Expr)> = Vec::new();
    scope.for_each_value(&mut |name, value| {
        if !is_key(name) {
            return;
        }
        let key = (name.to_lowercase(), value.expr.clone());
        if !keys.contains(&key) {
            keys.push(key.clone());
        }
        let copies = keys.iter().take_while(|other| **other != key).filter(|other| other.1 == key.1).count();
        if copies > 0 {
            value.expr = retyped(&value.expr, leat_values::expr::Expr::Coalesce(vec![key.1; copies + 1]), context);
        }
    });
}

/// Appends an element of `GROUP BY`, or the expressions in its grouping sets.
fn collect_keys<'a>(element: &'a mut Expr, is_in_set: bool, keys: &mut Vec<&'a mut Expr>) {
    let is_list = is_set_list(element) || (is_in_set && matches!(element, Expr::Tuple(_) | Expr::Nested(_)));
    if !is_list {
        return keys.push(element);
    }
    match element {
        Expr::Nested(inner) => collect_keys(inner, true, keys),
        Expr::Tuple(elements) => elements.iter_mut().for_each(|element| collect_keys(element, true, keys)),
        Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(element)) = argument {
                    collect_keys(element, true, keys);
                }
            }
        }
        _ => {}
    }
}

/// For each item, its expression if that can be a key.
fn item_keys(query: &Query, allows_subqueries: bool) -> Result<Vec<Option<Expr>>, Error> {
    let is_no_key = |expr: &Expr| {
        is_aggregate_call(expr)
            || is_over_call(expr)
            || (is_subquery(expr) && !allows_subqueries)
            || (query.window.is_some() && is_window_bound(expr))
    };
    let key = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            Ok((!contains(expr, is_no_key)).then(|| expr.clone()))
        }
        _ => Err(Error::at(query.at, "GROUP BY ALL or a position cannot be used with *").expected("column names")),
    };
    query.select.projection.iter().map(key).collect()
}

pub(super) fn is_window_bound(expr: &Expr) -> bool {
    let is_ksql_name = |name: &Ident| WINDOW_BOUNDS.iter().any(|bound| bound.eq_ignore_ascii_case(&name.value));
    window_column(expr).is_some() || matches!(expr, Expr::Identifier(name) if is_ksql_name(name))
}
