//! Writes the logs of the new replicas as if they had received a snapshot, so every frame is
//! validated and a partition's directory appears only once it is complete and durable.

use std::path::PathBuf;

use crate::{Part, PartitionEntry, PartitionSnapshot, Piece, read_piece};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _};
use leat_node::cluster::METADATA_TOPIC;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader};
use leat_replica::producers::ProducerState;
use leat_replica::{TERMS_SKIPPED_PER_LOSS, encode_membership, members};
use leat_storage::restore_target::{RestoreTarget, first_header, header_with_membership};
use leat_storage::{
    BootstrapInfo, Checkpoint, EpochEntry, GroupId, LogConfig, LogIdentity, SnapshotMeta, SnapshotReceiver,
};

use super::Context;
use super::filler::LostEntries;
use crate::restore::Result;

const READ_AHEAD_PIECES: usize = 4;

/// The term of the only entry of a log that has no history.
pub(super) const EMPTY_LOG_TERM: u64 = TERMS_SKIPPED_PER_LOSS;

/// The directory and identity of a new replica.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) directory: PathBuf,
    pub(super) identity: LogIdentity,
}

/// Downloads a partition's segments once, and writes them to all `destinations`.
pub(super) async fn write_snapshot(
    context: &Context<'_>,
    entry: &PartitionEntry,
    snapshot: &PartitionSnapshot,
    destinations: &[Destination],
    membership: &Bytes,
    advance: &dyn Fn(u64),
) -> Result<()> {
    let start = |it: &Destination| SnapshotReceiver::start(&context.env, &it.directory, it.identity);
    let mut receivers = destinations.iter().map(start).collect::<leat_storage::Result<Vec<_>>>()?;
    let (mut meta, mut last_term) = (snapshot.meta, i32::try_from(snapshot.meta.previous_term).unwrap_or(0));
    let ends = snapshot.parts.iter().skip(1).map(|next| next.base_offset).chain([entry.end_offset]);
    for (part, end_offset) in snapshot.parts.iter().zip(ends) {
        let header = header_with_membership(context.manifest.name().as_ref(), &part.header, membership.clone())?;
        for receiver in &mut receivers {
            receiver.start_segment(part.base_offset)?;
            receiver.write(&header)?;
        }
        let (receivers, checkpoint, offset) = (&mut receivers[..], &snapshot.checkpoint, part.base_offset);
        let mut writer = SegmentWriter { context, entry, checkpoint, receivers, offset, last_term, lost: Vec::new() };
        writer.write_pieces(part, advance).await?;
        writer.fill_until(end_offset)?;
        last_term = writer.last_term;
    }
    // Replaying a log that lacks entries yields another state than the checkpoint's. Without entry 1,
    // a replica that is added later needs a snapshot.
    if meta.first_index == 1 && context.losses.affect(entry) {
        let first_term = snapshot.checkpoint.epochs.first().map_or(0, |epoch| epoch.term);
        (meta.first_index, meta.previous_term) = (2, first_term);
    }
    let checkpoint = Checkpoint {
        commit: snapshot.checkpoint.applied,
        membership: membership.clone(),
        membership_index: 0,
        ..snapshot.checkpoint.clone()
    };
    for receiver in receivers {
        receiver.finish(meta, &checkpoint, LogConfig::default())?.install()?;
    }
    Ok(())
}

/// Writes the frames of one segment to all replicas.
struct SegmentWriter<'a> {
    context: &'a Context<'a>,
    entry: &'a PartitionEntry,
    checkpoint: &'a Checkpoint,
    receivers: &'a mut [SnapshotReceiver],
    /// The end and the term of the last frame.
    offset: i64,
    last_term: i32,
    /// The lost pieces after that frame, and why. Only the next frame shows where they end.
    lost: Vec<(&'a Piece, String)>,
}

impl<'a> SegmentWriter<'a> {
    async fn write_pieces(&mut self, part: &'a Part, advance: &dyn Fn(u64)) -> Result<()> {
        let (context, entry) = (self.context, self.entry);
        let cluster_id = &context.manifest.cluster_id;
        let loss = |piece: &Piece| context.losses.reason(entry, &piece.name(cluster_id));
        let intact = part.pieces.iter().filter(|piece| loss(piece).is_none());
        let downloads = stream::iter(intact).map(|piece| read_piece(context.source, cluster_id, piece));
        let mut downloads = downloads.buffered(READ_AHEAD_PIECES);
        for piece in &part.pieces {
            if let Some(reason) = loss(piece) {
                self.lost.push((piece, reason));
            } else if let Some(frames) = downloads.next().await {
                self.write_frames(&without_membership_changes(&frames?)?)?;
            }
            advance(piece.len.into());
        }
        Ok(())
    }

    fn write_frames(&mut self, frames: &Bytes) -> Result<()> {
        self.fill_until(BatchHeader::parse(frames)?.base_offset)?;
        let mut oldest_ms = i64::MAX;
        for frame in records::split(frames) {
            let (header, _) = frame?;
            (self.offset, self.last_term) = (header.next_offset(), header.partition_leader_epoch);
            if header.records_count > 0 && header.max_timestamp >= 0 && self.offset > self.entry.log_start_offset {
                oldest_ms = oldest_ms.min(header.max_timestamp);
            }
        }
        self.context.note_timestamp(self.entry, oldest_ms);
        self.write(frames)
    }

    /// Replaces the lost pieces, which end at `end_offset`.
    fn fill_until(&mut self, end_offset: i64) -> Result<()> {
        let lost = std::mem::take(&mut self.lost);
        let (Some((first, reason)), Some((last, _))) = (lost.first(), lost.last()) else { return Ok(()) };
        let offsets = self.offset..end_offset;
        self.context.omit(self.entry.omission(Some(offsets.clone()), reason));
        // A segment written by compaction has no Raft entries, and may have gaps.
        if first.first_index == 0 {
            return Ok(());
        }
        let (indexes, terms) = (first.first_index..last.last_index + 1, (self.last_term, last.last_term));
        self.last_term = last.last_term;
        LostEntries { indexes, offsets, terms }.fill(self.checkpoint, |frame| self.write(frame))
    }

    fn write(&mut self, frames: &[u8]) -> Result<()> {
        Ok(self.receivers.iter_mut().try_for_each(|receiver| receiver.write(frames))?)
    }
}

/// Replaces each membership change with a no-op. A replica that is added later may replay the log
/// from its first entry, and would otherwise add the old cluster's replicas to its group.
fn without_membership_changes(frames: &Bytes) -> Result<Bytes> {
    let (mut rewritten, mut copied, mut position) = (BytesMut::new(), 0, 0);
    for frame in records::split(frames) {
        let (header, frame) = frame?;
        if let Some((EntryKind::Membership, _)) = entry::parse(&frame)? {
            let no_op = entry::frame(EntryKind::NoOp, header.base_offset, header.partition_leader_epoch, &[]);
            rewritten.extend_from_slice(&frames[copied..position]);
            rewritten.extend_from_slice(&no_op);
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

/// Writes the log of a partition that has no records, and continues at `offset`. Without one, its
/// raised term would look like the vote of a replica that has lost its directory.
pub(super) fn write_empty(
    context: &Context<'_>,
    destination: &Destination,
    membership: &Bytes,
    offset: i64,
) -> Result<()> {
    // A log with entry 1 starts at offset 0.
    let index = if offset == 0 { 1 } else { 2 };
    write_single_entry(context, destination, membership, index, offset, ProducerState::default().encode())
}

/// Writes a metadata log whose checkpoint has the new image. Returns its term.
pub(super) fn write_metadata(context: &Context<'_>, target: &RestoreTarget, bootstrap: &BootstrapInfo) -> Result<u64> {
    let GroupId { topic_id, partition } = GroupId::METADATA;
    let identity = LogIdentity { topic_id, partition, replica_id: bootstrap.replica_id };
    let destination = Destination { directory: target.partition_path(METADATA_TOPIC, partition), identity };
    let membership = encode_membership(&members(bootstrap.initial_voters.iter().map(|voter| voter.replica_id)));
    // The log lacks entry 1, so a broker that joins later needs a snapshot, which has the image.
    write_single_entry(context, &destination, &membership, 2, 0, context.image.to_snapshot().into())?;
    Ok(EMPTY_LOG_TERM)
}

/// Writes a log with one no-op at `index`, and a checkpoint with `state`.
fn write_single_entry(
    context: &Context<'_>,
    destination: &Destination,
    membership: &Bytes,
    index: u64,
    offset: i64,
    state: Bytes,
) -> Result<()> {
    let term = EMPTY_LOG_TERM;
    let previous_term = if index > 1 { term } else { 0 };
    let created_ms = context.manifest.created_ms;
    let mut receiver = SnapshotReceiver::start(&context.env, &destination.directory, destination.identity)?;
    receiver.start_segment(offset)?;
    receiver.write(&first_header(
        destination.identity,
        offset,
        (index - 1, previous_term),
        membership.clone(),
        created_ms,
    ))?;
    receiver.write(&entry::frame(EntryKind::NoOp, offset, i32::try_from(term).unwrap_or(i32::MAX), &[]))?;
    let checkpoint = Checkpoint {
        applied: index,
        commit: index,
        term_at_applied: term,
        end_offset_at_applied: offset,
        log_start_offset: offset,
        membership: membership.clone(),
        producers: state,
        epochs: vec![EpochEntry { term, first_index: 1, start_offset: offset }],
        ..Checkpoint::default()
    };
    let meta = SnapshotMeta { first_index: index, previous_term, clean_end: offset };
    Ok(receiver.finish(meta, &checkpoint, LogConfig::default())?.install()?)
}
