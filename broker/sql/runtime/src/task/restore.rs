//! Restores a stage from the savepoint that its pipeline starts from, and migrates the state.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_metadata::record::SavepointRestored;
use leat_metadata::{Image, Kind, Record, Savepoint, StagePartition};
use leat_operators::RestoreError;
use leat_pipeline::operator::{PART_BYTES, SavepointRestore, StatePosition, StateReader};
use leat_plan::Stage;

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::scheduler::Slice;
use crate::{Error, has_fault, records_from, savepoints, tables};

const RELEASE_BACKOFF: Duration = Duration::from_secs(1);

impl Task {
    /// Restores the stage's state from the pipeline's savepoint, and saves it to this log as the
    /// first snapshot. `None` if no savepoint has state for the stage.
    pub(super) async fn restore_savepoint(&self) -> Result<Option<ActiveTask<'_>>, TaskExit> {
        let pipeline = &self.role.pipeline;
        let can_start = |image: &Image| {
            !image.statement(&pipeline.name).is_some_and(|it| it.number == pipeline.number && image.awaits_output(it))
        };
        let image = self.wait_for_image(can_start).await?;
        let Some(savepoint) = image.savepoint_by_number(pipeline.savepoint) else { return Ok(None) };
        let plan = pipeline.plan_of(0).map_err(TaskExit::stopped)?.ok_or(TaskExit::LeadershipLost)?;
        let migration = leat_sql_catalog::migration(&savepoint.pipeline, &plan).map_err(TaskExit::stopped)?;
        let positions = savepoint.parts.iter().filter_map(|(&(stage, partition), part)| {
            let position = StatePosition { last_index: part.entry, next_offset: part.next_offset };
            Some(((Stage::from_disk(u8::try_from(stage).ok()?)?, partition), position))
        });
        let (role, positions) = (self.role.clone(), BTreeMap::from_iter(positions));
        let restore = self.restore_step(move || SavepointRestore::new(role, migration.as_ref(), &positions)).await?;
        let Some(mut restore) = restore else { return Ok(None) };
        while let Some((stage, partition)) = restore.next_task() {
            let state = self.read_state(savepoint, (stage.to_disk().into(), partition)).await?;
            restore = self.restore_step(move || restore.add(state).map(|()| restore)).await?;
            let mut has_more = true;
            while has_more {
                (has_more, restore) = self.restore_step(move || Ok((run_slice(&mut restore)?, restore))).await?;
            }
        }
        let (operator, deferred) =
            self.restore_step(move || restore.finish()).await?.ok_or(TaskExit::LeadershipLost)?;
        // The readers of a migrated pipeline are waiting for its results.
        let pace = if savepoint.coordinator.is_some() { Pace::Recovering } else { Pace::Behind };
        let mut active = self.activate(self.with_spill_store((operator, Vec::new())), pace);
        active.save_snapshot(deferred).await?;
        active.pace = pace;
        Ok(Some(active))
    }

    async fn restore_step<R: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<R, RestoreError> + Send + 'static,
    ) -> Result<R, TaskExit> {
        Ok(self.run_at_pace(Pace::Recovering, work).await.map_err(TaskExit::stopped)??)
    }

    async fn read_state(&self, savepoint: &Savepoint, task: StagePartition) -> Result<StateReader, TaskExit> {
        let attempt = savepoint.parts.get(&task).ok_or(RestoreError::Incomplete)?.attempt;
        let (mut state, mut offset) = (StateReader::new(self.role.pipeline.backend.clone()), 0);
        while !state.is_complete() {
            let _memory = self.reserve(PART_BYTES as u64).await?;
            let parts = savepoints::read(&self.server, savepoint, task, attempt, &mut offset).await;
            if matches!(parts, Err(Error::SavepointIncomplete)) && self.savepoint_ends_at(savepoint, task, offset).await
            {
                return Err(TaskExit::Stopped(format!(
                    "savepoint {} has lost records in a restore, recovery or deletion: drop the pipeline and create it \
                     again without the savepoint",
                    savepoint.name
                )));
            }
            let parts = parts.map_err(|reason| {
                tracing::debug!(
                    savepoint = %savepoint.name, partition = %self.partition.dir_name(), %reason,
                    "could not read a savepoint; trying again"
                );
                TaskExit::LeadershipLost
            })?;
            let work = move || parts.iter().try_for_each(|part| state.push(part)).map(|()| state);
            state = self.run_at_pace(Pace::Recovering, work).await.map_err(TaskExit::stopped)??;
        }
        Ok(state)
    }

    /// Whether the savepoint's topic is confirmed to have no records for a task from `offset` on.
    async fn savepoint_ends_at(&self, savepoint: &Savepoint, task: StagePartition, offset: i64) -> bool {
        let Ok(group) = savepoints::group(&self.server, savepoint, task) else { return false };
        // A new leader may not know yet what is committed, so the read must go to the confirmed one.
        let leader_epoch = || self.server.leader_of(group).map(|report| report.epoch);
        let confirmed_epoch = leader_epoch();
        tables::catch_up(&self.server, group).await.is_ok()
            && matches!(records_from(&self.server, group, offset).await, Ok(None))
            && leader_epoch() == confirmed_epoch
    }

    /// Reports that this stage no longer needs the savepoint, because it has a snapshot. A migration
    /// cannot end without that, so it is retried while the stage runs.
    pub(super) fn release_savepoint(&self) {
        let (pipeline, savepoint) = (self.role.pipeline.number, self.role.pipeline.savepoint);
        let (server, (stage, partition)) = (self.server.clone(), self.stage_partition());
        let is_awaited = move |image: &Image| {
            let restore = (pipeline, (stage, partition));
            image.savepoint_by_number(savepoint).is_some_and(|it| it.pending_restores.contains(&restore))
        };
        let mut fails_once =
            server.image().statement(&self.role.pipeline.name).is_some_and(|it| has_fault(it, "fault:release"));
        tokio::task::spawn_local(async move {
            while is_awaited(&server.image()) {
                let released = Kind::SavepointRestored(SavepointRestored { savepoint, pipeline, stage, partition });
                let committed = if std::mem::take(&mut fails_once) {
                    Err("an injected fault".to_owned())
                } else {
                    server.commit_records(vec![Record::from(released)]).await.map_err(|error| error.to_string())
                };
                let Err(reason) = committed else { return };
                tracing::warn!(pipeline, stage, partition, %reason, "could not release a savepoint; trying again");
                tokio::time::sleep(RELEASE_BACKOFF).await;
            }
        });
    }
}

/// Migrates for one slice. Returns whether more is left.
fn run_slice(restore: &mut SavepointRestore) -> Result<bool, RestoreError> {
    let slice = Slice::start();
    while restore.step()? {
        if slice.is_over() {
            return Ok(true);
        }
    }
    Ok(false)
}
