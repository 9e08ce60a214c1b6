//! The rows of one input of a join in the store, grouped by the join key, and their expiry. A side
//! maintains the input's count of kept rows.

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_uint};
use leat_rows::{ArrivalOrder, Meta, RowPosition};
use leat_state::{Group, Store};

use super::{ROW_TABLES, TIMER_TABLES};
use crate::operator::{Context, Progress, Setup, Step, StepResult, Table};
use crate::operators::paging::{Budget, TimerLoop};
use crate::operators::sort_key::put_sequence;
use crate::stage::StageError;
use crate::timers::{sortable, split_time};

/// What identifies a row among those of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Addressing {
    /// A counter, so that adding a row reads nothing.
    Sequence,
    /// The row's event time, then a counter.
    Time,
    /// The row itself, so that a retraction finds it. Equal rows share an entry.
    Content,
    /// Nothing: a key has one row.
    Key,
}

/// What is stored with a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    /// Its weight is positive.
    pub(super) meta: Meta,
    /// How many entries of the other side match. It stops at 1 if they cannot be retracted.
    pub(super) matches: u64,
    /// The part of the weight that has matched an expired row, and so stays matched.
    pub(super) settled_weight: i64,
}

impl Header {
    pub(super) fn new(meta: Meta) -> Header {
        Header { meta, matches: 0, settled_weight: 0 }
    }

    /// Replaces `out` with the header and a row.
    pub(super) fn encode(&self, row: &[u8], out: &mut Vec<u8>) {
        out.clear();
        put_int(out, self.meta.weight);
        put_int(out, self.meta.time);
        put_int(out, self.meta.arrival.max_event_time.wrapping_sub(self.meta.time));
        self.meta.arrival.position.encode(out);
        put_uint(out, self.matches);
        put_int(out, self.settled_weight);
        out.extend_from_slice(row);
    }

    #[inline]
    pub(super) fn decode(value: &[u8]) -> Result<(Header, &[u8]), CorruptState> {
        let mut reader = Reader::new(value);
        let (weight, time) = (reader.int()?, reader.int()?);
        let max_event_time = reader.int()?.wrapping_add(time);
        let arrival = ArrivalOrder { max_event_time, position: RowPosition::decode(&mut reader)? };
        let meta = Meta::with_arrival(weight, time, arrival);
        let header = Header { meta, matches: reader.uint()?, settled_weight: reader.int()? };
        Ok((header, reader.take(reader.remaining())?))
    }
}

/// A stored row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: &'a [u8],
    /// See [`Addressing`].
    pub(super) id: &'a [u8],
    pub(super) header: Header,
    pub(super) row: &'a [u8],
}

#[derive(Debug)]
pub(super) struct Side {
    port: usize,
    table: Table,
    addressing: Addressing,
    /// How far a watermark must pass the time of a row before it expires; `None` keeps it.
    pub(super) retention_ms: Option<i64>,
    /// A timer has the weight of its row, so the row need not be decoded to be counted.
    expiry: TimerLoop,
    pub(super) sequence: u64,
    id: Vec<u8>,
    timer_id: Vec<u8>,
    value: Vec<u8>,
}

impl Side {
    pub(super) fn new(setup: &Setup, port: usize, addressing: Addressing, retention_ms: Option<i64>) -> Side {
        Side {
            port,
            table: setup.table(ROW_TABLES[port]),
            addressing,
            retention_ms,
            expiry: TimerLoop::new(setup.table(TIMER_TABLES[port])),
            sequence: 0,
            id: Vec::new(),
            timer_id: Vec::new(),
            value: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn group<'a>(&self, key: &'a [u8]) -> Group<'a> {
        self.table.group(key)
    }

    #[inline]
    pub(super) fn decode<'a>(&self, key: &'a [u8], id: &'a [u8], value: &'a [u8]) -> Result<Entry<'a>, CorruptState> {
        let (header, row) = Header::decode(value)?;
        Ok(Entry { key, id, header, row: if self.addressing == Addressing::Content { id } else { row } })
    }

    /// The id of the entry that a row would share or replace.
    fn equal_id<'a>(&self, row: &'a [u8]) -> Option<&'a [u8]> {
        match self.addressing {
            Addressing::Sequence | Addressing::Time => None,
            Addressing::Content => Some(row),
            Addressing::Key => Some(&[]),
        }
    }

    /// The header of the entry that a row would share or replace.
    #[inline]
    pub(super) fn find(&mut self, state: &mut Store, key: &[u8], row: &[u8]) -> Result<Option<Header>, StageError> {
        let Some(id) = self.equal_id(row) else { return Ok(None) };
        let is_found = state.get(self.table.group(key), id, &mut self.value)?;
        Ok(if is_found { Some(Header::decode(&self.value)?.0) } else { None })
    }

    /// The row of the entry that [`Side::find`] has just found.
    pub(super) fn found_row(&self) -> Result<&[u8], CorruptState> {
        Ok(Header::decode(&self.value)?.1)
    }

    /// Stores a row that has no entry. Only [`Addressing::Time`] uses `time`.
    pub(super) fn insert(
        &mut self,
        cx: &mut Context<'_>,
        key: &[u8],
        time: i64,
        header: Header,
        row: &[u8],
    ) -> Result<(), StageError> {
        let mut id = std::mem::take(&mut self.id);
        id.clear();
        if self.addressing == Addressing::Time {
            id.extend_from_slice(&sortable(time));
        }
        if matches!(self.addressing, Addressing::Sequence | Addressing::Time) {
            put_sequence(&mut id, self.sequence);
            self.sequence += 1;
        }
        let entry = Entry { key, id: self.equal_id(row).unwrap_or(&id), header, row };
        self.write(cx.state, &entry)?;
        self.set_timer(cx.state, &entry)?;
        cx.counts.kept[self.port] += header.meta.weight.unsigned_abs();
        self.id = id;
        Ok(())
    }

    /// Replaces the entry for which [`Side::find`] has returned `old`. A weight of 0 removes it.
    pub(super) fn replace_equal(
        &mut self,
        cx: &mut Context<'_>,
        key: &[u8],
        row: &[u8],
        old: Header,
        new: Header,
    ) -> Result<(), StageError> {
        self.replace(cx, &Entry { key, id: self.equal_id(row).unwrap_or_default(), header: old, row }, new)
    }

    fn replace(&mut self, cx: &mut Context<'_>, old: &Entry<'_>, header: Header) -> Result<(), StageError> {
        self.cancel_timer(cx.state, old)?;
        cx.counts.kept[self.port] -= old.header.meta.weight.unsigned_abs();
        cx.counts.kept[self.port] += header.meta.weight.unsigned_abs();
        if header.meta.weight == 0 {
            return Ok(cx.state.delete(self.table.group(old.key), old.id)?);
        }
        let entry = Entry { header, ..*old };
        self.write(cx.state, &entry)?;
        self.set_timer(cx.state, &entry)
    }

    /// Removes an entry that is no longer needed.
    pub(super) fn free(&mut self, cx: &mut Context<'_>, entry: &Entry<'_>) -> Result<(), StageError> {
        cx.counts.freed[self.port] += entry.header.meta.weight.unsigned_abs();
        self.replace(cx, entry, Header::new(Meta { weight: 0, ..entry.header.meta }))
    }

    pub(super) fn set_matches(&mut self, state: &mut Store, entry: &Entry<'_>, matches: u64) -> Result<(), StageError> {
        self.write(state, &Entry { header: Header { matches, ..entry.header }, ..*entry })
    }

    fn write(&mut self, state: &mut Store, entry: &Entry<'_>) -> Result<(), StageError> {
        entry.header.encode(if self.addressing == Addressing::Content { &[] } else { entry.row }, &mut self.value);
        Ok(state.put(self.table.group(entry.key), entry.id, &self.value)?)
    }

    /// Sets the id of an entry's timer, and returns its time; `None` if rows do not expire.
    fn timer(&mut self, entry: &Entry<'_>) -> Result<Option<i64>, CorruptState> {
        if self.retention_ms.is_none() {
            return Ok(None);
        }
        self.timer_id.clear();
        put_bytes(&mut self.timer_id, entry.id);
        self.timer_id.extend_from_slice(entry.key);
        Ok(Some(if self.addressing == Addressing::Time { split_time(entry.id)?.0 } else { entry.header.meta.time }))
    }

    fn set_timer(&mut self, state: &mut Store, entry: &Entry<'_>) -> Result<(), StageError> {
        let Some(time) = self.timer(entry)? else { return Ok(()) };
        self.value.clear();
        put_uint(&mut self.value, entry.header.meta.weight.unsigned_abs());
        self.expiry.timers.set(state, time, &self.timer_id, &self.value)
    }

    fn cancel_timer(&mut self, state: &mut Store, entry: &Entry<'_>) -> Result<(), StageError> {
        let Some(time) = self.timer(entry)? else { return Ok(()) };
        self.expiry.timers.cancel(state, time, &self.timer_id)
    }

    /// Whether a row with this time would expire at once.
    pub(super) fn is_expired(&self, time: i64, progress: Progress) -> bool {
        let horizon = self.retention_ms.map(|retention_ms| progress.delayed(retention_ms).watermark);
        horizon.is_some_and(|horizon| time < horizon || horizon == i64::MAX)
    }

    /// Frees the expired rows.
    pub(super) fn free_expired(&mut self, progress: Progress, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        let port = self.port;
        self.expire(progress, cx, budget, |_, weight, _, _, cx, _| {
            cx.counts.freed[port] += weight;
            Ok(())
        })
    }

    /// Removes the expired rows in the order of their times, and passes each to `on_row`, which
    /// counts it.
    pub(super) fn take_expired(
        &mut self,
        progress: Progress,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        mut on_row: impl FnMut(i64, Header, &[u8], &mut Context<'_>) -> Result<(), StageError>,
    ) -> StepResult {
        let mut value = std::mem::take(&mut self.value);
        let step = self.expire(progress, cx, budget, |time, _, group, id, cx, budget| {
            if !cx.state.get(group, id, &mut value)? {
                return Err(CorruptState("a timer of a join has no row").into());
            }
            budget.spend(value.len());
            let (header, row) = Header::decode(&value)?;
            on_row(time, header, row, cx)
        });
        self.value = value;
        step
    }

    /// Calls `on_entry` with the time, weight and address of each expired row, and then deletes it.
    fn expire(
        &mut self,
        progress: Progress,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        mut on_entry: impl FnMut(i64, u64, Group<'_>, &[u8], &mut Context<'_>, &mut Budget) -> Result<(), StageError>,
    ) -> StepResult {
        let Some(retention_ms) = self.retention_ms else { return Ok(Step::Done) };
        while !budget.is_exhausted(cx) {
            let Some(timer) = self.expiry.pop(cx.state, progress.delayed(retention_ms).watermark)? else {
                return Ok(Step::Done);
            };
            let (weight, (id, key)) = (Reader::new(timer.payload).uint()?, split_timer_id(timer.id)?);
            let group = self.table.group(key);
            on_entry(timer.time, weight, group, id, cx, budget)?;
            cx.state.delete(group, id)?;
            cx.counts.kept[self.port] -= weight;
            budget.spend(timer.id.len());
            if let Some(ids) = self.expiry.upcoming() {
                cx.state.prefetch(ids.map_while(|id| Some(self.table.group(split_timer_id(id).ok()?.1).id())));
            }
        }
        Ok(Step::Yield)
    }
}

/// The id and the key of the entry that a timer belongs to.
pub(super) fn split_timer_id(timer_id: &[u8]) -> Result<(&[u8], &[u8]), CorruptState> {
    let mut reader = Reader::new(timer_id);
    Ok((reader.bytes()?, reader.take(reader.remaining())?))
}
