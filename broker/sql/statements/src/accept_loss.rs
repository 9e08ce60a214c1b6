//! `RESUME name FORCE`. The decision is committed to the log of every stage, so it covers the
//! rollbacks that have happened, and no later one.

use leat_metadata::record::PipelinePaused;
use leat_metadata::{INTEGRITY_LEVEL, Kind};
use leat_node::server::Server;
use leat_pipeline::operator::Control;
use leat_sql_runtime::{Catalog, punctuate};
use leat_storage::GroupId;

use super::{Event, EventSender, Failure, ScriptError, control, settings, stored};

pub(super) async fn run(server: &Server, catalog: &Catalog, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    settings::require_feature_level(server, INTEGRITY_LEVEL, "RESUME ... FORCE")?;
    let entry = catalog.pipeline_or_view(name)?;
    let (statement, name) = (&entry.statement, &entry.statement.name);
    control::require_recoverable(server, entry)?;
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
            name: name.clone(),
            number: statement.number,
            restarts: true,
            ..PipelinePaused::default()
        };
        stored::commit(server, Kind::PipelinePaused(resumed).into()).await?;
    }
    let notice = "Lost results are not written again, and lost records stay counted. If those are produced again, they \
                  count twice, or not at all in a window that has closed. \
                  SHOW PIPELINES shows whether anything else stops the pipeline.";
    out.send(Event::Notice(notice.to_owned())).await?;
    out.send(Event::Done(format!("Pipeline {name} accepts its losses so far."))).await
}
