//! The watermarks of pipeline stages, as reported by their partitions' leaders. The watermark of an
//! idle partition advances with those of the others, and that of a chained pipeline with the
//! watermark of the results that it reads.
//!
//! The reports are only hints: a partition's watermark advances only through an entry in its own
//! log.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::wire::{Watermark, Watermarks as WireWatermarks};

/// A report expires after this time.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// The progress of a stage on one partition.
#[derive(Debug, Clone, Copy)]
pub struct SourceProgress {
    pub watermark: i64,
    /// When its last record arrived.
    pub last_record_at: Instant,
    /// Whether the stage lags far behind the end of its log.
    pub is_behind: bool,
    /// All of the stage's results with earlier times are acknowledged. Results are a function of
    /// the log, so this stays true however old the report is, and whoever leads the partition.
    pub output_watermark: Option<i64>,
    /// The leader has applied the entries before this index; from feature level 5.
    pub next_index: Option<u64>,
}

/// A stage's number in log entries, and a partition index.
pub type StagePartition = (u32, i32);

/// This node's reports, and those of other nodes, by pipeline number, stage and partition.
#[derive(Debug, Default)]
pub struct SourceWatermarks {
    local: Mutex<BTreeMap<(u64, StagePartition), SourceProgress>>,
    remote: Mutex<BTreeMap<(u64, StagePartition), (SourceProgress, Instant)>>,
}

fn keys_of(pipeline: u64) -> RangeInclusive<(u64, StagePartition)> {
    (pipeline, (0, i32::MIN))..=(pipeline, (u32::MAX, i32::MAX))
}

impl SourceWatermarks {
    /// Reports the progress of a locally led partition; `None` once this node no longer leads it.
    pub fn report(&self, pipeline: u64, stage: StagePartition, progress: Option<SourceProgress>) {
        let mut local = self.local.lock();
        match progress {
            Some(progress) => local.insert((pipeline, stage), progress),
            None => local.remove(&(pipeline, stage)),
        };
    }

    /// The progress of a pipeline's partitions that other nodes lead.
    pub fn remote_progress(&self, pipeline: u64) -> Vec<(StagePartition, SourceProgress)> {
        let remote = self.remote.lock();
        let current = remote.range(keys_of(pipeline)).filter(|(_, (_, at))| at.elapsed() < REPORT_TTL);
        current.map(|((_, stage), (progress, _))| (*stage, *progress)).collect()
    }

    /// The index before which a leader on another node has applied the entries of a stage.
    pub fn remote_next_index(&self, pipeline: u64, stage: StagePartition) -> Option<u64> {
        self.remote.lock().get(&(pipeline, stage))?.0.next_index
    }

    /// The progress of a pipeline's partitions on all nodes. After a change of leader, a partition
    /// can occur twice.
    pub fn progress(&self, pipeline: u64) -> Vec<(StagePartition, SourceProgress)> {
        let mut all = self.remote_progress(pipeline);
        all.extend(self.local.lock().range(keys_of(pipeline)).map(|((_, stage), progress)| (*stage, *progress)));
        all
    }

    /// All of this node's reports; `None` if there are none.
    pub(super) fn to_wire(&self) -> Option<WireWatermarks> {
        let local = self.local.lock();
        let progress =
            |(&(pipeline, (stage, partition)), progress): (&(u64, StagePartition), &SourceProgress)| Watermark {
                pipeline,
                stage,
                partition,
                watermark: progress.watermark,
                idle_ms: u64::try_from(progress.last_record_at.elapsed().as_millis()).unwrap_or(u64::MAX),
                is_behind: progress.is_behind,
                output_watermark: progress.output_watermark,
                next_index: progress.next_index,
            };
        (!local.is_empty()).then(|| WireWatermarks { watermarks: local.iter().map(progress).collect() })
    }

    pub(super) fn update(&self, received: &WireWatermarks) {
        let now = Instant::now();
        let mut remote = self.remote.lock();
        remote.retain(|_, (_, at)| now.saturating_duration_since(*at) < REPORT_TTL);
        for &Watermark { pipeline, stage, partition, watermark, idle_ms, is_behind, output_watermark, next_index } in
            &received.watermarks
        {
            let last_record_at = now.checked_sub(Duration::from_millis(idle_ms)).unwrap_or(now);
            let progress = SourceProgress { watermark, last_record_at, is_behind, output_watermark, next_index };
            remote.insert((pipeline, (stage, partition)), (progress, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_reach_the_other_node() {
        let (sender, receiver) = (SourceWatermarks::default(), SourceWatermarks::default());
        assert!(sender.to_wire().is_none());
        let progress = |watermark| SourceProgress {
            watermark,
            last_record_at: Instant::now(),
            is_behind: watermark == 7,
            output_watermark: Some(watermark - 1),
            next_index: None,
        };
        sender.report(1, (3, 0), Some(progress(7)));
        sender.report(2, (0, 0), Some(progress(8)));
        receiver.update(&sender.to_wire().expect("two marks"));
        let remote = receiver.remote_progress(1).into_iter();
        let remote = remote.map(|(stage, it)| (stage, it.watermark, it.is_behind, it.output_watermark));
        assert_eq!(remote.collect::<Vec<_>>(), [((3, 0), 7, true, Some(6))]);
        sender.report(1, (3, 0), None);
        assert_eq!(sender.to_wire().expect("one mark").watermarks.len(), 1);
    }
}
