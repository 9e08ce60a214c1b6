//! The space that this broker's replicas use, and the space left on its disk. Measuring blocks, so
//! it runs on the disk pool, one measurement at a time.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_cluster_api::Disk;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;
use leat_storage::GroupId;
use parking_lot::Mutex;

/// A report uses the previous measurement if the disk takes longer.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_millis(750);

/// By partition and replica id.
pub(super) type ReplicaSizes = HashMap<(GroupId, u64), ReplicaSize>;

#[derive(Debug, Clone, Copy)]
pub(super) struct ReplicaSize {
    pub(super) bytes: u64,
    /// The log had not been opened, so it cannot change until it is.
    is_unopened: bool,
}

#[derive(Debug, Default)]
pub(super) struct DiskUsage {
    /// When the last measurement of the replicas started. Locked during any measurement.
    measured_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
    disk: Mutex<Option<Disk>>,
    sizes: Mutex<Option<Arc<ReplicaSizes>>>,
}

impl DiskUsage {
    pub(super) fn disk(&self) -> Option<Disk> {
        *self.disk.lock()
    }

    pub(super) fn sizes(&self) -> Option<Arc<ReplicaSizes>> {
        self.sizes.lock().clone()
    }

    /// Measures again, and waits for that up to [`MEASUREMENT_TIMEOUT`].
    pub(super) async fn refresh(self: &Arc<Self>, server: &Arc<Server>, includes_replicas: bool) {
        let (usage, requested_at) = (self.clone(), Instant::now());
        let measurement = async {
            let mut measured_at = self.measured_at.clone().lock_owned().await;
            if measured_at.is_some_and(|at| at >= requested_at) {
                return;
            }
            let measure = move |server: &Server| {
                let space = server.env.fs.disk_space(&server.directory).ok();
                *usage.disk.lock() = space.map(|space| Disk { total_bytes: space.total, free_bytes: space.free });
                if includes_replicas {
                    *measured_at = Some(Instant::now());
                    let sizes = measure_replicas(server, &usage.sizes().unwrap_or_default());
                    *usage.sizes.lock() = Some(Arc::new(sizes));
                }
            };
            server.run_blocking(measure).await;
        };
        // After a timeout, the measurement continues for the next report.
        let _ = tokio::time::timeout(MEASUREMENT_TIMEOUT, measurement).await;
    }
}

fn measure_replicas(server: &Server, previous: &ReplicaSizes) -> ReplicaSizes {
    let measure = |partition: Arc<Partition>| {
        let key = (partition.group, partition.replica_id);
        let is_unopened = partition.state() == State::Closed && partition.generation() == 0;
        let is_unopened = is_unopened && !partition.is_replicated();
        let unchanged = previous.get(&key).copied().filter(|size| size.is_unopened && is_unopened);
        (key, unchanged.unwrap_or_else(|| ReplicaSize { bytes: replica_bytes(server, &partition), is_unopened }))
    };
    server.partitions.all().into_iter().map(measure).collect()
}

fn replica_bytes(server: &Server, partition: &Partition) -> u64 {
    let is_open = partition.state() == State::Open;
    let open_bytes = is_open.then(|| partition.reader().map_or(Ok(0), |reader| reader.size_bytes()).ok()).flatten();
    let bytes = open_bytes.unwrap_or_else(|| log_bytes(server, &server.directory.join(partition.dir_name())));
    if is_open && !partition.is_recovering() && partition.placement().reassignment.is_none() {
        return bytes;
    }
    // The staging directory of an incoming snapshot; see docs/internals/disk.md.
    let staging = server.directory.join(format!("{}.{}.seed", partition.dir_name(), partition.replica_id));
    bytes.max(log_bytes(server, &staging))
}

/// The size of the segments in a directory; 0 if it does not exist.
fn log_bytes(server: &Server, directory: &Path) -> u64 {
    let entries = server.env.fs.list(directory).unwrap_or_default();
    let logs = entries.iter().filter(|entry| entry.name.ends_with(".log"));
    logs.filter_map(|entry| server.env.fs.stat(&directory.join(&entry.name)).ok()).map(|file| file.len).sum()
}
