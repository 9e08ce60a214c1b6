//! The control connection to one node. It carries heartbeats, this node's leadership reports, and
//! requests with their responses.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use leat_metadata::LevelError;
use leat_storage::GroupId;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::duplicate;
use super::frame::{FrameBuffer, FrameReader, PEER_FRAME_BYTES_MAX};
use super::handshake::{self, PeerConnection};
use super::leader_cache::LeaderReport;
use super::socket::Reader;
use super::wire::{Body, Call, Frame, Leader, Leaders, Purpose, REMOVED_DIRECTORY_ID, Reply};
use super::{OutgoingCall, Peers};

/// The heartbeat interval.
pub(super) const PEER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum backoff between attempts to reach a node.
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Maximum number of leadership reports per frame.
const LEADER_REPORTS_PER_FRAME_MAX: usize = 5_000;

/// Maximum number of requests awaiting a response. Further requests fail immediately.
const IN_FLIGHT_REQUESTS_MAX: usize = 10_000;

/// Maintains the control connection to a node for as long as its address is known.
pub(super) async fn run(peers: &Peers, node: i32) {
    let (sender, mut calls) = mpsc::unbounded_channel();
    peers.call_queues.lock().insert(node, sender);
    let mut backoff = Duration::from_millis(10);
    loop {
        let Some(address) = peers.address(node) else { return };
        let mut was_connected = false;
        let link = async {
            let connection = peers.connect(node, Purpose::Control, 0).await?;
            (was_connected, backoff) = (true, Duration::from_millis(10));
            serve(peers, connection, &mut calls).await
        };
        let result = peers.until_rerouted(node, link).await;
        match result {
            Ok(()) => {}
            Err(error) if was_connected => tracing::debug!(node, %error, "a control link closed"),
            Err(error) if error.kind() == duplicate::LOCAL_NODE_ID_IN_USE => {
                return peers.fail(&format!("node {node}: {error}"));
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::PermissionDenied | duplicate::PEER_IS_DUPLICATE) => {
                tracing::warn!(node, %address, %error, "a broker refused the connection");
            }
            Err(error) => tracing::debug!(node, %address, %error, "a broker is unreachable"),
        }
        // Fail the requests that were queued in the meantime.
        while calls.try_recv().is_ok() {}
        if !was_connected {
            peers.addresses.lock().mark_unreachable(node, &address);
            // A host that is down must not delay the next attempt.
            let _ = timeout(RECONNECT_BACKOFF_MAX, rediscover(peers, node, &address)).await;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(RECONNECT_BACKOFF_MAX);
    }
}

/// Queries the seed addresses that no live broker uses, because any other broker may have changed
/// its address since it registered. Also queries the unreachable address: a broker there that has
/// lost its data thereby learns that it must not bootstrap a cluster.
async fn rediscover(peers: &Peers, unreachable_node: i32, unreachable_address: &String) {
    let live_addresses: Vec<String> = peers.alive().keys().filter_map(|&node| peers.address(node)).collect();
    let seeds = peers.local.seeds.iter().filter(|seed| **seed != peers.local.address && !live_addresses.contains(seed));
    let queries = seeds.filter(|seed| *seed != unreachable_address).chain([unreachable_address]).map(async |seed| {
        let connected = handshake::connect(seed, &peers.local, Purpose::Query, 0).await;
        // The new address of a rejected broker is not adopted, so no control link reports it.
        if let Some(error) = connected.as_ref().err().and_then(|error| error.get_ref()?.downcast_ref::<LevelError>())
            && seed != unreachable_address
        {
            tracing::warn!(address = %seed, %error, "cannot join a broker");
        }
        if let Ok((_, handshake_response)) = connected
            && handshake_response.cluster_id == peers.local.cluster_id
        {
            // A live broker has reported its own address. It also responds under another broker's
            // name while that name resolves to an IP address that has been reassigned.
            let found = handshake_response.node_id;
            if found == unreachable_node || !peers.alive().contains_key(&found) {
                peers.set_discovered_address(found, seed);
            }
            if handshake_response.registered_directory_id == REMOVED_DIRECTORY_ID.as_bytes() {
                peers.unregistered.notify_waiters();
            }
        }
    });
    join_all(queries).await;
}

async fn serve(
    peers: &Peers,
    connection: PeerConnection,
    calls: &mut mpsc::UnboundedReceiver<OutgoingCall>,
) -> io::Result<()> {
    let PeerConnection { reader, mut writer, node_id, incarnation } = connection;
    let is_replaced = peers.watch_incarnation(node_id);
    let mut heartbeats = interval(PEER_HEARTBEAT_INTERVAL);
    heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut heartbeat_trigger = peers.heartbeat_trigger.subscribe();
    let (mut sent_version, mut last_request_id) = (0, 0);
    let mut pending: HashMap<u64, oneshot::Sender<Reply>> = HashMap::new();
    // Read responses in a separate task: a read that is cancelled midway would lose the bytes
    // already received.
    let (replies, mut reply_receiver) = mpsc::unbounded_channel();
    let reading = tokio::task::spawn_local(read_replies(reader, replies));
    let _guard = AbortOnDrop(reading);
    loop {
        let changed = peers.leader_cache.changed.notified();
        tokio::pin!(changed);
        changed.as_mut().enable();
        loop {
            let (leaders, version) = peers.leader_cache.changes_since(sent_version, LEADER_REPORTS_PER_FRAME_MAX);
            sent_version = version;
            if leaders.is_empty() {
                break;
            }
            let leaders = leaders.iter().map(|(group, report)| leader(*group, report)).collect();
            send(&mut writer, Body::Leaders(Leaders { leaders })).await?;
        }
        tokio::select! {
            _ = heartbeats.tick() => {
                if is_replaced(incarnation) {
                    return Err(io::Error::other("the node was replaced by another process"));
                }
                if peers.has_suspended_heartbeats() {
                    continue;
                }
                send(&mut writer, Body::Ping(peers.ping())).await?;
                if let Some(watermarks) = peers.source_watermarks.to_wire() {
                    send(&mut writer, Body::Watermarks(watermarks)).await?;
                }
            }
            _ = heartbeat_trigger.changed() => heartbeats.reset_immediately(),
            () = &mut changed => {}
            call = calls.recv() => {
                let Some(OutgoingCall { request, reply }) = call else { return Ok(()) };
                if pending.len() == IN_FLIGHT_REQUESTS_MAX {
                    // An older release never responds to a request that it does not know.
                    pending.retain(|_, reply| !reply.is_closed());
                }
                if pending.len() < IN_FLIGHT_REQUESTS_MAX {
                    last_request_id += 1;
                    pending.insert(last_request_id, reply);
                    send(&mut writer, Body::Call(Call { id: last_request_id, request: Some(request) })).await?;
                }
            }
            reply = reply_receiver.recv() => {
                let Some(reply) = reply else { return Err(io::ErrorKind::UnexpectedEof.into()) };
                if let Some(pending) = pending.remove(&reply.id) {
                    // The caller may have dropped the receiver.
                    let _ = pending.send(reply);
                }
            }
        }
    }
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn read_replies(mut reader: FrameReader<Reader>, replies: mpsc::UnboundedSender<Reply>) {
    while let Ok(Some(frame)) = reader.next(PEER_FRAME_BYTES_MAX).await {
        let Ok(frame) = Frame::decode(frame.header) else { return };
        if let Some(Body::Reply(reply)) = frame.body
            && replies.send(reply).is_err()
        {
            return;
        }
    }
}

pub(super) async fn send(writer: &mut (impl tokio::io::AsyncWrite + Unpin), body: Body) -> io::Result<()> {
    FrameBuffer::message(&Frame { body: Some(body) }).write(writer).await
}

fn leader(group: GroupId, report: &LeaderReport) -> Leader {
    let LeaderReport { epoch, log_start, .. } = *report;
    Leader { group: group.into(), epoch, in_sync: report.in_sync.clone(), log_start }
}
