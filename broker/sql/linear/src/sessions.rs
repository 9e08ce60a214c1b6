//! A source partition's session windows: their time ranges, and the rows that were added since
//! partials were last sent.
//!
//! A time range is retained until its session closes, even if all its rows were sent, because it
//! determines whether a row is late.

use super::StageError;
use super::accumulators::{Accumulators, InputRow};
use super::keyed::KeyedStore;
use super::open_sessions::{self, OpenSessions, SessionConfig};
use super::panes::{Key, WindowAssignment};
use super::partial::Partial;
use crate::SpillStore;
use leat_plan::aggregate::AggregateOverflow;
use leat_plan::window::{Span, floor};
use leat_plan::{Aggregate, AggregateCall};
use leat_rows::codec::{CorruptState, Reader, put_int};

#[derive(Debug)]
struct Session {
    first_time: i64,
    last_time: i64,
    unsent: Option<UnsentRows>,
}

#[derive(Debug)]
struct UnsentRows {
    first_time: i64,
    last_time: i64,
    accumulators: Accumulators,
}

#[derive(Debug)]
pub(crate) struct Sessions {
    config: SessionConfig,
    keys: KeyedStore<OpenSessions<Session>>,
    /// Keys with rows that were not sent yet.
    unsent_keys: Vec<Key>,
}

impl Sessions {
    pub(crate) fn new(aggregate: &Aggregate, gap_ms: i64) -> Sessions {
        Sessions { config: SessionConfig::new(aggregate, gap_ms), keys: KeyedStore::new(), unsent_keys: Vec::new() }
    }

    /// Adds a row to its session. Returns `None`, without adding it, if closed sessions have to be
    /// sent first.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        row: &InputRow<'_>,
        watermark: i64,
    ) -> Result<Option<WindowAssignment>, StageError> {
        let config = &self.config;
        let (assignment, had_no_unsent_rows) = self.keys.with_state(config, key, |open| {
            let has_no_unsent_rows = open.0.iter().all(|session| session.unsent.is_none());
            add_to_session(config, open, row, watermark).map(|assignment| (assignment, has_no_unsent_rows))
        })??;
        if had_no_unsent_rows && assignment.as_ref().is_some_and(|assignment| assignment.window_count > 0) {
            self.unsent_keys.push(key.into());
        }
        Ok(assignment)
    }

    /// Removes and returns all rows that were not sent, as partials. Drops closed sessions.
    pub(crate) fn take_all(&mut self, watermark: i64, out: &mut Vec<(Key, Partial)>) -> Result<(), StageError> {
        self.unsent_keys.sort_unstable();
        for key in self.unsent_keys.drain(..) {
            self.keys.with_state(&self.config, &key, |open| {
                let unsent = open.0.iter_mut().filter_map(|session| session.unsent.take());
                out.extend(unsent.map(|UnsentRows { first_time, last_time, accumulators }| {
                    (key.clone(), Partial::Session { first_time, last_time, accumulators })
                }));
            })?;
        }
        self.keys.fire_timers(&self.config, watermark, |_, open| {
            open.take_closed(&self.config, watermark).for_each(drop);
            Ok(())
        })
    }

    /// The watermark at which the next session may close, if there is one.
    pub(crate) fn next_due(&self) -> Option<i64> {
        self.keys.next_due()
    }

    /// The watermark that closes a session whose last row has this time.
    pub(crate) fn closing_watermark(&self, last_time: i64) -> i64 {
        self.config.closing_watermark(last_time)
    }

    /// Rounds a watermark down to a multiple of a quarter of the gap. The watermark is sent to the
    /// merge stage only when this value changes.
    pub(crate) fn round_watermark(&self, watermark: i64) -> i64 {
        floor(watermark, (self.config.gap_ms / 4).max(1), 0)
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
        self.keys.decode(&self.config, reader, |key, open| {
            if open.0.iter().any(|session| session.unsent.is_some()) {
                self.unsent_keys.push(key.into());
            }
        })
    }
}

/// Adds a row to the session that it falls into, or starts a new one.
fn add_to_session(
    config: &SessionConfig,
    open: &mut OpenSessions<Session>,
    row: &InputRow<'_>,
    watermark: i64,
) -> Result<Option<WindowAssignment>, AggregateOverflow> {
    let (time, gap_ms) = (row.time, config.gap_ms);
    let is_within_gap = |session: &Session| {
        session.first_time.saturating_sub(gap_ms) <= time && time <= session.last_time.saturating_add(gap_ms)
    };
    let is_closed = |session: &Session| config.closes_at(session) <= watermark;
    let can_extend = |session: &Session| is_within_gap(session) && !is_closed(session);
    let Some(index) = open.0.iter().position(can_extend) else {
        let mut session = Session { first_time: time, last_time: time, unsent: None };
        if is_closed(&session) {
            let late_windows = vec![Span { start: time, end: time.saturating_add(gap_ms) }];
            return Ok(Some(WindowAssignment { late_windows, ..WindowAssignment::default() }));
        }
        // A nearby session has closed but has not been dropped yet. If both were sent together, the
        // merge stage would combine them.
        if open.0.iter().any(|session| is_within_gap(session) && is_closed(session)) {
            return Ok(None);
        }
        session.add(&config.calls, row)?;
        open.insert(session);
        return Ok(Some(WindowAssignment { window_count: 1, ..WindowAssignment::default() }));
    };
    // A row that bridges two sessions merges them.
    if open.0.get(index + 1).is_some_and(can_extend) {
        let next = open.0.remove(index + 1);
        open.0[index].merge(&config.calls, next)?;
    }
    open.0[index].add(&config.calls, row)?;
    Ok(Some(WindowAssignment { window_count: 1, ..WindowAssignment::default() }))
}

impl Session {
    fn add(&mut self, calls: &[AggregateCall], row: &InputRow<'_>) -> Result<(), AggregateOverflow> {
        let time = row.time;
        (self.first_time, self.last_time) = (self.first_time.min(time), self.last_time.max(time));
        let new = || UnsentRows { first_time: time, last_time: time, accumulators: Accumulators::new(calls) };
        let unsent = self.unsent.get_or_insert_with(new);
        (unsent.first_time, unsent.last_time) = (unsent.first_time.min(time), unsent.last_time.max(time));
        unsent.accumulators.add(calls, row)
    }

    /// Merges the next session into this one.
    fn merge(&mut self, calls: &[AggregateCall], next: Session) -> Result<(), AggregateOverflow> {
        self.last_time = self.last_time.max(next.last_time);
        match (&mut self.unsent, next.unsent) {
            (Some(unsent), Some(next)) => {
                unsent.last_time = unsent.last_time.max(next.last_time);
                unsent.accumulators.merge(calls, &next.accumulators)?;
            }
            (unsent @ None, next) => *unsent = next,
            (Some(_), None) => {}
        }
        Ok(())
    }
}

impl open_sessions::Session for Session {
    fn time_range(&self) -> (i64, i64) {
        (self.first_time, self.last_time)
    }

    fn is_emitted(&self) -> bool {
        false
    }

    fn bytes(&self) -> usize {
        size_of::<Session>() + self.unsent.as_ref().map_or(0, |unsent| unsent.accumulators.bytes())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.first_time);
        put_int(out, self.last_time);
        out.push(u8::from(self.unsent.is_some()));
        if let Some(unsent) = &self.unsent {
            put_int(out, unsent.first_time);
            put_int(out, unsent.last_time);
            unsent.accumulators.encode(out);
        }
    }

    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Session, CorruptState> {
        let (first_time, last_time) = (reader.int()?, reader.int()?);
        let unsent = match reader.byte()? {
            0 => None,
            _ => Some(UnsentRows {
                first_time: reader.int()?,
                last_time: reader.int()?,
                accumulators: Accumulators::decode(calls, reader)?,
            }),
        };
        Ok(Session { first_time, last_time, unsent })
    }
}
