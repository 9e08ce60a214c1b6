//! The progress and the counts of an operator, whatever its kind of stage.

use leat_formats::Warning;
use leat_operators::stage::{MergeCounts, SourceCounts};
use leat_plan::graph::{NodeCounts, NodeId};

use super::Operator;

impl Operator {
    /// The watermark of a source partition, or the lowest one that has arrived in the internal topic.
    pub fn watermark(&self) -> i64 {
        self.stage.watermark()
    }

    /// If the stage writes results that follow event time: no later result has an earlier time.
    /// `None` while an entry is partly applied.
    pub fn output_watermark(&self) -> Option<i64> {
        self.stage.output_watermark().filter(|_| !self.is_paused())
    }

    /// The outcomes of a source's records. Other stages count only the results that they reject.
    pub fn source_counts(&self) -> SourceCounts {
        self.stage.source_counts()
    }

    /// The outcomes of the rows in the internal topic.
    pub fn merge_counts(&self) -> MergeCounts {
        self.stage.merge_counts()
    }

    /// The number of groups and rows that wait for a watermark.
    pub fn open_windows(&self) -> usize {
        self.stage.open_windows()
    }

    /// What its formats and types could not carry exactly.
    pub fn warnings(&self) -> Vec<Warning> {
        self.stage.warnings()
    }

    /// The counts of a graph's nodes in this stage.
    pub fn node_counts(&self) -> Vec<(NodeId, NodeCounts)> {
        self.stage.node_counts()
    }
}
