//! The migration of a pipeline: it stops at a savepoint, and a successor takes its name and output.
//!
//! One record replaces the pipeline and adds the output's partitions. Until then, dropping the
//! savepoint lets the pipeline continue. So the two never both write, whichever broker fails.

use std::sync::Arc;

use super::apply::{Outcome, RecordError};
use super::image::Image;
use super::level::ATOMIC_REPLACEMENT_LEVEL;
use super::record::{OutputCleaned, StatementStored};
use super::savepoint::{MERGE_STAGE, Savepoint, StagePartition};
use super::statement::Statement;

/// While this is among a successor's pending restores, the rows of its output have not moved to the
/// partitions of their keys, and none of its stages starts.
pub const OUTPUT_RESTORE: StagePartition = (u32::MAX, 0);

impl Image {
    /// The savepoint at which a pipeline stops, because it is being migrated.
    pub fn stop_savepoint(&self, pipeline: u64) -> Option<&Arc<Savepoint>> {
        self.savepoints().find(|savepoint| savepoint.coordinator.is_some() && savepoint.pipeline.number == pipeline)
    }

    /// A paused pipeline, and then its successor, runs only while the savepoint of its migration exists.
    pub(super) fn set_paused_for_migration(&mut self, savepoint: &Savepoint, paused: bool) {
        let old = &savepoint.pipeline;
        if savepoint.coordinator.is_none() || !old.paused || old.pause_reason.is_some() || old.is_hold_revoked {
            return;
        }
        let Some(current) = self.statements.get(&old.name) else { return };
        if current.number == old.number || current.savepoint == savepoint.number {
            let changed = Statement { paused, ..Statement::clone(current) };
            self.statements.insert(old.name.clone(), Arc::new(changed));
        }
    }

    /// A pipeline that is resumed while it is migrated is not paused again afterwards.
    pub(super) fn keep_resumed_after_migration(&mut self, pipeline: &Statement) {
        let is_own = |it: &&Arc<Savepoint>| it.pipeline.number == pipeline.number || it.number == pipeline.savepoint;
        let own = self.savepoints().filter(|it| it.coordinator.is_some()).filter(is_own).map(|it| it.number);
        for number in Vec::from_iter(own.filter(|_| !pipeline.paused && self.level() >= ATOMIC_REPLACEMENT_LEVEL)) {
            self.change_savepoint(number, |savepoint| Arc::make_mut(&mut savepoint.pipeline).paused = false);
        }
    }

    /// Whether a pipeline waits until the rows of its output have moved, or its stale rows are deleted.
    pub fn awaits_output(&self, pipeline: &Statement) -> bool {
        let savepoint = self.savepoint_by_number(pipeline.savepoint);
        pipeline.cleanup.is_some()
            || savepoint.is_some_and(|it| it.pending_restores.contains(&(pipeline.number, OUTPUT_RESTORE)))
    }

    pub(super) fn finish_cleanup(&mut self, record: &OutputCleaned) -> Outcome {
        if let Some(pipeline) = self.statements.get_mut(&record.name).filter(|it| it.number == record.number) {
            let pipeline = Arc::make_mut(pipeline);
            (pipeline.cleanup, pipeline.recomputes) = (None, false);
        }
        Outcome::Done
    }

    /// Rejects a new writer of a topic that a pipeline waits for, because its results would fence the coordinator.
    pub(super) fn check_output_is_ready(&self, new: &Statement) -> Result<(), RecordError> {
        let output = |statement: &Statement| statement.topics.as_ref().map(|topics| topics.output);
        if self.statements().any(|other| output(other) == output(new) && self.awaits_output(other)) {
            return Err(RecordError::Invalid("the output is being migrated: try again afterwards"));
        }
        Ok(())
    }

    /// Lets a new statement take the place of the pipeline that has stopped at its savepoint, if any.
    pub(super) fn hand_over(&mut self, record: &StatementStored, successor: &mut Statement) -> Result<(), RecordError> {
        let Some(savepoint) = self.savepoint_by_number(record.savepoint).filter(|it| it.coordinator.is_some()) else {
            return Ok(());
        };
        let version = |statement: &Statement| (statement.number, statement.previous_generations.len());
        let stopped = self.statements.get(&record.name).filter(|it| version(it) == version(&savepoint.pipeline));
        let stopped = stopped.ok_or(RecordError::Invalid("the pipeline was dropped or replaced meanwhile"))?;
        // A successor that drops the state would not be paused again.
        if stopped.paused || (record.recomputes && savepoint.pipeline.paused) {
            return Err(RecordError::Invalid("the pipeline was paused meanwhile: RESUME it, and try again"));
        }
        // A new partition got no barrier, so its stage has not stopped.
        let sources = stopped.topics.iter().flat_map(|topics| topics.inputs()).filter_map(|id| self.topic_by_id(id));
        let saved_sources = savepoint.parts.keys().filter(|(stage, _)| *stage != MERGE_STAGE).count();
        if !savepoint.is_complete() || sources.map(|topic| topic.partitions.len()).sum::<usize>() != saved_sources {
            return Err(RecordError::Invalid("the partitions of a source have changed meanwhile: try again"));
        }
        successor.compile_order = stopped.compile_order;
        let Some(added) = &record.added_partitions else { return Ok(()) };
        let output = |statement: &Statement| statement.topics.as_ref().map(|topics| topics.output);
        if self.statements().any(|other| other.number != stopped.number && output(other) == output(stopped)) {
            return Err(RecordError::Invalid("another pipeline writes to the output"));
        }
        self.add_partitions(added)?;
        self.change_savepoint(record.savepoint, |savepoint| {
            savepoint.pending_restores.insert((successor.number, OUTPUT_RESTORE));
        });
        Ok(())
    }
}
