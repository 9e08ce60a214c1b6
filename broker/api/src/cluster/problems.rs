//! What is unhealthy in a cluster, why, and the remedy.

use std::collections::BTreeSet;

use leat_node::peers::LiveNodes;
use schemars::JsonSchema;
use serde::Serialize;

use super::description::{AffectedPartitions, PartitionCensus};
use super::status::{Disk, Status};

/// A disk is low on space below this share of its size, unless that is still plenty.
const LOW_DISK_PERCENT: i64 = 10;
const AMPLE_DISK_BYTES: i64 = 20 << 30;

#[derive(Serialize, JsonSchema)]
pub(super) struct Problem {
    kind: ProblemKind,
    severity: ProblemSeverity,
    summary: String,
    /// The cause and the effect.
    detail: String,
    remedy: &'static str,
    /// Up to five of the affected topics that the caller can describe.
    topics: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ProblemKind {
    NoMetadataLeader,
    OfflinePartitions,
    FailedReplicas,
    BrokerDown,
    UnderReplicatedPartitions,
    LowDisk,
    StoppedPipelines,
    BrokerNotResponding,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ProblemSeverity {
    Critical,
    Warning,
}

impl Problem {
    fn new(kind: ProblemKind, summary: String, detail: impl Into<String>) -> Problem {
        let is_critical = kind <= ProblemKind::FailedReplicas;
        let severity = if is_critical { ProblemSeverity::Critical } else { ProblemSeverity::Warning };
        Problem { kind, severity, summary, detail: detail.into(), remedy: kind.remedy(), topics: Vec::new() }
    }

    fn with_topics(self, affected: &AffectedPartitions) -> Problem {
        Problem { topics: affected.topics.iter().cloned().collect(), ..self }
    }
}

impl ProblemKind {
    fn remedy(self) -> &'static str {
        match self {
            ProblemKind::NoMetadataLeader => "Start the brokers that are down, or restore the network between them.",
            ProblemKind::OfflinePartitions => {
                "Start the brokers that are down. If they are lost for good, see `leat topic recover`."
            }
            ProblemKind::FailedReplicas => "Read the broker's log for the cause, and check its disk.",
            ProblemKind::BrokerDown => "Start the broker, or check the network to its peer port.",
            ProblemKind::UnderReplicatedPartitions => "Replicas catch up by themselves once their brokers are running.",
            ProblemKind::LowDisk => "Enlarge the volume, delete topics, or lower `retention.ms` or `retention.bytes`.",
            ProblemKind::StoppedPipelines => "`SHOW PIPELINES` shows which ones have stopped.",
            ProblemKind::BrokerNotResponding => "Finish the upgrade, or check the broker's load.",
        }
    }
}

pub(super) fn find(
    has_controller: bool,
    alive: &LiveNodes,
    statuses: &[(i32, Option<Status>)],
    census: &PartitionCensus,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !has_controller {
        let detail = format!(
            "{} of {} brokers are reachable. Until a majority elects a leader, topics, users and settings cannot change.",
            alive.len(),
            statuses.len()
        );
        problems.push(Problem::new(ProblemKind::NoMetadataLeader, "The metadata has no leader".to_owned(), detail));
    }
    if census.offline.count > 0 {
        let summary = format!("{} offline", subject(census.offline.count, "partition"));
        let detail = "A partition without a leader and a majority of its replicas cannot be written or read.";
        problems.push(Problem::new(ProblemKind::OfflinePartitions, summary, detail).with_topics(&census.offline));
    }
    if census.under_replicated.count > 0 {
        let summary = format!("{} under-replicated", subject(census.under_replicated.count, "partition"));
        let detail = "A replica is down or behind. Clients are served, but a further failure may stop them.";
        let problem = Problem::new(ProblemKind::UnderReplicatedPartitions, summary, detail);
        problems.push(problem.with_topics(&census.under_replicated));
    }
    for (node, status) in statuses {
        match status {
            Some(status) => problems.extend(failed_replicas(*node, status).into_iter().chain(low_disk(*node, status))),
            None => problems.push(unavailable_broker(*node, alive.contains_key(node))),
        }
    }
    let stopped: BTreeSet<_> = statuses.iter().flat_map(|(_, it)| it).flat_map(|it| &it.stopped_pipelines).collect();
    if !stopped.is_empty() {
        let summary = format!("{} stopped", subject(stopped.len(), "pipeline"));
        let detail = "A stage has stopped on an error and does not resume by itself.";
        problems.push(Problem::new(ProblemKind::StoppedPipelines, summary, detail));
    }
    problems.sort_by_key(|problem| problem.kind);
    problems
}

fn unavailable_broker(node: i32, is_alive: bool) -> Problem {
    if is_alive {
        let detail = "It is alive, but is starting, is overloaded or runs an older release. Its figures are missing.";
        return Problem::new(ProblemKind::BrokerNotResponding, format!("Broker {node} does not report"), detail);
    }
    let detail = "It sends no heartbeats: it has stopped, or the network to it has failed.";
    Problem::new(ProblemKind::BrokerDown, format!("Broker {node} is down"), detail)
}

fn failed_replicas(node: i32, status: &Status) -> Option<Problem> {
    let summary = format!("{} unusable on broker {node}", subject(status.failed_replicas, "replica"));
    let detail = "A log is corrupt, or could not be opened or written.";
    (status.failed_replicas > 0).then(|| Problem::new(ProblemKind::FailedReplicas, summary, detail))
}

fn low_disk(node: i32, status: &Status) -> Option<Problem> {
    let Disk { total_bytes, free_bytes } = status.disk?;
    let gib = |bytes: i64| bytes as f64 / f64::from(1 << 30);
    let detail = format!("{:.1} of {:.1} GiB are free. A full disk rejects writes.", gib(free_bytes), gib(total_bytes));
    let is_low = free_bytes < (total_bytes / 100 * LOW_DISK_PERCENT).min(AMPLE_DISK_BYTES);
    is_low.then(|| Problem::new(ProblemKind::LowDisk, format!("Broker {node} is low on disk space"), detail))
}

/// "1 partition is", or "2 partitions are".
fn subject(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun} is") } else { format!("{count} {noun}s are") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_what_brokers_report_by_severity() {
        let status = |free_bytes, failed_replicas| {
            let disk = Some(Disk { total_bytes: 100 << 30, free_bytes });
            Some(Status { version: String::new(), started_ms: 0, disk, failed_replicas, stopped_pipelines: vec![7] })
        };
        let statuses = [(1, status(9 << 30, 0)), (2, status(11 << 30, 2)), (3, None)];
        let problems = find(true, &LiveNodes::from([(1, 0), (2, 0), (3, 0)]), &statuses, &PartitionCensus::default());
        let expected = [
            "2 replicas are unusable on broker 2",
            "Broker 1 is low on disk space",
            "1 pipeline is stopped",
            "Broker 3 does not report",
        ];
        assert_eq!(problems.iter().map(|problem| &problem.summary).collect::<Vec<_>>(), expected);
    }
}
