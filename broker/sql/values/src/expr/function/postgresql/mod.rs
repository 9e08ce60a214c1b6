//! The functions, operators and casts of PostgreSQL 15. Each returns PostgreSQL's result or fails.
//!
//! The compiler chooses among these overloads by PostgreSQL's rules, so their parameters are its
//! types: `Integer` is `integer`, `BigInt` is any integer, and `Number` is `numeric`, whose scale
//! belongs to the value rather than to the type.

pub(crate) mod array;
mod bytes;
pub(crate) mod cast;
mod format;
mod identifier;
mod json;
mod math;
pub(crate) mod numeric;
pub mod operator;
mod regex;
mod string;
pub mod system;
mod zone;

pub use cast::cast;
pub use identifier::quote_ident;

use super::{Arguments, EvalResult, Function, Parameter, RESULT_LENGTH_MAX, Returns, Semantics, int_arg};
use crate::SqlState;
use crate::expr::EvalError;
use crate::value::{Type, Value};

/// `numeric` without a precision. Its values exist only within an expression: decimals of any
/// scale, and strings for those with more than 38 digits.
pub const NUMERIC: Type = Type::Decimal(0, 0);

/// The overloads that a statement calls by name.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    let text = [string::FUNCTIONS, format::FUNCTIONS, identifier::FUNCTIONS, regex::FUNCTIONS, bytes::FUNCTIONS];
    text.into_iter().chain([math::FUNCTIONS, numeric::FUNCTIONS, array::FUNCTIONS]).flatten()
}

/// The overloads that only the compiler names.
pub(super) fn unnamed() -> impl Iterator<Item = &'static Function> {
    operator::OPERATORS.iter().chain(operator::CONVERSIONS).chain(json::FUNCTIONS).chain(zone::FUNCTIONS)
}

/// The operation on documents or on times in a zone that has this name.
pub fn internal(name: &str) -> Option<&'static Function> {
    json::FUNCTIONS.iter().chain(zone::FUNCTIONS).find(|function| function.name() == name)
}

const fn function(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: fn(Arguments<'_, '_>) -> EvalResult,
    example: (&'static str, &'static str),
) -> Function {
    Function { semantics: Semantics::Postgres, ..super::function(names, parameters, result, eval, example) }
}

const fn requiring(required: usize, function: Function) -> Function {
    Function { required, ..function }
}

const fn taking_null(function: Function) -> Function {
    Function { takes_null: true, ..function }
}

const fn variadic(required: usize, function: Function) -> Function {
    Function { required, variadic: true, takes_null: true, ..function }
}

/// A required integer argument.
fn int(values: Arguments<'_, '_>, index: usize) -> i64 {
    int_arg(values, index).unwrap_or_default()
}

/// A count of characters or elements; 0 for a negative number.
fn count(int: i64) -> usize {
    usize::try_from(int.max(0)).unwrap_or(usize::MAX)
}

fn text(text: impl Into<Box<str>>) -> EvalResult {
    Ok(Value::String(text.into()))
}

fn fail<T>(reason: impl Into<String>) -> Result<T, EvalError> {
    Err(EvalError::new(reason))
}

fn fail_with<T>(state: SqlState, reason: impl Into<String>) -> Result<T, EvalError> {
    Err(EvalError::of(state, reason))
}

fn check_length(length: usize) -> Result<(), EvalError> {
    if length > RESULT_LENGTH_MAX { fail(format!("a result of length {length} exceeds 1 MiB")) } else { Ok(()) }
}
