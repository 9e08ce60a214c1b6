//! Moves temporal filters below regular joins, which then store only the rows that pass.

use leat_plan::graph::{Expiry, Graph, JoinMode, Node, NodeId, NodeKind, TemporalFilter};
use leat_values::expr::Expr;

use super::expressions::{can_fail, columns_of, push_selection};
use super::order::{consumer_counts, sorted_from};

pub(super) fn push_down(mut graph: Graph) -> Graph {
    if !graph.reads_clock() {
        return graph;
    }
    let (root, consumers) = (graph.nodes.len() - 1, consumer_counts(&graph));
    for id in 0..root {
        let NodeKind::TemporalFilter(filter) = graph.nodes[id].kind.clone() else { continue };
        let input = graph.nodes[id].inputs[0];
        let target = lowest_join(&graph, &consumers, input, filter.columns.clone());
        let Some((join, side, columns)) = target.filter(|_| !can_fail_for_row(&filter.condition)) else { continue };
        let below = graph.nodes[join].inputs[side];
        let kind = NodeKind::TemporalFilter(Box::new(TemporalFilter { columns, ..*filter }));
        let moved = Node::new(kind, vec![below], graph.nodes[below].columns.clone());
        graph.nodes[join].inputs[side] = graph.push(moved);
        let all: Vec<usize> = (0..graph.nodes[input].columns.len()).collect();
        let identity = push_selection(&mut graph, input, Vec::new(), &all);
        graph.nodes.swap(id, identity);
    }
    sorted_from(graph, root)
}

/// Such a condition must not see the rows that a join or a filter would drop.
fn can_fail_for_row(condition: &Expr) -> bool {
    fn remove_clock_terms(expr: &mut Expr) {
        match columns_of(expr).iter().all(|&column| column == 0) {
            true => *expr = Expr::Column(0),
            false => expr.for_each_child_mut(&mut remove_clock_terms),
        }
    }
    let mut condition = condition.clone();
    remove_clock_terms(&mut condition);
    can_fail(&condition)
}

/// The last join on the way down that has all the columns on one side, that side, and their indexes.
fn lowest_join(
    graph: &Graph,
    consumers: &[usize],
    mut id: NodeId,
    mut columns: Vec<usize>,
) -> Option<(NodeId, usize, Vec<usize>)> {
    let mut lowest = None;
    while consumers.get(id) == Some(&1) {
        let (node, mut side) = (&graph.nodes[id], 0);
        match &node.kind {
            NodeKind::Calc(calc) => {
                for column in &mut columns {
                    let Expr::Column(origin) = calc.projection[*column] else { return lowest };
                    *column = origin;
                }
            }
            NodeKind::Join(join) if join.mode == JoinMode::Regular(Expiry::default()) => {
                let left_arity = graph.nodes[node.inputs[0]].columns.len();
                side = usize::from(columns.iter().any(|&column| column >= left_arity));
                if join.kind.emits_unmatched(1 - side) || columns.iter().any(|&column| column < side * left_arity) {
                    break;
                }
                columns.iter_mut().for_each(|column| *column -= side * left_arity);
                lowest = Some((id, side, columns.clone()));
            }
            _ => break,
        }
        id = node.inputs[side];
    }
    lowest
}
