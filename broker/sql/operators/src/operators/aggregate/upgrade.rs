//! Converts the groups of a linear stage. Their accumulators have the same encoding here, except that
//! distinct values are stored one by one.

use leat_plan::PlanError;
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::Aggregate;
use leat_plan::window::{Span, WindowRange, floor};
use leat_rows::codec::{put_bytes, put_int, put_len, put_value, tag};
use leat_state::Store;

use super::aggregator::Aggregator;
use super::calls::Calls;
use super::deadlines::Deadlines;
use super::group::Group;
use super::groups::entry_key;
use super::header::{Header, NO_WINDOWS};
use super::migration::{RETAINED, SETS, WINDOWS};
use super::windowing::{Shape, Windowing};
use crate::operator::Setup;
use crate::stage::StageError;

/// The rows of one key in a slice or session.
#[derive(Debug)]
pub(crate) struct LinearGroup {
    /// The slice, or the first and the last event time of the session.
    pub(crate) span: Span,
    /// The rows were late for the windows that end earlier.
    pub(crate) first_window_end: i64,
    pub(crate) rows: u64,
    pub(crate) time: i64,
    pub(crate) accumulators: Vec<Accumulator>,
}

#[derive(Debug)]
pub(crate) struct GroupConverter {
    setup: Setup,
    calls: Calls,
    windowing: Windowing,
    aggregator: Aggregator,
}

impl GroupConverter {
    pub(crate) fn new(plan: &Aggregate, setup: Setup) -> Result<GroupConverter, PlanError> {
        let (calls, windowing) = (Calls::new(&plan.calls)?, Windowing::new(plan.window.as_ref())?);
        Ok(GroupConverter { aggregator: Aggregator::new(&plan.calls, setup.table(SETS), 0)?, setup, calls, windowing })
    }

    /// The window of a session with these first and last event times.
    pub(crate) fn session(&self, times: Span) -> Span {
        let gap_ms = if let Shape::Sessions { gap_ms } = self.windowing.shape { gap_ms } else { 0 };
        Span { start: times.start, end: times.end.saturating_add(gap_ms) }
    }

    /// The group's slice in the partial phase, and its partial aggregate.
    pub(crate) fn partial(&self, group: &LinearGroup) -> (i64, Vec<u8>) {
        let (slice, windows) = match &self.windowing.shape {
            Shape::None => (0, NO_WINDOWS),
            Shape::Slices(slicer) => {
                let all = slicer.window_range(group.span);
                let missed = slicer.count_ended(all, group.first_window_end.saturating_sub(1));
                (
                    group.span.start,
                    WindowRange { first: slicer.nth_window(all.first, missed), count: all.count - missed },
                )
            }
            &Shape::Sessions { gap_ms } => {
                (floor(group.span.start, gap_ms.max(1), 0), WindowRange { first: self.session(group.span), count: 1 })
            }
        };
        let mut partial = Vec::new();
        Header { windows, added: group.rows, retracted: 0 }.encode(&mut partial);
        self.calls.put_linear(&group.accumulators, &mut partial);
        (slice, partial)
    }

    /// A partial aggregate without rows or windows, which makes the final phase emit its group.
    pub(crate) fn empty_partial(&self) -> Vec<u8> {
        let mut partial = Vec::new();
        Header { windows: NO_WINDOWS, added: 0, retracted: 0 }.encode(&mut partial);
        self.calls.inline().for_each(|call| Accumulator::new(call).encode(&mut partial));
        partial
    }

    /// Only the sink sees the retraction of these results, and it needs just their key.
    fn null_results(&self) -> Vec<u8> {
        vec![tag::NULL; self.calls.all.len()]
    }

    /// Notes that the output has a row for a group, whatever `HAVING` says now. Returns whether the
    /// group is new.
    pub(crate) fn mark_emitted(&self, state: &mut Store, key: &[u8], window: Span) -> Result<bool, StageError> {
        let (windows, entry) = (self.setup.table(WINDOWS).group(key), entry_key(window.end, window.start));
        let entry = if self.windowing.has_windows() { &entry[..] } else { &[] };
        let (mut group, mut value) = (Group::new(), Vec::new());
        let exists = state.get(windows, entry, &mut value)?;
        match exists {
            true => group.decode(&self.aggregator, &value)?,
            false if self.windowing.has_windows() => return Ok(false),
            false => group.reset(&self.aggregator),
        }
        if !group.is_emitted {
            (group.is_emitted, group.results) = (true, self.null_results());
            value.clear();
            group.encode(&self.aggregator, &mut value);
            state.put(windows, entry, &value)?;
        }
        Ok(!exists)
    }

    /// Notes that the result of a closed window is deleted after the `RETENTION`.
    pub(crate) fn retain(&self, state: &mut Store, key: &[u8], window: Span) -> Result<(), StageError> {
        Deadlines::new(self.setup.table(RETAINED)).set(state, (window.start, window.end), key, &self.null_results())
    }
}

impl Calls {
    /// Appends what follows the header of a partial aggregate of an append-only input. Calls that share
    /// a set give each value once.
    pub(super) fn put_linear(&self, accumulators: &[Accumulator], out: &mut Vec<u8>) {
        self.inline.iter().for_each(|&call| accumulators[call].encode(out));
        let mut encoded = Vec::new();
        for (index, set) in self.sets.iter().enumerate() {
            let values_of =
                |&call: &usize| if let Accumulator::Set(it) = &accumulators[call] { Some(it) } else { None };
            let all: Vec<_> = set.calls.iter().filter_map(values_of).collect();
            for (bit, value) in all.iter().zip(0..).flat_map(|(values, bit)| values.iter().map(move |it| (bit, it))) {
                let bits = all.iter().rev().fold(0_i64, |bits, values| bits << 1 | i64::from(values.contains(value)));
                if bits.trailing_zeros() == bit {
                    encoded.clear();
                    put_value(&mut encoded, value);
                    put_len(out, index);
                    put_bytes(out, &encoded);
                    put_int(out, bits);
                }
            }
        }
    }
}
