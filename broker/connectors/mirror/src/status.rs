//! What a broker knows about its part of a mirror, for health and metrics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_cluster_api::{Problem, ProblemKind};
use leat_metadata::Image;
use leat_metadata::record::MirrorState;
use leat_node::server::Server;
use leat_protocol::{Str, Uuid};
use leat_storage::GroupId;
use parking_lot::Mutex;

use crate::error::Error;

/// Longer than an election at the source.
const RETRYING_MAX: Duration = Duration::from_secs(15);

/// A part of a mirror that fails by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Connection,
    Topics,
    Groups,
    Schemas,
    Partition(Uuid, i32),
}

impl From<GroupId> for Part {
    fn from(group: GroupId) -> Part {
        Part::Partition(group.topic_id, group.partition)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Status(pub(crate) Mutex<Counts>);

#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) bytes: u64,
    pub(crate) lags: BTreeMap<Part, u64>,
    /// The last error of each part, and the time of the first.
    pub(crate) errors: BTreeMap<Part, (String, Instant)>,
}

impl Status {
    pub(crate) fn report(&self, mirror: &str, part: Part, error: Option<&Error>) {
        let errors = &mut self.0.lock().errors;
        let Some(error) = error.map(Error::to_string) else { return drop(errors.remove(&part)) };
        if errors.values().all(|(known, _)| *known != error) {
            tracing::warn!(mirror, %error, "a mirror retries");
        }
        errors.entry(part).or_insert_with(|| (String::new(), Instant::now())).0 = error;
    }

    pub(crate) fn problem(&self, server: &Server, mirror: &str) -> Option<Problem> {
        let counts = self.0.lock();
        let (error, _) = counts.errors.values().find(|(_, since)| since.elapsed() > RETRYING_MAX)?;
        Some(Problem {
            kind: ProblemKind::RetryingMirrors,
            summary: format!("The mirror {mirror} keeps retrying on broker {}", server.node_id),
            detail: error.clone(),
            remedy: "It continues by itself once the cause is fixed, unless the source expires unread records."
                .to_owned(),
            command: Some(describe_command(mirror)),
            ..Problem::default()
        })
    }
}

pub(crate) fn describe_command(mirror: &str) -> String {
    format!("leat mirror describe {mirror}")
}

/// For each stopped partition that this broker leads, the name of its topic.
pub(crate) fn stopped_partitions(server: &Server, image: &Image, mirror: &str) -> Vec<Str> {
    let topics = image.topics_of_mirror(mirror).filter(|(_, it)| it.state() != MirrorState::Promoted);
    let stopped = topics.flat_map(|(id, topic)| {
        let stopped = topic.partitions.iter().filter(|(_, it)| !it.stop_reason.is_empty());
        stopped.filter_map(move |(index, _)| server.partitions.get(id, *index))
    });
    stopped.filter(|it| it.is_local_leader()).map(|it| it.topic.clone()).collect()
}

pub(crate) fn stopped_problem(server: &Server, image: &Image, mirror: &str) -> Option<Problem> {
    let mut topics = Vec::from_iter(stopped_partitions(server, image, mirror).iter().map(Str::to_string));
    topics.dedup();
    (!topics.is_empty()).then(|| Problem {
        kind: ProblemKind::StoppedMirrors,
        summary: format!("The mirror {mirror} has stopped partitions on broker {}", server.node_id),
        detail: "The source no longer has the records that follow the copy.".to_owned(),
        remedy: "The command shows the reason and the remedy for each partition.".to_owned(),
        command: Some(describe_command(mirror)),
        topics,
        ..Problem::default()
    })
}
