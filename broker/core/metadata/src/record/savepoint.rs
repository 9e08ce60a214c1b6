//! Records about savepoints.

use std::collections::BTreeMap;

use prost::Message;

/// A savepoint of a pipeline is being taken.
#[derive(Clone, PartialEq, Message)]
pub struct SavepointStarted {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The pipeline's name.
    #[prost(string, tag = "2")]
    pub pipeline: String,
    /// The creation time by the proposer's clock, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "3")]
    pub created_ms: i64,
    /// The id of the topic for its state snapshots: 16 bytes.
    #[prost(bytes = "vec", tag = "4")]
    pub state_topic: Vec<u8>,
    /// Number of parts to be saved: one for each stage and partition of its input.
    #[prost(uint32, tag = "5")]
    pub part_count: u32,
    /// The broker that migrates the pipeline, which stops at the savepoint. From feature level 5.
    #[prost(int32, optional, tag = "6")]
    pub coordinator: Option<i32>,
}

/// One stage has saved its part of a savepoint.
#[derive(Clone, PartialEq, Message)]
pub struct SavepointSaved {
    /// The savepoint's number.
    #[prost(uint64, tag = "1")]
    pub savepoint: u64,
    /// The stage's number, as log entries identify it.
    #[prost(uint32, tag = "2")]
    pub stage: u32,
    /// The partition of its input.
    #[prost(int32, tag = "3")]
    pub partition: i32,
    /// The index of the last log entry included in the state.
    #[prost(uint64, tag = "4")]
    pub entry: u64,
    /// The offset of the first record not included in the state.
    #[prost(int64, tag = "5")]
    pub next_offset: i64,
    /// The attempt whose records in the topic are valid.
    #[prost(uint64, tag = "6")]
    pub attempt: u64,
    /// From feature level 6.
    #[prost(message, optional, tag = "7")]
    pub output: Option<OutputSequences>,
}

/// How far a task has written its pipeline's output.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OutputSequences {
    /// For each partition that it has written to, the sequence number of its next record.
    #[prost(btree_map = "int32, uint32", tag = "1")]
    pub next: BTreeMap<i32, u32>,
}

/// One stage has restored its part of a savepoint.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SavepointRestored {
    /// The savepoint's number.
    #[prost(uint64, tag = "1")]
    pub savepoint: u64,
    /// The number of the restored pipeline.
    #[prost(uint64, tag = "2")]
    pub pipeline: u64,
    /// The stage's number, as log entries identify it.
    #[prost(uint32, tag = "3")]
    pub stage: u32,
    /// The partition of its input.
    #[prost(int32, tag = "4")]
    pub partition: i32,
}

/// A savepoint is dropped.
#[derive(Clone, PartialEq, Message)]
pub struct SavepointDropped {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its number, so that a later savepoint with the same name is not dropped.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}
