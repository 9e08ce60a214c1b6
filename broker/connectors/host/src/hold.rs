//! Keeps retention and compaction from the records that a sink may still need. The hold of a sink
//! that makes no progress has the same limits as that of a pipeline.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

use futures_util::future::{self, BoxFuture};
use leat_disk::Pool;
use leat_metadata::record::HoldOffsets;
use leat_metadata::{Connector, ConnectorChange, ConnectorState, Image};
use leat_node::holds::{Removal, RetentionHold};
use leat_node::partition::Partition;
use leat_protocol::Uuid;
use leat_sql_runtime::connectors::is_source;
use leat_sql_runtime::{Pipelines, log};
use parking_lot::Mutex;

/// Delivered records stay for once to twice this time, for a target that loses its last transactions
/// in a failover. Tests shorten it in a debug build.
pub(crate) static HOLD_DELAY: LazyLock<Duration> = LazyLock::new(|| {
    let shortened = std::env::var("SINK_HOLD_DELAY_MS").ok().filter(|_| cfg!(debug_assertions));
    Duration::from_millis(shortened.and_then(|ms| ms.parse::<u64>().ok()).unwrap_or(300_000))
});

#[derive(Debug)]
struct SinkHolds {
    pipelines: Weak<Pipelines>,
    /// By connector and partition, each hold that is in the way.
    observations: Mutex<HashMap<(Uuid, i32), Observation>>,
}

#[derive(Debug, Clone, Copy)]
struct Observation {
    held_offset: i64,
    version: u64,
    since: Instant,
}

/// Call this after the drivers are installed, and before retention and compaction start.
pub fn add_hold(pipelines: &Arc<Pipelines>) {
    let holds = SinkHolds { pipelines: Arc::downgrade(pipelines), observations: Mutex::default() };
    pipelines.server.add_hold(Arc::new(holds));
}

pub(crate) fn held_offset(sink: &Connector, partition: i32) -> i64 {
    sink.hold_offsets.get(partition as usize).copied().unwrap_or(0)
}

impl SinkHolds {
    /// The sink that is furthest behind in a partition.
    fn sink_of<'a>(&self, image: &'a Image, partition: &Partition) -> Option<&'a Connector> {
        let sinks = image.live_connectors().filter(|it| it.topic_id() == partition.group.topic_id && !is_source(it));
        sinks.min_by_key(|sink| held_offset(sink, partition.index())).map(|sink| &**sink)
    }

    /// Whether a hold has not moved for longer than that of a working sink would.
    fn is_stalled(&self, image: &Image, sink: &Connector, partition: i32) -> bool {
        let now =
            Observation { held_offset: held_offset(sink, partition), version: sink.version, since: Instant::now() };
        let mut observations = self.observations.lock();
        observations.retain(|(id, _), _| image.connector_by_id(*id).is_some());
        let first = observations.entry((sink.id(), partition)).or_insert(now);
        if (first.held_offset, first.version) != (now.held_offset, now.version) {
            *first = now;
        }
        sink.state() != ConnectorState::Running || first.since.elapsed() > *HOLD_DELAY * 3
    }

    /// Stops a sink and ends its hold, if that keeps too much before `end` from being removed.
    async fn revoke_if_excessive(&self, partition: &Arc<Partition>, end: i64, removal: Removal) -> Option<()> {
        let server = self.pipelines.upgrade()?.server.clone();
        let (image, limit) = (server.image(), server.config().leat_pipeline_held_bytes_max);
        let (sink, reader) = (self.sink_of(&image, partition)?, partition.reader()?);
        let start = held_offset(sink, partition.index()).max(reader.local_start_offset());
        if start >= end {
            return None;
        }
        let bytes = log::on_pool(&server.pool, move || Ok(reader.size_bytes_of(start..end)?)).await.ok()?;
        let may_fill_disk = removal == Removal::Retention && sink.state() != ConnectorState::Paused;
        let excess = match u64::try_from(limit) {
            Ok(limit) if bytes > limit => format!("more than leat.pipeline.held.bytes.max={limit}"),
            Err(_) if may_fill_disk && server.disk_headroom()?.is_filled_by(bytes) => {
                format!("{bytes} bytes while broker {} was running out of disk space", server.node_id)
            }
            _ => return None,
        };
        if !self.is_stalled(&image, sink, partition.index()) {
            return None;
        }
        let reason = format!(
            "it held back {excess}, so its topic no longer retains undelivered records; RESUME {} RESYNC continues \
             with those that remain",
            sink.name
        );
        let stop = if sink.state() == ConnectorState::Running { ConnectorChange::Fail } else { ConnectorChange::Pause };
        let offsets = vec![i64::MAX; image.topic_by_id(sink.topic_id())?.partitions.len()];
        let records = [stop(reason.clone()), ConnectorChange::Hold(HoldOffsets { offsets })].map(|it| sink.change(it));
        // After a failure, the next check tries again.
        server.commit_records(records.into()).await.ok()?;
        tracing::error!(connector = %sink.name, %reason, "a connector has stopped");
        Some(())
    }
}

impl RetentionHold for SinkHolds {
    fn first_offset<'a>(
        self: Arc<Self>,
        image: &'a Image,
        _pool: &'a Pool,
        partition: &'a Arc<Partition>,
    ) -> BoxFuture<'a, Option<i64>> {
        let offset = self.sink_of(image, partition).map_or(i64::MAX, |sink| held_offset(sink, partition.index()));
        Box::pin(future::ready(Some(offset)))
    }

    fn release<'a>(&'a self, partition: &'a Arc<Partition>, offset: i64, removal: Removal) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            // The client of DeleteRecords gets an error instead.
            removal != Removal::DeleteRecords
                && partition.is_ready_leader()
                && self.revoke_if_excessive(partition, offset, removal).await.is_some()
        })
    }
}
