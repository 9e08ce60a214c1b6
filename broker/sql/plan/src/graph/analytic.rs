//! The parameters of window functions that do not follow a watermark.

use serde::{Deserialize, Serialize};

use super::SortKey;
use crate::AggregateCall;

/// Computes window functions over whole partitions, once its append-only input has ended. The output
/// has the input's columns, then the result of each call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Analytic {
    pub partition: Vec<usize>,
    /// Rows that are equal in these keys are *peers*. They keep the order of their records.
    pub order: Vec<SortKey>,
    pub calls: Vec<WindowCall>,
    /// Set in a continuous statement. The input may then change, and the results follow each change.
    /// Peers of a changing input are ordered by their bytes.
    pub reach: Option<Reach>,
}

/// How many rows before and after its own any call reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    pub preceding: u64,
    pub following: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WindowCall {
    pub function: WindowFunction,
    pub arguments: Vec<usize>,
    /// The function sees the first argument only of rows in which this column is true.
    pub filter: Option<usize>,
    /// Only for `NthValue` and aggregates.
    pub frame: Option<WindowFrame>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    /// Of the number of buckets.
    Ntile,
    /// Like `Lead`, of a value, an offset and a default.
    Lag,
    Lead,
    /// Of a value and a position from 1.
    NthValue,
    /// Its argument and filter are those of the [`WindowCall`].
    Aggregate(Box<AggregateCall>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowFrame {
    pub start: WindowBound,
    pub end: WindowBound,
    pub exclusion: Exclusion,
}

/// An inclusive bound of a frame. Negative offsets precede the current row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WindowBound {
    Unbounded,
    Rows(i64),
    /// In groups of peers.
    Groups(i64),
    /// Where `key` reaches the current row's value of the column `limit`, which has the same type.
    Range {
        key: SortKey,
        limit: usize,
    },
}

/// `EXCLUDE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exclusion {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

impl Analytic {
    /// Visits each reference to a column of the input.
    pub fn for_each_column(&mut self, mut visit: impl FnMut(&mut usize)) {
        self.partition.iter_mut().chain(self.order.iter_mut().map(|key| &mut key.column)).for_each(&mut visit);
        for call in &mut self.calls {
            call.arguments.iter_mut().chain(&mut call.filter).for_each(&mut visit);
            for bound in call.frame.iter_mut().flat_map(|frame| [&mut frame.start, &mut frame.end]) {
                if let WindowBound::Range { key, limit } = bound {
                    visit(&mut key.column);
                    visit(limit);
                }
            }
        }
    }
}
