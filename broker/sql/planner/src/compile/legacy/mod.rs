//! What only the statements of earlier releases need: the linear planner of rules versions 1 and 2,
//! and the lowering of its plans to graphs. Stored pipelines depend on both, so neither may change
//! what a statement compiles to.

mod body;
mod compatible;
mod create;
mod engine;
mod explain;
mod insert;
mod join;
mod join_pipeline;
mod lower;
mod output;
mod query;
mod select;
pub(super) mod types;
pub mod version_2;

pub use self::compatible::{IncompatiblePlan, check_compatible, check_state_compatible};
pub(super) use self::create::create;
pub(super) use self::engine::window_plan;
pub use self::explain::explain;
pub(super) use self::insert::insert;
pub(super) use self::select::select;
