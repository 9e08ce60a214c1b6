//! The order of a graph's nodes. Rewrites append nodes freely, and sort the graph afterwards.

use leat_plan::graph::{Graph, Node, NodeId};

/// The nodes that the last one needs, each after its inputs.
pub(super) fn sorted(graph: Graph) -> Graph {
    match graph.nodes.len().checked_sub(1) {
        Some(root) => sorted_from(graph, root),
        None => graph,
    }
}

/// The nodes that `root` needs, each after its inputs, and the first input before the second.
pub(super) fn sorted_from(graph: Graph, root: NodeId) -> Graph {
    let mut old: Vec<Option<Node>> = graph.nodes.into_iter().map(Some).collect();
    let (mut new_ids, mut sorted, mut stack) = (vec![0; old.len()], Graph::default(), vec![root]);
    while let Some(&id) = stack.last() {
        let unplaced = old[id].iter().flat_map(|node| &node.inputs).copied().find(|&input| old[input].is_some());
        if let Some(input) = unplaced {
            stack.push(input);
            continue;
        }
        stack.pop();
        if let Some(mut node) = old[id].take() {
            node.inputs.iter_mut().for_each(|input| *input = new_ids[*input]);
            new_ids[id] = sorted.push(node);
        }
    }
    sorted
}

/// How many inputs of other nodes each node is.
pub(super) fn consumer_counts(graph: &Graph) -> Vec<usize> {
    let mut counts = vec![0; graph.nodes.len()];
    graph.nodes.iter().flat_map(|node| &node.inputs).for_each(|&input| counts[input] += 1);
    counts
}
