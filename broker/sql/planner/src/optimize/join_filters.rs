//! Places the runtime filters of a batch query's joins, as close to the scans as possible. A filter never
//! passes an expression that can fail, so a query has the same errors with and without it.

use leat_plan::graph::{Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;

use super::conditions::is_fallible;
use super::order::consumer_counts;

/// A node, and the index of one of its inputs.
type Edge = (NodeId, usize);

/// Further joins filter only their own inputs.
const FILTERS_MAX: usize = 128;

/// Prepares a physical graph for one execution.
pub fn add_join_filters(graph: &mut Graph) {
    if !graph.is_batch {
        return;
    }
    let (consumers, changing, mut filters) = (consumer_counts(graph), graph.changing(), Vec::new());
    for (id, port) in (0..graph.nodes.len()).flat_map(|id| [(id, 0_usize), (id, 1)]) {
        let node = &graph.nodes[id];
        let Some(join) = regular_join(node).filter(|it| !it.kind.emits_unmatched(port)) else { continue };
        let key = &join.keys[port];
        let mut sources = vec![((id, 1 - port), key.clone())];
        sources.extend(earlier_joins(graph, node.inputs[1 - port], &join.keys[1 - port], key));
        for (source, columns) in sources {
            if filters.len() == FILTERS_MAX || columns.is_empty() {
                continue;
            }
            let path = path_to_scan(graph, &consumers, (id, port), columns);
            let target = path.into_iter().rfind(|(edge, _)| !changing[graph.nodes[edge.0].inputs[edge.1]]);
            filters.extend(target.map(|(target, columns)| (source, target, columns)));
        }
    }
    for (source, target, columns) in filters {
        graph.add_join_filter(source, target, columns);
    }
}

/// The earlier edges to which a filter on some columns of an edge can move, with those columns there.
pub(super) fn path_to_scan(
    graph: &Graph,
    consumers: &[usize],
    edge: Edge,
    columns: Vec<usize>,
) -> Vec<(Edge, Vec<usize>)> {
    let path = std::iter::successors(Some((edge, columns)), |(edge, columns)| {
        let input = graph.nodes[edge.0].inputs[edge.1];
        if consumers[input] == 1 { push_down(graph, input, columns) } else { None }
    });
    path.skip(1).collect()
}

pub(super) fn regular_join(node: &Node) -> Option<&Join> {
    let NodeKind::Join(join) = &node.kind else { return None };
    matches!(join.mode, JoinMode::Regular(_)).then_some(&**join)
}

/// The input, and the column there, that a column of a node is copied from in each row. An input row
/// affects only output rows that have its value.
pub(super) fn origin(graph: &Graph, id: NodeId, column: usize) -> Option<(usize, usize)> {
    let node = &graph.nodes[id];
    match &node.kind {
        NodeKind::Exchange(_) if node.inputs.len() == 1 => Some((0, column)),
        NodeKind::Calc(calc) if let Expr::Column(copied) = calc.projection[column] => Some((0, copied)),
        NodeKind::Aggregate(aggregate) if aggregate.is_batch && aggregate.window.is_none() => {
            Some((0, *aggregate.keys.get(column)?))
        }
        _ => {
            let kind = regular_join(node)?.kind;
            let arity = graph.nodes[node.inputs[0]].columns.len();
            let port = usize::from(column >= arity);
            (!kind.emits_unmatched(1 - port)).then_some((port, column - port * arity))
        }
    }
}

/// Moves a filter from the output of a node to an input.
fn push_down(graph: &Graph, id: NodeId, columns: &[usize]) -> Option<(Edge, Vec<usize>)> {
    let origins: Vec<(usize, usize)> = columns.iter().map(|&it| origin(graph, id, it)).collect::<Option<_>>()?;
    let can_fail = match &graph.nodes[id].kind {
        NodeKind::Calc(calc) => calc.filters.iter().chain(&calc.projection).any(is_fallible),
        NodeKind::Aggregate(aggregate) => {
            let arguments = aggregate.calls.iter().flat_map(|call| call.argument.iter().chain(&call.filter));
            arguments.chain(&aggregate.having).any(is_fallible)
        }
        NodeKind::Join(join) => join.condition.as_ref().is_some_and(is_fallible),
        _ => false,
    };
    let port = origins.first()?.0;
    (!can_fail && origins.iter().all(|it| it.0 == port)).then(|| ((id, port), origins.iter().map(|it| it.1).collect()))
}

/// The inputs of the joins up to a node whose keys are among its `columns`, so that they have all values
/// of those. Each comes with the `partners` of its key's columns.
fn earlier_joins(graph: &Graph, id: NodeId, columns: &[usize], partners: &[usize]) -> Vec<(Edge, Vec<usize>)> {
    let (mut found, mut pending) = (Vec::new(), Vec::<(NodeId, Vec<(usize, usize)>)>::new());
    pending.push((id, columns.iter().copied().zip(partners.iter().copied()).collect()));
    while let Some((id, pairs)) = pending.pop() {
        let node = &graph.nodes[id];
        let mut sides: [Vec<(usize, usize)>; 2] = Default::default();
        for (column, partner) in pairs {
            if let Some((port, column)) = origin(graph, id, column) {
                sides[port].push((column, partner));
            }
        }
        if let Some(join) = regular_join(node).filter(|it| matches!(it.kind, JoinKind::Inner | JoinKind::Semi)) {
            let partner = |index: usize| {
                let in_side = |port: usize| sides[port].iter().find(|it| it.0 == join.keys[port][index]).map(|it| it.1);
                in_side(0).or_else(|| in_side(1))
            };
            if let Some(key) = (0..join.keys[0].len()).map(partner).collect::<Option<Vec<usize>>>() {
                found.extend([((id, 0), key.clone()), ((id, 1), key)]);
            }
        }
        pending.extend(node.inputs.iter().copied().zip(sides).filter(|(_, pairs)| !pairs.is_empty()));
    }
    found
}
