//! Writes the audit log to a file and to an internal topic. Runs on a dedicated thread, so that
//! requests wait for neither.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::BytesMut;
use leat_admin::{Admin, Caller};
use leat_metadata::topics::NewTopic;
use leat_metadata::{AUDIT_TOPIC, ApiError};
use leat_node::peers::AppendOutcome;
use leat_protocol::records::{BatchError, BatchHeader, Builder, Compression};
use leat_storage::GroupId;
use tokio::sync::{mpsc, watch};

use leat_node::append::deliver;
use leat_node::audit::Event;
use leat_node::server::Server;
use leat_protocol::ErrorCode;

/// Maximum number of events per write.
const BATCH_EVENTS_MAX: usize = 1_000;

/// Replication factor of the topic, capped by the number of brokers.
const AUDIT_REPLICATION_FACTOR: usize = 3;

/// Number of attempts before a batch is dropped, and the backoff between them.
const SEND_ATTEMPTS_MAX: u32 = 30;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// How long to wait for the topic's first leader.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the thread if audit logging is enabled. It exits once `stop` is set and all events are
/// written.
pub fn start(server: &Arc<Server>, stop: watch::Receiver<bool>) -> io::Result<Option<JoinHandle<()>>> {
    let Some(events) = server.audit.take_receiver() else { return Ok(None) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let server = server.clone();
    let run = move || runtime.block_on(write(&server, events, stop));
    thread::Builder::new().name("leat-audit".into()).spawn(run).map(Some)
}

async fn write(server: &Arc<Server>, mut events: mpsc::Receiver<Event>, mut stop: watch::Receiver<bool>) {
    let config = server.config();
    if let Some(path) = &config.leat_audit_file
        && let Err(error) = append(path, &[])
    {
        tracing::warn!(
            path = %path.display(),
            %error,
            "leat.audit.file cannot be written, so it misses all events; set it to a file in an existing directory \
             that the broker's user can write to"
        );
    }
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            _ = events.recv_many(&mut batch, BATCH_EVENTS_MAX) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        if let Some(path) = &config.leat_audit_file
            && let Err(error) = append(path, &batch)
        {
            tracing::error!(path = %path.display(), %error, events = batch.len(), "cannot write to the audit log file");
        }
        if config.leat_audit_topic_enable {
            tokio::select! {
                sent = send(server, &batch) => if let Err(reason) = sent {
                    tracing::error!(topic = AUDIT_TOPIC, %reason, events = batch.len(), "cannot write to the audit log topic");
                },
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }
}

/// Appends events to the audit log file. Reopens the file for each write, so that it can be
/// rotated.
fn append(path: &Path, events: &[Event]) -> io::Result<()> {
    let mut lines = String::new();
    for event in events {
        lines.push_str(&event.line);
        lines.push('\n');
    }
    // The audit log is readable only by its owner.
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)?.write_all(lines.as_bytes())
}

async fn send(server: &Arc<Server>, events: &[Event]) -> Result<(), ApiError> {
    let mut builder = Builder::new(Compression::None, None);
    events.iter().for_each(|event| builder.push(event.timestamp_ms, None, Some(event.line.as_bytes()), &[]));
    let invalid = |error: BatchError| ApiError::new(ErrorCode::INVALID_RECORD, error.to_string());
    let batch = builder.finish().map_err(invalid)?;
    let header = BatchHeader::parse(&batch).map_err(invalid)?;
    let mut last_error = ApiError::from(ErrorCode::REQUEST_TIMED_OUT);
    for attempt in 0..SEND_ATTEMPTS_MAX {
        if attempt > 0 {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        match ensure_topic(server).await {
            Err(reason) => last_error = reason,
            Ok(group) => match deliver(server, group, BytesMut::from(&batch[..]), header).await {
                AppendOutcome::Failed(reason) => last_error = reason,
                AppendOutcome::Committed | AppendOutcome::ExpectsSequence(_) => return Ok(()),
            },
        }
    }
    Err(last_error)
}

/// Returns the topic's single partition, creating the topic on the first event.
async fn ensure_topic(server: &Server) -> Result<GroupId, ApiError> {
    let existing = server.image().topic(AUDIT_TOPIC).map(|topic| topic.id);
    let topic_id = match existing {
        Some(id) => id,
        None => {
            let replication_factor =
                leat_metadata::Placer::new(&server.image(), |_| true).brokers().min(AUDIT_REPLICATION_FACTOR);
            let new_topic = NewTopic {
                partitions: 1,
                replication_factor: replication_factor as i16,
                ..NewTopic::with_defaults(AUDIT_TOPIC)
            };
            Admin::new(server)
                .create_topic(&Caller::internal(), &new_topic, LEADER_WAIT_TIMEOUT)
                .await
                .map_err(|error| ApiError::new(error.code(), error.to_string()))?
        }
    };
    Ok(GroupId { topic_id, partition: 0 })
}
