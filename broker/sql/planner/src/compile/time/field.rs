//! `EXTRACT` and `DATE_PART`.

use super::cast::convert;
use super::interval::{self, Parts};
use super::precision::{time_of_day, to_millis};
use super::{call, checked, converted, int, text};
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::function::is_time_field;
use leat_values::expr::time::{DAY_MS, MICROS_PER_MS, Unit, calendar_field, is_microsecond};
use leat_values::expr::{Expr, NumericType, Operator};
use leat_values::value::Type;
use sqlparser::ast;

const TIME_FIELDS: [&str; 6] = ["hour", "minute", "second", "millisecond", "microsecond", "epoch"];

/// In PostgreSQL, `EXTRACT` gives a `NUMERIC` and `DATE_PART` a `DOUBLE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Extract,
    DatePart,
}

fn canonical_name(name: &str) -> String {
    let name = name.trim_matches('\'').to_lowercase();
    let canonical = match name.as_str() {
        "dayofweek" | "weekday" => "dow",
        "dayofyear" => "doy",
        "dayofmonth" => "day",
        "weekofyear" => "week",
        other if is_microsecond(other) => "microsecond",
        other => Unit::parse(other).map_or(other, |unit| unit.name()),
    };
    canonical.to_owned()
}

/// PostgreSQL keeps `36 hours` apart from `1 day 12 hours`, which are one value here. Its fields and
/// its text are therefore known only for an interval of the second kind.
pub(super) fn require_justified(
    source: &ast::Expr,
    compiled: &Expr,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<(), Error> {
    let is_justified = matches!(compiled, Expr::Call(function, ..) if function.name() == "JUSTIFY_HOURS")
        || interval::literal(source, context)
            .is_some_and(|it| it.ms / DAY_MS == 0 && it.days.signum() * it.ms.signum() >= 0)
        || crate::sql::walk::function_name(source).is_some_and(|name| name == "AGE");
    if is_justified || !rules.has_postgres_times {
        return Ok(());
    }
    let error = Error::at(location_of(source), "an interval does not record whether it counts days or hours");
    Err(error.expected("JUSTIFY_HOURS(x), which turns each 24 hours into a day, or EXTRACT(EPOCH FROM x)"))
}

fn note_convention(field: &str, operand: &TypedExpr, rules: DialectRules, context: &CompileContext) {
    let omitted = match field {
        _ if !rules.notes_conventions || operand.data_type == Type::Date => return,
        "epoch" => "the fraction of a second",
        "millisecond" => "whole seconds",
        _ => return,
    };
    context.note(Notice::new(
        Code::Semantics,
        format!(
            "Unlike in PostgreSQL and DuckDB, EXTRACT({field} FROM time) omits {omitted}: DATE_PART('{field}', time) \
             does not."
        ),
    ));
}

/// The difference of two times counts days everywhere.
fn note_justified(field: &str, source: &ast::Expr, compiled: &Expr, rules: DialectRules, context: &CompileContext) {
    let is_justified = match compiled {
        Expr::Call(function, ..) => function.name() == "JUSTIFY_HOURS",
        Expr::Arithmetic(Operator::Subtract, ..) | Expr::Literal(_) => {
            !crate::sql::walk::contains(source, |it| matches!(it, ast::Expr::Interval(_)))
        }
        _ => false,
    };
    if rules.notes_conventions && matches!(field, "day" | "hour") && !is_justified {
        context.note(Notice::new(
            Code::Semantics,
            "Unlike in PostgreSQL and DuckDB, 24 hours of a computed interval count as a day: EXTRACT(EPOCH FROM x) \
             gives its length.",
        ));
    }
}

fn of_interval(name: &str, Parts { months, ms }: Parts) -> Option<Expr> {
    let part =
        |whole, modulus, unit| checked(Operator::Divide, checked(Operator::Modulo, whole, int(modulus)), int(unit));
    Some(match name {
        "year" => checked(Operator::Divide, months, int(12)),
        "month" => part(months, 12, 1),
        "day" => checked(Operator::Divide, ms, int(DAY_MS)),
        "hour" => part(ms, DAY_MS, 3_600_000),
        "minute" => part(ms, 3_600_000, 60_000),
        "second" => part(ms, 60_000, 1_000),
        "millisecond" => part(ms, 60_000, 1),
        "microsecond" => checked(Operator::Multiply, part(ms, 60_000, 1), int(1_000)),
        _ => return None,
    })
}

/// A field that includes the microseconds of its operand.
fn with_micros(name: &str, operand: TypedExpr, syntax: Syntax, rules: DialectRules) -> TypedExpr {
    let within_minute = |micros| checked(Operator::Modulo, micros, int(60_000 * MICROS_PER_MS));
    let micros = match operand.data_type {
        _ if name == "epoch" => operand.expr,
        Type::IntervalMicros => within_minute(operand.expr),
        _ => within_minute(time_of_day(operand.expr, &operand.data_type)),
    };
    let scale: u8 = match name {
        "microsecond" if !rules.has_postgres_times => return TypedExpr::new(micros, Type::BigInt),
        "microsecond" => 0,
        "millisecond" => 3,
        _ => 6,
    };
    if rules.has_postgres_times && syntax == Syntax::Extract {
        return TypedExpr::new(call("MICROS_TO_DECIMAL", [micros, int(scale.into())]), Type::Decimal(22, scale));
    }
    let unit = int(10_i64.pow(scale.into()));
    TypedExpr::new(Expr::Arithmetic(Operator::Divide, NumericType::Double, micros.into(), unit.into()), Type::Double)
}

pub(super) fn extract(
    written: &str,
    source: &ast::Expr,
    syntax: Syntax,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (rules, at, name) = (resolver.rules(), location_of(source), canonical_name(written));
    if rules.has_postgres_times
        && let Some(unit @ ("" | "_hour" | "_minute")) = name.strip_prefix("timezone")
    {
        let time = compile_expr(source, resolver)?;
        if !super::is_instant(&time, resolver) {
            return Err(Error::unsupported(at, format!("only a TIMESTAMPTZ has the field '{written}'")));
        }
        let seconds = super::session_zone::in_zone("ZONE_OFFSET", time, super::zone_name(rules)).expr;
        let value = match unit {
            "" => seconds,
            "_hour" => checked(Operator::Divide, seconds, int(3_600)),
            _ => checked(Operator::Modulo, checked(Operator::Divide, seconds, int(60)), int(60)),
        };
        return Ok(converted(
            value,
            Type::BigInt,
            if syntax == Syntax::Extract { Type::Decimal(12, 0) } else { Type::Double },
        ));
    }
    if name != "epoch" && calendar_field(&name, 0).is_none() {
        return Err(Error::of(
            SqlState::INVALID_PARAMETER_VALUE,
            at,
            format!("'{written}' is not a date or time field"),
        )
        .expected("YEAR, MONTH, DAY, HOUR ..."));
    }
    // Seconds with a fraction are computed from milliseconds.
    let has_fraction = name == "epoch" || (name == "second" && rules.has_postgres_times);
    let field = if name == "second" && has_fraction { "millisecond" } else { name.as_str() };
    let undefined = |data_type: &Type| Error::at(at, format!("this {data_type} has no field '{written}'"));
    let literal = interval::literal_value(source, rules, context)
        .filter(|_| matches!(source, ast::Expr::Interval(_) | ast::Expr::Cast { .. }));
    let value = if let (Some(literal), "day" | "hour") = (literal, field) {
        interval::parts(source, resolver)?;
        int(if field == "day" { literal.days } else { literal.ms / 3_600_000 })
    } else if interval::has_months(source, context) {
        let parts = match field {
            "millisecond" | "microsecond" => interval::parts(source, resolver)?,
            _ => context.without(&interval::AGE_NOTICE, || interval::parts(source, resolver))?,
        };
        require_justified(source, &parts.ms, rules, context)?;
        of_interval(field, parts).ok_or_else(|| interval::months_error(at))?
    } else {
        let operand = compile_expr(source, resolver)?;
        let operand = if field == "epoch" { operand } else { super::wall_clock(operand, resolver) };
        let is_released = syntax == Syntax::Extract && !rules.has_postgres_times && is_time_field(&name);
        let is_interval = operand.data_type.is_interval();
        let shows_micros = match field {
            "epoch" => is_interval || !is_released,
            "millisecond" => rules.has_postgres_times,
            other => other == "microsecond",
        };
        if operand.data_type.is_micros() && shows_micros {
            return Ok(with_micros(&name, operand, syntax, rules));
        }
        let operand = if is_interval { operand } else { to_millis(operand) };
        match operand.data_type {
            Type::Interval if field == "epoch" => operand.expr,
            Type::Interval | Type::IntervalMicros => {
                require_justified(source, &operand.expr, rules, context)?;
                note_justified(field, source, &operand.expr, rules, context);
                let months = checked(Operator::Multiply, operand.expr.clone(), int(0));
                let ms = match operand.data_type {
                    Type::IntervalMicros => checked(Operator::Divide, operand.expr, int(MICROS_PER_MS)),
                    _ => operand.expr,
                };
                of_interval(field, Parts { months, ms }).ok_or_else(|| undefined(&Type::Interval))?
            }
            _ if is_released => {
                note_convention(&name, &operand, rules, context);
                let written = if is_time_field(written) { written } else { &name };
                return crate::compile::call::extract(written, operand, rules, at, context);
            }
            Type::Date if field == "epoch" && syntax == Syntax::Extract && rules.has_postgres_times => {
                return Ok(converted(
                    checked(Operator::Multiply, operand.expr, int(86_400)),
                    Type::BigInt,
                    Type::Decimal(19, 0),
                ));
            }
            Type::Date if field == "epoch" && syntax == Syntax::Extract => {
                let seconds = checked(Operator::Multiply, operand.expr, int(DAY_MS / 1_000));
                return Ok(converted(seconds, Type::BigInt, Type::Decimal(19, 0)));
            }
            Type::Time if !TIME_FIELDS.contains(&field) => return Err(undefined(&Type::Time)),
            Type::Date if syntax == Syntax::Extract && TIME_FIELDS[..5].contains(&field) => {
                return Err(undefined(&Type::Date));
            }
            _ => {
                let ms = if operand.data_type == Type::Time {
                    operand.expr
                } else {
                    convert(operand, &Type::Timestamp, rules, at, context)?
                };
                if field == "epoch" { ms } else { call("DATE_PART", [text(field), ms]) }
            }
        }
    };
    Ok(match (rules.has_postgres_times.then_some(syntax), has_fraction) {
        (Some(Syntax::Extract), true) => TypedExpr::new(call("EXACT_SECONDS", [value]), Type::Decimal(22, 6)),
        (_, true) => TypedExpr::new(call("EPOCH", [value]), Type::Double),
        (Some(Syntax::Extract), false) => {
            converted(value, Type::BigInt, Type::Decimal(12, if field == "millisecond" { 3 } else { 0 }))
        }
        (Some(Syntax::DatePart), false) => converted(value, Type::BigInt, Type::Double),
        (None, false) => TypedExpr::new(value, Type::BigInt),
    })
}
