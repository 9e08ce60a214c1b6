//! Date-time and interval arithmetic: `day + INTERVAL '1' MONTH`, `(a, b) OVERLAPS (c, d)`.

use super::call::{function, value};
use super::context::CompileContext;
use super::number::arithmetic;
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::typer::{Resolver, compile_expr, location_of};
use crate::sql::{Error, interval_months, interval_ms};
use leat_values::expr::time::DAY_MS;
use leat_values::expr::{Comparison, Expr, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

/// Compiles `operand + interval` or `operand - interval` for a date, a time of day, or a timestamp
/// with an interval of months. Returns `None` otherwise, for example for a timestamp and
/// milliseconds, which is plain arithmetic.
pub(super) fn add_interval(
    op: &BinaryOperator,
    operand: &TypedExpr,
    interval_expr: &ast::Expr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Option<TypedExpr>, Error> {
    let (ast::Expr::Interval(interval), BinaryOperator::Plus | BinaryOperator::Minus) = (interval_expr, op) else {
        return Ok(None);
    };
    let ms = match super::time::rounded_literal(interval_expr, rules, context) {
        Some(rounded) => rounded.fixed_ms(),
        None => interval_ms(interval),
    };
    let (function_name, unit, count) = match (&operand.data_type.in_millis(), interval_months(interval), ms) {
        _ if !rules.corrections.has_calendar_arithmetic || rules.has_postgres_times => return Ok(None),
        (Type::Timestamp, Some(months), _) => ("TIMESTAMPADD", "MONTH", months),
        (Type::Date, Some(months), _) => ("DATEADD", "MONTH", months),
        (Type::Date, _, Some(ms)) if ms % DAY_MS == 0 => ("DATEADD", "DAY", ms / DAY_MS),
        (Type::Time, _, Some(ms)) => ("TIMEADD", "MILLISECOND", ms),
        _ => return Ok(None),
    };
    let count = if *op == BinaryOperator::Minus { -count } else { count };
    let count = TypedExpr::new(Expr::Literal(Value::Int(count)), Type::BigInt);
    function(function_name, rules, vec![value(unit), count, operand.clone()], at, context).map(Some)
}

/// Rounds a timestamp down to `precision` digits after the second.
pub(super) fn truncate(
    timestamp: TypedExpr,
    precision: u32,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    // Division rounds toward zero, so times before 1970 are moved past it.
    const SHIFT: i64 = 10_i64.pow(18);
    let digits = if timestamp.data_type.is_micros() { 6 } else { 3 };
    if precision >= digits {
        return Ok(timestamp);
    }
    // A quotient in the standard dialect is a double.
    let rules = if rules.is_strict { DialectRules { dialect: super::Dialect::Flink, ..rules } } else { rules };
    let unit = 10_i64.pow(digits - precision);
    let steps =
        [(Operator::Add, SHIFT), (Operator::Divide, unit), (Operator::Multiply, unit), (Operator::Subtract, SHIFT)];
    let ms = steps.into_iter().try_fold(TypedExpr::new(timestamp.expr, Type::BigInt), |ms, (op, operand)| {
        arithmetic(op, ms, TypedExpr::new(Expr::Literal(Value::Int(operand)), Type::BigInt), rules, at, context)
    })?;
    Ok(TypedExpr::new(ms.expr, timestamp.data_type))
}

/// Compiles `OVERLAPS`: whether two periods intersect. Each has a start, and an end or a length.
pub(super) fn overlaps(left: &ast::Expr, right: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(left));
    if rules.has_postgres_times {
        return super::time::overlaps([left, right], resolver);
    }
    if rules.notes_conventions {
        super::postgresql::note(
            "OVERLAPS is true for periods that only touch: write start1 < end2 AND start2 < end1",
            context,
        );
    }
    let mut compile_period = |operand: &ast::Expr| {
        let ast::Expr::Tuple(parts) = operand else { return Err(Error::at(at, "OVERLAPS requires two periods")) };
        let [start, end] = &parts[..] else { return Err(Error::at(at, "a period needs a start and an end")) };
        let start = compile_expr(start, resolver)?;
        let end = match add_interval(&BinaryOperator::Plus, &start, end, rules, at, context)? {
            Some(end) => end,
            None => match compile_expr(end, resolver)? {
                length if length.data_type.is_interval() => {
                    let has_micros = start.data_type.is_micros() || length.data_type.is_micros();
                    match has_micros
                        .then(|| super::time::operator(&BinaryOperator::Plus, &start, &length, rules, at, context))
                        .transpose()?
                    {
                        Some(Some(end)) => end,
                        _ => arithmetic(Operator::Add, start.clone(), length, rules, at, context)?,
                    }
                }
                end => end,
            },
        };
        // The endpoints may be in either order.
        let [earliest, latest] =
            ["LEAST", "GREATEST"].map(|name| function(name, rules, vec![start.clone(), end.clone()], at, context));
        Ok((earliest?, latest?))
    };
    let with_usage = |error: Error| error.expected("(begin, end) OVERLAPS (begin, end)");
    let ((earliest, latest), (other_earliest, other_latest)) =
        (compile_period(left).map_err(with_usage)?, compile_period(right).map_err(with_usage)?);
    let mut bounds = vec![earliest, latest, other_earliest, other_latest];
    if bounds.iter().any(|bound| bound.data_type.is_micros()) {
        let (exprs, common) = super::coerce::unify(bounds, at, context)?;
        bounds = exprs.into_iter().map(|expr| TypedExpr::new(expr, common.clone())).collect();
    }
    let [earliest, latest, other_earliest, other_latest] = [0, 1, 2, 3].map(|index: usize| bounds[index].expr.clone());
    let less_or_equal = |from: Expr, to: Expr| Expr::Compare(Comparison::LtEq, from.into(), to.into());
    let overlap = Expr::And(less_or_equal(earliest, other_latest).into(), less_or_equal(other_earliest, latest).into());
    Ok(TypedExpr::new(overlap, Type::Boolean))
}
