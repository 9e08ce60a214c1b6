//! Where each stage gets a watermark from when its own rows give none: from the other source
//! partitions of its pipeline, or from the pipelines that write its topic.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use leat_node::peers::{SourceProgress, StagePartition};
use leat_pipeline::operator::{Pipeline, inputs};
use leat_plan::Stage;
use leat_protocol::Uuid;

/// The routes between all pipelines of the cluster. They follow from the metadata.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct WatermarkRoutes {
    /// For each topic, the pipelines that wait for the watermark of its records.
    readers: HashMap<Uuid, Vec<u64>>,
    /// For each such pipeline and stage, the writers whose watermark it commits itself.
    writers: HashMap<(u64, Stage), Vec<Writer>>,
    /// For each stage whose watermark is needed, the pipelines that keep it from being idle while they are behind.
    upstream: HashMap<(u64, Stage), Vec<Writer>>,
    /// The pipelines that forward a watermark and are the only writers of their outputs.
    sole_writers: HashMap<u64, Writer>,
    /// For each pipeline with several such partitions, the source stages whose watermark is needed.
    timed_stages: HashMap<u64, Vec<Stage>>,
}

/// The tasks that write a pipeline's results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Writer {
    pub(crate) pipeline: u64,
    stage: Stage,
    partitions: Range<i32>,
    /// The number of tasks of all its stages.
    task_count: usize,
}

impl Writer {
    fn new(pipeline: &Pipeline) -> Writer {
        let (stage, partitions) = pipeline.sink_partitions();
        let task_count = inputs(&pipeline.topics).map(|(stage, _)| (0..pipeline.partition_count(stage)).len()).sum();
        Writer { pipeline: pipeline.number, stage, partitions, task_count }
    }

    /// Whether it may owe results: a task is far behind, or is paused, stopped or without a leader.
    pub(crate) fn is_behind(&self, reports: &[(StagePartition, SourceProgress)]) -> bool {
        let running: HashSet<StagePartition> = reports.iter().map(|(task, _)| *task).collect();
        running.len() < self.task_count || reports.iter().any(|(_, progress)| progress.is_behind)
    }

    /// The time before which all results are in the output; `None` until every task has reported.
    pub(crate) fn watermark(&self, reports: &[(StagePartition, SourceProgress)]) -> Option<i64> {
        let mut by_partition = BTreeMap::<i32, Option<i64>>::new();
        for ((_, partition), progress) in
            reports.iter().filter(|((stage, _), _)| *stage == u32::from(self.stage.to_disk()))
        {
            let watermark = by_partition.entry(*partition).or_default();
            *watermark = progress.output_watermark.max(*watermark);
        }
        self.partitions.clone().map(|partition| by_partition.get(&partition).copied().flatten()).min().flatten()
    }
}

impl WatermarkRoutes {
    /// `connectors` has the statement number of each topic that a connector writes.
    pub(crate) fn new(pipelines: &[Arc<Pipeline>], connectors: &HashMap<Uuid, u64>) -> WatermarkRoutes {
        let (awaited_topics, mut routes) = (awaited_topics(pipelines), WatermarkRoutes::default());
        let mut by_output = HashMap::<Uuid, Vec<&Pipeline>>::new();
        pipelines.iter().for_each(|pipeline| by_output.entry(pipeline.topics.output).or_default().push(pipeline));
        for pipeline in pipelines {
            let reads_output = pipeline.topics.inputs().any(|topic| topic == pipeline.topics.output);
            if by_output[&pipeline.topics.output].len() == 1 && !reads_output && pipeline.forwards_to_all_partitions() {
                routes.sole_writers.insert(pipeline.number, Writer::new(pipeline));
            }
            let timed: Vec<(Stage, Uuid)> = timed_inputs(pipeline, &awaited_topics).collect();
            for &(stage, topic) in timed.iter().filter(|(stage, _)| pipeline.inherits_watermark(*stage)) {
                routes.readers.entry(topic).or_default().push(pipeline.number);
                routes.writers.insert((pipeline.number, stage), writers_of(pipelines, pipeline, (stage, topic)));
            }
            for &(stage, topic) in &timed {
                let upstream = match pipeline.awaits_upstream(stage) {
                    true => upstream_of(&by_output, connectors, pipeline.number, topic),
                    false => routes.writers(pipeline.number, stage).to_vec(),
                };
                routes.upstream.insert((pipeline.number, stage), upstream);
            }
            if timed.iter().map(|(stage, _)| i64::from(pipeline.partition_count(*stage))).sum::<i64>() > 1 {
                routes.timed_stages.insert(pipeline.number, timed.iter().map(|(stage, _)| *stage).collect());
            }
        }
        routes
    }

    /// The pipelines that wait for a topic's watermark.
    pub(crate) fn readers(&self, topic: Uuid) -> &[u64] {
        self.readers.get(&topic).map_or(&[], Vec::as_slice)
    }

    /// The pipelines whose lowest watermark a stage takes.
    pub(crate) fn writers(&self, pipeline: u64, stage: Stage) -> &[Writer] {
        self.writers.get(&(pipeline, stage)).map_or(&[], Vec::as_slice)
    }

    /// The pipelines whose results a stage waits for before it counts as idle. They include its [`Self::writers`].
    pub(crate) fn upstream(&self, pipeline: u64, stage: Stage) -> &[Writer] {
        self.upstream.get(&(pipeline, stage)).map_or(&[], Vec::as_slice)
    }

    /// A pipeline as a writer, if its watermark holds for all results in its output.
    pub(crate) fn sole_writer(&self, pipeline: u64) -> Option<&Writer> {
        self.sole_writers.get(&pipeline)
    }

    /// The stages of a pipeline whose idle partitions follow each other.
    pub(crate) fn timed_stages(&self, pipeline: u64) -> &[Stage] {
        self.timed_stages.get(&pipeline).map_or(&[], Vec::as_slice)
    }
}

/// The inputs of a pipeline whose watermark it needs, for itself or for its readers.
fn timed_inputs<'a>(
    pipeline: &'a Pipeline,
    awaited_topics: &HashSet<Uuid>,
) -> impl Iterator<Item = (Stage, Uuid)> + use<'a> {
    let has_reader = awaited_topics.contains(&pipeline.topics.output);
    inputs(&pipeline.topics).filter(move |(stage, _)| pipeline.needs_watermark(*stage, has_reader))
}

/// The topics whose watermark some pipeline waits for, directly or through a chain of pipelines.
fn awaited_topics(pipelines: &[Arc<Pipeline>]) -> HashSet<Uuid> {
    let mut topics = HashSet::new();
    loop {
        let count = topics.len();
        // Readers are usually younger than writers, so one pass finds nearly all topics.
        for pipeline in pipelines.iter().rev() {
            let inherited = timed_inputs(pipeline, &topics).filter(|(stage, _)| pipeline.inherits_watermark(*stage));
            topics.extend(inherited.map(|(_, topic)| topic));
        }
        if topics.len() == count {
            return topics;
        }
    }
}

/// The pipelines and connectors whose records reach a topic, directly or through others. A cycle ends at `reader`.
fn upstream_of(
    by_output: &HashMap<Uuid, Vec<&Pipeline>>,
    connectors: &HashMap<Uuid, u64>,
    reader: u64,
    topic: Uuid,
) -> Vec<Writer> {
    let (mut pending, mut found) = (vec![topic], BTreeMap::new());
    while let Some(topic) = pending.pop() {
        if let Some(&number) = connectors.get(&topic) {
            found.insert(number, Writer { pipeline: number, stage: Stage::Source, partitions: 0..1, task_count: 1 });
        }
        for writer in by_output.get(&topic).into_iter().flatten() {
            if found.insert(writer.number, Writer::new(writer)).is_none() && writer.number != reader {
                pending.extend(writer.topics.inputs());
            }
        }
    }
    found.into_values().collect()
}

/// The writers of an input of `reader` that have one watermark for all output partitions.
fn writers_of(pipelines: &[Arc<Pipeline>], reader: &Pipeline, (stage, topic): (Stage, Uuid)) -> Vec<Writer> {
    let Some(source) = reader.source(stage).filter(|source| !source.uses_log_append_time) else { return Vec::new() };
    let writers = pipelines.iter().filter(|pipeline| pipeline.topics.output == topic);
    // The watermark of some writers says nothing about the rows of the others. It is used only if
    // the reader has no other.
    if !source.watermark_from_writer && !writers.clone().all(|writer| writer.forwards_to_all_partitions()) {
        return Vec::new();
    }
    writers.filter(|writer| writer.forwards_to_all_partitions()).map(|writer| Writer::new(writer)).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_writer_has_the_lowest_watermark_of_its_tasks_once_all_have_reported() {
        let writer = Writer { pipeline: 1, stage: Stage::Merge, partitions: 2..4, task_count: 4 };
        let report = |stage: u32, partition: i32, output_watermark| {
            let progress = SourceProgress {
                watermark: 99,
                last_record_at: Instant::now(),
                is_behind: false,
                output_watermark,
                next_index: None,
            };
            ((stage, partition), progress)
        };
        let mut reports = vec![report(1, 2, Some(30)), report(0, 3, Some(1)), report(1, 0, None)];
        assert_eq!(writer.watermark(&reports), None);
        reports.push(report(1, 3, Some(20)));
        assert_eq!(writer.watermark(&reports), Some(20));
        // The previous leader got further than the new one has replayed.
        reports.push(report(1, 3, Some(40)));
        assert_eq!(writer.watermark(&reports), Some(30));
    }
}
