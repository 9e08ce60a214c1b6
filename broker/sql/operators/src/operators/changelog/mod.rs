//! Applies Debezium's change events; see [`Changelog`]. The partitions of a topic arrive in any
//! order, and the resulting table does not depend on that order.

mod counted;
mod deliveries;
mod entry;
mod keyed;
mod keyless;
mod output;
mod snapshots;

use std::fmt::Debug;

use leat_formats::change_event::{ChangeEvent, Operation, Position};
use leat_plan::graph::Changelog;
use leat_rows::Batch;
use leat_rows::codec::{Reader, put_int};
use leat_state::Store;

use self::counted::CountedTable;
pub(super) use self::entry::ChangelogMigrator;
use self::keyed::KeyedTable;
use self::keyless::KeylessTable;
use self::output::Output;
use self::snapshots::SnapshotDetector;
use super::Version;
use super::paging::{Budget, Cursor, Input, PAGE_LEN_MAX, RowLoop};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};
use crate::stage::StageError;

/// The table of the store that has the rows. They are one group, so that a truncation finds them.
const ROWS: u8 = 0;

/// A past event is forgotten once another one is this much later, by their records' timestamps.
const HISTORY_MS: i64 = 7 * 86_400_000;

/// How many past events each new one can expire.
const EXPIRED_MAX: usize = 4;

/// An event with its row.
#[derive(Debug, Clone, Copy)]
struct Change<'a> {
    input: Input<'a>,
    event: ChangeEvent<'a>,
    key: &'a [u8],
    is_deletion: bool,
    /// The initial contents of all partitions have passed.
    is_loaded: bool,
}

/// The key and the value of an entry of [`ROWS`].
type Stored<'a> = (&'a [u8], &'a [u8]);

/// The state of a table with or without a primary key.
trait TableState: Debug + Send {
    fn apply(&mut self, change: Change<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError>;

    /// Notes that the next tombstone of a key belongs to a deletion from before the truncation.
    fn skip_tombstone(&mut self, _state: &mut Store, _key: &[u8]) -> Result<(), StageError> {
        Ok(())
    }

    /// Applies a truncation to the next entry. If it yields, it gets the same entry again.
    fn truncate(
        &mut self,
        stored: Stored<'_>,
        change: Change<'_>,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> StepResult;

    /// Visits an entry once the initial contents have passed, when it is known what they lack.
    fn on_loaded(&mut self, stored: Stored<'_>, output: &mut Output, cx: &mut Context<'_>) -> Result<(), StageError>;

    /// Forgets some of the events before a time.
    fn expire(&mut self, state: &mut Store, before_ms: i64) -> Result<(), StageError>;
}

#[derive(Debug)]
struct ChangelogOperator {
    plan: Changelog,
    table: Box<dyn TableState>,
    rows: Table,
    output: Output,
    snapshots: SnapshotDetector,
    truncation: Option<Position>,
    is_loaded: bool,
    /// The cursor is in the pass that follows the initial contents.
    is_finishing_load: bool,
    input: RowLoop,
    cursor: Cursor,
    key: Vec<u8>,
}

pub(super) fn build(plan: &Changelog, setup: &Setup) -> Box<dyn Operator> {
    let table: Box<dyn TableState> = match plan.counts_copies {
        true if plan.has_native_events => Box::new(CountedTable::new(setup.table(ROWS))),
        true => Box::new(KeylessTable::new(setup)),
        false => Box::new(KeyedTable::new(plan, setup)),
    };
    Box::new(ChangelogOperator {
        plan: plan.clone(),
        table,
        rows: setup.table(ROWS),
        output: Output::new(plan, setup),
        snapshots: SnapshotDetector::default(),
        truncation: None,
        is_loaded: false,
        is_finishing_load: false,
        input: RowLoop::default(),
        cursor: Cursor::default(),
        key: Vec::new(),
    })
}

/// Visits the remaining entries of a table, as far as the budget allows.
fn visit_entries(
    (cursor, table): (&mut Cursor, Table),
    cx: &mut Context<'_>,
    budget: &mut Budget,
    mut visit: impl FnMut(Stored<'_>, &mut Context<'_>) -> StepResult,
) -> StepResult {
    while let Some((key, value)) = cursor.peek(cx.state, table.group(&[]))? {
        if budget.is_exhausted(cx) || visit((key, value), cx)? == Step::Yield {
            return Ok(Step::Yield);
        }
        budget.spend(key.len() + value.len());
        cursor.advance();
    }
    *cursor = Cursor::default();
    Ok(Step::Done)
}

impl Operator for ChangelogOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.input.run(port, rows, cx, &mut Budget::default(), |input, cx, budget| {
            let event = ChangeEvent::from_field(input.row.field(self.plan.event))?;
            input.row.key(&self.plan.key, &mut self.key);
            if !input.is_resumed && !self.plan.has_native_events && self.snapshots.observe(event) {
                self.output.repeated_snapshots.add(1);
            }
            // A tombstone has no position in the database.
            if event.operation != Operation::Tombstone
                && let Some(truncation) = self.truncation.filter(|it| event.position.precedes(*it))
            {
                self.output.replays.add(u64::from(truncation.partition == event.position.partition));
                cx.counts.filtered[0] += 1;
                if event.operation == Operation::Delete {
                    self.table.skip_tombstone(cx.state, &self.key)?;
                }
                return Ok(Step::Done);
            }
            let is_deletion = input.row.is_true(self.plan.deleted);
            let change = Change { input, event, key: &self.key, is_deletion, is_loaded: self.is_loaded };
            let (table, output) = (&mut self.table, &mut self.output);
            if event.operation == Operation::Truncate {
                if !input.is_resumed {
                    self.truncation = (!self.plan.has_native_events).then_some(event.position);
                    self.cursor.seek(&[], PAGE_LEN_MAX);
                }
                return visit_entries((&mut self.cursor, self.rows), cx, budget, |stored, cx| {
                    table.truncate(stored, change, output, cx)
                });
            }
            output.sequence += 1;
            table.apply(change, output, cx)?;
            // Until then, the partitions can be any time apart.
            if self.is_loaded {
                table.expire(cx.state, event.position.record_ms.saturating_sub(HISTORY_MS))?;
            }
            Ok(Step::Done)
        })
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        if self.is_loaded || !(cx.inputs[0].is_loaded || cx.watermark() == i64::MAX) {
            return Ok(Step::Done);
        }
        if !std::mem::replace(&mut self.is_finishing_load, true) {
            self.cursor.seek(&[], PAGE_LEN_MAX);
        }
        let step = visit_entries((&mut self.cursor, self.rows), cx, &mut Budget::default(), |stored, cx| {
            self.table.on_loaded(stored, &mut self.output, cx).map(|()| Step::Done)
        })?;
        self.is_loaded = step == Step::Done;
        Ok(step)
    }

    fn latest_upsert(&mut self, state: &mut Store, key: &[u8]) -> Result<Option<Version>, StageError> {
        Ok(match entry::Entry::load(state, self.rows, key)? {
            Some(entry) => Some(Version { partition: entry.position.partition, time: entry.position.record_ms }),
            // Only a truncation leaves nothing of a key.
            None => self.truncation.map(|_| Version { partition: -1, time: i64::MAX }),
        })
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.output.sequence);
        out.extend([self.is_loaded, self.truncation.is_some()].map(u8::from));
        if let Some(position) = self.truncation {
            position.encode(out);
        }
        self.snapshots.encode(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        (self.output.sequence, self.is_loaded) = (reader.int()?, reader.byte()? != 0);
        self.truncation = if reader.byte()? != 0 { Some(Position::decode(reader)?) } else { None };
        self.snapshots = SnapshotDetector::decode(reader)?;
        Ok(())
    }
}
