//! Turns rows into records of the output topic.

mod changes;
mod columns_header;
mod deletions;
mod envelope;
mod net_changes;

use bytes::Bytes;
use leat_formats::encoder::UnwritableResult;
use leat_formats::row_encoder::{EncodeError, RowEncoder};
use leat_plan::graph::{Sink, SinkKey};
use leat_plan::{Placement, PlanError};
use leat_protocol::Str;
use leat_protocol::records::Header;
use leat_rows::codec::{CorruptState, Reader, tag};
use leat_rows::{Batch, Meta, Row};
use leat_state::Store;

use self::changes::{ChangeBuffer, NetRows};
use self::columns_header::ColumnsHeader;
use self::deletions::Deletions;
use self::envelope::EnvelopeBuilder;
use self::net_changes::NetChanges;
use super::Built;
use super::failures::Placeholder;
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult};
use crate::partition;
use crate::side_outputs::Cause;
use crate::stage::{Emission, FINAL_HEADER, IF_WRITTEN_HEADER, StageError, Target, batch_bytes, header};

/// A call yields once it has emitted about this much.
const CALL_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
struct SinkOperator {
    records: RecordBuilder,
    /// `None` if the input is append-only, or each change is written in an envelope.
    changes: Option<ChangeBuffer>,
    overflow: Overflow,
    writes_every_update: bool,
    /// See [`leat_plan::graph::Limits::writes_only_changes`].
    writes_only_changes: bool,
    /// The next input row, and how many of its copies are emitted.
    next_row: usize,
    emitted_copies: i64,
}

/// What waits in the store once the change buffer is full.
#[derive(Debug)]
enum Overflow {
    /// Updates are written at once. Running pipelines of earlier releases must repeat that in a replay.
    Deletions(Deletions),
    /// Nothing is written before the cut ends.
    Cut(NetChanges),
}

#[derive(Debug)]
struct RecordBuilder {
    key: KeyEncoder,
    value: RowEncoder,
    envelope: Option<EnvelopeBuilder>,
    deleted: Option<usize>,
    headers: Option<usize>,
    columns_header: Option<ColumnsHeader>,
    is_final: Option<usize>,
    timestamp: Option<usize>,
    /// A tombstone has no value, so it takes its timestamp only from a key column.
    is_timestamp_in_key: bool,
    partitions: i32,
    /// Where records without a key go.
    own_partition: i32,
    /// Records with a key go there too, because the exchange has placed their groups.
    is_placed: bool,
    /// The output is a table, in which a row that cannot be written deletes the previous one.
    deletes_unwritable: bool,
    placeholder: Option<Placeholder>,
    bytes_max: usize,
}

#[derive(Debug)]
enum KeyEncoder {
    None,
    Raw(usize),
    Fields {
        encoder: Box<RowEncoder>,
        unless_null: Option<usize>,
        /// Encodes a windowed key without its window, which decides the partition.
        without_window: Option<Box<RowEncoder>>,
    },
}

pub(super) fn build(sink: &Sink, setup: &Setup) -> Built {
    let ([input], &[is_changing]) = (setup.inputs.as_slice(), setup.is_changing.as_slice()) else {
        return Err(PlanError::Invalid("a sink has exactly one input"));
    };
    let envelope = sink.output.schemas.envelope.map(|_| EnvelopeBuilder::new(&sink.value, input)).transpose()?;
    let is_changing = is_changing && envelope.is_none();
    let key_encoder = |fields| RowEncoder::for_key(&sink.output, fields, input, &setup.schemas).map(Box::new);
    let key = match &sink.key {
        SinkKey::None if is_changing => return Err(PlanError::Invalid("a sink without a key cannot retract rows")),
        SinkKey::None => KeyEncoder::None,
        SinkKey::Raw(column) => KeyEncoder::Raw(*column),
        SinkKey::Fields { fields, unless_null, is_windowed } => KeyEncoder::Fields {
            encoder: Box::new(key_encoder(fields)?.reporting_to(&setup.warnings)),
            unless_null: *unless_null,
            without_window: is_windowed.then(|| key_encoder(&fields[..fields.len().saturating_sub(2)])).transpose()?,
        },
    };
    let key_columns = sink.key.columns();
    let records = RecordBuilder {
        key,
        value: match &envelope {
            None => {
                RowEncoder::for_value(&sink.output, &sink.value, input, &setup.schemas)?.reporting_to(&setup.warnings)
            }
            Some(it) => RowEncoder::for_value(&sink.output, &it.sink_fields(), &it.fields, &setup.schemas)?,
        },
        envelope,
        deleted: sink.deleted,
        headers: sink.headers,
        columns_header: sink.column_types.clone().map(ColumnsHeader::new),
        is_final: sink.is_final,
        timestamp: sink.timestamp,
        is_timestamp_in_key: sink.timestamp.is_some_and(|column| key_columns.contains(&column)),
        partitions: setup.output_partitions,
        bytes_max: setup.limits.record_bytes.unwrap_or(usize::MAX),
        own_partition: setup.partition % setup.output_partitions.max(1),
        is_placed: setup.is_lowered && sink.output.placement != Placement::RecordKey,
        deletes_unwritable: setup.reconciles_tables
            && !setup.limits.keeps_previous_rows
            && (is_changing || !setup.deletion_columns.is_empty()),
        placeholder: setup.failures.placeholder.clone(),
    };
    let overflow = match setup.has_cuts {
        true => Overflow::Cut(NetChanges::new(setup.table(0), input.len(), key_columns.clone())),
        false => Overflow::Deletions(Deletions::new(setup.table(0), input.len(), key_columns.clone())),
    };
    let changes = is_changing.then(|| ChangeBuffer::new(input.len(), key_columns, sink.is_final, setup.is_lowered));
    Ok(Box::new(SinkOperator {
        records,
        changes,
        overflow,
        writes_every_update: setup.writes_every_update,
        writes_only_changes: setup.limits.writes_only_changes && !setup.writes_every_update,
        next_row: 0,
        emitted_copies: 0,
    }))
}

impl Operator for SinkOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let mut emitted_bytes = 0;
        while let Some((row, meta)) = rows.get(self.next_row) {
            if self.records.rejects(row, meta) {
                cx.counts.rejected += meta.weight.unsigned_abs();
                cx.side.push(port, row, meta, Cause::rejected("the time of the result is null or before 1970"));
            } else if let Some(changes) = &mut self.changes {
                changes.push(row, meta)?;
                if changes.is_full() {
                    self.emit_changes(false, cx)?;
                }
            } else if meta.weight < 0 && self.records.envelope.is_none() {
                return Err(CorruptState("an append-only result has a retraction").into());
            } else {
                while self.emitted_copies < meta.weight.saturating_abs() {
                    if emitted_bytes >= CALL_BYTES_MAX {
                        return Ok(Step::Yield);
                    }
                    self.records.emit_upsert(row, meta, cx)?;
                    emitted_bytes += size_of::<Emission>() + row.bytes().len();
                    self.emitted_copies += 1;
                }
            }
            (self.next_row, self.emitted_copies) = (self.next_row + 1, 0);
        }
        self.next_row = 0;
        Ok(Step::Done)
    }

    fn on_flush(&mut self, flush: Flush, cx: &mut Context<'_>) -> StepResult {
        let is_written = matches!(self.overflow, Overflow::Deletions(_)) || flush == Flush::Cut;
        if is_written {
            self.emit_changes(true, cx)?;
        }
        self.records.columns_header.iter_mut().for_each(ColumnsHeader::reset);
        if !is_written {
            return Ok(Step::Done);
        }
        let stored = match &mut self.overflow {
            Overflow::Deletions(deletions) => deletions.take(cx.state)?,
            Overflow::Cut(changes) => changes.take(cx.state)?,
        };
        stored.iter().try_for_each(|(row, meta)| self.records.emit_change(row, meta, cx))?;
        Ok(if stored.is_empty() { Step::Done } else { Step::Yield })
    }

    /// Only the changes of partial cuts remain after a flush.
    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        if let (Some(changes), Overflow::Cut(stored)) = (&self.changes, &self.overflow)
            && (changes.bytes() > 0 || stored.is_used())
        {
            out.push(stored.is_used().into());
            changes.save(out);
        }
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        if let (Some(changes), Overflow::Cut(stored)) = (&mut self.changes, &mut self.overflow)
            && !reader.is_empty()
        {
            stored.set_used(reader.byte()? != 0);
            changes.restore(reader)?;
        }
        Ok(())
    }

    fn memory_bytes(&self) -> usize {
        self.changes.as_ref().map_or(0, ChangeBuffer::bytes)
    }
}

impl SinkOperator {
    /// Empties the buffer. Before the flush, a deleted key may still get a new row.
    fn emit_changes(&mut self, is_flush: bool, cx: &mut Context<'_>) -> Result<(), StageError> {
        let Some(changes) = &mut self.changes else { return Ok(()) };
        let mut net = NetRows::new();
        for outcome in changes.outcomes() {
            if self.writes_only_changes && matches!(self.overflow, Overflow::Deletions(_)) {
                changes.net_rows(&outcome, &mut net);
                if net.is_empty() {
                    continue;
                }
            }
            match &mut self.overflow {
                Overflow::Deletions(deletions) if outcome.is_deleted && !is_flush => {
                    deletions.add(cx.state, outcome.row, outcome.time)?;
                    continue;
                }
                Overflow::Deletions(deletions) => deletions.cancel(cx.state, outcome.row)?,
                Overflow::Cut(stored) => {
                    changes.net_rows(&outcome, &mut net);
                    if net.is_empty() && (outcome.is_deleted || !self.writes_every_update) {
                        continue;
                    }
                    if !changes.is_kept_outcome(&outcome) && (!is_flush || stored.is_used()) {
                        stored.add(cx.state, outcome.row, outcome.time, &net)?;
                        continue;
                    }
                    if stored.is_used() {
                        stored.remove(cx.state, outcome.row)?;
                    }
                }
            }
            let meta = Meta::new(if outcome.is_deleted { -1 } else { 1 }, outcome.time);
            self.records.emit_change(outcome.row, &meta, cx)?;
        }
        changes.clear();
        Ok(())
    }
}

/// Emits the record of a row, or rejects the row if the output's schema cannot hold it.
#[inline(always)]
fn emit(
    record: Result<Emission, EncodeError>,
    row: Row<'_>,
    meta: &Meta,
    cx: &mut Context<'_>,
) -> Result<(), CorruptState> {
    match record {
        Ok(record) => {
            cx.counts.largest_record_bytes = cx.counts.largest_record_bytes.max(batch_bytes(&record) as u64);
            cx.emissions.push(record);
        }
        Err(EncodeError::Corrupt(error)) => return Err(error),
        Err(EncodeError::Unwritable(UnwritableResult(reason))) => {
            cx.counts.rejected += u64::from(meta.weight > 0);
            cx.side.push(0, row, meta, Cause::rejected(reason));
        }
    }
    Ok(())
}

impl RecordBuilder {
    fn is_deleted(&self, row: Row<'_>) -> bool {
        self.deleted.is_some_and(|column| row.is_true(column))
    }

    /// The time in the timestamp column, if it is valid.
    fn own_timestamp(&self, row: Row<'_>) -> Option<i64> {
        row.int(self.timestamp?).filter(|time| *time >= 0)
    }

    /// A row with an invalid timestamp is rejected if it has a source record. Otherwise it gets the
    /// time of its change, because there is nothing to put into the rejected-records topic.
    #[inline]
    fn rejects(&self, row: Row<'_>, meta: &Meta) -> bool {
        let needs_timestamp = self.timestamp.is_some() && meta.record.is_some() && meta.weight > 0;
        needs_timestamp && !self.is_deleted(row) && self.own_timestamp(row).is_none() && !self.is_placeholder(row)
    }

    fn is_placeholder(&self, row: Row<'_>) -> bool {
        self.placeholder.as_ref().is_some_and(|it| it.matches(row))
    }

    #[inline]
    fn emit_change(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> Result<(), CorruptState> {
        if self.is_placeholder(row) {
            // Only the connector knows whether the key had a row before it failed.
            let tombstone = self.retraction(row, meta.time).ok().filter(|_| meta.weight < 0);
            cx.emissions.extend(tombstone.map(|it| Emission { headers: vec![header(IF_WRITTEN_HEADER, 1)], ..it }));
            Ok(())
        } else if meta.weight < 0 {
            emit(self.retraction(row, meta.time), row, meta, cx)
        } else {
            self.emit_upsert(row, meta, cx)
        }
    }

    #[inline]
    fn emit_upsert(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> Result<(), CorruptState> {
        let record = self.upsert(row, meta);
        if record.is_err() && self.deletes_unwritable {
            // A key that cannot be written has no previous row.
            cx.emissions.extend(self.retraction(row, meta.time).ok());
        }
        emit(record, row, meta, cx)
    }

    /// The record of an added row, or of any change in an envelope.
    #[inline(always)]
    fn upsert(&mut self, row: Row<'_>, meta: &Meta) -> Result<Emission, EncodeError> {
        let mut record = match self.is_deleted(row) {
            true => self.with_key(row, meta.time)?,
            false => {
                let value = self.envelope.as_mut().map_or(Ok(row), |envelope| envelope.wrap(row, meta.weight < 0))?;
                Emission {
                    value: self.value.encode(value)?.map(<[u8]>::to_vec),
                    ..self.with_key(row, self.own_timestamp(row).unwrap_or(meta.time))?
                }
            }
        };
        if let Some(column) = self.headers {
            record.headers = headers(row.field(column))?;
        }
        if self.is_final.is_some_and(|column| row.is_true(column)) {
            record.headers.push(header(FINAL_HEADER, 1));
        }
        if let Some(header) = &mut self.columns_header {
            header.add_if_due(&mut record, self.bytes_max);
        }
        if batch_bytes(&record) > self.bytes_max {
            return Err(EncodeError::Unwritable(UnwritableResult(format!(
                "the result takes {} bytes uncompressed, and the output had max.message.bytes={} when the pipeline \
                 was created: raise that, and replace the pipeline",
                batch_bytes(&record),
                self.bytes_max
            ))));
        }
        Ok(record)
    }

    /// The tombstone of a retracted row.
    fn retraction(&mut self, row: Row<'_>, time: i64) -> Result<Emission, EncodeError> {
        self.with_key(row, self.own_timestamp(row).filter(|_| self.is_timestamp_in_key).unwrap_or(time))
    }

    /// A record with the row's key, in that key's partition, without a value.
    #[inline(always)]
    fn with_key(&mut self, row: Row<'_>, time: i64) -> Result<Emission, EncodeError> {
        let (key, without_window) = match &mut self.key {
            KeyEncoder::None => (None, None),
            KeyEncoder::Raw(column) => (optional_bytes(&mut Reader::new(row.field(*column)))?, None),
            KeyEncoder::Fields { unless_null: Some(column), .. } if row.is_null(*column) => (None, None),
            KeyEncoder::Fields { encoder, without_window: None, .. } => (encoder.encode(row)?, None),
            KeyEncoder::Fields { encoder, without_window: Some(without_window), .. } => {
                (encoder.encode(row)?, Some(without_window.encode(row)?.unwrap_or_default()))
            }
        };
        let partition = without_window
            .or(key)
            .filter(|_| !self.is_placed)
            .map_or(self.own_partition, |key| partition::for_key(key, self.partitions));
        let (target, key) = (Target::Output(partition), key.map(<[u8]>::to_vec));
        Ok(Emission { target, timestamp: time.max(0), key, value: None, headers: Vec::new() })
    }
}

/// Reads a string or bytes, or null.
fn optional_bytes<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, CorruptState> {
    match reader.byte()? {
        tag::NULL => Ok(None),
        tag::STRING | tag::BYTES => reader.bytes().map(Some),
        _ => Err(CorruptState("a key or header is not of type BYTES")),
    }
}

/// Reads an array of structs of a name and bytes; null has no headers.
fn headers(field: &[u8]) -> Result<Vec<Header>, CorruptState> {
    let [tag::ARRAY, rest @ ..] = field else { return Ok(Vec::new()) };
    let (mut reader, mut headers) = (Reader::new(rest), Vec::new());
    for _ in 0..reader.len()? {
        if reader.take(3)? != [tag::STRUCT, 2, tag::STRING] {
            return Err(CorruptState("a header is not a name and a value"));
        }
        let key = Str::from(reader.string()?.to_owned());
        headers.push(Header { key, value: optional_bytes(&mut reader)?.map(Bytes::copy_from_slice) });
    }
    Ok(headers)
}

#[cfg(test)]
mod tests;
