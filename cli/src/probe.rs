//! Quickly checks that a broker is reachable, before a client starts waiting for one.
//!
//! Each address is probed with ApiVersions, which every broker serves. This distinguishes a wrong
//! port from a broker that is down.

use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster::{Cluster, DEFAULT_DIR};
use crate::terminal::error::{Error, Result};

/// Default time for a broker to accept a connection.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Backoff between attempts: a broker may be starting.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The time that a retry gets even at the deadline. Without time to fail, it would count as a slow
/// broker, and hide the earlier failures.
const RETRY_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// ApiVersions, version 0, correlation id 1, no client id.
const PROBE_REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// First bytes of a TLS alert.
const TLS_ALERT: [u8; 2] = [0x15, 3];

/// At most this much of a response is drained.
const RESPONSE_BYTES_MAX: i32 = 64 << 10;

/// Outcome of probing an address.
#[derive(Debug)]
enum ProbeResult {
    Broker,
    /// No response yet. The client's own, longer timeout applies.
    NoResponse,
    Unreachable(io::Error),
    /// The peer speaks another protocol. Holds the error message, which follows the address.
    WrongProtocol(&'static str),
}

/// Returns as soon as a broker responds, and fails if none is reachable within `timeout`. With TLS,
/// an accepted connection is enough: the client checks the rest.
pub(crate) async fn check(servers: &str, uses_tls: bool, timeout: Option<Duration>) -> Result<()> {
    let addresses: Vec<&str> = servers.split(',').map(str::trim).filter(|server| !server.is_empty()).collect();
    addresses.iter().try_for_each(|address| validate_address(address))?;
    if addresses.is_empty() {
        // The client reports this error.
        return Ok(());
    }
    let deadline = Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT);
    let mut probe_deadline = deadline;
    loop {
        let mut probes: FuturesUnordered<_> = addresses
            .iter()
            .map(|address| async move { (*address, probe(address, uses_tls, probe_deadline).await) })
            .collect();
        let (mut has_pending_response, mut failure) = (false, None);
        while let Some((address, result)) = probes.next().await {
            match result {
                ProbeResult::Broker => return Ok(()),
                ProbeResult::NoResponse => has_pending_response = true,
                ProbeResult::WrongProtocol(reason) => failure = Some(format!("{address} {reason}")),
                ProbeResult::Unreachable(error) if Instant::now() + RETRY_BACKOFF > deadline => {
                    failure = Some(unreachable_message(servers, &error))
                }
                ProbeResult::Unreachable(_) => {}
            }
        }
        match failure {
            _ if has_pending_response => return Ok(()),
            Some(reason) => return Err(Error::Unavailable(reason)),
            None => sleep(RETRY_BACKOFF).await,
        }
        probe_deadline = deadline.max(Instant::now() + RETRY_TIMEOUT_MIN);
    }
}

/// Waits while an address refuses connections, for as long as [`check`] would.
pub(crate) async fn wait_for_port(address: &str, timeout: Option<Duration>) {
    let wait = async {
        while TcpStream::connect(address).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            sleep(RETRY_BACKOFF).await;
        }
    };
    // The caller's own connection reports the error.
    _ = tokio::time::timeout(timeout.unwrap_or(DEFAULT_TIMEOUT), wait).await;
}

/// Checks that an address is `HOST:PORT`.
fn validate_address(address: &str) -> Result<()> {
    let invalid = |reason: String| Err(Error::Usage(format!("--bootstrap-server {address}: {reason}")));
    if let Some((_, without_scheme)) = address.split_once("://").filter(|(_, rest)| rest.contains(':')) {
        return invalid(format!("an address has no scheme: write {without_scheme}"));
    }
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && (!host.contains(':') || host.ends_with(']')) => {
            match port.parse::<u16>() {
                Ok(1..) => Ok(()),
                _ => invalid(format!("{port:?} is not a port: expected a number from 1 to 65535")),
            }
        }
        Some(("", _)) => invalid("the host is missing: write HOST:PORT".to_owned()),
        _ => invalid(format!("the port is missing: write {address}:9092")),
    }
}

async fn probe(address: &str, uses_tls: bool, deadline: Instant) -> ProbeResult {
    let mut stream = match timeout_at(deadline, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return ProbeResult::Unreachable(error),
        Err(_) => return ProbeResult::Unreachable(io::Error::new(io::ErrorKind::TimedOut, "no response")),
    };
    if uses_tls {
        return ProbeResult::Broker;
    }
    let mut response = [0; 8];
    let exchange = async {
        stream.write_all(&PROBE_REQUEST).await?;
        stream.read_exact(&mut response).await?;
        if response[4..] == PROBE_REQUEST[8..12] {
            // Drain the response: closing with unread bytes resets the connection, which the broker
            // logs.
            let remaining_bytes = i32::from_be_bytes([response[0], response[1], response[2], response[3]])
                .clamp(4, RESPONSE_BYTES_MAX)
                - 4;
            tokio::io::copy(&mut stream.take(remaining_bytes.unsigned_abs().into()), &mut tokio::io::sink()).await?;
        }
        Ok::<_, io::Error>(())
    };
    let exchange = timeout_at(deadline, exchange).await;
    match exchange {
        // An alert is shorter than the expected response header.
        Ok(_) if response.starts_with(&TLS_ALERT) => ProbeResult::WrongProtocol(
            "requires TLS. Pass a file with security.protocol, sasl.* and ssl.* in --command-config or \
             LEAT_COMMAND_CONFIG",
        ),
        Ok(Ok(())) if response.starts_with(b"HTTP") => ProbeResult::WrongProtocol(
            "speaks HTTP, not Kafka's protocol. Use the address that the broker prints after bootstrap= \
             (port 9092 by default)",
        ),
        Ok(Ok(())) if response[4..] != PROBE_REQUEST[8..12] => ProbeResult::WrongProtocol(
            "does not speak Kafka's protocol. Use the address that the broker prints after bootstrap=",
        ),
        // A broker that is stopping closes connections too.
        Ok(Err(error)) => ProbeResult::Unreachable(error),
        Ok(Ok(())) => ProbeResult::Broker,
        Err(_) => ProbeResult::NoResponse,
    }
}

fn unreachable_message(servers: &str, error: &io::Error) -> String {
    let reason = match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::UnexpectedEof => "the connection was closed immediately".to_owned(),
        _ => error.to_string(),
    };
    let remedy = match running_cluster() {
        Some(bootstrap) if bootstrap != servers => {
            format!("The cluster in {DEFAULT_DIR} is at --bootstrap-server {bootstrap}")
        }
        _ => "Start a broker with `leat broker --data-dir data`, or specify another one with \
             --bootstrap-server HOST:PORT or LEAT_BOOTSTRAP_SERVER"
            .to_owned(),
    };
    format!("no broker is reachable at {servers}: {reason}. {remedy}")
}

/// Bootstrap addresses of a running cluster that `leat cluster up` started in the current
/// directory.
fn running_cluster() -> Option<String> {
    let cluster = Cluster::open_read_only(Path::new(DEFAULT_DIR)).ok()?;
    let is_running = cluster.state.nodes.iter().any(|node| node.process(&cluster.directory).is_some());
    is_running.then(|| cluster.bootstrap())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        for address in ["localhost:9092", "10.0.0.1:1", "[::1]:9092", "kafka.example:65535"] {
            assert!(validate_address(address).is_ok(), "{address}");
        }
        for (address, expected) in [
            ("localhost", "write localhost:9092"),
            ("localhost:99999", "from 1 to 65535"),
            ("localhost:0", "from 1 to 65535"),
            ("localhost:kafka", "is not a port"),
            (":9092", "the host is missing"),
            ("::1", "the port is missing"),
        ] {
            let error = validate_address(address).unwrap_err();
            assert!(matches!(&error, Error::Usage(text) if text.contains(expected)), "{address}: {error}");
        }
    }
}
