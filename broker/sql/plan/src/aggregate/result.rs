//! Computes the result of each aggregate from its accumulator.

use std::collections::BTreeMap;

use super::Accumulator;
use crate::{AggregateCall, Function};
use leat_values::overflow;
use leat_values::value::{Type, Value};

impl Accumulator {
    /// The result for the rows so far.
    pub fn result(&self, call: &AggregateCall) -> Value {
        if let Function::Statistic { statistic, .. } = call.function {
            return statistic.result(self, call);
        }
        match self {
            Accumulator::Bits(_) => Value::Null,
            Accumulator::Count(count) => Value::Int(*count),
            Accumulator::IntegerSum { count: 0, .. } | Accumulator::DoubleSum { count: 0, .. } => {
                call.empty_result.clone()
            }
            Accumulator::IntegerSum { count, sum } if call.function == Function::Avg => match call.result_type {
                Type::Integer | Type::BigInt => Value::Int((sum / i128::from(*count)) as i64),
                _ => Value::Double(*sum as f64 / *count as f64),
            },
            // A sum out of the range of its type is null.
            Accumulator::IntegerSum { sum, .. } if call.result_type == Type::Integer => {
                i32::try_from(*sum).ok().map_or_else(overflow::null, |sum| Value::Int(sum.into()))
            }
            Accumulator::IntegerSum { sum, .. } => i64::try_from(*sum).ok().map_or_else(overflow::null, Value::Int),
            Accumulator::DoubleSum { count, sum } if call.function == Function::Avg => {
                Value::Double(sum.value() / *count as f64)
            }
            Accumulator::DoubleSum { sum, .. } => Value::Double(sum.value()),
            Accumulator::Decimals(sum) if sum.count == 0 => call.empty_result.clone(),
            Accumulator::Decimals(sum) if call.function == Function::Avg => sum.mean(&call.argument_type),
            Accumulator::Decimals(sum) => sum.sum(&call.argument_type),
            Accumulator::Moments(moments) => moments.result(call.function).unwrap_or_else(|| call.empty_result.clone()),
            Accumulator::Correlation(correlation) => correlation.result(),
            Accumulator::MinOrMax(value) => value.clone(),
            Accumulator::FirstOrLast(entry) => entry.as_ref().map_or(Value::Null, |(_, value)| value.clone()),
            Accumulator::Set(set) => match call.function {
                Function::CountDistinct => Value::Int(set.len() as i64),
                Function::TopKDistinct { .. } => Value::Array(set.iter().rev().cloned().collect()),
                _ => Value::Array(set.iter().cloned().collect()),
            },
            Accumulator::List(list) => Value::Array(list.values().cloned().collect()),
            Accumulator::ValueCounts(counts) => match call.function {
                Function::Percentile(_) | Function::Mode { .. } | Function::SortedList { .. } => {
                    super::sorted::result(call, counts)
                }
                Function::TopK { k } => {
                    let repeated = counts.iter().rev().flat_map(|(value, &count)| {
                        std::iter::repeat_n(value, usize::try_from(count).unwrap_or(usize::MAX).min(k))
                    });
                    Value::Array(repeated.take(k).cloned().collect())
                }
                Function::TopKDistinct { k } => Value::Array(counts.keys().rev().take(k).cloned().collect()),
                Function::Min => counts.keys().next().cloned().unwrap_or_default(),
                Function::Max => counts.keys().next_back().cloned().unwrap_or_default(),
                Function::CountDistinct => Value::Int(counts.len() as i64),
                Function::CollectSet { limit } | Function::Set { limit, .. } => {
                    Value::Array(counts.keys().take(limit).cloned().collect())
                }
                Function::Attr => match counts.first_key_value() {
                    Some((only, _)) if counts.len() == 1 => only.clone(),
                    _ => Value::Null,
                },
                _ => histogram(counts, call),
            },
            Accumulator::Rows(rows) if rows.len() == 0 => call.empty_result.clone(),
            Accumulator::Rows(rows) => match call.function {
                Function::Earliest { count: None, .. } => rows.values().next().cloned().unwrap_or_default(),
                Function::Latest { count: None, .. } => rows.values().last().cloned().unwrap_or_default(),
                Function::Latest { count: Some(count), .. } => {
                    Value::Array(rows.values().skip(rows.len().saturating_sub(count)).cloned().collect())
                }
                Function::TopRows { .. } => Value::Array(rows.values().cloned().map(to_struct).collect()),
                function => Value::Array(rows.values().take(function.limit()).cloned().collect()),
            },
            Accumulator::FirstDistinct(firsts) => Value::Array(firsts.values().into()),
            Accumulator::DistinctSketch(sketch) => Value::Int(sketch.estimate()),
            Accumulator::QuantileSketch(sketch) => match call.function {
                Function::ApproxQuantile { q } => sketch.quantile(q).map_or(Value::Null, Value::Double),
                _ => Value::Null,
            },
        }
    }
}

/// Converts the columns of a row to the fields of a struct.
fn to_struct(row: Value) -> Value {
    match row {
        Value::Array(columns) => Value::Struct(columns),
        other => other,
    }
}

/// As in ksqlDB: maps each value, as a string, to its count.
fn histogram(counts: &BTreeMap<Value, i64>, call: &AggregateCall) -> Value {
    let mut entries: Vec<(Box<str>, Value)> =
        counts.iter().map(|(value, &count)| (to_map_key(value, call), Value::Int(count))).collect();
    entries.sort();
    Value::Map(entries.into())
}

fn to_map_key(value: &Value, call: &AggregateCall) -> Box<str> {
    match value {
        Value::String(string) => string.clone(),
        Value::Int(int) => int.to_string().into(),
        Value::Double(double) => double.to_string().into(),
        Value::Bool(bool) => bool.to_string().into(),
        Value::Decimal(..) => leat_values::expr::format_value(value, &call.argument_type).into(),
        other => format!("{other:?}").into(),
    }
}
