//! Records about SQL statements.

use bytes::Bytes;
use prost::Message;

use super::{ConfigEntry, Connector, PartitionsAdded};

/// A statement that defines a stream, a table or a pipeline.
#[derive(Clone, PartialEq, Message)]
pub struct StatementStored {
    /// The name of the stream, table or pipeline.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The SQL text as written.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The session's settings that it was compiled with.
    #[prost(message, repeated, tag = "3")]
    pub settings: Vec<ConfigEntry>,
    /// The creation time by the proposer's clock, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "4")]
    pub created_ms: i64,
    /// The topics of a pipeline.
    #[prost(message, optional, tag = "5")]
    pub pipeline: Option<PipelineTopics>,
    /// Whether to replace a definition with the same name. If false, the record is rejected if one
    /// exists.
    #[prost(bool, tag = "6")]
    pub replaces: bool,
    /// Whether a pipeline is replaced in place: it gets the new definition, and keeps its number,
    /// its topics and its state.
    #[prost(bool, tag = "7")]
    pub keeps_state: bool,
    /// The number of the savepoint that a pipeline starts from; 0 for none.
    #[prost(uint64, tag = "8")]
    pub savepoint: u64,
    /// The pipelines whose state the savepoint contains, by number.
    #[prost(uint64, repeated, tag = "9")]
    pub lineage: Vec<u64>,
    /// The number of rows after which a pipeline with EMIT CHANGES emits its changed results. The
    /// sequence numbers of its output depend on this, so it is the same on every broker and never
    /// changes.
    #[prost(uint64, tag = "10")]
    pub flush_rows: u64,
    /// The creator, as `User:NAME`. Empty if authorization was disabled at the time, or if the
    /// cluster is below feature level 3.
    #[prost(string, tag = "11")]
    pub creator: String,
    /// The creator's client address.
    #[prost(string, tag = "12")]
    pub creator_host: String,
    /// The stored form of the pipeline's operator graph; empty if it has none. From feature level 4.
    #[prost(bytes = "bytes", tag = "13")]
    pub plan: Bytes,
    /// If not 0, the number of the view that gets this pipeline. The view keeps its number, so that
    /// it is still compiled before its readers. From feature level 4.
    #[prost(uint64, tag = "14")]
    pub view: u64,
    /// The partitions that the output of a migrated pipeline gains. From feature level 5.
    #[prost(message, optional, tag = "20")]
    pub added_partitions: Option<PartitionsAdded>,
    /// The table's new connector, or its current one with other options and details. Without it, a
    /// change of the text drops the connector. From feature level 5.
    #[prost(message, optional, boxed, tag = "21")]
    pub connector: Option<Box<Connector>>,
    /// See [`crate::Statement::resolution`]. From feature level 6.
    #[prost(bytes = "bytes", tag = "22")]
    pub resolution: Bytes,
    /// See [`crate::Statement::cleanup`]. From feature level 6.
    #[prost(message, optional, tag = "23")]
    pub cleanup: Option<OutputCleanup>,
    /// If not empty, the view with this name and the number `view` is renamed. From feature level 6.
    #[prost(string, tag = "24")]
    pub previous_name: String,
    /// See [`crate::Statement::recomputes`]. From feature level 6.
    #[prost(bool, tag = "25")]
    pub recomputes: bool,
}

/// The stale rows in the output of a pipeline that has replaced another.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OutputCleanup {
    /// The broker that deletes them.
    #[prost(int32, tag = "1")]
    pub coordinator: i32,
    /// The number of the replaced pipeline.
    #[prost(uint64, tag = "2")]
    pub replaced: u64,
    /// The pipelines whose rows are stale, by number.
    #[prost(uint64, repeated, tag = "3")]
    pub writers: Vec<u64>,
    /// So are the rows of each pipeline with a lower number whose state no longer exists.
    #[prost(uint64, tag = "4")]
    pub ended_below: u64,
    /// So are the results that are not in the partition of their key.
    #[prost(bool, tag = "5")]
    pub deletes_misplaced: bool,
    /// The rows that have changed since the pipeline's savepoint get their values of then.
    #[prost(bool, tag = "6")]
    pub rolls_back: bool,
}

/// The output of a pipeline has no stale rows left. From feature level 6.
#[derive(Clone, PartialEq, Message)]
pub struct OutputCleaned {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its number, so that a later pipeline with the same name is not affected.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// An existing statement gets a resolution. From feature level 6.
#[derive(Clone, PartialEq, Message)]
pub struct StatementResolved {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its number, so that a later statement with the same name is not affected.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// Its creation time, which a replacement in place changes.
    #[prost(int64, tag = "3")]
    pub created_ms: i64,
    /// See [`crate::Statement::resolution`].
    #[prost(bytes = "bytes", tag = "4")]
    pub resolution: Bytes,
    /// It also takes the place of an existing resolution, because a source has changed.
    #[prost(bool, tag = "5")]
    pub replaces: bool,
}

/// The topics of a pipeline, by their ids: 16 bytes each.
#[derive(Clone, PartialEq, Message)]
pub struct PipelineTopics {
    /// The input topic.
    #[prost(bytes = "vec", tag = "1")]
    pub source: Vec<u8>,
    /// The output topic.
    #[prost(bytes = "vec", tag = "2")]
    pub output: Vec<u8>,
    /// The topic of partial aggregates, if the pipeline has a GROUP BY; else empty.
    #[prost(bytes = "vec", tag = "3")]
    pub partials: Vec<u8>,
    /// The topic of late rows, if the pipeline groups by windows; else empty.
    #[prost(bytes = "vec", tag = "4")]
    pub late: Vec<u8>,
    /// The topic of records that could not be decoded into a row.
    #[prost(bytes = "vec", tag = "5")]
    pub rejected: Vec<u8>,
    /// The topic of the table that the pipeline joins; else empty.
    #[prost(bytes = "vec", tag = "6")]
    pub table: Vec<u8>,
    /// The topics of a graph's scans after the first. From feature level 4.
    #[prost(bytes = "vec", repeated, tag = "7")]
    pub further_sources: Vec<Vec<u8>>,
}

/// A statement's definition is dropped.
#[derive(Clone, PartialEq, Message)]
pub struct StatementDropped {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its number, so that a later definition with the same name is not dropped.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// A pipeline pauses, or resumes.
#[derive(Clone, PartialEq, Message)]
pub struct PipelinePaused {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// True to pause, false to resume.
    #[prost(bool, tag = "2")]
    pub paused: bool,
    /// Why a broker pauses it; `None` if a user does. From feature level 5, like the next fields.
    #[prost(string, optional, tag = "3")]
    pub reason: Option<String>,
    /// If not 0, its number, so that a later pipeline with the same name is not affected.
    #[prost(uint64, tag = "4")]
    pub number: u64,
    /// Whether its tasks restart even if it was not paused.
    #[prost(bool, tag = "5")]
    pub restarts: bool,
    /// Whether the pipeline loses its retention hold, and so can never resume. From feature level 5.
    #[prost(bool, tag = "6")]
    pub revokes_hold: bool,
    /// What `reason` says, for programs. From feature level 6.
    #[prost(message, optional, tag = "7")]
    pub cause: Option<PauseCause>,
}

/// Why a broker has paused a pipeline.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PauseCause {
    /// A [`ReasonCode`].
    #[prost(enumeration = "ReasonCode", tag = "1")]
    pub code: i32,
    /// With [`ReasonCode::Feedback`], the ratio that the cycle has exceeded.
    #[prost(uint64, tag = "2")]
    pub feedback_ratio: u64,
}

impl From<ReasonCode> for PauseCause {
    fn from(code: ReasonCode) -> PauseCause {
        PauseCause { code: code.into(), feedback_ratio: 0 }
    }
}

/// Why a pipeline is paused, or one of its stages has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ReasonCode {
    /// No reason, or one without a code.
    Unspecified = 0,
    /// Its cycle of topics does not converge.
    Feedback = 1,
    /// It would copy a topic into itself.
    SelfCopy = 2,
    /// It has endangered a broker.
    Quarantine = 3,
    /// Its sources no longer retain what it needs.
    HoldRevoked = 4,
    /// The metadata was rolled back during its migration.
    MigrationFenced = 5,
    /// A stage of the linear engine lacks memory.
    LinearMemory = 6,
}
