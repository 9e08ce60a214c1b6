//! The progress and the counts of an operator, whatever its kind of stage.

use leat_formats::Warning;
use leat_operators::stage::{MergeCounts, SourceCounts};
use leat_plan::graph::{NodeCounts, NodeId};

use super::{Operator, StageState};

impl Operator {
    /// The watermark of a source partition, or the lowest one that has arrived in the internal topic.
    pub fn watermark(&self) -> i64 {
        match &self.stage {
            StageState::Source(stage) => stage.watermark(),
            StageState::Merge(stage) => stage.watermark(),
            StageState::Graph(stage) => stage.watermark(),
        }
    }

    /// If the stage writes results that follow event time: no later result has an earlier time.
    /// `None` while an entry is partly applied.
    pub fn output_watermark(&self) -> Option<i64> {
        match &self.stage {
            StageState::Source(_) => None,
            StageState::Merge(stage) => self.role.pipeline.plan.linear()?.body.output_watermark(stage.watermark()),
            StageState::Graph(stage) => stage.output_watermark().filter(|_| !self.is_paused()),
        }
    }

    /// The outcomes of a source's records. Other stages count only the results that they reject.
    pub fn source_counts(&self) -> SourceCounts {
        match &self.stage {
            StageState::Source(stage) => stage.counts(),
            StageState::Merge(stage) => SourceCounts { rejected: stage.rejected(), ..SourceCounts::default() },
            StageState::Graph(stage) => stage.source_counts(),
        }
    }

    /// The outcomes of the rows in the internal topic.
    pub fn merge_counts(&self) -> MergeCounts {
        match &self.stage {
            StageState::Source(_) => MergeCounts::default(),
            StageState::Merge(stage) => stage.counts(),
            StageState::Graph(stage) => stage.merge_counts(),
        }
    }

    /// The number of groups and rows that wait for a watermark.
    pub fn open_windows(&self) -> usize {
        match &self.stage {
            StageState::Source(_) => 0,
            StageState::Merge(stage) => stage.open_windows(),
            StageState::Graph(stage) => stage.open_windows(),
        }
    }

    /// What its formats and types could not carry exactly.
    pub fn warnings(&self) -> Vec<Warning> {
        match &self.stage {
            StageState::Source(stage) => stage.warnings().counts(),
            StageState::Merge(stage) => stage.warnings().counts(),
            StageState::Graph(stage) => stage.warnings(),
        }
    }

    /// The counts of a graph's nodes in this stage.
    pub fn node_counts(&self) -> Vec<(NodeId, NodeCounts)> {
        if let StageState::Graph(stage) = &self.stage { stage.node_counts() } else { Vec::new() }
    }
}
