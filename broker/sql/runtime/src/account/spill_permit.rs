//! Batch queries with large spills take turns. Side by side, each would write smaller runs and merge
//! them more often, and all would need their disk space at once.

use std::sync::Arc;
use std::time::Duration;

use super::Account;
use super::queue::{Overdraft, WaitQueue};

/// A query that runs for longer, or waits for its client, no longer keeps the next one waiting.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);

/// There are two turns, so that one long query delays no other.
#[derive(Debug, Default)]
pub(super) struct SpillQueues([Arc<WaitQueue>; 2]);

/// A query's turn, which ends on drop.
#[derive(Debug)]
pub struct SpillPermit {
    _turn: Option<Overdraft>,
}

impl Account {
    /// Waits for the query's turn; `None` while it has spilled too little to need one.
    pub async fn spill_permit(&self) -> Option<SpillPermit> {
        if self.disk_bytes() < self.pool.limit_bytes() / 4 {
            return None;
        }
        let [first, second] = &self.pool.spill_queues.0;
        let turn = tokio::select! {
            turn = first.admit(|| false, || TURN_TIMEOUT, |turn| turn) => turn,
            turn = second.admit(|| false, || TURN_TIMEOUT, |turn| turn) => turn,
        };
        Some(SpillPermit { _turn: turn })
    }
}
