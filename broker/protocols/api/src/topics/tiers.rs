//! Where the records of a tiered partition are, and how far its uploads are behind.

use leat_node::partition::Partition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The offsets from `local_start_offset` to `remote_end_offset` are in both tiers.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PartitionTiers {
    /// The first offset on the leader's disk.
    local_start_offset: i64,
    /// The offset after the last one in the object store; the start offset if there is none.
    remote_end_offset: i64,
    /// The size of the partition in the object store.
    remote_bytes: u64,
    /// The offsets that wait to be uploaded, their size, and the age of the oldest.
    upload_lag_records: u64,
    upload_lag_bytes: u64,
    upload_lag_ms: u64,
    /// Why the last upload failed. Null after a success.
    upload_error: Option<String>,
}

impl PartitionTiers {
    /// `None` unless the partition is tiered, or still has records in the object store.
    pub(super) fn of(partition: &Partition) -> Option<PartitionTiers> {
        let status = leat_tiering::status(partition);
        (partition.config().remote_storage_enable || status.remote_chunks > 0).then(|| PartitionTiers {
            local_start_offset: status.local_start_offset,
            remote_end_offset: status.remote_end_offset.unwrap_or(partition.log_start()),
            remote_bytes: status.remote_bytes,
            upload_lag_records: status.lag_offsets,
            upload_lag_bytes: status.lag_bytes,
            upload_lag_ms: status.lag_ms,
            upload_error: status.last_error,
        })
    }
}
