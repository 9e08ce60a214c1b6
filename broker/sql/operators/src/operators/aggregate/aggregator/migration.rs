//! Moves the aggregates of a group to another store, and to other calls.

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::Mapping;
use leat_rows::codec::{Reader, put_int};
use leat_state::{Entries, Store};

use super::{Aggregates, Aggregator, continue_after};
use crate::operator::Table;
use crate::operators::aggregate::calls::{Place, SetKind};
use crate::operators::aggregate::value_set::PAGE_ENTRIES;
use crate::stage::StageError;

/// The values of one call of a group, which have yet to be copied. There can be any number.
#[derive(Debug)]
pub(crate) struct SetCopy {
    table: Table,
    /// The old and the new group of the store.
    groups: [Vec<u8>; 2],
    /// The call's old and new bit in a [`SetKind::Distinct`] set.
    bits: Option<[usize; 2]>,
    next: Vec<u8>,
}

impl SetCopy {
    /// Copies some values. Returns whether more are left.
    pub(crate) fn copy_page(&mut self, from: &mut Store, to: &mut Store) -> Result<bool, StageError> {
        let (mut page, mut marks, group) = (Entries::default(), Vec::new(), self.table.group(&self.groups[1]));
        let has_more = from.scan(self.table.group(&self.groups[0]), &self.next, PAGE_ENTRIES, &mut page)?;
        for (key, value) in page.iter() {
            match self.bits {
                None => to.put(group, key, value)?,
                Some([old, new]) if Reader::new(value).int()? >> old & 1 == 1 => {
                    let others = if to.get(group, key, &mut marks)? { Reader::new(&marks).int()? } else { 0 };
                    marks.clear();
                    put_int(&mut marks, others | 1 << new);
                    to.put(group, key, &marks)?;
                }
                Some(_) => {}
            }
        }
        continue_after(&page, &mut self.next);
        Ok(has_more)
    }
}

impl Aggregator {
    /// The aggregates that continue those of an old store, whose sets are added to `copies`. `old` has
    /// the old calls, if they differ. A call that is added has no rows.
    pub(crate) fn migrate(
        &mut self,
        from: &Aggregates,
        old: Option<(&Aggregator, &Mapping)>,
        copies: &mut Vec<SetCopy>,
    ) -> Aggregates {
        let mut to = Aggregates::default();
        self.reset(&mut to);
        if from.id != 0 {
            self.last_id += 1;
            to.id = self.last_id;
        }
        let old_calls = old.map_or(&self.calls, |(aggregator, _)| &aggregator.calls);
        for (call, place) in self.calls.places.iter().enumerate() {
            let Some(old_call) = old.map_or(Some(call), |(_, mapping)| mapping.old_indexes[call]) else { continue };
            match (old_calls.places[old_call], *place) {
                (Place::Accumulator(old), Place::Accumulator(new)) => {
                    to.accumulators[new].clone_from(&from.accumulators[old]);
                }
                (Place::Set(old), Place::Set(new)) if from.lens[old_call] > 0 => {
                    to.lens[call] = from.lens[old_call];
                    let mut groups = [(from.id, old), (to.id, new)].map(|(id, set)| {
                        self.sets.select(id, set);
                        self.sets.key.clone()
                    });
                    let (table, kind) = (self.sets.table, self.calls.sets[new].kind);
                    if matches!(kind, SetKind::Accumulated(_) | SetKind::Ranked { .. }) {
                        to.summaries[new].clone_from(&from.summaries[old]);
                    }
                    if kind.has_index() {
                        copies.push(SetCopy { table, groups: groups.clone(), bits: None, next: Vec::new() });
                    }
                    groups.iter_mut().for_each(|index| index.truncate(index.len() - 1));
                    let bits = [old_calls.sets[old].bit_of(old_call), self.calls.sets[new].bit_of(call)];
                    let bits = (kind == SetKind::Distinct).then_some(bits);
                    copies.push(SetCopy { table, groups, bits, next: Vec::new() });
                }
                _ => {}
            }
        }
        to
    }

    /// Adds the accumulators of a linear stage, from that of the first call on.
    pub(crate) fn add_linear(
        &mut self,
        state: &mut Store,
        aggregates: &mut Aggregates,
        accumulators: &[Accumulator],
    ) -> Result<(), StageError> {
        let mut partial = Vec::new();
        self.calls.put_linear(accumulators, &mut partial);
        self.add_partial(state, aggregates, Reader::new(&partial))
    }
}
