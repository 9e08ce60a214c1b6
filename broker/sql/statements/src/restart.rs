//! `CREATE OR REPLACE` of a pipeline that starts anew: its removal, and what becomes of the rows in its table.

use std::sync::Arc;

use leat_admin::topics::Transaction;
use leat_config::topic::TopicConfig;
use leat_metadata::record::{OutputCleanup, PartitionsAdded};
use leat_metadata::{ErrorKind, Kind, Topic};
use leat_node::server::Server;
use leat_plan::{PhysicalPlan, StartPosition, TombstonePolicy};
use leat_protocol::records::BatchHeader;
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines, records_from, tables};
use leat_storage::GroupId;

use super::create::CreateAs;
use super::topic_rows::{self, Row};
use super::topics::{self, require};
use super::{Failure, cleanup, drop, ownership, stored};

/// What becomes of the rows of a replaced pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rows {
    Kept,
    Deleted,
    DeletedWithTopic,
}

/// A pipeline that is dropped in the transaction that stores its successor.
pub(super) struct Replaced<'a> {
    pub(super) old: &'a CatalogEntry,
    pub(super) rows: Rows,
    /// The partitions that its output gains.
    pub(super) added: Option<PartitionsAdded>,
    /// What the client may see.
    catalog: &'a Catalog,
}

impl<'a> Replaced<'a> {
    pub(super) async fn check(
        pipelines: &Pipelines,
        catalog: &'a Catalog,
        old: &'a CatalogEntry,
        new: &CreateAs,
    ) -> Result<Replaced<'a>, Failure> {
        let rows = match replaces_all_rows(pipelines, old, new).await? {
            true if old.definition().is_some_and(|old| new.definition.recreates_topic_of(old)) => {
                Rows::DeletedWithTopic
            }
            true => Rows::Deleted,
            false => Rows::Kept,
        };
        Ok(Replaced { old, rows, added: None, catalog })
    }

    /// Adds the removal to a transaction. Returns the rows that are then stale in the topic `output`.
    pub(super) fn remove(
        &self,
        pipelines: &Pipelines,
        transaction: &mut Transaction<'_>,
        output: &str,
    ) -> Result<OutputCleanup, Failure> {
        let (image, old) = (transaction.image().clone(), &self.old.statement);
        if image.statement(&old.name).is_none_or(|current| current.number != old.number) {
            let message = format!("another statement has dropped or replaced {} meanwhile: try again", old.name);
            return Err(Failure::new(ErrorKind::Retriable, message));
        }
        let removal = drop::replaced(pipelines, self.catalog, self.old)?;
        stored::add_all(pipelines, transaction, removal.records)?;
        if pipelines.server.config().delete_topic_enable {
            topics::delete(transaction, &removal.internal_topics)?;
        }
        let is_its_output = |topic: &&Arc<Topic>| old.topics.as_ref().is_some_and(|it| it.output == topic.id);
        let Some(topic) = image.topic(output).filter(is_its_output) else { return Ok(OutputCleanup::default()) };
        let stale = match self.rows {
            Rows::Kept => old.cleanup.clone().unwrap_or_default(),
            Rows::Deleted => cleanup::of_results(topic, self.old),
            Rows::DeletedWithTopic => {
                topics::delete(transaction, &[topic.id])?;
                if ownership::borrowed_topic(&image, self.old).is_some() {
                    let added = self.added.as_ref().map_or(0, |added| added.partitions.len() as i32);
                    topics::recreate(transaction, topic, topic.partition_count() + added)?;
                }
                return Ok(OutputCleanup::default());
            }
        };
        if let Some(added) = &self.added {
            transaction.push(Kind::PartitionsAdded(added.clone()).into())?;
        }
        Ok(OutputCleanup { replaced: old.number, ..stale })
    }
}

/// Whether the rows of `old` are to be deleted: no new row could overwrite them, or the new pipeline
/// computes every row that belongs in the table. Any others may be the only copy of old results.
async fn replaces_all_rows(pipelines: &Pipelines, old: &CatalogEntry, new: &CreateAs) -> Result<bool, Failure> {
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
    let (image, results) = (server.image(), cleanup::of_results(topic, old));
    let is_foreign = |row: &Row| !row.writer.is_some_and(|it| cleanup::is_stale(&image, &results, it));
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
