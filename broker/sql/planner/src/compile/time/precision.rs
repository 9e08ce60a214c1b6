//! Conversions between milliseconds and microseconds.
//!
//! Coercion only ever adds digits. So whatever expects milliseconds refuses microseconds, unless it
//! gets them through [`to_millis`].

use super::{call, converted, folded, is_temporal};
use crate::compile::Dialect;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::notice::{Code, Notice};
use leat_values::expr::Expr;
use leat_values::expr::time::{Interval, MICROS_PER_MS, fraction_digits};
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// The millisecond that contains a time. Other values stay as they are.
pub(in crate::compile) fn to_millis(time: TypedExpr) -> TypedExpr {
    let to = time.data_type.in_millis();
    if time.data_type.is_micros() { converted(time.expr, time.data_type, to) } else { time }
}

/// Like [`to_millis`], where the dropped digits can change the result of `operation`.
pub(super) fn to_millis_for(operation: &str, time: TypedExpr, context: &CompileContext) -> TypedExpr {
    if time.data_type.is_micros() {
        context.note(Notice::warning(
            Code::InexactValue,
            format!("{operation} has only milliseconds, so it drops the microseconds."),
        ));
    }
    to_millis(time)
}

/// A time with microseconds. Other values stay as they are.
pub(in crate::compile) fn to_micros(time: TypedExpr) -> TypedExpr {
    let to = time.data_type.in_micros();
    if to == time.data_type { time } else { converted(time.expr, time.data_type, to) }
}

/// The timestamp that [`to_millis`] has turned into this expression.
pub(in crate::compile) fn micros_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast { operand, from: Type::TimestampMicros, to: Type::Timestamp, .. } => Some(operand),
        _ => None,
    }
}

/// Gives the microseconds of `original` to a time that is whole milliseconds away from it.
pub(super) fn with_micros_of(original: &TypedExpr, shifted: TypedExpr) -> TypedExpr {
    if !original.data_type.is_micros() {
        return shifted;
    }
    TypedExpr::new(folded(call("WITH_MICROS", [shifted.expr, original.expr.clone()])), shifted.data_type.in_micros())
}

/// A constant has microseconds only if it needs them.
pub(in crate::compile) fn narrowest(time: TypedExpr) -> TypedExpr {
    let time = TypedExpr::new(folded(time.expr), time.data_type);
    if matches!(time.expr, Expr::Literal(Value::Int(micros)) if micros % MICROS_PER_MS == 0) {
        to_millis(time)
    } else {
        time
    }
}

/// Calls a function, or its counterpart for a type with microseconds.
pub(super) fn call_for<const N: usize>(data_type: &Type, name: &str, arguments: [Expr; N]) -> Expr {
    if data_type.is_micros() { call(&format!("{name}_MICROS"), arguments) } else { call(name, arguments) }
}

/// The rest of a timestamp or an interval after its whole days, in the unit of its type.
pub(super) fn time_of_day(time: Expr, data_type: &Type) -> Expr {
    match data_type.is_micros() {
        true => converted(time, Type::TimestampMicros, Type::TimeMicros).expr,
        false => call("TIME_OF_DAY", [time]),
    }
}

pub(super) fn is_finer_than_millis(text: &str) -> bool {
    Interval::parse(text).is_some_and(|it| it.micros != 0)
        || (text.contains(':') && fraction_digits(text.as_bytes()) > 3)
}

/// Whether a value, which is taken as a time, has microseconds. ksqlDB's strings never have any.
pub(in crate::compile) fn has_micros(value: &TypedExpr, rules: DialectRules) -> bool {
    match &value.expr {
        Expr::Literal(Value::String(text)) => {
            rules.corrections.has_micros && rules.dialect != Dialect::Ksql && is_finer_than_millis(text)
        }
        _ => value.data_type.is_micros(),
    }
}

/// The `p` of `TIMESTAMP(p)` or `TIME(p)`.
pub(super) fn written_precision(name: &ast::DataType) -> Option<u32> {
    name.to_string().split(['(', ')']).nth(1)?.trim().parse().ok()
}

/// The type of a cast. A time type without a precision gets that of the operand.
pub(in crate::compile) fn cast_target(
    operand: &TypedExpr,
    name: &ast::DataType,
    to: Type,
    rules: DialectRules,
    context: &CompileContext,
) -> Type {
    if !is_temporal(&to) || written_precision(name).is_some() || rules.dialect == Dialect::Ksql {
        return to;
    }
    let is_any_text = operand.data_type == Type::String && !matches!(operand.expr, Expr::Literal(_));
    if has_micros(operand, rules) || (is_any_text && rules.has_postgres_times) {
        return to.in_micros();
    }
    if is_any_text && rules.notes_conventions && matches!(to, Type::Timestamp | Type::Time) {
        context.note(Notice::new(
            Code::Semantics,
            format!(
                "Unlike in PostgreSQL and DuckDB, a cast of text to {to} keeps only milliseconds: write {to}(6) or \
                 {to}(3)."
            ),
        ));
    }
    to.in_millis()
}

/// Warns of a literal that has more digits than its type.
pub(in crate::compile) fn note_dropped_digits(text: &str, to: &Type, context: &CompileContext) {
    let (digits, unit) = match to {
        Type::Timestamp | Type::Time => (3, "milliseconds"),
        Type::TimestampMicros | Type::TimeMicros => (6, "microseconds"),
        _ => return,
    };
    if fraction_digits(text.as_bytes()) > digits {
        context.note(Notice::warning(
            Code::InexactValue,
            format!("a {to} has {unit}, so the further digits of a literal are dropped."),
        ));
    }
}

/// Warns of a window whose bounds are the times of its rows.
pub(in crate::compile) fn note_session_precision(context: &CompileContext) {
    context.note(Notice::warning(
        Code::InexactValue,
        "event time has only milliseconds, so the gaps and bounds of sessions drop microseconds.",
    ));
}
