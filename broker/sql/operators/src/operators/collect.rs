//! Hands the rows of a query to its client. An emission's value is the weight, then the row.

use leat_rows::Batch;
use leat_rows::codec::{Reader, put_int};
use leat_values::value::Value;

use crate::operator::{Context, Operator, Step, StepResult};
use crate::stage::{Emission, Target};

#[derive(Debug)]
pub(super) struct Collect;

impl Operator for Collect {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        for (row, meta) in rows.iter() {
            let mut value = Vec::with_capacity(row.bytes().len() + 1);
            put_int(&mut value, meta.weight);
            value.extend_from_slice(row.bytes());
            let (target, timestamp) = (Target::Output(0), meta.time.max(0));
            cx.emissions.push(Emission { target, timestamp, key: None, value: Some(value), headers: Vec::new() });
        }
        Ok(Step::Done)
    }
}

/// The weight and the values of a row that a `Collect` node has emitted.
pub fn decode_result(emission: &Emission) -> Option<(i64, Vec<Value>)> {
    let mut reader = Reader::new(emission.value.as_deref()?);
    let (weight, mut values) = (reader.int().ok()?, Vec::new());
    while !reader.is_empty() {
        values.push(reader.value().ok()?);
    }
    // The caller converts them to JSON values, which are several times as large.
    leat_values::guard::check_row(values.iter().map(Value::memory_bytes).sum());
    Some((weight, values))
}
