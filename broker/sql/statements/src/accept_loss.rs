//! `RESUME name FORCE`. The decision is committed to the log of every stage, so it covers the
//! rollbacks that have happened, and no later one.

use leat_metadata::Kind;
use leat_metadata::record::PipelinePaused;
use leat_node::server::Server;
use leat_pipeline::operator::Control;
use leat_plan::JOINED_SUFFIX;
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::{Catalog, CatalogEntry, punctuate};
use leat_storage::GroupId;

use super::{Event, EventSender, Failure, ScriptError, control, stored};

pub(super) async fn run(server: &Server, catalog: &Catalog, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let entry = catalog.pipeline_or_view(name)?;
    let name = &entry.statement.name;
    let upstream_join = catalog.pipeline(&format!("{name}{JOINED_SUFFIX}")).ok();
    let entries = Vec::from_iter(upstream_join.into_iter().chain([entry]));
    entries.iter().try_for_each(|entry| control::require_recoverable(server, entry))?;
    for entry in entries {
        accept_and_restart(server, entry).await?;
    }
    let notice = Notice::new(
        Code::IncompleteResult,
        "Lost results are not written again, and lost records stay counted. If those are produced again, they count \
         twice, or not at all in a window that has closed. SHOW PIPELINES shows whether anything else stops the \
         pipeline.",
    );
    out.send(Event::Notice(notice)).await?;
    out.send(Event::Done(format!("Pipeline {name} accepts its losses so far."))).await
}

async fn accept_and_restart(server: &Server, entry: &CatalogEntry) -> Result<(), Failure> {
    let statement = &entry.statement;
    let (stages, accepted) = (entry.stages(&server.image()), Control::LossAccepted { pipeline: statement.number });
    for stage in stages {
        for partition in stage.partitions {
            punctuate(server, GroupId { topic_id: stage.topic, partition }, &accepted).await.map_err(|reason| {
                Failure::new(
                    reason.kind(),
                    format!("cannot write to partition {partition} of stage {}: {reason}", stage.name),
                )
            })?;
        }
    }
    if statement.topics.is_some() {
        let resumed = PipelinePaused {
            name: statement.name.clone(),
            number: statement.number,
            restarts: true,
            ..PipelinePaused::default()
        };
        stored::commit(server, Kind::PipelinePaused(resumed).into()).await?;
    }
    Ok(())
}
