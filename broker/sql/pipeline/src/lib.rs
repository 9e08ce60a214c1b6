//! Drives a pipeline's stages from the log: control entries, snapshots, savepoints and delivery.
//!
//! State is a pure function of the log: every replica of a partition computes the same state from
//! the same entries, so results are the same bytes on every replica and after every crash. This
//! crate does no I/O, reads no clock and draws no random number.
//!
//! ```text
//!   log entries -> operator -> a stage of leat-operators or of the linear engine -> numbered emissions
//! ```

#![forbid(unsafe_code)]

mod error;
pub mod operator;

pub use error::EntryError;
