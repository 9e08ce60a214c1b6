//! The parts of `leat demo`: the flight data, the producer, a replay that computes totals, the
//! window query, and the shop of `--live`.
//!
//! The per-record loops return boxed futures, so that they are compiled, and optimized, here.

#![forbid(unsafe_code)]

mod flights;
pub mod produce;
mod replay;
pub mod shop;
mod totals;
pub mod windows;

pub use flights::{Flight, FlightDataError, ScheduledFlight, read_flights};
pub use replay::{ReplayResult, Replayer};
pub use totals::{FlightTotals, PartitionFlightTotals};
