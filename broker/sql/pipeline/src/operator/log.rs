//! What a stage reads from a partition's log: the entries, and its starting point.

use bytes::Bytes;
use leat_formats::BATCH_BYTES_MAX;
use leat_plan::Stage;
use leat_protocol::records::{BatchError, BatchHeader, Builder, Compression, Record, entry, records};

use super::entry::{Control, PipelineStart, SnapshotPart};
use crate::EntryError;

/// A log entry.
#[derive(Debug)]
pub enum Entry {
    /// A batch of records.
    Batch(Bytes),
    /// Records of an aborted transaction, or a transaction marker.
    Skipped(BatchHeader),
    /// A control entry for pipelines.
    Control(Control),
    /// An entry that pipelines ignore.
    Other,
}

/// Where a stage starts or resumes, according to the log.
#[derive(Debug, Default)]
pub struct RecoveryPoint {
    /// The log index of the pipeline's start entry, and its payload.
    pub start: Option<(u64, PipelineStart)>,
    /// The log index of the last part of the latest complete snapshot, and that part. The other
    /// parts precede it in order, with nothing of an earlier attempt between them.
    pub snapshot: Option<(u64, SnapshotPart)>,
}

/// Parses the bytes of a log entry.
pub fn parse(frame: Bytes) -> Result<Entry, EntryError> {
    match entry::parse(&frame)? {
        None => Ok(Entry::Batch(frame)),
        Some((kind, payload)) => {
            let control =
                Control::decode(kind, frame.slice_ref(payload)).map_err(|error| EntryError::Payload { kind, error })?;
            Ok(control.map_or(Entry::Other, Entry::Control))
        }
    }
}

/// The number of the pipeline whose start or snapshot a log entry holds: 0 for any other entry, and
/// `None` for a malformed one.
pub fn recovery_point_pipeline(frame: Bytes) -> Option<u64> {
    Some(match parse(frame).ok()? {
        Entry::Control(Control::Start(start)) => start.pipeline,
        Entry::Control(Control::Snapshot(part)) => part.pipeline,
        _ => 0,
    })
}

impl RecoveryPoint {
    /// Finds a stage's recovery point in the committed control entries. `controls` yields them
    /// newest first, with their log indexes.
    pub fn scan<E>(
        controls: impl Iterator<Item = Result<(u64, Control), E>>,
        pipeline: u64,
        stage: Stage,
    ) -> Result<RecoveryPoint, E> {
        let mut recovery = RecoveryPoint::default();
        for control in controls {
            match control? {
                // A leader writes the last part only after all the other parts are committed.
                (index, Control::Snapshot(part))
                    if (part.pipeline, part.stage) == (pipeline, stage) && part.is_last() =>
                {
                    recovery.snapshot = Some((index, part));
                    break;
                }
                // If two leaders each wrote a start entry, the earlier one counts.
                (index, Control::Start(start)) if (start.pipeline, start.scan) == (pipeline, stage.scan_index()) => {
                    recovery.start = Some((index, start))
                }
                _ => {}
            }
        }
        Ok(recovery)
    }
}

/// The first offset that the log must retain for a stage that resumes at `next_offset`. The stage's
/// snapshot (or start entry) follows the record before that offset, in the same segment. A segment
/// is deleted once all its records can be, so that record is retained too.
pub fn min_retained_offset(next_offset: i64) -> i64 {
    (next_offset - 1).max(0)
}

/// A batch that an exchange stage ignores. A segment ends only if it has a record, and cannot exceed
/// 4 GiB, so the parts of a large snapshot are interleaved with these batches.
pub fn padding_batch(timestamp: i64) -> Result<Bytes, BatchError> {
    let mut batch = Builder::new(Compression::None, None);
    batch.push(timestamp, None, None, &[]);
    batch.finish()
}

pub(super) fn is_padding(batch: &Bytes, header: &BatchHeader) -> bool {
    let is_empty = |record: Record| record.key.is_none() && record.value.is_none();
    !header.has_producer()
        && header.records_count == 1
        && records(batch, BATCH_BYTES_MAX).is_ok_and(|mut records| records.all(|record| record.is_ok_and(is_empty)))
}
