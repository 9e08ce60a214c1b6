//! The progress of every stage on this node, for reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_formats::Warning;
use leat_metadata::record::ReasonCode;
use leat_operators::stage::{MergeCounts, SourceCounts};
use leat_pipeline::operator::{OperatorId, Senders};
use leat_plan::Stage;
use leat_plan::graph::{NodeCounts, NodeId};
use leat_rows::MIN_TIMESTAMP;
use parking_lot::Mutex;

use crate::reports::Reports;

/// The progress of a stage.
#[derive(Debug, Clone)]
pub struct StageStatus {
    pub watermark: i64,
    /// The offset after the last input record that was applied.
    pub next_offset: i64,
    /// The input offset before which the destination partitions have acknowledged all results.
    pub delivered_offset: i64,
    /// A watermark of the stage whose results the destination partitions have all acknowledged.
    pub delivered_watermark: i64,
    /// When this leader last saw a record arrive.
    pub last_data_at: Instant,
    /// Row counts by outcome since the pipeline started: `counts` for a source or table stage,
    /// `merge_counts` for a merge stage.
    pub counts: SourceCounts,
    pub merge_counts: MergeCounts,
    pub open_windows: usize,
    /// The counts and the watermark are unknown, because a paused stage has not loaded them.
    pub lacks_counts: bool,
    /// The task has followed a pause, and writes nothing.
    pub is_paused: bool,
    /// The counts of a graph's nodes in this stage.
    pub node_counts: Vec<(NodeId, NodeCounts)>,
    pub warnings: Vec<Warning>,
    /// If the stage forwards a watermark: all its results with earlier times are acknowledged.
    pub output_watermark: Option<i64>,
    /// The size of the state, and how much of it is on disk.
    pub state_bytes: u64,
    pub spilled_bytes: u64,
    /// Whether the stage is far behind the end of its log.
    pub(crate) is_behind: bool,
    /// Known only on the node that runs the stage.
    pub(crate) senders: Vec<Senders>,
    /// The generation (plan version) that the stage runs, if it has started.
    pub generation: Option<u32>,
    /// Why the stage has stopped, if it has.
    pub stop_reason: Option<String>,
    pub stop_code: ReasonCode,
    /// Whether some results are not acknowledged yet.
    pub(crate) is_delivering: bool,
    /// How many of the task's steps have used all their time within one entry.
    pub(crate) long_steps: u64,
    /// The value of `NOW()` in the stage's temporal filters; `None` without one.
    pub(crate) clock_ms: Option<i64>,
    /// See [`InputCounts`](crate::supervisor::InputCounts).
    pub(crate) records_by_writer: BTreeMap<u64, u64>,
}

/// What a sample has shown about a pipeline that `UPGRADE` would change.
#[derive(Debug, Clone)]
pub struct UpgradeCheck {
    /// The generation of the pipeline, and the records that it had read.
    pub basis: (usize, u64),
    /// Until then it is used even if there are more records.
    pub expires_at: Instant,
    pub faults: Vec<String>,
}

/// The status of all stages.
#[derive(Debug, Default)]
pub(crate) struct StatusBoard {
    statuses: Mutex<BTreeMap<OperatorId, StageStatus>>,
    /// The state of standby stages, whose partitions are led by other nodes.
    standby_bytes: Mutex<BTreeMap<OperatorId, u64>>,
    /// Why pipelines make no progress, as far as this node can see.
    pub(crate) stalls: Mutex<BTreeMap<u64, String>>,
    /// When each stage last waited for its owner's quota, with a reason if that wait is a stall.
    pub(crate) throttles: Mutex<BTreeMap<OperatorId, (Instant, Option<String>)>>,
    /// The cluster's reports of some pipelines, and when they were requested.
    pub(crate) cached_reports: Mutex<BTreeMap<u64, (Instant, Arc<Reports>)>>,
    /// Why the writes of a stage wait, and until when that report is valid.
    blocked: Mutex<BTreeMap<OperatorId, (String, Instant)>>,
}

impl Default for StageStatus {
    fn default() -> StageStatus {
        StageStatus {
            watermark: MIN_TIMESTAMP,
            next_offset: 0,
            delivered_offset: i64::MIN,
            delivered_watermark: MIN_TIMESTAMP,
            last_data_at: Instant::now(),
            counts: SourceCounts::default(),
            merge_counts: MergeCounts::default(),
            open_windows: 0,
            lacks_counts: false,
            is_paused: false,
            node_counts: Vec::new(),
            warnings: Vec::new(),
            output_watermark: None,
            state_bytes: 0,
            spilled_bytes: 0,
            is_behind: false,
            senders: Vec::new(),
            generation: None,
            stop_reason: None,
            stop_code: ReasonCode::Unspecified,
            is_delivering: false,
            long_steps: 0,
            clock_ms: None,
            records_by_writer: BTreeMap::new(),
        }
    }
}

impl StageStatus {
    /// What the stage still reports while it is paused.
    pub(crate) fn into_paused(mut self) -> StageStatus {
        // A cycle would be credited with these again when another of its pipelines resumes.
        self.records_by_writer.clear();
        StageStatus {
            is_paused: true,
            state_bytes: 0,
            spilled_bytes: 0,
            is_behind: false,
            stop_code: ReasonCode::Unspecified,
            ..self
        }
    }
}

impl StatusBoard {
    pub(crate) fn set(&self, id: OperatorId, status: StageStatus) {
        self.statuses.lock().insert(id, status);
    }

    /// Records that a stage has stopped, and why.
    pub(crate) fn stop(&self, id: OperatorId, reason: String) {
        self.stop_with_code(id, ReasonCode::Unspecified, reason);
    }

    pub(crate) fn stop_with_code(&self, id: OperatorId, code: ReasonCode, reason: String) {
        let mut statuses = self.statuses.lock();
        let status = statuses.entry(id).or_default();
        (status.stop_code, status.stop_reason) = (code, Some(reason));
    }

    /// Shows a stage as stopped for a while, whatever it reports itself. Returns whether that is new.
    pub(crate) fn block(&self, id: OperatorId, reason: String, duration: Duration) -> bool {
        let now = Instant::now();
        self.blocked.lock().insert(id, (reason, now + duration)).is_none_or(|(_, until)| until < now)
    }

    pub(crate) fn remove(&self, id: OperatorId) {
        self.blocked.lock().remove(&id);
        self.throttles.lock().remove(&id);
        self.statuses.lock().remove(&id);
        self.standby_bytes.lock().remove(&id);
    }

    /// Records the state size of a standby stage.
    pub(crate) fn set_standby_bytes(&self, id: OperatorId, bytes: u64) {
        self.standby_bytes.lock().insert(id, bytes);
    }

    /// The state of a pipeline's other stages on this node: that of leaders, and that of standbys.
    pub(crate) fn other_stages_bytes(&self, stage: OperatorId) -> (u64, u64) {
        let (statuses, standbys) = (self.statuses.lock(), self.standby_bytes.lock());
        let leaders = stages_of(&statuses, stage.pipeline).filter(|(id, _)| **id != stage);
        let standbys = stages_of(&standbys, stage.pipeline).filter(|(id, _)| **id != stage);
        (leaders.map(|(_, status)| status.state_bytes).sum(), standbys.map(|(_, bytes)| bytes).sum())
    }

    /// The stages of a pipeline that are on this node.
    pub(crate) fn stages_of(&self, pipeline: u64) -> Vec<(OperatorId, StageStatus)> {
        let statuses = self.statuses.lock();
        let mut stages: Vec<_> = stages_of(&statuses, pipeline).map(|(id, status)| (*id, status.clone())).collect();
        for (id, status) in &mut stages {
            if let Some((reason, _)) = self.blocked.lock().get(id).filter(|(_, until)| *until > Instant::now()) {
                status.stop_reason.get_or_insert_with(|| reason.clone());
            }
        }
        stages
    }

    /// Whether a stage of a pipeline has stopped on this node.
    pub(crate) fn has_stopped(&self, pipeline: u64) -> bool {
        stages_of(&self.statuses.lock(), pipeline).any(|(_, status)| status.stop_reason.is_some())
    }

    /// Whether an input of a pipeline is far behind the end of its log.
    pub(crate) fn is_behind(&self, pipeline: u64) -> bool {
        let statuses = self.statuses.lock();
        stages_of(&statuses, pipeline).any(|(id, status)| id.stage != Stage::Merge && status.is_behind)
    }
}

fn stages_of<T>(statuses: &BTreeMap<OperatorId, T>, pipeline: u64) -> impl Iterator<Item = (&OperatorId, &T)> {
    let first = OperatorId { pipeline, stage: Stage::Source, partition: i32::MIN };
    statuses.range(first..).take_while(move |(id, _)| id.pipeline == pipeline)
}
