//! The read-only APIs, one file per API.
//!
//! In each file, `handle` gathers the broker state that it needs and calls `respond`, a pure
//! function of a [`ClusterView`](leat_node::view::ClusterView). Error codes are those of Apache
//! Kafka 4.4.0.

pub(crate) mod alter_replica_log_dirs;
pub(crate) mod authorization;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_topic_partitions;
pub(crate) mod list_config_resources;
pub(crate) mod list_partition_reassignments;
#[cfg(test)]
mod tests;
