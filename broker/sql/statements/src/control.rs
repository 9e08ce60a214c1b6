//! `PAUSE`, `RESUME` and `ADVANCE`.

use std::time::Duration;

use leat_metadata::record::PipelinePaused;
use leat_metadata::{Kind, Record, Topic};
use leat_node::server::Server;
use leat_pipeline::operator::{Advance, Control};
use leat_sql_catalog::view_topics;
use leat_sql_runtime::{Catalog, Pipelines, punctuate};
use leat_storage::GroupId;

use super::stored::commit;
use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError, read_your_writes};

/// Pauses or resumes a pipeline, or all pipelines if `name` is `None`.
pub(super) async fn set_paused(
    server: &Server,
    catalog: &Catalog,
    name: Option<&str>,
    paused: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let entries = match name {
        Some(name) => vec![catalog.pipeline_or_view(name)?],
        None => catalog.pipelines().collect(),
    };
    for entry in entries {
        let name = &entry.statement.name;
        if entry.statement.topics.is_some() {
            commit(
                server,
                Record::from(Kind::PipelinePaused(PipelinePaused { name: name.clone(), paused, ..Default::default() })),
            )
            .await?;
        }
        out.send(Event::Done(format!("Pipeline {name} {}.", if paused { "is paused" } else { "is resumed" }))).await?;
    }
    Ok(())
}

/// `ADVANCE`: commits the watermark `to_ms` to every partition of a stream's topic, for all
/// pipelines that read it. For a view, it also advances the view's sources, but only for the
/// pipelines that run the view's query.
pub(super) async fn advance(
    pipelines: &Pipelines,
    (stream, topic): (&str, &str),
    to_ms: i64,
    timeout: Duration,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, image) = (&pipelines.server, pipelines.server.image());
    let catalog = pipelines.catalog(&image);
    let view = catalog.all_including_hidden().find(|entry| entry.statement.name == stream && entry.is_view());
    // Each topic, with the pipeline that is addressed; 0 addresses all.
    let mut targets = Vec::new();
    if !view.is_some_and(|view| view.statement.is_virtual_view()) {
        targets.push((require(&image, topic)?, 0));
    }
    if let Some(view) = view {
        let sources = view.definition().into_iter().flat_map(view_topics).filter_map(|name| image.topic(name));
        let sources: Vec<&Topic> = sources.map(|topic| &**topic).collect();
        for reader in catalog.dependents(&view.statement).into_iter().chain([view]) {
            let reads =
                |topic: &Topic| reader.statement.topics.iter().flat_map(|it| it.inputs()).any(|id| id == topic.id);
            targets.extend(sources.iter().filter(|topic| reads(topic)).map(|topic| (*topic, reader.statement.number)));
        }
    }
    for &(topic, pipeline) in &targets {
        for partition in 0..topic.partition_count() {
            let (group, advance) = (GroupId { topic_id: topic.id, partition }, Advance { pipeline, watermark: to_ms });
            punctuate(server, group, &Control::Advance(advance)).await.map_err(|reason| {
                Failure::new(reason.kind(), format!("cannot advance partition {partition} of {}: {reason}", topic.name))
            })?;
        }
    }
    out.send(Event::Done(format!("{stream} is advanced."))).await?;
    let targets: Vec<_> = targets.into_iter().map(|(topic, pipeline)| (topic.id, pipeline)).collect();
    read_your_writes::wait_until_advanced(pipelines, &targets, to_ms, timeout).await;
    Ok(())
}
