//! Moves the nodes that depend on a working table into a graph of their own, which runs once per iteration.

use std::collections::BTreeMap;

use leat_plan::graph::{Graph, LoopInput, Node, NodeId, NodeKind, Recursion, Values};

use super::expressions::push_selection;
use super::filters::{Pass, push_down};
use super::order::sorted_from;
use super::{Error, Options, optimize_with};

/// Replaces the logical nodes of each recursion by a loop, the inner ones first.
pub(super) fn extract_terms(mut graph: Graph, options: &Options<'_>) -> Result<Graph, Error> {
    if first_union(&graph).is_some() {
        graph = push_down(graph, Pass { is_strict: options.is_strict, prepares_joins: true });
    }
    while let Some((id, distinct_columns)) = first_union(&graph) {
        let (root, changing) = (graph.nodes.len() - 1, graph.changing());
        let (term, mut inputs) = split(&graph, graph.nodes[id].inputs[0], graph.nodes[id].inputs[1]);
        let term = Graph { is_batch: true, ..optimize_with(term, &Options { join_order: None, ..*options })?.0 };
        for node in &term.nodes {
            if let NodeKind::Values(Values::Input(LoopInput { port, columns, .. })) = &node.kind {
                let rows = push_selection(&mut graph, inputs[*port], Vec::new(), columns);
                inputs[*port] = final_rows(&mut graph, rows, changing[inputs[*port]]);
            }
        }
        graph.nodes[id].kind = NodeKind::Recursion(Recursion::Loop { term: Box::new(term), distinct_columns });
        graph.nodes[id].inputs = inputs;
        graph = sorted_from(graph, root);
    }
    Ok(graph)
}

fn first_union(graph: &Graph) -> Option<(NodeId, Option<usize>)> {
    graph.nodes.iter().enumerate().find_map(|(id, node)| match node.kind {
        NodeKind::Recursion(Recursion::Union { distinct_columns }) => Some((id, distinct_columns)),
        _ => None,
    })
}

/// The logical graph from a working table to the result of its term, and the nodes that it reads.
fn split(graph: &Graph, working_table: NodeId, result: NodeId) -> (Graph, Vec<NodeId>) {
    let (mut term, mut inputs) = (Graph::default(), Vec::new());
    let mut add_input = |term: &mut Graph, input: NodeId| {
        let columns = graph.nodes[input].columns.clone();
        let values = Values::Input(LoopInput::new(inputs.len(), columns.len()));
        inputs.push(input);
        term.push(Node::new(NodeKind::Values(values), Vec::new(), columns))
    };
    let mut new_ids = BTreeMap::from([(working_table, add_input(&mut term, graph.nodes[working_table].inputs[0]))]);
    for (id, node) in graph.nodes.iter().enumerate().take(result + 1) {
        if id == result || node.inputs.iter().any(|input| new_ids.contains_key(input)) {
            let mut node = node.clone();
            for input in &mut node.inputs {
                *input = new_ids.get(&*input).copied().unwrap_or_else(|| add_input(&mut term, *input));
            }
            new_ids.insert(id, term.push(node));
        }
    }
    let is_changing = term.is_changing(new_ids[&result]);
    let rows = final_rows(&mut term, new_ids[&result], is_changing);
    term.push(Node::new(NodeKind::Collect, vec![rows], graph.nodes[result].columns.clone()));
    (term, inputs)
}

fn final_rows(graph: &mut Graph, input: NodeId, is_changing: bool) -> NodeId {
    let columns = graph.nodes[input].columns.clone();
    if is_changing { graph.push(Node::new(NodeKind::Sort(Vec::new()), vec![input], columns)) } else { input }
}
