//! Writes the logs of the new replicas as if they had received a snapshot, so every frame is
//! validated and a partition's directory appears only once it is complete and durable.

use std::path::PathBuf;

use crate::{PartitionEntry, PartitionSnapshot};
use bytes::Bytes;
use leat_node::cluster::METADATA_TOPIC;
use leat_protocol::records::entry::{self, EntryKind};
use leat_replica::producers::ProducerState;
use leat_replica::{TERMS_SKIPPED_PER_LOSS, encode_membership, members};
use leat_storage::restore_target::{RestoreTarget, first_header, header_with_membership};
use leat_storage::{
    BootstrapInfo, Checkpoint, EpochEntry, GroupId, LogConfig, LogIdentity, RemoteLog, SnapshotMeta, SnapshotReceiver,
};

use super::Context;
use super::frames::FrameWriter;
use crate::restore::Result;

/// The term of the only entry of a log that has no history.
pub(super) const EMPTY_LOG_TERM: u64 = TERMS_SKIPPED_PER_LOSS;

/// The directory and identity of a new replica.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) directory: PathBuf,
    pub(super) identity: LogIdentity,
}

/// Downloads a partition's segments once, and writes them to all `destinations`. `remote` is the new
/// cluster's list of chunks.
pub(super) async fn write_snapshot(
    context: &Context<'_>,
    entry: &PartitionEntry,
    snapshot: &PartitionSnapshot,
    remote: RemoteLog,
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
        let mut output =
            |frames: &[u8]| -> Result<()> { Ok(receivers.iter_mut().try_for_each(|it| it.write(frames))?) };
        let mut writer = FrameWriter::new(context, entry, snapshot, part.base_offset, last_term, &mut output);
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
        remote,
        ..snapshot.checkpoint.clone()
    };
    for receiver in receivers {
        receiver.finish(meta, &checkpoint, LogConfig::default())?.install()?;
    }
    Ok(())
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
