//! `BIT_AND`, `BIT_OR` and `BIT_XOR`. Counting each bit makes them retractable.

use crate::Statistic;
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_values::value::Value;

/// The number of integers, and of those that have each bit set.
#[derive(Debug, Clone)]
pub struct BitCounts {
    pub(super) count: i64,
    ones: [i64; 64],
}

impl Default for BitCounts {
    fn default() -> BitCounts {
        BitCounts { count: 0, ones: [0; 64] }
    }
}

impl BitCounts {
    pub(super) fn add(&mut self, value: &Value, weight: i64) {
        let int = value.as_int().unwrap_or(0);
        self.count += weight;
        self.ones.iter_mut().enumerate().for_each(|(bit, ones)| *ones += ((int >> bit) & 1) * weight);
    }

    pub(super) fn merge(&mut self, other: &BitCounts) {
        self.count += other.count;
        self.ones.iter_mut().zip(other.ones).for_each(|(ones, other)| *ones += other);
    }

    pub(super) fn result(&self, statistic: Statistic) -> i64 {
        let is_set = |ones: i64| match statistic {
            Statistic::BitAnd => ones == self.count,
            Statistic::BitOr => ones > 0,
            _ => ones % 2 != 0,
        };
        self.ones.iter().rev().fold(0_i64, |bits, &ones| (bits << 1) | i64::from(is_set(ones)))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.count);
        self.ones.iter().for_each(|&ones| put_int(out, ones));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<BitCounts, CorruptState> {
        let mut decoded = BitCounts { count: reader.int()?, ..BitCounts::default() };
        for ones in &mut decoded.ones {
            *ones = reader.int()?;
        }
        Ok(decoded)
    }
}
