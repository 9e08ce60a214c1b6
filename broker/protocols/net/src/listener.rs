//! Accepts connections and distributes them to the shards.

use std::cell::Cell;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::try_join_all;
use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use leat_config::Config;

/// A bound socket that accepts connections.
#[derive(Debug)]
pub struct BoundListener {
    pub socket: std::net::TcpListener,
    pub address: SocketAddr,
}

impl BoundListener {
    /// Binds immediately, so that startup fails if the port is in use.
    pub fn bind(host: &str, port: u16, backlog: i32) -> io::Result<BoundListener> {
        Self::bind_families(host, port, backlog, false)
    }

    /// Like [`Self::bind`], but `[::]` leaves the port's IPv4 addresses to another listener.
    pub fn bind_one_family(host: &str, port: u16, backlog: i32) -> io::Result<BoundListener> {
        Self::bind_families(host, port, backlog, true)
    }

    fn bind_families(host: &str, port: u16, backlog: i32, only_v6: bool) -> io::Result<BoundListener> {
        let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");
        for address in (host, port).to_socket_addrs()? {
            match bind(address, backlog, only_v6) {
                Ok(socket) => return Ok(BoundListener { address: socket.local_addr()?, socket }),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }
}

fn bind(address: SocketAddr, backlog: i32, only_v6: bool) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if only_v6 && address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Sets the configured buffer sizes of a connection. If none are configured, the kernel chooses.
pub fn set_buffer_sizes(stream: &TcpStream, config: &Config) {
    let socket = SockRef::from(stream);
    let send_result = usize::try_from(config.socket_send_buffer_bytes).map(|bytes| socket.set_send_buffer_size(bytes));
    let receive_result =
        usize::try_from(config.socket_receive_buffer_bytes).map(|bytes| socket.set_recv_buffer_size(bytes));
    for error in [send_result, receive_result].into_iter().filter_map(|result| result.ok()?.err()) {
        tracing::debug!(%error, "could not set a socket's buffer size");
    }
}

/// Decrements the count of open connections when it is dropped.
#[derive(Debug)]
pub struct ConnectionGuard(Arc<AtomicUsize>);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A connection for a shard to register with its own runtime.
#[derive(Debug)]
pub struct AcceptedConnection {
    pub stream: std::net::TcpStream,
    pub peer: SocketAddr,
    /// The index of the listener that accepted it.
    pub listener: usize,
    pub guard: ConnectionGuard,
}

/// Distributes connections to the shards round-robin.
struct Dispatcher {
    shards: Vec<mpsc::UnboundedSender<AcceptedConnection>>,
    next_shard: Cell<usize>,
    open_connections: Arc<AtomicUsize>,
    connections_max: usize,
}

/// Accepts connections on all listeners until `stop` is set. While `connections_max` are open, a
/// new connection is closed at once.
pub async fn accept(
    listeners: Vec<BoundListener>,
    shards: Vec<mpsc::UnboundedSender<AcceptedConnection>>,
    connections_max: usize,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    let dispatcher = Dispatcher { shards, next_shard: Cell::new(0), open_connections: Arc::default(), connections_max };
    let accepting =
        listeners.into_iter().enumerate().map(|(listener, bound)| dispatcher.accept(listener, bound, stop.clone()));
    try_join_all(accepting).await.map(drop)
}

impl Dispatcher {
    async fn accept(&self, listener: usize, bound: BoundListener, mut stop: watch::Receiver<bool>) -> io::Result<()> {
        let socket = TcpListener::from_std(bound.socket)?;
        loop {
            let accepted = tokio::select! {
                accepted = socket.accept() => accepted,
                _ = stop.wait_for(|stop| *stop) => return Ok(()),
            };
            match accepted {
                Ok((stream, peer)) => self.dispatch(listener, stream, peer),
                Err(error) => {
                    // Most likely, the process has no file descriptor left: wait until some are
                    // free.
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn dispatch(&self, listener: usize, stream: TcpStream, peer: SocketAddr) {
        let (guard, connections_max) = (ConnectionGuard(self.open_connections.clone()), self.connections_max);
        if self.open_connections.fetch_add(1, Ordering::Relaxed) >= connections_max {
            tracing::warn!(%peer, connections_max, "connection rejected: max.connections reached");
            return;
        }
        if stream.set_nodelay(true).is_ok()
            && let Ok(stream) = stream.into_std()
        {
            let shard_counter = self.next_shard.replace(self.next_shard.get() + 1);
            let _ = self.shards[shard_counter % self.shards.len()].send(AcceptedConnection {
                stream,
                peer,
                listener,
                guard,
            });
        }
    }
}
