//! `CREATE OR REPLACE ... START FROM`: the rows that the replaced pipeline has left in its table.

use leat_config::topic::TopicConfig;
use leat_metadata::{ErrorKind, Image, Topic};
use leat_node::server::Server;
use leat_plan::{PhysicalPlan, StartPosition, TombstonePolicy};
use leat_protocol::records::BatchHeader;
use leat_sql_runtime::{CatalogEntry, Pipelines, records_from, tables};
use leat_storage::GroupId;

use super::Failure;
use super::create::CreateAs;
use super::topic_rows::{self, Row};
use super::topics::require;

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
    let is_sole_writer = pipelines.catalog(&image).writers(topic.id).count() == 1;
    let is_same_view =
        new.definition.is_materialized_view && old.definition().is_some_and(|it| it.is_materialized_view);
    Ok(is_same_view
        || old_output.key_encoding() != output.key_encoding()
        || (is_sole_writer && reads_all_history(server, new.first_plan()).await?))
}

/// Checks that the topic of a materialized view will have only its rows, and that nobody loses any.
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
        if old.definition().is_some_and(|old| new.definition.recreates_topic_of(old))
            && has_foreign_rows(server, topic, old).await?
        {
            let message = format!(
                "other columns or formats need a new topic, but topic {name} has rows that others wrote: choose \
                 another with WITH (kafka_topic='...'), or delete them with DROP MATERIALIZED VIEW ... DELETE TOPIC"
            );
            return Err(Failure::new(ErrorKind::Conflict, message));
        }
        return Ok(());
    }
    if image.pipeline_writing_to(topic.id).is_none() && !topic_rows::was_written(server, topic).await? {
        return Ok(());
    }
    let message = format!(
        "topic {name} already has records or a writer, which would become part of the materialized view: \
         delete the topic, or choose another with WITH (kafka_topic='...')"
    );
    Err(Failure::new(ErrorKind::Conflict, message))
}

/// Whether a topic has other rows than the results of `old`.
pub(super) async fn has_foreign_rows(server: &Server, topic: &Topic, old: &CatalogEntry) -> Result<bool, Failure> {
    let image = server.image();
    let is_foreign = |row: &Row| !row.writer.is_some_and(|it| is_own_writer(&image, topic, old, it));
    Ok(topic_rows::find(server, topic, is_foreign).await?.is_some())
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

/// Whether the pipeline with the number `writer` has computed the table that `old` defines. An ended
/// pipeline leaves no name, so it counts only if the topic was empty before the table existed.
fn is_own_writer(image: &Image, topic: &Topic, old: &CatalogEntry, writer: u64) -> bool {
    let started_empty = topic.created_by.as_ref() == Some(&old.statement.name)
        || old.definition().is_some_and(|it| it.is_materialized_view);
    let old = &old.statement;
    let has_ended = || image.statements().all(|it| it.number != writer && !it.lineage.contains(&writer));
    writer == old.number
        || old.lineage.contains(&writer)
        || (writer < old.compile_order && started_empty && has_ended())
}

/// Deletes the rows of a replaced pipeline. Returns whether others may have written rows, which stay.
pub(super) async fn clear_table(pipelines: &Pipelines, old: &CatalogEntry, topic: &str) -> Result<bool, Failure> {
    let image = pipelines.server.image();
    let topic = require(&image, topic)?;
    let is_own = |writer| is_own_writer(&image, topic, old, writer);
    // With the timestamp 0, a tombstone hides no new row in another partition.
    let select = |row: &Row, _| (!row.is_tombstone || row.timestamp > 0).then_some(0);
    Ok(topic_rows::delete(pipelines, topic, is_own, select).await?.has_foreign_rows)
}
