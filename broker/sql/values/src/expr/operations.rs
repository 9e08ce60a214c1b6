//! The operations of expressions on values, which every evaluator shares.

use std::cmp::Ordering;

use super::{EvalError, NumericType, Operator};
use crate::value::Value;
use crate::{SqlState, overflow};

/// Compares two values of one type as SQL does: unknown if either is null; 0.0 and -0.0 are equal.
pub fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) => None,
        (Value::Double(a), Value::Double(b)) => a.partial_cmp(b),
        (a, b) => Some(a.cmp(b)),
    }
}

/// An integer with the order of a double, in which both zeros are equal and NaN is the greatest.
#[inline]
pub fn ordinal(double: f64) -> i64 {
    let magnitude = if double.is_nan() { i64::MAX } else { double.abs().to_bits().cast_signed() };
    if double < 0.0 { -magnitude } else { magnitude }
}

/// `BETWEEN`, given how the value compares with the lower and with the upper bound.
#[inline]
pub fn is_between(to_low: Option<Ordering>, to_high: Option<Ordering>) -> Option<bool> {
    match (to_low, to_high) {
        (Some(Ordering::Less), _) | (_, Some(Ordering::Greater)) => Some(false),
        (Some(_), Some(_)) => Some(true),
        _ => None,
    }
}

/// A struct's field.
pub fn field(value: &Value, index: usize) -> Option<&Value> {
    let Value::Struct(fields) = value else { return None };
    fields.get(index)
}

/// An element by its 1-based position; a negative position counts from the end.
pub fn element(value: &Value, position: i64) -> Option<&Value> {
    let Value::Array(values) = value else { return None };
    values.get(element_index(values.len(), position)?)
}

/// The index that [`element`] takes from an array of `count` elements.
pub fn element_index(count: usize, position: i64) -> Option<usize> {
    let index = if position < 0 { i64::try_from(count).ok()?.checked_add(position)? } else { position - 1 };
    usize::try_from(index).ok().filter(|index| *index < count)
}

/// A map's value for `key`.
pub fn entry<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    let Value::Map(entries) = value else { return None };
    entries.binary_search_by(|(name, _)| name.as_ref().cmp(key)).ok().map(|at| &entries[at].1)
}

/// `-x`.
///
/// # Errors
/// Fails on overflow.
pub fn negate(numeric_type: NumericType, operand: &Value) -> Result<Value, EvalError> {
    match operand {
        Value::Double(double) => Ok(Value::Double(-double)),
        Value::Decimal(..) => Ok(operand.as_decimal().map_or(Value::Null, |decimal| decimal.negated().into())),
        Value::Int(_) => arithmetic(Operator::Subtract, numeric_type, &Value::Int(0), operand),
        _ => Ok(Value::Null),
    }
}

/// `x + y` and the like; null if an operand is null.
///
/// # Errors
/// Fails on overflow, unless the type wraps around, and on division by zero.
pub fn arithmetic(op: Operator, numeric_type: NumericType, left: &Value, right: &Value) -> Result<Value, EvalError> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
        (Value::Int(a), Value::Int(b)) if let Some(result) = integer_arithmetic(op, numeric_type, *a, *b) => {
            result.map(Value::Int)
        }
        (a, b) if let NumericType::Decimal(precision, scale) = numeric_type => {
            decimal_arithmetic(op, a, b, precision, scale).map(|it| if it.is_null() { overflow::null() } else { it })
        }
        (a, b) if let NumericType::CheckedDecimal(precision, scale) = numeric_type => {
            match decimal_arithmetic(op, a, b, precision, scale)? {
                Value::Null if let Some((a, b)) = a.as_decimal().zip(b.as_decimal()) => Err(overflow_error(op, &a, &b)),
                result => Ok(result),
            }
        }
        (a, b) => match (a.as_double(), b.as_double()) {
            (Some(a), Some(b)) => double_arithmetic(op, numeric_type, a, b).map(Value::Double),
            _ => Ok(Value::Null),
        },
    }
}

/// [`arithmetic`] on integers; `None` if the type is not an integer type.
#[inline]
pub fn integer_arithmetic(op: Operator, numeric_type: NumericType, a: i64, b: i64) -> Option<Result<i64, EvalError>> {
    Some(match numeric_type {
        NumericType::BigInt => checked_arithmetic(op, a, b),
        NumericType::Integer => checked_arithmetic(op, a, b).and_then(|result| match i32::try_from(result) {
            Ok(_) => Ok(result),
            Err(_) => Err(overflow_error(op, &a, &b)),
        }),
        NumericType::Int64 => wrapping_arithmetic(op, a, b),
        NumericType::Int32 => wrapping_arithmetic(op, a, b).map(|result| match i32::try_from(result) {
            Ok(_) => result,
            Err(_) => overflow::wrapped((result as i32).into()),
        }),
        _ => return None,
    })
}

/// Computes the result as a `DECIMAL(precision, scale)`; null on overflow.
fn decimal_arithmetic(op: Operator, a: &Value, b: &Value, precision: u8, scale: u8) -> Result<Value, EvalError> {
    let (Some(a), Some(b)) = (a.as_decimal(), b.as_decimal()) else { return Ok(Value::Null) };
    let result = match op {
        Operator::Add => a.plus(b, scale),
        Operator::Subtract => a.plus(b.negated(), scale),
        Operator::Multiply => a.times(b, scale),
        Operator::Divide | Operator::Modulo if b.signum() == 0 => {
            return Err(EvalError::of(SqlState::DIVISION_BY_ZERO, format!("{a} is divided by zero")));
        }
        Operator::Divide => a.divided(b, scale),
        Operator::Modulo => a.modulo(b),
    };
    Ok(result.and_then(|result| result.fit(precision, scale)).map_or(Value::Null, Value::from))
}

fn wrapping_arithmetic(op: Operator, a: i64, b: i64) -> Result<i64, EvalError> {
    let (result, has_wrapped) = match op {
        Operator::Add => a.overflowing_add(b),
        Operator::Subtract => a.overflowing_sub(b),
        Operator::Multiply => a.overflowing_mul(b),
        Operator::Divide | Operator::Modulo if b == 0 => {
            return Err(EvalError::of(SqlState::DIVISION_BY_ZERO, format!("{a} is divided by zero")));
        }
        Operator::Divide => a.overflowing_div(b),
        Operator::Modulo => (a.wrapping_rem(b), false),
    };
    Ok(if has_wrapped { overflow::wrapped(result) } else { result })
}

#[inline]
fn checked_arithmetic(op: Operator, a: i64, b: i64) -> Result<i64, EvalError> {
    if b == 0 && matches!(op, Operator::Divide | Operator::Modulo) {
        return Err(EvalError::of(SqlState::DIVISION_BY_ZERO, format!("{a} is divided by zero")));
    }
    let result = match op {
        Operator::Add => a.checked_add(b),
        Operator::Subtract => a.checked_sub(b),
        Operator::Multiply => a.checked_mul(b),
        Operator::Divide => a.checked_div(b),
        Operator::Modulo => a.checked_rem(b),
    };
    result.ok_or_else(|| overflow_error(op, &a, &b))
}

fn double_arithmetic(op: Operator, numeric_type: NumericType, a: f64, b: f64) -> Result<f64, EvalError> {
    if b == 0.0 && matches!(op, Operator::Divide | Operator::Modulo) {
        return Err(EvalError::of(SqlState::DIVISION_BY_ZERO, format!("{a} is divided by zero")));
    }
    let result = match op {
        Operator::Add => a + b,
        Operator::Subtract => a - b,
        Operator::Multiply => a * b,
        Operator::Divide => a / b,
        Operator::Modulo => a % b,
    };
    if result.is_finite() {
        return Ok(result);
    }
    let propagated = propagate_non_finite(result, &[a, b]).filter(|_| numeric_type == NumericType::CheckedDouble);
    propagated.ok_or_else(|| overflow_error(op, &a, &b))
}

/// `result`, if an operand is infinite or NaN. The sign of a computed NaN depends on the CPU, so it is reset.
pub(super) fn propagate_non_finite(result: f64, operands: &[f64]) -> Option<f64> {
    operands.iter().any(|operand| !operand.is_finite()).then_some(if result.is_nan() { f64::NAN } else { result })
}

fn overflow_error(op: Operator, a: &dyn std::fmt::Display, b: &dyn std::fmt::Display) -> EvalError {
    EvalError::of(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{a} {} {b} is out of range", op.symbol()))
}
