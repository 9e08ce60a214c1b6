//! The memory of the strings and nested values in an accumulator. [`Accumulator::bytes`] leaves them
//! out, and cannot change because the emissions of graphs depend on it.

use leat_values::value::Value;

use super::Accumulator;

/// How many values of a collection are measured, so that this can be done for each row.
const SAMPLE_LEN: usize = 8;

impl Accumulator {
    /// An estimate of the memory that its values point to.
    pub fn value_bytes(&self) -> usize {
        match self {
            Accumulator::MinOrMax(value) | Accumulator::FirstOrLast(Some((_, value))) => {
                estimate([value].into_iter(), 1)
            }
            Accumulator::Set(set) => estimate(set.iter(), set.len()),
            Accumulator::List(list) => estimate(list.values(), list.len()),
            Accumulator::ValueCounts(counts) => estimate(counts.keys(), counts.len()),
            Accumulator::Rows(rows) => estimate(rows.values(), rows.len()),
            Accumulator::FirstDistinct(distinct) => estimate(distinct.values.keys(), distinct.len()),
            _ => 0,
        }
    }
}

fn estimate<'a>(values: impl Iterator<Item = &'a Value>, len: usize) -> usize {
    let sampled_bytes: usize = values.take(SAMPLE_LEN).map(|value| value.memory_bytes() - size_of::<Value>()).sum();
    sampled_bytes * len / len.clamp(1, SAMPLE_LEN)
}
