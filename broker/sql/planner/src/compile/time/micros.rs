//! Calls of time functions whose arguments, units or results have microseconds.

use super::cast::{POSTGRES_EPOCH_MS, convert};
use super::function::{Call, is_time_pattern};
use super::precision::{has_micros, narrowest, time_of_day, to_micros, to_millis, with_micros_of};
use super::{call, checked, constant_text, folded, int, is_temporal};
use crate::compile::call::function;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_values::expr::Operator::{Add, Divide, Subtract};
use leat_values::expr::function::{Eval, Parameter, Semantics, find, time_overload};
use leat_values::expr::time::{MICROS_PER_MS, Unit, is_microsecond};
use leat_values::expr::{CallContext, Expr, NumericType};
use leat_values::value::Type::{self, BigInt, Decimal, Double, Integer, TimeMicros, TimestampMicros};
use leat_values::value::Value;
use sqlparser::tokenizer::Location;

fn names_microsecond(unit: &TypedExpr) -> bool {
    matches!(&unit.expr, Expr::Literal(Value::String(name)) if is_microsecond(name))
}

/// A time without the nanoseconds that a conversion could still read from its source.
fn whole_micros(time: &TypedExpr, rules: DialectRules) -> TypedExpr {
    let expr = match time.data_type {
        _ if !rules.has_coercible_columns => time.expr.clone(),
        TimestampMicros => call("TIME_BUCKET_MICROS", [int(1), time.expr.clone(), int(0)]),
        TimeMicros => checked(Divide, time.expr.clone(), int(1)),
        _ => time.expr.clone(),
    };
    TypedExpr::new(expr, time.data_type.clone())
}

/// A number, which unlike the interval between the two times has no nanoseconds.
fn micros_between(from: Expr, to: Expr, rules: DialectRules) -> TypedExpr {
    let distance = checked(Subtract, to, from);
    TypedExpr::new(if rules.has_coercible_columns { checked(Divide, distance, int(1)) } else { distance }, BigInt)
}

/// Calls another function with the arguments of a call.
fn redirect(expr: Expr, name: &str) -> Expr {
    match (expr, time_overload(name)) {
        (Expr::Call(_, arguments, context), Some(function)) => Expr::Call(function, arguments, context),
        _ => unreachable!("the compiler redirects only calls, and only to existing overloads"),
    }
}

/// Compiles a call of a function whose overloads take times in milliseconds.
pub(in crate::compile) fn call_overload(
    name: &str,
    arguments: &[TypedExpr],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Option<TypedExpr>, Error> {
    let has_micro_time = arguments.iter().any(|it| it.data_type.is_micros());
    if !(has_micro_time || (rules.corrections.has_micros && arguments.iter().any(names_microsecond))) {
        return Ok(None);
    }
    let is_time = |it: &Parameter| {
        matches!(it, Parameter::Timestamp | Parameter::Temporal | Parameter::Instant | Parameter::Time)
    };
    let Some(overload) = find(name, Semantics::All).into_iter().find(|it| it.parameters.iter().any(is_time)) else {
        return Ok(None);
    };
    let micros = |time: &TypedExpr| convert(time.clone(), &TimestampMicros, rules, at, context);
    let in_millis = |arguments: &[TypedExpr]| {
        function(name, rules, arguments.iter().cloned().map(to_millis).collect(), at, context)
    };
    Ok(Some(match (overload.name(), arguments) {
        ("DATE_TRUNC", [unit, time]) | ("FLOOR" | "CEIL", [time, unit])
            if names_microsecond(unit) && is_temporal(&time.data_type) =>
        {
            whole_micros(time, rules)
        }
        ("TIMESTAMPDIFF", [unit, from, to]) if names_microsecond(unit) => {
            micros_between(micros(from)?, micros(to)?, rules)
        }
        ("TIMESTAMPADD" | "TIMESTAMPSUB" | "TIMEADD" | "TIMESUB", [unit, count, time]) if names_microsecond(unit) => {
            let to = if name.starts_with("TIMESTAMP") { TimestampMicros } else { TimeMicros };
            let op = if name.ends_with("ADD") { Add } else { Subtract };
            let sum = checked(
                op,
                convert(time.clone(), &to, rules, at, context)?,
                convert(count.clone(), &BigInt, rules, at, context)?,
            );
            TypedExpr::new(if to == TimeMicros { time_of_day(sum, &to) } else { sum }, to)
        }
        _ if !has_micro_time => return Ok(None),
        ("TIMESTAMPADD" | "TIMESTAMPSUB" | "TIMEADD" | "TIMESUB", [_, _, time]) | ("CONVERT_TZ", [time, ..]) => {
            with_micros_of(time, in_millis(arguments)?)
        }
        ("TIMESTAMPDIFF", [unit, from, to]) => {
            // Only whole units count, so the distance is truncated instead of its ends.
            let distance = checked(Divide, checked(Subtract, micros(to)?, micros(from)?), int(MICROS_PER_MS));
            let start = match constant_text(&unit.expr).as_deref().and_then(Unit::parse) {
                Some(Unit::Millis(_)) => int(0),
                _ => to_millis(TypedExpr::new(micros(from)?, TimestampMicros)).expr,
            };
            let [start, end] =
                [start.clone(), checked(Add, start, distance)].map(|ms| TypedExpr::new(ms, Type::Timestamp));
            in_millis(&[unit.clone(), start, end])?
        }
        ("CEIL", [time, unit]) => {
            let later = checked(Add, time.expr.clone(), int(MICROS_PER_MS - 1));
            in_millis(&[TypedExpr::new(later, time.data_type.clone()), unit.clone()])?
        }
        ("FORMAT_TIMESTAMP" | "FORMAT_TIME", [time, ..]) => {
            let mut text = in_millis(arguments)?;
            if let Expr::Call(_, arguments, context) = &mut text.expr
                && !matches!(context.as_deref(), Some(CallContext::Time(format)) if format.fraction_digits() <= 3)
            {
                arguments[0] = time.expr.clone();
                text.expr = redirect(text.expr, "FORMAT_MICROS");
            }
            text
        }
        // The others round down to a millisecond or a longer unit.
        _ => in_millis(arguments)?,
    }))
}

/// Compiles a call of one of the functions of [`super::function`], unless milliseconds are enough.
pub(super) fn call_by_types(it: &Call<'_>, types: &[Type]) -> Result<Option<TypedExpr>, Error> {
    let context = it.context;
    let raw = |index: usize| it.arguments[index].expr.clone();
    let micros = |index: usize| match types[index].in_millis() {
        Type::Time | Type::Interval => Ok(to_micros(it.arguments[index].clone()).expr),
        _ => it.argument(index, TimestampMicros),
    };
    let seconds = |index| it.argument(index, Double).map(|it| call("MULTIPLY_INTERVAL", [int(1_000_000), it]));
    let result = match (it.name, types) {
        ("EPOCH_US" | "MAKE_TIMESTAMP", [Integer | BigInt | Decimal(_, 0)]) => from_epoch(raw(0), 6, context),
        ("EPOCH_NS", [Integer | BigInt | Decimal(_, 0)]) => from_epoch(raw(0), 9, context),
        ("EPOCH_US" | "EPOCH_NS", [_]) => TypedExpr::new(call(it.name, [micros(0)?]), BigInt),
        ("EPOCH_MS", [Type::IntervalMicros]) => TypedExpr::new(checked(Divide, raw(0), int(MICROS_PER_MS)), BigInt),
        ("TO_TIMESTAMP_LTZ", [Integer | BigInt | Decimal(_, 0), Integer]) => match raw(1) {
            Expr::Literal(Value::Int(digits @ 4..=9)) => from_epoch(raw(0), digits, context),
            Expr::Literal(Value::Int(digits @ (0 | 3))) if matches!(types[0], Decimal(..)) => {
                to_millis(from_epoch(raw(0), digits, context))
            }
            _ => return Ok(None),
        },
        ("TO_TIMESTAMP", [Double | Decimal(_, 7..)]) if it.rules.has_postgres_times => {
            // PostgreSQL rounds the distance from its own epoch.
            let epoch = Expr::Literal(Value::Double((POSTGRES_EPOCH_MS / 1_000) as f64));
            let distance =
                Expr::Arithmetic(Subtract, NumericType::CheckedDouble, it.argument(0, Double)?.into(), epoch.into());
            let rounded = call("MULTIPLY_INTERVAL", [int(1_000_000), distance]);
            narrowest(from_epoch(checked(Add, rounded, int(POSTGRES_EPOCH_MS * MICROS_PER_MS)), 6, context))
        }
        ("TO_TIMESTAMP", [Double | Decimal(_, 4..)]) => narrowest(from_epoch(seconds(0)?, 6, context)),
        ("DATE_DIFF" | "DATEDIFF", [_, from, to]) if names_microsecond(&it.arguments[0]) => {
            let common = if from.is_time_of_day() || to.is_time_of_day() { TimeMicros } else { TimestampMicros };
            micros_between(it.argument(1, common.clone())?, it.argument(2, common)?, it.rules)
        }
        ("DATE_TRUNC", [_, time]) if names_microsecond(&it.arguments[0]) && is_temporal(time) => {
            whole_micros(&it.arguments[1], it.rules)
        }
        ("STRFTIME", [Type::String, TimestampMicros]) => {
            TypedExpr::new(call("STRFTIME_MICROS", [raw(1), it.pattern(0, true, false)?]), Type::String)
        }
        ("STRFTIME", [TimestampMicros | Type::String, Type::String]) if has_micros(&it.arguments[0], it.rules) => {
            TypedExpr::new(call("STRFTIME_MICROS", [micros(0)?, it.pattern(1, true, false)?]), Type::String)
        }
        ("TO_CHAR", [time, _]) if *time == TimestampMicros || (*time == TimeMicros && is_time_pattern(&raw(1))) => {
            TypedExpr::new(call("TO_CHAR_MICROS", [raw(0), it.pattern(1, false, false)?]), Type::String)
        }
        _ => return Ok(None),
    };
    Ok(Some(TypedExpr::new(folded(result.expr), result.data_type)))
}

/// Gives the result of `MAKE_TIME` or `MAKE_TIMESTAMP` the microseconds of its last argument.
pub(super) fn with_micros_of_seconds(it: &Call<'_>, time: TypedExpr) -> Result<TypedExpr, Error> {
    let last = it.arguments.len() - 1;
    if !matches!(it.arguments[last].data_type, Double | Decimal(_, 4..)) {
        return Ok(time);
    }
    let seconds = call("MULTIPLY_INTERVAL", [int(1_000_000), it.argument(last, Double)?]);
    Ok(narrowest(with_micros_of(&TypedExpr::new(seconds, Type::IntervalMicros), time)))
}

fn from_epoch(number: Expr, digits: i64, context: &CompileContext) -> TypedExpr {
    note_nanoseconds(digits > 6, context);
    TypedExpr::new(call("FROM_EPOCH", [number, int(digits)]), TimestampMicros)
}

pub(super) fn note_nanoseconds(has_nanoseconds: bool, context: &CompileContext) {
    if has_nanoseconds {
        context.note(Notice::new(Code::InexactValue, "A time has at most microseconds, so nanoseconds are dropped."));
    }
}

/// Keeps the microseconds that a call parses with a Java pattern. In ksqlDB and Flink, its type has
/// only milliseconds.
pub(in crate::compile) fn keep_parsed_micros(
    parsed: TypedExpr,
    rules: DialectRules,
    context: &CompileContext,
) -> TypedExpr {
    let (Expr::Call(function, arguments, _), Type::Timestamp | Type::Time) = (&parsed.expr, &parsed.data_type) else {
        return parsed;
    };
    let Eval::Time(index, _) = function.eval else { return parsed };
    let pattern = arguments.get(index).and_then(constant_text);
    let format = leat_values::expr::TimeFormat::with_zone_name(pattern.as_deref(), None, false);
    let digits = format.map_or(0, |format| format.fraction_digits());
    let name = function.name();
    if digits <= 3 || !rules.corrections.has_micros {
        return parsed;
    }
    if !rules.is_strict {
        let remedy = format!("cast ISO 8601 text to {}", parsed.data_type.in_micros());
        crate::compile::conventions::warn(&format!("{name} keeps only milliseconds"), &remedy, context);
        return parsed;
    }
    note_nanoseconds(digits > 6, context);
    let name = match name {
        "PARSE_TIME" => "PARSE_TIME_MICROS",
        "PARSE_TIMESTAMP" => "PARSE_TIMESTAMP_MICROS",
        _ => "TO_TIMESTAMP_MICROS",
    };
    TypedExpr::new(redirect(parsed.expr, name), parsed.data_type.in_micros())
}
