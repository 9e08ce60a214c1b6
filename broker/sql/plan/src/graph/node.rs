//! The nodes of a plan, and the parameters of the simple operators.

use leat_values::expr::Expr;
use leat_values::value::Type;
use serde::{Deserialize, Serialize};

use super::{Aggregate, Analytic, Changelog, Join, NodeId, Over, Rank, Sink, SortKey, StageId, TemporalFilter, Values};
use crate::{Source, Window};

/// An operator with its inputs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub kind: NodeKind,
    pub inputs: Vec<NodeId>,
    /// The name and type of each output column. Names serve only `EXPLAIN` and the side outputs.
    pub columns: Vec<(String, Type)>,
    /// 0 in a logical plan. An `Exchange` belongs to the stage that receives its rows.
    pub stage: StageId,
}

impl Node {
    /// A node of a logical plan.
    pub fn new(kind: NodeKind, inputs: Vec<NodeId>, columns: Vec<(String, Type)>) -> Node {
        Node { kind, inputs, columns, stage: 0 }
    }
}

/// An operator. Its output has the columns of its input, unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum NodeKind {
    Scan(Box<Scan>),
    Values(Values),
    Calc(Calc),
    Unnest(Unnest),
    Window(WindowAssignment),
    /// The rows of all inputs, which have the same types.
    Union,
    LateFilter(LateFilter),
    TemporalFilter(Box<TemporalFilter>),
    /// Like `Union`, but the inputs are in earlier stages.
    Exchange(Distribution),
    Changelog(Changelog),
    Normalize(Normalize),
    /// Keeps, for each key, the row that was added last among those not yet retracted. It precedes
    /// a sink whose key could otherwise have several rows, or changes from several partitions.
    Materialize {
        key: Vec<usize>,
    },
    Aggregate(Box<Aggregate>),
    Join(Box<Join>),
    Rank(Rank),
    Over(Box<Over>),
    Analytic(Box<Analytic>),
    MatchRecognize(Box<super::MatchRecognize>),
    /// Emits the rows that remain when the input has ended, in this order. Equal rows of an
    /// append-only input stay in the order of their arrival. Only queries for a client have it.
    Sort(Vec<SortKey>),
    Recursion(super::Recursion),
    /// Delays each row of a batch query by the seconds in this DOUBLE column.
    Sleep {
        seconds: usize,
    },
    /// Writes the rows to a topic. It has no columns.
    Sink(Box<Sink>),
    /// Emits the rows with their weights for a client; see `leat_operators::decode_result`.
    Collect,
}

impl NodeKind {
    /// The columns by which the operator groups or matches the rows of an input.
    pub fn key_columns(&self, port: usize) -> &[usize] {
        match self {
            NodeKind::Aggregate(aggregate) => &aggregate.keys,
            NodeKind::Join(join) => &join.keys[port],
            NodeKind::Rank(rank) => &rank.partition,
            NodeKind::MatchRecognize(plan) => &plan.keys,
            NodeKind::Over(over) => &over.keys,
            NodeKind::Analytic(analytic) => &analytic.partition,
            _ => &[],
        }
    }
}

/// Reads a topic. The output is append-only: the source's columns, then the event time as a BIGINT.
/// A table is read as upserts, with an `IsTombstone` column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scan {
    /// Its `event_time` is an expression over its `columns`. A struct has only the fields in use.
    pub source: Source,
    /// Whether a row beyond the source's `max_future_ms` is rejected. If not, it passes but does
    /// not advance the watermark. The optimizer sets this if an operator waits for event time.
    pub rejects_future: bool,
    /// A row advances the watermark only if this condition over the source's columns is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watermark_filter: Option<Expr>,
}

/// Filters and projects. A row for which an expression fails is rejected; `Expr::OrNull` gives null
/// instead.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Calc {
    /// A row passes if all are true. Each is evaluated only if those before it are true.
    pub filters: Vec<Expr>,
    /// The output columns.
    pub projection: Vec<Expr>,
}

/// Repeats a row for each index of some arrays. The output has the input's columns, then an element
/// of each array (null beyond its end), then the index from 1 as an INTEGER.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unnest {
    pub arrays: Vec<usize>,
    /// A row without elements is emitted once, with nulls.
    pub is_outer: bool,
}

/// Repeats a row for each window that contains its time. The output has the input's columns, then
/// the window's start and end. Sessions exist only in an `Aggregate`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowAssignment {
    pub window: Window,
    pub time: usize,
}

/// Sends a row to the late-records topic if the watermark of its own partition is more than
/// `grace_ms` past its time. The optimizer puts one before the exchange of each operator that waits
/// for event time, except aggregates, whose partial phase does this for each window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateFilter {
    pub time: usize,
    pub grace_ms: i64,
    /// A late row passes instead, with null as its time, so that a join finds no match for it.
    pub clears_time: bool,
}

/// Which partition of the next stage receives a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    /// By the hash of these columns. Without columns, the stage is a singleton.
    Hash(Vec<usize>),
    /// By the sender's partition, which keeps the order of its rows.
    Forward,
}

/// Turns append-only upserts into changes: a row retracts the previous row of its key, and is added
/// unless it is a deletion. Both have the time of the upsert. An upsert that changes nothing is
/// still emitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Normalize {
    pub key: Vec<usize>,
    /// A BOOLEAN column that is true for a deletion.
    pub deleted: usize,
    /// Rows with the same key are copies of one row: each adds a copy, and a deletion retracts one if
    /// there is any.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_copies: bool,
    /// The output stays upserts, without those that another partition has superseded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_upserts: bool,
    /// The column of the record's timestamp, which orders the upserts of different partitions; `None`
    /// uses the time of the upsert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<usize>,
}
