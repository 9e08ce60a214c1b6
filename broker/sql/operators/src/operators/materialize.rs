//! Keeps the row of each key that was added last among those not yet retracted.
//!
//! The rows of a key form a stack. Its top is one entry, all that a key with one row needs.
//! A row below the top has two entries, so that it is found both by its depth and by its content.
//! A [`Placeholder`] is the top only if the key has no other row.

use leat_rows::codec::{CorruptState, Reader, put_uint};
use leat_rows::{Batch, Meta};
use leat_state::{Entries, Store};

use super::Built;
use super::failures::Placeholder;
use super::paging::{Budget, Input, RowLoop};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};
use crate::stage::StageError;

const UNKNOWN_ROW: CorruptState = CorruptState("a retracted row is not in the state of a sink");

#[derive(Debug)]
struct MaterializeOperator {
    rows: RowLoop,
    stacks: Stacks,
}

/// A row's place in its stack.
#[derive(Debug, Clone, Copy)]
struct Slot {
    weight: u64,
    /// Greater than the depths of the rows below, so there are none if it is 0.
    depth: u64,
}

#[derive(Debug)]
struct Stacks {
    columns: Vec<usize>,
    /// Without retractions, a row below the top is never needed again.
    is_changing: bool,
    /// The top's slot and row; a lower row by its inverted depth; its slot by the row.
    tops: Table,
    by_depth: Table,
    by_content: Table,
    key: Vec<u8>,
    /// The row at the top of the current key.
    top: Vec<u8>,
    value: Vec<u8>,
    below: Entries,
    placeholder: Option<Placeholder>,
    decoded: Batch,
}

pub(super) fn build(key: &[usize], setup: &Setup) -> Built {
    let stacks = Stacks {
        columns: key.to_vec(),
        is_changing: setup.is_changing.contains(&true),
        tops: setup.table(0),
        by_depth: setup.table(1),
        by_content: setup.table(2),
        key: Vec::new(),
        top: Vec::new(),
        value: Vec::new(),
        below: Entries::default(),
        placeholder: setup.failures.placeholder.clone(),
        decoded: Batch::new(setup.inputs.first().map_or(0, Vec::len)),
    };
    let rows = RowLoop::default().prefetching(&stacks.columns, &[stacks.tops]);
    Ok(Box::new(MaterializeOperator { rows, stacks }))
}

impl Operator for MaterializeOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| {
            let top = self.stacks.load_top(input, cx.state)?;
            if input.meta.weight > 0 {
                self.stacks.add(top, input, cx)?;
            } else {
                self.stacks.retract(top, input, cx)?;
            }
            Ok(Step::Done)
        })
    }
}

impl Slot {
    fn encode(self, row: &[u8], out: &mut Vec<u8>) {
        out.clear();
        put_uint(out, self.weight);
        put_uint(out, self.depth);
        out.extend_from_slice(row);
    }

    fn decode(value: &[u8]) -> Result<(Slot, &[u8]), CorruptState> {
        let mut reader = Reader::new(value);
        Ok((Slot { weight: reader.uint()?, depth: reader.uint()? }, reader.take(reader.remaining())?))
    }

    fn depth_key(self) -> [u8; 8] {
        (!self.depth).to_be_bytes()
    }
}

impl Stacks {
    fn add(&mut self, top: Option<Slot>, input: Input<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (row, weight) = (input.row.bytes(), input.meta.weight.unsigned_abs());
        cx.counts.kept[0] += weight;
        let mut slot = Slot { weight, depth: 0 };
        match top {
            Some(top) if self.top == row => {
                return self.put_top(Slot { weight: top.weight + weight, ..top }, row, cx.state);
            }
            Some(top) if self.is_changing => {
                let lower = if top.depth > 0 { self.take_lower(row, cx.state)? } else { None };
                slot = Slot { weight: weight + lower.map_or(0, |lower| lower.weight), depth: top.depth + 1 };
                let previous = std::mem::take(&mut self.top);
                if self.placeholder.as_ref().is_some_and(|it| it.matches(input.row)) {
                    self.put_lower(Slot { depth: top.depth, ..slot }, row, cx.state)?;
                    return self.put_top(Slot { depth: slot.depth, ..top }, &previous, cx.state);
                }
                self.put_lower(top, &previous, cx.state)?;
                self.top = previous;
            }
            Some(top) => {
                cx.counts.kept[0] -= top.weight;
                cx.counts.freed[0] += top.weight;
            }
            None => {}
        }
        if top.is_some() {
            cx.out.push_encoded(&self.top)?;
            cx.out.finish_row(Meta { weight: -1, ..*input.meta })?;
        }
        cx.out.push_row(input.row, Meta { weight: 1, ..*input.meta })?;
        self.put_top(slot, row, cx.state)
    }

    fn retract(&mut self, top: Option<Slot>, input: Input<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (mut row, weight) = (input.row.bytes(), input.meta.weight.unsigned_abs());
        let mut substitute = None;
        if self.placeholder.is_some()
            && (top.is_none()
                || (self.top != row && !cx.state.get(self.by_content.group(&self.key), row, &mut self.value)?))
        {
            // A migration has changed the placeholder, or the row no longer fails.
            substitute = if top.is_some() { self.find_placeholder(cx.state)? } else { None };
            // The row has failed in a generation without placeholders.
            if substitute.is_none() && self.placeholder.as_ref().is_some_and(|it| it.matches(input.row)) {
                return Ok(());
            }
        }
        row = substitute.as_deref().unwrap_or(row);
        let (top, is_top) = (top.ok_or(UNKNOWN_ROW)?, self.top == row);
        let slot = if is_top { top } else { self.take_lower(row, cx.state)?.ok_or(UNKNOWN_ROW)? };
        let weight = if self.is_placeholder(row)? { weight.min(slot.weight) } else { weight };
        let slot = Slot { weight: slot.weight.checked_sub(weight).ok_or(UNKNOWN_ROW)?, ..slot };
        cx.counts.kept[0] -= weight;
        cx.counts.cancelled[0] += weight;
        match (is_top, slot.weight) {
            (true, 0) => {
                cx.out.push_encoded(row)?;
                cx.out.finish_row(Meta { weight: -1, ..*input.meta })?;
                self.pop(top, input.meta, cx)
            }
            (true, _) => self.put_top(slot, row, cx.state),
            (false, 0) => Ok(()),
            (false, _) => self.put_lower(slot, row, cx.state),
        }
    }

    fn is_placeholder(&mut self, row: &[u8]) -> Result<bool, CorruptState> {
        let Some(placeholder) = &self.placeholder else { return Ok(false) };
        self.decoded.discard_row();
        self.decoded.push_encoded(row)?;
        Ok(placeholder.matches(self.decoded.pending()))
    }

    /// The highest one in the stack of the current key.
    fn find_placeholder(&mut self, state: &mut Store) -> Result<Option<Vec<u8>>, StageError> {
        let (mut row, mut from, mut below) = (self.top.clone(), Vec::new(), Entries::default());
        while !self.is_placeholder(&row)? {
            state.scan(self.by_depth.group(&self.key), &from, 1, &mut below)?;
            let Some((depth, lower)) = below.get(0) else { return Ok(None) };
            (from, row) = ([depth, &[0]].concat(), lower.to_vec());
        }
        Ok(Some(row))
    }

    /// Replaces the top by the row below it, if there is one.
    fn pop(&mut self, top: Slot, meta: &Meta, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (mut below, mut placeholder) = (std::mem::take(&mut self.below), None);
        below.clear();
        if top.depth > 0 {
            cx.state.scan(self.by_depth.group(&self.key), &top.depth_key(), 1, &mut below)?;
        }
        while let Some((depth, row)) = below.get(0)
            && self.is_placeholder(row)?
        {
            placeholder.get_or_insert_with(|| row.to_vec());
            cx.state.scan(self.by_depth.group(&self.key), &[depth, &[0]].concat(), 1, &mut below)?;
        }
        if let Some(row) = below.get(0).map(|(_, row)| row).or(placeholder.as_deref()) {
            let slot = self.take_lower(row, cx.state)?.ok_or(CorruptState("a row of a sink has no weight"))?;
            // It may have passed a placeholder.
            let depth = if placeholder.is_some() { top.depth } else { slot.depth };
            self.put_top(Slot { depth, ..slot }, row, cx.state)?;
            cx.out.push_encoded(row)?;
            cx.out.finish_row(Meta { weight: 1, ..*meta })?;
        } else {
            cx.state.delete(self.tops.group(&self.key), &[])?;
        }
        self.below = below;
        Ok(())
    }

    /// Makes the key of a row the current one.
    fn load_top(&mut self, input: Input<'_>, state: &mut Store) -> Result<Option<Slot>, StageError> {
        input.row.key(&self.columns, &mut self.key);
        if !state.get(self.tops.group(&self.key), &[], &mut self.value)? {
            return Ok(None);
        }
        let (slot, row) = Slot::decode(&self.value)?;
        row.clone_into(&mut self.top);
        Ok(Some(slot))
    }

    fn put_top(&mut self, slot: Slot, row: &[u8], state: &mut Store) -> Result<(), StageError> {
        slot.encode(row, &mut self.value);
        Ok(state.put(self.tops.group(&self.key), &[], &self.value)?)
    }

    fn put_lower(&mut self, slot: Slot, row: &[u8], state: &mut Store) -> Result<(), StageError> {
        slot.encode(&[], &mut self.value);
        state.put(self.by_content.group(&self.key), row, &self.value)?;
        Ok(state.put(self.by_depth.group(&self.key), &slot.depth_key(), row)?)
    }

    /// Removes a row from below the top.
    fn take_lower(&mut self, row: &[u8], state: &mut Store) -> Result<Option<Slot>, StageError> {
        if !state.get(self.by_content.group(&self.key), row, &mut self.value)? {
            return Ok(None);
        }
        let (slot, _) = Slot::decode(&self.value)?;
        state.delete(self.by_content.group(&self.key), row)?;
        state.delete(self.by_depth.group(&self.key), &slot.depth_key())?;
        Ok(Some(slot))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use leat_values::value::Value;

    use crate::operators::model::{Replicas, Rows, for_seeds, ints};
    use leat_plan::graph::NodeKind;

    #[test]
    fn each_key_has_its_latest_row_that_is_not_retracted() {
        for_seeds(128, |random| {
            let is_changing = !random.one_in(4);
            let mut run = Replicas::new(NodeKind::Materialize { key: vec![0] }, &[(2, is_changing)], 2);
            let (mut input, mut added) = (Rows::new(), Vec::<Vec<Value>>::new());
            for time in 0..80 {
                let row = vec![random.value(2), random.value(4)];
                let (row, weight) = random.change(&mut input, is_changing, row);
                added.extend((weight > 0).then(|| row.clone()));
                let changes = run.row(0, row, weight, time);
                assert!(changes.is_sorted_by_key(|(_, meta)| meta.weight), "the retraction comes first");
                let live = added.iter().filter(|row| input.contains_key(*row));
                let latest: BTreeMap<_, _> = live.map(|row| (&row[0], row)).collect();
                assert_eq!(run.table, latest.into_values().map(|row| (row.clone(), 1)).collect());
                run.end_entry(random);
            }
            if is_changing {
                input.into_iter().for_each(|(row, weight)| drop(run.row(0, row, -weight, 0)));
                run.assert_no_state();
            }
        });
    }

    #[test]
    #[should_panic(expected = "a retracted row is not in the state")]
    fn the_retraction_of_an_unknown_row_is_an_error() {
        let mut run = Replicas::new(NodeKind::Materialize { key: vec![0] }, &[(2, true)], 2);
        run.row(0, ints([1, 1]), 1, 0);
        run.row(0, ints([1, 2]), -1, 0);
    }
}
