//! The aggregation state of one group. `calls` are always the plan's aggregate function calls, such
//! as `SUM(x)`.

use leat_plan::AggregateCall;
use leat_plan::aggregate::{Accumulator, AggregateOverflow};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint, put_value};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP};
use leat_values::guard;
use leat_values::value::Value;

/// One accumulator for each aggregate function call of the plan.
#[derive(Debug, Clone)]
pub(crate) struct Accumulators {
    /// How many rows were added.
    pub(crate) row_count: u64,
    /// The largest event time of the added rows.
    pub(crate) max_event_time: i64,
    items: Box<[Accumulator]>,
}

impl Accumulators {
    pub(crate) fn new(calls: &[AggregateCall]) -> Accumulators {
        Accumulators {
            row_count: 0,
            max_event_time: MIN_TIMESTAMP,
            items: calls.iter().map(Accumulator::new).collect(),
        }
    }

    /// Adds a row, with an argument for each aggregate.
    #[inline]
    pub(crate) fn add(&mut self, calls: &[AggregateCall], row: &InputRow<'_>) -> Result<(), AggregateOverflow> {
        self.row_count += 1;
        self.max_event_time = self.max_event_time.max(row.time);
        for ((accumulator, call), argument) in self.items.iter_mut().zip(calls).zip(row.arguments) {
            match argument {
                // Fast path for the most common aggregates.
                Argument::WholeRow if let Accumulator::Count(count) = accumulator => *count += 1,
                Argument::Value(Value::Double(double)) if let Accumulator::DoubleSum { count, sum } = accumulator => {
                    *count += 1;
                    sum.add(*double);
                }
                Argument::Value(value) => accumulator.add(call, Some(value), row.arrival)?,
                Argument::WholeRow => accumulator.add(call, None, row.arrival)?,
                Argument::Filtered => {}
            }
        }
        guard::check_value(self.bytes());
        Ok(())
    }

    /// Retracts a row's contribution. A retraction is not an input row, so `row_count` does not
    /// change.
    pub(crate) fn retract(&mut self, calls: &[AggregateCall], arguments: &[Argument], arrival: ArrivalOrder) {
        for ((accumulator, call), argument) in self.items.iter_mut().zip(calls).zip(arguments) {
            match argument {
                Argument::Value(value) => accumulator.retract(call, Some(value), arrival),
                Argument::WholeRow => accumulator.retract(call, None, arrival),
                Argument::Filtered => {}
            }
        }
    }

    /// Whether all added rows were retracted.
    pub(crate) fn is_empty(&self) -> bool {
        self.items.iter().all(Accumulator::is_empty)
    }

    pub(crate) fn merge(&mut self, calls: &[AggregateCall], other: &Accumulators) -> Result<(), AggregateOverflow> {
        self.row_count += other.row_count;
        self.max_event_time = self.max_event_time.max(other.max_event_time);
        for ((accumulator, call), other) in self.items.iter_mut().zip(calls).zip(&other.items) {
            accumulator.merge(call, other)?;
        }
        guard::check_value(self.bytes());
        Ok(())
    }

    pub(crate) fn results<'a>(&'a self, calls: &'a [AggregateCall]) -> impl Iterator<Item = Value> + 'a {
        guard::check_value(self.bytes());
        self.items.iter().zip(calls).map(|(accumulator, call)| accumulator.result(call))
    }

    pub(crate) fn bytes(&self) -> usize {
        let inline = size_of::<Accumulators>() + size_of_val(&*self.items);
        inline + self.items.iter().map(|item| item.bytes() + item.value_bytes()).sum::<usize>()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_uint(out, self.row_count);
        put_int(out, self.max_event_time);
        self.items.iter().for_each(|accumulator| accumulator.encode(out));
    }

    pub(crate) fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Accumulators, CorruptState> {
        let (row_count, max_event_time) = (reader.uint()?, reader.int()?);
        let mut items = Vec::with_capacity(calls.len());
        for call in calls {
            items.push(Accumulator::decode(call, reader)?);
        }
        Ok(Accumulators { row_count, max_event_time, items: items.into() })
    }

    /// Advances `reader` past one encoded `Accumulators` for the same aggregate calls, without
    /// decoding it.
    pub(crate) fn skip(&self, calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        reader.skip_number()?;
        reader.skip_number()?;
        self.items.iter().zip(calls).try_for_each(|(accumulator, call)| accumulator.skip(call, reader))
    }
}

/// A row to add to a group.
#[derive(Debug)]
pub(crate) struct InputRow<'a> {
    pub(crate) time: i64,
    pub(crate) arrival: &'a ArrivalOrder,
    pub(crate) arguments: &'a [Argument],
}

/// A row's argument for an aggregate.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Argument {
    Value(Value),
    /// The row itself: `COUNT(*)`.
    WholeRow,
    /// The aggregate's `FILTER` clause excludes the row.
    Filtered,
}

impl Argument {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Argument::Filtered => out.push(0),
            Argument::WholeRow => out.push(1),
            Argument::Value(value) => {
                out.push(2);
                put_value(out, value);
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Argument, CorruptState> {
        Ok(match reader.byte()? {
            0 => Argument::Filtered,
            1 => Argument::WholeRow,
            2 => Argument::Value(reader.value()?),
            _ => return Err(CorruptState("unknown argument kind")),
        })
    }
}
