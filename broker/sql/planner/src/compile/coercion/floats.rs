//! Constants that are compared with a float of 32 bits. Such a column has 2207537.25 as 2207537.2, its shortest decimal form.

use leat_values::expr::Expr;
use leat_values::expr::function::ROUND_TO_FLOAT;
use leat_values::value::{Type, Value};

use super::Conversion;
use super::value::is_number;
use crate::compile::postgresql::small_constant;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::Resolver;

/// The functions that compare their first argument, or its elements, with the second.
pub(in crate::compile) const COMPARING_FUNCTIONS: [&str; 6] =
    ["NULLIF", "ARRAY_CONTAINS", "ARRAY_POSITION", "ARRAY_REMOVE", "CONTAINS", "LIST_CONTAINS"];

fn scalar_type(value: &TypedExpr) -> &Type {
    if let Type::Array(item) = &value.data_type { item } else { &value.data_type }
}

fn rounded(value: &TypedExpr) -> TypedExpr {
    let call = Expr::Call(&ROUND_TO_FLOAT, vec![value.expr.clone()], None);
    let is_array = matches!(value.data_type, Type::Array(_));
    let data_type = if is_array { Type::Array(Type::Double.into()) } else { Type::Double };
    TypedExpr::new(small_constant(&call).map_or(call, Expr::Literal), data_type)
}

/// Whether a constant has a number with more digits than a float keeps.
fn has_excess_digits(value: &TypedExpr) -> bool {
    let doubles = |value: &TypedExpr| match small_constant(&value.expr) {
        Some(Value::Array(items)) => Vec::from_iter(items.iter().map(|it| it.as_double().map(f64::to_bits))),
        scalar => vec![scalar.and_then(|it| it.as_double()).map(f64::to_bits)],
    };
    doubles(value) != doubles(&rounded(value))
}

/// Rounds such constants among the operands of a comparison of the first with the others. The floats are rounded too, since
/// JSON can have one in several forms. PostgreSQL does not round a constant.
pub(in crate::compile) fn round_to_floats(values: &mut [TypedExpr], resolver: &dyn Resolver) {
    let rules = resolver.rules();
    if !rules.has_coercible_columns || rules.has_postgres_types {
        return;
    }
    let is_constant = |it: &TypedExpr| is_number(scalar_type(it)) && it.expr.is_constant();
    let is_float = |it: &TypedExpr| {
        let hint = resolver.hint(&it.expr);
        let scalar = if matches!(it.data_type, Type::Array(_)) { hint.element() } else { hint };
        *scalar_type(it) == Type::Double && scalar.coercion().is_some_and(|it| it.conversion == Conversion::Float)
    };
    let Some((first, others)) = values.split_first() else { return };
    let meets_floats = is_float(first)
        || (is_constant(first)
            && others.iter().any(is_float)
            && others.iter().all(|it| is_float(it) || is_constant(it)));
    if meets_floats && values.iter().any(|it| is_constant(it) && has_excess_digits(it)) {
        values.iter_mut().filter(|it| is_constant(it) || is_float(it)).for_each(|it| *it = rounded(it));
    }
}
