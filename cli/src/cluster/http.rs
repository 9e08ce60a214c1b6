//! Requests to the HTTP port of a local broker, without TLS or a proxy.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::http::request::Builder;
use hyper::{Request, StatusCode};
use leat_http_client::Connection;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A broker that does not respond within this time is busy or hung.
const LOCAL_HTTP_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// How long a request may make no progress.
    pub(crate) timeout: Duration,
    /// A longer body is truncated.
    pub(crate) bytes_max: usize,
}

/// Returns the status and body of the response, or `InvalidData` if that is not HTTP.
pub(crate) async fn send(
    address: &str,
    request: Builder,
    body: String,
    limits: Limits,
) -> io::Result<(StatusCode, String)> {
    let failure = |error: hyper::Error| {
        let kind = if error.is_parse() || error.is_incomplete_message() {
            io::ErrorKind::InvalidData
        } else {
            io::ErrorKind::Other
        };
        io::Error::new(kind, error)
    };
    let request = request.header(HOST, address).body(body).map_err(io::Error::other)?;
    let stream = timeout(limits.timeout, TcpStream::connect(address)).await??;
    let mut connection = Connection::handshake(stream, None).await?;
    let mut response = timeout(limits.timeout, connection.send(request)).await?.map_err(failure)?;
    let mut bytes: Vec<u8> = Vec::new();
    while bytes.len() < limits.bytes_max
        && let Some(frame) = timeout(limits.timeout, response.body_mut().frame()).await?
    {
        bytes.extend_from_slice(&frame.map_err(failure)?.into_data().unwrap_or_default());
    }
    bytes.truncate(limits.bytes_max);
    Ok((response.status(), String::from_utf8_lossy(&bytes).into_owned()))
}

/// Like [`send`], without a body. It uses its own thread, because the caller's may already run a runtime.
pub(crate) fn send_blocking(address: SocketAddr, request: Builder, limits: Limits) -> io::Result<(StatusCode, String)> {
    let thread = std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(send(&address.to_string(), request, String::new(), limits))
    })?;
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

pub(super) fn get(
    port: u16,
    path: &str,
    authorization: Option<String>,
    bytes_max: usize,
) -> io::Result<(StatusCode, String)> {
    let mut request = Request::get(path);
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    send_blocking((Ipv4Addr::LOCALHOST, port).into(), request, Limits { timeout: LOCAL_HTTP_TIMEOUT, bytes_max })
}
