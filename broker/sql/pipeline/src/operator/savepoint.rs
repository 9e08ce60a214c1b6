//! Saves an operator for a savepoint, and restores one from another pipeline's. Its state is migrated
//! if that pipeline had other columns, aggregates or partitions, or another engine.

use std::collections::{BTreeMap, VecDeque};

use leat_operators::stage::Emission;
use leat_operators::{RestoreError, StageMigration, StageUpgrade};
use leat_plan::graph::{Layout, Migration};
use leat_plan::{PhysicalPlan, PlanError, Stage};

use super::graph::GraphRunner;
use super::snapshot::channels_with_deferred;
use super::state_parts::{StatePosition, StateReader, StateWriter};
use super::{Operator, OperatorError, Role, state};

/// The caller adds the state of each [task](SavepointRestore::next_task), and after each calls
/// [`SavepointRestore::step`] until it returns false.
#[derive(Debug)]
pub struct SavepointRestore {
    role: Role,
    position: StatePosition,
    tasks: VecDeque<(Stage, i32)>,
    method: Method,
}

#[derive(Debug)]
enum Method {
    /// The sequencer has no state at a savepoint.
    Empty,
    Unchanged(Option<Box<StateReader>>),
    /// With the old stage's first partition of its topic.
    Migration(Box<StageMigration>, i32),
    Upgrade(Box<StageUpgrade>),
}

impl SavepointRestore {
    /// `migration` leads from the saved graph to this pipeline's first plan; a linear savepoint has
    /// none. Returns `None` for a source partition that is newer than the savepoint.
    pub fn new(
        role: Role,
        migration: Option<&Migration>,
        saved: &BTreeMap<(Stage, i32), StatePosition>,
    ) -> Result<Option<SavepointRestore>, RestoreError> {
        let count = |stage: Stage| saved.keys().filter(|task| task.0 == stage).count();
        let (pipeline, own_task) = (&role.pipeline, vec![(role.stage, role.partition)]);
        let plan = pipeline.plan_of(0)?.ok_or(PlanError::MissingGeneration)?;
        let old_count = plan.with_cuts(migration.is_some_and(|it| it.had_cuts)).output_partitions(count(Stage::Merge));
        let old_count = old_count.unwrap_or(pipeline.output_partitions);
        let (tasks, method) = match (plan, migration) {
            _ if role.is_sequencer() => (Vec::new(), Method::Empty),
            (PhysicalPlan::Graph(graph), None) => {
                let (config, sources) = (role.stage_config(graph, pipeline.created_ms)?, [Stage::Source, Stage::Table]);
                let upgrade = StageUpgrade::new(config, &pipeline.backend, sources.map(count))?;
                (upgrade.old_tasks(), Method::Upgrade(Box::new(upgrade)))
            }
            (PhysicalPlan::Graph(graph), Some(it)) if !it.is_identity() || old_count != pipeline.output_partitions => {
                let config = role.stage_config(graph, pipeline.created_ms)?;
                let [old, new] = [old_count, pipeline.output_partitions].map(|count| match role.stage {
                    Stage::Merge => Layout::new(&config.graph, count).partitions(config.stage),
                    _ => 0..role.partition + 1,
                });
                let counts = (old.end - old.start, new.end - new.start);
                let migration = StageMigration::new(config, pipeline.backend.clone(), it, counts)?;
                let tasks = migration.old_partitions().map(|partition| (role.stage, old.start + partition)).collect();
                (tasks, Method::Migration(Box::new(migration), old.start))
            }
            _ => (own_task, Method::Unchanged(None)),
        };
        let position = match role.stage {
            // The internal topic is new.
            Stage::Merge => Some(StatePosition { last_index: 0, next_offset: 0 }),
            _ => tasks.first().and_then(|task| saved.get(task)).copied(),
        };
        Ok(position.map(|position| SavepointRestore { role, position, tasks: tasks.into(), method }))
    }

    /// The old task whose state is needed next.
    pub fn next_task(&self) -> Option<(Stage, i32)> {
        self.tasks.front().copied()
    }

    /// Adds the state of that task.
    pub fn add(&mut self, state: StateReader) -> Result<(), RestoreError> {
        let (stage, partition) = self.tasks.pop_front().ok_or(RestoreError::Incomplete)?;
        if let Method::Unchanged(unchanged) = &mut self.method {
            *unchanged = Some(Box::new(state));
            return Ok(());
        }
        let (bytes, store) = state.finish()?;
        let (_, bytes) = state::decode(&bytes).ok_or(RestoreError::UnknownFormat)?;
        match (&mut self.method, store) {
            (Method::Migration(migration, first), Some(store)) => migration.add(partition - *first, bytes, store),
            (Method::Upgrade(upgrade), None) => upgrade.add(stage, &bytes),
            _ => Err(RestoreError::UnknownFormat),
        }
    }

    /// Does a bounded amount of work on the state that was added last. Returns whether more is left.
    pub fn step(&mut self) -> Result<bool, RestoreError> {
        match &mut self.method {
            Method::Empty | Method::Unchanged(_) => Ok(false),
            Method::Migration(migration, _) => migration.step(),
            Method::Upgrade(upgrade) => upgrade.step(),
        }
    }

    /// The operator, with the emissions that it must send after its first snapshot; `None` if this
    /// broker does not have its schemas yet.
    pub fn finish(self) -> Result<Option<(Operator, Vec<Emission>)>, RestoreError> {
        let SavepointRestore { role, position, method, .. } = self;
        let empty = || Operator::new(role.clone(), 0, 0, position.last_index + 1, position.next_offset);
        let (stage, deferred) = match method {
            Method::Empty => return Ok(empty()?.map(|operator| (operator, Vec::new()))),
            Method::Unchanged(state) => {
                let restored = Operator::restore(role, Some(0), position, *state.ok_or(RestoreError::Incomplete)?)?;
                return Ok(
                    restored.map(|(it, channels)| (it, channels.into_iter().flat_map(|it| it.pending).collect()))
                );
            }
            Method::Migration(migration, _) => (migration.finish()?, Vec::new()),
            Method::Upgrade(upgrade) => upgrade.finish()?,
        };
        let operator = empty()?.map(|operator| Operator { stage: Box::new(GraphRunner { role, stage }), ..operator });
        Ok(operator.filter(|it| it.has_schemas(it.visible_schemas())).map(|operator| (operator, deferred)))
    }
}

impl Operator {
    /// The latest savepoint whose barrier was applied; 0 for none.
    pub fn last_savepoint(&self) -> u64 {
        self.last_savepoint
    }

    /// The savepoint whose remaining barriers an exchange stage is waiting for.
    pub fn aligning_savepoint(&self) -> Option<u64> {
        self.stage.aligning_savepoint()
    }

    /// Passes over the savepoint whose barrier has arrived.
    pub fn skip_savepoint(&mut self) {
        self.stage.skip_savepoint();
    }

    /// Starts to save the state for a savepoint, once its barrier has arrived; `None` if a snapshot
    /// has abandoned it.
    pub fn start_savepoint(&mut self, savepoint: u64) -> Result<Option<(StatePosition, StateWriter)>, OperatorError> {
        // A pipeline that starts from the savepoint gets new, empty internal topics, so there is no
        // position to resume from.
        let position = if self.role.stage == Stage::Merge || self.role.pipeline.plan.source().upstream_watermark {
            StatePosition { last_index: 0, next_offset: 0 }
        } else {
            // A graph pauses within the barrier's entry.
            let last_index = if self.is_paused() { self.next_index } else { self.next_index - 1 };
            StatePosition { last_index, next_offset: self.next_offset }
        };
        let channels = channels_with_deferred(BTreeMap::new(), self.stage.take_savepoint_emissions());
        let header = state::encode(self.generation, savepoint, &channels)?;
        Ok(self.stage.save_savepoint(header)?.map(|state| (position, state)))
    }
}
