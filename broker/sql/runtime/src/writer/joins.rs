//! Makes inserted rows reach a lookup join in the order of their statements.
//!
//! The inputs of a join are read independently. So the rows of one topic become readable only once
//! the stages that read the others have delivered what this broker inserted before. A pipeline that
//! lags delays a write only briefly, and never fails it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_metadata::{INSERT_LEVEL, Image};
use leat_node::coordinators::transaction_coordinator;
use leat_node::inserts::MarkerOrder;
use leat_node::partition::NO_LEADER;
use leat_protocol::Uuid;
use leat_sql_catalog::StageTasks;

use super::write_set::{EndOffsets, TopicWrites, WriteSet};
use crate::{Pipelines, StageStatus, query, reports};

/// How long a write waits for a pipeline, and how long none does after that was not enough.
pub(crate) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);
const LAGGING_BACKOFF: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The writes of this broker to the inputs of joins, by the numbers of their pipelines.
#[derive(Debug, Default)]
pub(super) struct JoinOrder(RefCell<BTreeMap<u64, JoinProgress>>);

#[derive(Debug, Default)]
struct JoinProgress {
    /// The committed writes that are not known to be delivered.
    pending: EndOffsets,
    timed_out_at: Option<Instant>,
}

/// The running pipelines that join a stream with a table, and read a topic of one write.
pub(super) struct Joins<'a> {
    pipelines: &'a Pipelines,
    order: &'a JoinOrder,
    readers: Vec<Join>,
    /// In the order in which they become readable.
    topics: Vec<&'a TopicWrites>,
}

struct Join {
    pipeline: u64,
    stages: Vec<StageTasks>,
}

impl Join {
    fn reads(&self, topic: Uuid) -> bool {
        self.stages.iter().any(|stage| stage.topic == topic)
    }
}

impl JoinOrder {
    pub(super) fn joins_of<'a>(&'a self, pipelines: &'a Pipelines, records: &'a WriteSet) -> Joins<'a> {
        let (image, catalog, mut topics) =
            (pipelines.server.image(), pipelines.last_catalog(), Vec::from_iter(records.topics()));
        let is_written = |id| topics.iter().any(|topic| topic.id == id);
        let readers: Vec<Join> = (catalog.pipelines().filter(|entry| !entry.statement.paused))
            .filter(|entry| entry.statement.topics.as_ref().is_some_and(|it| it.inputs().any(is_written)))
            .map(|entry| Join { pipeline: entry.statement.number, stages: entry.stages(&image) })
            .filter(|join| join.stages.iter().any(StageTasks::is_table))
            .collect();
        // Where statements alternate, each stream row finds the table rows before it.
        topics.sort_by_key(|topic| {
            let is_table = readers.iter().flat_map(|it| &it.stages).any(|it| it.topic == topic.id && it.is_table());
            if is_table { topic.first_record } else { topic.last_record }
        });
        Joins { pipelines, order: self, readers, topics }
    }

    pub(super) fn remove_dropped(&self, image: &Image) {
        self.0.borrow_mut().retain(|number, _| image.statements().any(|it| it.number == *number));
    }
}

impl Joins<'_> {
    /// Precedes a write.
    pub(super) async fn wait_for_earlier_writes(&self) {
        join_all(self.readers.iter().map(async |join| {
            let mut ends = self.with_progress(join, |it| it.pending.clone());
            ends.retain(|group, _| self.topics.iter().any(|it| it.id != group.topic_id && join.reads(it.id)));
            self.wait_for_delivery(join, &ends).await;
            self.with_progress(join, |it| it.pending.retain(|group, end| ends.get(group) != Some(&*end)));
        }))
        .await;
    }

    /// Follows a write.
    pub(super) fn on_commit(&self, ends: &EndOffsets) {
        for join in &self.readers {
            for (&group, &end) in ends.iter().filter(|(group, _)| join.reads(group.topic_id)) {
                self.with_progress(join, |progress| {
                    let pending = progress.pending.entry(group).or_default();
                    *pending = end.max(*pending);
                });
            }
        }
    }

    /// Runs `commit`, and meanwhile releases the markers of its transaction topic by topic.
    pub(super) async fn commit_in_order<T>(&self, id: &str, ends: &EndOffsets, commit: impl Future<Output = T>) -> T {
        let count = self.topics.len();
        let held_from = if self.readers.is_empty() { count } else { 1 };
        if count == 1 || !self.send_order(id, held_from).await {
            return commit.await;
        }
        let release = async {
            for next in held_from..count {
                let mut ends = ends.clone();
                ends.retain(|group, _| self.topics[..next].iter().any(|topic| topic.id == group.topic_id));
                let joins = self.readers.iter().filter(|join| join.reads(self.topics[next].id));
                join_all(joins.map(|join| self.wait_for_delivery(join, &ends))).await;
                self.send_order(id, next + 1).await;
            }
        };
        tokio::join!(commit, release).0
    }

    /// Returns whether the coordinator has the order.
    async fn send_order(&self, id: &str, held_from: usize) -> bool {
        let (server, topics) = (&self.pipelines.server, self.topics.iter().map(|it| it.name.to_string()).collect());
        let order = MarkerOrder { transactional_id: id.to_owned(), topics, held_from: held_from as u64 };
        match transaction_coordinator(server, id) {
            NO_LEADER => false,
            node if node == server.node_id => {
                server.marker_orders.set(order);
                true
            }
            node => server.image().level() >= INSERT_LEVEL && query::order_markers(server, node, order).await.is_ok(),
        }
    }

    async fn wait_for_delivery(&self, join: &Join, ends: &EndOffsets) {
        let (started, mut awaited) = (Instant::now(), BTreeMap::new());
        for stage in &join.stages {
            let ends = ends.iter().filter(|(group, _)| group.topic_id == stage.topic);
            awaited.extend(ends.map(|(group, end)| ((stage.stage, group.partition), *end)));
        }
        let is_lagging =
            || self.with_progress(join, |it| it.timed_out_at).is_some_and(|at| at.elapsed() < LAGGING_BACKOFF);
        let poll = async {
            while !awaited.is_empty() && !is_lagging() {
                for report in reports::collect(self.pipelines, Some(join.pipeline)).await.0 {
                    let task = (report.id.stage, report.id.partition);
                    if awaited.get(&task).is_some_and(|end| has_delivered(&report.status, *end)) {
                        awaited.remove(&task);
                    }
                }
                if !awaited.is_empty() {
                    tokio::time::sleep(POLL_INTERVAL.max(started.elapsed() / 8)).await;
                }
            }
        };
        if tokio::time::timeout(DELIVERY_TIMEOUT, poll).await.is_err() {
            self.with_progress(join, |it| it.timed_out_at = Some(Instant::now()));
        }
    }

    fn with_progress<T>(&self, join: &Join, access: impl FnOnce(&mut JoinProgress) -> T) -> T {
        access(self.order.0.borrow_mut().entry(join.pipeline).or_default())
    }
}

/// `delivered_offset` alone would also wait for the next flush, which only the watermark needs.
fn has_delivered(status: &StageStatus, end_offset: i64) -> bool {
    status.delivered_offset >= end_offset || (status.next_offset >= end_offset && !status.is_delivering)
}
