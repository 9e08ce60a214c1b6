//! The tiering thread. It reads logs for uploads itself, so that no shard and no thread of the disk
//! pool waits for it.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use leat_disk::throttle::Throttle;
use leat_node::server::Server;
use leat_object_store::Store;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use leat_storage::remote::Buffer;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use crate::history::Loss;
use crate::scrub::Suspects;
use crate::sweep::ManifestReader;
use crate::upload::FrameParser;
use crate::{owner, problems, purge, replica};

/// Gives the threads that serve clients priority.
const NICE_VALUE: i32 = 5;

/// A full chunk takes `FULL_CHUNK_PERMITS`, and a smaller one its share. So a broker has at most
/// three full chunks in memory, and at most twelve transfers in progress.
const MEMORY_PERMITS: usize = 12;
const FULL_CHUNK_PERMITS: u32 = 4;

/// The number of prefixes that are swept at a time.
const SWEEPS_MAX: usize = 4;

/// The longest time between two looks at the state that is in memory.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// What the tasks share.
pub(crate) struct Service {
    pub(crate) server: Arc<Server>,
    pub(crate) store: Store,
    /// Bounds the chunks in memory. Its queue is FIFO, so partitions take turns chunk by chunk.
    memory: Semaphore,
    pub(crate) sweeps: Semaphore,
    pub(crate) throttle: RefCell<Throttle>,
    pub(crate) scrub_throttle: RefCell<Throttle>,
    pub(crate) suspects: Suspects,
    pub(crate) has_current_generation: Cell<bool>,
    /// The latest loss of each recovered partition.
    pub(crate) losses: RefCell<HashMap<GroupId, Loss>>,
    /// For the partitions that this node leads: the end offset of the records that only unlisted chunks have, or 0.
    pub(crate) unlisted_ends: RefCell<HashMap<GroupId, i64>>,
    pub(crate) parse_frame: FrameParser,
    pub(crate) read_manifest: ManifestReader,
    /// Its results, by restore point.
    pub(crate) pinned_partitions: RefCell<HashMap<String, HashSet<GroupId>>>,
    started: Instant,
}

/// Starts the thread if the broker has an object store. It exits when the broker stops.
pub fn start(
    server: &Arc<Server>,
    read_manifest: ManifestReader,
    parse_frame: FrameParser,
) -> std::io::Result<Option<thread::JoinHandle<()>>> {
    let Some(store) = server.store().cloned() else { return Ok(None) };
    let service = Service {
        server: server.clone(),
        store,
        memory: Semaphore::new(MEMORY_PERMITS),
        sweeps: Semaphore::new(SWEEPS_MAX),
        throttle: RefCell::new(Throttle::new(Instant::now())),
        scrub_throttle: RefCell::new(Throttle::new(Instant::now())),
        suspects: Suspects::default(),
        has_current_generation: Cell::new(false),
        losses: RefCell::default(),
        unlisted_ends: RefCell::default(),
        parse_frame,
        read_manifest,
        pinned_partitions: RefCell::default(),
        started: Instant::now(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let run = move || {
        // On Linux, this affects only the calling thread.
        if let Err(error) = rustix::process::setpriority_process(None, NICE_VALUE) {
            tracing::debug!(%error, "could not lower the priority of uploads");
        }
        LocalSet::new().block_on(&runtime, supervise(Rc::new(service)));
    };
    thread::Builder::new().name("leat-tiering".into()).spawn(run).map(Some)
}

/// Keeps a task running for each replica of a tiered topic, and on the metadata leader for each
/// deleted one.
async fn supervise(service: Rc<Service>) {
    let (server, mut stopping) = (&service.server, service.server.stopping.subscribe());
    let mut replicas: HashMap<GroupId, JoinHandle<()>> = HashMap::new();
    let mut purges: HashMap<Uuid, JoinHandle<()>> = HashMap::new();
    spawn_local(owner::run(service.clone()));
    loop {
        replicas.retain(|_, task| !task.is_finished());
        purges.retain(|_, task| !task.is_finished());
        let (image, mut led) = (server.image(), Vec::new());
        for topic in image.tiered_topics().filter_map(|id| image.topic_by_id(id)) {
            let partitions = (0..topic.partition_count()).filter_map(|index| server.partitions.get(topic.id, index));
            for partition in partitions.filter(|partition| !partition.is_removed()) {
                led.extend(partition.is_local_leader().then(|| partition.clone()));
                replicas
                    .entry(partition.group)
                    .or_insert_with(|| spawn_local(replica::run(service.clone(), partition)));
            }
        }
        for id in image.topics_to_purge().filter(|_| server.metadata.is_ready_leader()) {
            purges.entry(id).or_insert_with(|| spawn_local(purge::run(service.clone(), id)));
        }
        for (group, chunk) in server.env.failing_chunks().into_iter().filter(|(group, _)| replicas.contains_key(group))
        {
            service.suspects.add(group, chunk);
        }
        Buffer::release_idle();
        problems::report_losses(&service);
        problems::report_unlisted(&service, &led);
        problems::report_disabling(server, &led);
        problems::report_chunks(server, &service.suspects.damaged());
        if tokio::time::timeout(service.poll_interval(), stopping.wait_for(|stop| *stop)).await.is_ok() {
            return;
        }
    }
}

/// Waits until a throttle allows another chunk.
pub(crate) async fn wait_for(throttle: &RefCell<Throttle>, bytes_per_second: impl Fn() -> u64) {
    loop {
        let wait = throttle.borrow_mut().wait_time(Instant::now(), bytes_per_second() as f64);
        if wait.is_zero() {
            return;
        }
        tokio::time::sleep(wait).await;
    }
}

impl Service {
    /// Waits until a chunk of up to `bytes` can be uploaded or verified.
    pub(crate) async fn reserve_memory(&self, bytes: u64) -> Option<SemaphorePermit<'_>> {
        let chunk_bytes = self.server.config().leat_remote_chunk_bytes.max(1);
        let share = (bytes.min(chunk_bytes) * u64::from(FULL_CHUNK_PERMITS)).div_ceil(chunk_bytes);
        self.memory.acquire_many(u32::try_from(share).unwrap_or(FULL_CHUNK_PERMITS).max(1)).await.ok()
    }

    /// Fails unless this broker's store is the cluster's.
    pub(crate) async fn check_store(&self) -> leat_object_store::Result<()> {
        if owner::has_moved(&self.server) {
            return Err(leat_object_store::ClaimError::NoMarker.into());
        }
        match self.store.check_identity(&owner::current_claim(&self.server)).await {
            Err(leat_object_store::Error::Claim(_)) => {
                owner::wait_for_marker(&self.server).await;
                self.store.check_identity(&owner::current_claim(&self.server)).await
            }
            checked => checked,
        }
    }

    /// Milliseconds of a monotonic clock.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The time between two checks of an idle partition's log.
    pub(crate) fn check_interval(&self) -> Duration {
        Duration::from_millis(self.server.config().remote_log_manager_task_interval_ms)
    }

    pub(crate) fn poll_interval(&self) -> Duration {
        self.check_interval().min(POLL_INTERVAL_MAX)
    }

    pub(crate) fn delete_delay_ms(&self) -> u64 {
        self.server.config().leat_remote_delete_delay_ms
    }
}
