//! Notices for the conventions of the standard dialect that neither PostgreSQL nor DuckDB has. A
//! statement gets one only if the convention can change its result.

use super::catalog::Dialect;
use super::context::CompileContext;
use super::postgresql;
use super::scope::TypedExpr;
use super::session::DialectRules;
use crate::notice::{Code, Notice};
use leat_values::decimal::Decimal;
use leat_values::expr::{Expr, Operator};
use leat_values::overflow;
use leat_values::value::{Type, Value};

fn note(convention: &str, remedy: &str, context: &CompileContext) {
    context.note(Notice::new(Code::Semantics, format!("Unlike in PostgreSQL and DuckDB, {convention}: {remedy}.")));
}

/// Warns of a convention of ksqlDB or Flink that is rarely what a statement means.
pub(super) fn warn(convention: &str, remedy: &str, context: &CompileContext) {
    context.note(Notice::warning(
        Code::Semantics,
        format!("in this dialect, {convention}: {remedy}, or SET 'dialect' = 'standard'."),
    ));
}

const USE_POSTGRES: &str = "SET 'dialect' = 'postgresql' changes that";

/// Checks the call of a scalar function, by its canonical name.
pub(super) fn check_call(name: &str, arguments: &[TypedExpr], rules: DialectRules, context: &CompileContext) {
    if !rules.notes_conventions {
        return;
    }
    if matches!(name, "CONCAT" | "||") {
        arguments.iter().for_each(|argument| check_cast(argument, &Type::String, rules, context));
    }
    let has_null = || arguments.iter().any(|argument| can_be_null(&argument.expr));
    match (name, arguments) {
        ("LOG", [_]) => note("LOG(x) is the natural logarithm", "write LN(x) or LOG10(x)", context),
        ("CONCAT", [first, ..]) if first.data_type != Type::Bytes && has_null() => {
            note("CONCAT is null if any argument is null", "CONCAT_WS('', ...) skips nulls", context);
        }
        ("GREATEST" | "LEAST", [_, _, ..]) if has_null() => {
            note("GREATEST and LEAST are null if any argument is null", USE_POSTGRES, context);
        }
        ("LEFT" | "RIGHT", [_, length]) if minimum(&length.expr) < Some(0) => {
            note("LEFT and RIGHT are empty for a negative length", USE_POSTGRES, context);
        }
        ("SUBSTRING", [_, from, _]) if minimum(&from.expr) < Some(1) && !is_negative(&from.expr) => {
            note("SUBSTRING takes position 0 for 1", USE_POSTGRES, context);
        }
        ("SUBSTRING", [_, from]) if minimum(&from.expr) < Some(-1) => {
            note("SUBSTRING is empty if a negative position is before the start", "RIGHT(text, n) is not", context);
        }
        ("REGEXP_REPLACE", [_, pattern, replacement]) => check_replacement(&pattern.expr, &replacement.expr, context),
        ("ENCODE", [_, from, to]) if !is_lossless_encoding(&from.expr, &to.expr) => {
            note("ENCODE(text, from, to) replaces invalid characters", "TO_BYTES and FROM_BYTES fail", context)
        }
        ("ARRAY_POSITION", _) => {
            note("ARRAY_POSITION is 0 for a missing element", "NULLIF(..., 0) makes it null", context)
        }
        ("ARRAY_CONCAT", _) if has_null() => note("ARRAY_CONCAT is null if any array is null", "use COALESCE", context),
        ("ARRAY_APPEND" | "ARRAY_PREPEND", [array, _]) if can_be_null(&array.expr) => {
            note("ARRAY_APPEND and ARRAY_PREPEND are null for a null array", "use COALESCE", context);
        }
        ("ARRAY_SORT", [_]) => note("ARRAY_SORT puts nulls first", "ARRAY_SORT(array, 'ASC') puts them last", context),
        ("GENERATE_SERIES", [from, to]) if !from.expr.is_constant() || minimum(&to.expr) < minimum(&from.expr) => {
            note("GENERATE_SERIES counts down if its end is below its start", "give it a step", context);
        }
        _ => {}
    }
}

/// Checks a call by its name as written, for functions that the compiler also calls by itself.
pub(super) fn check_name(name: &str, call: &sqlparser::ast::Function, rules: DialectRules, context: &CompileContext) {
    match name {
        _ if !rules.notes_conventions => {}
        "DAYOFWEEK" => note("DAYOFWEEK is 1 for Sunday", "EXTRACT(DOW FROM time) is 0", context),
        "FIRST_VALUE" | "LAST_VALUE"
            if call.null_treatment.is_none() && !call.args.to_string().ends_with(" NULLS)") =>
        {
            note("FIRST_VALUE and LAST_VALUE skip nulls", "write RESPECT NULLS or IGNORE NULLS", context);
        }
        _ => {}
    }
}

/// A constant is computed before the statement runs, where nothing counts overflows.
pub(super) fn check_overflow(expr: &Expr, rules: DialectRules, context: &CompileContext) {
    if !matches!(rules.dialect, Dialect::Ksql | Dialect::Flink) || matches!(expr, Expr::Literal(_)) {
        return;
    }
    let (_, overflows) = overflow::watch(|| postgresql::small_constant(expr));
    for (has_occurred, effect) in [(overflows.has_wrapped, "wraps around"), (overflows.has_null, "becomes null")] {
        if has_occurred {
            warn(&format!("a constant overflows its type and {effect}"), "use a wider type", context);
        }
    }
}

pub(super) fn check_cast(value: &TypedExpr, to: &Type, rules: DialectRules, context: &CompileContext) {
    match (&value.data_type, to) {
        _ if !rules.notes_conventions => {}
        (Type::Double | Type::Decimal(_, 1..) | Type::String, Type::Integer | Type::BigInt)
            if can_round_up(&value.expr) =>
        {
            note("a cast to an integer truncates a fraction", "apply ROUND or TRUNC to the number first", context);
        }
        (Type::Boolean, Type::String) => note("a boolean becomes 'TRUE' or 'FALSE' as text", "apply LOWER", context),
        (Type::Timestamp | Type::TimestampMicros, Type::String) => {
            note("a timestamp always has its milliseconds as text", "FORMAT_TIMESTAMP takes a pattern", context);
        }
        (Type::Double, Type::String) if text(value, rules).is_none_or(|text| text.contains('E')) => {
            note(
                "a DOUBLE from 10^7 or below 0.001 becomes text like 1.0E7",
                "cast it to DECIMAL(p, s) first",
                context,
            );
        }
        _ => {}
    }
}

/// Checks the operand and the values of `IN`.
pub(super) fn check_in(operands: &[TypedExpr], rules: DialectRules, context: &CompileContext) {
    let is_text = operands.first().is_some_and(|operand| operand.data_type == Type::String);
    if rules.notes_conventions && is_text && operands.iter().any(|it| super::number::is_number(&it.data_type)) {
        note("IN compares text with numbers as text, so '01' is not 1", "quote the numbers, or CAST the text", context);
    }
}

fn check_replacement(pattern: &Expr, replacement: &Expr, context: &CompileContext) {
    let holds = |expr: &Expr, test: fn(&str) -> bool| constant(expr).is_some_and(|it| it.as_str().is_none_or(test));
    if !holds(replacement, |text| !text.contains('\\')) {
        note("REGEXP_REPLACE inserts \\1 literally, and replaces every match", USE_POSTGRES, context);
    } else if !holds(pattern, |text| text.starts_with('^') && !text.contains('|')) {
        note("REGEXP_REPLACE replaces every match, not only the first", USE_POSTGRES, context);
    }
}

/// Whether `ENCODE` has no characters to replace, whatever its text is.
fn is_lossless_encoding(from: &Expr, to: &Expr) -> bool {
    let name = |expr: &Expr| constant(expr)?.as_str().map(str::to_ascii_lowercase);
    matches!((name(from).as_deref(), name(to).as_deref()), (Some("utf8" | "hex" | "base64"), Some("hex" | "base64")))
}

fn constant(expr: &Expr) -> Option<Value> {
    Some(expr.is_constant().then(|| expr.eval(&[]))?.ok()?.into_owned())
}

fn text(value: &TypedExpr, rules: DialectRules) -> Option<String> {
    Some(rules.casts.text(&constant(&value.expr)?, &value.data_type))
}

fn is_negative(expr: &Expr) -> bool {
    matches!(constant(expr), Some(Value::Int(..0)))
}

fn can_be_null(expr: &Expr) -> bool {
    match expr {
        Expr::Coalesce(values) => values.iter().all(can_be_null),
        Expr::Case(branches, otherwise) => can_be_null(otherwise) || branches.iter().any(|(_, it)| can_be_null(it)),
        Expr::Cast { operand, lenient: false, .. } => can_be_null(operand),
        Expr::Array(_) => false,
        _ => constant(expr).is_none_or(|value| value.is_null()),
    }
}

/// Whether rounding a number can give another integer than truncating it.
fn can_round_up(expr: &Expr) -> bool {
    match (constant(expr), expr) {
        (Some(Value::String(text)), _) => Decimal::parse(text.trim()).is_some_and(|number| number.scale() > 0),
        (Some(number), _) => number.as_double().is_some_and(|number| number.fract().abs() >= 0.5),
        (None, Expr::Call(function, arguments, _)) => {
            !matches!(function.name(), "ROUND" | "TRUNC" | "CEIL" | "FLOOR" | "SIGN")
                || arguments.get(1).is_some_and(|places| !matches!(constant(places), Some(Value::Int(..=0))))
        }
        _ => true,
    }
}

/// A lower bound of an integer, if one is known.
fn minimum(expr: &Expr) -> Option<i64> {
    match expr {
        Expr::Arithmetic(Operator::Add, _, left, right) => minimum(left)?.checked_add(minimum(right)?),
        _ if expr.is_constant() => constant(expr)?.as_int(),
        Expr::Call(function, arguments, _) => match function.name() {
            "CHAR_LENGTH" | "POSITION" | "INSTR" | "CARDINALITY" | "ABS" => Some(0),
            "GREATEST" => arguments.iter().filter_map(minimum).max(),
            _ => None,
        },
        _ => None,
    }
}
