//! `value op ANY (array)` and `value op ALL (array)`. The binder computes those over a subquery.

use super::scope::TypedExpr;
use super::typer::ConstantResolver;
use super::typer::{Resolver, compared, compile_expr, location_of};
use crate::sql::Error;
use leat_values::expr::{Comparison, Expr, Lambda, LambdaOp};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator};

pub(super) fn comparison(op: &BinaryOperator) -> Option<Comparison> {
    Some(match op {
        BinaryOperator::Eq => Comparison::Eq,
        BinaryOperator::NotEq => Comparison::NotEq,
        BinaryOperator::Lt => Comparison::Lt,
        BinaryOperator::LtEq => Comparison::LtEq,
        BinaryOperator::Gt => Comparison::Gt,
        BinaryOperator::GtEq => Comparison::GtEq,
        _ => return None,
    })
}

/// Combines the comparisons with all elements by `OR`, or with `is_all` by `AND`.
pub(super) fn compile(
    [value, array]: [&ast::Expr; 2],
    op: &BinaryOperator,
    is_all: bool,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (at, rules) = (location_of(value), resolver.rules());
    if !rules.corrections.has_compound_comparisons {
        return Err(super::edition::needs_newer_release(at, "a comparison with ANY, SOME or ALL"));
    }
    if comparison(op).is_none() && !op.to_string().contains('~') {
        return Err(Error::unsupported(at, format!("'{op}' is not supported with ANY or ALL"))
            .expected("a comparison, LIKE or ~"));
    }
    if comparison(op).is_none() && matches!(array, ast::Expr::Subquery(_)) {
        return Err(Error::at(at, "the patterns of ANY or ALL must be an array").expected("ANY (ARRAY(SELECT ...))"));
    }
    let mut operands = [compile_expr(value, resolver)?, compile_expr(array, resolver)?];
    super::system::align(&mut operands, rules, at, context)?;
    super::coercion::match_floats(&mut operands, resolver);
    let [mut value, mut array] = operands;
    let own_type = super::postgresql::dominant_type(&value, resolver)
        .or((value.data_type == Type::Date && rules.has_postgres_types).then_some(PgType::DATE));
    array = super::postgresql::converted(array, own_type.and_then(PgType::array), resolver, at)?;
    super::parameters::infer(
        &array.expr,
        || super::postgresql::type_next_to(&value).unwrap_or(PgType::TEXT).array(),
        context,
    );
    if rules.has_postgres_types && matches!(array.expr, Expr::Literal(Value::String(_))) {
        let element_type = match &value.data_type {
            Type::Decimal(..) => super::strict::WIDE_DECIMAL,
            other => other.clone(),
        };
        array = super::postgresql::cast(array, &Type::Array(element_type.into()).into(), false, rules, at, context)?;
    }
    let element_type = match array.data_type {
        Type::Array(element_type) => *element_type,
        Type::Null => Type::Null,
        other => return Err(Error::at(at, format!("{other} has no elements")).expected("ARRAY[...] or a subquery")),
    };
    let mut element = super::postgresql::element_of(&array.expr, element_type, 1, resolver);
    [value, element] =
        super::postgresql::align_across([value, element], [&*resolver, &ConstantResolver(rules, context)], at)?;
    super::parameters::infer_as(&value.expr, &element.data_type, context);
    // The lambda's row has the result so far, the element and the value. A literal stays one, since
    // that decides how a string is converted.
    let is_captured = !matches!(value.expr, Expr::Literal(_));
    let captured = super::postgresql::retyped(&value.expr, Expr::Column(2), context);
    let captures = is_captured.then(|| std::mem::replace(&mut value.expr, captured)).into_iter().collect();
    let test = match comparison(op) {
        Some(op) => {
            let [left, right] = compared([value, element], rules, at, context)?;
            Expr::Compare(op, left.into(), right.into())
        }
        None => super::postgresql::binary(op, value, element, rules, at, context)?.expr,
    };
    Ok(TypedExpr::new(reduce(test, array.expr, captures, is_all), Type::Boolean))
}

/// The operands of a compiled `value = ANY (array)` that converts neither side.
pub(super) fn equals_any(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Lambda(outer) = expr else { return None };
    let Expr::Array(arrays) = &outer.collection else { return None };
    let (value, array) = (outer.captures.first()?, arrays.first()?);
    let test = Expr::Compare(Comparison::Eq, Expr::Column(2).into(), Expr::Column(1).into());
    (*expr == reduce(test, array.clone(), vec![value.clone()], false)).then_some((value, array))
}

fn reduce(test: Expr, array: Expr, captures: Vec<Expr>, is_all: bool) -> Expr {
    const NULL: Expr = Expr::Literal(Value::Null);
    let is_captured = !captures.is_empty();
    let combine = if is_all { Expr::And } else { Expr::Or };
    let next = combine(Expr::Column(0).into(), test.into());
    // An outer lambda evaluates the array once, although it is also tested for null.
    let first = Expr::Case(vec![(Expr::IsNull(Expr::Column(1).into()), NULL)], Expr::Column(0).into());
    let inner = Lambda {
        op: LambdaOp::Reduce(first, next),
        collection: Expr::Column(1),
        captures: is_captured.then_some(Expr::Column(2)).into_iter().collect(),
    };
    let op = LambdaOp::Reduce(Expr::Literal(Value::Bool(is_all)), Expr::Lambda(inner.into()));
    let outer = Lambda { op, collection: Expr::Array(vec![array]), captures };
    Expr::Lambda(outer.into())
}
