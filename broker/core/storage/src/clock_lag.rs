//! Corrects the modification times that the machine's clock has set while it was behind. Records
//! without a timestamp and the results of pipelines expire by them. The `clock-lag` file
//! (docs/internals/disk.md) keeps the correction across restarts. A correction only ever delays expiry.

use std::path::Path;
use std::time::{Instant, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};

use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;

pub(crate) const FILE_NAME: &str = "clock-lag";

/// A smaller lag is not corrected.
const LAG_MS_MAX: i64 = 60_000;

/// A lag is assumed to last at least this much longer, so that it has to be saved only once a minute.
const MARGIN_MS: i64 = 60_000;

/// Beyond this, the oldest periods are merged.
const PERIODS_MAX: usize = 64;

/// A period in which the clock was behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Period {
    /// The lowest and the highest time that the clock has shown.
    from_ms: i64,
    until_ms: i64,
    /// The most by which it was behind.
    lag_ms: i64,
    /// The right time at the end.
    end_ms: i64,
    /// An earlier process has saved it.
    is_loaded: bool,
}

impl Period {
    fn union(self, other: Self) -> Self {
        Self {
            from_ms: self.from_ms.min(other.from_ms),
            until_ms: self.until_ms.max(other.until_ms),
            lag_ms: self.lag_ms.max(other.lag_ms),
            end_ms: self.end_ms.max(other.end_ms),
            is_loaded: self.is_loaded || other.is_loaded,
        }
    }

    fn with_margin(self, ms: i64) -> Self {
        Self {
            from_ms: self.from_ms - ms,
            until_ms: self.until_ms + ms,
            lag_ms: self.lag_ms + ms,
            end_ms: self.end_ms + ms,
            ..self
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// What the machine's clock would have shown at the start, as of the last observation.
    origin_ms: i64,
    periods: Vec<Period>,
    saved: Vec<Period>,
}

impl State {
    fn observe(&mut self, local_ms: i64, right_ms: i64, up_ms: i64) {
        // The clock may have been corrected since the last observation.
        let previous_ms = std::mem::replace(&mut self.origin_ms, local_ms - up_ms);
        for from_ms in [previous_ms, self.origin_ms] {
            let until_ms = from_ms + up_ms;
            if right_ms - until_ms > LAG_MS_MAX {
                self.add(Period { from_ms, until_ms, lag_ms: right_ms - until_ms, end_ms: right_ms, is_loaded: false });
            }
        }
    }

    fn add(&mut self, period: Period) {
        let (needed, padded) = (period.with_margin(MARGIN_MS), period.with_margin(2 * MARGIN_MS));
        let is_same =
            |it: &&mut Period| (it.from_ms - padded.from_ms).abs().max((it.lag_ms - padded.lag_ms).abs()) < MARGIN_MS;
        match self.periods.iter_mut().find(is_same) {
            Some(same) if same.union(needed) == *same => {}
            Some(same) => *same = same.union(padded),
            None => self.periods.push(padded),
        }
        if self.periods.len() > PERIODS_MAX {
            let oldest = self.periods.remove(0);
            self.periods[0] = self.periods[0].union(oldest);
        }
    }

    /// A period that ends in the future was measured by a clock that was ahead. One from before
    /// the start stays, because all machines may have booted with a clock that is behind.
    fn confirm(&mut self, right_ms: i64) {
        self.periods.retain(|period| period.is_loaded || period.end_ms <= right_ms + 2 * MARGIN_MS + LAG_MS_MAX);
    }

    fn correct(&self, modified_ms: i64) -> i64 {
        let periods = self.periods.iter().filter(|it| (it.from_ms..=it.until_ms).contains(&modified_ms));
        periods.map(|it| modified_ms.saturating_add(it.lag_ms).min(it.end_ms)).fold(modified_ms, i64::max)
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

    fn observe(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.observe(local_ms(), (self.right_ms)(), self.started.elapsed().as_millis() as i64);
        state
    }

    /// The latest time at which a file with this modification time can have been written.
    pub(crate) fn correct(&self, modified_ms: i64) -> i64 {
        self.observe().correct(modified_ms)
    }

    /// Reads what earlier processes have saved. Call it first.
    pub fn load(&self, env: &Env, directory: &Path) -> Result<()> {
        let path = directory.join(FILE_NAME);
        let Some(body) = frame::load(&*env.fs, &path, Kind::CLOCK_LAG)? else { return Ok(()) };
        let (mut fields, mut periods) = (FieldReader::new(&path, &body), Vec::new());
        while !fields.is_at_end() {
            let (from_ms, until_ms) = (fields.i64()?, fields.i64()?);
            periods.push(Period { from_ms, until_ms, lag_ms: fields.i64()?, end_ms: fields.i64()?, is_loaded: true });
        }
        let mut state = self.state.lock();
        (state.saved, state.periods) = (periods.clone(), periods);
        Ok(())
    }

    /// Compares the clocks, and returns whether there is something to save. Call it every few seconds,
    /// with the time that the brokers agree on, if they do.
    pub fn check(&self, agreed_ms: Option<i64>) -> bool {
        let mut state = self.observe();
        agreed_ms.into_iter().for_each(|agreed_ms| state.confirm(agreed_ms));
        state.periods != state.saved
    }

    /// Releases below feature level 6 do not know the file.
    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let periods = self.observe().periods.clone();
        let fields = periods.iter().flat_map(|it| [it.from_ms, it.until_ms, it.lag_ms, it.end_ms]);
        let body = Vec::from_iter(fields.flat_map(i64::to_be_bytes));
        ownership::replace(&*env.fs, &directory.join(FILE_NAME), &frame::encode(Kind::CLOCK_LAG, &body))?;
        self.state.lock().saved = periods;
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
        let (start_ms, mut state) = (1000 * DAY_MS, State::default());
        // The machine has booted in 1970, and is synchronized before any other broker responds.
        state.observe(start_ms + 5000, start_ms + 5000, 5000);
        let periods = state.periods.clone();
        assert!((start_ms + 3000..start_ms + 3 * MARGIN_MS).contains(&state.correct(3000)));
        for modified_ms in [start_ms - DAY_MS, start_ms + 9000] {
            assert_eq!(state.correct(modified_ms), modified_ms);
        }

        // Its clock is ahead, and then another broker's in a tie. Neither leaves a trace.
        state.observe(start_ms + DAY_MS + 6000, start_ms + 6000, 6000);
        state.observe(start_ms + 7000, start_ms + DAY_MS + 7000, 7000);
        assert!(state.correct(start_ms) > start_ms + DAY_MS);
        state.confirm(start_ms + 8000);
        assert_eq!(state.periods, periods);
    }

    #[test]
    fn files_still_age_while_the_clock_stays_behind() {
        let mut state = State { origin_ms: 100 * DAY_MS, ..State::default() };
        (0..20).for_each(|day| state.observe((100 + day) * DAY_MS, (101 + day) * DAY_MS, day * DAY_MS));
        assert_eq!((state.periods.len(), state.correct(105 * DAY_MS) / DAY_MS), (1, 106));
    }
}
