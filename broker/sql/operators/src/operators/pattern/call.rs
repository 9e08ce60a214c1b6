//! An aggregate call in `DEFINE` or `MEASURES`.

use leat_plan::AggregateCall;
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::MatchRecognize;
use leat_rows::codec::{put_tagged_int, put_value, tag};
use leat_rows::{ArrivalOrder, Batch, RowPosition};
use leat_values::guard;
use leat_values::value::Value;

use super::rows::KeyRows;
use crate::operator::Context;
use crate::operators::aggregate::arguments::Arguments;
use crate::stage::StageError;

/// An accumulator's size is checked whenever its arguments have amounted to this.
const UNCHECKED_BYTES_MAX: usize = 4 << 20;

/// A row with what a match adds to it.
#[derive(Debug, Clone, Copy)]
pub(super) struct MappedRow<'a> {
    pub(super) number: u64,
    pub(super) classifier: &'a [u8],
    pub(super) match_number: Option<i64>,
}

/// The encoded name of each variable.
pub(super) fn classifiers(plan: &MatchRecognize) -> Vec<Vec<u8>> {
    let mut names = vec![Vec::new(); plan.variables.len()];
    names.iter_mut().zip(&plan.variables).for_each(|(out, it)| put_value(out, &Value::String(it.name.as_str().into())));
    names
}

pub(super) fn push_optional(out: &mut Batch, int: Option<i64>) {
    out.push_with(|data| match int {
        Some(int) => put_tagged_int(data, int),
        None => data.push(tag::NULL),
    });
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) plan: AggregateCall,
    arguments: Arguments,
    input: Batch,
    unchecked_bytes: usize,
}

impl Call {
    pub(super) fn new(plan: &AggregateCall) -> Call {
        Call {
            plan: plan.clone(),
            arguments: Arguments::new(std::slice::from_ref(plan)),
            input: Batch::new(0),
            unchecked_bytes: 0,
        }
    }

    /// Adds a row. If an expression fails, rejects the row and returns false.
    pub(super) fn add(
        &mut self,
        accumulator: &mut Accumulator,
        row: MappedRow<'_>,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        self.input.reset(0);
        self.input.push_fields(rows.get(cx.state, row.number)?);
        self.input.push_field(row.classifier);
        push_optional(&mut self.input, row.match_number);
        if let Err(error) = self.arguments.evaluate(self.input.pending()) {
            return rows.reject(row.number, error, cx).map(|()| false);
        }
        let argument = self.arguments.get(self.input.pending(), 0);
        if !argument.is_empty() {
            // Lists are in the order of the match.
            let position = RowPosition { partition: 0, offset: row.number.cast_signed(), element: 0 };
            accumulator.add_encoded(&self.plan, argument, 1, &ArrivalOrder { max_event_time: 0, position })?;
        }
        self.unchecked_bytes += argument.len();
        if self.unchecked_bytes > UNCHECKED_BYTES_MAX {
            let mut encoded = Vec::new();
            accumulator.encode(&mut encoded);
            guard::check_row(encoded.len());
            self.unchecked_bytes = 0;
        }
        Ok(true)
    }
}
