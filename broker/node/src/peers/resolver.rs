//! Resolves the names of peers and connects to them.
//!
//! The system's resolver blocks, for tens of seconds if a name server is down. So a lookup runs on
//! a detached thread, at most one per name: no runtime waits for it, not even at shutdown.

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long the result of a lookup is reused, so that retries do not flood the name server.
const RESULT_TTL: Duration = Duration::from_millis(500);

/// How long to wait for a lookup before the previous addresses are tried. The lookup continues, and
/// a later attempt uses its result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to try one of a name's addresses, which may drop packets, if it has further ones.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(1500);

/// The latest lookup of each `host:port`. It is bounded by the addresses that brokers have had.
#[derive(Debug, Default)]
pub(crate) struct Resolver(Mutex<HashMap<String, Arc<watch::Sender<Lookup>>>>);

#[derive(Debug, Default)]
struct Lookup {
    is_running: bool,
    ended_at: Option<Instant>,
    addresses: Vec<SocketAddr>,
    error: Option<String>,
}

impl Lookup {
    /// Keeps the previous addresses while the name server is down. That is safe, because the
    /// handshake identifies the broker.
    fn end(&mut self, result: io::Result<Vec<SocketAddr>>) {
        (self.is_running, self.ended_at) = (false, Some(Instant::now()));
        self.error = result.as_ref().err().map(ToString::to_string);
        if !result.as_ref().is_err_and(is_temporary) {
            self.addresses = result.unwrap_or_default();
        }
    }
}

/// Whether `getaddrinfo` returned `EAI_AGAIN`. The standard library exposes only the message, which
/// is that of glibc or musl.
fn is_temporary(error: &io::Error) -> bool {
    let message = error.to_string();
    message.ends_with("Temporary failure in name resolution") || message.ends_with("Try again")
}

impl Resolver {
    /// Connects to the first address of `host:port` that accepts.
    pub(super) async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let mut resolved = self.resolve(address).await?;
        let last = resolved.pop().ok_or(io::ErrorKind::NotFound)?;
        for address in resolved {
            if let Ok(Ok(stream)) = timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await {
                return Ok(stream);
            }
        }
        TcpStream::connect(last).await
    }

    async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let lookup = self.0.lock().entry(address.to_owned()).or_default().clone();
        let must_start = lookup.send_if_modified(|lookup| {
            let must_start = !lookup.is_running && lookup.ended_at.is_none_or(|at| at.elapsed() >= RESULT_TTL);
            lookup.is_running |= must_start;
            must_start
        });
        if must_start {
            start_lookup(address.to_owned(), &lookup);
        }
        let mut changes = lookup.subscribe();
        let _ = timeout(LOOKUP_TIMEOUT, changes.wait_for(|lookup| !lookup.is_running)).await;
        let lookup = lookup.borrow();
        if lookup.addresses.is_empty() {
            let reason = lookup.error.as_deref().unwrap_or("the name server has not responded");
            return Err(io::Error::new(io::ErrorKind::NotFound, reason));
        }
        Ok(lookup.addresses.clone())
    }
}

fn start_lookup(address: String, lookup: &Arc<watch::Sender<Lookup>>) {
    let shared = lookup.clone();
    let run = move || {
        let result = address.to_socket_addrs().map(Iterator::collect);
        shared.send_modify(|lookup| lookup.end(result));
    };
    if let Err(error) = thread::Builder::new().name("leat-resolver".into()).spawn(run) {
        lookup.send_modify(|lookup| lookup.end(Err(error)));
    }
}
