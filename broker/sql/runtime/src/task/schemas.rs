//! Tells an operator that is paused at a record with a new schema id which schemas that record sees.
//!
//! The leader commits its decision to the log before it acts on it, and every replica and every
//! replay acts on the first decision that covers the record. One decision covers all records that
//! the partition has by then.

use std::time::Duration;

use leat_formats::schema::VisibleSchemas;
use leat_pipeline::operator::{Control, SchemaDecision};

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::{latest_schema_sequence, log};

/// How often to check whether this broker has received a decision, or the schemas of one.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The wait before the metadata leader is asked again.
const SYNC_BACKOFF: Duration = Duration::from_millis(500);

impl Task {
    /// The decision for the record at `offset`, which is in the entry before `next_index`.
    pub(super) async fn find_schema_decision(
        &self,
        next_index: u64,
        offset: i64,
    ) -> Result<Option<VisibleSchemas>, TaskExit> {
        let (partition, pipeline) = (self.partition.clone(), self.role.pipeline.number);
        let find = move || log::first_schema_decision(&partition, pipeline, next_index.saturating_sub(1), offset);
        self.read_log(Pace::Recovering, find).await
    }
}

impl ActiveTask<'_> {
    /// Lets the operator continue if it awaits schemas.
    pub(super) async fn provide_schemas(&mut self, leader_epoch: i32) -> Result<(), TaskExit> {
        let Some(offset) = self.operator.awaiting_offset() else { return Ok(()) };
        let mut has_decided = false;
        let visible = loop {
            match self.task.find_schema_decision(self.operator.next_index(), offset).await? {
                Some(visible) => break visible,
                None if has_decided => self.sleep_as_leader(POLL_INTERVAL, leader_epoch).await?,
                None => {
                    // In this order: a record's schema was registered before the record was produced.
                    let end_offset = self.task.partition.high_watermark().max(offset + 1);
                    let visible = self.latest_schemas(end_offset, leader_epoch).await?;
                    let pipeline = self.task.role.pipeline.number;
                    self.task.commit(&Control::Schemas(SchemaDecision { pipeline, visible })).await?;
                    has_decided = true;
                }
            }
        };
        self.wait_for_schemas(visible, leader_epoch).await
    }

    /// Decides the schemas of the compacted records before `end_offset`. That needs no entry, because
    /// their results are sent only after a snapshot.
    pub(super) async fn provide_compacted_schemas(
        &mut self,
        end_offset: i64,
        leader_epoch: i32,
    ) -> Result<(), TaskExit> {
        let source = self.task.role.pipeline.source(self.task.role.stage);
        let is_framed = source.is_some_and(|source| source.key_format.is_framed() || source.value_format.is_framed());
        if !is_framed || self.operator.next_offset() >= end_offset {
            return Ok(());
        }
        let visible = self.latest_schemas(end_offset, leader_epoch).await?;
        self.wait_for_schemas(visible, leader_epoch).await
    }

    async fn latest_schemas(&mut self, end_offset: i64, leader_epoch: i32) -> Result<VisibleSchemas, TaskExit> {
        loop {
            match latest_schema_sequence(&self.task.server).await {
                Ok(sequence_max) => return Ok(VisibleSchemas { sequence_max, end_offset }),
                Err(reason) => {
                    let (pipeline, partition) = (&self.task.role.pipeline.name, self.task.partition.dir_name());
                    tracing::warn!(pipeline, %partition, %reason, "a pipeline waits for the metadata to look up a schema");
                    self.sleep_as_leader(SYNC_BACKOFF, leader_epoch).await?;
                }
            }
        }
    }

    async fn wait_for_schemas(&mut self, visible: VisibleSchemas, leader_epoch: i32) -> Result<(), TaskExit> {
        while !self.operator.set_visible_schemas(visible) {
            self.sleep_as_leader(POLL_INTERVAL, leader_epoch).await?;
        }
        Ok(())
    }

    async fn sleep_as_leader(&self, duration: Duration, leader_epoch: i32) -> Result<(), TaskExit> {
        tokio::time::sleep(duration).await;
        if self.has_lost_leadership(leader_epoch) { Err(TaskExit::LeadershipLost) } else { Ok(()) }
    }
}
