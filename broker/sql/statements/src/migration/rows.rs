//! Moves the rows of a table that has gained partitions, while its pipeline waits.
//!
//! A row is copied to the partition of its key and then deleted from the old one, so an interrupted
//! move can be repeated. The tombstone has the timestamp 0, so that it loses against every record of
//! the new partition. The final result of a window never changes, and stays.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use leat_formats::schema::Schemas;
use leat_formats::{Decoder, RecordInput, read_records};
use leat_metadata::record::ReasonCode;
use leat_metadata::{ErrorKind, OUTPUT_RESTORE, Statement};
use leat_node::append::deliver;
use leat_node::peers::AppendOutcome;
use leat_operators::stage::{FINAL_HEADER, StageError};
use leat_pipeline::operator::Role;
use leat_planner::compile::Definition;
use leat_protocol::records::{BatchHeader, Builder, Compression, Record};
use leat_protocol::{ErrorCode, partitioner};
use leat_rows::codec::put_value;
use leat_sql_runtime::scheduler::Priority;
use leat_sql_runtime::{CatalogEntry, Pipelines, pause, records_from, tables};
use leat_state::{Group, Store};
use leat_storage::GroupId;

use super::rescale::{hashed_key_fields, updates_rows};
use crate::{Failure, placement, topics};

const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// For how long, and how often, an append is retried.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Records, by the partition that they are written to.
type Moves = BTreeMap<i32, Vec<Record>>;

/// Finds the records of one partition whose keys belong in another, in two passes.
struct MisplacedRows {
    table: Definition,
    decoder: Decoder,
    hashed_fields: Option<Vec<usize>>,
    partition: i32,
    partition_count: usize,
    /// The offset of the latest record of each such key.
    latest: Store,
}

impl MisplacedRows {
    fn home_partition(&mut self, key: &[u8]) -> Option<i32> {
        let input = RecordInput { key: Some(key), value: None, headers: &[], timestamp: 0, partition: 0, offset: 0 };
        let Some(fields) = &self.hashed_fields else {
            return placement::home_partition(&self.table, &mut self.decoder, &input, self.partition_count);
        };
        let (mut row, mut group) = (Vec::new(), Vec::new());
        self.decoder.decode_without_value(&input, &mut row).ok()?;
        for &field in fields {
            put_value(&mut group, row.get(field)?);
        }
        i32::try_from(partitioner::for_key(&group, self.partition_count)).ok()
    }

    /// The first pass only notes the offsets.
    fn read(&mut self, batch: &Bytes, is_first_pass: bool) -> Result<Moves, Failure> {
        let (partition, mut moves, mut latest) = (self.partition, Moves::new(), Vec::new());
        for record in read_records(batch)? {
            let record = record?;
            let Some(key) = record.key.as_deref() else { continue };
            let Some(home) = self.home_partition(key).filter(|home| *home != partition) else { continue };
            let (group, offset) = (Group { table: 0, key }, record.offset.to_be_bytes());
            let stays = match record.value {
                Some(_) => record.headers.iter().any(|header| &*header.key == FINAL_HEADER),
                None => record.timestamp == 0,
            };
            if is_first_pass {
                self.latest.put(group, &[], &offset).map_err(StageError::from)?;
            } else if !stays && self.latest.get(group, &[], &mut latest).map_err(StageError::from)? && latest == offset
            {
                moves.entry(home).or_default().push(record);
            }
        }
        if self.latest.needs_maintenance() {
            self.latest.maintain().map_err(StageError::from)?;
        }
        Ok(moves)
    }
}

pub(super) async fn move_all(pipelines: &Pipelines, pipeline: &CatalogEntry) -> Result<(), Failure> {
    let compiled = pipeline.plan.as_ref().zip(pipeline.definition());
    let (plan, table) = compiled.ok_or_else(|| Failure::new(ErrorKind::Internal, "the statement does not compile"))?;
    let Some(graph) = plan.graph().filter(|graph| updates_rows(graph)) else { return Ok(()) };
    let (server, image, account) = (&pipelines.server, pipelines.server.image(), pipelines.memory.query());
    let topic = topics::require(&image, &plan.output().topic)?;
    let mut writer = Writer { pipelines, successor: &pipeline.statement, sequences: BTreeMap::new() };
    // New partitions come first, so that they have leaders before anything is written to them.
    for partition in (0..topic.partition_count()).rev() {
        let (group, latest) = (GroupId { topic_id: topic.id, partition }, Store::new(pipelines.backend.clone()));
        let decoder = Decoder::new(&placement::key_source(table, plan.source()), &Schemas::default())?;
        let mut rows = MisplacedRows {
            table: table.clone(),
            decoder,
            hashed_fields: hashed_key_fields(graph),
            partition,
            partition_count: topic.partitions.len(),
            latest,
        };
        let (end_offset, _) = tables::catch_up(server, group).await?;
        for is_first_pass in [true, false] {
            let mut offset = 0;
            while offset < end_offset {
                let read = records_from(server, group, offset).await?;
                let (batches, next_offset) =
                    read.ok_or_else(|| Failure::new(ErrorKind::Retriable, "a leader is behind"))?;
                for batch in batches {
                    let work = move || rows.read(&batch, is_first_pass).map(|moves| (moves, rows));
                    let read = pipelines.scheduler.run(&account, Priority::Normal, work).await;
                    let moves;
                    (moves, rows) = read.map_err(|reason| Failure::new(ErrorKind::Retriable, reason.to_string()))??;
                    writer.write(group, &moves).await?;
                }
                offset = next_offset;
            }
        }
    }
    Ok(())
}

/// Writes with a producer id that a partition rejects once it has a result of the successor. So a
/// coordinator that another broker has replaced cannot overwrite a newer row.
struct Writer<'a> {
    pipelines: &'a Pipelines,
    successor: &'a Statement,
    /// The next sequence, by partition.
    sequences: BTreeMap<i32, i32>,
}

impl Writer<'_> {
    async fn write(&mut self, from: GroupId, moves: &Moves) -> Result<(), Failure> {
        if moves.is_empty() {
            return Ok(());
        }
        self.require_pending().await?;
        for (&partition, records) in moves {
            let copies = |batch: &mut Builder| {
                for row in records.iter().filter(|record| record.value.is_some()) {
                    batch.push(row.timestamp, row.key.as_deref(), row.value.as_deref(), &row.headers);
                }
            };
            self.append(GroupId { partition, ..from }, copies).await?;
        }
        let tombstones = |batch: &mut Builder| {
            moves.values().flatten().for_each(|record| batch.push(0, record.key.as_deref(), None, &[]));
        };
        self.append(from, tombstones).await
    }

    async fn require_pending(&self) -> Result<(), Failure> {
        let server = &self.pipelines.server;
        server.sync_image(METADATA_TIMEOUT).await?;
        let savepoint = server.image().savepoint_by_number(self.successor.savepoint).cloned();
        if !savepoint.is_some_and(|it| it.pending_restores.contains(&(self.successor.number, OUTPUT_RESTORE))) {
            return Err(Failure::new(ErrorKind::Conflict, "another broker has moved the rows"));
        }
        Ok(())
    }

    /// A move that is fenced although it is still pending can never succeed: the metadata was rolled back.
    async fn fail_as_fenced(&self) -> Result<(), Failure> {
        self.require_pending().await?;
        let reason = "after a restore or recovery, its output has partitions from before and after its migration: \
                      recreate it with CREATE OR REPLACE ... START FROM EARLIEST";
        pause(self.pipelines, self.successor.number, ReasonCode::MigrationFenced.into(), reason).await;
        Err(Failure::new(ErrorKind::Conflict, reason))
    }

    /// Appends a batch at least once.
    async fn append(&mut self, group: GroupId, fill: impl Fn(&mut Builder)) -> Result<(), Failure> {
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
                        Failure::new(ErrorKind::Retriable, "another broker is moving the rows")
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
