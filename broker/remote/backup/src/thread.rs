//! The backup thread, and the functions through which other threads send it requests. A broker
//! without an object store has no such thread.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use leat_cluster_api::BackupRequest;
use leat_cluster_api::wire::ExtendedBackupResponse as BackupResponse;
use leat_metadata::ApiError;
use leat_node::peers::PeerResponse;
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

use crate::retention::PendingLogs;
use crate::service::{Redactor, Service};
use crate::{schedule, scrub};

/// The threads that read and hash segments.
const BLOCKING_THREADS: usize = 2;

/// Requests of clients that are served at a time; the others wait.
const CLIENT_REQUESTS_MAX: usize = 4;

type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

/// Each sender waits for its reply, so the queue is bounded like their requests.
enum Call {
    Client { request: BackupRequest, skips_lost: bool, reply: Reply<BackupResponse> },
    Peer(Bytes, Reply<Bytes>),
}

/// Starts the thread, which ends when the broker stops.
///
/// # Errors
/// The thread cannot be created.
pub fn start(server: &Arc<Server>, redact: Redactor) -> io::Result<Option<JoinHandle<()>>> {
    let Some(store) = server.store().cloned() else { return Ok(None) };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().max_blocking_threads(BLOCKING_THREADS).thread_name("leat-backup-io").build()?;
    let (sender, calls) = mpsc::unbounded_channel::<Call>();
    server.backups.get_or_init(|| Arc::new(sender));
    let pending_logs = Arc::new(PendingLogs::default());
    server.add_hold(pending_logs.clone());
    let (server, mut stopping) = (server.clone(), server.stopping.subscribe());
    let run = move || {
        let service = Rc::new(Service::new(server, store, pending_logs, redact));
        LocalSet::new().block_on(&runtime, async {
            tokio::select! {
                () = serve(&service, calls) => {}
                () = schedule::run(&service) => {}
                () = scrub::run(&service) => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
    };
    thread::Builder::new().name("leat-backup".into()).spawn(run).map(Some)
}

async fn serve(service: &Rc<Service>, mut calls: mpsc::UnboundedReceiver<Call>) {
    let permits = Rc::new(tokio::sync::Semaphore::new(CLIENT_REQUESTS_MAX));
    loop {
        service.participant.end_abandoned_session();
        if service.server.image().store_claim().is_some_and(|claim| claim.is_written) {
            service.store.set_reached();
        }
        let Ok(call) = tokio::time::timeout(schedule::CHECK_INTERVAL, calls.recv()).await else { continue };
        let (service, permits) = (service.clone(), permits.clone());
        // A caller may have dropped its receiver.
        match call {
            Some(Call::Peer(request, reply)) => {
                spawn_local(async move { drop(reply.send(service.handle_peer_request(request).await)) });
            }
            Some(Call::Client { request, skips_lost, reply }) => {
                spawn_local(async move {
                    // A poll must not wait behind requests to a slow store.
                    let is_poll = matches!(request, BackupRequest::Job { .. });
                    let _permit = if is_poll { None } else { permits.acquire().await.ok() };
                    if !reply.is_closed() {
                        drop(reply.send(service.handle_client_request(request, skips_lost).await));
                    }
                });
            }
            None => return,
        }
    }
}

/// Serves a client's request, which the caller has authorized. `skips_lost` makes a backup partial.
pub async fn handle_client_request(
    server: &Server,
    request: BackupRequest,
    skips_lost: bool,
) -> Result<BackupResponse, ApiError> {
    call(server, |reply| Call::Client { request, skips_lost, reply }).await
}

/// Serves a `PeerRequest::Backup`.
pub async fn handle_peer_request(server: &Server, request: Bytes) -> Result<PeerResponse, ApiError> {
    Ok(PeerResponse { index: 0, body: call(server, |reply| Call::Peer(request, reply)).await? })
}

async fn call<T>(server: &Server, build: impl FnOnce(Reply<T>) -> Call) -> Result<T, ApiError> {
    if server.store().is_none() {
        let reason = "backups need an object store; set leat.remote.url on every broker";
        return Err(ApiError::new(ErrorCode::INVALID_CONFIG, reason));
    }
    let (reply, response) = oneshot::channel();
    let sender = server.backups.get().and_then(|sender| sender.downcast_ref::<mpsc::UnboundedSender<Call>>());
    let not_running = || ApiError::new(ErrorCode::NOT_CONTROLLER, "the broker is starting or stopping");
    sender.and_then(|sender| sender.send(build(reply)).ok()).ok_or_else(not_running)?;
    response.await.map_err(|_| not_running())?
}
