//! The inter-broker network of a test: a proxy in front of each broker, so that any two can be
//! partitioned from each other.
//!
//! A connecting broker identifies itself in its first frame, the `Hello` of the peer protocol. Data
//! between partitioned brokers is held back, like retransmitted packets, and arrives when the
//! partition is removed.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use leat_replica::wire::{Hello, Purpose};
use prost::Message;

use super::free_port;

/// Larger than any `Hello`.
const HELLO_BYTES_MAX: usize = 64 << 10;

const MTU: usize = 1500;

/// The proxies in front of nodes 1 to N.
#[derive(Debug, Default)]
pub(crate) struct Net {
    ports: Vec<u16>,
    faults: Arc<Faults>,
}

#[derive(Debug, Default)]
struct Faults {
    state: Mutex<State>,
    state_changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The cut directions, as pairs of sender and receiver.
    partitioned_pairs: BTreeSet<(usize, usize)>,
    /// A node whose connections are throttled, and the limit for each connection in bytes per
    /// second.
    bandwidth_limit: Option<(usize, u32)>,
    /// The senders and receivers whose connections stall at the first large packet.
    wrong_mtu: Vec<(usize, usize)>,
    /// The bytes that each pair of nodes has exchanged.
    carried_bytes: std::collections::BTreeMap<(usize, usize), usize>,
    is_stopped: bool,
}

impl Net {
    /// Starts a proxy in front of the peer port of the next node.
    pub(super) fn add(&mut self, peer_port: u16) {
        let port = free_port();
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
        self.ports.push(port);
        let (node, faults) = (self.ports.len(), self.faults.clone());
        thread::spawn(move || accept(&listener, node, peer_port, &faults));
    }

    /// The address at which the other brokers reach a node.
    pub(crate) fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1])
    }

    /// Partitions each node of `one_side` from each node of `other_side`.
    pub(crate) fn cut(&self, one_side: &[usize], other_side: &[usize]) {
        let pairs =
            one_side.iter().flat_map(|&one| other_side.iter().flat_map(move |&other| [(one, other), (other, one)]));
        self.faults.change(|state| state.partitioned_pairs.extend(pairs));
    }

    /// Holds back only the bytes that one node sends to another.
    pub(crate) fn cut_one_way(&self, from: usize, to: usize) {
        self.faults.change(|state| state.partitioned_pairs.extend([(from, to)]));
    }

    /// Holds back large packets in these directions, and all that follows them on their connections.
    pub(crate) fn lose_large_packets(&self, pairs: &[(usize, usize)]) {
        self.faults.change(|state| state.wrong_mtu = pairs.to_vec());
    }

    /// Limits the bandwidth of each connection to and from a node.
    pub(crate) fn limit_bandwidth(&self, node: usize, bytes_per_second: u32) {
        self.faults.change(|state| state.bandwidth_limit = Some((node, bytes_per_second)));
    }

    /// The bytes that two nodes have exchanged so far. Link probes do not count: they add about 7 kB
    /// per second, whatever the nodes replicate.
    pub(crate) fn carried_bytes(&self, one: usize, other: usize) -> usize {
        let state = self.faults.state.lock().expect("the fault state lock");
        state.carried_bytes.get(&pair(one, other)).copied().unwrap_or(0)
    }

    /// Removes all faults.
    pub(crate) fn restore(&self) {
        self.faults.change(|state| {
            (state.partitioned_pairs, state.bandwidth_limit, state.wrong_mtu) = (BTreeSet::new(), None, Vec::new())
        });
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        self.faults.change(|state| state.is_stopped = true);
        // Wake the accept loops.
        self.ports.iter().for_each(|&port| drop(TcpStream::connect(("127.0.0.1", port))));
    }
}

impl Faults {
    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock().expect("the fault state lock"));
        self.state_changed.notify_all();
    }

    fn is_stopped(&self) -> bool {
        self.state.lock().expect("the fault state lock").is_stopped
    }

    /// The time it takes to transfer `bytes` between two nodes.
    fn transfer_time(&self, pair: (usize, usize), bytes: usize) -> Duration {
        let limit = self
            .state
            .lock()
            .expect("the fault state lock")
            .bandwidth_limit
            .filter(|(node, _)| [pair.0, pair.1].contains(node));
        limit.map_or(Duration::ZERO, |(_, rate)| Duration::from_secs(bytes as u64) / rate)
    }

    /// Blocks while the pair is partitioned. Returns false if the test has finished.
    fn wait_until_connected(&self, pair: (usize, usize), bytes: usize) -> bool {
        let state = self.state.lock().expect("the fault state lock");
        let is_partitioned = |state: &mut State| {
            (state.partitioned_pairs.contains(&pair) || bytes > MTU && state.wrong_mtu.contains(&pair))
                && !state.is_stopped
        };
        !self.state_changed.wait_while(state, is_partitioned).expect("the fault state lock").is_stopped
    }
}

fn pair(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}

fn accept(listener: &TcpListener, node: usize, peer_port: u16, faults: &Arc<Faults>) {
    for stream in listener.incoming() {
        if faults.is_stopped() {
            return;
        }
        let (Ok(stream), faults) = (stream, faults.clone()) else { continue };
        thread::spawn(move || {
            // On failure, both sides see a closed connection.
            let _ = proxy(stream, node, peer_port, &faults);
        });
    }
}

fn proxy(mut from: TcpStream, node: usize, peer_port: u16, faults: &Arc<Faults>) -> io::Result<()> {
    let frame = read_first_frame(&mut from)?;
    let hello = Hello::decode(&frame[8..])?;
    let (pair, is_counted) = ((hello.node_id as usize, node), hello.purpose != Purpose::Probe.to_wire());
    if !faults.wait_until_connected(pair, 0) {
        return Ok(());
    }
    let mut to = TcpStream::connect(("127.0.0.1", peer_port))?;
    to.set_nodelay(true)?;
    from.set_nodelay(true)?;
    to.write_all(&frame)?;
    let (back_from, back_to, back_faults) = (to.try_clone()?, from.try_clone()?, faults.clone());
    thread::spawn(move || copy(back_from, back_to, (pair.1, pair.0), is_counted, &back_faults));
    copy(from, to, pair, is_counted, faults);
    Ok(())
}

fn copy(mut from: TcpStream, mut to: TcpStream, direction: (usize, usize), is_counted: bool, faults: &Faults) {
    let pair = pair(direction.0, direction.1);
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut buffer).unwrap_or(0);
        thread::sleep(faults.transfer_time(pair, count));
        if is_counted {
            *faults.state.lock().expect("the fault state lock").carried_bytes.entry(pair).or_default() += count;
        }
        if !faults.wait_until_connected(direction, count) || count == 0 || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    // Close the other direction too. Shutting down a closed socket fails harmlessly.
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

/// Reads the first frame: frame length, header length, header.
fn read_first_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    stream.read_exact(&mut frame)?;
    let len = u32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]) as usize;
    if !(4..=HELLO_BYTES_MAX).contains(&len) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    frame.resize(4 + len, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}
