//! `name$operators`: the virtual table of a graph's row counts by operator.

use leat_plan::graph::{Graph, NodeCounts, NodeId};
use leat_values::value::Value;

use crate::optimize::operator_name;

/// Suffix appended to a pipeline's name to name its operators table.
pub const OPERATORS_SUFFIX: &str = "$operators";

/// The columns of an operators table.
pub const OPERATORS_COLUMNS: [&str; 16] = [
    "node",
    "operator",
    "stage",
    "partition",
    "input",
    "input_node",
    "added_in",
    "retracted_in",
    "kept",
    "freed",
    "cancelled",
    "late",
    "filtered",
    "rejected",
    "added_out",
    "retracted_out",
];

/// The rows for one partition of a stage: one for each input of each node. Every count is in one
/// row only, so that columns can be summed: those of a whole node are in the row of its first
/// input, and those of inputs after the second in the row of the second.
pub fn operator_rows(graph: &Graph, stage: &str, partition: i32, nodes: &[(NodeId, NodeCounts)]) -> Vec<Vec<Value>> {
    let int = |count: Option<u64>| count.map_or(Value::Null, |it| Value::Int(i64::try_from(it).unwrap_or(i64::MAX)));
    let mut rows = Vec::new();
    for (id, counts) in nodes {
        // While a pipeline is being replaced, a stage may report the nodes of another generation.
        let Some(node) = graph.nodes.get(*id) else { continue };
        let NodeCounts { added_in, retracted_in, kept, freed, cancelled, late, filtered, .. } = counts;
        for port in 0..node.inputs.len().max(1) {
            let mut row = vec![
                int(Some(*id as u64)),
                Value::string(operator_name(&node.kind)),
                Value::string(stage),
                Value::Int(partition.into()),
                int(Some(port as u64)),
                int(node.inputs.get(port).map(|input| *input as u64)),
            ];
            let by_input = [added_in, retracted_in, kept, freed, cancelled, late, filtered];
            row.extend(by_input.map(|pair| int(pair.get(port).copied())));
            let by_node = [counts.rejected, counts.added_out, counts.retracted_out];
            row.extend(by_node.map(|count| int((port == 0).then_some(count))));
            rows.push(row);
        }
    }
    rows
}
