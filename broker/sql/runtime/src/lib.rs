//! Pipelines: runs the stages of `leat-pipeline` on the nodes that lead their partitions.
//!
//! ```text
//!   metadata: statements --compile--> plans        host: a task for each stage and partition of this node
//!
//!   source partition's log --read--> [task: source stage] --channels--> internal topic --read--> [task: merge stage] --channels--> output
//!         ^      ticks, starts, snapshots |                                 ^               snapshots |
//!         +-------------------------------+                                 +-------------------------+
//! ```
//!
//! A stage's state is a function of its partition's log: the latest state *snapshot*, which is
//! stored in that log too, and the entries after it. So one task can take over from another without
//! its help. Results carry sequence numbers, so sending them twice is safe.

#![forbid(unsafe_code)]

pub mod account;
pub mod boundary;
pub mod budget;
pub mod connectors;
pub mod declarations;
pub mod delivery;
mod disk_throttle;
mod error;
mod host;
pub mod inferred_columns;
pub mod log;
pub mod metadata_sync;
mod output_channel;
mod pause;
mod pipeline_state;
mod quarantine;
pub mod query;
mod records;
mod registry;
pub mod reports;
mod retention_holds;
mod run_files;
mod sample;
pub mod sample_cache;
mod savepoints;
pub mod scheduler;
mod spill;
pub mod start_offsets;
mod status;
mod supervisor;
pub mod tables;
mod task;
mod tick_intervals;
mod usage;
mod watermark_routes;
pub mod writer;

pub use leat_pipeline::operator::{inputs, recovery_point_pipeline};
pub use leat_sql_catalog::{Catalog, CatalogEntry, ORPHANED_SETTING, TYPE_PREFIX, redact_statements, types_of};

pub use self::delivery::{handle_punctuation, punctuate};
pub use self::error::Error;
pub use self::host::{Pipelines, start};
pub use self::pause::{pause, pause_record};
pub use self::pipeline_state::{PipelineState, stopped_pipelines};
pub use self::records::{
    clean_end, handle_request as handle_records_request, read as records_from, sample as sample_from,
};
pub use self::registry::latest_schema_sequence;
pub use self::reports::{Reports, StageReport, handle_request as handle_stages_request};
pub use self::sample::PartitionSample;
pub use self::status::{StageStatus, UpgradeCheck};
pub use self::task::faults::has_fault;

/// The stack size of threads that compile SQL. The planner recurses, and needs about 50 KiB per
/// level of nesting in a debug build. Only the pages that are touched take memory.
pub const PLANNER_STACK_BYTES: usize = 64 << 20;

/// Whether pipelines and queries use only the scalar (non-SIMD) JSON reader. In a debug build, the
/// environment variable `SCALAR_JSON` selects it, so that the same tests run with both readers.
pub fn scalar_json() -> bool {
    cfg!(debug_assertions) && std::env::var_os("SCALAR_JSON").is_some()
}
