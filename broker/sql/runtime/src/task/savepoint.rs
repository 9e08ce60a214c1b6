//! Saves a stage's part of a savepoint when the barrier arrives, and restores it when a pipeline
//! starts from the savepoint.

use leat_pipeline::operator::{AlignmentAbort, Control, Operator, StatePosition, StateReader, StateWriter};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_metadata::record::{SavepointRestored, SavepointSaved};
use leat_metadata::{ApiError, Image, Kind, Record, Savepoint, StagePartition};
use leat_pipeline::plan::JOINED_SUFFIX;
use leat_protocol::Uuid;

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::savepoints;

/// How often to check that this node is still the leader.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often an exchange stage checks that the savepoint whose barriers it waits for still exists,
/// and for how long it waits at most. Earlier stages may take minutes to save a large state.
const ALIGNMENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const ALIGNMENT_TIMEOUT: Duration = Duration::from_secs(600);

/// An exchange stage's wait for the barriers of a savepoint. It holds back the records that follow
/// the barriers which have arrived.
#[derive(Debug, Clone, Copy)]
pub(super) struct Alignment {
    savepoint: u64,
    started_at: Instant,
    is_aborted: bool,
}

impl ActiveTask<'_> {
    /// Commits the end of an alignment whose savepoint is gone, or that has taken too long.
    pub(super) async fn abort_stale_alignment(&mut self) -> Result<(), TaskExit> {
        self.alignment = self.operator.aligning_savepoint().map(|savepoint| {
            let known = self.alignment.filter(|alignment| alignment.savepoint == savepoint);
            known.unwrap_or_else(|| Alignment { savepoint, started_at: Instant::now(), is_aborted: false })
        });
        let Some(alignment) = self.alignment.as_mut().filter(|alignment| !alignment.is_aborted) else { return Ok(()) };
        let (task, image, savepoint) = (self.task, self.task.server.image(), alignment.savepoint);
        let is_dropped = image.is_number_assigned(savepoint) && image.savepoint_by_number(savepoint).is_none();
        if !is_dropped && alignment.started_at.elapsed() < ALIGNMENT_TIMEOUT {
            return Ok(());
        }
        alignment.is_aborted = true;
        let (pipeline, partition) = (&task.role.pipeline, task.partition.dir_name());
        tracing::info!(pipeline = pipeline.name, %partition, is_dropped, "stopped waiting for the barriers of a savepoint");
        task.commit(&Control::AlignmentAbort(AlignmentAbort { pipeline: pipeline.number, savepoint })).await
    }

    /// How long an idle task may wait before it checks its alignment.
    pub(super) fn alignment_delay(&self) -> Option<Duration> {
        self.operator.aligning_savepoint().map(|_| ALIGNMENT_CHECK_INTERVAL)
    }

    /// Starts to save this stage's part of a savepoint, while the stage continues.
    pub(super) async fn save_savepoint_part(
        &mut self,
        savepoint_number: u64,
        leader_epoch: i32,
    ) -> Result<(), TaskExit> {
        let (task, server) = (self.task, &self.task.server);
        // The barrier may arrive before the savepoint appears in this node's metadata.
        let mut metadata_changes = server.applied();
        while !server.image().is_number_assigned(savepoint_number) {
            let _ = tokio::time::timeout(LEADERSHIP_CHECK_INTERVAL, metadata_changes.changed()).await;
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
        }
        let image = server.image();
        let stage_key = task.stage_partition();
        let pending =
            task.savepoint_of(&image, savepoint_number).filter(|savepoint| !savepoint.parts.contains_key(&stage_key));
        let Some(savepoint) = pending else {
            self.operator.skip_savepoint();
            return Ok(());
        };
        // The next stages need the barriers while this one saves its state.
        self.channels.values().for_each(|channel| channel.set_linger(false));
        let (pace, start) =
            (self.work_pace(), move |operator: &mut Operator| operator.start_savepoint(savepoint_number));
        let started = task.work(&mut self.operator, pace, start).await.flatten()?;
        let Some((position, writer)) = started else { return Ok(()) };
        let (task, savepoint) = (task.clone(), savepoint.clone());
        self.exports.push(async move { task.export_savepoint_part(&savepoint, position, writer).await });
        Ok(())
    }
}

impl Task {
    /// If the part cannot be written, the savepoint is not completed, but the pipeline continues.
    async fn export_savepoint_part(
        &self,
        savepoint: &Savepoint,
        StatePosition { last_index, next_offset }: StatePosition,
        writer: StateWriter,
    ) -> Result<(), TaskExit> {
        let attempt = Uuid::new_v4().as_u64_pair().0;
        let saved = match self.write_state(savepoint, attempt, writer).await? {
            Ok(()) => {
                let (stage, partition) = self.stage_partition();
                let saved = SavepointSaved {
                    savepoint: savepoint.number,
                    stage,
                    partition,
                    entry: last_index,
                    next_offset,
                    attempt,
                };
                let committed = self.server.commit_records(vec![Record::from(Kind::SavepointSaved(saved))]).await;
                committed.map(drop).map_err(crate::Error::Api)
            }
            Err(reason) => Err(reason),
        };
        if let Err(reason) = saved {
            tracing::warn!(
                savepoint = %savepoint.name, partition = %self.partition.dir_name(), %reason,
                "could not save a part of a savepoint"
            );
        }
        Ok(())
    }

    /// Writes the state to the savepoint's topic. The inner error concerns only the savepoint.
    async fn write_state(
        &self,
        savepoint: &Savepoint,
        attempt: u64,
        mut writer: StateWriter,
    ) -> Result<Result<(), crate::Error>, TaskExit> {
        loop {
            let work = move || writer.next_part().map(|part| (part, writer));
            let part;
            (part, writer) = self.run_at_pace(Pace::CaughtUp, work).await.map_err(TaskExit::stopped)??;
            let written = savepoints::write(&self.server, savepoint, self.stage_partition(), attempt, &part).await;
            if written.is_err() || part.is_last() {
                return Ok(written);
            }
        }
    }

    /// The savepoint whose barrier has arrived. A pipeline that groups the results of a join
    /// receives the barrier of the join's savepoint.
    fn savepoint_of<'a>(&self, image: &'a Image, number: u64) -> Option<&'a Arc<Savepoint>> {
        let savepoint = image.savepoint_by_number(number)?;
        if savepoint.pipeline.number == self.role.pipeline.number {
            return Some(savepoint);
        }
        image.savepoint(savepoint.name.strip_suffix(JOINED_SUFFIX)?)
    }

    pub(super) fn stage_partition(&self) -> StagePartition {
        (self.role.stage.to_disk().into(), self.role.partition)
    }

    /// Restores the stage's state from the pipeline's savepoint, and saves it to this log as the
    /// first snapshot. `None` if the pipeline does not start from a savepoint.
    pub(super) async fn restore_savepoint(&self) -> Result<Option<ActiveTask<'_>>, TaskExit> {
        let image = self.server.image();
        let Some(savepoint) = image.savepoint_by_number(self.role.pipeline.savepoint) else { return Ok(None) };
        let Some(part) = savepoint.parts.get(&self.stage_partition()) else { return Ok(None) };
        let state = self.read_state(savepoint, part.attempt).await?;
        let (role, position) =
            (self.role.clone(), StatePosition { last_index: part.entry, next_offset: part.next_offset });
        let restored =
            self.run_at_pace(Pace::Recovering, move || Operator::from_savepoint(role, position, state)).await;
        let (operator, deferred) = restored.map_err(TaskExit::stopped)??.ok_or(TaskExit::LeadershipLost)?;
        let mut active = self.activate(self.with_spill_store((operator, Vec::new())), Pace::Behind);
        active.save_snapshot(deferred).await?;
        Ok(Some(active))
    }

    async fn read_state(&self, savepoint: &Savepoint, attempt: u64) -> Result<StateReader, TaskExit> {
        let (mut state, mut offset) = (StateReader::new(self.role.pipeline.backend.clone()), 0);
        while !state.is_complete() {
            let parts = savepoints::read(&self.server, savepoint, self.stage_partition(), attempt, &mut offset).await;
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

    /// Reports that this stage no longer needs the savepoint, because it has a snapshot.
    pub(super) async fn release_savepoint(&self) {
        let (pipeline, savepoint) = (self.role.pipeline.number, self.role.pipeline.savepoint);
        let (stage, partition) = self.stage_partition();
        let image = self.server.image();
        let is_awaited = |restore_key: &(u64, StagePartition)| {
            image.savepoint_by_number(savepoint).is_some_and(|it| it.pending_restores.contains(restore_key))
        };
        if is_awaited(&(pipeline, (stage, partition))) {
            let released = Kind::SavepointRestored(SavepointRestored { savepoint, pipeline, stage, partition });
            if let Err(ApiError { message: reason, .. }) =
                self.server.commit_records(vec![Record::from(released)]).await
            {
                tracing::warn!(
                    partition = %self.partition.dir_name(), %reason,
                    "could not release a savepoint; trying again at the next start"
                );
            }
        }
    }
}
