//! Writes to the output of a pipeline that waits for that, after a migration or a replacement.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use leat_metadata::record::ReasonCode;
use leat_metadata::{ErrorKind, Statement};
use leat_node::append::deliver;
use leat_node::peers::AppendOutcome;
use leat_pipeline::operator::Role;
use leat_protocol::ErrorCode;
use leat_protocol::records::{BatchHeader, Builder, Compression};
use leat_sql_runtime::{Pipelines, pause};
use leat_storage::GroupId;

use crate::Failure;

const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// For how long, and how often, an append is retried.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Writes with a producer id that a partition rejects once it has a result of the successor. So a
/// coordinator that another broker has replaced cannot overwrite a newer row.
pub(super) struct FencedWriter<'a> {
    pipelines: &'a Pipelines,
    successor: &'a Statement,
    /// The next sequence, by partition.
    sequences: BTreeMap<i32, i32>,
}

impl<'a> FencedWriter<'a> {
    pub(super) fn new(pipelines: &'a Pipelines, successor: &'a Statement) -> FencedWriter<'a> {
        FencedWriter { pipelines, successor, sequences: BTreeMap::new() }
    }

    /// Fails unless the successor still waits.
    pub(super) async fn require_pending(&self) -> Result<(), Failure> {
        let server = &self.pipelines.server;
        server.sync_image(METADATA_TIMEOUT).await?;
        let image = server.image();
        let current = image.statement(&self.successor.name).filter(|it| it.number == self.successor.number);
        if !current.is_some_and(|it| image.awaits_output(it)) {
            return Err(Failure::new(ErrorKind::Conflict, "another broker has prepared the output"));
        }
        Ok(())
    }

    /// A write that is fenced although it is still pending can never succeed: the metadata was rolled back.
    async fn fail_as_fenced(&self) -> Result<(), Failure> {
        self.require_pending().await?;
        let reason = "after a restore or recovery, its output has partitions from before and after its migration: \
                      recreate it with CREATE OR REPLACE ... START FROM EARLIEST";
        pause(self.pipelines, self.successor.number, ReasonCode::MigrationFenced.into(), reason).await;
        Err(Failure::new(ErrorKind::Conflict, reason))
    }

    /// Appends a batch at least once.
    pub(super) async fn append(&mut self, group: GroupId, fill: impl Fn(&mut Builder)) -> Result<(), Failure> {
        let sequence = self.sequences.entry(group.partition).or_default();
        let deadline = Instant::now() + APPEND_TIMEOUT;
        loop {
            let mut builder = Builder::new(Compression::None, None);
            fill(&mut builder);
            if builder.is_empty() {
                return Ok(());
            }
            builder.set_producer(Role::migration_producer_id(self.successor.number), 0, *sequence);
            let batch = builder.finish()?;
            let header = BatchHeader::parse(&batch)?;
            let failure: Failure =
                match deliver(&self.pipelines.server, group, BytesMut::from(&batch[..]), header).await {
                    AppendOutcome::Committed => {
                        *sequence = header.base_sequence.wrapping_add(header.records_count) & i32::MAX;
                        return Ok(());
                    }
                    AppendOutcome::ExpectsSequence(next) => {
                        *sequence = next.cast_signed();
                        Failure::new(ErrorKind::Retriable, "another broker is preparing the output")
                    }
                    AppendOutcome::Failed(error) if error.code == ErrorCode::INVALID_PRODUCER_EPOCH => {
                        return self.fail_as_fenced().await;
                    }
                    AppendOutcome::Failed(error) => error.into(),
                };
            if Instant::now() >= deadline {
                return Err(failure);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}
