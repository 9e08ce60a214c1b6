//! Pauses a pipeline on a broker's own initiative, durably and with a reason.

use std::time::Duration;

use leat_metadata::record::PipelinePaused;
use leat_metadata::{INTEGRITY_LEVEL, Image, Kind, Record};

use crate::Pipelines;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The record that pauses a pipeline; a `number` of 0 matches any. Below feature level 5, the
/// metadata cannot store the reason.
pub fn pause_record(image: &Image, name: &str, number: u64, reason: &str) -> Record {
    let mut record = PipelinePaused { name: name.to_owned(), paused: true, ..PipelinePaused::default() };
    if image.level() >= INTEGRITY_LEVEL {
        (record.reason, record.number) = (Some(reason.to_owned()), number);
    }
    Kind::PipelinePaused(record).into()
}

/// Returns once the pipeline with this number is paused or dropped. `reason` names the cause and
/// the remedy; users see it until they resume the pipeline.
pub async fn pause(pipelines: &Pipelines, pipeline: u64, reason: &str) {
    let server = &pipelines.server;
    loop {
        let image = server.image();
        let Some(statement) = image.statements().find(|it| it.number == pipeline && !it.paused) else { return };
        let name = statement.name.as_str();
        match server.commit_records(vec![pause_record(&image, name, pipeline, reason)]).await {
            Ok(_) => {
                if image.level() < INTEGRITY_LEVEL {
                    pipelines.status_board.pause_reasons.lock().insert(pipeline, reason.to_owned());
                }
                tracing::error!(pipeline = name, reason, "paused a pipeline");
                return;
            }
            Err(error) => tracing::warn!(pipeline = name, reason, %error, "could not pause a pipeline; trying again"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
