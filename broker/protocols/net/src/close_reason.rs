//! Why the broker closes a client's connection.

use std::borrow::Cow;
use std::error::Error;
use std::time::Duration;

use leat_protocol::{ApiKey, ErrorCode, Str, wire};

/// The error that ends a connection. Its message is logged, and is not sent to the client.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    /// The socket, TLS or the framing has failed.
    #[error(transparent)]
    Transport(Box<dyn Error + Send + Sync>),
    #[error(
        "idle for {} ms; the limit is connections.max.idle.ms, or {} ms in the middle of a request or before authentication",
        .idle.as_millis(),
        .stall_max.as_millis()
    )]
    Idle { idle: Duration, stall_max: Duration },
    #[error(
        "a fetch response in an old message format was not read for {} ms, and other old consumers need its memory",
        .0.as_millis()
    )]
    ConversionUnread(Duration),
    #[error("a request has stopped arriving, and other clients need its memory; raise queued.max.request.bytes")]
    SlowRequest,
    /// Authentication has failed or expired, or a request arrived before authentication was
    /// complete.
    #[error("{0}")]
    Unauthenticated(Cow<'static, str>),
    #[error("unreadable request header: {0}")]
    MalformedHeader(Box<wire::Error>),
    #[error("unreadable {} request: {}", .0.name(), .1)]
    MalformedRequest(ApiKey, Box<wire::Error>),
    #[error("API {0} is not supported")]
    UnsupportedApi(i16),
    #[error("{} version {version} is not supported", .api.name())]
    UnsupportedVersion { api: ApiKey, version: i16 },
    #[error("a {} request of {bytes} bytes; the limit is {bytes_max}", .api.name())]
    RequestTooLarge { api: ApiKey, bytes: usize, bytes_max: usize },
    #[error("the {} response cannot be encoded: {}", .0.name(), .1)]
    UnencodableResponse(ApiKey, Box<wire::Error>),
    #[error("this broker is fenced, so the client has to retry at another one")]
    Fenced,
    /// With acks=0 there is no response, so closing is the only way to report an error.
    #[error("a produce with acks=0 to {topic}-{partition} was rejected: {} {message}", .code.name())]
    ProduceRejected { topic: Box<str>, partition: i32, code: ErrorCode, message: Box<Str> },
}

impl CloseReason {
    pub(crate) fn transport(error: impl Error + Send + Sync + 'static) -> Self {
        CloseReason::Transport(Box::new(error))
    }

    /// The body of a request could not be decoded.
    pub fn malformed(api: ApiKey, error: wire::Error) -> Self {
        CloseReason::MalformedRequest(api, Box::new(error))
    }
}
