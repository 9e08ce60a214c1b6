//! Client connections: request frames in, responses out, in order; and incremental fetch sessions
//! (KIP-227, [`fetch_session`]).
//!
//! This crate does not interpret requests (a [`Service`] does) and never blocks.

mod budget;
mod close_log;
mod close_reason;
mod connection;
mod conversion_budget;
pub mod fetch_session;
mod frame;
mod listener;
mod outbox;
mod overdue_requests;
mod requests;
mod reservation;
mod service;
mod tls;

pub use self::budget::{Budget, Permit};
pub use self::close_log::CloseLogLimiter;
pub use self::close_reason::CloseReason;
pub use self::connection::serve;
pub use self::conversion_budget::{ConversionBudget, ConversionPermit};
pub use self::listener::{AcceptedConnection, BoundListener, accept, set_buffer_sizes};
pub use self::outbox::Reply;
pub use self::overdue_requests::{OverdueDetector, PendingRequest};
pub use self::requests::Requests;
pub use self::service::{Limits, ResponseFuture, Service, StartedRequest};
