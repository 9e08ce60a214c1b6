//! Moves the rows of a table that has gained partitions, while its pipeline waits.
//!
//! A row is copied to the partition of its key and then deleted from the old one, so an interrupted
//! move can be repeated. The tombstone has the timestamp 0, so that it loses against every record of
//! the new partition. The final result of a window never changes, and stays.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_formats::schema::Schemas;
use leat_formats::{Decoder, RecordInput, read_records};
use leat_metadata::ErrorKind;
use leat_operators::stage::{FINAL_HEADER, StageError};
use leat_planner::compile::Definition;
use leat_protocol::partitioner;
use leat_protocol::records::{Builder, Record};
use leat_rows::codec::put_value;
use leat_sql_runtime::scheduler::Priority;
use leat_sql_runtime::{CatalogEntry, Pipelines, records_from, tables};
use leat_state::{Group, Store};
use leat_storage::GroupId;

use super::rescale::{hashed_key_fields, updates_rows};
use crate::fenced_writer::FencedWriter;
use crate::{Failure, placement, topics};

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
    let mut writer = FencedWriter::new(pipelines, &pipeline.statement);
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
                    write(&mut writer, group, &moves).await?;
                }
                offset = next_offset;
            }
        }
    }
    Ok(())
}

async fn write(writer: &mut FencedWriter<'_>, from: GroupId, moves: &Moves) -> Result<(), Failure> {
    if moves.is_empty() {
        return Ok(());
    }
    writer.require_pending().await?;
    for (&partition, records) in moves {
        let copies = |batch: &mut Builder| {
            for row in records.iter().filter(|record| record.value.is_some()) {
                batch.push(row.timestamp, row.key.as_deref(), row.value.as_deref(), &row.headers);
            }
        };
        writer.append(GroupId { partition, ..from }, copies).await?;
    }
    let tombstones = |batch: &mut Builder| {
        moves.values().flatten().for_each(|record| batch.push(0, record.key.as_deref(), None, &[]));
    };
    writer.append(from, tombstones).await
}
