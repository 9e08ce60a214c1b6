//! Saves a stage's part of a savepoint when the barrier arrives. At the savepoint of a migration, the
//! stage also stops.

use leat_pipeline::operator::{AlignmentAbort, Control, Operator, StatePosition, StateWriter};
use leat_plan::JOINED_SUFFIX;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_metadata::record::{OutputSequences, SavepointSaved};
use leat_metadata::{ATOMIC_REPLACEMENT_LEVEL, Image, Kind, Record, Savepoint, StagePartition};
use leat_protocol::Uuid;

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::savepoints;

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

    /// Handles the barrier of a savepoint.
    pub(super) async fn reach_savepoint(&mut self, number: u64) -> Result<(), TaskExit> {
        let (task, pipeline) = (self.task, self.task.role.pipeline.number);
        // The barrier may arrive before the savepoint appears in this node's metadata.
        let image = task.wait_for_image(|image| image.is_number_assigned(number)).await?;
        let passes = |image: &Image| {
            task.may_continue(image) || image.stop_savepoint(pipeline).is_some_and(|it| it.number != number)
        };
        // The successor cannot send these results again, and the table of a lookup gets its barrier after them.
        if !passes(&image) || task.lookup_tables.is_some() {
            self.channels.values().for_each(|channel| channel.set_linger(false));
            for channel in self.channels.values() {
                channel.wait_until_acked(channel.end_sequence()).await;
            }
        }
        self.save_savepoint_part(&image, number).await?;
        task.wait_for_image(passes).await.map(drop)
    }

    /// Starts to save this stage's part of a savepoint, while the stage continues.
    async fn save_savepoint_part(&mut self, image: &Image, savepoint_number: u64) -> Result<(), TaskExit> {
        let task = self.task;
        let stage_key = task.stage_partition();
        let pending =
            task.savepoint_of(image, savepoint_number).filter(|savepoint| !savepoint.parts.contains_key(&stage_key));
        let Some(savepoint) = pending else {
            self.operator.skip_savepoint();
            return Ok(());
        };
        // The next stages need the barriers while this one saves its state.
        self.channels.values().for_each(|channel| channel.set_linger(false));
        let output = OutputSequences { next: self.operator.output_sequences() };
        let output = (image.level() >= ATOMIC_REPLACEMENT_LEVEL).then_some(output);
        let (pace, start) =
            (self.work_pace(), move |operator: &mut Operator| operator.start_savepoint(savepoint_number));
        let started = task.work(&mut self.operator, pace, start).await.flatten()?;
        let Some((position, writer)) = started else { return Ok(()) };
        let (task, savepoint) = (task.clone(), savepoint.clone());
        self.exports.push(async move { task.export_savepoint_part(&savepoint, position, output, writer).await });
        Ok(())
    }
}

impl Task {
    /// If the part cannot be written, the savepoint is not completed, but the pipeline continues.
    async fn export_savepoint_part(
        &self,
        savepoint: &Savepoint,
        StatePosition { last_index, next_offset }: StatePosition,
        output: Option<OutputSequences>,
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
                    output,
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
            if let Ok(group) = savepoints::group(&self.server, savepoint, self.stage_partition()) {
                self.wait_for_disk(group, part.bytes.len()).await;
            }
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

    /// Whether a standby may have passed a barrier at which the leader has to stop.
    pub(super) fn may_be_past_stop(&self, standby: &Operator) -> bool {
        let image = self.server.image();
        !image.is_number_assigned(standby.last_savepoint()) || !self.may_continue(&image)
    }

    /// False while the pipeline is being migrated, and once it has a successor.
    fn may_continue(&self, image: &Image) -> bool {
        let pipeline = &self.role.pipeline;
        image.statement(&pipeline.name).is_some_and(|statement| statement.number == pipeline.number)
            && image.stop_savepoint(pipeline.number).is_none()
    }

    pub(super) async fn wait_for_image(&self, is_done: impl Fn(&Image) -> bool) -> Result<Arc<Image>, TaskExit> {
        let mut metadata_changes = self.server.applied();
        loop {
            let image = self.server.image();
            if is_done(&image) {
                return Ok(image);
            }
            metadata_changes.changed().await.map_err(|_| TaskExit::LeadershipLost)?;
        }
    }
}
