//! Functions of `numeric`.

mod number;
mod power;

pub(crate) use number::Numeric;

use super::Parameter::{Integer, Number};
use super::Returns::{self, First};
use super::{Arguments, EvalResult, Function, fail_with, function, int, requiring};
use crate::SqlState;
use crate::decimal::Rounding;
use crate::expr::EvalError;
use crate::expr::function::since;
use crate::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    function(&["ABS"], &[Number], First, |v| arg(v, 0).abs().into_value(), ("ABS(-1.50)", "1.50")),
    function(&["SIGN"], &[Number], First, |v| Numeric::from_int(arg(v, 0).signum()).into_value(), ("SIGN(1.5)", "1")),
    function(&["CEIL", "CEILING"], &[Number], First, |v| round(v, Rounding::Ceiling), ("CEIL(1.2)", "2")),
    function(&["FLOOR"], &[Number], First, |v| round(v, Rounding::Floor), ("FLOOR(-1.2)", "-2")),
    since(1, function(&["CEIL", "CEILING"], &[Number, Integer], First, |v| round(v, Rounding::Ceiling), ("", ""))),
    since(1, function(&["FLOOR"], &[Number, Integer], First, |v| round(v, Rounding::Floor), ("", ""))),
    requiring(
        1,
        function(&["ROUND"], &[Number, Integer], First, |v| round(v, Rounding::HalfAwayFromZero), ("ROUND(2.5)", "3")),
    ),
    requiring(1, function(&["TRUNC"], &[Number, Integer], First, |v| round(v, Rounding::Down), ("TRUNC(2.5)", "2"))),
    function(&["MOD"], &[Number; 2], First, |v| arg(v, 0).modulo(&arg(v, 1))?.into_value(), ("MOD(5.5, 2)", "1.5")),
    function(&["DIV"], &[Number; 2], First, |v| arg(v, 0).quotient(&arg(v, 1), 0)?.into_value(), ("DIV(9, 4)", "2")),
    function(&["GCD"], &[Number; 2], First, |v| gcd(arg(v, 0), arg(v, 1))?.into_value(), ("GCD(1.5, 2)", "0.5")),
    function(&["LCM"], &[Number; 2], First, lcm, ("LCM(1.5, 2)", "6.0")),
    function(&["SQRT"], &[Number], First, |v| arg(v, 0).sqrt()?.into_value(), ("SQRT(2.0)", "1.414213562373095")),
    function(&["EXP"], &[Number], First, |v| arg(v, 0).exp()?.into_value(), ("EXP(1.0)", "2.7182818284590452")),
    function(&["LN"], &[Number], First, |v| arg(v, 0).ln()?.into_value(), ("LN(2.0)", "0.6931471805599453")),
    function(
        &["LOG", "LOG10"],
        &[Number],
        First,
        |v| arg(v, 0).log(&Numeric::from_int(10))?.into_value(),
        ("LOG(100.0)", "2.0000000000000000"),
    ),
    function(
        &["LOG"],
        &[Number; 2],
        First,
        |v| arg(v, 1).log(&arg(v, 0))?.into_value(),
        ("LOG(2, 8)", "3.0000000000000000"),
    ),
    function(
        &["POWER", "POW"],
        &[Number; 2],
        First,
        |v| arg(v, 0).power(&arg(v, 1))?.into_value(),
        ("POWER(1.5, 2)", "2.2500000000000000"),
    ),
    function(&["FACTORIAL"], &[Number], First, factorial, ("FACTORIAL(5)", "120")),
    function(&["SCALE"], &[Number], Returns::Integer, |v| Ok(Value::Int(arg(v, 0).scale)), ("SCALE(1.50)", "2")),
    function(
        &["MIN_SCALE"],
        &[Number],
        Returns::Integer,
        |v| Ok(Value::Int(arg(v, 0).trimmed().scale)),
        ("MIN_SCALE(1.50)", "1"),
    ),
    function(&["TRIM_SCALE"], &[Number], First, |v| arg(v, 0).trimmed().into_value(), ("TRIM_SCALE(1.50)", "1.5")),
    function(
        &["WIDTH_BUCKET"],
        &[Number, Number, Number, Integer],
        Returns::Integer,
        width_bucket,
        ("WIDTH_BUCKET(2.5, 0, 10, 5)", "2"),
    ),
];

pub(super) fn arg(values: Arguments<'_, '_>, index: usize) -> Numeric {
    Numeric::from_value(&values[index])
}

fn round(values: Arguments<'_, '_>, rounding: Rounding) -> EvalResult {
    arg(values, 0).round_with(int(values, 1), rounding).into_value()
}

pub(super) fn gcd(mut a: Numeric, mut b: Numeric) -> Result<Numeric, EvalError> {
    let scale = a.scale.max(b.scale);
    while b.signum() != 0 {
        let remainder = a.modulo(&b)?;
        (a, b) = (b, remainder);
    }
    Ok(a.abs().round(scale))
}

pub(super) fn lcm(values: Arguments<'_, '_>) -> EvalResult {
    let divisor = gcd(arg(values, 0), arg(values, 1))?;
    if divisor.signum() == 0 {
        return divisor.into_value();
    }
    arg(values, 0).times(&arg(values, 1)).abs().quotient(&divisor, divisor.scale)?.into_value()
}

pub(super) fn variance(values: Arguments<'_, '_>) -> EvalResult {
    let [is_sample, is_root] = [3, 4].map(|index| values[index].as_bool() == Some(true));
    let (spread, count) = (Numeric { scale: 2 * int(values, 2), ..arg(values, 0) }, int(values, 1));
    if is_sample && count == 1 {
        return Ok(Value::Null);
    }
    if spread.signum() == 0 {
        return Numeric::default().into_value();
    }
    let variance = spread.divided(&Numeric::from_int(count).times(&Numeric::from_int(count - i64::from(is_sample))))?;
    let result = if is_root { variance.sqrt_at(variance.scale) } else { variance };
    result.into_value()
}

fn factorial(values: Arguments<'_, '_>) -> EvalResult {
    let number = arg(values, 0);
    match number.to_int().filter(|_| number.scale == 0) {
        Some(last @ 0..=number::DIGITS_MAX) => {
            (1..=last).fold(Numeric::from_int(1), |product, next| product.times(&Numeric::from_int(next))).into_value()
        }
        Some(0..) => number::overflow(),
        _ => fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{number} has no factorial")),
    }
}

fn width_bucket(values: Arguments<'_, '_>) -> EvalResult {
    let (offset, width) = (arg(values, 0).minus(&arg(values, 1)), arg(values, 2).minus(&arg(values, 1)));
    let buckets = int(values, 3);
    super::math::check_buckets(buckets, width.signum() == 0)?;
    if offset.signum() * width.signum() < 0 {
        return Ok(Value::Int(0));
    }
    let index = offset.times(&Numeric::from_int(buckets)).quotient(&width, 0)?.to_int();
    Ok(Value::Int(index.map_or(buckets, |index| index.min(buckets)) + 1))
}
