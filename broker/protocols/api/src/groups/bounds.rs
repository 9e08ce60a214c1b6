//! The start and end offsets of many partitions, with one query to each leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use leat_node::partition::State;
use leat_storage::GroupId;
use serde::{Deserialize, Serialize};

use crate::query::{self, Query};
use crate::services::Services;

/// How long a leader waits for logs to open. They continue to open afterwards.
const OPEN_TIMEOUT: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Bounds {
    pub(super) start: i64,
    /// The high watermark.
    pub(super) end: i64,
}

/// A partition is missing if it has no leader, or the leader has not responded.
pub(super) type BoundsMap<'a> = HashMap<(&'a str, i32), Bounds>;

/// Whether a query opens the logs that have not been used since the broker started.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ClosedLogs {
    Open,
    Skip,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct BoundsQuery {
    partitions: Vec<(String, i32)>,
    closed_logs: ClosedLogs,
}

impl Query for BoundsQuery {
    const NAME: &str = "bounds";
    /// Below the timeout of the queries that send this one.
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Response = Vec<Option<Bounds>>;

    async fn run(&self, services: &Services) -> Self::Response {
        let (server, image) = (&services.server, services.server.image());
        let find = |(topic, index): &(String, i32)| server.partitions.get(image.topic(topic)?.id, *index);
        let partitions: Vec<_> = self.partitions.iter().map(find).collect();
        if self.closed_logs == ClosedLogs::Open {
            // A log that is not open in time is reported as unknown.
            let _ = tokio::time::timeout(OPEN_TIMEOUT, server.open_all(partitions.iter().flatten().cloned())).await;
        }
        let led = partitions.into_iter().map(|it| it.filter(|it| it.state() == State::Open && it.is_ready_leader()));
        led.map(|it| it.map(|it| Bounds { start: it.log_start(), end: it.high_watermark() })).collect()
    }
}

pub(super) async fn fetch<'a>(
    services: &Services,
    partitions: impl IntoIterator<Item = (&'a str, i32)>,
    closed_logs: ClosedLogs,
) -> BoundsMap<'a> {
    let (image, mut by_leader) = (services.server.image(), BTreeMap::<i32, Vec<_>>::new());
    for (name, partition) in partitions.into_iter().collect::<BTreeSet<_>>() {
        let group = image.topic(name).map(|topic| GroupId { topic_id: topic.id, partition });
        if let Some(report) = group.and_then(|group| services.server.leader_of(group)) {
            by_leader.entry(report.leader).or_default().push((name, partition));
        }
    }
    let responses = by_leader.into_iter().map(async |(leader, keys): (i32, Vec<(&'a str, i32)>)| {
        let partitions = keys.iter().map(|(topic, index)| ((*topic).to_owned(), *index)).collect();
        let bounds = query::send(services, leader, &BoundsQuery { partitions, closed_logs }).await;
        keys.into_iter().zip(bounds.unwrap_or_default())
    });
    join_all(responses).await.into_iter().flatten().filter_map(|(key, bounds)| Some((key, bounds?))).collect()
}
