//! Comparisons of `FLOAT` values. Several doubles stand for one float: Avro's 2207537.25 is read as 2207537.2, and that of
//! JSON or of a literal as it is written.

use leat_values::expr::Expr;
use leat_values::expr::function::ROUND_TO_FLOAT;
use leat_values::logical::LogicalType;
use leat_values::value::Type;

use crate::compile::coerce::precision_and_scale;
use crate::compile::postgresql::small_constant;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::Resolver;

/// Rounds the operands of a comparison to 32 bits, if each is a `FLOAT` or a constant number. PostgreSQL does not round a
/// constant. `row_of` gives the row that the operand at an index reads.
pub(in crate::compile) fn round_floats<'a>(values: &mut [TypedExpr], row_of: impl Fn(usize) -> &'a dyn Resolver) {
    let rules = row_of(0).rules();
    let is_float = |(index, it): (usize, &TypedExpr)| {
        it.data_type == Type::Double && row_of(index).hint(&it.expr).refine(&it.data_type) == LogicalType::Float
    };
    let is_number = |it: &Type| matches!(it, Type::Double | Type::Null) || precision_and_scale(it).is_some();
    let is_constant = |it: &TypedExpr| !rules.has_postgres_types && it.expr.is_constant() && is_number(&it.data_type);
    let operands = || values.iter().enumerate();
    if !rules.corrections.coerces_inferred_columns
        || !operands().any(is_float)
        || !operands().all(|operand| is_constant(operand.1) || is_float(operand))
    {
        return;
    }
    for value in values.iter_mut().filter(|it| it.data_type != Type::Null) {
        let rounded = Expr::Call(&ROUND_TO_FLOAT, vec![value.expr.clone()], None);
        *value = TypedExpr::new(small_constant(&rounded).map_or(rounded, Expr::Literal), Type::Double);
    }
}

/// An operand as it was before [`round_floats`].
pub(in crate::compile) fn unrounded(expr: Expr) -> Expr {
    match expr {
        Expr::Call(function, mut arguments, _) if *function == ROUND_TO_FLOAT => arguments.remove(0),
        other => other,
    }
}
