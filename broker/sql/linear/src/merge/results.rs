//! What a merge stage emits for its groups: results, and tombstones for retracted ones.

use super::{MergeStage, MergeState, decode_key_values, evaluate};
use crate::accumulators::Accumulators;
use crate::panes::Key;
use crate::{Emission, FINAL_HEADER, StageError, Target, header};
use leat_formats::encoder::UnwritableResult;
use leat_operators::partition;
use leat_plan::window::Span;
use leat_plan::{Aggregate, Emit, Format};
use leat_rows::codec::CorruptState;
use leat_values::expr::Expr;
use leat_values::value::Value;

impl MergeStage {
    pub(super) fn emit_changed(&mut self, aggregate: &Aggregate, out: &mut Vec<Emission>) -> Result<(), StageError> {
        // Whether each changed group yields a result, so that a placeholder needs no lookup. Not so
        // in an aggregation over a table, where an empty group has to be removed.
        let always_emits =
            aggregate.having.is_none() && !aggregate.is_over_table && matches!(self.state, MergeState::Slices(_));
        for (window, key) in self.changed_groups.take() {
            if always_emits && out.len() < self.omit_payloads_before {
                out.push(self.placeholder());
                continue;
            }
            let accumulators = self.state.accumulators(aggregate, &key, window)?;
            if let Some(accumulators) = accumulators {
                self.emit_result(aggregate, window, &key, &accumulators, false, out)?;
                if aggregate.is_over_table && accumulators.is_empty() {
                    self.state.remove_group(aggregate, &key, window)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn emit_result(
        &mut self,
        aggregate: &Aggregate,
        window: Span,
        key: &[u8],
        accumulators: &Accumulators,
        is_final: bool,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        self.limit.check(out, 0)?;
        if is_final {
            self.counts.closed += accumulators.row_count;
        }
        let omits_payload = out.len() < self.omit_payloads_before;
        let mut row = Vec::new();
        if !omits_payload || aggregate.having.is_some() {
            row = group_row(aggregate, key, window)?;
            row.extend(accumulators.results(&aggregate.calls));
        }
        // A failing expression counts as null, because there is no input row to reject.
        let passes_having = match &aggregate.having {
            Some(having) => having.eval(&row).is_ok_and(|value| value.as_bool() == Some(true)),
            None => true,
        };
        let is_retractable = aggregate.having.is_some() || matches!(self.state, MergeState::Sessions(_));
        let result_key = (window, Key::from(key));
        if passes_having {
            if is_retractable && !is_final && aggregate.emit != Emit::Final {
                self.retractable_results.insert(result_key);
            } else {
                self.retractable_results.remove(&result_key);
            }
        } else if !self.retractable_results.remove(&result_key) {
            return Ok(());
        }
        if let Some(retained) = self.retained_keys.as_mut().filter(|_| is_final && passes_having) {
            retained.add(window, key)?;
        }
        if omits_payload {
            out.push(self.placeholder());
            return Ok(());
        }
        let (key, value) = (evaluate(&aggregate.key, &row), passes_having.then(|| evaluate(&aggregate.value, &row)));
        // A windowed result has the time of its window's last millisecond, so that a downstream
        // windowed aggregation assigns it to the window that contains this one.
        let default_time = if window.end == i64::MAX { accumulators.max_event_time } else { window.end - 1 };
        let timestamp = self.result_timestamp(&key, value.as_deref().unwrap_or_default(), default_time);
        self.emit(timestamp, Some(&key), value.as_deref(), is_final, out);
        Ok(())
    }

    /// Deletes the result of a group.
    pub(super) fn emit_tombstone(
        &mut self,
        aggregate: &Aggregate,
        key: &[u8],
        window: Span,
        out: &mut Vec<Emission>,
    ) -> Result<(), CorruptState> {
        let key = evaluate(&aggregate.key, &group_row(aggregate, key, window)?);
        self.emit(window.end.saturating_sub(1), Some(&key), None, false, out);
        Ok(())
    }

    /// Emits a record. If the schema of the output cannot hold a result, it is rejected, as JSON.
    pub(super) fn emit(
        &mut self,
        timestamp: i64,
        key: Option<&[Value]>,
        value: Option<&[Value]>,
        is_final: bool,
        out: &mut Vec<Emission>,
    ) {
        let encoded_key = key.map_or(Ok(None), |key| self.key_encoder.encode(key));
        let encoded_value = value.map_or(Ok(None), |value| self.value_encoder.encode(value));
        match (encoded_key, encoded_value, value) {
            (Ok(key), Ok(value), _) => out.push(self.emission(timestamp, key, value, is_final)),
            // No result was ever written with this key.
            (_, _, None) => {}
            (Err(UnwritableResult(reason)), _, Some(value)) | (_, Err(UnwritableResult(reason)), Some(value)) => {
                let (key_fields, value_fields) = self.plan.body.fields();
                let fields = key_fields.iter().zip(key.unwrap_or_default()).chain(value_fields.iter().zip(value));
                let (columns, row): (Vec<_>, Vec<_>) =
                    fields.map(|(field, value)| ((field.name.clone(), field.data_type.clone()), value.clone())).unzip();
                let (mut json, headers) = (Vec::new(), vec![header("leat.reason", reason)]);
                leat_formats::encode(&columns, &row, Format::Json, self.plan.output.timestamps, &mut json);
                let timestamp = timestamp.max(0);
                out.push(Emission { target: Target::Rejected, timestamp, key: None, value: Some(json), headers });
                self.rejected += 1;
            }
        }
    }

    /// An empty emission in place of a result that the output topic already has. It keeps the
    /// sequence numbers of later results correct.
    fn placeholder(&self) -> Emission {
        Emission { target: Target::Output(self.partition), timestamp: 0, key: None, value: None, headers: Vec::new() }
    }

    /// A result's timestamp: `default_time`, unless the output's `TIMESTAMP` property names a
    /// column with a valid time.
    pub(super) fn result_timestamp(&self, key: &[Value], value: &[Value], default_time: i64) -> i64 {
        let eval_time = |expr: &Expr| {
            let row: Vec<Value> = key.iter().chain(value).cloned().collect();
            expr.eval(&row).ok()?.as_int().filter(|time| *time >= 0)
        };
        self.plan.output.time.as_ref().and_then(eval_time).unwrap_or(default_time.max(0))
    }

    fn emission(&self, timestamp: i64, key: Option<Vec<u8>>, value: Option<Vec<u8>>, is_final: bool) -> Emission {
        let headers = if is_final { vec![header(FINAL_HEADER, 1)] } else { Vec::new() };
        let keyed = key.as_deref().zip(self.keyed_partition_count);
        let partition = keyed.map_or(self.partition, |(key, count)| partition::for_key(key, count));
        Emission { target: Target::Output(partition), timestamp: timestamp.max(0), key, value, headers }
    }
}

/// The group keys and the window's bounds, which are null if there is no window.
fn group_row(aggregate: &Aggregate, key: &[u8], window: Span) -> Result<Vec<Value>, CorruptState> {
    let mut row = decode_key_values(key, aggregate.keys.len())?;
    let bounds =
        if window.end == i64::MAX { [Value::Null, Value::Null] } else { [window.start, window.end].map(Value::Int) };
    row.extend(bounds);
    Ok(row)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use crate::Emission;
    use crate::tests::{Pipeline, Row, plan_with, rows};
    use leat_plan::{Body, Emit, Plan, Window};
    use leat_values::expr::{Comparison, Expr};
    use leat_values::value::Value;

    /// The emissions if the output already has the first results.
    fn run_skipping(plan: &Arc<Plan>, rows: &[Row], until: usize) -> Vec<Emission> {
        let mut pipeline = Pipeline::new(plan.clone(), 3, 1);
        pipeline.merges[0].omit_payloads_before(until);
        rows.iter().for_each(|row| pipeline.row(*row));
        pipeline.advance_all(1_000_000);
        pipeline.output
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn results_that_are_skipped_are_counted_and_change_none_after_them(
            rows in rows(),
            session in any::<bool>(),
            having in any::<bool>(),
            emit in prop_oneof![Just(Emit::Final), Just(Emit::Changes), Just(Emit::OnTime)],
            part in 0.0..1.2,
        ) {
            let hopping = Window::Hopping { size_ms: 20, advance_ms: 7, offset_ms: 0 };
            let window = if session { Window::Session { gap_ms: 9 } } else { hopping };
            let mut plan = Arc::unwrap_or_clone(plan_with(window, 3, emit, |_| {}));
            if let Body::Aggregate(aggregate) = &mut plan.body {
                let is_positive =
                    || Expr::Compare(Comparison::Gt, Box::new(Expr::Column(4)), Box::new(Expr::Literal(Value::Int(0))));
                aggregate.having = having.then(is_positive);
            }
            let plan = Arc::new(plan);
            let all = run_skipping(&plan, &rows, 0);
            let until = (all.len() as f64 * part) as usize;
            let some = run_skipping(&plan, &rows, until);
            prop_assert_eq!(some.len(), all.len());
            let until = until.min(all.len());
            prop_assert_eq!(&some[until..], &all[until..]);
        }
    }
}
