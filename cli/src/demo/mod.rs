//! The parts of `leat demo`: the flight data, the producer, a replay that computes totals, the
//! window query, and the shop of `--live`.

mod flights;
pub(crate) mod produce;
mod replay;
pub(crate) mod shop;
mod totals;
pub(crate) mod windows;

pub(crate) use flights::{Flight, ScheduledFlight, read_flights};
pub(crate) use replay::{ReplayResult, Replayer};
pub(crate) use totals::{FlightTotals, PartitionFlightTotals};
