//! Aggregation over a table, in which each record replaces or deletes the row of its key. The
//! contribution of each key's latest row is stored, so that it can be retracted.

use std::collections::BTreeMap;

use leat_protocol::records::RecordRef;

use super::{SourceStage, SourceState, evaluate, utf8_headers};
use crate::accumulators::{Accumulators, Argument, InputRow};
use crate::keyed::{KeyState, KeyedStore};
use crate::panes::{Key, WindowAssignment};
use crate::partial::Partial;
use crate::{Emission, SpillStore, StageError};
use leat_formats::DecodeError;
use leat_plan::window::GLOBAL_WINDOW;
use leat_plan::{Aggregate, AggregateCall, Body, Plan};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_len};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, RowPosition};
use leat_values::expr::{EvalError, SuppressedFailures};
use leat_values::value::Value;

/// The aggregation state of one table partition.
#[derive(Debug)]
pub(super) struct RetractingGroups {
    calls: Vec<AggregateCall>,
    /// Keyed by the table's record key.
    rows: KeyedStore<LatestRow>,
    /// Additions and retractions since partials were last sent, by group.
    changes: BTreeMap<Key, Accumulators>,
}

/// The contribution of a key's latest row, if it belongs to a group.
#[derive(Debug, Default)]
struct LatestRow(Option<Contribution>);

#[derive(Debug)]
struct Contribution {
    group_key: Key,
    arrival: ArrivalOrder,
    arguments: Box<[Argument]>,
}

impl SourceStage {
    /// Applies the next record of a table.
    pub(super) fn apply_table_change(
        &mut self,
        record: &RecordRef<'_>,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let plan = self.plan.clone();
        let Body::Aggregate(aggregate) = &plan.body else { return Ok(()) };
        self.counts.rows += 1;
        let mut row = std::mem::take(&mut self.scratch.row);
        let headers = if self.decoder.needs_headers() { utf8_headers(record) } else { Vec::new() };
        let input = self.decoder_input(record, &headers);
        let decoded = self.decoder.decode_table(&input, &mut row);
        let decoded = decoded.and_then(|is_present| {
            let time = if is_present { self.event_time(&plan, record, &row)? } else { record.timestamp };
            Ok((is_present, time))
        });
        let result = match decoded {
            // The record cannot be decoded, so the key's previous row stays in effect.
            Err(DecodeError(reason, _)) => {
                self.reject(record, &reason, out);
                Ok(())
            }
            Ok((is_present, time)) => self.replace_row(&plan, aggregate, record, is_present.then_some(&row), time, out),
        };
        self.scratch.row = row;
        result
    }

    fn replace_row(
        &mut self,
        plan: &Plan,
        aggregate: &Aggregate,
        record: &RecordRef<'_>,
        row: Option<&Vec<Value>>,
        time: i64,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let position = RowPosition { partition: self.partition, offset: self.next_offset - 1, element: 0 };
        let arrival = ArrivalOrder { max_event_time: self.clock.max_event_time().max(time), position };
        let new_contribution = row.map_or(Ok(None), |row| contribution(plan, aggregate, row, arrival, &self.failures));
        let SourceState::Retracting(groups) = &mut self.state else { return Ok(()) };
        let (new_contribution, error) = match new_contribution {
            Ok(new_contribution) => (new_contribution, None),
            Err(EvalError(reason, _)) => (None, Some(reason)),
        };
        let has_changed = groups.put(record.key.unwrap_or_default(), new_contribution, time, error.is_none())?;
        match error {
            Some(reason) => {
                self.reject(record, &reason, out);
                self.unflushed_rows += u64::from(has_changed);
            }
            None if has_changed => {
                self.on_assigned(
                    plan,
                    record,
                    time,
                    &WindowAssignment { window_count: 1, ..WindowAssignment::default() },
                    out,
                )?;
            }
            None => self.counts.filtered += 1,
        }
        let previous_watermark = self.clock.watermark();
        self.clock.observe(time, &self.policy);
        if self.clock.watermark() != previous_watermark {
            self.on_watermark_advanced(out)?;
        }
        self.flush_if_full(out)
    }
}

/// A row's contribution to its group; `None` if it belongs to none.
fn contribution(
    plan: &Plan,
    aggregate: &Aggregate,
    row: &[Value],
    arrival: ArrivalOrder,
    failures: &SuppressedFailures,
) -> Result<Option<Contribution>, EvalError> {
    if let Some(filter) = &plan.filter
        && filter.eval_with(row, failures)?.as_bool() != Some(true)
    {
        return Ok(None);
    }
    let mut group_key = Vec::new();
    if !evaluate::key(&aggregate.keys, plan.source.drops_null_keys, row, &mut group_key, failures)? {
        return Ok(None);
    }
    let mut arguments = Vec::new();
    evaluate::arguments(&aggregate.calls, row, &mut arguments, failures)?;
    Ok(Some(Contribution { group_key: group_key.into(), arrival, arguments: arguments.into() }))
}

impl RetractingGroups {
    pub(super) fn new(aggregate: &Aggregate) -> RetractingGroups {
        RetractingGroups { calls: aggregate.calls.clone(), rows: KeyedStore::new(), changes: BTreeMap::new() }
    }

    /// Replaces the contribution of a key's row. Returns whether that changes a group. If
    /// `should_count_row` is set, a record that only retracts is counted as a row of its previous
    /// group.
    fn put(
        &mut self,
        key: &[u8],
        contribution: Option<Contribution>,
        time: i64,
        should_count_row: bool,
    ) -> Result<bool, StageError> {
        let (calls, changes) = (&self.calls, &mut self.changes);
        self.rows.with_state(&(), key, |latest| {
            let previous_contribution = latest.0.take();
            if let Some(Contribution { group_key, arrival, arguments }) = &previous_contribution {
                let accumulators = changes.entry(group_key.clone()).or_insert_with(|| Accumulators::new(calls));
                accumulators.max_event_time = accumulators.max_event_time.max(time);
                accumulators.retract(calls, arguments, *arrival);
                accumulators.row_count += u64::from(should_count_row && contribution.is_none());
            }
            if let Some(Contribution { group_key, arrival, arguments }) = &contribution {
                let accumulators = changes.entry(group_key.clone()).or_insert_with(|| Accumulators::new(calls));
                accumulators.add(calls, &InputRow { time, arrival, arguments })?;
            }
            let changes = previous_contribution.is_some() || contribution.is_some();
            latest.0 = contribution;
            Ok(changes)
        })?
    }

    /// Removes and returns the changes of all groups.
    pub(super) fn take_all(&mut self, out: &mut Vec<(Key, Partial)>) {
        let changes = std::mem::take(&mut self.changes).into_iter();
        out.extend(changes.map(|(key, accumulators)| {
            (key, Partial::Slice { slice: GLOBAL_WINDOW, first_window_end: MIN_TIMESTAMP, accumulators })
        }));
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows.bytes()
            + self.changes.iter().map(|(key, accumulators)| key.len() + 32 + accumulators.bytes()).sum::<usize>()
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.rows.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.rows.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        self.rows.spill(bytes_max);
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_len(out, self.changes.len());
        for (key, accumulators) in &self.changes {
            put_bytes(out, key);
            accumulators.encode(out);
        }
        self.rows.encode(out)
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            self.changes.insert(reader.bytes()?.into(), Accumulators::decode(&self.calls, reader)?);
        }
        self.rows.decode(&(), reader, |_, _| {})
    }
}

impl KeyState for LatestRow {
    type Plan = ();

    fn new((): &()) -> LatestRow {
        LatestRow::default()
    }

    fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn due_watermark(&self, (): &()) -> Option<i64> {
        None
    }

    fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |Contribution { group_key, arguments, .. }| {
            let values = arguments.iter().map(|argument| match argument {
                Argument::Value(Value::String(text)) => text.len(),
                Argument::Value(Value::Array(values)) => size_of_val(&**values),
                _ => 0,
            });
            group_key.len() + size_of_val(&**arguments) + values.sum::<usize>()
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        // Empty states are never stored.
        let Some(Contribution { group_key, arrival, arguments }) = &self.0 else { return };
        put_bytes(out, group_key);
        arrival.encode(out);
        put_len(out, arguments.len());
        arguments.iter().for_each(|argument| argument.encode(out));
    }

    fn decode((): &(), reader: &mut Reader<'_>) -> Result<LatestRow, CorruptState> {
        let (group_key, arrival) = (reader.bytes()?.into(), ArrivalOrder::decode(reader)?);
        let arguments = (0..reader.len()?).map(|_| Argument::decode(reader)).collect::<Result<_, CorruptState>>()?;
        Ok(LatestRow(Some(Contribution { group_key, arrival, arguments })))
    }
}
