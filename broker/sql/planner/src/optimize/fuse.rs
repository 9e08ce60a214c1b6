//! Combines adjacent `Calc` nodes, and removes those that change nothing.

use leat_plan::graph::{Calc, Graph, NodeId, NodeKind};
use leat_values::expr::Expr;

use super::expressions::{columns_of, depth, is_trivial, substitute};
use super::order::{consumer_counts, sorted};

/// Expressions are evaluated recursively, so fusing must not make them much deeper than the parser
/// allows.
const DEPTH_MAX: usize = 48;

pub(super) fn fuse(mut graph: Graph) -> Graph {
    let consumers = consumer_counts(&graph);
    // What to read instead of each node.
    let mut replacements: Vec<NodeId> = Vec::new();
    let mut is_shared: Vec<bool> = consumers.iter().map(|&count| count > 1).collect();
    for id in 0..graph.nodes.len() {
        let (earlier, rest) = graph.nodes.split_at_mut(id);
        let node = &mut rest[0];
        node.inputs.iter_mut().for_each(|input| *input = replacements[*input]);
        replacements.push(id);
        let (NodeKind::Calc(calc), &[input]) = (&mut node.kind, &node.inputs[..]) else { continue };
        if let NodeKind::Calc(first) = &earlier[input].kind
            && can_fuse(first, calc, is_shared[input])
        {
            calc.filters.iter_mut().chain(&mut calc.projection).for_each(|expr| substitute(expr, &first.projection));
            calc.filters.splice(..0, first.filters.iter().cloned());
            node.inputs.clone_from(&earlier[input].inputs);
            is_shared[node.inputs[0]] |= is_shared[input];
        }
        let input = node.inputs[0];
        let is_identity = calc.projection.iter().cloned().eq((0..calc.projection.len()).map(Expr::Column));
        let has_same_types = node.columns.iter().map(|it| &it.1).eq(earlier[input].columns.iter().map(|it| &it.1));
        if calc.filters.is_empty() && is_identity && has_same_types {
            replacements[id] = input;
            is_shared[input] |= is_shared[id];
        }
    }
    sorted(graph)
}

/// Whether fusing computes nothing twice that is worth keeping.
fn can_fuse(first: &Calc, second: &Calc, is_first_shared: bool) -> bool {
    let mut uses = vec![0; first.projection.len()];
    let expressions = || second.filters.iter().chain(&second.projection);
    expressions().flat_map(columns_of).for_each(|column| uses[column] += 1);
    let mut computed = first.projection.iter().zip(uses).filter(|(expr, uses)| *uses > 0 && !is_trivial(expr));
    let outer_depth = expressions().map(depth).max().unwrap_or(0);
    let fits = |expr: &Expr| outer_depth == 1 || outer_depth + depth(expr) <= DEPTH_MAX;
    match is_first_shared {
        true => first.filters.is_empty() && computed.next().is_none(),
        false => computed.all(|(expr, uses)| uses == 1 && fits(expr)),
    }
}

/// Lets the aggregates of a batch query read their columns in place, instead of from a copy without
/// the others. Nothing stores their input.
pub(super) fn skip_selections(mut graph: Graph) -> Graph {
    for id in 0..graph.nodes.len() {
        let node = &graph.nodes[id];
        if let NodeKind::Aggregate(aggregate) = &node.kind
            && aggregate.is_batch
            && !aggregate.has_changing_input
            && let selection = &graph.nodes[node.inputs[0]]
            && let NodeKind::Calc(calc) = &selection.kind
            && calc.filters.is_empty()
            && let Some(columns) = calc.projection.iter().map(as_column).collect::<Option<Vec<usize>>>()
        {
            graph.nodes[id].inputs = selection.inputs.clone();
            super::expressions::map_references(&mut graph.nodes[id].kind, &|_, column| columns[column]);
        }
    }
    super::order::sorted(graph)
}

fn as_column(expr: &Expr) -> Option<usize> {
    if let Expr::Column(column) = expr { Some(*column) } else { None }
}
