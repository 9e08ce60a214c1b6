//! Finds and replaces the outer references in expressions and nodes.

use crate::optimize::conditions::is_fallible;
use leat_plan::AggregateCall;
use leat_plan::graph::{Graph, NodeId, NodeKind, Recursion};
use leat_values::expr::Expr;
use std::collections::BTreeSet;

/// Whether an expression refers to any enclosing query.
pub(in crate::compile::bind) fn is_correlated(expr: &Expr) -> bool {
    let mut is_found = matches!(expr, Expr::Outer { .. });
    expr.for_each_child(&mut |child| is_found |= is_correlated(child));
    is_found
}

/// Calls `visit` with the column of each reference to a level.
pub(super) fn for_each_outer(expr: &Expr, level: usize, visit: &mut dyn FnMut(usize)) {
    match expr {
        Expr::Outer { level: own, column } if *own == level => visit(*column),
        _ => expr.for_each_child(&mut |child| for_each_outer(child, level, visit)),
    }
}

/// Replaces each reference to a level by the column that `position` returns for it.
pub(in crate::compile::bind) fn replace_outer(expr: &mut Expr, level: usize, position: &dyn Fn(usize) -> usize) {
    match expr {
        Expr::Outer { level: own, column } if *own == level => *expr = Expr::Column(position(*column)),
        _ => expr.for_each_child_mut(&mut |child| replace_outer(child, level, position)),
    }
}

pub(super) fn call_exprs(call: &mut AggregateCall) -> impl Iterator<Item = &mut Expr> {
    call.argument.iter_mut().chain(&mut call.filter)
}

/// Calls `visit` with each expression that a query has given to a node.
pub(super) fn for_each_expr(kind: &mut NodeKind, visit: &mut dyn FnMut(&mut Expr)) {
    match kind {
        NodeKind::Calc(calc) => calc.filters.iter_mut().chain(&mut calc.projection).for_each(visit),
        NodeKind::Aggregate(it) => it.calls.iter_mut().flat_map(call_exprs).chain(&mut it.having).for_each(visit),
        NodeKind::Join(join) => join.condition.iter_mut().for_each(visit),
        NodeKind::Over(over) => {
            let calls = over.frames.iter_mut().flat_map(|frame| &mut frame.calls).flat_map(call_exprs);
            calls.chain(over.lags.iter_mut().map(|lag| &mut lag.argument)).for_each(visit);
        }
        NodeKind::TemporalFilter(filter) => {
            let operands = filter.comparisons.iter_mut().flat_map(|comparison| &mut comparison.operands);
            operands.chain([&mut filter.condition]).for_each(visit);
        }
        _ => {}
    }
}

pub(in crate::compile::bind) fn has_failing_expr(kind: &mut NodeKind) -> bool {
    // A recursion may never end for values outside of the domain, and any pattern can exceed a limit.
    let mut is_found = matches!(
        kind,
        NodeKind::Recursion(Recursion::Union { .. }) | NodeKind::Sleep { .. } | NodeKind::MatchRecognize(_)
    );
    for_each_expr(kind, &mut |expr| is_found |= is_fallible(expr));
    is_found
}

/// Whether the rows of a node depend on any enclosing query.
pub(in crate::compile::bind) fn reads_outer_row(graph: &mut Graph, node: NodeId) -> bool {
    let (mut pending, mut is_found) = (BTreeSet::from([node]), false);
    while let Some(id) = pending.pop_last() {
        for_each_expr(&mut graph.nodes[id].kind, &mut |expr| is_found |= is_correlated(expr));
        pending.extend(graph.nodes[id].inputs.iter().copied());
    }
    is_found
}
