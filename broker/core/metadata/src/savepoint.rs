//! A savepoint: a named snapshot of a pipeline's state. The metadata holds the pipeline and each
//! stage's read position. The state itself is in a dedicated topic.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use leat_protocol::Uuid;

use super::apply::{Outcome, RecordError, topic_id};
use super::image::Image;
use super::level::INTEGRITY_LEVEL;
use super::record::{OutputSequences, SavepointDropped, SavepointRestored, SavepointSaved, SavepointStarted};
use super::statement::Statement;

/// The numbers of the stages that read the internal topic, a linear join's table, and a graph's second
/// source.
pub(super) const MERGE_STAGE: u32 = 1;
const TABLE_STAGE: u32 = 2;
const SECOND_SCAN_STAGE: u32 = 3;

/// A savepoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Savepoint {
    /// Its name.
    pub name: String,
    /// Its id, which is never reused. Statements and savepoints take their numbers from one
    /// counter.
    pub number: u64,
    /// The creation time by the proposer's clock, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// The pipeline at the time of the savepoint.
    pub pipeline: Arc<Statement>,
    /// The topic that holds the state snapshots of the stages.
    pub state_topic: Uuid,
    /// The number of parts in a complete savepoint: one for each stage and input partition.
    pub part_count: u32,
    /// The saved parts.
    pub parts: OrdMap<StagePartition, SavepointPart>,
    /// Stages that have yet to restore from it, each with its pipeline's number. Until they have,
    /// it cannot be dropped.
    pub pending_restores: OrdSet<(u64, StagePartition)>,
    /// The broker that migrates the pipeline. If there is one, the pipeline stops at the savepoint.
    pub coordinator: Option<i32>,
}

/// A stage's number, as log entries identify it, and a partition of its input.
pub type StagePartition = (u32, i32);

/// One part of a savepoint: the read position of one stage in one input partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavepointPart {
    /// The index of the last log entry included in the saved state.
    pub entry: u64,
    /// The offset of the first record not included in the saved state.
    pub next_offset: i64,
    /// Identifies the attempt that saved this part, to distinguish its records in the state topic
    /// from those of an abandoned attempt.
    pub attempt: u64,
    /// Where the results that follow the savepoint start; `None` below feature level 6.
    pub output: Option<OutputSequences>,
}

impl Savepoint {
    /// The numbers of the pipelines whose state it contains: its own pipeline, preceded by those
    /// that it was restored from.
    pub fn lineage(&self) -> Vec<u64> {
        [&self.pipeline.lineage[..], &[self.pipeline.number]].concat()
    }

    /// Whether all parts are saved, so that a pipeline can start from it.
    pub fn is_complete(&self) -> bool {
        u32::try_from(self.parts.len()) == Ok(self.part_count)
    }
}

impl Image {
    pub(super) fn start_savepoint(&mut self, record: &SavepointStarted) -> Result<Outcome, RecordError> {
        if let Some(existing) = self.savepoints.get(&record.name) {
            let is_duplicate =
                existing.created_ms == record.created_ms && existing.state_topic.as_bytes()[..] == record.state_topic;
            return if is_duplicate {
                Ok(Outcome::Done)
            } else {
                Err(RecordError::StatementExists(record.name.clone()))
            };
        }
        let pipeline = self.statements.get(&record.pipeline).filter(|statement| statement.topics.is_some());
        if pipeline.is_some_and(|pipeline| self.stop_savepoint(pipeline.number).is_some()) {
            return Err(RecordError::Invalid("the pipeline is being migrated: try again afterwards"));
        }
        let savepoint = Savepoint {
            name: record.name.clone(),
            number: self.next_statement_number,
            created_ms: record.created_ms,
            pipeline: pipeline.cloned().ok_or_else(|| RecordError::UnknownStatement(record.pipeline.clone()))?,
            state_topic: topic_id(&record.state_topic)?,
            part_count: record.part_count,
            parts: OrdMap::new(),
            pending_restores: OrdSet::new(),
            coordinator: record.coordinator,
        };
        self.set_paused_for_migration(&savepoint, false);
        self.next_statement_number += 1;
        self.savepoints.insert(record.name.clone(), Arc::new(savepoint));
        Ok(Outcome::Done)
    }

    /// Updates a savepoint. Returns false if none has this number.
    pub(super) fn change_savepoint(&mut self, number: u64, change: impl FnOnce(&mut Savepoint)) -> bool {
        let Some(existing) = self.savepoint_by_number(number) else { return false };
        let mut savepoint = Savepoint::clone(existing);
        change(&mut savepoint);
        self.savepoints.insert(savepoint.name.clone(), Arc::new(savepoint));
        true
    }

    pub(super) fn add_savepoint_part(&mut self, record: &SavepointSaved) -> Result<Outcome, RecordError> {
        let &SavepointSaved { savepoint, stage, partition, entry, next_offset, attempt, .. } = record;
        // The first complete attempt wins: a restore may already rely on it.
        let add = |existing: &mut Savepoint| {
            existing.parts.entry((stage, partition)).or_insert(SavepointPart {
                entry,
                next_offset,
                attempt,
                output: record.output.clone(),
            });
        };
        let not_found = || RecordError::UnknownStatement(format!("savepoint {savepoint}"));
        if self.change_savepoint(savepoint, add) { Ok(Outcome::Done) } else { Err(not_found()) }
    }

    /// Records that a pipeline is about to restore from its savepoint.
    pub(super) fn add_pending_restores(&mut self, pipeline: &Statement) -> Result<(), RecordError> {
        let savepoint = pipeline.savepoint;
        let saved = self.savepoint_by_number(savepoint).into_iter().flat_map(|it| it.parts.keys().copied());
        let mut tasks: Vec<StagePartition> = saved.collect();
        let partials = pipeline.topics.as_ref().and_then(|topics| self.topic_by_id(topics.partials?));
        // A graph can restore the state of other stages than its own.
        if let Some(partials) = partials.filter(|_| self.level() >= INTEGRITY_LEVEL && !pipeline.plan.is_empty()) {
            tasks.retain(|(stage, _)| *stage != MERGE_STAGE);
            tasks.iter_mut().filter(|task| task.0 == TABLE_STAGE).for_each(|task| task.0 = SECOND_SCAN_STAGE);
            tasks.extend((0..partials.partition_count()).map(|partition| (MERGE_STAGE, partition)));
        }
        let add = |existing: &mut Savepoint| {
            existing.pending_restores.extend(tasks.into_iter().map(|task| (pipeline.number, task)))
        };
        let not_found = || RecordError::UnknownStatement(format!("savepoint {savepoint}"));
        if self.change_savepoint(savepoint, add) { Ok(()) } else { Err(not_found()) }
    }

    pub(super) fn finish_restore(&mut self, record: &SavepointRestored) -> Outcome {
        let restored = (record.pipeline, (record.stage, record.partition));
        self.change_savepoint(record.savepoint, |existing| {
            existing.pending_restores.remove(&restored);
        });
        Outcome::Done
    }

    pub(super) fn drop_savepoint(&mut self, record: &SavepointDropped) -> Result<Outcome, RecordError> {
        let Some(existing) = self.savepoints.get(&record.name).filter(|existing| existing.number == record.number)
        else {
            return Ok(Outcome::Done);
        };
        let is_restoring = |statement: &&Arc<Statement>| {
            existing.pending_restores.iter().any(|(number, _)| *number == statement.number)
        };
        if let Some(statement) = self.statements().find(is_restoring) {
            return Err(RecordError::SavepointInUse(statement.name.clone()));
        }
        let dropped = Arc::clone(existing);
        self.savepoints.remove(&record.name);
        self.set_paused_for_migration(&dropped, true);
        Ok(Outcome::Done)
    }
}
