//! The open sessions of a partition's own rows. A row that would be late for a session of its own
//! still counts if it falls into one of these.
//!
//! Their memory is bounded. Beyond the bound, the sessions that end first are forgotten, which only
//! makes such rows late.

use foldhash::HashMap;

use crate::codec::{CorruptState, Reader, put_bytes, put_int, put_len};
use crate::window::Span;

/// Which rows are late depends on these values, so they cannot change for a running pipeline.
const BYTES_MAX: usize = 8 << 20;
const SESSION_BYTES: usize = 96;
const PRUNE_BYTES_MIN: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct OpenSessions {
    /// The sessions of each key, in time order. Closed ones stay until they are pruned.
    keys: HashMap<Box<[u8]>, Vec<Span>>,
    bytes: usize,
    bytes_after_pruning: usize,
}

impl OpenSessions {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the session that a row would form alone. Returns false if the row is late: neither that
    /// session nor one that it touches ends after `closed_until`. Closed sessions that end after
    /// `pruned_until` are kept.
    pub(super) fn add(&mut self, key: &[u8], mut session: Span, closed_until: i64, pruned_until: i64) -> bool {
        match self.keys.get_mut(key) {
            Some(sessions) => {
                let first = sessions.partition_point(|other| other.end < session.start || other.end <= closed_until);
                let count = sessions[first..].iter().take_while(|other| other.start <= session.end).count();
                if count == 0 && session.end <= closed_until {
                    return false;
                }
                for other in &sessions[first..first + count] {
                    session = Span { start: session.start.min(other.start), end: session.end.max(other.end) };
                }
                sessions.drain(first..first + count);
                sessions.insert(first, session);
                self.bytes = self.bytes + size(key) - count * size(key);
            }
            None if session.end <= closed_until => return false,
            None => {
                self.keys.insert(key.into(), vec![session]);
                self.bytes += size(key);
            }
        }
        if self.bytes >= (2 * self.bytes_after_pruning).clamp(PRUNE_BYTES_MIN, BYTES_MAX) {
            self.prune(pruned_until);
        }
        true
    }

    /// Whether a session of the key ends within these times.
    pub(super) fn any_ends(&self, key: &[u8], from: i64, to: i64) -> bool {
        let sessions = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        sessions.get(sessions.partition_point(|session| session.end < from)).is_some_and(|session| session.end <= to)
    }

    fn prune(&mut self, closed_until: i64) {
        self.forget_until(closed_until);
        while self.bytes > BYTES_MAX / 4 * 3 {
            let mut ends: Vec<i64> = self.keys.values().flatten().map(|session| session.end).collect();
            let quartile = ends.len() / 4;
            self.forget_until(*ends.select_nth_unstable(quartile).1);
        }
        self.bytes_after_pruning = self.bytes;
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

/// The estimated memory of a session.
fn size(key: &[u8]) -> usize {
    SESSION_BYTES + key.len()
}
