//! Computes aggregate calls whose state is in the store: one small value for each group, which the
//! caller stores, and the entries of the group's sets.

mod migration;

use leat_plan::aggregate::Accumulator;
use leat_plan::{AggregateCall, PlanError};
use leat_rows::ArrivalOrder;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len, put_uint, put_value, sort_prefix};
use leat_state::{Entries, Store};
use leat_values::guard;

pub(crate) use self::migration::SetCopy;
use super::calls::{Calls, Place, SetKind};
use super::value_set::{PAGE_ENTRIES, Scratch, ValueSet};
use crate::operator::Table;
use crate::stage::StageError;

/// From this size on, the distinct values of a partial aggregate are added in the order of the store,
/// which then visits each page once.
const SORTED_BYTES_MIN: usize = 64 << 10;

/// The set, [`sort_prefix`], value and amount of an entry of a [`SetKind::Distinct`] set.
pub(super) type DistinctValue<'a> = (usize, u128, &'a [u8], i64);

/// The state of all calls for one group, without the entries of its sets.
#[derive(Debug, Default)]
pub(crate) struct Aggregates {
    accumulators: Vec<Accumulator>,
    /// Identifies the group's sets, so that they stay in place when its window changes; 0 if it has
    /// no entries yet.
    id: u64,
    /// For each call, the number of entries that it has in its set.
    lens: Vec<i64>,
    /// For each set, see [`ValueSet::summary`].
    summaries: Vec<Vec<u8>>,
}

/// Where the entries of sets are.
#[derive(Debug)]
struct SetKeys {
    table: Table,
    /// Tells apart the aggregators that share the table.
    scope: usize,
    /// The key of a set's index. Without its last byte, it is that of the entries.
    key: Vec<u8>,
    scratch: Scratch,
}

impl SetKeys {
    fn select(&mut self, id: u64, set: usize) {
        self.key.clear();
        put_len(&mut self.key, self.scope);
        put_uint(&mut self.key, id);
        put_len(&mut self.key, set);
        self.key.push(0);
    }

    fn open<'a>(&'a mut self, state: &'a mut Store, of: &'a mut Aggregates, set: usize, kind: SetKind) -> ValueSet<'a> {
        self.select(of.id, set);
        let (entries, index) = (self.table.group(&self.key[..self.key.len() - 1]), self.table.group(&self.key));
        ValueSet { kind, entries, index, summary: &mut of.summaries[set], state, scratch: &mut self.scratch }
    }
}

#[derive(Debug)]
pub(crate) struct Aggregator {
    calls: Calls,
    sets: SetKeys,
    last_id: u64,
    /// The groups of the store that [`Aggregator::delete_discarded`] has yet to empty, each with
    /// the key to continue at.
    discarded: Vec<(Vec<u8>, Vec<u8>)>,
    page: Entries,
}

impl Aggregator {
    pub(crate) fn new(calls: &[AggregateCall], table: Table, scope: usize) -> Result<Aggregator, PlanError> {
        let sets = SetKeys { table, scope, key: Vec::new(), scratch: Scratch::default() };
        Ok(Aggregator { calls: Calls::new(calls)?, sets, last_id: 0, discarded: Vec::new(), page: Entries::default() })
    }

    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.last_id);
    }

    pub(crate) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.last_id = reader.uint()?;
        Ok(())
    }

    /// Makes `aggregates` those of a new group.
    pub(crate) fn reset(&self, aggregates: &mut Aggregates) {
        self.clear(aggregates);
        aggregates.accumulators.extend(self.calls.inline().map(Accumulator::new));
    }

    fn clear(&self, aggregates: &mut Aggregates) {
        aggregates.accumulators.clear();
        aggregates.id = 0;
        if !self.calls.sets.is_empty() {
            aggregates.lens.clear();
            aggregates.lens.resize(self.calls.all.len(), 0);
            aggregates.summaries.resize(self.calls.sets.len(), Vec::new());
            aggregates.summaries.iter_mut().for_each(Vec::clear);
        }
    }

    pub(crate) fn encode(&self, aggregates: &Aggregates, out: &mut Vec<u8>) {
        aggregates.accumulators.iter().for_each(|accumulator| accumulator.encode(out));
        guard::check_row(out.len());
        if !self.calls.sets.is_empty() {
            put_uint(out, aggregates.id);
        }
        for (set, summary) in self.calls.sets.iter().zip(&aggregates.summaries) {
            set.calls.iter().for_each(|&call| put_int(out, aggregates.lens[call]));
            put_bytes(out, summary);
        }
    }

    pub(crate) fn decode(&self, aggregates: &mut Aggregates, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        guard::check_value(reader.remaining());
        self.clear(aggregates);
        for call in self.calls.inline() {
            aggregates.accumulators.push(Accumulator::decode(call, reader)?);
        }
        if !self.calls.sets.is_empty() {
            aggregates.id = reader.uint()?;
        }
        for (set, summary) in self.calls.sets.iter().zip(&mut aggregates.summaries) {
            for &call in &set.calls {
                aggregates.lens[call] = reader.int()?;
            }
            summary.extend_from_slice(reader.bytes()?);
        }
        Ok(())
    }

    /// Adds a partial aggregate, from after its header.
    pub(super) fn add_partial(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        partial: Reader<'_>,
    ) -> Result<(), StageError> {
        if partial.remaining() < SORTED_BYTES_MIN {
            return self.add_partial_except(state, aggregates, partial, None);
        }
        let (is_new, mut distinct) = (aggregates.id == 0, Vec::new());
        self.add_partial_except(state, aggregates, partial, Some(&mut distinct))?;
        distinct.sort_unstable();
        let mut values = distinct.into_iter().map(|(set, _, value, amount)| (set, value, amount));
        values.try_for_each(|value| self.add_value(state, aggregates, value, is_new))
    }

    /// Like [`Aggregator::add_partial`], but appends the distinct values to a list if one is given.
    pub(super) fn add_partial_except<'a>(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        mut partial: Reader<'a>,
        mut distinct: Option<&mut Vec<DistinctValue<'a>>>,
    ) -> Result<(), StageError> {
        for (accumulator, call) in aggregates.accumulators.iter_mut().zip(self.calls.inline()) {
            accumulator.merge_encoded(call, &mut partial)??;
        }
        // A partial aggregate has each distinct value once, so a new group need not look them up.
        let is_new = aggregates.id == 0;
        while !partial.is_empty() {
            let (set, value, amount) = self.calls.read_value(&mut partial)?;
            match &mut distinct {
                Some(distinct) if self.calls.sets[set].kind == SetKind::Distinct => {
                    distinct.push((set, sort_prefix(value), value, amount))
                }
                _ => self.add_value(state, aggregates, (set, value, amount), is_new)?,
            }
        }
        Ok(())
    }

    /// Counts all distinct values of a group without storing them.
    pub(super) fn count_distinct(&self, aggregates: &mut Aggregates, values: &mut [DistinctValue<'_>]) {
        values.sort_unstable();
        for equal in values.chunk_by(|a, b| (a.0, a.1, a.2) == (b.0, b.1, b.2)) {
            let (calls, bits) =
                (&self.calls.sets[equal[0].0].calls, equal.iter().fold(0_i64, |bits, value| bits | value.3));
            calls.iter().enumerate().for_each(|(bit, &call)| aggregates.lens[call] += bits >> bit & 1);
        }
    }

    /// Adds a row of an append-only input. A call skips it if its argument is empty.
    pub(crate) fn add_row<'a>(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        argument: impl Fn(usize) -> &'a [u8],
        arrival: &ArrivalOrder,
    ) -> Result<(), StageError> {
        self.add_weighted_row(state, aggregates, argument, 1, arrival)
    }

    /// Like [`Aggregator::add_row`]. Calls that do not depend on the arrival can retract a row too.
    pub(crate) fn add_weighted_row<'a>(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        argument: impl Fn(usize) -> &'a [u8],
        weight: i64,
        arrival: &ArrivalOrder,
    ) -> Result<(), StageError> {
        for (accumulator, &call) in aggregates.accumulators.iter_mut().zip(&self.calls.inline) {
            if !argument(call).is_empty() {
                accumulator.add_encoded(&self.calls.all[call], argument(call), weight, arrival)?;
            }
        }
        for set in 0..self.calls.sets.len() {
            if let Some((value, amount)) =
                self.calls.sets[set].contribution(|call| !argument(call).is_empty(), &argument, weight)
            {
                self.add_value(state, aggregates, (set, value, amount), false)?;
            }
        }
        Ok(())
    }

    /// With `is_new`, a [`SetKind::Distinct`] set is known not to have the value.
    fn add_value(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        (set, value, amount): (usize, &[u8], i64),
        is_new: bool,
    ) -> Result<(), StageError> {
        if aggregates.id == 0 {
            self.last_id += 1;
            aggregates.id = self.last_id;
        }
        let (kind, calls) = (self.calls.sets[set].kind, &self.calls.sets[set].calls);
        let mut values = self.sets.open(state, aggregates, set, kind);
        if kind == SetKind::Distinct {
            let new_bits = values.mark(value, amount, is_new)?;
            calls.iter().enumerate().for_each(|(bit, &call)| aggregates.lens[call] += new_bits >> bit & 1);
        } else {
            let change = values.add(&self.calls.all[calls[0]], value, amount)?;
            aggregates.lens[calls[0]] += change;
        }
        Ok(())
    }

    /// Adds the rows of another group of an append-only input, which stays as it is.
    pub(super) fn merge(
        &mut self,
        state: &mut Store,
        into: &mut Aggregates,
        from: &Aggregates,
    ) -> Result<(), StageError> {
        for ((accumulator, other), call) in
            into.accumulators.iter_mut().zip(&from.accumulators).zip(self.calls.inline())
        {
            accumulator.merge(call, other)?;
        }
        if from.id == 0 {
            return Ok(());
        }
        let (mut page, is_new) = (std::mem::take(&mut self.page), into.id == 0);
        for set in 0..self.calls.sets.len() {
            let (mut next, mut has_more) = (Vec::new(), true);
            while has_more {
                self.sets.select(from.id, set);
                let entries = self.sets.table.group(&self.sets.key[..self.sets.key.len() - 1]);
                has_more = state.scan(entries, &next, PAGE_ENTRIES, &mut page)?;
                for (key, stored) in page.iter() {
                    let mut stored = Reader::new(stored);
                    let amount = stored.int()?;
                    // A sort key cannot be decoded, so its value follows the amount.
                    let value = if stored.is_empty() { key } else { stored.skip_value()? };
                    self.add_value(state, into, (set, value, amount), is_new)?;
                }
                continue_after(&page, &mut next);
            }
        }
        self.page = page;
        Ok(())
    }

    /// Like [`Aggregator::merge`], but discards the other group. Only the smaller sets are copied.
    pub(super) fn absorb(
        &mut self,
        state: &mut Store,
        into: &mut Aggregates,
        from: &mut Aggregates,
    ) -> Result<(), StageError> {
        if from.lens.iter().sum::<i64>() >= into.lens.iter().sum::<i64>() {
            std::mem::swap(into, from);
        }
        self.merge(state, into, from)?;
        self.discard(from);
        Ok(())
    }

    /// Queues the entries of a group for deletion, which must be completed before a snapshot.
    pub(crate) fn discard(&mut self, aggregates: &Aggregates) {
        for (index, set) in self.calls.sets.iter().enumerate() {
            if set.calls.iter().any(|&call| aggregates.lens[call] > 0) {
                self.sets.select(aggregates.id, index);
                let key = &self.sets.key;
                self.discarded.push((key[..key.len() - 1].to_vec(), Vec::new()));
                if set.kind.has_index() {
                    self.discarded.push((key.clone(), Vec::new()));
                }
            }
        }
    }

    /// Deletes some entries of discarded groups, and returns how many; `None` if none are left.
    pub(crate) fn delete_discarded(&mut self, state: &mut Store) -> Result<Option<usize>, StageError> {
        let Some((key, next)) = self.discarded.last_mut() else { return Ok(None) };
        let group = self.sets.table.group(key);
        let has_more = state.scan(group, next, PAGE_ENTRIES, &mut self.page)?;
        self.page.iter().try_for_each(|(key, _)| state.delete(group, key))?;
        continue_after(&self.page, next);
        if !has_more {
            self.discarded.pop();
        }
        Ok(Some(self.page.len()))
    }

    /// Appends the encoded result of each call.
    pub(crate) fn put_results(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        out: &mut Vec<u8>,
    ) -> Result<(), StageError> {
        for (index, call) in self.calls.all.iter().enumerate() {
            let result = match self.calls.places[index] {
                Place::Accumulator(at) => aggregates.accumulators[at].result(call),
                Place::Set(set) => {
                    let len = aggregates.lens[index];
                    self.sets.open(state, aggregates, set, self.calls.sets[set].kind).result(call, len)?
                }
            };
            put_value(out, &result);
            guard::check_row(out.len());
        }
        Ok(())
    }
}

/// Sets `from` to where the scan that returned `page` continues.
pub(crate) fn continue_after(page: &Entries, from: &mut Vec<u8>) {
    if let Some((last, _)) = page.last() {
        last.clone_into(from);
        from.push(0);
    }
}
