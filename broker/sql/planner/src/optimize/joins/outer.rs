//! Moves a left join out from between inner joins that need each other's conditions. In
//! `a, b LEFT JOIN c ON b.x = c.x, d`, only `d` may relate `a` and `b`, so `c` is joined with `b` alone.

use leat_plan::graph::{Expiry, Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;

use super::key::columns_of_all;
use crate::optimize::conditions::is_fallible;
use crate::optimize::expressions::{columns_of, push_selection};

fn join_of(node: &Node, kind: JoinKind) -> Option<&Join> {
    let NodeKind::Join(join) = &node.kind else { return None };
    (join.kind == kind && join.mode == JoinMode::Regular(Expiry::default())).then_some(&**join)
}

/// For each node, whether only projections and left joins separate it from a later inner join.
pub(super) fn precedes_inner_join(graph: &Graph) -> Vec<bool> {
    let mut precedes = vec![false; graph.nodes.len()];
    for (id, node) in graph.nodes.iter().enumerate().rev() {
        if join_of(node, JoinKind::Inner).is_some() {
            node.inputs.iter().for_each(|&input| precedes[input] = true);
        } else if precedes[id] && (matches!(node.kind, NodeKind::Calc(_)) || join_of(node, JoinKind::Left).is_some()) {
            precedes[node.inputs[0]] = true;
        }
    }
    precedes
}

fn has_cross_join(graph: &Graph, id: NodeId) -> bool {
    let mut is_reached = vec![false; id + 1];
    is_reached[id] = true;
    for (id, node) in graph.nodes[..=id].iter().enumerate().rev() {
        match join_of(node, JoinKind::Inner) {
            _ if !is_reached[id] => {}
            Some(join) if join.keys[0].is_empty() => return true,
            None if !matches!(node.kind, NodeKind::Calc(_)) => {}
            _ => node.inputs.iter().for_each(|&input| is_reached[input] = true),
        }
    }
    false
}

/// The input of a projection or inner join that has all of some columns, and their indexes there.
fn origin(graph: &Graph, id: NodeId, columns: &[usize]) -> Option<(usize, Vec<usize>)> {
    let node = &graph.nodes[id];
    if let NodeKind::Calc(calc) = &node.kind {
        let origin =
            |&column: &usize| if let Expr::Column(origin) = calc.projection[column] { Some(origin) } else { None };
        return Some((0, columns.iter().map(origin).collect::<Option<_>>()?));
    }
    let arity = graph.nodes[node.inputs[0]].columns.len();
    let side = (0..2).find(|&side| columns.iter().all(|&column| usize::from(column >= arity) == side))?;
    Some((side, columns.iter().map(|column| column - side * arity).collect()))
}

/// Appends a left join below the cross joins of its left input, and those after it.
pub(super) fn push_below_cross_joins(graph: &mut Graph, id: NodeId) -> Option<NodeId> {
    let node = &graph.nodes[id];
    let mut join = join_of(node, JoinKind::Left).filter(|it| !it.condition.as_ref().is_some_and(is_fallible))?.clone();
    let (mut left, right, arity) = (node.inputs[0], node.inputs[1], graph.nodes[node.inputs[0]].columns.len());
    let mut used = join.keys[0].clone();
    used.extend(join.condition.iter().flat_map(columns_of).filter(|&column| column < arity));
    let (mut path, mut moved) = (Vec::new(), used.clone());
    while has_cross_join(graph, left) {
        let (port, columns) = origin(graph, left, &moved)?;
        path.push((left, port));
        (left, moved) = (graph.nodes[left].inputs[port], columns);
    }
    let new_arity = graph.nodes[left].columns.len();
    let position = |column: usize| {
        used.iter().position(|it| *it == column).map_or_else(|| column - arity + new_arity, |at| moved[at])
    };
    join.keys[0].iter_mut().for_each(|column| *column = position(*column));
    join.condition.iter_mut().for_each(|condition| condition.map_columns(&position));
    let columns = columns_of_all(graph, &[left, right]);
    let joined = graph.push(Node::new(NodeKind::Join(Box::new(join)), vec![left, right], columns));
    Some(path.into_iter().rfold(joined, |input, (id, port)| push_with_wider_input(graph, id, port, input)))
}

/// Appends a copy of a projection or join for an input with further columns, which come last in its output.
fn push_with_wider_input(graph: &mut Graph, id: NodeId, port: usize, input: NodeId) -> NodeId {
    let mut node = graph.nodes[id].clone();
    let further = graph.nodes[node.inputs[port]].columns.len()..graph.nodes[input].columns.len();
    node.inputs[port] = input;
    let mut order: Vec<usize> = (0..node.columns.len() + further.len()).collect();
    match &mut node.kind {
        NodeKind::Join(join) if port == 0 => {
            let position = |column: usize| if column < further.start { column } else { column + further.len() };
            join.condition.iter_mut().for_each(|condition| condition.map_columns(&position));
            node.columns = columns_of_all(graph, &node.inputs);
            order[further.start..].rotate_left(further.len());
        }
        NodeKind::Calc(calc) => {
            calc.projection.extend(further.clone().map(Expr::Column));
            node.columns.extend_from_slice(&graph.nodes[input].columns[further]);
            return graph.push(node);
        }
        _ => node.columns = columns_of_all(graph, &node.inputs),
    }
    let joined = graph.push(node);
    if port == 0 { push_selection(graph, joined, Vec::new(), &order) } else { joined }
}
