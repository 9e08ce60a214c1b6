//! The stages of a pipeline, with the names that reports and metrics use.

use std::ops::Range;

use leat_metadata::Image;
use leat_pipeline::operator::{OperatorId, inputs};
use leat_plan::Stage;
use leat_plan::graph::{Layout, StageKind};
use leat_protocol::Uuid;

use super::CatalogEntry;

/// One stage of a pipeline, and the partitions that it reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageTasks {
    /// `source`, `table` or `merge`; further stages of a kind are `source2`, `source3` and so on.
    pub name: String,
    pub stage: Stage,
    pub topic: Uuid,
    pub partitions: Range<i32>,
}

impl StageTasks {
    /// Whether it reads the table of a lookup or temporal join.
    pub fn is_table(&self) -> bool {
        self.name.starts_with("table")
    }

    /// The index of a task within this stage; `None` if it belongs to another one.
    pub fn index_of(&self, task: OperatorId) -> Option<i32> {
        let is_in_stage = task.stage == self.stage && self.partitions.contains(&task.partition);
        is_in_stage.then(|| task.partition - self.partitions.start)
    }
}

impl CatalogEntry {
    /// The pipeline's stages: those that read sources, in the order of the sources, then the others,
    /// each after those that send to it.
    pub fn stages(&self, image: &Image) -> Vec<StageTasks> {
        let Some(topics) = &self.statement.topics else { return Vec::new() };
        let partition_count = |id| image.topic_by_id(id).map_or(0, |topic| topic.partition_count());
        let Some(graph) = self.plan.as_ref().and_then(|plan| plan.graph()) else {
            let stages = [("source", Stage::Source), ("table", Stage::Table), ("merge", Stage::Merge)];
            let tasks = |(name, stage): (&str, Stage)| {
                let (_, topic) = inputs(topics).find(|(other, _)| *other == stage)?;
                Some(StageTasks { name: name.to_owned(), stage, topic, partitions: 0..partition_count(topic) })
            };
            return stages.into_iter().filter_map(tasks).collect();
        };
        let layout = Layout::new(graph, partition_count(topics.output));
        let tasks = |(id, kind): (usize, &StageKind)| {
            let (stage, topic, partitions) = match kind {
                StageKind::Source(_) => {
                    let topic = topics.inputs().nth(id)?;
                    (Stage::of_scan(id)?, topic, 0..partition_count(topic))
                }
                StageKind::Keyed | StageKind::Singleton => (Stage::Merge, topics.partials?, layout.partitions(id)),
            };
            Some(StageTasks { name: graph.stage_name(id), stage, topic, partitions })
        };
        graph.stages.iter().enumerate().map_while(tasks).collect()
    }

    /// The stage that writes the results.
    pub fn last_stage(&self, image: &Image) -> Option<StageTasks> {
        let mut stages = self.stages(image);
        match self.plan.as_ref()?.graph() {
            Some(graph) => stages.into_iter().nth(graph.last_stage()),
            None => stages.pop(),
        }
    }
}
