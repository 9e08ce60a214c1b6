//! Clocks: the only place that reads the wall clock, and the coordinators' monotonic time.
//!
//! Other brokers' clocks are stored as *origins*: the time that they showed when [`up_ms`] was 0.
//! An origin stays valid while its broker is down, and when the local wall clock jumps.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leat_coordinator::Now;

/// Clocks that differ by more than this disagree.
pub const SKEW_MS_MAX: u64 = 60_000;

const UNBOUNDED: [i64; 2] = [i64::MIN, i64::MAX];

/// The latest [`PeerClocks::majority_range`].
static MAJORITY_RANGE: [AtomicI64; 2] = [AtomicI64::new(UNBOUNDED[0]), AtomicI64::new(UNBOUNDED[1])];

/// The latest [`PeerClocks::later_median`].
static LATER_MEDIAN: AtomicI64 = AtomicI64::new(i64::MIN);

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
    match LATER_MEDIAN.load(Ordering::Relaxed) {
        i64::MIN => now_ms(),
        origin => correct(now_ms(), up_ms(), [origin, i64::MAX]),
    }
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
    origins: BTreeMap<i32, i64>,
    /// The origin of the time on which a majority has last agreed.
    agreed_origin: Option<i64>,
    /// The `origins`, and `agreed_origin` if the clocks could otherwise tie.
    sorted_origins: Vec<i64>,
}

/// The clock of another broker, and the time on which it has last seen a majority agree. Both are
/// current, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReport {
    pub(crate) wall_ms: i64,
    pub(crate) agreed_ms: Option<i64>,
}

impl PeerClocks {
    /// Records the current time of a node's clock, or forgets the clock.
    pub(crate) fn set(&mut self, node: i32, report: Option<ClockReport>) {
        self.update(node, report, local_ms(), up_ms());
        for (shared, origin) in MAJORITY_RANGE.iter().zip(self.majority_range()) {
            shared.store(origin, Ordering::Relaxed);
        }
        LATER_MEDIAN.store(self.later_median(), Ordering::Relaxed);
    }

    fn update(&mut self, node: i32, report: Option<ClockReport>, local_ms: i64, up_ms: u64) {
        let origin = |wall_ms: i64| wall_ms.saturating_sub_unsigned(up_ms);
        match report {
            Some(report) => self.origins.insert(node, origin(report.wall_ms)),
            None => self.origins.remove(&node),
        };
        self.sorted_origins = self.origins.values().copied().collect();
        self.sorted_origins.sort_unstable();
        let agreed = self.median(local_ms, up_ms).filter(|now| now.uncertainty_ms == 0).map(|now| origin(now.wall_ms));
        self.agreed_origin = agreed.or(self.agreed_origin).or(report.and_then(|it| it.agreed_ms).map(origin));
        if !self.origins.len().is_multiple_of(2) {
            self.sorted_origins.extend(self.agreed_origin);
            self.sorted_origins.sort_unstable();
        }
    }

    /// The time on which a majority has last agreed, plus the monotonic time since then.
    pub(crate) fn agreed_ms(&self) -> Option<i64> {
        self.agreed_origin.map(|origin| origin.saturating_add_unsigned(up_ms()))
    }

    /// At least half of all clocks are ahead of a local clock with a lower origin.
    fn later_median(&self) -> i64 {
        self.sorted_origins.len().checked_sub(1).map_or(i64::MIN, |last| self.sorted_origins[last / 2])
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

    #[test]
    fn the_last_agreed_time_breaks_a_tie() {
        // Each step: the local clock, the other broker's, its agreed time, and the expected range.
        for steps in [
            &[(500, 500, None, [500, 500]), (100, 500, Some(500), [500, 500]), (900, 500, Some(500), [500, 500])][..],
            &[(500, 500, None, [500, 500]), (500, 900, Some(900), [500, 500]), (900, 900, None, [900, 900])],
            &[(100, 500, None, [100, 500]), (100, 500, Some(500), [500, 500])],
            &[(500, 900, Some(500), [500, 500])],
        ] {
            let mut clocks = PeerClocks::default();
            for &(local, other, agreed, expected) in steps {
                let report = ClockReport { wall_ms: other * 1000, agreed_ms: agreed.map(|it: i64| it * 1000) };
                clocks.update(2, Some(report), local * 1000, 7);
                let now = clocks.median(local * 1000, 7).unwrap();
                assert_eq!([now.earliest_ms() / 1000, now.wall_ms / 1000], expected, "{steps:?}");
            }
        }
    }
}
