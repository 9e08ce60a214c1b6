//! Literals and arithmetic, with the result types of each dialect.

use super::coerce::{exact_literal_type, precision_and_scale, unpadded};
use super::context::CompileContext;
use super::postgresql;
use super::scope::TypedExpr;
use super::session::DialectRules;
use crate::notice::{Code, Notice};
use crate::sql::{Error, parse_type_name};
use leat_values::SqlState;
use leat_values::decimal::{Decimal, WIDE_SCALE, cap_precision};
use leat_values::expr::{Expr, NumericType, Operator, cast};
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

pub(super) fn literal(
    value: &ast::ValueWithSpan,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let (value, data_type) = match &value.value {
        ast::Value::Number(text, _) => match (text.parse::<i64>(), text.parse::<f64>()) {
            (Ok(int), _) if i32::try_from(int).is_ok() => (Value::Int(int), Type::Integer),
            (Ok(int), _) => (Value::Int(int), Type::BigInt),
            (_, Ok(double)) if double.is_finite() => match Decimal::parse(text) {
                // `1.5` is a DECIMAL; `15e-1` is a DOUBLE.
                Some(decimal) if rules.corrections.has_decimals && !text.contains(['e', 'E']) => {
                    (decimal.into(), exact_literal_type(decimal, false))
                }
                _ => (Value::Double(double), Type::Double),
            },
            _ => {
                return Err(Error::of(
                    SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                    value.span.start,
                    format!("{text} is out of range"),
                ));
            }
        },
        ast::Value::SingleQuotedString(text)
        | ast::Value::NationalStringLiteral(text)
        | ast::Value::UnicodeStringLiteral(text) => (Value::string(text), Type::String),
        ast::Value::EscapedStringLiteral(text)
        | ast::Value::DollarQuotedString(ast::DollarQuotedString { value: text, .. }) => {
            rules.corrections.require_extended_syntax("this form of a string", value.span.start)?;
            (Value::string(text), Type::String)
        }
        ast::Value::HexStringLiteral(text) => {
            let parse_byte = |offset: usize| {
                text.get(offset..offset + 2).and_then(|parse_byte| u8::from_str_radix(parse_byte, 16).ok())
            };
            match (0..text.len()).step_by(2).map(parse_byte).collect::<Option<Vec<u8>>>() {
                Some(bytes) => (Value::Bytes(bytes.into()), Type::Bytes),
                None => {
                    return Err(Error::at(value.span.start, format!("X'{text}' is not a valid sequence of hex bytes")));
                }
            }
        }
        ast::Value::Boolean(bool) => (Value::Bool(*bool), Type::Boolean),
        ast::Value::Placeholder(name) => return super::parameters::compile(name, value.span.start, context),
        ast::Value::Null => (Value::Null, Type::Null),
        other => return Err(Error::at(value.span.start, format!("unsupported literal '{other}'"))),
    };
    Ok(TypedExpr::new(Expr::Literal(value), data_type))
}

/// Compiles a typed literal such as `TIMESTAMP '2026-01-31 12:00:00'`.
pub(super) fn typed_string(
    literal: &ast::TypedString,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let at = literal.value.span.start;
    let type_name = parse_type_name(&literal.data_type.to_string(), at)?;
    if let Some(time) = super::time::typed_literal(literal, &type_name.data_type, rules, context)? {
        return Ok(super::logical::cast(time, &type_name, false, rules));
    }
    let value = literal.value.value.clone().into_string().unwrap_or_default();
    let data_type = super::strict::cast_target(&super::call::value(&value), &type_name, rules, context);
    let value =
        cast(&Value::string(&value), &Type::String, &data_type).map_err(|error| Error::evaluating(at, error))?;
    Ok(super::logical::cast(TypedExpr::new(Expr::Literal(value), data_type), &type_name, false, rules))
}

pub(super) fn numeric_type(data_type: &Type, rules: DialectRules) -> Option<NumericType> {
    Some(match data_type {
        Type::Integer if !rules.corrections.has_java_integers || rules.is_strict => NumericType::Integer,
        Type::Integer => NumericType::Int32,
        Type::BigInt if rules.corrections.has_java_integers && !rules.is_strict => NumericType::Int64,
        Type::BigInt | Type::Interval | Type::IntervalMicros | Type::Timestamp => NumericType::BigInt,
        Type::Decimal(precision, scale) if rules.is_strict => NumericType::CheckedDecimal(*precision, *scale),
        Type::Decimal(precision, scale) => NumericType::Decimal(*precision, *scale),
        Type::Double if rules.is_strict => NumericType::CheckedDouble,
        Type::Double => NumericType::Double,
        _ => return None,
    })
}

/// Whether a type supports arithmetic.
pub(super) fn is_number(data_type: &Type) -> bool {
    matches!(data_type, Type::Double | Type::Interval | Type::IntervalMicros | Type::Timestamp)
        || precision_and_scale(data_type).is_some()
}

/// Compiles `-x` for a number. A literal is negated at compile time.
pub(super) fn negate(TypedExpr { expr, data_type }: TypedExpr, rules: DialectRules) -> TypedExpr {
    let Expr::Literal(value) = &expr else {
        let numeric = numeric_type(&data_type, rules).unwrap_or(NumericType::Double);
        return TypedExpr::new(Expr::Negate(numeric, expr.into()), data_type);
    };
    let (value, data_type) = match value {
        Value::Double(double) => (Value::Double(-double), data_type),
        _ => match value.as_decimal().map(Decimal::negated) {
            // The minimum values of INT and BIGINT have no positive counterpart.
            Some(min) if min.scale() == 0 && min.unscaled() == i64::MIN.into() => (Value::Int(i64::MIN), Type::BigInt),
            Some(min) if rules.corrections.has_java_integers && *value == Value::Int(1 << 31) => {
                (Value::Int(min.unscaled() as i64), Type::Integer)
            }
            Some(decimal) if matches!(data_type, Type::Decimal(..)) => (decimal.into(), data_type),
            Some(int) if rules.is_strict && matches!(data_type, Type::Integer | Type::BigInt) => {
                return integer_constant(int, data_type);
            }
            Some(int) => (Value::Int(int.unscaled() as i64), data_type),
            None => (Value::Null, data_type),
        },
    };
    TypedExpr::new(Expr::Literal(value), data_type)
}

/// An integer with this type, or with a wider one if it needs that.
fn integer_constant(int: Decimal, data_type: Type) -> TypedExpr {
    let value = i64::try_from(int.unscaled()).map_or_else(|_| Value::from(int), Value::Int);
    let needed = exact_literal_type(int, true);
    TypedExpr::new(Expr::Literal(value), if needed == Type::Integer { data_type } else { needed })
}

/// The exact result of an operation on two integer constants, if it does not fit its type.
fn widened_constant(op: Operator, operands: [&Expr; 2], data_type: &Type) -> Option<TypedExpr> {
    if !matches!(data_type, Type::Integer | Type::BigInt) || !operands.iter().all(|it| it.is_constant()) {
        return None;
    }
    let [left, right] = operands.map(|operand| operand.eval(&[]).ok()?.as_int().map(i128::from));
    let result = match op {
        Operator::Add => left? + right?,
        Operator::Subtract => left? - right?,
        Operator::Multiply => left? * right?,
        Operator::Divide | Operator::Modulo => return None,
    };
    Some(integer_constant(Decimal::new(result, 0)?, data_type.clone())).filter(|it| it.data_type != *data_type)
}

pub(super) fn arithmetic(
    op: Operator,
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    if postgresql::applies(rules, [&left, &right]) {
        return postgresql::arithmetic(op, left, right, rules, at, context);
    }
    let is_additive = matches!(op, Operator::Add | Operator::Subtract);
    let is_standard_quotient = op == Operator::Divide && rules.quotient_is_double;
    let data_type = match (&left.data_type, &right.data_type) {
        (Type::Timestamp, Type::Interval) if is_additive => Type::Timestamp,
        // A sum has the logical type of its left operand.
        (Type::Interval, Type::Timestamp) if op == Operator::Add && rules.corrections.has_logical_types => {
            return arithmetic(op, right, left, rules, at, context);
        }
        (Type::Interval, Type::Timestamp) if op == Operator::Add => Type::Timestamp,
        (Type::BigInt, Type::Interval) if is_additive => Type::BigInt,
        (Type::Interval, Type::Interval) if is_additive => Type::Interval,
        (Type::Interval, Type::Integer | Type::BigInt) if op == Operator::Multiply => Type::Interval,
        (Type::Null, Type::Null) if rules.corrections.has_null_arithmetic => Type::Null,
        (Type::Null, data_type) | (data_type, Type::Null) if numeric_type(data_type, rules).is_some() => {
            data_type.clone()
        }
        // Whether an inferred column is an integer depends on the sample, so a quotient must not.
        (a, b) if is_standard_quotient && precision_and_scale(a).and(precision_and_scale(b)).is_some() => Type::Double,
        (Type::Integer, Type::Integer) => Type::Integer,
        (Type::Integer | Type::BigInt, Type::Integer | Type::BigInt) => Type::BigInt,
        (Type::Double, Type::Double) => Type::Double,
        (Type::Double, exact) | (exact, Type::Double) if precision_and_scale(exact).is_some() => Type::Double,
        (a, b) => match decimal_result_type(op, a, b, rules, context) {
            Some(data_type) => data_type,
            None => {
                return Err(Error::of(
                    SqlState::UNDEFINED_FUNCTION,
                    at,
                    format!("arithmetic is not defined for {a} and {b}"),
                )
                .expected("numbers"));
            }
        },
    };
    if rules.widens_constants
        && let Some(constant) = widened_constant(op, [&left.expr, &right.expr], &data_type)
    {
        return Ok(constant);
    }
    let numeric = numeric_type(&data_type, rules).unwrap_or(NumericType::Double);
    let can_fail = matches!(op, Operator::Divide | Operator::Modulo)
        || matches!(numeric, NumericType::Double | NumericType::CheckedDouble);
    let typed = TypedExpr::new(Expr::Arithmetic(op, numeric, left.expr.into(), right.expr.into()), data_type);
    // The operators of a chain are not compiled as expressions of their own.
    super::conventions::check_overflow(&typed.expr, rules, context);
    Ok(if rules.errors_are_null && can_fail { or_null(typed) } else { typed })
}

/// The precision and scale that an operation on two exact numbers needs.
fn result_digits(op: Operator, left: &Type, right: &Type) -> Option<(u8, u8)> {
    let (left_precision, left_scale) = precision_and_scale(left)?;
    let (right_precision, right_scale) = precision_and_scale(right)?;
    let max_scale = left_scale.max(right_scale);
    Some(match op {
        Operator::Add | Operator::Subtract => {
            (max_scale + (left_precision - left_scale).max(right_precision - right_scale) + 1, max_scale)
        }
        Operator::Multiply => (left_precision + right_precision + 1, left_scale + right_scale),
        Operator::Divide => {
            let scale = (left_scale + right_precision + 1).max(6);
            (left_precision - left_scale + right_scale + scale, scale)
        }
        Operator::Modulo => ((left_precision - left_scale).min(right_precision - right_scale) + max_scale, max_scale),
    })
}

/// The result type of an operation; `None` unless both operands are exact numbers.
fn decimal_result_type(
    op: Operator,
    left: &Type,
    right: &Type,
    rules: DialectRules,
    context: &CompileContext,
) -> Option<Type> {
    let (precision, scale) = result_digits(op, left, right)?;
    let (precision, capped_scale) = cap_precision(precision, scale);
    if !rules.is_strict {
        return Some(Type::Decimal(precision, capped_scale));
    }
    let max_scale = precision_and_scale(left)?.1.max(precision_and_scale(right)?.1);
    // A lack of integer digits is an error, but a rounded fraction would go unnoticed.
    let kept_scale = capped_scale.max(scale.min(WIDE_SCALE.max(max_scale)));
    if op == Operator::Multiply && kept_scale < scale {
        context.note(Notice::new(
            Code::InexactValue,
            format!(
                "A product of decimals is rounded from {scale} to {kept_scale} places: cast its factors to a smaller \
                 DECIMAL(p, s)."
            ),
        ));
    }
    let (shown_precision, shown_scale) = result_digits(op, &unpadded(left), &unpadded(right))?;
    let (_, min_scale) = cap_precision(shown_precision, shown_scale);
    Some(if min_scale < kept_scale {
        Type::padded_decimal(min_scale, kept_scale)
    } else {
        Type::Decimal(precision, kept_scale)
    })
}

/// Wraps an expression so that it yields null instead of failing, as functions and operators do in
/// ksqlDB.
pub(super) fn or_null(typed: TypedExpr) -> TypedExpr {
    match typed.expr {
        Expr::Column(_) | Expr::Literal(_) | Expr::Coalesce(_) | Expr::Case(..) => typed,
        _ => TypedExpr::new(Expr::OrNull(typed.expr.into()), typed.data_type),
    }
}
