//! The open session windows of one key, in a source stage or a merge stage.

use super::keyed::KeyState;
use leat_plan::{Aggregate, AggregateCall, Emit};
use leat_rows::codec::{CorruptState, Reader, put_len};

/// The part of the plan that sessions depend on.
#[derive(Debug)]
pub(super) struct SessionConfig {
    pub(super) calls: Vec<AggregateCall>,
    pub(super) gap_ms: i64,
    /// How long a session stays open after its inactivity gap has passed.
    grace_ms: i64,
    /// Whether a result is emitted when a session ends (`EMIT ON TIME`).
    emits_on_time: bool,
}

impl SessionConfig {
    pub(super) fn new(aggregate: &Aggregate, gap_ms: i64) -> SessionConfig {
        let emits_on_time = aggregate.emit == Emit::OnTime;
        let grace_ms = aggregate.grace_ms.saturating_add(i64::from(aggregate.kafka_streams_windows));
        SessionConfig { calls: aggregate.calls.clone(), gap_ms, grace_ms, emits_on_time }
    }

    /// The watermark at which a session closes.
    pub(super) fn closes_at(&self, session: &impl Session) -> i64 {
        self.closing_watermark(session.time_range().1)
    }

    /// The watermark that closes a session whose last event time is `last_time`.
    pub(super) fn closing_watermark(&self, last_time: i64) -> i64 {
        last_time.saturating_add(self.gap_ms).saturating_add(self.grace_ms)
    }
}

/// The state of a session.
pub(super) trait Session: Sized {
    /// The first and the last event time.
    fn time_range(&self) -> (i64, i64);
    /// Whether the current result was emitted, with `EMIT ON TIME`.
    fn is_emitted(&self) -> bool;
    /// Estimated memory.
    fn bytes(&self) -> usize;
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Self, CorruptState>;
}

/// Open sessions in time order.
#[derive(Debug)]
pub(super) struct OpenSessions<S>(pub(super) Vec<S>);

impl<S: Session> OpenSessions<S> {
    pub(super) fn insert(&mut self, session: S) {
        if self.0.is_empty() {
            // There is usually only one session.
            self.0.reserve_exact(1);
        }
        let index = self.0.partition_point(|other| other.time_range().0 < session.time_range().0);
        self.0.insert(index, session);
    }

    /// Removes and returns the sessions that `watermark` closes.
    pub(super) fn take_closed(&mut self, config: &SessionConfig, watermark: i64) -> impl Iterator<Item = S> {
        self.0.extract_if(.., move |session| config.closes_at(session) <= watermark)
    }
}

impl<S: Session> KeyState for OpenSessions<S> {
    type Plan = SessionConfig;

    fn new(_: &SessionConfig) -> OpenSessions<S> {
        OpenSessions(Vec::new())
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn due_watermark(&self, config: &SessionConfig) -> Option<i64> {
        let ends = self.0.iter().filter(|session| config.emits_on_time && !session.is_emitted());
        let ends = ends.map(|session| session.time_range().1.saturating_add(config.gap_ms));
        self.0.iter().map(|session| config.closes_at(session)).chain(ends).min()
    }

    fn bytes(&self) -> usize {
        self.0.iter().map(S::bytes).sum()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_len(out, self.0.len());
        self.0.iter().for_each(|session| session.encode(out));
    }

    fn decode(config: &SessionConfig, reader: &mut Reader<'_>) -> Result<OpenSessions<S>, CorruptState> {
        let mut open = OpenSessions(Vec::new());
        for _ in 0..reader.len()? {
            open.insert(S::decode(&config.calls, reader)?);
        }
        Ok(open)
    }
}
