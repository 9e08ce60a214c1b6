//! The record key and the column names of a join's results.

use super::condition::{Equality, shifted};
use crate::compile::bind::relation::Record;
use crate::compile::context::CompileContext;
use crate::compile::grouped::is_grouped;
use crate::compile::postgresql::{representative, retyped};
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::Session;
use crate::sql::Query;
use leat_plan::Field;
use leat_plan::graph::JoinKind;
use leat_values::expr::Expr;
use leat_values::value::Type;

/// The value that both sides of an equality have in a joined row, or the one side that it has.
pub(super) fn joined_value(
    equality: &Equality,
    kind: JoinKind,
    first_right: usize,
    context: &CompileContext,
) -> TypedExpr {
    let [(_, left), (_, right)] = equality.operands.clone();
    match kind {
        JoinKind::Right => TypedExpr::new(shifted(right.expr, first_right), right.data_type),
        JoinKind::Full => {
            let original = representative(&[left.expr, right.expr], &equality.data_type, context);
            let [left, right] = equality.exprs.clone();
            TypedExpr::new(
                retyped(&original, Expr::Coalesce(vec![left, shifted(right, first_right)]), context),
                equality.data_type.clone(),
            )
        }
        _ => left,
    }
}

/// A joined row is keyed by the join key. The right operand stands for the key only if it has the
/// same type and value, or in a query that semantics version 2 has, whose records must not change.
pub(super) fn joined_record(
    equalities: &[Equality],
    kind: JoinKind,
    first_right: usize,
    is_single_lookup: bool,
    session: &Session,
    context: &CompileContext,
) -> Record {
    let mut record = Record { omits_null_key: kind != JoinKind::Inner, ..Record::default() };
    for (index, equality) in equalities.iter().enumerate() {
        let value = joined_value(equality, kind, first_right, context);
        if record.key.iter().any(|field| field.expr == value.expr) {
            continue;
        }
        let name = match kind {
            JoinKind::Full => (equalities.len() == 1).then(|| "ROWKEY".to_owned()),
            _ => equality.operands[usize::from(kind == JoinKind::Right)].0.clone(),
        };
        // -0.0 equals 0.0.
        let is_identical = value.data_type == equality.operands[1].1.data_type && value.data_type != Type::Double;
        if kind == JoinKind::Inner
            && (is_identical || is_single_lookup)
            && equality.operands[1].1.expr == equality.exprs[1]
            && value.expr == equality.exprs[0]
        {
            record.key_synonyms.push((shifted(equality.exprs[1].clone(), first_right), value.clone()));
        }
        let name = name.unwrap_or_else(|| session.generated_name(&format!("key_{index}")));
        record.key.push(Field { name, data_type: value.data_type, expr: value.expr });
    }
    record
}

/// The scopes that name the items of a `SELECT`. ksqlDB prefixes joined columns with their side.
pub(in crate::compile::bind) fn naming_scopes<'s>(query: &Query, scope: &'s Scope) -> Vec<&'s Scope> {
    let joins = query.joins().iter().filter(|join| !join.is_unnest());
    let has_prefixes = scope.rules.has_ksql_joins
        && joins.clone().count() > 0
        && joins.clone().all(|join| join.using.is_empty())
        && (scope.sides().iter().all(|side| side.has_ksql_names) || (!is_grouped(query) && !query.has_over));
    if has_prefixes { scope.sides().iter().collect() } else { vec![scope] }
}
