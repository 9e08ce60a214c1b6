//! Turns the equalities in the condition of a regular join into keys.

use leat_plan::graph::{Graph, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;
use leat_values::value::Type;

use crate::optimize::conditions::{Equality, factored, is_fallible, lenient};
use crate::optimize::expressions::{columns_of, conjunction, push_columns, push_selection};

/// The columns of some nodes, one after the other.
pub(super) fn columns_of_all(graph: &Graph, nodes: &[NodeId]) -> Vec<(String, Type)> {
    nodes.iter().flat_map(|&node| &graph.nodes[node].columns).cloned().collect()
}

/// An equality between the sides of a join, with each operand over its own side and the left one first.
pub(super) fn between_sides(condition: &Expr, columns: &[(String, Type)], left_arity: usize) -> Option<Equality> {
    let mut equality = Equality::of(condition, columns)?;
    let side = |operand: &Expr| {
        let columns = columns_of(operand);
        (0..2).find(|&side| columns.iter().all(|&column| usize::from(column >= left_arity) == side))
    };
    match (side(&equality.operands[0])?, side(&equality.operands[1])?) {
        (0, 1) => {}
        (1, 0) => equality.operands.reverse(),
        _ => return None,
    }
    equality.operands[1].map_columns(&|column| column - left_arity);
    Some(equality)
}

/// Appends the join with further keys, if its condition has any.
pub(super) fn extract(graph: &mut Graph, id: NodeId, is_strict: bool) -> Option<NodeId> {
    let node = &graph.nodes[id];
    let NodeKind::Join(join) = &node.kind else { return None };
    let condition = join.condition.clone().filter(|_| matches!(join.mode, JoinMode::Regular(_)))?;
    let (mut join, mut inputs, width) = (join.clone(), node.inputs.clone(), node.columns.len());
    let (columns, left_arity) = (columns_of_all(graph, &inputs), graph.nodes[inputs[0]].columns.len());
    let (mut equalities, mut others) = (Vec::<Equality>::new(), Vec::new());
    for conjunct in factored(condition).into_iter().map(|it| if is_strict { it } else { lenient(it) }) {
        // A key is computed for every row, so one that can fail is used only to avoid a nested loop.
        let is_wanted = !is_fallible(&conjunct) || (join.keys[0].is_empty() && equalities.is_empty());
        match between_sides(&conjunct, &columns, left_arity).filter(|_| is_wanted) {
            Some(equality) => equalities.push(equality),
            None => others.push(conjunct),
        }
    }
    if equalities.is_empty() {
        return None;
    }
    for (side, input) in inputs.iter_mut().enumerate() {
        let (arity, mut computed) = (graph.nodes[*input].columns.len(), Vec::new());
        for Equality { operands, data_type, .. } in &equalities {
            if let Expr::Column(column) = operands[side] {
                join.keys[side].push(column);
            } else {
                join.keys[side].push(arity + computed.len());
                computed.push((operands[side].clone(), ("key".to_owned(), data_type.clone())));
            }
        }
        *input = push_columns(graph, *input, computed);
    }
    let added = graph.nodes[inputs[0]].columns.len() - left_arity;
    let position = |column: usize| if column < left_arity { column } else { column + added };
    others.iter_mut().for_each(|conjunct| conjunct.map_columns(&position));
    join.nulls_match.extend(equalities.iter().map(|equality| equality.nulls_match));
    join.condition = conjunction(others);
    let columns = columns_of_all(graph, &inputs[..=usize::from(join.kind.has_right_columns())]);
    let joined = graph.push(Node::new(NodeKind::Join(join), inputs, columns));
    Some(push_selection(graph, joined, Vec::new(), &(0..width).map(position).collect::<Vec<_>>()))
}
