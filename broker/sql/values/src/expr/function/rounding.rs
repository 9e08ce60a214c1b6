//! `ROUND`, `TRUNC`, `CEIL` and `FLOOR` of numbers, in all dialects but PostgreSQL's.

use super::Parameter::{Integer, Number, StrictDouble};
use super::math::double_result;
use super::strict::{integer, strict, undefined};
use super::{
    Arguments, Eval, EvalResult, Function, Returns, Semantics, double_arg, function, function_with, int_arg, since,
};
use crate::decimal::{DIGITS_MAX, Decimal, Rounding};
use crate::expr::EvalError;
use crate::value::{Type, Value};
use crate::{SqlState, overflow};

pub(super) static FUNCTIONS: &[Function] = &[
    function(
        &["CEIL", "CEILING"],
        &[Number],
        Returns::First,
        |v| round_to_integer(v, f64::ceil, Rounding::Ceiling),
        ("CEIL(1.2e0)", "2.0"),
    ),
    function(
        &["FLOOR"],
        &[Number],
        Returns::First,
        |v| round_to_integer(v, f64::floor, Rounding::Floor),
        ("FLOOR(-1.2e0)", "-2.0"),
    ),
    Function {
        required: 1,
        ..function(&["ROUND"], &[Number, Integer], Returns::First, round, ("ROUND(2.345e0, 2)", "2.35"))
    },
    Function {
        required: 1,
        ..function(&["TRUNC", "TRUNCATE"], &[Number, Integer], Returns::First, truncate, ("TRUNC(2.349e0, 2)", "2.34"))
    },
    // ksqlDB rounds to an integer, with ties towards positive infinity.
    Function {
        semantics: Semantics::Ksql,
        ..function(
            &["ROUND"],
            &[StrictDouble],
            Returns::BigInt,
            |v| bigint(round_half_ceiling(v)),
            ("ROUND(-2.5e0)", "-2"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        ..function(
            &["ROUND"],
            &[StrictDouble, Integer],
            Returns::Double,
            |v| {
                double_result(round_decimal_digits(
                    v,
                    |rest, negative| if negative { rest > HALF_DIGITS } else { rest >= HALF_DIGITS },
                ))
            },
            ("ROUND(-2.345e0, 2)", "-2.34"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        ..function(
            &["ROUND"],
            &[Number],
            Returns::FirstWithoutScale,
            |v| {
                let rounded = |number: Decimal| number.rounded(0, Rounding::HalfUp)?.fit(DIGITS_MAX, 0);
                Ok(match v[0].as_ref() {
                    Value::Decimal(..) => v[0].as_decimal().and_then(rounded).map_or(Value::Null, Value::from),
                    integer => integer.clone(),
                })
            },
            ("ROUND(-2.5)", "-2"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        ..function(
            &["ROUND"],
            &[Number, Integer],
            Returns::First,
            |v| round_to_digits(v, f64::round, Rounding::HalfUp),
            ("ROUND(-2.25, 1)", "-2.20"),
        )
    },
    Function {
        semantics: Semantics::Ksql,
        ..function(&["TRUNC"], &[StrictDouble], Returns::BigInt, |v| bigint(double_arg(v, 0)), ("TRUNC(-2.5e0)", "-2"))
    },
    // Flink rounds ties away from zero.
    Function {
        semantics: Semantics::Flink,
        required: 1,
        ..function(
            &["ROUND"],
            &[StrictDouble, Integer],
            Returns::Double,
            |v| double_result(round_decimal_digits(v, |rest, _| rest >= HALF_DIGITS)),
            ("ROUND(-2.345e0, 2)", "-2.35"),
        )
    },
    Function {
        required: 1,
        ..function(
            &["TRUNC", "TRUNCATE"],
            &[StrictDouble, Integer],
            Returns::Double,
            |v| double_result(round_decimal_digits(v, |_, _| false)),
            ("TRUNCATE(2.349e0, 2)", "2.34"),
        )
    },
    // Earlier editions round integers as doubles.
    Function {
        semantics: Semantics::Ksql,
        ..integer_rounding_function(&["ROUND"], |types, v| round_integer(&types[0], v, Rounding::HalfUp))
    },
    integer_rounding_function(&["ROUND"], |types, v| round_integer(&types[0], v, Rounding::HalfAwayFromZero)),
    integer_rounding_function(&["TRUNC", "TRUNCATE"], |types, v| round_integer(&types[0], v, Rounding::Down)),
    since(
        1,
        function(
            &["CEIL", "CEILING"],
            &[Number, Integer],
            Returns::First,
            ceil_to_scale,
            ("CEILING(1.231e0, 2)", "1.24"),
        ),
    ),
    since(1, function(&["FLOOR"], &[Number, Integer], Returns::First, floor_to_scale, ("FLOOR(1.239e0, 2)", "1.23"))),
    strict_function(&["ROUND"], |types, v| round_or_fail(&types[0], v, Rounding::HalfAwayFromZero, f64::round)),
    strict_function(&["TRUNC", "TRUNCATE"], |types, v| round_or_fail(&types[0], v, Rounding::Down, f64::trunc)),
];

/// Applies a rounding function; integers are unchanged.
fn round_to_integer(
    values: Arguments<'_, '_>,
    round_double: fn(f64) -> f64,
    rounding: Rounding,
) -> Result<Value, EvalError> {
    Ok(match values[0].as_ref() {
        Value::Decimal(..) => rounded(&values[0], 0, rounding),
        Value::Double(double) => Value::Double(round_double(*double)),
        integer => integer.clone(),
    })
}

/// Rounds a decimal and keeps its scale; null on overflow.
fn rounded(value: &Value, digits: i64, rounding: Rounding) -> Value {
    let rounded = value.as_decimal().and_then(|decimal| decimal.rounded(digits, rounding));
    rounded.map_or(Value::Null, Value::from)
}

fn round_to_digits(
    values: Arguments<'_, '_>,
    round_double: fn(f64) -> f64,
    rounding: Rounding,
) -> Result<Value, EvalError> {
    let digits = int_arg(values, 1).unwrap_or(0).clamp(-18, 18) as i32;
    let number = match values[0].as_ref() {
        Value::Double(double) => *double,
        Value::Decimal(..) => return Ok(rounded(&values[0], digits.into(), rounding)),
        Value::Int(int) if digits < 0 => {
            // Above 2^53 this loses digits. Plans from before feature level 5 keep that result, with a warning.
            let result = round_double_to_digits(*int as f64, digits, round_double)? as i64;
            let unit = 10_i64.pow(digits.unsigned_abs());
            // Stored plans do not have the argument's type, so a small argument counts as an INT.
            let fits = i32::try_from(*int).is_err() || i32::try_from(result).is_ok();
            let is_wrong = !fits || i128::from(result) != round_exactly(*int, unit, round_double);
            return Ok(Value::Int(if is_wrong { overflow::wrapped(result) } else { result }));
        }
        integer => return Ok(integer.clone()),
    };
    round_double_to_digits(number, digits, round_double).map(Value::Double)
}

/// Rounds to a multiple of `unit`, a power of ten. Only the first dropped digit decides the direction.
fn round_exactly(int: i64, unit: i64, round_double: fn(f64) -> f64) -> i128 {
    let first_dropped_digit = int % unit / (unit / 10);
    i128::from(int / unit + round_double(first_dropped_digit as f64 / 10.0) as i64) * i128::from(unit)
}

fn round_double_to_digits(number: f64, digits: i32, round_double: fn(f64) -> f64) -> Result<f64, EvalError> {
    // Powers of ten up to 10^18 are exact, and so is their decimal representation.
    let power = (0..digits.unsigned_abs()).fold(1.0, |power, _| power * 10.0);
    let result = if digits >= 0 { round_double(number * power) / power } else { round_double(number / power) * power };
    if result.is_finite() { Ok(result) } else { Ok(number) }
}

/// Rounds half away from zero, as SQL does.
fn round(values: Arguments<'_, '_>) -> Result<Value, EvalError> {
    round_to_digits(values, f64::round, Rounding::HalfAwayFromZero)
}

fn truncate(values: Arguments<'_, '_>) -> Result<Value, EvalError> {
    round_to_digits(values, f64::trunc, Rounding::Down)
}

pub(super) fn ceil_to_scale(values: Arguments<'_, '_>) -> EvalResult {
    round_to_scale(values, Rounding::Ceiling, |rest, negative| !negative && !rest.is_empty())
}

pub(super) fn floor_to_scale(values: Arguments<'_, '_>) -> EvalResult {
    round_to_scale(values, Rounding::Floor, |rest, negative| negative && !rest.is_empty())
}

/// With a negative scale, the result could have any number of digits more than its type.
fn round_to_scale(values: Arguments<'_, '_>, rounding: Rounding, rounds_up: fn(&str, bool) -> bool) -> EvalResult {
    match (values[0].as_ref(), int_arg(values, 1).unwrap_or(0)) {
        (_, scale @ ..0) => {
            let message = format!("the scale {scale} is negative: for hundreds, write CEIL(x / 100.0) * 100");
            Err(EvalError::of(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        (Value::Double(_), _) => double_result(round_decimal_digits(values, rounds_up)),
        (decimal @ Value::Decimal(..), scale) => Ok(rounded(decimal, scale, rounding)),
        (integer, _) => Ok(integer.clone()),
    }
}

const fn integer_rounding_function(
    names: &'static [&'static str],
    eval: fn(&[Type], Arguments<'_, '_>) -> EvalResult,
) -> Function {
    Function {
        applies: |library, types| !library.is_strict && matches!(types, [Type::Integer | Type::BigInt, _]),
        ..since(0, function_with(names, &[Integer; 2], Returns::First, Eval::Typed(eval), ("", "")))
    }
}

/// A result that does not fit the type wraps around, as in Java.
fn round_integer(data_type: &Type, values: Arguments<'_, '_>, rounding: Rounding) -> EvalResult {
    let rounded = values[0].as_decimal().and_then(|int| int.rounded(int_arg(values, 1).unwrap_or(0), rounding));
    let exact = rounded.ok_or_else(|| EvalError::new("only an integer can be rounded here"))?.unscaled();
    let result = if *data_type == Type::Integer { i64::from(exact as i32) } else { exact as i64 };
    Ok(Value::Int(if i128::from(result) == exact { result } else { overflow::wrapped(result) }))
}

/// Truncates to a BIGINT, saturating at its bounds.
fn bigint(number: f64) -> EvalResult {
    let fits = (i64::MIN as f64..i64::MAX as f64).contains(&number);
    Ok(Value::Int(if fits { number as i64 } else { overflow::wrapped(number as i64) }))
}

fn round_half_ceiling(values: Arguments<'_, '_>) -> f64 {
    let number = double_arg(values, 0);
    if number.fract() == -0.5 { number.ceil() } else { number.round() }
}

/// The digits after the decimal point of 0.5. Dropped digits are compared with it as strings.
const HALF_DIGITS: &str = "5";

/// Rounds the first argument to a number of decimal places using its decimal digits, so that 1.005
/// is not treated as slightly less. `rounds_up` decides from the dropped digits and the sign
/// whether the last digit is incremented.
fn round_decimal_digits(values: Arguments<'_, '_>, rounds_up: fn(&str, bool) -> bool) -> f64 {
    let number = double_arg(values, 0);
    let text = number.abs().to_string();
    let (integer_digits, fraction_digits) = text.split_once('.').unwrap_or((&text, ""));
    let places = int_arg(values, 1).unwrap_or(0).clamp(-400, 400);
    let integer_digit_count = i64::try_from(integer_digits.len()).unwrap_or(0);
    let retained_count = usize::try_from(integer_digit_count + places).ok();
    let digits = format!("{integer_digits}{fraction_digits}");
    let Some(retained_count) = retained_count.filter(|_| number.is_finite()) else {
        return if number.is_finite() { 0.0 } else { number };
    };
    let Some((retained_digits, dropped_digits)) = digits.split_at_checked(retained_count) else { return number };
    let is_rounded_up = rounds_up(dropped_digits.trim_end_matches('0'), number < 0.0);
    // All digits as one number, with a leading 0 to absorb a carry.
    let mut digits: Vec<u8> = std::iter::once(b'0').chain(retained_digits.bytes()).collect();
    if is_rounded_up {
        for digit in digits.iter_mut().rev() {
            if *digit < b'9' {
                *digit += 1;
                break;
            }
            *digit = b'0';
        }
    }
    let rounded = format!("{}e{}", String::from_utf8_lossy(&digits), -places);
    let rounded = rounded.parse().unwrap_or(number);
    if number < 0.0 && rounded > 0.0 { -rounded } else { rounded }
}

const fn strict_function(
    names: &'static [&'static str],
    eval: fn(&[Type], Arguments<'_, '_>) -> EvalResult,
) -> Function {
    Function { required: 1, ..strict(names, &[Number, Integer], Returns::First, Eval::Typed(eval)) }
}

fn round_or_fail(
    data_type: &Type,
    values: Arguments<'_, '_>,
    mode: Rounding,
    round_double: fn(f64) -> f64,
) -> EvalResult {
    let Some(exact) = values[0].as_decimal() else { return round_to_digits(values, round_double, mode) };
    let result = exact.rounded(int_arg(values, 1).unwrap_or(0), mode).and_then(|rounded| match data_type {
        Type::Decimal(..) => Some(Value::from(rounded)),
        _ => integer(rounded.unscaled(), data_type),
    });
    result.ok_or_else(|| undefined("ROUND", values))
}
