//! The values of a group's sets, one entry each in the store.
//!
//! ```text
//!   kind         key                                     value
//!   Distinct     value                                   int, a bit for each call
//!   Counted      value                                   int rows
//!   ByValue      sort key                                int rows, value
//!   ByArrival    arrival, row checksum, value            int rows
//!     its index  value, row checksum, arrival            int rows
//!   Accumulated  value                                   int rows
//!   Ranked       sort key                                int rows, value
//!     its index  inverted sort key
//!   ByFrequency  value                                   int rows
//!     its index  inverted rows, sort key                 value
//! ```
//! A retraction of a value that the set does not have is ignored: `CREATE OR REPLACE` can change
//! the filters before an aggregate.

mod summary;

use std::collections::BTreeMap;

use leat_plan::aggregate::{Accumulator, AggregateOverflow, DISTINCT_MAX};
use leat_plan::{AggregateCall, Function};
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_rows::{ArrivalOrder, Row};
use leat_state::{Entries, Group, Store};
use leat_values::guard;
use leat_values::value::Value;

use super::calls::SetKind;
use crate::operators::sort_key::{invert, put_arrival, put_field};
use crate::stage::StageError;

const ARRIVAL_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 4;
const PREFIX_BYTES: usize = ARRIVAL_BYTES + CHECKSUM_BYTES;

/// The number of entries that one scan reads.
pub(super) const PAGE_ENTRIES: usize = 256;

const TRUNCATED: CorruptState = CorruptState("an entry of a list is truncated");

/// Appends what precedes a value of a [`SetKind::ByArrival`] set in a partial aggregate. A
/// retraction does not have the arrival of the row that it retracts, so the checksum finds that row
/// among those with the same value.
pub(super) fn put_list_prefix(out: &mut Vec<u8>, row: Row<'_>, arrival: ArrivalOrder) {
    put_arrival(out, arrival);
    out.extend(crc32fast::hash(row.bytes()).to_be_bytes());
}

/// Buffers that all sets share.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    key: Vec<u8>,
    value: Vec<u8>,
    page: Entries,
}

/// One set of one group.
#[derive(Debug)]
pub(super) struct ValueSet<'a> {
    pub(super) kind: SetKind,
    pub(super) entries: Group<'a>,
    pub(super) index: Group<'a>,
    /// What the group stores of the set: the accumulator of an `Accumulated` one, and the cursor of
    /// a `Ranked` one. Otherwise a lower bound of the keys, so that scans do not pass the same
    /// deleted entries again and again.
    pub(super) summary: &'a mut Vec<u8>,
    pub(super) state: &'a mut Store,
    pub(super) scratch: &'a mut Scratch,
}

impl ValueSet<'_> {
    /// Marks a value of a [`SetKind::Distinct`] set as seen by some calls. Returns the bits of
    /// those for which it is new.
    pub(super) fn mark(&mut self, value: &[u8], bits: i64, is_new: bool) -> Result<i64, StageError> {
        let stored = &mut self.scratch.value;
        let old = if !is_new && self.state.get(self.entries, value, stored)? { Reader::new(stored).int()? } else { 0 };
        if bits & !old != 0 {
            stored.clear();
            put_int(stored, old | bits);
            self.state.put(self.entries, value, stored)?;
        }
        Ok(bits & !old)
    }

    /// Adds or retracts rows with a value, in a set of any other kind. Returns by how much the
    /// number of entries has changed.
    pub(super) fn add(&mut self, call: &AggregateCall, value: &[u8], rows: i64) -> Result<i64, StageError> {
        let key = &mut self.scratch.key;
        key.clear();
        match self.kind {
            _ if rows == 0 => Ok(0),
            SetKind::Accumulated(statistic) => self.add_accumulated(statistic, call, value, rows),
            SetKind::Ranked { is_distinct } => self.add_ranked(is_distinct, call, value, rows),
            SetKind::ByFrequency { is_descending } => self.add_by_frequency(is_descending, value, rows),
            SetKind::Distinct | SetKind::Counted => {
                key.extend_from_slice(value);
                self.adjust(self.entries, rows, &[])
            }
            SetKind::ByValue { is_descending } => {
                put_field(key, value)?;
                if is_descending {
                    invert(key);
                }
                self.adjust_ordered(rows, value)
            }
            SetKind::ByArrival { .. } => {
                let (arrival, rest) = value.split_at_checked(ARRIVAL_BYTES).ok_or(TRUNCATED)?;
                let (checksum, value) = rest.split_at_checked(CHECKSUM_BYTES).ok_or(TRUNCATED)?;
                if rows > 0 {
                    self.adjust_list(arrival, checksum, value, rows)
                } else {
                    self.retract_from_list(checksum, value, rows.saturating_neg())
                }
            }
        }
    }

    /// Changes the number of rows of the entry with the key in `scratch`.
    fn adjust(&mut self, group: Group<'_>, rows: i64, suffix: &[u8]) -> Result<i64, StageError> {
        self.adjust_rows(group, rows, suffix).map(|[old, new]| new.signum() - old.signum())
    }

    /// Like [`ValueSet::adjust`], but returns the entry's old and new number of rows.
    fn adjust_rows(&mut self, group: Group<'_>, rows: i64, suffix: &[u8]) -> Result<[i64; 2], StageError> {
        let Scratch { key, value, .. } = self.scratch;
        let old = if self.state.get(group, key, value)? { Reader::new(value).int()? } else { 0 };
        let new = old.saturating_add(rows);
        if new > 0 {
            value.clear();
            put_int(value, new);
            value.extend_from_slice(suffix);
            self.state.put(group, key, value)?;
        } else if old > 0 {
            self.state.delete(group, key)?;
        }
        Ok([old, new.max(0)])
    }

    fn adjust_ordered(&mut self, rows: i64, suffix: &[u8]) -> Result<i64, StageError> {
        if self.scratch.key < *self.summary {
            self.summary.clone_from(&self.scratch.key);
        }
        self.adjust(self.entries, rows, suffix)
    }

    fn set_key(&mut self, parts: &[&[u8]]) {
        self.scratch.key.clear();
        parts.iter().for_each(|part| self.scratch.key.extend_from_slice(part));
    }

    fn adjust_list(&mut self, arrival: &[u8], checksum: &[u8], value: &[u8], rows: i64) -> Result<i64, StageError> {
        self.set_key(&[value, checksum, arrival]);
        self.adjust(self.index, rows, &[])?;
        self.set_key(&[arrival, checksum, value]);
        if self.kind == (SetKind::ByArrival { is_descending: true }) {
            invert(&mut self.scratch.key[..PREFIX_BYTES]);
        }
        self.adjust_ordered(rows, &[])
    }

    /// Removes the earliest rows with this value and checksum, and then any with this value.
    fn retract_from_list(&mut self, checksum: &[u8], value: &[u8], mut rows: i64) -> Result<i64, StageError> {
        let mut change = 0;
        for checksum in [checksum, &[]] {
            while rows > 0 {
                self.set_key(&[value, checksum]);
                let Scratch { key: prefix, page, .. } = self.scratch;
                self.state.scan(self.index, prefix, 1, page)?;
                let Some((key, stored)) = page.get(0).filter(|(key, _)| key.starts_with(prefix)) else { break };
                let removed = Reader::new(stored).int()?.clamp(1, rows);
                let found: [u8; PREFIX_BYTES] = key[value.len()..].try_into().map_err(|_| TRUNCATED)?;
                let (checksum, arrival) = found.split_at(CHECKSUM_BYTES);
                change += self.adjust_list(arrival, checksum, value, -removed)?;
                rows -= removed;
            }
        }
        Ok(change)
    }

    /// The result of a call, whose set has `len` entries.
    pub(super) fn result(&mut self, call: &AggregateCall, len: i64) -> Result<Value, StageError> {
        let entry_count = usize::try_from(len).unwrap_or(0);
        match (self.kind, call.function) {
            (SetKind::Distinct | SetKind::Counted, _) => Ok(Value::Int(len)),
            (SetKind::Accumulated(statistic), _) => Ok(self.accumulator(statistic, call)?.result(call)),
            (_, Function::Percentile(percentile)) => self.percentile(percentile),
            (_, Function::Mode { .. }) => self.mode(),
            (_, Function::Earliest { count, .. } | Function::Latest { count, .. }) => {
                let (limit, mut values) = (count.unwrap_or(1), Vec::new());
                self.visit(limit.min(entry_count), |key, rows, _| {
                    let value = Reader::new(key.get(PREFIX_BYTES..).ok_or(TRUNCATED)?).value()?;
                    let rows = usize::try_from(rows).unwrap_or(0).min(limit - values.len());
                    guard::check_value(rows.saturating_mul(key.len()));
                    values.extend(std::iter::repeat_n(value, rows));
                    Ok(())
                })?;
                if matches!(call.function, Function::Latest { .. }) {
                    values.reverse();
                }
                Ok(match count {
                    _ if values.is_empty() => call.empty_result.clone(),
                    None => values.swap_remove(0),
                    Some(_) => Value::Array(values.into()),
                })
            }
            (_, function) => {
                let limit = match function {
                    Function::Histogram { .. } if entry_count > DISTINCT_MAX => return Err(AggregateOverflow.into()),
                    Function::Histogram { .. } => entry_count,
                    Function::Set { limit, .. }
                    | Function::CollectSet { limit }
                    | Function::SortedList { limit, .. } => limit,
                    Function::TopK { k } | Function::TopKDistinct { k } => k,
                    Function::Attr => 2,
                    _ => 1,
                };
                let mut counts = BTreeMap::new();
                self.visit(limit.min(entry_count), |_, rows, mut stored| {
                    counts.insert(stored.value()?, rows);
                    Ok(())
                })?;
                Ok(Accumulator::ValueCounts(counts).result(call))
            }
        }
    }

    /// Visits the key, the number of rows and the rest of the value of the first entries.
    fn visit(
        &mut self,
        count: usize,
        mut visit: impl FnMut(&[u8], i64, Reader<'_>) -> Result<(), CorruptState>,
    ) -> Result<(), StageError> {
        let Scratch { key: from, page, .. } = self.scratch;
        from.clone_from(self.summary);
        let (mut visited, mut size) = (0, guard::SizeCounter::default());
        while visited < count {
            self.state.scan(self.entries, from, (count - visited).min(PAGE_ENTRIES), page)?;
            let (Some((first, _)), Some((last, _))) = (page.get(0), page.last()) else {
                return Err(CorruptState("a set has lost entries").into());
            };
            if visited == 0 {
                first.clone_into(self.summary);
            }
            last.clone_into(from);
            from.push(0);
            visited += page.len();
            for (key, stored) in page.iter() {
                size.add(key.len() + stored.len());
                let mut stored = Reader::new(stored);
                visit(key, stored.int()?, stored)?;
            }
        }
        Ok(())
    }
}
