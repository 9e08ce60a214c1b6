//! Rejects a second live process with the same node id, such as one running on a copy of the data
//! directory.

use std::io;
use std::time::Duration;

use super::bootstrap;
use super::handshake::{self, LocalNode};
use super::wire::{Hello, Purpose};
use crate::error::Error;

/// The error kind when a peer reports another live process with this node's id.
pub(super) const LOCAL_NODE_ID_IN_USE: io::ErrorKind = io::ErrorKind::AlreadyExists;

/// The error kind when the peer is itself another live process with this node's id.
pub(super) const PEER_IS_DUPLICATE: io::ErrorKind = io::ErrorKind::AddrInUse;

/// Number of heartbeats that prove that a process is alive. One may still be buffered in the socket
/// of a process that has exited.
const HEARTBEATS_TO_PROVE_ALIVE: u64 = 2;

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long startup waits for a response from a process at the address where the data directory was
/// last used.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A process exists if its connection is still open after this long without a heartbeat: its kernel
/// has responded to TCP keepalives.
const SILENCE_TO_PROVE_HUNG: Duration = handshake::TCP_TIMEOUT.saturating_mul(2);

/// Whether another process has the connecting node's id. Waits until that process sends heartbeats,
/// proves to hang, or is gone.
pub(super) async fn has_live_duplicate(local: &LocalNode, hello: &Hello) -> bool {
    let (node_id, incarnation) = (hello.node_id, hello.incarnation);
    let is_other_directory = local.incarnation_tracker.is_other_directory(node_id, &hello.own_incarnations);
    let restarted_at = (!is_other_directory).then_some(hello.address.as_str());
    let duplicate_heartbeats =
        || local.liveness.lock().other_incarnation_heartbeats(node_id, incarnation, restarted_at);
    let is_hung = || local.liveness.lock().down_since(node_id).is_some_and(|at| at.elapsed() > SILENCE_TO_PROVE_HUNG);
    let Some(initial_heartbeats) = duplicate_heartbeats() else { return false };
    while let Some(heartbeats) = duplicate_heartbeats() {
        if heartbeats >= initial_heartbeats + HEARTBEATS_TO_PROVE_ALIVE || is_hung() {
            return true;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    false
}

pub(super) fn error_message(node_id: i32) -> String {
    format!(
        "node id {node_id} is used twice: another process is running with it. Stop one of them; an \
         additional broker needs an empty data directory and its own node.id"
    )
}

/// Fails if this node still runs at the address where its data directory was last used. Blocks.
pub fn probe(local: &LocalNode, address: &str) -> Result<(), Error> {
    let connect =
        async || tokio::time::timeout(PROBE_TIMEOUT, handshake::connect(address, local, Purpose::Query, 0)).await;
    match bootstrap::block_on(async || connect().await.map(|connected| connected.map(drop)))? {
        Ok(Err(error)) if is_duplicate(&error) => Err(Error::Failed(format!("{address}: {error}"))),
        _ => Ok(()),
    }
}

pub(super) fn is_duplicate(error: &io::Error) -> bool {
    [PEER_IS_DUPLICATE, LOCAL_NODE_ID_IN_USE].contains(&error.kind())
}
