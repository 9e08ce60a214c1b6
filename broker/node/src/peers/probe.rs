//! Probes the direct link to each node, so that a broken one gets a [relay](super::relay). A probe
//! is a round trip, so it also fails if only one direction is broken.

use std::io;
use std::time::Instant;

use bytes::Bytes;
use leat_replica::peers::{PROBE_INTERVAL, Routes};
use tokio::time::{sleep, timeout};

use super::Peers;
use super::frame::{FrameBuffer, HANDSHAKE_BYTES_MAX};
use super::handshake::{HANDSHAKE_TIMEOUT, PeerConnection};
use super::wire::{Probe, Purpose};

/// Fills a jumbo frame. A path with a wrong MTU carries heartbeats, but no entries.
static PADDING: [u8; 9000] = [0; 9000];

/// One of this many probes is padded, starting with the first of each connection.
const PADDING_INTERVAL: usize = 16;

/// Probes a node until the future is dropped.
pub(super) async fn run(peers: &Peers, node: i32) {
    loop {
        peers.update_routes(|routes| routes.insert(node));
        tokio::select! {
            result = send_probes(peers, node) => tracing::trace!(node, ?result, "a probe failed"),
            // The attempt may be waiting for a machine that no longer exists.
            () = wait_for_return(peers, node) => continue,
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// Waits until a node is alive after it was down, or has restarted.
async fn wait_for_return(peers: &Peers, node: i32) {
    loop {
        let before = peers.alive().get(&node).copied();
        peers.probe_trigger.notified().await;
        if peers.alive().get(&node).is_some_and(|incarnation| Some(*incarnation) != before) {
            return;
        }
    }
}

async fn send_probes(peers: &Peers, node: i32) -> io::Result<()> {
    let connection = peers.connect_directly(node, Purpose::Probe, 0).await;
    match &connection {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => peers.closed_ports.lock().insert(node),
        _ => peers.closed_ports.lock().remove(&node),
    };
    let PeerConnection { mut reader, mut writer, .. } = connection?;
    let mut count: usize = 0;
    loop {
        let padding = if count.is_multiple_of(PADDING_INTERVAL) { Bytes::from_static(&PADDING) } else { Bytes::new() };
        count += 1;
        FrameBuffer::message(&Probe { padding, ..Probe::default() }).write(&mut writer).await?;
        let Probe { reachable, .. } = timeout(HANDSHAKE_TIMEOUT, reader.message(HANDSHAKE_BYTES_MAX)).await??;
        peers.update_routes(|routes| routes.on_response(node, reachable, Instant::now()));
        sleep(PROBE_INTERVAL).await;
    }
}

/// Responds to probes until the connection fails.
pub(super) async fn serve(peers: &Peers, connection: PeerConnection) -> io::Result<()> {
    let PeerConnection { mut reader, mut writer, .. } = connection;
    loop {
        // The padding is returned, so that both ends notice a loss in either direction.
        let Probe { padding, .. } = reader.message(HANDSHAKE_BYTES_MAX).await?;
        // A broker with a hung shard cannot relay.
        let reachable = match peers.has_suspended_heartbeats() {
            true => Vec::new(),
            false => peers.routes.lock().directly_reachable(Instant::now()),
        };
        FrameBuffer::message(&Probe { reachable, padding }).write(&mut writer).await?;
    }
}

impl Peers {
    /// Whether a node counts as down, although nothing shows that its process has exited.
    pub(crate) fn is_silent(&self, node: i32) -> bool {
        !self.alive().contains_key(&node) && !self.closed_ports.lock().contains(&node)
    }

    /// Changes the routes and publishes the relays. Only the peer thread calls this.
    pub(super) fn update_routes(&self, change: impl FnOnce(&mut Routes)) {
        let mut routes = self.routes.lock();
        change(&mut routes);
        let relays = routes.relays();
        drop(routes);
        if *self.relays.borrow() != relays {
            tracing::warn!(?relays, "the brokers that are reached through another broker have changed");
            self.relays.send_replace(relays);
        }
    }
}
