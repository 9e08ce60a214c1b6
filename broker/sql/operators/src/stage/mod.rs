//! What all stages share. A stage is a state machine that takes a partition's entries in order, and
//! returns records to write.

mod barrier;
mod counts;
pub mod side_output;

use leat_protocol::Str;
use leat_protocol::records::{Header, RecordRef};

pub use self::barrier::Barrier;
pub use self::counts::{MergeCounts, SourceCounts};

/// The name of the record header that marks a window's final result.
pub const FINAL_HEADER: &str = "leat.final";

/// Marks a tombstone that a connector applies only if its topic has a row with that key.
pub const IF_WRITTEN_HEADER: &str = "leat.if.written";

/// Where a record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// A partition of the pipeline's internal topic.
    Merge(i32),
    /// A partition of the output topic.
    Output(i32),
    /// The late-records topic. The partition is derived from the source partition.
    Late,
    /// The rejected-records topic. The partition is derived from the source partition.
    Rejected,
}

/// A record that a stage emits, to be written to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Emission {
    /// The destination.
    pub target: Target,
    /// The event time, in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The record key.
    pub key: Option<Vec<u8>>,
    /// The record value; `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// The record headers.
    pub headers: Vec<Header>,
}

/// The remedy for a linear stage that lacks memory. Below feature level 6, peers recognize this text.
pub const UPGRADE_REMEDY: &str = "move the pipeline to the operator graph with UPGRADE";

/// Why a pipeline can't continue. It stops before the failing log entry, so that nothing is lost.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StageError {
    /// A group exceeded the capacity of an aggregate.
    #[error(transparent)]
    Overflow(#[from] leat_plan::aggregate::AggregateOverflow),
    /// A linear stage would exceed this limit.
    #[error(
        "the linear engine needs more than {0} bytes of memory for the results of one batch: {remedy}, run the \
         statement anew under rules version 3, or raise leat.memory.bytes",
        remedy = UPGRADE_REMEDY
    )]
    EntryTooLarge(usize),
    /// A recursive query has exceeded this limit.
    #[error("WITH RECURSIVE needs more than {0}: narrow its recursive term with WHERE, or end cycles with UNION")]
    RecursionLimit(String),
    /// The search for a pattern has exceeded this limit.
    #[error(
        "MATCH_RECOGNIZE needs more than {0}: bound the pattern with WITHIN or {{n,m}}, or make the conditions of DEFINE \
         exclude each other"
    )]
    PatternLimit(String),
    /// The search cannot continue after a match, for this reason.
    #[error("MATCH_RECOGNIZE: {0}")]
    InvalidMatch(String),
    /// The input is not what the previous stage wrote.
    #[error(transparent)]
    Corrupt(#[from] leat_rows::codec::CorruptState),
    /// Spilled state can't be read. It can be rebuilt from the log.
    #[error("spilled state cannot be read: {0}")]
    SpillUnreadable(String),
}

impl From<leat_state::Error> for StageError {
    fn from(error: leat_state::Error) -> StageError {
        StageError::SpillUnreadable(error.to_string())
    }
}

/// When a stage needs its next tick: a log entry in which the partition leader records that
/// processing time has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TickDemand {
    /// No tick is needed.
    None,
    /// A tick is due after this many more milliseconds without data, counted from the last entry.
    AfterInactivity(i64),
    /// A tick is needed to flush buffered changes.
    Flush,
}

/// A header whose value is a string.
pub fn header(name: &'static str, value: impl ToString) -> Header {
    Header { key: Str::from_static(name), value: Some(value.to_string().into()) }
}

/// Whether a record is the final result of its window and key, and not a tombstone.
pub fn is_final(record: &RecordRef<'_>) -> bool {
    let mut headers = record.headers;
    record.value.is_some() && headers.any(|header| header.key == FINAL_HEADER.as_bytes())
}

#[inline]
pub fn emission_bytes(emission: &Emission) -> usize {
    record_bytes(emission.key.as_deref(), emission.value.as_deref(), &emission.headers)
}

#[inline]
pub fn record_bytes(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> usize {
    let headers = headers.iter().map(|it| it.key.len() + it.value.as_ref().map_or(0, |it| it.len()) + 8);
    let header_bytes: usize = headers.sum();
    key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len) + header_bytes + 64
}

/// At least the size of a batch with only this record. Which results are rejected depends on it, so
/// it cannot change for a running pipeline.
pub(crate) fn batch_bytes(emission: &Emission) -> usize {
    emission_bytes(emission) + 16
}
