//! Which source partition holds a pipeline's watermark back, why, and which window waits for it.

use std::collections::BTreeMap;

use leat_node::peers::{SourceProgress, StagePartition};
use leat_node::server::Server;
use leat_pipeline::operator::OperatorId;
use leat_plan::{PhysicalPlan, Window};
use leat_rows::MIN_TIMESTAMP;
use leat_sql_runtime::StageReport;
use schemars::JsonSchema;
use serde::Serialize;

use super::tasks::StageProgress;

/// A busy task always lags by a few records, and pauses between batches. Less than this is no cause.
const LAG_RECORDS_MIN: i64 = 1_000;
const IDLE_MS_MIN: u64 = 5_000;

#[derive(Serialize, JsonSchema)]
pub(super) struct EventTime {
    /// The highest watermark among the partitions that an operator waits for.
    highest_watermark: Option<i64>,
    /// The partition with the lowest watermark. Null if all have the same one.
    held_by: Option<LowestPartition>,
    /// The earliest window that has not closed; it may be empty. Only for a pipeline that waits for
    /// nothing but one tumbling, hopping or cumulating window of fixed length.
    next_window: Option<OpenWindow>,
}

#[derive(Serialize, JsonSchema)]
struct LowestPartition {
    stage: String,
    partition: usize,
    cause: WatermarkCause,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum WatermarkCause {
    /// No broker has reported the task, so its watermark is unknown.
    NotReported,
    Stopped,
    /// The task has yet to read many records.
    Lag,
    /// The watermark comes from the pipeline that writes the topic.
    Upstream,
    /// No row has given it a watermark yet.
    NoRows,
    /// It has received nothing for a while.
    Idle,
    /// It receives rows, with earlier event times than the others.
    EarlierRows,
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
struct OpenWindow {
    start: i64,
    end: i64,
    /// The watermark that closes it: its end plus the grace period.
    closes_at: i64,
}

/// What the brokers' heartbeats report about the tasks of a pipeline.
pub(super) struct Activity(BTreeMap<StagePartition, SourceProgress>);

impl Activity {
    pub(super) fn of(server: &Server, pipeline: u64) -> Activity {
        Activity(server.peers.source_watermarks.progress(pipeline).into_iter().collect())
    }

    fn get(&self, task: OperatorId) -> Option<&SourceProgress> {
        self.0.get(&(task.stage.to_disk().into(), task.partition))
    }

    pub(super) fn idle_ms(&self, task: OperatorId) -> Option<u64> {
        u64::try_from(self.get(task)?.last_record_at.elapsed().as_millis()).ok()
    }
}

/// `None` for the values that stand for no watermark and for the end of the input.
pub(super) fn finite(watermark: i64) -> Option<i64> {
    (watermark != MIN_TIMESTAMP && watermark != i64::MAX).then_some(watermark)
}

/// A task that is not reported has `None`, which is lower than any watermark.
fn watermark_of(report: Option<&StageReport>) -> Option<i64> {
    report.map(|report| report.status.watermark)
}

pub(super) fn lowest_watermark(stages: &[StageProgress<'_>]) -> Option<i64> {
    let reports = stages.iter().filter(|stage| stage.is_timed).flat_map(|stage| &stage.reports);
    finite(reports.copied().map(watermark_of).min()??)
}

pub(super) fn describe(plan: &PhysicalPlan, stages: &[StageProgress<'_>], activity: &Activity) -> Option<EventTime> {
    let timed = stages.iter().filter(|stage| stage.is_timed);
    let tasks = timed.flat_map(|stage| stage.reports.iter().enumerate().map(move |(index, it)| (stage, index, *it)));
    let (stage, partition, lowest) = tasks.clone().min_by_key(|(_, _, report)| watermark_of(*report))?;
    let watermarks = tasks.filter_map(|(_, _, report)| watermark_of(report));
    let is_behind = lowest.is_none() || watermark_of(lowest) < watermarks.clone().max();
    let held_by =
        LowestPartition { stage: stage.layout.name.clone(), partition, cause: cause(stage, partition, activity) };
    let window = watermark_of(lowest).and_then(finite).zip(plan.only_window());
    Some(EventTime {
        highest_watermark: watermarks.filter_map(finite).max(),
        held_by: is_behind.then_some(held_by),
        next_window: window.and_then(|(watermark, (window, grace_ms))| next_window(window, grace_ms, watermark)),
    })
}

fn cause(stage: &StageProgress<'_>, partition: usize, activity: &Activity) -> WatermarkCause {
    if stage.stop_reasons[partition].is_some() {
        return WatermarkCause::Stopped;
    }
    let Some(report) = stage.reports[partition] else { return WatermarkCause::NotReported };
    if report.lag >= LAG_RECORDS_MIN || activity.get(report.id).is_some_and(|it| it.is_behind) {
        WatermarkCause::Lag
    } else if stage.source.is_some_and(|source| source.watermark_from_writer || source.upstream_watermark) {
        WatermarkCause::Upstream
    } else if report.status.watermark == MIN_TIMESTAMP {
        WatermarkCause::NoRows
    } else if activity.idle_ms(report.id).is_some_and(|ms| ms >= IDLE_MS_MIN) {
        WatermarkCause::Idle
    } else {
        WatermarkCause::EarlierRows
    }
}

fn next_window(window: &Window, grace_ms: i64, watermark: i64) -> Option<OpenWindow> {
    let floor =
        |time: i64, step: i64, offset: i64| time.checked_sub(time.checked_sub(offset)?.checked_rem_euclid(step)?);
    // Windows that end at or before this time have closed.
    let closed = watermark.checked_sub(grace_ms)?;
    let (start, end) = match *window {
        Window::Hopping { size_ms, advance_ms, offset_ms } => {
            let start = floor(closed.checked_sub(size_ms)?, advance_ms, offset_ms)?.checked_add(advance_ms)?;
            (start, start.checked_add(size_ms)?)
        }
        Window::Cumulate { size_ms, step_ms, offset_ms } => {
            (floor(closed, size_ms, offset_ms)?, floor(closed, step_ms, offset_ms)?.checked_add(step_ms)?)
        }
        Window::None | Window::Session { .. } | Window::Civil { .. } => return None,
    };
    Some(OpenWindow { start, end, closes_at: end.checked_add(grace_ms)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_window_is_the_first_that_the_watermark_has_not_closed() {
        let bounds = |window: &Window, watermark| next_window(window, 5, watermark).map(|it| (it.start, it.end));
        let hopping = Window::Hopping { size_ms: 30, advance_ms: 10, offset_ms: 1 };
        assert_eq!(next_window(&hopping, 5, 35), Some(OpenWindow { start: 1, end: 31, closes_at: 36 }));
        assert_eq!(bounds(&hopping, 36), Some((11, 41)));
        assert_eq!(bounds(&hopping, -4), Some((-29, 1)));
        assert_eq!(bounds(&hopping, i64::MAX - 1), None);
        let cumulate = Window::Cumulate { size_ms: 30, step_ms: 10, offset_ms: 0 };
        assert_eq!(bounds(&cumulate, 34), Some((0, 30)));
        assert_eq!(bounds(&cumulate, 35), Some((30, 40)));
    }
}
