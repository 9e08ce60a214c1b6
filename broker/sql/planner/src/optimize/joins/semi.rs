//! Moves the semi joins of a batch query below inner joins, where they filter fewer or narrower rows.

use leat_plan::graph::{Calc, Graph, Join, JoinKind, Node, NodeId, NodeKind};
use leat_values::expr::Expr;
use leat_values::value::Value;

use crate::optimize::conditions::is_fallible;
use crate::optimize::estimate::estimate;
use crate::optimize::join_filters::{origin, path_to_scan, regular_join};
use crate::optimize::order::{consumer_counts, sorted_from};
use crate::optimize::statistics::Statistics;

/// Estimates within this factor count as equal, and the earlier place wins.
const TOLERANCE: f64 = 2.0;

pub(super) fn push_down(mut graph: Graph, statistics: &Statistics) -> Graph {
    if !graph.nodes.iter().any(|node| plain_semi_join(node).is_some()) {
        return graph;
    }
    let (root, changing, mut consumers) = (graph.nodes.len() - 1, graph.changing(), consumer_counts(&graph));
    let mut rows: Vec<f64> = estimate(&graph, statistics).iter().map(|it| it.rows).collect();
    for id in 0..=root {
        let Some(mut join) = plain_semi_join(&graph.nodes[id]).cloned() else { continue };
        let (left, right) = (graph.nodes[id].inputs[0], graph.nodes[id].inputs[1]);
        if changing.get(right) != Some(&false)
            || has_fallible_column(&graph, left)
            || has_fallible_column(&graph, right)
        {
            continue;
        }
        // An uncorrelated subquery has a constant as its first key, which no earlier node has.
        if join.nulls_match.len() > 1
            && is_true(&graph, left, join.keys[0][0])
            && is_true(&graph, right, join.keys[1][0])
        {
            join.keys = join.keys.map(|key| key[1..].to_vec());
            join.nulls_match.remove(0);
            graph.nodes[id].kind = NodeKind::Join(Box::new(join.clone()));
        }
        let (mut best, mut fewest_rows) = (None, rows[left]);
        for ((node, port), columns) in path_to_scan(&graph, &consumers, (id, 0), join.keys[0].clone()) {
            let input = graph.nodes[node].inputs[port];
            let is_inner = regular_join(&graph.nodes[node]).is_some_and(|it| it.kind == JoinKind::Inner);
            // The branch of a key that can fail repeats the later joins in their order.
            if graph.nodes[node].inputs.iter().any(|&it| has_fallible_column(&graph, it)) {
                break;
            }
            if is_inner && rows[input] <= TOLERANCE * fewest_rows {
                (best, fewest_rows) = (Some((node, port, columns)), fewest_rows.min(rows[input]));
            }
        }
        let Some((node, port, columns)) = best else { continue };
        let input = graph.nodes[node].inputs[port];
        join.keys[0] = columns;
        let moved = Node::new(NodeKind::Join(Box::new(join)), vec![input, right], graph.nodes[input].columns.clone());
        graph.nodes[node].inputs[port] = graph.push(moved);
        consumers.push(1);
        rows.push(rows[input]);
        let projection = (0..graph.nodes[id].columns.len()).map(Expr::Column).collect();
        graph.nodes[id].kind = NodeKind::Calc(Calc { filters: Vec::new(), projection });
        graph.nodes[id].inputs.truncate(1);
    }
    sorted_from(graph, root)
}

fn plain_semi_join(node: &Node) -> Option<&Join> {
    regular_join(node).filter(|join| join.kind == JoinKind::Semi && join.condition.is_none())
}

/// Whether the projections that end with a node can fail.
fn has_fallible_column(graph: &Graph, mut id: NodeId) -> bool {
    while let NodeKind::Calc(calc) = &graph.nodes[id].kind {
        if calc.projection.iter().any(is_fallible) {
            return true;
        }
        id = graph.nodes[id].inputs[0];
    }
    false
}

/// Whether a column is the constant `TRUE`.
fn is_true(graph: &Graph, mut id: NodeId, mut column: usize) -> bool {
    while let Some((port, copied)) = origin(graph, id, column) {
        (id, column) = (graph.nodes[id].inputs[port], copied);
    }
    matches!(&graph.nodes[id].kind, NodeKind::Calc(calc) if calc.projection[column] == Expr::Literal(Value::Bool(true)))
}
