//! Evaluates the group key and the arguments of a row, before any state changes. So an expression
//! that fails changes nothing.

use crate::accumulators::Argument;
use crate::partial::ShuffledRow;
use leat_plan::{AggregateCall, Field, Over};
use leat_rows::RowPosition;
use leat_rows::codec::put_value;
use leat_values::expr::{EvalError, SuppressedFailures};
use leat_values::overflow::note_negative_zero;
use leat_values::value::Value;

/// Encodes the group key of a row into `key`. Returns false if the row is in no group, because a
/// key field is null and `filters_null_keys` is set.
pub(super) fn key(
    key_fields: &[Field],
    filters_null_keys: bool,
    row: &[Value],
    key: &mut Vec<u8>,
    failures: &SuppressedFailures,
) -> Result<bool, EvalError> {
    key.clear();
    for field in key_fields {
        let value = field.expr.eval_with(row, failures)?;
        if filters_null_keys && value.is_null() {
            return Ok(false);
        }
        note_negative_zero(&value);
        put_value(key, &value);
    }
    Ok(true)
}

/// Evaluates the row's argument for each aggregate.
pub(super) fn arguments<'a>(
    calls: impl IntoIterator<Item = &'a AggregateCall>,
    row: &[Value],
    arguments: &mut Vec<Argument>,
    failures: &SuppressedFailures,
) -> Result<(), EvalError> {
    arguments.clear();
    for call in calls {
        let passes_filter = match &call.filter {
            Some(filter) => filter.eval_with(row, failures)?.as_bool() == Some(true),
            None => true,
        };
        arguments.push(match &call.argument {
            _ if !passes_filter => Argument::Filtered,
            None => Argument::WholeRow,
            Some(argument) => Argument::Value(argument.eval_with(row, failures)?.into_owned()),
        });
        if call.function.is_distinct()
            && let Some(Argument::Value(value)) = arguments.last()
        {
            note_negative_zero(value);
        }
    }
    Ok(())
}

/// Builds the row that `OVER` sends to the merge stage.
pub(super) fn shuffled_row(
    over: &Over,
    row: &[Value],
    time: i64,
    position: RowPosition,
    failures: &SuppressedFailures,
) -> Result<ShuffledRow, EvalError> {
    let projected_values = over
        .projection
        .iter()
        .map(|expr| Ok(expr.eval_with(row, failures)?.into_owned()))
        .collect::<Result<_, EvalError>>()?;
    let mut all_arguments = Vec::new();
    arguments(over.frames.iter().flat_map(|frame| &frame.calls), row, &mut all_arguments, failures)?;
    for lag in &over.lags {
        all_arguments.push(Argument::Value(lag.argument.eval_with(row, failures)?.into_owned()));
    }
    Ok(ShuffledRow { time, position, projected_values, arguments: all_arguments.into() })
}
