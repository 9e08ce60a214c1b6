//! Retention: periodically, each partition's leader proposes to advance its log start offset past
//! segments and chunks that exceed the time or size limit.
//!
//! The leader only makes the decision. Each replica deletes its segments once that entry is
//! applied.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_storage::LogReader;
use tokio::sync::{oneshot, watch};

use leat_node::clock::now_ms;
use leat_node::holds::Removal;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;

/// How often retention runs while the disk is full.
const DISK_FULL_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long one round waits for the pipelines of all partitions to release expired records.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// How much of the metadata log is retained.
const METADATA_RETENTION_BYTES: u64 = 64 << 20;

/// Checks every partition each `log.retention.check.interval.ms`, or sooner while the disk is full,
/// until `stop` is set.
pub async fn run(server: Arc<Server>, mut stop: watch::Receiver<bool>) {
    let mut checked_at = Instant::now();
    loop {
        let interval = Duration::from_millis(server.config().log_retention_check_interval_ms);
        tokio::select! {
            () = tokio::time::sleep(interval.saturating_sub(checked_at.elapsed()).min(DISK_FULL_CHECK_INTERVAL)) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        if checked_at.elapsed() < interval && !server.env.is_reserve_released() {
            continue;
        }
        checked_at = Instant::now();
        let mut held = Vec::new();
        for partition in server.partitions.all() {
            crate::control_frames::check(&server, &partition).await;
            if check(&server, &partition, checked_at).await {
                held.push(partition);
            }
        }
        // Their pipelines are now saving snapshots concurrently.
        let deadline = Instant::now() + RELEASE_TIMEOUT.min(interval);
        for partition in held {
            check(&server, &partition, deadline).await;
        }
        trim_metadata(&server).await;
    }
}

/// Deletes the expired records of a partition. Returns whether some are still held at `deadline`.
async fn check(server: &Arc<Server>, partition: &Arc<Partition>, deadline: Instant) -> bool {
    let Some(expired_end) = expired_end_offset(server, partition).await else { return false };
    server.release_records(partition, expired_end, Removal::Retention, deadline).await;
    let limit = server.trim_limit(partition).await;
    let offset = expired_end.min(limit.offset.unwrap_or(0));
    if offset > partition.log_start() {
        tracing::info!(partition = %partition.dir_name(), offset, "retention is advancing the log start offset");
        server.shard(partition).trim(partition, offset).await;
    }
    offset < expired_end
}

/// The offset after the expired records, if this broker leads the partition and it has any.
async fn expired_end_offset(server: &Arc<Server>, partition: &Arc<Partition>) -> Option<i64> {
    let config = partition.config();
    if !config.cleanup_policy.delete || (config.retention_ms.is_none() && config.retention_bytes.is_none()) {
        return None;
    }
    // A partition that was never written to has no directory and nothing to delete.
    if partition.state() == State::Closed && server.directory.join(partition.dir_name()).exists() {
        server.shard(partition).open(partition).await;
    }
    let reader = partition.reader().filter(|_| partition.is_ready_leader())?;
    let high_watermark = partition.high_watermark();
    let pipeline_results_end = server.shard(partition).pipeline_results_end(partition).await?;
    let (reply, new_start) = oneshot::channel();
    let (checked_partition, expiry_ms) = (partition.clone(), server.peers.now().earliest_ms());
    server.pool.spawn(move || {
        // This may have to open every segment.
        let (ms, bytes) = (config.retention_ms, config.retention_bytes);
        let start = reader.retention_start_with_results(expiry_ms, ms, bytes, high_watermark, pipeline_results_end);
        if let (Ok(None), Some(retention_ms)) = (&start, config.retention_ms) {
            warn_if_future_timestamp(&checked_partition, &reader, retention_ms);
        }
        // The broker may have stopped.
        let _ = reply.send(start);
    });
    new_start.await.ok()?.unwrap_or_else(|error| {
        tracing::warn!(partition = %partition.dir_name(), %error, "could not check the retention of a log");
        None
    })
}

/// Logs a warning if a record with a future timestamp keeps a log beyond `retention.ms`.
fn warn_if_future_timestamp(partition: &Partition, reader: &LogReader, retention_ms: u64) {
    let now = now_ms();
    if let Ok(Some(timestamp)) = reader.future_timestamp_blocking_retention(now, retention_ms) {
        tracing::warn!(
            partition = %partition.dir_name(), timestamp, ahead_ms = timestamp - now,
            "retention can't delete the oldest segment yet: it has a record dated in the future; set \
             message.timestamp.after.max.ms to reject such records"
        );
    }
}

/// Trims the metadata log. Each replica saves its image before it deletes a segment.
async fn trim_metadata(server: &Server) {
    let metadata = &server.metadata;
    let Some(reader) = metadata.reader().filter(|_| metadata.is_ready_leader()) else { return };
    let retention_ms = u64::try_from(server.config().metadata_max_retention_ms).ok();
    let expiry_ms = server.peers.now().earliest_ms();
    if let Ok(Some(offset)) =
        reader.retention_start(expiry_ms, retention_ms, Some(METADATA_RETENTION_BYTES), metadata.high_watermark())
        && offset > metadata.log_start()
    {
        server.shard(metadata).trim(metadata, offset).await;
    }
}
