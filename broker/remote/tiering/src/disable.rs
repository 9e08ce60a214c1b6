//! Turns tiering off without losing the local log (KIP-950). Replicas share one log start, so the log
//! keeps the records that all of them have on their disks.

use std::sync::Arc;

use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_node::peers::PeerRequest;
use leat_node::server::{Server, TrimLimit};
use leat_node::verification::Verdict;
use leat_replica::ProposalOutcome;
use leat_replica::wire::VerifyReplica;
use leat_storage::{Chunk, RemoteChange};

use crate::error::{Error, Result};
use crate::peers;

/// While disabling waits, the segments are verified again in each such period.
const VERIFICATION_PERIOD_MS: u64 = 24 * 3_600_000;

/// Whether the operator has asked for the deletion of the partition's chunks.
pub(crate) fn is_requested(partition: &Partition) -> bool {
    let config = partition.config();
    !config.remote_storage_enable && config.remote_log_delete_on_disable
}

/// Commits the next step towards emptying a list that ends with `last`.
pub(crate) async fn step(
    server: &Server,
    partition: &Arc<Partition>,
    last: &Chunk,
    term: u64,
) -> Result<ProposalOutcome> {
    let shard = server.shard(partition);
    let (log_start, _limit) = plan(server, partition, last).await?;
    let change =
        if log_start == last.end_offset { RemoteChange::Cleared } else { RemoteChange::Disabled { log_start } };
    tracing::info!(partition = %partition.dir_name(), log_start, "tiering is disabled; deleting the chunks");
    Ok(shard.change_remote(partition, change, term).await)
}

/// The new log start. If the chunks above it are deleted, this needs every replica.
async fn plan<'a>(server: &Server, partition: &'a Arc<Partition>, last: &Chunk) -> Result<(i64, TrimLimit<'a>)> {
    let (placement, mut log_start) = (partition.placement(), final_local_start(server, partition).await?);
    let mut expired_offset = *partition.local_trim_lock.lock().await;
    require_expired(partition, log_start.min(last.end_offset), expired_offset)?;
    if log_start < last.end_offset || !is_past_local_retention(partition, log_start) {
        log_start = verified_local_start(server, partition, last).await?;
        for node in peers::of(server, partition) {
            let response = server.peers.request(node, PeerRequest::LocalStart(peers::request(partition, last))).await;
            let response =
                response.map_err(|error| Error::DisablingWaits(format!("broker {node}: {}", error.message)))?;
            let start = response.index.cast_signed();
            (expired_offset, log_start) = (expired_offset.min(start), log_start.max(start));
        }
    }
    let log_start = log_start.min(last.end_offset);
    require_expired(partition, log_start, expired_offset)?;
    let limit = server.trim_limit(partition).await;
    let held_offset = limit.offset.unwrap_or(0);
    if log_start > partition.log_start().max(held_offset) {
        return Err(Error::DisablingWaits(format!("a pipeline that needs offset {held_offset}; resume or drop it")));
    }
    if partition.placement() != placement || !is_requested(partition) {
        return Err(Error::NotCommitted("the replicas or the configuration have changed".to_owned()));
    }
    Ok((log_start, limit))
}

/// Fails unless the operator expects the records before `offset` to be only in the store. A move, a
/// repair, a restore and a full disk also leave a replica without its uploaded segments.
/// `expired_offset` is how far local retention is known to have deleted them, under any earlier limits.
fn require_expired(partition: &Partition, offset: i64, expired_offset: i64) -> Result<()> {
    if offset <= expired_offset.max(partition.log_start()) || is_past_local_retention(partition, offset) {
        return Ok(());
    }
    Err(Error::DisablingWaits(format!(
        "the records before offset {offset} to expire, because a replica has them only in the object store; \
         to give them up, set local.retention.bytes=1"
    )))
}

/// Whether `local.retention.*` can have deleted the records before `offset`, to within a chunk.
fn is_past_local_retention(partition: &Partition, offset: i64) -> bool {
    let (config, remote) = (partition.config(), partition.remote());
    let deleted = remote.chunks().partition_point(|chunk| chunk.end_offset <= offset);
    let later = &remote.chunks()[deleted.saturating_sub(1)..];
    let time_ms = |it: &Chunk| if it.max_timestamp < 0 { it.written_ms } else { it.written_ms.min(it.max_timestamp) };
    let age_ms = later.first().map_or(0, |chunk| u64::try_from(now_ms() - time_ms(chunk)).unwrap_or(0));
    let bytes: u64 = later.iter().map(|chunk| u64::from(chunk.len)).sum();
    config.local_retention_ms.is_some_and(|ms| age_ms >= ms)
        || config.local_retention_bytes.is_some_and(|max| bytes >= max)
}

/// Like [`final_local_start`], once the segments that replace the chunks up to `last` are verified.
pub(crate) async fn verified_local_start(server: &Server, partition: &Partition, last: &Chunk) -> Result<i64> {
    let start = final_local_start(server, partition).await?;
    if start < last.end_offset {
        require_intact(server, partition, last.nonce ^ (now_ms().unsigned_abs() / VERIFICATION_PERIOD_MS))?;
    }
    Ok(start)
}

/// The first offset on this replica's disk, once local retention can no longer advance it.
async fn final_local_start(server: &Server, partition: &Partition) -> Result<i64> {
    let _guard = partition.local_trim_lock.lock().await;
    // A replica that awaits repair may have lost segments, or be replaced by a shorter snapshot.
    let is_final = is_requested(partition) && !partition.is_recovering();
    match partition.reader().filter(|reader| is_final && !reader.is_corrupt()) {
        Some(reader) => Ok(reader.local_start_offset()),
        None => Err(Error::DisablingWaits(format!("the replica on broker {} to catch up", server.node_id))),
    }
}

/// Starts or polls the verification of this replica.
fn require_intact(server: &Server, partition: &Partition, nonce: u64) -> Result<()> {
    // A snapshot for a new replica would omit the uploaded segments.
    if partition.is_reassigning() {
        return Err(Error::DisablingWaits("the reassignment to complete or be cancelled".to_owned()));
    }
    let request = VerifyReplica { group: partition.group.into(), replica_id: partition.replica_id, nonce };
    let awaited = match server.verify_local_replica(request) {
        Verdict::Intact => return Ok(()),
        Verdict::Pending => "verification",
        Verdict::Damaged => "repair",
    };
    Err(Error::DisablingWaits(format!("the {awaited} of the replica on broker {}", server.node_id)))
}
