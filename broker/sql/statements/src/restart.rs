//! `CREATE OR REPLACE ... START FROM`: the rows that the replaced pipeline has left in its table.

use leat_config::topic::TopicConfig;
use leat_metadata::{ErrorKind, INTEGRITY_LEVEL};
use leat_node::server::Server;
use leat_plan::{PhysicalPlan, StartPosition, TombstonePolicy};
use leat_planner::compile::NewRecord;
use leat_protocol::records::BatchHeader;
use leat_sql_runtime::query::{KeyRange, TableScan};
use leat_sql_runtime::{CatalogEntry, Pipelines, records_from, tables};
use leat_storage::GroupId;

use super::create::CreateAs;
use super::topics::require;
use super::{Failure, progress, values};

/// The maximum number of tombstones in one batch.
const TOMBSTONES_PER_BATCH: usize = 1_000;

/// Whether the rows of `old` are to be deleted: no new row could overwrite them, or the new pipeline
/// computes every row that belongs in the table. Any others may be the only copy of old results.
pub(super) async fn replaces_all_rows(
    pipelines: &Pipelines,
    old: &CatalogEntry,
    new: &CreateAs,
) -> Result<bool, Failure> {
    let (server, image, output) = (&pipelines.server, pipelines.server.image(), new.plan.output());
    let old_output = old.plan.as_ref().map(PhysicalPlan::output).filter(|it| it.is_table && it.topic == output.topic);
    let Some((old_output, topic)) = old_output.zip(image.topic(&output.topic)) else { return Ok(false) };
    let is_sole_writer = progress::writers(&pipelines.catalog(&image), topic.id).count() == 1;
    let is_same_view =
        new.definition.is_materialized_view && old.definition().is_some_and(|it| it.is_materialized_view);
    Ok(is_same_view
        || old_output.key_encoding() != output.key_encoding()
        || (image.level() >= INTEGRITY_LEVEL
            && is_sole_writer
            && reads_all_history(server, new.upstream_join.as_ref().unwrap_or(&new.plan)).await?))
}

/// Checks that the topic of a materialized view will have only its rows.
pub(super) async fn check_starts_empty(
    pipelines: &Pipelines,
    old: Option<&CatalogEntry>,
    new: &CreateAs,
) -> Result<(), Failure> {
    let (server, image, name) = (&pipelines.server, pipelines.server.image(), &new.plan.output().topic);
    let Some(topic) = image.topic(name) else { return Ok(()) };
    if let Some(old) = old
        && replaces_all_rows(pipelines, old, new).await?
    {
        return Ok(());
    }
    let mut is_in_use = image.pipeline_writing_to(topic.id).is_some();
    for partition in 0..topic.partition_count() {
        is_in_use |= tables::catch_up(server, GroupId { topic_id: topic.id, partition }).await?.0 > 0;
    }
    if !is_in_use {
        return Ok(());
    }
    let message = format!(
        "topic {name} already has records or a writer, which would become part of the materialized view: \
         delete the topic, or choose another with WITH (kafka_topic='...')"
    );
    Err(Failure::new(ErrorKind::Conflict, message))
}

/// Whether a plan starts at EARLIEST, and retention has deleted nothing from its sources.
pub(super) async fn reads_all_history(server: &Server, plan: &PhysicalPlan) -> Result<bool, Failure> {
    let image = server.image();
    for source in plan.sources() {
        let topic = require(&image, &source.topic)?;
        let policy = TopicConfig::resolve(&topic.configs, &server.config()).cleanup_policy;
        // Compaction takes nothing from a table, but rows from a stream.
        if source.start != StartPosition::Earliest
            || (policy.compact && source.tombstones != TombstonePolicy::Delete && !source.final_results_only)
        {
            return Ok(false);
        }
        for group in (0..topic.partition_count())
            .filter(|_| policy.delete)
            .map(|partition| GroupId { topic_id: topic.id, partition })
        {
            let (end_offset, _) = tables::catch_up(server, group).await?;
            let first = records_from(server, group, 0).await?.and_then(|(batches, _)| batches.into_iter().next());
            if first.and_then(|batch| BatchHeader::parse(&batch).ok()).map_or(end_offset, |it| it.base_offset) > 0 {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Deletes all rows. With the timestamp 0, a tombstone hides no new row in another partition.
pub(super) async fn clear_table(pipelines: &Pipelines, topic: &str) -> Result<(), Failure> {
    let image = pipelines.server.image();
    let topic = require(&image, topic)?;
    let (mut scan, account) = (TableScan::open(pipelines, topic).await?, pipelines.memory.query());
    while let Some((partition, records, _reservation)) = scan.next_page(&account, &mut KeyRange::default()).await? {
        let tombstones: Vec<NewRecord> = (records.into_iter().filter(|row| row.value.is_some() || row.timestamp > 0))
            .map(|row| NewRecord { key: Some(row.key), value: None, timestamp: Some(0) })
            .collect();
        write_tombstones(pipelines, GroupId { topic_id: topic.id, partition }, &tombstones).await?;
    }
    Ok(())
}

pub(super) async fn write_tombstones(pipelines: &Pipelines, group: GroupId, all: &[NewRecord]) -> Result<(), Failure> {
    for records in all.chunks(TOMBSTONES_PER_BATCH) {
        values::write(pipelines, group, records).await?;
    }
    Ok(())
}
