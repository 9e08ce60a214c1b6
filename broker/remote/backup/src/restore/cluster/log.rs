//! Writes the logs of the new replicas as if they had received a snapshot, so every frame is
//! validated and a partition's directory appears only once it is complete and durable.

use std::path::PathBuf;

use crate::{PartitionSnapshot, read_piece};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _};
use leat_node::cluster::METADATA_TOPIC;
use leat_protocol::records;
use leat_protocol::records::entry::{self, EntryKind};
use leat_replica::producers::ProducerState;
use leat_replica::{TERMS_SKIPPED_PER_LOSS, encode_membership, members};
use leat_storage::restore_target::{RestoreTarget, first_header, header_with_membership};
use leat_storage::{
    BootstrapInfo, Checkpoint, EpochEntry, GroupId, LogConfig, LogIdentity, SnapshotMeta, SnapshotReceiver,
};

use super::Context;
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
    snapshot: &PartitionSnapshot,
    destinations: &[Destination],
    membership: &Bytes,
    advance: &dyn Fn(u64),
) -> Result<()> {
    let start = |it: &Destination| SnapshotReceiver::start(&context.env, &it.directory, it.identity);
    let mut receivers = destinations.iter().map(start).collect::<leat_storage::Result<Vec<_>>>()?;
    let downloads = snapshot.pieces().map(|piece| read_piece(context.store, &context.manifest.cluster_id, piece));
    let mut downloads = stream::iter(downloads).buffered(READ_AHEAD_PIECES);
    for part in &snapshot.parts {
        let header = header_with_membership(context.manifest.name().as_ref(), &part.header, membership.clone())?;
        for receiver in &mut receivers {
            receiver.start_segment(part.base_offset)?;
            receiver.write(&header)?;
        }
        let mut pieces = downloads.by_ref().take(part.pieces.len());
        while let Some(piece) = pieces.next().await.transpose()? {
            let frames = without_membership_changes(&piece)?;
            receivers.iter_mut().try_for_each(|receiver| receiver.write(&frames))?;
            advance(piece.len() as u64);
        }
    }
    let checkpoint = Checkpoint {
        commit: snapshot.checkpoint.applied,
        membership: membership.clone(),
        membership_index: 0,
        ..snapshot.checkpoint.clone()
    };
    for receiver in receivers {
        receiver.finish(snapshot.meta, &checkpoint, LogConfig::default())?.install()?;
    }
    Ok(())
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

/// Writes the log of a partition that had none. Without one, its raised term would look like the
/// vote of a replica that has lost its directory.
pub(super) fn write_empty(context: &Context<'_>, destination: &Destination, membership: &Bytes) -> Result<()> {
    write_single_entry(context, destination, membership, 1, ProducerState::default().encode())
}

/// Writes a metadata log whose checkpoint has the new image. Returns its term.
pub(super) fn write_metadata(context: &Context<'_>, target: &RestoreTarget, bootstrap: &BootstrapInfo) -> Result<u64> {
    let GroupId { topic_id, partition } = GroupId::METADATA;
    let identity = LogIdentity { topic_id, partition, replica_id: bootstrap.replica_id };
    let destination = Destination { directory: target.partition_path(METADATA_TOPIC, partition), identity };
    let membership = encode_membership(&members(bootstrap.initial_voters.iter().map(|voter| voter.replica_id)));
    // The log lacks entry 1, so a broker that joins later needs a snapshot, which has the image.
    write_single_entry(context, &destination, &membership, 2, context.image.to_snapshot().into())?;
    Ok(EMPTY_LOG_TERM)
}

/// Writes a log with one no-op at `index`, and a checkpoint with `state`.
fn write_single_entry(
    context: &Context<'_>,
    destination: &Destination,
    membership: &Bytes,
    index: u64,
    state: Bytes,
) -> Result<()> {
    let term = EMPTY_LOG_TERM;
    let previous_term = if index > 1 { term } else { 0 };
    let created_ms = context.manifest.created_ms;
    let mut receiver = SnapshotReceiver::start(&context.env, &destination.directory, destination.identity)?;
    receiver.start_segment(0)?;
    receiver.write(&first_header(destination.identity, (index - 1, previous_term), membership.clone(), created_ms))?;
    receiver.write(&entry::frame(EntryKind::NoOp, 0, i32::try_from(term).unwrap_or(i32::MAX), &[]))?;
    let checkpoint = Checkpoint {
        applied: index,
        commit: index,
        term_at_applied: term,
        membership: membership.clone(),
        producers: state,
        epochs: vec![EpochEntry { term, first_index: 1, start_offset: 0 }],
        ..Checkpoint::default()
    };
    let meta = SnapshotMeta { first_index: index, previous_term, clean_end: 0 };
    Ok(receiver.finish(meta, &checkpoint, LogConfig::default())?.install()?)
}
