//! An exact sum of doubles: independent of order and partitioning, and rounded once, at the end.
//!
//! Shewchuk, "Adaptive Precision Floating-Point Arithmetic and Fast Robust Geometric Predicates"
//! (1997): the sum is held as several doubles whose significant bits do not overlap. The final
//! rounding is that of Python's `math.fsum`.

use leat_rows::codec::{CorruptState, Reader, put_double, put_len};

/// What a negative infinity adds to the count of [`ExactSum::add_signed`]. A positive one adds 1,
/// and a NaN both.
const NEGATIVE_INFINITY_UNIT: f64 = (1_u64 << 26) as f64;

/// Fewer than 2^63 values below this cannot overflow. Nor can larger ones once they are scaled down.
pub(super) const LARGE_MIN: f64 = 1e288;
const LARGE_SCALE: f64 = (1_u128 << 100) as f64;

/// An exact sum.
#[derive(Debug, Clone, Default)]
pub struct ExactSum {
    parts: Parts,
    /// The sum of non-finite values, and of sums that overflowed. If it is finite, it counts such
    /// values instead, so that they can be retracted.
    non_finite: f64,
}

/// The terms of a sum: doubles whose significant bits do not overlap, smallest first. There are at
/// most about 40, and usually one or two.
#[derive(Debug, Clone, Default)]
enum Parts {
    #[default]
    None,
    /// One or two parts, stored inline. The first is 0 if there is only one.
    Two([f64; 2]),
    Many(Vec<f64>),
    /// The sum of the small values, and that of the large ones divided by [`LARGE_SCALE`]. Only
    /// [`ExactSum::add_signed`] starts this form, from which an overflow can be retracted.
    Split(Box<[ExactSum; 2]>),
}

impl Parts {
    #[inline]
    fn as_slice(&self) -> &[f64] {
        match self {
            Parts::None | Parts::Split(_) => &[],
            Parts::Two(parts) => &parts[usize::from(parts[0] == 0.0)..],
            Parts::Many(parts) => parts,
        }
    }

    /// From three or more encoded doubles.
    fn from_encoded(doubles: Vec<f64>) -> Parts {
        if !doubles[0].is_nan() {
            return Parts::Many(doubles);
        }
        let mut sums = <[ExactSum; 2]>::default();
        for (sum, parts) in sums.iter_mut().zip(doubles[1..].split(|double| double.is_nan())) {
            sum.parts = Parts::from_vec(parts.to_vec());
        }
        Parts::Split(Box::new(sums))
    }

    fn from_vec(parts: Vec<f64>) -> Parts {
        match parts[..] {
            [] => Parts::None,
            [only] => Parts::Two([0.0, only]),
            [low, high] => Parts::Two([low, high]),
            _ => Parts::Many(parts),
        }
    }
}

/// The rounded sum and its rounding error. (Knuth, "The Art of Computer Programming", volume 2,
/// 4.2.2, theorem B.)
#[inline]
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let b_virtual = sum - a;
    (sum, (a - (sum - b_virtual)) + (b - b_virtual))
}

impl ExactSum {
    #[inline(always)]
    pub fn add(&mut self, value: f64) {
        if let Parts::Two(parts) = &mut self.parts {
            let (sum, error) = two_sum(parts[1], value);
            let (low_sum, low_error) = two_sum(parts[0], error);
            let (high, low) = two_sum(sum, low_sum);
            // A non-finite value leaves a NaN error term. A zero sum takes the general path because
            // zeros are signed.
            if low_error == 0.0 && low.is_finite() && sum != 0.0 {
                *parts = [low, high];
                return;
            }
        }
        self.add_to_parts(value);
    }

    /// General path: adds a value to any number of parts.
    #[inline(never)]
    fn add_to_parts(&mut self, value: f64) {
        if !value.is_finite() {
            self.non_finite += value;
            return;
        }
        let (mut parts, was_heap) = match std::mem::take(&mut self.parts) {
            Parts::None => {
                self.parts = Parts::Two([0.0, value]);
                return;
            }
            two @ Parts::Two(_) => (two.as_slice().to_vec(), false),
            Parts::Many(parts) => (parts, true),
            Parts::Split(mut sums) => {
                if value.abs() < LARGE_MIN {
                    sums[0].add(value)
                } else {
                    sums[1].add(value / LARGE_SCALE)
                }
                self.parts = Parts::Split(sums);
                return;
            }
        };
        let (mut carry, mut len) = (value, 0);
        for index in 0..parts.len() {
            let (high, low) = two_sum(carry, parts[index]);
            if low != 0.0 {
                parts[len] = low;
                len += 1;
            }
            carry = high;
        }
        parts.truncate(len);
        if !carry.is_finite() {
            self.non_finite += carry;
            return;
        }
        if carry != 0.0 || len == 0 {
            parts.push(carry);
        }
        // A sum that needed many parts is likely to need them again, so keep the allocation.
        self.parts = if was_heap { Parts::Many(parts) } else { Parts::from_vec(parts) };
    }

    /// Adds a value if `sign` is 1, and retracts it if `sign` is -1, even if it is not finite.
    #[inline]
    pub(super) fn add_signed(&mut self, sign: f64, value: f64) {
        if value.is_finite() {
            if value.abs() >= LARGE_MIN {
                self.split();
            }
            return self.add(sign * value);
        }
        let [positive, negative] = [f64::NEG_INFINITY, f64::INFINITY].map(|other| f64::from(value != other));
        self.non_finite += sign * (positive + negative * NEGATIVE_INFINITY_UNIT);
    }

    /// Like [`ExactSum::add_signed`], for a product including its rounding error.
    pub(super) fn add_product(&mut self, sign: f64, a: f64, b: f64) {
        let product = a * b;
        self.add_signed(sign, product);
        if product.is_finite() {
            self.add(sign * a.mul_add(b, -product));
        }
    }

    #[cold]
    fn split(&mut self) {
        if !matches!(self.parts, Parts::Split(_)) {
            let small = ExactSum { parts: std::mem::take(&mut self.parts), non_finite: 0.0 };
            self.parts = Parts::Split(Box::new([small, ExactSum::default()]));
        }
    }

    /// A split sum as a plain one, which may have overflowed.
    fn joined(&self) -> Option<ExactSum> {
        let Parts::Split(sums) = &self.parts else { return None };
        let [mut sum, mut large] = (**sums).clone();
        large.normalize();
        large.parts.as_slice().iter().for_each(|part| sum.add(part * LARGE_SCALE));
        sum.non_finite += self.non_finite;
        Some(sum)
    }

    /// Whether the finite values of [`ExactSum::add_signed`] have exceeded the range of a double.
    pub(super) fn has_overflowed(&self) -> bool {
        !self.joined().map_or(self.non_finite, |sum| sum.non_finite).is_finite()
    }

    /// Doubles that add up to exactly the sum.
    pub(super) fn terms(&self) -> impl Iterator<Item = f64> {
        let (joined, non_finite) =
            self.joined().map_or((Vec::new(), self.non_finite), |sum| (sum.parts.as_slice().to_vec(), sum.non_finite));
        self.parts.as_slice().iter().copied().chain(joined).chain((non_finite != 0.0).then_some(f64::NAN))
    }

    pub fn merge(&mut self, other: &ExactSum) {
        self.non_finite += other.non_finite;
        if let Parts::Split(_) = other.parts {
            self.split();
        }
        match (&mut self.parts, &other.parts) {
            (Parts::Split(sums), Parts::Split(others)) => {
                sums.iter_mut().zip(others.iter()).for_each(|(sum, other)| sum.merge(other));
            }
            (Parts::Split(sums), parts) => parts.as_slice().iter().for_each(|&part| sums[0].add(part)),
            (_, parts) => parts.as_slice().iter().for_each(|&part| self.add(part)),
        }
    }

    /// The sum, correctly rounded.
    pub fn value(&self) -> f64 {
        if let Some(sum) = self.joined() {
            return sum.value();
        }
        if self.non_finite != 0.0 {
            return match self.non_finite {
                sum if !sum.is_finite() => sum,
                count if count < NEGATIVE_INFINITY_UNIT => f64::INFINITY,
                count if count % NEGATIVE_INFINITY_UNIT == 0.0 => f64::NEG_INFINITY,
                _ => f64::NAN,
            };
        }
        let mut parts = self.parts.as_slice().iter().rev().copied();
        let Some(mut high) = parts.next() else { return 0.0 };
        let mut low = 0.0;
        let rest = parts.by_ref();
        for part in rest.by_ref() {
            let previous_high = high;
            high = previous_high + part;
            low = part - (high - previous_high);
            if low != 0.0 {
                break;
            }
        }
        // The sum is half way between two doubles: the next smaller part decides how to round.
        if let Some(next_part) = rest.next()
            && (low < 0.0 && next_part < 0.0 || low > 0.0 && next_part > 0.0)
        {
            let doubled = low * 2.0;
            let rounded_other_way = high + doubled;
            if doubled == rounded_other_way - high {
                high = rounded_other_way;
            }
        }
        high
    }

    /// Gives the sum parts that depend only on its value, so that equal sums have equal encodings.
    pub fn normalize(&mut self) {
        match &mut self.parts {
            Parts::None | Parts::Two([0.0, _]) => {}
            Parts::Two(parts) => {
                let (high, low) = two_sum(parts[1], parts[0]);
                if high.is_finite() {
                    *parts = [low, high];
                }
            }
            Parts::Split(sums) => {
                sums.iter_mut().for_each(ExactSum::normalize);
                if sums[1].value() == 0.0 {
                    self.parts = std::mem::take(&mut sums[0].parts);
                }
            }
            Parts::Many(_) => {
                let mut rest = ExactSum { parts: std::mem::take(&mut self.parts), non_finite: 0.0 };
                let mut parts = vec![rest.value()];
                while let Some(&part) = parts.last().filter(|part| part.is_finite() && **part != 0.0) {
                    rest.add(-part);
                    parts.push(rest.value());
                }
                if parts.len() > 1 {
                    parts.pop();
                }
                parts.reverse();
                self.parts = Parts::from_vec(parts);
            }
        }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.parts {
            Parts::Many(parts) => parts.capacity() * 8,
            Parts::Split(sums) => sums.iter().map(|sum| size_of::<ExactSum>() + sum.bytes()).sum(),
            Parts::None | Parts::Two(_) => 0,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        // The low bit indicates whether `non_finite` follows; usually it does not.
        let has_non_finite = self.non_finite != 0.0;
        let both: Vec<f64>;
        let parts = if let Parts::Split(sums) = &self.parts {
            // No part is a NaN, so these can enclose the two sums.
            let separator: &[f64] = &[f64::NAN];
            both = [separator, sums[0].parts.as_slice(), separator, sums[1].parts.as_slice(), separator].concat();
            both.as_slice()
        } else {
            self.parts.as_slice()
        };
        put_len(out, parts.len() * 2 + usize::from(has_non_finite));
        if has_non_finite {
            put_double(out, self.non_finite);
        }
        parts.iter().for_each(|&part| put_double(out, part));
    }

    /// Skips an encoded sum.
    #[inline]
    pub fn skip(reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        (0..reader.uint()?.div_ceil(2)).try_for_each(|_| reader.double().map(drop))
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<ExactSum, CorruptState> {
        let header = reader.uint()?;
        let non_finite = if header % 2 == 1 { reader.double()? } else { 0.0 };
        let parts = match header / 2 {
            0 => Parts::None,
            1 => Parts::Two([0.0, reader.double()?]),
            2 => Parts::Two([reader.double()?, reader.double()?]),
            part_count => Parts::from_encoded((0..part_count).map(|_| reader.double()).collect::<Result<_, _>>()?),
        };
        Ok(ExactSum { parts, non_finite })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sum(values: &[f64]) -> ExactSum {
        let mut sum = ExactSum::default();
        values.iter().for_each(|&value| sum.add(value));
        sum
    }

    #[test]
    fn sum_has_no_intermediate_rounding_error() {
        assert_eq!(sum(&[0.1; 10]).value(), 1.0);
        assert_eq!(sum(&[1e16, 1.0, -1e16]).value(), 1.0);
        assert_eq!(sum(&[1e308, 1.0, -1e308, 1e-300]).value(), 1.0);
        assert_eq!(sum(&[]).value(), 0.0);
        assert_eq!(sum(&[f64::INFINITY, 1.0]).value(), f64::INFINITY);
        assert!(sum(&[f64::INFINITY, f64::NEG_INFINITY]).value().is_nan());
        assert_eq!(sum(&[-3.0, 3.0]).value(), 0.0);
        assert!(sum(&[-0.0, -0.0]).value().is_sign_negative());
    }

    #[test]
    fn an_overflow_can_be_merged_stored_and_retracted() {
        let (mut total, mut large, mut encoded) = (sum(&[0.1]), ExactSum::default(), Vec::new());
        (0..2).for_each(|_| large.add_signed(1.0, f64::MAX));
        total.merge(&large);
        total.encode(&mut encoded);
        let mut total = ExactSum::decode(&mut Reader::new(&encoded)).unwrap();
        assert!(total.has_overflowed());
        for expected in [f64::MAX, 0.1] {
            total.add_signed(-1.0, f64::MAX);
            total.normalize();
            assert_eq!((total.has_overflowed(), total.value()), (false, expected));
        }
        assert_eq!(size_of::<ExactSum>(), 32, "the size of an accumulator decides when a buffer is flushed");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn order_and_split_change_nothing(
            values in prop::collection::vec(prop::num::f64::NORMAL.prop_map(|v| v % 1e200), 0..50),
            at in any::<prop::sample::Index>(),
        ) {
            let whole = sum(&values);
            let mut backwards = values.clone();
            backwards.reverse();
            prop_assert_eq!(whole.value().to_bits(), sum(&backwards).value().to_bits());
            let (a, b) = values.split_at(at.index(values.len() + 1));
            let mut merged = sum(b);
            merged.merge(&sum(a));
            prop_assert_eq!(whole.value().to_bits(), merged.value().to_bits());
            let [out, expected] = [merged, whole.clone()].map(|mut sum| {
                let mut out = Vec::new();
                sum.normalize();
                sum.encode(&mut out);
                out
            });
            prop_assert_eq!(&out, &expected);
            let back = ExactSum::decode(&mut Reader::new(&out)).unwrap();
            prop_assert_eq!(back.value().to_bits(), whole.value().to_bits());
        }

        #[test]
        fn fast_path_gives_the_same_sum(cents in prop::collection::vec(-100_000..100_000_i64, 0..99), tiny in 0..9_usize) {
            let [mut fast, mut general] = [ExactSum::default(), ExactSum::default()];
            for (at, cents) in cents.into_iter().enumerate() {
                let value = cents as f64 / if at % 10 < tiny { 100.0 } else { 1e17 };
                fast.add(value);
                general.add_to_parts(value);
                prop_assert_eq!(fast.value().to_bits(), general.value().to_bits());
            }
        }
    }
}
