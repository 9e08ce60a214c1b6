//! Expressions over dates, times and intervals, in the editions with `has_time_expressions`.
//!
//! Each entry point returns `None` for what it leaves to the general compiler: other types, and the
//! forms that earlier releases had, whose results stay.

mod arithmetic;
mod cast;
mod clock;
mod field;
mod function;
mod interval;
mod java_pattern;
mod make_interval;
mod micros;
mod overlaps;
mod parse;
mod precision;
mod session_zone;
mod zone;
mod zoned_call;

pub(super) use arithmetic::{add_months, operator};
pub(super) use cast::{
    align_difference, align_literals, align_operands, cast, convert, displayed, interval_as_text, round_literal,
    round_to, typed_literal,
};
pub(super) use clock::{CLOCK, CLOCK_USAGE, clock_comparisons, current_time, is_clock_call, selects_clock};
pub(super) use function::compile_call;
pub(super) use interval::{
    compare_with_months, has_interval_parts, interval_text, interval_value, is_month_interval, is_unit_or_months,
    literal_ms, rounded_literal,
};
pub(super) use java_pattern::check_patterns;
pub(super) use micros::{call_overload, keep_parsed_micros};
pub(super) use overlaps::overlaps;
pub(super) use parse::tolerate_mismatch;
pub(super) use precision::{
    cast_target, has_micros, micros_operand, narrowest, note_dropped_digits, note_session_precision, to_micros,
    to_millis,
};
pub(super) use session_zone::{
    add_days, counts_days, from_wall_clock, is_instant, note_utc_periods, to_instant, to_local, wall_clock, with_zone,
    zone_name,
};
pub(super) use zone::{reads_zoned_time, selects_zoned_time};
pub(super) use zoned_call::localize_arguments;

use super::scope::TypedExpr;
use crate::sql::Error;
use leat_values::expr::function::time_overload;
use leat_values::expr::{CastRules, Expr, NumericType, Operator};
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

pub(super) fn is_temporal(data_type: &Type) -> bool {
    matches!(data_type, Type::Timestamp | Type::Date | Type::Time | Type::Interval) || data_type.is_micros()
}

/// A timestamp as JSON Schema encodes it.
pub(super) fn iso_text(timestamp: &TypedExpr) -> Expr {
    call("STRFTIME_MICROS", [to_micros(timestamp.clone()).expr, text("%Y-%m-%dT%H:%M:%S.%fZ")])
}

/// The milliseconds of a `DOUBLE` that counts days.
pub(super) fn days_to_millis(days: Expr) -> Expr {
    call("MULTIPLY_INTERVAL", [int(leat_values::expr::time::DAY_MS), days])
}

/// The interval for a double that counts its unit, rounded like the quotient of an interval.
pub(super) fn rounded_interval(count: Expr) -> Expr {
    call("MULTIPLY_INTERVAL", [int(1), count])
}

/// Marks an interval as one that counts days, like a difference of timestamps.
pub(super) fn justified(interval: Expr) -> Expr {
    call("JUSTIFY_HOURS", [interval])
}

fn call<const N: usize>(name: &str, arguments: [Expr; N]) -> Expr {
    Expr::Call(time_overload(name).expect("the compiler names only existing overloads"), arguments.into(), None)
}

fn int(value: i64) -> Expr {
    Expr::Literal(Value::Int(value))
}

fn text(value: &str) -> Expr {
    Expr::Literal(Value::string(value))
}

/// Arithmetic on the integers that represent times. Overflow is an error in every dialect.
fn checked(op: Operator, left: Expr, right: Expr) -> Expr {
    folded(Expr::Arithmetic(op, NumericType::BigInt, left.into(), right.into()))
}

fn converted(operand: Expr, from: Type, to: Type) -> TypedExpr {
    let cast = Expr::Cast { operand: operand.into(), from, to: to.clone(), lenient: false, casts: CastRules::V1 };
    TypedExpr::new(folded(cast), to)
}

/// Evaluates a constant. One that fails is kept, since its branch may never be taken.
fn folded(expr: Expr) -> Expr {
    let value = if expr.is_constant() { expr.eval(&[]).ok().map(std::borrow::Cow::into_owned) } else { None };
    value.map_or(expr, Expr::Literal)
}

fn constant_text(expr: &Expr) -> Option<String> {
    if expr.is_constant() { expr.eval(&[]).ok()?.as_str().map(str::to_owned) } else { None }
}

/// Evaluates a constant that is invalid wherever it stands.
fn evaluated(expr: &Expr, at: Location) -> Result<Expr, Error> {
    expr.eval(&[]).map(|value| Expr::Literal(value.into_owned())).map_err(|error| Error::evaluating(at, error))
}
