//! Matches the arguments of a call with the parameters of one overload, and converts them.

use super::coerce::{cast_to, cast_with, common_type, unify};
use super::context::CompileContext;
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::{strict, time};
use crate::sql::Error;
use leat_values::expr::Expr;
use leat_values::expr::function::{self, ARGUMENTS_MAX, Eval, Function, Parameter, Returns};
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

/// Why an overload was not selected.
pub(super) enum OverloadError {
    /// The arguments do not match its signature.
    Mismatch(Option<Error>),
    /// The arguments match, but one has an invalid value.
    InvalidValue(Error),
}

pub(super) fn apply_overload(
    function: &'static Function,
    mut arguments: Vec<TypedExpr>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, OverloadError> {
    let max_arguments = if function.variadic { ARGUMENTS_MAX } else { function.parameters.len() };
    if arguments.len() < function.required || arguments.len() > max_arguments {
        return Err(OverloadError::Mismatch(None));
    }
    let to_mismatch = |error: Error| OverloadError::Mismatch(Some(error));
    let is_unified =
        |at: usize| matches!(function.parameter(at), Some(Parameter::Same | Parameter::SameArray | Parameter::SameMap));
    let mut unified_arguments: Vec<TypedExpr> =
        (0..arguments.len()).filter(|at| is_unified(*at)).map(|at| arguments[at].clone()).collect();
    strict::align(&mut unified_arguments, rules, context);
    let (unified_arguments, data_type) = unify(unified_arguments, at, context).map_err(to_mismatch)?;
    let positions = (0..arguments.len()).filter(|at| is_unified(*at)).collect::<Vec<_>>();
    for (index, expr) in positions.into_iter().zip(unified_arguments) {
        arguments[index] = TypedExpr::new(expr, data_type.clone());
    }
    let array_element_type = element(function, &arguments, rules, context);
    if rules.is_strict && function.parameter(1) == Some(Parameter::Element) {
        strict::convert_decimals(&mut arguments[0], &Type::Array(array_element_type.clone().into()));
    }
    let (mut values, mut types) = (Vec::new(), Vec::new());
    for (position, argument) in arguments.into_iter().enumerate() {
        let parameter = function.parameter(position).ok_or(OverloadError::Mismatch(None))?;
        let to = target_type(parameter, &argument, &array_element_type).ok_or(OverloadError::Mismatch(None))?;
        let needs_string_cast =
            matches!(parameter, Parameter::CastToText | Parameter::TextArray) && argument.data_type != to;
        let argument = if needs_string_cast {
            cast_with(rules.casts, time::interval_as_text(argument, rules), &to, false, at).map_err(to_mismatch)?
        } else {
            argument
        };
        let value = strict::coerce(argument, &to, rules, at, context).map_err(to_mismatch)?;
        values.push(strict::argument(function.name(), value, &to, rules));
        types.push(to);
    }
    let result = function.result.of(&types);
    if let Eval::Rewrite(to) = function.eval {
        return Ok(TypedExpr::new(to(values), result));
    }
    time::check_patterns(function, &values, rules, at, context).map_err(OverloadError::InvalidValue)?;
    let values = with_pattern_classes(function, values, rules);
    let prepared = function.prepare(&values, &types, !rules.corrections.has_non_finite_doubles);
    let prepared = prepared.map_err(|error| OverloadError::InvalidValue(Error::evaluating(at, error)))?;
    let prepared = prepared.or_else(|| function.strict_context().filter(|_| rules.is_strict));
    let call = Expr::Call(function, values, prepared.map(Box::new));
    match (function.result, types.first()) {
        // Maps store their keys as strings and the function returns them that way, so cast them
        // back to the key type.
        (Returns::MapKeys | Returns::Entries(..), Some(Type::Map(key, data_type))) if **key != Type::String => {
            let call = TypedExpr::new(call, function.result.of(&[Type::string_keyed_map(data_type.clone())]));
            cast_to(call, &result, false, at).map_err(to_mismatch)
        }
        _ => Ok(strict::fit_result(TypedExpr::new(call, result), &types, rules)),
    }
}

/// The element type of the first argument, widened to fit an argument that is compared with the
/// elements.
fn element(function: &Function, arguments: &[TypedExpr], rules: DialectRules, context: &CompileContext) -> Type {
    let Some(Type::Array(element)) = arguments.first().map(|first| &first.data_type) else {
        return arguments.get(1).map_or(Type::Null, |argument| argument.data_type.clone());
    };
    let compared_argument = arguments.get(1).filter(|_| function.parameter(1) == Some(Parameter::Element));
    compared_argument
        .and_then(|compared_argument| strict::common_type(element, &compared_argument.data_type, rules, context))
        .unwrap_or_else(|| (**element).clone())
}

/// The type that an argument is converted to; `None` if it does not match the parameter.
fn target_type(parameter: Parameter, argument: &TypedExpr, element: &Type) -> Option<Type> {
    let data_type = &argument.data_type;
    let is_accepted = match parameter {
        Parameter::Text => return Some(Type::String),
        Parameter::Bytes => return Some(Type::Bytes),
        Parameter::Boolean => return Some(Type::Boolean),
        Parameter::Double => return Some(Type::Double),
        Parameter::Timestamp => return Some(Type::Timestamp),
        Parameter::Date => return Some(Type::Date),
        Parameter::Time => return Some(Type::Time),
        Parameter::Element => return Some(element.clone()),
        Parameter::CastToText if *data_type != Type::Bytes => return Some(Type::String),
        Parameter::TextArray if matches!(data_type, Type::Array(_) | Type::Null) => {
            return Some(Type::Array(Type::String.into()));
        }
        Parameter::Temporal if *data_type != Type::Time => return Some(Type::Timestamp),
        Parameter::Instant if *data_type == Type::Date => return Some(Type::Timestamp),
        Parameter::Array if matches!(data_type, Type::Array(_)) => return Some(widen_array(data_type, element)),
        Parameter::Unit => return check_time_unit(argument, &[]),
        Parameter::DateUnit => return check_time_unit(argument, &["DAY", "WEEK", "MONTH", "QUARTER", "YEAR"]),
        Parameter::Integer if *data_type == Type::Integer => true,
        Parameter::Integer | Parameter::BigInt => return Some(Type::BigInt),
        Parameter::Number => *data_type == Type::Double || super::coerce::precision_and_scale(data_type).is_some(),
        Parameter::Instant => matches!(data_type, Type::Timestamp | Type::BigInt),
        Parameter::Temporal => true,
        Parameter::StrictDouble => *data_type == Type::Double,
        Parameter::TextOrBytes => matches!(data_type, Type::String | Type::Bytes),
        Parameter::SameArray => matches!(data_type, Type::Array(_)),
        Parameter::Map | Parameter::SameMap => matches!(data_type, Type::Map(..)),
        Parameter::Sized => matches!(data_type, Type::Array(_) | Type::Map(..) | Type::String),
        Parameter::Collection => matches!(data_type, Type::Array(_) | Type::Map(..)),
        Parameter::Any | Parameter::Same => true,
        Parameter::CastToText | Parameter::TextArray | Parameter::Array | Parameter::Lambda => false,
    };
    (is_accepted || *data_type == Type::Null).then(|| data_type.clone())
}

/// The array type, with its element type widened to `element` if possible.
fn widen_array(array_type: &Type, element: &Type) -> Type {
    let widened = Type::Array(element.clone().into());
    if common_type(array_type, &widened).as_ref() == Some(&widened) { widened } else { array_type.clone() }
}

/// Checks a time unit argument, which must be one of `allowed` unless that is empty.
fn check_time_unit(argument: &TypedExpr, allowed: &[&str]) -> Option<Type> {
    let name = match &argument.expr {
        Expr::Literal(Value::String(name)) => name.to_uppercase(),
        _ => String::new(),
    };
    (allowed.is_empty() || allowed.contains(&name.trim_end_matches('S'))).then_some(Type::String)
}

/// Gives the regular expressions among a call's arguments the character classes of the rules.
pub(super) fn with_pattern_classes(function: &Function, arguments: Vec<Expr>, rules: DialectRules) -> Vec<Expr> {
    let translate = |(index, argument): (usize, Expr)| {
        if !(rules.corrections.has_ascii_classes && function.takes_pattern_at(index)) {
            return argument;
        }
        let is_literal = matches!(argument, Expr::Literal(_));
        let call = Expr::Call(&function::ASCII_CLASSES, vec![argument], None);
        let literal = is_literal.then(|| call.eval(&[]).ok().map(std::borrow::Cow::into_owned)).flatten();
        literal.map_or(call, Expr::Literal)
    };
    arguments.into_iter().enumerate().map(translate).collect()
}
