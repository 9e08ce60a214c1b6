//! The port allocator of all Rust tests, for servers that cannot bind port 0 because they restart
//! at the same address or must know each other's in advance.
//!
//! A process owns a block of ports while it holds the abstract Unix socket `leat-test-ports-FIRST`.
//! The Python and JavaScript tests do the same, so concurrent runs never share a port.

use std::net::SocketAddr;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixListener};
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// Below the ephemeral range, so that no outgoing connection takes the port of a stopped server.
const PORTS: Range<u16> = 12_000..32_000;
const BLOCK_PORTS: u16 = 100;

/// Allocates a port. It is not handed out again while this process lives.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// Allocates `count` consecutive ports, and returns the first.
///
/// # Panics
///
/// If all ports are allocated.
pub fn free_ports(count: u16) -> u16 {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if unused.len() < count.into() {
            *unused = reserve_blocks(count.div_ceil(BLOCK_PORTS));
        }
        let first = unused.start;
        unused.start += count;
        if (first..unused.start).all(is_free) {
            return first;
        }
    }
}

fn reserve_blocks(count: u16) -> Range<u16> {
    // The name fills the address, because Node pads a shorter one.
    let lock =
        |first| UnixListener::bind_addr(&net::SocketAddr::from_abstract_name(format!("leat-test-ports-{first:.<91}"))?);
    let reserve = |ports: &Range<u16>| {
        let locks: Result<Vec<_>, _> = ports.clone().step_by(BLOCK_PORTS.into()).map(lock).collect();
        locks.map(std::mem::forget).is_ok()
    };
    let ranges = PORTS.step_by(BLOCK_PORTS.into()).map(|first| first..first + count * BLOCK_PORTS);
    ranges.filter(|ports| ports.end <= PORTS.end).find(reserve).expect("unreserved blocks of ports")
}

/// Tests a port without listening on it. A process that another thread spawns would inherit the
/// listener, and keep the port in use until it calls `exec`.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind(SocketAddr::from(([127, 0, 0, 1], port))).is_ok()
}
