//! `MAKE_INTERVAL`, whose arguments are given by position or by name.

use super::interval::{Parts, months_error, scaled};
use super::precision::{narrowest, to_micros, to_millis_for};
use super::{checked, int};
use crate::compile::coerce::coerce;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{Resolver, compile_expr};
use crate::sql::Error;
use crate::sql::walk::called_name;
use leat_values::SqlState;
use leat_values::expr::Operator::{Add, Multiply};
use leat_values::expr::time::Unit;
use leat_values::value::Type;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};
use sqlparser::tokenizer::Location;

const PARAMETERS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// The arguments other than 0, with their units; `None` if a name is unknown or repeated.
fn quantities(call: &ast::Function) -> Option<Vec<(Unit, &ast::Expr)>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let mut quantities: Vec<(Unit, &ast::Expr)> = Vec::new();
    for (position, argument) in list.args.iter().enumerate() {
        let (name, value) = match argument {
            FunctionArg::Unnamed(value) => ((*PARAMETERS.get(position)?).to_owned(), value),
            FunctionArg::Named { name, arg, .. } => (name.value.to_lowercase(), arg),
            FunctionArg::ExprNamed { name, arg, .. } => (name.to_string().to_lowercase(), arg),
        };
        let FunctionArgExpr::Expr(value) = value else { return None };
        let unit = Unit::parse(&name)?;
        if !PARAMETERS.contains(&name.as_str()) || quantities.iter().any(|(other, _)| *other == unit) {
            return None;
        }
        quantities.push((unit, value));
    }
    quantities.retain(|(_, value)| !matches!(value, ast::Expr::Value(number) if number.to_string() == "0"));
    Some(quantities)
}

/// Whether a call is a `MAKE_INTERVAL` with years or months.
pub(super) fn has_months(call: &ast::Function) -> bool {
    called_name(call) == "MAKE_INTERVAL"
        && quantities(call).is_some_and(|all| all.iter().any(|(unit, _)| matches!(unit, Unit::Months(_))))
}

pub(super) fn parts(call: &ast::Function, at: Location, resolver: &mut dyn Resolver) -> Result<Parts, Error> {
    let context = &resolver.context();
    let (mut parts, fraction) = exact_parts(call, at, resolver)?;
    if let Some(seconds) = fraction {
        let micros = narrowest(TypedExpr::new(scaled(int(1_000_000), seconds, at, context)?, Type::IntervalMicros));
        parts.ms = checked(Add, parts.ms, to_millis_for("an interval with months", micros, context).expr);
    }
    Ok(parts)
}

/// Returns the seconds separately if they can be finer than milliseconds.
fn exact_parts(
    call: &ast::Function,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<(Parts, Option<TypedExpr>), Error> {
    let context = &resolver.context();
    let invalid = || {
        Error::of(SqlState::UNDEFINED_FUNCTION, at, "invalid arguments for MAKE_INTERVAL")
            .expected(PARAMETERS.join(", "))
    };
    let (mut months, mut ms, mut fraction) = (int(0), int(0), None);
    for (unit, source) in quantities(call).ok_or_else(invalid)? {
        let count = compile_expr(source, resolver)?;
        let times =
            |length| coerce(count.clone(), &Type::BigInt, at, context).map(|it| checked(Multiply, it, int(length)));
        match unit {
            Unit::Months(length) => months = checked(Add, months, times(length)?),
            Unit::Millis(1_000) if matches!(count.data_type, Type::Double | Type::Decimal(_, 4..)) => {
                fraction = Some(count.clone())
            }
            Unit::Millis(1_000) => ms = checked(Add, ms, scaled(int(1_000), count.clone(), at, context)?),
            Unit::Millis(length) => ms = checked(Add, ms, times(length)?),
        }
    }
    Ok((Parts { months, ms }, fraction))
}

pub(super) fn value(call: &ast::Function, at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    if has_months(call) {
        return Err(months_error(at));
    }
    let (Parts { ms, .. }, fraction) = exact_parts(call, at, resolver)?;
    let whole = TypedExpr::new(ms, Type::Interval);
    let Some(seconds) = fraction else { return Ok(whole) };
    let micros = checked(Add, to_micros(whole).expr, scaled(int(1_000_000), seconds, at, &resolver.context())?);
    Ok(narrowest(TypedExpr::new(micros, Type::IntervalMicros)))
}
