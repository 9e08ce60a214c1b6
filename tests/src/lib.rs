//! Checks the history that real clients observed from a broker: was an acknowledged record lost,
//! duplicated, or skipped by a consumer?
//!
//! ```text
//! clients ─ observed events ─► History ─ check ─► Anomaly: a kind, a description, and the few events that prove it
//! ```
//!
//! The tests themselves are in one binary, `it/main.rs`. The checker does no I/O and reads no
//! clock.
//!
//! The tests of all crates also use [`tier`] to scale long tests, [`wait`] for conditions and
//! [`port`] for free ports. [`object_store`] has an S3 server for them.

#![forbid(unsafe_code)]

pub mod anomaly;
mod check;
pub mod history;
#[cfg(test)]
mod model;
pub mod object_store;
pub mod operator;
pub mod port;
pub mod skip;
#[cfg(test)]
mod tests;
pub mod tier;
pub mod wait;

pub use anomaly::{Anomaly, Kind};
pub use history::{Event, History, Isolation, Outcome, Start};
