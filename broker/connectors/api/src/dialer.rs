//! Opens the connections of drivers, only to hosts that the operator has allowed.
//!
//! A name is resolved once per connection, so the address that is checked is the one that is used.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use leat_config::{AllowedHosts, Config};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::{Error, Result, Stream};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);
/// For each address of a name.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection fails after this long without a TCP acknowledgement. The kernel's default is 15
/// minutes.
const TCP_TIMEOUT: Duration = Duration::from_secs(30);

/// All its errors are transient, so a connector recovers once the operator has allowed its host.
#[derive(Debug, Clone)]
pub struct Dialer {
    allowed: AllowedHosts,
}

impl Dialer {
    pub fn new(config: &Config) -> Dialer {
        Dialer { allowed: config.leat_connector_allowed_hosts.clone() }
    }

    /// Checks that a connection would be allowed, without opening one.
    pub async fn check(&self, host: &str, port: u16) -> Result<()> {
        self.resolve(host, port).await.map(drop)
    }

    /// `host` is a name or an IP address, with or without brackets.
    pub async fn connect(&self, host: &str, port: u16) -> Result<Stream> {
        self.connect_tcp(host, port).await.map(Stream::new)
    }

    /// Like [`Dialer::connect`], for a client that has its own TLS.
    pub async fn connect_tcp(&self, host: &str, port: u16) -> Result<TcpStream> {
        let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for address in self.resolve(host, port).await? {
            match open(address).await {
                Ok(socket) => return Ok(socket),
                Err(error) => last_error = error,
            }
        }
        Err(Error::Transient(format!("cannot connect to {}: {last_error}", authority(host, port))))
    }

    /// Returns at least one address, and only allowed ones.
    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        let host = without_brackets(host);
        let refusal = || {
            format!(
                "connectors are not allowed to connect to {0}; add it to the configuration of every broker, as in \
                 leat.connector.allowed.hosts={0}, and restart them",
                authority(host, port)
            )
        };
        if self.allowed.is_empty() {
            return Err(Error::Transient(refusal()));
        }
        let lookup = timeout(RESOLVE_TIMEOUT, lookup_host((host, port))).await;
        let addresses: Vec<SocketAddr> = match lookup.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(addresses) => addresses.filter(|address| self.allowed.allows(host, *address)).collect(),
            Err(error) if self.allowed.allows(host, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))) => {
                return Err(Error::Transient(format!("cannot resolve {host}: {error}")));
            }
            Err(error) => {
                return Err(Error::Transient(format!(
                    "cannot resolve {host} ({error}), and leat.connector.allowed.hosts does not list {}",
                    authority(host, port)
                )));
            }
        };
        if addresses.is_empty() { Err(Error::Transient(refusal())) } else { Ok(addresses) }
    }
}

async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    socket.set_nodelay(true)?;
    let options = SockRef::from(&socket);
    options.set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_TIMEOUT / 3).with_interval(TCP_TIMEOUT / 6))?;
    options.set_tcp_user_timeout(Some(TCP_TIMEOUT))?;
    Ok(socket)
}

pub(crate) fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

fn authority(host: &str, port: u16) -> String {
    let host = without_brackets(host);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
