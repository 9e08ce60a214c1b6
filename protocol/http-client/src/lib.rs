//! Outgoing HTTP/1.1. A [`Route`] leads to an [`Origin`], directly or through a [`Proxy`], and a
//! [`Connection`] sends requests. Timeouts, size limits and retries are the caller's.
//!
//! Nothing here follows a redirect or reads the environment, so credentials reach only configured servers.

#![forbid(unsafe_code)]

mod connection;
mod origin;
mod proxy;
mod route;

pub use connection::Connection;
pub use origin::Origin;
pub use proxy::{InvalidProxy, Proxy};
pub use route::Route;
