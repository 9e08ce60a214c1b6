//! Operators hash and compare keys as bytes, in which 0.0 and -0.0 differ, and so do NaNs. For a
//! dialect in which they are equal, this rewrite gives them one form wherever they are a key.

use leat_plan::graph::{Calc, Graph, Node, NodeId, NodeKind, RowsPerMatch};
use leat_values::expr::Expr;
use leat_values::expr::function::CANONICAL;

pub(crate) fn with_canonical_keys(graph: Graph, is_strict: bool) -> Graph {
    // In every dialect, changing rows are partitioned like those of a batch query, which sorts them.
    let applies = |kind: &NodeKind| is_strict || matches!(kind, NodeKind::Analytic(it) if it.reach.is_some());
    if !graph.nodes.iter().any(|node| applies(&node.kind)) {
        return graph;
    }
    let (mut result, mut new_ids) = (Graph::default(), Vec::<NodeId>::new());
    for mut node in super::order::sorted(graph).nodes {
        for (port, input) in node.inputs.iter_mut().enumerate() {
            let key: &[usize] = if applies(&node.kind) { node.kind.key_columns(port) } else { &[] };
            *input = canonical_input(&mut result, new_ids[*input], key, is_strict);
        }
        new_ids.push(result.push(node));
    }
    result
}

/// A node with the rows of `input`, and canonical values in the columns of `key`.
fn canonical_input(graph: &mut Graph, input: NodeId, key: &[usize], is_strict: bool) -> NodeId {
    let columns = &graph.nodes[input].columns;
    let needs_call =
        |&column: &usize| columns[column].1.has_double() && !(is_strict && is_canonical(graph, input, column));
    let changed: Vec<usize> = key.iter().copied().filter(needs_call).collect();
    if changed.is_empty() {
        return input;
    }
    let mut projection: Vec<Expr> = (0..columns.len()).map(Expr::Column).collect();
    for column in changed {
        projection[column] = Expr::Call(&CANONICAL, vec![Expr::Column(column)], None);
    }
    let node = Node::new(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![input], columns.clone());
    graph.push(node)
}

/// Another call would hide that rows are already partitioned by the column.
fn is_canonical(graph: &Graph, mut node: NodeId, mut column: usize) -> bool {
    loop {
        match &graph.nodes[node].kind {
            NodeKind::Calc(calc) => match &calc.projection[column] {
                Expr::Column(source) => (node, column) = (graph.nodes[node].inputs[0], *source),
                other => return matches!(other, Expr::Call(function, ..) if **function == CANONICAL),
            },
            NodeKind::Aggregate(aggregate) => return column < aggregate.keys.len(),
            NodeKind::MatchRecognize(plan) if plan.rows == RowsPerMatch::One => return column < plan.keys.len(),
            kind => return kind.key_columns(0).contains(&column),
        }
    }
}
