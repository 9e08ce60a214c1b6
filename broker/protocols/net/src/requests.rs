//! The requests in progress on all connections.

use std::sync::Arc;

use super::{Budget, CloseLogLimiter, ConversionBudget, OverdueDetector};

/// The state that all connections share.
#[derive(Debug)]
pub struct Requests {
    /// The memory budget of requests in flight.
    pub budget: Arc<Budget>,
    /// The part of `budget` for fetch responses in old message formats.
    pub conversions: ConversionBudget,
    /// The part of `budget` that requests which arrive slowly may keep while others wait.
    pub(crate) slow_share: Arc<Budget>,
    /// The part for what has arrived of the requests that wait for `slow_share`.
    pub(crate) paused_share: Arc<Budget>,
    /// Detects requests that get no response in time.
    pub overdue: OverdueDetector,
    /// Rate-limits log lines about closed connections.
    pub close_log: CloseLogLimiter,
}

impl Requests {
    pub fn new(budget_bytes: usize) -> Requests {
        let budget = Budget::new(budget_bytes);
        Requests {
            conversions: ConversionBudget::new(budget.clone()),
            budget,
            slow_share: Budget::new(budget_bytes / 2),
            paused_share: Budget::new(budget_bytes / 4),
            overdue: OverdueDetector::default(),
            close_log: CloseLogLimiter::default(),
        }
    }
}
