//! Corrects the modification times that the machine's clock has set while it was behind. Records
//! without a timestamp and the results of pipelines expire by them. The `clock-lag` file
//! (docs/disk.md) keeps the correction across restarts. A correction only ever delays expiry.

use std::path::Path;
use std::time::{Instant, UNIX_EPOCH};

use parking_lot::Mutex;

use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;

pub(crate) const FILE_NAME: &str = "clock-lag";

/// A smaller lag is not corrected.
const LAG_MS_MAX: i64 = 60_000;

/// A lag is assumed to last at least this much longer, so that it has to be saved only once a minute.
const MARGIN_MS: i64 = 60_000;

/// Covers all periods in which the clock was behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Lag {
    /// The lowest and the highest time that the clock has shown in them.
    from_ms: i64,
    until_ms: i64,
    /// The most by which it was behind.
    lag_ms: i64,
    /// The right time at the end of the last period.
    end_ms: i64,
}

impl Lag {
    fn union(self, other: Self) -> Self {
        Self {
            from_ms: self.from_ms.min(other.from_ms),
            until_ms: self.until_ms.max(other.until_ms),
            lag_ms: self.lag_ms.max(other.lag_ms),
            end_ms: self.end_ms.max(other.end_ms),
        }
    }

    fn with_margin(self, ms: i64) -> Self {
        Self {
            from_ms: self.from_ms - ms,
            until_ms: self.until_ms + ms,
            lag_ms: self.lag_ms + ms,
            end_ms: self.end_ms + ms,
        }
    }

    fn correct(self, modified_ms: i64) -> i64 {
        match (self.from_ms..=self.until_ms).contains(&modified_ms) {
            true => modified_ms.saturating_add(self.lag_ms).min(self.end_ms).max(modified_ms),
            false => modified_ms,
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// What the machine's clock would have shown at the start, as of the last observation.
    origin_ms: i64,
    lag: Option<Lag>,
    saved: Option<Lag>,
}

impl State {
    fn observe(&mut self, local_ms: i64, right_ms: i64, up_ms: i64) {
        // The clock may have been corrected since the last observation.
        let previous_ms = std::mem::replace(&mut self.origin_ms, local_ms - up_ms);
        for from_ms in [previous_ms, self.origin_ms] {
            let until_ms = from_ms + up_ms;
            let period = Lag { from_ms, until_ms, lag_ms: right_ms - until_ms, end_ms: right_ms };
            if period.lag_ms > LAG_MS_MAX && self.lag.is_none_or(|lag| lag.union(period.with_margin(MARGIN_MS)) != lag)
            {
                self.add(period.with_margin(2 * MARGIN_MS));
            }
        }
    }

    fn add(&mut self, period: Lag) {
        self.lag = Some(self.lag.map_or(period, |lag| lag.union(period)));
    }
}

/// Compares the machine's clock with one that is right even if that is behind.
#[derive(Debug)]
pub struct ClockLag {
    right_ms: fn() -> i64,
    started: Instant,
    state: Mutex<State>,
}

impl ClockLag {
    /// Call this before any file is written. `right_ms` returns Unix milliseconds.
    pub fn new(right_ms: fn() -> i64) -> Self {
        Self { right_ms, started: Instant::now(), state: State { origin_ms: local_ms(), ..State::default() }.into() }
    }

    fn observe(&self) -> Option<Lag> {
        let mut state = self.state.lock();
        state.observe(local_ms(), (self.right_ms)(), self.started.elapsed().as_millis() as i64);
        state.lag
    }

    /// The latest time at which a file with this modification time can have been written.
    pub(crate) fn correct(&self, modified_ms: i64) -> i64 {
        self.observe().map_or(modified_ms, |lag| lag.correct(modified_ms))
    }

    /// Adds what earlier processes have saved.
    pub fn load(&self, env: &Env, directory: &Path) -> Result<()> {
        let path = directory.join(FILE_NAME);
        let Some(body) = frame::load(&*env.fs, &path, Kind::CLOCK_LAG)? else { return Ok(()) };
        let mut fields = FieldReader::new(&path, &body);
        let lag = Lag { from_ms: fields.i64()?, until_ms: fields.i64()?, lag_ms: fields.i64()?, end_ms: fields.i64()? };
        let mut state = self.state.lock();
        state.add(lag);
        state.saved = Some(lag);
        Ok(())
    }

    /// Compares the clocks, and returns whether there is something to save. Call it every few seconds.
    pub fn has_changed(&self) -> bool {
        let lag = self.observe();
        lag != self.state.lock().saved
    }

    /// Releases below feature level 6 do not know the file.
    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let Some(lag) = self.observe() else { return Ok(()) };
        let body = [lag.from_ms, lag.until_ms, lag.lag_ms, lag.end_ms].map(i64::to_be_bytes);
        ownership::replace(&*env.fs, &directory.join(FILE_NAME), &frame::encode(Kind::CLOCK_LAG, body.as_flattened()))?;
        self.state.lock().saved = Some(lag);
        Ok(())
    }
}

fn local_ms() -> i64 {
    UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn only_times_of_a_clock_that_was_behind_are_corrected() {
        let (start_ms, mut state) = (1000 * DAY_MS, State { origin_ms: 0, ..State::default() });
        // The machine has booted in 1970, and is synchronized before any other broker responds.
        state.observe(start_ms + 5000, start_ms + 5000, 5000);
        let lag = state.lag.unwrap();
        assert!((start_ms + 3000..start_ms + 3 * MARGIN_MS).contains(&lag.correct(3000)));
        assert_eq!(
            [start_ms - DAY_MS, start_ms + 9000].map(|ms| lag.correct(ms)),
            [start_ms - DAY_MS, start_ms + 9000]
        );

        // A clock that is right, or ahead and then corrected, changes nothing.
        for local_ms in [start_ms, start_ms + DAY_MS, start_ms] {
            state.observe(local_ms + 7000, start_ms + 7000, 7000);
            assert_eq!(state.lag, Some(lag));
        }
    }

    #[test]
    fn files_still_age_while_the_clock_stays_behind() {
        let mut state = State { origin_ms: 100 * DAY_MS, ..State::default() };
        (0..20).for_each(|day| state.observe((100 + day) * DAY_MS, (101 + day) * DAY_MS, day * DAY_MS));
        assert_eq!(state.lag.unwrap().correct(105 * DAY_MS) / DAY_MS, 106);
    }
}
