//! Decisions about a cluster's replicas and brokers. Pure: no I/O, no clock, no randomness, so the
//! broker and the simulation run the same code.
//!
//! ```text
//!                        ┌─► health       problems, progress, whether a restart is safe
//!   Cluster ─────────────┼─► changes      an operator's change ─► its plan and its records
//!   (image, observations,└─► controller   the next records of balancing and decommissioning
//!    settings)                 both use the planner, which chooses brokers
//! ```

#![forbid(unsafe_code)]

pub mod changes;
mod cluster;
pub mod controller;
pub mod health;
pub mod planner;

pub use cluster::{BrokerObservation, Cluster, Observations, PartitionId, PartitionObservation, Settings};
