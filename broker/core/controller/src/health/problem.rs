//! The parts from which problems are built.

use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_metadata::Topic;

use super::Evidence;

/// The number of affected topics that a problem names.
pub(super) const NAMED_TOPICS_MAX: usize = 5;

/// The partitions that have a problem, and some of their topics that the caller can describe.
#[derive(Default)]
pub(super) struct AffectedPartitions {
    pub(super) count: usize,
    pub(super) topics: Vec<String>,
    last_topic: Option<leat_protocol::Uuid>,
}

impl AffectedPartitions {
    /// The partitions of a topic must be added consecutively.
    pub(super) fn add(&mut self, evidence: Evidence<'_>, topic: &Topic) {
        self.count += 1;
        let is_new_topic = self.last_topic.replace(topic.id) != Some(topic.id);
        if is_new_topic && self.topics.len() < NAMED_TOPICS_MAX && (evidence.can_describe)(&topic.name) {
            self.topics.push(topic.name.to_string());
        }
    }
}

/// A problem of the kind's usual severity, which exists since now unless the tracker knows better.
pub(super) fn problem(
    kind: ProblemKind,
    summary: String,
    detail: impl Into<String>,
    remedy: impl Into<String>,
) -> Problem {
    let severity = match kind {
        ProblemKind::NoMetadataLeader
        | ProblemKind::OfflinePartitions
        | ProblemKind::UnderMinInSyncReplicas
        | ProblemKind::FailedReplicas
        | ProblemKind::DiskFull
        | ProblemKind::FailingDownloads => Severity::Critical,
        ProblemKind::BrokerInMaintenance
        | ProblemKind::Imbalance
        | ProblemKind::PausedPipelines
        | ProblemKind::PausedConnectors
        | ProblemKind::UpgradeNotFinalized => Severity::Notice,
        _ => Severity::Warning,
    };
    Problem {
        kind,
        severity,
        summary,
        detail: detail.into(),
        remedy: remedy.into(),
        since: i64::MAX,
        ..Problem::default()
    }
}
