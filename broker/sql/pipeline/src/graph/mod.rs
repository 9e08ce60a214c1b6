//! Operator graphs: how statements of rules version 3 run.
//!
//! ```text
//!   topic --> [scan > calc > partial aggregate > exchange] ==> [aggregate > exchange] ==> [join > rank > sink] --> topic
//!   topic --> [scan > calc > exchange] ===============================================/
//!              a source stage                                    exchange stages, which read the pipeline's internal topic
//! ```
//! A [plan] is cut into stages where the key changes. A [`GraphStage`] runs one stage on one
//! partition, as a function of that partition's log. Its operators pass batches of weighted binary
//! rows to each other, and keep their state in a `leat_state::Store`.

mod change_event;
mod counts;
pub(crate) mod decode;
mod encode;
mod eval;
mod failure;
mod local;
mod migrator;
mod operator;
mod operators;
mod partitioner;
pub mod plan;
mod row;
#[cfg(test)]
mod samples;
mod side_outputs;
mod stage;
#[cfg(test)]
mod testing;
mod timers;

pub use self::counts::NodeCounts;
pub use self::failure::{FatalRows, side_header, side_state, state_header};
pub use self::local::{LocalConfig, LocalGraph, ScanInput};
pub use self::operators::decode_result;
pub use self::stage::{DecodedEntry, GraphStage, RunOutcome, ScanDecoder, StageConfig};
pub(crate) use self::stage::{StageMigration, StageUpgrade};
