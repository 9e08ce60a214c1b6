//! The partitions that this broker restores, and their threads. The state is in memory only: the
//! next poll starts whatever a restart or an election has interrupted.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_metadata::ApiError;
use leat_metadata::record::RestoreSource;
use leat_node::partition::Partition;
use leat_node::peers::PeerResponse;
use leat_node::server::Server;
use leat_object_store::Store;
use leat_protocol::{ErrorCode, Uuid};
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::partition::{self, Outcome};
use super::source::{Source, load_manifest};
use super::{FAILED, WAITING, store_of};
use crate::restore::{Error, Result};

/// The most partitions that a broker restores at a time. Each has a thread, because verifying a
/// chunk would stall a shard.
const THREADS_MAX: usize = 2;

/// An older failure is not reported, but retried: whoever was polling has given up since.
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);

/// Requests that fail further apart than this belong to different outages.
const OUTAGE_GAP: Duration = Duration::from_secs(60);

struct Workers {
    server: Weak<Server>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    topics: HashMap<Uuid, TopicState>,
    queue: VecDeque<Job>,
    threads: usize,
    /// When an outage of the store first and last kept a restore from starting.
    outage: Option<(Instant, Instant)>,
}

#[derive(Default)]
struct TopicState {
    /// Shared by the topic's jobs, and freed with the last one.
    source: Weak<SharedSource>,
    partitions: HashMap<i32, Status>,
}

struct SharedSource {
    store: Store,
    source: OnceCell<Source>,
}

enum Status {
    /// Queued or running.
    Pending,
    Complete(Outcome),
    Failed {
        error: ApiError,
        at: Instant,
        skips_lost: bool,
    },
}

struct Job {
    partition: Arc<Partition>,
    origin: RestoreSource,
    source: Arc<SharedSource>,
    skips_lost: bool,
}

/// Lets the broker restore partitions. No thread runs until it does.
pub fn install(server: &Arc<Server>) {
    server.restores.get_or_init(|| Arc::new(Workers { server: Arc::downgrade(server), state: Mutex::default() }));
}

/// Notes that an outage keeps a restore from starting, and returns for how long it has.
pub(super) fn extend_outage(server: &Server) -> Duration {
    let Some(workers) = server.restores.get().and_then(|it| it.downcast_ref::<Workers>()) else {
        return Duration::ZERO;
    };
    let (mut state, now) = (workers.state.lock(), Instant::now());
    let first = state.outage.filter(|(_, last)| now - *last < OUTAGE_GAP).map_or(now, |(first, _)| first);
    state.outage = Some((first, now));
    now - first
}

/// Handles `PeerRequest::RestorePartition`. Does not block.
pub fn handle_request(
    server: &Server,
    group: GroupId,
    skips_lost: bool,
) -> std::result::Result<PeerResponse, ApiError> {
    let (image, not_leader) =
        (server.image(), || ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "its leader is not ready"));
    let workers = server.restores.get().and_then(|workers| workers.clone().downcast::<Workers>().ok());
    let partition = server.partition_of(group).filter(|partition| partition.is_ready_leader());
    let (Some(workers), Some(partition), Some(origin)) = (workers, partition, image.restore_source(group.topic_id))
    else {
        return Err(not_leader());
    };
    let high_watermark = partition.high_watermark();
    let response =
        |body: &[u8]| Ok(PeerResponse { index: high_watermark.unsigned_abs(), body: Bytes::copy_from_slice(body) });
    let mut state = workers.state.lock();
    state.topics.retain(|topic_id, _| image.restore_source(*topic_id).is_some());
    let topic = state.topics.entry(group.topic_id).or_default();
    match topic.partitions.get(&group.partition) {
        Some(Status::Pending) => {
            let outage = topic.source.upgrade().and_then(|source| source.store.waiting_for());
            return outage.map_or_else(|| response(&[]), |outage| Err(ApiError::new(WAITING, outage)));
        }
        Some(Status::Complete(outcome)) if outcome.end_offset <= high_watermark => {
            let body = serde_json::to_vec(outcome).ok();
            return response(body.as_deref().unwrap_or(&[1]));
        }
        Some(Status::Failed { error, at, skips_lost: skipped })
            if at.elapsed() < FAILURE_LIFETIME && *skipped == skips_lost =>
        {
            let error = error.clone();
            topic.partitions.remove(&group.partition);
            return Err(error);
        }
        _ => {}
    }
    let store = store_of(server).map_err(|error| ApiError::new(FAILED, error.to_string()))?;
    let new_source = || Arc::new(SharedSource { store: store.for_job(), source: OnceCell::new() });
    let source = topic.source.upgrade().unwrap_or_else(new_source);
    topic.source = Arc::downgrade(&source);
    if state.threads < THREADS_MAX {
        workers.spawn().map_err(|error| ApiError::new(FAILED, error.to_string()))?;
        state.threads += 1;
    }
    state.topics.entry(group.topic_id).or_default().partitions.insert(group.partition, Status::Pending);
    state.queue.push_back(Job { partition, origin: origin.clone(), source, skips_lost });
    response(&[])
}

impl Workers {
    /// Starts a thread that ends when the queue is empty or the broker stops.
    fn spawn(self: &Arc<Self>) -> Result<()> {
        let (workers, runtime) = (self.clone(), tokio::runtime::Builder::new_current_thread().build()?);
        let run = move || {
            let Some(server) = workers.server.upgrade() else { return };
            let mut stop = server.stopping.subscribe();
            runtime.block_on(async {
                tokio::select! {
                    () = workers.drain_queue(&server) => {}
                    _ = stop.wait_for(|stop| *stop) => {}
                }
            });
        };
        Ok(std::thread::Builder::new().name("leat-restore".to_owned()).spawn(run).map(drop)?)
    }

    async fn drain_queue(&self, server: &Server) {
        while let Some(job) = self.next_job() {
            let status = match job.run(server).await {
                Ok(outcome) => Status::Complete(outcome),
                Err(error) => {
                    tracing::warn!(partition = %job.partition.dir_name(), %error, "the restore of a partition has stopped");
                    let code =
                        if matches!(error, Error::Interrupted(_)) { ErrorCode::LEADER_NOT_AVAILABLE } else { FAILED };
                    Status::Failed {
                        error: ApiError::new(code, error.to_string()),
                        at: Instant::now(),
                        skips_lost: job.skips_lost,
                    }
                }
            };
            if let Some(topic) = self.state.lock().topics.get_mut(&job.partition.group.topic_id) {
                topic.partitions.insert(job.partition.index(), status);
            }
        }
    }

    /// If there is none, the calling thread no longer counts.
    fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let job = state.queue.pop_front();
        state.threads -= usize::from(job.is_none());
        job
    }
}

impl Job {
    async fn run(&self, server: &Server) -> Result<Outcome> {
        let SharedSource { store, source } = &*self.source;
        let load =
            async || Source::new(server, store, load_manifest(store, &self.origin).await?, &self.origin.topic).await;
        let source = source.get_or_try_init(load).await?;
        partition::restore(server, source, &self.partition, self.skips_lost).await.map_err(Error::in_partition)
    }
}
