//! Pauses a pipeline on a broker's own initiative, durably and with a reason.

pub(crate) mod released;

use std::time::Duration;

use leat_metadata::record::{PauseCause, PipelinePaused};
use leat_metadata::{Image, Kind, Record, SQL_REVISION_LEVEL, Statement};

use crate::Pipelines;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The record that pauses a pipeline; a `number` of 0 matches any.
pub fn pause_record(image: &Image, name: &str, number: u64, cause: PauseCause, reason: &str) -> Record {
    let cause = stored_cause(image, cause);
    let (name, reason) = (name.to_owned(), Some(reason.to_owned()));
    Kind::PipelinePaused(PipelinePaused { name, number, paused: true, cause, reason, ..PipelinePaused::default() })
        .into()
}

/// `None` while some broker may not know causes.
pub(crate) fn stored_cause(image: &Image, cause: PauseCause) -> Option<PauseCause> {
    (image.level() >= SQL_REVISION_LEVEL).then_some(cause)
}

/// Why a broker has paused a pipeline, if one has.
pub(crate) fn cause_of(statement: &Statement) -> Option<PauseCause> {
    statement.pause_cause.or_else(|| statement.pause_reason.as_deref().map(released::pause_cause))
}

/// Returns once the pipeline with this number is paused or dropped. `reason` names the cause and
/// the remedy; users see it until they resume the pipeline.
pub async fn pause(pipelines: &Pipelines, pipeline: u64, cause: PauseCause, reason: &str) {
    let server = &pipelines.server;
    loop {
        let image = server.image();
        let Some(statement) = image.statements().find(|it| it.number == pipeline && !it.paused) else { return };
        let name = statement.name.as_str();
        match server.commit_records(vec![pause_record(&image, name, pipeline, cause, reason)]).await {
            Ok(_) => {
                tracing::error!(pipeline = name, reason, "paused a pipeline");
                return;
            }
            Err(error) => tracing::warn!(pipeline = name, reason, %error, "could not pause a pipeline; trying again"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
