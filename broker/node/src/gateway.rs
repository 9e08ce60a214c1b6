//! Kafka connections that the broker opens for a connector, a SQL statement or a client of its HTTP
//! API. They need no listener and no credentials, and are otherwise served like any other: the same
//! handlers apply ACLs, quotas and validation, and write the audit log.

use std::io;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::BoxFuture;
use leat_authorizer::Caller;
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The listener name of these connections. No configured listener has an empty name.
pub const LISTENER: &str = "";

/// The host in the address of a broker, whose port is the node id.
pub const HOST: &str = "node";

/// The bootstrap address of a client with a [`Connect`], which reads it as the local broker.
pub const BOOTSTRAP: &str = "local:1";

/// Opens the connection of a Kafka client to an address.
pub type Connect = Arc<dyn Fn(&str) -> BoxFuture<'static, io::Result<tokio::net::TcpStream>> + Send + Sync>;

/// The broker's end of a connection.
#[derive(Debug)]
pub struct GatewayConnection {
    pub stream: TcpStream,
    pub caller: Caller,
}

/// Distributes the connections to the shards.
#[derive(Debug, Default)]
pub struct Gateway {
    shards: Mutex<Vec<mpsc::UnboundedSender<GatewayConnection>>>,
    next_shard: AtomicUsize,
}

impl Gateway {
    /// Adds a shard, which is to serve what it receives.
    pub fn subscribe(&self) -> mpsc::UnboundedReceiver<GatewayConnection> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.shards.lock().push(sender);
        receiver
    }

    /// Opens a connection to this broker, and returns the client's end.
    pub(crate) fn connect(&self, caller: Caller) -> io::Result<TcpStream> {
        let (client, stream) = socket_pair()?;
        let shards = self.shards.lock();
        let index = self.next_shard.fetch_add(1, Ordering::Relaxed).checked_rem(shards.len());
        match index.map(|index| shards[index].send(GatewayConnection { stream, caller })) {
            Some(Ok(())) => Ok(client),
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

/// Two connected, non-blocking Unix sockets, which no other process can reach. They are typed as
/// `TcpStream`, so that client and broker each keep a single code path: reads, writes and
/// `sendfile` work the same. They have no addresses and no TCP options.
pub(crate) fn socket_pair() -> io::Result<(TcpStream, TcpStream)> {
    let convert = |socket: UnixStream| socket.set_nonblocking(true).map(|()| TcpStream::from(OwnedFd::from(socket)));
    let (first, second) = UnixStream::pair()?;
    Ok((convert(first)?, convert(second)?))
}
