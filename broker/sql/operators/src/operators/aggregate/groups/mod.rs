//! The groups of the final phase in the store, from their first row to their final result.
//!
//! ```text
//!   table     group   key                      value
//!   windows   key     end, start; or empty     group
//!   panes     key     first end, last end      group
//!   queues            end, start, key          (empty)
//!   retained          start, end, key          the results of the final row
//! ```

mod panes;
mod sessions;

use leat_plan::graph::Aggregate;
use leat_plan::window::Span;
use leat_plan::{Emit, PlanError};
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::CorruptState;
use leat_state::{Entries, GroupId, Store};

use super::aggregator::Aggregator;
use super::deadlines::{Deadline, Deadlines};
use super::group::Group;
use super::pending::{Target, Updates};
use super::results::{GroupRow, Results, retract};
use super::runs::SortedGroup;
use super::windowing::{Windowing, before};
use crate::operator::{Context, IDLE_BUFFER_BYTES_MAX, Setup, Table};
use crate::stage::StageError;
use crate::timers::{sortable, split_time};

#[derive(Debug)]
pub(super) struct Groups {
    pub(super) windowing: Windowing,
    pub(super) aggregator: Aggregator,
    /// Everything that is due at this watermark is done, or is being done.
    pub(super) watermark: i64,
    keeps_empty_groups: bool,
    emits_empty_result: bool,
    emits_when_loaded: bool,
    /// `DISTINCT` of an append-only input, whose output is append-only too.
    emits_once: bool,
    /// Groups without a window wait in `closing` for the end of the input.
    emits_at_end: bool,
    /// Otherwise they wait there for their expiry, which may have moved since.
    ttl_ms: Option<i64>,
    results: Results,
    windows: Table,
    panes: Table,
    /// The next window of each key that has panes.
    assembling: Deadlines,
    /// With `EMIT ON TIME`, the windows that have not ended.
    ending: Deadlines,
    closing: Deadlines,
    retained: Deadlines,
    /// The group that is being updated, and one that is merged into it.
    group: Group,
    other: Group,
    value: Vec<u8>,
    page: Entries,
}

/// The key of a window or pane.
pub(super) fn entry_key(first: i64, second: i64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&sortable(first));
    key[8..].copy_from_slice(&sortable(second));
    key
}

fn split_entry_key(key: &[u8]) -> Result<(i64, i64), CorruptState> {
    let (first, rest) = split_time(key)?;
    Ok((first, split_time(rest)?.0))
}

impl Groups {
    pub(super) fn new(plan: &Aggregate, setup: &Setup) -> Result<Groups, PlanError> {
        Ok(Groups {
            windowing: Windowing::new(plan.window.as_ref())?,
            aggregator: Aggregator::new(&plan.calls, setup.table(0), 0)?,
            watermark: MIN_TIMESTAMP,
            keeps_empty_groups: plan.keeps_empty_groups,
            emits_empty_result: plan.emits_empty_result,
            emits_when_loaded: plan.emits_when_loaded(),
            emits_once: plan.calls.is_empty() && !plan.has_changing_input && !setup.is_lowered && plan.ttl_ms.is_none(),
            ttl_ms: plan.ttl_ms,
            emits_at_end: plan.is_batch && (!plan.calls.is_empty() || plan.has_changing_input),
            results: Results::new(plan, setup),
            windows: setup.table(1),
            panes: setup.table(2),
            assembling: Deadlines::recurring(setup.table(3)),
            ending: Deadlines::new(setup.table(4)),
            closing: Deadlines::new(setup.table(5)),
            retained: Deadlines::new(setup.table(6)),
            group: Group::new(),
            other: Group::new(),
            value: Vec::new(),
            page: Entries::default(),
        })
    }

    /// What a large group leaves in the buffers: its encoding, its accumulators and its results.
    pub(super) fn scratch_bytes(&self) -> usize {
        3 * self.value.capacity().saturating_sub(IDLE_BUFFER_BYTES_MAX)
    }

    /// Reads a group, or starts a new one and returns false.
    fn load(&mut self, state: &mut Store, group: leat_state::Group<'_>, entry: &[u8]) -> Result<bool, StageError> {
        let exists = state.get(group, entry, &mut self.value)?;
        if exists {
            self.group.decode(&self.aggregator, &self.value)?;
        } else {
            self.group.reset(&self.aggregator);
        }
        Ok(exists)
    }

    fn store(&mut self, state: &mut Store, group: leat_state::Group<'_>, entry: &[u8]) -> Result<(), StageError> {
        self.value.clear();
        self.group.encode(&self.aggregator, &mut self.value);
        Ok(state.put(group, entry, &self.value)?)
    }

    /// Where the groups of a key are in the store.
    #[inline]
    pub(super) fn id_of(&self, target: Target, key: &[u8]) -> GroupId {
        (if let Target::Pane { .. } = target { self.panes } else { self.windows }).group(key).id()
    }

    /// Applies at least the first of some partials.
    pub(super) fn update(&mut self, updates: Updates<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        match updates.target {
            Target::Window(window) if self.windowing.has_windows() => self.update_window(window, updates, cx),
            Target::Window(_) => self.update_key(updates, cx),
            Target::Pane { first, last_end } => self.update_pane(first, last_end, updates, cx),
            Target::Sessions => self.update_session(updates, cx),
        }
    }

    /// Updates a group without a window.
    fn update_key(&mut self, mut updates: Updates<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        let key = updates.key;
        let exists = self.load(cx.state, self.windows.group(key), &[])?;
        if self.emits_once && self.group.is_emitted {
            updates.for_each(drop);
            return Ok(());
        }
        updates.try_for_each(|partial| self.group.add_or_count_failed(&mut self.aggregator, cx.state, partial))?;
        let is_empty = self.group.rows == 0;
        if is_empty {
            // A sum that has seen an infinity does not return to zero.
            self.aggregator.discard(&self.group.aggregates);
            self.aggregator.reset(&mut self.group.aggregates);
        }
        if self.emits_at_end {
            if !exists {
                self.closing.set(cx.state, (0, 0), key, &[])?;
            }
        } else if is_empty && !self.keeps_empty_groups {
            if self.group.failed_rows == 0 {
                retract(key, None, &mut self.group, cx.out)?;
            }
        } else {
            self.results.update((key, None), &mut self.group, false, &mut self.aggregator, cx)?;
        }
        if is_empty {
            self.group.forget_times();
        }
        let is_kept = !is_empty || self.group.is_emitted || self.group.failed_rows > 0;
        cx.counts.kept[0] = (cx.counts.kept[0] + u64::from(is_kept)).saturating_sub(u64::from(exists));
        if let Some(ttl_ms) = self.ttl_ms {
            // A key whose rows are far behind the watermark is not idle.
            self.group.time = self.group.time.max(self.watermark);
            if !exists {
                self.closing.set(cx.state, (self.group.time.saturating_add(ttl_ms), 0), key, &[])?;
            }
        }
        if is_kept {
            self.store(cx.state, self.windows.group(key), &[])?;
        } else if exists {
            cx.state.delete(self.windows.group(key), &[])?;
        }
        Ok(())
    }

    /// Emits a group of a batch query at once if it is complete, and otherwise adds to the stored one.
    pub(super) fn add_sorted(&mut self, mut sorted: SortedGroup<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        let SortedGroup { key, is_complete, .. } = sorted;
        if is_complete {
            self.group.reset(&self.aggregator);
            cx.counts.kept[0] += 1;
        } else if !self.load(cx.state, self.windows.group(key), &[])? {
            self.closing.set(cx.state, (0, 0), key, &[])?;
            cx.counts.kept[0] += 1;
        }
        let (group, mut distinct) = (&mut self.group, Vec::new());
        while !sorted.records.is_empty() {
            let (meta, partial) = sorted.read_partial()?;
            group.rows = group.rows.saturating_add(meta.weight.unsigned_abs());
            (group.time, group.arrival) = (group.time.max(meta.time), group.arrival.max(meta.arrival));
            let deferred = is_complete.then_some(&mut distinct);
            self.aggregator.add_partial_except(cx.state, &mut group.aggregates, partial, deferred)?;
        }
        if !is_complete {
            return self.store(cx.state, self.windows.group(key), &[]);
        }
        self.aggregator.count_distinct(&mut group.aggregates, &mut distinct);
        self.results.update((key, None), group, false, &mut self.aggregator, cx)
    }

    fn update_window(
        &mut self,
        window: Span,
        mut updates: Updates<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        let key = updates.key;
        if !self.load(cx.state, self.windows.group(key), &entry_key(window.end, window.start))? {
            self.open(key, window, cx)?;
        }
        updates.try_for_each(|partial| self.group.add(&mut self.aggregator, cx.state, partial))?;
        self.finish_update(key, window, cx)
    }

    /// Registers a new window of a key.
    fn open(&mut self, key: &[u8], window: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        cx.counts.kept[0] += 1;
        if self.waits_for_end(window) {
            self.ending.set(cx.state, (window.end, window.start), key, &[])?;
        }
        self.closing.set(cx.state, (window.end, window.start), key, &[])
    }

    fn waits_for_end(&self, window: Span) -> bool {
        self.windowing.emit == Emit::OnTime && window.end > self.watermark
    }

    /// Emits the current group if its changes are shown, and stores it.
    fn finish_update(&mut self, key: &[u8], window: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        if self.windowing.emit != Emit::Final && !self.waits_for_end(window) {
            self.results.update((key, Some(window)), &mut self.group, false, &mut self.aggregator, cx)?;
        }
        self.store(cx.state, self.windows.group(key), &entry_key(window.end, window.start))
    }

    /// Does the next thing that is due at the watermark. Returns false if there is none.
    pub(super) fn fire_next(&mut self, due: &mut Deadline, cx: &mut Context<'_>) -> Result<bool, StageError> {
        if !self.windowing.has_windows() {
            if self.emits_when_loaded && cx.inputs[0].is_loaded {
                self.emit_empty_result(cx)?;
            }
            return if self.watermark == i64::MAX { self.end_next(due, cx) } else { self.expire_next(due, cx) };
        }
        let window = |&Deadline { bounds: (end, start), .. }: &Deadline| Span { start, end };
        let fired_until = self.windowing.fired_until(self.watermark);
        if self.uses_panes() && self.assembling.pop(cx.state, fired_until, due)? {
            self.assembling.prefetch(cx.state, self.panes);
            self.assemble(&due.key, window(due), cx)?;
        } else if self.windowing.emit == Emit::OnTime && self.ending.pop(cx.state, fired_until, due)? {
            self.load_open(cx.state, &due.key, window(due))?;
            self.finish_update(&due.key, window(due), cx)?;
        } else if self.closing.pop(cx.state, self.windowing.closed_until(self.watermark), due)? {
            self.closing.prefetch(cx.state, self.windows);
            self.close(&due.key, window(due), cx)?;
        } else if let Some(retention_ms) = self.windowing.retention_ms
            && self.retained.pop(cx.state, before(self.watermark, retention_ms), due)?
        {
            let window = Some(Span { start: due.bounds.0, end: due.bounds.1 });
            self.group.forget_times();
            GroupRow { key: &due.key, window, results: &due.payload, is_final: true }.emit(-1, &self.group, cx.out)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Forgets the next group without a window that may have expired. Returns false if there is none.
    fn expire_next(&mut self, due: &mut Deadline, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let Some(ttl_ms) = self.ttl_ms else { return Ok(false) };
        if !self.closing.pop(cx.state, self.watermark.saturating_sub(1), due)? {
            return Ok(false);
        }
        self.closing.prefetch(cx.state, self.windows);
        let group = self.windows.group(&due.key);
        if !self.load(cx.state, group, &[])? {
            return Ok(true);
        }
        let expires_at = self.group.time.saturating_add(ttl_ms);
        if expires_at >= self.watermark {
            self.closing.set(cx.state, (expires_at, 0), &due.key, &[])?;
        } else {
            self.aggregator.discard(&self.group.aggregates);
            cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
            cx.counts.freed[0] += self.group.rows;
            cx.state.delete(group, &[])?;
        }
        Ok(true)
    }

    /// Emits the next group without a window that has waited for the end of the input. Returns
    /// false if there is none.
    fn end_next(&mut self, due: &mut Deadline, cx: &mut Context<'_>) -> Result<bool, StageError> {
        if self.emits_at_end && self.closing.pop(cx.state, 0, due)? {
            // A group that has lost all its rows has no state.
            if self.load(cx.state, self.windows.group(&due.key), &[])? {
                self.results.update((&due.key, None), &mut self.group, false, &mut self.aggregator, cx)?;
            }
            return Ok(true);
        }
        if self.emits_empty_result {
            self.emit_empty_result(cx)?;
        }
        Ok(false)
    }

    /// Gives an aggregation without keys its only group, unless it has it.
    fn emit_empty_result(&mut self, cx: &mut Context<'_>) -> Result<(), StageError> {
        if self.load(cx.state, self.windows.group(&[]), &[])? {
            return Ok(());
        }
        self.results.update((&[], None), &mut self.group, false, &mut self.aggregator, cx)?;
        cx.counts.kept[0] += 1;
        self.store(cx.state, self.windows.group(&[]), &[])
    }

    fn load_open(&mut self, state: &mut Store, key: &[u8], window: Span) -> Result<(), StageError> {
        let exists = self.load(state, self.windows.group(key), &entry_key(window.end, window.start))?;
        if exists { Ok(()) } else { Err(CorruptState("an open window has no state").into()) }
    }

    fn close(&mut self, key: &[u8], window: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        self.load_open(cx.state, key, window)?;
        self.emit_final(key, window, cx)?;
        self.aggregator.discard(&self.group.aggregates);
        cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
        Ok(cx.state.delete(self.windows.group(key), &entry_key(window.end, window.start))?)
    }

    fn emit_final(&mut self, key: &[u8], window: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        self.results.update((key, Some(window)), &mut self.group, true, &mut self.aggregator, cx)?;
        cx.counts.freed[0] += self.group.rows;
        if std::mem::take(&mut self.group.is_emitted) && self.windowing.retention_ms.is_some() {
            self.retained.set(cx.state, (window.start, window.end), key, &self.group.results)?;
        }
        Ok(())
    }
}
