//! The lookup join: a left row matches the right rows that are stored when it arrives.
//!
//! Left rows are held back until the table is loaded, so that a join over existing data gives the
//! same results however fast each side is read. With `WAIT`, the left side stores the rows without
//! a match, until the first right row that matches or until they expire.

use leat_plan::graph::{Join, Lookup};
use leat_rows::codec::{CorruptState, Reader, put_uint};
use leat_rows::{Batch, Meta};
use leat_state::Store;

use super::output::pair_meta;
use super::side::{Addressing, Header, Side};
use super::sides::{Match, Sides, stop_if};
use super::stream::{Backlog, Unmatched, is_table_loaded, stream_progress};
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult};
use crate::operators::paging::{Budget, Input, RowLoop};
use crate::operators::upsert_order::{Latest, UpsertOrder, Version, is_tie};
use crate::stage::StageError;

#[derive(Debug)]
struct LookupJoin {
    rows: RowLoop,
    /// The rows from before the table was loaded, all with the time 0.
    backlog: Backlog,
    /// Its pending row is the one that is timing out.
    expired: Batch,
    joiner: Joiner,
}

#[derive(Debug)]
struct Joiner {
    plan: Lookup,
    sides: Sides,
    unmatched: Unmatched,
    order: UpsertOrder,
}

pub(super) fn build(plan: &Join, lookup: Lookup, setup: &Setup) -> Box<dyn Operator> {
    let addressing = match lookup.deleted {
        Some(_) => Addressing::Key,
        None if plan.merges_equal_rows(1, setup.is_changing[1]) => Addressing::Content,
        None => Addressing::Sequence,
    };
    let waiting = Side::new(setup, 0, Addressing::Time, lookup.wait.map(|wait| wait.timeout_ms));
    let sides = Sides::new(plan, setup, [waiting, Side::new(setup, 1, addressing, None)]);
    Box::new(LookupJoin {
        rows: super::row_loop(plan, setup),
        backlog: Backlog::new(setup),
        expired: Batch::new(setup.inputs[0].len()),
        joiner: Joiner {
            plan: lookup,
            sides,
            unmatched: Unmatched::new(plan, lookup.wait),
            order: UpsertOrder::new(setup, 5),
        },
    })
}

impl Operator for LookupJoin {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let (is_loaded, progress) = (is_table_loaded(cx.inputs), cx.inputs[0]);
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, budget| match port {
            0 if is_loaded => self.joiner.look_up(input, progress, cx, budget),
            0 => self.backlog.push(0, None, input, cx).map(|()| Step::Done),
            _ => self.joiner.update_table(input, cx, budget),
        })
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        if !is_table_loaded(cx.inputs) {
            return Ok(Step::Done);
        }
        // Every row of the backlog may wait at first, so that timeouts follow in the order of time.
        let (joiner, mut budget) = (&mut self.joiner, Budget::default());
        let look_up = |input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget| {
            joiner.look_up(input, Progress::START, cx, budget)
        };
        if self.backlog.drain(1, cx, &mut budget, look_up)? == Step::Yield {
            return Ok(Step::Yield);
        }
        let (progress, Sides { stored, output, .. }) = (cx.inputs[0], &mut joiner.sides);
        stored[0].take_expired(progress, cx, &mut budget, |_, header, row, cx| {
            self.expired.discard_row();
            self.expired.push_encoded(row)?;
            let input = Input { port: 0, row: self.expired.pending(), meta: &header.meta, is_resumed: false };
            joiner.unmatched.give_up(input, true, progress.watermark, output, cx)
        })
    }

    fn latest_upsert(&mut self, state: &mut Store, key: &[u8]) -> Result<Option<Version>, StageError> {
        let current = self.joiner.sides.stored[1].find(state, key, &[])?;
        self.joiner.order.latest(state, key, current.map(|header| Version::of(&header.meta)))
    }

    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        stream_progress(inputs).delayed(self.joiner.plan.wait.map_or(0, |wait| wait.timeout_ms))
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.joiner.sides.save(out);
        put_uint(out, self.backlog.sequence);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.joiner.sides.restore(reader)?;
        self.backlog.sequence = reader.uint()?;
        Ok(())
    }
}

impl Joiner {
    /// Joins a left row. `progress` decides whether it can still wait.
    fn look_up(
        &mut self,
        input: Input<'_>,
        progress: Progress,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> StepResult {
        let (Input { row, meta, .. }, sides) = (input, &mut self.sides);
        if !input.is_resumed {
            if !sides.key.set(input) {
                return self
                    .unmatched
                    .give_up(input, false, progress.watermark, &sides.output, cx)
                    .map(|()| Step::Done);
            }
            sides.start_probe(None);
        }
        let step = sides.probe(input, cx, budget, |Match { entry, output, .. }, cx| {
            output.emit_pair(cx.out, Meta { time: meta.time, ..pair_meta(0, meta, &entry.header.meta)? })?;
            stop_if(!output.kind.has_right_columns())
        })?;
        if step == Step::Yield {
            return Ok(Step::Yield);
        }
        let time = self.plan.wait.map(|wait| row.int(wait.time).unwrap_or(meta.time));
        if sides.matches > 0 {
            cx.counts.freed[0] += meta.weight.unsigned_abs();
            sides.output.emit_alone(cx.out, 0, true, row.bytes(), *meta)?;
        } else if let Some(time) = time.filter(|&time| !sides.stored[0].is_expired(time, progress)) {
            sides.stored[0].insert(cx, &sides.key.bytes, time, Header::new(*meta), row.bytes())?;
        } else {
            self.unmatched.give_up(input, true, progress.watermark, &sides.output, cx)?;
        }
        Ok(Step::Done)
    }

    /// Applies a right row, and joins it with the left rows that wait for it.
    fn update_table(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        if !input.is_resumed {
            if !self.store(input, cx)? || self.plan.wait.is_none() {
                return Ok(Step::Done);
            }
            self.sides.start_probe(None);
        }
        let meta = Meta { weight: if self.plan.deleted.is_some() { 1 } else { input.meta.weight }, ..*input.meta };
        self.sides.probe(input, cx, budget, |Match { entry, side, output }, cx| {
            let waiting = entry.header.meta;
            output.emit_pair(cx.out, Meta { time: waiting.time, ..pair_meta(0, &waiting, &meta)? })?;
            output.emit_alone(cx.out, 0, true, entry.row, waiting)?;
            side.free(cx, &entry)?;
            stop_if(false)
        })
    }

    /// Returns true if the row was added to the table.
    fn store(&mut self, input: Input<'_>, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let (Input { row, meta, .. }, Sides { key, stored: [_, table], .. }) = (input, &mut self.sides);
        if !key.set(input) {
            cx.counts.filtered[1] += meta.weight.max(0).unsigned_abs();
            return Ok(false);
        }
        let stored = table.find(cx.state, &key.bytes, row.bytes())?;
        if let Some(deleted) = self.plan.deleted {
            let current = stored.map(|it| table.found_row().map(|row| (Version::of(&it.meta), row))).transpose()?;
            let upsert = (Version::of(meta), (!row.is_true(deleted)).then(|| row.bytes()));
            cx.counts.ties += u64::from(is_tie(current, upsert));
            let latest = if self.order.applies(cx.inputs[1]) {
                self.order.apply(cx.state, cx.inputs[1], &key.bytes, current, upsert)?
            } else {
                Latest::Upsert
            };
            match latest {
                Latest::Upsert => {}
                Latest::Unchanged => {
                    cx.counts.freed[1] += meta.weight.unsigned_abs();
                    return Ok(false);
                }
                Latest::Other(version, row) => {
                    let mut header = Header::new(Meta { weight: 1, time: version.time, ..*meta });
                    header.meta.arrival.position.partition = version.partition.try_into().unwrap_or_default();
                    cx.counts.freed[1] += u64::from(stored.is_some());
                    match stored {
                        Some(stored) => table.replace_equal(cx, &key.bytes, &row, stored, header)?,
                        None => table.insert(cx, &key.bytes, version.time, header, &row)?,
                    }
                    return Ok(false);
                }
            }
        }
        let stored_weight = stored.map_or(0, |header| header.meta.weight);
        let weight = match self.plan.deleted {
            Some(deleted) => i64::from(!row.is_true(deleted)),
            None => stored_weight.saturating_add(meta.weight),
        };
        if weight < 0 {
            return Err(CorruptState("a retracted row is not in the state of a join").into());
        }
        cx.counts.cancelled[1] += meta.weight.min(0).unsigned_abs();
        cx.counts.freed[1] += stored_weight.saturating_add(meta.weight).abs_diff(weight);
        let header = Header::new(Meta { weight, ..*meta });
        match stored {
            Some(stored) => table.replace_equal(cx, &key.bytes, row.bytes(), stored, header)?,
            None if weight > 0 => table.insert(cx, &key.bytes, meta.time, header, row.bytes())?,
            None => {}
        }
        Ok(meta.weight > 0 && weight > 0)
    }
}
