//! The node that applies Debezium's change events.

use serde::{Deserialize, Serialize};

/// Turns the change events of all partitions into the upserts of one table, in the order of the
/// database. It drops replays, restores unchanged values, and turns a truncation into deletions.
///
/// It runs on one partition, like the connector: a change of a key and a truncation concern rows
/// that no hash would bring together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changelog {
    pub key: Vec<usize>,
    /// A BOOLEAN column that is true for a deletion.
    pub deleted: usize,
    /// The column of [`Envelope::EVENT`](crate::Envelope::EVENT). It is null in the output.
    pub event: usize,
    /// The table has no primary key; see [`Normalize::counts_copies`](super::Normalize::counts_copies).
    pub counts_copies: bool,
    /// A table with a primary key emits only the rows that it has at the end of its input.
    pub emits_at_end: bool,
    /// See [`RecordSchemas::has_native_events`](crate::RecordSchemas::has_native_events).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_native_events: bool,
}
