//! Clocks: the only place that reads the wall clock, and the coordinators' monotonic time.
//!
//! Other brokers' clocks are stored as *origins*: the time that they showed when [`up_ms`] was 0.
//! An origin stays valid while its broker is down, and when the local wall clock jumps.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leat_coordinator::Now;
use leat_storage::Env;
use leat_storage::clock_lag::ClockLag;

/// Clocks that differ by more than this disagree.
pub const SKEW_MS_MAX: u64 = 60_000;

const UNBOUNDED: [i64; 2] = [i64::MIN, i64::MAX];

/// The latest [`PeerClocks::majority_range`].
static MAJORITY_RANGE: [AtomicI64; 2] = [AtomicI64::new(UNBOUNDED[0]), AtomicI64::new(UNBOUNDED[1])];

/// The latest [`PeerClocks::median_range`].
static MEDIAN_RANGE: [AtomicI64; 2] = [AtomicI64::new(UNBOUNDED[0]), AtomicI64::new(UNBOUNDED[1])];

/// The origin of the coordinators' monotonic time.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Monotonic time: milliseconds since an origin shared by all coordinators in the process.
pub fn up_ms() -> u64 {
    u64::try_from(ORIGIN.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The instant at which [`up_ms`] reaches the given value.
pub fn instant_at(up_ms: u64) -> Instant {
    *ORIGIN + Duration::from_millis(up_ms)
}

/// Milliseconds since the Unix epoch: by the local clock, unless most brokers disagree with it.
/// Nothing may expire by this time, which can be unconfirmed: see `Peers::now`.
pub fn now_ms() -> i64 {
    match MAJORITY_RANGE.each_ref().map(|origin| origin.load(Ordering::Relaxed)) {
        UNBOUNDED => local_ms(),
        origins => correct(local_ms(), up_ms(), origins),
    }
}

/// The timestamp of a record that is written now. It differs from [`now_ms`] only in a tie between
/// clocks, where it is the later time: by the earlier one, the record could expire too soon.
pub fn timestamp_ms() -> i64 {
    match MEDIAN_RANGE[0].load(Ordering::Relaxed) {
        i64::MIN => now_ms(),
        origin => correct(now_ms(), up_ms(), [origin, i64::MAX]),
    }
}

/// The time that is logged for pipelines. In a tie it is the earlier one, because their `NOW()` and
/// their watermarks never go back.
pub fn pipeline_ms() -> i64 {
    match MEDIAN_RANGE[1].load(Ordering::Relaxed) {
        i64::MAX => now_ms(),
        origin => correct(now_ms(), up_ms(), [i64::MIN, origin]),
    }
}

/// What makes the modification times in a data directory agree with [`timestamp_ms`].
pub fn load_lag(env: &Env, directory: &Path) -> ClockLag {
    let lag = ClockLag::new(timestamp_ms);
    if let Err(error) = lag.load(env, directory) {
        tracing::warn!(%error, "cannot read when the clock was behind; records without a timestamp may expire early");
    }
    lag
}

/// Milliseconds since the Unix epoch by the local clock, without correction.
pub fn local_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// Moves a time into the range between two clocks, if it is too far outside.
fn correct(wall_ms: i64, up_ms: u64, origins: [i64; 2]) -> i64 {
    let [low, high] = origins.map(|origin| origin.saturating_add_unsigned(up_ms));
    let nearest = wall_ms.max(low).min(high);
    if nearest.abs_diff(wall_ms) > SKEW_MS_MAX { nearest } else { wall_ms }
}

/// The clocks that other brokers have reported since this one started.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    origins: BTreeMap<i32, PeerClock>,
    sorted_origins: Vec<i64>,
}

/// The [`local_ms`] and the [`now_ms`] of another broker, or their origins.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerClock {
    pub(crate) local_ms: i64,
    pub(crate) corrected_ms: i64,
}

impl PeerClocks {
    /// Records the current time of a node's clock, or forgets the clock.
    pub(crate) fn set(&mut self, node: i32, clock: Option<PeerClock>) {
        let origin = |wall_ms: i64| wall_ms.saturating_sub_unsigned(up_ms());
        match clock {
            Some(PeerClock { local_ms, corrected_ms }) => {
                self.origins.insert(node, PeerClock { local_ms: origin(local_ms), corrected_ms: origin(corrected_ms) })
            }
            None => self.origins.remove(&node),
        };
        self.sorted_origins = self.origins.values().map(|clock| clock.local_ms).collect();
        self.sorted_origins.sort_unstable();
        for (shared, range) in [(&MAJORITY_RANGE, self.majority_range()), (&MEDIAN_RANGE, self.median_range())] {
            shared.iter().zip(range).for_each(|(shared, origin)| shared.store(origin, Ordering::Relaxed));
        }
    }

    /// At least half of all brokers disagree with a local clock outside this range. One that knows
    /// its clock to be wrong counts with its corrected time, so that it misleads nobody.
    fn median_range(&self) -> [i64; 2] {
        let mut origins = Vec::from_iter(self.origins.values().map(|clock| clock.corrected_ms));
        origins.sort_unstable();
        origins.len().checked_sub(1).map_or(UNBOUNDED, |last| [origins[last / 2], origins[last.div_ceil(2)]])
    }

    /// The lowest and the highest origin, after `skipped` at each end.
    fn range(&self, skipped: usize) -> [i64; 2] {
        [skipped, self.sorted_origins.len() - 1 - skipped].map(|index| self.sorted_origins[index])
    }

    /// A local clock outside this range is outvoted by more than half of all clocks.
    fn majority_range(&self) -> [i64; 2] {
        self.sorted_origins.len().checked_sub(2).map_or(UNBOUNDED, |surplus| self.range(surplus / 2))
    }

    /// The median of all clocks. An even number has two medians, and if they disagree, either may
    /// be right. `None` if no other clock is known.
    pub(crate) fn median(&self, local_ms: i64, up_ms: u64) -> Option<Now> {
        let far = correct(local_ms, up_ms, self.range(self.sorted_origins.len().checked_sub(1)? / 2));
        let near = correct(local_ms, up_ms, self.majority_range());
        let far = if far.abs_diff(near) > SKEW_MS_MAX { far } else { near };
        Some(Now { monotonic_ms: up_ms, wall_ms: near.max(far), uncertainty_ms: near.abs_diff(far) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_decides_the_time_and_a_tie_leaves_a_range() {
        for (local, others, expected) in [
            (500, vec![], None),
            (500, vec![530], Some([500, 500])),
            (900, vec![500], Some([500, 900])),
            (100, vec![500], Some([100, 500])),
            (500, vec![501, 900], Some([500, 500])),
            (900, vec![500, 501], Some([501, 501])),
            (100, vec![500, 501, 502], Some([500, 500])),
            (500, vec![100, 501, 502], Some([500, 500])),
            (900, vec![500, 500, 900], Some([500, 900])),
            (900, vec![500, 500, 500, 900], Some([500, 500])),
        ] {
            let sorted_origins = others.iter().map(|seconds| seconds * 1000 - 7).collect();
            let now = PeerClocks { sorted_origins, ..PeerClocks::default() }.median(local * 1000, 7);
            assert_eq!(now.map(|now| [now.earliest_ms() / 1000, now.wall_ms / 1000]), expected, "{local} {others:?}");
        }
    }
}
