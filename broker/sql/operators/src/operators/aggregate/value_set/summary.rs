//! The sets whose result depends on all their values. Each keeps a summary or an index, so that an
//! update takes time in proportion to the changes and not to the set.

use leat_plan::aggregate::{ANY_ARRIVAL, Accumulator};
use leat_plan::{AggregateCall, Function, Percentile, Statistic};
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_values::guard;
use leat_values::value::Value;

use super::{PAGE_ENTRIES, Scratch, ValueSet};
use crate::operators::aggregate::aggregator::continue_after;
use crate::operators::sort_key::{invert, put_field};
use crate::stage::StageError;

const LOST: CorruptState = CorruptState("a set has lost entries");

/// The cursor follows the percentile whenever one of its counts passes a multiple of this. A result
/// cannot yield, so the way through a large group is spread over the calls that add its rows.
const CURSOR_STEP_ROWS: i64 = 1024;

/// Where the last percentile was found. The next one is at most as far away as rows have changed.
#[derive(Debug, Default)]
struct Cursor {
    /// The number of all values, and of those with a lower key than `key`.
    count: i64,
    below: i64,
    /// Its entry may have been deleted since.
    key: Vec<u8>,
}

impl Cursor {
    fn decode(bytes: &[u8]) -> Result<Cursor, CorruptState> {
        if bytes.is_empty() {
            return Ok(Cursor::default());
        }
        let mut reader = Reader::new(bytes);
        let (count, below) = (reader.int()?, reader.int()?);
        Ok(Cursor { count, below, key: reader.take(reader.remaining())?.to_vec() })
    }

    fn steps(&self) -> [i64; 2] {
        [self.count / CURSOR_STEP_ROWS, self.below / CURSOR_STEP_ROWS]
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        put_int(out, self.count);
        put_int(out, self.below);
        out.extend_from_slice(&self.key);
    }
}

fn page_size(distance: i64) -> usize {
    usize::try_from(distance).unwrap_or(0).clamp(1, PAGE_ENTRIES)
}

impl ValueSet<'_> {
    /// The accumulator of the distinct values.
    pub(super) fn accumulator(&self, statistic: Statistic, call: &AggregateCall) -> Result<Accumulator, CorruptState> {
        let empty = statistic.accumulator(&call.argument_type);
        if self.summary.is_empty() { Ok(empty) } else { empty.decode_same_kind(&mut Reader::new(&self.summary[..])) }
    }

    /// Adds or retracts rows. The accumulator gets a value with its first row, and loses it with its last.
    pub(super) fn add_accumulated(
        &mut self,
        statistic: Statistic,
        call: &AggregateCall,
        value: &[u8],
        rows: i64,
    ) -> Result<i64, StageError> {
        self.set_key(&[value]);
        let change = self.adjust(self.entries, rows, &[])?;
        if change != 0 {
            let mut accumulator = self.accumulator(statistic, call)?;
            accumulator.add_encoded(call, value, change, &ANY_ARRIVAL)?;
            self.summary.clear();
            accumulator.encode(self.summary);
        }
        Ok(change)
    }

    pub(super) fn add_ranked(
        &mut self,
        is_distinct: bool,
        call: &AggregateCall,
        value: &[u8],
        rows: i64,
    ) -> Result<i64, StageError> {
        put_field(&mut self.scratch.key, value)?;
        let [old, new] =
            self.adjust_rows(self.entries, rows, value)?.map(|it| if is_distinct { it.min(1) } else { it });
        let (mut cursor, key) = (Cursor::decode(self.summary)?, &mut self.scratch.key);
        let old_steps = cursor.steps();
        cursor.count += new - old;
        if *key < cursor.key {
            cursor.below += new - old;
        }
        cursor.encode(self.summary);
        // The store scans only forwards, so the cursor moves back through the inverted keys.
        invert(key);
        match (old > 0, new > 0) {
            (false, true) => self.state.put(self.index, key, &[])?,
            (true, false) => self.state.delete(self.index, key)?,
            _ => {}
        }
        if let Function::Percentile(percentile) = call.function
            && cursor.steps() != old_steps
        {
            self.percentile(percentile)?;
        }
        Ok(new.signum() - old.signum())
    }

    pub(super) fn percentile(&mut self, percentile: Percentile) -> Result<Value, StageError> {
        let mut cursor = Cursor::decode(self.summary)?;
        let count = cursor.count;
        let result = percentile.result(count, |index| self.seek(&mut cursor, index, percentile.is_distinct))?;
        cursor.encode(self.summary);
        Ok(result)
    }

    /// Moves the cursor to the value with this index, and returns that.
    fn seek(&mut self, cursor: &mut Cursor, index: i64, is_distinct: bool) -> Result<Value, StageError> {
        let Scratch { key: from, value, page } = &mut *self.scratch;
        let rows_max = if is_distinct { 1 } else { i64::MAX };
        while cursor.below > index {
            from.clone_from(&cursor.key);
            invert(from);
            from.push(0);
            self.state.scan(self.index, from, page_size(cursor.below - index), page)?;
            page.last().ok_or(LOST)?;
            for (inverted, _) in page.iter() {
                inverted.clone_into(&mut cursor.key);
                invert(&mut cursor.key);
                if !self.state.get(self.entries, &cursor.key, value)? {
                    return Err(LOST.into());
                }
                cursor.below -= Reader::new(value).int()?.min(rows_max);
            }
        }
        from.clone_from(&cursor.key);
        loop {
            self.state.scan(self.entries, from, page_size(index - cursor.below + 1), page)?;
            page.last().ok_or(LOST)?;
            for (key, stored) in page.iter() {
                // A value with many rows moves the cursor far, which must remain cancellable.
                guard::check_value(stored.len());
                let mut stored = Reader::new(stored);
                let rows = stored.int()?.min(rows_max);
                if cursor.below + rows > index {
                    key.clone_into(&mut cursor.key);
                    return Ok(stored.value()?);
                }
                cursor.below += rows;
            }
            continue_after(page, from);
        }
    }

    pub(super) fn add_by_frequency(&mut self, is_descending: bool, value: &[u8], rows: i64) -> Result<i64, StageError> {
        self.set_key(&[value]);
        let [old, new] = self.adjust_rows(self.entries, rows, &[])?;
        self.set_key(&[&(!old).to_be_bytes()]);
        let key = &mut self.scratch.key;
        let prefix = key.len();
        put_field(key, value)?;
        if is_descending {
            invert(&mut key[prefix..]);
        }
        if old > 0 {
            self.state.delete(self.index, key)?;
        }
        if new > 0 {
            key[..prefix].copy_from_slice(&(!new).to_be_bytes());
            self.state.put(self.index, key, value)?;
            if *key < *self.summary {
                self.summary.clone_from(key);
            }
        }
        Ok(new.signum() - old.signum())
    }

    pub(super) fn mode(&mut self) -> Result<Value, StageError> {
        self.state.scan(self.index, self.summary, 1, &mut self.scratch.page)?;
        let Some((key, value)) = self.scratch.page.get(0) else { return Ok(Value::Null) };
        key.clone_into(self.summary);
        Ok(Reader::new(value).value()?)
    }
}

#[cfg(test)]
mod tests {
    use leat_state::{Backend, Group, Store};

    use super::*;
    use crate::operators::aggregate::calls::SetKind;
    use crate::operators::aggregate::tests::{INT, call};
    use leat_rows::codec::put_value;

    #[test]
    fn cursor_stays_near_the_percentile_before_the_first_result() {
        let median = Percentile { fraction: 0.5, is_continuous: false, is_descending: false, is_distinct: false };
        let call = call(Function::Percentile(median), Some(INT));
        let mut set = ValueSet {
            kind: SetKind::Ranked { is_distinct: false },
            entries: Group { table: 0, key: b"entries" },
            index: Group { table: 0, key: b"index" },
            summary: &mut Vec::new(),
            state: &mut Store::new(Backend::in_memory(64 << 20)),
            scratch: &mut Scratch::default(),
        };
        // The updates move the median back without changing the number of rows.
        let updates = (1..=5_000).flat_map(|int| [(10_000 - int, -1), (-int, 1)]);
        for (int, rows) in (0..10_000).map(|int| (int, 1)).chain(updates) {
            let mut value = Vec::new();
            put_value(&mut value, &Value::Int(int));
            set.add(&call, &value, rows).unwrap();
            let cursor = Cursor::decode(set.summary).unwrap();
            assert!((cursor.count / 2 - cursor.below).abs() <= 2 * CURSOR_STEP_ROWS, "{cursor:?}");
        }
        assert_eq!(set.percentile(median).unwrap(), Value::Int(-1));
    }
}
