//! Produces the frames of a segment or of a substitute chunk. The entries of a lost object come from
//! the objects that overlap it, and only the rest is filled in and listed as left out.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _};
use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader};

use super::Context;
use super::filler::LostEntries;
use crate::restore::Result;
use crate::restore::object::LogObject;
use crate::restore::topic::transactions::Uncommitted;
use crate::{Part, PartitionEntry, PartitionSnapshot, Piece, read_piece};

const READ_AHEAD_PIECES: usize = 4;

pub(super) struct FrameWriter<'a> {
    context: &'a Context<'a>,
    entry: &'a PartitionEntry,
    snapshot: &'a PartitionSnapshot,
    output: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    /// The end and the term of the last frame.
    offset: i64,
    pub(super) last_term: i32,
    /// The lost entries after that frame, and why. Only the next frame shows where their offsets end.
    lost: Option<(Range<u64>, String)>,
}

impl<'a> FrameWriter<'a> {
    pub(super) fn new(
        context: &'a Context<'a>,
        entry: &'a PartitionEntry,
        snapshot: &'a PartitionSnapshot,
        offset: i64,
        last_term: i32,
        output: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Self {
        Self { context, entry, snapshot, output, offset, last_term, lost: None }
    }

    pub(super) async fn write_pieces(&mut self, part: &Part, advance: &dyn Fn(u64)) -> Result<()> {
        let (context, entry) = (self.context, self.entry);
        let cluster_id = &context.manifest.cluster_id;
        let loss = |piece: &Piece| context.losses.reason(entry, &piece.name(cluster_id));
        let intact = part.pieces.iter().filter(|piece| loss(piece).is_none());
        let downloads = stream::iter(intact).map(|piece| read_piece(context.source, cluster_id, piece));
        let mut downloads = downloads.buffered(READ_AHEAD_PIECES);
        for piece in &part.pieces {
            if let Some(reason) = loss(piece) {
                self.write_lost(LogObject::Piece(piece), &reason).await?;
            } else if let Some(frames) = downloads.next().await {
                self.write_frames(&frames?)?;
            }
            advance(piece.len.into());
        }
        Ok(())
    }

    pub(super) async fn write_lost(&mut self, object: LogObject<'_>, reason: &str) -> Result<()> {
        let (context, entry, snapshot) = (self.context, self.entry, self.snapshot);
        let (cluster_id, mut rest) = (&context.manifest.cluster_id, object.indexes());
        for (other, indexes) in object.overlaps(snapshot) {
            if context.losses.reason(entry, &other.name(cluster_id, entry.group)).is_some() {
                continue;
            }
            if rest.start < indexes.start {
                self.add_lost(rest.start..indexes.start, reason);
            }
            let frames = other.select(other.read(context.source, cluster_id, entry.group).await?, &indexes);
            frames.iter().try_for_each(|frame| self.write_frames(frame))?;
            if indexes.end == rest.end {
                return Ok(());
            }
            rest.start = indexes.end;
        }
        self.add_lost(rest, reason);
        Ok(())
    }

    fn add_lost(&mut self, indexes: Range<u64>, reason: &str) {
        let (lost, _) = self.lost.get_or_insert_with(|| (indexes.clone(), reason.to_owned()));
        lost.end = indexes.end;
    }

    fn write_frames(&mut self, frames: &Bytes) -> Result<()> {
        self.fill_until(BatchHeader::parse(frames)?.base_offset)?;
        let mut oldest_ms = i64::MAX;
        for frame in records::split(frames) {
            let (header, _) = frame?;
            (self.offset, self.last_term) = (header.next_offset(), header.partition_leader_epoch);
            // The age of a result counts from the write of its segment, which is now.
            let is_result = header.producer_id >= records::PIPELINE_IDS;
            if !is_result
                && header.records_count > 0
                && header.max_timestamp >= 0
                && self.offset > self.entry.log_start_offset
            {
                oldest_ms = oldest_ms.min(header.max_timestamp);
            }
        }
        self.context.note_timestamp(self.entry, oldest_ms);
        let may_lack_markers = self.entry.topic == OFFSETS_TOPIC && self.context.losses.affect(self.entry);
        let uncommitted = may_lack_markers.then(|| Uncommitted::at(&self.snapshot.checkpoint)).transpose()?;
        (self.output)(&rewrite(frames, uncommitted.as_ref())?[..])
    }

    /// Replaces the lost entries, which end at `end_offset`.
    pub(super) fn fill_until(&mut self, end_offset: i64) -> Result<()> {
        let Some((indexes, reason)) = self.lost.take() else { return Ok(()) };
        let offsets = self.offset..end_offset;
        self.context.omit(self.entry.omission(Some(offsets.clone()), reason));
        // A segment written by compaction has no Raft entries, and may have gaps.
        if indexes.is_empty() {
            return Ok(());
        }
        LostEntries { indexes, offsets, previous_term: self.last_term }
            .fill(&self.snapshot.checkpoint, &mut *self.output)
    }
}

/// Replaces each membership change with a no-op. A replica that is added later may replay the log
/// from its first entry, and would otherwise add the old cluster's replicas to its group.
///
/// With `uncommitted`, the batches of all other transactions become plain ones. A group coordinator
/// would keep their offsets pending for ever if their commit markers are lost.
fn rewrite(frames: &Bytes, uncommitted: Option<&Uncommitted>) -> Result<Bytes> {
    let (mut rewritten, mut copied, mut position) = (BytesMut::new(), 0, 0);
    for frame in records::split(frames) {
        let (header, frame) = frame?;
        let is_committed =
            |it: &Uncommitted| header.is_transactional() && !header.is_control() && !it.contains(&header);
        let replacement = match entry::parse(&frame)? {
            Some((EntryKind::Membership, _)) => {
                Some(entry::frame(EntryKind::NoOp, header.base_offset, header.partition_leader_epoch, &[]).to_vec())
            }
            None if uncommitted.is_some_and(is_committed) => {
                Some(leat_tiering::appender::without_producer(&header, &frame).to_vec())
            }
            _ => None,
        };
        if let Some(replacement) = replacement {
            rewritten.extend_from_slice(&frames[copied..position]);
            rewritten.extend_from_slice(&replacement);
            copied = position + frame.len();
        }
        position += frame.len();
    }
    if copied == 0 {
        return Ok(frames.clone());
    }
    rewritten.extend_from_slice(&frames[copied..]);
    Ok(rewritten.freeze())
}
