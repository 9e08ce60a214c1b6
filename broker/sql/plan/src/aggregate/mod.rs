//! Aggregate functions: per-group accumulators that can be merged in any order.
//!
//! An accumulator never depends on the order in which rows or other accumulators were added: sums
//! are exact, ordered aggregates use the rows' positions in the log, and limited ones keep the
//! smallest or largest values. So the same rows give the same result, however they were split
//! across partitions and flushes.
//!
//! Rows of a table can be updated. An accumulator over a table can retract rows, including rows
//! that were added to another partial aggregate of the group, and retains every value that may
//! become relevant again ([`AggregateCall::retracts`]).

mod binary;
mod bits;
mod decimal;
mod distinct;
mod encoding;
mod exact_sum;
mod quantile;
mod result;
mod rows;
mod sorted;
mod statistic;
mod value_bytes;
mod variance;

use std::collections::{BTreeMap, BTreeSet};

use self::bits::BitCounts;
use self::decimal::DecimalSum;
use self::distinct::HyperLogLog;
use self::exact_sum::ExactSum;
use self::quantile::DdSketch;
use self::rows::{FirstDistinct, OrderedRows, RowRetention};
pub use self::statistic::ANY_ARRIVAL;
use self::variance::{Correlation, Moments};
use crate::{AggregateCall, Function};
use leat_rows::{ArrivalOrder, RowPosition};
use leat_values::value::{Type, Value};

/// Maximum number of values that `COUNT(DISTINCT x)`, or an aggregate over a table, retains per
/// group and slice.
pub const DISTINCT_MAX: usize = 1_000_000;

/// An aggregate exceeded its capacity. The pipeline must stop rather than emit a wrong result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "COUNT(DISTINCT), or another aggregate that keeps its values, has more than {DISTINCT_MAX} values in one group: \
     APPROX_COUNT_DISTINCT and APPROX_PERCENTILE have no such limit"
)]
pub struct AggregateOverflow;

/// The state of one aggregate for one group.
#[derive(Debug, Clone)]
pub enum Accumulator {
    Count(i64),
    /// The count and sum of integers. The sum is exact: only 2^64 rows could overflow it.
    IntegerSum {
        count: i64,
        sum: i128,
    },
    DoubleSum {
        count: i64,
        sum: ExactSum,
    },
    Decimals(Box<DecimalSum>),
    Bits(Box<BitCounts>),
    Moments(Box<Moments>),
    /// The minimum or maximum value.
    MinOrMax(Value),
    /// The first or last value.
    FirstOrLast(Option<(RowPosition, Value)>),
    Set(BTreeSet<Value>),
    List(BTreeMap<RowPosition, Value>),
    /// How often each value occurs.
    ValueCounts(BTreeMap<Value, i64>),
    DistinctSketch(Box<HyperLogLog>),
    QuantileSketch(Box<DdSketch>),
    Correlation(Box<Correlation>),
    /// The first, last or top rows.
    Rows(OrderedRows),
    /// Distinct values, in order of first arrival.
    FirstDistinct(Box<FirstDistinct>),
}

impl Accumulator {
    /// The accumulator of an empty group.
    #[inline]
    pub fn new(call: &AggregateCall) -> Accumulator {
        let element_type = match &call.argument_type {
            Type::Array(element) => element,
            element => element,
        };
        match call.function {
            Function::Count => Accumulator::Count(0),
            Function::Sum | Function::Avg if *element_type == Type::Double => {
                Accumulator::DoubleSum { count: 0, sum: ExactSum::default() }
            }
            Function::Sum | Function::Avg if matches!(call.argument_type, Type::Decimal(..)) => {
                Accumulator::Decimals(Box::default())
            }
            Function::Sum | Function::Avg => Accumulator::IntegerSum { count: 0, sum: 0 },
            Function::Statistic { statistic, is_distinct: false } => statistic.accumulator(&call.argument_type),
            Function::Statistic { .. }
            | Function::Percentile(_)
            | Function::Mode { .. }
            | Function::SortedList { .. } => Accumulator::ValueCounts(BTreeMap::new()),
            Function::Attr => Accumulator::ValueCounts(BTreeMap::new()),
            Function::Min
            | Function::Max
            | Function::CountDistinct
            | Function::CollectSet { .. }
            | Function::Set { .. }
            | Function::TopKDistinct { .. }
                if call.retracts =>
            {
                Accumulator::ValueCounts(BTreeMap::new())
            }
            Function::Min | Function::Max => Accumulator::MinOrMax(Value::Null),
            Function::VarPop | Function::VarSamp | Function::StddevPop | Function::StddevSamp => {
                Accumulator::Moments(Box::default())
            }
            Function::First | Function::Last => Accumulator::FirstOrLast(None),
            Function::CollectList { .. } => Accumulator::List(BTreeMap::new()),
            Function::CollectSet { .. } | Function::TopKDistinct { .. } | Function::CountDistinct => {
                Accumulator::Set(BTreeSet::new())
            }
            Function::TopK { .. } | Function::Histogram { .. } => Accumulator::ValueCounts(BTreeMap::new()),
            Function::ApproxCountDistinct => Accumulator::DistinctSketch(Box::default()),
            Function::ApproxQuantile { .. } => Accumulator::QuantileSketch(Box::default()),
            Function::Correlation => Accumulator::Correlation(Box::default()),
            Function::Earliest { .. } | Function::Latest { .. } | Function::TopRows { .. } => {
                Accumulator::Rows(OrderedRows::default())
            }
            Function::Set { .. } => Accumulator::FirstDistinct(Box::default()),
        }
    }

    /// Whether the call's accumulator holds only a few numbers or a single value, however many rows
    /// are added.
    #[inline]
    pub fn is_small(call: &AggregateCall) -> bool {
        use Accumulator::{Correlation, Count, Decimals, DoubleSum, FirstOrLast, IntegerSum, MinOrMax, Moments, Rows};
        match Accumulator::new(call) {
            Count(_)
            | IntegerSum { .. }
            | DoubleSum { .. }
            | Moments(_)
            | MinOrMax(_)
            | FirstOrLast(_)
            | Correlation(_) => true,
            Decimals(_) | Accumulator::Bits(_) => true,
            Rows(_) => {
                !call.retracts
                    && matches!(call.function.row_retention(), RowRetention::First(1) | RowRetention::Last(1))
            }
            _ => false,
        }
    }

    /// Whether adding rows leaves the accumulator's memory usage unchanged, except for sums of
    /// doubles of very different magnitudes.
    #[inline]
    pub fn is_fixed_size(call: &AggregateCall) -> bool {
        use Accumulator::{Count, Decimals, DoubleSum, IntegerSum};
        matches!(Accumulator::new(call), Count(_) | IntegerSum { .. } | DoubleSum { .. } | Decimals(_))
    }

    /// Adds a row's value; `None` for `COUNT(*)`.
    #[inline]
    pub fn add(
        &mut self,
        call: &AggregateCall,
        value: Option<&Value>,
        arrival: &ArrivalOrder,
    ) -> Result<(), AggregateOverflow> {
        let Some(value) = value_to_aggregate(call, value) else { return Ok(()) };
        let position = arrival.position;
        match self {
            // Counts and sums have no limit to enforce, so they return early.
            Accumulator::Count(count) => {
                *count += 1;
                return Ok(());
            }
            Accumulator::IntegerSum { count, sum } => {
                *count += 1;
                *sum += integer_sum(value);
                return Ok(());
            }
            Accumulator::DoubleSum { count, sum } => {
                *count += 1;
                for_each_double(value, |double| add_double(sum, call, double, false));
                return Ok(());
            }
            Accumulator::Bits(bits) => bits.add(value, 1),
            Accumulator::Decimals(sum) => sum.add(value, 1),
            Accumulator::Moments(moments) => moments.add(call.function, value.as_double().unwrap_or(0.0), 1),
            Accumulator::MinOrMax(current) => {
                if current.is_null() || is_more_extreme(call, value, current) {
                    *current = value.clone();
                }
            }
            Accumulator::FirstOrLast(current) => {
                if current
                    .as_ref()
                    .is_none_or(|(current_position, _)| is_preferred_position(call, position, *current_position))
                {
                    *current = Some((position, value.clone()));
                }
            }
            Accumulator::Set(current) => {
                if !current.contains(value) {
                    current.insert(value.clone());
                }
            }
            Accumulator::List(current) => {
                current.insert(position, value.clone());
            }
            Accumulator::ValueCounts(current) => match current.get_mut(value) {
                Some(count) => *count += 1,
                None => {
                    current.insert(value.clone(), 1);
                }
            },
            Accumulator::DistinctSketch(sketch) => sketch.add(value),
            Accumulator::QuantileSketch(sketch) => sketch.add(value.as_double().unwrap_or(f64::NAN)),
            Accumulator::Correlation(correlation) => correlation.add(call.function, value, 1),
            Accumulator::Rows(rows) => rows.add(row_retention(call), *arrival, Some(value.clone())),
            Accumulator::FirstDistinct(first_distinct) => first_distinct.add(call.function.limit(), value, *arrival),
        }
        self.enforce_limit(call)
    }

    /// Retracts a row that was added to this or another partial of the group.
    pub fn retract(&mut self, call: &AggregateCall, value: Option<&Value>, arrival: ArrivalOrder) {
        let Some(value) = value_to_aggregate(call, value) else { return };
        match self {
            Accumulator::Count(count) => *count -= 1,
            Accumulator::IntegerSum { count, sum } => {
                *count -= 1;
                *sum -= integer_sum(value);
            }
            Accumulator::DoubleSum { count, sum } => {
                *count -= 1;
                for_each_double(value, |double| add_double(sum, call, double, true));
            }
            Accumulator::Bits(bits) => bits.add(value, -1),
            Accumulator::Decimals(sum) => sum.add(value, -1),
            Accumulator::Moments(moments) => moments.add(call.function, value.as_double().unwrap_or(0.0), -1),
            Accumulator::Correlation(correlation) => correlation.add(call.function, value, -1),
            Accumulator::ValueCounts(current) => {
                let count = current.entry(value.clone()).or_default();
                *count -= 1;
                if *count == 0 {
                    current.remove(value);
                }
            }
            Accumulator::Rows(rows) => rows.add(RowRetention::All, arrival, None),
            // Aggregates over tables never use these kinds of accumulator.
            Accumulator::MinOrMax(_)
            | Accumulator::FirstOrLast(_)
            | Accumulator::Set(_)
            | Accumulator::List(_)
            | Accumulator::DistinctSketch(_)
            | Accumulator::QuantileSketch(_)
            | Accumulator::FirstDistinct(_) => {}
        }
    }

    /// Whether all added rows were retracted, so that the accumulator equals a new one.
    #[inline]
    pub fn is_empty(&self) -> bool {
        match self {
            Accumulator::Count(count)
            | Accumulator::IntegerSum { count, .. }
            | Accumulator::DoubleSum { count, .. } => *count == 0,
            Accumulator::Bits(bits) => bits.count == 0,
            Accumulator::Decimals(sum) => sum.count == 0,
            Accumulator::Moments(moments) => moments.count == 0,
            Accumulator::Correlation(correlation) => correlation.count == 0,
            Accumulator::ValueCounts(counts) => counts.is_empty(),
            Accumulator::Rows(rows) => rows.len() == 0,
            _ => false,
        }
    }

    /// Merges the accumulator of another partial of the group.
    pub fn merge(&mut self, call: &AggregateCall, other: &Accumulator) -> Result<(), AggregateOverflow> {
        match (&mut *self, other) {
            (Accumulator::Count(this), Accumulator::Count(other)) => *this += other,
            (Accumulator::IntegerSum { count, sum }, Accumulator::IntegerSum { count: other_count, sum: other }) => {
                *count += other_count;
                *sum += other;
            }
            (Accumulator::DoubleSum { count, sum }, Accumulator::DoubleSum { count: other_count, sum: other }) => {
                *count += other_count;
                sum.merge(other);
            }
            (Accumulator::Bits(this), Accumulator::Bits(other)) => this.merge(other),
            (Accumulator::Decimals(this), Accumulator::Decimals(other)) => this.merge(other),
            (Accumulator::Moments(this), Accumulator::Moments(other)) => this.merge(other),
            (Accumulator::MinOrMax(this), Accumulator::MinOrMax(other))
                if !other.is_null() && (this.is_null() || is_more_extreme(call, other, this)) =>
            {
                *this = other.clone();
            }
            (Accumulator::FirstOrLast(this), Accumulator::FirstOrLast(Some((position, value))))
                if this
                    .as_ref()
                    .is_none_or(|(current_position, _)| is_preferred_position(call, *position, *current_position)) =>
            {
                *this = Some((*position, value.clone()));
            }
            (Accumulator::Set(this), Accumulator::Set(other)) => this.extend(other.iter().cloned()),
            (Accumulator::List(this), Accumulator::List(other)) => {
                this.extend(other.iter().map(|(position, value)| (*position, value.clone())));
            }
            (Accumulator::ValueCounts(this), Accumulator::ValueCounts(other)) => {
                for (value, count) in other {
                    *this.entry(value.clone()).or_default() += count;
                }
                if call.retracts {
                    this.retain(|_, count| *count != 0);
                }
            }
            (Accumulator::DistinctSketch(this), Accumulator::DistinctSketch(other)) => this.merge(other),
            (Accumulator::QuantileSketch(this), Accumulator::QuantileSketch(other)) => this.merge(other),
            (Accumulator::Correlation(this), Accumulator::Correlation(other)) => this.merge(other),
            (Accumulator::Rows(this), Accumulator::Rows(other)) => this.merge(row_retention(call), other),
            (Accumulator::FirstDistinct(this), Accumulator::FirstDistinct(other)) => {
                this.merge(call.function.limit(), other)
            }
            // The other accumulator is empty or has no better value. Kinds never differ, because
            // decoding rejects the state of another plan.
            _ => {}
        }
        self.enforce_limit(call)
    }

    /// Drops values beyond the call's limit. Which values are dropped does not depend on insertion
    /// order.
    fn enforce_limit(&mut self, call: &AggregateCall) -> Result<(), AggregateOverflow> {
        match (call.function, self) {
            // A value beyond the limit becomes relevant again if others are retracted.
            (_, Accumulator::ValueCounts(counts)) if call.retracts && counts.len() > DISTINCT_MAX => {
                return Err(AggregateOverflow);
            }
            (_, Accumulator::Rows(rows)) if call.retracts && rows.len() > DISTINCT_MAX => {
                return Err(AggregateOverflow);
            }
            _ if call.retracts => {}
            (Function::SortedList { limit, takes_last, .. }, Accumulator::ValueCounts(counts)) => {
                while counts.len() > limit {
                    if takes_last {
                        counts.pop_first();
                    } else {
                        counts.pop_last();
                    }
                }
            }
            (
                Function::Statistic { .. } | Function::Percentile(_) | Function::Mode { .. },
                Accumulator::ValueCounts(counts),
            ) if counts.len() > DISTINCT_MAX => return Err(AggregateOverflow),
            (Function::Attr, Accumulator::ValueCounts(counts)) => {
                // Once there are two distinct values, it does not matter which they are.
                while counts.len() > 2 {
                    counts.pop_last();
                }
            }
            (Function::CollectSet { limit }, Accumulator::Set(set)) => {
                while set.len() > limit {
                    set.pop_last();
                }
            }
            (Function::TopKDistinct { k }, Accumulator::Set(set)) => {
                while set.len() > k {
                    set.pop_first();
                }
            }
            (Function::CountDistinct, Accumulator::Set(set)) if set.len() > DISTINCT_MAX => {
                return Err(AggregateOverflow);
            }
            (Function::CollectList { limit }, Accumulator::List(list)) => {
                while list.len() > limit {
                    list.pop_last();
                }
            }
            (Function::TopK { k }, Accumulator::ValueCounts(counts)) => {
                // More than k distinct values: the least one can't be among the k largest.
                while counts.len() > k {
                    counts.pop_first();
                }
            }
            (Function::Histogram { limit }, Accumulator::ValueCounts(counts)) => {
                while counts.len() > limit {
                    counts.pop_last();
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Estimated heap memory, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Accumulator::DoubleSum { sum, .. } => sum.bytes(),
            Accumulator::Bits(_) => size_of::<BitCounts>(),
            Accumulator::Decimals(_) => 48,
            Accumulator::Moments(moments) => moments.bytes(),
            Accumulator::Correlation(correlation) => correlation.bytes(),
            Accumulator::Rows(rows) => rows.len() * 80,
            Accumulator::FirstDistinct(first_distinct) => 80 + first_distinct.len() * 96,
            Accumulator::Set(set) => set.len() * 64,
            Accumulator::List(list) => list.len() * 80,
            Accumulator::ValueCounts(counts) => counts.len() * 72,
            Accumulator::DistinctSketch(sketch) => sketch.bytes(),
            Accumulator::QuantileSketch(sketch) => sketch.bytes(),
            _ => 0,
        }
    }
}

impl Function {
    /// Which rows the function retains.
    #[inline]
    fn row_retention(self) -> RowRetention {
        match self {
            Function::Latest { count, .. } => RowRetention::Last(count.unwrap_or(1)),
            Function::TopRows { k } => RowRetention::Greatest(k),
            _ => RowRetention::First(self.limit()),
        }
    }

    /// The maximum number of values that the function returns.
    #[inline]
    fn limit(self) -> usize {
        match self {
            Function::Earliest { count, .. } | Function::Latest { count, .. } => count.unwrap_or(1),
            Function::Set { limit, .. } | Function::CollectSet { limit } => limit,
            _ => usize::MAX,
        }
    }

    /// Whether a null counts as a value.
    #[inline]
    fn accepts_nulls(self) -> bool {
        match self {
            Function::Earliest { include_nulls, .. }
            | Function::Latest { include_nulls, .. }
            | Function::Set { include_nulls, .. } => include_nulls,
            Function::Attr => true,
            _ => false,
        }
    }
}

/// Which rows a call retains. Over a table it retains all, because any of them may be retracted.
#[inline]
fn row_retention(call: &AggregateCall) -> RowRetention {
    if call.retracts { RowRetention::All } else { call.function.row_retention() }
}

/// The value to aggregate, or `None` if the row is ignored. `COUNT(*)` has no argument to check.
#[inline]
fn value_to_aggregate<'a>(call: &AggregateCall, value: Option<&'a Value>) -> Option<&'a Value> {
    match value {
        Some(Value::Null) if !call.function.accepts_nulls() => None,
        // Multiple columns: TOPK sorts by the first; COUNT counts rows in which none is null.
        Some(Value::Array(columns)) if matches!(call.argument_type, Type::Struct(_)) => {
            let non_null_column_count = if let Function::TopRows { .. } = call.function { 1 } else { columns.len() };
            if columns.iter().take(non_null_column_count).any(Value::is_null) { None } else { value }
        }
        Some(value) => Some(value),
        None => Some(&Value::Null),
    }
}

/// The value of an integer, or the sum of an array of integers.
#[inline]
fn integer_sum(value: &Value) -> i128 {
    match value {
        Value::Array(values) => values.iter().map(integer_sum).sum(),
        value => i128::from(value.as_int().unwrap_or(0)),
    }
}

/// Calls `visit` for a single double, or for every double of an array.
#[inline]
fn for_each_double(value: &Value, mut visit: impl FnMut(f64)) {
    match value {
        Value::Array(values) => values.iter().filter_map(Value::as_double).for_each(visit),
        value => visit(value.as_double().unwrap_or(0.0)),
    }
}

/// In the functions of earlier releases, an infinity or a NaN stays in the sum after its retraction.
#[inline(always)]
fn add_double(sum: &mut ExactSum, call: &AggregateCall, double: f64, is_retracted: bool) {
    if double.abs() < exact_sum::LARGE_MIN || !matches!(call.function, Function::Statistic { .. }) {
        sum.add(if is_retracted { -double } else { double });
    } else {
        sum.add_signed(if is_retracted { -1.0 } else { 1.0 }, double);
    }
}

#[inline]
fn is_more_extreme(call: &AggregateCall, value: &Value, current: &Value) -> bool {
    if call.function == Function::Min { value < current } else { value > current }
}

#[inline]
fn is_preferred_position(call: &AggregateCall, position: RowPosition, current: RowPosition) -> bool {
    if call.function == Function::First { position < current } else { position > current }
}

#[cfg(test)]
mod tests;
