//! The peer thread: accepts connections from other brokers, serves their requests, and maintains
//! the control links.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use prost::Message;
use raft::eraftpb;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::LocalSet;

use super::control::{self, PEER_HEARTBEAT_INTERVAL};
use super::frame::{FrameReader, PEER_FRAME_BYTES_MAX, invalid};
use super::handshake::{self, PeerConnection};
use super::leader_cache::LeaderReport;
use super::snapshot_transfer::{self, SnapshotSource};
use super::socket::DetachedSocket;
use super::wire::{Body, Call, Frame, Leader, Leaders, Purpose, Reply, SnapshotNeeded, SnapshotRequest};
use super::{
    AppendBudget, AppendPermit, HandshakeError, PeerCall, PeerResponse, Peers, SnapshotError, convert, probe, relay,
    tunnel,
};
use crate::fence::FenceReason;
use leat_authorizer::Caller;
use leat_disk::Pool;
use leat_disk::throttle;
use leat_metadata::ApiError;

/// How often, and how many times, to check whether a node's port is closed after its control
/// connection has dropped.
const PORT_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const PORT_CHECK_ATTEMPTS: usize = 25;

/// A closure to run on another thread.
pub(crate) type Task = Box<dyn FnOnce() + Send>;

type SnapshotReply = oneshot::Sender<Result<SnapshotSource, SnapshotError>>;

type RaftMessageHandler = Box<dyn Fn(GroupId, i32, eraftpb::Message, AppendPermit) + Send + Sync>;

type HandshakeErrorHandler = Box<dyn Fn(IpAddr, &io::Error) + Send + Sync>;

/// The callbacks through which the peer thread dispatches what it receives.
pub struct PeerCallbacks {
    /// Handles a Raft message for a local replica, given the sending node.
    pub on_raft_message: RaftMessageHandler,
    pub append_budget: AppendBudget,
    /// Called when the group's leader no longer has the entries that this node is missing. Receives
    /// the leader and its first index.
    pub on_snapshot_needed: Box<dyn Fn(GroupId, i32, u64) + Send + Sync>,
    /// Provides a snapshot of a group that this node leads. If the `bool` argument is true, the
    /// snapshot includes everything that any replica has acknowledged so far.
    pub snapshot_source: Box<dyn Fn(GroupId, bool, SnapshotReply) + Send + Sync>,
    /// The threads that read logs for snapshots, and the throttle shared by all transfers.
    pub pool: Pool,
    pub catch_up_throttle: Arc<throttle::SharedThrottle>,
    /// Handles a request from another node.
    pub handle_call: Box<dyn Fn(PeerCall) + Send + Sync>,
    /// Returns the directory id that a node is registered with, or the reason to reject the node.
    pub registered_directory_id: Box<dyn Fn(i32) -> Result<Option<Uuid>, HandshakeError> + Send + Sync>,
    /// Called when the handshake of an incoming connection from this address has failed.
    pub on_handshake_error: HandshakeErrorHandler,
    /// Opens a Kafka connection to this broker for a client that another broker has authenticated.
    pub connect_client: Box<dyn Fn(Caller) -> io::Result<std::net::TcpStream> + Send + Sync>,
    /// Runs a connection's read loop on a shard's thread.
    pub run_on_shard: Box<dyn Fn(usize, Task) + Send + Sync>,
}

/// Starts the peer thread, which exits when `stop` is set.
pub fn start(
    peers: Arc<Peers>,
    listener: std::net::TcpListener,
    callbacks: PeerCallbacks,
    mut stop: watch::Receiver<bool>,
) -> io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name("leat-peers".into()).spawn(move || {
        LocalSet::new().block_on(&runtime, async move {
            let callbacks = Arc::new(callbacks);
            tokio::task::spawn_local(maintain_links(peers.clone()));
            tokio::task::spawn_local(expire(peers.clone()));
            tokio::select! {
                result = accept(&peers, listener, callbacks) => {
                    if let Err(error) = result {
                        tracing::error!(%error, "peer listener failed; accepting no broker connections");
                    }
                }
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
    })
}

/// Maintains a control link to every known node.
async fn maintain_links(peers: Arc<Peers>) {
    let mut links: HashMap<i32, tokio::task::JoinHandle<()>> = HashMap::new();
    loop {
        // A link exits if a node that is still joining rejects it before the metadata has the
        // node's address.
        links.retain(|_, link| !link.is_finished());
        for node in peers.other_nodes() {
            links.entry(node).or_insert_with(|| tokio::task::spawn_local(maintain_link(peers.clone(), node)));
        }
        peers.addresses_changed.notified().await;
    }
}

async fn maintain_link(peers: Arc<Peers>, node: i32) {
    tokio::select! {
        () = control::run(&peers, node) => {}
        () = probe::run(&peers, node) => {}
    }
    peers.update_routes(|routes| routes.remove(node));
}

async fn expire(peers: Arc<Peers>) {
    loop {
        tokio::time::sleep(PEER_HEARTBEAT_INTERVAL).await;
        peers.expire_liveness();
    }
}

async fn accept(peers: &Arc<Peers>, listener: std::net::TcpListener, callbacks: Arc<PeerCallbacks>) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a broker connection");
                tokio::time::sleep(PEER_HEARTBEAT_INTERVAL).await;
                continue;
            }
        };
        let (peers, callbacks) = (peers.clone(), callbacks.clone());
        tokio::task::spawn_local(async move {
            if let Err(error) = serve(peers, stream, address.ip(), callbacks).await {
                tracing::debug!(%error, "a connection from a broker failed");
            }
        });
    }
}

async fn serve(peers: Arc<Peers>, stream: TcpStream, host: IpAddr, callbacks: Arc<PeerCallbacks>) -> io::Result<()> {
    let accepted_at = Instant::now();
    let received = handshake::receive(stream, &peers.local, &callbacks.registered_directory_id).await;
    let mut peer = received.inspect_err(|error| (callbacks.on_handshake_error)(host, error))?;
    let is_relayed = peer.purpose == Purpose::Relay;
    if is_relayed {
        let Some(source) = relay::accept(&peers, peer, &callbacks).await? else { return Ok(()) };
        peer = source;
    }
    if !matches!(peer.purpose, Purpose::Query | Purpose::Probe) {
        // The address may be missing from this node's metadata, which may have to come from that
        // very node.
        peers.set_discovered_address(peer.connection.node_id, &peer.address);
        peers.admit(peer.connection.node_id, peer.connection.incarnation);
    }
    match peer.purpose {
        Purpose::Query | Purpose::Relay => {}
        Purpose::Control => {
            let address = (!is_relayed).then_some(peer.address);
            peers.local.liveness.lock().on_connect(peer.connection.node_id, address, accepted_at);
            serve_control(&peers, peer.connection, accepted_at, &callbacks).await;
        }
        Purpose::Replication => serve_replication(peer.shard, peer.connection, peers, callbacks),
        Purpose::Snapshot => serve_snapshot(peer.connection, &callbacks).await,
        Purpose::Tunnel => tunnel::serve(peer.connection, &callbacks).await?,
        Purpose::Probe => probe::serve(&peers, peer.connection).await?,
    }
    Ok(())
}

/// Reads a control link until it closes, or the node opens another. A call that a broken link has
/// delayed must not run after its retry: it could end a producer's next transaction.
async fn serve_control(
    peers: &Arc<Peers>,
    connection: PeerConnection,
    accepted_at: Instant,
    callbacks: &PeerCallbacks,
) {
    let PeerConnection { mut reader, mut writer, node_id, incarnation } = connection;
    let is_latest = || peers.local.liveness.lock().is_latest_connection(node_id, accepted_at);
    let (replies, mut reply_receiver) = mpsc::unbounded_channel::<Reply>();
    let writer_task = tokio::task::spawn_local(async move {
        while let Some(reply) = reply_receiver.recv().await {
            if control::send(&mut writer, Body::Reply(reply)).await.is_err() {
                return;
            }
        }
    });
    peers.mark_alive(node_id, incarnation);
    while let Ok(Some(frame)) = reader.next(PEER_FRAME_BYTES_MAX).await {
        let Ok(frame) = Frame::decode(frame.header) else { break };
        if peers.is_superseded(node_id, incarnation) || !is_latest() {
            break;
        }
        match frame.body {
            Some(Body::Ping(ping)) => peers.handle_heartbeat(node_id, incarnation, ping),
            Some(Body::Leaders(reports)) => update_leaders(peers, node_id, reports),
            Some(Body::Watermarks(reports)) => peers.source_watermarks.update(&reports),
            Some(Body::Call(call)) => handle_call(callbacks, call, &replies),
            // Ignore messages meant for other connection types or from a later release.
            Some(_) | None => {}
        }
    }
    writer_task.abort();
    if !is_latest() {
        return;
    }
    peers.local.liveness.lock().on_disconnect(node_id, incarnation);
    if is_peer_port_closed(peers, node_id).await {
        peers.mark_exited(node_id, incarnation);
    }
}

/// Whether a node's port is closed after its link has dropped. A killed process closes its sockets
/// one at a time, so this checks repeatedly.
async fn is_peer_port_closed(peers: &Peers, node_id: i32) -> bool {
    let Some(address) = peers.address(node_id) else { return false };
    for _ in 0..PORT_CHECK_ATTEMPTS {
        let connecting = tokio::time::timeout(handshake::HANDSHAKE_TIMEOUT, peers.local.resolver.connect(&address));
        // An address that drops packets proves nothing; the node's heartbeats expire instead.
        let Ok(connected) = connecting.await else { return false };
        if connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return true;
        }
        tokio::time::sleep(PORT_CHECK_INTERVAL).await;
    }
    false
}

fn update_leaders(peers: &Peers, leader: i32, reports: Leaders) {
    for reports in reports.leaders {
        let Leader { group, epoch, in_sync, log_start } = reports;
        peers.leader_cache.update(group.into(), LeaderReport { leader, epoch, in_sync, log_start });
    }
}

fn handle_call(callbacks: &PeerCallbacks, call: Call, replies: &mpsc::UnboundedSender<Reply>) {
    let Call { id, request: Some(request) } = call else { return };
    let (reply, result) = oneshot::channel();
    (callbacks.handle_call)(PeerCall { request, reply });
    let replies = replies.clone();
    tokio::task::spawn_local(async move {
        let Ok(result) = result.await else { return };
        let reply = match result {
            Ok(PeerResponse { index, body }) => Reply { id, index, body, ..Reply::default() },
            Err(ApiError { code, message: reason }) => {
                Reply { id, error_code: code.0.into(), reason, ..Reply::default() }
            }
        };
        // The peer may have disconnected.
        let _ = replies.send(reply);
    });
}

/// Sends a snapshot to a replica that requests one.
async fn serve_snapshot(connection: PeerConnection, callbacks: &PeerCallbacks) {
    let PeerConnection { mut reader, writer, node_id, .. } = connection;
    let Ok(Frame { body: Some(Body::SnapshotRequest(request)) }) = reader.message(PEER_FRAME_BYTES_MAX).await else {
        return;
    };
    let SnapshotRequest { group, fingerprints, needs_barrier: must_be_complete } = request;
    let (reply, source) = oneshot::channel();
    (callbacks.snapshot_source)(group.into(), must_be_complete, reply);
    let source = source.await.unwrap_or(Err(SnapshotError::Stopping));
    let sent =
        snapshot_transfer::send(writer, source, fingerprints, &callbacks.pool, &callbacks.catch_up_throttle).await;
    match sent {
        Ok(bytes) => tracing::info!(node_id, partition = group.partition, bytes, "sent a snapshot to a replica"),
        Err(error) => {
            tracing::warn!(node_id, partition = group.partition, %error, "could not send a snapshot to a replica")
        }
    }
}

/// Hands a replication connection to the shard that most of its messages are for.
fn serve_replication(shard: usize, connection: PeerConnection, peers: Arc<Peers>, callbacks: Arc<PeerCallbacks>) {
    let PeerConnection { node_id, incarnation, .. } = connection;
    let Ok((detached, buffered)) = connection.detach() else { return };
    let on_shard = callbacks.clone();
    (on_shard.run_on_shard)(
        shard,
        Box::new(move || {
            tokio::task::spawn_local(async move {
                if let Err(error) = read_raft(detached, buffered, (node_id, incarnation), &peers, &callbacks).await {
                    tracing::warn!(node_id, %error, "a replication connection from a broker failed");
                }
            });
        }),
    );
}

async fn read_raft(
    detached: DetachedSocket,
    buffered: BytesMut,
    (node_id, incarnation): (i32, u64),
    peers: &Peers,
    callbacks: &PeerCallbacks,
) -> io::Result<()> {
    let (read_half, _writer) = detached.attach()?.split();
    let mut reader = FrameReader::with_buffer(read_half, buffered);
    let mut budget = callbacks.append_budget.clone();
    while let Some(frame) = reader.next(PEER_FRAME_BYTES_MAX).await? {
        if peers.is_superseded(node_id, incarnation) {
            break;
        }
        // Over links that carry only small messages, this broker would stay leader and commit nothing.
        if peers.fence.reason() == Some(FenceReason::NoMajority) && !peers.alive().contains_key(&node_id) {
            continue;
        }
        let header = Frame::decode(frame.header).map_err(|error| invalid(error.to_string()))?;
        match header.body {
            Some(Body::Raft(header)) => {
                let len = frame.payload.len();
                let (group, message) = convert::from_wire(header, budget.unshare(frame.payload))
                    .map_err(|reason| invalid(reason.to_owned()))?;
                if let Some(permit) = budget.acquire(if group == GroupId::METADATA { 0 } else { len }).await {
                    (callbacks.on_raft_message)(group, node_id, message, permit);
                }
            }
            Some(Body::SnapshotNeeded(SnapshotNeeded { group: Some(group), first_index })) => {
                (callbacks.on_snapshot_needed)(group.into(), node_id, first_index);
            }
            _ => {}
        }
    }
    Ok(())
}
