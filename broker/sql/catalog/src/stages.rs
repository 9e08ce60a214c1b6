//! The stages of a pipeline, with the names that reports and metrics use.

use std::ops::Range;

use leat_metadata::Image;
use leat_pipeline::operator::{OperatorId, inputs};
use leat_plan::Stage;
use leat_plan::graph::{Layout, StageId, StageKind};
use leat_protocol::Uuid;

use super::CatalogEntry;

/// One stage of a pipeline, and the partitions that it reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageTasks {
    /// `source`, `table`, `sequencer` or `merge`; further stages of a kind are `source2`, `source3` and so on.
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

    pub fn is_sequencer(&self) -> bool {
        self.name == "sequencer"
    }

    /// The index of a task within this stage; `None` if it belongs to another one.
    pub fn index_of(&self, task: OperatorId) -> Option<i32> {
        let is_in_stage = task.stage == self.stage && self.partitions.contains(&task.partition);
        is_in_stage.then(|| task.partition - self.partitions.start)
    }
}

impl CatalogEntry {
    /// The pipeline's stages: those that read sources, in the order of the sources, then any sequencer,
    /// and then the others, each after those that send rows to it.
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
        let mut stages = Vec::from_iter(graph.stages.iter().enumerate());
        stages.splice(graph.scans().count()..graph.scans().count(), graph.sequencer().zip(Some(&StageKind::Singleton)));
        stages.into_iter().map_while(tasks).collect()
    }

    /// The stages that must deliver, one after another, for the results of the records in the sources to be written.
    /// Each comes with its id in the plan, unless it is the sequencer.
    pub fn delivery_order(&self, image: &Image) -> Vec<(Option<StageId>, StageTasks)> {
        let (sequencer, stages): (Vec<_>, Vec<_>) = self.stages(image).into_iter().partition(StageTasks::is_sequencer);
        let with_sequencer = |(id, stage): (StageId, StageTasks)| {
            // An exchange stage gets its cuts once the stages before it have reported.
            let sequencer = sequencer.first().filter(|_| stage.stage == Stage::Merge).map(|it| (None, it.clone()));
            sequencer.into_iter().chain([(Some(id), stage)])
        };
        stages.into_iter().enumerate().flat_map(with_sequencer).collect()
    }

    /// Whether results wait for each partition of a stage to start, even for an empty one.
    pub fn awaits_start_of(&self, stage: &StageTasks) -> bool {
        let graph = self.plan.as_ref().and_then(|plan| plan.graph());
        stage.is_table() || (stage.stage != Stage::Merge && graph.is_some_and(|it| it.has_initial_results()))
    }

    /// The stage that writes the results.
    pub fn last_stage(&self, image: &Image) -> Option<StageTasks> {
        let mut stages = self.stages(image);
        match self.plan.as_ref()?.graph() {
            Some(graph) => stages.into_iter().filter(|it| !it.is_sequencer()).nth(graph.last_stage()),
            None => stages.pop(),
        }
    }
}
