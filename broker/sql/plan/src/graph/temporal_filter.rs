//! A condition on the current time, and when its result can change for a row.

use std::cmp::Ordering;

use leat_values::expr::Expr;
use leat_values::expr::operations::compare;
use leat_values::expr::time::DAY_MS;
use leat_values::value::Value;
use serde::{Deserialize, Serialize};

/// How far the clock of a [`TemporalFilter`] may lag. It limits the rate of ticks.
pub const CLOCK_INTERVAL_MS: i64 = 200;

/// No change after this time, in the year 2248, is scheduled. Its nanoseconds still fit 64 bits.
const HORIZON_MS: i64 = 1 << 43;

/// Adding months maps at most this many days to the same one: 28 to 31 January, for example.
const MONTH_END_DAYS: i64 = 4;

/// Passes each row for as long as a condition on `NOW()` holds for it. `NOW()` is the time of the
/// latest tick in the partition's log. The output is changing.
///
/// The expressions read the current time as column 0, followed by `columns`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TemporalFilter {
    pub columns: Vec<usize>,
    pub condition: Expr,
    /// The only parts of the condition that read the time.
    pub comparisons: Vec<ClockComparison>,
    /// The columns by which the input is partitioned. The optimizer chooses them.
    pub key: Vec<usize>,
}

/// Two operands that never return to an earlier order as time passes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClockComparison {
    pub operands: [Expr; 2],
    /// An operand adds months to the time, and so goes back at midnight near the end of a month.
    pub adds_months: bool,
}

impl ClockComparison {
    fn order_at(&self, row: &mut [Value], time: i64) -> Option<Ordering> {
        row[0] = Value::Int(time);
        compare(&*self.operands[0].eval(row).ok()?, &*self.operands[1].eval(row).ok()?)
    }

    fn distance_at(&self, row: &mut [Value], time: i64) -> Option<i64> {
        row[0] = Value::Int(time);
        let [left, right] = self.operands.each_ref().map(|operand| operand.eval(row).ok()?.as_int());
        left?.checked_sub(right?)?.checked_abs()
    }

    /// When the order of the operands can change next. The result stays the same until that time,
    /// which lets a retraction find its row. `hint` is a likely result, and only saves work.
    #[inline]
    pub fn next_change(&self, row: &mut [Value], now: i64, hint: i64) -> Option<i64> {
        if !self.adds_months {
            return self.first_change(row, now, HORIZON_MS, hint);
        }
        let today = now - now.rem_euclid(DAY_MS);
        let is_final = self.order_at(row, today - MONTH_END_DAYS * DAY_MS) == self.order_at(row, HORIZON_MS);
        (!is_final).then(|| self.first_change(row, now, today + DAY_MS - 1, hint).unwrap_or(today + DAY_MS))
    }

    /// Bisects for the first time up to `last` at which the order is not that of `now`.
    fn first_change(&self, row: &mut [Value], now: i64, last: i64, hint: i64) -> Option<i64> {
        let order = self.order_at(row, now);
        if now >= last || self.order_at(row, last) == order {
            return None;
        }
        // An operand mostly advances with the clock, or else changes at once for many rows.
        let linear = now.saturating_add(self.distance_at(row, now).unwrap_or(0).max(1));
        let mut guesses = [linear, linear - 1, hint, hint - 1].into_iter();
        let (mut unchanged, mut changed) = (now, last);
        while changed - unchanged > 1 {
            let guess = guesses.find(|guess| (unchanged + 1..changed).contains(guess));
            let time = guess.unwrap_or(unchanged + (changed - unchanged) / 2);
            if self.order_at(row, time) == order { unchanged = time } else { changed = time }
        }
        Some(changed)
    }
}

impl super::Graph {
    /// Whether results change with the time, also without input.
    pub fn reads_clock(&self) -> bool {
        self.nodes.iter().any(|node| matches!(node.kind, super::NodeKind::TemporalFilter(_)))
    }
}
