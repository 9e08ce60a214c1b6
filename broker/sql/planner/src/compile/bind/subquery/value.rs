//! The value of a subquery for each outer row. Its rows are aggregated to at most one for each value
//! of the domain, which a left join adds to the outer row.

use super::Subquery;
use super::quantified::compare_rows;
use super::syntax::{Form, SubqueryExpr};
use crate::compile::bind::calc::{NULL, is_null, not};
use crate::compile::bind::decorrelate::{Decorrelation, is_total, replace_outer, results_or_empty};
use crate::compile::bind::join::Condition;
use crate::compile::bind::relation::Relation;
use crate::compile::bind::{Binder, Context};
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, compared, compile_expr, location_of};
use crate::optimize::expressions::{columns_of, substitute};
use crate::sql::Error;
use leat_plan::graph::{JoinKind, NodeId, NodeKind};
use leat_plan::{AggregateCall, Field, Function};
use leat_values::expr::Expr;
use leat_values::expr::function::SINGLE_ROW;
use leat_values::value::{Type, Value};
use std::collections::BTreeSet;

/// A call whose result has the type of its argument; without one, a count.
pub(super) fn call(function: Function, argument: Option<Field>) -> AggregateCall {
    let data_type = argument.as_ref().map(|field| field.data_type.clone());
    AggregateCall {
        function,
        argument: argument.map(|field| field.expr),
        argument_type: data_type.clone().unwrap_or(Type::Null),
        filter: None,
        result_type: data_type.unwrap_or(Type::BigInt),
        empty_result: Value::Null,
        retracts: false,
    }
}

/// Whether an expression fails if a subquery has several rows.
pub(in crate::compile::bind) fn checks_row_count(expr: &Expr) -> bool {
    let mut is_found = matches!(expr, Expr::Call(function, ..) if **function == SINGLE_ROW);
    expr.for_each_child(&mut |child| is_found |= checks_row_count(child));
    is_found
}

/// The outer rows of a subquery, to which joins add columns.
pub(super) struct Outer<'o, 'c> {
    pub(super) relation: &'o mut Relation,
    /// The first scan of the subquery.
    pub(super) scan: usize,
    pub(super) cx: Context<'c>,
}

impl Binder<'_> {
    /// Returns an expression over the outer rows.
    pub(super) fn subquery_value(
        &mut self,
        outer: &mut Outer<'_, '_>,
        mut subquery: Subquery,
        syntax: SubqueryExpr<'_>,
    ) -> Result<TypedExpr, Error> {
        let test = match syntax.form {
            Form::Scalar => return Ok(self.only_row(outer, &subquery)?.remove(0)),
            Form::Array => return self.array_of_rows(outer, subquery),
            Form::Exists => {
                let rows = self.subquery_rows(outer, &subquery, false)?;
                let groups = self.group_node(rows.node, rows.keys.clone(), Vec::new())?;
                self.has_group(outer, groups, &rows.outer_keys)?
            }
            Form::Any(values, comparison) => {
                let operands = self.compared_columns(outer.relation, &mut subquery, values)?;
                let rows = self.subquery_rows(outer, &subquery, false)?;
                self.any_row(outer, &rows, &operands, comparison)?
            }
            Form::Row(values, comparison) => {
                let mut pairs = Vec::new();
                for (value, right) in values.iter().zip(self.only_row(outer, &subquery)?) {
                    let left = compile_expr(value, &mut RowResolver(&outer.relation.scope))?;
                    self.trace(outer.relation);
                    let operands = postgresql::align_compared(
                        [left, right],
                        &RowResolver(&outer.relation.scope),
                        location_of(value),
                    )?;
                    pairs.push(compared(operands, outer.relation.scope.rules, location_of(value), self.context)?);
                }
                compare_rows(comparison, pairs)
            }
        };
        Ok(TypedExpr::new(if syntax.is_negated { not(test) } else { test }, Type::Boolean))
    }

    pub(super) fn subquery_rows(
        &mut self,
        outer: &mut Outer<'_, '_>,
        subquery: &Subquery,
        omits_empty_groups: bool,
    ) -> Result<Decorrelation, Error> {
        let rows = self.decorrelate(subquery.selection.relation.node, &subquery.correlation, omits_empty_groups)?;
        outer.cx.has_regular_joins |= rows.reads_outer;
        Ok(rows)
    }

    /// Joins the outer rows with a node, and returns the first right column.
    pub(super) fn join_outer(
        &mut self,
        outer: &mut Outer<'_, '_>,
        node: NodeId,
        kind: JoinKind,
        condition: Condition,
    ) -> Result<usize, Error> {
        let right = Relation::new(node, Scope::empty(outer.relation.scope.rules, self.context), outer.scan);
        let (joined, first_right) = self.join_subquery(outer.relation.clone(), right, kind, condition, outer.cx)?;
        *outer.relation = joined;
        Ok(first_right)
    }

    /// Adds the group with these keys to each outer row. Returns the column of its first result.
    pub(super) fn join_groups(
        &mut self,
        outer: &mut Outer<'_, '_>,
        groups: NodeId,
        keys: &[Field],
    ) -> Result<usize, Error> {
        let first_right = self.join_outer(outer, groups, JoinKind::Left, Condition::identical(keys, 0..keys.len()))?;
        Ok(first_right + keys.len() + 2)
    }

    /// Whether an aggregate without calls has a group with these keys.
    pub(super) fn has_group(
        &mut self,
        outer: &mut Outer<'_, '_>,
        groups: NodeId,
        keys: &[Field],
    ) -> Result<Expr, Error> {
        Ok(not(is_null(Expr::Column(self.join_groups(outer, groups, keys)?))))
    }

    /// The values of a subquery's only row. Its select list and the check of its row count are part
    /// of these expressions, so they fail only where the enclosing expression evaluates them.
    fn only_row(&mut self, outer: &mut Outer<'_, '_>, subquery: &Subquery) -> Result<Vec<TypedExpr>, Error> {
        let (relation, fields) = (&subquery.selection.relation, subquery.selection.fields.selected());
        let total_calls = match &self.graph.nodes[relation.node].kind {
            NodeKind::Aggregate(it) if is_total(it) && it.having.is_none() => Some(it.calls.clone()),
            _ => None,
        };
        let rows = self.subquery_rows(outer, subquery, total_calls.is_some())?;
        let (row, has_row) = match total_calls {
            Some(calls) => {
                let condition = Condition::identical(&rows.outer_keys, rows.keys);
                (results_or_empty(&calls, self.join_outer(outer, rows.node, JoinKind::Left, condition)?), None)
            }
            None => {
                self.checks_row_counts = true;
                let used: BTreeSet<usize> = fields.iter().flat_map(|field| columns_of(&field.expr)).collect();
                let mut calls = vec![call(Function::Count, None)];
                calls.extend(used.iter().map(|&column| call(Function::Attr, Some(self.node_field(rows.node, column)))));
                let groups = self.group_node(rows.node, rows.keys, calls)?;
                let count = self.join_groups(outer, groups, &rows.outer_keys)?;
                let mut row = vec![NULL; self.width(relation.node)];
                used.into_iter().zip(count + 1..).for_each(|(column, result)| row[column] = Expr::Column(result));
                (row, Some(Expr::Call(&SINGLE_ROW, vec![Expr::Column(count)], None)))
            }
        };
        let value = |field: Field| {
            let mut expr = relation.with_failure_rule(field.expr);
            substitute(&mut expr, &row);
            replace_outer(&mut expr, subquery.correlation.level, &|column| column);
            if let Some(has_row) = &has_row {
                expr = postgresql::retyped(
                    &expr,
                    Expr::Case(vec![(has_row.clone(), expr.clone())], NULL.into()),
                    self.context,
                );
            }
            TypedExpr::new(expr, field.data_type)
        };
        Ok(fields.into_iter().map(value).collect())
    }
}
