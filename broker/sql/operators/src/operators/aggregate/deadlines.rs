//! A queue of windows and keys that wait for the watermark, which is consumed one at a time.

use leat_state::{Entries, PREFETCH_GROUPS, Store};

use crate::operator::Table;
use crate::stage::StageError;
use crate::timers::{Timers, sortable, split_time};

const PAGE_TIMERS: usize = 256;

/// A window and key whose time has come.
#[derive(Debug, Default)]
pub(super) struct Deadline {
    /// The bound of the window that the queue is ordered by, and its other bound.
    pub(super) bounds: (i64, i64),
    pub(super) key: Vec<u8>,
    pub(super) payload: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Deadlines {
    timers: Timers,
    id: Vec<u8>,
    /// Timers that were removed from the store, and the next one to return.
    page: Entries,
    next: usize,
    /// If a deadline can add a later one, a page must not reach beyond the time of the last
    /// deadline that was returned, which is this.
    time: Option<i64>,
}

impl Deadlines {
    pub(super) fn new(table: Table) -> Deadlines {
        Deadlines { timers: Timers::new(table), id: Vec::new(), page: Entries::default(), next: 0, time: None }
    }

    /// A queue that stays in order if later deadlines are added while it is consumed.
    pub(super) fn recurring(table: Table) -> Deadlines {
        Deadlines { time: Some(i64::MIN), ..Deadlines::new(table) }
    }

    fn set_id(&mut self, bound: i64, key: &[u8]) {
        self.id.clear();
        self.id.extend(sortable(bound));
        self.id.extend_from_slice(key);
    }

    pub(super) fn set(
        &mut self,
        state: &mut Store,
        bounds: (i64, i64),
        key: &[u8],
        payload: &[u8],
    ) -> Result<(), StageError> {
        self.set_id(bounds.1, key);
        self.timers.set(state, bounds.0, &self.id, payload)
    }

    /// Must not be called until [`Deadlines::pop`] has returned false.
    pub(super) fn cancel(&mut self, state: &mut Store, bounds: (i64, i64), key: &[u8]) -> Result<(), StageError> {
        self.set_id(bounds.1, key);
        self.timers.cancel(state, bounds.0, &self.id)
    }

    /// Moves the first deadline at or before `until` to `deadline`. Returns false if there is none.
    pub(super) fn pop(&mut self, state: &mut Store, until: i64, deadline: &mut Deadline) -> Result<bool, StageError> {
        if self.next >= self.page.len() {
            self.next = 0;
            let end = self.time.map_or(until, |time| time.min(until)).saturating_add(1);
            self.timers.take_due(state, end, PAGE_TIMERS, &mut self.page)?;
            if self.page.is_empty() && self.time.is_some() {
                self.timers.take_due(state, until.saturating_add(1), 1, &mut self.page)?;
            }
        }
        let Some((timer, payload)) = self.page.get(self.next) else { return Ok(false) };
        self.next += 1;
        let (time, id) = split_time(timer)?;
        let (other_bound, key) = split_time(id)?;
        self.time = self.time.and(Some(time));
        deadline.bounds = (time, other_bound);
        key.clone_into(&mut deadline.key);
        payload.clone_into(&mut deadline.payload);
        Ok(true)
    }

    /// Prefetches the next keys in a table, once for every [`PREFETCH_GROUPS`] deadlines.
    #[inline]
    pub(super) fn prefetch(&self, state: &mut Store, table: Table) {
        if self.next % PREFETCH_GROUPS == 1 && self.next < self.page.len() {
            let keys = (self.next..).map_while(|index| self.page.get(index)?.0.get(2 * size_of::<i64>()..));
            state.prefetch(keys.map(|key| table.group(key).id()));
        }
    }
}
