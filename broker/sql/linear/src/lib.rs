//! The linear engine, which runs the plans of earlier releases: a source stage, and at most one
//! merge stage. It is frozen. A restart replays the log and targets drop duplicates by their numbers,
//! so neither its state nor the sequence of its emissions may change. Operators reach it only through
//! [`Engine`].
//!
//! ```text
//!   source topic, partition p  --> [Source]  -- partials, progress --> internal topic, partition q --> [Merge] --> output, q
//!                                      \-- late, rejected --> side outputs
//! ```
//! A partial is a pre-aggregated result for one group; a progress record carries a watermark. Every
//! source partition reports its watermark to every merge partition, and the lowest one closes
//! windows. So lateness is decided once, in the source stage, and a merge stage never treats a row
//! as late.

#![forbid(unsafe_code)]

mod accumulators;
mod engine;
mod entry_limit;
mod keyed;
mod merge;
mod merged_sessions;
mod open_sessions;
mod panes;
mod partial;
mod sessions;
mod source;
mod spill;

#[cfg(test)]
mod bounds_tests;
#[cfg(test)]
mod join_tests;
#[cfg(test)]
mod over_tests;
#[cfg(test)]
mod retraction_tests;
#[cfg(test)]
mod spill_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod time_tests;

use leat_formats::utf8_headers;
use leat_operators::stage::{
    Barrier, Emission, FINAL_HEADER, StageError, Target, TickDemand, header, is_final, side_output,
};
use leat_pipeline::operator::SpillStore;

pub use self::engine::Engine;
pub use self::merge::MergeStage;
pub use self::source::SourceStage;
