//! The open sessions of a partial phase that do not fit in its memory.

use leat_plan::window::Span;
use leat_rows::codec::CorruptState;
use leat_state::{Entries, Store};

use super::groups::entry_key;
use crate::operator::{Setup, Step, StepResult, Table};
use crate::stage::StageError;
use crate::timers::{Timers, sortable, split_time};

const PAGE_SESSIONS: usize = 256;

#[derive(Debug)]
pub(super) struct SpilledSessions {
    /// For each key, the end and start of its sessions.
    sessions: Table,
    /// A timer at the end of each session, with its start and key.
    ends: Timers,
    page: Entries,
}

impl SpilledSessions {
    pub(super) fn new(setup: &Setup) -> SpilledSessions {
        SpilledSessions { sessions: setup.table(0), ends: Timers::new(setup.table(1)), page: Entries::default() }
    }

    pub(super) fn insert(&mut self, state: &mut Store, key: &[u8], session: Span) -> Result<(), StageError> {
        state.put(self.sessions.group(key), &entry_key(session.end, session.start), &[])?;
        self.ends.set(state, session.end, &timer_id(key, session), &[])
    }

    pub(super) fn remove(&mut self, state: &mut Store, key: &[u8], session: Span) -> Result<(), StageError> {
        state.delete(self.sessions.group(key), &entry_key(session.end, session.start))?;
        self.ends.cancel(state, session.end, &timer_id(key, session))
    }

    /// The key's first session that ends at or after `time`.
    pub(super) fn first(&mut self, state: &mut Store, key: &[u8], time: i64) -> Result<Option<Span>, StageError> {
        if self.ends.is_known_empty() {
            return Ok(None);
        }
        state.scan(self.sessions.group(key), &sortable(time), 1, &mut self.page)?;
        Ok(self.page.get(0).map(|(entry, _)| split_session(entry)).transpose()?.map(|(session, _)| session))
    }

    /// Deletes the sessions that end at or before `time`.
    pub(super) fn expire(&mut self, state: &mut Store, time: i64) -> StepResult {
        self.ends.take_due(state, time.saturating_add(1), PAGE_SESSIONS, &mut self.page)?;
        for (timer, _) in self.page.iter() {
            let (session, key) = split_session(timer)?;
            state.delete(self.sessions.group(key), &entry_key(session.end, session.start))?;
        }
        Ok(if self.page.is_empty() { Step::Done } else { Step::Yield })
    }
}

fn timer_id(key: &[u8], session: Span) -> Vec<u8> {
    [&sortable(session.start)[..], key].concat()
}

fn split_session(bytes: &[u8]) -> Result<(Span, &[u8]), CorruptState> {
    let (end, rest) = split_time(bytes)?;
    let (start, rest) = split_time(rest)?;
    Ok((Span { start, end }, rest))
}
