//! Which stages of a pipeline need a watermark, and which exchange it with other pipelines.

use std::ops::Range;

use leat_plan::graph::Layout;
use leat_plan::{PhysicalPlan, Placement, Stage};

use super::Pipeline;

impl Pipeline {
    /// Whether anything waits for the watermark of a stage that reads a source. `has_reader` is
    /// whether another pipeline waits for the watermark of the results.
    pub fn needs_watermark(&self, stage: Stage, has_reader: bool) -> bool {
        match (&self.plan, self.scan(stage)) {
            (PhysicalPlan::Linear(plan), _) => stage == Stage::Source && plan.body.is_shuffled(),
            (_, Some((graph, scan))) if has_reader => graph.needs_watermark(scan),
            (_, Some((graph, scan))) => graph.is_watermark_awaited(scan),
            (_, None) => false,
        }
    }

    /// Whether a stage has a use for the watermark of a pipeline that writes its source: its event
    /// time is that pipeline's.
    pub fn inherits_watermark(&self, stage: Stage) -> bool {
        let Some(source) = self.source(stage).filter(|_| self.needs_watermark(stage, true)) else { return false };
        source.watermark_from_writer || source.event_time.is_none()
    }

    /// Whether the watermark of the results is the minimum over [`Pipeline::sink_partitions`], for
    /// all output partitions. Otherwise each merge partition has one for its own output partition.
    pub fn forwards_to_all_partitions(&self) -> bool {
        match &self.plan {
            PhysicalPlan::Linear(plan) => {
                plan.output.placement != Placement::Legacy && plan.body.output_watermark(0).is_some()
            }
            PhysicalPlan::Graph(graph) => graph.sink().is_some_and(|sink| sink.forwards_watermark),
        }
    }

    /// The stage that writes the results, and the partitions on which it does.
    pub fn sink_partitions(&self) -> (Stage, Range<i32>) {
        let stage = match &self.plan {
            PhysicalPlan::Linear(plan) if plan.body.is_shuffled() => Stage::Merge,
            PhysicalPlan::Linear(_) => Stage::Source,
            PhysicalPlan::Graph(graph) => {
                let partitions = Layout::new(graph, self.output_partitions).partitions(graph.last_stage());
                match Stage::of_scan(graph.last_stage()) {
                    Some(stage) if partitions.is_empty() => stage,
                    _ => return (Stage::Merge, partitions),
                }
            }
        };
        (stage, 0..self.partition_count(stage))
    }
}
