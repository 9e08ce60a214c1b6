//! Power sums for variance and correlation. They are exact, so retracting a row leaves no residue.

use super::exact_sum::ExactSum;
use crate::Function;
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_values::value::Value;

/// The functions of earlier releases round each product, and their stored plans keep doing so.
fn add_product(sum: &mut ExactSum, function: Function, sign: f64, [a, b]: [f64; 2]) {
    match function {
        Function::Statistic { .. } => sum.add_product(sign, a, b),
        _ => sum.add(sign * (a * b)),
    }
}

/// The count, sum and sum of squares of one column.
#[derive(Debug, Clone, Default)]
pub struct Moments {
    pub(super) count: i64,
    pub(super) sum: ExactSum,
    pub(super) sum_of_squares: ExactSum,
}

impl Moments {
    /// Adds a value if `weight` is 1, and retracts it if `weight` is -1.
    pub(super) fn add(&mut self, function: Function, x: f64, weight: i64) {
        let sign = weight as f64;
        self.count += weight;
        add_product(&mut self.sum, function, sign, [x, 1.0]);
        add_product(&mut self.sum_of_squares, function, sign, [x, x]);
    }

    pub(super) fn merge(&mut self, other: &Moments) {
        self.count += other.count;
        self.sum.merge(&other.sum);
        self.sum_of_squares.merge(&other.sum_of_squares);
    }

    /// The variance or standard deviation that `function` selects; `None` if there are too few
    /// values.
    pub(super) fn result(&self, function: Function) -> Option<Value> {
        let count = self.count as f64;
        let is_sample = matches!(function, Function::VarSamp | Function::StddevSamp);
        let divisor = if is_sample { count - 1.0 } else { count };
        if divisor <= 0.0 {
            return None;
        }
        let sum = self.sum.value();
        // Rounding may make the variance slightly negative.
        let variance = ((self.sum_of_squares.value() - sum * sum / count) / divisor).max(0.0);
        Some(Value::Double(match function {
            Function::StddevPop | Function::StddevSamp => variance.sqrt(),
            _ => variance,
        }))
    }

    pub(super) fn normalize(&mut self) {
        self.sum.normalize();
        self.sum_of_squares.normalize();
    }

    pub(super) fn bytes(&self) -> usize {
        80 + self.sum.bytes() + self.sum_of_squares.bytes()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.count);
        self.sum.encode(out);
        self.sum_of_squares.encode(out);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Moments, CorruptState> {
        Ok(Moments { count: reader.int()?, sum: ExactSum::decode(reader)?, sum_of_squares: ExactSum::decode(reader)? })
    }
}

/// Power sums of two columns.
#[derive(Debug, Clone, Default)]
pub struct Correlation {
    pub(super) count: i64,
    /// The sums of x, y, x², y² and xy.
    pub(super) sums: [ExactSum; 5],
}

impl Correlation {
    /// Adds a pair if `weight` is 1, and retracts it if `weight` is -1.
    pub(super) fn add(&mut self, function: Function, pair: &Value, weight: i64) {
        let Value::Array(pair) = pair else { return };
        let [Some(x), Some(y)] = [0, 1].map(|index| pair.get(index).and_then(Value::as_double)) else { return };
        self.count += weight;
        for (sum, factors) in self.sums.iter_mut().zip([[x, 1.0], [y, 1.0], [x, x], [y, y], [x, y]]) {
            add_product(sum, function, weight as f64, factors);
        }
    }

    pub(super) fn merge(&mut self, other: &Correlation) {
        self.count += other.count;
        self.sums.iter_mut().zip(&other.sums).for_each(|(sum, other)| sum.merge(other));
    }

    /// Pearson's coefficient. It is NaN, hence null, if a column is constant.
    pub(super) fn result(&self) -> Value {
        let count = self.count as f64;
        let [x, y, xx, yy, xy] = [0, 1, 2, 3, 4].map(|index: usize| self.sums[index].value());
        let coefficient = (count * xy - x * y) / ((count * xx - x * x) * (count * yy - y * y)).sqrt();
        if coefficient.is_finite() { Value::Double(coefficient) } else { Value::Null }
    }

    pub(super) fn normalize(&mut self) {
        self.sums.iter_mut().for_each(ExactSum::normalize);
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Correlation>() + self.sums.iter().map(ExactSum::bytes).sum::<usize>()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.count);
        self.sums.iter().for_each(|sum| sum.encode(out));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Correlation, CorruptState> {
        let mut decoded = Correlation { count: reader.int()?, ..Correlation::default() };
        for sum in &mut decoded.sums {
            *sum = ExactSum::decode(reader)?;
        }
        Ok(decoded)
    }
}
