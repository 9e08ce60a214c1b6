//! Waits until a replica can serve a consistent read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_node::inserts::is_insert;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_storage::GroupId;

use crate::Error;

/// How long to wait for a partition's leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for open transactions. Their markers are written after the producer has the
/// response to its commit, and it may query its records at once.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(1);

/// How often to poll a replica's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The offset after everything that was acknowledged before the call, and this node's replica, if it
/// has one, once that can be read up to the offset.
pub async fn catch_up(server: &Server, group: GroupId) -> Result<(i64, Option<Arc<Partition>>), Error> {
    let end_offset = server.read_index_with_retry(group, Instant::now() + LEADER_TIMEOUT).await?;
    let Some(partition) = server.partition_of(group) else { return Ok((end_offset, None)) };
    server.shard(&partition).open(&partition).await;
    let reached = tokio::time::timeout(LEADER_TIMEOUT, wait_for_offset(&partition, end_offset)).await;
    reached.map_err(|_| Error::ReplicaBehind { partition: partition.dir_name().to_string(), upto: end_offset })?;
    let deadline = Instant::now() + LEADER_TIMEOUT;
    wait_for_transactions(&partition, end_offset).await;
    while Instant::now() < deadline && has_open_insert(server, &partition, end_offset).await {
        wait_for_transactions(&partition, end_offset).await;
    }
    Ok((end_offset, Some(partition)))
}

/// Waits briefly for the transactions that are open before an offset.
pub(crate) async fn wait_for_transactions(partition: &Partition, offset: i64) {
    let deadline = Instant::now() + TRANSACTION_TIMEOUT;
    while partition.first_unstable_offset() < offset && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the transaction of an `INSERT` is open before an offset. Unlike a client's, it ends soon.
pub(crate) async fn has_open_insert(server: &Server, partition: &Arc<Partition>, offset: i64) -> bool {
    if partition.first_unstable_offset() >= offset {
        return false;
    }
    let open = server.shard(partition).inspect(partition, |replica| replica.producers().open_transactions()).await;
    open.iter().flatten().any(|it| it.first_offset < offset && is_insert(it.producer_id))
}

/// Waits until a replica can be read up to an offset: a record may be committed on other nodes
/// before it is written here.
pub(crate) async fn wait_for_offset(partition: &Arc<Partition>, offset: i64) {
    // A partition has no files before its first record.
    let is_written = || partition.reader().map_or(0, |reader| reader.end_offset()) >= offset;
    while partition.high_watermark() < offset || !is_written() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
