//! The operators of a pipeline as nodes and edges, with their row counts.

use leat_plan::graph::{Graph, NodeCounts, NodeKind};
use leat_planner::optimize;
use leat_sql_runtime::StageStatus;
use schemars::JsonSchema;
use serde::Serialize;

use super::tasks::StageProgress;

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct OperatorGraph {
    /// Each node follows its inputs.
    pub(super) nodes: Vec<OperatorNode>,
    /// The edges into one node are in the order of its inputs: a join's left one comes first.
    pub(super) edges: Vec<OperatorEdge>,
}

/// Counts are sums over the reported partitions, and include retractions. A count is null if no
/// partition is reported, or if the operator does not keep it.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct OperatorNode {
    /// The index in `nodes`.
    pub(super) id: usize,
    /// As in `EXPLAIN`: `read`, `filter`, `group`, `shuffle`, `merge`, `join`, `write` and others.
    pub(super) operator: &'static str,
    pub(super) description: String,
    pub(super) stage: String,
    /// The topic that it reads or writes.
    pub(super) topic: Option<String>,
    pub(super) rows_in: Option<u64>,
    pub(super) rows_out: Option<u64>,
    /// The rows or groups in its state now. Sizes in bytes are known for each stage.
    pub(super) state_rows: Option<u64>,
    pub(super) late: Option<u64>,
    pub(super) filtered: Option<u64>,
    pub(super) rejected: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct OperatorEdge {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) has_retractions: bool,
}

pub(super) fn describe(graph: &Graph, generation: usize, stages: &[StageProgress<'_>]) -> OperatorGraph {
    // While a pipeline is being replaced, a task may report the nodes of another generation.
    let is_current = |status: &&StageStatus| status.generation.is_none_or(|it| it as usize == generation);
    let mut counts: Vec<Vec<&NodeCounts>> = vec![Vec::new(); graph.nodes.len()];
    for (id, it) in stages.iter().flat_map(StageProgress::statuses).filter(is_current).flat_map(|it| &it.node_counts) {
        if let Some(counts) = counts.get_mut(*id) {
            counts.push(it);
        }
    }
    let (changing, mut described) = (graph.changing(), OperatorGraph::default());
    for (id, ((node, counts), description)) in graph.nodes.iter().zip(counts).zip(descriptions(graph)).enumerate() {
        let sum = |count: fn(&NodeCounts) -> u64| counts.iter().copied().map(count).reduce(u64::saturating_add);
        let mut operator = OperatorNode {
            id,
            operator: optimize::operator_name(&node.kind),
            description,
            stage: graph.stage_name(node.stage),
            topic: None,
            rows_in: sum(|it| it.added_in.iter().chain(&it.retracted_in).sum()),
            rows_out: sum(|it| it.added_out + it.retracted_out),
            state_rows: sum(|it| it.kept.iter().sum()),
            late: sum(|it| it.late.iter().sum()),
            filtered: sum(|it| it.filtered.iter().sum()),
            rejected: sum(|it| it.rejected),
        };
        match &node.kind {
            NodeKind::Scan(scan) => {
                operator.topic = Some(scan.source.topic.clone());
                operator.rows_in = stages.get(node.stage).and_then(|stage| stage.sum(|status| status.counts.rows));
            }
            NodeKind::Sink(sink) => (operator.topic, operator.rows_out) = (Some(sink.output.topic.clone()), None),
            // The second count is that of window assignments, not of rows.
            NodeKind::Aggregate(_) => operator.late = sum(|it| it.late[0]),
            _ => {}
        }
        described.nodes.push(operator);
        let edges = node.inputs.iter().map(|&from| OperatorEdge { from, to: id, has_retractions: changing[from] });
        described.edges.extend(edges);
    }
    described
}

/// The text of `EXPLAIN` for each node. Its rows have the form `#id of #input: description`.
fn descriptions(graph: &Graph) -> Vec<String> {
    let mut descriptions = vec![String::new(); graph.nodes.len()];
    for (_, row) in optimize::explain(graph) {
        if let Some((head, text)) = row.strip_prefix('#').and_then(|row| row.split_once(": "))
            && let Some(id) = head.split(' ').next().and_then(|id| id.parse::<usize>().ok())
            && let Some(description) = descriptions.get_mut(id)
        {
            text.clone_into(description);
        }
    }
    descriptions
}
