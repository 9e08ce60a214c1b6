//! Pauses, resumes and drops pipelines, and manages savepoints. Each operation runs one SQL
//! statement, which authorizes and audits it.

use leat_planner::sql::quote_identifier;
use leat_sql::{BUFFERED_EVENTS_MAX, Event, Script};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::lookup::{PipelinePath, find, visible_catalog};
use crate::call::Call;
use crate::error::{Error, status_of_kind};
use crate::operation::Json;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DropParameters {
    /// The pipeline's name, without SQL quotes.
    name: String,
    /// Also deletes its output, late and rejected topics.
    #[serde(default)]
    delete_topic: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SavepointName {
    /// Unique in the cluster.
    #[schemars(regex(pattern = r"^[A-Za-z0-9._-]{1,100}$"))]
    name: String,
}

impl SavepointName {
    /// The name as a SQL string. The permitted characters need no escaping.
    fn literal(&self) -> Result<String, Error> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=100).contains(&self.name.len()) || !self.name.bytes().all(is_allowed) {
            return Err(Error::invalid("invalid savepoint name: use 1 to 100 letters, digits, '.', '_' and '-'"));
        }
        Ok(format!("'{}'", self.name))
    }
}

pub(super) async fn pause(call: Call, path: PipelinePath, (): ()) -> Result<(), Error> {
    execute(&call, format!("PAUSE PIPELINE {}", identifier(&call, &path.name)?)).await
}

pub(super) async fn resume(call: Call, path: PipelinePath, (): ()) -> Result<(), Error> {
    execute(&call, format!("RESUME PIPELINE {}", identifier(&call, &path.name)?)).await
}

pub(super) async fn drop_pipeline(call: Call, parameters: DropParameters, (): ()) -> Result<(), Error> {
    let suffix = if parameters.delete_topic { " DELETE TOPIC" } else { "" };
    execute(&call, format!("DROP PIPELINE {}{suffix}", identifier(&call, &parameters.name)?)).await
}

pub(super) async fn create_savepoint(call: Call, path: PipelinePath, body: Json<SavepointName>) -> Result<(), Error> {
    execute(&call, format!("SAVEPOINT PIPELINE {} {}", identifier(&call, &path.name)?, body.0.literal()?)).await
}

pub(super) async fn drop_savepoint(call: Call, name: SavepointName, (): ()) -> Result<(), Error> {
    execute(&call, format!("DROP SAVEPOINT {}", name.literal()?)).await
}

/// The quoted name of a pipeline. It comes from the catalog, not from the request.
fn identifier(call: &Call, name: &str) -> Result<String, Error> {
    Ok(quote_identifier(&find(&visible_catalog(call), name)?.statement.name))
}

pub(crate) async fn execute(call: &Call, text: String) -> Result<(), Error> {
    let (pipelines, session) = (call.services.pipelines.clone(), call.session.clone());
    let (sender, mut events) = mpsc::channel(BUFFERED_EVENTS_MAX);
    // A task of its own, so that a client that disconnects does not leave a change half done.
    tokio::task::spawn_local(leat_sql::run(pipelines, session, Script { text, ..Script::default() }, sender));
    while let Some(event) = events.recv().await {
        match event {
            Event::Done(_) => return Ok(()),
            Event::Error(failure) => return Err(Error::new(status_of_kind(failure.kind()), failure.message)),
            _ => {}
        }
    }
    Err(Error::unavailable("the statement was interrupted; check its effect, and try again"))
}
