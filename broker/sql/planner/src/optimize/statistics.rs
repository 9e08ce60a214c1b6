//! What the optimizer knows about the records of its sources. Results never depend on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_formats::{Decoder, RecordInput};
use leat_plan::Source;
use leat_values::value::{Type, Value};

/// How many of a sample's rows are kept to test conditions on.
const TESTED_ROWS_MAX: usize = 256;

/// The statistics of streams and tables, by their names.
pub type Statistics = BTreeMap<String, SourceStatistics>;

/// The size of a topic, and the values of the columns that a statement reads.
#[derive(Debug, Clone)]
pub struct SourceStatistics {
    pub(super) rows: f64,
    pub(super) columns: BTreeMap<String, ColumnStatistics>,
}

#[derive(Debug, Clone)]
pub(super) struct ColumnStatistics {
    pub(super) data_type: Type,
    pub(super) distinct: f64,
    /// All columns of a source have the values of the same rows.
    pub(super) sample: Arc<[Value]>,
}

impl SourceStatistics {
    /// `sample` has the keys and values of some runs of consecutive records, out of `record_count`.
    pub fn new<'a>(
        source: &Source,
        decoder: &mut Decoder,
        record_count: u64,
        sample: impl Iterator<Item = (Option<&'a [u8]>, Option<&'a [u8]>)>,
    ) -> SourceStatistics {
        let (mut values, mut row) = (vec![Vec::new(); source.columns.len()], Vec::new());
        // The columns of a change event are not at the top of its record.
        for (offset, (key, value)) in (0..).zip(sample).filter(|_| source.schemas.envelope.is_none()) {
            let record = RecordInput { key, value, headers: &[], timestamp: offset, partition: 0, offset };
            if decoder.decode(&record, &mut row).is_ok() {
                values.iter_mut().zip(&row).for_each(|(column, value)| column.push(value.clone()));
            }
        }
        let (rows, mut columns) = (record_count as f64, BTreeMap::new());
        for (column, values) in source.columns.iter().zip(values).filter(|(_, values)| !values.is_empty()) {
            let sample = values.iter().step_by(values.len().div_ceil(TESTED_ROWS_MAX) | 1).cloned().collect();
            let (data_type, distinct) = (column.data_type.clone(), distinct_count(&values, rows));
            columns.insert(column.name.clone(), ColumnStatistics { data_type, distinct, sample });
        }
        SourceStatistics { rows, columns }
    }
}

/// Extrapolates the number of distinct values with the estimator Duj1 of Haas and Stokes (1998). Equal
/// neighbours count once, or a sorted column would seem to have only the sampled values.
fn distinct_count(sample: &[Value], rows: f64) -> f64 {
    let mut counts: BTreeMap<&Value, usize> = BTreeMap::new();
    for run in sample.chunk_by(|left, right| left == right).filter(|run| !run[0].is_null()) {
        *counts.entry(&run[0]).or_default() += 1;
    }
    if counts.len() < 2 {
        return 1.0;
    }
    let runs = counts.values().sum::<usize>() as f64;
    let singles = counts.values().filter(|count| **count == 1).count() as f64;
    let fraction = (sample.len() as f64 / rows).min(1.0);
    let estimate = runs * counts.len() as f64 / (runs - singles + singles * fraction);
    match (counts.keys().next(), counts.keys().next_back()) {
        (Some(Value::Int(min)), Some(Value::Int(max))) => estimate.min(max.abs_diff(*min) as f64 + 1.0),
        _ => estimate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_values_are_extrapolated_from_runs_of_records() {
        let estimate = |value: fn(i64) -> i64| {
            let sample: Vec<Value> = (0..200).chain(99_800..100_000).map(value).map(Value::Int).collect();
            distinct_count(&sample, 100_000.0).round() as i64
        };
        assert_eq!(estimate(|row| row * 3), 100_000);
        assert_eq!(estimate(|row| row / 4 * 3), 25_000);
        assert_eq!(estimate(|row| row % 25 * 3), 25);
        assert_eq!(estimate(|row| row / 10_000), 10);
    }
}
