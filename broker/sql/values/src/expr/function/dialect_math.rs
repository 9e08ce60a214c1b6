//! Numeric functions that differ between the dialects or exist in only one of them.

use super::Parameter::{Double, Integer, Number, Same, StrictDouble, Text};
use super::math::{extreme, round_to_digits, rounded};
use super::{
    Arguments, Eval, EvalResult, Function, Returns, Semantics, double_arg, function, function_with, int_arg, since,
    str_arg,
};
use crate::SqlState;
use crate::decimal::{DIGITS_MAX, Decimal, Rounding};
use crate::expr::EvalError;
use crate::overflow;
use crate::value::{Type, Value};
use std::cmp::Ordering;

pub(super) static FUNCTIONS: &[Function] = &[
    function(
        &["SINH"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::sinh(double_arg(v, 0))),
        ("SINH(0)", "0.0"),
    ),
    function(
        &["COSH"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::cosh(double_arg(v, 0))),
        ("COSH(0)", "1.0"),
    ),
    function(
        &["TANH"],
        &[Double],
        Returns::Double,
        |v| double_result(libm::tanh(double_arg(v, 0))),
        ("TANH(0)", "0.0"),
    ),
    function(
        &["COT"],
        &[Double],
        Returns::Double,
        |v| double_result(1.0 / libm::tan(double_arg(v, 0))),
        ("ROUND(COT(1), 6)", "0.642093"),
    ),
    function(&["PI"], &[], Returns::Double, |_| double_result(std::f64::consts::PI), ("PI()", "3.141592653589793")),
    function(&["E"], &[], Returns::Double, |_| double_result(std::f64::consts::E), ("E()", "2.718281828459045")),
    Function {
        required: 4,
        ..function(
            &["GEO_DISTANCE"],
            &[Double, Double, Double, Double, Text],
            Returns::Double,
            geo_distance,
            ("ROUND(GEO_DISTANCE(59.91, 10.75, 60.39, 5.32, 'miles'), 0)", "190.0"),
        )
    },
    integer_abs_function(Semantics::Ksql),
    integer_abs_function(Semantics::Flink),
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
    Function {
        semantics: Semantics::Flink,
        ..function(&["SIGN"], &[StrictDouble], Returns::Double, sign, ("SIGN(-2.5e0)", "-1.0"))
    },
    // Flink's variants return null if any argument is null.
    Function {
        semantics: Semantics::Flink,
        required: 1,
        variadic: true,
        ..function(
            &["GREATEST"],
            &[Same],
            Returns::First,
            |v| Ok(extreme(v, Ordering::Greater)),
            ("GREATEST(1, NULL)", "null"),
        )
    },
    Function {
        semantics: Semantics::Flink,
        required: 1,
        variadic: true,
        ..function(&["LEAST"], &[Same], Returns::First, |v| Ok(extreme(v, Ordering::Less)), ("LEAST(1, NULL)", "null"))
    },
];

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

/// `ABS` of integers. The minimum values have no positive counterpart and are returned unchanged,
/// as in Java.
const fn integer_abs_function(semantics: Semantics) -> Function {
    let integer_abs = |types: &[Type], v: Arguments<'_, '_>| {
        let int = int_arg(v, 0).unwrap_or(0);
        let abs = if types[0] == Type::Integer { i64::from((int as i32).wrapping_abs()) } else { int.wrapping_abs() };
        Ok(Value::Int(if abs < 0 { overflow::wrapped(abs) } else { abs }))
    };
    Function {
        semantics,
        ..function_with(&["ABS"], &[Integer], Returns::First, Eval::Typed(integer_abs), ("ABS(-3)", "3"))
    }
}

fn double_result(number: f64) -> EvalResult {
    Ok(Value::Double(number))
}

/// Truncates to a BIGINT, saturating at its bounds.
fn bigint(number: f64) -> EvalResult {
    let fits = (i64::MIN as f64..i64::MAX as f64).contains(&number);
    Ok(Value::Int(if fits { number as i64 } else { overflow::wrapped(number as i64) }))
}

fn sign(values: Arguments<'_, '_>) -> EvalResult {
    let number = double_arg(values, 0);
    double_result(if number == 0.0 || number.is_nan() { number } else { number.signum() })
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

/// The great-circle distance between two points given by latitude and longitude, in kilometres or
/// miles.
pub(super) fn geo_distance(values: Arguments<'_, '_>) -> EvalResult {
    let [lat1, lon1, lat2, lon2] = [0, 1, 2, 3].map(|at| double_arg(values, at));
    if [lat1, lat2].iter().any(|lat| lat.abs() > 90.0) || [lon1, lon2].iter().any(|lon| lon.abs() > 180.0) {
        return Err(EvalError::new("latitude must be from -90 to 90, and longitude from -180 to 180"));
    }
    let radius = match str_arg(values, 4).trim().to_ascii_lowercase().as_str() {
        "" | "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => 6371.0,
        "mi" | "mile" | "miles" => 3959.0,
        other => return Err(EvalError::new(format!("'{other}' is not a unit of distance: use KM or MILES"))),
    };
    let haversine = |degrees: f64| {
        let sin = libm::sin(degrees.to_radians() / 2.0);
        sin * sin
    };
    let a =
        haversine(lat2 - lat1) + haversine(lon2 - lon1) * libm::cos(lat1.to_radians()) * libm::cos(lat2.to_radians());
    double_result(2.0 * libm::asin(a.min(1.0).sqrt()) * radius)
}
