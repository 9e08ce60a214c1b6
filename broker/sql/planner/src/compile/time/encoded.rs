//! Converts an [`EncodedTime`] to its number where an expression needs one. The column stays a time.

use leat_values::SqlState;
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};

use super::cast::is_record_time;
use super::{call, converted, is_temporal};
use crate::compile::coerce::precision_and_scale;
use crate::compile::logical::encoded::EncodedTime;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::sql::{Error, parse_type};

/// Compiles the operand of a cast to the type `to`.
pub(in crate::compile) fn cast_operand(
    source: &ast::Expr,
    to: &ast::DataType,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let operand = compile_expr(source, resolver)?;
    match encoding(&operand, resolver).filter(|_| parse_type(&to.to_string()).is_ok_and(|to| is_number(&to))) {
        None => Ok(operand),
        Some(time) if time.is_exact || !operand.data_type.is_micros() => Ok(to_number(operand)),
        Some(_) => {
            let message = "the unit of this cast is ambiguous, because the statement also uses the column as a time";
            Err(Error::of(SqlState::CANNOT_COERCE, location_of(source), message)
                .expected("EPOCH_MS(x), EPOCH_US(x) or EPOCH_NS(x)"))
        }
    }
}

/// Converts the encoded times that an operator combines or compares with a number.
pub(in crate::compile) fn align_encoded<'a>(
    op: &BinaryOperator,
    operands: impl IntoIterator<Item = (&'a ast::Expr, &'a mut TypedExpr)>,
    resolver: &dyn Resolver,
) {
    use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    let is_defined_for_intervals = match op {
        Plus | Minus | Multiply | Divide => true,
        Modulo | Eq | NotEq | Lt | LtEq | Gt | GtEq => false,
        _ => return,
    };
    let (times, others): (Vec<_>, Vec<_>) = operands.into_iter().partition(|(_, it)| is_temporal(&it.data_type));
    if times.is_empty() || !others.iter().any(|(source, it)| is_number(&it.data_type) && !is_record_time(source)) {
        return;
    }
    for (_, time) in times {
        if !(is_defined_for_intervals && time.data_type.is_interval())
            && encoding(time, resolver).is_some_and(|it| it.is_exact)
        {
            *time = to_number(time.clone());
        }
    }
}

fn encoding(value: &TypedExpr, resolver: &dyn Resolver) -> Option<EncodedTime> {
    let applies = resolver.rules().corrections.converts_encoded_times && is_temporal(&value.data_type);
    applies.then(|| resolver.encoded_time(&value.expr))?
}

fn is_number(data_type: &Type) -> bool {
    *data_type == Type::Double || precision_and_scale(data_type).is_some()
}

fn to_number(time: TypedExpr) -> TypedExpr {
    match time.data_type.is_micros() {
        true => TypedExpr::new(call("EPOCH_US", [time.expr]), Type::BigInt),
        false => converted(time.expr, time.data_type, Type::BigInt),
    }
}
