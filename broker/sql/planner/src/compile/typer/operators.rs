//! Compiles unary and binary operators.

use super::compile_expr;
use super::location::location_of;
use super::predicates::null_to_false;
use super::resolver::Resolver;
use crate::compile::coerce::{coerce, coerce_pair, common_type};
use crate::compile::coercion::{self, Usage};
use crate::compile::context::CompileContext;
use crate::compile::number::{arithmetic, is_number, negate};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::{postgresql, strict, temporal, time};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::function::Returns;
use leat_values::expr::{Comparison, Expr, Operator};
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};
use sqlparser::tokenizer::Location;

pub(super) fn unary(op: UnaryOperator, operand: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let value = postgresql::narrowed(compile_expr(operand, resolver)?, resolver);
    match op {
        UnaryOperator::Not => Ok(TypedExpr::new(
            Expr::Not(coerce(value, &Type::Boolean, location_of(operand), context)?.into()),
            Type::Boolean,
        )),
        _ if postgresql::applies(resolver.rules(), [&value])
            || !matches!(op, UnaryOperator::Plus | UnaryOperator::Minus) =>
        {
            postgresql::unary(op, operand, value, resolver.rules(), location_of(operand), context)
        }
        UnaryOperator::Plus | UnaryOperator::Minus
            if value.data_type == Type::Null && resolver.rules().corrections.has_null_arithmetic =>
        {
            Ok(value)
        }
        UnaryOperator::Plus if is_number(&value.data_type) => Ok(value),
        UnaryOperator::Minus if is_number(&value.data_type) && value.data_type != Type::Timestamp => {
            Ok(negate(value, resolver.rules()))
        }
        _ => Err(Error::of(
            SqlState::UNDEFINED_FUNCTION,
            location_of(operand),
            format!("'{op}' is not defined for {}", value.data_type),
        )
        .expected("a number")),
    }
}

/// Compiles binary operators. A chain such as `1 + 1 + ...` is left-deep, so its left side is
/// walked iteratively.
pub(super) fn binary(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let at = location_of(expr);
    let mut pending_operations = Vec::new();
    let mut inner = expr;
    let mut result = loop {
        if let Some(regrouped) = postgresql::regroup(inner, resolver.rules()) {
            break compile_expr(&regrouped, resolver)?;
        }
        match inner {
            ast::Expr::BinaryOp { left, op, right } if *op != BinaryOperator::Arrow => {
                // An interval of months is no value, so the time that it is added to comes first.
                let is_swapped = *op == BinaryOperator::Plus
                    && resolver.rules().corrections.has_time_expressions
                    && time::is_month_interval(left, &resolver.context());
                let (left, right) = if is_swapped { (right, left) } else { (left, right) };
                pending_operations.push((left.as_ref(), op, right.as_ref()));
                inner = left;
            }
            _ => break compile_expr(inner, resolver)?,
        }
        if let Some(whole) = resolver.compile_whole(inner)? {
            break whole;
        }
        if let Some(expanded) = crate::compile::row_comparison::expand(inner, resolver.rules())? {
            break compile_expr(&expanded, resolver)?;
        }
    };
    while let Some(operation) = pending_operations.pop() {
        let (left, op, right) = operation;
        result = match Usage::of_operator(left, op, right).filter(|_| resolver.rules().has_coercible_columns) {
            Some(usage) => coercion::resolve(usage, Some((left, result)), resolver, &|leading, operands| {
                apply_operator(leading[0].clone(), operation, at, operands)
            })?,
            None => apply_operator(result, operation, at, resolver)?,
        };
    }
    Ok(result)
}

/// Compiles a binary operation whose left operand is already compiled.
pub(in crate::compile) fn apply_operator(
    mut left: TypedExpr,
    (left_source, op, right_source): (&ast::Expr, &BinaryOperator, &ast::Expr),
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let rules = resolver.rules();
    if let Some(shifted) = temporal::add_interval(op, &left, right_source, rules, at, context)? {
        return Ok(shifted);
    }
    if let Some(shifted) = time::add_months(op, &left, right_source, resolver)? {
        return Ok(shifted);
    }
    let mut right = compile_expr(right_source, resolver)?;
    if let Some(result) = postgresql::json::operator(op, &left, &right, resolver, at)? {
        return Ok(result);
    }
    if matches!(
        op,
        BinaryOperator::Plus
            | BinaryOperator::Minus
            | BinaryOperator::Multiply
            | BinaryOperator::Divide
            | BinaryOperator::Modulo
    ) {
        (left, right) = (postgresql::narrowed(left, resolver), postgresql::narrowed(right, resolver));
    }
    let is_zoned = time::is_instant(&left, resolver) || time::is_instant(&right, resolver);
    let has_double = left.data_type == Type::Double || right.data_type == Type::Double;
    if matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
        || (*op == BinaryOperator::Minus && !right.data_type.is_interval() && !has_double)
    {
        [left, right] = postgresql::align_compared([left, right], resolver, at)?;
    }
    postgresql::infer_operands(op, &left, &right, context);
    if let Some(sum) = time::add_days(op, [(left_source, &left), (right_source, &right)], resolver)? {
        return Ok(sum);
    }
    if matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
        time::align_operands([(left_source, &mut left), (right_source, &mut right)], rules, context)?;
    } else if *op == BinaryOperator::Minus {
        time::align_difference([(left_source, &mut left), (right_source, &mut right)], rules);
    }
    let has_array = [&left, &right].iter().any(|it| matches!(it.data_type, Type::Array(_)));
    if has_array && !matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
        let mut operands = [left, right];
        postgresql::align(&mut operands, resolver, at)?;
        [left, right] = operands;
    }
    if *op == BinaryOperator::StringConcat
        && !has_array
        && (left.data_type == Type::String || right.data_type == Type::String)
    {
        left = postgresql::to_text(left_source, left, resolver)?;
        right = postgresql::to_text(right_source, right, resolver)?;
    }
    if postgresql::is_own_operator(op) {
        [left_source, right_source].into_iter().try_for_each(postgresql::check_collation)?;
    }
    let result = match time::operator(op, &left, &right, rules, at, context)? {
        Some(result) => result,
        None => operator(op, left, right, rules, [at, location_of(right_source)], context)?,
    };
    Ok(time::with_zone(result, is_zoned, resolver))
}

fn operator(
    op: &BinaryOperator,
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    [at, right_location]: [Location; 2],
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let both_strings = left.data_type == Type::String && right.data_type == Type::String;
    let comparison = match op {
        BinaryOperator::And | BinaryOperator::Or => {
            return compile_and_or(op, left, right, at, right_location, context);
        }
        _ if postgresql::is_own_operator(op) || (rules.has_postgres_types && *op == BinaryOperator::StringConcat) => {
            return postgresql::binary(op, left, right, rules, at, context);
        }
        BinaryOperator::StringConcat => return crate::compile::call::concat(left, right, rules, at, context),
        // ksqlDB concatenates strings with either `||` or `+`.
        BinaryOperator::Plus if both_strings && !rules.has_postgres_types => {
            return crate::compile::call::concat_strict(left, right, rules, at, context);
        }
        BinaryOperator::Plus => return arithmetic(Operator::Add, left, right, rules, at, context),
        BinaryOperator::Minus => return arithmetic(Operator::Subtract, left, right, rules, at, context),
        BinaryOperator::Multiply => return arithmetic(Operator::Multiply, left, right, rules, at, context),
        BinaryOperator::Divide => return arithmetic(Operator::Divide, left, right, rules, at, context),
        BinaryOperator::Modulo => return arithmetic(Operator::Modulo, left, right, rules, at, context),
        BinaryOperator::DuckIntegerDivide => {
            rules.corrections.require_extended_syntax("the operator '//'", at)?;
            if [&left, &right].iter().any(|it| !matches!(it.data_type, Type::Integer | Type::BigInt | Type::Null)) {
                return Err(Error::at(at, "'//' is defined only for integers").expected("TRUNC(x / y)"));
            }
            return postgresql::arithmetic(Operator::Divide, left, right, rules, at, context);
        }
        BinaryOperator::Eq => Comparison::Eq,
        BinaryOperator::NotEq => Comparison::NotEq,
        BinaryOperator::Lt => Comparison::Lt,
        BinaryOperator::LtEq => Comparison::LtEq,
        BinaryOperator::Gt => Comparison::Gt,
        BinaryOperator::GtEq => Comparison::GtEq,
        _ => return Err(Error::unsupported(at, format!("the operator '{op}' is not supported"))),
    };
    let [left, right] = compared([left, right], rules, at, context)?;
    let compared = Expr::Compare(comparison, left.into(), right.into());
    Ok(TypedExpr::new(if rules.null_comparison_is_false { null_to_false(compared) } else { compared }, Type::Boolean))
}

/// Converts the operands of a comparison.
pub(in crate::compile) fn compared(
    operands: [TypedExpr; 2],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<[Expr; 2], Error> {
    Ok(compared_with_type(operands, rules, at, context)?.0)
}

/// Like [`compared`], and also returns the type of the converted operands.
pub(in crate::compile) fn compared_with_type(
    mut operands: [TypedExpr; 2],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<([Expr; 2], Type), Error> {
    crate::compile::system::align(&mut operands, rules, at, context)?;
    if postgresql::applies(rules, &operands) {
        let [left, right] = operands.each_ref().map(|operand| &operand.data_type);
        // A literal gets the type of the other operand.
        let common =
            common_type(left, right).unwrap_or_else(|| Type::clone(if *left == Type::String { right } else { left }));
        let keys = postgresql::compared(operands, rules, at, context)?;
        let data_type = match &keys[0] {
            Expr::Call(function, ..) if function.result == Returns::BigInt => Type::BigInt,
            Expr::Call(function, ..) if function.name() == "SORT_KEY" && !matches!(common, Type::Array(_)) => {
                Type::Bytes
            }
            _ => common,
        };
        return Ok((keys, data_type));
    }
    strict::align_compared(&mut operands, rules, context);
    let [left, right] = operands;
    let (left, right, common) = coerce_pair(left, right, at, context)?;
    let operands = [left, right].map(|operand| strict::comparable(operand, &common, rules));
    Ok((operands, if common == Type::Double && rules.has_one_zero { Type::BigInt } else { common }))
}

fn compile_and_or(
    op: &BinaryOperator,
    left: TypedExpr,
    right: TypedExpr,
    at: Location,
    right_location: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let left = coerce(left, &Type::Boolean, at, context)?.into();
    let right = coerce(right, &Type::Boolean, right_location, context)?.into();
    let expr = if *op == BinaryOperator::And { Expr::And(left, right) } else { Expr::Or(left, right) };
    Ok(TypedExpr::new(expr, Type::Boolean))
}
