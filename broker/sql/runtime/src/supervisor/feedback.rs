//! Pauses the pipelines of a cycle of topics that does not converge. Whether one converges cannot be
//! decided from its statements, so this is a token bucket: each record that enters the cycle pays
//! for `leat.pipeline.feedback.ratio` records that are fed back. The bucket holds no more than the
//! records in the cycle can use, so years of input do not pay for one record that multiplies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_metadata::Image;
use leat_metadata::record::{PauseCause, ReasonCode};
use leat_pipeline::operator::OperatorId;
use leat_plan::Stage;
use leat_protocol::records::BatchHeader;
use leat_sql_catalog::cycles;

use crate::{Pipelines, Reports, StageReport, pause};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The other brokers keep the buckets too, so that a new metadata leader credits nothing again.
const FOLLOWER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A cycle starts as if this many records had entered it, so that a single one can iterate long.
const INITIAL_RECORDS: u64 = 10;

/// The most unread records that a new bucket counts as having entered. The cycle may have written them
/// itself, so without a limit each restart of a broker would multiply the allowance by the ratio.
const UNREAD_RECORDS_MAX: i128 = 100_000;

/// The most rows in one record of an internal topic.
const EXCHANGE_ROWS: i128 = 1024;

/// Marks the writer of records that existed when the task started. They may be a replay, so they are
/// not charged again.
const BACKLOG: u64 = 1 << 63;

/// The records that a task has read, by the pipeline that wrote them.
#[derive(Debug, Default)]
pub(crate) struct InputCounts {
    first_new_offset: i64,
    /// 0 stands for clients.
    pub(crate) by_writer: BTreeMap<u64, u64>,
}

impl InputCounts {
    pub(crate) fn new(first_new_offset: i64) -> InputCounts {
        InputCounts { first_new_offset, by_writer: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, batch: &[u8]) {
        let Ok(header) = BatchHeader::parse(batch) else { return };
        let writer = leat_metadata::pipeline_of_producer(header.producer_id).unwrap_or(0);
        let key = if header.base_offset < self.first_new_offset { writer | BACKLOG } else { writer };
        *self.by_writer.entry(key).or_default() += u64::try_from(header.records_count).unwrap_or(0);
    }
}

#[derive(Debug, Default)]
struct Bucket {
    /// The records that may still be fed back, apart from the initial allowance.
    tokens: i128,
    /// The capacity at the last check. One check can miss records that move between brokers.
    last_capacity: i128,
    /// The last counts of each task: entered, and fed back.
    tasks: BTreeMap<OperatorId, (u64, u64)>,
    /// The ratio that the records in the cycle had used up when it was paused.
    spent_ratio: u64,
    /// The unread records that count as having entered.
    credited_records: i128,
}

impl Bucket {
    /// The bucket with which a cycle resumes, from the reasons for which its pipelines are paused.
    /// A pause for any other reason than feedback keeps the tokens.
    fn after_pause(mut self, causes: impl Iterator<Item = PauseCause>) -> Bucket {
        let ratios = causes.filter(|it| it.code() == ReasonCode::Feedback).map(|it| it.feedback_ratio);
        if let Some(spent_ratio) = ratios.max() {
            return Bucket { spent_ratio, ..Bucket::default() };
        }
        for counts in self.tasks.values_mut() {
            *counts = (0, 0);
        }
        self
    }

    /// Returns whether the cycle may continue.
    fn admit(&mut self, cycle: &BTreeSet<u64>, reports: &[StageReport], ratio: u64) -> bool {
        let (worth, mut capacity) = (|records: u64| i128::from(records.saturating_mul(ratio)), 0);
        for StageReport { id, status, lag, .. } in reports {
            let is_source = id.stage != Stage::Merge;
            let counts = status.records_by_writer.iter().filter(|_| is_source);
            let entered: u64 = counts.clone().filter(|it| !cycle.contains(&(*it.0 & !BACKLOG))).map(|it| it.1).sum();
            let fed_back: u64 = counts.filter(|it| cycle.contains(it.0)).map(|it| it.1).sum();
            let undelivered = status.next_offset - status.delivered_offset.clamp(0, status.next_offset.max(0));
            let in_flight = worth((lag + undelivered).unsigned_abs());
            // An internal record has many rows, and state can emit at most a record for each byte.
            let potential =
                if is_source { in_flight } else { in_flight * EXCHANGE_ROWS + i128::from(status.state_bytes) };
            let (old_entered, old_fed_back) = match self.tasks.insert(*id, (entered, fed_back)) {
                Some(old) if old.0 <= entered && old.1 <= fed_back => old,
                // The task has restarted.
                Some(_) => (0, 0),
                None => {
                    let records = (potential / i128::from(ratio)).min(UNREAD_RECORDS_MAX - self.credited_records);
                    self.credited_records += records;
                    self.tokens += records * i128::from(ratio.saturating_sub(self.spent_ratio));
                    (0, fed_back)
                }
            };
            self.tokens += worth(entered - old_entered) - i128::from(fed_back - old_fed_back);
            capacity += potential + worth(entered - old_entered + (fed_back - old_fed_back));
        }
        if reports.len() == self.tasks.len() {
            self.tokens = self.tokens.min(capacity.max(std::mem::replace(&mut self.last_capacity, capacity)));
            // A cycle that has converged gets its initial allowance back.
            self.tokens = if capacity == 0 { self.tokens.max(0) } else { self.tokens };
        }
        self.tokens + worth(INITIAL_RECORDS) >= 0
    }
}

pub(super) async fn watch(pipelines: &Pipelines) {
    let server = &pipelines.server;
    let (mut metadata_changes, mut previous) = (server.applied(), std::sync::Arc::new(Image::default()));
    let mut buckets: BTreeMap<BTreeSet<u64>, Bucket> = BTreeMap::new();
    loop {
        metadata_changes.mark_unchanged();
        let image = server.image();
        let runs = |cycle: &BTreeSet<u64>| image.statements().any(|it| cycle.contains(&it.number) && !it.paused);
        if !image.has_same_statements(&previous) {
            let mut old = std::mem::take(&mut buckets);
            for cycle in cycles(&image) {
                let bucket = match old.remove(&cycle) {
                    Some(bucket) if runs(&cycle) => bucket,
                    bucket => {
                        let statements = image.statements().filter(|it| cycle.contains(&it.number));
                        bucket.unwrap_or_default().after_pause(statements.filter_map(|it| pause::cause_of(it)))
                    }
                };
                buckets.insert(cycle, bucket);
            }
        }
        let mut is_any_running = false;
        for (cycle, bucket) in &mut buckets {
            if runs(cycle) {
                is_any_running = true;
                check(pipelines, cycle, bucket).await;
            }
        }
        previous = image;
        if is_any_running {
            let interval = if server.metadata.is_local_leader() { CHECK_INTERVAL } else { FOLLOWER_CHECK_INTERVAL };
            tokio::time::sleep(interval).await;
        } else if metadata_changes.changed().await.is_err() {
            return;
        }
    }
}

async fn check(pipelines: &Pipelines, cycle: &BTreeSet<u64>, bucket: &mut Bucket) {
    let (ratio, mut reports) = (pipelines.server.config().leat_pipeline_feedback_ratio, Vec::new());
    for &pipeline in cycle {
        reports.extend(Reports::collect(pipelines, Some(pipeline)).await.stages);
    }
    if !bucket.admit(cycle, &reports, ratio) {
        *bucket = Bucket { spent_ratio: ratio, ..Bucket::default() };
        if !pipelines.server.metadata.is_local_leader() {
            return;
        }
        let reason = format!(
            "its cycle of topics fed back more than {ratio} records for each that entered it: break the cycle, or \
             raise leat.pipeline.feedback.ratio and RESUME"
        );
        for &pipeline in cycle {
            pause(pipelines, pipeline, PauseCause { feedback_ratio: ratio, ..ReasonCode::Feedback.into() }, &reason)
                .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StageStatus;

    /// Checks pipeline 1, which reads its own output, with a ratio of 100.
    fn admit(bucket: &mut Bucket, counts: &[(u64, u64)], lag: i64) -> bool {
        let status = StageStatus { records_by_writer: counts.iter().copied().collect(), ..StageStatus::default() };
        let id = OperatorId { pipeline: 1, stage: Stage::Source, partition: 0 };
        bucket.admit(
            &BTreeSet::from([1]),
            &[StageReport { id, status, lag, awaits_transaction: false, awaited_producer: None }],
            100,
        )
    }

    #[test]
    fn earlier_input_does_not_pay_for_a_record_that_multiplies() {
        let mut bucket = Bucket::default();
        for entered in 1_000_000..1_000_004 {
            assert!(admit(&mut bucket, &[(0, entered)], 1));
        }
        assert!(!admit(&mut bucket, &[(0, 1_000_004), (1, 2_000)], 2_000));
    }

    #[test]
    fn a_restart_neither_charges_nor_credits_fed_back_records() {
        let mut bucket = Bucket::default();
        assert!(admit(&mut bucket, &[(0, 1)], 1));
        assert!(admit(&mut bucket, &[(1 | BACKLOG, 50_000)], 50_000));
        assert!(!admit(&mut bucket, &[(1 | BACKLOG, 50_000), (1, 2_000)], 50_000));
    }

    #[test]
    fn a_resumed_backlog_is_credited_only_with_a_raised_ratio() {
        for (old_ratio, continues) in [(100, false), (50, true)] {
            let cause = PauseCause { feedback_ratio: old_ratio, ..ReasonCode::Feedback.into() };
            let mut bucket = Bucket::default().after_pause(std::iter::once(cause));
            assert!(admit(&mut bucket, &[], 50_000));
            assert_eq!(admit(&mut bucket, &[(1, 50_000)], 50_000), continues);
        }
    }

    #[test]
    fn a_manual_pause_credits_only_the_records_that_enter_meanwhile() {
        for (entered, continues) in [(0, false), (100, true)] {
            let mut bucket = Bucket::default();
            assert!(admit(&mut bucket, &[(0, 100)], 0));
            assert!(admit(&mut bucket, &[(0, 100), (1, 9_000)], 9_000));
            bucket = bucket.after_pause(std::iter::empty());
            assert_eq!(admit(&mut bucket, &[(BACKLOG, entered), (1, 9_000)], 18_000), continues);
        }
    }

    #[test]
    fn the_counts_of_a_paused_stage_are_not_credited_again() {
        let report = |pipeline: u64, status: StageStatus| StageReport {
            awaits_transaction: false,
            awaited_producer: None,
            id: OperatorId { pipeline, stage: Stage::Source, partition: 0 },
            status,
            lag: 0,
        };
        let read = |writer: u64, records: u64| StageStatus {
            records_by_writer: BTreeMap::from([(writer, records)]),
            ..StageStatus::default()
        };
        for (fed_back, continues) in [(11_000, true), (11_001, false)] {
            let (cycle, mut bucket) = (BTreeSet::from([1, 2]), Bucket::default());
            assert!(bucket.admit(&cycle, &[report(1, read(0, 100)), report(2, read(1, 0))], 100));
            bucket = bucket.after_pause(std::iter::empty());
            // Only pipeline 2 resumes.
            let reports = [report(1, read(0, 100).into_paused()), report(2, read(1, fed_back))];
            assert_eq!(bucket.admit(&cycle, &reports, 100), continues);
        }
    }

    #[test]
    fn restarts_of_the_broker_do_not_multiply_the_allowance() {
        let mut bucket = Bucket::default();
        assert!(admit(&mut bucket, &[], 10_000_000));
        assert!(!admit(&mut bucket, &[(1, 10_002_000)], 20_000_000));
    }

    #[test]
    fn a_backlog_can_converge_after_a_restart_of_the_broker() {
        let mut bucket = Bucket::default();
        assert!((1..100).all(|round| admit(&mut bucket, &[(1, round * 50_000)], 50_000)));
    }
}
