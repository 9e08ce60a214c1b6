//! Carries a [gateway](crate::gateway) connection to another broker, over the peer port. Each
//! tunnel has a connection of its own, so that a slow client delays nothing else.

use std::io;
use std::net::TcpStream as StdTcpStream;
use std::time::Duration;

use leat_authorizer::Caller;
use tokio::io::{AsyncWriteExt as _, BufReader, copy_buf};
use tokio::net::TcpStream;

use super::frame::{FrameBuffer, HANDSHAKE_BYTES_MAX, invalid};
use super::handshake::{HANDSHAKE_TIMEOUT, PeerConnection};
use super::socket::{DetachedSocket, Socket};
use super::wire::{Purpose, TunnelHeader};
use super::{PeerCallbacks, Peers};
use crate::gateway::socket_pair;

const BUFFER_BYTES: usize = 64 << 10;

/// The TCP timeout. It is long, because a broker stops reading from a client that it throttles.
const TCP_TIMEOUT: Duration = Duration::from_secs(60);

impl Peers {
    /// Opens a connection to `node`, and returns the client's end. A task on the current runtime
    /// relays its bytes.
    pub(crate) async fn open_tunnel(&self, node: i32, caller: &Caller) -> io::Result<StdTcpStream> {
        let PeerConnection { reader, mut writer, .. } = self.connect(node, Purpose::Tunnel, 0).await?;
        let header = TunnelHeader {
            principal: caller.principal().to_owned(),
            host: caller.client().host.to_string(),
            has_password: caller.has_password(),
            is_delegated: caller.is_delegated(),
        };
        FrameBuffer::message(&header).write(&mut writer).await?;
        // The other broker sends nothing before the first request, so nothing is buffered.
        let socket = Socket::join(reader.into_parts().0, writer)?.detach()?;
        let (client, local) = socket_pair()?;
        tokio::spawn(relay(socket, Vec::new(), local));
        Ok(client)
    }
}

/// Connects an incoming tunnel to this broker. Its bytes are relayed on a shard, so that they
/// cannot delay heartbeats.
pub(super) async fn serve(connection: PeerConnection, callbacks: &PeerCallbacks) -> io::Result<()> {
    let PeerConnection { mut reader, writer, node_id, .. } = connection;
    let header: TunnelHeader = tokio::time::timeout(HANDSHAKE_TIMEOUT, reader.message(HANDSHAKE_BYTES_MAX)).await??;
    let host = header.host.parse().map_err(|_| invalid(format!("invalid client address {:?}", header.host)))?;
    let caller = match header {
        TunnelHeader { is_delegated: true, .. } => Caller::delegated(&header.principal, host),
        TunnelHeader { has_password: true, .. } => Caller::with_password(&header.principal, host),
        _ => Caller::new(&header.principal, host),
    };
    let local = (callbacks.connect_client)(caller)?;
    let (reader, buffered) = reader.into_parts();
    let socket = Socket::join(reader, writer)?.detach()?;
    let task = move || drop(tokio::task::spawn_local(relay(socket, buffered.to_vec(), local)));
    (callbacks.run_on_shard)(node_id.unsigned_abs() as usize, Box::new(task));
    Ok(())
}

/// Copies in both directions until either side closes. `received` was read from `remote` earlier.
async fn relay(remote: DetachedSocket, received: Vec<u8>, local: StdTcpStream) -> io::Result<u64> {
    let remote = remote.attach()?;
    remote.set_tcp_timeout(TCP_TIMEOUT)?;
    let (remote_reader, mut remote_writer) = remote.split();
    let (local_reader, mut local_writer) = TcpStream::from_std(local)?.into_split();
    local_writer.write_all(&received).await?;
    let mut remote_reader = BufReader::with_capacity(BUFFER_BYTES, remote_reader);
    let mut local_reader = BufReader::with_capacity(BUFFER_BYTES, local_reader);
    tokio::select! {
        result = copy_buf(&mut remote_reader, &mut local_writer) => result,
        result = copy_buf(&mut local_reader, &mut remote_writer) => result,
    }
}
