//! The role of an operator: its pipeline, stage and partition, and everything derived from the
//! metadata.

use std::fmt::Debug;
use std::sync::Arc;

use leat_formats::schema::Schemas;
use leat_operators::stage::Target;
use leat_operators::{GraphStage, StageConfig};
use leat_plan::graph::{Graph, Layout, NodeId, StageKind};
use leat_plan::{PhysicalPlan, Plan, PlanError, Source, Stage};
use leat_protocol::Uuid;
use leat_state::{Backend, Store};

use super::StageRunner;
use super::entry::Advance;
use super::graph::GraphRunner;
use leat_metadata::{GRAPH_IDS, PipelineTopicIds};
use leat_protocol::records::{PIPELINE_IDS, PIPELINE_TASK_MASK};

/// The input topic of each stage of a pipeline.
pub fn inputs(topics: &PipelineTopicIds) -> impl Iterator<Item = (Stage, Uuid)> {
    let inputs = [(Stage::Source, Some(topics.source)), (Stage::Merge, topics.partials), (Stage::Table, topics.table)];
    let scans = (1..).map_while(Stage::of_scan).zip(topics.further_sources.iter().copied());
    inputs.into_iter().filter_map(|(stage, topic)| Some((stage, topic?))).chain(scans)
}

/// Creates the stages of linear plans. `leat-linear` implements it, and depends on this crate.
pub trait LinearEngine: Debug + Sync {
    /// A stage with empty state. `wall_ms` is the wall clock at the pipeline's start.
    fn new_stage(&self, role: &Role, plan: Arc<Plan>, wall_ms: i64) -> Result<Box<dyn StageRunner>, PlanError>;
}

/// Settings shared by all stages of a pipeline.
#[derive(Debug)]
pub struct Pipeline {
    pub number: u64,
    pub name: String,
    pub plan: PhysicalPlan,
    /// The plans of earlier generations (versions replaced by `CREATE OR REPLACE`), oldest first;
    /// `None` if a statement can't be compiled any more.
    pub earlier_plans: Vec<Option<PhysicalPlan>>,
    pub topics: PipelineTopicIds,
    /// The number of partitions of the source.
    pub source_partitions: i32,
    /// The number of partitions of the joined table.
    pub table_partitions: i32,
    /// The number of partitions of each of `topics.further_sources`.
    pub further_partitions: Vec<i32>,
    /// The number of partitions of the output, which determines those of the internal topic.
    pub output_partitions: i32,
    /// The number of partitions of the side outputs: the late-records and rejected-records topics.
    pub side_partitions: i32,
    pub created_ms: i64,
    /// While the pipeline is paused, entries are not applied, but the log retains them.
    pub paused: bool,
    /// The id of the savepoint that the pipeline starts from; 0 for none.
    pub savepoint: u64,
    /// The numbers of the pipelines that the savepoint's state comes from. Entries that were
    /// committed for them apply to this pipeline too.
    pub lineage: Vec<u64>,
    /// The statement number of the declaration of each source, where it was recorded.
    pub declarations: Vec<Option<u64>>,
    /// The number of rows after which a source stage flushes its changes.
    pub flush_rows: u64,
    /// See [`StageConfig::scalar_json`].
    pub scalar_json: bool,
    /// Runs linear plans.
    pub linear: &'static dyn LinearEngine,
    /// A linear stage stops at a log entry that needs more memory.
    pub linear_entry_bytes_max: usize,
    /// Holds the state of a graph.
    pub backend: Arc<Backend>,
    pub schemas: Schemas,
}

impl Pipeline {
    pub fn generation(&self) -> u32 {
        u32::try_from(self.earlier_plans.len()).unwrap_or(u32::MAX)
    }

    /// The number of partitions of a stage's input topic.
    pub fn partition_count(&self, stage: Stage) -> i32 {
        match stage {
            Stage::Source => self.source_partitions,
            Stage::Merge => self.plan.internal_partitions(self.output_partitions),
            Stage::Table => self.table_partitions,
            Stage::Scan(index) => self.further_partitions.get(usize::from(index).wrapping_sub(1)).map_or(0, |it| *it),
        }
    }

    /// The source that a stage reads; `None` for the internal topic.
    pub fn source(&self, stage: Stage) -> Option<&Source> {
        match stage {
            Stage::Merge => None,
            Stage::Table => self.plan.sources().nth(1),
            Stage::Source | Stage::Scan(_) => self.plan.sources().nth(stage.scan_index().into()),
        }
    }

    /// The graph and the `Scan` node of a stage that reads a source.
    pub(super) fn scan(&self, stage: Stage) -> Option<(&Graph, NodeId)> {
        let graph = self.plan.graph().filter(|_| stage != Stage::Merge)?;
        match graph.stages.get(usize::from(stage.scan_index()))? {
            StageKind::Source(node) => Some((graph, *node)),
            StageKind::Keyed | StageKind::Singleton => None,
        }
    }

    /// The number under which it records watermarks in its output. A migration does not change it.
    pub fn writer_number(&self) -> u64 {
        self.lineage.first().copied().unwrap_or(self.number)
    }

    /// Whether a watermark entry in the input of a stage is addressed to this pipeline.
    pub fn is_target_of(&self, advance: &Advance, stage: Stage) -> bool {
        let source = if stage == Stage::Table { 1 } else { usize::from(stage.scan_index()) };
        // A declaration is older than its readers.
        let declaration = self.declarations.get(source).copied().flatten().unwrap_or(self.writer_number());
        advance.applies_to(Some(declaration))
            || advance.pipeline == self.number
            || self.lineage.contains(&advance.pipeline)
    }

    /// The plan of a generation; `None` if this broker does not know the generation yet.
    pub fn plan_of(&self, generation: u32) -> Result<Option<PhysicalPlan>, PlanError> {
        let index = usize::try_from(generation).unwrap_or(usize::MAX);
        match self.earlier_plans.get(index) {
            Some(plan) => Ok(Some(plan.clone().ok_or(PlanError::MissingGeneration)?)),
            None => Ok((index == self.earlier_plans.len()).then(|| self.plan.clone())),
        }
    }
}

/// Identifies one stage of a pipeline on one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperatorId {
    pub pipeline: u64,
    pub stage: Stage,
    pub partition: i32,
}

/// What an operator is assigned to run: one stage of a pipeline on one partition. Unrelated to
/// Raft's leader and follower roles.
#[derive(Debug, Clone)]
pub struct Role {
    pub pipeline: Arc<Pipeline>,
    pub stage: Stage,
    pub partition: i32,
}

impl Role {
    pub fn id(&self) -> OperatorId {
        OperatorId { pipeline: self.pipeline.number, stage: self.stage, partition: self.partition }
    }

    /// Whether it decides the pipeline's cuts.
    pub fn is_sequencer(&self) -> bool {
        let pipeline = &self.pipeline;
        self.stage == Stage::Merge
            && pipeline.plan.has_cuts()
            && self.partition + 1 == pipeline.partition_count(Stage::Merge)
    }

    /// The topic id and partition of a target; `None` if the pipeline has no such topic.
    pub fn destination(&self, target: Target) -> Option<(Uuid, i32)> {
        let topics = &self.pipeline.topics;
        let side_partition = self.partition % self.pipeline.side_partitions.max(1);
        let (topic_id, partition) = match target {
            Target::Merge(partition) => (topics.partials?, partition),
            Target::Output(partition) => (topics.output, partition),
            Target::Late => (topics.late?, side_partition),
            Target::Rejected => (topics.rejected?, side_partition),
        };
        Some((topic_id, partition))
    }

    /// The producer id of the migration that moves a table's rows before this pipeline starts.
    pub fn migration_producer_id(pipeline: u64) -> i64 {
        GRAPH_IDS + (pipeline.cast_signed() << 27) + PIPELINE_TASK_MASK
    }

    /// The producer id, by which a partition detects duplicate records.
    pub fn producer_id(&self) -> i64 {
        let (number, partition) = (self.pipeline.number.cast_signed(), i64::from(self.partition));
        match (&self.pipeline.plan, self.stage) {
            // 20 bits for the partition and 7 for the stage leave 34 for the pipeline.
            (PhysicalPlan::Graph(_), stage) | (_, stage @ Stage::Scan(_)) => {
                GRAPH_IDS + (number << 27) + (i64::from(stage.to_disk()) << 20) + partition
            }
            (_, Stage::Source) => PIPELINE_IDS + (number << 22) + partition,
            (_, Stage::Table) => PIPELINE_IDS + (number << 22) + (1 << 20) + partition,
            (_, Stage::Merge) => PIPELINE_IDS + (number << 22) + (1 << 21) + partition,
        }
    }

    /// Creates the stage for a generation; `None` if this broker does not know the generation yet.
    /// A graph starts with `store`, or with an empty one.
    pub(super) fn new_stage(
        &self,
        generation: u32,
        wall_ms: i64,
        store: Option<Store>,
    ) -> Result<Option<Box<dyn StageRunner>>, PlanError> {
        let stage = self.pipeline.plan_of(generation)?.map(|plan| match plan {
            PhysicalPlan::Linear(plan) => self.pipeline.linear.new_stage(self, plan, wall_ms),
            PhysicalPlan::Graph(graph) => self.new_graph_stage(graph, wall_ms, store),
        });
        stage.transpose()
    }

    fn new_graph_stage(
        &self,
        graph: Arc<Graph>,
        wall_ms: i64,
        store: Option<Store>,
    ) -> Result<Box<dyn StageRunner>, PlanError> {
        let store = store.unwrap_or_else(|| Store::new(self.pipeline.backend.clone()));
        let stage = GraphStage::new(self.stage_config(graph, wall_ms)?, store)?;
        Ok(Box::new(GraphRunner { role: self.clone(), stage }))
    }

    pub(super) fn stage_config(&self, graph: Arc<Graph>, wall_ms: i64) -> Result<StageConfig, PlanError> {
        let pipeline = &self.pipeline;
        let location = match self.stage {
            Stage::Merge => Layout::new(&graph, pipeline.output_partitions).locate(self.partition),
            stage => pipeline.scan(stage).map(|_| (usize::from(stage.scan_index()), self.partition)),
        };
        let (stage, partition) = location.ok_or(PlanError::Invalid("no stage reads this partition"))?;
        Ok(StageConfig {
            graph,
            stage,
            partition,
            source_partitions: pipeline.partition_count(self.stage),
            output_partitions: pipeline.output_partitions,
            flush_rows: pipeline.flush_rows,
            wall_ms,
            scalar_json: pipeline.scalar_json,
            schemas: pipeline.schemas.clone(),
        })
    }
}
