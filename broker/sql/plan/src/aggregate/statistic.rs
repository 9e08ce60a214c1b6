//! The accumulators and results of [`Function::Statistic`](crate::Function::Statistic).

use super::Accumulator;
use super::exact_sum::ExactSum;
use super::variance::{Correlation, Moments};
use crate::{AggregateCall, Statistic};
use leat_rows::{ArrivalOrder, RowPosition};
use leat_values::decimal::Decimal;
use leat_values::expr::function::OUT_OF_RANGE;
use leat_values::value::{Type, Value};

/// No statistic depends on the order of its rows.
pub const ANY_ARRIVAL: ArrivalOrder =
    ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: 0, element: 0 } };

impl Statistic {
    /// The accumulator without values. It does not remove duplicates.
    pub fn accumulator(self, argument_type: &Type) -> Accumulator {
        match self {
            Statistic::Sum | Statistic::Avg | Statistic::SumAndCount => match argument_type {
                Type::Array(element) => self.accumulator(element),
                Type::Double => Accumulator::DoubleSum { count: 0, sum: ExactSum::default() },
                Type::Decimal(..) => Accumulator::Decimals(Box::default()),
                _ => Accumulator::IntegerSum { count: 0, sum: 0 },
            },
            Statistic::BitAnd | Statistic::BitOr | Statistic::BitXor => Accumulator::Bits(Box::default()),
            _ if self.takes_pairs() => Accumulator::Correlation(Box::default()),
            _ => Accumulator::Moments(Box::default()),
        }
    }

    pub(super) fn result(self, accumulator: &Accumulator, call: &AggregateCall) -> Value {
        let of_double = |double: Option<f64>| match (double, &call.result_type) {
            (None, _) => Some(call.empty_result.clone()),
            (Some(double), Type::Decimal(precision, scale)) => {
                Decimal::from_double(double, *precision, *scale).map(Value::from)
            }
            (Some(double), _) => double.is_finite().then_some(Value::Double(double + 0.0)),
        };
        let result = match accumulator {
            _ if accumulator.is_empty() => Some(call.empty_result.clone()),
            Accumulator::ValueCounts(values) => {
                let mut distinct = self.accumulator(&call.argument_type);
                let added = values.keys().try_for_each(|value| distinct.add(call, Some(value), &ANY_ARRIVAL));
                added.ok().map(|()| self.result(&distinct, call))
            }
            Accumulator::IntegerSum { count, sum } => {
                Decimal::new(*sum, 0).and_then(|sum| self.of_sum(sum, *count, &call.result_type))
            }
            Accumulator::Decimals(decimals) => decimals
                .checked_sum(&call.argument_type)
                .and_then(|sum| self.of_sum(sum, decimals.count, &call.result_type)),
            Accumulator::DoubleSum { sum, .. } if sum.has_overflowed() => None,
            Accumulator::DoubleSum { sum, .. } if self == Statistic::Sum => Some(Value::Double(sum.value() + 0.0)),
            Accumulator::DoubleSum { count, sum } => Some(Value::Double(sum.value() / *count as f64 + 0.0)),
            Accumulator::Moments(moments) if self == Statistic::SpreadAndCount => spread_and_count(moments),
            Accumulator::Moments(moments) => of_double(self.of_moments(moments)),
            Accumulator::Correlation(pairs) if pairs.sums.iter().any(|sum| !sum.value().is_finite()) => None,
            Accumulator::Correlation(pairs) => of_double(self.of_pairs(pairs)),
            Accumulator::Bits(bits) => Some(Value::Int(bits.result(self))),
            _ => None,
        };
        result.unwrap_or(OUT_OF_RANGE)
    }

    /// `None` if the result does not fit its type.
    fn of_sum(self, sum: Decimal, count: i64, result_type: &Type) -> Option<Value> {
        let int = match (self, result_type) {
            (Statistic::SumAndCount, _) => return Some(Value::Struct(Box::new([sum.into(), Value::Int(count)]))),
            (Statistic::Sum, Type::Decimal(..)) => return Some(sum.into()),
            (Statistic::Sum, _) => sum.unscaled(),
            (_, Type::Decimal(_, scale)) => return sum.divided(Decimal::from_int(count), *scale).map(Value::from),
            (_, Type::Double) => {
                let divisor = count as f64 * 10_i128.pow(sum.scale().into()) as f64;
                return Some(Value::Double(sum.unscaled() as f64 / divisor));
            }
            (_, Type::Interval | Type::IntervalMicros) => sum.divided(Decimal::from_int(count), 0)?.unscaled(),
            _ => sum.unscaled() / i128::from(count),
        };
        let fits = *result_type != Type::Integer || i32::try_from(int).is_ok();
        i64::try_from(int).ok().filter(|_| fits).map(Value::Int)
    }

    /// `None` if there are too few values.
    fn of_moments(self, moments: &Moments) -> Option<f64> {
        let count = moments.count as f64;
        let divisor = if matches!(self, Statistic::VarSamp | Statistic::StddevSamp) { count - 1.0 } else { count };
        let squares = scaled_comoment(count, &moments.sum, &moments.sum, &moments.sum_of_squares).abs();
        let variance = (divisor > 0.0).then_some(squares / (count * divisor))?;
        Some(if matches!(self, Statistic::StddevPop | Statistic::StddevSamp) { variance.sqrt() } else { variance })
    }

    /// `None` where SQL defines the result as null.
    fn of_pairs(self, pairs: &Correlation) -> Option<f64> {
        let (count, [y, x, yy, xx, xy]) = (pairs.count as f64, &pairs.sums);
        let [xx, yy, xy] = [(x, x, xx), (y, y, yy), (x, y, xy)].map(|(a, b, ab)| scaled_comoment(count, a, b, ab));
        let slope = (xx != 0.0).then_some(xy / xx);
        let determination = slope.filter(|_| yy != 0.0).map(|slope| (slope * (xy / yy)).clamp(0.0, 1.0));
        match self {
            Statistic::Corr => determination.map(|square| square.sqrt().copysign(xy)),
            Statistic::CovarPop => Some(xy / (count * count)),
            Statistic::CovarSamp => (count > 1.0).then_some(xy / (count * (count - 1.0))),
            Statistic::RegrAvgX => Some(x.value() / count),
            Statistic::RegrAvgY => Some(y.value() / count),
            Statistic::RegrSlope => slope,
            Statistic::RegrIntercept => slope.map(|slope| (y.value() - slope * x.value()) / count),
            Statistic::RegrR2 => slope.map(|_| determination.unwrap_or(1.0)),
            Statistic::RegrSxx => Some(xx / count),
            Statistic::RegrSyy => Some(yy / count),
            _ => Some(xy / count),
        }
    }
}

/// `None` beyond 38 digits.
fn spread_and_count(moments: &Moments) -> Option<Value> {
    let whole = |sum: &ExactSum| {
        sum.terms().try_fold(0_i128, |total, term| total.checked_add(term as i128).filter(|_| term.abs() < 1e38))
    };
    let squares = whole(&moments.sum_of_squares)?.checked_mul(moments.count.into())?;
    let spread = Decimal::new(squares.checked_sub(whole(&moments.sum)?.checked_pow(2)?)?, 0)?;
    Some(Value::Struct(Box::new([spread.into(), Value::Int(moments.count)])))
}

/// `n Σab - Σa Σb`, rounded only once: for large values with a small spread, both terms are almost
/// equal.
fn scaled_comoment(count: f64, a: &ExactSum, b: &ExactSum, products: &ExactSum) -> f64 {
    let mut difference = ExactSum::default();
    products.terms().for_each(|term| difference.add_product(1.0, count, term));
    for a in a.terms() {
        b.terms().for_each(|b| difference.add_product(-1.0, a, b));
    }
    difference.value()
}
