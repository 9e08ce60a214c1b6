//! `IN`, `ANY` and `ALL` with a subquery. `ANY` is true if the comparison is true for a row, else
//! null if it is null for one, and else false.

use super::Subquery;
use super::syntax::compared_values;
use super::value::{Outer, call};
use crate::compile::bind::Binder;
use crate::compile::bind::calc::{NULL, and_all, boolean, is_null, not};
use crate::compile::bind::decorrelate::{Decorrelation, null_safe_join};
use crate::compile::bind::relation::Relation;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{RowResolver, compared_with_type, compile_expr, location_of};
use crate::optimize::conditions::{comparable_double, lenient};
use crate::sql::Error;
use leat_plan::graph::{Join, JoinKind, NodeKind};
use leat_plan::{Field, Function};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Type;
use sqlparser::ast;

/// A value of the outer row, and a column of the subquery with the same type.
pub(super) type Operands = (Field, usize);

fn compare(comparison: Comparison, [left, right]: [Expr; 2]) -> Expr {
    Expr::Compare(comparison, left.into(), right.into())
}

fn all(conditions: impl IntoIterator<Item = Expr>) -> Expr {
    and_all(conditions.into_iter().collect()).unwrap_or(boolean(true))
}

/// Compares two rows, given as pairs of values. The first pair that is not equal decides the order.
pub(super) fn compare_rows(comparison: Comparison, pairs: Vec<[Expr; 2]>) -> Expr {
    match comparison {
        Comparison::Eq => all(pairs.into_iter().map(|pair| compare(comparison, pair))),
        Comparison::NotEq => not(compare_rows(Comparison::Eq, pairs)),
        _ => {
            let decides = |pair| Expr::Distinct(compare(Comparison::Eq, pair).into(), boolean(true).into());
            let branches = pairs.into_iter().map(|pair| (decides(pair.clone()), compare(comparison, pair)));
            Expr::Case(branches.collect(), boolean(comparison.accepts(std::cmp::Ordering::Equal)).into())
        }
    }
}

impl Binder<'_> {
    /// Converts values and the subquery's columns to their common types.
    pub(super) fn compared_columns(
        &mut self,
        outer: &Relation,
        subquery: &mut Subquery,
        values: &[ast::Expr],
    ) -> Result<Vec<Operands>, Error> {
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        let values = compared_values(values, subquery.selection.fields.columns.len());
        for (value, Field { name, data_type, expr }) in values.into_iter().zip(subquery.selection.fields.selected()) {
            let left = compile_expr(value, &mut RowResolver(&outer.scope))?;
            let operands = [left, TypedExpr::new(expr, data_type)];
            self.trace(&mut subquery.selection.relation);
            let rows = [&outer.scope, &subquery.selection.relation.scope].map(RowResolver);
            let operands =
                crate::compile::postgresql::align_across(operands, [&rows[0], &rows[1]], location_of(value))?;
            let ([left, right], data_type) =
                compared_with_type(operands, outer.scope.rules, location_of(value), self.context)?;
            lefts.push(Field { name: name.clone(), data_type: data_type.clone(), expr: left });
            rights.push(Field { name, data_type, expr: right });
        }
        Ok(lefts.into_iter().zip(self.append(&mut subquery.selection.relation, &rights)?).collect())
    }

    pub(super) fn any_row(
        &mut self,
        outer: &mut Outer<'_, '_>,
        rows: &Decorrelation,
        operands: &[Operands],
        comparison: Comparison,
    ) -> Result<Expr, Error> {
        let is_nested = |it: &Field| matches!(it.data_type, Type::Array(_) | Type::Map(..) | Type::Struct(_));
        let (value, column) = match operands {
            [(value, column)] if comparison == Comparison::Eq || !is_nested(value) => (value, *column),
            _ => return self.any_pair(outer, rows, operands, comparison),
        };
        let is_null_element =
            Field { name: "is_null".to_owned(), data_type: Type::Boolean, expr: is_null(Expr::Column(column)) };
        let (is_true, has_null) = if comparison == Comparison::Eq {
            let is_true = self.has_equal_row(outer, rows, operands)?;
            // `DISTINCT` keeps most changes of the subquery from updating every outer row.
            let mut fields: Vec<Field> = rows.keys.iter().map(|&key| self.node_field(rows.node, key)).collect();
            fields.push(is_null_element);
            let nulls = self.distinct_node(rows.node, &fields)?;
            let has_null = call(Function::Max, Some(self.node_field(nulls, rows.keys.len())));
            let groups = self.group_node(nulls, (0..rows.keys.len()).collect(), vec![has_null])?;
            (is_true, self.join_groups(outer, groups, &rows.outer_keys)?)
        } else {
            let bounds: &[Function] = match comparison {
                Comparison::Lt | Comparison::LtEq => &[Function::Max],
                Comparison::Gt | Comparison::GtEq => &[Function::Min],
                Comparison::Eq | Comparison::NotEq => &[Function::Min, Function::Max],
            };
            let mut calls = vec![call(Function::Max, Some(is_null_element))];
            calls.extend(bounds.iter().map(|&bound| call(bound, Some(self.node_field(rows.node, column)))));
            let groups = self.group_node(rows.node, rows.keys.clone(), calls)?;
            let has_null = self.join_groups(outer, groups, &rows.outer_keys)?;
            let tests =
                (1..=bounds.len()).map(|it| compare(comparison, [value.expr.clone(), Expr::Column(has_null + it)]));
            (tests.reduce(|a, b| Expr::Or(a.into(), b.into())).unwrap_or(NULL), has_null)
        };
        let is_unknown = Expr::Or(is_null(value.expr.clone()).into(), Expr::Column(has_null).into());
        let is_empty = is_null(Expr::Column(has_null));
        let branches = vec![(is_empty, boolean(false)), (is_true, boolean(true)), (is_unknown, NULL)];
        Ok(Expr::Case(branches, boolean(false).into()))
    }

    fn has_equal_row(
        &mut self,
        outer: &mut Outer<'_, '_>,
        rows: &Decorrelation,
        operands: &[Operands],
    ) -> Result<Expr, Error> {
        let mut outer_keys = rows.outer_keys.clone();
        let mut keys: Vec<Field> = rows.keys.iter().map(|&key| self.node_field(rows.node, key)).collect();
        for (value, column) in operands {
            let key = |expr: Expr| Field {
                expr: if value.data_type == Type::Double { comparable_double(&expr) } else { expr },
                ..value.clone()
            };
            outer_keys.push(key(lenient(value.expr.clone())));
            keys.push(key(Expr::Column(*column)));
        }
        let groups = self.distinct_node(rows.node, &keys)?;
        let end = self.join_groups(outer, groups, &outer_keys)? - 2;
        // These keys are null without a match, and if they matched a null.
        Ok(all((end - operands.len()..end).map(|key| not(is_null(Expr::Column(key))))))
    }

    /// Compares the distinct outer values with each row, where no aggregate of the rows can decide.
    fn any_pair(
        &mut self,
        outer: &mut Outer<'_, '_>,
        rows: &Decorrelation,
        operands: &[Operands],
        comparison: Comparison,
    ) -> Result<Expr, Error> {
        outer.cx.has_regular_joins = true;
        let mut keys = rows.outer_keys.clone();
        keys.extend(operands.iter().map(|(value, _)| Field { expr: lenient(value.expr.clone()), ..value.clone() }));
        let values = self.distinct_node(outer.relation.node, &keys)?;
        let first_right = self.width(values);
        let pairs = operands.iter().zip(rows.keys.len()..).map(|((_, right), left)| [left, first_right + right]);
        let pairs: Vec<[Expr; 2]> = pairs.map(|pair| pair.map(Expr::Column)).collect();
        let has_match = |binder: &mut Self, outer: &mut Outer<'_, '_>, conditions: Vec<Expr>| -> Result<Expr, Error> {
            let mut matches = Vec::new();
            for condition in conditions {
                let join = null_safe_join(JoinKind::Semi, [(0..rows.keys.len()).collect(), rows.keys.clone()]);
                matches.push(binder.join_nodes(Join { condition: Some(condition), ..join }, [values, rows.node])?);
            }
            let matches = binder.add(NodeKind::Union, matches, binder.columns(values).to_vec())?;
            let groups = binder.group_node(matches, (0..keys.len()).collect(), Vec::new())?;
            binder.has_group(outer, groups, &keys)
        };
        let test = compare_rows(comparison, pairs.clone());
        let is_true = match comparison {
            Comparison::Eq => self.has_equal_row(outer, rows, operands)?,
            _ => has_match(self, outer, vec![test.clone()])?,
        };
        // Only a row with a null makes a comparison null, so one side of each join is usually small.
        let has_null = |side: usize| not(all(pairs.iter().map(|pair| not(is_null(pair[side].clone())))));
        let is_unknown =
            has_match(self, outer, [0, 1].map(|side| all([has_null(side), is_null(test.clone())])).into())?;
        // This is never null. It evaluates the values, whose failures the keys have ignored.
        let is_row_null = is_null(Expr::Struct(operands.iter().map(|(value, _)| value.expr.clone()).collect()));
        Ok(Expr::Case(vec![(is_row_null, NULL), (is_true, boolean(true)), (is_unknown, NULL)], boolean(false).into()))
    }
}
