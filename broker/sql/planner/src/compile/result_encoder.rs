//! How the rows of a query are shown to its client.

use leat_plan::TimestampFormat;
use leat_plan::graph::{Node, NodeKind, SortKey};
use leat_values::value::Value;
use serde_json::Value as Json;

use super::{GraphQuery, Pull, ResultType};

/// Converts the rows of a query to JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultEncoder {
    /// The name and type of each result column.
    pub columns: Vec<(String, ResultType)>,
    /// `None` if values are shown as in a pull query.
    pub(super) timestamps: Option<TimestampFormat>,
}

impl GraphQuery {
    /// For a continuous query that is run only to the end of its sources: replaces its changes by
    /// the rows that remain of them.
    pub fn keep_final_rows(&mut self) {
        let Some(collect) = self.graph.nodes.last_mut().filter(|_| self.shows_retractions) else { return };
        // Changes come from an exchange stage, which a query runs on one partition.
        let order = (0..self.columns.len()).map(SortKey::ascending).collect();
        let collect = Node { kind: std::mem::replace(&mut collect.kind, NodeKind::Sort(order)), ..collect.clone() };
        self.graph.push(Node { inputs: vec![self.graph.nodes.len() - 1], ..collect });
        (self.shows_retractions, self.timestamps) = (false, None);
    }

    /// How the rows are converted to JSON.
    pub fn encoder(&self) -> ResultEncoder {
        let names = self.columns.iter().map(|(name, _)| name.clone());
        ResultEncoder { columns: names.zip(self.result_types.clone()).collect(), timestamps: self.timestamps }
    }
}

impl Pull {
    /// How the rows are converted to JSON.
    pub fn encoder(&self) -> ResultEncoder {
        let names = self.columns.iter().map(|field| field.name.clone());
        ResultEncoder { columns: names.zip(self.result_types.clone()).collect(), timestamps: None }
    }
}

impl ResultEncoder {
    /// Converts the result columns of a row, and leaves out the columns to sort by.
    pub fn to_json(&self, row: &[Value]) -> Vec<Json> {
        self.columns.iter().zip(row).map(|((_, column), value)| column.to_json(value, self.timestamps)).collect()
    }
}
