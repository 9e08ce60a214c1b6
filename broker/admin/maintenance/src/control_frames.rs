//! Bounds the control frames of a segment without records, which cannot be rolled. Elections add some, and pipelines can
//! add ten a second.

use std::sync::{Arc, LazyLock};

use leat_metadata::CONTROL_FRAME_RETENTION_LEVEL;
use leat_node::append::{deliver, gap};
use leat_node::partition::Partition;
use leat_node::peers::AppendOutcome;
use leat_node::server::Server;
use leat_protocol::records::BatchHeader;
use leat_protocol::records::entry::EntryKind;
use leat_replica::trim_entries_payload;
use leat_storage::LogReader;

/// A log without records drops entries beyond `segment.bytes`, within this range.
const BYTES_MIN: u32 = 4 << 10;
const BYTES_MAX: u32 = 1 << 20;

/// It keeps half of its entries for followers that lag, but no more than this.
const KEPT_ENTRIES_MAX: u64 = 1000;

/// Half of the largest segment. Tests lower it in a debug build.
static UNROLLABLE_BYTES_MAX: LazyLock<u64> = LazyLock::new(|| {
    let lowered = std::env::var("UNROLLABLE_BYTES_MAX").ok().filter(|_| cfg!(debug_assertions));
    lowered.and_then(|bytes| bytes.parse().ok()).unwrap_or(1 << 30)
});

pub(crate) async fn check(server: &Arc<Server>, partition: &Arc<Partition>) {
    let is_allowed = partition.is_ready_leader() && server.image().level() >= CONTROL_FRAME_RETENTION_LEVEL;
    let Some(reader) = partition.reader().filter(|_| is_allowed) else { return };
    let (Some(bytes), config) = (reader.unrollable_bytes(), partition.config()) else { return };
    // Chunks must have consecutive entries.
    let can_drop = reader.has_only_control_frames() && !config.remote_storage_enable;
    let is_due = can_drop && bytes > config.segment_bytes.clamp(BYTES_MIN, BYTES_MAX).into();
    if !(is_due && drop_entries(server, partition, &reader).await) && bytes > *UNROLLABLE_BYTES_MAX {
        make_rollable(server, partition).await;
    }
}

/// Returns whether the holds have allowed it.
async fn drop_entries(server: &Server, partition: &Arc<Partition>, reader: &LogReader) -> bool {
    let (first, applied) = (reader.first_index(), partition.applied());
    let (count, limit) = (applied.saturating_sub(first), server.trim_limit(partition).await);
    if limit.offset.is_none() {
        return false;
    }
    let index = server.release_entries(partition, applied - KEPT_ENTRIES_MAX.min(count / 2)).await;
    // The others are copied.
    let is_worthwhile = index > first + count / 4;
    if is_worthwhile {
        let payload = trim_entries_payload(partition.log_start(), index);
        server.shard(partition).control(partition, EntryKind::Trim, payload).await;
    }
    is_worthwhile
}

/// Appends a batch without records. Like a transaction marker, it takes an offset that consumers skip.
async fn make_rollable(server: &Arc<Server>, partition: &Partition) {
    let Ok(batch) = gap(0, 1) else { return };
    let (Ok(header), name) = (BatchHeader::parse(&batch), partition.dir_name()) else { return };
    match deliver(server, partition.group, batch, header).await {
        AppendOutcome::Failed(error) => tracing::warn!(
            partition = %name, %error,
            "a segment without records is half full, and could not get an empty batch; at 2 GiB it accepts nothing more"
        ),
        _ => tracing::info!(partition = %name, "appended an empty batch, so that a segment can be rolled"),
    }
}
