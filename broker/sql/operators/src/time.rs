//! Event time of one partition: a watermark that only entries of its log can advance.
//!
//! A row advances the watermark to `max_event_time - out_of_orderness_ms`. A tick advances it
//! further, by `max(0, idle_ms - idle_timeout_ms - delay_ms)`, but not beyond the
//! `closing_watermark` that closes all non-empty windows. An `advance` entry sets it directly. It
//! never moves back. Semantics version 1 has neither `delay_ms` nor the cap; see
//! `upstream_watermark` for sources that another pipeline writes.
//!
//! Idleness does not reveal whether no events happened or whether they will be sent later. So an
//! idle timeout closes only non-empty windows, and is extended by the delay of the rows that
//! followed the previous idle period. See `idle_keeps_empty_windows`.

use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_int};

/// How a source's watermark advances. Taken from the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatermarkPolicy {
    pub out_of_orderness_ms: i64,
    pub idle_timeout_ms: Option<i64>,
    pub max_future_ms: Option<i64>,
    /// The upstream pipeline that writes the source reports the watermark. Rows do not advance it,
    /// and ticks do so only after `idle_timeout_ms` without data.
    pub upstream_watermark: bool,
    /// Enables two rules: an idle timeout leaves empty windows open, and it is extended by the
    /// delay of the rows that followed the previous idle period. False in semantics version 1, the
    /// SQL behaviour of Leat's first release.
    pub idle_keeps_empty_windows: bool,
}

/// The most recent period without data that exceeded the idle timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct IdlePeriod {
    /// The duration of the period.
    length_ms: i64,
    /// `max_event_time` at the start of the period, plus the length of the period.
    projected_end: i64,
    /// How far subsequent rows lagged behind `projected_end`, capped at `length_ms`.
    delay_ms: i64,
}

/// Computes the watermark of one partition from its rows and ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatermarkGenerator {
    /// The largest event time, or [`MIN_TIMESTAMP`].
    max_event_time: i64,
    /// Time without data, in milliseconds: the sum of the ticks since the last row.
    idle_ms: i64,
    watermark: i64,
    /// The latest committed wall-clock time.
    wall_ms: i64,
    last_idle_period: IdlePeriod,
}

impl WatermarkGenerator {
    pub fn new(wall_ms: i64) -> WatermarkGenerator {
        WatermarkGenerator {
            max_event_time: MIN_TIMESTAMP,
            idle_ms: 0,
            watermark: MIN_TIMESTAMP,
            wall_ms,
            last_idle_period: IdlePeriod::default(),
        }
    }

    pub fn watermark(&self) -> i64 {
        self.watermark
    }

    /// The largest event time, or [`MIN_TIMESTAMP`].
    pub fn max_event_time(&self) -> i64 {
        self.max_event_time
    }

    /// The time without data, according to the ticks.
    pub fn idle_ms(&self) -> i64 {
        self.idle_ms
    }

    pub fn wall_ms(&self) -> i64 {
        self.wall_ms
    }

    /// Whether an event time is more than `max_future_ms` ahead of the wall clock, so that its row
    /// is rejected.
    pub fn is_too_far_ahead(&self, time: i64, policy: &WatermarkPolicy) -> bool {
        policy.max_future_ms.is_some_and(|max_future_ms| time > self.wall_ms.saturating_add(max_future_ms))
    }

    /// Applies the event time of a row.
    #[inline]
    pub fn observe(&mut self, time: i64, policy: &WatermarkPolicy) {
        if policy.idle_keeps_empty_windows {
            if policy.idle_timeout_ms.is_some_and(|timeout_ms| self.idle_ms > timeout_ms) {
                let projected_end = self.max_event_time.saturating_add(self.idle_ms);
                self.last_idle_period = IdlePeriod { length_ms: self.idle_ms, projected_end, delay_ms: 0 };
            }
            let delay_ms =
                self.last_idle_period.projected_end.saturating_sub(time).min(self.last_idle_period.length_ms);
            self.last_idle_period.delay_ms = self.last_idle_period.delay_ms.max(delay_ms);
        }
        self.idle_ms = 0;
        if time > self.max_event_time {
            self.max_event_time = time;
            if !policy.upstream_watermark {
                self.watermark = self.watermark.max(time.saturating_sub(policy.out_of_orderness_ms));
            }
        }
    }

    /// Applies a tick. `wall_ms` is the clock of the leader that committed it, which may have been
    /// set back. `closing_watermark` is the watermark that closes all non-empty windows.
    pub fn tick(&mut self, elapsed_ms: i64, wall_ms: i64, closing_watermark: i64, policy: &WatermarkPolicy) {
        self.wall_ms = self.wall_ms.max(wall_ms);
        self.idle_ms = self.idle_ms.saturating_add(elapsed_ms.max(0));
        if let Some(timeout_ms) = policy.idle_timeout_ms
            && self.max_event_time != MIN_TIMESTAMP
            && (self.idle_ms >= timeout_ms || !policy.upstream_watermark)
        {
            let idle_advance_ms =
                self.idle_ms.saturating_sub(timeout_ms).saturating_sub(self.last_idle_period.delay_ms).max(0);
            let idle_watermark =
                self.max_event_time.saturating_sub(policy.out_of_orderness_ms).saturating_add(idle_advance_ms);
            self.watermark = self.watermark.max(if policy.idle_keeps_empty_windows {
                idle_watermark.min(closing_watermark)
            } else {
                idle_watermark
            });
        }
    }

    /// Moves the watermark forward, never back.
    pub fn advance(&mut self, watermark: i64) {
        self.watermark = self.watermark.max(watermark);
    }

    /// How much longer the partition must go without data for ticks to advance the watermark to
    /// `time`; `None` if they never will.
    pub fn idle_time_until(&self, time: i64, policy: &WatermarkPolicy) -> Option<i64> {
        let timeout_ms = policy
            .idle_timeout_ms
            .filter(|_| self.max_event_time != MIN_TIMESTAMP)?
            .saturating_add(self.last_idle_period.delay_ms);
        let watermark_from_rows = self.max_event_time.saturating_sub(policy.out_of_orderness_ms);
        Some(
            time.saturating_sub(watermark_from_rows)
                .max(0)
                .saturating_add(timeout_ms)
                .saturating_sub(self.idle_ms)
                .max(1),
        )
    }

    pub fn encode(&self, policy: &WatermarkPolicy, out: &mut Vec<u8>) {
        [self.max_event_time, self.idle_ms, self.watermark, self.wall_ms].iter().for_each(|&value| put_int(out, value));
        if policy.idle_keeps_empty_windows {
            let IdlePeriod { length_ms, projected_end, delay_ms } = self.last_idle_period;
            [length_ms, projected_end, delay_ms].iter().for_each(|&value| put_int(out, value));
        }
    }

    pub fn decode(policy: &WatermarkPolicy, reader: &mut Reader<'_>) -> Result<WatermarkGenerator, CorruptState> {
        let mut clock = WatermarkGenerator::new(0);
        for value in [&mut clock.max_event_time, &mut clock.idle_ms, &mut clock.watermark, &mut clock.wall_ms] {
            *value = reader.int()?;
        }
        if policy.idle_keeps_empty_windows {
            clock.last_idle_period =
                IdlePeriod { length_ms: reader.int()?, projected_end: reader.int()?, delay_ms: reader.int()? };
        }
        Ok(clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: WatermarkPolicy = WatermarkPolicy {
        out_of_orderness_ms: 5,
        idle_timeout_ms: Some(30),
        max_future_ms: Some(100),
        upstream_watermark: false,
        idle_keeps_empty_windows: false,
    };

    #[test]
    fn only_newer_data_advances_the_watermark() {
        let mut clock = WatermarkGenerator::new(0);
        assert_eq!(clock.watermark(), MIN_TIMESTAMP);
        for (time, watermark) in [(10, 5), (7, 5), (20, 15)] {
            clock.observe(time, &POLICY);
            assert_eq!(clock.watermark(), watermark);
        }
    }

    #[test]
    fn ticks_advance_the_watermark_after_the_idle_timeout_and_data_resets_it() {
        let mut clock = WatermarkGenerator::new(0);
        clock.observe(100, &POLICY);
        assert_eq!(clock.idle_time_until(110, &POLICY), Some(45));
        clock.tick(30, 0, i64::MAX, &POLICY);
        assert_eq!(clock.watermark(), 95);
        clock.tick(15, 0, i64::MAX, &POLICY);
        assert_eq!(clock.watermark(), 110);
        clock.observe(90, &POLICY);
        clock.tick(30, 0, i64::MAX, &POLICY);
        assert_eq!(clock.watermark(), 110, "the watermark never moves back");
    }

    #[test]
    fn without_rows_only_an_advance_moves_the_watermark() {
        let mut clock = WatermarkGenerator::new(0);
        clock.tick(1_000_000, 0, i64::MAX, &POLICY);
        assert_eq!(clock.watermark(), MIN_TIMESTAMP);
        assert_eq!(clock.idle_time_until(0, &POLICY), None);
        clock.advance(50);
        clock.advance(40);
        assert_eq!(clock.watermark(), 50);
    }

    #[test]
    fn rows_do_not_advance_an_upstream_watermark() {
        let policy = WatermarkPolicy { upstream_watermark: true, ..POLICY };
        let mut clock = WatermarkGenerator::new(0);
        clock.observe(100, &policy);
        assert_eq!(clock.watermark(), MIN_TIMESTAMP);
        clock.advance(50);
        clock.observe(200, &policy);
        assert_eq!(clock.watermark(), 50);
        clock.tick(10, 0, i64::MAX, &policy);
        assert_eq!(clock.watermark(), 50, "out-of-order rows may still arrive");
        assert_eq!(clock.idle_time_until(60, &policy), Some(20));
        clock.tick(30, 0, i64::MAX, &policy);
        assert_eq!(clock.watermark(), 205, "the upstream pipeline has stopped reporting");
    }

    #[test]
    fn idle_timeout_closes_only_non_empty_windows() {
        let policy = WatermarkPolicy { idle_keeps_empty_windows: true, ..POLICY };
        let mut clock = WatermarkGenerator::new(0);
        clock.observe(100, &policy);
        clock.tick(1_000, 0, 110, &policy);
        assert_eq!(clock.watermark(), 110);
    }

    #[test]
    fn rows_delayed_after_an_idle_period_extend_the_next_timeout() {
        let policy = WatermarkPolicy { idle_keeps_empty_windows: true, ..POLICY };
        let mut clock = WatermarkGenerator::new(0);
        clock.observe(100, &policy);
        clock.tick(1_000, 0, 110, &policy);
        // A producer that sends in bursts resumes at the event time where it stopped.
        clock.observe(111, &policy);
        clock.observe(1_100, &policy);
        assert_eq!(clock.idle_time_until(1_110, &policy), Some(15 + 30 + 989));
        clock.tick(1_000, 0, 1_110, &policy);
        assert_eq!(clock.watermark(), 1_095);
        // A row with a current timestamp: no events happened during that idle period.
        clock.observe(2_100, &policy);
        assert_eq!(clock.idle_time_until(2_110, &policy), Some(15 + 30));
        let mut out = Vec::new();
        clock.encode(&policy, &mut out);
        assert_eq!(WatermarkGenerator::decode(&policy, &mut Reader::new(&out)), Ok(clock));
    }

    #[test]
    fn without_an_idle_timeout_ticks_never_advance_the_watermark() {
        let policy = WatermarkPolicy { idle_timeout_ms: None, ..POLICY };
        let mut clock = WatermarkGenerator::new(0);
        clock.observe(100, &policy);
        clock.tick(600_000, 0, i64::MAX, &policy);
        assert_eq!((clock.watermark(), clock.idle_time_until(200, &policy)), (95, None));
    }

    #[test]
    fn the_future_timestamp_limit_is_relative_to_the_newest_committed_wall_clock() {
        let mut clock = WatermarkGenerator::new(1_000);
        assert!(clock.is_too_far_ahead(1_101, &POLICY) && !clock.is_too_far_ahead(1_100, &POLICY));
        clock.tick(1, 2_000, i64::MAX, &POLICY);
        clock.tick(1, 1_500, i64::MAX, &POLICY);
        assert!(!clock.is_too_far_ahead(2_100, &POLICY), "setting the clock back has no effect");
    }
}
