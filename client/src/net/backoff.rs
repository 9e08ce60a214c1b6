//! Exponential backoff with jitter, as in KIP-580.

use std::time::Duration;

use rand::RngExt as _;

/// An exponential backoff policy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backoff {
    initial: Duration,
    max: Duration,
}

impl Backoff {
    pub(crate) fn new(initial: Duration, max: Duration) -> Self {
        Self { initial: initial.min(max), max }
    }

    /// Returns the backoff after `failures` consecutive failures, with 20% jitter so that clients
    /// that failed together do not retry together.
    pub(crate) fn after(&self, failures: u32) -> Duration {
        if failures == 0 {
            return Duration::ZERO;
        }
        let doubled = self.initial.saturating_mul(1_u32.checked_shl(failures.min(31) - 1).unwrap_or(u32::MAX));
        doubled.min(self.max).mul_f64(crate::random::rng().random_range(0.8..=1.2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum_with_20_percent_jitter() {
        let backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(1000));
        assert_eq!(backoff.after(0), Duration::ZERO);
        for (failures, expected) in [(1, 100), (2, 200), (4, 800), (5, 1000), (1000, 1000)] {
            let wait = backoff.after(failures).as_millis();
            assert!((expected * 8 / 10..=expected * 12 / 10).contains(&wait), "{failures}: {wait}");
        }
    }
}
