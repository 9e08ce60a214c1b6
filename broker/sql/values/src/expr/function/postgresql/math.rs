//! Functions of integers and doubles. A result that is infinite or not a number is an error.

use std::f64::consts::PI;

use super::super::rounding::{ceil_to_scale, floor_to_scale};
use super::super::{double_arg, since};
use super::Parameter::{BigInt, Double, Integer};
use super::numeric::{self, Numeric};
use super::{Arguments, EvalResult, Function, Returns, fail, fail_with, function, int};
use crate::SqlState;
use crate::expr::EvalError;
use crate::value::Value;

const RADIANS_PER_DEGREE: f64 = PI / 180.0;

pub(super) static FUNCTIONS: &[Function] = &[
    function(&["ABS"], &[BigInt], Returns::First, |v| bigint(int(v, 0).checked_abs()), ("ABS(-3)", "3")),
    function(&["MOD"], &[BigInt; 2], Returns::First, modulo, ("MOD(-7, 3)", "-1")),
    function(&["GCD"], &[BigInt; 2], Returns::First, gcd, ("GCD(12, 18)", "6")),
    function(&["LCM"], &[BigInt; 2], Returns::First, lcm, ("LCM(4, 6)", "12")),
    unary(&["ABS"], |v| apply(v, f64::abs), ("ABS(-1.5::float8)", "1.5")),
    unary(&["SIGN"], |v| apply(v, |x| if x == 0.0 || x.is_nan() { 0.0 } else { x.signum() }), ("SIGN(-2)", "-1.0")),
    unary(&["CEIL", "CEILING"], |v| apply(v, f64::ceil), ("CEIL(1.2::float8)", "2.0")),
    unary(&["FLOOR"], |v| apply(v, f64::floor), ("FLOOR(1.2::float8)", "1.0")),
    since(1, function(&["CEIL", "CEILING"], &[Double, Integer], Returns::Double, ceil_to_scale, ("", ""))),
    since(1, function(&["FLOOR"], &[Double, Integer], Returns::Double, floor_to_scale, ("", ""))),
    unary(&["ROUND"], |v| apply(v, f64::round_ties_even), ("ROUND(2.5::float8)", "2.0")),
    unary(&["TRUNC"], |v| apply(v, f64::trunc), ("TRUNC(2.7::float8)", "2.0")),
    unary(&["SQRT"], square_root, ("SQRT(9)", "3.0")),
    unary(&["CBRT"], |v| apply(v, libm::cbrt), ("CBRT(8)", "2.0")),
    unary(&["EXP"], |v| checked_if_finite(libm::exp(double_arg(v, 0)), &[double_arg(v, 0)], false), ("EXP(0)", "1.0")),
    unary(&["LN"], |v| logarithm(v, libm::log), ("LN(1)", "0.0")),
    unary(&["LOG", "LOG10"], |v| logarithm(v, libm::log10), ("LOG(100)", "2.0")),
    unary(&["SIN"], |v| apply(v, libm::sin), ("SIN(0)", "0.0")),
    unary(&["COS"], |v| apply(v, libm::cos), ("COS(0)", "1.0")),
    unary(&["TAN"], |v| apply(v, libm::tan), ("TAN(0)", "0.0")),
    unary(&["COT"], |v| apply(v, |x| 1.0 / libm::tan(x)), ("ROUND(COT(1))", "1.0")),
    unary(&["ASIN"], |v| apply(v, libm::asin), ("ASIN(0)", "0.0")),
    unary(&["ACOS"], |v| apply(v, libm::acos), ("ACOS(1)", "0.0")),
    unary(&["ATAN"], |v| apply(v, libm::atan), ("ATAN(0)", "0.0")),
    unary(&["SINH"], |v| apply(v, libm::sinh), ("SINH(0)", "0.0")),
    unary(&["COSH"], |v| apply(v, libm::cosh), ("COSH(0)", "1.0")),
    unary(&["TANH"], |v| apply(v, libm::tanh), ("TANH(0)", "0.0")),
    unary(&["ASINH"], |v| apply(v, libm::asinh), ("ASINH(0)", "0.0")),
    unary(&["ACOSH"], |v| apply(v, |x| if x < 1.0 { f64::NAN } else { libm::acosh(x) }), ("ACOSH(1)", "0.0")),
    unary(&["ATANH"], |v| apply(v, libm::atanh), ("ATANH(0)", "0.0")),
    unary(&["RADIANS"], |v| apply(v, |x| x * RADIANS_PER_DEGREE), ("RADIANS(0)", "0.0")),
    unary(&["DEGREES"], |v| apply(v, |x| x / RADIANS_PER_DEGREE), ("DEGREES(PI())", "180.0")),
    function(&["PI"], &[], Returns::Double, |_| Ok(Value::Double(PI)), ("PI()", "3.141592653589793")),
    function(
        &["ATAN2"],
        &[Double; 2],
        Returns::Double,
        |v| checked(libm::atan2(double_arg(v, 0), double_arg(v, 1)), true),
        ("ATAN2(0, 1)", "0.0"),
    ),
    function(
        &["POWER", "POW"],
        &[Double; 2],
        Returns::Double,
        |v| checked(libm::pow(double_arg(v, 0), double_arg(v, 1)), double_arg(v, 0) == 0.0),
        ("POWER(2, 10)", "1024.0"),
    ),
    function(
        &["WIDTH_BUCKET"],
        &[Double, Double, Double, Integer],
        Returns::Integer,
        width_bucket,
        ("WIDTH_BUCKET(7, 0, 10, 5)", "4"),
    ),
];

const fn unary(
    names: &'static [&'static str],
    eval: fn(Arguments<'_, '_>) -> EvalResult,
    example: (&'static str, &'static str),
) -> Function {
    function(names, &[Double], Returns::Double, eval, example)
}

fn apply(values: Arguments<'_, '_>, operation: fn(f64) -> f64) -> EvalResult {
    let argument = double_arg(values, 0);
    let result = operation(argument);
    // An infinity can be outside of a function's domain, as in `SIN`.
    let is_undefined = result.is_nan() && !argument.is_nan();
    let value = if is_undefined { checked(result, true) } else { checked_if_finite(result, &[argument], true) };
    value.or_else(|_| {
        fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("the argument {argument:?} is out of range"))
    })
}

fn square_root(values: Arguments<'_, '_>) -> EvalResult {
    apply(values, f64::sqrt).or_else(|error| fail_with(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, error.0))
}

fn logarithm(values: Arguments<'_, '_>, operation: fn(f64) -> f64) -> EvalResult {
    apply(values, operation).or_else(|error| fail_with(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, error.0))
}

/// Like [`checked`], unless an operand is infinite or NaN.
pub(super) fn checked_if_finite(result: f64, operands: &[f64], may_be_zero: bool) -> EvalResult {
    match crate::expr::operations::propagate_non_finite(result, operands) {
        Some(result) => Ok(Value::Double(result)),
        None => checked(result, may_be_zero),
    }
}

/// Fails on overflow, and on underflow, which is a zero where the exact result is not.
fn checked(result: f64, may_be_zero: bool) -> EvalResult {
    if result.is_finite() && (may_be_zero || result != 0.0) {
        Ok(Value::Double(result))
    } else {
        fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "a floating-point result is undefined or out of range")
    }
}

fn bigint(result: Option<i64>) -> EvalResult {
    result.map_or_else(
        || fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "the result is out of range for BIGINT"),
        |int| Ok(Value::Int(int)),
    )
}

fn modulo(values: Arguments<'_, '_>) -> EvalResult {
    match (int(values, 0), int(values, 1)) {
        (dividend, 0) => fail_with(SqlState::DIVISION_BY_ZERO, format!("{dividend} is divided by zero")),
        (dividend, divisor) => Ok(Value::Int(dividend.wrapping_rem(divisor))),
    }
}

fn gcd(values: Arguments<'_, '_>) -> EvalResult {
    bigint(numeric::gcd(numeric::arg(values, 0), numeric::arg(values, 1))?.to_int())
}

fn lcm(values: Arguments<'_, '_>) -> EvalResult {
    bigint(Numeric::from_value(&numeric::lcm(values)?).to_int())
}

pub(super) fn check_buckets(buckets: i64, is_empty: bool) -> Result<(), EvalError> {
    if is_empty || !(1..i64::from(i32::MAX)).contains(&buckets) {
        return fail("WIDTH_BUCKET needs two different bounds and a positive number of buckets");
    }
    Ok(())
}

fn width_bucket(values: Arguments<'_, '_>) -> EvalResult {
    let direction = if double_arg(values, 1) < double_arg(values, 2) { 1.0 } else { -1.0 };
    let [value, low, high] = [0, 1, 2].map(|index| direction * double_arg(values, index));
    let buckets = int(values, 3);
    check_buckets(buckets, low == high)?;
    if value < low || value >= high {
        return Ok(Value::Int(if value < low { 0 } else { buckets + 1 }));
    }
    let bucket = buckets as f64 * (value - low) / (high - low) + 1.0;
    checked(bucket, true).map(|_| Value::Int(bucket as i64))
}
