//! Compiles a grouped `SELECT`: its keys, window and aggregates, and the key and value of the
//! result.

use super::ResultColumn;
use super::aggregate::{GroupResolver, GroupingSets, is_set_list};
use super::catalog::Definition;
use super::context::CompileContext;
use super::dependent_keys::add_dependent_keys;
use super::fields::ResultFields;
use super::query::{Item, ItemValue};
use super::scope::{Scope, TypedExpr};
use super::session::{DialectRules, Session};
use super::typer::{RowResolver, compile_expr, condition, location_of};
use crate::notice::{Code, Notice};
use crate::sql::walk::{called_name, contains, find_all, item_expr};
use crate::sql::{Error, Query, WindowClause};
use leat_plan::{Aggregate, CivilUnit, Emit, Field, Window};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;

const DAY_MS: i64 = 86_400_000;

/// Maximum number of windows that contain one row, from semantics version 3.
const WINDOWS_PER_ROW_MAX: i64 = 100_000;

/// The hidden key that tells the rows of different grouping sets apart.
const SET_KEY: &str = "_leat_key_set";

/// Whether a query aggregates its rows. `HAVING` alone does, unless it is a mistaken `WHERE`.
pub(super) fn is_grouped(query: &Query) -> bool {
    let select = &query.select;
    let items = select.projection.iter().filter_map(item_expr);
    let exprs = items.chain(&select.having).chain(&select.qualify).chain(query.order_by.iter().map(|it| &it.expr));
    let is_name = |expr: &ast::Expr| matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_));
    is_plainly_grouped(query)
        || !find_all(exprs.clone(), super::bind::is_aggregate_call).is_empty()
        || (select.having.is_some() && find_all(exprs, is_name).is_empty())
}

/// Whether a query is grouped without extended syntax.
fn is_plainly_grouped(query: &Query) -> bool {
    let has_group_by = match &query.select.group_by {
        ast::GroupByExpr::Expressions(group_by_exprs, _) => !group_by_exprs.is_empty(),
        ast::GroupByExpr::All(_) => true,
    };
    has_group_by || query.select.projection.iter().any(has_aggregate)
}

fn has_aggregate(item: &ast::SelectItem) -> bool {
    let (ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. }) = item else { return false };
    contains_aggregate(expr)
}

/// Whether an expression is or contains an aggregate.
pub(super) fn contains_aggregate(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Function(call) => {
            let is_aggregate = super::aggregate::is_aggregate(&called_name(call));
            let ast::FunctionArguments::List(list) = &call.args else { return call.over.is_none() && is_aggregate };
            let has_aggregate_argument = list.args.iter().any(|argument| match argument {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => contains_aggregate(expr),
                _ => false,
            });
            call.over.is_none() && (is_aggregate || has_aggregate_argument)
        }
        ast::Expr::BinaryOp { left, right, .. } => contains_aggregate(left) || contains_aggregate(right),
        ast::Expr::Nested(operand)
        | ast::Expr::UnaryOp { expr: operand, .. }
        | ast::Expr::Cast { expr: operand, .. }
        | ast::Expr::IsNull(operand)
        | ast::Expr::IsNotNull(operand)
        | ast::Expr::CompoundFieldAccess { root: operand, .. } => contains_aggregate(operand),
        ast::Expr::Case { conditions, else_result, .. } => {
            conditions.iter().any(|when| contains_aggregate(&when.condition) || contains_aggregate(&when.result))
                || else_result.as_ref().is_some_and(|operand| contains_aggregate(operand))
        }
        _ => false,
    }
}

/// Keeps a session open while the watermark is at its end. A row of that time is not late and
/// extends the session, and a window's result arrives when the watermark is exactly at its time.
/// The sessions of Kafka Streams already wait for such a row.
pub(super) fn wait_for_session_end(aggregate: &mut Aggregate) {
    if matches!(aggregate.window, Window::Session { .. }) && !aggregate.kafka_streams_windows {
        aggregate.grace_ms = aggregate.grace_ms.max(1);
    }
}

/// A group without rows is deleted. In ksqlDB it remains, with a count of 0.
pub(super) fn keeps_empty_groups(aggregate: &Aggregate, rules: DialectRules) -> bool {
    rules.keeps_empty_groups && !aggregate.calls.is_empty()
}

/// A compiled aggregation.
pub(super) struct Grouping {
    pub(super) aggregate: Aggregate,
    pub(super) columns: Vec<ResultColumn>,
    /// The further expressions, over the group row.
    pub(super) further: Vec<TypedExpr>,
    /// With grouping sets, the last key is a placeholder for the number of the set.
    pub(super) sets: Option<GroupingSets>,
}

/// Compiles the aggregation of the rows of a scope.
pub(super) fn compile_aggregate(
    query: &Query,
    is_over_table: bool,
    scope: &Scope,
    items: &[Item<'_>],
    further_exprs: &[&ast::Expr],
    session: &Session,
    notices: &mut Vec<Notice>,
) -> Result<Grouping, Error> {
    if !is_plainly_grouped(query) {
        scope.rules.corrections.require_extended_syntax("this aggregation without GROUP BY", query.at)?;
    }
    let (window, grace_ms, retention_ms) = window(query, scope.rules, &scope.context)?;
    let windowed = window != Window::None;
    let (mut keys, sets) = keys(query, windowed, scope, items, session)?;
    if scope.rules.is_strict && sets.is_none() {
        add_dependent_keys(&mut keys, scope, items, further_exprs.iter().copied().chain(&query.select.having));
    }
    let mut resolver = GroupResolver {
        scope,
        window: &window,
        keys: keys.iter().map(|field| TypedExpr::new(field.expr.clone(), field.data_type.clone())).collect(),
        sets: sets.as_ref(),
        items,
        calls: Vec::new(),
        is_updating: is_over_table,
    };
    let mut fields = ResultFields::new(key_fields(&keys, &resolver, session));
    let mut constant_keys: Vec<Expr> = Vec::new();
    for item in items {
        let value = match &item.value {
            // A constant key is null in the sets that lack it.
            ItemValue::Expr(expr) if sets.is_some() => {
                let value = compile_expr(expr, &mut resolver)?;
                let key = resolver.find_key_column(&value).filter(|_| value.expr.is_constant());
                if key.is_some() && constant_keys.contains(&value.expr) {
                    let message = format!("the constant {expr} is a grouping key and also another result");
                    return Err(Error::at(location_of(expr), message).expected("a subquery that selects the key"));
                }
                constant_keys.extend(key.is_some().then(|| value.expr.clone()));
                key.unwrap_or(value)
            }
            ItemValue::Expr(expr) => compile_expr(expr, &mut resolver)?,
            ItemValue::Column(_, value) => match resolver.keys.iter().position(|key| key.expr == value.expr) {
                Some(key) => TypedExpr::new(
                    super::postgresql::retyped(&value.expr, Expr::Column(key), &scope.context),
                    value.data_type.clone(),
                ),
                None => {
                    let column = &item.name;
                    return Err(Error::of(
                        SqlState::GROUPING_ERROR,
                        query.at,
                        format!("'{column}' of * is neither in GROUP BY nor in an aggregate"),
                    ));
                }
            },
        };
        let is_ksql_window_bound = scope.rules.has_ksql_window_bounds && is_window_bound(&value.expr, &resolver);
        if is_ksql_window_bound && scope.rules.has_kafka_streams_windows && resolver.window_bound(&item.name).is_none()
        {
            // A window bound under another name is a value column. The key always contains the
            // bound.
            fields.add_to_value(&item.name, value);
        } else {
            fields.add(&item.name, value, !is_ksql_window_bound);
        }
    }
    let ResultFields { key, value, columns, .. } = fields;
    let having = query.select.having.as_ref().map(|having| condition(having, &mut resolver)).transpose()?;
    let further = further_exprs.iter().map(|expr| compile_expr(expr, &mut resolver)).collect::<Result<_, _>>()?;
    let emit = emit(query, windowed, grace_ms, scope.rules, notices)?;
    let (calls, kafka_streams_windows) = (resolver.calls, scope.rules.has_kafka_streams_windows);
    let window_clause = query.window.as_ref();
    let is_grace_explicit =
        !scope.rules.has_default_grace || window_clause.is_some_and(|window_clause| window_clause.grace_ms.is_some());
    let aggregate = Aggregate {
        keys,
        window,
        grace_ms,
        is_grace_explicit,
        calls,
        having,
        key,
        value,
        emit,
        retention_ms,
        is_over_table,
        kafka_streams_windows,
    };
    Ok(Grouping { aggregate, columns, further, sets })
}

fn is_window_bound(expr: &Expr, resolver: &GroupResolver<'_>) -> bool {
    ["window_start", "window_end"]
        .iter()
        .any(|name| resolver.window_bound(name).is_some_and(|bound| bound.expr == *expr))
}

/// The result's key: the group keys, then the window.
fn key_fields(keys: &[Field], resolver: &GroupResolver<'_>, session: &Session) -> Vec<Field> {
    let mut key: Vec<Field> = keys
        .iter()
        .enumerate()
        .map(|(index, field)| Field {
            name: field.name.clone(),
            data_type: field.data_type.clone(),
            expr: super::postgresql::retyped(&field.expr, Expr::Column(index), &resolver.scope.context),
        })
        .collect();
    for name in ["window_start", "window_end"] {
        if let Some(bound) = resolver.window_bound(name) {
            key.push(Field { name: session.generated_name(name), data_type: bound.data_type, expr: bound.expr });
        }
    }
    key
}

/// Compiles the GROUP BY expressions, without the window columns.
fn keys(
    query: &Query,
    windowed: bool,
    scope: &Scope,
    items: &[Item<'_>],
    session: &Session,
) -> Result<(Vec<Field>, Option<GroupingSets>), Error> {
    let context = &scope.context;
    let ast::GroupByExpr::Expressions(group_by_exprs, _) = &query.select.group_by else {
        return Err(Error::unsupported(query.at, "GROUP BY ALL is not supported"));
    };
    let (mut keys, mut grouped_window_columns): (Vec<Field>, Vec<String>) = (Vec::new(), Vec::new());
    // `GROUP BY (a, b)` is `GROUP BY a, b`.
    let columns = group_by_exprs.iter().flat_map(|expr| match expr {
        ast::Expr::Tuple(columns) => columns.as_slice(),
        column => std::slice::from_ref(column),
    });
    let is_empty_set = |expr: &ast::Expr| matches!(expr, ast::Expr::Tuple(columns) if columns.is_empty());
    if let Some(expr) = group_by_exprs.iter().find(|expr| is_set_list(expr) || is_empty_set(expr)) {
        scope.rules.corrections.require_extended_syntax("ROLLUP, CUBE or GROUPING SETS", location_of(expr))?;
    }
    let (columns, sets) = match group_by_exprs.iter().any(is_set_list) {
        true => GroupingSets::expand(group_by_exprs, context).map(|(columns, sets)| (columns, Some(sets)))?,
        false => (columns.collect(), None),
    };
    let mut key_indexes = vec![None; columns.len()];
    for (index, &expr) in columns.iter().enumerate() {
        if let ast::Expr::Identifier(ident) = expr
            && windowed
            && ["window_start", "window_end", "window_time"].iter().any(|name| ident.value.eq_ignore_ascii_case(name))
        {
            if sets.as_ref().is_some_and(|sets| !sets.all_contain(index)) {
                return Err(Error::at(location_of(expr), format!("'{expr}' must be in every grouping set")));
            }
            grouped_window_columns.push(ident.value.to_lowercase());
            continue;
        }
        let key_value = match resolve_alias(expr, scope, items) {
            Some(aliased) => compile_expr(aliased, &mut RowResolver(scope))?,
            None => compile_expr(expr, &mut RowResolver(scope))?,
        };
        let is_untyped = key_value.data_type == Type::Null && !scope.rules.is_strict;
        if is_untyped || matches!(key_value.data_type, Type::Map(..)) {
            return Err(Error::at(location_of(expr), format!("cannot group by a {}", key_value.data_type)));
        }
        let name = match expr {
            ast::Expr::Identifier(ident) => session.name(&crate::sql::to_identifier(ident)),
            ast::Expr::CompoundIdentifier(parts) if !parts.is_empty() => {
                session.name(&crate::sql::to_identifier(&parts[parts.len() - 1]))
            }
            _ => session.generated_name(&format!("key_{}", keys.len())),
        };
        let existing = keys.iter().position(|key| key.expr == key_value.expr);
        // Other systems treat these as two keys, of which a set can lack one.
        let is_alias = |expr: &ast::Expr| resolve_alias(expr, scope, items).is_some();
        let is_cast =
            |expr: &ast::Expr| matches!(resolve_alias(expr, scope, items).unwrap_or(expr), ast::Expr::Cast { .. });
        if let Some(first) =
            key_indexes.iter().position(|key: &Option<usize>| sets.is_some() && key.is_some() && *key == existing)
            && let other = columns[first]
            && !other.to_string().eq_ignore_ascii_case(&expr.to_string())
            && ((is_alias(other) && is_alias(expr)) || is_cast(other) != is_cast(expr))
        {
            let error =
                Error::at(location_of(expr), format!("the grouping keys '{other}' and '{expr}' have the same value"));
            return Err(error.expected("a subquery that selects both"));
        }
        key_indexes[index] = existing.or(Some(keys.len()));
        if existing.is_none() {
            keys.push(Field { name, data_type: key_value.data_type, expr: key_value.expr });
        }
    }
    let is_grouped_by = |name: &str| grouped_window_columns.iter().any(|other| other == name);
    if windowed
        && scope.rules.groups_by_window_bounds
        && !(is_grouped_by("window_start") && is_grouped_by("window_end"))
    {
        let at = query.window.as_ref().map_or(query.at, |window| window.at);
        return Err(
            Error::at(at, "GROUP BY is missing the window bounds").expected("GROUP BY window_start, window_end")
        );
    }
    if sets.is_some() {
        keys.push(Field { name: SET_KEY.to_owned(), data_type: Type::Integer, expr: Expr::Literal(Value::Null) });
    }
    Ok((keys, sets.map(|sets| sets.of_keys(&key_indexes))))
}

/// The expression that a name in GROUP BY refers to, if it is an alias of a SELECT item and not a
/// column.
pub(super) fn resolve_alias<'a>(expr: &ast::Expr, scope: &Scope, items: &[Item<'a>]) -> Option<&'a ast::Expr> {
    let ast::Expr::Identifier(ident) = expr else { return None };
    let name = crate::sql::to_identifier(ident);
    let folded = super::postgresql::folded(&name, scope.rules);
    let exact = items.iter().find(|item| scope.rules.has_postgres_types && item.name == folded);
    if scope.find(&name).is_some() {
        // PostgreSQL prefers the alias to a column in another case, unless it would refuse the item.
        let ItemValue::Expr(aliased) = exact?.value else { return None };
        let is_refused = |it: &ast::Expr| it == expr || super::bind::is_aggregate_call(it);
        let is_fallback = !name.quoted && scope.folded_name(&name).is_none();
        return (is_fallback && !contains(aliased, is_refused)).then_some(aliased);
    }
    exact.or_else(|| items.iter().find(|item| name.matches(&item.name))).and_then(|item| match item.value {
        ItemValue::Expr(expr) => Some(expr),
        ItemValue::Column(..) => None,
    })
}

/// Whether a row would be in more windows than version 3 allows.
pub(super) fn has_too_many_windows(window: &Window) -> bool {
    matches!(*window, Window::Hopping { size_ms, advance_ms: step_ms, .. } | Window::Cumulate { size_ms, step_ms, .. }
        if step_ms.saturating_mul(WINDOWS_PER_ROW_MAX) < size_ms)
}

/// The windows of a clause under some rules.
pub(super) fn window_shape(
    clause: &WindowClause,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<Window, Error> {
    if clause.has_plain_arguments && !rules.corrections.has_plain_window_arguments {
        let message = "this form of a window function needs the latest rules and feature level 6";
        return Err(Error::unsupported(clause.at, message).expected("(TABLE t, DESCRIPTOR(c), INTERVAL '1' MINUTE)"));
    }
    let shape = match &clause.named_shapes {
        Some(shapes) if rules.corrections.reads_window_argument_names => shapes.by_name.clone()?,
        Some(shapes) => shapes.by_position.clone()?,
        None => clause.shape.clone(),
    };
    if let Window::Hopping { advance_ms: length_ms, offset_ms: 0, .. }
    | Window::Cumulate { size_ms: length_ms, offset_ms: 0, .. } = &shape
    {
        super::time::note_utc_periods(*length_ms, rules, context);
    }
    match shape {
        // A one-hour window stays one hour long when daylight saving time ends, so the repeated
        // local hour is two windows.
        Window::Civil { unit: CivilUnit::Hour, count: 1, zone } if rules.corrections.has_exact_civil_windows => {
            Ok(Window::Civil { unit: CivilUnit::ElapsedHour, count: 1, zone })
        }
        window if rules.corrections.limits_windows_per_row && has_too_many_windows(&window) => {
            let error = Error::at(clause.at, format!("a row would be in more than {WINDOWS_PER_ROW_MAX} windows"));
            Err(error.expected("a smaller size, or a larger advance, slide or step"))
        }
        window => Ok(window),
    }
}

/// Returns the window, its grace period, and its retention if results expire.
fn window(query: &Query, rules: DialectRules, context: &CompileContext) -> Result<(Window, i64, Option<i64>), Error> {
    let Some(clause) = &query.window else { return Ok((Window::None, 0, None)) };
    let window = window_shape(clause, rules, context)?;
    let size_ms = window_size_ms(&window, rules);
    let is_final = query.emit.is_some_and(|(emit, _)| emit == Emit::Final);
    let default_grace_ms = match (rules.has_default_grace, rules.corrections.has_window_retention) {
        (false, _) => 0,
        (true, false) => DAY_MS,
        (true, true) if is_final || (query.emit.is_none() && rules.emits_final_by_default) => 0,
        (true, true) => (DAY_MS - size_ms).max(0),
    };
    let min_retention_ms = size_ms.saturating_add(clause.grace_ms.unwrap_or(0));
    if let Some(retention_ms) =
        clause.retention_ms.filter(|retention_ms| clause.grace_ms.is_some() && *retention_ms < min_retention_ms)
    {
        let error = Error::at(
            clause.at,
            format!("RETENTION of {retention_ms} ms is less than the window size plus the grace period"),
        );
        return Err(error.expected(format!("at least {min_retention_ms} ms")));
    }
    if !rules.corrections.has_window_retention {
        return Ok((window, clause.grace_ms.unwrap_or(default_grace_ms), None));
    }
    let retention_ms = clause.retention_ms.map(|retention_ms| retention_ms.max(min_retention_ms));
    // The default grace period does not exceed the retention of the results.
    let max_grace_ms = retention_ms.map_or(i64::MAX, |retention_ms| retention_ms - size_ms);
    Ok((window, clause.grace_ms.unwrap_or(default_grace_ms.min(max_grace_ms)), retention_ms))
}

/// A window's size, or a session window's gap.
fn window_size_ms(window: &Window, rules: DialectRules) -> i64 {
    match window {
        Window::Hopping { size_ms, .. } | Window::Cumulate { size_ms, .. } => *size_ms,
        Window::Session { gap_ms } => *gap_ms,
        Window::Civil { .. } if !rules.corrections.has_exact_civil_windows => DAY_MS,
        Window::Civil { unit, count, .. } => {
            let unit = match unit {
                CivilUnit::Hour | CivilUnit::ElapsedHour => DAY_MS / 24,
                CivilUnit::Day => DAY_MS,
                CivilUnit::Week => 7 * DAY_MS,
                CivilUnit::Month => 31 * DAY_MS,
            };
            unit.saturating_mul(*count)
        }
        Window::None => 0,
    }
}

fn emit(
    query: &Query,
    windowed: bool,
    grace_ms: i64,
    rules: DialectRules,
    notices: &mut Vec<Notice>,
) -> Result<Emit, Error> {
    let Some((emit, at)) = query.emit else {
        return Ok(if windowed && rules.emits_final_by_default { Emit::Final } else { Emit::Changes });
    };
    if !windowed && emit != Emit::Changes {
        return Err(Error::at(at, format!("{emit} needs a window")).expected("EMIT CHANGES, or a WINDOW"));
    }
    let is_grace_given = query.window.as_ref().is_some_and(|window| window.grace_ms.is_some());
    if emit == Emit::Final && grace_ms > 0 && !is_grace_given {
        notices.push(Notice::new(
            Code::EmitDelay,
            format!(
                "EMIT FINAL: a window emits its result {} h after its end, in event time; GRACE PERIOD changes that.",
                grace_ms / 3_600_000
            ),
        ));
    }
    Ok(emit)
}

/// Checks that a window's `DESCRIPTOR` names the event time.
pub(super) fn check_descriptor(query: &Query, definition: &Definition, scope: &Scope) -> Result<(), Error> {
    let is_session = query.window.as_ref().is_some_and(|it| matches!(it.shape, leat_plan::Window::Session { .. }));
    if is_session && definition.micros_event_time().is_some() {
        super::time::note_session_precision(&scope.context);
    }
    let Some(WindowClause { descriptor: Some(descriptor), qualifier, .. }) = &query.window else { return Ok(()) };
    if let Some(qualifier) = qualifier.as_ref().filter(|qualifier| !scope.is_qualifier(qualifier)) {
        return Err(Error::at(qualifier.at, format!("'{}' matches no source in FROM", qualifier.text)));
    }
    match definition.time_column.and_then(|at| definition.columns.get(at)) {
        Some(time_column) if descriptor.matches(&time_column.name) => Ok(()),
        Some(time_column) => {
            let error = Error::at(descriptor.at, format!("'{}' is not the event time", descriptor.text));
            Err(error.expected(format!("'{}', which WATERMARK FOR names", time_column.name)))
        }
        None => {
            let error = Error::at(descriptor.at, format!("'{}' has no watermark", descriptor.text));
            Err(error.expected(format!("WATERMARK FOR in the definition of '{}'", definition.name)))
        }
    }
}

/// The expressions that an aggregation evaluates for each row.
pub(super) fn row_expressions(aggregate: &mut Aggregate) -> impl Iterator<Item = &mut Expr> {
    let operands = aggregate.calls.iter_mut().flat_map(|call| call.argument.iter_mut().chain(&mut call.filter));
    aggregate.keys.iter_mut().map(|key| &mut key.expr).chain(operands)
}
