//! Which partitions of a pipeline's internal topic each exchange stage reads.

use std::ops::Range;

use super::{Graph, StageId, StageKind};

/// The exchange stages of a graph, in order, on consecutive partitions of the internal topic. The sequencer
/// follows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    stages: Vec<Range<i32>>,
    has_sequencer: bool,
}

impl Layout {
    /// `parallelism` is the number of partitions of a keyed stage.
    pub fn new(graph: &Graph, parallelism: i32) -> Layout {
        let mut end = 0_i32;
        let ranges = graph.stages.iter().chain(graph.sequencer().map(|_| &StageKind::Singleton)).map(|kind| {
            let start = end;
            end = start.saturating_add(match kind {
                StageKind::Source(_) => 0,
                StageKind::Keyed => parallelism.max(1),
                StageKind::Singleton => 1,
            });
            start..end
        });
        Layout { stages: ranges.collect(), has_sequencer: graph.has_cuts }
    }

    /// The partition that the sequencer reads.
    pub fn sequencer(&self) -> Option<i32> {
        self.has_sequencer.then(|| self.partition_count() - 1)
    }

    /// The number of partitions of the internal topic; 0 if the graph needs none.
    pub fn partition_count(&self) -> i32 {
        self.stages.last().map_or(0, |range| range.end)
    }

    /// The partitions of the internal topic that a stage reads; none for a source stage.
    pub fn partitions(&self, stage: StageId) -> Range<i32> {
        self.stages.get(stage).cloned().unwrap_or(0..0)
    }

    /// The stage that reads a partition of the internal topic, and the partition's index in it.
    pub fn locate(&self, partition: i32) -> Option<(StageId, i32)> {
        let stage = self.stages.iter().position(|range| range.contains(&partition))?;
        Some((stage, partition - self.stages[stage].start))
    }
}
