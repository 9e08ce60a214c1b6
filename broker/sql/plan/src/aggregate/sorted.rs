//! The results that depend on the order of values: percentiles, modes and sorted lists.

use std::collections::BTreeMap;
use std::convert::Infallible;

use crate::{AggregateCall, Function, Percentile};
use leat_values::guard;
use leat_values::value::Value;

impl Percentile {
    /// The result for `count` values. `value_at` returns one by its index in ascending order.
    pub fn result<E>(self, count: i64, mut value_at: impl FnMut(i64) -> Result<Value, E>) -> Result<Value, E> {
        if count <= 0 {
            return Ok(Value::Null);
        }
        let mut nth = |position: f64| {
            let index = (position as i64).clamp(0, count - 1);
            value_at(if self.is_descending { count - 1 - index } else { index })
        };
        if !self.is_continuous {
            return nth((self.fraction * count as f64).ceil() - 1.0);
        }
        let position = self.fraction * (count - 1) as f64;
        let weight = position.fract();
        Ok(match (nth(position.floor())?, nth(position.ceil())?) {
            (Value::Double(from), Value::Double(to)) if (to - from).is_finite() => {
                Value::Double(from + weight * (to - from))
            }
            (Value::Double(from), Value::Double(to)) if from != to => {
                Value::Double((1.0 - weight) * from + weight * to)
            }
            (Value::Int(from), Value::Int(to)) => {
                let distance = (i128::from(to) - i128::from(from)) as f64;
                Value::Int(from.saturating_add((weight * distance).round() as i64))
            }
            (value, _) => value,
        })
    }
}

/// The result of a call from the number of rows of each value.
pub(super) fn result(call: &AggregateCall, counts: &BTreeMap<Value, i64>) -> Value {
    let entries =
        |is_distinct: bool| counts.iter().map(move |(value, &rows)| (value, if is_distinct { 1 } else { rows }));
    match call.function {
        Function::Percentile(percentile) => {
            let value_at = |mut index: i64| {
                let found = entries(percentile.is_distinct).find(|(_, rows)| {
                    index -= *rows;
                    index < 0
                });
                Ok::<Value, Infallible>(found.map_or(Value::Null, |(value, _)| value.clone()))
            };
            percentile.result(entries(percentile.is_distinct).map(|(_, rows)| rows).sum(), value_at).unwrap_or_default()
        }
        Function::Mode { is_descending } => {
            let mode = match is_descending {
                true => entries(false).max_by_key(|(_, rows)| *rows),
                false => entries(false).min_by_key(|(_, rows)| -*rows),
            };
            mode.map_or(Value::Null, |(value, _)| value.clone())
        }
        Function::SortedList { limit, is_distinct, takes_last } if !counts.is_empty() => {
            let values = entries(is_distinct).flat_map(|(row, rows)| {
                let value = if let Value::Struct(fields) = row { fields.last().unwrap_or(row) } else { row };
                std::iter::repeat_n(value, usize::try_from(rows).unwrap_or(0))
            });
            let mut size = guard::SizeCounter::default();
            let values = values.inspect(|value| size.add(value.memory_bytes()));
            if !takes_last {
                return Value::Array(values.take(limit).cloned().collect());
            }
            let mut last: Box<[Value]> = values.rev().take(limit).cloned().collect();
            last.reverse();
            Value::Array(last)
        }
        _ => call.empty_result.clone(),
    }
}
