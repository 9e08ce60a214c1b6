//! The bounds of the HTTP server, and what happens at each. docs/reference/http.md lists them for users.

use std::time::Duration;

use rustix::process::{Resource, getrlimit};

pub(crate) const BACKLOG: i32 = 1024;

/// A larger request header gets status 431.
pub(crate) const HEADER_BYTES_MAX: usize = 16 << 10;

/// A larger request body is rejected. A script or a schema of 1 MiB fits, escaped as JSON.
pub(crate) const BODY_BYTES_MAX: usize = 4 << 20;

/// A larger file to import is rejected. Each of its pieces must arrive within [`BODY_TIMEOUT`].
pub(crate) const UPLOAD_BYTES_MAX: u64 = 1 << 30;

/// [`REQUEST_TIMEOUT`] for a request with such a file.
pub(crate) const UPLOAD_TIMEOUT: Duration = Duration::from_secs(1800);

/// The pieces of such a file that wait for its handler.
pub(crate) const UPLOAD_PIECES_MAX: usize = 16;

/// The time for a TLS handshake, and for a request header. Then the connection is closed.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for a request body. Then the request gets status 408.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The time from a request's header to the start of its response. Then it gets status 503.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The time in which a client has to read a response, unless it is a stream. Then the connection is
/// closed.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Before a connection is closed, its input is discarded until the client closes it, or up to these
/// limits.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const LINGER_BYTES_MAX: u64 = 64 << 20;

/// The requests that each worker serves at once, which bounds the memory of their bodies. Further
/// requests wait. A SQL request counts only until its script starts.
pub(crate) const METRICS_REQUESTS_MAX: usize = 16;
pub(crate) const SQL_REQUESTS_MAX: usize = 64;
pub(crate) const REGISTRY_REQUESTS_MAX: usize = 64;
pub(crate) const API_REQUESTS_MAX: usize = 32;

/// Every connection may be receiving a SQL body of this size. Of those with a larger or unknown size,
/// [`SQL_REQUESTS_MAX`] are read at once, and the others wait.
pub(crate) const SMALL_SCRIPT_BYTES_MAX: u64 = 16 << 10;

/// The control statements that run beyond [`requests_max`]. Further ones get status 503.
pub(crate) const CONTROL_REQUESTS_MAX: usize = 16;

// Requests that wait for a metadata leader must leave permits to those that need none.
const _: () = assert!(leat_node::schemas::LEADER_WAITERS_MAX < REGISTRY_REQUESTS_MAX);

/// A larger response to `GET /schemas` is an error that asks for paging.
pub(crate) const SCHEMA_LIST_BYTES_MAX: usize = 64 << 20;

/// The registry's unsent responses that are larger than [`BODY_BYTES_MAX`], together. Beyond it,
/// such a response is replaced by status 503.
pub(crate) const LARGE_RESPONSES_BYTES_MAX: u32 = 128 << 20;

/// The number of open connections, beyond which one without a request in progress is closed. It
/// leaves most file descriptors to logs and Kafka clients.
pub(crate) fn connections_max() -> usize {
    let files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (files_max / 8).clamp(128, 1024) as usize
}

/// The number of authenticated requests in progress. Further requests get status 503. The other
/// half of the connections can always be closed to admit a health check.
pub(crate) fn requests_max(connections_max: usize) -> usize {
    connections_max / 2
}

/// How many of those may be the registry's, so that its queue cannot lock out metrics and SQL.
pub(crate) fn registry_requests_max(connections_max: usize) -> usize {
    requests_max(connections_max) / 4 * 3
}

/// How many of those may be the API's, without its streams.
pub(crate) fn api_requests_max(connections_max: usize) -> usize {
    requests_max(connections_max) / 2
}

/// How many of those may be SQL scripts. The rest remains for control statements, the API and
/// metrics. A script counts once more for each [`SCRIPT_PERMIT_BYTES`] of its body.
pub(crate) fn scripts_max(connections_max: usize) -> usize {
    (requests_max(connections_max) / 8 * 7).min(256)
}

pub(crate) const SCRIPT_PERMIT_BYTES: usize = 128 << 10;

/// How many of those may consume records. Each has a consumer with connections and buffers.
pub(crate) fn streams_max(connections_max: usize) -> usize {
    requests_max(connections_max) / 8
}
