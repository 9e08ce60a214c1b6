//! The changelog of a table without a primary key. Its records have no keys, so the events of one
//! row are in any partitions, and a deletion can arrive before its insertion.
//!
//! ```text
//!   row, 0, LSN, sign   the first event with this LSN: weight, run, position
//!   row, 1, number      any other event, likewise
//!   row, 2              copies, unmatched deletions, insertions, the position of the latest deletion
//! ```
//! The events reveal replays, and say what remains after a truncation that arrives late.

use leat_state::{Entries, Store};

use super::output::Output;
use super::{Change, EXPIRED_MAX, ROWS, Stored, TableState};
use crate::codec::{CorruptState, Reader, put_int};
use crate::format::{WarningCounter, WarningKind};
use crate::graph::change_event::{ChangeEvent, Operation, Position};
use crate::graph::operator::{Context, Setup, Step, StepResult, Table};
use crate::graph::timers::{Timers, split_time};
use crate::stage::StageError;

/// The tags after the row in a key. A value starts with the same one.
const FIRST_EVENT: u8 = 0;
const OTHER_EVENT: u8 = 1;
const COUNTS: u8 = 2;

/// A connector takes longer than this to restart.
const RESTART_MS_MIN: u64 = 2_000;

/// When the copies of a row were inserted: LSNs, or else times.
#[derive(Debug, Default, Clone, Copy)]
struct Insertions {
    earliest: i64,
    /// Zero if no copy is from a snapshot.
    latest_snapshot: i64,
}

impl Insertions {
    /// Adds a copy, and returns whether it is in a snapshot that follows another copy, or precedes one.
    fn add(&mut self, event: ChangeEvent<'_>, is_first: bool) -> bool {
        let at = event.position.lsn.or(event.position.commit_micros).unwrap_or(0);
        if is_first {
            *self = Insertions { earliest: at, latest_snapshot: 0 };
        }
        let is_snapshot = event.operation == Operation::Snapshot;
        self.earliest = self.earliest.min(at);
        if is_snapshot {
            self.latest_snapshot = self.latest_snapshot.max(at);
        }
        (is_snapshot && self.earliest < at) || (at > 0 && at < self.latest_snapshot)
    }
}

#[derive(Debug, Default)]
struct Counts {
    copies: i64,
    /// The deletions that have found no copy.
    unmatched: i64,
    insertions: Insertions,
    latest_deletion: Option<Position>,
}

impl Counts {
    /// `None` for the value of an event.
    fn decode(value: &[u8]) -> Result<Option<Counts>, CorruptState> {
        let Some(mut reader) = value.strip_prefix(&[COUNTS]).map(Reader::new) else { return Ok(None) };
        let (copies, unmatched) = (reader.int()?, reader.int()?);
        let insertions = Insertions { earliest: reader.int()?, latest_snapshot: reader.int()? };
        let latest_deletion = if reader.is_empty() { None } else { Some(Position::decode(&mut reader)?) };
        Ok(Some(Counts { copies, unmatched, insertions, latest_deletion }))
    }
}

#[derive(Debug)]
struct PastEvent {
    weight: i64,
    /// The same for consecutive events of a partition that have one LSN. Negative if they start with an insertion.
    run: i64,
    position: Position,
}

impl PastEvent {
    fn decode(value: &[u8]) -> Result<PastEvent, CorruptState> {
        let mut reader = Reader::new(value);
        reader.byte()?;
        Ok(PastEvent { weight: reader.int()?, run: reader.int()?, position: Position::decode(&mut reader)? })
    }
}

#[derive(Debug)]
pub(super) struct KeylessTable {
    rows: Table,
    /// For each partition, its last LSN and the number of that run.
    runs: Table,
    /// The id of a timer is the key of an event, and its payload the length of the row. A batch query has none.
    timers: Option<Timers>,
    /// During a truncation: the weight of the current row's later events, and its copies so far.
    later_weight: i64,
    emitted_copies: Option<i64>,
    unmatched: WarningCounter,
    assumed_replays: WarningCounter,
    repeated_snapshots: WarningCounter,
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
            repeated_snapshots: setup.warnings.counter(WarningKind::RepeatedSnapshot, ""),
            due: Entries::default(),
            value: Vec::new(),
        }
    }

    fn put(
        &mut self,
        state: &mut Store,
        key: &[u8],
        tag: u8,
        numbers: &[i64],
        position: Option<Position>,
    ) -> Result<(), StageError> {
        self.value.clear();
        self.value.push(tag);
        numbers.iter().for_each(|&number| put_int(&mut self.value, number));
        if let Some(position) = position {
            position.encode(&mut self.value);
        }
        Ok(state.put(self.rows.group(&[]), key, &self.value)?)
    }

    fn put_counts(&mut self, state: &mut Store, key: &[u8], counts: &Counts) -> Result<(), StageError> {
        let numbers = [counts.copies, counts.unmatched, counts.insertions.earliest, counts.insertions.latest_snapshot];
        self.put(state, key, COUNTS, &numbers, counts.latest_deletion)
    }

    fn counts(&mut self, state: &mut Store, key: &[u8]) -> Result<Counts, StageError> {
        let exists = state.get(self.rows.group(&[]), key, &mut self.value)?;
        Ok(if exists { Counts::decode(&self.value)?.unwrap_or_default() } else { Counts::default() })
    }

    fn run_of(&mut self, state: &mut Store, partition: i64, lsn: i64, number: i64) -> Result<i64, StageError> {
        let (group, key) = (self.runs.group(&[]), partition.to_be_bytes());
        if state.get(group, &key, &mut self.value)? {
            let mut reader = Reader::new(&self.value);
            if reader.int()? == lsn {
                return Ok(reader.int()?);
            }
        }
        self.value.clear();
        put_int(&mut self.value, lsn);
        put_int(&mut self.value, number);
        state.put(group, &key, &self.value)?;
        Ok(number)
    }

    /// Whether an event repeats one with the same row and LSN. The rows of a `COPY` share their LSN
    /// too, but follow each other at once.
    fn is_replay(&self, change: Change<'_>, run: i64, first: &PastEvent) -> bool {
        let position = change.event.position;
        // Another server can reuse an LSN, and other producers may give all events the same one:
        // in PostgreSQL, no update or deletion follows an insertion with its LSN.
        let is_constant = run < 0 && change.event.operation != Operation::Create;
        if position.commit_micros != first.position.commit_micros || is_constant {
            return false;
        }
        if change.event.operation != Operation::Create
            || (position.partition == first.position.partition && run != first.run)
        {
            return true;
        }
        let is_later = position.record_ms.abs_diff(first.position.record_ms) >= RESTART_MS_MIN;
        self.assumed_replays.add(is_later.into());
        is_later
    }

    /// Stores an event. Returns false for a replay.
    fn remember(&mut self, state: &mut Store, change: Change<'_>, number: i64) -> Result<bool, StageError> {
        let (position, mut run) = (change.event.position, number);
        let mut key = [change.key, &[OTHER_EVENT], &number.to_be_bytes()].concat();
        if let Some(lsn) = position.lsn.filter(|_| change.event.operation != Operation::Snapshot) {
            let new_run = if change.event.operation == Operation::Create { -number } else { number };
            run = self.run_of(state, position.partition, lsn, new_run)?;
            let first = [change.key, &[FIRST_EVENT], &lsn.to_be_bytes(), &[u8::from(change.is_deletion)]].concat();
            if !state.get(self.rows.group(&[]), &first, &mut self.value)? {
                key = first;
            } else if self.is_replay(change, run, &PastEvent::decode(&self.value)?) {
                return Ok(false);
            }
        }
        let weight = if change.is_deletion { -1 } else { 1 };
        self.put(state, &key, key[change.key.len()], &[weight, run], Some(position))?;
        if let Some(timers) = &mut self.timers {
            self.value.clear();
            put_int(&mut self.value, change.key.len() as i64);
            timers.set(state, position.record_ms, &key, &self.value)?;
        }
        Ok(true)
    }
}

impl TableState for KeylessTable {
    fn apply(&mut self, change: Change<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError> {
        if !self.remember(cx.state, change, output.sequence)? {
            cx.counts.filtered[0] += 1;
            // An update has two rows.
            output.replays.add(u64::from(change.is_deletion || change.event.operation == Operation::Create));
            return Ok(());
        }
        cx.counts.freed[0] += 1;
        let (key, position) = ([change.key, &[COUNTS]].concat(), change.event.position);
        let Counts { mut copies, mut unmatched, mut insertions, latest_deletion } = self.counts(cx.state, &key)?;
        let precedes_deletion = latest_deletion.is_some_and(|latest| position.precedes(latest));
        if change.is_deletion && copies == 0 {
            unmatched += 1;
            self.unmatched.add(change.is_loaded.into());
        } else if !change.is_deletion && unmatched > 0 && precedes_deletion {
            unmatched -= 1;
        } else {
            self.repeated_snapshots.add(u64::from(!change.is_deletion && insertions.add(change.event, copies == 0)));
            copies += if change.is_deletion { -1 } else { 1 };
            output.warn_of_unavailable(change.input.row.bytes());
            output.emit(change.input.row.bytes(), change.input.meta, cx.out)?;
        }
        let latest_deletion = if change.is_deletion && !precedes_deletion { Some(position) } else { latest_deletion };
        self.put_counts(cx.state, &key, &Counts { copies, unmatched, insertions, latest_deletion })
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
