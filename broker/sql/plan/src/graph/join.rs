//! The parameters of joins. Input 0 is the left side, input 1 the right side.

use leat_values::expr::Expr;
use serde::{Deserialize, Serialize};

/// A join. The output has the left columns, then the right ones; a semi or anti join has only the
/// left ones. A joined row has the arrival of its left row and the later of the two times, except
/// in lookup and temporal joins, where it has the time of the left row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Join {
    pub kind: JoinKind,
    /// The key columns of each side, of equal types. Without any, the stage is a singleton.
    pub keys: [Vec<usize>; 2],
    /// For each key column, whether null matches null (`IS NOT DISTINCT FROM`).
    pub nulls_match: Vec<bool>,
    /// A further condition over the left columns followed by the right ones. A failure counts as
    /// false, unless the graph is strict.
    pub condition: Option<Expr>,
    pub mode: JoinMode,
    /// The name of the right side, for the `leat.reason` header of rows whose `WAIT` times out.
    pub right_name: String,
}

impl Join {
    /// Whether equal rows of a side share an entry, which a retraction can find. The right side of a
    /// semi or anti join is a set, and usually has only the key's columns.
    pub fn merges_equal_rows(&self, side: usize, is_changing: bool) -> bool {
        matches!(self.mode, JoinMode::Regular(_) | JoinMode::Lookup(Lookup { deleted: None, .. }))
            && (is_changing || (side == 1 && !self.kind.has_right_columns()))
    }
}

/// Which rows a join emits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// Each left row that has a match, once (`IN`, `EXISTS`).
    Semi,
    /// Each left row that has no match (`NOT EXISTS`).
    Anti,
}

impl JoinKind {
    /// Whether rows of a side that have no match are emitted.
    #[inline]
    pub fn emits_unmatched(self, side: usize) -> bool {
        matches!((self, side), (JoinKind::Full, _) | (JoinKind::Left | JoinKind::Anti, 0) | (JoinKind::Right, 1))
    }

    /// Whether the output has the right side's columns.
    #[inline]
    pub fn has_right_columns(self) -> bool {
        !matches!(self, JoinKind::Semi | JoinKind::Anti)
    }
}

/// How long rows are kept, and when results are emitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinMode {
    /// Either input may be changing, and the output always equals the join of the inputs so far.
    Regular(Expiry),
    Interval(Interval),
    Lookup(Lookup),
    Temporal(Temporal),
}

/// For each side of a regular join, how far the watermark must pass the time of a row's change
/// before the row is forgotten; `None` keeps it. Forgetting a row retracts no result, and a later
/// retraction of that row is ignored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry(pub [Option<i64>; 2]);

/// Joins two append-only inputs where `lower_ms <= right time - left time <= upper_ms`. A match is
/// emitted at once. A row is freed, and emitted if it needs to be for lack of a match, once no row
/// that is not late can match it. A window join has the windows' last milliseconds as times, and 0
/// for both bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    /// The event-time column of each side.
    pub times: [usize; 2],
    pub lower_ms: i64,
    pub upper_ms: i64,
    /// A row is late if its input's watermark is more than this past its time.
    pub grace_ms: i64,
    /// A row without a match is emitted on arrival instead, even if a match follows, as in ksqlDB
    /// without `GRACE PERIOD`.
    pub emits_unmatched_eagerly: bool,
    /// `WITHIN`. As in Kafka Streams, the grace period of a row starts at the time of its last
    /// possible match, and a late row is still emitted if its side needs no match. The output's
    /// watermark is held back only for rows that wait to be emitted without a match.
    pub is_within: bool,
    /// As in Flink, a row behind the watermark is joined with the rows that are still stored, or else
    /// emitted without a match. It counts as late only if it has no result.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joins_late_rows: bool,
    /// Like `grace_ms`, but it does not hold the output's watermark back, so it suits only a join that emits no row
    /// for lack of a match. From feature level 6.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub allowed_lateness_ms: i64,
}

fn is_zero(ms: &i64) -> bool {
    *ms == 0
}

impl Interval {
    /// How much earlier and how much later than a row of a side its match can be, as offsets.
    #[inline]
    pub fn reach_ms(&self, side: usize) -> (i64, i64) {
        match side {
            0 => (self.lower_ms, self.upper_ms),
            _ => (self.upper_ms.saturating_neg(), self.lower_ms.saturating_neg()),
        }
    }

    /// A row of a side is late if the watermark is more than this past its time.
    #[inline]
    pub fn lateness_ms(&self, side: usize) -> i64 {
        let window_ms = if self.is_within { self.reach_ms(side).1.max(0) } else { 0 };
        self.grace_ms.saturating_add(self.allowed_lateness_ms).saturating_add(window_ms)
    }

    /// Whether a late row of a side is emitted without a match. The time column of such a side must
    /// have no other use, because it becomes null in a late row.
    pub fn emits_late(&self, kind: JoinKind, side: usize) -> bool {
        self.is_within && kind.emits_unmatched(side)
    }
}

/// Joins each row of an append-only left input with the right rows at the moment of its arrival,
/// but not before the right input is loaded. The kind is inner, left, semi or anti.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    /// If set, the right input consists of append-only upserts by the join key, and this BOOLEAN
    /// column is true for a deletion. Otherwise it is any input, with any number of rows per key.
    pub deleted: Option<usize>,
    pub wait: Option<Wait>,
}

/// `WAIT`: a left row without a match waits for one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// The left event-time column.
    pub time: usize,
    /// How far the left watermark must pass the row's time before it times out.
    pub timeout_ms: i64,
    /// The left columns with the original key and value. An inner join writes them to the
    /// late-records topic when a row times out; without them it writes the row as JSON.
    pub record: Option<[usize; 2]>,
}

/// Joins each row of an append-only left input with the right row that was the latest version of
/// the join key at the left row's time. The kind is inner or left. No row is late.
///
/// A row is joined once the right input is loaded and the left watermark has passed its time; with
/// `waits_for_table`, the right watermark too. Each added right row is a version, and retractions
/// are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Temporal {
    /// The event-time column of each side.
    pub times: [usize; 2],
    /// For each side, the `TIMESTAMP(6)` whose millisecond its event time is. With either, versions
    /// are told apart by microseconds.
    #[serde(default, skip_serializing_if = "has_no_columns")]
    pub micros_times: [Option<usize>; 2],
    /// A right BOOLEAN column that is true for a version that deletes its key.
    pub deleted: Option<usize>,
    /// The table declares a watermark.
    pub waits_for_table: bool,
    /// Delays the join of every row by its timeout.
    pub wait: Option<Wait>,
    /// How far behind the watermark superseded versions are kept.
    pub retention_ms: i64,
}

fn has_no_columns(columns: &[Option<usize>; 2]) -> bool {
    *columns == [None; 2]
}

impl Temporal {
    /// The unit of the times of versions.
    #[inline]
    pub fn units_per_ms(&self) -> i64 {
        if has_no_columns(&self.micros_times) { 1 } else { leat_values::expr::time::MICROS_PER_MS }
    }
}
