//! Emits the upserts of a changelog, and warns of the values that they lack.

use leat_formats::change_event::{ChangeEvent, Operation, UNAVAILABLE};
use leat_formats::debezium::lacks_placeholder;
use leat_formats::{WarningCounter, WarningKind};
use leat_plan::graph::Changelog;
use leat_rows::codec::{CorruptState, tag};
use leat_rows::{ArrivalOrder, Batch, Meta, NULL, Row, RowPosition};

use super::entry::fields;
use crate::operator::Setup;
use crate::operators::paging::Input;

/// A smaller array is unlikely to be in PostgreSQL's TOAST table.
const TOAST_BYTES_MIN: usize = 1_000;

#[derive(Debug)]
pub(super) struct Output {
    plan: Changelog,
    /// Numbers the events and the upserts.
    pub(super) sequence: i64,
    pub(super) replays: WarningCounter,
    pub(super) repeated_snapshots: WarningCounter,
    /// For each column.
    unavailable: Vec<WarningCounter>,
    /// The columns whose unchanged values Debezium sends as null.
    ambiguous: Vec<(usize, WarningCounter)>,
}

impl Output {
    pub(super) fn new(plan: &Changelog, setup: &Setup) -> Output {
        let (columns, warnings) = (&setup.inputs[0], &setup.warnings);
        let ambiguous = columns.iter().enumerate().filter(|(_, (_, data_type))| lacks_placeholder(data_type));
        Output {
            plan: plan.clone(),
            sequence: 0,
            replays: warnings.counter(WarningKind::DroppedReplay, ""),
            repeated_snapshots: warnings.counter(WarningKind::RepeatedSnapshot, ""),
            unavailable: columns
                .iter()
                .map(|(name, _)| warnings.counter(WarningKind::UnavailableValue, name))
                .collect(),
            ambiguous: ambiguous
                .map(|(at, (name, _))| (at, warnings.counter(WarningKind::AmbiguousNull, name)))
                .collect(),
        }
    }

    pub(super) fn emit(&mut self, row: &[u8], meta: &Meta, out: &mut Batch) -> Result<(), CorruptState> {
        for (column, field) in fields(row).enumerate() {
            out.push_field(if field == UNAVAILABLE || column == self.plan.event { NULL } else { field });
        }
        // Later operators would order different partitions by their timestamps again.
        self.sequence += 1;
        let position = RowPosition { partition: 0, offset: self.sequence, element: 0 };
        out.finish_row(Meta::with_arrival(1, meta.time, ArrivalOrder { position, ..meta.arrival }))
    }

    /// Emits a key with the time and the metadata of a truncation.
    pub(super) fn emit_key(
        &mut self,
        key: &[u8],
        is_deletion: bool,
        input: Input<'_>,
        out: &mut Batch,
    ) -> Result<(), CorruptState> {
        let mut row: Vec<&[u8]> = fields(input.row.bytes()).collect();
        for (&column, field) in self.plan.key.iter().zip(fields(key)) {
            row[column] = field;
        }
        row[self.plan.deleted] = if is_deletion { &[tag::TRUE] } else { &[tag::FALSE] };
        self.emit(&row.concat(), input.meta, out)
    }

    pub(super) fn warn_of_unavailable(&self, row: &[u8]) {
        fields(row).zip(&self.unavailable).filter(|(field, _)| *field == UNAVAILABLE).for_each(|(_, it)| it.add(1));
    }

    /// Snapshots without a position differ in the times of a row that both have.
    pub(super) fn warn_of_overlap(&self, event: ChangeEvent<'_>, snapshot_micros: Option<i64>) {
        if event.operation == Operation::Snapshot && event.snapshot_id().is_none() && snapshot_micros.is_some() {
            self.repeated_snapshots.add(u64::from(snapshot_micros != event.position.commit_micros));
        }
    }

    pub(super) fn warn_of_nulls(&self, old: &[u8], new: Row<'_>) {
        for (column, counter) in &self.ambiguous {
            if new.is_null(*column) && fields(old).nth(*column).is_some_and(|field| field.len() >= TOAST_BYTES_MIN) {
                counter.add(1);
            }
        }
    }
}
