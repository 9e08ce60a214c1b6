//! Rules for creating, growing and deleting topics, shared by Kafka's admin APIs, SQL and automatic
//! topic creation.
//!
//! Each function validates a request against an image and returns the record that implements it.

mod create;
mod delete;
pub mod name;
pub mod placement;

pub use create::{NewTopic, TopicPlan, TopicPlanner, check_configs, record};
pub use delete::{check_deletion_enabled, delete};

/// The maximum number of partitions that one request may create, over all its topics. Kafka has the
/// same limit.
pub const CREATED_PARTITIONS_MAX: i64 = 10_000;
