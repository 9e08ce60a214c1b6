//! Common functions of DuckDB that no other dialect has. The compiler resolves them together with
//! those of [`super::postgresql`].

use super::Parameter::{Array, BigInt, Double, Element, Text};
use super::Returns::{self, Boolean};
use super::{
    Arguments, Eval, EvalResult, Function, array_arg, count_result, double_arg, function, function_with, int_arg,
    search, str_arg,
};
use crate::expr::{EvalError, operations};
use crate::value::Value;

/// The limit for the product of the two lengths in `LEVENSHTEIN`.
const COMPARISONS_MAX: usize = 1 << 24;

pub(super) static FUNCTIONS: &[Function] = &[
    function(
        &["CONTAINS"],
        &[Text; 2],
        Boolean,
        |v| Ok(Value::Bool(str_arg(v, 0).contains(str_arg(v, 1)))),
        ("CONTAINS('leat', 'ea')", "true"),
    ),
    function(&["CONTAINS", "LIST_CONTAINS"], &[Array, Element], Boolean, contains, ("CONTAINS(ARRAY[1], 2)", "false")),
    function(
        &["STRING_SPLIT", "STR_SPLIT"],
        &[Text; 2],
        Returns::TextArray,
        search::split,
        ("STRING_SPLIT('a,b', ',')", "[a, b]"),
    ),
    function_with(
        &["REGEXP_MATCHES"],
        &[Text; 2],
        Boolean,
        Eval::Regex(1, |pattern, v| Ok(Value::Bool(pattern.is_match(str_arg(v, 0))))),
        ("REGEXP_MATCHES('leat', 'e.')", "true"),
    ),
    function(&["STRLEN"], &[Text], Returns::BigInt, |v| count_result(str_arg(v, 0).len()), ("STRLEN('é')", "2")),
    function(
        &["UNICODE", "ORD"],
        &[Text],
        Returns::Integer,
        |v| Ok(Value::Int(str_arg(v, 0).chars().next().map_or(-1, |char| u32::from(char).into()))),
        ("UNICODE('š')", "353"),
    ),
    function(&["LEVENSHTEIN"], &[Text; 2], Returns::Integer, levenshtein, ("LEVENSHTEIN('leat', 'late')", "2")),
    function(&["ISNAN"], &[Double], Boolean, |v| Ok(Value::Bool(double_arg(v, 0).is_nan())), ("ISNAN(1)", "false")),
    function(
        &["ISINF"],
        &[Double],
        Boolean,
        |v| Ok(Value::Bool(double_arg(v, 0).is_infinite())),
        ("ISINF(1)", "false"),
    ),
    function(
        &["ISFINITE"],
        &[Double],
        Boolean,
        |v| Ok(Value::Bool(double_arg(v, 0).is_finite())),
        ("ISFINITE(1)", "true"),
    ),
    function(
        &["XOR"],
        &[BigInt; 2],
        Returns::First,
        |v| Ok(Value::Int(int_arg(v, 0).unwrap_or(0) ^ int_arg(v, 1).unwrap_or(0))),
        ("XOR(5, 3)", "6"),
    ),
];

fn contains(values: Arguments<'_, '_>) -> EvalResult {
    let is_equal = |element: &Value| operations::compare(element, &values[1]).is_some_and(|order| order.is_eq());
    Ok(Value::Bool(array_arg(values, 0).iter().any(is_equal)))
}

/// The fewest insertions, deletions and substitutions of characters between two strings.
fn levenshtein(values: Arguments<'_, '_>) -> EvalResult {
    let (from, to) = (str_arg(values, 0), str_arg(values, 1));
    if from.len().saturating_mul(to.len()) > COMPARISONS_MAX {
        return Err(EvalError::new(format!("the product of the lengths in LEVENSHTEIN exceeds {COMPARISONS_MAX}")));
    }
    let mut distances: Vec<usize> = (0..=to.chars().count()).collect();
    for (row, removed) in from.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut distances[0], row + 1);
        for (column, added) in to.chars().enumerate() {
            let best = (diagonal + usize::from(removed != added)).min(distances[column].min(distances[column + 1]) + 1);
            diagonal = std::mem::replace(&mut distances[column + 1], best);
        }
    }
    count_result(distances.pop().unwrap_or(0))
}
