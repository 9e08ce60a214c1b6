//! Subqueries in the `ON` of a join.

use super::attempt::Shortcut;
use super::syntax::{SubqueryExpr, is_subquery};
use crate::compile::bind::calc::NULL;
use crate::compile::bind::decorrelate::{columns, null_safe_join};
use crate::compile::bind::from::JoinInputs;
use crate::compile::bind::join::Condition;
use crate::compile::bind::relation::Relation;
use crate::compile::bind::{Binder, Context};
use crate::optimize::expressions::columns_of;
use crate::sql::walk::{conjuncts, contains};
use crate::sql::{self, Error, Query};
use leat_plan::graph::{Calc, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;
use sqlparser::ast::{self, BinaryOperator};
use std::collections::BTreeSet;

fn equality_operands(conjunct: &ast::Expr) -> Option<[&ast::Expr; 2]> {
    let ast::Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = conjunct else { return None };
    Some([&**left, &**right])
}

impl Binder<'_> {
    /// Like [`Binder::join`], which leaves out the conjuncts with subqueries that no side has computed.
    pub(in crate::compile::bind) fn join_on(
        &mut self,
        mut sides: [Relation; 2],
        correlation: Condition,
        clause: &sql::Join,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        mut cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let all = clause.on.as_deref().into_iter().flat_map(conjuncts);
        let (mut nested, plain): (Vec<_>, Vec<_>) = all.partition(|it| contains(it, is_subquery));
        if nested.is_empty() {
            return self.join(sides, correlation, clause, inputs, may_filter, cx);
        }
        self.session.corrections().require_extended_syntax("a subquery in ON", clause.table.at)?;
        let is_name = |it: &ast::Expr| matches!(it, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_));
        let has_key = plain.into_iter().filter_map(equality_operands).any(|it| it.into_iter().all(is_name));
        for operand in nested.iter().filter(|_| !has_key).filter_map(|it| equality_operands(it)).flatten() {
            self.compute_on_one_side(inputs.query, &mut sides, operand, cx)?;
        }
        let is_missing = |it: &ast::Expr| sides.iter().all(|side| side.scope.lacks_subquery(it));
        nested.retain(|conjunct| contains(conjunct, is_missing));
        let is_filter = clause.kind == JoinKind::Inner || nested.is_empty();
        cx.has_regular_joins |= !is_filter;
        let mut joined = self.join(sides, correlation, clause, inputs, may_filter, cx)?;
        cx.enclose(&mut joined.scope);
        self.resolve_outer_aggregates(nested.iter().copied(), &mut joined.scope, cx)?;
        if is_filter {
            joined = self.filter_by(inputs.query, joined, nested, cx)?;
        } else {
            joined.open_rank = None;
            joined.node = self.restrict_outer_join(inputs.query, &joined, nested, cx)?;
        }
        joined.scope.set_outer(None);
        Ok(joined)
    }

    /// Computes a scalar subquery that needs only one side there, so that it can be a key of the join.
    fn compute_on_one_side(
        &mut self,
        query: &Query,
        sides: &mut [Relation; 2],
        operand: &ast::Expr,
        cx: Context<'_>,
    ) -> Result<(), Error> {
        let (ast::Expr::Subquery(_), Some(syntax)) = (operand, SubqueryExpr::of(operand)) else { return Ok(()) };
        for (index, side) in sides.iter_mut().enumerate() {
            let compute = |binder: &mut Self| binder.compute_subqueries(query, side.clone(), &[operand], cx);
            if let Some(computed) = self.attempt(syntax.query(query)?, Shortcut::Side(index), compute)? {
                *side = computed;
                break;
            }
        }
        Ok(())
    }

    /// Replaces an outer join by its pairs that meet further conjuncts, and the rows in no such pair.
    fn restrict_outer_join(
        &mut self,
        query: &Query,
        joined: &Relation,
        conjuncts: Vec<&ast::Expr>,
        cx: Context<'_>,
    ) -> Result<NodeId, Error> {
        let Node { kind, inputs, columns: types, .. } = self.graph.nodes[joined.node].clone();
        let join = match kind {
            NodeKind::Join(join) if matches!(join.mode, JoinMode::Regular(_)) => *join,
            _ => {
                let message = "an outer join with WITHIN, WAIT or FOR SYSTEM_TIME AS OF cannot have a subquery in ON";
                return Err(Error::at(query.at, message).expected("the subquery in a query in FROM"));
            }
        };
        let inner = self.join_nodes(Join { kind: JoinKind::Inner, ..join.clone() }, [inputs[0], inputs[1]])?;
        let pairs = self.filter_by(query, Relation { node: inner, ..joined.clone() }, conjuncts, cx)?.node;
        let left_width = self.width(inputs[0]);
        // Rows that are identical in these columns have the same matches.
        let mut deciding = self.columns_used_between(inner, pairs);
        deciding.extend(join.condition.iter().flat_map(columns_of));
        deciding.extend(join.keys[0].iter().copied().chain(join.keys[1].iter().map(|key| left_width + key)));
        let mut parts = vec![(pairs, columns(0..types.len()))];
        for (side, own) in [0..left_width, left_width..types.len()].into_iter().enumerate() {
            if join.kind.emits_unmatched(side) {
                let keys: Vec<usize> = deciding.range(own.clone()).copied().collect();
                let anti = null_safe_join(JoinKind::Anti, [keys.iter().map(|key| key - own.start).collect(), keys]);
                let padded =
                    (0..types.len()).map(|it| if own.contains(&it) { Expr::Column(it - own.start) } else { NULL });
                parts.push((self.join_nodes(anti, [inputs[side], pairs])?, padded.collect()));
            }
        }
        let parts = parts.into_iter().map(|(node, projection)| {
            self.add(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![node], types.clone())
        });
        let parts = parts.collect::<Result<_, _>>()?;
        self.add(NodeKind::Union, parts, types)
    }

    /// The columns that the filters and the joins with subqueries after `first` read.
    fn columns_used_between(&self, first: NodeId, mut last: NodeId) -> BTreeSet<usize> {
        let mut used = BTreeSet::new();
        while last != first {
            let node = &self.graph.nodes[last];
            last = node.inputs[0];
            match &node.kind {
                NodeKind::Calc(calc) => {
                    let appended = calc.projection.iter().skip(self.width(last));
                    used.extend(calc.filters.iter().chain(appended).flat_map(columns_of));
                }
                NodeKind::Join(join) => {
                    used.extend(join.condition.iter().flat_map(columns_of).chain(join.keys[0].iter().copied()));
                }
                _ => used.extend(0..self.width(first)),
            }
        }
        used
    }
}
