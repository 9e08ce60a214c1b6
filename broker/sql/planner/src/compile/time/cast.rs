//! Casts, typed literals and implicit conversions of dates, times and intervals.

use super::field::require_justified;
use super::precision::{
    call_for, has_micros, is_finer_than_millis, note_dropped_digits, time_of_day, to_micros, to_millis,
    written_precision,
};
use super::zone::is_zoned_type;
use super::{call, evaluated, folded, int, interval, is_temporal, text};
use crate::compile::coerce::{cast_with, coerce};
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::location_of;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use crate::sql::walk::contains;
use leat_values::SqlState;
use leat_values::expr::function::ksql::COMPLETE_DATE;
use leat_values::expr::time::{DAY_MICROS, MICROS_PER_MS, fraction_digits};
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// PostgreSQL counts time from the year 2000, and so rounds halves away from it.
pub(super) const POSTGRES_EPOCH_MS: i64 = 946_684_800_000;

pub(super) const NUMBER_REMEDY: &str = "TO_TIMESTAMP(x) for seconds since 1970, or EPOCH_MS(x) for milliseconds";

pub(super) fn is_interval_type(data_type: &ast::DataType) -> bool {
    data_type.to_string().trim().eq_ignore_ascii_case("INTERVAL")
}

/// Earlier releases could not compile a stored statement with these names.
fn check_type_name(name: &ast::DataType, rules: DialectRules, at: Location) -> Result<(), Error> {
    let text = name.to_string().trim().to_uppercase();
    if !rules.corrections.has_time_expressions
        && (text == "INTERVAL" || text.starts_with("TIMESTAMPTZ") || text.ends_with("WITH TIME ZONE"))
    {
        return Err(Error::of(SqlState::UNDEFINED_OBJECT, at, format!("there is no type '{text}'")));
    }
    Ok(())
}

/// Parses a string as a temporal type. PostgreSQL ignores an offset unless the type has a zone.
pub(super) fn from_text(
    operand: Expr,
    to: &Type,
    applies_offset: bool,
    rules: DialectRules,
    context: &CompileContext,
) -> Expr {
    let name = match to {
        Type::Date => "TEXT_TO_DATE",
        Type::Time | Type::TimeMicros => "TEXT_TO_TIME",
        Type::IntervalMicros => "TEXT_TO_INTERVAL_MICROS",
        Type::Interval => "TEXT_TO_INTERVAL",
        _ if applies_offset => "TEXT_TO_TIMESTAMP",
        _ => "TEXT_TO_LOCAL_TIMESTAMP",
    };
    if rules.has_postgres_times && matches!(to, Type::TimestampMicros | Type::TimeMicros) {
        let max = if to.is_timestamp() { i64::MAX } else { DAY_MICROS - 1 };
        return call("WITH_ROUNDED_MICROS", [call(name, [operand.clone()]), operand, int(max)]);
    }
    if let Expr::Literal(Value::String(text)) = &operand {
        note_dropped_digits(text, to, context);
    }
    if matches!(to, Type::TimestampMicros | Type::TimeMicros) {
        return call("WITH_MICROS", [call(name, [operand.clone()]), call("MICROS_OF_TEXT", [operand])]);
    }
    call(name, [operand])
}

/// Parses a string literal that PostgreSQL rounds, and the general coercion would truncate. Other
/// values stay as they are.
pub(in crate::compile) fn round_literal(
    value: TypedExpr,
    to: &Type,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let is_finer = matches!(&value.expr, Expr::Literal(Value::String(text)) if fraction_digits(text.as_bytes()) > 6);
    if !(rules.has_postgres_times && to.is_micros() && is_finer) {
        return Ok(value);
    }
    Ok(TypedExpr::new(evaluated(&from_text(value.expr, to, true, rules, context), at)?, to.clone()))
}

/// Converts an operand implicitly.
pub(in crate::compile) fn convert(
    operand: TypedExpr,
    to: &Type,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Expr, Error> {
    match (&operand.data_type, &operand.expr) {
        (Type::String, Expr::Literal(_)) if is_temporal(to) => {
            let parsed = evaluated(&from_text(operand.expr.clone(), to, true, rules, context), at)?;
            if rules.has_postgres_times && parsed != folded(from_text(operand.expr, to, false, rules, context)) {
                return Err(Error::at(at, "the offset of this time applies only to a TIMESTAMPTZ")
                    .expected("TIMESTAMPTZ '...'"));
            }
            Ok(parsed)
        }
        (Type::Integer | Type::BigInt | Type::Double, _) if to.is_timestamp() => {
            Err(Error::at(at, "this is a number, not a time").expected(NUMBER_REMEDY))
        }
        _ => coerce(operand, to, at, context),
    }
}

/// Compiles a literal like `DATE '2000-1-1'`.
pub(in crate::compile) fn typed_literal(
    literal: &ast::TypedString,
    data_type: &Type,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<Option<TypedExpr>, Error> {
    check_type_name(&literal.data_type, rules, literal.value.span.start)?;
    if !rules.corrections.has_time_expressions || !is_temporal(data_type) {
        return Ok(None);
    }
    let value = literal.value.value.clone().into_string().unwrap_or_default();
    let is_micros = rules.corrections.has_micros && (data_type.is_micros() || is_finer_than_millis(&value));
    let to = if is_micros { data_type.in_micros() } else { data_type.in_millis() };
    let parsed =
        from_text(text(&value), &to, !rules.has_postgres_times || is_zoned_type(&literal.data_type), rules, context);
    let parsed = evaluated(&with_precision(parsed, &to, &literal.data_type, rules), literal.value.span.start)?;
    let time = TypedExpr::new(parsed, to);
    Ok(Some(if matches!(written_precision(&literal.data_type), Some(..=3)) { to_millis(time) } else { time }))
}

/// Rounds to the precision of `TIMESTAMP(p)` or `TIME(p)`, as PostgreSQL does.
fn with_precision(time: Expr, to: &Type, name: &ast::DataType, rules: DialectRules) -> Expr {
    let rounds = rules.has_postgres_times || (rules.is_strict && to.is_timestamp());
    round_to(time, to, written_precision(name).filter(|_| rounds))
}

/// Rounds a timestamp or a time to some digits after the second.
pub(in crate::compile) fn round_to(time: Expr, to: &Type, precision: Option<u32>) -> Expr {
    let (digits, units_per_ms) = if to.is_micros() { (6, MICROS_PER_MS) } else { (3, 1) };
    let Some(precision) = precision.filter(|it| *it < digits) else { return time };
    let origin = if to.is_timestamp() { POSTGRES_EPOCH_MS * units_per_ms } else { 0 };
    call_for(to, "ROUND_TIME", [time, int(10_i64.pow(digits - precision)), int(origin)])
}

/// Performs the temporal part of a cast of `source`, and returns what the general cast then gets.
pub(in crate::compile) fn cast(
    source: &ast::Expr,
    operand: TypedExpr,
    name: &ast::DataType,
    to: &Type,
    is_lenient: bool,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let (at, is_postgres) = (location_of(source), rules.has_postgres_times);
    check_type_name(name, rules, at)?;
    // Digits are rounded before they are dropped.
    let (finer, is_rounded_text) =
        (to.in_micros(), is_postgres && operand.data_type == Type::String && written_precision(name).is_some());
    if finer != *to && (operand.data_type.is_micros() || is_rounded_text) {
        let rounded = cast(source, operand, name, &finer, is_lenient, rules, context)?;
        return cast_with(rules.casts, rounded, &finer, is_lenient, at).map(to_millis);
    }
    let operand = if to.is_micros() { to_micros(operand) } else { operand };
    let from = &operand.data_type.clone();
    // The other dialects keep their nulls, but need not fail for `'2000-1-1'`.
    let is_required_literal = !is_lenient && matches!(operand.expr, Expr::Literal(_));
    let expr = match (&from.in_millis(), &to.in_millis()) {
        _ if !rules.corrections.has_time_expressions => return Ok(operand),
        (Type::String, Type::Interval) if interval::has_months(source, context) => {
            return Err(interval::months_error(at));
        }
        (Type::String, Type::Date | Type::Timestamp) if rules.has_ksql_corrections() => {
            return Ok(TypedExpr::new(folded(Expr::Call(&COMPLETE_DATE, vec![operand.expr], None)), Type::String));
        }
        (Type::String, _) if to.is_interval() || (is_temporal(to) && (rules.is_strict || is_required_literal)) => {
            let parse = |text: Expr| {
                with_precision(
                    from_text(text, to, !is_postgres || is_zoned_type(name), rules, context),
                    to,
                    name,
                    rules,
                )
            };
            if is_lenient { crate::compile::lambda::try_convert(operand.expr, parse) } else { parse(operand.expr) }
        }
        (Type::Interval, Type::String) => {
            require_justified(source, &operand.expr, rules, context)?;
            call_for(from, "INTERVAL_TO_TEXT", [operand.expr])
        }
        (Type::Time, Type::Interval) => operand.expr,
        (Type::Interval, Type::Time) => with_precision(time_of_day(operand.expr, from), to, name, rules),
        (Type::Time, Type::String) if is_postgres => call_for(from, "TIME_TO_TEXT", [operand.expr]),
        (Type::Timestamp | Type::Time, Type::Time) if is_postgres => {
            with_precision(time_of_day(operand.expr, from), to, name, rules)
        }
        (Type::Timestamp, Type::Timestamp) if rules.is_strict => with_precision(operand.expr, to, name, rules),
        (Type::BigInt, Type::Timestamp) => {
            note_milliseconds(source, rules, context)?;
            return Ok(operand);
        }
        (from @ (Type::Integer | Type::BigInt | Type::Double | Type::Decimal(..)), Type::Timestamp | Type::Date) => {
            return Err(Error::of(SqlState::CANNOT_COERCE, at, format!("a {from} can't be cast to {to}"))
                .expected(NUMBER_REMEDY));
        }
        _ => return Ok(operand),
    };
    Ok(TypedExpr::new(
        folded(if is_lenient && !rules.is_strict { Expr::OrNull(expr.into()) } else { expr }),
        to.clone(),
    ))
}

/// Whether a number is known to count milliseconds since 1970.
pub(super) fn is_record_time(expr: &ast::Expr) -> bool {
    let is_scaled = |it: &ast::Expr| matches!(it, ast::Expr::BinaryOp { op: ast::BinaryOperator::Divide, .. });
    !contains(expr, is_scaled) && contains(expr, |it| is_column(it, &["ROWTIME", "WINDOWSTART", "WINDOWEND"]))
}

/// Whether an expression is a column with one of these names.
fn is_column(expr: &ast::Expr, names: &[&str]) -> bool {
    let is_named = |column: &ast::Ident| names.iter().any(|name| column.value.eq_ignore_ascii_case(name));
    match expr {
        ast::Expr::Identifier(name) => is_named(name),
        ast::Expr::CompoundIdentifier(path) => path.last().is_some_and(is_named),
        _ => false,
    }
}

/// In `NOW() - ROWTIME`, the record time is a timestamp.
pub(in crate::compile) fn align_difference(operands: [(&ast::Expr, &mut TypedExpr); 2], rules: DialectRules) {
    let has_time = rules.corrections.has_time_expressions && operands.iter().any(|(_, it)| it.data_type.is_timestamp());
    for (source, operand) in operands {
        if has_time && operand.data_type == Type::BigInt && is_record_time(source) {
            operand.data_type = Type::Timestamp;
        }
    }
}

/// Next to both a date and a timestamp, a string keeps its time of day.
fn widest<'a>(first: Type, mut all: impl Iterator<Item = &'a TypedExpr> + Clone, rules: DialectRules) -> Type {
    let has_time = first == Type::Date && all.clone().any(|it| it.data_type.is_timestamp());
    let widest = if has_time { Type::Timestamp } else { first };
    if all.any(|it| has_micros(it, rules)) { widest.in_micros() } else { widest }
}

/// Parses the string literals among the alternatives of a `CASE` or `COALESCE` that starts with a time.
pub(in crate::compile) fn align_literals(values: &mut [TypedExpr], rules: DialectRules, context: &CompileContext) {
    let first = values.first().map(|it| it.data_type.clone());
    let Some(to) = first.filter(|it| rules.corrections.has_time_expressions && is_temporal(it)) else { return };
    let to = widest(to, values.iter(), rules);
    for value in values.iter_mut().filter(|it| it.data_type == Type::String) {
        if let Ok(expr) = convert(value.clone(), &to, rules, Location::new(0, 0), context) {
            *value = TypedExpr::new(expr, to.clone());
        }
    }
}

/// The text of an interval, which the general casts lack. Other values stay as they are.
pub(in crate::compile) fn interval_as_text(value: TypedExpr, rules: DialectRules) -> TypedExpr {
    match value.data_type {
        Type::Interval | Type::IntervalMicros if rules.corrections.has_time_expressions => {
            TypedExpr::new(call_for(&value.data_type, "INTERVAL_TO_TEXT", [value.expr]), Type::String)
        }
        _ => value,
    }
}

/// A result as its client gets it. Only the postgresql dialect shows an interval as text.
pub(in crate::compile) fn displayed(expr: Expr, data_type: &Type, rules: DialectRules) -> Expr {
    match data_type {
        _ if !rules.has_postgres_times => expr,
        _ if let Some(digits) = crate::compile::postgresql::exact_digits(&expr, rules) => digits,
        Type::Interval | Type::IntervalMicros => call_for(data_type, "INTERVAL_TO_TEXT", [expr]),
        Type::Array(element) if element.is_interval() => {
            let op = LambdaOp::Transform(displayed(Expr::Column(0), element, rules));
            Expr::Lambda(Box::new(Lambda { op, collection: expr, captures: Vec::new() }))
        }
        _ => expr,
    }
}

/// Released statements take a number as milliseconds, which is wrong for a column of seconds.
pub(super) fn note_milliseconds(
    number: &ast::Expr,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<(), Error> {
    if !rules.is_strict || is_record_time(number) {
        return Ok(());
    }
    if rules.has_postgres_times {
        return Err(Error::at(location_of(number), "this is a number, not a time").expected(NUMBER_REMEDY));
    }
    let number = leat_values::expr::shorten(&number.to_string());
    context.note(Notice::warning(
        Code::Semantics,
        format!(
            "{number} is a number, and is taken as milliseconds since 1970. Write TO_TIMESTAMP({number}) if it counts \
             seconds, or else EPOCH_MS({number})."
        ),
    ));
    Ok(())
}

/// Prepares operands that are compared with each other: parses string literals next to a time, and
/// decides whether a number is a time.
pub(in crate::compile) fn align_operands<'a>(
    operands: impl IntoIterator<Item = (&'a ast::Expr, &'a mut TypedExpr)>,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<(), Error> {
    let operands: Vec<_> = operands.into_iter().filter(|_| rules.corrections.has_time_expressions).collect();
    let temporal = operands.iter().map(|(_, it)| &it.data_type).find(|it| is_temporal(it)).cloned();
    let temporal = temporal.map(|first| widest(first, operands.iter().map(|(_, it)| &**it), rules));
    let is_time_literal = |expr: &Expr| matches!(expr, Expr::Literal(Value::String(text)) if text.get(..10).and_then(leat_values::expr::time::parse_date).is_some());
    let has_time_literal = operands.iter().any(|(_, it)| is_time_literal(&it.expr));
    for (source, operand) in operands {
        let at = location_of(source);
        match (&operand.data_type, &temporal) {
            (Type::String, Some(to))
                if rules.is_strict || to.is_interval() || matches!(operand.expr, Expr::Literal(_)) =>
            {
                let expr = match operand.expr {
                    Expr::Literal(_) => convert(operand.clone(), to, rules, at, context)?,
                    _ if rules.has_postgres_times => continue,
                    _ => from_text(operand.expr.clone(), to, true, rules, context),
                };
                *operand = TypedExpr::new(expr, to.clone());
            }
            (Type::BigInt, Some(Type::Timestamp | Type::TimestampMicros | Type::Date)) if is_record_time(source) => {
                operand.data_type = Type::Timestamp
            }
            (
                from @ (Type::Integer | Type::BigInt | Type::Double),
                Some(to @ (Type::Timestamp | Type::TimestampMicros | Type::Date)),
            ) => {
                let is_date = operand.expr.is_constant() && source.to_string().matches(" - ").count() == 2;
                let remedy = if is_date { "single quotes around a date, as in '2000-01-31'" } else { NUMBER_REMEDY };
                return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("{from} and {to} can't be compared"))
                    .expected(remedy));
            }
            (Type::BigInt, None) if has_time_literal => note_milliseconds(source, rules, context)?,
            _ => {}
        }
    }
    Ok(())
}
