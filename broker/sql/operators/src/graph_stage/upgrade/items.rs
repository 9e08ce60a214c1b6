//! Reads the items of a linear stage's state. Rows get the columns that the planner exchanges:
//!
//! ```text
//!   table of an aggregate   group key, arguments, record key, is deleted
//!   OVER                    key, projection, time, arguments
//!   stream of a join        key, projection, time, arguments: the record's key and value, or none
//!   table of a join         key, projection, time, is deleted
//!   argument                whether the row passes the call's filter, value
//! ```

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{NodeKind, Over};
use leat_plan::window::{GLOBAL_WINDOW, Span};
use leat_plan::{AggregateCall, FrameBound};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_tagged_int, tag};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, Meta, RowPosition};

use super::sections::{Section, read_span};
use crate::operators::{LinearGroup, LinearHistory};

/// A part of the state of one key.
#[derive(Debug)]
pub(super) enum Item {
    Group(LinearGroup),
    /// The first and the last event time of a source stage's session.
    OpenSession(Span),
    /// The group has changed at this time, and the output does not show that yet.
    Change(i64),
    Emitted(Span),
    Retained(Span),
    /// A row of the first input.
    Row(Vec<u8>, Meta),
    /// The projection of a joined table's row from a time on; `None` for a deletion.
    Version(i64, Option<Vec<u8>>),
    History(LinearHistory),
}

/// Reads the next key of a list, and appends its items.
pub(super) fn read_key<'a>(
    section: Section,
    operator: &NodeKind,
    reader: &mut Reader<'a>,
    items: &mut Vec<Item>,
) -> Result<&'a [u8], CorruptState> {
    let calls = if let NodeKind::Aggregate(plan) = operator { &plan.calls[..] } else { &[] };
    if section == Section::Emitted {
        items.push(Item::Emitted(read_span(reader)?));
    }
    let key = reader.bytes()?;
    match section {
        Section::Emitted => {}
        Section::Retained(window) => items.push(Item::Retained(window)),
        Section::UnsentChanges => items.push(Item::Change(read_accumulators(calls, reader)?.time)),
        Section::UnsentSlice(span, first_window_end) => {
            items.push(Item::Group(LinearGroup { span, first_window_end, ..read_accumulators(calls, reader)? }));
        }
        Section::Slice(span) => {
            for _ in 0..reader.len()? {
                let first_window_end = reader.effective_from()?;
                items.push(Item::Group(LinearGroup { span, first_window_end, ..read_accumulators(calls, reader)? }));
            }
        }
        Section::Backlog => items.push(read_row(key, reader)?),
        Section::Sessions | Section::UnsentSessions | Section::TableRows | Section::Over | Section::Join => {
            let state = &mut Reader::new(reader.bytes()?);
            match (section, operator) {
                (Section::TableRows, _) => items.push(read_table_row(key, state)?),
                (_, NodeKind::Over(plan)) => {
                    read_rows(key, state, items)?;
                    items.extend((state.byte()? != 0).then(|| read_history(plan, state)).transpose()?);
                }
                (_, NodeKind::Join(_)) => {
                    for _ in 0..state.len()? {
                        let (time, is_present, mut row) = (state.effective_from()?, state.byte()? != 0, Vec::new());
                        copy_values(state, &mut row)?;
                        items.push(Item::Version(time, is_present.then_some(row)));
                    }
                    read_rows(key, state, items)?;
                }
                _ => read_sessions(section == Section::UnsentSessions, calls, state, items)?,
            }
            state.expect_end()?;
        }
    }
    Ok(key)
}

/// Reads a group, without its windows.
pub(super) fn read_accumulators(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<LinearGroup, CorruptState> {
    let (rows, time) = (reader.uint()?, reader.int()?);
    let accumulators = calls.iter().map(|call| Accumulator::decode(call, reader)).collect::<Result<_, _>>()?;
    Ok(LinearGroup { span: GLOBAL_WINDOW, first_window_end: MIN_TIMESTAMP, rows, time, accumulators })
}

fn read_sessions(
    is_source: bool,
    calls: &[AggregateCall],
    reader: &mut Reader<'_>,
    items: &mut Vec<Item>,
) -> Result<(), CorruptState> {
    for _ in 0..reader.len()? {
        // In a merge stage, the flag says that the session was emitted, which its watermark implies.
        let (mut span, has_unsent_rows) = (read_span(reader)?, reader.byte()? != 0);
        if is_source {
            items.push(Item::OpenSession(span));
            if !has_unsent_rows {
                continue;
            }
            span = read_span(reader)?;
        }
        items.push(Item::Group(LinearGroup { span, ..read_accumulators(calls, reader)? }));
    }
    Ok(())
}

fn read_table_row(record_key: &[u8], reader: &mut Reader<'_>) -> Result<Item, CorruptState> {
    let (mut row, arrival) = (reader.bytes()?.to_vec(), ArrivalOrder::decode(reader)?);
    copy_arguments(reader, &mut row)?;
    row.extend(bytes_field(record_key));
    row.push(tag::FALSE);
    Ok(Item::Row(row, Meta::with_arrival(1, arrival.max_event_time, arrival)))
}

pub(super) fn bytes_field(bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![tag::BYTES];
    put_bytes(&mut field, bytes);
    field
}

fn read_rows(key: &[u8], reader: &mut Reader<'_>, items: &mut Vec<Item>) -> Result<(), CorruptState> {
    (0..reader.len()?).try_for_each(|_| read_row(key, reader).map(|row| items.push(row)))
}

fn read_row(key: &[u8], reader: &mut Reader<'_>) -> Result<Item, CorruptState> {
    let (time, position, mut row) = (reader.int()?, RowPosition::decode(reader)?, key.to_vec());
    copy_values(reader, &mut row)?;
    put_tagged_int(&mut row, time);
    copy_arguments(reader, &mut row)?;
    Ok(Item::Row(row, Meta::with_arrival(1, time, ArrivalOrder { max_event_time: time, position })))
}

fn copy_values(reader: &mut Reader<'_>, row: &mut Vec<u8>) -> Result<(), CorruptState> {
    (0..reader.len()?).try_for_each(|_| reader.skip_value().map(|field| row.extend_from_slice(field)))
}

fn copy_arguments(reader: &mut Reader<'_>, row: &mut Vec<u8>) -> Result<(), CorruptState> {
    for _ in 0..reader.len()? {
        let argument = read_argument(reader)?;
        row.push(if argument.is_some() { tag::TRUE } else { tag::FALSE });
        row.extend_from_slice(argument.unwrap_or(&[tag::NULL]));
    }
    Ok(())
}

/// `None` if the call's filter excludes the row. The argument of `COUNT(*)` is true.
fn read_argument<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, CorruptState> {
    match reader.byte()? {
        0 => Ok(None),
        1 => Ok(Some(&[tag::TRUE])),
        _ => reader.skip_value().map(Some),
    }
}

fn read_history(plan: &Over, reader: &mut Reader<'_>) -> Result<Item, CorruptState> {
    let (first, newest_time) = (reader.int()?.cast_unsigned(), reader.int()?);
    let (mut rows, mut starts, mut accumulators) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..reader.len()? {
        let (time, mut arguments) = (reader.int()?, Vec::new());
        for call in plan.frames.iter().flat_map(|frame| &frame.calls) {
            put_bytes(&mut arguments, read_argument(reader)?.filter(|field| !call.ignores(field)).unwrap_or_default());
        }
        for _ in &plan.lags {
            put_bytes(&mut arguments, read_argument(reader)?.unwrap_or_default());
        }
        rows.push((time, arguments));
    }
    for frame in &plan.frames {
        let mut start = 0;
        if let FrameBound::Rows(None) | FrameBound::Range(None) = frame.bound {
            accumulators.extend(read_accumulators(&frame.calls, reader)?.accumulators);
        } else {
            start = reader.int()?.cast_unsigned();
            accumulators.extend(frame.calls.iter().map(Accumulator::new));
        }
        starts.resize(accumulators.len(), start);
    }
    Ok(Item::History(LinearHistory { first, rows, newest_time, starts, accumulators }))
}
