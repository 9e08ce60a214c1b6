//! Sends both sides of a join to the merge stage: the stream's rows, and the table's records, each
//! of which is the latest row of its key.

use std::sync::Arc;

use leat_protocol::records::RecordRef;

use super::placement::GroupPartitioner;
use super::{RowOutcome, SourceStage, SourceState, evaluate, utf8_headers};
use crate::accumulators::Argument;
use crate::panes::WindowAssignment;
use crate::partial::{Partial, ShuffledRow};
use crate::{Emission, Target};
use leat_formats::schema::Schemas;
use leat_formats::{DecodeError, Decoder};
use leat_operators::partition;
use leat_plan::{Body, Join, Plan, PlanError};
use leat_rows::RowPosition;
use leat_rows::codec::{CorruptState, Reader, put_value};
use leat_values::expr::{EvalError, Expr, SuppressedFailures};
use leat_values::value::Value;

/// The state of a source stage that reads one partition of a join's table.
#[derive(Debug)]
pub(super) struct JoinTablePartition {
    /// How many partitions the table has.
    partition_count: i32,
    /// Whether all records from before the pipeline's start were sent.
    is_loaded: bool,
}

/// An encoded join key, and the projected values of its row; `None` if the row is deleted.
type KeyedTableRow = (Vec<u8>, Option<Box<[Value]>>);

impl JoinTablePartition {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_loaded));
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.is_loaded = reader.byte()? != 0;
        Ok(())
    }
}

impl SourceStage {
    /// Creates a stage for one partition of a join's table, which has `partition_count` partitions.
    ///
    /// # Errors
    /// The plan has no join, or uses a feature that this release does not support.
    pub fn for_table(
        plan: Arc<Plan>,
        partition: i32,
        partition_count: i32,
        target_partition_count: i32,
        wall_ms: i64,
    ) -> Result<SourceStage, PlanError> {
        let Body::Join(join) = &plan.body else { return Err(PlanError::NoJoin) };
        // Only rules versions without formats with a schema plan such a join.
        let schemas = Schemas::default();
        let decoder = Decoder::new(&join.table, &schemas)?;
        let partitioner = GroupPartitioner::new(&plan, target_partition_count, &schemas)?;
        let state = SourceState::Table(JoinTablePartition { partition_count, is_loaded: false });
        Ok(SourceStage::with_state(plan, decoder, partitioner, state, partition, target_partition_count, wall_ms))
    }

    /// Applies the log entry that marks the pipeline's start. Notifies every merge partition that
    /// all earlier records of this table partition were sent.
    pub fn on_start(&mut self, out: &mut Vec<Emission>) {
        let SourceState::Table(table) = &mut self.state else { return };
        if std::mem::replace(&mut table.is_loaded, true) {
            return;
        }
        let value = Partial::TableLoaded { partition: self.partition, partition_count: table.partition_count }.encode();
        for target in 0..self.target_partition_count {
            let (target, value) = (Target::Merge(target), Some(value.clone()));
            out.push(Emission { target, timestamp: 0, key: None, value, headers: Vec::new() });
        }
    }

    /// Sends the next record of a table.
    pub(super) fn send_table_entry(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) {
        self.counts.rows += 1;
        let plan = self.plan.clone();
        let Body::Join(join) = &plan.body else { return };
        match self.decode_table_entry(join, record) {
            Ok((key, values)) => {
                self.counts.applied += 1;
                let target = Target::Merge(partition::for_key(&key, self.target_partition_count));
                let time = record.timestamp.max(0);
                let (key, value) = (Some(key), Some(Partial::TableEntry { time, values }.encode()));
                out.push(Emission { target, timestamp: time, key, value, headers: Vec::new() });
            }
            Err(reason) => self.reject(record, &format!("{}: {reason}", join.table.name), out),
        }
    }

    fn decode_table_entry(&mut self, join: &Join, record: &RecordRef<'_>) -> Result<KeyedTableRow, DecodeError> {
        let mut row = std::mem::take(&mut self.scratch.row);
        let headers = if self.decoder.needs_headers() { utf8_headers(record) } else { Vec::new() };
        let input = self.decoder_input(record, &headers);
        let is_present = self.decoder.decode_table(&input, &mut row);
        let is_present = is_present?;
        let mut key = Vec::new();
        for expr in &join.table_keys {
            put_value(&mut key, &*expr.eval_with(&row, &self.failures)?);
        }
        let values = if is_present { Some(eval_all(&join.table_projection, &row, &self.failures)?) } else { None };
        self.scratch.row = row;
        Ok((key, values))
    }

    /// Sends a row of the stream to the merge.
    pub(super) fn send_to_join(
        &mut self,
        join: &Join,
        record: &RecordRef<'_>,
        row: &[Value],
        time: i64,
        position: RowPosition,
        out: &mut Vec<Emission>,
    ) -> Result<RowOutcome, EvalError> {
        let key = &mut self.scratch.key;
        // A null key never matches, so an inner join drops the row here.
        if !evaluate::key(&join.stream_keys, !join.is_left_join, row, key, &self.failures)? {
            return Ok(RowOutcome::Filtered);
        }
        let mut arguments = Vec::new();
        if join.has_late_output() {
            // If the row times out without a match, the late-records topic gets the original
            // record.
            let bytes = |bytes: Option<&[u8]>| bytes.map_or(Value::Null, |bytes| Value::Bytes(bytes.into()));
            arguments.extend([record.key, record.value].map(|part| Argument::Value(bytes(part))));
        }
        let shuffled = ShuffledRow {
            time,
            position,
            projected_values: eval_all(&join.stream_projection, row, &self.failures)?,
            arguments: arguments.into(),
        };
        let key = key.as_slice().into();
        self.send(vec![(key, Partial::Row(shuffled))], out);
        Ok(RowOutcome::Assigned(WindowAssignment { window_count: 1, ..WindowAssignment::default() }))
    }
}

fn eval_all(exprs: &[Expr], row: &[Value], failures: &SuppressedFailures) -> Result<Box<[Value]>, EvalError> {
    exprs.iter().map(|expr| Ok(expr.eval_with(row, failures)?.into_owned())).collect()
}
