//! Corrections of the ksqlDB dialect from feature level 5.

use super::Parameter::{Any, Double, Text};
use super::{Arguments, EvalResult, Function, Parameter, Returns, Semantics, double_arg, function, since, str_arg};
use crate::expr::EvalError;
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    // NaN for a base that has no logarithms.
    correction(&["LOG"], &[Double; 2], Returns::Double, |v| {
        let base = double_arg(v, 0);
        if base <= 0.0 || base == 1.0 { Ok(Value::Double(f64::NAN)) } else { super::math::log(v) }
    }),
];

/// Completes a year, or a year and a month, with its first day.
pub static COMPLETE_DATE: Function = correction(&["COMPLETE_DATE"], &[Text], Returns::Text, |v| {
    let text = str_arg(v, 0).trim();
    let missing = match text.len() {
        4 => "-01-01",
        7 => "-01",
        _ => "",
    };
    Ok(Value::String([text, missing].concat().into()))
});

/// Fails for a null result of arithmetic.
pub static CHECK_ARITHMETIC: Function = Function {
    takes_null: true,
    ..correction(&["CHECK_ARITHMETIC"], &[Any], Returns::First, |v| match v[0].as_ref() {
        Value::Null => Err(EvalError::new("a lambda computes with null")),
        number => Ok(number.clone()),
    })
};

const fn correction(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: fn(Arguments<'_, '_>) -> EvalResult,
) -> Function {
    Function { semantics: Semantics::Ksql, ..since(0, function(names, parameters, result, eval, ("", ""))) }
}
