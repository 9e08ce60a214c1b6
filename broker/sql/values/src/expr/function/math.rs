//! Numeric functions. Logarithms and powers are computed by the `libm` crate, not by the system's
//! math library, so that all replicas get identical results.

use super::Parameter::{Double, Integer, Number, Same};
use super::{Arguments, Function, Returns, double_arg, function, int_arg};
use crate::SqlState;
use crate::expr::EvalError;
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    function(&["ABS"], &[Number], Returns::First, abs, ("ABS(-3)", "3")),
    function(&["SQRT"], &[Double], Returns::Double, |v| double_result(double_arg(v, 0).sqrt()), ("SQRT(9)", "3.0")),
    function(
        &["CBRT"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::cbrt(double_arg(v, 0))),
        ("CBRT(27)", "3.0"),
    ),
    function(&["LN"], &[Double], Returns::Double, |v| double_result(libm::log(double_arg(v, 0))), ("LN(1)", "0.0")),
    function(
        &["LOG10"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::log10(double_arg(v, 0))),
        ("LOG10(1000)", "3.0"),
    ),
    function(
        &["LOG2"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::log2(double_arg(v, 0))),
        ("LOG2(8)", "3.0"),
    ),
    Function { required: 1, ..function(&["LOG"], &[Double, Double], Returns::Double, log, ("LOG(2, 8)", "3.0")) },
    function(&["EXP"], &[Double], Returns::Double, |v| double_result(libm::exp(double_arg(v, 0))), ("EXP(0)", "1.0")),
    function(
        &["POWER", "POW"],
        &[Double, Double],
        Returns::Double,
        |v| double_result(libm::pow(double_arg(v, 0), double_arg(v, 1))),
        ("POWER(2, 10)", "1024.0"),
    ),
    function(&["SIN"], &[Double], Returns::Double, |v| double_result(libm::sin(double_arg(v, 0))), ("SIN(0)", "0.0")),
    function(&["COS"], &[Double], Returns::Double, |v| double_result(libm::cos(double_arg(v, 0))), ("COS(0)", "1.0")),
    function(&["TAN"], &[Double], Returns::Double, |v| double_result(libm::tan(double_arg(v, 0))), ("TAN(0)", "0.0")),
    function(
        &["ASIN"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::asin(double_arg(v, 0))),
        ("ASIN(0)", "0.0"),
    ),
    function(
        &["ACOS"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::acos(double_arg(v, 0))),
        ("ACOS(1)", "0.0"),
    ),
    function(
        &["ATAN"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::atan(double_arg(v, 0))),
        ("ATAN(0)", "0.0"),
    ),
    function(
        &["ATAN2"],
        &[Double, Double],
        Returns::Double,
        |v| double_result(libm::atan2(double_arg(v, 0), double_arg(v, 1))),
        ("ATAN2(0, 1)", "0.0"),
    ),
    function(
        &["RADIANS"],
        &[Double],
        Returns::Double,
        |v| double_result(double_arg(v, 0).to_radians()),
        ("RADIANS(0)", "0.0"),
    ),
    function(
        &["DEGREES"],
        &[Double],
        Returns::Double,
        |v| double_result(double_arg(v, 0).to_degrees()),
        ("DEGREES(0)", "0.0"),
    ),
    function(&["SIGN"], &[Number], Returns::Integer, |v| Ok(Value::Int(sign(double_arg(v, 0)))), ("SIGN(-2)", "-1")),
    function(&["MOD"], &[Integer, Integer], Returns::BigInt, modulo, ("MOD(7, 3)", "1")),
    Function {
        required: 1,
        variadic: true,
        takes_null: true,
        ..function(
            &["GREATEST"],
            &[Same],
            Returns::First,
            |v| Ok(extreme(v, std::cmp::Ordering::Greater)),
            ("GREATEST(1, 3, 2)", "3"),
        )
    },
    Function {
        required: 1,
        variadic: true,
        takes_null: true,
        ..function(
            &["LEAST"],
            &[Same],
            Returns::First,
            |v| Ok(extreme(v, std::cmp::Ordering::Less)),
            ("LEAST(1, 3, 2)", "1"),
        )
    },
];

pub(super) fn double_result(number: f64) -> Result<Value, EvalError> {
    Ok(Value::Double(number))
}

fn abs(values: Arguments<'_, '_>) -> Result<Value, EvalError> {
    match values[0].as_ref() {
        Value::Int(int) => int
            .checked_abs()
            .map(Value::Int)
            .ok_or_else(|| EvalError::of(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("ABS({int}) overflows"))),
        Value::Decimal(..) => Ok(values[0].as_decimal().map_or(Value::Null, |decimal| decimal.abs().into())),
        _ => Ok(Value::Double(double_arg(values, 0).abs())),
    }
}

pub(super) fn log(values: Arguments<'_, '_>) -> Result<Value, EvalError> {
    if values.len() == 1 {
        return double_result(libm::log(double_arg(values, 0)));
    }
    let (base, number) = (double_arg(values, 0), double_arg(values, 1));
    double_result(if base == 2.0 { libm::log2(number) } else { libm::log(number) / libm::log(base) })
}

fn sign(number: f64) -> i64 {
    i64::from(number > 0.0) - i64::from(number < 0.0)
}

fn modulo(values: Arguments<'_, '_>) -> Result<Value, EvalError> {
    match (int_arg(values, 0), int_arg(values, 1)) {
        (Some(a), Some(b)) => a
            .checked_rem(b)
            .map(Value::Int)
            .ok_or_else(|| EvalError::of(SqlState::DIVISION_BY_ZERO, format!("MOD({a}, {b}) is undefined"))),
        _ => Ok(Value::Null),
    }
}

pub(super) fn extreme(values: Arguments<'_, '_>, ordering: std::cmp::Ordering) -> Value {
    let mut best = &Value::Null;
    for value in values.iter().map(AsRef::as_ref).filter(|value| !value.is_null()) {
        if best.is_null() || value.cmp(best) == ordering {
            best = value;
        }
    }
    best.clone()
}
