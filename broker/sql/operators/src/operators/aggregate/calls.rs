//! Decides where each aggregate call keeps its state: in an accumulator, or in a set of values that
//! is stored entry by entry.

use leat_plan::{AggregateCall, Function, PlanError, Statistic};
use leat_rows::codec::{CorruptState, Reader};

/// The calls that share a set each have one bit of a non-negative `i64`.
const SET_CALLS_MAX: usize = 63;

/// How the values of a set are stored. Each value comes with an *amount*.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetKind {
    /// `COUNT(DISTINCT)` of an append-only input. Calls that differ only in their filters share the
    /// set, and the amount has a bit for each call that has seen the value.
    Distinct,
    /// `COUNT(DISTINCT)` of a changing input. From here on, the amount is a number of rows.
    Counted,
    /// The result depends on the least or greatest values.
    ByValue { is_descending: bool },
    /// The result depends on the first or last rows to arrive.
    ByArrival { is_descending: bool },
    /// The result is a statistic of the distinct values.
    Accumulated(Statistic),
    /// The result depends on the values at some rank.
    Ranked { is_distinct: bool },
    /// The result is the most frequent value.
    ByFrequency { is_descending: bool },
}

impl SetKind {
    /// Whether the set has each entry a second time, in another order.
    pub(super) fn has_index(self) -> bool {
        matches!(self, SetKind::ByArrival { .. } | SetKind::Ranked { .. } | SetKind::ByFrequency { .. })
    }
}

#[derive(Debug)]
pub(super) struct Set {
    pub(super) kind: SetKind,
    /// Several only for [`SetKind::Distinct`].
    pub(super) calls: Vec<usize>,
}

/// The index of a call's accumulator or set.
#[derive(Debug, Clone, Copy)]
pub(super) enum Place {
    Accumulator(usize),
    Set(usize),
}

#[derive(Debug)]
pub(super) struct Calls {
    pub(super) all: Vec<AggregateCall>,
    pub(super) places: Vec<Place>,
    /// The calls that have an accumulator.
    pub(super) inline: Vec<usize>,
    pub(super) sets: Vec<Set>,
}

impl Calls {
    pub(super) fn new(all: &[AggregateCall]) -> Result<Calls, PlanError> {
        let (mut places, mut inline, mut sets) = (Vec::new(), Vec::new(), Vec::<Set>::new());
        for (index, call) in all.iter().enumerate() {
            let Some(kind) = set_kind(call)? else {
                places.push(Place::Accumulator(inline.len()));
                inline.push(index);
                continue;
            };
            let is_shared = |set: &Set| {
                (set.kind, kind) == (SetKind::Distinct, SetKind::Distinct)
                    && set.calls.len() < SET_CALLS_MAX
                    && all[set.calls[0]].argument == call.argument
            };
            let set = sets.iter().position(is_shared).unwrap_or_else(|| {
                sets.push(Set { kind, calls: Vec::new() });
                sets.len() - 1
            });
            sets[set].calls.push(index);
            places.push(Place::Set(set));
        }
        Ok(Calls { all: all.to_vec(), places, inline, sets })
    }

    /// The calls that have an accumulator.
    pub(super) fn inline(&self) -> impl Iterator<Item = &AggregateCall> {
        self.inline.iter().map(|&call| &self.all[call])
    }

    /// Reads the next set, value and amount of a partial aggregate.
    #[inline]
    pub(super) fn read_value<'a>(&self, partial: &mut Reader<'a>) -> Result<(usize, &'a [u8], i64), CorruptState> {
        let set = usize::try_from(partial.uint()?).ok().filter(|&set| set < self.sets.len());
        Ok((set.ok_or(CorruptState("a partial aggregate does not match the plan"))?, partial.bytes()?, partial.int()?))
    }
}

impl Set {
    /// The bit of one of the set's calls in an amount.
    pub(super) fn bit_of(&self, call: usize) -> usize {
        self.calls.partition_point(|other| *other < call)
    }

    /// The value and amount that a row contributes, given which calls take it and each call's
    /// argument; `None` if all of the set's calls skip the row.
    #[inline(always)]
    pub(super) fn contribution<'a>(
        &self,
        takes_row: impl Fn(usize) -> bool,
        argument: impl Fn(usize) -> &'a [u8],
        weight: i64,
    ) -> Option<(&'a [u8], i64)> {
        let mut bits = 0_i64;
        for &call in self.calls.iter().rev() {
            bits = bits << 1 | i64::from(takes_row(call));
        }
        let value = argument(*self.calls.get(bits.trailing_zeros() as usize)?);
        Some((value, if self.kind == SetKind::Distinct { bits } else { weight }))
    }
}

fn set_kind(call: &AggregateCall) -> Result<Option<SetKind>, PlanError> {
    Ok(match call.function {
        Function::Statistic { statistic, is_distinct } => is_distinct.then_some(SetKind::Accumulated(statistic)),
        Function::Percentile(percentile) => Some(SetKind::Ranked { is_distinct: percentile.is_distinct }),
        Function::Mode { is_descending } => Some(SetKind::ByFrequency { is_descending }),
        Function::SortedList { takes_last, .. } => Some(SetKind::ByValue { is_descending: takes_last }),
        function if !call.retracts => (function == Function::CountDistinct).then_some(SetKind::Distinct),
        Function::Count
        | Function::Sum
        | Function::Avg
        | Function::VarPop
        | Function::VarSamp
        | Function::StddevPop
        | Function::StddevSamp
        | Function::Correlation => None,
        Function::CountDistinct => Some(SetKind::Counted),
        Function::Min
        | Function::Attr
        | Function::Set { .. }
        | Function::CollectSet { .. }
        | Function::Histogram { .. } => Some(SetKind::ByValue { is_descending: false }),
        Function::Max | Function::TopK { .. } | Function::TopKDistinct { .. } => {
            Some(SetKind::ByValue { is_descending: true })
        }
        Function::Earliest { .. } => Some(SetKind::ByArrival { is_descending: false }),
        Function::Latest { .. } => Some(SetKind::ByArrival { is_descending: true }),
        Function::First
        | Function::Last
        | Function::CollectList { .. }
        | Function::TopRows { .. }
        | Function::ApproxCountDistinct
        | Function::ApproxQuantile { .. } => {
            return Err(PlanError::Invalid("an aggregate function cannot retract the rows of its input"));
        }
    })
}
