//! Collects the reports of all live brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leat_controller::Settings;
use leat_metadata::Image;
use leat_node::peers::{LiveNodes, PeerRequest};
use leat_node::server::Server;
use prost::Message as _;

use super::monitor::Monitor;
use super::report::{BrokerReport, ReportRequest};

/// The longest wait for a broker that sends heartbeats but no report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The reports of the brokers that are alive after the last has responded, and the image of that
/// moment.
pub(super) struct Survey<'a> {
    pub(super) monitor: &'a Monitor,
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
    let (monitor, alive) = (Monitor::of(server)?, server.peers.alive());
    let others = alive.keys().filter(|&&node| node != server.node_id);
    let remote = join_all(others.map(async |&node| Some((node, request_report(server, node, request).await?))));
    // This broker checks for problems itself, with the reports of the others.
    let local_request = ReportRequest { includes_problems: false, ..request };
    let (local, remote) = tokio::join!(monitor.report(local_request, |report| report), remote);
    let combine = move |monitor: &Monitor, server: &Server| {
        let decode = |(node, body): (i32, bytes::Bytes)| Some((node, BrokerReport::decode(body).ok()?));
        let reports = remote.into_iter().flatten().filter_map(decode);
        let reports = reports.chain(local.map(|report| (server.node_id, report)));
        evaluate(Survey::new(monitor, server, reports))
    };
    monitor.compute(combine).await
}

async fn request_report(server: &Server, node: i32, request: ReportRequest) -> Option<bytes::Bytes> {
    let down = async {
        while server.peers.alive().contains_key(&node) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let request = PeerRequest::BrokerReport(request.encode_to_vec().into());
    // A broker's heartbeats can arrive before the connection to it is open.
    let report = async {
        loop {
            match server.peers.request(node, request.clone()).await {
                Ok(response) => return response.body,
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    };
    tokio::select! {
        biased;
        body = report => Some(body),
        _ = tokio::time::timeout(REPORT_TIMEOUT, down) => None,
    }
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        monitor: &'a Monitor,
        server: &'a Server,
        reports: impl Iterator<Item = (i32, BrokerReport)>,
    ) -> Self {
        let alive = server.peers.alive();
        let is_current = |(node, report): &(i32, BrokerReport)| {
            alive.get(node).is_some_and(|it| report.incarnation_of(*node) == Some(*it))
        };
        let reports = reports.filter(is_current).collect();
        Survey { monitor, server, image: server.image(), settled: monitor.settled_brokers(&alive), alive, reports }
    }

    /// Any broker may become a leader, so the strictest `min.insync.replicas` applies.
    pub(super) fn settings(&self) -> Settings {
        let settings = Settings::new(&self.server.config(), &self.image);
        let reported = self.reports.values().map(|report| report.min_insync_replicas as usize);
        Settings { min_insync_replicas: reported.fold(settings.min_insync_replicas, usize::max), ..settings }
    }
}
