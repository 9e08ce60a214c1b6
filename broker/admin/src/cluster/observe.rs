//! Collects the reports of all live brokers, and combines them into [`Observations`].
//!
//! A leader's list of in-sync replicas can be outdated, so a replica counts only if the leader has
//! reported it since this call began, knows its broker's current process, and that process
//! confirms that it follows the leader. Older releases send no report: their word counts once both
//! brokers have been up for a few seconds.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use leat_controller::{BrokerObservation, Observations, PartitionObservation};
use leat_metadata::{CLUSTER_OPERATIONS_LEVEL, Image};
use leat_node::clock;
use leat_node::peers::{LiveNodes, PeerRequest};
use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use prost::Message as _;

use super::monitor::Monitor;
use super::report::{BrokerReport, ReplicaReport, ReportRequest};

/// The longest wait for a broker that sends heartbeats but no report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

const LIVENESS_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Collects the reports of all live brokers, and what this broker knows of leaders. It waits for
/// no broker that is down or runs an older release, and at most two seconds for any other.
pub fn observe(server: &Server) -> BoxFuture<'_, Observations> {
    Box::pin(async move {
        let request = ReportRequest { includes_replicas: true, includes_problems: false };
        let observed = survey(server, request, |survey| survey.observations()).await;
        observed.unwrap_or_else(|| Observations { now_ms: clock::now_ms(), ..Observations::default() })
    })
}

/// The reports of the brokers that are alive after the last has responded, and the image of that
/// moment.
pub(super) struct Survey<'a> {
    pub(super) server: &'a Server,
    pub(super) image: Arc<Image>,
    pub(super) alive: Arc<LiveNodes>,
    pub(super) reports: BTreeMap<i32, BrokerReport>,
    /// The brokers that have been alive for a few seconds.
    pub(super) settled: Vec<i32>,
}

/// Collects the reports and passes them to `evaluate` on the compute pool. Returns `None` if the
/// broker stops.
pub(super) async fn survey<R: Send + 'static>(
    server: &Server,
    request: ReportRequest,
    evaluate: impl FnOnce(Survey<'_>) -> R + Send + 'static,
) -> Option<R> {
    let (monitor, image, alive) = (Monitor::of(server)?, server.image(), server.peers.alive());
    let others = alive.keys().filter(|&&node| node != server.node_id && sends_reports(&image, node));
    let remote = join_all(others.map(async |&node| Some((node, request_report(server, node, request).await?))));
    let (local, remote) = tokio::join!(monitor.report(request, |report| report), remote);
    let combine = move |monitor: &Monitor, server: &Server| {
        let decode = |(node, body): (i32, bytes::Bytes)| Some((node, BrokerReport::decode(body).ok()?));
        let reports = remote.into_iter().flatten().filter_map(decode);
        let reports = reports.chain(local.map(|report| (server.node_id, report)));
        evaluate(Survey::new(monitor, server, reports))
    };
    monitor.compute(combine).await
}

/// Whether a broker has registered with a release that responds to a request for its report.
pub(super) fn sends_reports(image: &Image, node: i32) -> bool {
    image.broker(node).is_some_and(|broker| broker.levels.max_level >= CLUSTER_OPERATIONS_LEVEL)
}

async fn request_report(server: &Server, node: i32, request: ReportRequest) -> Option<bytes::Bytes> {
    let down = async {
        while server.peers.alive().contains_key(&node) {
            tokio::time::sleep(LIVENESS_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        response = server.peers.request(node, PeerRequest::BrokerReport(request.encode_to_vec().into())) => {
            response.ok().map(|response| response.body)
        }
        _ = tokio::time::timeout(REPORT_TIMEOUT, down) => None,
    }
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        monitor: &Monitor,
        server: &'a Server,
        reports: impl Iterator<Item = (i32, BrokerReport)>,
    ) -> Self {
        let alive = server.peers.alive();
        let is_current = |(node, report): &(i32, BrokerReport)| {
            alive.get(node).is_some_and(|it| report.incarnation_of(*node) == Some(*it))
        };
        let reports = reports.filter(is_current).collect();
        Survey { server, image: server.image(), settled: monitor.settled_brokers(&alive), alive, reports }
    }

    /// The observations without any partition.
    pub(super) fn broker_observations(&self) -> Observations {
        let writable = self.server.peers.writable();
        let observe = |(&node, &incarnation): (&i32, &u64)| {
            let report = self.reports.get(&node);
            let has_reported = report.is_some_and(|report| report.is_serving && report.has_sizes);
            let disk = report.and_then(BrokerReport::disk);
            (node, BrokerObservation { incarnation, is_writable: writable.contains_key(&node), has_reported, disk })
        };
        Observations {
            now_ms: clock::now_ms(),
            brokers: self.alive.iter().map(observe).collect(),
            initial_voters: self.server.initial_voters(),
            ..Observations::default()
        }
    }

    pub(super) fn observations(&self) -> Observations {
        let mut replicas: HashMap<GroupId, Vec<(i32, &ReplicaReport)>> = HashMap::new();
        for (&node, report) in &self.reports {
            replicas.entry(GroupId::METADATA).or_default().extend(report.metadata.iter().map(|it| (node, it)));
            for topic in &report.topics {
                let Ok(topic_id) = Uuid::from_slice(&topic.id) else { continue };
                for replica in &topic.replicas {
                    replicas
                        .entry(GroupId { topic_id, partition: replica.partition })
                        .or_default()
                        .push((node, replica));
                }
            }
        }
        let mut observed = self.broker_observations();
        observed.metadata = self.partition(GroupId::METADATA, &replicas.remove(&GroupId::METADATA).unwrap_or_default());
        for topic in self.image.topics() {
            for (partition, placement) in (0..).zip(&topic.partitions) {
                let group = GroupId { topic_id: topic.id, partition };
                let mut replicas = replicas.remove(&group).unwrap_or_default();
                replicas
                    .retain(|(node, report)| placement.replica_on(*node).is_some_and(|it| it.id == report.replica_id));
                observed.partitions.insert((topic.id, partition), self.partition(group, &replicas));
            }
        }
        observed
    }

    fn partition(&self, group: GroupId, replicas: &[(i32, &ReplicaReport)]) -> PartitionObservation {
        let replica_bytes = replicas.iter().filter_map(|(node, replica)| Some((*node, replica.bytes?))).collect();
        let reported = replicas.iter().filter(|(_, replica)| !replica.in_sync.is_empty());
        let reported = reported.map(|(node, replica)| (replica.leader_epoch, *node, replica.in_sync.clone()));
        let cached = self.server.peers.leader_cache.leader(group, None);
        let cached = cached.filter(|it| self.alive.contains_key(&it.leader) && !self.reports.contains_key(&it.leader));
        let Some((epoch, leader, mut in_sync)) =
            reported.chain(cached.map(|it| (it.epoch, it.leader, it.in_sync))).max()
        else {
            return PartitionObservation { replica_bytes, ..PartitionObservation::default() };
        };
        let is_trusted = |node: i32| !sends_reports(&self.image, node) && self.settled.contains(&node);
        let is_known_to_leader = |node: i32| match self.reports.get(&leader) {
            Some(report) => self.alive.get(&node).is_some_and(|it| report.incarnation_of(node) == Some(*it)),
            None => is_trusted(leader) && self.settled.contains(&node),
        };
        let follows =
            |replica: &ReplicaReport| replica.is_usable && (replica.leader, replica.leader_epoch) == (leader, epoch);
        let confirms = |node: i32| match self.reports.get(&node) {
            Some(report) => report.is_serving && replicas.iter().any(|(it, replica)| *it == node && follows(replica)),
            None => is_trusted(node),
        };
        in_sync.retain(|&node| is_known_to_leader(node) && confirms(node));
        PartitionObservation { leader: Some(leader), in_sync, replica_bytes }
    }
}
