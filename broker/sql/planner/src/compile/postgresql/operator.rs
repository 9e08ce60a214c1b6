//! Operators other than comparisons.

use super::call::resolve;
use super::cast::convert;
use super::conditional::unify_operands;
use super::operand::{Kind, Operand, Scale, WIDE_SCALE, apply, integer};
use super::pattern;
use crate::compile::coerce::{exact_literal_type, precision_and_scale};
use crate::compile::context::CompileContext;
use crate::compile::number::numeric_type;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::system::{Marker, shift_index};
use crate::compile::typer::{Resolver, compile_expr};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::function::postgresql::operator::SHIFT_COUNT;
use leat_values::expr::{Expr, NumericType, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator, Subscript, UnaryOperator};
use sqlparser::tokenizer::Location;

/// Whether this is one of the operators that ksqlDB and Flink lack.
pub(in crate::compile) fn is_own_operator(op: &BinaryOperator) -> bool {
    use BinaryOperator as Op;
    let is_bitwise = matches!(
        op,
        Op::BitwiseAnd | Op::BitwiseOr | Op::PGBitwiseXor | Op::PGBitwiseShiftLeft | Op::PGBitwiseShiftRight
    );
    let is_regex = matches!(op, Op::PGRegexMatch | Op::PGRegexIMatch | Op::PGRegexNotMatch | Op::PGRegexNotIMatch);
    let is_like = matches!(op, Op::PGLikeMatch | Op::PGILikeMatch | Op::PGNotLikeMatch | Op::PGNotILikeMatch);
    // The parser calls `^` a bitwise XOR.
    is_bitwise
        || is_regex
        || is_like
        || matches!(op, Op::BitwiseXor | Op::PGStartsWith | Op::AtArrow | Op::ArrowAt | Op::PGOverlap)
}

/// Compiles `||`, and the operators of [`is_own_operator`].
pub(in crate::compile) fn binary(
    op: &BinaryOperator,
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let symbol = op.to_string();
    rules.corrections.require_extended_syntax(&format!("the operator '{symbol}'"), at)?;
    if symbol == "^" {
        return crate::compile::call::function("POWER", rules, vec![left, right], at, context);
    }
    let (left, mut right) = (Operand::from(left), Operand::from(right));
    let name = match symbol.as_str() {
        "||" => return concat(left, right, rules, at, context).map(Operand::into_typed),
        _ if symbol.contains('~') => return pattern::operator(&symbol, left, right, rules, at, context),
        "^@" => "STARTS_WITH",
        other => other,
    };
    if matches!(name, "<<" | ">>") && left.kind < Kind::BigInt && right.kind < Kind::BigInt {
        right = Operand::new(
            apply(&SHIFT_COUNT, convert(right, &Kind::Integer.into(), rules, at, context)?.expr),
            Type::Integer,
        );
    }
    resolve(name, vec![left, right], rules, at, context).map(Operand::into_typed)
}

fn concat(
    left: Operand,
    right: Operand,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    let mut operands = vec![left, right];
    let is_array = |it: &Operand| matches!(it.data_type, Type::Array(_));
    let has_literal = operands.iter().any(|it| it.kind == Kind::Unknown);
    let name = match (is_array(&operands[0]), is_array(&operands[1])) {
        (false, false) => "||",
        (true, false) if !has_literal => "ARRAY_APPEND",
        (false, true) if !has_literal => "ARRAY_PREPEND",
        _ => "ARRAY_CAT",
    };
    let has_bytes = operands.iter().any(|it| it.data_type == Type::Bytes);
    if name == "||" && (operands.iter().any(|it| it.kind.is_string()) || (has_literal && !has_bytes)) {
        operands = operands
            .into_iter()
            .map(|it| convert(it, &Kind::Text.into(), rules, at, context))
            .collect::<Result<_, _>>()?;
    }
    resolve(name, operands, rules, at, context)
}

pub(in crate::compile) fn arithmetic(
    op: Operator,
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let mut operands = unify_operands(vec![left.into(), right.into()], rules, at, context)?;
    let (left, right) = (operands.remove(0), operands.remove(0));
    let kind = left.kind;
    let name = match op {
        Operator::Add => "+",
        Operator::Subtract => "-",
        Operator::Multiply => "*",
        Operator::Divide => "/",
        Operator::Modulo => "MOD",
    };
    let (numeric_type, data_type) = match kind {
        Kind::Unknown => return Ok(left.into_typed()),
        Kind::SmallInt | Kind::Integer => (NumericType::Integer, Type::Integer),
        // The remainder of the minimum and -1 is 0.
        Kind::BigInt if op == Operator::Modulo => (NumericType::Int64, Type::BigInt),
        Kind::BigInt => (NumericType::BigInt, Type::BigInt),
        Kind::Real | Kind::Double if matches!(op, Operator::Add | Operator::Subtract) => {
            (NumericType::CheckedDouble, Type::Double)
        }
        Kind::Numeric if let Some((precision, scale)) = fixed_result(op, &left, &right) => {
            (NumericType::CheckedDecimal(precision, scale), Type::Decimal(precision, scale))
        }
        _ => return Ok(Operand { kind, ..resolve(name, vec![left, right], rules, at, context)? }.into_typed()),
    };
    let expr = Expr::Arithmetic(op, numeric_type, left.expr.into(), right.expr.into());
    Ok(Operand { kind, ..Operand::new(expr, data_type) }.into_typed())
}

/// The type of a `numeric` result that the faster arithmetic of decimals computes exactly.
fn fixed_result(op: Operator, left: &Operand, right: &Operand) -> Option<(u8, u8)> {
    let digits = |it: &Operand| precision_and_scale(&it.data_type).filter(|_| it.scale == Scale::Fixed);
    let ((left_precision, left_scale), (right_precision, right_scale)) = (digits(left)?, digits(right)?);
    let (left_whole, right_whole) = (left_precision - left_scale, right_precision - right_scale);
    let (whole, scale) = match op {
        Operator::Add | Operator::Subtract => (left_whole.max(right_whole) + 1, left_scale.max(right_scale)),
        Operator::Multiply => (left_whole + right_whole, left_scale + right_scale),
        Operator::Divide | Operator::Modulo => return None,
    };
    (scale < WIDE_SCALE).then_some(((whole + scale).min(DIGITS_MAX), scale))
}

/// Compiles a prefix operator other than `NOT`.
pub(in crate::compile) fn unary(
    op: UnaryOperator,
    written: &ast::Expr,
    value: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    rules.corrections.require_extended_syntax(&format!("the operator '{op}'"), at)?;
    if op == UnaryOperator::Minus
        && is_number_literal(written)
        && let Expr::Literal(number) = &value.expr
        && let Some(number) = number.as_decimal()
    {
        // The sign is a part of the literal, and so affects its type.
        let is_integer = !written.to_string().contains(['.', 'e', 'E']);
        let int = i64::try_from(-number.unscaled()).ok().filter(|_| is_integer);
        let negated = int.map_or_else(|| number.negated().into(), Value::Int);
        return Ok(TypedExpr::new(Expr::Literal(negated), exact_literal_type(number.negated(), is_integer)));
    }
    let mut value = Operand::from(value);
    let name = match op {
        UnaryOperator::Plus | UnaryOperator::Minus if value.data_type == Type::Null => return Ok(value.into_typed()),
        UnaryOperator::Plus if value.kind.is_number() => return Ok(value.into_typed()),
        UnaryOperator::Minus if value.scale == Scale::Varying => "-",
        UnaryOperator::Minus if value.kind.is_number() => {
            let numeric_type = numeric_type(&value.data_type, rules).unwrap_or(NumericType::Double);
            return Ok(Operand { expr: Expr::Negate(numeric_type, value.expr.into()), ..value }.into_typed());
        }
        UnaryOperator::BitwiseNot => "~",
        UnaryOperator::PGAbs => "ABS",
        UnaryOperator::PGSquareRoot | UnaryOperator::PGCubeRoot if value.kind.is_number() => {
            value = convert(value, &Kind::Double.into(), rules, at, context)?;
            if op == UnaryOperator::PGSquareRoot { "SQRT" } else { "CBRT" }
        }
        _ => {
            return Err(Error::of(
                SqlState::UNDEFINED_FUNCTION,
                at,
                format!("'{op}' is not defined for {}", value.type_name()),
            )
            .expected("a number"));
        }
    };
    resolve(name, vec![value], rules, at, context).map(Operand::into_typed)
}

fn is_number_literal(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => {
            is_number_literal(inner)
        }
        _ => matches!(expr, ast::Expr::Value(it) if matches!(it.value, ast::Value::Number(..))),
    }
}

/// Compiles `array[index]` or `array[first:last]`. A negative index does not count from the end.
pub(in crate::compile) fn subscript(
    array: TypedExpr,
    subscript: &Subscript,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let rules = resolver.rules();
    let mut bound = |expr: Option<&ast::Expr>, default: i32| match expr {
        Some(expr) => convert(compile_expr(expr, resolver)?.into(), &Kind::Integer.into(), rules, at, context),
        None => Ok(integer(default.into())),
    };
    let (name, mut arguments): (_, Vec<Operand>) = match subscript {
        Subscript::Index { index } => ("[]", vec![array.into(), bound(Some(index), 1)?]),
        Subscript::Slice { lower_bound, upper_bound, stride: None } => {
            ("[:]", vec![array.into(), bound(lower_bound.as_ref(), 0)?, bound(upper_bound.as_ref(), i32::MAX)?])
        }
        Subscript::Slice { .. } => return Err(Error::at(at, "a slice has no stride").expected("[first:last]")),
    };
    for index in 1..arguments.len() {
        arguments[index].expr = shift_index(&arguments[0].expr, arguments[index].expr.clone(), 1);
    }
    // A slice of a vector is an array.
    if let Some(array) = Marker::of(&arguments[0].expr).and_then(|it| it.pg_type.element()?.array()) {
        arguments[0].expr = Marker::new(array).apply(arguments[0].expr.clone());
    }
    resolve(name, arguments, rules, at, context).map(Operand::into_typed)
}
