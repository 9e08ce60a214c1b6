//! Detects pipelines that make no progress, whatever the cause: a task has something to wait for,
//! and its position has not changed for some time. Causes are looked up only for the message.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use leat_metadata::{Image, PipelineTopicIds, Statement};
use leat_node::clock::{SKEW_MS_MAX, timestamp_ms};
use leat_node::server::Server;
use leat_pipeline::operator::{OperatorId, inputs};
use leat_storage::GroupId;

use crate::{Pipelines, StageStatus, log};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Longer than an election, or a restart from a small snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The default `transaction.timeout.ms` of Kafka's producers.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// What a task waits for, and its position. Only a position that is greater than any before is
/// progress, so a task that keeps restarting makes none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    Leader,
    Start,
    Delivery {
        offset: i64,
        watermark: i64,
    },
    Transaction {
        offset: i64,
    },
    /// `work` counts rows and steps, so it also changes within one large entry.
    Input {
        offset: i64,
        work: u64,
    },
}

/// For each task and index of [`waits_of`]: the furthest wait, and since when.
type Waits = HashMap<(OperatorId, usize), (Wait, Instant)>;

pub(super) async fn watch(pipelines: &Pipelines) {
    let (mut waits, mut metadata_changes) = (Waits::new(), pipelines.server.applied());
    loop {
        metadata_changes.mark_unchanged();
        let (image, previous) = (pipelines.server.image(), std::mem::take(&mut waits));
        let running: Vec<_> = image.statements().filter(|it| it.topics.is_some() && !it.paused).collect();
        let stalls: BTreeMap<u64, String> = running
            .iter()
            .filter_map(|it| Some((it.number, check(pipelines, &image, it, &previous, &mut waits)?)))
            .collect();
        *pipelines.status_board.stalls.lock() = stalls;
        if !running.is_empty() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        } else if metadata_changes.changed().await.is_err() {
            return;
        }
    }
}

/// Adds the waits of a pipeline's tasks to `waits`. Returns why it is stalled, if it is.
fn check(
    pipelines: &Pipelines,
    image: &Image,
    statement: &Statement,
    previous: &Waits,
    waits: &mut Waits,
) -> Option<String> {
    let (server, topics, mut reason) = (&pipelines.server, statement.topics.as_ref()?, None::<String>);
    let statuses = BTreeMap::from_iter(pipelines.status_board.stages_of(statement.number));
    for (stage, topic_id) in inputs(topics) {
        let topic = image.topic_by_id(topic_id)?;
        for partition in 0..topic.partition_count() {
            let id = OperatorId { pipeline: statement.number, stage, partition };
            let (throttled_at, throttle_reason) = pipelines.status_board.throttles.lock().get(&id).cloned().unzip();
            if reason.is_none() && throttled_at.is_some_and(|at| at.elapsed() < 2 * CHECK_INTERVAL) {
                reason = throttle_reason.flatten();
            }
            let current = waits_of(server, GroupId { topic_id, partition }, statuses.get(&id));
            for (key, wait) in current.into_iter().enumerate().filter_map(|(index, wait)| Some(((id, index), wait?))) {
                let (_, since) = *waits.entry(key).or_insert(furthest(previous.get(&key).copied(), wait, throttled_at));
                let timeout =
                    if matches!(wait, Wait::Transaction { .. }) { TRANSACTION_TIMEOUT } else { STALL_TIMEOUT };
                if reason.is_none() && since.elapsed() >= timeout {
                    let (cause, seconds) = (describe(server, image, topics, wait), since.elapsed().as_secs());
                    reason = Some(format!("no progress in {}-{partition} for {seconds} s: {cause}", topic.name));
                }
            }
        }
    }
    reason.or_else(|| describe_future_clock(statuses.values().filter_map(|status| status.clock_ms).max()?))
}

/// `NOW()` never goes back, so it stands still after a clock that was ahead is corrected.
fn describe_future_clock(clock_ms: i64) -> Option<String> {
    // Two clocks that are accepted can be off in opposite directions.
    let ahead_ms = u64::try_from(clock_ms.saturating_sub(timestamp_ms())).ok().filter(|ms| *ms > 2 * SKEW_MS_MAX)?;
    Some(format!(
        "its NOW() is {} s in the future, because a broker's clock was wrong. Its results are those of that time \
         until then; correct the clock, and drop and create the pipeline again",
        ahead_ms / 1000
    ))
}

/// The furthest wait, and since when. A task that its quota throttles is slow, not stalled.
fn furthest(previous: Option<(Wait, Instant)>, wait: Wait, throttled_at: Option<Instant>) -> (Wait, Instant) {
    let (wait, since) = previous.filter(|(furthest, _)| *furthest >= wait).unwrap_or((wait, Instant::now()));
    (wait, since.max(throttled_at.unwrap_or(since)))
}

/// The waits for delivery, for input and for a transaction. Another node's task is for that node to
/// watch, and a stopped one has its own reason.
fn waits_of(server: &Server, group: GroupId, status: Option<&StageStatus>) -> [Option<Wait>; 3] {
    match server.leader_of(group) {
        None => return [None, Some(Wait::Leader), None],
        Some(report) if report.leader != server.node_id => return [None; 3],
        Some(_) => {}
    }
    let Some((status, partition)) = status.zip(server.partition_of(group)) else {
        return [None, Some(Wait::Start), None];
    };
    if status.stop_reason.is_some() {
        return [None; 3];
    }
    let (offset, stable_offset) = (status.next_offset, partition.last_stable_offset());
    let rows = status.node_counts.iter().flat_map(|(_, it)| [it.added_out, it.retracted_out, it.freed[0]]);
    let delivery = Wait::Delivery { offset: status.delivered_offset, watermark: status.delivered_watermark };
    [
        status.is_delivering.then_some(delivery),
        (offset < stable_offset)
            .then(|| Wait::Input { offset, work: rows.fold(status.long_steps, u64::saturating_add) }),
        log::is_unstable(&partition, offset).then_some(Wait::Transaction { offset }),
    ]
}

fn describe(server: &Server, image: &Image, topics: &PipelineTopicIds, wait: Wait) -> String {
    let node = server.node_id;
    let offline_output = topics.outputs().filter_map(|id| image.topic_by_id(id)).find_map(|topic| {
        let is_offline = |&partition: &i32| server.leader_of(GroupId { topic_id: topic.id, partition }).is_none();
        Some(format!("{}-{}", topic.name, (0..topic.partition_count()).find(is_offline)?))
    });
    match (wait, offline_output) {
        (Wait::Leader, _) => "the partition has no leader; see `leat cluster health`".to_owned(),
        (Wait::Transaction { offset }, _) => format!("a transaction is open at offset {offset}; commit or abort it"),
        (_, Some(output)) => format!("{output}, which it writes, has no leader; see `leat cluster health`"),
        (Wait::Start, None) => format!("broker {node} is still loading its state, or cannot write to the partition"),
        (Wait::Delivery { .. }, None) => "its results are not acknowledged; check `leat cluster health`".to_owned(),
        (Wait::Input { offset, .. }, None) => {
            format!(
                "offset {offset} is not applied; check `leat cluster health`, and the load and log of broker {node}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_and_work_within_an_entry_are_progress_but_a_restart_is_not() {
        let (input, since) = (|work: u64| Wait::Input { offset: 7, work }, Instant::now());
        let (previous, later) = (Some((input(3), since)), since + STALL_TIMEOUT);
        assert_eq!(furthest(previous, input(0), None), (input(3), since));
        assert_eq!(furthest(previous, input(3), Some(later)), (input(3), later));
        assert_eq!(furthest(previous, input(4), None).0, input(4));
    }
}
