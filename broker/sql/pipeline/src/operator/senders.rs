//! The partitions that send to a later stage, and how one that is added to a source joins them.

use std::collections::BTreeMap;

use leat_plan::Stage;
use leat_plan::graph::Layout;

use super::snapshot::channels_with_deferred;
use super::{Operator, OperatorError, Pipeline, RestoredOperator};

/// What a later stage knows about the partitions of one source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Senders {
    /// See [`Stage::scan_index`].
    pub scan: u8,
    pub count: u32,
    /// The watermark that the stage has acted on. It stays until every partition has sent one.
    pub watermark: i64,
}

impl Pipeline {
    /// The partitions of the internal topic that take a watermark directly from a source stage.
    pub fn watermark_receivers(&self, stage: Stage) -> Vec<i32> {
        if !self.needs_watermark(stage, true) {
            return Vec::new();
        }
        let Some(graph) = self.plan.graph() else { return (0..self.partition_count(Stage::Merge)).collect() };
        let (layout, scan) = (Layout::new(graph, self.output_partitions), usize::from(stage.scan_index()));
        let readers = graph.nodes.iter().filter(|node| node.inputs.iter().any(|it| graph.nodes[*it].stage == scan));
        let mut partitions: Vec<i32> = readers.flat_map(|node| layout.partitions(node.stage)).collect();
        partitions.sort_unstable();
        partitions.dedup();
        partitions
    }
}

impl Operator {
    /// The sources that send to this stage.
    pub fn senders(&self) -> Vec<Senders> {
        let senders = |scan: usize, (count, watermark): (usize, i64)| Senders {
            scan: scan as u8,
            count: count as u32,
            watermark,
        };
        let scans = 0..=self.role.pipeline.topics.further_sources.len();
        scans.filter_map(|scan| Some(senders(scan, self.stage.senders(scan)?))).collect()
    }

    /// Gives a new source stage the watermark of its [start entry](super::PipelineStart::watermark).
    pub fn with_initial_watermark(mut self, watermark: Option<i64>) -> Result<RestoredOperator, OperatorError> {
        let mut out = Vec::new();
        if let Some(watermark) = watermark {
            self.stage.push_initial_watermark(watermark);
            while !self.stage.is_idle() {
                self.stage.run(&mut self.last_savepoint, &mut out)?;
            }
        }
        self.advance_sequences(&out);
        Ok((self, channels_with_deferred(BTreeMap::new(), out)))
    }
}
