//! `+`, `-`, `*` and `/` on dates, times and intervals.

use super::cast::convert;
use super::interval::{Parts, parts, scaled};
use super::precision::{has_micros, narrowest, time_of_day, to_millis, with_micros_of};
use super::{call, checked, folded, int, is_temporal};
use crate::compile::coerce::coerce;
use crate::compile::context::CompileContext;
use crate::compile::number::or_null;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, location_of};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::Operator::{Add, Divide, Multiply, Subtract};
use leat_values::value::Type::{self, BigInt, Date, Integer, Interval, Null, Time, Timestamp};
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

/// Compiles `time + interval` or `time - interval` for an interval with months. They are added first.
pub(in crate::compile) fn add_months(
    op: &BinaryOperator,
    time: &TypedExpr,
    interval: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(interval));
    let is_additive = matches!(op, BinaryOperator::Plus | BinaryOperator::Minus);
    if !rules.corrections.has_time_expressions
        || !is_additive
        || !matches!(time.data_type.in_millis(), Timestamp | Date)
        || !super::interval::has_months(interval, context)
    {
        return Ok(None);
    }
    let op = if *op == BinaryOperator::Plus { Add } else { Subtract };
    let Parts { months, ms } = parts(interval, resolver)?;
    let is_zoned = super::is_instant(time, resolver);
    if is_zoned && !rules.zone.is_utc() && !super::session_zone::stays_in_utc(time, context) {
        return Ok(Some(super::session_zone::add_parts(
            op,
            time.clone(),
            interval,
            Parts { months, ms },
            rules,
            context,
        )));
    }
    let shifted =
        call("ADD_MONTHS", [coerce(to_millis(time.clone()), &Timestamp, at, context)?, checked(op, int(0), months)]);
    let sum = TypedExpr::new(if ms == int(0) { shifted } else { checked(op, shifted, ms) }, Timestamp);
    let sum = super::with_zone(with_micros_of(time, sum), is_zoned, resolver);
    Ok(Some(if rules.errors_are_null { or_null(sum) } else { sum }))
}

/// Compiles arithmetic with a temporal operand.
pub(in crate::compile) fn operator(
    op: &BinaryOperator,
    left: &TypedExpr,
    right: &TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Option<TypedExpr>, Error> {
    let op = match op {
        _ if !rules.corrections.has_time_expressions
            || !(is_temporal(&left.data_type) || is_temporal(&right.data_type)) =>
        {
            return Ok(None);
        }
        BinaryOperator::Plus => Add,
        BinaryOperator::Minus => Subtract,
        BinaryOperator::Multiply => Multiply,
        BinaryOperator::Divide => Divide,
        _ => return Ok(None),
    };
    let is_integer = |it: &TypedExpr| matches!(it.data_type, Integer | BigInt | Null);
    let has_fraction = op == Divide || (op == Multiply && !is_integer(left) && !is_integer(right));
    // The rules below name the types with milliseconds, and hold for either precision.
    let is_micros = has_micros(left, rules) || has_micros(right, rules) || has_fraction;
    let precise = |data_type: Type| if is_micros { data_type.in_micros() } else { data_type };
    let rank =
        |it: &TypedExpr| [Interval, Time, Date, Timestamp].iter().position(|other| *other == it.data_type.in_millis());
    let (left, right) = match (op, &left.data_type, &right.data_type) {
        (Add | Subtract, Timestamp | BigInt | Interval, Interval)
        | (Add, Interval, Timestamp)
        | (Multiply, Interval, Integer | BigInt) => {
            return Ok(None);
        }
        (_, Timestamp | Interval, Null) | (_, Null, Timestamp | Interval) => return Ok(None),
        (Add | Multiply, ..) if rank(left) < rank(right) => (right, left),
        _ => (left, right),
    };
    let to = |operand: &TypedExpr, data_type: Type| convert(operand.clone(), &precise(data_type), rules, at, context);
    let (expr, data_type) = match (op, &left.data_type.in_millis(), &right.data_type.in_millis()) {
        (Add | Subtract, Date, Integer | BigInt | Null) => {
            (call("ADD_DAYS", [to(left, Date)?, checked(op, int(0), right.expr.clone())]), Date)
        }
        (Subtract, Date | Type::String, Date | Type::String) => {
            (checked(op, to(left, Date)?, to(right, Date)?), if rules.has_postgres_times { Integer } else { BigInt })
        }
        (Subtract, Timestamp | Date | Type::String, Timestamp | Date | Type::String) => {
            let difference = checked(op, to(left, Timestamp)?, to(right, Timestamp)?);
            // Not folded, since `require_justified` looks for this call.
            return Ok(Some(TypedExpr::new(
                if rules.has_postgres_times { call("JUSTIFY_HOURS", [difference]) } else { difference },
                precise(Interval),
            )));
        }
        (Add | Subtract, Timestamp | Date, Interval) | (Add, Date, Time) => {
            (checked(op, to(left, Timestamp)?, to(right, right.data_type.clone())?), Timestamp)
        }
        (Subtract, Time, Time) => (checked(op, to(left, Time)?, to(right, Time)?), Interval),
        (Add | Subtract, Time, Interval) => {
            (time_of_day(checked(op, to(left, Time)?, to(right, Interval)?), &precise(Time)), Time)
        }
        (Add | Subtract, Timestamp | Interval, Type::String | Interval | Null) => {
            (checked(op, to(left, left.data_type.clone())?, to(right, Interval)?), left.data_type.clone())
        }
        (Subtract, Null, Timestamp | Interval) => (left.expr.clone(), right.data_type.clone()),
        (Multiply, Interval, _) => (scaled(to(left, Interval)?, right.clone(), at, context)?, Interval),
        (Divide, Interval, divisor) if !is_temporal(divisor) => {
            (call("DIVIDE_INTERVAL", [to(left, Interval)?, to(right, Type::Double)?]), Interval)
        }
        _ => {
            let (left, right) = (&left.data_type, &right.data_type);
            return Err(Error::of(
                SqlState::UNDEFINED_FUNCTION,
                at,
                format!("arithmetic is not defined for {left} and {right}"),
            )
            .expected(
                "time + n * INTERVAL '1' SECOND, time - time, date + days, or EXTRACT(EPOCH FROM x) for seconds",
            ));
        }
    };
    let result = TypedExpr::new(folded(expr), precise(data_type));
    let result = if has_fraction { narrowest(result) } else { result };
    Ok(Some(if rules.errors_are_null { or_null(result) } else { result }))
}
