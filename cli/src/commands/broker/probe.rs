//! `leat broker probe`: a health check for images without an HTTP client.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hyper::{Request, StatusCode};

use crate::cluster::http::{self, Limits};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Longer than the 5 s after which the broker itself reports a hung shard.
const TIMEOUT: Duration = Duration::from_secs(8);

const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Check that a broker is ready, as a container's health check
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Requests /readyz, or /healthz with --live, and needs no credentials. Exits with
0 if the broker responds with status 200, and otherwise with 1 and the reason.

Examples:
  leat broker probe --in-sync
  leat broker probe --live --http 127.0.0.1:9645")]
pub(crate) struct Args {
    /// The broker's HTTP address (leat.http.listen). A wildcard means loopback
    #[arg(long, value_name = "ADDRESS:PORT", env = "LEAT_HTTP_LISTEN", default_value = "127.0.0.1:9644")]
    http: String,

    /// Check only that the broker is alive, which it also is while it waits for other brokers
    #[arg(long)]
    live: bool,

    /// Also require that every replica has caught up since the broker started
    #[arg(long, conflicts_with = "live")]
    in_sync: bool,
}

pub(super) fn run(args: &Args) -> Result<()> {
    // Not a usage error: Docker reserves the exit code 2.
    let address = local_address(&args.http).ok_or_else(|| {
        Error::Failed(format!("--http or LEAT_HTTP_LISTEN: `{}` is not an address like 127.0.0.1:9644", args.http))
    })?;
    let path = match (args.live, args.in_sync) {
        (true, _) => "/healthz",
        (_, true) => "/readyz?in-sync",
        _ => "/readyz",
    };
    let failed = |reason: &str| Error::Failed(format!("http://{address}{path}: {reason}"));
    // The port serves the health checks in plain HTTP even if it has a certificate.
    let limits = Limits { timeout: TIMEOUT, bytes_max: RESPONSE_BYTES_MAX };
    let (status, body) =
        http::send_blocking(address, Request::get(path), limits).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => failed("the response is not HTTP; use the address of leat.http.listen"),
            io::ErrorKind::TimedOut => failed(&format!("no response within {} s", TIMEOUT.as_secs())),
            _ => failed(&error.to_string()),
        })?;
    if status != StatusCode::OK {
        return Err(failed(body.trim()));
    }
    let mut out = Out::stdout();
    out.line("ok")?;
    out.flush()
}

/// The first address of the list, as one can connect to it.
fn local_address(list: &str) -> Option<SocketAddr> {
    let mut address: SocketAddr = list.split(',').next()?.trim().parse().ok()?;
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    Some(address)
}
