//! The exact sum of decimals.

use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_values::decimal::Decimal;
use leat_values::overflow;
use leat_values::value::{Type, Value};

/// The count and exact sum of decimals. The unscaled values are summed in two halves, because the
/// sum of 2^64 numbers of 38 digits does not fit in one `i128`.
#[derive(Debug, Clone, Default)]
pub struct DecimalSum {
    pub count: i64,
    high: i128,
    low: i128,
}

/// The unscaled sum is `high * HIGH_HALF_WEIGHT + low`.
const HIGH_HALF_WEIGHT: i128 = 10_i128.pow(19);

impl DecimalSum {
    /// Adds a number if `weight` is 1, and retracts it if `weight` is -1.
    pub fn add(&mut self, value: &Value, weight: i64) {
        let unscaled = value.as_decimal().map_or(0, Decimal::unscaled) * i128::from(weight);
        self.count += weight;
        self.high += unscaled / HIGH_HALF_WEIGHT;
        self.low += unscaled % HIGH_HALF_WEIGHT;
    }

    /// Adds an unscaled value of 64 bits, which has no high half, `weight` times.
    #[inline(always)]
    pub(super) fn add_small(&mut self, unscaled: i64, weight: i64) {
        self.count += weight;
        self.low += i128::from(unscaled) * i128::from(weight);
    }

    #[inline]
    pub fn merge(&mut self, other: &DecimalSum) {
        self.count += other.count;
        self.high += other.high;
        self.low += other.low;
    }

    /// The sum of numbers of this type; null if it has more than 38 digits.
    pub fn sum(&self, data_type: &Type) -> Value {
        self.checked_sum(data_type).map_or_else(overflow::null, Value::from)
    }

    /// The mean, with a scale of at least six.
    pub(crate) fn mean(&self, data_type: &Type) -> Value {
        let mean =
            self.checked_sum(data_type).and_then(|sum| sum.divided(Decimal::from_int(self.count), sum.scale().max(6)));
        mean.map_or_else(overflow::null, Value::from)
    }

    pub(super) fn checked_sum(&self, data_type: &Type) -> Option<Decimal> {
        let Type::Decimal(_, scale) = data_type else { return None };
        let unscaled = self.high.checked_mul(HIGH_HALF_WEIGHT)?.checked_add(self.low)?;
        Decimal::new(unscaled, *scale)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.count);
        out.extend_from_slice(&self.high.to_le_bytes());
        out.extend_from_slice(&self.low.to_le_bytes());
    }

    #[inline]
    pub fn decode(reader: &mut Reader<'_>) -> Result<DecimalSum, CorruptState> {
        let count = reader.int()?;
        let mut read_half = || {
            Ok(i128::from_le_bytes(reader.take(16)?.try_into().map_err(|_| CorruptState("unexpected end of data"))?))
        };
        Ok(DecimalSum { count, high: read_half()?, low: read_half()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_is_exact_and_survives_intermediate_overflow() {
        let data_type = Type::Decimal(38, 2);
        let sum = |inputs: &[&str]| {
            let mut sum = DecimalSum::default();
            inputs.iter().for_each(|text| sum.add(&Decimal::parse(text).unwrap().into(), 1));
            let mut out = Vec::new();
            sum.encode(&mut out);
            DecimalSum::decode(&mut Reader::new(&out)).unwrap()
        };
        let large = "999999999999999999999999999999999999.99";
        let minus = format!("-{large}");
        assert_eq!(
            leat_values::expr::format_value(&sum(&[large, large, "0.01", &minus]).sum(&data_type), &data_type),
            "null"
        );
        assert_eq!(
            leat_values::expr::format_value(&sum(&[large, large, "-0.01", &minus]).sum(&data_type), &data_type),
            "999999999999999999999999999999999999.98"
        );
        assert_eq!(leat_values::expr::format_value(&sum(&["0.10", "0.20"]).sum(&data_type), &data_type), "0.30");
        assert_eq!(
            leat_values::expr::format_value(&sum(&["1.00", "2.00", "2.00"]).mean(&data_type), &data_type),
            "1.666667"
        );
    }
}
