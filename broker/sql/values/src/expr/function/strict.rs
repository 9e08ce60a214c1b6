//! Overloads for the dialects in which a function returns the true value or fails.

use std::collections::{BTreeMap, VecDeque};

use super::Parameter::{Any, Array, Bytes, Integer, Text};
use super::{
    Arguments, CallContext, Eval, EvalResult, Function, Parameter, Returns, Semantics, function_with, int_arg, search,
    str_arg, string, string_result,
};
use crate::SqlState;
use crate::expr::{EvalError, Pattern, operations};
use crate::logical::widen_float;
use crate::value::{Type, Value};

/// Each takes the place of the overloads with the same names and parameters.
pub(super) static FUNCTIONS: &[Function] = &[
    strict(&["ABS"], &[Integer], Returns::First, Eval::Typed(abs)),
    Function {
        required: 1,
        variadic: true,
        takes_null: true,
        ..strict(&["PRINTF"], &[Text, Any], Returns::Text, Eval::Typed(printf))
    },
    Function {
        required: 2,
        ..strict(&["ARRAY_SLICE"], &[Array, Integer, Integer], Returns::First, Eval::Plain(slice))
    },
    strict(&["FROM_BASE64"], &[Text], Returns::Text, Eval::Plain(from_base64)),
    strict(&["FROM_BYTES"], &[Bytes, Text], Returns::Text, Eval::Plain(from_bytes)),
    strict(&["TO_BYTES"], &[Text; 2], Returns::Bytes, Eval::Plain(to_bytes)),
    strict(&["DECODE"], &[Bytes, Text], Returns::Text, Eval::Plain(decode)),
    strict(&["ENCODE"], &[Text; 2], Returns::Bytes, Eval::Plain(encode)),
    Function {
        required: 2,
        ..strict(&["INSTR"], &[Text, Text, Integer, Integer], Returns::Integer, Eval::Plain(instr))
    },
    strict(&["REGEXP_SPLIT_TO_ARRAY"], &[Text; 2], Returns::TextArray, Eval::Regex(1, split)),
    strict(&["ASCII"], &[Text], Returns::Integer, Eval::Plain(code_point)),
    strict(&["CHR"], &[Integer], Returns::Text, Eval::Plain(character)),
    strict(&["REPLACE"], &[Text; 3], Returns::Text, Eval::Plain(replace)),
    Function { required: 2, ..strict(&["LPAD"], &[Text, Integer, Text], Returns::Text, Eval::Plain(|v| pad(v, true))) },
    Function {
        required: 2,
        ..strict(&["RPAD"], &[Text, Integer, Text], Returns::Text, Eval::Plain(|v| pad(v, false)))
    },
    Function {
        required: 3,
        ..strict(&["OVERLAY"], &[Text, Text, Integer, Integer], Returns::Text, Eval::Plain(overlay))
    },
    Function {
        required: 2,
        ..strict(&["REGEXP_EXTRACT"], &[Text, Text, Integer], Returns::Text, Eval::Regex(1, extract))
    },
    Function {
        required: 2,
        ..strict(&["REGEXP_EXTRACT_ALL"], &[Text, Text, Integer], Returns::TextArray, Eval::Regex(1, extract_all))
    },
];

/// The functions that return null for invalid arguments, and otherwise only for null ones.
const NULL_IF_INVALID: [&str; 9] = ["SUBSTRING", "CHR", "LPAD", "RPAD", "UNHEX", "UUID", "ARRAY_SORT", "CEIL", "FLOOR"];

/// Makes equal doubles identical, at any depth, so that they can be compared as bytes.
pub static CANONICAL: Function = strict(&["CANONICAL"], &[Any], Returns::First, Eval::Plain(|v| Ok(canonical(&v[0]))));

/// Replaces a double that is the shortest form of a float by a number of the second argument that rounds to this float, if
/// there is one. In an array, it replaces each element.
pub static MATCH_FLOAT: Function =
    strict(&["MATCH_FLOAT"], &[Any, Array], Returns::First, Eval::Plain(|v| Ok(match_float(&v[0], &v[1]))));

/// [`operations::ordinal`] of a double.
pub static ORDINAL: Function = strict(&["ORDINAL"], &[Parameter::Double], Returns::BigInt, Eval::Plain(ordinal));

/// Returns its argument, as a value of the type in its [`CallContext::Logical`].
pub static CONFORM: Function = strict(&["CONFORM"], &[Any], Returns::First, Eval::Plain(|v| Ok(Value::clone(&v[0]))));

/// Stands for the field that its first argument was read from, as the type that the third names. The
/// optimizer replaces it if it finds that field; otherwise it returns its second argument.
pub static ENCODED_FIELD: Function =
    strict(&["ENCODED_FIELD"], &[Any, Any, Text], Returns::First, Eval::Plain(|v| Ok(Value::clone(&v[1]))));

/// Replaces each element of an array or map by a struct of it and its counterpart in a second one. If the
/// third argument is true, a null stays null, so that it sorts as one.
pub static ENCODED_PAIRS: Function = strict(
    &["ENCODED_PAIRS"],
    &[Any, Any, Any],
    Returns::First,
    Eval::Plain(|v| Ok(pairs(&v[0], &v[1], v[2].as_bool() == Some(true)))),
);

/// Replaces each element of an array by its counterpart in the other arguments, which are arrays of
/// [`ENCODED_PAIRS`].
pub static ENCODED_ELEMENTS: Function = Function {
    variadic: true,
    takes_null: true,
    ..strict(&["ENCODED_ELEMENTS"], &[Any, Any], Returns::First, Eval::Plain(counterparts))
};

/// Returns a number. The other arguments tell the compiler which type it counts, and whether in nanoseconds.
pub static TIME_COUNT: Function =
    strict(&["TIME_COUNT"], &[Any, Text, Any], Returns::First, Eval::Plain(|v| Ok(Value::clone(&v[0]))));

/// Returns true, or fails for a null in the column that the second argument names.
pub static CHECK_NOT_NULL: Function = Function {
    takes_null: true,
    ..strict(&["CHECK_NOT_NULL"], &[Any, Text], Returns::Boolean, Eval::Plain(check_not_null))
};

impl Function {
    /// The context that turns this overload's result for invalid arguments into an error.
    pub fn strict_context(&self) -> Option<CallContext> {
        let is_checked = matches!(self.eval, Eval::Plain(_))
            && matches!(self.semantics, Semantics::All | Semantics::Flink)
            && (NULL_IF_INVALID.contains(&self.name())
                || (self.result == Returns::Double && self.parameter(0) == Some(Parameter::Double)));
        is_checked.then_some(CallContext::Defined)
    }

    /// Whether a call cannot fail, and only prepares its first argument for a comparison.
    pub fn is_comparison_key(&self) -> bool {
        *self == ORDINAL || *self == CANONICAL || *self == MATCH_FLOAT
    }

    /// See [`CallContext::Defined`].
    pub(super) fn check_defined(&self, result: Value, values: Arguments<'_, '_>) -> EvalResult {
        let is_defined = |value: &Value| match value {
            Value::Double(double) => double.is_finite(),
            other => !other.is_null(),
        };
        if is_defined(&result) || !values.iter().all(|value| is_defined(value)) {
            return Ok(result);
        }
        Err(undefined(self.name(), values))
    }
}

pub(super) const fn strict(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: Eval,
) -> Function {
    Function { semantics: Semantics::Strict, ..function_with(names, parameters, result, eval, ("", "")) }
}

fn pairs(own: &Value, encoded: &Value, keeps_nulls: bool) -> Value {
    let pair = |(own, encoded): (&Value, &Value)| match own {
        Value::Null if keeps_nulls => Value::Null,
        _ => Value::Struct([own.clone(), encoded.clone()].into()),
    };
    match (own, encoded) {
        (Value::Array(own), Value::Array(encoded)) => Value::Array(own.iter().zip(encoded).map(pair).collect()),
        (Value::Map(own), Value::Map(encoded)) => Value::Map(
            own.iter().zip(encoded).map(|(own, encoded)| (own.0.clone(), pair((&own.1, &encoded.1)))).collect(),
        ),
        _ => Value::Null,
    }
}

fn counterparts(values: Arguments<'_, '_>) -> EvalResult {
    let Value::Array(elements) = &*values[0] else { return Ok(Value::Null) };
    let mut known = BTreeMap::from([(&Value::Null, VecDeque::from([&Value::Null]))]);
    for pairs in &values[1..] {
        let Value::Array(pairs) = &**pairs else { continue };
        for pair in pairs {
            if let Value::Struct(pair) = pair
                && let [own, encoded] = &pair[..]
            {
                known.entry(own).or_default().push_back(encoded);
            }
        }
    }
    // Equal elements take their counterparts in order.
    let next = |queue: &mut VecDeque<&Value>| {
        if queue.len() > 1 { queue.pop_front() } else { queue.front().copied() }.cloned()
    };
    let found: Option<_> = elements.iter().map(|own| known.get_mut(own).and_then(next)).collect();
    found.map(Value::Array).ok_or_else(|| {
        EvalError::new("too many values differ only in their nanoseconds or their text")
            .with_remedy("convert them before they are aggregated")
    })
}

pub(super) fn undefined(name: &str, values: Arguments<'_, '_>) -> EvalError {
    let text = |value: &Value| match value {
        Value::String(text) => format!("'{}'", crate::expr::shorten(text)),
        Value::Int(_) | Value::Double(_) | Value::Decimal(..) => crate::expr::format_value(value, &Type::Double),
        _ => "...".to_owned(),
    };
    let arguments: Vec<String> = values.iter().map(|value| text(value)).collect();
    EvalError::of(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("{name}({}) is undefined or out of range", arguments.join(", ")),
    )
}

pub(super) fn integer(int: i128, data_type: &Type) -> Option<Value> {
    i64::try_from(int).ok().filter(|int| *data_type != Type::Integer || i32::try_from(*int).is_ok()).map(Value::Int)
}

fn abs(types: &[Type], values: Arguments<'_, '_>) -> EvalResult {
    integer(i128::from(int_arg(values, 0).unwrap_or(0)).abs(), &types[0]).ok_or_else(|| undefined("ABS", values))
}

fn printf(types: &[Type], values: Arguments<'_, '_>) -> EvalResult {
    match super::printf::printf(types, values)? {
        Value::Null if values.iter().all(|value| !value.is_null()) => Err(undefined("PRINTF", values)),
        text => Ok(text),
    }
}

fn slice(values: Arguments<'_, '_>) -> EvalResult {
    let is_after_end = int_arg(values, 1) > i64::try_from(super::array_arg(values, 0).len()).ok();
    if is_after_end { Ok(Value::Array(Box::default())) } else { super::array::flink_slice(values) }
}

fn from_base64(values: Arguments<'_, '_>) -> EvalResult {
    let text = String::from_utf8(super::bytes::decode_string(str_arg(values, 0), "base64")?);
    let invalid = |_| EvalError::new("the result of FROM_BASE64 is not UTF-8: use TO_BYTES(text, 'base64')");
    string_result(Some(text.map_err(invalid)?))
}

/// Checks that a conversion in the encoding of the second argument has replaced nothing.
fn lossless(result: Value, is_valid: bool, values: Arguments<'_, '_>) -> EvalResult {
    let error = || EvalError::new(format!("the value is not valid in the encoding '{}'", str_arg(values, 1)));
    is_valid.then_some(result).ok_or_else(error)
}

fn from_bytes(values: Arguments<'_, '_>) -> EvalResult {
    let (input, encoding) = (super::raw_arg(values, 0), str_arg(values, 1));
    let text = super::bytes::encode_bytes(input, encoding)?;
    let is_valid = !text.contains(char::REPLACEMENT_CHARACTER) || text.as_bytes() == input;
    lossless(Value::String(text.into()), is_valid, values)
}

fn to_bytes(values: Arguments<'_, '_>) -> EvalResult {
    let (text, encoding) = (str_arg(values, 0), str_arg(values, 1));
    let is_valid = !encoding.eq_ignore_ascii_case("ascii") || text.is_ascii();
    lossless(Value::Bytes(super::bytes::decode_string(text, encoding)?.into()), is_valid, values)
}

fn decode(values: Arguments<'_, '_>) -> EvalResult {
    let (input, result) = (super::raw_arg(values, 0), super::bytes::decode(values)?);
    let charset = match str_arg(values, 1) {
        name if !name.eq_ignore_ascii_case("UTF-16") => name,
        _ if input.starts_with(&[0xff, 0xfe]) => "UTF-16LE",
        _ => "UTF-16BE",
    };
    // The input can start with a byte order mark.
    let is_valid = input.ends_with(&super::bytes::encode_in_charset(result.as_str().unwrap_or_default(), charset)?);
    lossless(result, is_valid, values)
}

fn encode(values: Arguments<'_, '_>) -> EvalResult {
    let (text, charset) = (str_arg(values, 0), str_arg(values, 1).to_ascii_uppercase());
    let bytes = super::bytes::encode_in_charset(text, &charset)?;
    let is_valid = charset.starts_with("UTF") || bytes.iter().copied().map(char::from).eq(text.chars());
    lossless(Value::Bytes(bytes.into()), is_valid, values)
}

fn instr(values: Arguments<'_, '_>) -> EvalResult {
    if values.len() == 2 && str_arg(values, 1).is_empty() { Ok(Value::Int(1)) } else { search::instr(values) }
}

fn split(pattern: &Pattern, values: Arguments<'_, '_>) -> EvalResult {
    Ok(match str_arg(values, 0) {
        "" => Value::Array(Box::new([Value::string("")])),
        text => pattern.split(text),
    })
}

fn code_point(values: Arguments<'_, '_>) -> EvalResult {
    Ok(Value::Int(str_arg(values, 0).chars().next().map_or(0, u32::from).into()))
}

fn character(values: Arguments<'_, '_>) -> EvalResult {
    let char = int_arg(values, 0).and_then(|code| char::from_u32(u32::try_from(code).ok()?));
    string_result(Some(char.ok_or_else(|| undefined("CHR", values))?.to_string()))
}

fn replace(values: Arguments<'_, '_>) -> EvalResult {
    if str_arg(values, 1).is_empty() { Ok(Value::string(str_arg(values, 0))) } else { search::replace(values) }
}

/// A negative length counts as 0, and an empty padding adds nothing.
fn pad(values: Arguments<'_, '_>, pad_left: bool) -> EvalResult {
    Ok(match string::pad(values, pad_left)? {
        Value::Null if int_arg(values, 1) < Some(0) => Value::string(""),
        Value::Null => Value::string(str_arg(values, 0)),
        padded => padded,
    })
}

fn overlay(values: Arguments<'_, '_>) -> EvalResult {
    let (text, replacement) = (str_arg(values, 0), str_arg(values, 1));
    let kept = int_arg(values, 2).and_then(|from| usize::try_from(from).ok()?.checked_sub(1));
    let replaced = int_arg(values, 3).map_or(Some(replacement.chars().count()), |count| usize::try_from(count).ok());
    let (kept, replaced) = kept.zip(replaced).ok_or_else(|| undefined("OVERLAY", values))?;
    let rest = text.chars().skip(kept.saturating_add(replaced));
    string_result(Some(text.chars().take(kept).chain(replacement.chars()).chain(rest).collect::<String>()))
}

fn group(pattern: &Pattern, values: Arguments<'_, '_>, default: i64) -> Result<i64, EvalError> {
    let group = int_arg(values, 2).unwrap_or(default);
    if usize::try_from(group).is_ok_and(|group| group < pattern.regex().captures_len()) {
        return Ok(group);
    }
    Err(EvalError::new(format!("the pattern '{}' has no group {group}", crate::expr::shorten(str_arg(values, 1)))))
}

fn extract(pattern: &Pattern, values: Arguments<'_, '_>) -> EvalResult {
    Ok(pattern.extract(str_arg(values, 0), group(pattern, values, 0)?))
}

/// Takes the first group by default, or the whole match if the pattern has no group.
fn extract_all(pattern: &Pattern, values: Arguments<'_, '_>) -> EvalResult {
    let default = i64::from(pattern.regex().captures_len() > 1);
    Ok(pattern.extract_all(str_arg(values, 0), group(pattern, values, default)?))
}

fn canonical(value: &Value) -> Value {
    match value {
        Value::Double(double) if double.is_nan() => Value::Double(f64::NAN),
        // -0.0 + 0.0 is 0.0.
        Value::Double(double) => Value::Double(double + 0.0),
        Value::Array(values) => Value::Array(values.iter().map(canonical).collect()),
        Value::Struct(values) => Value::Struct(values.iter().map(canonical).collect()),
        Value::Map(entries) => Value::Map(entries.iter().map(|(key, value)| (key.clone(), canonical(value))).collect()),
        other => other.clone(),
    }
}

fn match_float(value: &Value, numbers: &Value) -> Value {
    match (value, numbers) {
        (Value::Array(items), _) => Value::Array(items.iter().map(|item| match_float(item, numbers)).collect()),
        (&Value::Double(double), Value::Array(numbers)) => {
            let number = numbers.iter().find(|it| it.as_double().is_some_and(|it| it as f32 == double as f32));
            number.filter(|_| widen_float(double as f32) == double).unwrap_or(value).clone()
        }
        _ => value.clone(),
    }
}

fn ordinal(values: Arguments<'_, '_>) -> EvalResult {
    Ok(values[0].as_double().map(operations::ordinal).map_or(Value::Null, Value::Int))
}

fn check_not_null(values: Arguments<'_, '_>) -> EvalResult {
    if values[0].is_null() {
        return Err(EvalError::of(
            SqlState::NOT_NULL_VIOLATION,
            format!("'{}' is null, but is declared NOT NULL", str_arg(values, 1)),
        ));
    }
    Ok(Value::Bool(true))
}
