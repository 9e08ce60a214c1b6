//! Carries peer connections through a third broker while the direct link is broken.
//!
//! ```text
//!   source --Relay--> relay --Relay--> target     each hop has its own handshake and TLS
//!          ------- any purpose ------>            then the two ends perform theirs
//! ```
//!
//! The relay only copies bytes, so no user of a connection knows its route. It connects to the
//! target directly, so there are no loops.

use std::io;

use leat_cluster_api::{Problem, Severity};
use tokio::time::timeout;

use super::frame::{FrameBuffer, HANDSHAKE_BYTES_MAX};
use super::handshake::{self, AcceptedPeer, HANDSHAKE_TIMEOUT, PeerConnection};
use super::socket::Writer;
use super::wire::{Purpose, RelayHeader};
use super::{PeerCallbacks, Peers, tunnel};

impl Peers {
    /// Connects to a node on its current route. Use the connection within [`Peers::until_rerouted`].
    pub(super) async fn connect(&self, node: i32, purpose: Purpose, shard: usize) -> io::Result<PeerConnection> {
        let relay = self.relays.borrow().get(&node).copied();
        let Some(relay) = relay else { return self.connect_directly(node, purpose, shard).await };
        let PeerConnection { reader, writer, .. } = self.open_hop(relay, node, shard).await?;
        let handshake = handshake::client_handshake(reader, writer, &self.local, purpose, shard);
        Ok(timeout(HANDSHAKE_TIMEOUT, handshake).await??.0)
    }

    /// Fails `work` when the route to a node changes. TCP would take seconds to notice a broken link.
    pub(super) fn until_rerouted<T, F: Future<Output = io::Result<T>>>(
        &self,
        node: i32,
        work: F,
    ) -> impl Future<Output = io::Result<T>> + use<T, F> {
        let mut relays = self.relays.subscribe();
        let relay = relays.borrow().get(&node).copied();
        async move {
            tokio::select! {
                biased;
                result = work => result,
                _ = relays.wait_for(|relays| relays.get(&node).copied() != relay) => {
                    Err(io::Error::other("the route to the node has changed"))
                }
            }
        }
    }

    async fn open_hop(&self, next: i32, target: i32, shard: usize) -> io::Result<PeerConnection> {
        let mut connection = self.connect_directly(next, Purpose::Relay, shard).await?;
        FrameBuffer::message(&RelayHeader { target }).write(&mut connection.writer).await?;
        Ok(connection)
    }

    /// The health problem of this broker's broken links to live brokers, if it has any.
    pub(crate) fn broken_links(&self) -> Option<Problem> {
        let (local, alive, mut relays) = (self.local.node_id, self.alive(), self.relays.borrow().clone());
        relays.retain(|node, _| alive.contains_key(node));
        let list = |describe: &dyn Fn(i32, i32) -> String| {
            relays.iter().map(|(&node, &relay)| describe(node, relay)).collect::<Vec<_>>().join(", ")
        };
        (!relays.is_empty()).then(|| Problem {
            severity: Severity::Warning,
            summary: format!("The link from broker {local} to {} is broken", list(&|node, _| format!("broker {node}"))),
            detail: format!(
                "It reaches {}. That adds latency and load, and depends on the broker in between.",
                list(&|node, relay| format!("broker {node} through broker {relay}"))
            ),
            remedy: format!(
                "Check the network, firewalls and name resolution from broker {local} to {}.",
                list(&|node, _| self.address(node).unwrap_or_default())
            ),
            ..Problem::default()
        })
    }
}

/// Returns the connection that `hop` carries if it ends at this broker. Otherwise forwards it, on a
/// shard, so that its bytes cannot delay heartbeats.
pub(super) async fn accept(
    peers: &Peers,
    hop: AcceptedPeer,
    callbacks: &PeerCallbacks,
) -> io::Result<Option<AcceptedPeer>> {
    let mut source = hop.connection;
    let RelayHeader { target } = timeout(HANDSHAKE_TIMEOUT, source.reader.message(HANDSHAKE_BYTES_MAX)).await??;
    if target == peers.local.node_id {
        let PeerConnection { reader, writer, .. } = source;
        let handshake = handshake::server_handshake(reader, writer, &peers.local, &callbacks.registered_directory_id);
        return timeout(HANDSHAKE_TIMEOUT, handshake).await?.map(Some);
    }
    let onward = peers.open_hop(target, target, hop.shard).await?;
    // During a migration to TLS, one end may require it while the other has none.
    if matches!(source.writer, Writer::Tls(_)) != matches!(onward.writer, Writer::Tls(_)) {
        return Err(io::Error::other("only one hop of a relayed connection would be encrypted"));
    }
    // The target sends nothing before the source's `Hello`, so nothing is buffered.
    let ((source, received), (onward, _)) = (source.detach()?, onward.detach()?);
    let forward = async move {
        let onward = onward.attach()?;
        onward.set_tcp_timeout(tunnel::TCP_TIMEOUT)?;
        tunnel::copy(source, received, onward).await
    };
    (callbacks.run_on_shard)(hop.shard, Box::new(move || drop(tokio::task::spawn_local(forward))));
    Ok(None)
}
