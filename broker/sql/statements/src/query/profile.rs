//! `EXPLAIN ANALYZE`: the plan of a batch query, with the rows and the time of each operator.

use std::time::Duration;

use leat_operators::{GraphStage, LocalGraph};
use leat_plan::graph::NodeId;
use leat_planner::optimize;
use leat_values::logical::LogicalType;
use serde_json::{Value as Json, json};

use crate::Event;

pub(crate) const COLUMNS: [(&str, LogicalType); 5] = [
    ("step", LogicalType::String),
    ("rows_in", LogicalType::BigInt),
    ("rows_out", LogicalType::BigInt),
    ("time_ms", LogicalType::Double),
    ("what", LogicalType::String),
];

/// The time that each node has run.
pub(super) struct Profile(Vec<Duration>);

impl Profile {
    pub(super) fn new(node_count: usize) -> Profile {
        Profile(vec![Duration::ZERO; node_count])
    }

    pub(super) fn add(&mut self, node: NodeId, time: Duration) {
        self.0[node] += time;
    }

    /// The result of the statement. Rows that were retracted again do not count.
    pub(super) fn events(&self, stages: &LocalGraph) -> Vec<Event> {
        let graph = stages.graph();
        let mut rows = vec![[0_u64; 2]; graph.nodes.len()];
        for (node, counts) in stages.stages().iter().flat_map(GraphStage::node_counts) {
            let input = |port: usize| counts.added_in[port].saturating_sub(counts.retracted_in[port]);
            let is_last = node + 1 == graph.nodes.len();
            let output = if is_last { input(0) } else { counts.added_out.saturating_sub(counts.retracted_out) };
            let [rows_in, rows_out] = rows[node];
            rows[node] = [rows_in.saturating_add(input(0)).saturating_add(input(1)), rows_out.saturating_add(output)];
        }
        let ms = |time: Duration| json!(time.as_micros() as f64 / 1_000.0);
        // In the order of `EXPLAIN`: each stage, followed by its operators.
        let mut measurements: Vec<[Json; 3]> = Vec::new();
        for stage in 0..graph.stages.len() {
            let nodes = (0..graph.nodes.len()).filter(|&id| graph.nodes[id].stage == stage);
            measurements.push([Json::Null, Json::Null, ms(nodes.clone().map(|id| self.0[id]).sum())]);
            measurements.extend(nodes.map(|id| [json!(rows[id][0]), json!(rows[id][1]), ms(self.0[id])]));
        }
        let columns = COLUMNS.map(|(name, data_type)| (name.to_owned(), data_type.into()));
        let mut events = vec![Event::Columns(columns.into())];
        for ((step, what), [rows_in, rows_out, time]) in optimize::explain(graph).into_iter().zip(measurements) {
            events.push(Event::Row(vec![json!(step), rows_in, rows_out, time, json!(what)]));
        }
        events
    }
}
