//! `SHOW PIPELINES` and `name$operators`, with the columns that make sense without a broker.

use leat_plan::Stage;
use leat_plan::graph::Layout;
use leat_planner::compile::operator_rows;
use leat_values::logical::LogicalType;
use leat_values::value::Value;
use serde_json::json;

use crate::harness::{Harness, StatementResult};

impl Harness {
    pub(crate) fn show_pipelines(&self) -> StatementResult {
        let pipelines = self.running.iter().map(|running| &running.pipeline);
        let rows = pipelines.map(|it| vec![json!(it.name), json!("runs"), json!(it.plan.output().topic)]).collect();
        let columns = ["pipeline", "state", "writes"].map(|name| (name.to_owned(), LogicalType::String.into()));
        StatementResult::rows(columns, rows)
    }

    /// The rows of a pipeline's operators table; none unless it runs a graph.
    pub(crate) fn operator_rows(&self, name: &str) -> Vec<Vec<Value>> {
        let Some(running) = self.running.iter().find(|running| running.pipeline.name == name) else {
            return Vec::new();
        };
        let Some(graph) = running.pipeline.plan.graph() else { return Vec::new() };
        let layout = Layout::new(graph, running.pipeline.output_partitions);
        let rows = running.stages.iter().filter_map(|task| {
            let (stage, partition) = match task.role.stage {
                Stage::Merge => layout.locate(task.role.partition)?,
                scan => (scan.scan_index().into(), task.role.partition),
            };
            Some(operator_rows(graph, &graph.stage_name(stage), partition, &task.operator.node_counts()))
        });
        rows.flatten().collect()
    }
}
