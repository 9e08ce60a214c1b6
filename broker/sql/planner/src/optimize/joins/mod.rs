//! Plans the regular joins of a logical graph. Other joins, and those whose rows expire, keep their places.
//!
//! ```text
//!   outer         a left join moves out from between a cross join and its conditions
//!   join_graph    adjacent inner joins become their inputs, equalities and other conditions
//!   search        chooses the order
//!   tree          builds the joins in that order
//!   disjunction   a join on one of several equalities becomes a join on each
//!   key           equalities in the conditions of the remaining joins become keys
//!   semi          the semi joins of a batch query move below inner joins
//! ```

mod disjunction;
mod join_graph;
mod key;
mod outer;
mod search;
mod semi;
mod tree;

use crate::notice::{Code, Notice};
use leat_plan::graph::{Graph, JoinKind, JoinMode, NODES_MAX, Node, NodeId, NodeKind};

use self::join_graph::{JoinGraph, Role};
use super::Options;
use super::conditions::is_fallible;
use super::estimate::estimate;
use super::order::sorted_from;
use super::statistics::Statistics;

/// Returns the graph, and the order that it has chosen; see [`Graph::join_order`].
pub(super) fn plan(graph: Graph, options: &Options<'_>) -> (Graph, String) {
    let mut precedes_inner_join = outer::precedes_inner_join(&graph).into_iter();
    let mut graph = rewrite(graph, |graph, id| {
        // Each move copies the nodes that it passes.
        let is_wanted = precedes_inner_join.next()? && graph.nodes.len() < NODES_MAX;
        if is_wanted { outer::push_below_cross_joins(graph, id) } else { None }
    });
    let (root, roles) = (graph.nodes.len() - 1, join_graph::roles(&graph));
    let estimates = estimate(&graph, options.statistics);
    let (mut stored, mut chosen) = (options.join_order.unwrap_or_default().split(';'), Vec::new());
    for id in (0..=root).filter(|&id| roles[id] == Role::Root) {
        let joins = JoinGraph::collect(&graph, id, &roles, options.is_strict);
        let mut order = joins.written_order.clone();
        if joins.inputs.len() > 2 {
            let stored = stored.next().and_then(|text| search::parse(text, joins.inputs.len()));
            order = stored.unwrap_or_else(|| search::best_order(&joins, &estimates));
            chosen.push(search::format(&order));
        }
        let result = tree::build(&mut graph, &joins, &order);
        replace(&mut graph, id, result);
    }
    let graph = rewrite(sorted_from(graph, root), |graph, id| disjunction::split(graph, id, options));
    let mut graph = rewrite(graph, |graph, id| key::extract(graph, id, options.is_strict));
    if options.is_strict && options.is_batch {
        graph = rewrite(semi::push_down(graph, options.statistics), await_final_rows);
    }
    (graph, chosen.join(";"))
}

/// Replaces each node for which `rule` appends an equivalent one, in their order.
fn rewrite(mut graph: Graph, mut rule: impl FnMut(&mut Graph, NodeId) -> Option<NodeId>) -> Graph {
    let old = std::mem::take(&mut graph.nodes);
    let mut new_ids: Vec<NodeId> = Vec::with_capacity(old.len());
    for mut node in old {
        node.inputs.iter_mut().for_each(|input| *input = new_ids[*input]);
        let id = graph.push(node);
        new_ids.push(rule(&mut graph, id).unwrap_or(id));
    }
    sorted_from(graph, new_ids[new_ids.len() - 1])
}

/// Puts a node in the place of another, whose column names it gets.
fn replace(graph: &mut Graph, id: NodeId, replacement: NodeId) {
    graph.nodes[replacement].columns = graph.nodes[id].columns.clone();
    graph.nodes.swap(id, replacement);
}

/// A semi or anti join does not test the pairs of a retracted row again, so it could not take back their
/// failures. It gets only the rows that remain.
fn await_final_rows(graph: &mut Graph, id: NodeId) -> Option<NodeId> {
    let NodeKind::Join(join) = &graph.nodes[id].kind else { return None };
    let is_filter = matches!(join.mode, JoinMode::Regular(_)) && !join.kind.has_right_columns();
    if !is_filter || !join.condition.as_ref().is_some_and(is_fallible) {
        return None;
    }
    let (mut node, changing) = (graph.nodes[id].clone(), graph.changing());
    for input in node.inputs.iter_mut().filter(|input| changing[**input]) {
        *input = push_final_rows(graph, *input);
    }
    Some(graph.push(node))
}

fn push_final_rows(graph: &mut Graph, input: NodeId) -> NodeId {
    graph.push(Node::new(NodeKind::Sort(Vec::new()), vec![input], graph.nodes[input].columns.clone()))
}

/// The name of the first stream or table that a node reads.
fn source_name(graph: &Graph, mut id: NodeId) -> Option<&str> {
    loop {
        match &graph.nodes[id].kind {
            NodeKind::Scan(scan) => return Some(&scan.source.name),
            _ => id = *graph.nodes[id].inputs.first()?,
        }
    }
}

/// Whether a node is a join that pairs each row of one side with each row of the other.
fn is_nested_loop(node: &Node) -> bool {
    let NodeKind::Join(join) = &node.kind else { return false };
    matches!(join.mode, JoinMode::Regular(_) | JoinMode::Lookup(_))
        && join.keys[0].is_empty()
        && (join.kind.has_right_columns() || join.condition.is_some())
}

/// Whether statistics can change the plan or the notices of the statement that has this graph.
pub fn needs_statistics(graph: &Graph) -> bool {
    !graph.join_order.is_empty() || graph.nodes.iter().any(is_nested_loop)
}

/// A notice for each join without a key, unless a side is constant or has one row.
pub(super) fn notices(graph: &Graph, statistics: &Statistics) -> Vec<Notice> {
    if !graph.nodes.iter().any(is_nested_loop) {
        return Vec::new();
    }
    let estimates = estimate(graph, statistics);
    let name =
        |input: NodeId, rows_max: f64| source_name(graph, input).filter(|_| estimates[input].rows.round() > rows_max);
    let notice = |node: &Node| {
        // `NOT IN` compares each row with whether its list has nulls, and whether it has other values.
        let is_anti = matches!(&node.kind, NodeKind::Join(join) if join.kind == JoinKind::Anti);
        let (left, right) = (name(node.inputs[0], 1.0)?, name(node.inputs[1], if is_anti { 2.0 } else { 1.0 })?);
        Some(Notice::new(
            Code::SlowPlan,
            format!(
                "The join of {left} and {right} has no key, so it compares every pair of rows, on one partition. An \
                 equality between its sides would avoid that."
            ),
        ))
    };
    graph.nodes.iter().filter(|node| is_nested_loop(node)).filter_map(notice).collect()
}
