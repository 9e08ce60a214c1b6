//! The parameters of `GROUP BY` and `OVER`.

use leat_values::expr::Expr;
use serde::{Deserialize, Serialize};

use crate::{AggregateCall, Emit, Frame, FrameBound, Lag, Window};

/// `GROUP BY`, and `DISTINCT` if there are no calls.
///
/// The output is the *group row*: the keys, the window's start and end (null without a window), the
/// result of each call, and a BOOLEAN that is true for the final result of a window. A session ends
/// one gap after its last row. A row's time is the last millisecond of its window, or else the
/// latest time of the group's rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    /// Null is a key like any other. In the final phase these are the first columns.
    pub keys: Vec<usize>,
    /// Their arguments and filters are expressions over the input of the partial phase.
    pub calls: Vec<AggregateCall>,
    /// Only for an append-only input.
    pub window: Option<AggregateWindow>,
    /// A condition over the group row; a failure counts as false, unless the graph is strict. The
    /// operator remembers whether it has emitted a group, so that `CREATE OR REPLACE` can change
    /// the condition.
    pub having: Option<Expr>,
    /// The rows that are aggregated can be retracted. All calls then have `retracts` set.
    pub has_changing_input: bool,
    /// A group that has lost all its rows keeps a result, as in ksqlDB.
    pub keeps_empty_groups: bool,
    /// Without keys and a window: if the input ends without rows, there is one result, as in SQL.
    /// Together with `keeps_empty_groups`, there always is one; see [`Aggregate::emits_when_loaded`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub emits_empty_result: bool,
    /// In a batch query: each group is emitted once, when the input has ended.
    #[serde(skip)]
    pub is_batch: bool,
    pub phase: Phase,
    /// See [`NodeKind::ttl_ms`](super::NodeKind::ttl_ms).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<i64>,
}

impl Aggregate {
    /// Whether the result for no rows is emitted once the sources' initial contents have passed.
    /// Earlier, it would be a result that the sources never had.
    pub fn emits_when_loaded(&self) -> bool {
        self.emits_empty_result && self.keeps_empty_groups && !self.is_batch
    }
}

/// The part of an aggregation that a node computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Both phases. The optimizer splits such a node.
    Complete,
    /// Sends late rows to the side output, and pre-aggregates the others in bounded memory until
    /// the next flush or progress. The output is append-only: the keys, then one BYTES column. A
    /// row's weight is the number of added rows that it stands for, and at least 1.
    Partial,
    /// Merges partial aggregates.
    Final,
}

/// The windows of an aggregation. Rows that already have their windows as keys use tumbling windows
/// of 1 ms over the last millisecond of each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AggregateWindow {
    pub window: Window,
    /// The event-time column of the partial phase's input.
    pub time: usize,
    /// These fields mean the same as in [`crate::Aggregate`].
    pub grace_ms: i64,
    pub is_grace_explicit: bool,
    pub emit: Emit,
    pub retention_ms: Option<i64>,
    pub kafka_streams_windows: bool,
}

/// `OVER` on an append-only input. A row waits until the watermark is more than `grace_ms` past its
/// time, and rows are emitted in the order of time, partition and offset. The output has the
/// input's columns, then the results of each frame's calls, then those of the `LAG` calls.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Over {
    pub keys: Vec<usize>,
    pub time: usize,
    /// The `TIMESTAMP(6)` whose millisecond `time` is. It orders the rows and bounds `RANGE` frames.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub micros_time: Option<usize>,
    pub grace_ms: i64,
    /// Their arguments and filters are expressions over the input.
    pub frames: Vec<Frame>,
    pub lags: Vec<Lag>,
    /// `SESSION` with this gap, in place of any calls: a row waits until its session has ended, and
    /// gets the session's start and end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_gap_ms: Option<i64>,
    /// See [`NodeKind::ttl_ms`](super::NodeKind::ttl_ms).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<i64>,
}

impl Over {
    /// Whether a row can need earlier ones of any age.
    pub fn has_unbounded_history(&self) -> bool {
        let is_bounded = |frame: &Frame| matches!(frame.bound, FrameBound::Range(Some(_)) | FrameBound::Rows(Some(0)));
        !self.lags.is_empty() || !self.frames.iter().all(is_bounded)
    }

    /// The unit of the times in the operator's state.
    #[inline]
    pub fn units_per_ms(&self) -> i64 {
        if self.micros_time.is_some() { leat_values::expr::time::MICROS_PER_MS } else { 1 }
    }
}
