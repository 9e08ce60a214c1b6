//! The session windows of a merge stage. Each source partition sends fragments (its own part of a
//! session), which are merged if they are within the inactivity gap of each other.

use super::StageError;
use super::accumulators::Accumulators;
use super::keyed::KeyedStore;
use super::open_sessions::{self, OpenSessions, SessionConfig};
use super::panes::Key;
use crate::SpillStore;
use leat_plan::aggregate::AggregateOverflow;
use leat_plan::window::Span;
use leat_plan::{Aggregate, AggregateCall};
use leat_rows::codec::{CorruptState, Reader, put_int};

#[derive(Debug)]
struct Session {
    first_time: i64,
    last_time: i64,
    accumulators: Accumulators,
    /// Whether the session was emitted since its last change.
    is_emitted: bool,
}

#[derive(Debug)]
pub(crate) struct MergedSessions {
    config: SessionConfig,
    keys: KeyedStore<OpenSessions<Session>>,
    session_count: usize,
}

impl MergedSessions {
    pub(crate) fn new(aggregate: &Aggregate, gap_ms: i64) -> MergedSessions {
        MergedSessions { config: SessionConfig::new(aggregate, gap_ms), keys: KeyedStore::new(), session_count: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.session_count
    }

    /// Adds a fragment. Returns the window of the session that contains it, and the windows of the
    /// sessions that this one replaces.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        first_time: i64,
        last_time: i64,
        accumulators: Accumulators,
    ) -> Result<(Span, Vec<Span>), StageError> {
        let (config, session) = (&self.config, Session { first_time, last_time, accumulators, is_emitted: false });
        let (merged_window, mut replaced) =
            self.keys.with_state(config, key, |open| add_fragment(config, open, session))??;
        self.session_count = self.session_count + 1 - replaced.len();
        replaced.retain(|replaced_window| *replaced_window != merged_window);
        Ok((merged_window, replaced))
    }

    pub(crate) fn accumulators(&mut self, key: &[u8], span: Span) -> Result<Option<Accumulators>, StageError> {
        let gap_ms = self.config.gap_ms;
        self.keys.with_state(&self.config, key, |open| {
            open.0.iter().find(|session| window(session, gap_ms) == span).map(|session| session.accumulators.clone())
        })
    }

    /// Marks the current result of a session as emitted.
    pub(crate) fn mark_emitted(&mut self, key: &[u8], span: Span) -> Result<(), StageError> {
        let gap_ms = self.config.gap_ms;
        self.keys.with_state(&self.config, key, |open| {
            open.0
                .iter_mut()
                .filter(|session| window(session, gap_ms) == span)
                .for_each(|session| session.is_emitted = true);
        })
    }

    /// Returns the sessions that have ended and were not emitted since they changed, and marks them
    /// as emitted.
    pub(crate) fn fire_ended(&mut self, watermark: i64) -> Result<Vec<(Span, Key)>, StageError> {
        let (gap_ms, mut ended) = (self.config.gap_ms, Vec::new());
        self.keys.fire_timers(&self.config, watermark, |key, open| {
            for session in &mut open.0 {
                let span = window(session, gap_ms);
                if span.end <= watermark && !std::mem::replace(&mut session.is_emitted, true) {
                    ended.push((span, key.clone()));
                }
            }
            Ok(())
        })?;
        Ok(ended)
    }

    /// Removes and returns the sessions that `watermark` closes, sorted by window end, window start
    /// and key.
    pub(crate) fn take_closed(&mut self, watermark: i64) -> Result<Vec<(Span, Key, Accumulators)>, StageError> {
        let (config, mut closed) = (&self.config, Vec::new());
        self.keys.fire_timers(config, watermark, |key, open| {
            let sessions = open.take_closed(config, watermark);
            closed.extend(sessions.map(|session| (window(&session, config.gap_ms), key.clone(), session.accumulators)));
            Ok(())
        })?;
        self.session_count -= closed.len();
        closed.sort_unstable_by(|a, b| (a.0.end, a.0.start, &a.1).cmp(&(b.0.end, b.0.start, &b.1)));
        Ok(closed)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.keys.bytes()
    }

    pub(crate) fn spilled_bytes(&self) -> usize {
        self.keys.spilled_bytes()
    }

    pub(crate) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.keys.set_spill_store(store);
    }

    pub(crate) fn spill(&mut self, bytes_max: usize) {
        self.keys.spill(bytes_max);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.keys.encode(out)
    }

    pub(crate) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.keys.decode(&self.config, reader, |_, open| self.session_count += open.0.len())
    }
}

/// Merges a fragment with the sessions that it touches. Returns the resulting window, and the
/// previous windows of those sessions.
fn add_fragment(
    config: &SessionConfig,
    open: &mut OpenSessions<Session>,
    mut session: Session,
) -> Result<(Span, Vec<Span>), AggregateOverflow> {
    let (first_time, last_time, gap_ms) = (session.first_time, session.last_time, config.gap_ms);
    let is_within_gap = |other: &mut Session| {
        other.first_time.saturating_sub(gap_ms) <= last_time && first_time <= other.last_time.saturating_add(gap_ms)
    };
    let mut replaced = Vec::new();
    // Merge earlier rows first, as they would have arrived in a single partition.
    let mut overlapping = open.0.extract_if(.., is_within_gap).collect::<Vec<_>>().into_iter();
    if let Some(mut merged) = overlapping.next() {
        replaced.push(window(&merged, gap_ms));
        for other in overlapping {
            replaced.push(window(&other, gap_ms));
            merged.last_time = merged.last_time.max(other.last_time);
            merged.accumulators.merge(&config.calls, &other.accumulators)?;
        }
        merged.accumulators.merge(&config.calls, &session.accumulators)?;
        session = Session {
            first_time: merged.first_time.min(first_time),
            last_time: merged.last_time.max(last_time),
            accumulators: merged.accumulators,
            is_emitted: false,
        };
    }
    let merged_window = window(&session, gap_ms);
    open.insert(session);
    Ok((merged_window, replaced))
}

impl open_sessions::Session for Session {
    fn time_range(&self) -> (i64, i64) {
        (self.first_time, self.last_time)
    }

    fn is_emitted(&self) -> bool {
        self.is_emitted
    }

    fn bytes(&self) -> usize {
        32 + self.accumulators.bytes()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.first_time);
        put_int(out, self.last_time);
        out.push(u8::from(self.is_emitted));
        self.accumulators.encode(out);
    }

    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Session, CorruptState> {
        let (first_time, last_time, is_emitted) = (reader.int()?, reader.int()?, reader.byte()? != 0);
        Ok(Session { first_time, last_time, accumulators: Accumulators::decode(calls, reader)?, is_emitted })
    }
}

/// A session's window: from its first event time to its last one plus the inactivity gap.
fn window(session: &Session, gap_ms: i64) -> Span {
    Span { start: session.first_time, end: session.last_time.saturating_add(gap_ms) }
}
