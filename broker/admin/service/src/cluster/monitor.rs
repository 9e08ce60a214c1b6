//! The state behind this broker's reports. It is in memory only. Work over all partitions runs on
//! the compute pool, so any thread can await these functions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use leat_cluster_api::Problem;
use leat_metadata::ApiError;
use leat_node::clock;
use leat_node::partition::{Partition, State};
use leat_node::peers::{LiveNodes, PeerResponse};
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Mutex as AsyncMutex;

use super::checks::Checks;
pub use super::checks::run;
use super::report::{BrokerReport, LiveBroker, ReplicaReport, ReportRequest, TopicReport};
use super::usage::DiskUsage;
use crate::exposure::{ShadowedTopic, ShadowedTopics};

/// By this time after a broker has started, every other broker has noticed that, or has seen the
/// heartbeats of its previous process expire.
const SETTLING_TIME: Duration = Duration::from_secs(4);

/// Returns the numbers of the pipelines with a stage that has stopped on this broker.
pub type StoppedPipelines = Box<dyn Fn() -> Vec<u64> + Send + Sync>;

/// Returns the problems of the connectors that run on this broker.
pub type ConnectorProblems = Box<dyn Fn() -> Vec<Problem> + Send + Sync>;

pub(super) struct Monitor {
    server: Weak<Server>,
    started_ms: i64,
    is_stopping: AtomicBool,
    stopped_pipelines: StoppedPipelines,
    connector_problems: ConnectorProblems,
    shadowed_topics: ShadowedTopics,
    pub(super) usage: Arc<DiskUsage>,
    pub(super) checks: Checks,
    /// Held while a client's request for health, status or a restart check runs. The compute pool
    /// also serves producers and authentication, so other requests queue here and not there.
    pub(super) describing: AsyncMutex<()>,
    /// The same for the planning of a change, which must not delay health checks.
    pub(super) planning: AsyncMutex<()>,
    /// The same for this broker's reports, which all brokers request.
    reporting: AsyncMutex<()>,
    /// The incarnation of each live broker, and when this broker first saw it.
    live_since: Mutex<BTreeMap<i32, (u64, Instant)>>,
}

/// Lets the broker respond to requests for its report. The functions must not keep `server` alive.
pub fn install(
    server: &Arc<Server>,
    stopped_pipelines: StoppedPipelines,
    connector_problems: ConnectorProblems,
    shadowed_topics: ShadowedTopics,
) {
    server.monitor.get_or_init(|| {
        Arc::new(Monitor {
            server: Arc::downgrade(server),
            started_ms: clock::now_ms(),
            is_stopping: AtomicBool::new(false),
            stopped_pipelines,
            connector_problems,
            shadowed_topics,
            usage: Arc::default(),
            checks: Checks::default(),
            describing: AsyncMutex::default(),
            planning: AsyncMutex::default(),
            reporting: AsyncMutex::default(),
            live_since: Mutex::default(),
        })
    });
}

/// `None` while the broker is starting.
pub(crate) fn shadowed_topics(server: &Server) -> Option<Vec<ShadowedTopic>> {
    (Monitor::of(server)?.shadowed_topics)()
}

/// From now on, this broker's replicas do not count for the restart of another broker.
pub fn announce_shutdown(server: &Server) {
    if let Some(monitor) = Monitor::of(server) {
        monitor.is_stopping.store(true, Ordering::Release);
    }
}

/// Responds to another broker's request for this broker's report.
pub async fn handle_report_request(server: &Server, request: &[u8]) -> Result<PeerResponse, ApiError> {
    let request = ReportRequest::decode(request).map_err(|_| ApiError::from(ErrorCode::INVALID_REQUEST))?;
    let body = async { Monitor::of(server)?.report(request, |report| report.encode_to_vec().into()).await };
    let body = body.await.ok_or_else(|| ApiError::from(ErrorCode::BROKER_NOT_AVAILABLE))?;
    Ok(PeerResponse { index: 0, body })
}

impl Monitor {
    pub(super) fn of(server: &Server) -> Option<Arc<Monitor>> {
        server.monitor.get()?.clone().downcast().ok()
    }

    /// Runs `work` on the compute pool. Returns `None` if the broker stops.
    pub(super) async fn compute<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Monitor, &Server) -> R + Send + 'static,
    ) -> Option<R> {
        let (monitor, server, (reply, result)) =
            (self.clone(), self.server.upgrade()?, tokio::sync::oneshot::channel());
        server.pool.clone().compute(move || {
            if !reply.is_closed() {
                drop(reply.send(work(&monitor, &server)));
            }
        });
        result.await.ok()
    }

    /// The live brokers that have been alive for [`SETTLING_TIME`].
    pub(super) fn settled_brokers(&self, alive: &LiveNodes) -> Vec<i32> {
        let mut live_since = self.live_since.lock();
        live_since.retain(|node, (incarnation, _)| alive.get(node) == Some(incarnation));
        for (&node, &incarnation) in alive {
            live_since.entry(node).or_insert_with(|| (incarnation, Instant::now()));
        }
        live_since.iter().filter(|(_, (_, since))| since.elapsed() >= SETTLING_TIME).map(|(node, _)| *node).collect()
    }

    /// Builds this broker's report, and passes it through `finish` on the compute pool.
    pub(super) async fn report<R: Send + 'static>(
        self: &Arc<Self>,
        request: ReportRequest,
        finish: fn(BrokerReport) -> R,
    ) -> Option<R> {
        self.usage.refresh(&self.server.upgrade()?, request.includes_replicas).await;
        let _turn = self.reporting.lock().await;
        self.compute(move |monitor, server| {
            let mut report = monitor.summary(server);
            if request.includes_problems {
                monitor.checks.add_problems(monitor, server, &mut report);
            }
            if request.includes_replicas {
                monitor.add_replicas(server, &mut report);
            }
            finish(report)
        })
        .await
    }

    /// The report without its lists of replicas and problems.
    pub(super) fn summary(&self, server: &Server) -> BrokerReport {
        let (alive, disk) = (server.peers.alive(), self.usage.disk().unwrap_or_default());
        let problems = [server.problems.all(), (self.connector_problems)()].concat();
        BrokerReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_ms: self.started_ms,
            is_serving: server.is_serving() && !self.is_stopping.load(Ordering::Acquire),
            live_brokers: alive.iter().map(|(&node_id, &incarnation)| LiveBroker { node_id, incarnation }).collect(),
            disk_total_bytes: disk.total_bytes,
            disk_free_bytes: disk.free_bytes,
            failed_replicas: server
                .partitions
                .all()
                .iter()
                .chain([&server.metadata])
                .filter(|partition| has_failed(partition))
                .count() as u64,
            has_failing_downloads: leat_tiering::has_failing_downloads(server),
            has_failing_backups: leat_backup::is_schedule_failing(server),
            failing_uploads: leat_tiering::failing_partitions(server) as u64,
            local_problems: serde_json::to_vec(&leat_tiering::with_pending_histories(server, problems))
                .unwrap_or_default(),
            stopped_pipelines: (self.stopped_pipelines)(),
            min_insync_replicas: u32::try_from(server.config().min_insync_replicas).unwrap_or(1),
            metadata: Some(replica_report(server, &server.metadata, None)),
            balancer: server.balancer_status().and_then(|status| serde_json::to_vec(&status).ok()).unwrap_or_default(),
            ..BrokerReport::default()
        }
    }

    fn add_replicas(&self, server: &Server, report: &mut BrokerReport) {
        let sizes = self.usage.sizes();
        let describe = |partition: &Arc<Partition>| {
            let size = sizes.as_ref().and_then(|sizes| sizes.get(&(partition.group, partition.replica_id)));
            replica_report(server, partition, size.map(|size| size.bytes))
        };
        for (id, partitions) in server.partitions.topics() {
            let replicas: Vec<_> = partitions.iter().flatten().map(describe).collect();
            if !replicas.is_empty() {
                report.topics.push(TopicReport { id: id.as_bytes().to_vec(), replicas });
            }
        }
        report.has_sizes = sizes.is_some();
    }
}

fn has_failed(partition: &Partition) -> bool {
    partition.state() == State::Offline || partition.reader().is_some_and(|reader| reader.is_corrupt())
}

fn replica_report(server: &Server, partition: &Partition, bytes: Option<u64>) -> ReplicaReport {
    let (leader, leader_epoch) = partition.leader();
    // A sole replica is opened on first use.
    let is_open =
        partition.state() == State::Open || (partition.state() == State::Closed && !partition.is_replicated());
    let is_impaired = partition.is_recovering() || server.peers.is_corrupt(server.node_id, partition.group);
    let leadership = (leader == server.node_id && is_open)
        .then(|| server.peers.leader_cache.leader(partition.group, Some((leader, leader_epoch))))
        .flatten();
    ReplicaReport {
        partition: partition.index(),
        replica_id: partition.replica_id,
        bytes,
        is_usable: is_open && !is_impaired && !has_failed(partition),
        leader,
        leader_epoch,
        in_sync: leadership.filter(|report| report.leader == leader).map(|report| report.in_sync).unwrap_or_default(),
    }
}
