//! Top-N and deduplication.
//!
//! ```text
//!   changes   rows -> ranking -> deltas -> (renumbering) -> changes, at a flush
//!   window    rows -> ranking -> the first rows in order, at the watermark
//!   arrival   rows -> a count per partition
//! ```
//! A row is stored as its [key](order), which holds everything that orders it. So the result does
//! not depend on the order in which rows arrive.

mod arrival;
mod changes;
mod deltas;
mod expiry;
pub(super) mod migration;
mod order;
mod ranking;
mod renumbering;
#[cfg(test)]
mod tests;
mod window;

use leat_plan::PlanError;
use leat_plan::graph::{Rank, RankMode};

pub(super) use self::deltas::Deltas;
pub(super) use self::ranking::TopChange;
use super::Built;
use crate::operator::Setup;

pub(super) fn build(plan: &Rank, setup: &Setup) -> Built {
    let rank = match plan.mode {
        _ if plan.limit == 0 => return Ok(arrival::build(plan, setup)),
        RankMode::Changes => changes::build(plan, setup),
        _ if is_changing(setup) => return Err(PlanError::Invalid("an append-only rank has a changing input")),
        RankMode::AtWatermark { time } => return Ok(window::build(plan, time, setup)),
        RankMode::OnArrival => arrival::build(plan, setup),
    };
    Ok(match plan.ttl_ms {
        Some(ttl_ms) => expiry::build(rank, plan, ttl_ms, setup),
        None => rank,
    })
}

fn is_changing(setup: &Setup) -> bool {
    setup.is_changing.contains(&true)
}

/// The limit, in the type of weights and ranks.
fn limit(plan: &Rank) -> i64 {
    plan.limit.min(i64::MAX.unsigned_abs() / 2).cast_signed()
}
