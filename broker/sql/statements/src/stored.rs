//! Commits statements to the metadata.

use std::sync::Arc;

use leat_admin::topics::Transaction;
use leat_config::Overrides;
use leat_metadata::record::{ConfigEntry, StatementStored};
use leat_metadata::{ErrorKind, Image, Kind, PLAN_BYTES_MAX, Record, Savepoint, Statement, acl};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_plan::PhysicalPlan;
use leat_plan::graph::Limits;
use leat_planner::compile::JOIN_ORDER_SETTING;
use leat_planner::optimize;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::budget::max_message_bytes_in;

use super::Failure;

/// The parts of a statement that the metadata stores.
#[derive(Clone)]
pub(super) struct StoredStatement<'a> {
    pub(super) text: &'a str,
    pub(super) settings: &'a Overrides,
    /// The savepoint that the pipeline starts from.
    pub(super) start_savepoint: Option<Arc<Savepoint>>,
    pub(super) flush_rows: u64,
    pub(super) owner: Option<&'a acl::Caller>,
    /// If it is empty, it is compiled from the text when the statement is committed.
    pub(super) resolution: &'a [u8],
}

impl<'a> StoredStatement<'a> {
    /// An existing statement, to be stored again.
    pub(super) fn of(server: &Server, statement: &'a Statement) -> StoredStatement<'a> {
        StoredStatement {
            text: &statement.text,
            settings: &statement.settings,
            start_savepoint: None,
            resolution: &[],
            flush_rows: super::settings::flush_rows(server, &statement.settings),
            owner: statement.creator.as_ref(),
        }
    }

    /// The record that defines a new name.
    pub(super) fn record(&self, name: &str) -> StatementStored {
        StatementStored {
            name: name.to_owned(),
            text: self.text.to_owned(),
            settings: self.settings.iter().map(|(key, value)| ConfigEntry::set(key, value)).collect(),
            resolution: self.resolution.to_vec().into(),
            created_ms: now_ms(),
            savepoint: self.start_savepoint.as_ref().map_or(0, |savepoint| savepoint.number),
            lineage: self.start_savepoint.as_ref().map_or_else(Vec::new, |savepoint| savepoint.lineage()),
            flush_rows: self.flush_rows,
            creator: self.owner.map_or_else(String::new, |owner| owner.principal.clone()),
            creator_host: self.owner.map_or_else(String::new, |owner| owner.host.to_string()),
            ..StatementStored::default()
        }
    }

    /// The record of a new pipeline, without its topics. A graph is stored in it.
    pub(super) fn pipeline_record(&self, name: &str, plan: &PhysicalPlan) -> Result<StatementStored, Failure> {
        let graph = plan.graph().map(|graph| optimize::encode(graph)).transpose();
        let graph = graph.map_err(|error| Failure::new(ErrorKind::Invalid, error.to_string()))?.unwrap_or_default();
        if graph.len() > PLAN_BYTES_MAX {
            let message = format!(
                "the plan takes {} bytes, more than the maximum of {PLAN_BYTES_MAX}: split the statement into several",
                graph.len()
            );
            return Err(Failure::new(ErrorKind::Invalid, message));
        }
        let mut settings = self.settings.clone();
        super::settings::set(
            &mut settings,
            JOIN_ORDER_SETTING,
            plan.graph().map(|it| &it.join_order).filter(|order| !order.is_empty()),
        );
        if graph.is_empty() {
            super::edition::mark_linear(&mut settings);
        }
        let record = StoredStatement { settings: &settings, start_savepoint: self.start_savepoint.clone(), ..*self }
            .record(name);
        Ok(StatementStored { plan: graph.into(), ..record })
    }

    /// The record of a pipeline's next generation.
    pub(super) fn generation_record(&self, old: &Statement, plan: &PhysicalPlan) -> Result<StatementStored, Failure> {
        let old_graph = optimize::decode(&old.plan).unwrap_or_default();
        let plan = &plan.with_cuts(old_graph.has_cuts).with_boundary_scans(old_graph.boundary_scans);
        let (record, pipeline) = (self.pipeline_record(&old.name, plan)?, old.topics.clone().map(Into::into));
        Ok(StatementStored { pipeline, replaces: true, keeps_state: true, ..record })
    }

    /// `old` with this statement's text and settings.
    pub(super) fn replacing(&self, old: &Statement) -> Statement {
        Statement { text: self.text.to_owned(), settings: self.settings.clone(), ..old.clone() }
    }
}

/// Whether a running pipeline has cuts. Only `UPGRADE` changes that.
pub(super) fn has_cuts(pipeline: &Statement) -> bool {
    optimize::decode(&pipeline.plan).is_ok_and(|graph| graph.has_cuts)
}

/// Commits a statement whose topics exist.
pub(super) async fn store(pipelines: &Pipelines, record: StatementStored) -> Result<(), Failure> {
    store_all(pipelines, vec![to_record(record)]).await
}

pub(super) fn to_record(statement: StatementStored) -> Record {
    Kind::StatementStored(Box::new(statement)).into()
}

/// Commits statements together with other records.
pub(super) async fn store_all(pipelines: &Pipelines, records: Vec<Record>) -> Result<(), Failure> {
    commit_all(&pipelines.server, complete(pipelines, &pipelines.server.image(), records)?).await
}

/// Adds statements to a transaction, together with other records.
pub(super) fn add_all(
    pipelines: &Pipelines,
    transaction: &mut Transaction<'_>,
    records: Vec<Record>,
) -> Result<(), Failure> {
    complete(pipelines, transaction.image(), records)?.into_iter().try_for_each(|record| Ok(transaction.push(record)?))
}

/// Gives each statement among the records that follow `image` its limits and its resolution.
fn complete(pipelines: &Pipelines, image: &Image, mut records: Vec<Record>) -> Result<Vec<Record>, Failure> {
    for record in &mut records {
        if let Some(Kind::StatementStored(statement)) = &mut record.kind {
            set_limits(&pipelines.server, image, statement)
                .map_err(|error| Failure::new(ErrorKind::Invalid, error.to_string()))?;
        }
    }
    super::resolutions::attach(pipelines, image, &mut records);
    Ok(records)
}

/// Gives a new graph, or its next generation, the limits of this broker and of its output topic.
fn set_limits(server: &Server, image: &Image, record: &mut StatementStored) -> Result<(), optimize::Error> {
    if record.plan.is_empty() {
        return Ok(());
    }
    let mut graph = optimize::decode(&record.plan)?;
    let output = graph.sink().and_then(|sink| image.topic(&sink.output.topic));
    // A pipeline of an earlier release may have larger results, which its successor must not reject.
    let was_limited = |old: &Statement| optimize::decode(&old.plan).is_ok_and(|it| it.limits.record_bytes.is_some());
    let predecessor = image.statement(&record.name).filter(|old| old.topics.is_some());
    let output = output.filter(|_| predecessor.is_none_or(|old| was_limited(old)));
    let buffer_bytes = server.config().memory_budget(Limits::BUFFER_BYTES as u64) as usize;
    // A source's limit applies after compression, so a copy of a record that it has accepted may exceed it.
    let sources = graph.sources().filter_map(|source| image.topic(&source.topic));
    let source_bytes = sources.map(|topic| max_message_bytes_in(server, image, topic.id)).max().unwrap_or(0);
    let record_bytes = output.map(|topic| match max_message_bytes_in(server, image, topic.id) {
        bytes if bytes >= source_bytes && graph.only_copies_large_values() => Limits::RECORD_BYTES_MAX,
        bytes => bytes,
    });
    let awaits_upstream = image.level() >= leat_metadata::SQL_REVISION_LEVEL;
    let applies_each_partial = awaits_upstream && record.flush_rows == 1;
    graph.limits = Limits {
        awaits_upstream,
        applies_each_partial,
        defers_sessions: awaits_upstream,
        ..Limits::new(buffer_bytes, record_bytes)
    };
    let written = graph.sink().and_then(|sink| image.topic(&sink.output.topic));
    if let Some(topic) =
        written.filter(|topic| awaits_upstream && image.live_connectors().any(|it| it.topic_id() == topic.id))
    {
        // A table or view has the same rows whether or not a sink reads it with `FROM`.
        let keeps_previous_rows = image.connector(&topic.name).is_some_and(|it| it.topic_id() == topic.id);
        graph.limits = Limits { keeps_previous_rows, ..graph.limits_for_connector() };
    }
    record.plan = optimize::encode(&graph)?.into();
    Ok(())
}

/// Commits one metadata record.
pub(super) async fn commit(server: &Server, record: Record) -> Result<(), Failure> {
    commit_all(server, vec![record]).await
}

/// Commits several metadata records together.
pub(super) async fn commit_all(server: &Server, records: Vec<Record>) -> Result<(), Failure> {
    let outcomes = server.commit_records(records).await?;
    outcomes.into_iter().find_map(Result::err).map_or(Ok(()), |rejection| Err(rejection.into()))
}

#[cfg(test)]
mod tests {
    use leat_planner::compile::{Action, Catalog};
    use leat_sql_catalog::recompile;

    use super::*;

    #[test]
    fn a_pipeline_that_was_stored_as_linear_stays_so_when_it_could_be_a_graph() {
        let (mut catalog, mut settings) = (Catalog::default(), Overrides::new());
        let source = "CREATE STREAM s (k STRING) WITH (kafka_topic='s', value_format='JSON');";
        let Ok(Action::Define { definition, .. }) = recompile(source, &settings, &catalog) else { panic!("no stream") };
        catalog.put(definition);
        let text = "CREATE TABLE t AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;";
        let plan = |settings: &Overrides| {
            crate::create::CreateAs::of(recompile(text, settings, &catalog).expect("a plan")).expect("a pipeline").plan
        };
        let linear = plan(&settings);
        crate::edition::mark_new_pipeline(&mut settings);
        assert!(plan(&settings).graph().is_some());
        let stored = StoredStatement {
            text,
            settings: &settings,
            start_savepoint: None,
            resolution: &[],
            flush_rows: 1,
            owner: None,
        };
        let record = stored.pipeline_record("t", &linear).expect("a record");
        let restored: Overrides = record.settings.into_iter().filter_map(|it| Some((it.key, it.value?))).collect();
        assert_eq!(plan(&restored), linear);
    }
}
