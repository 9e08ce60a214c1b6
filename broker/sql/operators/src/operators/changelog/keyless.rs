//! The changelog of a table without a primary key. Its records have no keys, so the events of one
//! row are in any partitions, and a deletion can arrive before its insertion.
//!
//! ```text
//!   row, 0, position, sign   the first event at this log position: weight, position, deliveries
//!   row, 1, number           any other event, likewise
//!   row, 2                   copies, unmatched deletions, snapshot time, position of the latest deletion
//! ```
//! The events reveal replays, and say what remains after a truncation that arrives late.

use leat_formats::change_event::{ChangeEvent, Operation, Position, put_optional, read_optional};
use leat_formats::{WarningCounter, WarningKind};
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_state::{Entries, Store};

use super::deliveries::{Deliveries, Run, Verdict};
use super::output::Output;
use super::{Change, EXPIRED_MAX, ROWS, Stored, TableState};
use crate::operator::{Context, Setup, Step, StepResult, Table};
use crate::stage::StageError;
use crate::timers::{Timers, split_time};

/// The tags after the row in a key. A value starts with the same one.
const FIRST_EVENT: u8 = 0;
const OTHER_EVENT: u8 = 1;
const COUNTS: u8 = 2;

#[derive(Debug, Default)]
struct Counts {
    copies: i64,
    /// The deletions that have found no copy.
    unmatched: i64,
    /// The time of the last snapshot that had the row.
    snapshot_micros: Option<i64>,
    latest_deletion: Option<Position>,
}

impl Counts {
    /// `None` for the value of an event.
    fn decode(value: &[u8]) -> Result<Option<Counts>, CorruptState> {
        let Some(mut reader) = value.strip_prefix(&[COUNTS]).map(Reader::new) else { return Ok(None) };
        let (copies, unmatched) = (reader.int()?, reader.int()?);
        let snapshot_micros = read_optional(&mut reader)?;
        let latest_deletion = if reader.is_empty() { None } else { Some(Position::decode(&mut reader)?) };
        Ok(Some(Counts { copies, unmatched, snapshot_micros, latest_deletion }))
    }
}

#[derive(Debug)]
struct PastEvent {
    weight: i64,
    position: Position,
    deliveries: Deliveries,
}

impl PastEvent {
    fn decode(value: &[u8]) -> Result<PastEvent, CorruptState> {
        let mut reader = Reader::new(value);
        reader.byte()?;
        let (weight, position) = (reader.int()?, Position::decode(&mut reader)?);
        Ok(PastEvent { weight, position, deliveries: Deliveries::decode(&mut reader)? })
    }
}

#[derive(Debug)]
pub(super) struct KeylessTable {
    rows: Table,
    /// For each partition, its last LSN, the number of that run, and its highest commit time and LSN.
    runs: Table,
    /// The id of a timer is the key of an event, and its payload the length of the row. A batch query has none.
    timers: Option<Timers>,
    /// During a truncation: the weight of the current row's later events, and its copies so far.
    later_weight: i64,
    emitted_copies: Option<i64>,
    unmatched: WarningCounter,
    assumed_replays: WarningCounter,
    possible_replays: WarningCounter,
    due: Entries,
    value: Vec<u8>,
}

impl KeylessTable {
    pub(super) fn new(setup: &Setup) -> KeylessTable {
        KeylessTable {
            rows: setup.table(ROWS),
            runs: setup.table(1),
            timers: (!setup.is_batch).then(|| Timers::new(setup.table(2))),
            later_weight: 0,
            emitted_copies: None,
            unmatched: setup.warnings.counter(WarningKind::UnmatchedDeletion, ""),
            assumed_replays: setup.warnings.counter(WarningKind::AssumedReplay, ""),
            possible_replays: setup.warnings.counter(WarningKind::PossibleReplay, ""),
            due: Entries::default(),
            value: Vec::new(),
        }
    }

    fn put_event(&mut self, state: &mut Store, key: &[u8], tag: u8, event: &PastEvent) -> Result<(), StageError> {
        self.value.clear();
        self.value.push(tag);
        put_int(&mut self.value, event.weight);
        event.position.encode(&mut self.value);
        event.deliveries.encode(&mut self.value);
        Ok(state.put(self.rows.group(&[]), key, &self.value)?)
    }

    fn put_counts(&mut self, state: &mut Store, key: &[u8], counts: &Counts) -> Result<(), StageError> {
        self.value.clear();
        self.value.push(COUNTS);
        put_int(&mut self.value, counts.copies);
        put_int(&mut self.value, counts.unmatched);
        put_optional(&mut self.value, counts.snapshot_micros);
        if let Some(position) = counts.latest_deletion {
            position.encode(&mut self.value);
        }
        Ok(state.put(self.rows.group(&[]), key, &self.value)?)
    }

    fn counts(&mut self, state: &mut Store, key: &[u8]) -> Result<Counts, StageError> {
        let exists = state.get(self.rows.group(&[]), key, &mut self.value)?;
        Ok(if exists { Counts::decode(&self.value)?.unwrap_or_default() } else { Counts::default() })
    }

    /// `None` without an LSN.
    fn run_of(&mut self, state: &mut Store, event: ChangeEvent<'_>, number: i64) -> Result<Option<Run>, StageError> {
        let Some(lsn) = event.position.lsn else { return Ok(None) };
        let (group, key) = (self.runs.group(&[]), event.position.partition.to_be_bytes());
        let own = (event.position.commit_micros.unwrap_or(0), lsn);
        let (mut number, mut highest) = (if event.operation == Operation::Create { -number } else { number }, own);
        if state.get(group, &key, &mut self.value)? {
            let mut reader = Reader::new(&self.value);
            let (last_lsn, last_number) = (reader.int()?, reader.int()?);
            highest = own.max((reader.int()?, reader.int()?));
            if last_lsn == lsn {
                number = last_number;
            }
        }
        self.value.clear();
        for field in [lsn, number, highest.0, highest.1] {
            put_int(&mut self.value, field);
        }
        state.put(group, &key, &self.value)?;
        Ok(Some(Run { number, is_behind: own < highest }))
    }

    /// Stores an event, unless it is a replay.
    fn remember(&mut self, state: &mut Store, change: Change<'_>, number: i64) -> Result<Verdict, StageError> {
        let (event, position) = (change.event, change.event.position);
        let weight = if change.is_deletion { -1 } else { 1 };
        let new_event = || PastEvent { weight, position, deliveries: Deliveries::default() };
        let mut verdict = Verdict::New;
        if let Some(key) = first_event_key(change) {
            let is_repeated = state.get(self.rows.group(&[]), &key, &mut self.value)?;
            let mut first = if is_repeated { PastEvent::decode(&self.value)? } else { new_event() };
            verdict = match self.run_of(state, event, number)? {
                Some(run) if event.operation == Operation::Create => first.deliveries.add(event, run),
                _ if !is_repeated => Verdict::New,
                // Other producers may give all events the same LSN: in PostgreSQL, no update or
                // deletion follows an insertion with its LSN.
                Some(run) if run.number < 0 => Verdict::Ambiguous,
                None if event.provenance.change_id.is_none() => Verdict::Ambiguous,
                _ => Verdict::Replay,
            };
            self.put_event(state, &key, FIRST_EVENT, &first)?;
            if !is_repeated {
                self.set_timer(state, change, &key)?;
            }
            if !is_repeated || verdict.is_replay() {
                return Ok(verdict);
            }
        }
        let key = [change.key, &[OTHER_EVENT], &number.to_be_bytes()].concat();
        self.put_event(state, &key, OTHER_EVENT, &new_event())?;
        self.set_timer(state, change, &key)?;
        Ok(verdict)
    }

    fn set_timer(&mut self, state: &mut Store, change: Change<'_>, key: &[u8]) -> Result<(), StageError> {
        if let Some(timers) = &mut self.timers {
            self.value.clear();
            put_int(&mut self.value, change.key.len() as i64);
            timers.set(state, change.event.position.record_ms, key, &self.value)?;
        }
        Ok(())
    }
}

/// The key that a change shares with its replays. It has the commit time, because another server can reuse an LSN.
fn first_event_key(change: Change<'_>) -> Option<Vec<u8>> {
    let ChangeEvent { operation, position, provenance, .. } = change.event;
    let id = position.lsn.or(provenance.change_id);
    (operation != Operation::Snapshot && id.or(position.commit_micros).is_some()).then(|| {
        let mut key = [change.key, &[FIRST_EVENT]].concat();
        put_optional(&mut key, id);
        put_optional(&mut key, position.commit_micros);
        key.push(u8::from(change.is_deletion));
        key
    })
}

impl TableState for KeylessTable {
    fn apply(&mut self, change: Change<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError> {
        let verdict = self.remember(cx.state, change, output.sequence)?;
        // An update has two rows.
        let records = u64::from(change.is_deletion || change.event.operation == Operation::Create);
        match verdict {
            Verdict::New => {}
            Verdict::Ambiguous => self.possible_replays.add(records),
            Verdict::AssumedReplay => self.assumed_replays.add(records),
            Verdict::Replay => output.replays.add(records),
        }
        if verdict.is_replay() {
            cx.counts.filtered[0] += 1;
            return Ok(());
        }
        cx.counts.freed[0] += 1;
        let (key, position) = ([change.key, &[COUNTS]].concat(), change.event.position);
        let Counts { mut copies, mut unmatched, mut snapshot_micros, latest_deletion } = self.counts(cx.state, &key)?;
        if change.event.operation == Operation::Snapshot {
            output.warn_of_overlap(change.event, snapshot_micros);
            snapshot_micros = position.commit_micros;
        }
        let precedes_deletion = latest_deletion.is_some_and(|latest| position.precedes(latest));
        if change.is_deletion && copies == 0 {
            unmatched += 1;
            self.unmatched.add(change.is_loaded.into());
        } else if !change.is_deletion && unmatched > 0 && precedes_deletion {
            unmatched -= 1;
        } else {
            copies += if change.is_deletion { -1 } else { 1 };
            output.warn_of_unavailable(change.input.row.bytes());
            output.emit(change.input.row.bytes(), change.input.meta, cx.out)?;
        }
        let latest_deletion = if change.is_deletion && !precedes_deletion { Some(position) } else { latest_deletion };
        self.put_counts(cx.state, &key, &Counts { copies, unmatched, snapshot_micros, latest_deletion })
    }

    fn truncate(
        &mut self,
        (key, value): Stored<'_>,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> StepResult {
        let truncation = change.event.position;
        let Some(counts) = Counts::decode(value)? else {
            let event = PastEvent::decode(value)?;
            if truncation.precedes(event.position) {
                self.later_weight += event.weight;
            } else {
                cx.state.delete(self.rows.group(&[]), key)?;
            }
            return Ok(Step::Done);
        };
        let (copies, emitted) = (self.later_weight.max(0), self.emitted_copies.get_or_insert(counts.copies));
        while *emitted != copies {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            output.emit_key(key, *emitted > copies, change.input, cx.out)?;
            *emitted += (copies - *emitted).signum();
        }
        let unmatched = copies - self.later_weight;
        (self.later_weight, self.emitted_copies) = (0, None);
        match counts.latest_deletion.filter(|latest| truncation.precedes(*latest)) {
            None if copies == 0 => cx.state.delete(self.rows.group(&[]), key)?,
            latest_deletion => {
                self.put_counts(cx.state, key, &Counts { copies, unmatched, latest_deletion, ..counts })?;
            }
        }
        Ok(Step::Done)
    }

    fn on_loaded(&mut self, (_, value): Stored<'_>, _: &mut Output, _: &mut Context<'_>) -> Result<(), StageError> {
        self.unmatched.add(Counts::decode(value)?.map_or(0, |counts| counts.unmatched.unsigned_abs()));
        Ok(())
    }

    fn expire(&mut self, state: &mut Store, before_ms: i64) -> Result<(), StageError> {
        let Some(timers) = &mut self.timers else { return Ok(()) };
        let mut due = std::mem::take(&mut self.due);
        timers.take_due(state, before_ms, EXPIRED_MAX, &mut due)?;
        for (timer, payload) in due.iter() {
            let (group, event) = (self.rows.group(&[]), split_time(timer)?.1);
            state.delete(group, event)?;
            let row = Reader::new(event).take(Reader::new(payload).int()? as usize)?;
            let key = [row, &[COUNTS]].concat();
            // The counts must outlast the events, which a truncation sums up to them.
            if self.counts(state, &key)?.copies == 0 {
                state.scan(group, row, 1, &mut self.due)?;
                if self.due.get(0).is_some_and(|(first, _)| first == key) {
                    state.delete(group, &key)?;
                }
            }
        }
        self.due = due;
        Ok(())
    }
}
