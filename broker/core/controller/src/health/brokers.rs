//! The problems of brokers: their processes, disks and releases.

use std::collections::BTreeSet;

use leat_cluster_api::{Disk, Problem, ProblemKind, Severity};
use leat_metadata::Image;
use leat_metadata::record::BrokerMode;

use super::Evidence;
use super::problem::{NAMED_TOPICS_MAX, problem};
use super::text::subject;
use crate::Cluster;

/// With this much free, a disk is not low on space, however large it is.
const AMPLE_DISK_BYTES: u64 = 20 << 30;

/// With this much free, a lack of space is not why writes fail.
const NOT_FULL_BYTES_MIN: u64 = 256 << 20;

/// The highest feature level that all brokers support.
pub fn feature_level_max(image: &Image) -> u32 {
    image.brokers().map(|broker| broker.levels.max_level).min().unwrap_or(0).max(image.level())
}

pub(super) fn problems(evidence: Evidence<'_>) -> Vec<Problem> {
    let (cluster, mut problems) = (evidence.cluster, Vec::new());
    for node in cluster.image.brokers().map(|broker| broker.node_id) {
        let found = [
            down(cluster, node),
            unresponsive(evidence, node),
            failed_replicas(evidence, node),
            disk(cluster, node),
            failing_downloads(evidence, node),
            failing_uploads(evidence, node),
            failing_backups(evidence, node),
            maintenance(cluster, node),
        ];
        let found = found.into_iter().flatten().chain(local_problems(evidence, node));
        problems.extend(found.map(|problem| Problem { broker: Some(node), ..problem }));
    }
    problems.extend(stopped_pipelines(evidence));
    problems.extend(paused_pipelines(cluster.image));
    problems.extend(upgrade(cluster.image));
    problems
}

fn local_problems(evidence: Evidence<'_>, node: i32) -> impl Iterator<Item = Problem> {
    let reported = evidence.conditions.get(&node).into_iter().flat_map(|condition| &condition.local_problems);
    reported.cloned().map(move |mut problem| {
        problem.topics.retain(|topic| (evidence.can_describe)(topic));
        problem.topics.truncate(NAMED_TOPICS_MAX);
        Problem { since: i64::MAX, ..problem }
    })
}

fn down(cluster: Cluster<'_>, node: i32) -> Option<Problem> {
    let mode = cluster.image.broker_mode(node);
    if cluster.observed.brokers.contains_key(&node) || mode == BrokerMode::Maintenance {
        return None;
    }
    let detail = "It sends no heartbeats: it has stopped, or the network to it has failed.";
    let (if_lost, command) = match can_be_replaced(cluster.image, node) {
        _ if mode == BrokerMode::Decommissioning => ("let its decommissioning finish", None),
        true => ("decommission it", Some(format!("leat cluster decommission {node}"))),
        false => ("start it with an empty data directory, or add a broker and then decommission it", None),
    };
    let remedy = format!("Start the broker, or check the network to its peer port. If it is lost for good, {if_lost}.");
    Some(Problem { command, ..problem(ProblemKind::BrokerDown, format!("Broker {node} is down"), detail, remedy) })
}

/// Whether enough brokers would remain for the replicas of a broker's partitions.
fn can_be_replaced(image: &Image, node: i32) -> bool {
    let others = image.brokers().map(|broker| broker.node_id).filter(|other| *other != node);
    let remaining = others.filter(|other| image.broker_mode(*other) != BrokerMode::Decommissioning).count();
    let mut partitions = image.topics().filter(|topic| !topic.is_internal()).flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.replicas.len() <= remaining || partition.replica_on(node).is_none())
}

fn unresponsive(evidence: Evidence<'_>, node: i32) -> Option<Problem> {
    let kind = ProblemKind::BrokerNotResponding;
    evidence.cluster.observed.brokers.get(&node)?;
    let notice =
        |summary, detail, remedy| Problem { severity: Severity::Notice, ..problem(kind, summary, detail, remedy) };
    match evidence.conditions.get(&node) {
        Some(condition) if condition.is_serving => None,
        Some(_) => Some(notice(
            format!("Broker {node} is starting or stopping"),
            "It serves no clients, or has just reconnected and not reported yet.",
            "If this lasts or recurs, read the broker's log, and check its network.",
        )),
        None => evidence.has_queried_brokers.then(|| {
            let detail = "It does not count as down, but has not responded in time. Its figures are missing.";
            problem(kind, format!("Broker {node} does not report"), detail, "Check the broker's load and its log.")
        }),
    }
}

fn failed_replicas(evidence: Evidence<'_>, node: i32) -> Option<Problem> {
    let count = evidence.conditions.get(&node).map(|condition| condition.failed_replicas).filter(|count| *count > 0)?;
    let summary = format!("{} unusable on broker {node}", subject(count, "replica"));
    let detail =
        "A log is corrupt, or could not be opened or written. If it has other replicas, it is repaired from them.";
    let remedy =
        "Read the broker's log for the cause, and check its disk. If the disk is failing, move the replicas off it.";
    let has_other_brokers = evidence.cluster.image.brokers().nth(1).is_some();
    let command = has_other_brokers.then(|| format!("leat cluster move --from {node}"));
    Some(Problem { command, ..problem(ProblemKind::FailedReplicas, summary, detail, remedy) })
}

fn failing_downloads(evidence: Evidence<'_>, node: i32) -> Option<Problem> {
    evidence.conditions.get(&node).filter(|condition| condition.has_failing_downloads)?;
    let summary = format!("Broker {node} cannot read records from the object store");
    let detail = "Consumers and pipelines that need these records wait for them.";
    let remedy =
        "The broker's log names the object and the cause. Check `leat.remote.url`, the credentials and the store.";
    Some(problem(ProblemKind::FailingDownloads, summary, detail, remedy))
}

fn failing_uploads(evidence: Evidence<'_>, node: i32) -> Option<Problem> {
    let count = evidence.conditions.get(&node).map(|condition| condition.failing_uploads).filter(|count| *count > 0)?;
    let summary = format!("{} not being uploaded by broker {node}", subject(count, "partition"));
    let detail = "Records stay on the brokers' disks until they are in the object store, so the disks fill up.";
    let remedy = "The broker's log has the cause. If a request has failed, check `leat.remote.url`, the credentials and the store.";
    Some(problem(ProblemKind::FailingUploads, summary, detail, remedy))
}

fn failing_backups(evidence: Evidence<'_>, node: i32) -> Option<Problem> {
    evidence.conditions.get(&node).filter(|condition| condition.has_failing_backups)?;
    let summary = format!("Scheduled backups fail on broker {node}");
    let detail = "The newest restore point gets older, so a restore would lose more records.";
    let remedy = "The broker's log has the cause, and `leat backup` shows it too.";
    Some(problem(ProblemKind::FailingBackups, summary, detail, remedy))
}

fn disk(cluster: Cluster<'_>, node: i32) -> Option<Problem> {
    let broker = cluster.observed.brokers.get(&node)?;
    let low_percent = u64::from(cluster.settings.disk_low_percent);
    let is_low = |disk: &Disk| disk.free_bytes < (disk.total_bytes / 100 * low_percent).min(AMPLE_DISK_BYTES);
    let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let space = |disk: Disk| format!("{:.1} of {:.1} GiB are free. ", gib(disk.free_bytes), gib(disk.total_bytes));
    if !broker.is_writable
        && let Some(disk) = broker.disk.filter(|disk| disk.free_bytes >= NOT_FULL_BYTES_MIN)
    {
        let detail = space(disk) + "The disk fails or hangs, a quota is exhausted, or the broker has stalled.";
        let remedy = "Read the broker's log and the kernel's for the cause, and check the device and its load.";
        return Some(problem(ProblemKind::DiskFull, format!("Broker {node} cannot write to its disk"), detail, remedy));
    }
    let (kind, state, effect) = match broker.is_writable && broker.disk.is_none_or(|disk| disk.free_bytes > 0) {
        false => (
            ProblemKind::DiskFull,
            "cannot write to its disk",
            "The disk is full or hangs, or the broker is overloaded and has stalled.",
        ),
        true => (
            ProblemKind::LowDisk,
            broker.disk.filter(is_low).map(|_| "is low on disk space")?,
            "A full disk rejects writes.",
        ),
    };
    let detail = broker.disk.map(space).unwrap_or_default() + effect;
    let remedy = "Enlarge the volume, delete topics, or lower `retention.ms` or `retention.bytes`.";
    let found = problem(kind, format!("Broker {node} {state}"), detail, remedy);
    if cluster.image.brokers().nth(1).is_none() {
        return Some(found);
    }
    let command =
        if cluster.settings.is_balancing_enabled { "leat cluster balance" } else { "leat cluster balance on" };
    let remedy = format!("{remedy} The balancer moves replicas to brokers that have space.");
    Some(Problem { command: Some(command.to_owned()), remedy, ..found })
}

fn maintenance(cluster: Cluster<'_>, node: i32) -> Option<Problem> {
    let record =
        cluster.image.inactive_brokers().find(|it| it.node_id == node && it.mode() == BrokerMode::Maintenance)?;
    let (state, detail) = match cluster.observed.brokers.contains_key(&node) {
        true => (
            "is in maintenance",
            "It leads only partitions that no other broker can lead, and the balancer gives it no replicas.",
        ),
        false => (
            "is down for maintenance",
            "Its partitions lack a replica, which is not replaced while it is in maintenance.",
        ),
    };
    let remedy = "End the maintenance once the broker runs again.";
    Some(Problem {
        since: record.since_ms,
        command: Some(format!("leat cluster maintenance end {node}")),
        ..problem(ProblemKind::BrokerInMaintenance, format!("Broker {node} {state}"), detail, remedy)
    })
}

fn stopped_pipelines(evidence: Evidence<'_>) -> Option<Problem> {
    let stopped: BTreeSet<_> =
        evidence.conditions.values().flat_map(|condition| &condition.stopped_pipelines).collect();
    let summary = format!("{} stopped", subject(stopped.len(), "pipeline"));
    let detail = "A pipeline writes no further results: it has failed, is stalled, or was paused by a broker.";
    let remedy = "`SHOW PIPELINES` shows which ones, and why.";
    let command = Some("leat sql -e \"SHOW PIPELINES\"".to_owned());
    (!stopped.is_empty())
        .then(|| Problem { command, ..problem(ProblemKind::StoppedPipelines, summary, detail, remedy) })
}

fn paused_pipelines(image: &Image) -> Option<Problem> {
    let count = image.statements().filter(|it| it.paused && it.pause_reason.is_none()).count();
    let summary = format!("{} paused", subject(count, "pipeline"));
    let detail = "A paused pipeline writes no results, and its sources retain the records that it has not read.";
    let found = problem(ProblemKind::PausedPipelines, summary, detail, "Resume or drop it.");
    (count > 0).then(|| Problem { command: Some("leat sql -e \"SHOW PIPELINES\"".to_owned()), ..found })
}

fn upgrade(image: &Image) -> Option<Problem> {
    let (level, level_max) = (image.level(), feature_level_max(image));
    let summary = format!("The feature level is {level}, but all brokers support {level_max}");
    let detail = "Until it is raised, the newer features are off, and the brokers can be rolled back.";
    let remedy = "Raise the level once you intend to keep this release.";
    let command = Some("leat cluster upgrade".to_owned());
    (level < level_max)
        .then(|| Problem { command, ..problem(ProblemKind::UpgradeNotFinalized, summary, detail, remedy) })
}
