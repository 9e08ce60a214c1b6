//! Operators, and the conversions that the compiler inserts.

use std::cmp::Ordering;

use super::super::{Eval, array_arg, bytes, double_arg, function_with, str_arg};
use super::Parameter::{self, Any, Array, BigInt, Bytes, Double, Integer, Number, SameArray, Text};
use super::Returns::{self, Boolean, First};
use super::cast::{cast, output, real_output, real_to_numeric, to_real};
use super::math::checked_if_finite;
use super::numeric::{Numeric, arg};
use super::{Arguments, EvalResult, Function, NUMERIC, Semantics, array, fail, fail_with, function, int, string, text};
use crate::SqlState;
use crate::decimal::DIGITS_MAX;
use crate::expr::{operations, shorten};
use crate::value::{Type, Value};

/// [`FIXED_SCALE`] rounds a number only if this many significant digits remain.
const RETAINED_DIGITS_MIN: i64 = 12;

pub(crate) static OPERATORS: &[Function] = &[
    operator(&["+"], &[Number; 2], First, |v| arg(v, 0).plus(&arg(v, 1)).into_value()),
    operator(&["-"], &[Number; 2], First, |v| arg(v, 0).minus(&arg(v, 1)).into_value()),
    operator(&["-"], &[Number], First, |v| arg(v, 0).negated().into_value()),
    operator(&["*"], &[Number; 2], First, |v| arg(v, 0).times(&arg(v, 1)).into_value()),
    operator(&["/"], &[Number; 2], First, |v| arg(v, 0).divided(&arg(v, 1))?.into_value()),
    operator(&["*"], &[Double; 2], First, |v| {
        let (a, b) = (double_arg(v, 0), double_arg(v, 1));
        checked_if_finite(a * b, &[a, b], a == 0.0 || b == 0.0)
    }),
    operator(&["/"], &[Double; 2], First, |v| {
        let (a, b) = (double_arg(v, 0), double_arg(v, 1));
        if b == 0.0 {
            fail_with(SqlState::DIVISION_BY_ZERO, format!("{a} is divided by zero"))
        } else {
            checked_if_finite(a / b, &[a, b], a == 0.0)
        }
    }),
    operator(&["&"], &[BigInt; 2], First, |v| Ok(Value::Int(int(v, 0) & int(v, 1)))),
    operator(&["|"], &[BigInt; 2], First, |v| Ok(Value::Int(int(v, 0) | int(v, 1)))),
    operator(&["#"], &[BigInt; 2], First, |v| Ok(Value::Int(int(v, 0) ^ int(v, 1)))),
    operator(&["~"], &[BigInt], First, |v| Ok(Value::Int(!int(v, 0)))),
    operator(&["<<"], &[BigInt, Integer], First, |v| shift(v, |int, bits| i64::try_from(i128::from(int) << bits).ok())),
    operator(&[">>"], &[BigInt, Integer], First, |v| shift(v, |int, bits| Some(int >> bits))),
    operator(&["||"], &[Text; 2], First, |v| text([str_arg(v, 0), str_arg(v, 1)].concat())),
    operator(&["||"], &[Bytes; 2], First, |v| Ok(Value::Bytes([bytes(v, 0), bytes(v, 1)].concat().into()))),
    operator(&["@>"], &[SameArray; 2], Boolean, |v| Ok(Value::Bool(array::occurrences(v, 1, 0).all(|found| found)))),
    operator(&["<@"], &[SameArray; 2], Boolean, |v| Ok(Value::Bool(array::occurrences(v, 0, 1).all(|found| found)))),
    operator(&["&&"], &[SameArray; 2], Boolean, |v| Ok(Value::Bool(array::occurrences(v, 0, 1).any(|found| found)))),
    operator(&["[]"], &[Array, Integer], Returns::Element, |v| {
        Ok(operations::element(&v[0], int(v, 1).max(0)).cloned().unwrap_or_default())
    }),
    operator(&["[:]"], &[Array, Integer, Integer], First, |v| {
        let elements = array_arg(v, 0).iter().take(super::count(int(v, 2)));
        Ok(Value::Array(elements.skip(super::count(int(v, 1) - 1)).cloned().collect()))
    }),
];

pub(super) static CONVERSIONS: [&Function; 16] = [
    &CAST,
    &OUTPUT,
    &SMALLINT,
    &REAL,
    &REAL_TO_TEXT,
    &REAL_TO_NUMERIC,
    &CHAR,
    &FIXED_SCALE,
    &SORT_KEY,
    &GREATEST,
    &LEAST,
    &NULLIF,
    &SHIFT_COUNT,
    &SIMILAR,
    &UNSCALED,
    &VARIANCE,
];

/// Its context is the source type and the target type.
pub static CAST: Function = typed(&["CAST"], |types, v| match types {
    [from, to] => cast(&v[0], from, to),
    _ => fail("a cast needs two types"),
});

/// The text of a value in `CONCAT` and `FORMAT`.
pub static OUTPUT: Function = operator(&["OUTPUT"], &[Any], Returns::Text, |v| text(output(&v[0])));

/// Checks that an integer has 16 bits.
pub static SMALLINT: Function = operator(&["SMALLINT"], &[Integer], First, |v| match i16::try_from(int(v, 0)) {
    Ok(_) => Ok(Value::Int(int(v, 0))),
    Err(_) => fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{} is out of range for SMALLINT", int(v, 0))),
});

/// Rounds a number or its text to single precision.
pub static REAL: Function = operator(&["REAL"], &[Any], Returns::Double, |v| to_real(&v[0]));

/// The text of a `real`.
pub static REAL_TO_TEXT: Function =
    operator(&["REAL_TO_TEXT"], &[Double], Returns::Text, |v| text(real_output(double_arg(v, 0))));

/// The six significant digits of a `real`.
pub static REAL_TO_NUMERIC: Function =
    operator(&["REAL_TO_NUMERIC"], &[Double], First, |v| real_to_numeric(double_arg(v, 0)));

/// Removes the padding of a `char(n)`.
pub static CHAR: Function = operator(&["CHAR"], &[Text], First, |v| text(str_arg(v, 0).trim_end_matches(' ')));

/// Converts a [`NUMERIC`] to the scale of its column.
pub static FIXED_SCALE: Function = operator(&["FIXED_SCALE"], &[Number, Integer], First, fixed_scale);

/// A value that compares as the given [`NUMERIC`] or array does in PostgreSQL.
pub static SORT_KEY: Function = typed(&["SORT_KEY"], |types, v| Ok(sort_key(types, &v[0])));

/// `GREATEST` of values of the type in the context.
pub static GREATEST: Function =
    super::variadic(1, typed(&["GREATEST"], |types, v| extreme(types, v, Ordering::Greater)));

/// `LEAST` of values of the type in the context.
pub static LEAST: Function = super::variadic(1, typed(&["LEAST"], |types, v| extreme(types, v, Ordering::Less)));

/// `NULLIF` of values of the type in the context.
pub static NULLIF: Function = super::variadic(
    2,
    typed(&["NULLIF"], |types, v| {
        Ok(if sort_key(types, &v[0]) == sort_key(types, &v[1]) { Value::Null } else { v[0].as_ref().clone() })
    }),
);

/// Checks the number of bits by which an `integer` is shifted.
pub static SHIFT_COUNT: Function = operator(&["SHIFT_COUNT"], &[Integer], First, |v| match int(v, 0) {
    bits @ 0..32 => Ok(Value::Int(bits)),
    bits => fail(format!("an INTEGER can't be shifted by {bits} bits")),
});

/// Translates a pattern of `SIMILAR TO`, with its escape character, to a regular expression.
pub static SIMILAR: Function = operator(&["SIMILAR"], &[Text; 2], First, string::similar_to_regex);

/// The digits of an exact number as a double, of which an aggregate keeps exact sums.
pub static UNSCALED: Function = operator(&["UNSCALED"], &[Number], Returns::Double, |v| {
    match v[0].as_decimal().map(|decimal| decimal.unscaled()).filter(|digits| *digits as f64 as i128 == *digits) {
        Some(digits) => Ok(Value::Double(digits as f64)),
        None => fail(format!("{} has too many digits for an exact variance; cast it to DOUBLE PRECISION", arg(v, 0))),
    }
});

/// A variance, from `n Σx² - (Σx)²` of [`UNSCALED`] values, `n` and their scale. The flags select
/// the variance of a sample, and the square root.
pub static VARIANCE: Function = operator(
    &["VARIANCE"],
    &[Number, BigInt, Integer, Parameter::Boolean, Parameter::Boolean],
    First,
    super::numeric::variance,
);

pub(super) const fn operator(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: fn(Arguments<'_, '_>) -> EvalResult,
) -> Function {
    function(names, parameters, result, eval, ("", ""))
}

const fn typed(names: &'static [&'static str], eval: fn(&[Type], Arguments<'_, '_>) -> EvalResult) -> Function {
    Function { semantics: Semantics::Postgres, ..function_with(names, &[Any], First, Eval::Typed(eval), ("", "")) }
}

/// PostgreSQL leaves a shift that overflows to the processor.
fn shift(values: Arguments<'_, '_>, apply: fn(i64, i64) -> Option<i64>) -> EvalResult {
    let (int, bits) = (int(values, 0), int(values, 1));
    let shifted = if (0..64).contains(&bits) { apply(int, bits) } else { None };
    shifted.map_or_else(
        || fail_with(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{int} shifted by {bits} bits is out of range")),
        |int| Ok(Value::Int(int)),
    )
}

fn fixed_scale(values: Arguments<'_, '_>) -> EvalResult {
    let scale = int(values, 1).clamp(0, DIGITS_MAX.into());
    let exact = values[0].as_decimal().filter(|decimal| i64::from(decimal.scale()) <= scale);
    if let Some(decimal) = exact.and_then(|decimal| decimal.fit(DIGITS_MAX, scale as u8)) {
        return Ok(decimal.into());
    }
    let number = arg(values, 0);
    let rounded = number.round(scale);
    let is_close = number.weight() + 1 + scale >= RETAINED_DIGITS_MIN || rounded.compare(&number).is_eq();
    match rounded.to_decimal().filter(|_| is_close) {
        Some(decimal) => Ok(decimal.into()),
        None => fail(format!("{} does not fit DECIMAL({DIGITS_MAX}, {scale})", shorten(&number.to_string())))
            .map_err(|error| error.with_remedy("use ROUND or a cast to DOUBLE PRECISION")),
    }
}

pub(super) fn sort_key(types: &[Type], value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        _ if types == [NUMERIC] => Value::Bytes(numeric_key(&Numeric::from_value(value)).into()),
        // Adding zero turns -0 into 0.
        Value::Double(double) => Value::Double(double + 0.0),
        // A null element is greater than any other.
        Value::Array(elements) => Value::Array(
            elements.iter().map(|it| Value::Struct([Value::Bool(it.is_null()), sort_key(&[], it)].into())).collect(),
        ),
        other => other.clone(),
    }
}

/// The sign, the exponent, the significant digits and a terminator, inverted for a negative number.
pub(crate) fn numeric_key(number: &Numeric) -> Vec<u8> {
    let mut key = vec![(number.signum() + 1) as u8];
    key.extend(((number.weight() + 0x8000) as u16).to_be_bytes());
    key.extend(number.to_string().replace(['-', '.'], "").trim_matches('0').bytes().chain([0]));
    if number.signum() < 0 {
        key[1..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    key
}

fn extreme(types: &[Type], values: Arguments<'_, '_>, wanted: Ordering) -> EvalResult {
    let candidates = values.iter().filter(|value| !value.is_null()).map(|value| (sort_key(types, value), value));
    let best = candidates.reduce(|best, next| if next.0.cmp(&best.0) == wanted { next } else { best });
    Ok(best.map_or(Value::Null, |(_, value)| value.as_ref().clone()))
}
