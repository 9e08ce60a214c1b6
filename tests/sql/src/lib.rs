//! Runs SQL without a broker: statements and records go in, and the records of topics come out.
//! Everything runs in memory on one thread, and time passes only when the caller advances it, so a
//! test of a statement takes less than a millisecond.
//!
//! The stages are the same ones that the broker runs (`leat_pipeline::operator`). Each topic has a
//! log of entries, as on a broker. With a seed, the stages interleave at random and are restarted
//! from snapshots.

#![forbid(unsafe_code)]

pub mod case_file;
mod graph_query;
mod harness;
mod registry;
mod reports;
mod run;
mod schedule;
mod select;
mod topic;

pub use harness::{Harness, StatementResult};
pub use topic::Record;

/// Whether the cases use only the scalar (non-SIMD) JSON reader. CI runs them with both readers.
fn scalar_json() -> bool {
    std::env::var_os("SCALAR_JSON").is_some()
}

#[cfg(test)]
mod cases;
#[cfg(test)]
mod current_time;
#[cfg(test)]
mod cuts;
#[cfg(test)]
mod engines;
#[cfg(test)]
mod migrations;
#[cfg(test)]
mod resolutions;
#[cfg(test)]
mod tables;
