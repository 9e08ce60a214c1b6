//! The value of `NOW()` in the cuts of a pipeline. It follows the sequencer's ticks, unless a cut has to have the same as
//! those of other pipelines.

use std::collections::BTreeSet;

use leat_plan::graph::CLOCK_INTERVAL_MS;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};

use crate::graph_stage::cuts::message::{CutBarrier, put_list, read_clock, read_list};

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The time of the last tick.
    pub(super) wall_ms: i64,
    /// The last value that went into a cut.
    now_ms: i64,
    /// If the sources decide the value: the earliest one with which the steps that wait may be written.
    pub(super) floor_ms: Option<i64>,
    /// A temporal filter waits for a later one.
    pub(super) is_due: bool,
    /// The cut barriers that will bring a value. Ticks must not move it past that.
    pub(super) holds: BTreeSet<u64>,
    /// A savepoint, and the value that the sources have at its barriers.
    pub(super) savepoint: (u64, Option<i64>),
}

impl Clock {
    pub(super) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// The earliest value of the sources that completes a cut.
    pub(super) fn min_ms(&self) -> i64 {
        self.now_ms.max(self.floor_ms.unwrap_or(0))
    }

    /// Steps wait for the sources' value. The floor does not follow later ticks, or a slow request would never meet it.
    pub(super) fn require_recent_value(&mut self) {
        self.floor_ms.get_or_insert(self.wall_ms.saturating_sub(2 * CLOCK_INTERVAL_MS));
    }

    /// Whether a barrier's value would be past that of a savepoint, whose barrier cannot be repeated.
    pub(super) fn overtakes_savepoint(&self, barrier: CutBarrier) -> bool {
        let is_held = self.holds.first().is_some_and(|&id| id != barrier.id && id < CutBarrier::FIRST_REQUEST_ID);
        is_held && barrier.clock_ms.is_some_and(|ms| ms > self.now_ms)
    }

    /// The value that ticks give to a cut that ends now.
    pub(super) fn of_ticks(&self) -> Option<i64> {
        let interval_ms = if self.is_due { 1 } else { CLOCK_INTERVAL_MS };
        let is_later = self.wall_ms.saturating_sub(self.now_ms) >= interval_ms;
        self.holds.is_empty().then_some(if is_later { self.wall_ms } else { self.now_ms })
    }

    /// Returns whether the value has changed. It never goes back.
    pub(super) fn advance(&mut self, ms: i64) -> bool {
        let previous = self.now_ms;
        (self.now_ms, self.is_due) = (previous.max(ms), false);
        ms > previous
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        [self.wall_ms, self.now_ms, self.floor_ms.unwrap_or(0)].into_iter().for_each(|ms| put_int(out, ms));
        out.push(self.is_due.into());
        put_list(out, self.holds.iter().copied(), put_uint);
        put_uint(out, self.savepoint.0);
        put_int(out, self.savepoint.1.unwrap_or(0));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Clock, CorruptState> {
        Ok(Clock {
            wall_ms: reader.int()?,
            now_ms: reader.int()?,
            floor_ms: read_clock(reader)?,
            is_due: reader.byte()? != 0,
            holds: read_list(reader, |reader| reader.uint())?,
            savepoint: (reader.uint()?, read_clock(reader)?),
        })
    }
}
