//! Chooses among the overloads of a function or an operator as PostgreSQL does: by the most
//! arguments of the exact type, and then by the most that convert to `text` or `double precision`.

use super::cast::{check_text, convert};
use super::conditional::{self, common_element, element_type, to_element};
use super::operand::{Kind, Operand, Scale, WIDE_SCALE, apply, constant};
use crate::compile::context::CompileContext;
use crate::compile::overload::with_pattern_classes;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::operator::OUTPUT;
use leat_values::expr::function::{ARGUMENTS_MAX, Function, Parameter, Returns};
use leat_values::value::Type;
use sqlparser::tokenizer::Location;

/// Whether a statement can call a function of this name that [`resolve`] knows.
pub(in crate::compile) fn is_function(name: &str, rules: DialectRules) -> bool {
    // DuckDB's FORMAT has other placeholders, which this one would copy.
    !rules.library().postgres_candidates(name).is_empty() && (rules.has_postgres_types || name != "FORMAT")
}

/// Compiles a call in the postgresql dialect; `None` if PostgreSQL has no function of this name.
pub(in crate::compile) fn function(
    name: &str,
    arguments: &[TypedExpr],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Option<TypedExpr>, Error> {
    let operands = || arguments.iter().cloned().map(Operand::from).collect();
    let result = match name {
        _ if !rules.has_postgres_types => return Ok(None),

        _ if conditional::FUNCTIONS.contains(&name) => conditional::function(name, operands(), rules, at, context)?,
        "QUOTE_LITERAL" | "QUOTE_NULLABLE" if let [value] = arguments => resolve(
            name,
            vec![convert(value.clone().into(), &Kind::Text.into(), rules, at, context)?],
            rules,
            at,
            context,
        )?,
        "TO_CHAR" if arguments.first().is_some_and(|first| Operand::from(first.clone()).kind == Kind::Real) => {
            return Err(Error::unsupported(at, "TO_CHAR is not supported for REAL").expected("a cast to NUMERIC"));
        }
        "ARRAY_LOWER" | "ARRAY_UPPER" | "ARRAY_POSITION" if let [array, _] = arguments => {
            let index = resolve(name, operands(), rules, at, context)?;
            Operand { expr: crate::compile::system::shift_index(&array.expr, index.expr, -1), ..index }
        }
        _ if is_function(name, rules) => resolve(name, operands(), rules, at, context)?,
        _ => return Ok(None),
    };
    Ok(Some(result.into_typed()))
}

/// Compiles a call for which another dialect has no overload of its own.
pub(in crate::compile) fn borrowed_function(
    name: &str,
    arguments: &[TypedExpr],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    rules.corrections.require_extended_syntax(name, at)?;
    resolve(name, arguments.iter().cloned().map(Operand::from).collect(), rules, at, context).map(Operand::into_typed)
}

pub(super) fn resolve(
    name: &str,
    arguments: Vec<Operand>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    let overloads = rules.library().postgres_candidates(name);
    let ranked = overloads.iter().rev().filter_map(|function| Some((rank(function, &arguments, rules)?, *function)));
    let best = ranked.max_by_key(|(rank, _)| *rank);
    let Some((function, element)) = best.and_then(|(_, it)| Some((it, array_element(it, &arguments)?))) else {
        let types: Vec<String> = arguments.iter().map(Operand::type_name).collect();
        let usages: Vec<String> = overloads.iter().map(|function| function.usage()).collect();
        let error =
            Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("'{name}' is not defined for ({})", types.join(", ")));
        return Err(error.expected(format!("{}; a cast may be needed", usages.join(" or "))));
    };
    let is_real = name == "ABS" && arguments[0].kind == Kind::Real;
    let is_integer =
        |(index, it): &(usize, &Operand)| function.parameter(*index) == Some(Parameter::BigInt) && it.kind.is_integer();
    let integer = arguments.iter().enumerate().filter(is_integer).map(|(_, it)| it.kind).max().unwrap_or(Kind::Integer);
    let mut converted = Vec::new();
    for (index, mut argument) in arguments.into_iter().enumerate() {
        if argument.kind == Kind::Char && name == "OCTET_LENGTH" {
            argument.kind = Kind::Text;
        }
        let parameter = function.parameter(index).unwrap_or(Parameter::Any);
        if name == "SCALE" || parameter == Parameter::TextArray {
            check_text(&argument, at)?;
        }
        converted.push(convert_argument(argument, parameter, &element, integer, rules, at, context)?);
    }
    let types: Vec<Type> = converted.iter().map(|argument| argument.data_type.clone()).collect();
    let call = |arguments: Vec<Operand>| {
        let arguments = arguments.into_iter().map(|it| it.expr).collect();
        Expr::Call(function, with_pattern_classes(function, arguments, rules), None)
    };
    match (function.result, function.parameters.first()) {
        (Returns::First, Some(Parameter::Number)) => Ok(numeric_result(function.name(), converted, call)),
        (Returns::First, Some(Parameter::BigInt)) => {
            let kind = if matches!(name, "GCD" | "LCM") { integer.max(Kind::Integer) } else { integer };
            convert(Operand::new(call(converted), Type::BigInt), &kind.into(), rules, at, context)
        }
        _ if is_real => Ok(Operand { kind: Kind::Real, ..Operand::new(call(converted), Type::Double) }),
        (result, _) => Ok(Operand::new(call(converted), result.of(&types))),
    }
}

/// How well an argument fits a parameter. One better fit outweighs any number of lesser ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fit {
    Exact,
    Preferred,
    /// A literal becomes text rather than a number.
    LiteralText,
    LiteralDouble,
    Implicit,
}

fn rank(function: &Function, arguments: &[Operand], rules: DialectRules) -> Option<[usize; 4]> {
    let count_max = if function.variadic { ARGUMENTS_MAX } else { function.parameters.len() };
    let fit = |(index, argument): (usize, &Operand)| fit(function.parameter(index)?, argument, rules);
    let fits: Vec<Fit> = arguments.iter().enumerate().map(fit).collect::<Option<_>>()?;
    let counts = [Fit::Exact, Fit::Preferred, Fit::LiteralText, Fit::LiteralDouble]
        .map(|wanted| fits.iter().filter(|fit| **fit == wanted).count());
    (function.required..=count_max).contains(&arguments.len()).then_some(counts)
}

fn fit(parameter: Parameter, argument: &Operand, rules: DialectRules) -> Option<Fit> {
    use Parameter::{
        Any, Array, BigInt, Bytes, CastToText, Double, Element, Integer, Number, SameArray, Text, TextArray,
    };
    Some(match (parameter, argument.kind) {
        (Text, Kind::Unknown) => Fit::LiteralText,
        (Double, Kind::Unknown) => Fit::LiteralDouble,
        (_, Kind::Unknown) | (Any | CastToText | Element, _) | (Integer, Kind::SmallInt) => Fit::Implicit,
        (Text, Kind::Text) | (Integer, Kind::Integer) | (Number, Kind::Numeric) | (Double, Kind::Double) => Fit::Exact,
        (BigInt, kind) if kind.is_integer() => Fit::Exact,
        (Number, kind) if kind.is_integer() => Fit::Implicit,
        (Integer, Kind::BigInt) if !rules.has_postgres_types => Fit::Implicit,
        (Text, Kind::Char) => Fit::Preferred,
        (Double, kind) if kind.is_number() => Fit::Preferred,
        (Bytes, _) if argument.data_type == Type::Bytes => Fit::Exact,
        (Array | SameArray | TextArray, _) if matches!(argument.data_type, Type::Array(_)) => Fit::Exact,
        _ => return None,
    })
}

/// The one element type of the arguments that are arrays or elements.
fn array_element(function: &Function, arguments: &[Operand]) -> Option<Type> {
    let (mut element, mut has_literal) = (Type::Null, false);
    for (index, argument) in arguments.iter().enumerate() {
        let parameter = function.parameter(index)?;
        if !matches!(parameter, Parameter::Array | Parameter::SameArray | Parameter::TextArray | Parameter::Element) {
            continue;
        }
        match &argument.data_type {
            data_type if argument.kind == Kind::Unknown => has_literal |= *data_type == Type::String,
            Type::Array(own) if parameter != Parameter::Element => element = common_element(&element, own)?,
            _ => element = common_element(&element, &element_type(argument)?)?,
        }
    }
    Some(match element {
        Type::Null if has_literal => Type::String,
        Type::Decimal(..) if has_literal => Type::Decimal(DIGITS_MAX, WIDE_SCALE),
        // PostgreSQL's functions take such an array for one of several dimensions.
        Type::Array(_) if function.result != Returns::Element => return None,
        element => element,
    })
}

fn convert_argument(
    argument: Operand,
    parameter: Parameter,
    element: &Type,
    integer: Kind,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    let target = match parameter {
        Parameter::CastToText if argument.data_type == Type::Boolean => {
            return Ok(Operand::new(apply(&OUTPUT, argument.expr), Type::String));
        }
        Parameter::CastToText if argument.kind == Kind::Char => return Ok(argument),
        Parameter::Text | Parameter::CastToText => Kind::Text.into(),
        Parameter::Integer => Kind::Integer.into(),
        Parameter::BigInt => integer.into(),
        Parameter::Number => Kind::Numeric.into(),
        Parameter::Double => Kind::Double.into(),
        Parameter::Bytes => Type::Bytes.into(),
        Parameter::Array | Parameter::SameArray | Parameter::TextArray => Type::Array(element.clone().into()).into(),
        Parameter::Element => return to_element(argument, element, rules, at, context),
        _ => return Ok(argument),
    };
    convert(argument, &target, rules, at, context)
}

/// Gives a `numeric` result the smallest scale that is known to hold it.
fn numeric_result(name: &str, arguments: Vec<Operand>, call: impl FnOnce(Vec<Operand>) -> Expr) -> Operand {
    let places = || arguments.iter().map(Operand::places);
    let scale_max = match (name, &arguments[..]) {
        ("ROUND" | "TRUNC" | "CEIL" | "FLOOR", [_, digits]) => {
            let digits = constant(&digits.expr).and_then(|value| value.as_int());
            digits.map_or(WIDE_SCALE, |digits| digits.clamp(0, WIDE_SCALE.into()) as u8)
        }
        ("ROUND" | "TRUNC" | "CEIL" | "FLOOR" | "SIGN" | "DIV" | "FACTORIAL", _) => 0,
        ("TRIM_SCALE", [number]) => number.places(),
        _ if arguments.iter().any(|argument| argument.scale == Scale::Padded) => {
            return Operand::padded(call(arguments));
        }
        ("+" | "-" | "ABS" | "MOD" | "GCD" | "LCM", _) => places().max().unwrap_or(0),
        ("*", _) => places().sum(),
        _ => WIDE_SCALE,
    };
    Operand::varying(call(arguments), scale_max)
}
