//! Numeric functions that differ between the dialects or exist in only one of them.

use super::Parameter::{Double, Integer, Same, StrictDouble, Text};
use super::math::{double_result, extreme};
use super::{
    Arguments, Eval, EvalResult, Function, Returns, Semantics, double_arg, function, function_with, int_arg, str_arg,
};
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

fn sign(values: Arguments<'_, '_>) -> EvalResult {
    let number = double_arg(values, 0);
    double_result(if number == 0.0 || number.is_nan() { number } else { number.signum() })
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
