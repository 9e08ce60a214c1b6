//! Verifies a partition's chunks, and copies them below the new cluster id.

use std::collections::HashMap;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_object_store::layout;
use leat_protocol::records::PIPELINE_IDS;
use leat_replica::producers::ProducerState;
use leat_storage::restore_target::substitute_chunk;
use leat_storage::{Chunk, RemoteLog};

use super::Context;
use super::frames::FrameWriter;
use crate::piece::read_chunk;
use crate::restore::object::LogObject;
use crate::restore::{Error, Result};
use crate::{PartitionEntry, PartitionSnapshot};

const CONCURRENT_COPIES: usize = 16;

/// The most bytes of chunks that all threads hold in memory.
pub(super) const MEMORY_BYTES_MAX: u32 = 256 << 20;

/// Returns the new cluster's list of chunks, in which the lost ones have substitutes. With `copies`,
/// writes those that an earlier attempt has not.
pub(super) async fn restore(
    context: &Context<'_>,
    entry: &PartitionEntry,
    snapshot: &PartitionSnapshot,
    copies: bool,
    advance: &dyn Fn(u64),
) -> Result<RemoteLog> {
    let Context { source, destination, manifest, cluster_id, .. } = context;
    let mut existing = HashMap::new();
    if copies && !snapshot.checkpoint.remote.is_empty() {
        let objects = destination.list(&layout::partition(cluster_id, entry.group)).await?;
        existing.extend(objects.into_iter().map(|object| (object.name, object.size)));
    }
    let last_offsets = ProducerState::decode(&snapshot.checkpoint.producers).unwrap_or_default().last_offsets();
    let last_result = last_offsets.into_iter().filter(|(id, _)| *id >= PIPELINE_IDS).map(|(_, last)| last).max();
    let restore_one = async |original: &Chunk| -> Result<Chunk> {
        let _memory = context.chunk_memory.acquire_many(original.len.min(MEMORY_BYTES_MAX)).await;
        let from = layout::chunk(&manifest.cluster_id, entry.group, original);
        let (chunk, substitute) = match context.losses.reason(entry, &from) {
            Some(reason) => {
                let (chunk, object) = substitute(context, entry, snapshot, original, &reason).await?;
                (chunk, Some(object))
            }
            None => (*original, None),
        };
        let to = layout::chunk(cluster_id, entry.group, &chunk);
        if copies && existing.get(&to) != Some(&chunk.len.into()) {
            match substitute {
                Some(object) => destination.put(&to, object).await?,
                None => {
                    let (object, _) = read_chunk(source, &from, &chunk).await?;
                    match destination.can_copy_from(source) {
                        true => destination.copy(&from, &to).await?,
                        false => destination.put(&to, object).await?,
                    }
                }
            }
        }
        let has_results = last_result >= Some(chunk.base_offset);
        context.note_timestamp(
            entry,
            if has_results { chunk.max_timestamp.max(chunk.written_ms) } else { chunk.max_timestamp },
        );
        advance(if copies { original.len.into() } else { 0 });
        Ok(chunk)
    };
    let chunks = stream::iter(snapshot.checkpoint.remote.chunks()).map(restore_one).buffered(CONCURRENT_COPIES);
    let mut list = RemoteLog::default();
    match chunks.try_collect::<Vec<Chunk>>().await?.into_iter().all(|chunk| list.add(chunk, chunk.base_offset)) {
        true => Ok(list),
        false => Err(Error::Inconsistent(format!("the chunks of {} are not consecutive", entry.name()))),
    }
}

async fn substitute(
    context: &Context<'_>,
    entry: &PartitionEntry,
    snapshot: &PartitionSnapshot,
    lost: &Chunk,
    reason: &str,
) -> Result<(Chunk, Bytes)> {
    let mut frames: Vec<u8> = Vec::new();
    let mut output = |frame: &[u8]| -> Result<()> {
        frames.extend_from_slice(frame);
        Ok(())
    };
    let mut writer = FrameWriter::new(context, entry, snapshot, lost.base_offset, 0, &mut output);
    writer.write_lost(LogObject::Chunk(lost), reason).await?;
    writer.fill_until(lost.end_offset)?;
    Ok(substitute_chunk(entry.group, lost, &frames)?)
}
