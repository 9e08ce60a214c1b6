//! A connection to one broker: connecting, TLS, SASL authentication, version negotiation, and
//! pipelined requests with in-order responses.
//!
//! This module knows nothing of topics, leaders or retries.

mod backoff;
mod connection;
mod dial;
mod frames;
pub(crate) mod http;
mod sasl;
mod security;
#[cfg(feature = "tls")]
mod tls;
mod transport;
mod versions;

pub(crate) use backoff::Backoff;
pub(crate) use connection::{Connection, ResponseWait};
pub(crate) use dial::dial;
pub(crate) use security::{ConnectionSecurity, host};
pub(crate) use transport::{ReadHalf, WriteHalf, connection_error};
pub(crate) use versions::Versions;
