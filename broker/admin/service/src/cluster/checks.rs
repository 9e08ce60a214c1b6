//! This broker's health checks. They run periodically, and not only on request, so that the broker
//! knows when each problem began. A periodic check sends no request and reads no log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_controller::health::{BrokerCondition, Evidence, Findings, Tracker};
use leat_controller::{Cluster, Observations, PartitionId, PartitionObservation, Settings};
use leat_node::peers::{LeaderReport, LiveNodes};
use leat_node::server::Server;
use leat_storage::GroupId;
use parking_lot::Mutex;

use super::monitor::Monitor;
use super::report::{BrokerReport, ReportRequest};
use super::risks;
use super::survey::{Survey, survey};

const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// Each partition lengthens the interval between checks, which bounds their share of the CPU. A
/// change of the live brokers is checked at the next tick in any case.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(500);

/// After a longer pause between two ticks, the process was suspended, and has missed what happened.
const SUSPENSION_MIN: Duration = Duration::from_secs(5);

/// How often the metadata leader measures the progress of moves.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// In a cluster of up to this many partitions, each request for its problems makes a broker check.
const CHECKED_ON_REQUEST_PARTITIONS_MAX: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// Locked during a check, so only the compute pool may lock it.
    tracker: Mutex<Tracker>,
    /// `None` before the first tick.
    ticks: Mutex<Option<Ticks>>,
}

#[derive(Debug)]
struct Ticks {
    last: Instant,
    has_missed_some: bool,
}

/// Checks the cluster periodically, until the broker stops.
pub async fn run(server: Arc<Server>) {
    let (Some(monitor), mut stop) = (Monitor::of(&server), server.stopping.subscribe()) else { return };
    let tick = async {
        loop {
            monitor.checks.tick();
            monitor.settled_brokers(&server.peers.alive());
            tokio::time::sleep(TICK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = tick => {}
        () = check_periodically(&server, &monitor) => {}
        () = track_moves(&server, &monitor) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn check_periodically(server: &Arc<Server>, monitor: &Arc<Monitor>) {
    let mut last: Option<(Instant, Arc<LiveNodes>)> = None;
    loop {
        let alive = server.peers.alive();
        let interval = INTERVAL_PER_PARTITION * u32::try_from(server.image().partition_count()).unwrap_or(u32::MAX);
        if last.as_ref().is_none_or(|(at, known)| at.elapsed() >= interval || *known != alive) {
            monitor.usage.refresh(server, false).await;
            monitor.compute(|monitor, server| check_alone(monitor, server, &monitor.summary(server))).await;
            last = Some((Instant::now(), alive));
        }
        tokio::time::sleep(TICK_INTERVAL).await;
    }
}

/// Only sizes show that moves have stalled for no visible reason, and only one broker collects them.
async fn track_moves(server: &Server, monitor: &Arc<Monitor>) {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let should_track = |monitor: &Monitor, server: &Server| {
            let image = server.image();
            let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
            let should_track = server.metadata.is_local_leader() && partitions.any(|it| it.reassignment.is_some());
            if !should_track {
                monitor.checks.tracker.lock().record_progress(None);
            }
            should_track
        };
        if monitor.compute(should_track).await == Some(true) {
            let record = |survey: Survey<'_>| {
                let (observed, settings) = (survey.observations(), survey.settings());
                let cluster = Cluster { image: &survey.image, observed: &observed, settings: &settings };
                survey.monitor.checks.tracker.lock().record_progress(Some(cluster));
            };
            survey(server, ReportRequest { includes_replicas: true, includes_problems: false }, record).await;
        }
    }
}

/// A check with no report but this broker's.
fn check_alone(monitor: &Monitor, server: &Server, summary: &BrokerReport) {
    let survey = Survey::new(monitor, server, [(server.node_id, summary.clone())].into_iter());
    let problems = monitor.checks.check(&survey, false, &|_| false).problems;
    server.metrics.set_health_problems(&problems.iter().map(risks::names).collect::<Vec<_>>());
}

impl Checks {
    fn tick(&self) {
        let mut ticks = self.ticks.lock();
        let has_missed_some = ticks.as_ref().is_some_and(|it| it.has_missed_some || it.last.elapsed() > SUSPENSION_MIN);
        *ticks = Some(Ticks { last: Instant::now(), has_missed_some });
    }

    /// The tracker; a new one if the process has been suspended.
    fn tracker(&self) -> parking_lot::MutexGuard<'_, Tracker> {
        let mut tracker = self.tracker.lock();
        let is_outdated = self.ticks.lock().as_mut().is_some_and(|ticks| {
            let is_outdated = ticks.has_missed_some || ticks.last.elapsed() > SUSPENSION_MIN;
            if is_outdated {
                *ticks = Ticks { last: Instant::now(), has_missed_some: false };
            }
            is_outdated
        });
        if is_outdated {
            *tracker = Tracker::default();
        }
        tracker
    }

    /// Adds to this broker's report when it first saw each problem.
    pub(super) fn add_problems(&self, monitor: &Monitor, server: &Server, report: &mut BrokerReport) {
        if !report.is_serving {
            return;
        }
        if server.image().partition_count() <= CHECKED_ON_REQUEST_PARTITIONS_MAX {
            check_alone(monitor, server, report);
        }
        let tracker = self.tracker();
        report.problems = serde_json::to_vec(&tracker.first_seen()).unwrap_or_default();
        report.moves_stalled_since = tracker.stalled_since();
    }

    pub(super) fn check(
        &self,
        survey: &Survey<'_>,
        has_queried_brokers: bool,
        can_describe: &dyn Fn(&str) -> bool,
    ) -> Findings {
        let (server, mut tracker) = (survey.server, self.tracker());
        let mut conditions: BTreeMap<_, _> = survey.reports.iter().map(|(node, it)| (*node, condition(it))).collect();
        if let Some(local) = conditions.get_mut(&server.node_id) {
            local.moves_stalled_since = tracker.stalled_since();
        }
        // A broker that has only just appeared may not have been queried, so it counts as starting.
        for &node in survey.alive.keys().filter(|node| has_queried_brokers && !survey.settled.contains(node)) {
            conditions.entry(node).or_default();
        }
        let (observed, settings) = (announced_leaders(survey), Settings::new(&server.config(), &survey.image));
        let findings = tracker.check(Evidence {
            cluster: Cluster { image: &survey.image, observed: &observed, settings: &settings },
            conditions: &conditions,
            has_queried_brokers,
            is_impaired: &|node, id: PartitionId| server.peers.is_corrupt(node, id.into()),
            can_describe,
        });
        Findings { problems: risks::apply(findings.problems, &server.config().leat_health_accepted_risks), ..findings }
    }
}

fn condition(report: &BrokerReport) -> BrokerCondition {
    BrokerCondition {
        is_serving: report.is_serving,
        failed_replicas: usize::try_from(report.failed_replicas).unwrap_or(usize::MAX),
        has_failing_downloads: report.has_failing_downloads,
        has_failing_backups: report.has_failing_backups,
        failing_uploads: usize::try_from(report.failing_uploads).unwrap_or(usize::MAX),
        stopped_pipelines: report.stopped_pipelines.clone(),
        moves_stalled_since: report.moves_stalled_since,
        local_problems: serde_json::from_slice(&report.local_problems).unwrap_or_default(),
        first_seen: serde_json::from_slice(&report.problems).unwrap_or_default(),
    }
}

/// The leaders and in-sync replicas that this broker would name to a client.
fn announced_leaders(survey: &Survey<'_>) -> Observations {
    let (server, mut observed) = (survey.server, survey.broker_observations());
    let observe = |mut report: LeaderReport| {
        report.in_sync.retain(|node| survey.alive.contains_key(node));
        PartitionObservation { leader: Some(report.leader), in_sync: report.in_sync, ..PartitionObservation::default() }
    };
    observed.metadata.leader = Some(server.metadata.leader().0).filter(|node| survey.alive.contains_key(node));
    let leaders = survey.image.topics().flat_map(|topic| {
        let groups = (0..topic.partition_count()).map(|partition| GroupId { topic_id: topic.id, partition });
        groups.filter_map(|group| Some(((group.topic_id, group.partition), observe(server.leader_of(group)?))))
    });
    observed.partitions = leaders.collect();
    observed
}
