//! The functions that the compiler puts around the arguments and results of aggregates.

use super::Parameter::{Any, Collection, Integer, Text};
use super::{Arguments, EvalResult, Function, Returns, function, str_arg};
use crate::SqlState;
use crate::expr::Diagnosis;
use crate::expr::EvalError;
use crate::value::Value;

/// What an aggregate gives in place of a number that does not fit its type. It cannot fail itself,
/// since later rows can bring the result back into range.
pub const OUT_OF_RANGE: Value = Value::Bool(false);

/// A number; fails with the message if it is [`OUT_OF_RANGE`].
pub static CHECK_RESULT: Function = function(&["CHECK_RESULT"], &[Any, Text], Returns::First, check_result, ("", ""));

/// An array or map; fails with the message if it has more elements than the limit.
pub static CHECK_SIZE: Function =
    function(&["CHECK_SIZE"], &[Collection, Integer, Text], Returns::First, check_size, ("", ""));

/// Whether the row count of a scalar subquery is 1. Fails if it is more.
pub static SINGLE_ROW: Function = function(&["SINGLE_ROW"], &[Integer], Returns::Boolean, single_row, ("", ""));

/// A value that sorts in the opposite order. It is only compared, so its type does not matter.
pub static DESCENDING: Function =
    function(&["DESCENDING"], &[Any], Returns::First, |values| Ok(descending(&values[0])), ("", ""));

fn check_result(values: Arguments<'_, '_>) -> EvalResult {
    let result: &Value = &values[0];
    if *result == OUT_OF_RANGE {
        Err(EvalError::of(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, str_arg(values, 1))
            .with_diagnosis(Diagnosis::AggregateOverflow))
    } else {
        Ok(result.clone())
    }
}

fn single_row(values: Arguments<'_, '_>) -> EvalResult {
    match values[0].as_int() {
        Some(2..) => Err(EvalError::of(SqlState::CARDINALITY_VIOLATION, "a scalar subquery has more than one row")
            .with_remedy("use an aggregate, LIMIT 1 or IN")),
        count => Ok(Value::Bool(count == Some(1))),
    }
}

fn check_size(values: Arguments<'_, '_>) -> EvalResult {
    let collection: &Value = &values[0];
    let size = match collection {
        Value::Array(elements) => elements.len(),
        Value::Map(entries) => entries.len(),
        _ => 0,
    };
    if values[1].as_int() < Some(size as i64) {
        Err(EvalError::new(str_arg(values, 2)))
    } else {
        Ok(collection.clone())
    }
}

fn descending(value: &Value) -> Value {
    // An empty struct follows every value that this function returns for anything but null.
    let last = || Value::Struct(Box::default());
    match value {
        Value::Null | Value::Map(_) => last(),
        Value::Bool(bool) => Value::Bool(!bool),
        Value::Int(int) => Value::Int(!int),
        Value::Double(double) => Value::Double(-double),
        Value::Decimal(..) => value.as_decimal().map_or(Value::Null, |decimal| decimal.negated().into()),
        // UTF-8 has no byte above 0xf4, which leaves a greater one for the end of a prefix.
        Value::String(text) => Value::Bytes(text.bytes().map(|byte| 0xf4 - byte).chain([u8::MAX]).collect()),
        Value::Bytes(bytes) => Value::Bytes(bytes.iter().flat_map(|byte| [0, !byte]).chain([1]).collect()),
        Value::Array(elements) | Value::Struct(elements) => {
            let end = Value::Struct(Box::new([last()]));
            Value::Array(elements.iter().map(descending).chain([end]).collect())
        }
    }
}
