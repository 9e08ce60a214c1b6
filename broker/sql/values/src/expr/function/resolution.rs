//! Calls whose result changes only at multiples of a time interval. Consecutive rows mostly have
//! close times, so an evaluator can reuse the previous result.

use std::ops::Range;

use super::{CallContext, Function, Parameter, temporal};
use crate::expr::Expr;
use crate::expr::time::DAY_MS;

/// The times for which [`Resolution`] holds: the years 1970 to 6429. Close to the limits of the
/// calendar, one time of an interval may be valid and another not.
const TIMES: Range<i64> = 0..1 << 47;

/// A call has one result for all times in an interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resolution {
    /// The index of the time among the arguments. All others are literals.
    pub argument: usize,
    interval_ms: i64,
}

impl Resolution {
    /// Times that have the same result as `time`. May be empty.
    pub fn interval(self, time: i64) -> Range<i64> {
        if !TIMES.contains(&time) {
            return 0..0;
        }
        let start = time - time % self.interval_ms;
        start..start + self.interval_ms
    }
}

impl Function {
    /// `None` unless a call with these arguments formats a time or rounds it down.
    pub fn resolution(&self, arguments: &[Expr], context: Option<&CallContext>) -> Option<Resolution> {
        let unit_ms = |index: usize| {
            let Expr::Literal(unit) = arguments.get(index)? else { return None };
            // Every longer unit starts at midnight.
            Some(temporal::unit_ms(unit.as_str()?).map_or(DAY_MS, |ms| ms.min(DAY_MS)))
        };
        let (argument, interval_ms) = match (self.name(), self.parameters, context) {
            ("FORMAT_TIMESTAMP", _, Some(CallContext::Time(format))) => (0, format.resolution_ms()),
            ("DATE_TRUNC", [_, Parameter::Timestamp], _) => (1, unit_ms(0)?),
            ("FLOOR", [Parameter::Timestamp, _], _) => (0, unit_ms(1)?),
            _ => return None,
        };
        let is_fixed =
            |(index, expr): (usize, &Expr)| index == argument || matches!(expr, Expr::Literal(it) if !it.is_null());
        let is_reusable = interval_ms > 1 && argument < arguments.len() && arguments.iter().enumerate().all(is_fixed);
        is_reusable.then_some(Resolution { argument, interval_ms })
    }
}
