//! Overlapping windows whose changes are not shown yet. A partial is added to one *pane*, which
//! holds a key's rows for a range of windows, and a window is assembled from its panes when it is
//! due.

use leat_plan::Emit;
use leat_plan::window::Span;
use leat_rows::codec::CorruptState;

use super::{Groups, entry_key, split_entry_key};
use crate::operator::Context;
use crate::operators::aggregate::aggregator::continue_after;
use crate::operators::aggregate::pending::Updates;
use crate::operators::aggregate::windowing::Shape;
use crate::stage::StageError;

const PAGE_PANES: usize = 32;

impl Groups {
    pub(in super::super) fn uses_panes(&self) -> bool {
        self.windowing.emit != Emit::Changes
            && matches!(&self.windowing.shape, Shape::Slices(slicer) if slicer.overlaps())
    }

    pub(super) fn update_pane(
        &mut self,
        first: Span,
        last_end: i64,
        mut updates: Updates<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        let (panes, entry) = (self.panes.group(updates.key), entry_key(first.end, last_end));
        if !self.load(cx.state, panes, &entry)? {
            cx.counts.kept[0] += 1;
            self.assembling.set(cx.state, (first.end, first.start), updates.key, &[])?;
        }
        updates.try_for_each(|partial| self.group.add(&mut self.aggregator, cx.state, partial))?;
        self.store(cx.state, panes, &entry)
    }

    /// Emits a window of a key. The earlier windows of the key have been assembled.
    pub(super) fn assemble(&mut self, key: &[u8], window: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        let Shape::Slices(slicer) = &self.windowing.shape else { return Err(CorruptState("unexpected pane").into()) };
        let (next, is_cumulating) = (slicer.nth_window(window, 1), slicer.is_cumulating());
        let last_end = self.merge_panes(key, window, is_cumulating, cx)?;
        let has_next = last_end > window.end;
        if has_next {
            self.assembling.set(cx.state, (next.end, next.start), key, &[])?;
        }
        // The next cumulating window contains this one, which therefore replaces its panes.
        let is_pane = has_next && is_cumulating;
        if is_pane {
            cx.counts.kept[0] += 1;
            self.store(cx.state, self.panes.group(key), &entry_key(window.end, last_end))?;
        }
        if self.windowing.emit == Emit::Final {
            self.emit_final(key, window, cx)?;
            if !is_pane {
                self.aggregator.discard(&self.group.aggregates);
            }
            return Ok(());
        }
        if is_pane {
            std::mem::swap(&mut self.group, &mut self.other);
            self.group.reset(&self.aggregator);
            self.group.merge(&mut self.aggregator, cx.state, &self.other)?;
        }
        self.open(key, window, cx)?;
        self.finish_update(key, window, cx)
    }

    /// Makes the current group that of a window. Removes the panes that end with the window, or
    /// else all. Returns the end of the last window of any of these panes.
    fn merge_panes(
        &mut self,
        key: &[u8],
        window: Span,
        removes_all: bool,
        cx: &mut Context<'_>,
    ) -> Result<i64, StageError> {
        let (panes, mut max_end) = (self.panes.group(key), window.end);
        self.group.reset(&self.aggregator);
        // The first window of each pane ends after the pane's rows, and so after this window's
        // start.
        self.value.clear();
        self.value.extend(entry_key(window.start, i64::MIN));
        loop {
            let has_more = cx.state.scan(panes, &self.value, PAGE_PANES, &mut self.page)?;
            for (entry, value) in self.page.iter() {
                let (first_end, last_end) = split_entry_key(entry)?;
                if first_end > window.end {
                    return Ok(max_end);
                }
                max_end = max_end.max(last_end);
                self.other.decode(&self.aggregator, value)?;
                if removes_all || last_end <= window.end {
                    self.group.absorb(&mut self.aggregator, cx.state, &mut self.other)?;
                    cx.state.delete(panes, entry)?;
                    cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
                } else {
                    self.group.merge(&mut self.aggregator, cx.state, &self.other)?;
                }
            }
            if !has_more {
                return Ok(max_end);
            }
            continue_after(&self.page, &mut self.value);
        }
    }
}
