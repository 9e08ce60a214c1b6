//! The entries of a store: a write buffer in front of sorted runs. Knows nothing of other stores.

use std::sync::Arc;

use crate::buffer::Buffer;
use crate::encoding::{compare, recycle};
use crate::gaps::Gaps;
use crate::key::{HashedGroup, KEY_CAPACITY_MAX};
use crate::run::{Access, MergingCursor, Run, RunStack, RunWriter, entry_cost};
use crate::{Backend, Entries, Error};

/// While a merge is in progress, each write pays for merging this many times its own cost. It must
/// exceed the write amplification, or runs would pile up.
const MERGE_PACE: usize = 16;

/// The cost of one step of a merge, which takes a few milliseconds.
const MERGE_STEP_COST: usize = 2 << 20;

/// Why a visit ended before the last entry.
pub(crate) enum Stop {
    Done,
    /// The visit is to be repeated from this full key.
    SkipTo(Vec<u8>),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

pub(crate) struct Content {
    backend: Arc<Backend>,
    buffer: Buffer,
    stack: RunStack,
    gaps: Gaps,
    /// The cost of merging that writes have incurred and not yet paid.
    merge_debt: usize,
    /// Keys arrive in order, so that all flushes form one run.
    is_importing: bool,
    cursor: MergingCursor,
    full_key: Vec<u8>,
}

impl Content {
    pub(crate) fn new(backend: Arc<Backend>, is_importing: bool) -> Content {
        Content {
            backend,
            buffer: Buffer::default(),
            stack: RunStack::default(),
            gaps: Gaps::default(),
            merge_debt: 0,
            is_importing,
            cursor: MergingCursor::default(),
            full_key: Vec::new(),
        }
    }

    #[inline]
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.buffer.bytes()
    }

    /// Excludes the writers of merges, which have their own reservations.
    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer.bytes() + self.stack.memory_bytes() + self.gaps.memory_bytes() + self.cursor.memory_bytes()
    }

    #[inline]
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.stack.disk_bytes()
    }

    #[inline]
    pub(crate) fn run_count(&self) -> usize {
        self.stack.runs().len()
    }

    #[inline]
    pub(crate) fn get(&mut self, group: HashedGroup<'_>, key: &[u8], value: &mut Vec<u8>) -> Result<bool, Error> {
        let reader = |found: &[u8]| value.extend_from_slice(found);
        match self.buffer.get(group, key) {
            Some(found) => Ok(found.map(reader).is_some()),
            None => self.get_from_runs(group, key, reader),
        }
    }

    #[inline]
    pub(crate) fn prefetch(&self, ids: &[u64]) {
        self.buffer.prefetch(ids);
    }

    #[inline]
    fn get_from_runs(&mut self, group: HashedGroup<'_>, key: &[u8], reader: impl FnOnce(&[u8])) -> Result<bool, Error> {
        if self.run_count() == 0 {
            return Ok(false);
        }
        group.write_full_key(key, &mut self.full_key);
        let result = self.cursor.get(self.stack.runs(), &self.full_key, reader);
        recycle(&mut self.full_key, KEY_CAPACITY_MAX);
        result
    }

    #[inline]
    pub(crate) fn put(&mut self, group: HashedGroup<'_>, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.buffer.put(group, key, Some(value));
        if !self.gaps.is_empty() {
            group.write_full_key(key, &mut self.full_key);
            self.gaps.on_put(&self.full_key);
            recycle(&mut self.full_key, KEY_CAPACITY_MAX);
            self.trim_gaps();
        }
        self.pay_for_write(group.key.len() + key.len() + value.len())
    }

    /// Writes a tombstone only if a run has a value for the key. The lookup is cheap, since the key
    /// was usually just read, and it keeps short-lived entries from leaving anything behind.
    #[inline]
    pub(crate) fn delete(&mut self, group: HashedGroup<'_>, key: &[u8]) -> Result<(), Error> {
        if self.get_from_runs(group, key, |_| {})? {
            self.buffer.put(group, key, None);
            self.pay_for_write(group.key.len() + key.len())
        } else {
            self.buffer.remove(group, key, |_| false);
            Ok(())
        }
    }

    pub(crate) fn delete_all(&mut self, group: HashedGroup<'_>, entries: &Entries) -> Result<(), Error> {
        if self.run_count() > 0 {
            return entries.iter().try_for_each(|(key, _)| self.delete(group, key));
        }
        let mut keys = entries.iter().map(|(key, _)| key).peekable();
        while let Some(first) = keys.next() {
            self.buffer.remove(group, first, |stored| keys.next_if(|key| compare(key, stored).is_eq()).is_some());
        }
        Ok(())
    }

    #[inline]
    fn pay_for_write(&mut self, bytes: usize) -> Result<(), Error> {
        if self.stack.is_merging() {
            self.merge_debt += MERGE_PACE * entry_cost(bytes);
            // With a small budget, a whole buffer costs less than a full step.
            if self.merge_debt as u64 >= self.backend.budget_bytes().min(MERGE_STEP_COST as u64 / 8) {
                // Only a large entry owes more than a step, and writing it is slow anyway.
                self.merge(self.merge_debt.min(MERGE_STEP_COST.max(MERGE_PACE * bytes)))?;
            }
        }
        Ok(())
    }

    fn merge(&mut self, cost_max: usize) -> Result<(), Error> {
        let cost = self.stack.merge_step(cost_max, &self.backend)?;
        self.merge_debt = if self.stack.is_merging() { self.merge_debt.saturating_sub(cost) } else { 0 };
        if self.run_count() == 0 {
            self.gaps = Gaps::default();
        }
        Ok(())
    }

    fn trim_gaps(&mut self) {
        self.gaps.trim((self.backend.budget_bytes() / 256).clamp(2 << 10, 1 << 20) as usize);
    }

    #[inline]
    pub(crate) fn scan(
        &mut self,
        group: HashedGroup<'_>,
        from: &[u8],
        limit: usize,
        entries: &mut Entries,
    ) -> Result<(), Error> {
        let mut collect = |key: &[u8], value: &[u8]| {
            entries.push(key, value);
            if entries.is_full(limit) { Err(Stop::Done) } else { Ok(()) }
        };
        if self.run_count() == 0 {
            // The only reason to stop is that the results are full.
            _ = self.buffer.visit_group(group, from, |key, value| value.map_or(Ok(()), |value| collect(key, value)));
            return Ok(());
        }
        let Content { buffer, stack, gaps, cursor, full_key, .. } = self;
        group.write_full_key(from, full_key);
        let mut visitor = |found: HashedGroup<'_>, key: &[u8], value: Option<&[u8]>| match value {
            _ if found.compare(group).is_ne() => Err(Stop::Done),
            Some(value) => {
                gaps.end_tombstones();
                collect(key, value)
            }
            None => gaps.on_tombstone(group, key).map_or(Ok(()), |end| Err(Stop::SkipTo(end.to_vec()))),
        };
        let result = visit(buffer, stack.runs(), cursor, full_key, Access::Group, &mut visitor);
        self.gaps.end_tombstones();
        self.trim_gaps();
        result
    }

    /// Visits all values and tombstones from a full key on.
    pub(crate) fn visit_all(
        &mut self,
        from: &[u8],
        mut visitor: impl FnMut(HashedGroup<'_>, &[u8], Option<&[u8]>) -> Result<(), Stop>,
    ) -> Result<(), Error> {
        from.clone_into(&mut self.full_key);
        visit(&self.buffer, self.stack.runs(), &mut self.cursor, &mut self.full_key, Access::Sequential, &mut visitor)
    }

    /// Moves the write buffer to a run. Changes nothing if it fails.
    pub(crate) fn flush(&mut self) -> Result<(), Error> {
        let mut writer = RunWriter::new(&self.backend, self.buffer.bytes() as u64);
        let mut full_key = Vec::new();
        self.buffer.visit(HashedGroup::start_of(0), &[], |group, key, value| {
            group.write_full_key(key, &mut full_key);
            writer.add(&full_key, value)
        })?;
        let run = writer.finish()?;
        self.buffer = Buffer::default();
        if self.is_importing {
            self.stack.extend(run);
        } else {
            self.stack.push(run, &self.backend);
        }
        Ok(())
    }

    /// Ends an import, whose remaining entries may be in a run.
    pub(crate) fn finish_import(&mut self, rest: Run) {
        self.stack.extend(rest);
        self.is_importing = false;
    }

    /// Whether the buffer is mostly tombstones that would free much of the runs. They are small, so
    /// the budget may never force them out.
    #[inline]
    fn should_flush_tombstones(&self) -> bool {
        let counts = self.buffer.counts();
        counts.tombstones > counts.values && 2 * counts.tombstones >= self.stack.values()
    }

    #[inline]
    pub(crate) fn needs_maintenance(&self) -> bool {
        self.stack.is_merging() || self.should_flush_tombstones()
    }

    pub(crate) fn maintain(&mut self) -> Result<(), Error> {
        if self.stack.is_merging() {
            self.merge(MERGE_STEP_COST)
        } else if self.should_flush_tombstones() {
            self.flush()
        } else {
            Ok(())
        }
    }
}

/// Visits the newest entry of each key from the full key `position` on. With [`Access::Group`], the
/// visitor must stop at the first entry of another group.
fn visit(
    buffer: &Buffer,
    runs: &[Run],
    cursor: &mut MergingCursor,
    position: &mut Vec<u8>,
    access: Access,
    visitor: &mut impl FnMut(HashedGroup<'_>, &[u8], Option<&[u8]>) -> Result<(), Stop>,
) -> Result<(), Error> {
    let result = loop {
        cursor.seek(runs, position, access)?;
        let (first, from) = HashedGroup::split(position).expect("a position is a full key");
        let mut on_buffered = |group: HashedGroup<'_>, key: &[u8], value: Option<&[u8]>| {
            visit_runs(runs, cursor, Some((group, key)), visitor)?;
            visitor(group, key, value)
        };
        let buffered = match access {
            Access::Group => buffer.visit_group(first, from, |key, value| on_buffered(first, key, value)),
            Access::Sequential => buffer.visit(first, from, on_buffered),
        };
        match buffered.and_then(|()| visit_runs(runs, cursor, None, visitor)) {
            Ok(()) | Err(Stop::Done) => break Ok(()),
            Err(Stop::Failed(error)) => break Err(error),
            Err(Stop::SkipTo(key)) => *position = key,
        }
    };
    cursor.release();
    recycle(position, KEY_CAPACITY_MAX);
    result
}

/// Visits the entries of the runs before a buffered entry, and skips the one that it hides.
#[inline]
fn visit_runs(
    runs: &[Run],
    cursor: &mut MergingCursor,
    buffered: Option<(HashedGroup<'_>, &[u8])>,
    visitor: &mut impl FnMut(HashedGroup<'_>, &[u8], Option<&[u8]>) -> Result<(), Stop>,
) -> Result<(), Stop> {
    while let Some((full_key, value)) = cursor.current() {
        let Some((group, key)) = HashedGroup::split(full_key) else {
            return Err(Error::Corrupt("a key in a state file is malformed").into());
        };
        match buffered.map(|(other, other_key)| group.compare(other).then_with(|| compare(key, other_key))) {
            Some(order) if order.is_gt() => break,
            Some(order) if order.is_eq() => {}
            _ => visitor(group, key, value)?,
        }
        cursor.advance(runs)?;
    }
    Ok(())
}
