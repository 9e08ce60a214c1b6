//! The load generator behind `leat bench`, and its measurement tools. Works against any
//! Kafka-compatible broker.
//!
//! ```text
//! command ─► produce    records through the client library, flat out or at a rate
//!            consume    a topic read to its end
//!            latency    from send to receive, at a rate
//!            requests   one-record requests on raw sockets, many in flight
//!                │
//!                ├─ pace      when each record is due, by a timer that does not round to milliseconds
//!                ├─ payload   random letters, the same at each run
//!                ├─ process   CPU seconds and memory of a broker, or of this process
//!                ├─ report    text and JSON
//!                └─ wire      requests without the client library
//! ```
//!
//! At a fixed rate, latency is measured from when a record was *due*, so a stall shows in every
//! record that it delayed (no coordinated omission).

#![forbid(unsafe_code)]

mod command;
pub mod consume;
mod error;
pub mod latency;
mod pacer;
mod payload;
pub mod process;
pub mod produce;
pub mod report;
pub mod requests;
pub mod wire;

pub use command::{Command, Common};
pub use error::Error;
pub use report::Report;
