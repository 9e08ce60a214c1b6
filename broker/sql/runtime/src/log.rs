//! A pipeline's view of a partition's log: every committed entry in order, including control
//! frames.
//!
//! These functions wait for the object store only on a thread that can block, such as that of
//! [`finish_remotely`]. On any other they fail with `NotCached`.

use std::sync::Arc;

use bytes::Bytes;
use leat_disk::Pool;
use leat_formats::schema::VisibleSchemas;
use leat_pipeline::operator::{
    Control, Entry, History, Pipeline, PipelineStart, RecoveryPoint, SnapshotPart, StatePart, StatePosition, parse,
};
use leat_plan::{Stage, StartPosition};
use leat_protocol::records::BatchHeader;
use leat_replica::is_rollback;
use leat_storage::LogReader;
use tokio::sync::oneshot;

use leat_node::partition::{Aborted, Partition};
use leat_node::remote_read::{self, step};

use crate::Error;

/// The maximum number of bytes in one read of the log.
pub(crate) const READ_BYTES_MAX: u64 = 1 << 20;

/// Runs `read` on the disk pool, or on a thread of its own if it turns out to need a download.
pub async fn on_pool<T: Send + 'static>(
    pool: &Pool,
    read: impl Fn() -> Result<T, Error> + Send + Sync + 'static,
) -> Result<T, Error> {
    let read = Arc::new(read);
    let ((reply, result), attempt) = (oneshot::channel(), read.clone());
    // The caller may have stopped waiting.
    pool.spawn(move || drop(reply.send(attempt())));
    finish_remotely(result.await.map_err(|_| Error::Stopping)?, move || read()).await
}

/// Returns the result of a first attempt, unless that needed a download. Then `read` repeats it on
/// a thread that waits for the object store.
pub async fn finish_remotely<T: Send + 'static>(
    attempt: Result<T, Error>,
    read: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match attempt {
        Err(error) if error.is_not_cached() => remote_read::on_own_thread(read).await?,
        result => result,
    }
}

/// Reads the next committed entries, starting at `first_index`. Stops before the first open
/// transaction, whose outcome is not known yet.
pub fn read(partition: &Partition, first_index: u64) -> Result<Vec<Entry>, Error> {
    read_stable(partition, first_index, |reader, end_index| reader.read_entries(first_index, end_index, READ_BYTES_MAX))
}

/// Whether one [`read`] can return the whole log.
pub(crate) fn fits_one_read(partition: &Partition) -> bool {
    partition.reader().is_none_or(|reader| {
        !reader.is_remote(reader.log_start_offset()) && reader.size_bytes().is_ok_and(|bytes| bytes <= READ_BYTES_MAX)
    })
}

/// Like [`read_for_stage`], for a stage that is far behind. A chunk fits in the CPU cache and
/// occupies the disk only briefly.
pub(crate) fn read_chunk(partition: &Partition, first_index: u64, pool: &Pool) -> Result<Vec<Entry>, Error> {
    let entries = read_stable(partition, first_index, |reader, end_index| {
        reader.read_chunk(first_index, end_index, &|| pool.wait_before_background_read())
    });
    for_stage(partition, first_index, entries?)
}

/// Like [`read`], but stops before the [next rollback](next_rollback), and fails at a deleted
/// transaction, whose outcome is unknown.
pub(crate) fn read_for_stage(partition: &Partition, first_index: u64) -> Result<Vec<Entry>, Error> {
    for_stage(partition, first_index, read(partition, first_index)?)
}

fn for_stage(partition: &Partition, first_index: u64, mut entries: Vec<Entry>) -> Result<Vec<Entry>, Error> {
    if let Some(index) = next_rollback(partition, first_index) {
        entries.truncate(usize::try_from(index - first_index).unwrap_or(usize::MAX));
    }
    for entry in &entries {
        if let Entry::Skipped(header) = entry {
            check_retained(partition, header.last_offset())?;
        }
    }
    Ok(entries)
}

/// The first entry from `first_index` on before which the log may have lost entries, in a restore
/// or a forced recovery.
pub(crate) fn next_rollback(partition: &Partition, first_index: u64) -> Option<u64> {
    let reader = partition.reader()?;
    let mut term =
        reader.term_of(first_index.checked_sub(1)?).filter(|term| is_rollback(*term, reader.last_entry().1))?;
    let mut epochs = reader.epochs().into_iter().filter(|epoch| epoch.first_index >= first_index);
    epochs.find(|epoch| is_rollback(std::mem::replace(&mut term, epoch.term), epoch.term)).map(|it| it.first_index)
}

pub(crate) fn read_stable(
    partition: &Partition,
    first_index: u64,
    read: impl Fn(&LogReader, u64) -> leat_storage::Result<Vec<Bytes>>,
) -> Result<Vec<Entry>, Error> {
    let Some(reader) = partition.reader() else { return Ok(Vec::new()) };
    let end_index = partition.applied() + 1;
    if first_index >= end_index {
        return Ok(Vec::new());
    }
    // Loaded after the end index, so that it covers every open transaction before that end.
    let first_unstable_offset = partition.first_unstable_offset();
    let aborted = partition.aborted_before_read(&reader);
    let frames = step(|| read(&reader, end_index))?;
    let is_stable = |frame: &Bytes| {
        let header = BatchHeader::parse(frame);
        header.is_ok_and(|header| header.is_entry() || header.base_offset < first_unstable_offset)
    };
    let to_entry = |frame: Bytes| match parse(frame)? {
        Entry::Batch(batch) => {
            let header = BatchHeader::parse(&batch)?;
            Ok(if is_visible(&aborted, &header) { Entry::Batch(batch) } else { Entry::Skipped(header) })
        }
        other => Ok(other),
    };
    frames.into_iter().take_while(is_stable).map(to_entry).collect()
}

/// Whether the record at an offset exists, but an open transaction holds it back.
pub(crate) fn is_unstable(partition: &Partition, offset: i64) -> bool {
    // In this order, an append between the two reads is not taken for a transaction.
    offset < partition.high_watermark() && offset >= partition.last_stable_offset()
}

/// Whether a batch's records are visible to pipelines. Those of an aborted transaction are not, nor
/// those of any transaction that were deleted before the read. The batch's transaction must have completed.
pub(crate) fn is_visible(aborted: &Aborted, header: &BatchHeader) -> bool {
    let is_committed =
        || aborted.covers(header.last_offset()) && !aborted.contains(header.producer_id, header.base_offset);
    !header.is_control() && (!header.is_transactional() || is_committed())
}

/// Fails if the record at `offset` is deleted. Call this after [`is_visible`] has rejected it.
pub(crate) fn check_retained(partition: &Partition, offset: i64) -> Result<(), Error> {
    let (start, end) = (partition.log_start(), partition.high_watermark());
    if offset < start { Err(leat_storage::Error::OffsetOutOfRange { offset, start, end }.into()) } else { Ok(()) }
}

/// Like [`batches_up_to`], but without the records of aborted transactions and without markers.
/// `stable_offset` is at most the partition's last stable offset.
pub(crate) fn committed_batches(
    partition: &Partition,
    reader: &LogReader,
    start_offset: i64,
    stable_offset: i64,
    bytes_max: u32,
) -> Result<Option<(Vec<Bytes>, i64)>, Error> {
    let aborted = partition.aborted_before_read(reader);
    let mut read = batches_up_to(reader, start_offset, stable_offset, bytes_max)?;
    if let Some((batches, _)) = &mut read {
        batches.retain(|batch| BatchHeader::parse(batch).is_ok_and(|header| is_visible(&aborted, &header)));
    }
    Ok(read)
}

/// The batch that contains the record at an offset.
pub(crate) fn batch_at(reader: &LogReader, offset: i64, end_offset: i64) -> Result<Option<(Vec<Bytes>, i64)>, Error> {
    batches_up_to(reader, offset, end_offset, 0)
}

/// The next batches of up to `bytes_max` bytes, or one larger batch, and the offset to continue from;
/// `None` if there are none before `end_offset`. This also reads compacted records, which no longer
/// have Raft entries, and skips control frames.
pub(crate) fn batches_up_to(
    reader: &LogReader,
    start_offset: i64,
    end_offset: i64,
    bytes_max: u32,
) -> Result<Option<(Vec<Bytes>, i64)>, Error> {
    if start_offset >= end_offset {
        return Ok(None);
    }
    let slice = step(|| reader.read(start_offset, end_offset, bytes_max, true))?;
    let mut batches = Vec::new();
    for range in slice.ranges {
        batches.extend(split(range.read_to_bytes()?)?);
    }
    Ok((slice.next_offset > start_offset).then_some((batches, slice.next_offset)))
}

/// Splits bytes into their batches.
pub fn split(mut bytes: Bytes) -> Result<Vec<Bytes>, Error> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let size = BatchHeader::parse(&bytes)?.size();
        batches.push(bytes.split_to(size.min(bytes.len())));
    }
    Ok(batches)
}

/// Fails if a reader that begins at the log start would skip records that another replica may have.
pub(crate) fn check_start(partition: &Partition) -> Result<(), Error> {
    if partition.awaits_oldest_segments() {
        Err(Error::StartMissing { partition: partition.dir_name() })
    } else {
        Ok(())
    }
}

/// The offset at which a stage without state starts reading.
pub fn start(partition: &Partition, start: &StartPosition) -> Result<i64, Error> {
    check_start(partition)?;
    let (log_start, high_watermark) = (partition.log_start(), partition.high_watermark());
    Ok(match start {
        // A savepoint does not cover partitions that were added after it.
        StartPosition::Earliest | StartPosition::Group(_) | StartPosition::Savepoint(_) => log_start,
        StartPosition::Latest => high_watermark,
        StartPosition::Timestamp(timestamp) => {
            let record = partition
                .reader()
                .map(|reader| step(|| reader.offset_for_timestamp(*timestamp, log_start, high_watermark)))
                .transpose();
            record?.flatten().map_or(high_watermark, |record| record.offset)
        }
        StartPosition::Offsets(offsets) => {
            let requested = offsets.iter().find(|(index, _)| *index == partition.index());
            requested.map_or(log_start, |(_, offset)| (*offset).clamp(log_start, high_watermark))
        }
    })
}

/// The index of the first entry after the last record before `offset`. Reading from there includes
/// the control frames that precede the record at `offset`.
pub fn entry_index_of(reader: &LogReader, offset: i64) -> Result<u64, Error> {
    Ok(step(|| reader.entry_index_of(offset))?)
}

/// The first entry that a stage applies, given its start entry. It is the same on every replica.
pub(crate) fn first_index(reader: &LogReader, start: PipelineStart, start_index: u64) -> Result<u64, Error> {
    match start.history {
        History::Whole if start.offset == 0 => first_retained_index(reader, start_index),
        History::Whole => entry_index_of(reader, start.offset),
        History::Trimmed if offset_of_entry(reader, start_index)? > start.offset => {
            // This is the batch of the first record, unless that record ends it.
            let index = entry_index_of(reader, start.offset + 1)?;
            Ok(index - u64::from(offset_of_entry(reader, index)? > start.offset))
        }
        History::Trimmed | History::Compacted => Ok(start_index),
    }
}

/// The first entry of a log that starts at offset 0, without those that any replica may have dropped before `start_index`.
fn first_retained_index(reader: &LogReader, start_index: u64) -> Result<u64, Error> {
    let (first, mut index) = (entry_index_of(reader, 0)?, start_index.min(entry_index_of(reader, 1)?));
    while let Some(control_index) = step(|| reader.last_control_frame_between(first, index))? {
        index = control_index;
        let frame = step(|| reader.read_entries(index, index + 1, READ_BYTES_MAX))?.pop();
        if let Some(retained) = frame.as_deref().and_then(leat_replica::trim_first_index) {
            return Ok(retained.max(first));
        }
    }
    Ok(first)
}

/// The offset of the first record at or after an entry.
pub(crate) fn offset_of_entry(reader: &LogReader, index: u64) -> Result<i64, Error> {
    entry_header(reader, index).map(|header| header.base_offset)
}

pub(crate) fn entry_header(reader: &LogReader, index: u64) -> Result<BatchHeader, Error> {
    step(|| reader.entry_header(index)).map_err(Error::Storage)
}

/// The highest watermark committed for a pipeline before its `Start` entry; `None` unless that
/// entry is at `next_index`. On a compacted topic a pipeline reads the earlier records by offset,
/// and so misses the control frames between them.
pub(crate) fn watermark_before_start(
    partition: &Partition,
    (pipeline, stage): (&Pipeline, Stage),
    next_index: u64,
) -> Result<Option<i64>, Error> {
    let Some(reader) = partition.reader() else { return Ok(None) };
    let Some((_, Control::Start(start))) = control_entries(partition, next_index, next_index + 1).next().transpose()?
    else {
        return Ok(None);
    };
    if (start.pipeline, start.scan) != (pipeline.number, stage.scan_index()) {
        return Ok(None);
    }
    let mut max_watermark = None;
    for control in control_entries(partition, 0, next_index) {
        let (index, control) = control?;
        if offset_of_entry(&reader, index)? < start.offset {
            break;
        }
        if let Control::Advance(advance) = control
            && pipeline.is_target_of(&advance, stage)
        {
            max_watermark = max_watermark.max(Some(advance.watermark));
        }
    }
    Ok(max_watermark)
}

/// The pipeline control frames among the entries `first_index..before`, each with its index, newest
/// first.
fn control_entries(
    partition: &Partition,
    first_index: u64,
    before: u64,
) -> impl Iterator<Item = Result<(u64, Control), Error>> {
    let (reader, mut index) = (partition.reader(), before);
    let mut before = move || {
        let Some(reader) = &reader else { return Ok(None) };
        while let Some(control_index) = step(|| reader.last_control_frame_between(first_index, index))? {
            index = control_index;
            if let Some(frame) = step(|| reader.read_entries(index, index + 1, READ_BYTES_MAX))?.pop() {
                return Ok(Some((control_index, frame)));
            }
        }
        Ok::<_, leat_storage::Error>(None)
    };
    let frames = std::iter::from_fn(move || before().map_err(Error::Storage).transpose());
    frames.filter_map(|frame| match frame.and_then(|(index, frame)| Ok((index, parse(frame)?))) {
        Ok((index, Entry::Control(control))) => Some(Ok((index, control))),
        Ok(_) => None,
        Err(reason) => Some(Err(reason)),
    })
}

/// Scans backwards from the end for a stage's `Start` entry and its latest snapshot.
pub fn find_recovery_point(partition: &Partition, pipeline: u64, stage: Stage) -> Result<RecoveryPoint, Error> {
    let first_index = partition.remote().first_index_of_pipeline(pipeline);
    RecoveryPoint::scan(control_entries(partition, first_index, partition.applied() + 1), pipeline, stage)
}

/// The last entry whose emissions the leader of an exchange stage has confirmed as delivered,
/// according to the entries from `first_index` on.
pub(crate) fn last_delivered_index(
    partition: &Partition,
    pipeline: u64,
    first_index: u64,
) -> Result<Option<u64>, Error> {
    for control in control_entries(partition, first_index, partition.applied() + 1) {
        match control? {
            (_, Control::Delivered(delivered)) if delivered.pipeline == pipeline => {
                return Ok(Some(delivered.last_index));
            }
            (_, Control::Snapshot(part)) if part.pipeline == pipeline => return Ok(Some(part.last_index)),
            _ => {}
        }
    }
    Ok(None)
}

/// The first decision from `first_index` on about the schemas that the record at `offset` sees.
pub(crate) fn first_schema_decision(
    partition: &Partition,
    pipeline: u64,
    first_index: u64,
    offset: i64,
) -> Result<Option<VisibleSchemas>, Error> {
    let mut first = None;
    for control in control_entries(partition, first_index, partition.applied() + 1) {
        match control? {
            (_, Control::Schemas(decision))
                if decision.pipeline == pipeline && decision.visible.end_offset > offset =>
            {
                first = Some(decision.visible);
            }
            _ => {}
        }
    }
    Ok(first)
}

/// The locations of a snapshot's parts.
#[derive(Debug)]
pub(crate) struct SnapshotParts {
    /// The indexes of the control frames from the first part to the last.
    frames: Vec<u64>,
    last: SnapshotPart,
}

impl SnapshotParts {
    /// Locates the snapshot that ends with the part `last` at `index`, mostly from index files.
    pub(crate) fn find(reader: &LogReader, index: u64, last: SnapshotPart) -> Result<SnapshotParts, Error> {
        let (mut earlier_frames, mut index) = (last.part_index, index);
        let mut parts = SnapshotParts { frames: vec![index], last };
        // Part n follows at least n frames of its snapshot. Other frames may lie between them.
        while earlier_frames > 0 {
            for _ in 0..earlier_frames {
                index = step(|| reader.last_control_frame_before(index))?.ok_or(Error::SnapshotIncomplete)?;
                parts.frames.push(index);
            }
            earlier_frames = parts.part_at(reader, index)?.map_or(1, |part| part.index);
        }
        parts.frames.reverse();
        Ok(parts)
    }

    /// The parts among `count` frames, after the first `skipped`. Fails after the last frame.
    pub(crate) fn read(&self, reader: &LogReader, skipped: usize, count: usize) -> Result<Vec<StatePart>, Error> {
        let frames = self.frames.get(skipped..).filter(|frames| !frames.is_empty()).ok_or(Error::SnapshotIncomplete)?;
        frames.iter().take(count).filter_map(|index| self.part_at(reader, *index).transpose()).collect()
    }

    fn part_at(&self, reader: &LogReader, index: u64) -> Result<Option<StatePart>, Error> {
        let frame =
            step(|| reader.read_entries(index, index + 1, READ_BYTES_MAX))?.pop().ok_or(Error::SnapshotIncomplete)?;
        Ok(match parse(frame)? {
            Entry::Control(Control::Snapshot(part)) if part.is_same_snapshot(&self.last) => Some(part.to_state_part()),
            _ => None,
        })
    }
}

/// Whether an entry from `first_index` on accepts the losses of a pipeline.
pub(crate) fn is_loss_accepted(partition: &Partition, pipeline: u64, first_index: u64) -> Result<bool, Error> {
    for control in control_entries(partition, first_index, partition.applied() + 1) {
        if control?.1 == (Control::LossAccepted { pipeline }) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Where a stage resumes after a restart, with index 0 if it has no snapshot; `None` if it has not
/// started. Scans back only to `last_scanned_index`; `cached` is the result up to there.
pub fn restart_position(
    partition: &Partition,
    pipeline: u64,
    stage: Stage,
    last_scanned_index: u64,
    cached: Option<StatePosition>,
) -> Result<Option<StatePosition>, Error> {
    let mut start_offset = None;
    let first_index = partition.remote().first_index_of_pipeline(pipeline).max(last_scanned_index + 1);
    for control in control_entries(partition, first_index, partition.applied() + 1) {
        match control? {
            // A leader writes the last part of a snapshot only after all the other parts are
            // committed.
            (_, Control::Snapshot(snapshot))
                if (snapshot.pipeline, snapshot.stage) == (pipeline, stage) && snapshot.is_last() =>
            {
                return Ok(Some(snapshot.position()));
            }
            (_, Control::Start(start)) if (start.pipeline, start.scan) == (pipeline, stage.scan_index()) => {
                start_offset = Some(start.offset)
            }
            _ => {}
        }
    }
    Ok(cached.or(start_offset.map(|next_offset| StatePosition { last_index: 0, next_offset })))
}
