//! Estimates when a group's lag reaches zero, from the rate at which it has been falling.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

/// The ages of the samples that count. A younger one may precede the group's next commit by too
/// little to show progress.
const AGE_MIN_MS: i64 = 10_000;
const AGE_MAX_MS: i64 = 180_000;

#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct CatchUp {
    state: CatchUpState,
    /// Null unless the group has caught up or is catching up.
    remaining_ms: Option<i64>,
}

/// `unknown` if the lag is unknown or has no recent sample.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum CatchUpState {
    CaughtUp,
    CatchingUp,
    NotCatchingUp,
    Unknown,
}

/// `samples` has the earlier lags by timestamp.
pub(super) fn estimate(samples: &BTreeMap<i64, i64>, now: i64, lag: Option<i64>) -> CatchUp {
    let recent = || samples.range(now - AGE_MAX_MS..=now - AGE_MIN_MS);
    // The rate is measured from the peak, so that a burst or a reset before it does not count.
    let (state, remaining_ms) = match (lag, recent().next_back().zip(recent().max_by_key(|(_, lag)| **lag))) {
        (Some(0), _) => (CatchUpState::CaughtUp, Some(0)),
        (None, _) | (_, None) => (CatchUpState::Unknown, None),
        (Some(lag), Some(((_, previous), _))) if lag >= *previous => (CatchUpState::NotCatchingUp, None),
        (Some(lag), Some((_, (peak_at, peak)))) => {
            let remaining_ms = lag as f64 * (now - peak_at) as f64 / (peak - lag) as f64;
            (CatchUpState::CatchingUp, Some(remaining_ms.ceil() as i64))
        }
    };
    CatchUp { state, remaining_ms }
}

#[cfg(test)]
mod tests {
    use super::CatchUpState::*;
    use super::*;

    #[test]
    fn extrapolates_from_the_peak_only_while_the_lag_falls() {
        let check = |lags: &[i64], lag, state, remaining_ms| {
            let samples = (0..).step_by(30_000).zip(lags.iter().copied()).collect();
            assert_eq!(
                estimate(&samples, lags.len() as i64 * 30_000, lag),
                CatchUp { state, remaining_ms },
                "{lags:?}"
            );
        };
        check(&[0, 900, 600], Some(300), CatchingUp, Some(30_000));
        check(&[900, 600], Some(600), NotCatchingUp, None);
        check(&[100], Some(200), NotCatchingUp, None);
        check(&[], Some(0), CaughtUp, Some(0));
        check(&[], Some(5), Unknown, None);
        check(&[5], None, Unknown, None);
    }
}
