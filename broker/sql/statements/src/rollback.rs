//! Returns a table to what it was at a savepoint, before a pipeline starts from there. That pipeline writes
//! only what changes from its own point of view, so it would not correct every later result of its predecessors.

use std::sync::Arc;

use bytes::Bytes;
use leat_formats::read_records;
use leat_metadata::record::OutputSequences;
use leat_metadata::{
    ATOMIC_REPLACEMENT_LEVEL, ErrorKind, Image, Savepoint, Statement, Topic, pipeline_of_producer, task_of_producer,
};
use leat_operators::stage::StageError;
use leat_plan::{PhysicalPlan, Stage};
use leat_planner::notice::{Code, Notice};
use leat_planner::optimize;
use leat_protocol::records::{BatchHeader, Builder, Record};
use leat_sql_runtime::scheduler::Priority;
use leat_sql_runtime::{Pipelines, clean_end, records_from, tables};
use leat_state::{Group, Store};

use super::fenced_writer::FencedWriter;
use super::{Failure, migration, topic_rows};

/// Whether a pipeline that starts from a savepoint updates rows that the savepoint's pipeline has written.
pub(super) fn is_needed(image: &Image, savepoint: &Savepoint, plan: &PhysicalPlan) -> bool {
    let output = savepoint.pipeline.topics.as_ref().and_then(|topics| image.topic_by_id(topics.output));
    output.is_some_and(|topic| *topic.name == plan.output().topic)
        && plan.graph().is_some_and(|it| migration::updates_rows(it) || it.changing().last() == Some(&true))
}

/// Whether the savepoint tells which records of the topic follow it, and no other pipeline writes there.
pub(super) fn is_possible(image: &Image, savepoint: &Savepoint, topic: &Topic) -> bool {
    let merges = savepoint.parts.keys().filter(|(stage, _)| *stage == u32::from(Stage::Merge.to_disk())).count();
    let saved = optimize::decode(&savepoint.pipeline.plan).ok().filter(|_| !savepoint.pipeline.plan.is_empty());
    // A change event is no value that could be written again.
    let saved = saved.filter(|graph| graph.sink().is_some_and(|sink| sink.output.schemas.envelope.is_none()));
    // With more partitions, the earlier value of a key could be in another one.
    let partitions = saved.map(|graph| PhysicalPlan::from(graph).output_partitions(merges));
    image.level() >= ATOMIC_REPLACEMENT_LEVEL
        && partitions.is_some_and(|count| count.is_none_or(|count| count == topic.partition_count()))
        && savepoint.parts.values().all(|part| part.output.is_some())
        && image.pipeline_writing_to(topic.id).is_none()
}

/// For a rollback that is needed, but impossible or incomplete.
pub(super) fn warning(topic: &str) -> Notice {
    let message = format!(
        "topic {topic} cannot be returned to the savepoint, so a later result stays until the pipeline changes its key. To \
         rule that out, choose a new topic, or START FROM EARLIEST."
    );
    Notice::warning(Code::ExistingData, message)
}

/// What becomes of a key.
const STAYS: u8 = 0;
const RESTORED: u8 = 1;
const DELETED: u8 = 2;

/// Finds the records that restore one partition, in two passes.
struct ChangedKeys {
    image: Arc<Image>,
    savepoint: Arc<Savepoint>,
    successor: u64,
    partition: i32,
    /// For each key, what becomes of it, and the offset of its value at the savepoint, or else of its first record.
    keys: Store,
    /// Before this offset, compaction may have removed the value that a record has replaced.
    clean_end: i64,
    is_complete: bool,
}

impl ChangedKeys {
    /// Whether a record is a result that follows the savepoint.
    fn follows_savepoint(&self, header: &BatchHeader, offset: i64) -> bool {
        let saved = self.savepoint.pipeline.number;
        match (pipeline_of_producer(header.producer_id), task_of_producer(header.producer_id)) {
            (Some(writer), _) if writer > self.savepoint.number => {
                writer == self.successor || self.image.has_ended(writer, "")
            }
            (Some(writer), Some(task)) if writer == saved => {
                let sequences = self.savepoint.parts.get(&task).and_then(|part| part.output.as_ref());
                let next = sequences
                    .and_then(|OutputSequences { next }| next.get(&self.partition))
                    .map_or(0, |it| i64::from(*it));
                // Sequence numbers have 31 bits, and wrap.
                (i64::from(header.base_sequence) + offset - header.base_offset - next).rem_euclid(1 << 31) < 1 << 30
            }
            _ => false,
        }
    }

    /// Only the second pass returns records.
    fn read(&mut self, batch: &Bytes, is_first_pass: bool) -> Result<Vec<Record>, Failure> {
        let (header, mut writes, mut entry) = (BatchHeader::parse(batch)?, Vec::new(), Vec::new());
        for record in read_records(batch)? {
            let record = record?;
            let Some(key) = record.key.as_deref() else { continue };
            let (group, offset) = (Group { table: 0, key }, record.offset.to_be_bytes());
            let is_known = self.keys.get(group, &[], &mut entry).map_err(StageError::from)?;
            let known = entry.split_first().filter(|_| is_known);
            if is_first_pass {
                let (fate, offset) = match (self.follows_savepoint(&header, record.offset), known) {
                    (false, _) => (STAYS, &offset[..]),
                    (true, Some((&STAYS, offset))) => (RESTORED, offset),
                    (true, Some(_)) => continue,
                    (true, None) => (DELETED, &offset[..]),
                };
                self.keys.put(group, &[], &[&[fate], offset].concat()).map_err(StageError::from)?;
                continue;
            }
            match known.filter(|(_, at)| **at == offset) {
                Some((&RESTORED, _)) => writes.push(record),
                Some((&DELETED, _)) if record.offset < self.clean_end => self.is_complete = false,
                Some((&DELETED, _)) => writes.push(Record { value: None, headers: Vec::new(), ..record }),
                _ => {}
            }
        }
        if self.keys.needs_maintenance() {
            self.keys.maintain().map_err(StageError::from)?;
        }
        Ok(writes)
    }
}

/// Writes the earlier value of each key that has changed since the savepoint of `successor`. Returns false if
/// compaction may have removed some. Those keys stay as they are.
pub(super) async fn run(pipelines: &Pipelines, successor: &Statement, topic: &Topic) -> Result<bool, Failure> {
    let (server, image, account) = (&pipelines.server, pipelines.server.image(), pipelines.memory.query());
    let Some(savepoint) = image.savepoint_by_number(successor.savepoint) else { return Ok(false) };
    let (mut writer, mut is_complete) = (FencedWriter::new(pipelines, successor), true);
    for group in topic_rows::partitions(topic) {
        let mut keys = ChangedKeys {
            image: image.clone(),
            savepoint: savepoint.clone(),
            successor: successor.number,
            partition: group.partition,
            keys: Store::new(pipelines.backend.clone()),
            clean_end: 0,
            is_complete: true,
        };
        let (end_offset, _) = tables::catch_up(server, group).await?;
        for is_first_pass in [true, false] {
            let mut offset = 0;
            while offset < end_offset {
                let Some((batches, next_offset)) = records_from(server, group, offset).await? else { break };
                for batch in batches {
                    let work = move || keys.read(&batch, is_first_pass).map(|writes| (writes, keys));
                    let read = pipelines.scheduler.run(&account, Priority::Normal, work).await;
                    let writes;
                    (writes, keys) =
                        read.map_err(|reason| Failure::new(ErrorKind::Retriable, reason.to_string()))??;
                    let fill = |batch: &mut Builder| {
                        writes.iter().for_each(|it| {
                            batch.push(it.timestamp, it.key.as_deref(), it.value.as_deref(), &it.headers)
                        });
                    };
                    if !writes.is_empty() {
                        writer.require_pending().await?;
                        writer.append(group, fill).await?;
                    }
                }
                offset = next_offset;
            }
            keys.clean_end = clean_end(server, group).await?;
        }
        is_complete &= keys.is_complete;
    }
    Ok(is_complete)
}
