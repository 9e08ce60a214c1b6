//! Evaluates an expression for a row.

use super::operations::{self, arithmetic, compare as sql_compare, element, entry, negate};
use super::{Comparison, EvalError, Expr, SuppressedFailures};
use crate::guard;
use crate::value::Value;
use std::borrow::Cow;
use std::cmp::Ordering;

type EvalResult<'a> = Result<Cow<'a, Value>, EvalError>;

const NULL: Value = Value::Null;

impl Expr {
    /// Evaluates the expression for a row. The result is borrowed from the row or the expression if
    /// possible.
    ///
    /// # Errors
    /// Fails on overflow, division by zero, or a string that cannot be parsed as a number.
    #[inline]
    pub fn eval<'a>(&'a self, row: &'a [Value]) -> EvalResult<'a> {
        self.eval_with(row, &SuppressedFailures::default())
    }

    /// [`Expr::eval`] that also reports the failures that it turns into null.
    ///
    /// # Errors
    /// See [`Expr::eval`].
    #[inline]
    pub fn eval_with<'a>(&'a self, row: &'a [Value], failures: &SuppressedFailures) -> EvalResult<'a> {
        match self {
            Expr::Column(index) => Ok(Cow::Borrowed(row.get(*index).unwrap_or(&NULL))),
            Expr::Literal(value) => Ok(Cow::Borrowed(value)),
            Expr::Compare(op, left, right) => compare(*op, left, right, row, failures).map(boolean),
            Expr::And(left, right) => eval_and_or(left, right, false, row, failures),
            Expr::Or(left, right) => eval_and_or(left, right, true, row, failures),
            Expr::Not(operand) => Ok(boolean(operand.eval_with(row, failures)?.as_bool().map(|bool| !bool))),
            Expr::IsNull(operand) => Ok(boolean(Some(operand.eval_with(row, failures)?.is_null()))),
            _ => self.eval_slow(row, failures),
        }
    }

    /// Whether the expression is true for a row; null is not true.
    ///
    /// # Errors
    /// See [`Expr::eval`].
    #[inline]
    pub fn is_true(&self, row: &[Value]) -> Result<bool, EvalError> {
        self.is_true_with(row, &SuppressedFailures::default())
    }

    /// [`Expr::is_true`] that also reports the failures that it turns into null.
    ///
    /// # Errors
    /// See [`Expr::eval`].
    #[inline]
    pub fn is_true_with(&self, row: &[Value], failures: &SuppressedFailures) -> Result<bool, EvalError> {
        Ok(self.eval_with(row, failures)?.as_bool() == Some(true))
    }

    fn eval_slow<'a>(&'a self, row: &'a [Value], failures: &SuppressedFailures) -> EvalResult<'a> {
        match self {
            Expr::Negate(numeric_type, operand) => {
                negate(*numeric_type, &*operand.eval_with(row, failures)?).map(Cow::Owned)
            }
            Expr::Arithmetic(op, numeric_type, left, right) => {
                arithmetic(*op, *numeric_type, &*left.eval_with(row, failures)?, &*right.eval_with(row, failures)?)
                    .map(Cow::Owned)
            }
            Expr::Distinct(left, right) => {
                Ok(boolean(Some(!is_not_distinct(&*left.eval_with(row, failures)?, &*right.eval_with(row, failures)?))))
            }
            Expr::Between(operand, low, high) => between(operand, low, high, row, failures),
            Expr::In(operand, list) => is_in(operand, list, row, failures),
            Expr::Case(branches, otherwise) => case(branches, otherwise, row, failures),
            Expr::Cast { operand, from, to, lenient, casts } => {
                match casts.cast(&*operand.eval_with(row, failures)?, from, to) {
                    Err(_) if *lenient => {
                        failures.record();
                        Ok(Cow::Owned(Value::Null))
                    }
                    result => result.map(Cow::Owned),
                }
            }
            Expr::Array(list) => eval_all(list, row, failures).map(|values| Cow::Owned(Value::Array(values))),
            Expr::Struct(list) => eval_all(list, row, failures).map(|values| Cow::Owned(Value::Struct(values))),
            Expr::Map(list) => map(list, row, failures).map(Cow::Owned),
            Expr::OrNull(operand) => Ok(operand.eval_with(row, failures).unwrap_or_else(|_| {
                failures.record();
                Cow::Borrowed(&NULL)
            })),
            Expr::Coalesce(list) => coalesce(list, row, failures),
            Expr::Call(function, arguments, prepared) => call(function, arguments, prepared.as_deref(), row, failures),
            Expr::Lambda(lambda) => lambda.eval(row, failures).map(Cow::Owned),
            Expr::Matches(operand, pattern) => {
                Ok(boolean(operand.eval_with(row, failures)?.as_str().map(|text| pattern.is_match(text))))
            }
            Expr::Field(operand, index) => {
                select_component(operand.eval_with(row, failures)?, |value| operations::field(value, *index))
            }
            Expr::Element(operand, index) => {
                let index = index.eval_with(row, failures)?.as_int();
                select_component(operand.eval_with(row, failures)?, |value| element(value, index?))
            }
            Expr::Entry(operand, key) => {
                let key = key.eval_with(row, failures)?;
                select_component(operand.eval_with(row, failures)?, |value| entry(value, key.as_str()?))
            }
            _ => Ok(Cow::Owned(Value::Null)),
        }
    }
}

fn eval_all(list: &[Expr], row: &[Value], failures: &SuppressedFailures) -> Result<Box<[Value]>, EvalError> {
    guard::collect(list.iter().map(|operand| operand.eval_with(row, failures).map(Cow::into_owned)))
}

/// Builds a map from alternating keys and values. A null key becomes the string `null`, as in
/// ksqlDB.
fn map(list: &[Expr], row: &[Value], failures: &SuppressedFailures) -> Result<Value, EvalError> {
    let mut entries = std::collections::BTreeMap::new();
    for pair in list.chunks_exact(2) {
        let key = pair[0].eval_with(row, failures)?;
        entries.insert(key.as_str().unwrap_or("null").into(), pair[1].eval_with(row, failures)?.into_owned());
    }
    Ok(Value::Map(entries.into_iter().collect()))
}

fn boolean<'a>(bool: Option<bool>) -> Cow<'a, Value> {
    Cow::Owned(bool.map_or(Value::Null, Value::Bool))
}

fn compare(
    op: Comparison,
    left: &Expr,
    right: &Expr,
    row: &[Value],
    failures: &SuppressedFailures,
) -> Result<Option<bool>, EvalError> {
    let (left, right) = (left.eval_with(row, failures)?, right.eval_with(row, failures)?);
    Ok(sql_compare(&left, &right).map(|order| op.accepts(order)))
}

fn is_not_distinct(left: &Value, right: &Value) -> bool {
    (left.is_null() && right.is_null()) || sql_compare(left, right) == Some(Ordering::Equal)
}

/// Three-valued `AND` and `OR`. `short_circuit` is the operand value that decides the result: false
/// for `AND`, true for `OR`.
fn eval_and_or<'a>(
    left: &'a Expr,
    right: &'a Expr,
    short_circuit: bool,
    row: &'a [Value],
    failures: &SuppressedFailures,
) -> EvalResult<'a> {
    let left = left.eval_with(row, failures)?.as_bool();
    if left == Some(short_circuit) {
        return Ok(boolean(left));
    }
    let right = right.eval_with(row, failures)?.as_bool();
    Ok(boolean(if right == Some(short_circuit) { right } else { left.and(right) }))
}

fn between<'a>(
    operand: &'a Expr,
    low: &'a Expr,
    high: &'a Expr,
    row: &'a [Value],
    failures: &SuppressedFailures,
) -> EvalResult<'a> {
    let value = operand.eval_with(row, failures)?;
    let to_low = sql_compare(&value, &*low.eval_with(row, failures)?);
    let to_high = sql_compare(&value, &*high.eval_with(row, failures)?);
    Ok(boolean(operations::is_between(to_low, to_high)))
}

fn is_in<'a>(operand: &'a Expr, list: &'a [Expr], row: &'a [Value], failures: &SuppressedFailures) -> EvalResult<'a> {
    let value = operand.eval_with(row, failures)?;
    let mut has_null = value.is_null();
    for other in list {
        match sql_compare(&value, &*other.eval_with(row, failures)?) {
            Some(Ordering::Equal) => return Ok(boolean(Some(true))),
            Some(_) => {}
            None => has_null = true,
        }
    }
    Ok(boolean((!has_null).then_some(false)))
}

fn case<'a>(
    branches: &'a [(Expr, Expr)],
    otherwise: &'a Expr,
    row: &'a [Value],
    failures: &SuppressedFailures,
) -> EvalResult<'a> {
    for (condition, value) in branches {
        if condition.is_true_with(row, failures)? {
            return value.eval_with(row, failures);
        }
    }
    otherwise.eval_with(row, failures)
}

fn coalesce<'a>(list: &'a [Expr], row: &'a [Value], failures: &SuppressedFailures) -> EvalResult<'a> {
    for operand in list {
        let value = operand.eval_with(row, failures)?;
        if !value.is_null() {
            return Ok(value);
        }
    }
    Ok(Cow::Owned(Value::Null))
}

fn call<'a>(
    function: &super::Function,
    arguments: &'a [Expr],
    prepared: Option<&super::CallContext>,
    row: &'a [Value],
    failures: &SuppressedFailures,
) -> EvalResult<'a> {
    let mut values: [Cow<'a, Value>; super::function::ARGUMENTS_MAX] = [const { Cow::Borrowed(&NULL) }; _];
    // The SQL compiler rejects calls with more arguments than the array holds.
    for (slot, argument) in values.iter_mut().zip(arguments) {
        *slot = argument.eval_with(row, failures)?;
        if slot.is_null() && !function.takes_null {
            return Ok(Cow::Owned(Value::Null));
        }
    }
    let count = arguments.len().min(values.len());
    function.value(prepared, &values[..count]).map(Cow::Owned)
}

/// Extracts a component of a value; borrowed if the value is borrowed.
fn select_component<'a>(value: Cow<'a, Value>, find: impl FnOnce(&Value) -> Option<&Value>) -> EvalResult<'a> {
    Ok(match value {
        Cow::Borrowed(value) => Cow::Borrowed(find(value).unwrap_or(&NULL)),
        Cow::Owned(value) => Cow::Owned(find(&value).cloned().unwrap_or_default()),
    })
}
