//! Approximate distinct count: HyperLogLog (Flajolet et al., 2007) with 64-bit hashes and the
//! estimator of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017),
//! which needs no tables.
//!
//! A sketch holds the largest rank (position of a hash's first 1 bit) per register, so it does not
//! depend on the order or partitioning of the rows. The sketches of existing libraries estimate
//! better for a single stream, but they depend on its order, so a replay could give another result.

use std::hash::Hasher;

use leat_rows::codec::{CorruptState, Reader, put_value};
use siphasher::sip::SipHasher13;

use leat_values::value::Value;

/// 4,096 registers: a standard error of 1.6%.
const REGISTER_INDEX_BITS: u32 = 12;
const REGISTER_COUNT: usize = 1 << REGISTER_INDEX_BITS;
/// Bits of a hash that determine its rank.
const RANK_BITS: u32 = 64 - REGISTER_INDEX_BITS;

/// A sketch of distinct values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HyperLogLog(Box<[u8]>);

impl Default for HyperLogLog {
    fn default() -> HyperLogLog {
        HyperLogLog(vec![0; REGISTER_COUNT].into())
    }
}

impl HyperLogLog {
    pub fn add(&mut self, value: &Value) {
        let mut bytes = Vec::with_capacity(32);
        put_value(&mut bytes, value);
        // Never change the SipHash key: the results depend on it.
        let mut hasher = SipHasher13::new_with_keys(0x6c65_6174, 1);
        hasher.write(&bytes);
        let hash = hasher.finish();
        let register = (hash >> RANK_BITS) as usize;
        let rank = (hash << REGISTER_INDEX_BITS | 1 << (REGISTER_INDEX_BITS - 1)).leading_zeros() as u8 + 1;
        self.0[register] = self.0[register].max(rank);
    }

    pub fn merge(&mut self, other: &HyperLogLog) {
        for (register, other) in self.0.iter_mut().zip(&other.0) {
            *register = (*register).max(*other);
        }
    }

    /// The number of distinct values, by Ertl's improved raw estimator. The names `m`, `z`, `sigma`
    /// and `tau` follow the paper.
    pub(crate) fn estimate(&self) -> i64 {
        let mut registers_per_rank = [0u32; RANK_BITS as usize + 2];
        self.0.iter().for_each(|&rank| registers_per_rank[usize::from(rank)] += 1);
        let m = REGISTER_COUNT as f64;
        let mut z = m * tau(1.0 - f64::from(registers_per_rank[RANK_BITS as usize + 1]) / m);
        for rank in (1..=RANK_BITS as usize).rev() {
            z = 0.5 * (z + f64::from(registers_per_rank[rank]));
        }
        z += m * sigma(f64::from(registers_per_rank[0]) / m);
        (m * m / (2.0 * std::f64::consts::LN_2) / z).round() as i64
    }

    pub fn bytes(&self) -> usize {
        REGISTER_COUNT
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        leat_rows::codec::put_bytes(out, &self.0);
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<HyperLogLog, CorruptState> {
        let registers = reader.bytes()?;
        let is_valid =
            registers.len() == REGISTER_COUNT && registers.iter().all(|&rank| u32::from(rank) <= RANK_BITS + 1);
        if is_valid { Ok(HyperLogLog(registers.into())) } else { Err(CorruptState("invalid HyperLogLog registers")) }
    }
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let previous_z = z;
        z += x * y;
        y += y;
        if z == previous_z {
            return z;
        }
    }
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let previous_z = z;
        y *= 0.5;
        z -= (1.0 - x).powi(2) * y;
        if z == previous_z {
            return z / 3.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_small_and_duplicates_count_once() {
        for count in [0, 1, 10, 1_000, 50_000, 300_000] {
            let mut sketch = HyperLogLog::default();
            (0..count).for_each(|value| sketch.add(&Value::Int(value)));
            let before_duplicates = sketch.clone();
            (0..count).for_each(|value| sketch.add(&Value::Int(value)));
            assert_eq!(before_duplicates, sketch);
            let error = (sketch.estimate() - count).abs() as f64;
            assert!(error <= 0.05 * count as f64, "{} for {count}", sketch.estimate());
        }
    }

    #[test]
    fn halves_merge_to_the_whole() {
        let (mut a, mut b, mut whole) = (HyperLogLog::default(), HyperLogLog::default(), HyperLogLog::default());
        for value in 0..10_000 {
            if value % 3 == 0 {
                a.add(&Value::Int(value))
            } else {
                b.add(&Value::Int(value))
            }
            whole.add(&Value::Int(value));
        }
        b.merge(&a);
        assert_eq!(b, whole);
    }
}
