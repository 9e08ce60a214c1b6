//! The changelog of a table with a primary key: the latest row or deletion of each key.
//!
//! A key change is a deletion and a creation, mostly in different partitions. If the deletion comes
//! first, its row waits for the creation. Otherwise the new row lacks its unchanged values until the
//! deletion comes, and may meanwhile be updated or change its key again.

use leat_formats::change_event::Operation;
use leat_formats::{WarningCounter, WarningKind};
use leat_plan::graph::Changelog;
use leat_rows::Meta;
use leat_state::{Entries, Store};

use super::entry::{Entry, MOVED_ROWS};
use super::output::Output;
use super::{Change, EXPIRED_MAX, ROWS, Stored, TableState};
use crate::operator::{Context, Setup, Step, StepResult, Table};
use crate::stage::StageError;
use crate::timers::{Timers, split_time};

/// For a key change, the table and the key of the entry that awaits its deletion.
const WAITERS: u8 = 2;
const TIMERS: u8 = 3;

#[derive(Debug)]
pub(super) struct KeyedTable {
    rows: Table,
    moved_rows: Table,
    waiters: Table,
    /// The id of a timer is the table and the key of an entry. A batch query has none.
    timers: Option<Timers>,
    emits_at_end: bool,
    duplicates: WarningCounter,
    due: Entries,
    value: Vec<u8>,
}

impl KeyedTable {
    pub(super) fn new(plan: &Changelog, setup: &Setup) -> KeyedTable {
        KeyedTable {
            rows: setup.table(ROWS),
            moved_rows: setup.table(MOVED_ROWS),
            waiters: setup.table(WAITERS),
            timers: (!setup.is_batch).then(|| Timers::new(setup.table(TIMERS))),
            emits_at_end: plan.emits_at_end,
            duplicates: setup.warnings.counter(WarningKind::DuplicateKey, ""),
            due: Entries::default(),
            value: Vec::new(),
        }
    }

    fn table(&self, index: u8) -> Table {
        if index == ROWS { self.rows } else { self.moved_rows }
    }

    fn store(&mut self, state: &mut Store, table: u8, key: &[u8], entry: &Entry) -> Result<(), StageError> {
        let address = || [&[table][..], key].concat();
        if !entry.awaits.is_empty() {
            state.put(self.waiters.group(&[]), &entry.awaits, &address())?;
        }
        if let Some(timers) = self.timers.as_mut().filter(|_| table == MOVED_ROWS || !entry.has_row()) {
            timers.set(state, entry.position.record_ms, &address(), &[])?;
        }
        entry.encode(&mut self.value);
        Ok(state.put(self.table(table).group(&[]), key, &self.value)?)
    }

    fn emit(
        &self,
        entry: &Entry,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        if change.is_loaded && entry.awaits.is_empty() {
            output.warn_of_unavailable(&entry.row);
        }
        if !self.emits_at_end {
            let row = if entry.has_row() { &entry.row[..] } else { change.input.row.bytes() };
            output.emit(row, &Meta { time: entry.time, ..*change.input.meta }, cx.out)?;
        }
        Ok(())
    }

    /// Passes the row that a key change deletes on to its new key.
    fn move_row(
        &mut self,
        old: &Entry,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        let (id, mut address) = (change.event.key_change, Vec::new());
        if !cx.state.get(self.waiters.group(&[]), id, &mut address)? {
            return self.store(cx.state, MOVED_ROWS, id, old);
        }
        cx.state.delete(self.waiters.group(&[]), id)?;
        let Some((&table, key)) = address.split_first() else { return Ok(()) };
        let Some(mut entry) = Entry::load(cx.state, self.table(table), key)?.filter(|it| it.awaits == id) else {
            return Ok(());
        };
        entry.inherit(old);
        self.store(cx.state, table, key, &entry)?;
        if table == ROWS { self.emit(&entry, change, output, cx) } else { Ok(()) }
    }

    /// Restores the values that an event leaves out, as far as they are known.
    fn complete(
        &self,
        entry: &mut Entry,
        current: Option<&Entry>,
        id: &[u8],
        state: &mut Store,
    ) -> Result<(), StageError> {
        let moved = if id.is_empty() { None } else { Entry::load(state, self.moved_rows, id)? };
        if moved.is_some() {
            state.delete(self.moved_rows.group(&[]), id)?;
        }
        if entry.is_incomplete() {
            // If the new key of a key change has a row already, the event is a replay.
            let current = current.filter(|it| it.has_row() && (id.is_empty() || it.position.lsn == entry.position.lsn));
            match moved.as_ref().filter(|it| it.has_row()).or(current).or(moved.as_ref()) {
                Some(previous) => entry.inherit(previous),
                None => entry.awaits = id.to_vec(),
            }
        }
        Ok(())
    }
}

/// Whether the stored version of a key is the result of this change or of a later one.
fn is_outdated(change: Change<'_>, current: &Entry) -> bool {
    let (operation, mut new, mut old) = (change.event.operation, change.event.position, current.position);
    // A transaction that was open during a snapshot has lower LSNs than the snapshot.
    if current.is_snapshot || operation == Operation::Snapshot {
        (new.lsn, old.lsn) = (None, None);
    }
    let is_repeated = match operation {
        Operation::Tombstone => current.skips_tombstone || !current.has_row(),
        _ => change.is_deletion && !current.has_row() && new.lsn.is_some() && new.lsn == old.lsn,
    };
    // Without an order between two partitions the row wins, which is how a key moves.
    is_repeated || new.precedes(old) || (change.is_deletion && new.partition != old.partition && !old.precedes(new))
}

/// Whether a change inserts a key that has an earlier row. The database allows that only while a
/// deferrable key is not checked; otherwise a deletion or a truncation is missing.
fn inserts_duplicate(change: Change<'_>, current: &Entry) -> bool {
    let (new, old) = (change.event.position, current.position);
    change.event.operation == Operation::Create
        && current.has_row()
        && new.partition == old.partition
        && (new.commit_micros, new.lsn) > (old.commit_micros, old.lsn)
}

impl TableState for KeyedTable {
    fn apply(&mut self, change: Change<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError> {
        let Change { input, event, key, is_deletion, .. } = change;
        let mut current = Entry::load(cx.state, self.rows, key)?;
        output.warn_of_overlap(
            event,
            current.as_ref().filter(|it| it.is_snapshot).and_then(|it| it.position.commit_micros),
        );
        if let Some(current) = current.as_mut().filter(|current| is_outdated(change, current)) {
            cx.counts.filtered[0] += 1;
            let is_replay =
                event.operation != Operation::Tombstone && event.position.partition == current.position.partition;
            output.replays.add(u64::from(is_replay));
            current.skips_tombstone = event.operation == Operation::Delete;
            return if is_deletion { self.store(cx.state, ROWS, key, current) } else { Ok(()) };
        }
        let duplicate = current.as_ref().filter(|it| inserts_duplicate(change, it)).map(|it| it.position);
        self.duplicates.add(u64::from(duplicate.is_some() && change.is_loaded));
        let mut entry = Entry {
            is_snapshot: event.operation == Operation::Snapshot,
            skips_tombstone: false,
            duplicate: duplicate.or_else(|| current.as_ref()?.duplicate).filter(|_| !change.is_loaded),
            position: event.position,
            time: input.meta.time,
            awaits: Vec::new(),
            row: Vec::new(),
        };
        if let Some(current) = current.as_ref().filter(|it| !it.awaits.is_empty()) {
            cx.state.delete(self.waiters.group(&[]), &current.awaits)?;
        }
        if !is_deletion {
            entry.row = input.row.bytes().to_vec();
            self.complete(&mut entry, current.as_ref(), event.key_change, cx.state)?;
            output.warn_of_nulls(current.as_ref().map_or(&[][..], |it| &it.row[..]), input.row);
        }
        self.store(cx.state, ROWS, key, &entry)?;
        self.emit(&entry, change, output, cx)?;
        let had_row = u64::from(current.as_ref().is_some_and(Entry::has_row));
        cx.counts.kept[0] = cx.counts.kept[0] + u64::from(!is_deletion) - had_row;
        cx.counts.freed[0] += had_row + u64::from(is_deletion);
        if is_deletion && !event.key_change.is_empty() {
            self.move_row(&Entry { position: event.position, ..current.unwrap_or(entry) }, change, output, cx)?;
        }
        Ok(())
    }

    fn skip_tombstone(&mut self, state: &mut Store, key: &[u8]) -> Result<(), StageError> {
        let Some(entry) = Entry::load(state, self.rows, key)? else { return Ok(()) };
        self.store(state, ROWS, key, &Entry { skips_tombstone: true, ..entry })
    }

    fn truncate(
        &mut self,
        (key, value): Stored<'_>,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> StepResult {
        let entry = Entry::decode(value.to_vec())?;
        if change.event.position.precedes(entry.position) {
            if entry.duplicate.is_some_and(|it| !change.event.position.precedes(it)) {
                self.store(cx.state, ROWS, key, &Entry { duplicate: None, ..entry })?;
            }
            return Ok(Step::Done);
        }
        cx.state.delete(self.rows.group(&[]), key)?;
        if !entry.awaits.is_empty() {
            cx.state.delete(self.waiters.group(&[]), &entry.awaits)?;
        }
        cx.counts.kept[0] -= u64::from(entry.has_row());
        cx.counts.freed[0] += u64::from(entry.has_row());
        if entry.has_row() && !self.emits_at_end {
            output.emit_key(key, true, change.input, cx.out)?;
        }
        Ok(Step::Done)
    }

    fn on_loaded(
        &mut self,
        (_, value): Stored<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        let entry = Entry::decode(value.to_vec())?;
        output.warn_of_unavailable(&entry.row);
        self.duplicates.add(u64::from(entry.duplicate.is_some()));
        if entry.has_row() && self.emits_at_end {
            output.emit(&entry.row, &Meta::new(1, entry.time), cx.out)?;
        }
        Ok(())
    }

    fn expire(&mut self, state: &mut Store, before_ms: i64) -> Result<(), StageError> {
        let Some(timers) = &mut self.timers else { return Ok(()) };
        timers.take_due(state, before_ms, EXPIRED_MAX, &mut self.due)?;
        for (timer, _) in self.due.iter() {
            let (time, address) = split_time(timer)?;
            let Some((&table, key)) = address.split_first() else { continue };
            let is_due = |it: &Entry| it.position.record_ms == time && (table == MOVED_ROWS || !it.has_row());
            if let Some(entry) = Entry::load(state, self.table(table), key)?.filter(is_due) {
                state.delete(self.table(table).group(&[]), key)?;
                state.delete(self.waiters.group(&[]), &entry.awaits)?;
            }
        }
        Ok(())
    }
}
