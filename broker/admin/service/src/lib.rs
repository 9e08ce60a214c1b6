//! The admin service: the operations that change or describe topics, configurations, ACLs, quotas,
//! users, brokers and schemas, whichever protocol requests them.
//!
//! Every public method of [`Admin`] takes a [`Caller`] and runs the same steps:
//!
//! ```text
//! entries -> deduplicate -> authorize -> mutation quota -> plan -> commit -> audit -> results
//! ```
//!
//! An entry is one item of a batched request, such as a topic to create. The `plan` functions turn
//! entries into metadata records; they are pure and private, and accept only
//! [`leat_authorizer::Authorized`] entries. An entry that fails a step keeps its position, so
//! results are in request order.
//!
//! [`authentication`] establishes the caller, and [`Meter`] applies its quotas to HTTP requests.
//!
//! Error codes, messages and the treatment of ambiguous requests are those of Apache Kafka 4.4.0.

#![forbid(unsafe_code)]

pub mod access_control;
pub mod acls;
mod audit;
pub mod authentication;
mod brokers;
pub mod cluster;
pub mod configs;
pub mod dashboards;
mod duplicates;
pub mod elections;
mod error;
pub mod exposure;
pub mod features;
mod meter;
pub mod mirrors;
mod plan;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod registry;
mod service;
#[cfg(test)]
mod tests;
pub mod tokens;
pub mod topics;
pub mod users;

pub use leat_authorizer::Caller;
pub use leat_metadata::ErrorKind;

pub use self::error::{Error, Result};
pub use self::meter::Meter;
pub use self::service::{Admin, MutationOptions, MutationResults, NAMED_PARTITIONS_MAX};
