//! Merges partials with the sessions that they touch. The open sessions of a key never touch each
//! other, so their order by end is also their order by start.

use leat_plan::window::Span;

use super::{Groups, entry_key, split_entry_key};
use crate::operator::Context;
use crate::operators::aggregate::pending::Updates;
use crate::operators::aggregate::results::retract;
use crate::stage::StageError;

impl Groups {
    /// Applies the partials, which are sorted by start, that end up in the same session as the
    /// first.
    pub(super) fn update_session(&mut self, mut updates: Updates<'_>, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (key, mut merged) = (updates.key, None::<Span>);
        // The last stored session that was merged. It is removed only if its window changes.
        let mut stored = None::<Span>;
        self.group.reset(&self.aggregator);
        while let Some(partial) =
            updates.next_if(|it| merged.is_none_or(|session| it.header.windows.first.start <= session.end))
        {
            let added = partial.0.header.windows.first;
            while let Some(touched) = self.load_touched(key, added, stored, cx)? {
                if let Some(previous) = stored.replace(touched) {
                    self.remove_session(key, previous, cx)?;
                }
                self.group.absorb(&mut self.aggregator, cx.state, &mut self.other)?;
                self.group.is_emitted = self.other.is_emitted;
                std::mem::swap(&mut self.group.results, &mut self.other.results);
                merged = Some(union(merged, touched));
            }
            self.group.add(&mut self.aggregator, cx.state, partial)?;
            merged = Some(union(merged, added));
        }
        let Some(session) = merged else { return Ok(()) };
        if stored.is_none() && session.end <= self.windowing.closed_until(self.watermark) {
            cx.counts.late.iter_mut().for_each(|late| *late += self.group.rows);
            self.aggregator.discard(&self.group.aggregates);
            return Ok(());
        }
        if stored != merged {
            stored.map_or(Ok(()), |previous| self.remove_session(key, previous, cx))?;
            self.open(key, session, cx)?;
        }
        self.finish_update(key, session, cx)
    }

    /// Reads the first session after `previous` that `added` touches into `other`.
    fn load_touched(
        &mut self,
        key: &[u8],
        added: Span,
        previous: Option<Span>,
        cx: &mut Context<'_>,
    ) -> Result<Option<Span>, StageError> {
        let first_end = match previous {
            Some(previous) if added.end <= previous.end => return Ok(None),
            Some(previous) => added.start.max(previous.end + 1),
            None => added.start,
        };
        cx.state.scan(self.windows.group(key), &entry_key(first_end, i64::MIN), 1, &mut self.page)?;
        let Some((entry, value)) = self.page.get(0) else { return Ok(None) };
        let (end, start) = split_entry_key(entry)?;
        if start > added.end {
            return Ok(None);
        }
        self.other.decode(&self.aggregator, value)?;
        Ok(Some(Span { start, end }))
    }

    /// Removes a session that has become a part of the current group, which has its emitted row.
    fn remove_session(&mut self, key: &[u8], session: Span, cx: &mut Context<'_>) -> Result<(), StageError> {
        retract(key, Some(session), &mut self.group, cx.out)?;
        cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
        if self.waits_for_end(session) {
            self.ending.cancel(cx.state, (session.end, session.start), key)?;
        }
        self.closing.cancel(cx.state, (session.end, session.start), key)?;
        Ok(cx.state.delete(self.windows.group(key), &entry_key(session.end, session.start))?)
    }
}

fn union(merged: Option<Span>, other: Span) -> Span {
    merged.map_or(other, |merged| Span { start: merged.start.min(other.start), end: merged.end.max(other.end) })
}
