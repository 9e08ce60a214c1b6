//! `AT TIME ZONE`. It converts in one direction for a `TIMESTAMP` and in the other for a
//! `TIMESTAMPTZ`. Only the postgresql dialect has both types; in the others, the expression as written decides.

use super::cast::convert;
use super::precision::{to_millis, with_micros_of};
use super::{call, converted, evaluated, folded, int};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::walk::{argument_value, function_name, operands};
use crate::sql::{Error, FromClause, Query, TableKind};
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};

/// The functions whose result has a zone if an argument has one.
const KEEPING_ZONE: [&str; 21] = [
    "DATE_TRUNC",
    "DATE_BIN",
    "TIME_BUCKET",
    "COALESCE",
    "NULLIF",
    "GREATEST",
    "LEAST",
    "MIN",
    "MAX",
    "DATE_ADD",
    "DATE_SUB",
    "LAG",
    "LEAD",
    "FIRST_VALUE",
    "LAST_VALUE",
    "NTH_VALUE",
    "ANY_VALUE",
    "MODE",
    "PERCENTILE_DISC",
    "ARRAY_AGG",
    "UNNEST",
];

pub(super) fn is_zoned_type(data_type: &ast::DataType) -> bool {
    let name = data_type.to_string().to_uppercase();
    name.contains("TZ") || name.contains("WITH ")
}

/// Whether a query returns a `TIMESTAMPTZ`, which its reader cannot tell from a `TIMESTAMP`.
pub(in crate::compile) fn selects_zoned_time(query: &Query) -> bool {
    query.select.projection.iter().filter_map(crate::sql::walk::item_expr).any(has_zone)
}

/// Whether a subquery or a table function can give a query a `TIMESTAMPTZ`.
pub(in crate::compile) fn reads_zoned_time(query: &Query) -> bool {
    query.subqueries.iter().chain(query.with.iter().map(|table| &table.query)).any(|it| returns_zoned_time(it))
        || query.from.as_ref().is_some_and(has_zoned_table)
}

fn returns_zoned_time(query: &Query) -> bool {
    selects_zoned_time(query) || reads_zoned_time(query)
}

fn has_zoned_table(from: &FromClause) -> bool {
    std::iter::once(&from.first).chain(from.joins.iter().map(|join| &join.table)).any(|table| match &table.kind {
        TableKind::Values(rows) => rows.iter().flatten().any(has_zone),
        TableKind::Unnest { arrays, .. } => arrays.iter().any(|it| has_zone(it) || is_zoned_series(&operands(it))),
        TableKind::Series { arguments, .. } => is_zoned_series(&Vec::from_iter(arguments)),
        TableKind::MatchRecognize(_, clause) => clause.expressions().any(has_zone),
        TableKind::Nested(from) => has_zoned_table(from),
        TableKind::SetOperations(first, others) => {
            returns_zoned_time(first) || others.iter().any(|it| returns_zoned_time(&it.query))
        }
        _ => false,
    })
}

/// PostgreSQL converts dates to `TIMESTAMPTZ` for a series, so only a written `TIMESTAMP` rules that out.
fn is_zoned_series(arguments: &[&ast::Expr]) -> bool {
    let [start, stop, step] = *arguments else { return false };
    let is_timestamp = matches!(start, ast::Expr::Cast { data_type, .. } | ast::Expr::TypedString(ast::TypedString { data_type, .. })
        if data_type.to_string().to_uppercase().starts_with("TIMESTAMP"));
    has_zone(start) || has_zone(stop) || (!is_timestamp && step.to_string().contains(char::is_alphabetic))
}

/// The operands of a call, without those that only order or filter its rows.
fn value_operands(expr: &ast::Expr) -> Vec<&ast::Expr> {
    let ast::Expr::Function(ast::Function { args: ast::FunctionArguments::List(list), within_group, .. }) = expr else {
        return Vec::new();
    };
    list.args.iter().filter_map(argument_value).chain(within_group.iter().map(|order| &order.expr)).collect()
}

/// Whether an expression may be the `TIMESTAMPTZ` of a subquery.
fn is_zone_unknown(source: &ast::Expr, rules: DialectRules) -> bool {
    match source {
        ast::Expr::Nested(inner) => is_zone_unknown(inner, rules),
        ast::Expr::Cast { .. } | ast::Expr::AtTimeZone { .. } | ast::Expr::TypedString(_) => false,
        _ => rules.has_zoned_columns && !has_zone(source),
    }
}

fn is_cast(source: &ast::Expr) -> bool {
    if let ast::Expr::Nested(inner) = source { is_cast(inner) } else { matches!(source, ast::Expr::Cast { .. }) }
}

fn has_zone(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Nested(inner) | ast::Expr::CompoundFieldAccess { root: inner, .. } => has_zone(inner),
        ast::Expr::Array(array) => array.elem.iter().any(has_zone),
        ast::Expr::AtTimeZone { timestamp, .. } => !has_zone(timestamp),
        ast::Expr::Cast { data_type, .. } => is_zoned_type(data_type),
        ast::Expr::TypedString(literal) => is_zoned_type(&literal.data_type),
        ast::Expr::BinaryOp { left, op: BinaryOperator::Plus, right } => has_zone(left) || has_zone(right),
        ast::Expr::BinaryOp { left, op: BinaryOperator::Minus, right } => has_zone(left) && !has_zone(right),
        ast::Expr::Case { conditions, else_result, .. } => {
            conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).any(has_zone)
        }
        _ => function_name(expr).is_some_and(|name| match name.as_str() {
            "NOW"
            | "CURRENT_TIMESTAMP"
            | "STATEMENT_TIMESTAMP"
            | "TRANSACTION_TIMESTAMP"
            | "TO_TIMESTAMP"
            | "TO_TIMESTAMP_LTZ" => true,
            "TIMEZONE" => !operands(expr).into_iter().any(has_zone),
            name => KEEPING_ZONE.contains(&name) && value_operands(expr).into_iter().any(has_zone),
        }),
    }
}

pub(super) fn at_time_zone(
    source: &ast::Expr,
    zone: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(source));
    let mut time = compile_expr(source, resolver)?;
    if rules.has_postgres_times && !time.data_type.is_timestamp() {
        time = crate::compile::postgresql::converted(
            time,
            Some(leat_values::postgres::PgType::TIMESTAMPTZ),
            resolver,
            at,
        )?;
    }
    let is_zoned = if rules.has_postgres_times { super::is_instant(&time, resolver) } else { has_zone(source) };
    if (is_zone_unknown(source, rules) && !rules.has_postgres_times)
        || matches!(time.data_type, Type::Date | Type::String)
    {
        let error = Error::at(at, "AT TIME ZONE cannot tell whether this time is local or in UTC");
        return Err(error.expected("x::TIMESTAMP for a local time, or x::TIMESTAMPTZ for one in UTC"));
    }
    let zone = convert(compile_expr(zone, resolver)?, &Type::String, rules, at, context)?;
    if zone.is_constant() {
        evaluated(&call("UTC_TO_LOCAL", [int(0), zone.clone()]), at)?;
    }
    let is_utc = super::constant_text(&zone).is_some_and(|name| name.eq_ignore_ascii_case("UTC"));
    if !is_utc && !is_zoned && !rules.has_postgres_times && !is_cast(source) && !time.expr.is_constant() {
        context.note(Notice::new(
            Code::Semantics,
            "AT TIME ZONE takes a column as a local time in that zone, and converts it to UTC. For the other \
             direction, write x::TIMESTAMPTZ AT TIME ZONE.",
        ));
    }
    let ms = convert(to_millis(time.clone()), &Type::Timestamp, rules, at, context)?;
    let name = if is_zoned { "UTC_TO_LOCAL" } else { "LOCAL_TO_UTC" };
    let result = match is_utc {
        // The cast changes no value, but makes a local timestamp an instant.
        true if !is_zoned && time.data_type.is_timestamp() => {
            converted(time.expr, time.data_type.clone(), time.data_type)
        }
        true if time.data_type.is_micros() => time,
        true => TypedExpr::new(ms, Type::Timestamp),
        false => with_micros_of(&time, TypedExpr::new(folded(call(name, [ms, zone])), Type::Timestamp)),
    };
    Ok(super::with_zone(result, !is_zoned, resolver))
}
