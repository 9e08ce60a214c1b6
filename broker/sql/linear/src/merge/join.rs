//! Stream-table join. Stores the latest table row of each key. A stream row matches the table row
//! that is current at its position in this partition. With `AS OF`, it matches the version at its
//! own event time, once the watermark has passed that time.
//!
//! Stream rows wait until the table is loaded, that is, until all rows that it had when the
//! pipeline started have arrived. So a join over existing data always gives the same results,
//! however fast each side is read.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_protocol::records::Header;

use super::bootstrap_buffer::BootstrapBuffer;
use super::versions::Versions;
use super::waiting_rows::{WaitingRows, emit_order};
use super::{MergeStage, MergeState, decode_key_values, evaluate};
use crate::accumulators::Argument;
use crate::keyed::{KeyState, KeyedStore};
use crate::panes::Key;
use crate::partial::{Partial, ShuffledRow};
use crate::{Emission, SpillStore, StageError, Target, header};
use leat_plan::Join;
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_int, put_len};
use leat_values::value::Value;

/// The table, and the stream rows that are waiting for it.
#[derive(Debug)]
pub(super) struct JoinState {
    keys: KeyedStore<JoinKeyState>,
    /// Which partitions of the table are loaded, and how many there are; `None` once all are.
    load_progress: Option<LoadProgress>,
    /// Rows that arrived before the table was loaded.
    bootstrap_buffer: BootstrapBuffer,
    /// The number of rows waiting for a table row.
    waiting_count: usize,
}

/// A key's table row (with `AS OF`, also earlier versions), and the stream rows that are waiting
/// for it.
#[derive(Debug)]
struct JoinKeyState {
    table_versions: Versions,
    waiting: WaitingRows,
}

#[derive(Debug, Default)]
struct LoadProgress {
    partition_count: i32,
    loaded_partitions: BTreeSet<i32>,
}

/// A stream row that has finished waiting, and the matching table row, if any.
type JoinMatch = (Key, ShuffledRow, Option<Arc<[Value]>>);

impl MergeStage {
    /// Applies the next record of a join's internal topic.
    pub(super) fn on_join_record(
        &mut self,
        join: &Join,
        key: &[u8],
        value: &[u8],
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let watermark = self.watermark;
        let MergeState::Join(state) = &mut self.state else {
            return Err(CorruptState("unexpected join record in an aggregation").into());
        };
        let matches = match Partial::decode(&[], value)? {
            Partial::Row(stream_row) => {
                check_arity(join.stream_projection.len(), &stream_row.projected_values)?;
                self.counts.rows += 1;
                self.counts.aggregated += 1;
                state.lookup(join, key.into(), stream_row, watermark)?.into_iter().collect()
            }
            Partial::TableEntry { time, values } => {
                values.as_deref().map_or(Ok(()), |values| check_arity(join.table_projection.len(), values))?;
                let matches = state.put_table_row(join, key, time, values.map(Into::into))?;
                if join.version_retention_ms.is_some() {
                    return Ok(());
                }
                matches
            }
            Partial::TableLoaded { partition, partition_count } => {
                if !state.mark_loaded(partition, partition_count) {
                    return Ok(());
                }
                let matches = state.drain_bootstrap_buffer(join, watermark)?;
                self.watermark = self.min_watermark();
                matches
            }
            Partial::Progress(progress) => {
                let min_watermark = self.update_source_progress(progress)?;
                let MergeState::Join(state) = &mut self.state else { return Ok(()) };
                if let (Some(min_watermark), None) = (min_watermark, &state.load_progress) {
                    self.watermark = min_watermark;
                }
                Vec::new()
            }
            Partial::Slice { .. } | Partial::Session { .. } => {
                return Err(CorruptState("unexpected aggregate in a join").into());
            }
        };
        for (key, stream_row, matches) in matches {
            self.emit_joined(join, &key, stream_row, matches.as_deref(), out)?;
        }
        let watermark = self.watermark;
        let MergeState::Join(state) = &mut self.state else { return Ok(()) };
        for (key, stream_row, matches) in state.expire(join, watermark)? {
            self.emit_joined(join, &key, stream_row, matches.as_deref(), out)?;
        }
        Ok(())
    }

    /// Emits a stream row that has finished waiting.
    fn emit_joined(
        &mut self,
        join: &Join,
        key: &[u8],
        stream_row: ShuffledRow,
        table_row: Option<&[Value]>,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        self.counts.closed += 1;
        if table_row.is_none() && !join.is_left_join {
            self.counts.filtered += 1;
            if let Some(wait_ms) = join.grace_ms {
                out.push(self.unmatched_record(join, wait_ms, stream_row));
            }
            return Ok(());
        }
        let mut row = decode_key_values(key, join.stream_keys.len())?;
        row.extend(stream_row.projected_values);
        match table_row {
            Some(table_row) => row.extend_from_slice(table_row),
            None => row.resize(row.len() + join.table_projection.len(), Value::Null),
        }
        // A failing expression counts as null, because only the source stage can reject a row.
        let is_true = |expr: &leat_values::expr::Expr| expr.eval(&row).is_ok_and(|it| it.as_bool() == Some(true));
        if !join.filter.as_ref().is_none_or(is_true) {
            self.counts.filtered += 1;
            return Ok(());
        }
        let (key, value) = (evaluate(&join.key, &row), evaluate(&join.value, &row));
        let timestamp = self.result_timestamp(&key, &value, stream_row.time);
        // If all parts of the key are null, the record has no key. The `KAFKA` format would
        // otherwise write an empty key.
        let is_keyed = !key.iter().all(Value::is_null);
        self.emit(timestamp, is_keyed.then_some(&key), Some(&value), false, out);
        Ok(())
    }

    /// The original record of a row that timed out without a match, for the late-records topic.
    fn unmatched_record(&self, join: &Join, wait_ms: i64, stream_row: ShuffledRow) -> Emission {
        let headers: Vec<Header> = vec![
            header("leat.reason", format!("no matching row of {} arrived in time", join.table.name)),
            header("leat.watermark", self.watermark),
            header("leat.late.ms", self.watermark.saturating_sub(stream_row.time.saturating_add(wait_ms))),
            header("leat.partition", stream_row.position.partition),
            header("leat.offset", stream_row.position.offset),
        ];
        let mut parts = stream_row.arguments.into_iter().map(|part| match part {
            Argument::Value(Value::Bytes(bytes)) => Some(bytes.into_vec()),
            _ => None,
        });
        let (key, value) = (parts.next().flatten(), parts.next().flatten());
        Emission { target: Target::Late, timestamp: stream_row.time.max(0), key, value, headers }
    }
}

impl JoinState {
    pub(super) fn new() -> JoinState {
        JoinState {
            keys: KeyedStore::new(),
            load_progress: Some(LoadProgress::default()),
            bootstrap_buffer: BootstrapBuffer::new(),
            waiting_count: 0,
        }
    }

    /// The number of waiting rows.
    pub(super) fn waiting_count(&self) -> usize {
        self.bootstrap_buffer.len() + self.waiting_count
    }

    /// Looks up the table's row for a row of the stream. Returns `None` if the row has to wait.
    fn lookup(
        &mut self,
        join: &Join,
        key: Key,
        stream_row: ShuffledRow,
        watermark: i64,
    ) -> Result<Option<JoinMatch>, StageError> {
        if self.load_progress.is_some() {
            self.bootstrap_buffer.push(key, stream_row)?;
            return Ok(None);
        }
        let can_wait =
            join.watermark_delay_ms().is_some_and(|delay_ms| stream_row.time.saturating_add(delay_ms) >= watermark);
        let ready = self.keys.with_state(join, &key, |key_state| {
            let table_row = key_state.table_versions.row_at(stream_row.time);
            // With `AS OF`, the table's row is known once the watermark has passed the row's time.
            if can_wait && (join.version_retention_ms.is_some() || table_row.is_none() && !has_null(&key)) {
                key_state.waiting.push(stream_row);
                return None;
            }
            Some((stream_row, table_row))
        })?;
        self.waiting_count += usize::from(ready.is_none());
        Ok(ready.map(|(stream_row, table_row)| (key, stream_row, table_row)))
    }

    /// Called when the table is loaded. Looks up the buffered stream rows, and returns those that
    /// need not wait longer.
    fn drain_bootstrap_buffer(&mut self, join: &Join, watermark: i64) -> Result<Vec<JoinMatch>, StageError> {
        let mut ready = Vec::new();
        while let Some(rows) = self.bootstrap_buffer.pop_chunk()? {
            for (key, stream_row) in rows {
                check_arity(join.stream_projection.len(), &stream_row.projected_values)?;
                ready.extend(self.lookup(join, key, stream_row, watermark)?);
            }
        }
        Ok(ready)
    }

    /// Sets or deletes a row of the table, and returns the stream rows that were waiting for it.
    fn put_table_row(
        &mut self,
        join: &Join,
        key: &[u8],
        time: i64,
        row: Option<Arc<[Value]>>,
    ) -> Result<Vec<JoinMatch>, StageError> {
        let released = self.keys.with_state(join, key, |key_state| match row {
            _ if join.version_retention_ms.is_some() => {
                key_state.table_versions.put(time, row);
                Vec::new()
            }
            None => {
                key_state.table_versions.clear();
                Vec::new()
            }
            Some(row) => {
                key_state.table_versions.put(MIN_TIMESTAMP, Some(row.clone()));
                let released = key_state.waiting.take_all().into_iter();
                released.map(|stream_row| (Key::from(key), stream_row, Some(row.clone()))).collect()
            }
        })?;
        self.waiting_count -= released.len();
        Ok(released)
    }

    /// Marks a partition of the table as loaded. Returns true if it was the last one.
    fn mark_loaded(&mut self, partition: i32, partition_count: i32) -> bool {
        let Some(load_progress) = &mut self.load_progress else { return false };
        load_progress.partition_count = load_progress.partition_count.max(partition_count);
        load_progress.loaded_partitions.insert(partition);
        let is_last = i32::try_from(load_progress.loaded_partitions.len())
            .is_ok_and(|loaded_count| loaded_count >= load_progress.partition_count);
        if is_last {
            self.load_progress = None;
        }
        is_last
    }

    /// Removes and returns the rows whose wait has expired, in time order. Drops table rows that
    /// can no longer match.
    fn expire(&mut self, join: &Join, watermark: i64) -> Result<Vec<JoinMatch>, StageError> {
        let mut expired = Vec::new();
        self.keys.fire_timers(join, watermark, |key, key_state| {
            if let Some(delay_ms) = join.watermark_delay_ms() {
                let rows = key_state.waiting.take_before(watermark.saturating_sub(delay_ms)).into_iter();
                expired.extend(rows.map(|stream_row| {
                    let table_row = key_state.table_versions.row_at(stream_row.time);
                    (key.clone(), stream_row, table_row)
                }));
            }
            if let Some(retention_ms) = join.version_retention_ms {
                key_state.table_versions.drop_ended_by(watermark.saturating_sub(retention_ms));
            }
            Ok(())
        })?;
        self.waiting_count -= expired.len();
        expired.sort_unstable_by_key(|(_, stream_row, _)| emit_order(stream_row));
        Ok(expired)
    }

    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes() + self.bootstrap_buffer.bytes()
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.keys.spilled_bytes() + self.bootstrap_buffer.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.bootstrap_buffer.set_spill_store(store.new_sibling());
        self.keys.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        self.bootstrap_buffer.spill(bytes_max.saturating_sub(self.keys.bytes()));
        self.keys.spill(bytes_max.saturating_sub(self.bootstrap_buffer.bytes()));
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        out.push(u8::from(self.load_progress.is_some()));
        if let Some(load_progress) = &self.load_progress {
            put_int(out, i64::from(load_progress.partition_count));
            put_len(out, load_progress.loaded_partitions.len());
            load_progress.loaded_partitions.iter().for_each(|&partition| put_int(out, i64::from(partition)));
        }
        self.bootstrap_buffer.encode(out)?;
        self.keys.encode(out)
    }

    pub(super) fn decode(&mut self, join: &Join, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        let partition =
            |reader: &mut Reader<'_>| i32::try_from(reader.int()?).map_err(|_| CorruptState("invalid partition index"));
        self.load_progress = None;
        if reader.byte()? != 0 {
            let mut load_progress =
                LoadProgress { partition_count: partition(reader)?, loaded_partitions: BTreeSet::new() };
            for _ in 0..reader.len()? {
                load_progress.loaded_partitions.insert(partition(reader)?);
            }
            self.load_progress = Some(load_progress);
        }
        self.bootstrap_buffer.decode(reader)?;
        self.keys.decode(join, reader, |_, key_state| self.waiting_count += key_state.waiting.len())
    }
}

impl KeyState for JoinKeyState {
    type Plan = Join;

    fn new(_: &Join) -> JoinKeyState {
        JoinKeyState { table_versions: Versions::default(), waiting: WaitingRows::default() }
    }

    fn is_empty(&self) -> bool {
        self.table_versions.is_empty() && self.waiting.is_empty()
    }

    fn due_watermark(&self, join: &Join) -> Option<i64> {
        // Due once the watermark is strictly past the deadline.
        let wait_deadline =
            |earliest_time: i64| Some(earliest_time.saturating_add(join.watermark_delay_ms()?).saturating_add(1));
        let version_expiry = |version_end: i64| Some(version_end.saturating_add(join.version_retention_ms?));
        let due_times = [
            self.waiting.earliest_time().and_then(wait_deadline),
            self.table_versions.first_version_end().and_then(version_expiry),
        ];
        due_times.into_iter().flatten().min()
    }

    fn bytes(&self) -> usize {
        self.table_versions.bytes() + self.waiting.bytes()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.table_versions.encode(out);
        self.waiting.encode(out);
    }

    fn decode(join: &Join, reader: &mut Reader<'_>) -> Result<JoinKeyState, CorruptState> {
        let table_versions = Versions::decode(join.table_projection.len(), reader)?;
        let waiting = WaitingRows::decode(reader, |stream_row| {
            check_arity(join.stream_projection.len(), &stream_row.projected_values)
        })?;
        Ok(JoinKeyState { table_versions, waiting })
    }
}

/// Checks that there are as many values as the plan expects.
fn check_arity(expected_count: usize, values: &[Value]) -> Result<(), CorruptState> {
    if values.len() == expected_count { Ok(()) } else { Err(CorruptState("a row does not match the plan")) }
}

/// Whether a key contains null, which never equals a key of the table.
fn has_null(key: &[u8]) -> bool {
    let mut reader = Reader::new(key);
    while !reader.is_empty() {
        match reader.value() {
            Ok(Value::Null) | Err(_) => return true,
            Ok(_) => {}
        }
    }
    false
}
