//! The parameters of Top-N and deduplication.

use serde::{Deserialize, Serialize};

/// Keeps the first rows of each partition. With `has_rank_column`, the output has the rank from 1
/// as a further BIGINT column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rank {
    pub partition: Vec<usize>,
    /// May be empty, so that `ties` alone gives the order.
    pub order: Vec<SortKey>,
    pub ties: Ties,
    pub function: RankFunction,
    /// The highest rank that is kept.
    pub limit: u64,
    /// The optimizer clears this if the rank is not used, so that rows do not change when they move.
    pub has_rank_column: bool,
    pub mode: RankMode,
    /// See [`NodeKind::ttl_ms`](super::NodeKind::ttl_ms).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<i64>,
}

/// A column to sort by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    pub column: usize,
    pub is_descending: bool,
    pub nulls_first: bool,
}

/// Which of two rows with equal sort keys comes first. Rows of an append-only input are compared by
/// their arrival order, which is the same in every replay. Those of a changing input are compared
/// by their bytes instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ties {
    First,
    Last,
}

/// How rows are numbered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RankFunction {
    RowNumber,
    Rank,
    DenseRank,
}

/// When a rank emits its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RankMode {
    /// As changes, at the latest at the end of each log entry. The input may be changing.
    Changes,
    /// Once, when the watermark passes this column, which is the same for all rows of a partition:
    /// the last millisecond of their window. Input and output are append-only.
    AtWatermark { time: usize },
    /// At once, for the first rows to reach the operator. Input and output are append-only, and
    /// there are no sort keys.
    OnArrival,
}

impl SortKey {
    /// A column in ascending order, with null as the smallest value.
    pub fn ascending(column: usize) -> SortKey {
        SortKey { column, is_descending: false, nulls_first: true }
    }
}
