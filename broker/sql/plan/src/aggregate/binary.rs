//! Adds the encoded, weighted fields of a graph's rows to accumulators. Counts, sums, minimums and
//! maximums of scalars allocate nothing per row.

use std::cmp::Ordering;

use leat_rows::ArrivalOrder;
use leat_rows::codec::Reader;
use leat_rows::codec::tag::{ARRAY, DECIMAL, DOUBLE, INT, NULL, STRING};
use leat_values::value::{Type, Value};

use super::{Accumulator, AggregateOverflow};
use crate::{AggregateCall, Function};

impl AggregateCall {
    /// Whether the call skips a row with this encoded argument.
    #[inline(always)]
    pub fn ignores(&self, field: &[u8]) -> bool {
        match field {
            [NULL] => !self.function.accepts_nulls(),
            [ARRAY, columns @ ..] => matches!(self.argument_type, Type::Struct(_)) && self.ignores_columns(columns),
            _ => false,
        }
    }

    /// How a value compares with the minimum or maximum that it replaces.
    #[inline(always)]
    fn better(&self) -> Ordering {
        if let Function::Min = self.function { Ordering::Less } else { Ordering::Greater }
    }

    fn ignores_columns(&self, columns: &[u8]) -> bool {
        let mut columns = Reader::new(columns);
        let count = columns.len().unwrap_or(0);
        let non_null_count = if let Function::TopRows { .. } = self.function { count.min(1) } else { count };
        (0..non_null_count).any(|_| matches!(columns.skip_value(), Ok([NULL])))
    }
}

impl Accumulator {
    /// Adds an argument that the call does not [ignore](AggregateCall::ignores) `weight` times, or
    /// retracts it if that is negative.
    #[inline(always)]
    pub fn add_encoded(
        &mut self,
        call: &AggregateCall,
        field: &[u8],
        weight: i64,
        arrival: &ArrivalOrder,
    ) -> Result<(), AggregateOverflow> {
        let is_added = match (&mut *self, field) {
            (Accumulator::Count(count), _) => {
                *count += weight;
                true
            }
            (_, [INT, int @ ..]) => Reader::new(int).int().is_ok_and(|int| self.try_add_int(call, int, weight)),
            (_, [DOUBLE, double @ ..]) => {
                Reader::new(double).double().is_ok_and(|double| self.try_add_double(call, double, weight))
            }
            (_, [DECIMAL, _, unscaled @ ..]) => {
                Reader::new(unscaled).int().is_ok_and(|unscaled| self.try_add_unscaled(unscaled, weight))
            }
            _ => false,
        };
        match (&mut *self, field) {
            _ if is_added => {}
            (Accumulator::MinOrMax(Value::String(current)), [STRING, text @ ..]) => {
                let text = Reader::new(text).bytes().unwrap_or_default();
                if text.cmp(current.as_bytes()) == call.better() {
                    // A string of the same length, such as a formatted time, reuses the allocation.
                    let mut replaced = String::from(std::mem::take(current));
                    replaced.clear();
                    replaced.push_str(&String::from_utf8_lossy(text));
                    *current = replaced.into_boxed_str();
                }
            }
            (Accumulator::MinOrMax(current @ Value::Null), _) => {
                *current = Reader::new(field).value().unwrap_or_default();
            }
            _ => return self.add_weighted(call, &Reader::new(field).value().unwrap_or_default(), weight, arrival),
        }
        Ok(())
    }

    /// Whether the call skips nulls, and adding numbers to it takes no memory.
    #[inline]
    pub fn takes_numbers(call: &AggregateCall) -> bool {
        Accumulator::is_fixed_size(call) || matches!(Accumulator::new(call), Accumulator::MinOrMax(_))
    }

    /// Returns false if the number needs [`Accumulator::add_encoded`], as do the next two.
    #[inline(always)]
    pub fn try_add_int(&mut self, call: &AggregateCall, int: i64, weight: i64) -> bool {
        match self {
            Accumulator::IntegerSum { count, sum } => {
                *count += weight;
                *sum += i128::from(int) * i128::from(weight);
            }
            Accumulator::MinOrMax(Value::Int(current)) => {
                *current = if call.better().is_lt() { int.min(*current) } else { int.max(*current) };
            }
            Accumulator::MinOrMax(current @ Value::Null) => *current = Value::Int(int),
            _ => return false,
        }
        true
    }

    #[inline(always)]
    pub fn try_add_double(&mut self, call: &AggregateCall, double: f64, weight: i64) -> bool {
        match self {
            Accumulator::DoubleSum { count, sum } if weight == 1 => {
                *count += 1;
                super::add_double(sum, call, double, false);
            }
            Accumulator::MinOrMax(Value::Double(current)) => {
                *current = if double.total_cmp(current) == call.better() { double } else { *current };
            }
            Accumulator::MinOrMax(current @ Value::Null) => *current = Value::Double(double),
            _ => return false,
        }
        true
    }

    #[inline(always)]
    pub fn try_add_unscaled(&mut self, unscaled: i64, weight: i64) -> bool {
        let Accumulator::Decimals(sum) = self else { return false };
        sum.add_small(unscaled, weight);
        true
    }

    /// Multiplies by doubling, which is exact for sums of doubles too.
    #[inline(never)]
    fn add_weighted(
        &mut self,
        call: &AggregateCall,
        value: &Value,
        weight: i64,
        arrival: &ArrivalOrder,
    ) -> Result<(), AggregateOverflow> {
        let add_once = |accumulator: &mut Accumulator| {
            if weight > 0 {
                return accumulator.add(call, Some(value), arrival);
            }
            accumulator.retract(call, Some(value), *arrival);
            Ok(())
        };
        let mut remaining = weight.unsigned_abs();
        if remaining == 1 {
            return add_once(self);
        }
        let mut multiple = Accumulator::new(call);
        add_once(&mut multiple)?;
        loop {
            if remaining % 2 == 1 {
                self.merge(call, &multiple)?;
            }
            remaining /= 2;
            if remaining == 0 {
                return Ok(());
            }
            multiple.merge(call, &multiple.clone())?;
        }
    }

    /// Makes the encoding independent of whether the accumulator was encoded and decoded earlier.
    #[inline]
    pub fn normalize(&mut self) {
        match self {
            Accumulator::DoubleSum { sum, .. } => sum.normalize(),
            Accumulator::Moments(moments) => moments.normalize(),
            Accumulator::Correlation(correlation) => correlation.normalize(),
            _ => {}
        }
    }
}
