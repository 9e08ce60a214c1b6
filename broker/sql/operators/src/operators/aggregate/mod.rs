//! `GROUP BY` and `DISTINCT`, in two phases.
//!
//! ```text
//!   rows --> [partial: buffer] -- keys, partial --> [final: pending > stored groups] --> results
//! ```
//! A group's small accumulators are one value in the store. What grows with its rows (distinct
//! values, and the values that a retraction can bring back) is stored entry by entry.

pub(super) mod aggregator;
pub(super) mod arguments;
mod buffer;
mod calls;
mod deadlines;
mod final_phase;
mod group;
mod groups;
mod header;
pub(super) mod migration;
mod open_sessions;
mod partial_phase;
mod pending;
mod results;
mod runs;
mod spilled_sessions;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod upgrade;
mod value_set;
mod windowing;

use leat_plan::PlanError;
use leat_plan::graph::{Aggregate, Phase};

use self::final_phase::FinalPhase;
use self::partial_phase::PartialPhase;
use super::Built;
use crate::operator::Setup;

pub(super) fn build(plan: &Aggregate, setup: &Setup) -> Built {
    if plan.has_changing_input && plan.window.is_some() {
        return Err(PlanError::Invalid("a window has a changing input"));
    }
    if plan.calls.iter().any(|call| call.retracts != plan.has_changing_input) {
        return Err(PlanError::Invalid("an aggregate function does not match its input"));
    }
    match plan.phase {
        Phase::Complete => Err(PlanError::Invalid("an aggregation is not split into phases")),
        Phase::Partial => Ok(Box::new(PartialPhase::new(plan, setup)?)),
        Phase::Final => Ok(Box::new(FinalPhase::new(plan, setup)?)),
    }
}
