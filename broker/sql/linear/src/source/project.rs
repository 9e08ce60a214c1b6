//! Ungrouped rows: each becomes one output record.

use std::borrow::Cow;

use leat_protocol::records::RecordRef;

use super::{SourceStage, utf8_headers};
use crate::{Emission, Target};
use leat_formats::encoder::UnwritableResult;
use leat_operators::partition;
use leat_plan::{Body, ColumnOrigin, KeySource, Plan, TombstonePolicy};
use leat_values::expr::{EvalError, Expr, SuppressedFailures};
use leat_values::value::Value;

impl SourceStage {
    /// Applies a record without a value.
    pub(super) fn apply_tombstone(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) {
        self.counts.rows += 1;
        let plan = self.plan.clone();
        let is_delete = plan.source.tombstones == TombstonePolicy::Delete;
        let can_forward = plan.filter.is_none() && plan.explode.is_empty() && matches!(plan.body, Body::Project { .. });
        if !is_delete && !can_forward {
            self.counts.filtered += 1;
            return;
        }
        let mut row = std::mem::take(&mut self.scratch.row);
        let headers = if self.decoder.needs_headers() { utf8_headers(record) } else { Vec::new() };
        let input = self.decoder_input(record, &headers);
        let decoded = if is_delete {
            self.decoder.decode_table(&input, &mut row).map(|_| ())
        } else {
            self.decoder.decode_without_value(&input, &mut row)
        };
        let result = decoded.map_err(|error| error.to_string()).and_then(|()| {
            self.emit_tombstone(&plan, record, &row, record.timestamp, out).map_err(|EvalError(reason, _)| reason)
        });
        self.scratch.row = row;
        match result {
            Ok(()) => self.counts.applied += 1,
            Err(reason) => self.reject(record, &reason, out),
        }
    }

    /// Emits a tombstone. Only key fields that derive from the source's key are evaluated; the
    /// others are null.
    pub(super) fn emit_tombstone(
        &mut self,
        plan: &Plan,
        record: &RecordRef<'_>,
        row: &[Value],
        time: i64,
        out: &mut Vec<Emission>,
    ) -> Result<(), EvalError> {
        let Body::Project { key, .. } = &plan.body else { return Ok(()) };
        let is_key_column = |column_index: usize| matches!(plan.source.columns.get(column_index), Some(column) if matches!(column.origin, ColumnOrigin::Key(_)));
        let values = key.iter().map(|field| {
            let mut uses_only_key_columns = true;
            field.expr.for_each_column(&mut |column_index| uses_only_key_columns &= is_key_column(column_index));
            if uses_only_key_columns {
                field.expr.eval_with(row, &self.failures).map(Cow::into_owned)
            } else {
                Ok(Value::Null)
            }
        });
        let key = self.result_key(plan, record, values.collect::<Result<Vec<_>, _>>()?)?;
        self.emit(plan, record, (key, None), time, out);
        Ok(())
    }

    /// The output record's key: the encoded `values` or the source record's key, depending on the
    /// plan.
    fn result_key(
        &mut self,
        plan: &Plan,
        record: &RecordRef<'_>,
        values: Vec<Value>,
    ) -> Result<Option<Vec<u8>>, EvalError> {
        let encoder = self.encoders.as_mut().and_then(|(key, _)| key.as_mut());
        Ok(match (encoder, plan.output.key_source) {
            (None, KeySource::Row) => None,
            (None, _) => record.key.map(<[u8]>::to_vec),
            (Some(_), KeySource::Record) if record.key.is_none() => None,
            (Some(encoder), _) => encoder.encode(&values).map_err(|UnwritableResult(reason)| EvalError::new(reason))?,
        })
    }

    /// Emits the result of a row.
    fn emit(
        &self,
        plan: &Plan,
        record: &RecordRef<'_>,
        (key, value): (Option<Vec<u8>>, Option<Vec<u8>>),
        time: i64,
        out: &mut Vec<Emission>,
    ) {
        let target_partition = match &key {
            Some(bytes) => partition::for_key(bytes, self.target_partition_count),
            None => self.partition % self.target_partition_count.max(1),
        };
        let headers = if plan.output.keeps_headers {
            record.headers.map(|header| header.to_header()).collect()
        } else {
            Vec::new()
        };
        out.push(Emission { target: Target::Output(target_partition), timestamp: time.max(0), key, value, headers });
    }

    pub(super) fn project(
        &mut self,
        plan: &Plan,
        record: &RecordRef<'_>,
        row: &[Value],
        time: i64,
        out: &mut Vec<Emission>,
    ) -> Result<(), EvalError> {
        let (Body::Project { key, value }, Some((_, encoder))) = (&plan.body, &mut self.encoders) else {
            return Ok(());
        };
        let eval = |fields: &[leat_plan::Field]| {
            fields
                .iter()
                .map(|field| Ok(field.expr.eval_with(row, &self.failures)?.into_owned()))
                .collect::<Result<Vec<Value>, EvalError>>()
        };
        let (key, value) = (eval(key)?, eval(value)?);
        let time = match &plan.output.time {
            Some(expr) => result_timestamp(expr, &key, &value, &self.failures)?,
            None => time,
        };
        let encoded_value = encoder.encode(&value).map_err(|UnwritableResult(reason)| EvalError::new(reason))?;
        let key = self.result_key(plan, record, key)?;
        self.emit(plan, record, (key, encoded_value), time, out);
        Ok(())
    }
}

/// Reads the timestamp from a column of the result.
fn result_timestamp(
    expr: &Expr,
    key: &[Value],
    value: &[Value],
    failures: &SuppressedFailures,
) -> Result<i64, EvalError> {
    let row: Vec<Value> = key.iter().chain(value).cloned().collect();
    let time = expr.eval_with(&row, failures)?.as_int();
    time.filter(|time| *time >= 0)
        .ok_or_else(|| EvalError::new("the time of the result is null or before 1970".to_owned()))
}
