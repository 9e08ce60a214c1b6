//! Detects a snapshot that follows changes or another snapshot, in any order of the partitions.
//!
//! The rows that such a snapshot lacks cannot be removed: its events do not say whether it was filtered.

use std::collections::BTreeSet;

use leat_formats::change_event::{ChangeEvent, Operation, SnapshotMarker};
use leat_rows::codec::{CorruptState, Reader, put_int, put_len};

#[derive(Debug, Default)]
pub(super) struct SnapshotDetector {
    changed_partitions: BTreeSet<i64>,
    earliest_change: Option<ChangeEvent<'static>>,
    latest_row: Option<ChangeEvent<'static>>,
    /// Rows that are marked as the first and the last of their table.
    start: Option<ChangeEvent<'static>>,
    end: Option<ChangeEvent<'static>>,
}

fn sending_order(event: ChangeEvent<'_>) -> (i64, Option<i64>, Option<i64>) {
    let position = event.position;
    (event.provenance.processed_ms.unwrap_or(position.record_ms), position.commit_micros, position.lsn)
}

/// Whether a change was sent before a snapshot's row in another partition. Positions do not suffice:
/// a transaction that was open at the start of the first snapshot can have a lower LSN and time.
fn is_sent_before(change: ChangeEvent<'_>, row: ChangeEvent<'_>) -> bool {
    change.position.partition != row.position.partition
        && match change.provenance.processed_ms.zip(row.provenance.processed_ms) {
            Some((own, other)) if own != other => own < other,
            _ => change.position.record_ms <= row.position.record_ms && change.position.precedes(row.position),
        }
}

/// The same for all rows of a snapshot. Only an incremental one continues after a restart.
fn identity(row: ChangeEvent<'_>) -> Option<(Option<i64>, Option<i64>)> {
    (row.provenance.marker != SnapshotMarker::Incremental).then_some((row.snapshot_id(), row.provenance.run_id))
}

impl SnapshotDetector {
    /// Returns whether the event reveals such a snapshot.
    pub(super) fn observe(&mut self, event: ChangeEvent<'_>) -> bool {
        let event = event.without_key_change();
        if event.operation == Operation::Snapshot { self.observe_row(event) } else { self.observe_change(event) }
    }

    fn observe_change(&mut self, change: ChangeEvent<'static>) -> bool {
        self.changed_partitions.insert(change.position.partition);
        // A tombstone has neither a position nor the connector's time.
        if change.operation == Operation::Tombstone {
            return false;
        }
        if self.earliest_change.is_none_or(|it| sending_order(change) < sending_order(it)) {
            self.earliest_change = Some(change);
        }
        self.latest_row.is_some_and(|row| is_sent_before(change, row))
    }

    fn observe_row(&mut self, row: ChangeEvent<'static>) -> bool {
        let marked = match row.provenance.marker {
            SnapshotMarker::First => *self.start.get_or_insert(row),
            SnapshotMarker::Last => *self.end.get_or_insert(row),
            SnapshotMarker::Incremental | SnapshotMarker::Other => row,
        };
        let repeats_marker =
            marked.provenance.table == row.provenance.table && sending_order(marked) != sending_order(row);
        let is_other_snapshot = self.latest_row.is_some_and(|it| identity(it) != identity(row));
        if self.latest_row.is_none_or(|it| sending_order(it) <= sending_order(row)) {
            self.latest_row = Some(row);
        }
        repeats_marker
            || is_other_snapshot
            || self.changed_partitions.contains(&row.position.partition)
            || self.earliest_change.is_some_and(|change| is_sent_before(change, row))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for event in [self.earliest_change, self.latest_row, self.start, self.end] {
            out.push(event.is_some().into());
            if let Some(event) = event {
                event.encode(out);
            }
        }
        put_len(out, self.changed_partitions.len());
        self.changed_partitions.iter().for_each(|&partition| put_int(out, partition));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<SnapshotDetector, CorruptState> {
        let mut events = [None; 4];
        for event in &mut events {
            if reader.byte()? != 0 {
                *event = Some(ChangeEvent::decode(reader)?.without_key_change());
            }
        }
        let [earliest_change, latest_row, start, end] = events;
        let changed_partitions = (0..reader.len()?).map(|_| reader.int()).collect::<Result<_, _>>()?;
        Ok(SnapshotDetector { changed_partitions, earliest_change, latest_row, start, end })
    }
}
