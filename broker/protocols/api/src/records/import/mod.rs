//! `POST /v1/topics/{topic}/import`: a file in, records written as the caller, events out.
//!
//! ```text
//!   upload ─► process ─► rows ─► writer: encoder ─► delivery
//! ```
//!
//! The broker neither stores nor parses the file. Nothing of an import outlives its request.

mod encoder;
mod forms;
mod process;
mod writer;

use std::time::Duration;

use bytes::Bytes;
use leat_metadata::acl::Operation;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use self::encoder::Encoder;
use self::process::Process;
use self::writer::{ImportOutcome, Writer};
use super::media_type::NDJSON;
use super::topic;
use crate::call::Call;
use crate::error::Error;
use crate::import::{ImportParameters, ImportSummary, Message};
use crate::operation::{Body, Output, Response};
use crate::services::IMPORTS_MAX;
use crate::upload::Upload;

/// A further import waits this long, and then gets status 429.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time from the start of the response to its end.
const TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
enum ImportEvent<'a> {
    /// With `progress`, until the summary.
    Checking { percent: u64 },
    /// The file has been checked, and nothing is written yet.
    Summary(&'a ImportSummary),
    /// With `progress`, after each batch of records.
    Progress(&'a ImportOutcome),
    /// The last event, if every row has a result.
    End(&'a ImportOutcome),
    /// The last event otherwise.
    Error {
        error_code: u32,
        message: String,
        #[serde(flatten)]
        outcome: &'a ImportOutcome,
    },
}

pub(super) struct ImportEvents(mpsc::Receiver<Bytes>);

struct Import {
    process: Process,
    writer: Writer,
    events: mpsc::Sender<Bytes>,
    reports_progress: bool,
}

pub(super) async fn handle(
    call: Call,
    parameters: ImportParameters,
    mut upload: Upload,
) -> Result<ImportEvents, Error> {
    let topic = topic::find(&call, &parameters.topic, Operation::Write).await?;
    if call.header("content-type").starts_with("multipart/") {
        return Err(Error::new(
            415,
            "the body must be the file itself, not a form; with curl, use --data-binary @FILE",
        ));
    }
    let encoder = Encoder::new(&call, &parameters).await?;
    let Ok(Ok(permit)) = timeout(PERMIT_TIMEOUT, call.services.import_permits.clone().acquire_owned()).await else {
        return Err(Error::new(429, format!("this broker is already importing {IMPORTS_MAX} files; try again later")));
    };
    let forms = forms::decide(&call, &topic, &parameters).await;
    let process = Process::start(permit, &parameters, forms, &mut upload).await?;
    // The summary fits, even before the response has begun.
    let (events, receiver) = mpsc::channel(1);
    let writer = Writer::new(call.clone(), topic, encoder);
    let mut import = Import { process, writer, events, reports_progress: parameters.progress };
    if !import.reports_progress {
        tokio::select! {
            checked = import.check() => checked?,
            error = upload.abandoned() => return Err(error),
        }
    }
    tokio::task::spawn_local(import.respond(call));
    Ok(ImportEvents(receiver))
}

impl Import {
    async fn respond(mut self, call: Call) {
        let mut stopping = call.server().stopping.subscribe();
        let events = self.events.clone();
        let run = async {
            if self.reports_progress {
                self.check().await?;
            }
            self.write().await
        };
        let result = tokio::select! {
            biased;
            () = events.closed() => return,
            () = call.session.expired() => Ok(Err(Error::new(401, "the session has expired; rows without a result may have been written"))),
            _ = stopping.wait_for(|is_stopping| *is_stopping) => Ok(Err(Error::unavailable("the broker is stopping"))),
            result = timeout(TIMEOUT, run) => result,
        };
        let timed_out = |_| Err(Error::unavailable("the import has taken an hour; use `leat load` for such a file"));
        let outcome = &self.writer.outcome;
        let last = match result.unwrap_or_else(timed_out) {
            Ok(()) => ImportEvent::End(outcome),
            Err(Error { code, message, .. }) => ImportEvent::Error { error_code: code, message, outcome },
        };
        self.send(last).await;
    }

    async fn send(&self, event: ImportEvent<'_>) {
        let mut line = serde_json::to_vec(&event).unwrap_or_default();
        line.push(b'\n');
        // `respond` notices a client that is gone.
        let _ = self.events.send(line.into()).await;
    }

    async fn check(&mut self) -> Result<(), Error> {
        loop {
            match self.process.next().await? {
                Message::Progress(percent) if self.reports_progress => {
                    self.send(ImportEvent::Checking { percent }).await
                }
                Message::Summary(mut summary, encoding, types) => {
                    self.writer.begin(&mut summary, encoding, &types)?;
                    self.send(ImportEvent::Summary(&summary)).await;
                    return Ok(());
                }
                _ => {}
            }
        }
    }

    async fn write(&mut self) -> Result<(), Error> {
        loop {
            match self.process.next().await? {
                Message::Row(row) => self.writer.push(row).await,
                Message::End => return self.writer.flush().await,
                _ => {}
            }
            if self.writer.is_full() {
                self.writer.flush().await?;
                if self.reports_progress {
                    self.send(ImportEvent::Progress(&self.writer.outcome)).await;
                }
            }
        }
    }
}

impl Output for ImportEvents {
    fn into_response(self) -> Result<Response, Error> {
        Ok(Response { status: 200, content_type: NDJSON, body: Body::Stream(self.0) })
    }

    fn describe(generator: &mut SchemaGenerator) -> Value {
        json!({ "200": {
            "description": "An event per line. Closing the connection stops the import.",
            "content": { NDJSON: { "x-itemSchema": generator.subschema_for::<ImportEvent<'static>>() } },
        } })
    }
}
