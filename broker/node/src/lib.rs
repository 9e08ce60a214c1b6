//! The core of a running broker: shards that drive replicas, links to the other brokers, the
//! cluster's metadata, and the coordinators. The Kafka protocol, SQL and HTTP are crates above this
//! one, and share its [`server::Server`].
//!
//! ARCHITECTURE.md lists the modules in layers; each imports only from the layers below it.

#![forbid(unsafe_code)]
#![expect(missing_debug_implementations, reason = "commands and contexts of this internal crate hold closures")]

pub mod append;
pub mod audit;
pub mod clock;
pub mod cluster;
pub mod coordinators;
pub mod disk_headroom;
pub mod error;
pub mod fence;
pub mod gateway;
pub mod holds;
pub mod inserts;
pub mod listeners;
pub mod loggers;
pub mod metrics;
pub mod partition;
pub mod peers;
pub mod problems;
pub mod quotas;
pub mod remote_read;
mod replicas;
pub mod schema_validation;
pub mod schemas;
pub mod server;
pub mod shard;
pub mod strays;
pub mod verification;
pub mod view;
pub mod views;
