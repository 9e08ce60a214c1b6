//! Applies `local.retention.*` to one replica. A segment is deleted only after this broker has read
//! all its entries back from the cluster's store.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_node::partition::{Partition, State};
use leat_object_store::layout;
use leat_storage::{Chunk, LogReader, RemoteLog};

use crate::error::Result;
use crate::replica::CheckTimer;
use crate::service::Service;

/// For this long, a verified chunk only has to exist. It can span several segments, and a lagging
/// follower can postpone a deletion.
const VERIFICATION_AGE_MAX: Duration = Duration::from_secs(60);

/// A pipeline whose replay exceeds this many times `leat.pipeline.base.bytes` is far behind, and must
/// not fill the disk.
const REPLAY_SNAPSHOT_INTERVALS_MAX: u64 = 64;

/// Runs until the partition is removed from this node. Sets `local_start_index` to the index at which
/// the local log would start if all were uploaded, or to 0.
pub(crate) async fn run(service: &Service, partition: &Arc<Partition>, local_start_index: &Cell<u64>) {
    let mut retention = LocalRetention { service, partition, verified: Vec::new() };
    let (mut timer, mut failures) = (CheckTimer::default(), 0u32);
    while !partition.is_removed() {
        let remote_end = partition.remote().chunks().last().map_or(0, |chunk| chunk.next_index);
        if timer.is_due(service, remote_end) {
            let result = retention.apply(local_start_index).await;
            failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
            if let Some(error) = result.err().filter(|_| failures.is_power_of_two() && !partition.is_removed()) {
                tracing::warn!(partition = %partition.dir_name(), %error, "could not apply the local retention of a log");
            }
        }
        tokio::time::sleep(service.poll_interval()).await;
    }
}

struct LocalRetention<'a> {
    service: &'a Service,
    partition: &'a Arc<Partition>,
    verified: Vec<(Chunk, Instant)>,
}

impl LocalRetention<'_> {
    async fn apply(&mut self, local_start_index: &Cell<u64>) -> Result<()> {
        let (server, partition, config) = (&self.service.server, self.partition, self.partition.config());
        let shard = server.shard(partition);
        // A partition that was never written to has no directory, and nothing to upload.
        if partition.state() == State::Closed && server.directory.join(partition.dir_name()).exists() {
            shard.open(partition).await;
        }
        let is_tiered = config.remote_storage_enable && partition.state() == State::Open;
        let Some(reader) = partition.reader().filter(|_| is_tiered) else {
            local_start_index.set(0);
            return Ok(());
        };
        let Some(results_end) = shard.pipeline_results_end(partition).await else { return Ok(()) };
        let (ms, mut bytes) = (config.local_retention_ms, config.local_retention_bytes);
        let is_disk_full = server.env.is_reserve_released();
        if is_disk_full {
            // Every closed segment is better read from the store.
            bytes = Some(bytes.map_or(1, |bytes| bytes.min(1)));
        }
        let expiry_ms = server.peers.now().earliest_ms();
        let start = reader.local_retention_start(expiry_ms, ms, bytes, partition.high_watermark(), results_end)?;
        local_start_index.set(start.map_or(0, |(index, _)| index));
        let Some((_, offset)) = start else { return Ok(()) };
        // One list for both: a chunk that is added in between may have records that a pipeline needs.
        let remote = partition.remote();
        let offset = if is_disk_full { offset } else { offset.min(self.replay_start(&remote).await) };
        self.delete_below(&reader, &remote, offset, is_disk_full).await
    }

    /// The offset from which pipelines need the local log to restart without the store.
    async fn replay_start(&self, remote: &RemoteLog) -> i64 {
        let server = &self.service.server;
        let Some(offsets) = server.replay_offsets(self.partition).await else { return 0 };
        let bytes_max = server.config().leat_pipeline_base_bytes.saturating_mul(REPLAY_SNAPSHOT_INTERVALS_MAX);
        let starts = offsets.into_iter().filter_map(|offset| {
            let chunks = &remote.chunks()[remote.chunks().partition_point(|chunk| chunk.end_offset <= offset)..];
            let (first, later) = chunks.split_first()?;
            // The search for a pipeline's start reads back to the first entry of its chunk.
            (later.iter().map(|chunk| u64::from(chunk.len)).sum::<u64>() <= bytes_max).then_some(first.base_offset - 1)
        });
        starts.min().unwrap_or(i64::MAX)
    }

    /// Verifies one chunk at a time, and deletes the segments below `offset` that end in it.
    async fn delete_below(
        &mut self,
        reader: &Arc<LogReader>,
        remote: &RemoteLog,
        offset: i64,
        is_disk_full: bool,
    ) -> Result<()> {
        let (server, partition) = (&self.service.server, self.partition);
        let may_delete = || {
            let is_same_log = partition.reader().is_some_and(|current| Arc::ptr_eq(&current, reader));
            is_same_log && partition.config().remote_storage_enable && !server.holds_local_segments(partition)
        };
        let end = remote.chunks().last().and_then(|last| reader.local_start_after(last, offset));
        let Some((end_index, _)) = end.filter(|_| may_delete()) else { return Ok(()) };
        self.service.check_store().await?;
        let first = remote.chunks().partition_point(|chunk| chunk.next_index <= reader.first_index());
        for chunk in remote.chunks()[first..].iter().take_while(|chunk| chunk.first_index < end_index) {
            let is_intact = self.verify(*chunk).await?;
            let mut expired_offset = partition.local_trim_lock.lock().await;
            if !is_intact || !may_delete() {
                break;
            }
            if let Some((_, local_start)) = reader.local_start_after(chunk, offset) {
                if !is_disk_full {
                    *expired_offset = local_start;
                }
                server.shard(partition).trim_local(partition, local_start).await;
            }
        }
        Ok(())
    }

    async fn verify(&mut self, chunk: Chunk) -> Result<bool> {
        let (service, group) = (self.service, self.partition.group);
        if service.suspects.is_damaged(group, &chunk) {
            return Ok(false);
        }
        self.verified.retain(|(_, at)| at.elapsed() < VERIFICATION_AGE_MAX);
        let is_recent = self.verified.iter().any(|(verified, _)| *verified == chunk);
        let name = layout::chunk(&service.server.store_prefix(), group, &chunk);
        if is_recent && service.store.size(&name).await? == Some(chunk.len.into()) {
            return Ok(true);
        }
        let is_intact = service.verify_or_repair(self.partition, chunk).await?;
        self.verified.extend(is_intact.then(|| (chunk, Instant::now())));
        Ok(is_intact)
    }
}
