//! The columns outside of `GROUP BY` that a grouped primary key determines (feature T301 of the SQL
//! standard). Grouping by them too does not change the groups.

use super::bind::is_aggregate_call;
use super::catalog::HIDDEN_KEY_PREFIX;
use super::query::{Item, ItemValue};
use super::scope::{Scope, TypedExpr};
use super::typer::{RowResolver, compile_expr};
use crate::sql::walk::find_all;
use leat_plan::Field;
use leat_values::expr::Expr;
use sqlparser::ast;

/// Appends such columns, if the items or further expressions use them outside of keys and aggregates.
pub(super) fn add_dependent_keys<'q>(
    keys: &mut Vec<Field>,
    scope: &Scope,
    items: &[Item<'q>],
    further: impl Iterator<Item = &'q ast::Expr>,
) {
    if !keys.iter().any(|key| scope.is_determined_by(&key.expr, keys)) {
        return;
    }
    let (mut exprs, mut values) = (Vec::from_iter(further), Vec::<TypedExpr>::new());
    for item in items {
        match &item.value {
            ItemValue::Expr(expr) => exprs.push(*expr),
            ItemValue::Column(_, value) => values.push(value.clone()),
        }
    }
    let compile = |expr: &ast::Expr| compile_expr(expr, &mut RowResolver(scope)).ok();
    let is_operand = |expr: &ast::Expr| {
        matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
            || is_aggregate_call(expr)
            || compile(expr).is_some_and(|value| keys.iter().any(|key| key.expr == value.expr))
    };
    values.extend(find_all(exprs, is_operand).into_iter().filter_map(compile));
    for TypedExpr { expr, data_type } in values {
        let mut column = &expr;
        while let Expr::Field(parent, _) = column {
            column = parent;
        }
        if scope.is_determined_by(column, keys) && keys.iter().all(|key| key.expr != expr && key.expr != *column) {
            keys.push(Field { name: format!("{HIDDEN_KEY_PREFIX}{}", keys.len()), data_type, expr });
        }
    }
}
