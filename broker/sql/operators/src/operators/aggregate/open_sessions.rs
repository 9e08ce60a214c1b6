//! The open sessions of a partition's own rows. A row that would be late for a session of its own
//! still counts if it falls into one of these.
//!
//! Their memory is bounded. Beyond the bound, the sessions that end first move to the store. Plans
//! from before feature level 5 forget them, which makes such rows late.

use foldhash::HashMap;
use leat_plan::window::Span;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len};
use leat_state::Store;

use super::spilled_sessions::SpilledSessions;
use crate::operator::{Setup, StepResult};
use crate::stage::StageError;

/// Which rows are late depends on these values, so they cannot change for a running pipeline.
const BYTES_MAX: usize = 8 << 20;
const SESSION_BYTES: usize = 96;
const PRUNE_BYTES_MIN: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct OpenSessions {
    /// The sessions of each key, in time order. Closed ones stay until they are pruned.
    keys: HashMap<Box<[u8]>, Vec<Span>>,
    bytes: usize,
    bytes_after_pruning: usize,
    spills: bool,
    spilled: SpilledSessions,
}

impl OpenSessions {
    pub(super) fn new(setup: &Setup) -> OpenSessions {
        OpenSessions {
            keys: HashMap::default(),
            bytes: 0,
            bytes_after_pruning: 0,
            spills: setup.limits.spills_sessions,
            spilled: SpilledSessions::new(setup),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the session that a row would form alone. Returns `None` if the row is late: neither that
    /// session nor one that it touches ends after `closed_until`. Otherwise returns the earliest end of a
    /// session that the row can affect, whichever rows other partitions add. Closed sessions that end after
    /// `pruned_until` are kept.
    pub(super) fn add(
        &mut self,
        state: &mut Store,
        key: &[u8],
        mut session: Span,
        closed_until: i64,
        pruned_until: i64,
    ) -> Result<Option<i64>, StageError> {
        let mut first_end = session.start;
        while let Some(other) = self.spilled.first(state, key, session.start.max(closed_until.saturating_add(1)))?
            && other.start <= session.end
        {
            self.spilled.remove(state, key, other)?;
            session = union(session, other);
        }
        match self.keys.get_mut(key) {
            Some(sessions) => {
                let first = sessions.partition_point(|other| other.end < session.start || other.end <= closed_until);
                let count = sessions[first..].iter().take_while(|other| other.start <= session.end).count();
                if count == 0 && session.end <= closed_until {
                    return Ok(None);
                }
                if count > 0 && sessions[first].start <= first_end {
                    first_end = first_end.max(sessions[first].end);
                }
                if count == 1 {
                    sessions[first] = union(sessions[first], session);
                } else {
                    session = sessions.drain(first..first + count).fold(session, union);
                    sessions.insert(first, session);
                }
                self.bytes = self.bytes + size(key) - count * size(key);
            }
            None if session.end <= closed_until => return Ok(None),
            None => {
                self.keys.insert(key.into(), vec![session]);
                self.bytes += size(key);
            }
        }
        if self.bytes >= (2 * self.bytes_after_pruning).clamp(PRUNE_BYTES_MIN, BYTES_MAX) {
            self.prune(state, pruned_until)?;
        }
        Ok(Some(first_end))
    }

    /// Whether a session of the key ends within these times.
    pub(super) fn any_ends(&mut self, state: &mut Store, key: &[u8], from: i64, to: i64) -> Result<bool, StageError> {
        let sessions = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        let in_memory = sessions.get(sessions.partition_point(|session| session.end < from)).copied();
        Ok([in_memory, self.spilled.first(state, key, from)?].iter().flatten().any(|session| session.end <= to))
    }

    /// Deletes closed sessions from the store.
    pub(super) fn expire(&mut self, state: &mut Store, closed_until: i64) -> StepResult {
        self.spilled.expire(state, closed_until)
    }

    fn prune(&mut self, state: &mut Store, closed_until: i64) -> Result<(), StageError> {
        self.forget_until(closed_until);
        while self.bytes > BYTES_MAX / 4 * 3 {
            let mut ends: Vec<i64> = self.keys.values().flatten().map(|session| session.end).collect();
            let quartile = ends.len() / 4;
            let end = *ends.select_nth_unstable(quartile).1;
            if self.spills {
                for (key, sessions) in &self.keys {
                    let mut oldest = sessions.iter().filter(|session| session.end <= end);
                    oldest.try_for_each(|session| self.spilled.insert(state, key, *session))?;
                }
            }
            self.forget_until(end);
        }
        self.bytes_after_pruning = self.bytes;
        Ok(())
    }

    fn forget_until(&mut self, end: i64) {
        self.bytes = 0;
        self.keys.retain(|key, sessions| {
            sessions.retain(|session| session.end > end);
            self.bytes += sessions.len() * size(key);
            !sessions.is_empty()
        });
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_unstable_by_key(|(key, _)| *key);
        put_len(out, self.bytes_after_pruning);
        put_len(out, keys.len());
        for (key, sessions) in keys {
            put_bytes(out, key);
            put_len(out, sessions.len());
            for session in sessions {
                put_int(out, session.start);
                put_int(out, session.end.wrapping_sub(session.start));
            }
        }
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.bytes_after_pruning = reader.uint()?.min(BYTES_MAX as u64) as usize;
        for _ in 0..reader.len()? {
            let key = reader.bytes()?;
            let sessions = self.keys.entry(key.into()).or_default();
            for _ in 0..reader.len()? {
                let start = reader.int()?;
                sessions.push(Span { start, end: start.wrapping_add(reader.int()?) });
                self.bytes += size(key);
            }
        }
        Ok(())
    }
}

fn union(a: Span, b: Span) -> Span {
    Span { start: a.start.min(b.start), end: a.end.max(b.end) }
}

/// The estimated memory of a session.
fn size(key: &[u8]) -> usize {
    SESSION_BYTES + key.len()
}
