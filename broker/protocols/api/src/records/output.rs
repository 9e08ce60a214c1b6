//! The body of a consume response, as NDJSON or as server-sent events. Records are sent in chunks,
//! each with the cursor behind its last record.

use bytes::Bytes;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::line::RecordLine;
use super::media_type::NDJSON;
use crate::error::Error;
use crate::operation::{Body, Output, Response};

const EVENT_STREAM: &str = "text/event-stream";

/// A chunk is sent once it has this size, so it is larger by at most one record.
const CHUNK_BYTES: usize = 64 << 10;

/// A line that is not a record.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "event", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum ConsumeEvent {
    /// The first line.
    Start { cursor: String, partitions: Vec<ConsumedPartition> },
    /// The position behind all earlier lines. It follows each chunk of records, and is repeated
    /// while there are none.
    Cursor { cursor: String },
    /// Retention or a deletion has removed these offsets. Reading continues behind them.
    Lost { partition: i32, from: i64, until: i64 },
    /// The offsets that `sample` has skipped since the last such event.
    Skipped { count: i64 },
    /// These partitions have no leader. The list is empty once all have one again.
    Stalled { partitions: Vec<i32>, message: String },
    /// The last line of a complete response.
    End { reason: EndReason, cursor: String },
    /// The last line of a response that has failed.
    Error { error_code: u32, message: String, cursor: String },
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct ConsumedPartition {
    pub(super) partition: i32,
    /// The log start offset.
    pub(super) earliest: i64,
    /// The end offset, at the request's isolation level.
    pub(super) latest: i64,
    /// Where reading starts.
    pub(super) from: i64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum EndReason {
    Until,
    Limit,
}

impl ConsumeEvent {
    /// Parses the whole line, so that a user's own object with a field `event` is not taken for one.
    pub(super) fn parse(line: &[u8]) -> Option<ConsumeEvent> {
        let members = line.strip_prefix(b"{")?.trim_ascii_start();
        members.starts_with(br#""event""#).then(|| serde_json::from_slice(line).ok())?
    }

    /// Why the response that has this event lacks records, if it does.
    pub(super) fn gap(&self) -> Option<String> {
        match self {
            ConsumeEvent::Lost { partition, from, until } => {
                Some(format!("offsets {from} to {until} of partition {partition} were deleted"))
            }
            ConsumeEvent::Error { message, .. } => Some(message.clone()),
            _ => None,
        }
    }
}

pub(super) struct RecordStream {
    is_event_stream: bool,
    chunks: mpsc::Receiver<Bytes>,
}

pub(super) struct Writer {
    is_event_stream: bool,
    chunks: mpsc::Sender<Bytes>,
    /// The records since the last cursor.
    records: Vec<u8>,
}

/// `accept` is the request's header.
pub(super) fn channel(accept: &str) -> (Writer, RecordStream) {
    let (is_event_stream, (sender, receiver)) = (accept.contains(EVENT_STREAM), mpsc::channel(1));
    (
        Writer { is_event_stream, chunks: sender, records: Vec::new() },
        RecordStream { is_event_stream, chunks: receiver },
    )
}

impl Writer {
    /// The buffer to which the next record is to be appended.
    pub(super) fn next_record(&mut self) -> &mut Vec<u8> {
        match (self.is_event_stream, self.records.is_empty()) {
            (true, true) => self.records.extend_from_slice(b"data: ["),
            (true, false) => self.records.push(b','),
            (false, true) => {}
            (false, false) => self.records.push(b'\n'),
        }
        &mut self.records
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= CHUNK_BYTES
    }

    /// Sends the buffered records, if any, and the cursor behind them.
    pub(super) async fn flush(&mut self, cursor: String) {
        // The next chunk is probably as large, and growing it would copy it.
        let capacity = self.records.len().min(CHUNK_BYTES) * 5 / 4;
        let mut chunk = std::mem::replace(&mut self.records, Vec::with_capacity(capacity));
        if self.is_event_stream && !chunk.is_empty() {
            // One event, so that a client has either both the records and their cursor, or neither.
            chunk.extend_from_slice(format!("]\nid: {cursor}\n\n").as_bytes());
        } else {
            chunk.extend((!chunk.is_empty()).then_some(b'\n'));
            chunk.extend_from_slice(self.format(&ConsumeEvent::Cursor { cursor }).as_bytes());
        }
        self.send(chunk.into()).await;
    }

    /// Sends an event ahead of the buffered records.
    pub(super) async fn event(&self, event: &ConsumeEvent) {
        self.send(self.format(event).into()).await;
    }

    fn format(&self, event: &ConsumeEvent) -> String {
        let event = json!(event);
        if !self.is_event_stream {
            return format!("{event}\n");
        }
        let id = event["cursor"].as_str().map(|cursor| format!("id: {cursor}\n")).unwrap_or_default();
        format!("event: {}\ndata: {event}\n{id}\n", event["event"].as_str().unwrap_or_default())
    }

    /// Waits while the client is behind. The server disconnects one that does not read.
    async fn send(&self, chunk: Bytes) {
        // `disconnected` reports the failure.
        let _ = self.chunks.send(chunk).await;
    }

    /// Completes when the client is gone.
    pub(super) fn disconnected(&self) -> impl Future<Output = ()> + use<> {
        let chunks = self.chunks.clone();
        async move { chunks.closed().await }
    }
}

impl Output for RecordStream {
    fn into_response(self) -> Result<Response, Error> {
        let content_type = if self.is_event_stream { EVENT_STREAM } else { NDJSON };
        Ok(Response { status: 200, content_type, body: Body::Stream(self.chunks) })
    }

    fn describe(generator: &mut SchemaGenerator) -> Value {
        let line = json!({ "anyOf": [generator.subschema_for::<RecordLine<'_>>(), generator.subschema_for::<ConsumeEvent>()] });
        json!({ "200": {
            "description": "Records and events, one per line. A response whose last line is neither `end` nor \
                            `error` was cut off: discard the records behind its last cursor, and resume there. \
                            With `Accept: text/event-stream`, a `message` has an array of records, and its id is \
                            the cursor.",
            "content": { NDJSON: { "x-itemSchema": line }, EVENT_STREAM: {} },
        } })
    }
}
