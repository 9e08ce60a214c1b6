//! The interface between a connection and the code that handles its requests. A connection knows
//! frames, not their meaning.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use leat_protocol::ApiKey;

use super::{CloseReason, PendingRequest, Permit, Reply, Requests};

/// A request in progress. Yields `None` for a request without a response; an error closes the
/// connection.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<Option<Reply>, CloseReason>>>>;

/// A started request. Its future runs only once all earlier requests of the connection have
/// completed.
pub struct StartedRequest {
    /// The request's API, for the metrics.
    pub api: ApiKey,
    /// Whether the next request may start before this one completes. Both requests must allow it.
    pub is_pipelined: bool,
    pub response: ResponseFuture,
}

impl fmt::Debug for StartedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartedRequest")
            .field("api", &self.api)
            .field("is_pipelined", &self.is_pipelined)
            .finish_non_exhaustive()
    }
}

/// The limits of one connection.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub frame_bytes_max: usize,
    /// Limits on requests in progress: their number, and their bytes.
    pub requests_max: usize,
    pub bytes_max: usize,
    pub idle_timeout: Duration,
}

/// Handles the requests of one connection.
pub trait Service {
    fn limits(&self) -> Limits;

    /// The state that all connections share: the memory budget, the overdue detector and the log
    /// rate limiter.
    fn requests(&self) -> &Requests;

    /// This connection's entry in the overdue detector: the request whose response the client waits
    /// for.
    fn pending_request(&self) -> &PendingRequest;

    /// Whether the request in `frame` may start before an earlier one completes.
    fn is_pipelined(&self, frame: &[u8]) -> bool;

    /// Starts a request. An error closes the connection.
    fn start(self: Rc<Self>, frame: BytesMut, permit: Permit) -> Result<StartedRequest, CloseReason>;

    /// Whether the client has completed the authentication that its listener requires, if any.
    /// Until then, its frames must be small and its idle timeout is short.
    fn is_authenticated(&self) -> bool;

    /// Whether the listener requires SASL authentication.
    fn requires_sasl(&self) -> bool;

    /// Called when the TLS handshake is complete. `certificate` is the client's, in DER. An error
    /// closes the connection.
    fn on_tls_established(&self, certificate: Option<&[u8]>) -> Result<(), CloseReason>;

    /// Until when the connection is muted because the client has exceeded its quota.
    fn muted_until(&self) -> Option<std::time::Instant>;

    /// Called when a request has completed; `elapsed` is the time since it started.
    fn on_response(&self, api: ApiKey, elapsed: Duration);
}
