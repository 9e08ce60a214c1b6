//! Judges what real clients were told by a broker: was an acknowledged record lost, was one there twice, did a reader pass one over?
//!
//! ```text
//! clients ─ what each heard ─► History ─ check ─► Anomaly: a kind, a sentence, and the few events that prove it
//! ```
//!
//! The tests themselves are in one binary, `it/main.rs`. This crate does no I/O and reads no clock.

#![forbid(unsafe_code)]

pub mod anomaly;
mod check;
pub mod history;
#[cfg(test)]
mod model;
pub mod operator;
#[cfg(test)]
mod tests;

pub use anomaly::{Anomaly, Kind};
pub use history::{Event, History, Isolation, Outcome, Start};
