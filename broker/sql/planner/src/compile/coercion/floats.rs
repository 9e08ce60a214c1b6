//! Constants that are compared with a float of 32 bits. Such a column has 2207537.25 as 2207537.2, its shortest decimal form.

use leat_values::expr::Expr;
use leat_values::expr::function::MATCH_FLOAT;
use leat_values::logical::widen_float;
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

/// The numbers of a constant that a float would show with other digits.
fn long_numbers(value: &TypedExpr) -> Vec<Value> {
    let numbers = match is_number(scalar_type(value)).then(|| small_constant(&value.expr)).flatten() {
        Some(Value::Array(items)) => items.to_vec(),
        scalar => Vec::from_iter(scalar),
    };
    let is_long = |double: &f64| (*double as f32).is_normal() && widen_float(*double as f32) != *double;
    numbers.iter().filter_map(Value::as_double).filter(is_long).map(Value::Double).collect()
}

/// Among operands of which the first is compared with the others, makes a float equal the constants that round to it. Other
/// values stay as they are, since a topic can also get doubles. PostgreSQL does not round a constant.
pub(in crate::compile) fn match_floats(values: &mut [TypedExpr], resolver: &dyn Resolver) {
    let rules = resolver.rules();
    let Some((first, others)) =
        values.split_first_mut().filter(|_| rules.has_coercible_columns && !rules.has_postgres_types)
    else {
        return;
    };
    let apply = |value: &mut TypedExpr, constants: &dyn Fn() -> Vec<Value>| {
        if *scalar_type(value) != Type::Double {
            return;
        }
        let hint = resolver.hint(&value.expr);
        let scalar = if matches!(value.data_type, Type::Array(_)) { hint.element() } else { hint };
        let is_float = scalar.coercion().is_some_and(|it| it.conversion == Conversion::Float);
        if let Some(constants) = is_float.then(constants).filter(|it| !it.is_empty()) {
            value.expr =
                Expr::Call(&MATCH_FLOAT, vec![value.expr.clone(), Expr::Literal(Value::Array(constants.into()))], None);
        }
    };
    apply(first, &|| others.iter().flat_map(long_numbers).collect());
    others.iter_mut().for_each(|other| apply(other, &|| long_numbers(first)));
}
