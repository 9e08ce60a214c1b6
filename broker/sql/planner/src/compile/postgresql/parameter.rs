//! The types that parameters have, and those that their contexts give them.

use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::Expr;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

use super::operand::{Kind, Operand, WIDE_SCALE, numeric};
use crate::compile::context::CompileContext;
use crate::compile::parameters::{declare, infer};
use crate::compile::scope::TypedExpr;
use crate::sql::Error;

/// Types the value of a parameter, or the placeholder of a generic plan.
pub(in crate::compile) fn parameter(expr: Expr, pg_type: PgType, at: Location) -> Result<TypedExpr, Error> {
    let logical_type = pg_type.logical_type();
    let data_type = logical_type.data_type();
    let narrow = |expr, kind: Kind| Operand { kind, ..Operand::new(expr, kind.data_type()) }.into_typed();
    Ok(match (pg_type, expr) {
        (PgType::NUMERIC | PgType::NUMERIC_ARRAY | PgType::INTERVAL, Expr::Outer { .. }) => {
            return Err(Error::unsupported(at, "the plan depends on the value of this parameter"));
        }
        (PgType::INTERVAL, Expr::Literal(Value::String(_))) => {
            let error =
                Error::unsupported(at, "an interval of months has no fixed length, so it is not a value of its own");
            return Err(error.expected("time + $1, time - $1, or an interval of days"));
        }
        (PgType::NUMERIC, expr) => numeric(expr),
        (PgType::NUMERIC_ARRAY, Expr::Literal(Value::Array(numbers))) => with_one_scale(&numbers).ok_or_else(|| {
            let message = format!("at one scale, the numbers of this array have more than {DIGITS_MAX} digits");
            Error::of(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, at, message)
        })?,
        (PgType::INT2, expr) => narrow(expr, Kind::SmallInt),
        (PgType::FLOAT4, expr) => narrow(expr, Kind::Real),
        (_, expr) if logical_type.is_plain() => TypedExpr::new(expr, data_type),
        (_, expr) => super::marked_as(TypedExpr::new(expr, data_type), pg_type),
    })
}

fn with_one_scale(numbers: &[Value]) -> Option<TypedExpr> {
    let scale = numbers.iter().filter_map(Value::as_decimal).map(|it| it.scale()).max().unwrap_or(WIDE_SCALE);
    let rescaled = |it: &Value| {
        if it.is_null() { Some(Value::Null) } else { it.as_decimal()?.fit(DIGITS_MAX, scale).map(Value::from) }
    };
    let array = Value::Array(numbers.iter().map(rescaled).collect::<Option<_>>()?);
    Some(TypedExpr::new(Expr::Literal(array), Type::Array(Type::Decimal(DIGITS_MAX, scale).into())))
}

/// The type that a parameter gets from a conversion.
pub(super) fn type_of_kind(kind: Kind, data_type: &Type) -> Option<PgType> {
    match kind {
        Kind::Unknown => None,
        Kind::SmallInt => Some(PgType::INT2),
        Kind::Real => Some(PgType::FLOAT4),
        Kind::Numeric => Some(PgType::NUMERIC),
        _ => Some(PgType::of(&data_type.into())),
    }
}

/// The type that a parameter gets from an operand next to it.
pub(in crate::compile) fn type_next_to(value: &TypedExpr) -> Option<PgType> {
    let is_oid = crate::compile::system::Marker::of(&value.expr).is_some_and(|it| it.pg_type == PgType::OID);
    if is_oid { Some(PgType::OID) } else { type_of_kind(Operand::from(value.clone()).kind, &value.data_type) }
}

/// Gives the parameters among values that are compared the type of the first that has one.
pub(in crate::compile) fn infer_alike(values: &[TypedExpr], context: &CompileContext) {
    let first = values.iter().find(|it| it.data_type != Type::Null);
    values.iter().for_each(|value| infer(&value.expr, || type_next_to(first?), context));
}

/// Infers the operands of the operators that do not convert a `NULL`.
pub(in crate::compile) fn infer_operands(
    op: &BinaryOperator,
    left: &TypedExpr,
    right: &TypedExpr,
    context: &CompileContext,
) {
    for (operand, other) in [(left, right), (right, left)] {
        let is_temporal = super::is_temporal(&other.data_type);
        infer(
            &operand.expr,
            || match op {
                BinaryOperator::Plus if other.data_type == Type::Date => Some(PgType::INT4),
                BinaryOperator::Plus if is_temporal => Some(PgType::INTERVAL),
                BinaryOperator::Multiply | BinaryOperator::Divide if is_temporal => Some(PgType::FLOAT8),
                BinaryOperator::Minus | BinaryOperator::AtArrow | BinaryOperator::ArrowAt => type_next_to(other),
                _ => crate::compile::quantifier::comparison(op).and_then(|_| type_next_to(other)),
            },
            context,
        );
    }
}

/// Infers the operand of a cast.
pub(super) fn infer_cast(expr: &ast::Expr, context: &CompileContext) {
    let ast::Expr::Cast { expr: operand, data_type, .. } = expr else { return };
    declare(
        operand,
        || {
            let name: String = data_type.to_string().to_lowercase().split(['(', ')']).step_by(2).collect();
            PgType::from_name(name.trim().trim_start_matches("pg_catalog."))
        },
        context,
    );
}
